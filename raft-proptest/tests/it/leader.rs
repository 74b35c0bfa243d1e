//! Compares a `raft-core` candidate and leader with the reference model: both must agree on when
//! the election is won and on the commit index.

use std::collections::BTreeSet;

use proptest::{prelude::*, sample::Index};
use raft_core::{
    AppendReply, AppendResult, Boot, BootId, ClusterId, DiskId, Entry, Envelope, Incarnation,
    Input, Instant, LogIndex, LogPosition, Message, Node, NodeId, Options, Output, PersistAck,
    RecoveryEpoch, Role, Term, VoteReply,
};
use raft_proptest::{
    model::majority::{LeaderModel, is_majority},
    strategy::{
        ids::{CLUSTER, GROUP, blank, voters},
        log::{TermRuns, terms},
    },
};

use crate::{config, rerun};

/// The next event in a test case.
#[derive(Clone, Debug)]
enum Event {
    /// The given voter grants or rejects the vote request.
    Vote(u64, bool),
    /// The given voter acknowledges the log up to the selected index.
    Matched(u64, Index),
    /// The selected pending write completes.
    Durable(Index),
    /// A client proposes a command.
    Propose,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        3 => (2..10_u64, prop::bool::weighted(0.8)).prop_map(|(from, yes)| Event::Vote(from, yes)),
        4 => (2..10_u64, any::<Index>()).prop_map(|(from, upto)| Event::Matched(from, upto)),
        2 => any::<Index>().prop_map(Event::Durable),
        2 => Just(Event::Propose),
    ]
}

fn receive(sender: u64, term: Term, message: Message) -> Input {
    Input::Receive(Box::new(Envelope {
        cluster: ClusterId(CLUSTER.0),
        group: GROUP,
        epoch: RecoveryEpoch::default(),
        from: NodeId(sender),
        from_incarnation: Incarnation(1),
        from_disk: DiskId::NONE,
        to: NodeId(1),
        to_incarnation: Incarnation(1),
        term,
        message,
    }))
}

/// A write that the node has issued.
struct Write {
    ack: PersistAck,
    /// The last log index that the write covers.
    last: u64,
    is_complete: bool,
}

/// Boots one of `count` voters, whose log has entries of the terms in `log`.
fn boot(count: u64, log: &[u64]) -> Node {
    let mut options = Options::default();
    options.pre_vote = false;
    options.check_quorum = false;

    let mut hard = blank();
    hard.term = TermRuns::of(log).last().term;
    let entries = (log.iter().zip(1..))
        .map(|(term, index)| (LogPosition::new(Term(*term), LogIndex(index)), Entry::default()));
    let boot = Boot::from_log(BootId(1), 1, hard, voters(count), None, entries);
    Node::boot(options, boot, Instant(0)).expect("a legal disk boots")
}

/// Polls the node until it has no more outputs, and adds its writes to `writes`.
fn settle(node: &mut Node, writes: &mut Vec<Write>) {
    while let Some(output) = node.poll() {
        if let Output::Persist(write) = output {
            writes.push(Write { ack: write.ack, last: node.last().index.0, is_complete: false });
        }
    }
}

proptest! {
    #![proptest_config(config(400))]

    #[test]
    fn elections_and_commits_agree_with_counting_majorities(
        count in 1..=9_u64,
        log in terms(6),
        steps in proptest::collection::vec(event(), 60),
    ) {
        let mut node = boot(count, &log);
        let now = node.deadline().expect("a follower has a deadline");
        let mut writes = Vec::new();
        node.step(now, Input::Tick).expect("a tick is accepted");
        settle(&mut node, &mut writes);

        let all_voters: BTreeSet<u64> = (1..=count).collect();
        let mut votes = BTreeSet::new();
        let mut model: Option<LeaderModel> = None;
        let mut log = log;
        for step in &steps {
            let term = node.term();
            match step {
                Event::Vote(voter, granted) if *voter <= count && model.is_none() => {
                    let reply = Message::VoteReply(VoteReply { granted: *granted });
                    node.step(now, receive(*voter, term, reply)).expect("the reply is accepted");
                    if *granted {
                        votes.insert(*voter);
                    }
                }
                Event::Matched(voter, upto) if *voter <= count => {
                    let Some(model) = &mut model else { continue };
                    let upto = upto.index(log.len() + 1) as u64;
                    let result = AppendResult::Matched { matched: LogIndex(upto) };
                    let reply = AppendReply { round: 0, result, ..Default::default() };
                    let message = Message::AppendReply(reply);
                    node.step(now, receive(*voter, term, message)).expect("the reply is accepted");
                    model.acknowledged(*voter, upto);
                }
                Event::Durable(which) => {
                    let waiting: Vec<usize> =
                        (0..writes.len()).filter(|at| !writes[*at].is_complete).collect();
                    if waiting.is_empty() {
                        continue;
                    }
                    let write = &mut writes[*which.get(&waiting)];
                    write.is_complete = true;
                    node.step(now, Input::Persisted(write.ack)).expect("a true acknowledgement");
                }
                Event::Propose => {
                    if node.propose(now, "x".into()).is_ok() {
                        log.push(term.0);
                        if let Some(model) = &mut model {
                            model.log.push(term.0);
                        }
                    }
                }
                Event::Vote(..) | Event::Matched(..) => continue,
            }

            // Only the longest completed prefix of the writes is durable. The node's own vote
            // counts only once the first write is durable.
            let complete = writes.iter().take_while(|write| write.is_complete);
            let durable = complete.map(|write| write.last).last();
            if durable.is_some() {
                votes.insert(1);
            }

            let wins = votes.contains(&1) && is_majority(&all_voters, &votes);
            if wins && model.is_none() {
                log.push(term.0);
                model = Some(LeaderModel::new(term.0, log.clone(), all_voters.iter().copied()));
            }
            if let (Some(model), Some(durable)) = (&mut model, durable) {
                model.acknowledged(1, durable);
            }

            prop_assert_eq!(
                node.role() == Role::Leader, model.is_some(),
                "after {:?}, votes {:?}\n{}", step, votes, rerun("leader")
            );
            let commit = model.as_ref().map_or(0, |model| model.commit);
            prop_assert_eq!(
                node.commit(), LogIndex(commit),
                "after {:?}: {:?}\n{}", step, model, rerun("leader")
            );
            settle(&mut node, &mut writes);
        }
    }
}
