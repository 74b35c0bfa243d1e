//! Compares a server's configuration with the settings that its cluster has stored.
//!
//! A group keeps its timeouts in its log, so that all members use the same. The leader replaces
//! them if all voters are configured with the same other timeouts, and one voter's configuration
//! has changed since the group's settings last did. Any change of the group's settings ends that
//! condition. A restart therefore never undoes an operator's change, and nothing alternates.

use std::time::Duration;

use raft_core::{ConfigAction, ConfigChange, Instant, Node, NodeId, Role, Settings, Term};

use crate::engine::{
    Decision, ServerSettings,
    group::Group,
    host::{connections::peers::Peers, outbox::Outbox},
    network::frame::{ConfiguredTimeouts, Timeouts},
    settings::default_options,
};

const HOW_TO_CHANGE: &str = "call `Admin::change` with `ConfigAction::SetSettings`";

/// The part of a server's configuration that an existing cluster does not simply use.
pub(in crate::engine::host) struct Configured {
    settings: Settings,
    /// `None` if the configuration leaves the timeouts at their defaults.
    timeouts: Option<Timeouts>,
    peers: Vec<NodeId>,
    /// The term and the version of the group's settings at the latest comparison.
    compared: Option<(Term, u64)>,
    /// When the leader next tries to change the timeouts.
    retry_at: Option<Instant>,
    has_warned: bool,
}

impl Configured {
    pub(in crate::engine::host) fn new(server: &ServerSettings) -> Self {
        let settings = server.options.settings();
        Self {
            settings,
            timeouts: server.sets_timeouts.then(|| Timeouts::of(&settings)),
            peers: server.peers.keys().copied().collect(),
            compared: None,
            retry_at: None,
            has_warned: false,
        }
    }

    /// Returns `recorded` if it has the timeouts of the present configuration.
    pub(in crate::engine::host) fn current(
        &self,
        recorded: Option<ConfiguredTimeouts>,
    ) -> Option<ConfiguredTimeouts> {
        recorded.filter(|recorded| recorded.timeouts == self.timeouts)
    }

    /// Returns whether the group has changed in a way that needs another comparison.
    pub(in crate::engine::host) fn is_outdated(&self, node: &Node) -> bool {
        self.compared != Some((node.term(), node.settings().version)) && knows_settings(node)
    }

    pub(in crate::engine::host) const fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    /// Applies the configured timeouts if that is due, and warns of settings that have no effect.
    /// `recorded` is the part of the host record that describes the configured timeouts.
    pub(in crate::engine::host) fn compare(
        &mut self,
        now: Instant,
        group: &mut dyn Group,
        peers: &Peers,
        recorded: &mut Option<ConfiguredTimeouts>,
        outbox: &mut Outbox,
    ) {
        let node = group.node();
        if self.retry_at.is_some_and(|at| at <= now) {
            self.retry_at = None;
        }

        // Without a record, the earlier configuration is unknown, so any change that an operator has
        // made counts as newer than this one.
        if recorded.is_none() && !node.configuration_in_force_ref().is_blank() {
            *recorded = Some(ConfiguredTimeouts { timeouts: self.timeouts, since_version: 0 });
        }
        if !knows_settings(node) {
            self.compared = None;
            return;
        }

        let settings = *node.settings();
        let new = ConfiguredTimeouts { timeouts: self.timeouts, since_version: settings.version };
        let own = self.current(*recorded).unwrap_or(new);
        // A start without timeouts must not make the usual ones look new afterwards.
        if self.timeouts.is_some() {
            *recorded = Some(own);
        }
        self.compared = Some((node.term(), settings.version));

        if !self.has_warned {
            self.has_warned = true;
            self.warn_of_settings(&settings, own, outbox);
            self.warn_of_peers(node, outbox);
        }
        if self.retry_at.is_none()
            && let Some(timeouts) = agreed_timeouts(node, own, peers)
        {
            self.propose(now, group, timeouts.applied_to(settings), outbox);
        }
    }

    fn propose(
        &mut self,
        now: Instant,
        group: &mut dyn Group,
        settings: Settings,
        outbox: &mut Outbox,
    ) {
        // The node rejects the change while another is in progress, and an election may lose it.
        self.retry_at = Some(now.plus(group.node().options().heartbeat_ns));

        if group.change(now, change_to(settings)).is_ok() {
            let differences = differences(group.node().settings(), &settings).unwrap_or_default();
            outbox.decide(Decision::TimeoutsAdopted { differences });
        }
    }

