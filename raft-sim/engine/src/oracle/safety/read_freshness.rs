//! Checks that a read sees every operation that was acknowledged before the read began.
//!
//! Every response to a client has a log index: that of a write's entry, or the applied index at
//! which a read was served. A read must return at least the highest index that any client had seen
//! when the read began.
//!
//! A local read only has to respect the minimum index that its client requested. However, the
//! staleness that it reports must not be less than the time since the node's last contact with a
//! leader or quorum. Thesis §6.4 (read index).

use std::collections::VecDeque;

use raft_core::{LogIndex, NodeId};

use crate::{
    collections::FixedMap,
    oracle::{
        About, Check, Defect, Op, Rule, broken,
        contacts::{Contacts, ROUNDING_NS},
    },
    units::{Ns, time},
    workload::reads::Level,
};

/// A node's report that a read may be served.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ready {
    pub(crate) op: u64,
    pub(crate) level: Level,
    pub(crate) index: LogIndex,
    /// The minimum index that the client requested.
    pub(crate) min_index: LogIndex,
    /// The maximum staleness that the node reports, measured by its own clock.
    pub(crate) staleness: Option<Ns>,
    /// Whether the read is rejected because that staleness exceeds the client's limit.
    pub(crate) refused: bool,
}

/// The `read-freshness` oracle.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadFreshness {
    pub(crate) checks: u64,
    /// The highest index that any client has seen in a response.
    acknowledged: LogIndex,
    /// For each pending read, the minimum index that it must return.
    floors: FixedMap<u64, LogIndex>,
    /// Whether to check that each read is confirmed by replies to messages that were sent after it
    /// arrived.
    pub(crate) confirmed: bool,
    /// The times at which each node accepted the unreleased attempts of each read, oldest first. A
    /// client may retry before it gets a response, so a node can hold several attempts.
    accepted: FixedMap<(u64, NodeId), VecDeque<Ns>>,
}

impl ReadFreshness {
    /// Records an unsafe recovery, after which no index after `kept` counts as acknowledged. The
    /// caller must report pending reads as invoked again.
    pub(crate) fn begin_epoch(&mut self, kept: LogIndex) {
        self.acknowledged = self.acknowledged.min(kept);
    }

    /// Records that the read `op` was invoked.
    pub(crate) fn on_read(&mut self, op: u64) {
        self.floors.insert(op, self.acknowledged);
    }

    /// Records that `node` accepted the read `op` at time `at`.
    pub(crate) fn on_accepted(&mut self, op: u64, node: NodeId, at: Ns) {
        self.accepted.entry((op, node)).or_default().push_back(at);
    }

    /// Forgets the read `op`, which ended without a result.
    pub(crate) fn on_dropped(&mut self, op: u64) {
        self.floors.remove(&op);
    }

    /// Checks that the leader `node`, whose last quorum contact was at `contact_at`, has had
    /// contact since it accepted the read `op`. Earlier contact does not rule out that another
    /// leader has been elected since (thesis §6.4). Each release is matched with the oldest
    /// unreleased attempt.
    pub(crate) fn on_confirmed(&mut self, node: NodeId, op: u64, contact_at: Ns) -> Check {
        let oldest = self.accepted.get_mut(&(op, node)).and_then(VecDeque::pop_front);
        let Some(accepted) = oldest.filter(|at| *at > contact_at) else { return Ok(()) };

        let details = format!(
            "{node} released read {op}, but the newest message that a quorum has replied to was \
             sent {} before the read arrived",
            time(accepted - contact_at)
        );
        Defect::UnconfirmedRead.at(node, details.about(&[&node, &Op(op)]))
    }

    /// Checks the index and staleness with which `node` reports a read as ready. `age` is the true
    /// time since its last contact with a leader or quorum, or `None` if none is on record.
    pub(crate) fn on_ready(
        &mut self,
        contacts: &Contacts,
        node: NodeId,
        ready: Ready,
        age: Option<Ns>,
    ) -> Check {
        let Ready { op, level, index, min_index, staleness, refused } = ready;
        self.checks += 1;
        if index < min_index {
            return broken(
                Rule::ReadFreshness,
                "minimum-index",
                node,
                format!(
                    "{node} serves read {op} at index {index}, but the client asked for at \
                         least {min_index}"
                )
                .about(&[&node, &Op(op), &index]),
            );
        }

        if level != Level::Local {
            return Ok(());
        }
        if !refused {
            // A local read need not see acknowledged writes, so drop its minimum index.
            self.floors.remove(&op);
        }

        let Some(claimed) = staleness else { return Ok(()) };
        let bound = contacts.at_most(claimed).saturating_add(ROUNDING_NS);
        if age.is_some_and(|age| age <= bound) {
            return Ok(());
        }

        broken(
            Rule::ReadFreshness,
            "staleness",
            node,
            match age {
                Some(age) => format!(
                    "{node} reports a staleness of at most {} for read {op}, but its last contact \
                     with a leader or quorum was {} earlier than that",
                    time(claimed),
                    time(age - claimed)
                )
                .about(&[&node, &Op(op)]),
                None => format!(
                    "{node} reports a staleness of at most {} for read {op}, but it has had no \
                     contact with a leader since it started",
                    time(claimed)
                )
                .about(&[&node, &Op(op)]),
            },
        )
    }

