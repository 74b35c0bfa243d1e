//! Mixed-version clusters, in which nodes are restarted with another release.
//!
//! The simulator models a release as the protocol level with which a node boots. A downgrade is
//! valid only while no log contains an entry kind that the older level does not know. A node that
//! is downgraded anyway must disable itself for that reason instead of skipping the entry. After
//! the node has been upgraded again, the operator re-enables it.
//!
//! A *level* belongs to a node, and a *wire version* to a message. The two are comparable, because a
//! node at level `k` can decode the wire versions up to `k`.

use raft_core::{DisableReason, EntryKind, Options};

use crate::{
    collections::FixedMap,
    oracle::{About, Fact, Observation, coverage::Point},
    process::{Input, MessageLabel},
    schedule::{Operation, strike::Demand},
    units::Ns,
    world::World,
};

/// The wire versions that the nodes have used with each other.
#[derive(Debug)]
pub(crate) struct Versions {
    /// Whether the run mixes levels, in which case messages are encoded and decoded.
    mixed: bool,
    /// The wire version of the last message, by the host indexes of its sender and its receiver.
    last_sent: FixedMap<(usize, usize), u8>,
}

impl Versions {
    pub(crate) fn new(mixed: bool) -> Self {
        Self { mixed, last_sent: FixedMap::default() }
    }

    /// Returns whether either node has sent a message to the other.
    fn have_had_contact(&self, a: usize, b: usize) -> bool {
        self.last_sent.contains_key(&(a, b)) || self.last_sent.contains_key(&(b, a))
    }

    /// Records the wire version of a message, and returns that of the previous message on its link.
    fn record(&mut self, from: usize, to: usize, version: u8) -> Option<u8> {
        self.last_sent.insert((from, to), version)
    }
}

impl World<'_> {
    /// Returns the level at which node `n` boots, or `None` if the run does not mix levels.
    pub(crate) fn level(&self, n: usize) -> Option<u8> {
        self.versions.mixed.then(|| self.hosts[n].level)
    }

    /// Upgrades or downgrades node `n` to `level`. Returns whether its level has changed.
    ///
    /// A running node restarts after `down_ns`. An invalid downgrade is skipped unless
    /// `allow_invalid` is set.
    pub(crate) fn restart_at_level(
        &mut self,
        n: usize,
        level: u8,
        down_ns: Ns,
        allow_invalid: bool,
    ) -> bool {
        let old_level = self.hosts[n].level;
        if !self.versions.mixed || level == old_level {
            return false;
        }

        let is_downgrade = level < old_level;
        if is_downgrade && !allow_invalid && self.hosts.has_entry_unknown_to(level) {
            return false;
        }

        let node = self.hosts[n].id;
        let mark = if is_downgrade { Point::NodeDowngraded } else { Point::NodeUpgraded };
        self.watch.note(|| {
            format!("{node} changes from protocol level {old_level} to {level}").about(&[&node])
        });
        self.watch.see(Observation::Met { mark });

        self.hosts[n].level = level;
        if self.hosts[n].process.is_some() {
            self.crash(n, false);
            self.boot_later(n, down_ns, 0);
        }
        true
    }

    /// Upgrades the remaining nodes during healing, if the plan asks for it or the cluster cannot
    /// become healthy otherwise.
    pub(crate) fn finish_upgrades(&mut self) {
        if !self.versions.mixed {
            return;
        }
        if !self.schedule.plan.versions.finish && !self.needs_newest_level() {
            return;
        }

        for n in 0..self.hosts.len() {
            if !self.hosts[n].excluded {
                self.restart_at_level(n, Options::LEVEL_MAX, 0, false);
            }
        }
    }

    /// Returns whether a node at an older level could keep the cluster from becoming healthy.
    fn needs_newest_level(&self) -> bool {
        // A leader picks a working successor, or promotes a learner, by its peers' applied indexes.
        // Only the newest level reports them.
        let has_faulty_node = self.hosts.iter().any(|host| host.condition.unrepaired);
        if has_faulty_node || self.promotion_needs_applied_index() {
            return true;
        }

        // The operator frees a stuck state machine with a skip entry, which older levels do not know.
        self.has_stuck_machine() || self.hosts.has_entry_unknown_to(Options::LEVEL_MAX - 1)
    }

    /// Returns whether a leader may have to wait for the applied index of a new member.
    fn promotion_needs_applied_index(&self) -> bool {
        // Only schedules with this option let members join while old releases are running.
        if !self.strict.demands(Demand::Endurance) {
            return self.upkeep.adds_members();
        }

        // A leader at an older level promotes a learner without knowing its applied index.
        if self.hosts.iter().all(|host| host.level < Options::LEVEL_MAX) {
            return false;
        }

        self.upkeep.adds_members()
            || self.replacement.is_in_progress()
            || self.hosts.iter().any(|host| !host.operations.is_empty())
    }

    /// Re-enables node `n` after a restart if it had disabled itself because of an entry kind that
    /// its current level supports.
    pub(crate) fn reenable_after_upgrade(&mut self, n: usize) {
        let host = &self.hosts[n];
        let Some(DisableReason::UnsupportedEntry { kind, .. }) = host.disk.image.hard.disabled
        else {
            return;
        };
        if EntryKind(kind).is_known(host.level) {
            self.step(n, Input::Operate(Operation::Disable { off: false }), None);
        }
    }

    /// Records that node `from` sends a message in wire `version` to node `to`, for the oracles and
    /// the coverage points.
    pub(crate) fn record_wire_version(
        &mut self,
        from: usize,
        to: usize,
        version: u8,
        label: &MessageLabel,
    ) {
        let sender_level = self.hosts[from].level;
        let receiver_level = self.hosts[to].level;
        if version < sender_level && receiver_level < sender_level {
            self.watch.see(Observation::Met { mark: Point::VersionsMixed });
        }

        if !self.versions.have_had_contact(from, to) {
            let common = sender_level.min(receiver_level);
            self.report(from, Fact::FirstContact { to, label, version, common });
        }

        let previous = self.versions.record(from, to, version);
        let has_risen = previous.is_some_and(|previous| previous < version);
        if has_risen && version == Options::LEVEL_MAX && self.hosts.all_at_newest_level() {
            self.watch.see(Observation::Met { mark: Point::LevelRaised });
        }
    }
}