    fn warn_of_settings(&self, group: &Settings, own: ConfiguredTimeouts, outbox: &mut Outbox) {
        let configured = chosen(&self.settings, self.timeouts.is_some(), group);
        let group_timeouts = Timeouts::of(group);

        let own_timeouts = Timeouts::of(&configured).applied_to(*group);
        if let Some(differences) = differences(&own_timeouts, group) {
            let advice = if own.timeouts.is_some() && own.since_version == group.version {
                "they change as soon as all voters are running with this server's timeouts"
            } else {
                "they change when all voters restart with the same new --election-timeout"
            };
            let line = format!(
                "the cluster uses its stored timeouts, so {differences}; {advice}, or when you \
                 {HOW_TO_CHANGE}"
            );
            outbox.decide(Decision::SettingsIgnored { warning: line });
        }

        if let Some(differences) = differences(&group_timeouts.applied_to(configured), group) {
            let line = format!(
                "an existing cluster keeps its stored settings, so {differences}; to change them, \
                 {HOW_TO_CHANGE}"
            );
            outbox.decide(Decision::SettingsIgnored { warning: line });
        }
    }

    fn warn_of_peers(&self, node: &Node, outbox: &mut Outbox) {
        let members = node.configuration_in_force_ref();
        if !members.is_member(node.id()) {
            return;
        }

        let absent = self.peers.iter().filter(|peer| !members.is_member(**peer));
        let absent: Vec<NodeId> = absent.copied().collect();
        if !absent.is_empty() {
            outbox.decide(Decision::PeersIgnored { absent });
        }
    }
}

/// On the leader, returns the timeouts that should replace the group's.
fn agreed_timeouts(node: &Node, own: ConfiguredTimeouts, peers: &Peers) -> Option<Timeouts> {
    let settings = node.settings();
    let wanted = own.timeouts.filter(|timeouts| *timeouts != Timeouts::of(settings))?;
    if node.role() != Role::Leader {
        return None;
    }

    let mut is_new = false;
    for voter in node.configuration_in_force_ref().voters().iter().copied() {
        let configured = if voter == node.id() { own } else { peers.extension(voter)?.timeouts? };
        if configured.timeouts != Some(wanted) {
            return None;
        }
        is_new |= configured.since_version == settings.version;
    }
    is_new.then_some(wanted)
}

/// Returns whether the node has committed an entry of its term, so that its settings are current.
fn knows_settings(node: &Node) -> bool {
    node.leader_hint().is_some() && node.term_at(node.commit()) == Some(node.term())
}

impl Timeouts {
    const fn of(settings: &Settings) -> Self {
        Self {
            election_min_ns: settings.election_min_ns,
            election_max_ns: settings.election_max_ns,
            heartbeat_ns: settings.heartbeat_ns,
            check_quorum_ns: settings.check_quorum_ns,
        }
    }

    const fn applied_to(self, mut settings: Settings) -> Settings {
        settings.election_min_ns = self.election_min_ns;
        settings.election_max_ns = self.election_max_ns;
        settings.heartbeat_ns = self.heartbeat_ns;
        settings.check_quorum_ns = self.check_quorum_ns;
        settings
    }
}

/// Returns `stored` with the values that the configuration has chosen. A value that is left at its
/// default is no choice, so it does not contradict a change that an operator has made.
fn chosen(configured: &Settings, sets_timeouts: bool, stored: &Settings) -> Settings {
    let default = default_options().settings();
    let timeouts = Timeouts::of(configured);
    let has_timeouts = sets_timeouts || timeouts != Timeouts::of(&default);
    let mut chosen = if has_timeouts { timeouts.applied_to(*stored) } else { *stored };

    macro_rules! choose {
        ($($field:ident),*) => {$(
            if configured.$field != default.$field {
                chosen.$field = configured.$field;
            }
        )*};
    }
    choose!(lease, clock_error_ppm, witness_after_data_copy);
    choose!(apply_queue_entries_max, apply_queue_bytes_max);
    chosen
}

