//! The decision to bootstrap a cluster.
//!
//! The core derives the cluster id from the initial members' incarnations, which are random. Each
//! incarnation is durable before it is announced, so all members compute the same id, even after a
//! crash.
//!
//! Empty directories look the same at a first start and after the loss of all volumes, so a cluster on
//! several hosts also needs an operator's `init`. That request is never stored: the member that receives
//! it bootstraps at once or declines, and the others follow a peer whose configuration lists their disks.

use std::collections::BTreeMap;

use raft_core::{
    Bootstrap, Configuration, Incarnation, Instant, LogIndex, LogPosition, NodeId, Settings,
    SnapshotMeta, StageId, Term, driver::SnapshotFile,
};

use super::restored_position::start_position;
use crate::engine::{
    host::connections::peers::Peers,
    network::frame::{Greeting, Proposal},
};

/// The shortest interval between log lines about a bootstrap that cannot happen yet.
const REPORT_INTERVAL_NS: u64 = 2_000_000_000;

/// The initial data in the proposal of a node whose restored backup is corrupt. No backup has it.
const CORRUPT_BACKUP: (LogPosition, u64) = (LogPosition::new(Term::ZERO, LogIndex::ZERO), u64::MAX);

const NEEDS_INIT: &str = "all initial members are running without a cluster. To create a new one, run \
    the command `init` once. If they have had a cluster before, check their data directories instead";

type Disks = BTreeMap<NodeId, Incarnation>;

/// A bootstrap that waits for the other initial members.
pub(in crate::engine::host) struct PendingBootstrap {
    arguments: Bootstrap,
    pub(in crate::engine::host) proposal: Proposal,
    me: NodeId,
    incarnation: Incarnation,
    report_at: Instant,
    /// The time until which this node only listens for an existing cluster.
    pub(in crate::engine::host) listens_until: Option<Instant>,
    /// Whether only an operator's request creates the cluster.
    pub(in crate::engine::host) needs_init: bool,
    /// The latest reason to wait.
    obstacle: String,
    /// The position from which the start follows the clock, if the cluster is restored.
    earliest: Option<LogPosition>,
    /// Whether the work for [`Step::Restage`] is in flight.
    is_restaging: bool,
}

pub(in crate::engine::host) enum Step {
    Bootstrap(Bootstrap),
    /// The given peer is in a cluster that has moved past its initial configuration, or was
    /// bootstrapped with other members or disks.
    Abandon(NodeId),
    /// The restored backup must first be copied to this file again, for a start at this position.
    Restage(SnapshotFile, LogPosition),
    /// The bootstrap cannot happen yet, for the given reason.
    Wait(String),
}

impl PendingBootstrap {
    /// `arguments` has the initial data, and its configuration is ignored.
    pub(in crate::engine::host) fn new(
        arguments: Bootstrap,
        members: Vec<NodeId>,
        settings: &Settings,
        me: NodeId,
        incarnation: Incarnation,
    ) -> Self {
        let data = (arguments.position, arguments.digest);
        let proposal = Proposal { members, data, settings: settings.encode() };
        Self {
            arguments,
            proposal,
            me,
            incarnation,
            report_at: Instant(REPORT_INTERVAL_NS),
            listens_until: None,
            needs_init: false,
            obstacle: String::new(),
            earliest: None,
            is_restaging: false,
        }
    }

    /// Creates the bootstrap of a node whose restored backup is corrupt. The node never bootstraps,
    /// but its proposal keeps the others from doing so without a backup.
    pub(in crate::engine::host) fn with_corrupt_backup(
        members: Vec<NodeId>,
        settings: &Settings,
        me: NodeId,
        incarnation: Incarnation,
    ) -> Self {
        let mut pending =
            Self::new(Bootstrap::new(Configuration::default()), members, settings, me, incarnation);
        pending.proposal.data = CORRUPT_BACKUP;
        pending
    }

    /// Requires all initial members to have restored the archive `archive_id`, in place of a digest.
    pub(in crate::engine::host) const fn require_archive(&mut self, archive_id: u64) {
        self.proposal.data.1 = archive_id;
    }

    /// Makes the start of the restored cluster follow the clock from the position `earliest`.
    pub(in crate::engine::host) const fn follow_clock(&mut self, earliest: LogPosition) {
        self.earliest = Some(earliest);
        // A member whose start is fixed would create another cluster from the same data.
        self.proposal.data.1 ^= 1;
    }

    pub(in crate::engine::host) const fn is_restaging(&self) -> bool {
        self.is_restaging
    }

    pub(in crate::engine::host) const fn begin_restaging(&mut self) {
        self.is_restaging = true;
    }

    pub(in crate::engine::host) fn on_restaged(&mut self, stage: StageId, meta: &SnapshotMeta) {
        self.arguments = self.arguments.clone().with_data(stage, meta);
        self.is_restaging = false;
    }

    /// Returns the position at which the cluster of these `disks` starts.
    fn start(&self, disks: &Disks) -> LogPosition {
        match self.earliest {
            Some(earliest) => start_position(earliest, disks.values().copied()),
            None => self.arguments.position,
        }
    }

    pub(in crate::engine::host) const fn has_backup(&self) -> bool {
        self.arguments.digest != 0
    }

    pub(in crate::engine::host) fn deadline(&self) -> Instant {
        self.listens_until.map_or(self.report_at, |until| until.min(self.report_at))
    }

    pub(in crate::engine::host) fn obstacle(&self) -> &str {
        &self.obstacle
    }

    /// Records why the bootstrap waits, and returns whether it is time to log that.
    pub(in crate::engine::host) fn wait(&mut self, now: Instant, reason: &str) -> bool {
        reason.clone_into(&mut self.obstacle);
        let is_due = self.report_at <= now;
        if is_due {
            self.report_at = now.plus(REPORT_INTERVAL_NS.max(now.0 / 2));
        }
        is_due
    }

