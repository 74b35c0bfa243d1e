//! Compares a `raft-core` follower with the reference model. Their state and replies must be equal
//! after every message.
//!
//! Writes are acknowledged immediately, the log stays in memory, and the node is never ticked, so
//! it never campaigns. Slow disks and the other roles are covered by the tests that use `Rig`.

use std::collections::BTreeMap;

use proptest::prelude::*;
use raft_core::{
    AppendEntries, AppendResult, Boot, BootId, Envelope, HaltReason, Input, Instant, LogIndex,
    LogPosition, Message, Node, NodeId, Options, Output, Rejected, Term,
};
use raft_proptest::{
    model::{
        refine,
        rules::{FollowerModel, Outcome, Reply},
    },
    strategy::{
        ids::{blank, voters},
        log::{Family, entries_after, family},
        message::{Damage, Near, Saying, Scene, Sketch, hostile, valid},
    },
};

use crate::{config, rerun};

/// A message to the follower.
#[derive(Clone, Debug)]
enum Incoming {
    /// A message whose fields are relative to the follower's state.
    Sketch(Sketch),
    /// An append from the leader of `term`, with up to `count` entries of that leader's log
    /// starting at `from`.
    Leader { term: prop::sample::Index, from: prop::sample::Index, count: usize, commit: u64 },
}

fn incoming() -> impl Strategy<Value = Incoming> {
    prop_oneof![
        3 => valid().prop_filter("not in the model", is_modelled).prop_map(Incoming::Sketch),
        3 => hostile().prop_filter("not in the model", is_modelled).prop_map(Incoming::Sketch),
        5 => (any::<prop::sample::Index>(), any::<prop::sample::Index>(), 0..5_usize, 0..3_u64)
            .prop_map(|(term, from, count, commit)| Incoming::Leader { term, from, count, commit }),
    ]
}

/// Returns whether the model supports this message. The model has no leadership transfers,
/// snapshots, membership changes or disk ids.
fn is_modelled(sketch: &Sketch) -> bool {
    !matches!(
        sketch.saying,
        Saying::TimeoutNow { .. }
            | Saying::InstallMeta { .. }
            | Saying::NotMember { .. }
            | Saying::Disks { .. }
    )
}

fn build_envelope(incoming: &Incoming, family: &Family, scene: &Scene<'_>) -> Envelope {
    match incoming {
        Incoming::Sketch(sketch) => {
            Sketch { damage: Damage::None, ..sketch.clone() }.envelope(scene)
        }
        Incoming::Leader { term, from, count, commit } => {
            let term = term.index(family.logs.len());
            let log = &family.logs[term];
            let start = from.index(log.len() + 1);
            let before = start.checked_sub(1).map_or(0, |at| log[at]);
            let previous = LogPosition::new(Term(before), LogIndex(start as u64));
            let end = (start + count).min(log.len());

            let template = Sketch {
                from: term as u64,
                term: Near::Exactly(term as u64 + 1),
                saying: Saying::StaleTerm,
                damage: Damage::None,
            };
            let mut envelope = template.envelope(scene);
            envelope.message = Message::AppendEntries(AppendEntries {
                previous,
                entries: entries_after(previous, &log[start..end]),
                commit: LogIndex(*commit),
                round: scene.round,
                void_transfer: 0,
            });
            envelope
        }
    }
}

/// Passes `input` to the node, acknowledges all writes immediately, and returns the last reply with
/// its recipient.
fn exchange(node: &mut Node, now: Instant, input: Input) -> Result<Option<(u64, Reply)>, Rejected> {
    node.step(now, input)?;

    let mut last = BTreeMap::new();
    while let Some(output) = node.poll() {
        match output {
            Output::Persist(write) => drop(node.step(now, Input::Persisted(write.ack))),
            Output::Send(envelope) => {
                if let Some(reply) = refine::reply(&envelope.message) {
                    last.insert(envelope.to.0, reply);
                }
            }
            _ => {}
        }
    }

    assert!(last.len() <= 1, "one message is answered to one peer: {last:?}");
    Ok(last.pop_first())
}

