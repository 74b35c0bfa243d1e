//! Checks that a node rejects appends of an older term, and sends appends only as the leader of their
//! term (thesis §3.3, §3.4).

use raft_core::{LogIndex, LogPosition, NodeId, Role, Term};

use super::{Message, is_append, is_snapshot, links::slot_of};
use crate::{
    oracle::{About, Check, Defect, mirrors::Mirrors},
    process::{Claim, EntryId, Liberties, MessageKind},
    units::Ns,
};

#[derive(Clone, Debug, Default)]
pub(super) struct Terms(Vec<Received>);

/// The appends and snapshots that one node has received.
#[derive(Clone, Debug, Default)]
struct Received {
    /// The senders of the messages that were not outdated on arrival.
    leaders: Vec<Leader>,
    /// The term of the latest of those messages.
    last_append: Option<Term>,
    /// The sender of the latest outdated append, and the time of its arrival.
    outdated: Option<(Leader, Ns)>,
}

#[derive(Clone, Copy, Debug)]
struct Leader {
    id: NodeId,
    term: Term,
    /// The highest index in this leader's messages.
    last: LogIndex,
}

impl Leader {
    fn may_have_sent(&self, entry: &EntryId) -> bool {
        entry.position.term <= self.term && entry.position.index <= self.last
    }
}

impl Terms {
    pub(super) fn on_boot(&mut self, slot: usize) {
        let received = slot_of(&mut self.0, slot);
        received.last_append = None;
        received.outdated = None;
    }

    /// Returns the term of the append or snapshot that the node at `slot` has last had to process.
    pub(super) fn term_of_last_append(&self, slot: usize) -> Option<Term> {
        self.0.get(slot)?.last_append
    }

    /// Returns the highest term of the appends and snapshots that the node at `slot` has had to
    /// process.
    pub(super) fn newest_append(&self, slot: usize) -> Option<Term> {
        self.0.get(slot)?.leaders.iter().map(|leader| leader.term).max()
    }

    pub(super) fn on_delivered(&mut self, mirrors: &Mirrors, message: Message<'_>, at: Ns) {
        let Message { from, to, label } = message;
        if !is_append(label.kind) && !is_snapshot(label.kind) {
            return;
        }

        let received = slot_of(&mut self.0, to);
        let sender = Leader { id: mirrors.nodes[from].id, term: label.term, last: label.last };
        if label.term < mirrors.nodes[to].term {
            if label.kind == MessageKind::APPEND {
                received.outdated = Some((sender, at));
            }
            return;
        }

        received.last_append = Some(label.term);
        match received.leaders.last_mut() {
            Some(known) if known.id == sender.id && known.term == sender.term => {
                known.last = known.last.max(sender.last);
            }
            _ => received.leaders.push(sender),
        }
    }

    /// Checks that the follower at `slot`, whose log ends with `entry` from the time `at` on, has not
    /// taken that entry from an outdated append.
    pub(super) fn check_stored(
        &self,
        mirrors: &Mirrors,
        slot: usize,
        entry: &EntryId,
        at: Ns,
    ) -> Check {
        let Some(received) = self.0.get(slot) else { return Ok(()) };
        let Some((sender, arrived_at)) = received.outdated else { return Ok(()) };
        if arrived_at != at || !sender.may_have_sent(entry) {
            return Ok(());
        }

        let node = &mirrors.nodes[slot];
        let position = entry.position;
        let has_other_source = node.memory.has(position)
            || mirrors.has_led(slot, position.term)
            || received.leaders.iter().any(|leader| leader.may_have_sent(entry));
        if has_other_source {
            return Ok(());
        }

        let details = format!(
            "{} stores {position} in term {}, from an append of {} in term {}",
            node.id, node.term, sender.id, sender.term
        )
        .about(&[&node.id, &sender.id, &position, &node.term]);
        Defect::OutdatedAppendAccepted.at(node.id, details)
    }

    pub(super) fn on_sent(
        &mut self,
        mirrors: &Mirrors,
        message: Message<'_>,
        liberties: Liberties,
    ) -> Check {
        match message.label.claim {
            Claim::Match(index) if index > LogIndex::ZERO => {
                slot_of(&mut self.0, message.from).check_acknowledgement(mirrors, message, index)
            }
            _ if is_append(message.label.kind) => check_leadership(mirrors, message, liberties),
            _ => Ok(()),
        }
    }
}

impl Received {
    fn check_acknowledgement(
        &self,
        mirrors: &Mirrors,
        message: Message<'_>,
        index: LogIndex,
    ) -> Check {
        let node = &mirrors.nodes[message.from];
        let id = node.id;
        let to = mirrors.nodes[message.to].id;
        let term = message.label.term;

        if !self.leaders.iter().rev().any(|leader| leader.term == term && leader.id == to) {
            // A rejection may state only where the log ends. An entry of the current term cannot have come
            // from the outdated append.
            if node.memory.has(LogPosition::new(term, index)) {
                return Ok(());
            }

            let details = format!(
                "{id} acknowledges up to {index} to {to} in term {term}, but it has received no \
                 append of that term from {to} while the term was current"
            )
            .about(&[&id, &to, &index, &term]);
            return Defect::OutdatedAppendAccepted.at(id, details);
        }
        if node.role == Role::Candidate && node.term == term {
            let details = format!(
                "{id} acknowledges up to {index} to {to}, the leader of term {term}, and is still a \
                 candidate in that term"
            ).about(&[&id, &to, &index, &term]);
            return Defect::CandidateIgnoresLeader.at(id, details);
        }
        Ok(())
    }
}

fn check_leadership(mirrors: &Mirrors, message: Message<'_>, liberties: Liberties) -> Check {
    let node = &mirrors.nodes[message.from];
    let term = message.label.term;
    let leads_term = node.role == Role::Leader && node.term == term;
    if leads_term || mirrors.has_led(message.from, term) {
        return Ok(());
    }

    // Such a system shows its victory only when its writes or tasks are done, which may be too late.
    let votes = mirrors.durable_votes(term, node.id) | (1 << message.from);
    let has_won = node.quorum.is_in(votes);
    if (liberties.waits_for_disk || liberties.runs_tasks) && has_won {
        return Ok(());
    }

    let details = format!("{} sends an append of term {term}, which it has not won", node.id)
        .about(&[&node.id, &term]);
    Defect::AppendWithoutLeadership.at(node.id, details)
}
