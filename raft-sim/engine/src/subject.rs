//! The nodes, entries and operations that a violation is about.
//!
//! An oracle states them next to its message, so that an explanation can follow them through the
//! trace however the message is worded.

use std::collections::BTreeSet;

use raft_core::{LogIndex, LogPosition, NodeId, Term};
use serde::{Deserialize, Serialize};

/// The part of Raft, or of the system around it, that a fact is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Topic {
    Election,
    Replication,
    Snapshot,
    Membership,
    Transfer,
    Read,
    Disk,
    Files,
    Machine,
    Client,
    Session,
    Lifecycle,
}

/// The parts of a run that a violation is about.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[doc(hidden)]
pub struct Subject {
    /// The nodes involved, the most important first.
    pub nodes: Vec<u64>,
    pub terms: BTreeSet<u64>,
    pub entries: BTreeSet<u64>,
    pub operations: BTreeSet<u64>,
    pub sessions: BTreeSet<u64>,
    pub keys: BTreeSet<u64>,
    pub topics: BTreeSet<Topic>,
    /// The named group in which the violation occurred.
    pub group: Option<String>,
}

/// The description of a violation or a remark, with what it is about.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct Details {
    pub(crate) text: String,
    pub(crate) subject: Box<Subject>,
    pub(crate) cause: Option<Cause>,
}

/// The part of a violation that tells it from the others of its rule and defect. It goes into the
/// finding ID, so it contains no nodes, terms or times.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Cause {
    /// The name of the check that has failed, or of the value that is wrong.
    Named(&'static str),
    /// Two nodes have different states after the same entries.
    StateDiffers,
    /// No node has applied an acknowledged write.
    NeverApplied,
    /// A file of this kind, such as `journal-`, is corrupt.
    CorruptFile(String),
    /// The first words of an error of the system under test, which has no other form than its text.
    Quoted(Vec<String>),
}

impl Cause {
    /// Returns the words that this cause adds to a finding ID.
    pub fn words(&self) -> Vec<String> {
        match self {
            Self::Named(name) => vec![(*name).to_owned()],
            Self::StateDiffers => vec!["state-differs".to_owned()],
            Self::NeverApplied => vec!["never-applied".to_owned()],
            Self::CorruptFile(kind) => vec!["corrupt-file".to_owned(), kind.clone()],
            Self::Quoted(words) => words.clone(),
        }
    }
}

/// The number of words of a quoted error that identify it. Later ones tend to vary between runs.
const QUOTED_WORDS: usize = 6;

impl Details {
    /// Passes on the `text` of an error of the system under test.
    pub fn quote(text: impl Into<String>) -> Self {
        let text = text.into();
        let start = text.split([',', ';', '{', '[']).next().unwrap_or_default().split_whitespace();
        let words = start.filter(|word| !word.contains(|c: char| c.is_ascii_digit()));
        let cause = Cause::Quoted(words.take(QUOTED_WORDS).map(str::to_owned).collect());
        Self { text, subject: Box::default(), cause: Some(cause) }
    }

    /// Describes a violation whose cause has this `name`.
    pub fn named(name: &'static str, text: impl Into<String>) -> Self {
        Self { text: text.into(), subject: Box::default(), cause: Some(Cause::Named(name)) }
    }

    /// States the `cause`.
    pub fn because(self, cause: Cause) -> Self {
        Self { cause: Some(cause), ..self }
    }

    /// Makes the text a part of a longer one.
    pub fn within(self, sentence: impl FnOnce(&str) -> String) -> Self {
        Self { text: sentence(&self.text), ..self }
    }
}

/// A description that can state its subject.
#[doc(hidden)]
pub trait About {
    /// Adds `parts` to the subject.
    fn about(self, parts: &[&dyn Part]) -> Details;
}

impl About for Details {
    fn about(mut self, parts: &[&dyn Part]) -> Details {
        for part in parts {
            part.add_to(&mut self.subject);
        }
        self
    }
}

impl About for String {
    fn about(self, parts: &[&dyn Part]) -> Details {
        Details { text: self, subject: Box::default(), cause: None }.about(parts)
    }
}

/// A value that a violation can be about.
#[doc(hidden)]
pub trait Part {
    fn add_to(&self, subject: &mut Subject);
}

/// The number of a client operation.
#[doc(hidden)]
pub struct Op(pub u64);

/// The number of a key of the workload.
pub(crate) struct Key(pub(crate) u64);

/// The name of a group.
#[cfg(feature = "runtime")]
#[doc(hidden)]
pub struct InGroup<'a>(pub &'a str);

impl Part for NodeId {
    fn add_to(&self, subject: &mut Subject) {
        if !subject.nodes.contains(&self.0) {
            subject.nodes.push(self.0);
        }
    }
}

impl Part for Term {
    fn add_to(&self, subject: &mut Subject) {
        subject.terms.insert(self.0);
    }
}

impl Part for LogIndex {
    fn add_to(&self, subject: &mut Subject) {
        subject.entries.insert(self.0);
    }
}

impl Part for LogPosition {
    fn add_to(&self, subject: &mut Subject) {
        self.term.add_to(subject);
        self.index.add_to(subject);
    }
}

impl Part for Op {
    fn add_to(&self, subject: &mut Subject) {
        subject.operations.insert(self.0);
    }
}

impl Part for Key {
    fn add_to(&self, subject: &mut Subject) {
        subject.keys.insert(self.0);
    }
}

#[cfg(any(feature = "layer", feature = "runtime"))]
impl Part for raft_core::rsm::SessionId {
    fn add_to(&self, subject: &mut Subject) {
        subject.sessions.insert(self.0);
        subject.topics.insert(Topic::Session);
    }
}

#[cfg(feature = "runtime")]
impl Part for InGroup<'_> {
    fn add_to(&self, subject: &mut Subject) {
        subject.group = Some(self.0.to_owned());
    }
}

impl Part for Topic {
    fn add_to(&self, subject: &mut Subject) {
        subject.topics.insert(*self);
    }
}

impl<T: Part> Part for Option<T> {
    fn add_to(&self, subject: &mut Subject) {
        self.iter().for_each(|part| part.add_to(subject));
    }
}

impl<T: Part> Part for Vec<T> {
    fn add_to(&self, subject: &mut Subject) {
        self.iter().for_each(|part| part.add_to(subject));
    }
}
