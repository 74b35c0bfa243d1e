//! The decisions of an engine, as data.
//!
//! One row of the table below defines a decision: its fields, its level in the operator's log, and
//! its sentence. A decision without a level is not logged, and is kept only for a listener such as the
//! simulator, which counts the decisions, explains runs with them, and aims faults at them.

use std::{collections::VecDeque, fmt, sync::Arc};

use raft_core::{
    ChangeError, ConfigAction, LogIndex, NodeId,
    client::SessionEnd,
    rsm::{FormatError, Position, SessionId, Stop},
    server::Remark,
};

use super::{FailureKind, Level};
use crate::{Error, store::StoreError};

/// The options of an operator while a damaged server waits.
pub(super) const REPAIR_ADVICE: &str = "The repair starts by itself once the other members have a quorum, \
     so start those that are down. If too many are damaged, put back exactly what one of their disks \
     held, recover the cluster from the intact members, or restore a backup; docs/operate/repair.md has \
     the steps";
const DIVERGENCE_ADVICE: &str = "see docs/operate/divergence.md";

const ERROR: Option<Level> = Some(Level::Error);
const WARN: Option<Level> = Some(Level::Warn);
const INFO: Option<Level> = Some(Level::Info);
const SILENT: Option<Level> = None;

macro_rules! decisions {
    ($($name:ident $({ $($field:ident: $type:ty),+ })? => $level:ident, $text:literal $(, $argument:expr)*;)+) => {
        /// Something that an engine has decided or found. Its `Display` form is its line in the log.
        #[derive(Clone, Debug)]
        #[expect(missing_docs, reason = "each variant is documented by its sentence")]
        pub enum Decision {
            $(#[doc = concat!("`` ", $text, " ``")] $name $({ $($field: $type),+ })?,)+
        }

        impl Decision {
            /// Returns the usual level of this decision in the log, or `None` if it is not logged.
            pub(super) const fn level(&self) -> Option<Level> {
                match self {
                    $(Self::$name { .. } => $level,)+
                }
            }
        }

        #[expect(unused_variables, reason = "a sentence may leave out a field")]
        impl fmt::Display for Decision {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self {
                    $(Self::$name $({ $($field),+ })? => write!(f, $text $(, $argument)*),)+
                }
            }
        }
    };
}

