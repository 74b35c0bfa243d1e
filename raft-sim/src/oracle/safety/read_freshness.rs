//! A read sees everything that was acknowledged before it began.
//!
//! Every answer a client gets belongs to a log index: a write to its entry, a read to the state it
//! saw. The highest index any client knew of when a read began is that read's floor. A local read
//! has no floor but the index its asker named, and the age it states must not be less than the time
//! since its node was in touch with a working leader. Thesis §6.4 (read index).

use raft_core::{LogIndex, NodeId};

use crate::{
    collections::FixedMap,
    oracle::{
        Check, Defect, OracleId, broken,
        contacts::{Contacts, ROUNDING_NS},
    },
    units::{Ns, time},
    workload::reads::Level,
};

/// What a node says of a read it lets be answered.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ready {
    pub(crate) op: u64,
    pub(crate) level: Level,
    pub(crate) index: LogIndex,
    /// The least index its asker named.
    pub(crate) least: LogIndex,
    /// The greatest age it claims, by its own clock.
    pub(crate) staleness: Option<Ns>,
    /// It is not answered: that is too old for its asker.
    pub(crate) refused: bool,
}

/// The oracle.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadFreshness {
    pub(crate) checks: u64,
    /// Highest index any client knows of.
    acknowledged: LogIndex,
    /// Floors of open reads.
    floors: FixedMap<u64, LogIndex>,
    /// Each is confirmed by answers to what was said after it came.
    pub(crate) confirmed: bool,
    /// When a node took them first: a client may ask once more before it hears of the first time.
    accepted: FixedMap<(u64, NodeId), Ns>,
}

impl ReadFreshness {
    /// A new epoch begins, in which there is nothing above `kept`. Reads that are open are told
    /// of anew.
    pub(crate) fn begin_epoch(&mut self, kept: LogIndex) {
        self.acknowledged = self.acknowledged.min(kept);
    }

    /// The read `op` began.
    pub(crate) fn on_read(&mut self, op: u64) {
        self.floors.insert(op, self.acknowledged);
    }

    /// `node` has taken the read `op`.
    pub(crate) fn on_accepted(&mut self, op: u64, node: NodeId, at: Ns) {
        self.accepted.entry((op, node)).or_insert(at);
    }

    /// The read `op` ended without an answer.
    pub(crate) fn on_dropped(&mut self, op: u64) {
        self.floors.remove(&op);
    }

    /// The leader `node` confirms the read `op`, and was last in touch with a quorum at `touched`:
    /// what it had heard of when the read came says nothing of those who may have elected another
    /// since (thesis §6.4).
    pub(crate) fn on_confirmed(&mut self, node: NodeId, op: u64, touched: Ns) -> Check {
        let Some(accepted) = self.accepted.remove(&(op, node)).filter(|at| *at > touched) else {
            return Ok(());
        };
        let before = accepted.saturating_sub(touched);
        Defect::UnconfirmedRead.at(node, format!(
                "{node} released read {op}, but the newest message that a quorum has replied to was \
                 sent {} before the read arrived",
                time(before)
            ),
        )
    }

    /// The node `node` says that the read `op` may be answered from `index` on. `age` is how long
    /// ago at least it was in touch with a working leader, by true time; `None` if it never was.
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
                ),
            );
        }
        if level != Level::Local {
            return Ok(());
        }
        if !refused {
            // Its own bounds are all that is owed to it.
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
                ),
                None => format!(
                    "{node} reports a staleness of at most {} for read {op}, but it has had no \
                     contact with a leader since it started",
                    time(claimed)
                ),
            },
        )
    }

    /// A client learnt the result of `op`, which belongs to `index`.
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
                    ),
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

    /// n1 leads alone and takes n2 in at 2 µs after its last word as the only voter.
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
        // Each fact is 1 µs after the one before.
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

    /// n1, leader of three, says something to n2 or hears its answer.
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
    fn stale_reads_may_be_promised() {
        let mut kit = Kit::with(3, Promises { linearizable_reads: false, ..ALL }, &[]);
        returned(&mut kit, 1, false, 2).unwrap();
        invoke(&mut kit, 2);
        returned(&mut kit, 2, true, 0).unwrap();
        assert_eq!(kit.checks(ReadFreshness), 0);
    }
}
