//! Records when a cluster has a leader and how long its clients wait, for `raft-sim measure`.
//!
//! Recording only reads the world, so a measured run has the same digest as an ordinary one. It
//! ends when the faults are healed.

use core::ops::Range;
use std::collections::BTreeMap;

use raft_core::{NodeId, Role, Term};

use super::{World, node::hosts::Hosts, observe::Watch};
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

    fn record_leader(&mut self, hosts: &Hosts, leader: Option<usize>, now: Ns) {
        let previous = core::mem::replace(&mut self.leader, leader);

        match (previous, leader) {
            (Some(old), None) => {
                let follows_crash = hosts[old].process.is_none();
                self.outages.push(Outage { start: now, end: None, follows_crash });
            }
            (None, Some(_)) => {
                if let Some(outage) = self.outages.last_mut() {
                    outage.end = Some(now);
                }
            }
            _ => {}
        }
    }

    fn record_counts(&mut self, hosts: &Hosts, messages: u64, watch: &Watch) {
        let (first, last) = &mut self.counts;
        if watch.now < self.window.end {
            let commits = hosts.iter().map(|host| host.view.commit.0);
            last.messages = messages;
            last.entries = commits.fold(last.entries, u64::max);
            last.leaders = watch.oracles.terms();

            for host in hosts {
                if matches!(host.view.role, Role::Candidate | Role::Leader) {
                    let earlier = self.campaigns.insert(host.id, host.view.term);
                    if earlier != Some(host.view.term) {
                        last.elections += 1;
                    }
                }
            }
        }

        if watch.now < self.window.start {
            *first = *last;
        }
    }

    /// Records that `client`, one of `clients`, starts an operation at `now`.
    pub(super) fn record_call(&mut self, client: usize, clients: usize, is_read: bool, now: Ns) {
        self.clients.resize_with(clients, Vec::new);
        self.clients[client].push(ClientCall { is_read, start: now, end: None, has_result: false });
    }

    /// Records that `client` gets the result of its operation at `now`, or gives up. `is_last`
    /// specifies whether the client has no further operation.
    pub(super) fn record_return(
        &mut self,
        client: usize,
        has_result: bool,
        is_last: bool,
        now: Ns,
    ) {
        let Some(call) = self.clients.get_mut(client).and_then(|calls| calls.last_mut()) else {
            return;
        };
        call.end = Some(now);
        call.has_result = has_result;
        self.has_idle_client |= is_last && now < self.window.end;
    }
}

impl World<'_> {
    /// Updates the timeline after an event.
    pub(super) fn update_timeline(&mut self) {
        let Some(timeline) = self.timeline.take() else { return };
        if !timeline.is_closed {
            timeline.end = self.watch.now;
            timeline.is_closed = !self.phases.in_chaos() || self.watch.now >= self.heals_at();
        }
        if !timeline.is_closed {
            let leader = (0..self.hosts.len()).find(|n| self.leads_a_quorum(*n));
            timeline.record_leader(&self.hosts, leader, self.watch.now);
            timeline.record_counts(&self.hosts, self.net.sent(), &self.watch);
        }
        self.timeline = Some(timeline);
    }

    /// Returns whether node `n` is a running leader that a quorum of running voters can follow. A
    /// leader that is partitioned or deposed does not count, even before it notices.
    fn leads_a_quorum(&self, n: usize) -> bool {
        let view = &self.hosts[n].view;
        let now = self.watch.now;
        let runs = |at: usize| self.hosts[at].process.is_some() && self.paused_until(at).is_none();
        let carries = |from, to| {
            from == to || self.net.links().carries(from, to, now) && !self.script.is_cut(from, to)
        };
        let follows = |at: &usize| {
            runs(*at)
                && self.hosts[*at].view.term <= view.term
                && carries(n, *at)
                && carries(*at, n)
        };
        let majority = |half: &[NodeId]| {
            half.iter().filter_map(|id| self.hosts.at(id.0)).filter(follows).count() * 2
                > half.len()
        };

        view.role == Role::Leader
            && runs(n)
            && majority(self.hosts.voters_in(view))
            && (view.outgoing.is_empty() || majority(&view.outgoing))
    }

    /// Records that `client` gets the result of its operation, or gives up.
    pub(super) fn record_return(&mut self, client: usize, has_result: bool) {
        if self.phases.in_chaos()
            && let Some(timeline) = &mut self.timeline
        {
            let is_last = self.clients.has_started_all(client);
            timeline.record_return(client, has_result, is_last, self.watch.now);
        }
    }
}
