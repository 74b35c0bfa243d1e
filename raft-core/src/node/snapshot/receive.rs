//! Handling of received snapshots (thesis §5.1).
//!
//! The node learns of a snapshot only when the driver has staged it completely and durably. As with
//! an append, a stale term gets a reply and a newer term is adopted. A snapshot that is already
//! committed locally is discarded, unless it replaces stubs or corrupt entries.
//!
//! A snapshot holds only committed state, so any member may send one. Unlike an `InstallMeta` message, it
//! therefore does not show who leads. It is discarded if its sender is a wiped disk.

use crate::{
    error::Rejected,
    message::InstallMeta,
    node::{Node, validate::is_position},
    note::Note,
    snapshot::{ReceivedSnapshot, meta::SnapshotMeta},
    types::{
        ClusterId, LogIndex, LogPosition, NUMBER_MAX, NodeId, Origin, RecoveryEpoch, Role, StageId,
        Term,
    },
};

/// The decision on a snapshot that was sent in the current term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Publish,
    /// Discard it, because everything in it is already committed on this node.
    Known,
    /// Discard it, because another snapshot is still waiting to be written.
    Busy,
}

impl Node {
    /// Returns the index that an incoming snapshot must exceed to be useful to this node. This is
    /// normally the commit index, but may be lower for a former witness that needs the data, and after
    /// [`Input::EntriesLost`](crate::Input::EntriesLost).
    #[must_use]
    pub fn snapshot_above(&self) -> LogIndex {
        // A snapshot between the commit index and the last stub helps if it replaces the log.
        self.missing_data_above().map_or(self.commit, |above| above.min(self.commit))
    }

    /// Returns the index that a snapshot must exceed to supply data that the log cannot, if there is any.
    fn missing_data_above(&self) -> Option<LogIndex> {
        if self.wants_data() { Some(self.data_needed_above()) } else { self.lost_entries_above() }
    }

    /// Returns whether a snapshot at `at`, although already committed here, supplies data that this
    /// node lacks.
    pub(super) fn supplies_data(&self, at: LogPosition) -> bool {
        self.missing_data_above().is_some_and(|above| at.index > above)
            && self.snapshots.incoming().is_none_or(|incoming| at.index > incoming)
            && self.log.matches(at)
            && self.writes.has_issued_upto(at.index)
    }

    pub(crate) fn on_snapshot_received(
        &mut self,
        received: ReceivedSnapshot,
    ) -> Result<(), Rejected> {
        let ReceivedSnapshot { stage, meta, from, term, origin, from_disk } = received;
        self.check_in_service()?;
        self.check_origin(origin)?;
        if from == self.hard.node || term == Term::ZERO || term.0 > NUMBER_MAX {
            return Err(Rejected::Malformed);
        }
        if from_disk.is_some_and(|disk| disk.node != from || !disk.is_complete()) {
            return Err(Rejected::Malformed);
        }
        self.check_meta(&meta, term)?;
        if meta.index() == LogIndex::ZERO {
            // A snapshot at index 0 has no data to store.
            return Err(Rejected::Malformed);
        }

        if let Some(sender) = from_disk
            && self.is_wiped_disk(sender)
        {
            self.note(Note::SnapshotJudged { index: meta.index(), taken: false });
            self.refuse_wiped_disk(sender);
            self.snapshots.discard(stage);
            return Ok(());
        }

        if term < self.hard.term {
            self.admit_non_member(from);
            self.queue_stale_reply(from);
            self.snapshots.discard(stage);
            return Ok(());
        }

        if term > self.hard.term {
            self.become_follower(term, None);
        }
        if self.configuration.is_blank() {
            self.adopt_identity(origin.cluster, origin.epoch);
        }
        if self.on_valid_snapshot(Some(stage), meta) != Verdict::Publish {
            self.snapshots.discard(stage);
        }
        if let Some(sender) = from_disk {
            self.on_disk_heard(sender, term);
        }
        Ok(())
    }

