//! A group at work while faults last: where enough members work and hear each other, what clients
//! ask for is committed in bounded time, whoever else is cut off, slow or down.
//!
//! Who works and who hears whom is what the world has done to them, not what they say. It is noted
//! when faults change and every few election timeouts, never at an event; what ends unseen counts
//! from the next look, so the judge may be late and is never early.

use raft_core::{LogIndex, Role};

use super::{
    Event, World, node::host::Host, phases::Stage, queue::Class, strict::longest_timeouts,
};
use crate::{
    oracle::{Observation, OracleId},
    schedule::{Schedule, driver::ROOMY},
    units::Ns,
};

/// Election timeouts between two looks.
const LOOK: u64 = 4;
/// So many looks apart it is noted that somebody looked, also where nobody waits.
const NOTED: u32 = 4;
/// Rounds of an election in which something must be committed, where no message is lost.
const PATIENCE: u64 = 16;

/// What the world knows of who could work.
#[derive(Debug, Default)]
pub(super) struct AtWork {
    /// The run is held to it.
    on: bool,
    /// By position: which start is running, and since when nothing is wrong with it.
    sound: Vec<Option<(u64, Ns)>>,
    /// By two positions: since when messages pass from the first to the second and back.
    heard: Vec<Option<Ns>>,
    /// The highest index that anybody has committed.
    committed: LogIndex,
    /// When the group last owed nothing to anybody.
    quiet_at: Ns,
    /// A leader refused a write since the last look.
    refused: bool,
    /// Looks so far.
    looks: u32,
}

impl AtWork {
    /// For so many nodes, if progress is `asked` for.
    pub(super) fn new(schedule: &Schedule, nodes: usize, asked: bool) -> Self {
        let knobs = &schedule.plan.knobs;
        // Without these two a single member that was away may depose every leader.
        let on = asked && knobs.pre_vote && knobs.check_quorum;
        Self { on, sound: vec![None; nodes], heard: vec![None; nodes * nodes], ..Self::default() }
    }

    /// Somebody has committed up to `index`.
    pub(super) fn committed(&mut self, index: LogIndex, now: Ns) {
        if index > self.committed {
            self.committed = index;
            self.quiet_at = now;
        }
    }

    /// The highest index that anybody has committed.
    pub(super) const fn highest_commit(&self) -> LogIndex {
        self.committed
    }

    /// A leader refused a write.
    pub(super) const fn refused(&mut self) {
        self.refused = true;
    }
}

