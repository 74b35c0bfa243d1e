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
        About, Check, Defect, Op, OracleId, broken,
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
    pub(crate) least: LogIndex,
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

    /// Checks that the leader `node`, whose last quorum contact was at `touched`, has had contact
    /// since it accepted the read `op`. Earlier contact does not rule out that another leader has
    /// been elected since (thesis §6.4). Each release is matched with the oldest unreleased attempt.
    pub(crate) fn on_confirmed(&mut self, node: NodeId, op: u64, touched: Ns) -> Check {
        let oldest = self.accepted.get_mut(&(op, node)).and_then(VecDeque::pop_front);
        let Some(accepted) = oldest.filter(|at| *at > touched) else { return Ok(()) };
        let before = accepted.saturating_sub(touched);
        Defect::UnconfirmedRead.at(node, format!(
                "{node} released read {op}, but the newest message that a quorum has replied to was \
                 sent {} before the read arrived",
                time(before)
            ).about(&[&node, &Op(op)]),
        )
    }

    /// Checks the index and staleness with which `node` reports a read as ready. `age` is the true
    /// time since its last contact with a leader or quorum, or `None` if it never had any.
    pub(crate) fn on_ready(
        &mut self,
        contacts: &Contacts,
        node: NodeId,
        said: Ready,
        age: Option<Ns>,
    ) -> Check {
        let Ready { op, level, index, least, staleness, refused } = said;
        self.checks += 1;
        if index < least {
            return broken(
                OracleId::ReadFreshness,
                node,
                format!(
                    "{node} serves read {op} at index {index}, but the client asked for at \
                         least {least}"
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
            OracleId::ReadFreshness,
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
                    OracleId::ReadFreshness,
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
    use crate::oracle::testkit::{ALL, Kit};
    use crate::{
        oracle::{Observation, OracleId::ReadFreshness},
        process::{MessageKind, MessageLabel, NodeView, Promises},
        workload::reads::Level,
    };
    use raft_core::{LogIndex, NodeId, Term};

    fn invoke(kit: &mut Kit, op: u64) {
        kit.see(Observation::OpInvoked { op, read: true }).unwrap();
    }

    fn returned(kit: &mut Kit, op: u64, read: bool, index: u64) -> crate::oracle::testkit::Seen {
        if !read {
            kit.see(Observation::OpInvoked { op, read }).unwrap();
            kit.see(Observation::OpApplied { op, index: LogIndex(index) }).unwrap();
        }
        kit.see(Observation::OpReturned { op, read, index: LogIndex(index) })
    }

    #[test]
    fn a_read_older_than_an_acknowledged_write_is_seen() {
        let mut kit = Kit::settled(5);
        returned(&mut kit, 1, false, 4).unwrap();
        invoke(&mut kit, 2);
        let seen = returned(&mut kit, 2, true, 3);
        kit.broke(
            seen,
            ReadFreshness,
            None,
            "read 2 saw the state at index 3, but 4 was acknowledged",
        );
    }

    #[test]
    fn a_read_older_than_an_earlier_read_is_seen() {
        let mut kit = Kit::settled(5);
        invoke(&mut kit, 1);
        returned(&mut kit, 1, true, 5).unwrap();
        invoke(&mut kit, 2);
        let seen = returned(&mut kit, 2, true, 4);
        kit.broke(seen, ReadFreshness, None, "but 5 was acknowledged");
    }

    #[test]
    fn only_what_was_known_when_it_began_is_owed() {
        let mut kit = Kit::settled(5);
        returned(&mut kit, 1, false, 2).unwrap();
        invoke(&mut kit, 2);
        returned(&mut kit, 3, false, 4).unwrap();
        returned(&mut kit, 2, true, 2).unwrap();
        assert_eq!(kit.checks(ReadFreshness), 1);
        invoke(&mut kit, 4);
        kit.see(Observation::OpUnknown { op: 4 }).unwrap();
    }

    /// Returns a cluster in which n1 led as the sole voter and has just added n2 as a second voter.
    fn joined_by_a_voter() -> Kit {
        let mut kit = Kit::new(2);
        let alone = |v: &mut NodeView| v.voters = vec![NodeId(1)];
        for node in 1..=2 {
            kit.view(node, alone).unwrap();
        }
        kit.elect(1, 1, &[]).unwrap();
        kit.event += 1_000;
        kit.view(1, |v| v.voters = vec![NodeId(1), NodeId(2)]).unwrap();
        kit
    }

    fn local(kit: &mut Kit, op: u64, staleness: u64) -> crate::oracle::testkit::Seen {
        invoke(kit, op);
        let (node, level, staleness) = (NodeId(1), Level::Local, Some(staleness));
        let (index, least, refused) = (LogIndex(0), LogIndex(0), false);
        kit.see(Observation::ReadReady { op, node, level, index, least, staleness, refused })
    }

    #[test]
    fn who_decided_alone_was_in_touch_until_another_voter_joined() {
        let mut kit = joined_by_a_voter();
        // Each observation happens 1 µs after the previous one.
        local(&mut kit, 1, 2_000).unwrap();
        kit.event += 10;
        let seen = local(&mut kit, 2, 2_000);
        kit.broke(
            seen,
            ReadFreshness,
            1,
            "2 µs for read 2, but its last contact with a leader or quorum was 12 µs earlier",
        );
    }

    /// Makes the leader n1 send a heartbeat of `round` to n2 or, if `answers` is set, receive the
    /// reply to it.
    fn round(kit: &mut Kit, round: u64, answers: bool) {
        let (node, peer) = (NodeId(1), NodeId(2));
        let kind = if answers { MessageKind::APPEND_REPLY } else { MessageKind::HEARTBEAT };
        let label = &MessageLabel { round, ..MessageLabel::plain(kind, Term(1)) };
        let seen = if answers {
            kit.see(Observation::Delivered { node, from: peer, label })
        } else {
            kit.see(Observation::Sent { node, to: peer, label })
        };
        seen.unwrap();
    }

    #[test]
    fn a_reply_counts_as_contact_after_its_round_is_forgotten() {
        let mut kit = joined_by_a_voter();
        (1..=600).for_each(|number| round(&mut kit, number, false));
        round(&mut kit, 300, true);
        // Round 300 was sent 303 µs before the first read.
        local(&mut kit, 1, 303_000).unwrap();
        let seen = local(&mut kit, 2, 200_000);
        kit.broke(seen, ReadFreshness, 1, "at most 0.2 ms for read 2");
    }

    #[test]
    fn an_answer_to_what_was_said_before_confirms_no_read() {
        for asked_anew in [false, true] {
            let mut kit = Kit::settled(3);
            kit.oracles.demand_confirmed_reads();
            round(&mut kit, 7, false);
            invoke(&mut kit, 1);
            kit.see(Observation::OpAccepted { op: 1, node: NodeId(1) }).unwrap();
            if asked_anew {
                round(&mut kit, 8, false);
            }
            round(&mut kit, if asked_anew { 8 } else { 7 }, true);
            let (node, level, index, least) =
                (NodeId(1), Level::Linearizable, LogIndex(3), LogIndex(0));
            let (staleness, refused) = (Some(0), false);
            let ready =
                Observation::ReadReady { op: 1, node, level, index, least, staleness, refused };
            let seen = kit.see(ready);
            if asked_anew {
                seen.unwrap();
            } else {
                kit.broke(seen, ReadFreshness, 1, "sent 2 µs before the read arrived");
            }
        }
    }

    #[test]
    fn each_attempt_of_a_read_needs_its_own_confirmation() {
        let (mut sut, node) = (super::ReadFreshness::default(), NodeId(1));
        sut.on_accepted(1, node, 10);
        sut.on_accepted(1, node, 20);
        sut.on_confirmed(node, 1, 25).unwrap();
        sut.on_accepted(1, node, 30);
        sut.on_confirmed(node, 1, 25).unwrap();
        assert!(sut.on_confirmed(node, 1, 25).is_err(), "the third attempt arrived later");
    }

    #[test]
    fn stale_reads_may_be_promised() {
        let mut kit = Kit::with(3, Promises { linearizable_reads: false, ..ALL }, &[]);
        returned(&mut kit, 1, false, 2).unwrap();
        invoke(&mut kit, 2);
        returned(&mut kit, 2, true, 0).unwrap();
        assert_eq!(kit.checks(ReadFreshness), 0);
    }
}
