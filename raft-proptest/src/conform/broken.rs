//! The guarantees that the conformance kit checks, and the report of a violation.

use std::fmt;

/// A guarantee that Raft requires of a store, state machine, transport or driver. [`Promise::says`]
/// returns the guarantee as a sentence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Promise {
    /// Store: every synced write survives a crash.
    SyncedIsKept,
    /// Store: the latest synced hard state (term and vote) survives a crash.
    NewestHardState,
    /// Store: truncated log entries do not reappear after a crash.
    CutStaysCut,
    /// Store: if a write survives a crash, all earlier writes survive too.
    WritesInOrder,
    /// Store: entries and hard state are read back exactly as they were written.
    AsWritten,
    /// Store: the store can be reopened after any crash.
    OpensAgain,
    /// State machine: the same commands produce the same state and replies on every replica.
    SameEverywhere,
    /// State machine: restoring a snapshot is equivalent to applying the commands that the snapshot
    /// covers.
    SnapshotIsReplay,
    /// Transport: a message that is delivered has not been altered.
    Unaltered,
    /// Transport: a message is delivered only to the node to which it is addressed.
    RightReceiver,
    /// Transport: a message that is sent repeatedly is eventually delivered.
    ArrivesSometimes,
    /// Driver: a write that was reported to the node as persisted survives a crash.
    ReportedIsDurable,
    /// Driver: all replicas apply each committed command once, in log order, before they report it.
    SameHistory,
    /// Driver: without faults, the group elects a leader and applies new commands on all nodes.
    GoesOn,
    /// Any component: the code under test does not panic, and does not fail unless a fault was
    /// injected.
    Works,
    /// Transport of `raft-runtime`: a connection delivers every byte once and in order.
    OrderedStream,
    /// Transport of `raft-runtime`: when one end closes a connection, the other end learns of it.
    EndIsReported,
    /// Transport of `raft-runtime`: a connection reports the true identity of its other end.
    ProvenIdentity,
    /// State machine on disk: after a restart, the state is exactly that of its checkpoint.
    CommitIsAtomic,
}

/// The wording of a [`Promise`] in reports.
struct Texts {
    name: &'static str,
    statement: &'static str,
    consequence: &'static str,
}

impl Promise {
    /// All guarantees except the four that apply only to the transports and the on-disk state
    /// machines of `raft-runtime`.
    pub const ALL: [Self; 15] = [
        Self::SyncedIsKept,
        Self::NewestHardState,
        Self::CutStaysCut,
        Self::WritesInOrder,
        Self::AsWritten,
        Self::OpensAgain,
        Self::SameEverywhere,
        Self::SnapshotIsReplay,
        Self::Unaltered,
        Self::RightReceiver,
        Self::ArrivesSometimes,
        Self::ReportedIsDurable,
        Self::SameHistory,
        Self::GoesOn,
        Self::Works,
    ];

