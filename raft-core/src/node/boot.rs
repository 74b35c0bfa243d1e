//! Construction of a node from its durable state.

use alloc::{boxed::Box, sync::Arc, vec::Vec};

use crate::{
    base::{cached::Cached, lazy::Lazy},
    input::{Accepted, Capacity},
    log::{Log, skips::Skips},
    machine::Machine,
    membership::{gaps::DataGaps, markers::Markers, own::OwnMembership, seat::Seat},
    node::{Node, outbox::Outbox},
    options::Options,
    requests::pending::Requests,
    role::{
        answer::ReplyState, election::Election, heard::KnownCommit, promise::OwnPromise,
        state::RoleState,
    },
    snapshot::state::Snapshots,
    storage::{
        Boot, BootState,
        recover::{BootError, check_boot, committed, forget_old_terms, has_lost_entries},
        write_queue::{TrackedHardState, WriteQueue},
    },
    types::{DiskId, Instant, LogIndex, LogPosition, Role},
};

impl Node {
    /// Starts a node as a follower from the durable state in `boot`. `now` is the current time on
    /// the driver's monotonic clock.
    ///
    /// `options` may be an `Arc`, so that many groups on one host can share a single copy.
    ///
    /// # Errors
    /// Returns a [`BootError`] if the options are invalid or do not fit the disk, or if `boot`
    /// describes a disk state that no crash could have produced.
    pub fn boot(
        options: impl Into<Arc<Options>>,
        mut boot: Boot,
        now: Instant,
    ) -> Result<Self, BootError> {
        let options: Arc<Options> = options.into();
        #[cfg(feature = "tap")]
        if super::tap::is_set() {
            return super::tap::boot(options, boot, now);
        }

        check_boot(&options, &boot)?;

        let quarantined = has_lost_entries(&boot);
        let commit = committed(&boot);
        forget_old_terms(&options, &mut boot);
        // A unique incarnation identifies its disk already.
        if !boot.omits_disk_id && !options.unique_incarnations {
            let id = DiskId::of_boot(boot.boot_id, boot.seed, now);
            boot.0.hard_state.name_disk(id);
        }

        let BootState {
            boot_id,
            seed,
            hard_state: hard,
            configuration,
            snapshot,
            marks,
            first,
            last,
            terms,
            applied,
            last_stamp,
            stubs,
            last_label,
            skipped,
            omits_disk_id: _,
        } = boot.0;

        let settings = snapshot.as_ref().map_or_else(|| options.settings(), |meta| meta.settings);
        let (base, base_index) = match &snapshot {
            Some(meta) => (meta.configuration.clone(), meta.configuration_index),
            None => (configuration, LogIndex::ZERO),
        };
        let dataless_snapshot = snapshot.as_ref().filter(|meta| meta.lacks_data());
        let last_stub = stubs.max(dataless_snapshot.map_or(LogIndex::ZERO, |meta| meta.index()));
        let start = snapshot.as_ref().map_or(LogPosition::ZERO, |meta| meta.position);
        let grown_bytes = if applied > start.index { hard.grown_bytes } else { 0 };

        let mut node = Self {
            peers: Vec::new(),
            own_seat: Seat::default(),
            markers: Markers::new(base_index, base.clone()),
            settings,
            snapshots: Box::new(Snapshots::recovered(snapshot, grown_bytes)),
            requests: Requests::default(),
            changes: Lazy::default(),
            own_membership: OwnMembership::default(),
            gaps: Lazy::of(DataGaps::recovered(last_stub)),
            capacity: Capacity::All,
            quarantined,
            machine: Machine::recovered(applied),
            skips: Skips::default(),
            watchdog: Lazy::default(),
            reported_disabled: Lazy::of(hard.disabled),
            role_since: now,
            counters: Lazy::default(),
            writes: WriteQueue::recovered(&hard, boot_id, last),
            log: Log::recovered(start, first, terms, last),
            promise: OwnPromise::recovered(hard.promise_ns),
            announced_role: Role::Follower,
            announced_term: hard.term,
            options,
            configuration: base,
            hard: TrackedHardState::new(hard),
            boot_id,
            booted_at: now,
            now,
            role: RoleState::Follower,
            leader: None,
            contact: None,
            election: Election::new(seed, now),
            verified: LogIndex::ZERO,
            answer: ReplyState::default(),
            commit: applied.max(start.index),
            heard: KnownCommit::default(),
            fetches: 0,
            last_stamp,
            last_label,
            diagnostics: Lazy::default(),
            outbox: Outbox::default(),
            spare: Cached::default(),
            // Entries that are known to be committed can be applied without waiting for a leader.
            unsettled: commit > applied,
            fast: false,
            due: Cached::default(),
            halted: Lazy::default(),
            halt_reported: false,
            accepted: Accepted::default(),
            clock_back: false,
            handover: Lazy::default(),
        };

        Options::adopt_shared(&mut node.options, &settings);
        node.sync_peers();
        for (position, mark) in &marks {
            if position.index > start.index {
                node.marker_appended(*position, mark);
            } else {
                node.skips.recover_covered(position.index, &mark.payload, node.log.base().index);
            }
        }
        node.skips.recover_honoured(applied, &skipped);

        // Set the commit index only after replaying the configuration, settings and skip entries,
        // so that each is processed without regard to later ones.
        node.commit = commit;
        node.markers_recovered();
        node.install_recovered();
        node.start_election_timer();
        Ok(node)
    }

    /// Sets the first election deadline after a boot.
    fn start_election_timer(&mut self) {
        self.restart_election_timer();
        if self.own_seat.may_lead() && !self.has_other_voters() {
            // A sole voter need not wait for an election timeout.
            self.election.expire_at(self.now);
        }

        // Campaigning means voting for oneself, so it must also wait until the node's promise not
        // to elect another leader expires.
        self.election.postpone_to(self.bound_until().unwrap_or(self.now));
    }
}
