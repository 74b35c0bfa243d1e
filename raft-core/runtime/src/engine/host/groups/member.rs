//! One running replica of a named group.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::{GroupId, Incarnation, Instant, Lifecycle, NodeId, Term, rsm::Adoption};

use super::{
    Io, crowding::Pace, dormant::SeedResult, entrance::Entrance, idle::Idling, leaders::Ambition,
    learners::KnownLearners, record::Record, restore::Restaging,
};
use crate::{
    GroupConfig, Result,
    engine::{
        Decision, Level,
        client::ReplicaNews,
        group::Group,
        host::{
            lifecycle::role_assignment::Probe,
            monitoring::replica_health::is_starting_behind,
            replica::{HostedReplica, Notice},
        },
        network::routed::GroupSignal,
        settings::Checks,
    },
    util::earliest,
};

pub(super) struct Member {
    pub(super) id: GroupId,
    pub(super) config: GroupConfig,
    /// The channel of the replica's handle.
    channel: u64,
    pub(super) replica: HostedReplica,
    pub(super) entrance: Entrance,
    /// `None` once the replica has no use for a backup.
    pub(super) seed: Option<Box<SeedResult>>,
    pub(super) restaging: Restaging,
    pub(super) idling: Idling,
    pub(super) pace: Pace,
    pub(super) ambition: Ambition,
    pub(super) is_retiring: bool,
    /// Whether the replica had data when it was opened.
    was_stored: bool,
    /// The number of groups with which the node shares the budget for its log.
    other_groups: u32,
    /// The terms on which the group adopts the rules, if this replica has created it with them.
    pub(super) founding: Option<Adoption>,
    /// The version of the group's settings when the replica first ran with the host's timeouts, or a
    /// later one that another replica has reported. It is 0 if neither is known.
    pub(super) configured_since: u64,
    /// The latest term whose leader has been notified of `configured_since`.
    notified_term: Term,
    /// The digests of the state, until the end of the turn.
    pub(super) unsaved_state: Option<Bytes>,
    /// Whether the findings of comparisons may differ from the saved ones.
    pub(super) has_unsaved_findings: bool,
    pub(super) is_given_up: bool,
    /// Whether the host has opened this empty replica for an order that has since been withdrawn.
    pub(super) is_unwanted: bool,
    /// Whether the replica or its row in the catalogue has changed since they were last compared.
    pub(super) must_check_row: bool,
    /// On a leader, the latest replica that has claimed a role on each host, with its probe.
    pub(super) probes: BTreeMap<NodeId, (Incarnation, Probe)>,
    pub(super) learners: KnownLearners,
}

impl Member {
    pub(super) fn new(
        mut group: Box<dyn Group>,
        config: GroupConfig,
        channel: u64,
        record: Option<&Record>,
        seed: Box<SeedResult>,
        io: &mut Io<'_>,
    ) -> Self {
        let id = group.node().origin().group;
        let has_listener = io.outbox.has_listener();
        group.set_checks(Checks { has_listener, ..io.shared.comparisons.checks });
        group.set_out_of_space(io.disk.is_low());

        let observer = io.shared.observers.as_ref().map(|create| create(&config.name));
        if observer.is_some() {
            group.record_steps();
        }
        let mut replica = HostedReplica::new(group, io.now, observer);
        replica.report_steps(io.now);

        let timeouts = record.and_then(|record| record.timeouts);
        Self {
            id,
            entrance: Entrance::new(replica.node(), &config, record.and_then(Record::claim)),
            was_stored: !replica.is_blank(),
            idling: Idling::new(id, io),
            seed: Some(seed),
            restaging: Restaging::Idle,
            pace: Pace::default(),
            ambition: Ambition::Undecided,
            config,
            channel,
            replica,
            is_retiring: false,
            other_groups: 0,
            founding: record.and_then(|record| record.founding),
            configured_since: timeouts.map_or(0, |timeouts| timeouts.since_version),
            notified_term: Term::ZERO,
            unsaved_state: None,
            has_unsaved_findings: false,
            is_given_up: false,
            is_unwanted: false,
            must_check_row: true,
            probes: BTreeMap::new(),
            learners: record.map(|record| record.learners.clone()).unwrap_or_default(),
        }
    }

    pub(super) fn deadline(&self, io: &Io<'_>) -> Option<Instant> {
        if !self.is_awake() {
            return self.replica.comparison_deadline();
        }
        let node = self.tick_at(io).map(|at| self.replica.engine_time(at));
        earliest([node, self.entrance.deadline(), self.replica.comparison_deadline()])
    }

