//! Checks that a node adopts a newer term, rejects appends of an older one, and sends appends only as
//! the leader of their term (thesis §3.3, §3.4).

use raft_core::{LogIndex, NodeId, Role, Term};

use super::{Message, links::slot_of};
use crate::{
    oracle::{About, Check, Defect, mirrors::Mirrors},
    process::{Claim, Liberties, MessageKind},
    units::Ns,
};

#[derive(Clone, Debug, Default)]
pub(super) struct Terms(Vec<Received>);

/// The terms of the messages that one node has received.
#[derive(Clone, Debug, Default)]
struct Received {
    /// The highest term that the node has had to adopt in this boot.
    newest: Option<NewerTerm>,
    /// The term and the sender of the appends and snapshots that were not outdated on arrival.
    leaders: Vec<(Term, NodeId)>,
    /// The term of the latest of those messages.
    last_append: Option<Term>,
    /// Whether an operator has disabled the node since its last message, apart from those of snapshots.
    /// The node discards messages from the request on, which its disk may show only much later.
    may_be_disabled: bool,
}

/// A term that was above its receiver's term on arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct NewerTerm {
    term: Term,
    sender: NodeId,
    received_at: Ns,
}

const fn is_append(kind: MessageKind) -> bool {
    matches!(kind, MessageKind::APPEND | MessageKind::HEARTBEAT)
}

const fn is_snapshot(kind: MessageKind) -> bool {
    matches!(kind, MessageKind::SNAPSHOT | MessageKind::INSTALL_META | MessageKind::CHUNK)
}

/// Returns whether a node with this `role` must look at a message. It may discard the replies to the
/// requests of a former role, and vote requests while it has a leader (thesis §4.2.3).
const fn concerns(role: Role, kind: MessageKind) -> bool {
    match kind {
        MessageKind::APPEND_REPLY => matches!(role, Role::Leader),
        MessageKind::VOTE_REPLY => matches!(role, Role::Candidate),
        _ => is_append(kind),
    }
}

impl Terms {
    pub(super) fn on_boot(&mut self, slot: usize) {
        let received = slot_of(&mut self.0, slot);
        received.newest = None;
        received.last_append = None;
    }

    pub(super) fn on_disabled(&mut self, slot: usize) {
        slot_of(&mut self.0, slot).may_be_disabled = true;
    }

    /// Returns the term of the append or snapshot that the node at `slot` has last had to process.
    pub(super) fn term_of_last_append(&self, slot: usize) -> Option<Term> {
        self.0.get(slot)?.last_append
    }

    /// Returns the highest term of the appends and snapshots that the node at `slot` has had to
    /// process.
    pub(super) fn newest_append(&self, slot: usize) -> Option<Term> {
        self.0.get(slot)?.leaders.iter().map(|(term, _)| *term).max()
    }

    pub(super) fn on_delivered(&mut self, mirrors: &Mirrors, message: Message<'_>, at: Ns) {
        let Message { from, to, label } = message;
        let node = &mirrors.nodes[to];
        if label.term < node.term {
            return;
        }

        let received = slot_of(&mut self.0, to);
        let sender = mirrors.nodes[from].id;
        let origin = (label.term, sender);
        if is_append(label.kind) || is_snapshot(label.kind) {
            received.last_append = Some(label.term);
            if received.leaders.last() != Some(&origin) {
                received.leaders.push(origin);
            }
        }

        if label.term > node.term
            && !received.may_be_disabled
            && concerns(node.role, label.kind)
            && mirrors.are_peers(to, from)
        {
            let newer = NewerTerm { term: label.term, sender, received_at: at };
            received.newest = received.newest.max(Some(newer));
        }
    }

    /// Checks that the node at `slot`, which is now a candidate in `term`, has not started its election
    /// in a term that a peer had already sent to it.
    pub(super) fn check_candidacy(
        &self,
        mirrors: &Mirrors,
        slot: usize,
        term: Term,
        at: Ns,
    ) -> Check {
        let node = &mirrors.nodes[slot];
        let Some(newer) = self.0.get(slot).and_then(|received| received.newest) else {
            return Ok(());
        };

        // A system that merges steps may have started the election just before it read the message.
        let is_later_election = node.term < term && newer.received_at < at;
        if !is_later_election || term > newer.term {
            return Ok(());
        }

        let details = format!(
            "{} starts an election in term {term}, although {} has sent it term {}",
            node.id, newer.sender, newer.term
        )
        .about(&[&node.id, &newer.sender, &term, &newer.term]);
        Defect::NewerTermIgnored.at(node.id, details)
    }

    pub(super) fn on_sent(
        &mut self,
        mirrors: &Mirrors,
        message: Message<'_>,
        liberties: Liberties,
    ) -> Check {
        let received = slot_of(&mut self.0, message.from);
        // The driver continues a snapshot transfer without its node.
        if !is_snapshot(message.label.kind) {
            received.may_be_disabled = false;
        }

        let acknowledged = match message.label.claim {
            Claim::Match(index) => index,
            _ => LogIndex::ZERO,
        };

        if acknowledged > LogIndex::ZERO {
            received.check_acknowledgement(mirrors, message, acknowledged)?;
        } else if is_append(message.label.kind) {
            check_leadership(mirrors, message, liberties)?;
        } else {
            return Ok(());
        }

        if liberties.ignores_newer_terms { Ok(()) } else { received.check_term(mirrors, message) }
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

        if !self.leaders.iter().rev().any(|leader| *leader == (term, to)) {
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

    /// Checks that the sender of `message` is not in a term that it knows to have ended.
    fn check_term(&self, mirrors: &Mirrors, message: Message<'_>) -> Check {
        let node = &mirrors.nodes[message.from];
        let Some(newer) = self.newest.filter(|newer| node.term < newer.term) else {
            return Ok(());
        };

        let details = format!(
            "{} still replicates in term {}, although {} has sent it term {}",
            node.id, node.term, newer.sender, newer.term
        )
        .about(&[&node.id, &newer.sender, &node.term, &newer.term]);
        Defect::NewerTermIgnored.at(node.id, details)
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
