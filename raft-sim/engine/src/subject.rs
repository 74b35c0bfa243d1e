//! The nodes, entries and operations that a violation is about.
//!
//! An oracle states them next to its message, so that an explanation can follow them through the
//! trace however the message is worded.

use std::collections::BTreeSet;

use raft_core::{LogIndex, LogPosition, NodeId, Term};
use serde::{Deserialize, Serialize};

/// The part of Raft, or of the system around it, that a fact is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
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

/// The description of a violation.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct Details {
    pub(crate) text: String,
    /// `None` if the oracle only passes on a text, such as an error of the system under test.
    pub(crate) subject: Option<Box<Subject>>,
}

impl Details {
    /// Passes on a `text` whose subject the oracle does not know.
    pub fn quote(text: impl Into<String>) -> Self {
        Self { text: text.into(), subject: None }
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
        let subject = self.subject.get_or_insert_default();
        for part in parts {
            part.add_to(subject);
        }
        self
    }
}

impl About for String {
    fn about(self, parts: &[&dyn Part]) -> Details {
        Details::quote(self).about(parts)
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