impl World<'_> {
    /// The first look, and the next after each.
    pub(super) fn look_at_work(&mut self) {
        if self.at_work.on && self.stage == Stage::Chaos {
            let at = self.watch.now.saturating_add(self.election().saturating_mul(LOOK));
            self.push(at, Class::World, 8 << 32, 0, Event::AtWork);
        }
    }

    /// Notes who works and who hears whom.
    pub(super) fn note_faults(&mut self) {
        if !self.at_work.on {
            return;
        }
        let (nodes, now) = (self.hosts.len(), self.watch.now);
        for n in 0..nodes {
            let boot = self.hosts[n].boot;
            let before = self.at_work.sound[n].filter(|(of, _)| *of == boot);
            let sound = self.is_sound(&self.hosts[n]);
            self.at_work.sound[n] = sound.then(|| before.unwrap_or((boot, now)));
            for other in 0..nodes {
                let links = &self.net.links;
                let hears = links.carries(n, other, now) && links.carries(other, n, now);
                let since = &mut self.at_work.heard[n * nodes + other];
                *since = hears.then(|| since.unwrap_or(now));
            }
        }
    }

    /// Whether nothing is wrong with a member: it is up, its disk takes everything, its machine runs,
    /// and nobody has told it to stand back.
    fn is_sound(&self, host: &Host) -> bool {
        let special = &host.special;
        let up = host.process.is_some() && host.paused_until <= self.watch.now && !host.disabled;
        let disk = &host.disk.image.hard;
        up && disk.disabled.is_none()
            && host.capacity == ROOMY
            && !host.write_fails
            && !host.machine_failed
            && !special.hangs(self.watch.now)
            && !(special.broken || special.emptied || special.barred || special.passive)
    }

    /// It is time to look whether the group works.
    pub(super) fn on_at_work(&mut self) {
        if self.stage != Stage::Chaos {
            return;
        }
        self.note_faults();
        self.look_at_supplies();
        self.look_at_reports();
        let now = self.watch.now;
        if !self.owes_a_commit() {
            self.at_work.quiet_at = now;
        }
        self.at_work.refused = false;
        self.at_work.looks += 1;
        let waited = now.saturating_sub(self.at_work.quiet_at);
        let noted = self.at_work.looks.is_multiple_of(NOTED);
        if noted || waited > self.election().saturating_mul(PATIENCE) {
            let patience = self.patience();
            let late = waited > patience;
            if (noted || late) && now > patience && self.could_work(now - patience) {
                let how = "a majority works and hears each other, and commits nothing for a client";
                let (oracle, broken) = (OracleId::Healthy, late.then_some(how));
                self.watch.see(Observation::Judged { oracle, node: None, broken });
            }
        }
        self.look_at_work();
    }

    /// Whether a client waits for a write, and no leader is ready for it.
    fn owes_a_commit(&self) -> bool {
        let open = self.clients.iter().filter_map(|client| client.open.as_ref());
        let asked = open.filter(|open| !open.call.is_read()).count() > 0;
        asked && (self.at_work.refused || !(0..self.hosts.len()).any(|n| self.is_ready(n)))
    }

    /// Whether node `n` leads enough members that work, and has committed all it was given.
    fn is_ready(&self, n: usize) -> bool {
        let view = &self.hosts[n].view;
        let nodes = self.hosts.len();
        let works = |at: usize| {
            self.at_work.sound[at].is_some() && self.at_work.heard[n * nodes + at].is_some()
        };
        let majority = |half: &[raft_core::NodeId]| {
            let left = half.iter().filter_map(|node| self.place(*node));
            left.filter(|at| works(usize::from(*at))).count() * 2 > half.len()
        };
        view.role == Role::Leader
            && self.at_work.sound[n].is_some()
            && view.last.index == view.commit
            && view.last.term == view.term
            && majority(&view.voters)
            && (view.outgoing.is_empty() || majority(&view.outgoing))
    }

    /// How long clients may have to wait: so many rounds of an election, each with its timeout, its
    /// messages and its writes, and more of them where messages are lost.
    fn patience(&self) -> Ns {
        let plan = &self.schedule.plan;
        let (knobs, net, disk) = (&plan.knobs, &plan.net, &plan.disk);
        let percent = longest_timeouts(self.schedule, self.watch.now);
        let timeout = knobs.election_ns.saturating_add(knobs.election_jitter_ns);
        let timeout = timeout.saturating_mul(percent) / 100;
        let way = net.delay_min_ns.saturating_add(net.delay_mean_ns.saturating_mul(2));
        let write = disk.latency_min_ns.saturating_add(disk.latency_mean_ns.saturating_mul(2));
        let write = write.max(self.strict.write_ns);
        let round = timeout.saturating_add(way.saturating_add(write).saturating_mul(4));
        let lost = ((u64::from(net.loss.0) + u64::from(net.hold.0)) * 64) >> 32;
        round.saturating_mul(PATIENCE).saturating_mul(8 + lost) / 8
    }

    /// Whether there are members that have worked and heard each other `since` then, and are
    /// enough for whatever configuration anybody goes by.
    fn could_work(&self, since: Ns) -> bool {
        if self.recovering.has_begun() || self.replacing.is_open() || self.poison_is_open() {
            return false;
        }
        let nodes = self.hosts.len();
        let bits = |half: &[raft_core::NodeId]| {
            let places = half.iter().filter_map(|node| self.place(*node));
            places.fold(0_u32, |bits, at| bits | 1 << at)
        };
        // Nobody goes by what came before the newest configuration that is committed.
        let views = || self.hosts.iter().map(|host| &host.view);
        let committed = views().filter(|view| view.configuration <= view.commit);
        let newest = committed.map(|view| view.configuration).max().unwrap_or_default();
        let mut halves = Vec::new();
        for view in views().filter(|view| view.configuration >= newest) {
            halves.extend([bits(&view.voters), bits(&view.outgoing)]);
        }
        halves.sort_unstable();
        halves.dedup();
        halves.retain(|half| *half != 0);
        let voters = halves.iter().fold(0, |all, half| all | half);
        let longer = |since_then: Option<Ns>| since_then.is_some_and(|at| at <= since);
        let hears = |n: usize| {
            let all = (0..nodes).filter(|at| longer(self.at_work.heard[n * nodes + at]));
            all.fold(0_u32, |bits, at| bits | 1 << at)
        };
        // A slow one may lead; nobody is held to work with it.
        let slow = self.schedule.plan.disk.slow_node;
        let quick = |n: usize| self.hosts[n].id.0 != slow;
        let sound = |n: &usize| quick(*n) && longer(self.at_work.sound[*n].map(|(_, at)| at));
        let sound: Vec<(usize, u32)> = (0..nodes).filter(sound).map(|n| (n, hears(n))).collect();
        let all = sound.iter().fold(0_u32, |bits, (n, _)| bits | 1 << n);
        let mut group = all;
        while group != 0 {
            let meets = |half: &u32| (half & group).count_ones() * 2 > half.count_ones();
            let whole = |(n, hears): &(usize, u32)| group >> n & 1 == 0 || group & !hears == 0;
            if halves.iter().all(meets)
                && sound.iter().all(whole)
                && self.has_the_log(group & voters)
            {
                return !halves.is_empty();
            }
            group = (group - 1) & all;
        }
        false
    }

    /// Whether one of the voters in `group` that holds data could lead them, and bring up all others by
    /// entries. A learner's copy, or a spare disk, is none that a witness may wait for.
    fn has_the_log(&self, group: u32) -> bool {
        let of = || self.hosts.iter().enumerate().filter(|(n, _)| group >> n & 1 == 1);
        let end = |host: &Host| host.disk.ids.last().map(|id| id.position);
        let longest = of().map(|(_, host)| end(host)).max().flatten();
        let shortest = of().map(|(_, host)| host.disk.image.last()).min().unwrap_or_default();
        let holds =
            |host: &Host| host.view.members.is_empty() || host.view.members.contains(&host.id);
        let data = of().filter(|(_, host)| holds(host));
        let copies = if self.schedule.plan.conditions.after_copy { 2 } else { 1 };
        data.clone().count() >= copies
            && data.clone().any(|(_, host)| end(host) == longest)
            && of().all(|(_, host)| host.disk.image.first() <= shortest.next())
    }
}
