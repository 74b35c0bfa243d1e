//! Records when a cluster has a leader and how long its clients wait, for `raft-sim measure`.
//!
//! Recording only reads the world, so a measured run has the same digest as an ordinary one. It
//! ends when the faults are healed.

use core::ops::Range;
use std::collections::BTreeMap;

use raft_core::{NodeId, Role, Term};

use super::{World, phases::Stage};
use crate::units::Ns;

/// The record of one run.
#[derive(Debug, Default)]
pub struct Timeline {
    /// The period in which messages and entries are counted.
    pub window: Range<Ns>,
    /// The time at which the record ends.
    pub end: Ns,
    /// The periods without a leader, in order.
    pub outages: Vec<Outage>,
    /// The operations of each client, in order.
    pub clients: Vec<Vec<ClientCall>>,
    /// The counters at the start and at the end of the window.
    pub counts: (Counts, Counts),
    /// Whether a client finished its last operation before the end of the window.
    pub has_idle_client: bool,
    /// The index of the current leader.
    leader: Option<usize>,
    /// The latest term in which each node has campaigned.
    campaigns: BTreeMap<NodeId, Term>,
    is_closed: bool,
}

/// A period without a leader.
#[derive(Clone, Copy, Debug)]
pub struct Outage {
    pub start: Ns,
    /// The end, unless the period outlasted the record.
    pub end: Option<Ns>,
    /// Whether the period began because the leader's process stopped.
    pub follows_crash: bool,
}

/// One operation of a client, including its retries.
#[derive(Clone, Copy, Debug)]
pub struct ClientCall {
    pub is_read: bool,
    pub start: Ns,
    /// The time at which the client got the result or gave up, unless it was still waiting.
    pub end: Option<Ns>,
    /// Whether the client got the result.
    pub has_result: bool,
}

/// The counters since the start of the run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub messages: u64,
    /// The highest commit index.
    pub entries: u64,
    /// The elections that nodes have started, without rounds of Pre-Vote.
    pub elections: u64,
    /// The elections that nodes have won.
    pub leaders: u64,
}

impl Timeline {
    pub fn new(window: Range<Ns>) -> Self {
        let first = Outage { start: 0, end: None, follows_crash: false };
        Self { window, outages: vec![first], ..Self::default() }
    }

    /// Keeps everything up to and including `now` out of the window.
    pub(super) fn start_after(&mut self, now: Ns) {
        self.window.start = self.window.start.max(now + 1);
        self.counts.0 = self.counts.1;
    }
}

impl World<'_> {
    /// Updates the timeline after an event.
    pub(super) fn update_timeline(&mut self) {
        let Some(timeline) = self.timeline.take() else { return };
        if !timeline.is_closed {
            timeline.end = self.watch.now;
            timeline.is_closed = self.stage != Stage::Chaos || self.watch.now >= self.heals_at();
        }
        if !timeline.is_closed {
            self.record_leader(timeline);
            self.record_counts(timeline);
        }
        self.timeline = Some(timeline);
    }

    fn record_leader(&self, timeline: &mut Timeline) {
        let now = self.watch.now;
        let leader = (0..self.hosts.len()).find(|n| self.leads_a_quorum(*n));
        let previous = core::mem::replace(&mut timeline.leader, leader);

        match (previous, leader) {
            (Some(old), None) => {
                let follows_crash = self.hosts[old].process.is_none();
                timeline.outages.push(Outage { start: now, end: None, follows_crash });
            }
            (None, Some(_)) => {
                if let Some(outage) = timeline.outages.last_mut() {
                    outage.end = Some(now);
                }
            }
            _ => {}
        }
    }

    fn record_counts(&self, timeline: &mut Timeline) {
        let (first, last) = &mut timeline.counts;
        if self.watch.now < timeline.window.end {
            let commits = self.hosts.iter().map(|host| host.view.commit.0);
            last.messages = self.net.sent;
            last.entries = commits.fold(last.entries, u64::max);
            last.leaders = self.watch.oracles.terms();

            for host in &self.hosts {
                if matches!(host.view.role, Role::Candidate | Role::Leader) {
                    let earlier = timeline.campaigns.insert(host.id, host.view.term);
                    if earlier != Some(host.view.term) {
                        last.elections += 1;
                    }
                }
            }
        }

        if self.watch.now < timeline.window.start {
            *first = *last;
        }
    }

    /// Returns whether node `n` is a running leader that a quorum of running voters can follow. A
    /// leader that is partitioned or deposed does not count, even before it notices.
    fn leads_a_quorum(&self, n: usize) -> bool {
        let view = &self.hosts[n].view;
        let now = self.watch.now;
        let runs = |at: usize| self.hosts[at].process.is_some() && self.paused_until(at).is_none();
        let carries = |from, to| {
            from == to || self.net.links.carries(from, to, now) && !self.script.is_cut(from, to)
        };
        let follows = |at: &usize| {
            runs(*at)
                && self.hosts[*at].view.term <= view.term
                && carries(n, *at)
                && carries(*at, n)
        };
        let majority = |half: &[NodeId]| {
            half.iter().filter_map(|id| self.node_at(id.0)).filter(follows).count() * 2 > half.len()
        };

        view.role == Role::Leader
            && runs(n)
            && majority(if view.voters.is_empty() { &self.voters } else { &view.voters })
            && (view.outgoing.is_empty() || majority(&view.outgoing))
    }

    /// Records that `client` starts an operation.
    pub(super) fn record_call(&mut self, client: usize, is_read: bool) {
        let (Some(timeline), Stage::Chaos) = (&mut self.timeline, self.stage) else { return };
        timeline.clients.resize_with(self.clients.len(), Vec::new);
        let call = ClientCall { is_read, start: self.watch.now, end: None, has_result: false };
        timeline.clients[client].push(call);
    }

    /// Records that `client` gets the result of its operation, or gives up.
    pub(super) fn record_return(&mut self, client: usize, has_result: bool) {
        let (Some(timeline), Stage::Chaos) = (&mut self.timeline, self.stage) else { return };
        if let Some(call) = timeline.clients.get_mut(client).and_then(|calls| calls.last_mut()) {
            call.end = Some(self.watch.now);
            call.has_result = has_result;

            let is_last = self.clients[client].ops_started >= self.clients[client].ops.len();
            timeline.has_idle_client |= is_last && self.watch.now < timeline.window.end;
        }
    }
}
