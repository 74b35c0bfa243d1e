//! The meaning of a command, as data.

use raft_core::{
    Bootstrap, ClusterId, Configuration, Entries, Envelope, FetchFailure, Input, LogIndex,
    LogPosition, NodeId, Options, Priority, ReadLevel, SnapshotMeta, Term, TermRun,
};

use super::{
    pattern::Pattern,
    words::{entries_after, set_fields},
};

/// Arguments of the form `name=value`, in the order of the script.
pub type Fields = Vec<(String, String)>;

/// One command. Nodes are given by their ids, and times are in nanoseconds.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the fields are the arguments that the manual describes")]
pub enum Step {
    /// `expire`.
    Expire(u64, Timeout),
    /// `advance`.
    Advance(u64),
    /// `wait`.
    Wait(u64),
    /// A command that selects messages in flight.
    Messages(Handling, Pattern),
    /// `cut`, with each link as a sender and a receiver.
    Cut(Vec<(u64, u64)>),
    /// `isolate`.
    Isolate(Vec<u64>),
    /// `net`.
    Net,
    /// `sync`. `nth` counts from 0.
    Sync { node: u64, nth: Option<usize> },
    /// `stabilize`.
    Stabilize(Vec<u64>),
    /// `elect`.
    Elect { node: u64, with: Option<Vec<u64>>, votes_only: bool },
    /// `run`.
    Run { nanos: u64, nodes: Vec<u64> },
    /// `log`.
    Log { nodes: Vec<u64>, upto: Option<LogIndex> },
    /// A command that the interpreter passes to its runner.
    Act(Action),
}

