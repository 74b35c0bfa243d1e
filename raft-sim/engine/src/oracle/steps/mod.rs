//! Checks each step of a node against the rules of thesis Fig. 3.1 and §6.4.
//!
//! The safety oracles report damage, such as a lost entry. A forbidden step does damage only if further
//! faults follow it, so these checks report the step itself. They use only message labels, logs and
//! views, which every system has.

mod acknowledgements;
mod adoption;
mod links;
mod reads;
mod terms;
mod votes;

use raft_core::{LogIndex, NodeId, Role};

use self::{
    acknowledgements::Acknowledgements, adoption::Adoptions, reads::Reads, terms::Terms,
    votes::Votes,
};
use super::{Check, Defect, Observation, mirrors::Mirrors};
use crate::{
    oracle::About,
    process::{Changed, EntryId, Liberties, MessageKind, MessageLabel},
    units::Ns,
};

/// A message, with the slots of its sender and its receiver.
#[derive(Clone, Copy)]
struct Message<'a> {
    from: usize,
    to: usize,
    label: &'a MessageLabel,
}

const fn is_append(kind: MessageKind) -> bool {
    matches!(kind, MessageKind::APPEND | MessageKind::HEARTBEAT)
}

const fn is_snapshot(kind: MessageKind) -> bool {
    matches!(kind, MessageKind::SNAPSHOT | MessageKind::INSTALL_META | MessageKind::CHUNK)
}

#[derive(Clone, Debug, Default)]
pub(super) struct Steps {
    pub(super) liberties: Liberties,
    adoptions: Adoptions,
    terms: Terms,
    votes: Votes,
    acknowledgements: Acknowledgements,
    reads: Reads,
}

impl Steps {
    /// Checks `observation` against `mirrors`, which must not contain it yet. Passes the result of each
    /// check to `report`.
    pub(super) fn observe(
        &mut self,
        mirrors: &mut Mirrors,
        at: Ns,
        observation: &Observation<'_>,
        mut report: impl FnMut(Check),
    ) {
        let liberties = self.liberties;
        match *observation {
            Observation::Sent { node, to, label } => {
                let message = Message { from: mirrors.slot(node), to: mirrors.slot(to), label };
                self.reads.on_sent(message, at);
                report(self.terms.on_sent(mirrors, message, liberties));
                report(self.adoptions.on_sent(mirrors, message));
                report(self.votes.on_sent(mirrors, message, liberties));
            }
            Observation::Delivered { node, from, label } => {
                let from = mirrors.slot_of_incarnation(from, label.life);
                let message = Message { from, to: mirrors.slot(node), label };
                self.reads.on_delivered(mirrors, message);
                self.terms.on_delivered(mirrors, message, at);
                self.adoptions.on_delivered(mirrors, message, at, liberties);
                self.votes.on_delivered(mirrors, message);
                self.acknowledgements.on_delivered(mirrors, message, liberties);
            }
            Observation::Log { node, from, entries, leading: false } => {
                let slot = mirrors.slot(node);
                report(self.check_truncation(mirrors, slot, from, entries));
                if let Some(last) = entries.last() {
                    report(self.terms.check_stored(mirrors, slot, last, at));
                }
            }
            Observation::View { node, changed, after, .. } => {
                let slot = mirrors.slot(node);
                report(self.adoptions.on_view(mirrors, slot, after, at, liberties));
                if after.role != Role::Leader {
                    return;
                }

                if changed.any(Changed::PEERS.and(Changed::ROLE)) {
                    report(self.acknowledgements.check_match_indexes(mirrors, slot, after));
                }
                if after.commit > mirrors.committed.last() {
                    report(self.acknowledgements.check_commit(mirrors, slot, after));
                }
            }

            Observation::OpInvoked { op, read: true } => self.reads.on_invoked(mirrors, op, at),
            Observation::ReadReady { op, node, level, index, .. } => {
                let slot = mirrors.slot(node);
                report(self.reads.on_ready(mirrors, slot, op, level, index, liberties));
            }
            Observation::OpReturned { op, .. }
            | Observation::OpRefused { op }
            | Observation::OpUnknown { op } => self.reads.on_ended(op),

            Observation::Booted { node, .. } => {
                let slot = mirrors.slot(node);
                self.adoptions.on_boot(slot);
                self.terms.on_boot(slot);
            }
            Observation::Recovered { .. } => *self = Self { liberties, ..Self::default() },
            _ => {}
        }
    }

    pub(super) fn on_disabled(&mut self, slot: usize) {
        self.adoptions.on_disabled(slot);
    }

    /// Checks that a follower whose log becomes `entries` from the index `from` on keeps every entry
    /// that its leader has too.
    fn check_truncation(
        &self,
        mirrors: &Mirrors,
        slot: usize,
        from: LogIndex,
        entries: &[EntryId],
    ) -> Check {
        let follower = &mirrors.nodes[slot];
        let from = entries.first().map_or(from, |first| from.max(first.position.index));
        let kept = entries.iter().take_while(|entry| follower.memory.has(entry.position)).count();
        let index = from.plus(kept as u64);

        let Some(removed) = follower.memory.link(index) else { return Ok(()) };
        if self.liberties.drops_conflicting_log {
            let common = follower.memory.last().min(mirrors.committed.last());
            if follower.memory.at(common) != mirrors.committed.at(common) {
                return Ok(());
            }
        }

        let term = if self.liberties.runs_tasks {
            // The follower may be working on any append that it has received.
            self.terms.newest_append(slot).filter(|term| *term == follower.term)
        } else {
            self.terms.term_of_last_append(slot)
        };
        let leader = term.and_then(|term| mirrors.leading(term));
        match leader.filter(|leader| leader.memory.link(index) == Some(removed)) {
            Some(leader) => needless_truncation(follower.id, leader.id, index),
            None => Ok(()),
        }
    }
}