proptest! {
    #![proptest_config(config(400))]

    #[test]
    fn the_core_refines_the_model(
        sticky in any::<bool>(),
        family in family(8),
        messages in proptest::collection::vec((incoming(), 0..60_000_000_u64), 60),
    ) {
        let mut options = Options::default();
        options.check_quorum = sticky;
        let mut boot = Boot::new(BootId(1), 1, blank(), voters(4));
        boot.tamper().omits_disk_id = true; // The model has no disk ids.
        let mut node = Node::boot(options.clone(), boot, Instant(0)).expect("an empty disk boots");
        let mut model = FollowerModel::new(options.election_min_ns, sticky);

        let mut now = Instant(0);
        for (number, (incoming, wait)) in messages.iter().enumerate() {
            now = now.plus(*wait);
            let round = number as u64 / 3 + 1;
            let scene = Scene { node: &node, voters: 4, asked: None, reading: None, round };
            let envelope = build_envelope(incoming, &family, &scene);

            // The model does not handle malformed messages, so only check that the node rejects
            // them.
            if !is_well_formed(&envelope) {
                prop_assert!(node.step(now, Input::Receive(Box::new(envelope))).is_err());
                continue;
            }

            let sender = envelope.from;
            let expected = refine::take(&mut model, now.0, &envelope);
            let actual = exchange(&mut node, now, Input::Receive(Box::new(envelope.clone())));

            let same = match (&expected, &actual) {
                (Outcome::Dropped, Err(_)) => true,
                (Outcome::Taken(expected), Ok(actual)) => {
                    expected.as_ref() == actual.as_ref().map(|(_, reply)| reply)
                        && actual.as_ref().is_none_or(|(to, _)| NodeId(*to) == sender)
                }
                (Outcome::Stop, Ok(_)) => {
                    let stopped =
                        matches!(node.halted(), Some(HaltReason::CommittedConflict { .. }));
                    prop_assert!(stopped, "{:?} {}", envelope, node.status());
                    return Ok(());
                }
                _ => false,
            };

            prop_assert!(
                same && node.halted().is_none(),
                "message {}: {:?}\nmodel: {:?}\ncore:  {:?}\n{}",
                number, envelope, expected, actual, rerun("follower")
            );
            prop_assert_eq!(
                refine::of_node(&node),
                refine::of_model(&model),
                "after message {}: {:?}\n{}", number, envelope, rerun("follower")
            );
        }
    }
}

/// Returns whether the terms and indexes in `envelope` are consistent enough for a correct peer to
/// have sent them.
fn is_well_formed(envelope: &Envelope) -> bool {
    let term = envelope.term;
    let max = u64::MAX >> 2;
    let is_valid = |at: LogPosition| (at.index.0 == 0) == (at.term.0 == 0) && at.index.0 <= max;
    let has_valid_term = term.0 >= 1 && term.0 <= max;

    match &envelope.message {
        Message::PreVote(request) => {
            term.0 <= max
                && request.campaign_term.0 == term.0 + 1
                && is_valid(request.last)
                && request.last.term <= term
        }
        Message::PreVoteReply(_) => term.0 <= max,
        Message::RequestVote(request) => {
            has_valid_term
                && is_valid(request.last)
                && request.last.term < term
                && request.authorised_by.is_none_or(|by| by.0.checked_add(1) == Some(term.0))
        }
        Message::AppendEntries(append) => {
            let previous = append.previous;
            let last = append.entries.last().unwrap_or(previous);
            let first = append.entries.iter().next().map(|entry| entry.position);
            has_valid_term
                && is_valid(previous)
                && last.term <= term
                && last.index.0 <= max
                && previous.term <= term
                && first
                    .is_none_or(|at| at.term >= previous.term && at.index == previous.index.next())
        }
        Message::AppendReply(reply) => {
            has_valid_term
                && match reply.result {
                    AppendResult::Refused { previous, hint } => {
                        is_valid(hint) && hint.index <= previous && hint.term <= term
                    }
                    _ => true,
                }
        }
        _ => has_valid_term,
    }
}
