//! Recognizes the notes of a trace line, which describe the effects of its event.
//!
//! A stored trace holds its notes as text, and the traces of earlier releases must stay readable.
//! The wording of a note is therefore part of the trace format. This module knows that wording, so
//! that explanations, exports and reports can match on a [`Note`].

use raft_json::Value;

use crate::outcome::Line;

/// The meaning of a note.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Note<'a> {
    /// A node sends a message about the log indexes `first` to `last`.
    Send { kind: &'a str, first: u64, last: u64, to: u64 },
    /// A node issues a disk write. `hard` is the term and vote in the write, if it has them.
    Persist { hard: Option<TermAndVote> },
    /// A node passes entries to its state machine.
    Apply { first: u64, last: u64 },
    /// A node has stopped.
    Down { node: u64, has_lost_writes: bool },
    /// Fault injection ends.
    Healing,
    /// The client operation `op` advances.
    Operation { op: u64, step: OperationStep<'a> },
    /// The system `runtime` describes a step of a client operation in a sentence.
    Call { op: Option<u64>, text: &'a str },
    /// The system `runtime` reports another `note` that concerns a named group.
    InGroup { group: &'a str, note: &'a str },
    /// The system `runtime` describes anything else in a sentence.
    Runtime(&'a str),
    /// A server writes a line to its log.
    ServerLog { server: &'a str, line: &'a str },
    /// The state machine layer reports, in `Debug` form, what a client or state machine does.
    LayerEvent,
    /// A triggered fault hits a node. `strike` and `moment` are in `Debug` form.
    Strike { strike: &'a str, node: &'a str, moment: &'a str },
    /// An operator makes a `request`, which is in `Debug` form, after healing.
    OperatorRequest { request: &'a str, is_accepted: bool },
    /// A node has lost its disk, and will rejoin as `incarnation`.
    DiskLost { node: &'a str, incarnation: &'a str },
    /// A node changes its protocol level.
    LevelChanged { node: &'a str, old: &'a str, new: &'a str },
    /// A node is forced to continue without a majority, with its log up to `last`.
    ForcedRecovery { node: &'a str, last: &'a str },
    /// No recovery plan is possible.
    NoRecoveryPlan { why: &'a str },
    /// No surviving node can recover the cluster.
    NoSurvivor,
    /// A state machine fails to apply an entry.
    ApplyFailed { index: &'a str },
    /// A state machine fails to install a snapshot.
    InstallFailed { index: &'a str },
    /// A step that no reader needs, such as a compaction, or a malformed note about a step.
    Ignored,
    /// Any other sentence.
    Other,
}

/// The hard state in a disk write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TermAndVote {
    pub term: u64,
    /// The candidate that the node has voted for in `term`, if any.
    pub vote: Option<u64>,
}

/// A step of a client operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationStep<'a> {
    /// A client starts the operation.
    Begun { client: u64 },
    /// A node accepts the request. An operator's request has the same note, with its ticket as `op`.
    Accepted,
    /// A node rejects the request.
    RejectedByNode { why: &'a str },
    /// The client receives the `reply`, which is in `Debug` form.
    Returned { index: u64, reply: &'a str },
    /// The client learns that the operation has had no effect.
    Rejected,
    /// The client gives up without knowing the outcome.
    Abandoned,
}

impl<'a> Note<'a> {
    /// Classifies the notes of `line`.
    pub fn all_in(line: &'a Line) -> impl Iterator<Item = Self> {
        texts(line).map(Self::of)
    }

    /// Classifies the note `text`.
    pub fn of(text: &'a str) -> Self {
        Self::parse(text).unwrap_or(Self::Ignored)
    }

    fn parse(text: &'a str) -> Option<Self> {
        let words: Vec<&str> = text.split(' ').collect();
        Some(match words[..] {
            ["call", op, ..] => Self::Call { op: op.parse().ok(), text: skip_words(text, 2) },
            ["runtime:", "in", "group", group, ..] => {
                Self::InGroup { group: group.trim_end_matches(':'), note: skip_words(text, 4) }
            }
            ["runtime:", ..] => Self::Runtime(skip_words(text, 1)),
            ["log:", ..] => {
                let (server, line) = skip_words(text, 1).split_once(": ")?;
                Self::ServerLog { server, line }
            }

            ["client", client, "begins", "operation", op] => {
                let step = OperationStep::Begun { client: client.parse().ok()? };
                Self::Operation { op: op.parse().ok()?, step }
            }
            ["operation", op, ..] => {
                let step = OperationStep::parse(skip_words(text, 2))?;
                Self::Operation { op: op.parse().ok()?, step }
            }

            ["send", kind, first, "to", last, "to", to] => Self::Send {
                kind,
                first: first.parse().ok()?,
                last: last.parse().ok()?,
                to: node_id(to)?,
            },
            ["persist", ..] => Self::Persist { hard: TermAndVote::parse(text) },
            ["apply", first, "to", last] => {
                Self::Apply { first: first.parse().ok()?, last: last.parse().ok()? }
            }
            [node, "is", "down;", lost, ..] => {
                Self::Down { node: node_id(node)?, has_lost_writes: lost != "0" }
            }
            ["Chaos", "ends;", ..] => Self::Healing,
            ["send" | "compact" | "apply" | "State", ..] | [_, "ends;", "goal", ..] => {
                Self::Ignored
            }

            // A layer event has no fixed first word. It is tested after the notes above, because
            // some of them contain `Debug` output too. It is tested before the faults, because
            // several of their patterns accept any first word, and so could match inside an event.
            [first, ..] if is_debug_output(first, text) => Self::LayerEvent,
            _ => Self::parse_fault(text, &words).unwrap_or(Self::Other),
        })
    }

    /// Parses a note about a fault or an operator. `words` are those of `text`.
    fn parse_fault(text: &'a str, words: &[&'a str]) -> Option<Self> {
        Some(match *words {
            ["an", "operator", "asks", "for", ..] => {
                let (request, accepted) = skip_words(text, 4).rsplit_once(": ")?;
                Self::OperatorRequest { request, is_accepted: accepted == "true" }
            }
            [strike, "strikes", node, "at", "the", "moment", moment] => {
                Self::Strike { strike, node, moment }
            }
            [node, "has", "lost", "its", "disk;", .., incarnation] => {
                Self::DiskLost { node, incarnation }
            }
            [node, "goes", "from", "level", old, "to", new] => {
                Self::LevelChanged { node, old, new }
            }
            [node, "goes", "on", "with", .., last] => Self::ForcedRecovery { node, last },
            ["no", "plan:", ..] => Self::NoRecoveryPlan { why: skip_words(text, 2) },
            ["nobody", "is", "left", ..] => Self::NoSurvivor,
            ["the", "machine", "fails", "at", index] => Self::ApplyFailed { index },
            ["the", "install", "of", index, "fails"] => Self::InstallFailed { index },
            _ => return None,
        })
    }
}

impl TermAndVote {
    /// Extracts the hard state from a note about a disk write, which has it in `Debug` form:
    /// `persist #1 0 to 0 Some(HardRecord { term: Term(1), vote: Some(NodeId(2)), .. })`.
    fn parse(text: &str) -> Option<Self> {
        if !text.contains("Some(HardRecord") {
            return None;
        }

        Some(Self {
            term: number_after(text, "term: Term(").unwrap_or(0),
            vote: number_after(text, "vote: Some(NodeId("),
        })
    }
}

impl<'a> OperationStep<'a> {
    /// Parses the `text` that follows the number of the operation.
    fn parse(text: &'a str) -> Option<Self> {
        let words: Vec<&str> = text.split(' ').collect();
        Some(match words[..] {
            ["accepted"] => Self::Accepted,
            ["refused:", ..] => Self::RejectedByNode { why: skip_words(text, 1) },
            ["returns", "at", index, ..] => Self::Returned {
                index: index.trim_end_matches(':').parse().unwrap_or(0),
                reply: skip_words(text, 3),
            },
            ["refused", "for", "certain"] => Self::Rejected,
            ["stays", "unknown"] => Self::Abandoned,
            _ => return None,
        })
    }
}

/// Returns the notes of `line` as they are stored.
pub fn texts(line: &Line) -> impl Iterator<Item = &str> {
    let out = line.rest.get("out").and_then(Value::as_array);
    out.into_iter().flatten().filter_map(Value::as_str)
}

/// Returns the inner note of a [`Note::InGroup`] as it would be written for the main group.
pub fn for_main_group(inner: &str) -> String {
    match Note::of(inner) {
        Note::Call { .. } => inner.to_owned(),
        _ => format!("runtime: {inner}"),
    }
}

// Several kinds of note can report each of the following facts, so these functions take the text
// instead of a `Note`.

/// Returns the node that has lost all its data, if `text` reports that, as in
/// `runtime: n2 has lost its data` or `the disk of n2 is emptied`.
pub fn wiped_node(text: &str) -> Option<u64> {
    let words: Vec<&str> = text.split(' ').collect();
    match words[..] {
        [node, "has", "lost", "its", ..]
        | [_, node, "has", "lost", "its", ..]
        | ["the", "disk", "of", node, "is", "emptied"] => node_id(node),
        _ => None,
    }
}

/// Returns whether `text` reports a restore (`a new cluster starts from the backup up to index 9`)
/// or a forced recovery (`n2 goes on with what it has up to 3/9`).
pub fn rewrites_history(text: &str) -> bool {
    text.contains("a new cluster starts") || text.contains("goes on with")
}

/// Returns whether `text` reports that a fault could not be injected, as in
/// `there is no leader, so nothing happens`.
pub fn reports_skipped_fault(text: &str) -> bool {
    text.ends_with("so nothing happens")
}

/// Returns whether `text` names a client session, such as `session 3`.
pub fn mentions_session(text: &str) -> bool {
    text.contains("session ")
}

/// Returns whether `text` lists the members of any group, as in `log: n1: the members are ...`.
pub fn lists_members(text: &str) -> bool {
    text.contains(": the members are")
}

/// Returns whether a `line` in the log of `server` reports its role (`n1 is leader in term 2`) or
/// the members of the main group (`the members are ...`).
pub fn logs_role_or_members(server: &str, line: &str) -> bool {
    let is_role = line.starts_with(&format!("{server} is ")) && line.contains(" in term ");
    is_role || line.starts_with("the members are")
}

/// Returns whether `text` looks like the `Debug` output of an enum: a tuple variant such as
/// `LimitsSet(LogIndex(4))`, or a struct variant such as `Missing { .. }`.
fn is_debug_output(first_word: &str, text: &str) -> bool {
    let is_tuple_variant = first_word.contains('(') || first_word.ends_with(')');
    is_tuple_variant || text.ends_with('}')
}

fn skip_words(text: &str, count: usize) -> &str {
    text.splitn(count + 1, ' ').nth(count).unwrap_or("")
}

fn node_id(name: &str) -> Option<u64> {
    name.strip_prefix('n')?.parse().ok()
}

fn number_after(text: &str, prefix: &str) -> Option<u64> {
    let (_, rest) = text.split_once(prefix)?;
    rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::{Note, OperationStep, TermAndVote};

    #[test]
    fn stored_notes_are_classified() {
        let step = OperationStep::Returned { index: 9, reply: "Swapped { ok: true }" };
        for (text, note) in [
            ("send append 3 to 5 to n2", Note::Send { kind: "append", first: 3, last: 5, to: 2 }),
            ("n3 is down; 0 writes lost", Note::Down { node: 3, has_lost_writes: false }),
            ("operation 4 returns at 9: Swapped { ok: true }", Note::Operation { op: 4, step }),
            ("runtime: in group g1: call 2 x", Note::InGroup { group: "g1", note: "call 2 x" }),
            ("Chaos ends; goal reached: true", Note::Healing),
            ("apply x to y", Note::Ignored),
            ("", Note::Other),
        ] {
            assert_eq!(Note::of(text), note);
        }
    }

    #[test]
    fn notes_about_faults_and_operators_are_classified() {
        for (text, note) in [
            (
                "an operator asks for Remove { member: 2 }: true",
                Note::OperatorRequest { request: "Remove { member: 2 }", is_accepted: true },
            ),
            (
                "Kill strikes n1 at the moment Elected",
                Note::Strike { strike: "Kill", node: "n1", moment: "Elected" },
            ),
            (
                "n2 has lost its disk; its next life is 3",
                Note::DiskLost { node: "n2", incarnation: "3" },
            ),
            ("n2 goes from level 1 to 2", Note::LevelChanged { node: "n2", old: "1", new: "2" }),
            (
                "n2 goes on with what it has up to 3/9",
                Note::ForcedRecovery { node: "n2", last: "3/9" },
            ),
            ("no plan: no survivor", Note::NoRecoveryPlan { why: "no survivor" }),
            ("nobody is left to go on; the lost are repaired", Note::NoSurvivor),
            ("the machine fails at 7", Note::ApplyFailed { index: "7" }),
            ("the install of 7 fails", Note::InstallFailed { index: "7" }),
        ] {
            assert_eq!(Note::of(text), note);
        }
    }

    #[test]
    fn a_write_reveals_its_term_and_vote() {
        for (record, hard) in [
            ("None", None),
            (
                "Some(HardRecord { term: Term(3), vote: None })",
                Some(TermAndVote { term: 3, vote: None }),
            ),
            (
                "Some(HardRecord { term: Term(3), vote: Some(NodeId(2)) })",
                Some(TermAndVote { term: 3, vote: Some(2) }),
            ),
        ] {
            let text = format!("persist #1 0 to 0 {record}");
            assert_eq!(Note::of(&text), Note::Persist { hard });
        }
    }

    #[test]
    fn other_debug_output_is_a_layer_event() {
        assert_eq!(Note::of("LimitsSet(LogIndex(4))"), Note::LayerEvent);
        assert_eq!(Note::of("Missing { session: SessionId(1) }"), Note::LayerEvent);
    }
}
