//! Starting a node from its disk.

use alloc::{boxed::Box, sync::Arc, vec::Vec};

use crate::{
    base::{cached::Cached, lazy::Lazy, rng::Jitter, small_queue::SmallQueue},
    input::{Accepted, Capacity},
    log::{Log, skips::Skips},
    membership::{markers::Markers, pending::Changes, seat::Seat},
    node::{
        Node,
        outbox::Outbox,
        state::{Election, Machine, OwnPromise, Requests},
    },
    options::Options,
    role::{answer::ReplyState, heard::KnownCommit, state::RoleState},
    snapshot::state::Snapshots,
    storage::{
        Boot,
        recover::{BootError, check_boot, committed, forget_old_terms, has_lost_entries},
        write_queue::{TrackedHardState, WriteQueue},
    },
    types::{Instant, LogIndex, LogPosition, Role},
};

impl Node {
    /// Starts a node from its disk at local time `now`, as a follower.
    ///
    /// # Errors
    /// [`BootError`] names the first thing that no crash can have left behind.
    pub fn boot(
        options: impl Into<Arc<Options>>,
        mut boot: Boot,
        now: Instant,
    ) -> Result<Self, BootError> {
        let options: Arc<Options> = options.into();
        check_boot(&options, &boot)?;
        let quarantined = has_lost_entries(&boot);
        let commit = committed(&boot);
        forget_old_terms(&options, &mut boot);
        let Boot {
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
        } = boot;
        let settings = snapshot.as_ref().map_or_else(|| options.settings(), |meta| meta.settings);
        let (base, base_index) = match &snapshot {
            Some(meta) => (meta.configuration.clone(), meta.configuration_index),
            None => (configuration, LogIndex::ZERO),
        };
        let bare = snapshot.as_ref().filter(|meta| meta.lacks_data());
        let lacking = stubs.max(bare.map_or(LogIndex::ZERO, |meta| meta.index()));
        let start = snapshot.as_ref().map_or(LogPosition::ZERO, |meta| meta.position);
        let grown = if applied > start.index { hard.grown_bytes } else { 0 };
        let mut node = Self {
            peers: Vec::new(),
            own_seat: Seat::default(),
            markers: Markers::new(base_index, base.clone()),
            settings,
            snapshots: Box::new(Snapshots::recovered(snapshot, grown)),
            requests: Requests::default(),
            changes: Changes::recovered(lacking),
            was_member: false,
            capacity: Capacity::All,
            quarantined,
            machine: Machine {
                handed: applied,
                applied,
                applying: SmallQueue::default(),
                applying_bytes: 0,
                fetch: Lazy::default(),
                fetched: None,
                backlog: Lazy::default(),
                failed: Lazy::default(),
            },
            skips: Skips::default(),
            watchdog: Lazy::default(),
            told_disabled: Lazy::of(hard.disabled),
            role_since: now,
            counters: Lazy::default(),
            writes: WriteQueue::recovered(&hard, boot_id, last),
            log: Log::recovered(start, first, terms, last),
            promise: OwnPromise {
                until: Instant(0),
                ns: 0,
                stated_until: Instant(0),
                boot_ns: hard.promise_ns,
            },
            announced: (Role::Follower, hard.term),
            options,
            configuration: base,
            hard: TrackedHardState::new(hard),
            boot_id,
            booted_at: now,
            now,
            role: RoleState::Follower,
            leader: None,
            contact: None,
            election: Election {
                at: now,
                jitter: Jitter::new(seed),
                retry_at: now,
                pre_vote_rounds: 0,
                waited: false,
                slow_losses: 0,
                unopposed: 0,
                needed: false,
            },
            verified: LogIndex::ZERO,
            answer: ReplyState::default(),
            commit: applied.max(start.index),
            heard: KnownCommit::default(),
            fetches: 0,
            last_stamp,
            last_label,
            notes: Lazy::default(),
            outbox: Outbox::default(),
            spare: Cached::default(),
            // What is known to be committed and not applied needs no leader.
            unsettled: commit > applied,
            fast: false,
            due: Cached::default(),
            halted: Lazy::default(),
            halt_told: false,
            accepted: Accepted::default(),
            rejections: Lazy::default(),
            clock_regressions: 0,
            clock_back: false,
            handover: Lazy::default(),
        };
        Options::adopt_in(&mut node.options, &settings);
        node.sync_peers();
        for (position, mark) in &marks {
            node.marker_appended(*position, mark);
        }
        node.skips_recovered(&skipped);
        // Only now: what a marker changed must not be judged by those that came after it.
        node.commit = commit;
        node.markers_recovered();
        node.install_recovered();
        node.restart_election_timer();
        if node.own_seat.may_lead() && !node.has_other_voters() {
            // There is nobody to wait for.
            node.election.at = now;
        }
        // Campaigning is a vote for oneself: the promise binds that one too.
        node.election.at = node.election.at.max(node.bound_until().unwrap_or(now));
        Ok(node)
    }
}