decisions! {
    // Starting, joining and stopping.
    EntryLimitIgnored { warning: String } => WARN, "{warning}";
    RecordingSuspended => WARN,
        "this server records nothing until it is restarted, because its log has corrupt entries";
    BootstrapDelayed { reason: String } => WARN, "{reason}";
    BootstrapAbandoned { member: NodeId } => WARN,
        "{member} already belongs to a cluster, so this node waits to be added to it";
    ClusterCreated => WARN,
        "a new, empty cluster has been created, because no initial member has data. If this is not \
         the cluster's first start, stop the servers and check their data directories. \
         docs/operate/members.md shows how to require the command `init`";
    ClusterInitialised => INFO, "an operator has created the cluster";
    BackupCorrupt { error: Arc<StoreError> } => ERROR,
        "{error}. This node waits for the data of the other members. Unless a majority has an \
         intact copy, stop this node, delete its directory and restore the backup again";
    JoinBegun { member: NodeId } => INFO, "{member} belongs to a cluster, which this node joins";
    JoinUnneeded => INFO,
        "this node has data, so it uses the addresses to join only to find its peers";
    JoinResumed => INFO,
        "this node continues to join once it reaches a member's advertised address";
    JoinDelayed { problem: String } => WARN, "{problem}";
    JoinedAsLearner => SILENT, "the leader has added this node as a learner";
    JoinedAsVoter => SILENT, "the leader has made this node a voter";
    ReturnBegun => INFO,
        "this node has been removed before it started, and asks to be added again";
    OtherDiskIsMember { node: NodeId } => ERROR,
        "the cluster knows another disk of {node}, so this node cannot vote; check --data. If that \
         disk is lost, remove the node from the cluster and add it again";
    ClusterReplaced => SILENT, "this server stops, because a recovery has replaced its cluster";
    SecondCluster { rival: NodeId } => SILENT,
        "this server stops, because {rival} belongs to an older cluster that lists it";
    RetirementBegun => SILENT, "this server begins to shut down";
    Stopped { error: Error } => ERROR, "{error}";

    // Settings.
    TimeoutsAdopted { differences: String } => INFO,
        "all voters are configured with new timeouts, so {differences}";
    SettingsIgnored { warning: String } => WARN, "{warning}";
    PeersIgnored { absent: Vec<NodeId> } => WARN,
        "--peers lists {}, but does not add members to an existing cluster; to add a server, start \
         it with --join or call `Admin::add`", list(absent);

    // Connections and requests.
    PeerConnected { peer: NodeId } => SILENT, "this server has a connection with {peer}";
    PeerDisconnected { peer: NodeId } => SILENT, "this server has lost its connection with {peer}";
    ConnectionFailed { remote: String, kind: FailureKind, reason: String, was_open: bool } => WARN,
        "closed the connection with {remote}: {reason}";
    FrameLimitsDiffer { warning: String } => WARN, "{warning}";
    MessageRejected { from: NodeId } => SILENT, "a message of {from} is rejected";
    RequestForbidden => WARN,
        "rejected an administrative request, because the client's certificate was not issued for \
         administration";
    RequestRefused => SILENT, "a request is rejected, because its usual response would mislead";

    // The sessions of this process's handles.
    SessionBegun { session: SessionId } => SILENT, "a handle has opened {session}";
    SessionOver { session: Option<SessionId>, reason: SessionEnd } => SILENT,
        "a handle gives up {}: {reason}",
        session.map_or_else(|| "a session".to_owned(), |session| session.to_string());

    // A replica and its state machine.
    Server { remark: Remark } => INFO, "{remark}";
    MachineStopped { stop: Stop } => ERROR,
        "this server applies no more commands: {stop}{}", advice_for(stop);
    CommandUnreadable { index: LogIndex } => WARN,
        "the command in entry {index} cannot be decoded, and has no effect";
    StateUnwritable { reason: FormatError } => ERROR,
        "no snapshot was taken, so the log keeps growing: {reason}";
    SnapshotNotBuilt { base: LogIndex, reason: String } => INFO,
        "cannot build a snapshot from the one at entry {base}, so commands may wait for the next \
         attempt: {reason}";
    SnapshotNotWritten { is_export: bool, error: Arc<StoreError> } => WARN,
        "cannot write a snapshot, so {}: {error}", consequence(*is_export);
    SnapshotPanicked { is_export: bool, panic: String } => WARN,
        "cannot write a snapshot, so {}: the state machine panicked: {panic}",
        consequence(*is_export);
    SnapshotNotRemoved { error: Arc<StoreError> } => WARN, "{error}";
    SnapshotTransferFailed { error: Arc<StoreError> } => WARN, "a snapshot transfer failed: {error}";
    SnapshotCorrupt => SILENT, "the scrub has found a corrupt snapshot";
    LeaderSlow { successor: NodeId, is_named: bool, lag: String } => WARN,
        "this node hands {} over to {successor}, because {lag}",
        if *is_named { "the leadership of a named group" } else { "leadership" };

    // Idempotency keys, the feed and the calendar.
    KeyedWriteTaken => SILENT, "this leader takes a write with an idempotency key";
    ReplyRepeated => SILENT, "this leader responds to a repeated write with the stored reply";
    ReaderWaits { after: Position } => SILENT, "a reader waits for an event after {after}";
    EventsSent { count: usize, last: Position } => SILENT,
        "this leader sends a reader the events up to {last}, {count} in all";
    CalendarAdvanced { unix_ms: u64 } => SILENT, "this leader appends the calendar time {unix_ms}";

    // The comparison of replicas.
    StatesCompared { summary: String } => INFO, "{summary}";
    StatesDiffer { index: LogIndex, findings: String } => ERROR,
        "at index {index}, {findings}; {}", DIVERGENCE_ADVICE;
    StatesAgree { index: LogIndex } => INFO, "at index {index}, the replicas agree again";
    DigestFailed { reason: String } => WARN,
        "cannot compute a digest, so this replica is not compared: {reason}";
    DigestUnstable => INFO,
        "this server no longer compares the replicas automatically, because a reload changes the \
         digest of the state; {}", DIVERGENCE_ADVICE;
    StateTooLarge => WARN,
        "this server no longer compares the replicas automatically: their bytes differ, and the \
         state is too large to check whether that is harmless; {}", DIVERGENCE_ADVICE;

    // The disk, and the repair of its data.
    DiskLow => WARN, "the disk is nearly full; free some space";
    DiskFreed => INFO, "the disk has room again";
    DirectoryGone { error: Arc<StoreError> } => ERROR, "{error}";
    EntriesCorrupt { first: LogIndex, error: Arc<StoreError> } => WARN,
        "{}. Unless a snapshot covers the damage, this server fetches a copy from its peers. Check \
         the disk", describe(error);
    EntriesFromSnapshot { supplier: NodeId } => SILENT,
        "this server asks {supplier} for its snapshot, because no peer has the corrupt entries";
    EntriesDiscarded { first: LogIndex } => INFO,
        "a quorum lacks the corrupt entry {first}, so it was never committed and is dropped";
    EntriesRepaired => INFO, "the log no longer has corrupt entries";
    DamageFound { error: Arc<StoreError> } => ERROR,
        "{}. This node neither votes nor serves until it has been rebuilt from its peers. {}",
        describe(error), REPAIR_ADVICE;
    DiskCountsAsLost => WARN,
        "the cluster knows another disk of this node, which counts as lost; this node is rebuilt \
         from its peers once they have a quorum";
    RoleLearned { from: NodeId, is_voter: bool } => SILENT,
        "after a notice of {from}, this node claims the role of a {}", role(*is_voter);
    FilesSetAside { is_member: bool, has_groups: bool } => WARN,
        "the other members have a quorum, so this node has set its files aside and {}; the files \
         have the prefix `damaged.` and may be deleted{}",
        if *is_member { "is being rebuilt from its peers" } else { "waits to be added, because it is not a member" },
        if *has_groups { " once this host is ready again" } else { "" };
    RemovedDuringRepair => WARN,
        "this node has been removed during its repair; stop it, or see docs/operate/repair.md";
    RepairFailed { error: Error } => ERROR, "the repair has failed: {error}";
    RoleRegained => INFO, "the repair is complete";

    // The part of the other members in a repair.
    PeerDamaged { peer: NodeId, description: String } => WARN,
        "the vote of {peer} no longer counts, because {description}. {}", REPAIR_ADVICE;
    RebuildAllowed { peer: NodeId } => SILENT,
        "the other members have a quorum, so {peer} may set its files aside";
    RoleForgotten { peer: NodeId } => SILENT, "{peer} is reminded of the role that it has forgotten";
    SeatChanged { peer: NodeId, step: SeatStep } => SILENT, "for the claim of {peer}, {step}";
    RepairDelayed { peer: NodeId, error: ChangeError } => INFO,
        "the repair of {peer} waits: {error}";
    PeerRepaired { peer: NodeId } => INFO, "{peer} is no longer damaged";

    // The catalogue, and the replicas of named groups.
    CatalogueAsked { leader: NodeId, change: String } => SILENT,
        "this host asks {leader} to change the catalogue: {change}";
    CatalogueRead { row: String } => SILENT, "the catalogue now states that {row}";
    GroupPlaced { hosts: Vec<NodeId> } => SILENT, "this leader places the group on {}", list(hosts);
    HostsExcused { absent: Vec<NodeId> } => SILENT,
        "this host asks to create the group without waiting for {}", list(absent);
    GroupUnlisted => SILENT, "this host tells a caller that the catalogue does not list its group";
    LeadershipRequested { leader: NodeId } => SILENT,
        "this replica asks {leader} for the leadership, because its host is to lead";
    LeadershipReturned { to: NodeId } => SILENT, "this leader hands over to {to}, which has asked for it";
    ReplicaStarted => SILENT, "this host starts its replica";
    ReplicaWaits { obstacle: String } => WARN,
        "this replica is not a member yet, because {obstacle}";
    ReplicaLacksRole => WARN,
        "this replica does not have its role yet; check that the group exists and has a leader, and \
         that this host is in the cluster of hosts";
    ReplicaRemovedEarly => INFO, "this replica has been removed while it joined";
    ReplicaAwaitsHosts => INFO,
        "this recovered replica waits for a quorum of the hosts; if they have lost their majority, \
         call `Maintenance::recover_groups`";
    ReplicaLacksBackup { error: Error } => ERROR,
        "{error}; this replica waits for the data of the other members";
    ReplicaRolledBack { leader: NodeId } => SILENT,
        "a reminder of {leader} shows that this replica has been rolled back";
    ReplicaLost => SILENT, "this host reports the loss of its replica to the catalogue";
    ReplicaGivenUp => SILENT, "this replica stops, because the catalogue no longer lists it";
    ReplicaSuspended => SILENT, "this replica stops, because its host has been removed";
    ReplicaDoomed => INFO, "this host deletes its replica, as an operator has asked";
    ReplicaBarred => SILENT, "this empty replica does not join, because it is barred";
    ReplicaStopped { error: Error } => ERROR, "the replica has stopped: {error}";
    OtherGenerationHeard { from: NodeId } => SILENT,
        "a message of {from} is ignored, because it is from another generation of the group";
    ClaimIgnored { peer: NodeId } => SILENT, "the claim of {peer} to a role is ignored";
}

