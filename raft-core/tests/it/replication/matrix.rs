//! Tests every combination of node state, message type and term relation.
//!
//! The thesis specifies the common cases, such as a follower that receives a vote request, but not
//! rare ones, such as a disabled learner that receives a late reply. This test executes every
//! combination and records the observed behaviour in a human-readable table. Each state is reached
//! through ordinary inputs, and no cell is written by hand. Thesis Fig. 3.1 and Fig. 3.3, §3.10,
//! §4.1, §4.2.3, §6.4, §9.6.
//!
//! `UPDATE_EXPECT=1` rewrites `testdata/matrix/messages.table`. Review every line that changes.

use std::{collections::BTreeSet, fmt::Write as _, fs, path::PathBuf};

use raft_core::{
    AppendReply, AppendResult, Disks, Envelope, InstallMeta, LogIndex, Membership, Message, Node,
    NodeId, NotMember, PreVote, ReadIndex, ReadIndexReply, RequestVote, Role, SnapshotMeta, Term,
    TimeoutNow, TransferRefusal, TransferRefused, VoteReply,
};

use crate::{
    replication::matrix_states::{SENDER, Scene, State, noops},
    rig::*,
};

/// The term of a message compared with the receiver's term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Relation {
    Lower,
    Equal,
    Higher,
}

impl Relation {
    const ALL: [Self; 3] = [Self::Lower, Self::Equal, Self::Higher];

    const fn to(self, term: Term) -> Term {
        match self {
            Self::Lower => Term(term.0 - 1),
            Self::Equal => term,
            Self::Higher => Term(term.0 + 1),
        }
    }
}

/// Returns the labelled messages of `term` that are sent to the node in `scene`. A message type has
/// one row for each of its meaningful variants.
fn messages(scene: &Scene, term: Term) -> Vec<(&'static str, Message)> {
    let node = scene.rig.node(1);
    let last = node.last();
    let behind = at(1, 1);

    let pre_vote = |last| {
        let campaign_term = Term(term.0 + 1);
        Message::PreVote(PreVote { round: scene.context, campaign_term, last })
    };
    let request = |last, authorised_by| Message::RequestVote(RequestVote { last, authorised_by });
    let vote = |granted| Message::VoteReply(VoteReply { granted });
    // A candidate's last entry must be from a term before the one in which it campaigns.
    let as_long = if last.term < term { last } else { at(3, last.index.0) };
    let follows = |previous: (u64, u64), terms: &[u64]| {
        let (_, index) = previous;
        let Message::AppendEntries(mut append) = append(previous, &[], 3, 1) else { panic!() };
        append.entries = noops(index, terms);
        Message::AppendEntries(append)
    };
    let reply = |result| {
        Message::AppendReply(AppendReply { round: scene.round, result, ..Default::default() })
    };

    let refused = AppendResult::Refused { previous: LogIndex(3), hint: at(1, 2) };
    let configuration = scene.rig.voters.clone();
    let settings = scene.rig.options.settings();
    let meta = Box::new(SnapshotMeta::empty(at(3, 3), configuration, settings, 0));
    let read_reply = ReadIndexReply { context: scene.context, index: Some(LogIndex(4)) };
    let reason = TransferRefusal::LogDiffers;
    let not_member = NotMember { commit: LogIndex(9), configuration_index: LogIndex(9) };

    vec![
        ("log as long", pre_vote(as_long)),
        ("log behind", pre_vote(behind)),
        ("yes", pre_vote_reply(scene.context, true)),
        ("no", pre_vote_reply(scene.context, false)),
        ("log as long", request(as_long, None)),
        ("log behind", request(behind, None)),
        ("by transfer", request(as_long, Some(Term(term.0 - 1)))),
        ("yes", vote(true)),
        ("no", vote(false)),
        ("heartbeat", follows((3, 3), &[])),
        ("one entry", follows((3, 3), &[4])),
        ("after a gap", follows((4, 9), &[])),
        ("matched", reply(AppendResult::Matched { matched: last.index })),
        ("refused", reply(refused)),
        ("empty disk", reply(AppendResult::NeedSnapshot)),
        ("older term", reply(AppendResult::StaleTerm)),
        ("", Message::TimeoutNow(TimeoutNow { transfer: 1, last })),
        ("", Message::TransferRefused(TransferRefused { transfer: 1, reason })),
        ("", Message::ReadIndex(ReadIndex { context: scene.context })),
        ("", Message::ReadIndexReply(read_reply)),
        ("", Message::InstallMeta(InstallMeta { meta, round: 1 })),
        ("", Message::NotMember(not_member)),
        ("", Message::Disks(Disks::default())),
    ]
}

// Running one cell of the table.

