//! Settling: deriving all pending outputs from the node's current state.
//!
//! Each output results from a check of the present state, such as whether there are unwritten
//! changes, whether a peer is behind, whether a pending reply's prerequisites are durable, or
//! whether committed entries are unapplied. Messages are built only when they can be sent, so they
//! never wait in a queue with outdated content.

use crate::{
    error::{HaltReason, ReadFailure, UnknownReason},
    node::Node,
    output::{Outcome, Output},
    peer::{Peer, replies::PendingReplies},
    requests::proposal::DeferredRefusal,
    types::Role,
};

/// Returns why a request has an unknown outcome after the node has halted for `reason`.
pub(crate) const fn unknown_after(reason: HaltReason) -> UnknownReason {
    match reason {
        HaltReason::Shutdown => UnknownReason::Shutdown,
        _ => UnknownReason::Halted,
    }
}

impl Node {
    /// Builds all pending outputs on the slow path.
    #[inline(never)]
    pub(crate) fn settle(&mut self) {
        if let Some(reason) = *self.halted {
            self.settle_halt(reason);
            return;
        }

        self.settle_changes();
        self.settle_deferred();
        if self.log.tail().is_open() {
            self.log.seal();
        }

        self.announce_role();
        if let Some(changed) = self.markers.take_announcement(self.commit) {
            self.outbox.push_back(Output::ConfigChanged(changed));
        }
        self.begin_read_round();

        let unwritten = self.markers.has_decision_beyond(&self.hard) || self.has_grown_unwritten();
        if unwritten || self.writes.dirty(&self.hard, self.log.last_index()) {
            self.make_persist();
        }

        if self.writes.durable_hard(&self.hard).term == self.hard.term && self.is_in_service() {
            self.send_messages();
        }

        self.settle_snapshots();
        self.emit_applies();
        self.take_if_due();
        self.compact_if_due();
        self.machine.count_backlog(self.commit, &self.log);
        self.forget_replaced_entries();

        self.announce_lifecycle();
        if !self.requests.ended.is_empty() {
            self.report_ended();
        }
        self.report_operations();
        self.release_reads();

        self.trim_tail();
        self.choose_path();
    }

    /// Emits the buffered notes, and decides whether the next pass can use the fast path.
    pub(crate) fn choose_path(&mut self) {
        if let Some(diagnostics) = self.diagnostics.allocated() {
            self.outbox.extend(diagnostics.take_notes());
        }
        self.fast = self.may_go_fast();
        self.schedule_snapshot_check();
    }

    /// Evicts the oldest durable entries if the log cache exceeds its limits.
    #[inline(always)]
    pub(crate) fn trim_tail(&mut self) {
        let entries_max = self.options.tail_entries_max;
        let bytes_max = self.options.tail_bytes_max;
        if !self.log.tail().is_within(entries_max, bytes_max) {
            self.log.evict(self.writes.durable(), entries_max, bytes_max);
        }
    }

    /// Builds all messages that are due. The current term must be durable.
    fn send_messages(&mut self) {
        // Outside elections, there are usually no pending requests or replies.
        let has_pending = self.peers.iter().any(Peer::has_pending_messages);
        if has_pending {
            self.send_pending_messages();
        }

        if self.role() == Role::Leader {
            self.send_appends();
        }
        self.send_snapshots();
        if self.role() == Role::Follower {
            self.send_append_reply();
        }
        self.send_transfer();
        self.send_read_index();

        if has_pending {
            self.send_not_member();
            for peer in &mut self.peers {
                if *peer.replies == PendingReplies::default() {
                    peer.replies.clear();
                }
            }
        }
        self.settle_removal();
    }

    fn send_pending_messages(&mut self) {
        if self.role() == Role::Leader {
            self.send_removal_notices();
        }
        self.send_requests();
        self.send_vote_replies();
        self.send_pre_vote_replies();
        self.send_stale_replies();
        self.send_disks();
    }

    fn announce_role(&mut self) {
        let role = self.role();
        let term = self.hard.term;
        if (role, term) == (self.announced_role, self.announced_term) {
            return;
        }

        // Report a new term without a role change only for a leader, because it does not otherwise
        // affect the state machine.
        if role != self.announced_role || role == Role::Leader {
            self.outbox.push_back(Output::RoleChanged { role, term });
        }
        self.announced_role = role;
        self.announced_term = term;
    }

    /// Emits `Outcome` for the proposals that ended without being applied.
    pub(crate) fn report_ended(&mut self) {
        self.outbox.extend(self.requests.ended.take_reports());
    }

    /// Ends all pending requests and emits `Halted`, unless that has already happened.
    #[cold]
    fn settle_halt(&mut self, reason: HaltReason) {
        if self.halt_reported {
            return;
        }
        self.halt_reported = true;

        let unknown = unknown_after(reason);
        self.requests.tickets.end_all(self.requests.ended.record(Outcome::Unknown(unknown)));
        self.requests.refuse_deferred(DeferredRefusal::Halted);
        self.transfer_leadership_ends();
        self.change_leadership_ends();
        self.end_operations(unknown);

        self.report_ended();
        self.report_operations();
        if let Some(reads) = self.requests.reads.allocated() {
            reads.fail_all(ReadFailure::Halted);
            self.outbox.extend(reads.take_failures());
        }

        self.reset_role_on_halt();
        self.outbox.push_back(Output::Halted(reason));
    }
}

#[cfg(test)]
mod tests {
    use alloc::boxed::Box;

    use super::*;
    use crate::{
        error::Rejected,
        input::Input,
        membership::configuration::Configuration,
        message::{Envelope, Message, RequestVote},
        options::Options,
        storage::{Boot, HardState},
        types::{
            BootId, ClusterId, DiskId, GroupId, Incarnation, Instant, LogPosition, NodeId,
            RecoveryEpoch, Term,
        },
    };

    #[test]
    fn a_halt_is_reported_only_once() {
        let hard = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
        let voters = Configuration::new((1..=3).map(NodeId)).unwrap();
        let options = Options { notes: true, ..Options::default() };
        let boot = Boot::new(BootId(1), 1, hard, voters);
        let mut node = Node::boot(options, boot, Instant(0)).unwrap();
        let request = Envelope {
            cluster: ClusterId(1),
            group: GroupId(1),
            epoch: RecoveryEpoch::default(),
            from: NodeId(2),
            from_incarnation: Incarnation(1),
            from_disk: DiskId::NONE,
            to: NodeId(1),
            to_incarnation: Incarnation(1),
            term: Term(1),
            message: Message::RequestVote(RequestVote {
                last: LogPosition::ZERO,
                authorised_by: None,
            }),
        };

        // Make the node record a note, and halt it before that note is polled.
        node.step(Instant(1), Input::Receive(Box::new(request))).unwrap();
        node.step(Instant(1), Input::Shutdown).unwrap();

        let halts = |node: &mut Node| {
            core::iter::from_fn(|| node.poll())
                .filter(|output| matches!(output, Output::Halted(_)))
                .count()
        };
        assert_eq!(halts(&mut node), 1);
        assert_eq!(node.step(Instant(2), Input::Tick), Err(Rejected::Halted));
        assert_eq!(halts(&mut node), 0);
    }
}
