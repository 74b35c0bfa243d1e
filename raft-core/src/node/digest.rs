//! A hash of a node's logical state that is independent of how the state was reached.
//!
//! A model checker uses the hash to recognize states that it has already visited. Every field is
//! hashed unless a comment gives the reason for skipping it. Structs with private fields list their
//! fields in their own modules.

use crate::{
    base::digest::{Digest, Digested, digest_fields},
    membership::pending::{Changes, OpenChange},
    node::{
        Node,
        state::{Election, Machine, OwnPromise, Requests},
    },
    options::Options,
    peer::{
        Departure, Peer, Promise, Removal,
        supply::{OutgoingSnapshot, SnapshotSupply, Standstill, StoredLog},
    },
    requests::{
        deferred::{Deferred, DeferredProposal, Queue},
        follower_reads::{FollowerReads, ForwardedRead},
        operations::{EndCondition, Operations, PendingOperation},
        read_queue::{ConfirmedRead, PendingRead},
    },
    role::{
        state::{Leader, RoleState},
        transfer::{Handover, Transfer, WatchedTransfer},
    },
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
            was_member,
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
            skips,
            watchdog,
            reported_disabled,
            role_since,
            announced,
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
            notes: _,
            rejections: _,
            clock_regressions: _,
        } = self;

        let mut digest = Digest::new(now, writes.written());
        digest.whole(&Options { notes: false, ..Options::clone(options) });
        digest.whole(&(hard, configuration, markers, settings, own_seat, skips, answer));
        digest.whole(&(
            halted,
            halt_reported,
            quarantined,
            was_member,
            capacity,
            reported_disabled,
            announced,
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
        replies,
    ));
    let Removal { departure, notify_at } = &**removal;
    digest.add(departure);
    digest.add(&notify_at.get());
    if is_leader {
        digest.whole(&(declined_transfer, caught_up, applied, counts_from));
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

// The random number generator is skipped, because it differs with every restart of the timer.
digest_fields!(Election {
    at, retry_at, pre_vote_rounds, waited, needed, slow_losses, unopposed
} skip { jitter });
digest_fields!(Machine {
    emitted,
    applied,
    applying,
    applying_bytes,
    fetch,
    fetched: whole,
    backlog: whole,
    failed: whole
});
digest_fields!(OwnPromise { until: deadline, ns, stated_until: unless_zero, boot_ns });
digest_fields!(Requests { tickets, ended: whole, deferred, operations, reads });

digest_fields!(Leader {
    opening,
    round,
    open_rounds,
    quorum_round,
    contact,
    heartbeat_at,
    notice_at,
    notice_due,
    transfer,
    transfers,
    aborted_transfers: whole,
    lease_from,
    clock,
    quorum_period_from,
    configuration_since,
    offer_at,
    elected_in_ns
});
digest_fields!(Transfer { ticket: whole, to, number, deadline, told: whole, due });
digest_fields!(Handover { authorised, void, refused: whole, watched });
digest_fields!(WatchedTransfer { ticket: whole, to, deadline });

digest_fields!(Promise { ns, at });
digest_fields!(Departure { index, decided_round, until, in_higher_term });
digest_fields!(OutgoingSnapshot { number, meta: whole, again_at, standstill });
digest_fields!(Standstill { commit, since });
digest_fields!(StoredLog { index, sent, resend_at, standstill });

digest_fields!(Changes {
    open,
    knows_removal,
    other_incarnation,
    addressed,
    needs_data,
    witness_from,
    stubs,
    lost,
    needs_install,
    data_gate,
    unannounced
});
digest_fields!(OpenChange { ticket: whole, stage: whole, expires });
digest_fields!(Deferred { high, low, minted, batch_due_at, batch_due, deadline, appended: whole });
digest_fields!(Queue { waiting, bytes });
digest_fields!(DeferredProposal { ticket: whole, payload: bytes, label, label_before, deadline });
digest_fields!(Operations { minted, open, ended: whole });
digest_fields!(PendingOperation { ticket: whole, until, index, expires });
digest_fields!(PendingRead { ticket: whole, index, round, deadline });
digest_fields!(ConfirmedRead { index, ticket: whole, level: whole, deadline, led });
digest_fields!(ForwardedRead { ticket: whole, min_index, context, deadline });
digest_fields!(FollowerReads {
    forwarded,
    contexts,
    in_flight,
    due,
    again_at: deadline,
    remote: whole,
    replies: whole
});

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

impl Digested for EndCondition {
    fn add_to(&self, digest: &mut Digest) {
        match self {
            Self::Committed(position) => digest.whole(position),
            Self::Written(upto) => digest.write_number(upto),
        }
    }
}
