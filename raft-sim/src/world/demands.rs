//! What a strict run asks of each node while faults last.
//!
//! What was accepted ends, data is where it is said to be, and nothing is read or sent again and
//! again while the first is on its way.

use raft_core::{LogIndex, Membership, NodeId, Role, Ticket};

use super::{
    World,
    node::host::{Asked, Host, Lane},
};
use crate::{
    oracle::{Observation, OracleId},
    schedule::{plan::Axis, strike::Demand},
    units::Ns,
    workload::reads::Level,
};

/// Election timeouts, and writes to a slow disk, in which a request ends, whatever happens.
const ENDS_WITHIN: u64 = 100;
/// Election timeouts in which a local read ends that waits for what is not committed: a little more than
/// the options allow.
const UNCOMMITTED_WITHIN: u64 = 9;
/// How often a read that is on its way may be asked for.
const READS_MAX: u32 = 4;
/// How often an entry may be sent to one peer, where nothing is lost.
const SENDS_MAX: u64 = 4;

impl World<'_> {
    /// While faults last: whatever node `n` has accepted ends in bounded time.
    pub(super) fn check_ages(&mut self, n: usize) {
        if !self.watch.events.is_multiple_of(16) || !self.schedule.plan.knobs.check_quorum {
            return;
        }
        // On slow disks a voter that was just added may take each entry by itself.
        let step = self.longest_election().saturating_add(self.strict.write_ns);
        let host = &self.hosts[n];
        let hang = host.special.longest_hang.max(self.hang_of_a_quorum(host));
        let bound = step.saturating_mul(ENDS_WITHIN).saturating_add(hang);
        let late = |asked: &Asked| self.watch.now.saturating_sub(asked.at) > bound;
        // What a candidate keeps waits for a leader, for ever if its client gave no deadline.
        let kept = |ticket: u64| Ticket(ticket).is_deferred() && host.view.role != Role::Leader;
        let in_vain = |asked: &Asked| {
            let since = asked.at.max(host.paused_until);
            let election = host.special.plan(&self.schedule.plan).knobs.election_ns;
            let bound = election.saturating_mul(UNCOMMITTED_WITHIN);
            asked.how.level == Level::Local
                && asked.least > host.view.commit
                && self.watch.now.saturating_sub(since) > bound
                && self.strict.demands(Demand::Promptness)
        };
        let what = if host.reads.values().any(|asked| late(asked) || in_vain(asked)) {
            "a read"
        } else if host.tickets.iter().any(|(ticket, asked)| late(asked) && !kept(*ticket)) {
            "a proposal"
        } else {
            return;
        };
        let (node, how) = (Some(host.id), format!("{what} that was accepted does not end"));
        let (oracle, broken) = (OracleId::Healthy, Some(how.as_str()));
        self.watch.see(Observation::Judged { oracle, node, broken });
    }

    /// For how long hanging disks and machines may have kept the voters that `host` knows from deciding
    /// anything.
    fn hang_of_a_quorum(&self, host: &Host) -> Ns {
        let hang = |node: &NodeId| {
            let at = self.place(*node).map(usize::from);
            at.map_or(0, |at| self.hosts[at].special.longest_hang)
        };
        let of = |half: &[NodeId]| {
            let mut hangs: Vec<Ns> = half.iter().map(hang).collect();
            // As many as may be missed are: the longest of the others counts.
            hangs.sort_unstable();
            hangs.get(hangs.len() / 2).copied().unwrap_or(0)
        };
        of(&host.view.voters).max(of(&host.view.outgoing))
    }

    /// Node `n` has started. If it is the only voter, it waits for nothing but its own promise.
    pub(super) fn check_sole_voter(&mut self, n: usize) {
        let host = &self.hosts[n];
        let (view, now) = (&host.view, host.clock.local(self.watch.now));
        let alone = view.voters == [host.id] && view.outgoing.is_empty();
        if !alone || view.role != Role::Follower || !self.strict.demands(Demand::Promptness) {
            return;
        }
        let Some(process) = host.process.as_ref().filter(|process| process.can_vote()) else {
            return;
        };
        let fit =
            process.standing().is_some_and(|it| it.running && it.membership == Membership::Voter);
        let free_at = now.saturating_add(host.disk.image.hard.promise);
        if fit && process.deadline().is_none_or(|deadline| deadline > free_at) {
            self.broken(n, "it is the only voter, and waits for a leader");
        }
    }

    /// Node `n` was told that its machine failed: nobody waits for that any more.
    pub(super) fn check_nobody_waits(&mut self, n: usize) {
        let host = &self.hosts[n];
        // The layer keeps what its clients ask for, and offers it elsewhere.
        let judged = self.strict.demands(Demand::Promptness) && self.layer.is_none();
        let standing = host.process.as_ref().filter(|_| judged).and_then(|it| it.standing());
        // What an earlier lead left open may have been cut off, and waits for no machine.
        let leads = host.view.role == Role::Leader;
        let waits = |asked: &Asked| leads && asked.at > host.special.role_since;
        if standing.is_some_and(|it| it.machine_failed) && host.tickets.values().any(waits) {
            self.broken(n, "its machine has failed, and proposals wait for it");
        }
    }

    /// What node `n` has under way to its peers has changed: one with the same limits can hold it.
    pub(super) fn check_portions(&mut self, n: usize) {
        let view = &self.hosts[n].view;
        let (_, tail) = view.loads.tail_bytes;
        let beyond = view.peers.iter().any(|peer| peer.inflight_bytes > tail);
        if beyond && self.strict.demands(Demand::Portions) {
            self.broken(n, "it sends a peer more than its own memory could hold");
        }
    }

    /// Node `n` asks its disk for `first` to `last`. What is for a machine that has work is worth a read,
    /// or all there is.
    pub(super) fn check_piece(&mut self, n: usize, first: LogIndex, last: LogIndex) {
        let host = &self.hosts[n];
        let Some(Lane::Apply { entries, .. }) = host.lane.back() else { return };
        let (view, loads) = (&host.view, &host.view.loads);
        let next = entries.last().is_some_and(|entry| entry.position.index.next() == first);
        let on_disk_alone = LogIndex(view.last.index.0.saturating_sub(loads.tail_entries.0));
        let more = last < view.commit.min(view.durable).min(on_disk_alone);
        let small = (last.since(first) + 1).saturating_mul(4) < loads.applying.1;
        let plain = view.role != Role::Leader && !self.poison.skip_asked;
        if next && more && small && plain && self.strict.demands(Demand::Portions) {
            self.broken(n, "it reads its log back in small pieces while its machine has work");
        }
    }

    /// Node `n` asks its disk for entries.
    pub(super) fn count_read(&mut self, n: usize, id: u64) {
        if !self.strict.demands(Demand::Frugality) {
            return;
        }
        let host = &mut self.hosts[n];
        let reading = &mut host.special.reading;
        let at = reading.iter().position(|(open, ..)| *open == id).unwrap_or(reading.len());
        if at == reading.len() {
            reading.push((id, 0, self.watch.now));
        }
        reading[at].1 += 1;
        let (_, times, since) = reading[at];
        let standing =
            host.process.as_ref().filter(|_| times > READS_MAX).and_then(|it| it.standing());
        // Each time it may wait as long as it has waited.
        let doublings = |election: Ns| ((self.watch.now - since) / election.max(1) + 1).ilog2();
        if standing.is_some_and(|it| times > READS_MAX + doublings(it.election_ns)) {
            let how = "it reads again and again what is on its way from its disk";
            self.watch.see(Observation::ContractBroken { node: host.id, how });
        }
    }

    /// Node `n` sends so many entries to node `t`.
    pub(super) fn count_sent(&mut self, n: usize, t: usize, entries: u64) {
        if !self.strict.demands(Demand::Frugality) || !self.loses_nothing() {
            return;
        }
        let nodes = self.hosts.len();
        let host = &mut self.hosts[n];
        host.special.sent.resize(nodes, 0);
        host.special.sent[t] += entries;
        let all = host.view.last.index.0 + 64;
        if host.special.sent[t] > all.saturating_mul(SENDS_MAX) {
            let how = "it sends everything again and again, though nothing is lost";
            self.watch.see(Observation::ContractBroken { node: host.id, how });
        }
    }

    /// Whether nobody is ever cut off or down, so that whatever is sent arrives.
    fn loses_nothing(&self) -> bool {
        let keeps = [Axis::DiskLatency, Axis::DiskReorder, Axis::SlowNode, Axis::Drift];
        let plan = &self.schedule.plan;
        let quiet = plan.axes.iter().all(|name| keeps.iter().any(|axis| axis.name() == name));
        quiet && self.watch.oracles.terms() <= 2
    }

    /// Node `n` has committed more: where witnesses wait for data, two disks with data have it.
    pub(super) fn check_data_copies(&mut self, n: usize) {
        let view = &self.hosts[n].view;
        let careful = self.schedule.plan.conditions.after_copy && view.role == Role::Leader;
        let data: Vec<_> = view.voters.iter().filter(|v| view.members.contains(v)).collect();
        if !careful
            || data.len() < 2
            || data.len() == view.voters.len()
            || !view.outgoing.is_empty()
            // What is in force and not decided yet had no part in this commit.
            || view.configuration > view.commit
        {
            return;
        }
        let holds = |host: &Host| host.disk.ids.len() as u64 >= view.commit.0;
        let copies = data.iter().filter_map(|node| self.place(**node));
        // A leader that is to be a witness has the data for as long as it leads.
        let own = usize::from(!data.contains(&&self.hosts[n].id));
        if own + copies.filter(|at| holds(&self.hosts[usize::from(*at)])).count() < 2 {
            let how = "it commits what one disk with data alone holds, beside witnesses that wait";
            let node = self.hosts[n].id;
            self.watch.see(Observation::ContractBroken { node, how });
        }
    }

    /// Node `n` says that a local answer is at most so old: all that it knew to be committed then
    /// is in its machine.
    pub(super) fn check_claimed_age(&mut self, n: usize, claimed: Option<Ns>) {
        let asked = self.strict.demands(Demand::DataAge);
        let Some(claimed) = claimed.filter(|_| asked) else { return };
        let host = &self.hosts[n];
        // Its clock may be slow, by twice as much as any is.
        let slack = claimed.div_ceil(1_000_000)
            * u64::from(self.schedule.plan.timed.drift_ppb).div_ceil(500)
            + 64;
        let then = self.watch.now.saturating_sub(claimed.saturating_add(slack));
        let known = host.special.commits.iter().rev().find(|(at, _)| *at <= then);
        if known.is_some_and(|(_, commit)| *commit > host.machine.applied()) {
            let how = "what it says is fresh lacks what it knew to be committed long before";
            self.watch.see(Observation::ContractBroken { node: host.id, how });
        }
    }
}
