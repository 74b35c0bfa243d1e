//! Receiving a snapshot: is it wanted, and from whom?
//!
//! The core learns of a snapshot when it is staged, whole and durable. It is judged like an append:
//! a stale term is told, a newer one adopted, and what is committed here already is thrown away. A
//! report is of a past moment, so it proves no contact; only a description that travels as a
//! message does. Thesis §5.1.

use crate::{
    error::Rejected,
    message::InstallMeta,
    node::{Node, judge::is_position},
    note::Note,
    snapshot::{ReceivedSnapshot, meta::SnapshotMeta},
    types::{ClusterId, LogIndex, NUMBER_MAX, NodeId, Origin, RecoveryEpoch, Role, StageId, Term},
};

/// What becomes of a snapshot of the current term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Publish,
    /// All of it is committed here.
    Known,
    /// Another one waits for its write.
    Busy,
}

impl Node {
    pub(crate) fn on_snapshot_received(
        &mut self,
        received: ReceivedSnapshot,
    ) -> Result<(), Rejected> {
        let ReceivedSnapshot { stage, meta, from, term, origin } = received;
        self.check_in_service()?;
        self.check_origin(origin)?;
        if from == self.hard.node || term == Term::ZERO || term.0 > NUMBER_MAX {
            return Err(Rejected::Malformed);
        }
        if term == self.hard.term {
            self.check_leader(from)?;
        }
        self.check_meta(&meta, term)?;
        if meta.index() == LogIndex::ZERO {
            // Nothing was ever in it.
            return Err(Rejected::Malformed);
        }
        if term < self.hard.term {
            self.admit_unknown(from);
            self.queue_stale_reply(from);
            self.snapshots.unwanted.push(stage);
            return Ok(());
        }
        self.admit_unknown(from);
        self.become_follower(term, Some(from));
        if self.configuration.is_blank() {
            self.adopt_identity(origin.cluster, origin.epoch);
        }
        if self.take_snapshot_of_leader(Some(stage), meta) != Verdict::Publish {
            self.snapshots.unwanted.push(stage);
        }
        Ok(())
    }

    /// Whether the sender is one of ours, as for an envelope. A disk that belongs to no group and
    /// was told none takes over the sender's.
    fn check_origin(&self, origin: Origin) -> Result<(), Rejected> {
        let (own, blank) = (self.hard.origin(), self.configuration.is_blank());
        if origin.cluster != own.cluster && !(blank && own.cluster == ClusterId(0)) {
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

    /// Takes a snapshot without data, in a message of our own term.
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
        self.take_snapshot_of_leader(None, *install.meta);
        Ok(())
    }

    /// Whether `from` can be the leader of our own term.
    fn check_leader(&self, from: NodeId) -> Result<(), Rejected> {
        let other = self.role() == Role::Leader || self.leader.is_some_and(|known| known != from);
        // Two leaders in one term cannot be; the sender is mistaken.
        if other { Err(Rejected::Malformed) } else { Ok(()) }
    }

    /// Refuses a description that no leader of `term` can have sent to this machine.
    fn check_meta(&self, meta: &SnapshotMeta, term: Term) -> Result<(), Rejected> {
        if meta.machine_id != self.options.machine_id {
            return Err(Rejected::WrongMachine);
        }
        let sound = is_position(meta.position)
            && meta.position.term <= term
            && meta.configuration_index <= meta.index()
            && !meta.configuration.is_blank()
            && meta.settings.hold()
            && meta.size_bytes != SnapshotMeta::SIZE_UNKNOWN;
        // What this term's leader vouched for is in its log, and so is what its snapshot covers:
        // they cannot differ. A later leader's log may be another.
        let held = self.log.term_at(meta.index());
        let vouched =
            term == self.hard.term && meta.index() > self.commit && meta.index() <= self.verified;
        let sound = sound && !(vouched && held != Some(meta.position.term));
        if sound { Ok(()) } else { Err(Rejected::Malformed) }
    }

    fn take_snapshot_of_leader(&mut self, stage: Option<StageId>, meta: SnapshotMeta) -> Verdict {
        let (index, blank) = (meta.index(), self.configuration.is_blank());
        let verdict = if index <= self.commit && !blank && !self.fills_stubs(meta.position) {
            Verdict::Known
        } else if self.snapshots.pending.is_some() {
            Verdict::Busy
        } else {
            Verdict::Publish
        };
        self.note(Note::SnapshotJudged { index, taken: verdict == Verdict::Publish });
        if verdict == Verdict::Publish {
            // In the same write as the configuration that it is about.
            if blank {
                let hard = self.hard.change(&mut self.writes);
                (hard.joined, hard.newcomer) = (true, true);
            }
            self.publish_snapshot(stage, meta);
        }
        // Every leader holds what is committed.
        self.verified = self.verified.max(self.commit);
        if verdict != Verdict::Publish || blank {
            // Else the match rises with the write, and that is told by itself.
            self.report_match();
        }
        verdict
    }
}
