//! What is promised, and what is said when a promise is broken.

use std::fmt;

/// A promise that a store, a machine, a transport or a driving loop keeps to its group. [`Promise::says`]
/// has each in a sentence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Promise {
    /// Of a store.
    SyncedIsKept,
    /// Of a store.
    NewestHardState,
    /// Of a store.
    CutStaysCut,
    /// Of a store.
    WritesInOrder,
    /// Of a store.
    AsWritten,
    /// Of a store.
    OpensAgain,
    /// Of a machine.
    SameEverywhere,
    /// Of a machine.
    SnapshotIsReplay,
    /// Of a transport.
    Unaltered,
    /// Of a transport.
    RightReceiver,
    /// Of a transport.
    ArrivesSometimes,
    /// Of a driving loop.
    ReportedIsDurable,
    /// Of a driving loop.
    ReportedIsExecuted,
    /// Of a driving loop.
    AppliedInOrder,
    /// Of a driving loop.
    AppliedOnce,
    /// Of a driving loop.
    SameHistory,
    /// Of a driving loop.
    GoesOn,
    /// Of everything.
    Works,
}

impl Promise {
    /// All there are.
    pub const ALL: [Self; 18] = [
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
        Self::ReportedIsExecuted,
        Self::AppliedInOrder,
        Self::AppliedOnce,
        Self::SameHistory,
        Self::GoesOn,
        Self::Works,
    ];

    /// What it is called.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.texts().0
    }

    /// What it says.
    #[must_use]
    pub const fn says(self) -> &'static str {
        self.texts().1
    }

    /// What becomes of a group whose members break it.
    #[must_use]
    pub const fn or_else(self) -> &'static str {
        self.texts().2
    }

    const fn texts(self) -> (&'static str, &'static str, &'static str) {
        match self {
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
            Self::ReportedIsExecuted => (
                "reported-is-executed",
                "a driver must report a command as applied only after executing it",
                "a read can miss a write that was already acknowledged",
            ),
            Self::AppliedInOrder => (
                "applied-in-order",
                "the state machine must apply commands in the order that the node emits them",
                "replicas diverge",
            ),
            Self::AppliedOnce => (
                "applied-once",
                "the state machine must apply each command once, even across restarts",
                "a command takes effect twice, so replicas diverge",
            ),
            Self::SameHistory => (
                "same-history",
                "all replicas must apply the same commands across restarts and leader changes",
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
        }
    }
}

impl fmt::Display for Promise {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// What was seen that must not be.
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

/// The result of a step.
pub(super) type Checked<T = ()> = Result<T, Violation>;

/// The result of a test: ends a `#[test]` that returns it with the whole story.
pub type Verdict = Result<(), Broken>;

/// A broken promise, with the smallest case that shows it. Its text is the same as `{}` and as `{:?}`.
#[derive(Clone, PartialEq, Eq)]
pub struct Broken {
    /// Which.
    pub promise: Promise,
    /// What was seen.
    pub seen: String,
    /// The smallest list of steps that shows it, each as Rust.
    pub steps: Vec<String>,
    /// What plays them again.
    pub(super) play: &'static str,
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { promise, seen, steps, play } = self;
        writeln!(f, "violated rule `{promise}`: {}.", promise.says())?;
        writeln!(f, "  observed:    {seen}")?;
        writeln!(f, "  consequence: {}", promise.or_else())?;
        writeln!(
            f,
            "To reproduce, paste this into a test (`open` is the function you gave the kit):\n"
        )?;
        writeln!(f, "    use raft_proptest::conform::{play}::{{Step::*, play}};")?;
        writeln!(f, "    play(open, &[")?;
        steps.iter().try_for_each(|step| writeln!(f, "        {step},"))?;
        f.write_str("    ])?;\n")
    }
}

impl fmt::Debug for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Broken {}