    /// Only the greetings of connected peers count, because others may be outdated. The bootstrap
    /// `is_requested` while this node handles an operator's `init`.
    pub(in crate::engine::host) fn decide(
        &mut self,
        now: Instant,
        peers: &Peers,
        is_requested: bool,
    ) -> Step {
        if self.listens_until.is_some_and(|until| until <= now) {
            self.listens_until = None;
        }
        if self.proposal.data == CORRUPT_BACKUP {
            let reason =
                "waiting for the data of the other members, because this node's backup is corrupt";
            return Step::Wait(reason.into());
        }

        if self.is_restaging {
            return Step::Wait("copying the restored backup".into());
        }

        let existing = peers.connected().find(|(_, greeting)| greeting.hello.term > Term::ZERO);
        match existing {
            Some((_, greeting)) if self.is_initial_configuration(greeting) => {
                self.with_disks(&greeting.hello.disks)
            }
            Some((node, _)) => Step::Abandon(node),
            None => self.decide_for_new_cluster(peers, is_requested),
        }
    }

    /// Checks that all initial members are connected, and agree on how the cluster starts.
    fn decide_for_new_cluster(&self, peers: &Peers, is_requested: bool) -> Step {
        let mut disks = Disks::from([(self.me, self.incarnation)]);
        let mut missing = Vec::new();
        let mut corrupt = Vec::new();

        for node in self.proposal.members.iter().filter(|node| **node != self.me) {
            let Some(Greeting { hello, extension }) = peers.greeting(*node) else {
                missing.push(node.to_string());
                continue;
            };
            let Some(disk) = hello.disks.get(node) else {
                missing.push(node.to_string());
                continue;
            };

            if let Some(damage) = &extension.damage {
                return Step::Wait(format!(
                    "the cluster is not bootstrapped, because {node} has had data: {}",
                    damage.description
                ));
            }
            let theirs = extension.proposal.as_ref();
            if let Some(difference) = theirs.and_then(|theirs| self.difference(theirs)) {
                return Step::Wait(format!(
                    "the cluster is not bootstrapped, because {node} {difference}"
                ));
            }

            if theirs.is_some_and(|theirs| theirs.data == CORRUPT_BACKUP) {
                corrupt.push(node.to_string());
            }
            disks.insert(*node, *disk);
        }

        // A node without data cannot vote, so the others must be able to elect a leader.
        if 2 * corrupt.len() >= self.proposal.members.len() {
            return Step::Wait(format!(
                "the cluster is not bootstrapped, because the backup is corrupt on {}; stop each of \
                 those members, delete its directory, and restore the backup again",
                corrupt.join(", ")
            ));
        }

        if !missing.is_empty() {
            let missing = missing.join(", ");
            let command = if self.needs_init { " and the command `init`" } else { "" };
            Step::Wait(format!(
                "waiting for {missing}: a new cluster needs all its initial members{command}"
            ))
        } else if self.listens_until.is_some() {
            Step::Wait("listening for the members of an existing cluster".into())
        } else if self.needs_init && !is_requested {
            self.restage(&disks).unwrap_or_else(|| Step::Wait(NEEDS_INIT.into()))
        } else {
            self.with_disks(&disks)
        }
    }

    /// Returns whether `greeting` comes from a member that has bootstrapped with this node's disk,
    /// and still has that configuration. This node has merely been slower.
    fn is_initial_configuration(&self, greeting: &Greeting) -> bool {
        let hello = &greeting.hello;
        let start = self.start(&hello.disks);
        let index = greeting.extension.configuration_index;
        let is_unchanged = match self.earliest {
            // A replaced disk makes `start` later than the configuration that has added it.
            Some(_) => index == start.index,
            None => index <= start.index,
        };
        is_unchanged
            && hello.disks.keys().eq(&self.proposal.members)
            && hello.disks.get(&self.me) == Some(&self.incarnation)
    }

    fn difference(&self, theirs: &Proposal) -> Option<String> {
        let start = |proposal: &Proposal| match proposal.data {
            (_, 0) => "without a backup".to_owned(),
            CORRUPT_BACKUP => "from a corrupt backup".to_owned(),
            (at, digest) => format!("from a backup at index {} with digest {digest:x}", at.index),
        };
        let can_supply = theirs.data == CORRUPT_BACKUP && self.proposal.data.1 != 0;

        if theirs.members != self.proposal.members {
            Some("has another list of peers; give all initial members the same list".into())
        } else if theirs.data != self.proposal.data && !can_supply {
            Some(format!(
                "starts from other data: it starts {}, and this node {}; restore the same backup \
                 in the same way on all initial members, or on none. To start over on a member, \
                 stop it and delete its directory",
                start(theirs),
                start(&self.proposal)
            ))
        } else if theirs.settings != self.proposal.settings {
            Some("has other timeouts or limits; give all initial members the same settings".into())
        } else {
            None
        }
    }

    /// Returns [`Step::Restage`] if the staged backup does not fit the cluster of these `disks`.
    fn restage(&self, disks: &Disks) -> Option<Step> {
        let start = self.start(disks);
        let stage = self.arguments.stage.filter(|_| start != self.arguments.position)?;
        Some(Step::Restage(SnapshotFile(stage), start))
    }

    fn with_disks(&self, disks: &Disks) -> Step {
        if let Some(restage) = self.restage(disks) {
            return restage;
        }

        match Configuration::with_lives(disks.clone()) {
            Ok(configuration) => {
                Step::Bootstrap(Bootstrap { configuration, ..self.arguments.clone() })
            }
            Err(error) => Step::Wait(format!("the cluster is not bootstrapped: {error}")),
        }
    }
}