    /// Returns the name of the guarantee as shown in reports, such as `synced-is-kept`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.texts().name
    }

    /// Returns a sentence that states the guarantee.
    #[must_use]
    pub const fn says(self) -> &'static str {
        self.texts().statement
    }

    /// Returns a sentence that describes what can happen to a Raft group if the guarantee is
    /// violated.
    #[must_use]
    pub const fn or_else(self) -> &'static str {
        self.texts().consequence
    }

    const fn texts(self) -> Texts {
        let (name, statement, consequence) = match self {
            Self::SyncedIsKept => (
                "synced-is-kept",
                "every synced write must survive a crash",
                "a write that was acknowledged to a client can be lost",
            ),
            Self::NewestHardState => (
                "newest-hard-state",
                "the newest synced hard state must survive a crash",
                "a node can vote twice in one term, so two leaders can be elected",
            ),
            Self::CutStaysCut => (
                "cut-stays-cut",
                "truncated log entries must not reappear after a crash",
                "a node can apply entries that its group has replaced",
            ),
            Self::WritesInOrder => (
                "writes-in-order",
                "if a write survives a crash, all earlier writes must survive too",
                "a node can restart from a log that no node ever had",
            ),
            Self::AsWritten => (
                "as-written",
                "a store must return exactly the bytes that were written",
                "replicas apply different commands, or the node halts when it detects the corruption",
            ),
            Self::OpensAgain => (
                "opens-again",
                "a store must open after any crash",
                "a power loss can destroy a member, and the group if it affects a majority",
            ),
            Self::SameEverywhere => (
                "same-everywhere",
                "the same commands in the same order must produce the same replies and state",
                "replicas diverge, so the result of a read depends on which node leads",
            ),
            Self::SnapshotIsReplay => (
                "snapshot-is-replay",
                "restoring a snapshot must give the same state as applying the commands it covers",
                "a node that restarts or joins diverges from the others",
            ),
            Self::Unaltered => (
                "unaltered",
                "a message must arrive unchanged or not at all",
                "a node can count votes and acknowledgements that were never sent",
            ),
            Self::RightReceiver => (
                "right-receiver",
                "a message must arrive only at the node that it is addressed to",
                "the wrong node rejects the message, and the right node never receives it",
            ),
            Self::ArrivesSometimes => (
                "arrives-sometimes",
                "a message that is retried often enough must eventually arrive",
                "the group stalls as soon as it needs such a message",
            ),
            Self::ReportedIsDurable => (
                "reported-is-durable",
                "a driver must report a write as persisted only after it is durable",
                "a node can forget a vote or an acknowledgement, so committed writes can be lost",
            ),
            Self::SameHistory => (
                "same-history",
                "every replica must apply each committed command once, in order, before it reports that",
                "clients observe conflicting histories",
            ),
            Self::GoesOn => (
                "goes-on",
                "when all nodes run and messages arrive, every node must apply new commands",
                "the group stalls until it is restarted, or forever",
            ),
            Self::Works => (
                "works",
                "a valid call must succeed without an error or a panic",
                "the node becomes unavailable to its group",
            ),
            Self::OrderedStream => (
                "ordered-stream",
                "a connection must deliver every flushed byte once and in order",
                "frames are corrupt or never complete, so nodes and clients keep reconnecting",
            ),
            Self::EndIsReported => (
                "end-is-reported",
                "when one end closes a connection, a read at the other end must report it",
                "every restart of a server stalls its peers and clients until they time out",
            ),
            Self::CommitIsAtomic => (
                "commit-is-atomic",
                "after a restart, the state must be exactly that of the commit that stored the checkpoint",
                "commands are applied twice or not at all, so replicas diverge",
            ),
            Self::ProvenIdentity => (
                "proven-identity",
                "a connection must report the identity that its other end has",
                "a client or another node can vote and replicate in the name of a member",
            ),
        };

        Texts { name, statement, consequence }
    }
}

impl fmt::Display for Promise {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A violated guarantee and a description of the observed behaviour.
#[derive(Clone, Debug)]
pub(super) struct Violation {
    pub(super) promise: Promise,
    pub(super) seen: String,
}

impl Violation {
    pub(super) fn new(promise: Promise, seen: impl Into<String>) -> Self {
        Self { promise, seen: seen.into() }
    }
}

/// The result of a step that can violate a guarantee.
pub(super) type Checked<T = ()> = Result<T, Violation>;

/// The result of a conformance test. Return it from a `#[test]` function to print the full report
/// on failure.
pub type Verdict = Result<(), Broken>;

/// The report of a violated guarantee, including the shortest sequence of steps found that
/// reproduces the violation. `Display` and `Debug` print the same text.
#[derive(Clone, PartialEq, Eq)]
pub struct Broken {
    /// The guarantee that was violated.
    pub promise: Promise,
    /// A description of the observed behaviour.
    pub seen: String,
    /// The steps that reproduce the violation, each as a Rust expression. A driver test has none.
    pub steps: Vec<String>,
    pub(super) reproduction: Reproduction,
}

/// The part of a report that follows the violation.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Reproduction {
    /// The name of the module whose `play` function replays the steps.
    Play(&'static str),
    /// The explanation of a simulated run.
    Run(String),
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { promise, seen, steps, reproduction } = self;
        writeln!(f, "violated rule `{promise}`: {}.", promise.says())?;
        writeln!(f, "  observed:    {seen}")?;
        writeln!(f, "  consequence: {}", promise.or_else())?;

        let play = match reproduction {
            Reproduction::Play(play) => play,
            Reproduction::Run(explanation) => return writeln!(f, "\n{explanation}"),
        };
        writeln!(
            f,
            "To reproduce, paste this into a test (`open` is the function you gave the kit):\n"
        )?;
        writeln!(f, "    use raft_proptest::conform::{play}::{{Step::*, play}};")?;
        let queries = if *play == "disk_machine" { "queries, " } else { "" };
        writeln!(f, "    play(open, {queries}&[")?;
        for step in steps {
            writeln!(f, "        {step},")?;
        }
        f.write_str("    ])?;\n")
    }
}

impl fmt::Debug for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Broken {}