/// Formats a message briefly for the table.
fn summarize(message: &Message) -> String {
    let name = message.name();
    let yes = |granted| if granted { "yes" } else { "no" };
    match message {
        Message::PreVoteReply(reply) => format!("{name} {}", yes(reply.granted)),
        Message::VoteReply(reply) => format!("{name} {}", yes(reply.granted)),
        Message::AppendReply(reply) => match reply.result {
            AppendResult::Matched { matched } => format!("{name} matched {matched}"),
            AppendResult::Refused { previous, hint } => {
                format!("{name} refused {previous}, hint {hint}")
            }
            AppendResult::NeedSnapshot => format!("{name} empty disk"),
            AppendResult::StaleTerm => format!("{name} older term"),
        },
        Message::AppendEntries(append) => {
            format!("{name} {}+{} commit {}", append.previous, append.entries.len(), append.commit)
        }
        Message::TransferRefused(refusal) => format!("{name} {:?}", refusal.reason),
        Message::ReadIndexReply(reply) => match reply.index {
            Some(index) => format!("{name} {index}"),
            None => format!("{name} none"),
        },
        _ => name.to_owned(),
    }
}

/// Formats the messages that the node sent, with their recipients. Returns `None` if it sent
/// nothing.
fn summarize_sent(sent: &[Envelope]) -> Option<String> {
    let mut groups: Vec<(String, Vec<String>)> = Vec::new();
    for envelope in sent {
        let summary = summarize(&envelope.message);
        let to = envelope.to.to_string();
        match groups.iter_mut().find(|(known, _)| *known == summary) {
            Some((_, receivers)) => receivers.push(to),
            None => groups.push((summary, vec![to])),
        }
    }

    let parts =
        groups.iter().map(|(summary, receivers)| format!("{summary} to {}", receivers.join(" ")));
    let parts: Vec<String> = parts.collect();
    (!parts.is_empty()).then(|| format!("sends {}", parts.join(" and ")))
}

/// Describes the main differences between the node's state before and after a message.
fn changes(before: &Node, after: &Node) -> Vec<String> {
    let mut effects = Vec::new();
    if after.role() != before.role() {
        effects.push(format!("becomes {}", after.role()));
    }
    if after.term() != before.term() {
        effects.push(format!("term {}", after.term()));
    }
    if after.vote() != before.vote()
        && let Some(vote) = after.vote()
    {
        effects.push(format!("votes {vote}"));
    }
    if after.leader_hint() != before.leader_hint() {
        effects.push(
            after.leader_hint().map_or("no leader".into(), |leader| format!("leader {leader}")),
        );
    }

    if after.last() != before.last() {
        effects.push(format!("log to {}", after.last()));
    }
    if after.log_base() != before.log_base() {
        effects.push(format!("snapshot {}", after.log_base()));
    }
    if after.commit() != before.commit() {
        effects.push(format!("commit {}", after.commit()));
    }

    if after.membership() != before.membership() {
        effects.push(format!("is {}", after.membership()));
    }
    if after.lifecycle() != before.lifecycle() {
        effects.push(format!("is {}", after.lifecycle()));
    }
    if after.transfer_status().is_some() != before.transfer_status().is_some() {
        effects.push("transfer over".into());
    }

    let state = |node: &Node| node.peers().find(|peer| peer.peer == NodeId(SENDER));
    if let (Some(old), Some(new)) = (state(before), state(after)) {
        if old.matched != new.matched {
            effects.push(format!("match {}", new.matched));
        }
        if old.state != new.state {
            effects.push(format!("{:?}", new.state));
        }
    }
    effects
}

/// Runs one cell of the table. Returns the message type, the row label and a description of what
/// happened.
fn cell(state: State, row: usize, relation: Relation) -> (&'static str, &'static str, String) {
    let mut scene = state.scene();
    let term = relation.to(scene.rig.node(1).term());
    let (label, message) = messages(&scene, term).swap_remove(row);
    let kind = message.name();

    let before = scene.rig.node(1).clone();
    let ready_before = scene.rig.at(1).ready.len();
    let failed_before = scene.rig.at(1).failed_reads.len();

    let result = scene.rig.forge(SENDER, 1, term.0, message);
    let sent = scene.rig.sent_by(1);
    let server = scene.rig.at(1);

    let mut effects = changes(&before, &server.node);
    if server.ready.len() > ready_before {
        effects.push("answers its read".into());
    }
    if server.failed_reads.len() > failed_before {
        effects.push("fails its read".into());
    }
    effects.extend(summarize_sent(&sent));

    let text = match result {
        Ok(_) if effects.is_empty() => "taken".into(),
        Ok(_) => effects.join(", "),
        Err(reason) => {
            assert!(effects.is_empty(), "{state:?} {kind} {relation:?}: refused, and {effects:?}");
            format!("refused: {reason}")
        }
    };
    check_cell(state, kind, relation, &text, &before, scene.rig.node(1), &sent);
    (kind, label, text)
}