fn needless_truncation(follower: NodeId, leader: NodeId, index: LogIndex) -> Check {
    let details = format!(
        "{follower} removes entry {index}, although its leader {leader} has that entry too"
    )
    .about(&[&follower, &leader, &index]);
    Defect::NeedlessTruncation.at(follower, details)
}

#[cfg(test)]
mod tests {
    use raft_core::{LogPosition, Term};

    use super::*;
    use crate::{
        oracle::{Rule, Violation, testkit::Kit},
        process::Claim,
    };

    #[test]
    fn a_snapshot_is_no_reason_to_remove_the_matching_entries_after_it() {
        let mut kit = Kit::settled(2);
        kit.replicate(1, 1, 2).unwrap();
        kit.replicate(2, 1, 2).unwrap();
        kit.oracles = kit.oracles.with_step_rules();

        let label = &MessageLabel::plain(MessageKind::SNAPSHOT, Term(1));
        kit.observe(Observation::Delivered { node: NodeId(2), from: NodeId(1), label }).unwrap();
        assert_eq!(kit.log(2, 4, &[]).unwrap_err().rule, Rule::TruncateOnConflict);
    }

    #[test]
    fn only_a_disabled_node_may_discard_a_newer_term() {
        let mut kit = Kit::settled(1);
        kit.oracles = kit.oracles.with_step_rules();
        let ignore_newer_term = |kit: &mut Kit| {
            let newer = &MessageLabel::plain(MessageKind::HEARTBEAT, Term(2));
            kit.observe(Observation::Delivered { node: NodeId(1), from: NodeId(2), label: newer })?;

            let own = &MessageLabel::plain(MessageKind::HEARTBEAT, Term(1));
            kit.observe(Observation::Sent { node: NodeId(1), to: NodeId(3), label: own })
        };

        kit.oracles.on_disabled(NodeId(1));
        ignore_newer_term(&mut kit).unwrap();

        // The node's message has shown that it is enabled again.
        assert_eq!(ignore_newer_term(&mut kit).unwrap_err().rule, Rule::TermRespected);
    }

    /// Makes n2 read the messages that `labels` describe, show its victory in term 2 at the time of
    /// the last one, and send a heartbeat.
    fn lead_after(labels: [&MessageLabel; 2], waits_for_disk: bool) -> Result<(), Violation> {
        let mut kit = Kit::settled(1);
        let liberties = Liberties { waits_for_disk, no_leases: true, ..Default::default() };
        kit.oracles = kit.oracles.with_liberties(liberties).with_step_rules();
        kit.vote(2, 2, 2)?;
        kit.vote(3, 2, 2)?;

        for label in labels {
            kit.observe(Observation::Delivered { node: NodeId(2), from: NodeId(3), label })?;
            // No time passes, as in a script.
            kit.event -= 1;
        }
        kit.lead_without_votes(2)?;

        let label = &MessageLabel::plain(MessageKind::HEARTBEAT, Term(2));
        kit.observe(Observation::Sent { node: NodeId(2), to: NodeId(1), label })
    }

    #[test]
    fn a_winner_that_waits_for_its_disk_may_ignore_a_vote_request() {
        let reply = MessageLabel::plain(MessageKind::VOTE_REPLY, Term(2));
        let vote = &MessageLabel { claim: Claim::Vote(NodeId(2)), ..reply };
        let request = &MessageLabel::request_vote(Term(3), LogPosition::ZERO);

        lead_after([vote, request], true).unwrap();
        assert_eq!(lead_after([vote, request], false).unwrap_err().rule, Rule::TermRespected);
        assert_eq!(lead_after([request, vote], true).unwrap_err().rule, Rule::TermRespected);
    }

    #[test]
    fn a_log_may_be_dropped_only_if_it_conflicts_with_a_committed_entry() {
        let drop_log_after_commit = |commit| {
            let mut kit = Kit::settled(1);
            kit.replicate(1, 1, 2)?;
            kit.replicate(2, 1, 1)?;
            kit.replicate(3, 1, 1)?;
            kit.elect(2, 2, &[3])?;
            kit.replicate(2, 2, 1)?;
            kit.replicate(3, 2, 1)?;
            kit.commit(2, commit)?;
            kit.view(1, |view| view.role = Role::Follower)?;

            let liberties = Liberties { drops_conflicting_log: true, ..Default::default() };
            kit.oracles = kit.oracles.with_liberties(liberties).with_step_rules();
            let label = &MessageLabel::plain(MessageKind::SNAPSHOT, Term(2));
            kit.observe(Observation::Delivered { node: NodeId(1), from: NodeId(2), label })?;
            kit.log(1, 2, &[])
        };

        drop_log_after_commit(3).unwrap();
        assert_eq!(drop_log_after_commit(1).unwrap_err().rule, Rule::TruncateOnConflict);
    }
}