/// Describes the values in `configured` that differ from those of the `group`, if there are any.
fn differences(configured: &Settings, group: &Settings) -> Option<String> {
    let values = |settings: &Settings| {
        let time = |ns| format!("{:?}", Duration::from_nanos(ns));
        [
            ("the election timeout", time(settings.election_min_ns)),
            ("the maximum election timeout", time(settings.election_max_ns)),
            ("the heartbeat interval", time(settings.heartbeat_ns)),
            ("check_quorum_ns", time(settings.check_quorum_ns)),
            ("lease", settings.lease.to_string()),
            ("clock_error_ppm", settings.clock_error_ppm.to_string()),
            ("witness_after_data_copy", settings.witness_after_data_copy.to_string()),
            ("apply_queue_entries_max", settings.apply_queue_entries_max.to_string()),
            ("apply_queue_bytes_max", settings.apply_queue_bytes_max.to_string()),
        ]
    };

    let pairs = values(configured).into_iter().zip(values(group));
    let lines: Vec<String> = pairs
        .filter(|(own, used)| own != used)
        .map(|((name, own), (_, used))| format!("{name} is {used} instead of {own}"))
        .collect();
    (!lines.is_empty()).then(|| lines.join(", "))
}

fn change_to(settings: Settings) -> ConfigChange {
    ConfigChange { expect: None, action: ConfigAction::SetSettings(settings), force: false }
}

/// The part of a host's configuration that its existing named groups do not simply use.
pub(in crate::engine::host) struct ConfiguredForGroups {
    settings: Settings,
    sets_timeouts: bool,
    /// One warning stands for all groups, of which there may be thousands.
    has_warned: bool,
}

impl ConfiguredForGroups {
    pub(in crate::engine::host) const fn new(server: &ServerSettings) -> Self {
        let settings = server.options.settings();
        Self { settings, sets_timeouts: server.sets_timeouts, has_warned: false }
    }

    /// Returns the successor of the `recorded` timeouts of a replica that has just started as `node`.
    ///
    /// The replica may have been closed since long before an operator's latest change, so a new
    /// configuration overrides only the settings that the replica has stored.
    pub(in crate::engine::host) fn record(
        &self,
        recorded: Option<ConfiguredTimeouts>,
        node: &Node,
    ) -> ConfiguredTimeouts {
        let timeouts = self.sets_timeouts.then(|| Timeouts::of(&self.settings));
        let since_version = match recorded {
            Some(earlier) if timeouts.is_none() || earlier.timeouts == timeouts => return earlier,
            Some(_) => node.settings().version,
            None => 0,
        };
        ConfiguredTimeouts { timeouts, since_version }
    }

    /// Returns whether the configured timeouts, which are newer than `since_version`, are to replace
    /// those in `stored`.
    pub(in crate::engine::host) fn overrides(&self, stored: &Settings, since_version: u64) -> bool {
        self.sets_timeouts
            && stored.version == since_version
            && Timeouts::of(&self.settings) != Timeouts::of(stored)
    }

    pub(in crate::engine::host) fn is_adopted_by(&self, hosts: &Node) -> bool {
        Timeouts::of(&self.settings) == Timeouts::of(hosts.settings())
    }

    /// Gives `group` the configured timeouts once the `hosts` have adopted them, unless its settings have
    /// changed after `since_version`. Returns a warning for the first group that ignores the configuration.
    pub(in crate::engine::host) fn compare(
        &mut self,
        now: Instant,
        group: &mut dyn Group,
        since_version: u64,
        hosts: &Node,
    ) -> Option<String> {
        let stored = *group.node().settings();
        let mut configured = self.settings;
        configured.version = stored.version;
        if configured == stored || !knows_settings(group.node()) {
            return None;
        }

        let timeouts = Timeouts::of(&configured);
        if self.overrides(&stored, since_version) {
            if self.is_adopted_by(hosts) && group.node().role() == Role::Leader {
                // The next turn repeats a change that has failed.
                let _ = group.change(now, change_to(timeouts.applied_to(stored)));
            }
            return None;
        }

        if self.has_warned {
            return None;
        }

        let chosen = chosen(&configured, self.sets_timeouts, &stored);
        if chosen == stored {
            return None;
        }
        let differences = differences(&chosen, &stored)?;
        self.has_warned = true;
        Some(format!(
            "an existing group keeps its stored settings, so {differences}; to change them, \
             {HOW_TO_CHANGE} on the group's handle. Other groups may differ too"
        ))
    }
}