/// A command that acts directly on the nodes, disks or clients of a runner.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the fields are the arguments that the manual describes")]
pub enum Action {
    /// `cluster`.
    Start(Box<Setup>),
    /// `drive`.
    Drive { nodes: Vec<u64>, speeds: Speeds },
    /// `boot`.
    Boot { node: u64, changes: Box<BootChanges> },
    /// `power-loss`.
    PowerLoss { node: u64, keep: u64 },
    /// `restart`.
    Restart { node: u64, options: OptionChanges },
    /// `tick`.
    Tick(u64),
    /// `clock`. The offset is negative for `behind=`.
    Clock { node: u64, offset: i128 },
    /// `heal`.
    Heal,
    /// `fail-write`. `nth` counts from 0.
    FailWrite { node: u64, nth: usize },
    /// `applied`.
    Applied { node: u64, index: LogIndex },
    /// `answer`.
    Answer { node: u64, answer: Answer },
    /// `take`.
    Take { node: u64, fails: bool },
    /// `ship`.
    Ship { from: u64, to: u64, outcome: Shipping },
    /// `propose`.
    Propose { node: u64, proposals: Proposals },
    /// `read`.
    Read { node: u64, reads: Reads },
    /// A command that is one input, such as `change` or `transfer`. `settings` are the arguments of
    /// `change set-settings`, whose other values depend on the node.
    Operate { node: u64, request: Input, settings: Fields },
    /// `status`.
    Status(Vec<u64>),
    /// `show`.
    Show { node: u64, fields: Vec<String> },
    /// A command that prints details of `raft-core`.
    Details(Details),
    /// `mute`, with the kinds of lines.
    Mute(Vec<&'static str>),
    /// `unmute`, with the kinds of lines.
    Unmute(Vec<&'static str>),
    /// `ignore`, with the id that follows `inv:`.
    Ignore(String),
    /// A command that only the test runner performs.
    Test(TestAction),
    /// `replicate`.
    Replicate { from: u64, to: u64, upto: LogIndex },
    /// `probe`.
    Probe(u64),
    /// `leaders`.
    Leaders,
    /// `converge`.
    Converge,
    /// `fault`.
    Fault { kind: String, fields: Fields },
    /// `call`.
    Call { node: u64, kind: String, fields: Fields },
}

impl From<Action> for Step {
    fn from(action: Action) -> Self {
        Self::Act(action)
    }
}

/// A command that only the test runner performs.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the fields are the arguments that the manual describes")]
pub enum TestAction {
    /// `forge`.
    Forge { to: u64, envelope: Box<Envelope>, times: u64 },
    /// `wrong-ack`, with the field of the last acknowledgement that it falsifies, if any.
    WrongAck { node: u64, field: Option<&'static str> },
    /// `take again` or `take older`.
    RepeatTake { node: u64, is_older: bool },
    /// `ship again` or `ship older`, with the sender.
    RepeatShip { node: u64, is_older: bool },
    /// `stage`.
    Stage { node: u64, from: NodeId, term: Term, meta: Box<SnapshotMeta> },
    /// `bootstrap`. `lists_lives` adds the incarnation of each voter to the configuration.
    Bootstrap { node: u64, bootstrap: Box<Bootstrap>, lists_lives: bool },
    /// `skip`.
    Skip { node: u64, index: LogIndex, digest: Option<u64> },
}

impl From<TestAction> for Step {
    fn from(action: TestAction) -> Self {
        Self::Act(Action::Test(action))
    }
}

/// A command that prints details of `raft-core`.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "each variant is the command of the same name")]
pub enum Details {
    Deadline(u64),
    Disk(Vec<u64>),
    Progress(u64),
    Rejected { node: u64, reasons: Vec<String> },
}

/// The arguments of `cluster`.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The number of initial voters.
    pub voters: u64,
    /// The number of all servers.
    pub nodes: u64,
    /// The initial members.
    pub configuration: Configuration,
    /// The servers that know no group yet.
    pub blank: Vec<u64>,
    /// The kinds of work that wait for a command.
    pub speeds: Speeds,
    /// The options of every node.
    pub options: Options,
    /// The names of the options that the script sets, such as `pre-vote`.
    pub named_options: Vec<String>,
    /// The seed of all random choices, if the script has one.
    pub seed: Option<u64>,
    /// The fields of the simulator's plan that the script sets, such as `net.loss`.
    pub plan: Fields,
}

impl Setup {
    /// Returns the ids of all servers in ascending order.
    #[must_use]
    pub fn ids(&self) -> Vec<u64> {
        let mut ids: Vec<u64> = self.configuration.members().iter().map(|id| id.0).collect();
        ids.extend(&self.blank);
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    /// Returns whether the initial members include no learner and no witness.
    #[must_use]
    pub fn has_only_voters(&self) -> bool {
        let parts = self.configuration.parts();
        parts.learners.is_empty() && parts.witnesses.is_empty()
    }
}

/// Which kinds of work wait for a command. `None` changes nothing.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs, reason = "each field is the argument of the same name")]
pub struct Speeds {
    pub slow_disk: Option<bool>,
    pub slow_apply: Option<bool>,
    pub slow_fetch: Option<bool>,
    pub slow_snapshot: Option<bool>,
}

/// The arguments of `boot`. A value that is `None` stays as it is on the disk.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "each field is the argument of the same name")]
pub struct BootChanges {
    pub is_wiped: bool,
    pub term: Option<Term>,
    pub vote: Option<Option<NodeId>>,
    pub promise: Option<u64>,
    pub life: Option<u64>,
    pub log: Option<EntryList>,
    pub options: OptionChanges,
    pub(super) cluster: Option<ClusterId>,
    pub(super) mark: Option<LogPosition>,
    pub(super) snapshot: Option<(LogPosition, Configuration)>,
    pub(super) applied: Option<LogIndex>,
    pub(super) first: Option<LogIndex>,
    pub(super) last: Option<LogIndex>,
    pub(super) runs: Option<Vec<TermRun>>,
}

/// The options that change for one server.
#[derive(Clone, Debug)]
pub struct OptionChanges(pub(super) Fields);

impl OptionChanges {
    /// Returns whether no option changes.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Applies the changes to `options`.
    ///
    /// # Errors
    /// Fails if an option is unknown or its value is malformed.
    pub fn apply(&self, options: &mut Options) -> Result<(), String> {
        set_fields(options, &self.0)
    }
}

/// Entries such as `1,2:x`, whose indexes are not known until the command runs.
#[derive(Clone, Debug)]
pub struct EntryList(String);

impl EntryList {
    pub(super) fn read(text: &str) -> Result<Self, String> {
        entries_after(LogIndex::ZERO, text)?;
        Ok(Self(text.to_owned()))
    }

    /// Returns the entries, numbered from `before + 1`.
    ///
    /// # Errors
    /// Fails if the indexes overflow.
    pub fn after(&self, before: LogIndex) -> Result<Entries, String> {
        entries_after(before, &self.0)
    }
}

/// The arguments of `answer`. By default, the newest request gets the disk's content.
#[derive(Clone, Debug, Default)]
pub struct Answer {
    /// The number of the request in this boot, counting from 1.
    pub(super) nth: Option<u64>,
    pub(super) is_older: bool,
    pub(super) failure: Option<FetchFailure>,
    pub(super) first: Option<LogIndex>,
    pub(super) count: Option<u64>,
    pub(super) entries: Option<EntryList>,
}

/// The arguments of `propose`.
#[derive(Clone, Debug, Default)]
#[allow(missing_docs, reason = "each field is the argument of the same name")]
pub struct Proposals {
    pub contents: Vec<String>,
    pub size: Option<u64>,
    pub priority: Option<Priority>,
    pub deadline: Option<u64>,
    pub label: Option<u64>,
    pub upto: Option<LogIndex>,
}

/// The arguments of `read`.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs, reason = "each field is the argument of the same name")]
pub struct Reads {
    pub count: u64,
    pub level: Option<ReadLevel>,
    pub min_index: Option<LogIndex>,
    pub deadline: Option<u64>,
}

impl Reads {
    /// Returns whether the reads have options, with which a follower may also serve them.
    #[must_use]
    pub const fn has_options(&self) -> bool {
        self.level.is_some() || self.min_index.is_some() || self.deadline.is_some()
    }
}

/// How the transfer of a snapshot ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "each variant but the first is the argument of the same name")]
pub enum Shipping {
    Delivered,
    Lost,
    Unreported,
    Overloaded,
    Failed,
}

/// The argument of `expire`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timeout {
    /// The election timeout.
    Election,
    /// The leader's heartbeat interval.
    Heartbeat,
    /// The next deadline, whatever it is for.
    Next,
}

/// The action that a command applies to the messages that it selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "each variant is the command of the same name")]
pub enum Handling {
    Deliver,
    Drop,
    Duplicate,
    Reorder,
    Hold,
    Release,
}