/// The membership change by which a leader brings a new disk closer to its role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeatStep {
    /// The leader removes the lost disk that has the same node id.
    Remove,
    /// The leader adds the new disk as a learner.
    Add,
    /// The leader promotes the learner.
    Promote,
}

impl SeatStep {
    pub(super) const fn of(action: &ConfigAction) -> Self {
        match action {
            ConfigAction::Remove { .. } => Self::Remove,
            ConfigAction::AddLearner { .. } => Self::Add,
            _ => Self::Promote,
        }
    }
}

impl fmt::Display for SeatStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Remove => "this leader removes the earlier disk",
            Self::Add => "this leader adds the new disk as a learner",
            Self::Promote => "this leader promotes the learner",
        })
    }
}

/// Describes corrupt data without the advice that its error gives.
pub(super) fn describe(damage: &StoreError) -> String {
    match damage {
        StoreError::Corrupt { file, cause } => format!("{file} is damaged: {cause}"),
        other => other.to_string(),
    }
}

pub(super) fn list(nodes: &[NodeId]) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

const fn role(is_voter: bool) -> &'static str {
    if is_voter { "voter" } else { "learner" }
}

const fn consequence(is_export: bool) -> &'static str {
    if is_export { "a member that needs it must wait" } else { "the log keeps growing" }
}

