//! The decision to bootstrap a cluster.
//!
//! The core derives the cluster id from the initial members' incarnations, which are random. Each
//! incarnation is durable before it is announced, so all members compute the same id, even after a
//! crash.

use std::collections::BTreeMap;

use raft_core::{
    Bootstrap, Configuration, Incarnation, Instant, LogIndex, LogPosition, NodeId, Settings, Term,
};

use super::peers::Peers;
use crate::engine::network::frame::{Greeting, Proposal};

/// The interval between log lines about a bootstrap that cannot happen yet.
const REPORT_INTERVAL_NS: u64 = 2_000_000_000;

/// The initial data in the proposal of a node whose restored backup is corrupt. No backup has it.
const CORRUPT_BACKUP: (LogPosition, u64) = (LogPosition::new(Term::ZERO, LogIndex::ZERO), u64::MAX);

type Disks = BTreeMap<NodeId, Incarnation>;

/// A bootstrap that waits for the other initial members.
pub(super) struct PendingBootstrap {
    arguments: Bootstrap,
    pub(super) proposal: Proposal,
    me: (NodeId, Incarnation),
    report_at: Instant,
    /// The time until which this node only listens for an existing cluster.
    pub(super) listens_until: Option<Instant>,
}

pub(super) enum Decision {
    /// Bootstrap with these arguments. The flag is set if no member predates the runtime.
    Bootstrap(Bootstrap, bool),
    /// This node is in a cluster that has moved past its initial configuration.
    Abandon(NodeId),
    /// The bootstrap cannot happen yet, for the given reason.
    Wait(String),
}

impl PendingBootstrap {
    /// `arguments` has the initial data, and its configuration is ignored.
    pub(super) fn new(
        arguments: Bootstrap,
        members: Vec<NodeId>,
        settings: &Settings,
        me: (NodeId, Incarnation),
    ) -> Self {
        let data = (arguments.position, arguments.digest);
        let proposal = Proposal { members, data, settings: settings.encode() };
        Self {
            arguments,
            proposal,
            me,
            report_at: Instant(REPORT_INTERVAL_NS),
            listens_until: None,
        }
    }

    /// Creates the bootstrap of a node whose restored backup is corrupt. The node never bootstraps,
    /// but its proposal keeps the others from doing so without a backup.
    pub(super) fn with_corrupt_backup(
        members: Vec<NodeId>,
        settings: &Settings,
        me: (NodeId, Incarnation),
    ) -> Self {
        let mut pending =
            Self::new(Bootstrap::new(Configuration::default()), members, settings, me);
        pending.proposal.data = CORRUPT_BACKUP;
        pending
    }

    pub(super) const fn has_backup(&self) -> bool {
        self.arguments.digest != 0
    }

    pub(super) fn deadline(&self) -> Instant {
        self.listens_until.map_or(self.report_at, |until| until.min(self.report_at))
    }

    /// Returns whether it is time to log why the bootstrap waits.
    pub(super) fn take_report(&mut self, now: Instant) -> bool {
        let is_due = self.report_at <= now;
        if is_due {
            self.report_at = now.plus(REPORT_INTERVAL_NS.max(now.0 / 2));
        }
        is_due
    }

    /// Only the greetings of connected peers count, because others may be outdated.
    pub(super) fn decide(&mut self, now: Instant, peers: &Peers) -> Decision {
        self.listens_until.take_if(|until| *until <= now);
        if self.proposal.data == CORRUPT_BACKUP {
            let why =
                "waiting for the data of the other members, because this node's backup is corrupt";
            return Decision::Wait(why.into());
        }
        if let Some((node, greeting)) = peers.connected().find(|(_, it)| it.hello.term > Term::ZERO)
        {
            return match self.is_initial_configuration(greeting) {
                true => self.with_disks(&greeting.hello.disks, false),
                false => Decision::Abandon(node),
            };
        }
        let (mut disks, mut missing, mut are_all_extended) =
            (Disks::from([self.me]), Vec::new(), true);
        let mut corrupt = Vec::new();
        for node in self.proposal.members.iter().filter(|node| **node != self.me.0) {
            let greeting = peers.greeting(*node);
            let Some((greeting, disk)) =
                greeting.and_then(|it| Some((it, it.hello.disks.get(node)?)))
            else {
                missing.push(node.to_string());
                continue;
            };
            if let Some(damage) = greeting.extension.as_ref().and_then(|it| it.damage.as_ref()) {
                return Decision::Wait(format!(
                    "the cluster is not bootstrapped, because {node} has had data: {}",
                    damage.description
                ));
            }
            let theirs = greeting.extension.as_ref().and_then(|it| it.proposal.as_ref());
            if let Some(difference) = theirs.and_then(|theirs| self.difference(theirs)) {
                return Decision::Wait(format!(
                    "the cluster is not bootstrapped, because {node} {difference}"
                ));
            }
            if theirs.is_some_and(|theirs| theirs.data == CORRUPT_BACKUP) {
                corrupt.push(node.to_string());
            }
            disks.insert(*node, *disk);
            are_all_extended &= greeting.extension.is_some();
        }
        // A node without data cannot vote, so the others must be able to elect a leader.
        if 2 * corrupt.len() >= self.proposal.members.len() {
            return Decision::Wait(format!(
                "the cluster is not bootstrapped, because the backup is corrupt on {}; stop each of \
                 those members, delete its directory, and restore the backup again",
                corrupt.join(", ")
            ));
        }
        if missing.is_empty() && self.listens_until.is_some() {
            return Decision::Wait("listening for the members of an existing cluster".into());
        } else if missing.is_empty() {
            return self.with_disks(&disks, are_all_extended);
        }
        Decision::Wait(format!(
            "waiting for {}: the cluster is bootstrapped once all initial members are running",
            missing.join(", ")
        ))
    }

    /// Returns whether `greeting` comes from a member that has bootstrapped with this node's disk,
    /// and still has that configuration. This node has merely been slower.
    fn is_initial_configuration(&self, greeting: &Greeting) -> bool {
        let (start, hello) = (self.arguments.position, &greeting.hello);
        let is_unchanged = match &greeting.extension {
            Some(extension) => extension.configuration_index <= start.index,
            None => hello.term == start.term,
        };
        is_unchanged
            && hello.disks.keys().eq(&self.proposal.members)
            && hello.disks.get(&self.me.0) == Some(&self.me.1)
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
                 with the same gap on all initial members, or on none. To start over on a member, \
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

    fn with_disks(&self, disks: &Disks, are_all_extended: bool) -> Decision {
        match Configuration::with_lives(disks.clone()) {
            Ok(configuration) => Decision::Bootstrap(
                Bootstrap { configuration, ..self.arguments.clone() },
                are_all_extended,
            ),
            Err(error) => Decision::Wait(format!("the cluster is not bootstrapped: {error}")),
        }
    }
}