    /// Records that a client received the result of `op` at `index`, and checks that a read is not
    /// older than its minimum index.
    pub(crate) fn on_returned(&mut self, op: u64, read: bool, index: LogIndex) -> Check {
        if read && let Some(floor) = self.floors.remove(&op) {
            self.checks += 1;
            if index < floor {
                return broken(
                    Rule::ReadFreshness,
                    "stale",
                    None,
                    format!(
                        "read {op} saw the state at index {index}, but {floor} was acknowledged \
                         before the read began"
                    )
                    .about(&[&Op(op), &index, &floor]),
                );
            }
        }

        self.acknowledged = self.acknowledged.max(index);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{LogIndex, NodeId, Term};

    use crate::{
        oracle::{
            Observation, Rule,
            Rule::ReadFreshness,
            testkit::{ALL, Kit, Outcome},
        },
        process::{MessageKind, MessageLabel, NodeView, Promises},
        workload::reads::Level,
    };

    fn invoke(kit: &mut Kit, op: u64) {
        kit.observe(Observation::OpInvoked { op, read: true }).unwrap();
    }

    /// Runs the write `op` from its invocation to its acknowledgement at `index`.
    fn acknowledge_write(kit: &mut Kit, op: u64, index: u64) {
        let index = LogIndex(index);
        kit.observe(Observation::OpInvoked { op, read: false }).unwrap();
        kit.observe(Observation::OpApplied { op, index }).unwrap();
        kit.observe(Observation::OpReturned { op, read: false, index }).unwrap();
    }

    fn return_read(kit: &mut Kit, op: u64, index: u64) -> Outcome {
        kit.observe(Observation::OpReturned { op, read: true, index: LogIndex(index) })
    }

    #[test]
    fn a_read_older_than_an_acknowledged_write_is_detected() {
        let mut kit = Kit::settled(5);
        acknowledge_write(&mut kit, 1, 4);
        invoke(&mut kit, 2);
        let outcome = return_read(&mut kit, 2, 3);
        kit.assert_violation(
            outcome,
            ReadFreshness,
            None,
            "read 2 saw the state at index 3, but 4 was acknowledged",
        );
    }

    #[test]
    fn a_read_older_than_an_earlier_read_is_detected() {
        let mut kit = Kit::settled(5);
        invoke(&mut kit, 1);
        return_read(&mut kit, 1, 5).unwrap();
        invoke(&mut kit, 2);
        let outcome = return_read(&mut kit, 2, 4);
        kit.assert_violation(outcome, ReadFreshness, None, "but 5 was acknowledged");
    }

    #[test]
    fn a_read_need_not_see_a_write_acknowledged_after_it_began() {
        let mut kit = Kit::settled(5);
        acknowledge_write(&mut kit, 1, 2);
        invoke(&mut kit, 2);
        acknowledge_write(&mut kit, 3, 4);
        return_read(&mut kit, 2, 2).unwrap();
        assert_eq!(kit.checks(ReadFreshness), 1);

        invoke(&mut kit, 4);
        kit.observe(Observation::OpUnknown { op: 4 }).unwrap();
    }

    /// Returns a cluster in which n1 led as the sole voter and has just added n2 as a second voter.
    fn joined_by_a_voter() -> Kit {
        let mut kit = Kit::new(2);
        let alone = |view: &mut NodeView| view.voters = vec![NodeId(1)];
        for node in 1..=2 {
            kit.view(node, alone).unwrap();
        }
        kit.elect(1, 1, &[]).unwrap();
        kit.event += 1_000;
        kit.view(1, |view| view.voters = vec![NodeId(1), NodeId(2)]).unwrap();
        kit
    }

    fn local_read(kit: &mut Kit, op: u64, staleness: u64) -> Outcome {
        invoke(kit, op);
        kit.observe(ready(op, Level::Local, 0, staleness))
    }

    /// Returns the observation that n1 releases the read `op`.
    fn ready(op: u64, level: Level, index: u64, staleness: u64) -> Observation<'static> {
        Observation::ReadReady {
            op,
            node: NodeId(1),
            level,
            index: LogIndex(index),
            least: LogIndex::ZERO,
            staleness: Some(staleness),
            refused: false,
        }
    }