/// Asserts the rules of the thesis that hold for every cell, independently of the recorded table.
fn check_cell(
    state: State,
    kind: &str,
    relation: Relation,
    text: &str,
    before: &Node,
    after: &Node,
    sent: &[Envelope],
) {
    let cell = format!("{state:?} {kind} {relation:?}: {text}");
    if before.lifecycle() != raft_core::Lifecycle::Running {
        assert!(text.starts_with("refused: "), "{cell}: accepted by a node that is not running");
    }

    if relation == Relation::Lower {
        // A message from an older term must not change the node, except for the three types whose
        // term does not matter.
        let ignores_term = kind == "NotMember" || kind == "PreVote" || kind == "PreVoteReply";
        let same = changes(before, after).is_empty();
        assert!(same || ignores_term, "{cell}: changed by an older term");
    }
    if relation != Relation::Higher {
        assert!(after.role() != Role::Leader || before.role() != Role::Follower, "{cell}");
    }

    for envelope in sent {
        let grants_vote =
            matches!(envelope.message, Message::VoteReply(VoteReply { granted: true }));
        assert!(
            !grants_vote || after.vote() == Some(envelope.to),
            "{cell}: granted a vote that was not recorded"
        );
        let leads = matches!(envelope.message, Message::AppendEntries(_));
        assert!(!leads || after.role() == Role::Leader, "{cell}: a non-leader sent an append");
    }

    if after.role() == Role::Leader && before.role() != Role::Leader {
        assert_eq!((kind, before.role()), ("VoteReply", Role::Candidate), "{cell}: Fig. 3.3");
    }
    if after.membership() != Membership::Voter {
        assert_eq!(after.role(), Role::Follower, "{cell}: only voters campaign");
    }
}

// Building the table.

fn table(state: State) -> String {
    let rows = messages(&state.scene(), Term(5)).len();
    let mut lines = vec![["message", "lower term", "equal term", "higher term"].map(String::from)];
    for row in 0..rows {
        let mut line = <[String; 4]>::default();
        for (at, relation) in Relation::ALL.into_iter().enumerate() {
            let (kind, label, text) = cell(state, row, relation);
            line[0] = format!("{kind} {label}").trim_end().to_owned();
            line[at + 1] = text;
        }
        lines.push(line);
    }

    let width = |column: usize| lines.iter().map(|line| line[column].len()).max().unwrap();
    let widths: [usize; 3] = std::array::from_fn(width);
    let mut out = format!("== {}\n", state.describe());
    for line in &lines {
        let mut text = String::new();
        for (column, width) in widths.iter().enumerate() {
            write!(text, "{:width$} | ", line[column]).unwrap();
        }
        writeln!(out, "{text}{}", line[3]).unwrap();
    }
    out
}

const PREFACE: &str = "\
What a server n1 in each state does with each kind of message from n2, by term. Written by
raft-core/tests/it/replication/matrix.rs; accept a change: cargo bless -p raft-core-tests matrix
Its term is 5, its log has terms 1 1 3 (and 5 where a leader's entry follows), written term/index.

";

#[test]
fn every_state_handles_every_message_as_the_table_specifies() {
    let tables: Vec<String> = State::ALL.into_iter().map(table).collect();
    let text = format!("{PREFACE}{}", tables.join("\n"));
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../testdata/matrix/messages.table");

    if std::env::var_os("UPDATE_EXPECT").is_some_and(|value| value == "1") {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, &text).unwrap();
    }

    let known = fs::read_to_string(&path).unwrap_or_default();
    let differs = known.lines().zip(text.lines()).find(|(old, new)| old != new);
    assert!(
        known == text,
        "the table is out of date, first here: {differs:?}\naccept: cargo bless -p \
         raft-core-tests matrix"
    );
}

#[test]
fn the_matrix_covers_every_kind_of_message_and_every_state() {
    let scene = State::FollowerFree.scene();
    let covered: BTreeSet<&str> = messages(&scene, Term(5)).iter().map(|(_, m)| m.name()).collect();
    assert_eq!(covered, Message::NAMES.into_iter().collect(), "a kind without a row");

    for state in State::ALL {
        let scene = state.scene();
        let node = scene.rig.node(1);
        assert_eq!(node.term(), Term(5), "{state:?}");
        assert_eq!(
            (node.role(), node.membership(), node.lifecycle()),
            state.expected_status(),
            "{state:?} has an unexpected role, membership or lifecycle"
        );
    }
    State::check_complete();
}
