//! Checks that a node adopts a newer term, and that a candidate yields to the leader of its term, in
//! the step that receives the message (thesis §3.3, §3.4).
//!
//! A node that has stopped discards all messages. An omission is therefore reported when the node
//! next shows that it runs, by replicating or by changing its term or role.

use raft_core::{LogIndex, NodeId, Role, Term};

use super::{Message, is_append, is_snapshot, links::slot_of};
use crate::{
    oracle::{
        About, Check, Defect,
        mirrors::{Mirrors, NodeMirror},
    },
    process::{Claim, Liberties, MessageKind, NodeView},
    units::Ns,
};

#[derive(Clone, Debug, Default)]
pub(super) struct Adoptions(Vec<Receiver>);

#[derive(Clone, Debug, Default)]
struct Receiver {
    /// The earliest message of this boot that the node has ignored, or else the latest that it had to obey.
    notice: Option<Notice>,
    /// Whether the node has read another message since that of `notice`.
    has_read_more: bool,
    /// Whether an operator has disabled the node since its last message, apart from those of snapshots.
    /// The node discards messages from the request on, which its disk may show only much later.
    may_be_disabled: bool,
}

/// A message that makes its receiver a follower in `term`.
#[derive(Clone, Copy, Debug)]
struct Notice {
    kind: MessageKind,
    term: Term,
    sender: NodeId,
    received_at: Ns,
    received_as: Role,
}

/// Returns whether a node with this `role` must look at a message. It may discard the replies to the
/// requests of a former role, and vote requests while it may have a leader or has granted a lease
/// (thesis §4.2.3).
const fn concerns(role: Role, kind: MessageKind, liberties: Liberties) -> bool {
    let has_leases = !liberties.no_leases || liberties.reads_by_lease;
    match kind {
        MessageKind::APPEND_REPLY => matches!(role, Role::Leader),
        MessageKind::VOTE_REPLY => matches!(role, Role::Candidate),
        MessageKind::REQUEST_VOTE => matches!(role, Role::Candidate) && !has_leases,
        _ => is_append(kind),
    }
}

impl Adoptions {
    pub(super) fn on_boot(&mut self, slot: usize) {
        slot_of(&mut self.0, slot).notice = None;
    }

    pub(super) fn on_disabled(&mut self, slot: usize) {
        slot_of(&mut self.0, slot).may_be_disabled = true;
    }

    pub(super) fn on_delivered(
        &mut self,
        mirrors: &Mirrors,
        message: Message<'_>,
        at: Ns,
        liberties: Liberties,
    ) {
        let Message { from, to, label } = message;
        let node = &mirrors.nodes[to];
        let sender = mirrors.nodes[from].id;
        let notice = Notice {
            kind: label.kind,
            term: label.term,
            sender,
            received_at: at,
            received_as: node.role,
        };
        let receiver = slot_of(&mut self.0, to);
        receiver.has_read_more = true;
        if !notice.is_pending_at(node) || liberties.ignores_newer_terms {
            return;
        }

        if !receiver.notice.is_some_and(|earlier| earlier.is_pending_at(node))
            && !receiver.may_be_disabled
            && concerns(node.role, label.kind, liberties)
            && mirrors.are_peers(to, from)
        {
            receiver.notice = Some(notice);
            receiver.has_read_more = false;
        }
    }

    /// Checks the node at `slot`, whose view becomes `view` at the time `at`.
    pub(super) fn on_view(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        view: &NodeView,
        at: Ns,
        liberties: Liberties,
    ) -> Check {
        let node = &mirrors.nodes[slot];
        if view.term == node.term && view.role == node.role {
            return Ok(());
        }

        let receiver = slot_of(&mut self.0, slot);
        let Some(notice) = receiver.notice else { return Ok(()) };
        if notice.received_at < at {
            return notice.check_obeyed(node);
        }

        // The candidacy may have ended just before the message was read: by a timer that was due or, in a
        // system that merges steps, by another message. A system that waits for its disk shows a victory only
        // in the step that reads the next message, and without a later vote it must have won before.
        let may_have_ended = match view.role {
            Role::Candidate => false,
            Role::PreCandidate => true,
            Role::Leader if liberties.waits_for_disk && !receiver.has_read_more => true,
            _ => liberties.late_votes || liberties.runs_tasks,
        };
        if node.role == Role::Candidate && may_have_ended && !is_append(notice.kind) {
            receiver.notice = None;
        }
        Ok(())
    }

    pub(super) fn on_sent(&mut self, mirrors: &Mirrors, message: Message<'_>) -> Check {
        let Message { from, label, .. } = message;
        let receiver = slot_of(&mut self.0, from);
        // The driver continues a snapshot transfer without its node.
        if !is_snapshot(label.kind) {
            receiver.may_be_disabled = false;
        }

        let Some(notice) = receiver.notice else { return Ok(()) };
        let node = &mirrors.nodes[from];
        match label.claim {
            Claim::Match(index) if index > LogIndex::ZERO => notice.check_replication(node),
            Claim::Vote(rival) if label.term == notice.term => notice.check_vote(node, rival),
            _ if is_append(label.kind) => notice.check_replication(node),
            _ => Ok(()),
        }
    }
}

impl Notice {
    /// Returns whether `node` is not yet in the state that this message calls for.
    fn is_pending_at(self, node: &NodeMirror) -> bool {
        node.term < self.term || (is_append(self.kind) && self.is_contested_by(node))
    }

    fn is_contested_by(self, node: &NodeMirror) -> bool {
        node.term == self.term && node.role == Role::Candidate
    }

    /// Checks the state in which `node` has stayed after the step that received this message.
    fn check_obeyed(self, node: &NodeMirror) -> Check {
        // A follower may have been out of service, for example quarantined, which its view does not show.
        if self.received_as == Role::Follower || !self.is_pending_at(node) {
            return Ok(());
        }

        let Self { term, sender, .. } = self;
        let id = node.id;
        if node.term < term {
            let details = format!(
                "{id} has stayed in term {}, although {sender} has sent it term {term}",
                node.term
            )
            .about(&[&id, &sender, &node.term, &term]);
            return Defect::NewerTermIgnored.at(id, details);
        }

        let details = format!(
            "{id} has stayed a candidate in term {term} after an append of its leader {sender}"
        )
        .about(&[&id, &sender, &term]);
        Defect::CandidateIgnoresLeader.at(id, details)
    }

    /// Checks that `node` does not replicate in a term that it knows to have ended.
    fn check_replication(self, node: &NodeMirror) -> Check {
        let Self { term, sender, .. } = self;
        if node.term >= term {
            return Ok(());
        }

        let details = format!(
            "{} still replicates in term {}, although {sender} has sent it term {term}",
            node.id, node.term
        )
        .about(&[&node.id, &sender, &node.term, &term]);
        Defect::NewerTermIgnored.at(node.id, details)
    }

    /// Checks that `node`, which votes for `rival` in the adopted term, has become a follower.
    fn check_vote(self, node: &NodeMirror, rival: NodeId) -> Check {
        if !self.is_contested_by(node) {
            return Ok(());
        }

        let details = format!(
            "{} votes for {rival} in term {}, and is still a candidate",
            node.id, self.term
        )
        .about(&[&node.id, &rival, &self.term]);
        Defect::CandidacyOutlivesTerm.at(node.id, details)
    }
}