    #[test]
    fn a_sole_voter_has_quorum_contact_until_another_voter_joins() {
        let mut kit = joined_by_a_voter();
        // Each observation happens 1 µs after the previous one.
        local_read(&mut kit, 1, 2_000).unwrap();

        kit.event += 10;
        let outcome = local_read(&mut kit, 2, 2_000);
        kit.assert_violation(
            outcome,
            ReadFreshness,
            1,
            "2 µs for read 2, but its last contact with a leader or quorum was 12 µs earlier",
        );
    }

    /// Makes the leader n1 send a heartbeat of `round` to n2.
    fn send_heartbeat(kit: &mut Kit, round: u64) {
        let label = &MessageLabel { round, ..MessageLabel::plain(MessageKind::HEARTBEAT, Term(1)) };
        kit.observe(Observation::Sent { node: NodeId(1), to: NodeId(2), label }).unwrap();
    }

    /// Makes the leader n1 receive the reply of n2 to the heartbeat of `round`.
    fn receive_reply(kit: &mut Kit, round: u64) {
        let label =
            &MessageLabel { round, ..MessageLabel::plain(MessageKind::APPEND_REPLY, Term(1)) };
        kit.observe(Observation::Delivered { node: NodeId(1), from: NodeId(2), label }).unwrap();
    }

    #[test]
    fn a_reply_counts_as_contact_after_its_round_is_forgotten() {
        let mut kit = joined_by_a_voter();
        (1..=600).for_each(|round| send_heartbeat(&mut kit, round));
        receive_reply(&mut kit, 300);

        // Round 300 was sent 303 µs before the first read.
        local_read(&mut kit, 1, 303_000).unwrap();
        let outcome = local_read(&mut kit, 2, 200_000);
        kit.assert_violation(outcome, ReadFreshness, 1, "at most 0.2 ms for read 2");
    }

    /// Returns a cluster whose leader n1 has accepted read 1 after it sent the heartbeat of round 7.
    fn read_accepted_after_round_7() -> Kit {
        let mut kit = Kit::settled(3);
        kit.oracles.demand_confirmed_reads();
        send_heartbeat(&mut kit, 7);
        invoke(&mut kit, 1);
        kit.observe(Observation::OpAccepted { op: 1, node: NodeId(1) }).unwrap();
        kit
    }

    #[test]
    fn a_reply_to_an_earlier_round_does_not_confirm_a_read() {
        let mut kit = read_accepted_after_round_7();
        receive_reply(&mut kit, 7);

        let outcome = kit.observe(ready(1, Level::Linearizable, 3, 0));
        kit.assert_violation(outcome, ReadFreshness, 1, "sent 2 µs before the read arrived");
    }

    #[test]
    fn a_reply_to_a_later_round_confirms_a_read() {
        let mut kit = read_accepted_after_round_7();
        send_heartbeat(&mut kit, 8);
        receive_reply(&mut kit, 8);

        kit.observe(ready(1, Level::Linearizable, 3, 0)).unwrap();
    }

    #[test]
    fn an_ignored_rule_does_not_hide_a_forbidden_step() {
        let release_unconfirmed_read = |ignored: &[Rule]| {
            let mut kit = Kit::settled_without(3, ignored);
            kit.oracles = kit.oracles.with_step_rules();
            kit.oracles.demand_confirmed_reads();

            send_heartbeat(&mut kit, 7);
            invoke(&mut kit, 1);
            kit.observe(Observation::OpAccepted { op: 1, node: NodeId(1) }).unwrap();
            kit.observe(ready(1, Level::Linearizable, 3, 0)).map_err(|violation| violation.rule)
        };

        assert_eq!(release_unconfirmed_read(&[]), Err(Rule::ReadQuorumConfirmed));
        assert_eq!(release_unconfirmed_read(&[Rule::ReadQuorumConfirmed]), Err(Rule::ReadIndex));
        assert_eq!(release_unconfirmed_read(&[Rule::ReadQuorumConfirmed, Rule::ReadIndex]), Ok(()));
    }

    #[test]
    fn each_attempt_of_a_read_needs_its_own_confirmation() {
        let mut oracle = super::ReadFreshness::default();
        let node = NodeId(1);

        oracle.on_accepted(1, node, 10);
        oracle.on_accepted(1, node, 20);
        oracle.on_confirmed(node, 1, 25).unwrap();
        oracle.on_accepted(1, node, 30);
        oracle.on_confirmed(node, 1, 25).unwrap();
        assert!(oracle.on_confirmed(node, 1, 25).is_err(), "the third attempt arrived later");
    }

    #[test]
    fn a_system_may_declare_that_its_reads_are_stale() {
        let mut kit = Kit::with(3, Promises { linearizable_reads: false, ..ALL }, &[]);
        acknowledge_write(&mut kit, 1, 2);
        invoke(&mut kit, 2);
        return_read(&mut kit, 2, 0).unwrap();
        assert_eq!(kit.checks(ReadFreshness), 0);
    }
}
