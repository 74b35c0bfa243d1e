//! Faults that wait for their moment, and what can be wrong with one member alone.
//!
//! Groups break when a change of members, a lost tail and a returning disk meet. Faults at random
//! times seldom make such meetings, so these strike in the very step in which something happens.

use serde::{Deserialize, Serialize};

/// Something that happens to a node in one step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Moment {
    /// It comes to lead.
    Elected,
    /// It writes a configuration.
    ChangeWritten,
    /// It accepts a change of members or settings, or a transfer.
    OperationAccepted,
    /// It accepts a client's command.
    ProposalAccepted,
    /// It writes its vote for another node.
    VoteWritten,
    /// It cuts its log.
    TailCut,
    /// It writes that a snapshot takes the place of its log.
    SnapshotWritten,
    /// It hands a snapshot to its machine.
    InstallBegun,
}

/// What strikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Strike {
    /// Its process is killed.
    Kill,
    /// It loses power: part of its open writes is gone, and so is all that it had sent.
    PowerLoss,
    /// All nodes lose power.
    PowerLossOfAll,
    /// It is cut off, and all that it had sent is lost.
    CutOff,
    /// It hears old messages again, perhaps of terms that are long over.
    OldMessages,
    /// All clients that think or pause turn to it at once, and do not think for a while.
    Rush,
}

/// How one member differs from the others, throughout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Oddity {
    /// It has limits of its own: those of the plan divided by this, where they are limits of size.
    Smaller {
        /// By how much.
        by: u32,
    },
    /// Its own options name other timeouts than the group's settings.
    Timeouts {
        /// Percent of the plan's.
        percent: u32,
    },
    /// Its state machine is on disk and outlives its process.
    DurableMachine,
    /// Its store never drops what it is allowed to drop.
    KeepsAll,
    /// Its store has room for a log of so many bytes, and its driver says when it is full.
    SmallStore {
        /// So many.
        bytes: u64,
    },
    /// Its limits of the log in bytes are its own.
    LogBytes(LogBytes),
    /// Its driver does not look up the label of the last entry.
    TellsNoLabel,
    /// Its driver forgets to look up configurations and settings, unless it is told to.
    ForgetsMarks,
    /// If its disk is lost, it is started with an empty one before the old one is removed.
    ComesUnannounced,
    /// It has options of its own that no plan has a word for.
    Tuned(Tuning),
    /// Each install of a snapshot fails at the first attempt, and its driver says so.
    FailsInstalls,
}

/// Options of one member; 0 leaves one as the plan has it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tuning {
    /// Entries kept for members that lag.
    pub retained_entries: u64,
    /// So far behind it calls itself lagging.
    pub lagging_entries: u64,
    /// Entries that a member may lack to get a vote or the lead.
    pub ready_lag: u64,
    /// Terms in its log.
    pub term_runs: u32,
    /// It waits for an answer for less long than from one heartbeat to the next.
    pub impatient: bool,
    /// Its driver gives labels to proposals of low priority too.
    pub labels_all: bool,
}

/// Limits of one member's log in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogBytes {
    /// Payload kept below the newest snapshot.
    pub keep: u64,
    /// Payload kept for members that lag, and behind a snapshot on its way to one.
    pub retained: u64,
    /// A snapshot is taken once the log has grown to so many times the size of the last; 0 for never.
    pub growth: u32,
}

/// What hangs without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Hanging {
    /// Writes to its disk do not end.
    Disk,
    /// Its state machine does not go on.
    Machine,
}

/// What a strict run is held to besides. A stored schedule keeps its verdict, since it names what it asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Demand {
    /// The age that a local answer states is that of the data, not of the last word from a leader.
    DataAge,
    /// A snapshot that was promised is taken, also where nothing was written since.
    PromisedSnapshots,
    /// Slow is not dead: nothing is read or sent again and again while the first is on its way.
    Frugality,
    /// A quorum has answered something that was said after a read came, before it is confirmed.
    ConfirmedReads,
    /// Members that work and hear each other commit what clients ask for, if they are enough, also
    /// while others are away.
    Progress,
    /// Nobody waits for what cannot come: a sole voter stands at once, requests end with the machine
    /// that they wait for, a read does not wait long for what is not committed, a promise runs out.
    Promptness,
    /// The log behind a snapshot is kept while it travels, and a member that is back gets one at once.
    Supply,
    /// Who joins has no voice too early, data is let go of only when that is decided, and witnesses do
    /// not get ahead of it.
    Seats,
    /// No more is on its way to a peer than it can hold, and the log is read back in pieces worth it.
    Portions,
    /// What a node says of its lag, its lease and its hand-over is true.
    Truth,
    /// More is left as it is: a machine that failed alone stays so, members join among old releases and
    /// return without their incarnation stated, and reads hang with their disk.
    Endurance,
    /// A refusal has a true reason, what the leader knows to do harm is refused, and no voter waits for a
    /// snapshot behind those who do not vote.
    Reasons,
}