const fn advice_for(stop: &Stop) -> &'static str {
    match stop {
        Stop::Undecodable { .. } | Stop::NewerVersion { .. } | Stop::NoCalendar { .. } => "",
        _ => {
            ". docs/operate/repair.md describes how to fix or skip a command that crashes the \
             state machine"
        }
    }
}

/// A decision, with the named group that it concerns. Its `Display` form is its line in the log.
#[derive(Clone, Debug)]
pub struct Decided {
    /// The name of the group, or `None` for the main group and the process as a whole.
    pub group: Option<String>,
    /// The decision.
    pub decision: Decision,
}

impl fmt::Display for Decided {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.group {
            Some(group) => write!(f, "group `{group}`: {}", self.decision),
            None => self.decision.fmt(f),
        }
    }
}

/// The decisions that a listener has yet to take. Without a listener, it keeps none.
#[derive(Default)]
pub(super) struct Decisions(Option<VecDeque<Decided>>);

impl Decisions {
    pub(super) fn new(has_listener: bool) -> Self {
        Self(has_listener.then(VecDeque::new))
    }

    pub(super) const fn has_listener(&self) -> bool {
        self.0.is_some()
    }

    pub(super) fn add(&mut self, group: Option<&str>, decision: &Decision) {
        if let Some(kept) = &mut self.0 {
            kept.push_back(Decided { group: group.map(Into::into), decision: decision.clone() });
        }
    }

    pub(super) fn take(&mut self) -> Option<Decided> {
        self.0.as_mut()?.pop_front()
    }
}