    /// Checks that a snapshot comes from this node's cluster, group and recovery epoch. A node
    /// without a configuration accepts any cluster or epoch if it has not been given one.
    fn check_origin(&self, origin: Origin) -> Result<(), Rejected> {
        let own = self.hard.origin();
        let blank = self.configuration.is_blank();

        if origin.cluster != own.cluster && !(blank && own.cluster == ClusterId::NONE) {
            return Err(Rejected::WrongCluster);
        }
        if origin.group != own.group {
            return Err(Rejected::WrongGroup);
        }
        if origin.epoch != own.epoch && !(blank && own.epoch == RecoveryEpoch::default()) {
            return Err(Rejected::WrongEpoch);
        }
        Ok(())
    }

    /// Handles an `InstallMeta` message, a snapshot without data, of the current term.
    pub(crate) fn on_install_meta(
        &mut self,
        from: NodeId,
        install: InstallMeta,
    ) -> Result<(), Rejected> {
        self.check_leader(from)?;
        self.check_meta(&install.meta, self.hard.term)?;
        if install.meta.size_bytes != 0 {
            return Err(Rejected::Malformed);
        }

        self.on_leader_contact(from, install.round, install.meta.index());
        self.on_valid_snapshot(None, *install.meta);
        Ok(())
    }

    /// Checks that `from` can be the leader of the current term.
    fn check_leader(&self, from: NodeId) -> Result<(), Rejected> {
        let has_other_leader =
            self.role() == Role::Leader || self.leader.is_some_and(|known| known != from);
        // A term has at most one leader, so a second one is invalid.
        if has_other_leader { Err(Rejected::Malformed) } else { Ok(()) }
    }

    /// Rejects snapshot metadata that is for another state machine, or that no correct member in
    /// `term` could have sent.
    fn check_meta(&self, meta: &SnapshotMeta, term: Term) -> Result<(), Rejected> {
        if meta.machine_id != self.options.machine_id {
            return Err(Rejected::WrongMachine);
        }

        let is_valid = is_position(meta.position)
            && meta.position.term <= term
            && meta.configuration_index <= meta.index()
            && !meta.configuration.is_blank()
            && meta.settings.hold()
            && meta.size_bytes != SnapshotMeta::SIZE_UNKNOWN;

        // Entries verified against this term's leader must agree with its snapshot. The leader of a
        // later term may have a different log.
        let own_term = self.log.term_at(meta.index());
        let is_verified =
            term == self.hard.term && meta.index() > self.commit && meta.index() <= self.verified;
        let is_valid = is_valid && !(is_verified && own_term != Some(meta.position.term));
        if is_valid { Ok(()) } else { Err(Rejected::Malformed) }
    }

    /// Publishes a snapshot that was sent in the current term, if this node can use it.
    fn on_valid_snapshot(&mut self, stage: Option<StageId>, meta: SnapshotMeta) -> Verdict {
        let index = meta.index();
        let blank = self.configuration.is_blank();
        let verdict = if index <= self.commit && !blank && !self.supplies_data(meta.position) {
            Verdict::Known
        } else if self.snapshots.has_pending() {
            Verdict::Busy
        } else {
            Verdict::Publish
        };
        self.note(Note::SnapshotJudged { index, taken: verdict == Verdict::Publish });

        if verdict == Verdict::Publish {
            if self.role() != Role::Follower {
                self.step_down();
            }

            // Persist the newcomer flags in the same write as the node's first configuration.
            if blank {
                let hard = self.hard.change(&mut self.writes);
                hard.joined = true;
                hard.newcomer = true;
            }
            if self.hard.newcomer && self.is_voter_by_incarnation(&meta.configuration) {
                self.hard.change(&mut self.writes).newcomer = false;
            }
            self.publish_snapshot(stage, meta);
        }

        if self.leader.is_none() || self.role() != Role::Follower {
            return verdict;
        }

        // Committed entries match every leader's log.
        self.verified = self.verified.max(self.commit);
        if verdict != Verdict::Publish || blank {
            // Force a reply here. In the other case, the match index advances when the write
            // completes, which triggers one anyway.
            self.answer.force_match();
        }
        verdict
    }
}