    /// Handles the timers and the outputs. Each job that it starts is counted in `in_flight`.
    pub(super) fn turn(&mut self, io: &mut Io<'_>, in_flight: &mut usize) -> Result<()> {
        let now = self.replica.clock(io.now);
        self.share_retention(io.shared.open_count.saturating_sub(1));
        let existing = io.shared.hosts_have_rules.then_some(Adoption::EXISTING);
        self.replica.group.offer_rules(self.founding.or(existing));
        if self.replica.comparison_deadline().is_some_and(|at| at <= io.now) {
            self.on_activity(io);
        }

        loop {
            if self.is_awake() {
                // An empty replica that is being closed must not make its group depend on it.
                if !(self.is_retiring && self.replica.is_blank()) {
                    self.advance_entrance(io)?;
                }
                self.replica.update_calendar(io.now, io.clocks);
                self.tick_if_due(io);
                self.compare_settings(io);
                self.replica.group.begin_turn(now);
            }
            while let Some(notice) = self.replica.poll(&mut io.services())? {
                self.on_notice(notice, io, in_flight);
            }
            if !self.wake_if_busy(io) {
                break;
            }
        }

        self.replica.record_new_commits();
        if self.start_restaging(io) {
            *in_flight += 1;
        }
        if self.seed.is_some()
            && !self.replica.is_blank()
            && let Some(Ok(Some(unused))) = self.seed.take().as_deref()
        {
            *in_flight += 1;
            io.discard_seed(self.id, unused);
        }

        self.replica.report_steps(io.now);
        self.replica
            .group
            .limit_cache(io.disk.cache_bytes / u64::from(io.shared.open_count.max(1)));
        self.update_row(io)?;
        self.advance_ambition(io);
        self.advance_idling(io);
        self.notify_handle(io);
        Ok(())
    }

    fn compare_settings(&mut self, io: &mut Io<'_>) {
        let now = self.replica.clock(io.now);
        let group = self.replica.group.as_mut();
        if let Some(warning) =
            io.shared.configured.compare(now, group, self.configured_since, io.hosts)
        {
            io.outbox.decide_in(&self.config.name, Decision::SettingsIgnored { warning });
        }

        // The leader may have been down while these settings were made.
        let node = self.replica.node();
        if io.shared.configured.overrides(node.settings(), self.configured_since)
            && io.shared.configured.is_adopted_by(io.hosts)
            && let Some(leader) = node.leader_hint()
            && self.notified_term != node.term()
        {
            self.notified_term = node.term();
            let signal = GroupSignal::ConfiguredSince(self.configured_since, node.origin().cluster);
            io.signal(leader, self.id, signal);
        }
    }

    fn share_retention(&mut self, others: u32) {
        if self.other_groups != others {
            self.other_groups = others;
            self.replica.group.share_retention_with(others);
        }
    }

    /// Returns whether the replica runs, but its state is of no use.
    pub(super) fn is_faulty(&self) -> bool {
        self.replica.node().apply_halted().is_some() || self.is_diverged()
    }

    /// Returns whether the group still waits for this replica after a restart. A replica without a
    /// leader does not count, because that could make all hosts unready.
    pub(super) fn is_behind(&self) -> bool {
        let node = self.replica.node();
        self.was_stored
            && is_starting_behind(node)
            && node.leader_hint().is_some()
            && node.stall().is_none()
            && !self.is_faulty()
    }

    /// Reminds the replica on `host`, which may have restarted, of what it has acknowledged.
    pub(super) fn remind(&mut self, host: NodeId, io: &mut Io<'_>) {
        if let Some(reminder) = self.replica.reminder_for(host) {
            io.signal(host, self.id, GroupSignal::Acknowledged(reminder));
        }
    }

    fn on_notice(&mut self, notice: Notice, io: &mut Io<'_>, in_flight: &mut usize) {
        let node = self.replica.node();
        match notice {
            Notice::JobStarted => *in_flight += 1,
            Notice::Decided(level, decision) => {
                // The elections of thousands of groups would hide everything else.
                let is_sound =
                    node.lifecycle() == Lifecycle::Running && node.apply_halted().is_none();
                let level =
                    if level == Some(Level::Info) && is_sound { Some(Level::Debug) } else { level };
                io.outbox.decide_at(level, Some(&self.config.name), *decision);
            }
            Notice::Changed => {
                self.must_check_row = true;
                self.record_difference(io);
            }
            Notice::State(state) => self.unsaved_state = Some(state),
            Notice::Addresses(_) | Notice::Bootstrapped => {}
        }
    }

    fn notify_handle(&mut self, io: &mut Io<'_>) {
        if let Some((earlier, leader)) = self.replica.take_new_leader() {
            io.shared.news.push((self.channel, ReplicaNews::Leader(earlier, leader)));
        }
        if self.replica.group.has_local_answers() {
            io.shared.news.push((self.channel, ReplicaNews::Answers));
        }
    }

    /// Starts to transfer leadership before the replica is closed, unless that has begun.
    pub(super) fn retire(&mut self, io: &mut Io<'_>) {
        if !self.is_retiring {
            self.is_retiring = true;
            self.on_activity(io);
            self.replica.retire(io.now);
        }
    }

    /// Returns whether the transfer of leadership has ended, or was impossible.
    pub(super) fn has_retired(&self, now: Instant) -> bool {
        self.replica.has_retired(now) || self.replica.node().transfer_status().is_none()
    }

    pub(super) fn end(&mut self, io: &mut Io<'_>) {
        self.replica.report_steps(io.now);
        self.end_idling(io);
        io.shared.comparisons.forget(self.id);
        self.replica.end(&mut io.services());
    }
}
