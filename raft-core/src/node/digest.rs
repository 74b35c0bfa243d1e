//! A hash of a node's logical state that is independent of how the state was reached.
//!
//! A model checker uses the hash to recognize states that it has already visited. Every field is
//! hashed unless a comment gives the reason for skipping it. Structs with private fields list their
//! fields in their own modules.

use crate::{
    base::digest::{Digest, Digested},
    node::Node,
    options::Options,
    peer::{Peer, Removal, supply::SnapshotSupply},
    role::state::RoleState,
    storage::fetch::Fetch,
    types::{Instant, Role},
};

impl Node {
    /// Returns a hash of all state that determines the node's future outputs, so that a model
    /// checker can detect equivalent states.
    ///
    /// Times are hashed relative to `now`. Two nodes with equal digests respond equally to equal
    /// inputs, except for:
    ///
    /// - random timeouts that they have not sampled yet;
    /// - the ids that pair a write or a fetch with the driver's report of its result;
    /// - diagnostics: notes, counters and [`Node::status`].
    ///
    /// Call this only after `poll` has returned `None`: the hash omits whether outputs still have
    /// to be built, because a rejected input can set that flag without changing anything else.
    ///
    /// The hash has 64 bits and may differ between releases, so do not store it.
    #[must_use]
    pub fn semantic_digest(&self, now: Instant) -> u64 {
        let Self {
            outbox,
            halt_reported,
            quarantined,
            own_membership,
            capacity,
            own_seat,
            now: latest,
            options,
            peers,
            snapshots,
            role,
            leader,
            contact,
            election,
            answer,
            verified,
            commit,
            heard,
            machine,
            promise,
            handover,
            hard,
            log,
            writes,
            requests,
            last_stamp,
            last_label,
            configuration,
            markers,
            settings,
            boot_id,
            booted_at,
            changes,
            gaps,
            skips,
            watchdog,
            reported_disabled,
            role_since,
            announced_role,
            announced_term,
            halted,
            // These fields describe the latest step only, and the next step sets them again.
            unsettled: _,
            clock_back: _,
            accepted: _,
            // These fields only make the node faster.
            fast: _,
            due: _,
            spare: _,
            // This counter only generates ids.
            fetches: _,
            // These fields are diagnostics.
            counters: _,
            diagnostics: _,
        } = self;

        let mut digest = Digest::new(now, writes.written());
        digest.whole(&Options { notes: false, ..Options::clone(options) });
        digest.whole(&(hard, configuration, markers, settings, own_seat, skips, answer));
        digest.whole(&(
            halted,
            halt_reported,
            quarantined,
            own_membership,
            capacity,
            reported_disabled,
            announced_role,
            announced_term,
        ));
        digest.whole(&(leader, verified, commit, last_stamp, last_label, boot_id));
        digest.list(outbox.iter(), Digest::whole);

        digest.deadline(latest);
        digest.add(booted_at);
        digest.add(role);
        digest.add(role_since);
        digest.add(contact);
        digest.add(election);
        digest.add(heard);
        digest.add(promise);
        digest.add(handover);
        digest.add(log);
        digest.add(writes);
        digest.add(machine);
        digest.add(snapshots);
        // Backoffs that have ended are hashed alike, but their order decides who is served first.
        digest.list(peers.iter(), |digest, peer| {
            let after = peer.progress.supply.after;
            let earlier = peers.iter().filter(|other| other.progress.supply.after < after);
            digest.whole(&earlier.count());
        });
        digest.add(requests);
        digest.add(changes);
        digest.whole(gaps);
        digest.add(watchdog);
        digest.list(peers, |digest, peer| add_peer(digest, peer, self.role() == Role::Leader));

        digest.finish()
    }
}

fn add_peer(digest: &mut Digest, peer: &Peer, is_leader: bool) {
    let Peer {
        id,
        incarnation,
        seat,
        content,
        request_due,
        granted,
        incarnation_unlisted,
        declined_transfer,
        caught_up,
        may_hold_stubs,
        disk,
        knows_disks,
        lacks_disk_id,
        progress,
        silence,
        applied,
        replied_at,
        counts_from,
        replies,
        promise,
        removal,
        // This allocation only makes the node faster.
        spare: _,
    } = peer;

    digest.whole(&(
        id,
        incarnation,
        seat,
        content,
        request_due,
        granted,
        incarnation_unlisted,
        may_hold_stubs,
        disk,
        lacks_disk_id,
        replies,
    ));
    let Removal { departure, notify_at } = &**removal;
    digest.add(departure);
    digest.add(&notify_at.get());
    if is_leader {
        digest.whole(&(declined_transfer, caught_up, knows_disks, applied, counts_from));
        digest.add(progress);
        digest.add(silence);
        digest.add(&replied_at.get());
        digest.add(promise);
    } else {
        // `become_leader` resets the remaining fields, and only these parts matter until then.
        digest.add(&peer.highest_applied());
        digest.add(&(!seat.is_member() && replied_at.get().is_some()));
        digest.add(&progress.sending);
    }
}

impl Digested for SnapshotSupply {
    fn add_to(&self, digest: &mut Digest) {
        let Self {
            above,
            delivered,
            from,
            sent,
            former_incarnation,
            distrusted_round,
            emptied,
            requests,
            after,
            failures,
            replaced_by,
            applied_earlier,
            matched_since,
            failed_transfer,
            proof_round,
            stored_log,
            // Only the status reads this field.
            wiped_round: _,
        } = self;

        digest.whole(&(
            above,
            delivered,
            from,
            sent,
            former_incarnation,
            distrusted_round,
            emptied,
            requests,
            failures,
        ));
        let (matched, since) = matched_since;
        digest.whole(&(replaced_by, applied_earlier, failed_transfer, proof_round, matched));
        digest.deadline(after);
        digest.unless_zero(since);
        digest.add(stored_log);
    }
}

impl Digested for RoleState {
    fn add_to(&self, digest: &mut Digest) {
        match self {
            Self::Leader(leader) => digest.add(leader),
            // The rivalry is skipped, because it only delays a timeout.
            Self::Candidate(_) => digest.whole(&Role::Candidate),
            Self::Follower | Self::PreCandidate { .. } => digest.whole(self),
        }
    }
}

impl Digested for Fetch {
    fn add_to(&self, digest: &mut Digest) {
        match self {
            // The number is only the id of the request.
            Self::Open { number: _, first, last, again_at, again, since } => {
                digest.whole(&(first, last, again));
                digest.add(&(*again_at, *since));
            }
            Self::Later(at) => digest.add(&(true, *at)),
            Self::Idle | Self::Slow(_) => digest.whole(self),
        }
    }
}
