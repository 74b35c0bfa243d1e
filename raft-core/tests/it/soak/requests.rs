//! The requests that clients and operators make in a soak run.

use bytes::Bytes;
use raft_core::{
    Capacity, ConfigAction, ConfigChange, DisableReason, Incarnation, Input, Instant, Issued,
    LogIndex, NodeId, Priority, Proposal, ReadLevel, ReadRequest, Term, TransferRequest,
};

use super::{Soak, Verdict, events::Event};
use crate::rig::MS;

/// A kind of configuration change. The node that it concerns is picked at random.
#[derive(Clone, Copy, Debug)]
pub(super) enum ChangeKind {
    AddLearner,
    AddWitnessLearner,
    AddVoter,
    AddWitness,
    Promote,
    Demote,
    Remove,
    ToWitness,
    ReplaceVoters,
    /// Replaces the voters, and stays in the joint configuration until it is told to leave.
    EnterJoint,
    LeaveJoint,
    SetSettings,
}

impl Soak {
    /// Returns a deadline on the clock of `id` for one in three requests.
    fn deadline(&mut self, id: u64) -> Result<Option<Instant>, String> {
        let longest = if self.random.flip() { 9 * MS } else { 200 * MS };
        let deadline = self.cluster.clock(id)?.plus(self.random.below(longest));
        Ok(self.random.one_in(3).then_some(deadline))
    }

    pub(super) fn propose(&mut self, id: u64) -> Verdict {
        let command = self.record.next_command();
        let priority = if self.random.flip() { Priority::High } else { Priority::Low };
        let payload = command.clone();
        let deadline = self.deadline(id)?;

        let input = if self.random.flip() {
            Input::Propose(payload)
        } else {
            Input::ProposeWith(Box::new(Proposal { payload, priority, deadline, label: 0 }))
        };
        self.submit(id, command, input)
    }

    /// Gives node `id` an input that proposes `command`, and records the node's response.
    pub(super) fn submit(&mut self, id: u64, command: Bytes, input: Input) -> Verdict {
        match self.step(id, input)? {
            Some(Issued::Proposal(ticket) | Issued::Deferred(ticket)) => {
                self.record.pending.insert((id, ticket), command);
            }
            Some(other) => return Err(format!("n{id} issued {other:?} for a proposal")),
            None => drop(self.record.refused.insert(command)),
        }
        Ok(())
    }

    pub(super) fn read(&mut self, id: u64, event: Event) -> Verdict {
        use ReadLevel::{Lease, Linearizable, Local, ThroughLog};

        let level = match event {
            Event::LeaseRead => Lease,
            _ => [Linearizable, Lease, ThroughLog, Local][self.random.index(4)],
        };
        let min_index = match event {
            Event::ReadAhead => self.server(id).node.commit().plus(1 + self.random.below(3)),
            _ => LogIndex::ZERO,
        };

        let request = ReadRequest { level, min_index, deadline: self.deadline(id)? };
        match self.step(id, Input::ReadWith(request))? {
            Some(Issued::Read(_)) | None => Ok(()),
            Some(other) => Err(format!("n{id} issued {other:?} for a read")),
        }
    }

    pub(super) fn change(&mut self, id: u64) -> Verdict {
        let kind = *self.random.weighted(self.profile.changes).ok_or("no kinds of change")?;
        let node = NodeId(self.any_id());
        let known = self.server(node.0).disk.hard.incarnation;
        let incarnation = if self.random.flip() { known } else { Incarnation(0) };

        let action = match kind {
            ChangeKind::AddLearner | ChangeKind::AddWitnessLearner => {
                let witness = matches!(kind, ChangeKind::AddWitnessLearner);
                ConfigAction::AddLearner { node, incarnation, witness }
            }
            ChangeKind::AddVoter => ConfigAction::AddVoter { node, incarnation, witness: false },
            ChangeKind::AddWitness => ConfigAction::AddVoter { node, incarnation, witness: true },
            ChangeKind::Promote => ConfigAction::Promote { node, if_ready: self.random.flip() },
            ChangeKind::Demote => ConfigAction::Demote { node },
            ChangeKind::Remove => ConfigAction::Remove { node },
            ChangeKind::ToWitness => ConfigAction::ToWitness { node },
            ChangeKind::ReplaceVoters | ChangeKind::EnterJoint => {
                let ids = self.cluster.ids();
                // A non-empty set of servers, with one bit for each.
                let set = 1 + self.random.below((1 << ids.len()) - 1);
                let voters = ids.into_iter().filter(|id| (set >> (id - 1)) & 1 == 1).map(NodeId);
                let explicit_leave = matches!(kind, ChangeKind::EnterJoint);
                ConfigAction::ReplaceVoters { voters: voters.collect(), explicit_leave }
            }
            ChangeKind::LeaveJoint => ConfigAction::LeaveJoint,
            ChangeKind::SetSettings => {
                let mut settings = *self.server(id).node.settings();
                settings.heartbeat_ns = (10 + self.random.below(60)) * MS;
                if self.profile.options.lease {
                    settings.lease = !self.random.one_in(4);
                    settings.election_min_ns = (100 + self.random.below(100)) * MS;
                }
                ConfigAction::SetSettings(settings)
            }
        };

        self.request_change(id, action)
    }

    pub(super) fn request_change(&mut self, id: u64, action: ConfigAction) -> Verdict {
        let change = ConfigChange { expect: None, action, force: false };
        let issued = self.step(id, Input::ChangeConfig(Box::new(change)))?;
        self.count("change begun", matches!(issued, Some(Issued::Operation(_))).into());
        Ok(())
    }

    pub(super) fn transfer(&mut self, id: u64) -> Verdict {
        let target = NodeId(self.any_id());
        let to = self.random.flip().then_some(target);
        let request = TransferRequest { to, replace: self.random.flip() };
        let issued = self.step(id, Input::TransferLeader(request))?;
        self.count("transfer begun", issued.is_some().into());
        Ok(())
    }

    pub(super) fn operate(&mut self, id: u64) -> Verdict {
        let input = match self.random.below(34) {
            0..2 => Input::Campaign { min_term: Term(0) },
            2..4 => Input::Campaign { min_term: Term(self.server(id).node.term().0 + 1) },
            4..6 => Input::ForgetLeader,
            6..8 => Input::StepDown,
            8..14 => return self.transfer(id),
            14..16 => Input::CancelTransfer,
            16..18 => {
                let priority = self.random.below(11) as u8;
                Input::SetEligibility { priority, can_lead: !self.random.one_in(4) }
            }
            18..20 => Input::SetEligibility { priority: 10, can_lead: true },
            20..22 => Input::Capacity(Capacity::ConfigOnly),
            22 => Input::Capacity(Capacity::None),
            23..27 => Input::Capacity(Capacity::All),
            27..29 => Input::Unreachable(NodeId(self.any_id())),
            29 => Input::Disable(DisableReason::Operator(self.random.below(100))),
            _ => Input::Enable,
        };
        self.step(id, input).map(drop)
    }
}
