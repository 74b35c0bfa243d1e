//! What a strict run is held to once it is mended: the group is healthy in every respect, stays so
//! while operators work, and no restart would change what a member knows.
//!
//! An operator does one thing after the other, each when all is well again. Before the first and
//! after each, somebody leads, every member has the part that the newest configuration gives it,
//! all that was accepted has ended, leases are back, settings agree, and nobody says otherwise.

use std::collections::VecDeque;

use raft_core::{Membership, Term};

use super::{Event, World, node::host::Host, phases::Stage, queue::Class};
use crate::{
    oracle::{Observation, OracleId},
    process::Standing,
    schedule::{
        Fault, Operation, Schedule,
        driver::ROOMY,
        strike::{Demand, Oddity},
    },
    units::Ns,
};

/// Election timeouts in which all is to be well.
const PATIENCE: u64 = 60;
/// Times an operator asks for what is refused.
const TRIES: u32 = 4;

/// How far the operator is.
#[derive(Debug, Default)]
pub(super) struct Strict {
    /// The run is held to everything.
    pub(super) on: bool,
    /// A bit for each demand.
    also: u32,
    /// What is left to do, and who is asked.
    upkeep: VecDeque<(u64, Operation)>,
    /// Every write takes so long at least.
    pub(super) write_ns: Ns,
    tries: u32,
    /// When all must be well again.
    until: Ns,
    /// The longest election timeout that anybody could have been given, in percent of the plan's.
    pub(super) percent: u64,
    /// Who led when the last work began that needs no other leader.
    leader: Option<(usize, Term)>,
    /// What was asked for last and must have come about when all is well, who led then, and how
    /// often it did not.
    wanted: Option<(Operation, usize)>,
    vain: u32,
}

impl Strict {
    /// What `schedule` asks for.
    pub(super) fn new(schedule: &Schedule) -> Self {
        let percent = longest_timeouts(schedule, Ns::MAX);
        let mut strict = Self { percent, ..Self::default() };
        for timed in &schedule.faults {
            match &timed.fault {
                Fault::Upkeep { node, what } => strict.upkeep.push_back((*node, what.clone())),
                Fault::SlowDisks { write_ns } => strict.write_ns = strict.write_ns.max(*write_ns),
                Fault::Strict { also } => {
                    strict.on = true;
                    strict.also = also.iter().fold(0, |bits, it| bits | 1 << *it as u32);
                }
                _ => {}
            }
        }
        strict
    }

    /// Whether the run is held to this as well.
    pub(super) const fn demands(&self, demand: Demand) -> bool {
        self.also >> demand as u32 & 1 == 1
    }

    /// Whether somebody is still to join, or to get a part.
    pub(super) fn brings_in_members(&self) -> bool {
        self.upkeep.iter().any(|(_, what)| !what.newcomers().is_empty())
    }
}

/// The longest election timeouts that anybody could have been given until `then`, in percent of the
/// plan's.
pub(super) fn longest_timeouts(schedule: &Schedule, then: Ns) -> u64 {
    let asked = |what: &Operation| match what {
        Operation::Settings { election_percent, .. } => u64::from(*election_percent),
        _ => 100,
    };
    let given = schedule.faults.iter().filter(|timed| timed.at_ns <= then);
    let percent = given.map(|timed| match &timed.fault {
        Fault::Operate { what: Operation::Conditional { what, .. }, .. } => asked(what),
        Fault::Operate { what, .. } | Fault::Upkeep { what, .. } => asked(what),
        Fault::Unlike { how: Oddity::Timeouts { percent }, .. } => u64::from(*percent),
        _ => 100,
    });
    percent.max().unwrap_or(100).max(100)
}

impl World<'_> {
    /// Everybody agrees: from here on everything is asked for.
    pub(super) fn begin_upkeep(&mut self) {
        self.stage = Stage::Upkeep;
        self.expect_well();
        self.look_again();
    }

    /// The longest election timeout that anybody could have been given.
    pub(super) fn longest_election(&self) -> Ns {
        self.schedule.plan.knobs.election_ns.saturating_mul(self.strict.percent) / 100
    }

    fn expect_well(&mut self) {
        let election = self.longest_election();
        let patience = election.saturating_add(self.strict.write_ns).saturating_mul(PATIENCE);
        self.strict.until = self.watch.now.saturating_add(patience);
    }

    fn look_again(&mut self) {
        let at = self.watch.now.saturating_add(self.schedule.plan.knobs.election_ns / 4 + 1);
        self.push(at, Class::World, 7 << 32, 0, Event::Look);
    }

    /// The operator looks at the group. Whether that counts as an event.
    pub(super) fn on_look(&mut self) -> bool {
        if self.stage != Stage::Upkeep {
            return false;
        }
        self.watch.begin(22, "look", 0);
        if let Some(unwell) = self.unwell() {
            if self.watch.now < self.strict.until {
                self.look_again();
            } else {
                self.judged(OracleId::Healthy, Some(&unwell));
            }
            return true;
        }
        self.judged(OracleId::Healthy, None);
        if let Some(vain) = self.in_vain() {
            self.judged(OracleId::Healthy, Some(&vain));
            return true;
        }
        if self.work_on() {
            self.look_again();
        } else {
            self.compare_restarts();
            self.read_all();
        }
        true
    }

    /// Node `n` has broken its contract with the driver.
    pub(super) fn broken(&mut self, n: usize, how: &str) {
        self.watch.see(Observation::ContractBroken { node: self.hosts[n].id, how });
    }

    fn judged(&mut self, oracle: OracleId, broken: Option<&str>) {
        self.watch.see(Observation::Judged { oracle, node: None, broken });
    }

    /// Asks for the next thing. Whether there was one.
    fn work_on(&mut self) -> bool {
        // Who was given up with a majority is not taken back by a few words.
        let members = |what: &Operation| {
            !matches!(what, Operation::TakeSnapshot | Operation::Settings { .. })
        };
        if self.recovering.has_begun() {
            self.strict.upkeep.retain(|(_, what)| !members(what));
        }
        // Nor does anybody give work to a member that cannot do any.
        let hosts = &self.hosts;
        let useless = |id: &u64| hosts.iter().any(|host| host.special.useless && host.id.0 == *id);
        self.strict.upkeep.retain(|(_, what)| !what.newcomers().iter().any(useless));
        // Nor takes one away whose vote is needed since another one's is lost.
        while let Some((_, what)) = self.strict.upkeep.front()
            && !self.leaves_a_quorum(what)
        {
            self.strict.upkeep.pop_front();
        }
        let Some((node, what)) = self.strict.upkeep.front().cloned() else { return false };
        self.strict.tries += 1;
        let leader = self.asked(0).map(|n| (n, self.hosts[n].view.term));
        let accepted = self.operate(node, &what);
        self.watch.note(|| format!("an operator asks for {what:?}: {accepted}"));
        if accepted || self.strict.tries >= TRIES {
            self.strict.upkeep.pop_front();
            self.strict.tries = 0;
        }
        if accepted && self.must_come_about(&what) {
            self.strict.wanted = leader.map(|(leader, _)| (what.clone(), leader));
        }
        self.strict.leader = leader.filter(|_| accepted && self.leaves_the_leader(&what));
        self.expect_well();
        true
    }

    /// Whether the voters that would be left after `what` are a quorum without those that cannot work.
    pub(super) fn leaves_a_quorum(&self, what: &Operation) -> bool {
        let Some(leader) = self.asked(0) else { return true };
        let what = what.unconditional();
        let gone = match what {
            Operation::Remove { member }
            | Operation::Demote { member }
            | Operation::ToWitness { member } => Some(*member),
            _ => None,
        };
        let voters = match what {
            Operation::ReplaceVoters { voters, .. } => voters.clone(),
            _ => self.hosts[leader].view.voters.iter().map(|node| node.0).collect(),
        };
        let left = voters.iter().filter(|voter| Some(**voter) != gone);
        let cannot_work = |n: usize| self.hosts[n].special.useless || self.hosts[n].is_lost();
        let useless = |id: &&u64| self.node_at(**id).is_some_and(cannot_work);
        let lost = left.clone().filter(useless).count();
        let all = left.count();
        lost == 0 || 2 * (all - lost) > all
    }

    /// Whether nothing stands in the way of `what`.
    fn must_come_about(&self, what: &Operation) -> bool {
        let sound = |n: usize| {
            let host = &self.hosts[n];
            // An emptied disk is not taken back under its old incarnation.
            let refused = host.special.useless || host.special.emptied;
            host.process.is_some() && !host.outside && !refused
        };
        match what {
            Operation::AddVoter { member, witness: false, .. } => {
                self.node_at(*member).is_some_and(sound)
            }
            Operation::Transfer { to: 0, .. } => self.asked(0).is_some_and(|leader| {
                let view = &self.hosts[leader].view;
                let data = view.voters.iter().filter(|node| view.members.contains(node));
                let takes_it = |n: &usize| {
                    let host = &self.hosts[*n];
                    *n != leader && sound(*n) && !host.special.passive && host.capacity == ROOMY
                };
                let places = data.filter_map(|node| self.place(*node)).map(usize::from);
                view.outgoing.is_empty() && places.filter(takes_it).count() > 0
            }),
            _ => false,
        }
    }

    /// All is well, and what was asked for is not there. It is asked for again, a few times.
    fn in_vain(&mut self) -> Option<String> {
        let (what, before) = self.strict.wanted.take()?;
        let leader = self.asked(0)?;
        let view = &self.hosts[leader].view;
        let (came, vain) = match &what {
            Operation::AddVoter { member, .. } => (
                view.voters.iter().any(|node| node.0 == *member),
                "a member that is up cannot join",
            ),
            _ => (leader != before, "the lead can be handed to nobody"),
        };
        if came {
            self.strict.vain = 0;
            return None;
        }
        self.strict.vain += 1;
        self.strict.upkeep.push_front((0, what));
        (self.strict.vain >= TRIES).then(|| vain.to_owned())
    }

    /// Whether `what` is no reason for anybody else to lead.
    fn leaves_the_leader(&self, what: &Operation) -> bool {
        let knobs = &self.schedule.plan.knobs;
        let calm = knobs.pre_vote && knobs.check_quorum;
        let other = |member: u64| self.asked(0).is_some_and(|n| self.hosts[n].id.0 != member);
        calm && match what {
            Operation::Settings { .. } | Operation::TakeSnapshot | Operation::AddVoter { .. } => {
                true
            }
            Operation::Remove { member }
            | Operation::Demote { member }
            | Operation::ToWitness { member } => other(*member),
            _ => false,
        }
    }

    /// What is not as it should be, in words that name no node by number where they can do without.
    fn unwell(&mut self) -> Option<String> {
        let leader = self.asked(0).filter(|n| !self.hosts[*n].outside);
        let Some(leader) = leader else { return Some("nobody leads".to_owned()) };
        if let Some((before, term)) = self.strict.leader
            && (before, term) != (leader, self.hosts[leader].view.term)
            // Who is not to lead while others can hands over to them.
            && !self.hosts[before].special.passive
        {
            self.strict.until = 0;
            return Some("the leader lost its lead though nothing was wrong".to_owned());
        }
        let (lead, view) = (&self.hosts[leader], &self.hosts[leader].view);
        if lead.special.useless {
            return Some("a member leads that cannot work, beside others that can".to_owned());
        }
        let leading = lead.process.as_ref()?.standing()?;
        if !view.outgoing.is_empty() && leading.waits_to_leave {
            self.operate(0, &Operation::LeaveJoint);
            return Some("a joint configuration is not left on request".to_owned());
        }
        if !view.outgoing.is_empty() {
            return Some("a joint configuration is not left".to_owned());
        }
        if view.configuration > view.commit {
            return Some("a change of members is not decided".to_owned());
        }
        // Older releases know of no promises.
        if let Some(why) = leading.no_lease.as_ref().filter(|_| self.all_newest()) {
            return Some(format!("the leader has no lease: {why}"));
        }
        self.core()
            .filter(|host| !host.special.useless)
            .find_map(|host| {
                let Some(process) = &host.process else {
                    return Some(format!("a member is down: {}", host.id));
                };
                let standing = process.standing()?;
                let amiss = amiss(lead, &leading, host, &standing)?;
                Some(format!("{amiss}: {}", host.id))
            })
            .or_else(|| self.core().find_map(|host| self.owes(host)))
    }

    /// A snapshot that `host` should have taken, or a promise that it should have let go of.
    fn owes(&self, host: &Host) -> Option<String> {
        if host.special.useless || host.process.is_none() {
            return None;
        }
        let promised = self.strict.demands(Demand::PromisedSnapshots);
        // Who left the group is sent nothing any more, not even a skip: where its machine failed it
        // stands for good, and no snapshot can be taken between a command and a skip that is not decided.
        let left = self.asked(0).is_some_and(|leader| {
            let view = &self.hosts[leader].view;
            ![&view.members, &view.voters, &view.outgoing].iter().any(|of| of.contains(&host.id))
        });
        let stands = left && (host.machine_failed || self.poison.skip_asked);
        if promised && host.special.owes_snapshot.is_some() && !stands {
            return Some("a snapshot that was promised is not taken".to_owned());
        }
        let promise = host.process.as_ref().and_then(|it| it.standing()).map(|it| it.promise_ns);
        let bound = promise.is_some_and(|promise| host.disk.image.hard.promise > promise);
        if bound && !left && self.strict.demands(Demand::Promptness) {
            return Some("its disk holds a longer promise than the settings give".to_owned());
        }
        let every = u64::from(self.schedule.plan.snapshots.every_entries);
        let newest = host.disk.image.snapshot.as_ref().map_or(0, |snapshot| snapshot.index().0);
        let grown = host.machine.applied().0.saturating_sub(newest);
        let late = every > 0 && grown > every.saturating_mul(2).saturating_add(16)
            || self.strict.demands(Demand::Endurance)
                && !left
                && host.has_outgrown_its_bytes(&self.schedule.plan);
        late.then(|| "its log has outgrown its limit, and it takes no snapshot".to_owned())
    }

    /// Starts a copy of each member from a copy of its disk, and compares what follows from that
    /// alone.
    fn compare_restarts(&mut self) {
        let Some(leader) = self.asked(0) else { return };
        // Members first: what those who left know matters less.
        let mut order: Vec<usize> = (0..self.hosts.len()).collect();
        order.sort_by_key(|n| !self.hosts[leader].view.members.contains(&self.hosts[*n].id));
        for n in order {
            let host = &self.hosts[n];
            let still = !host.outside && !host.special.useless && host.disk.open.is_empty();
            let Some(process) = host.process.as_ref().filter(|_| still) else { continue };
            let Some(standing) = process.standing() else { continue };
            let node = host.id;
            let broken = match self.process_from_disk(n) {
                Err(refused) => Some(format!("{node} would not start again: {}", refused.0)),
                Ok(mut copy) => {
                    while copy.poll().is_some() {}
                    let (now, then) = (process.lasting(), copy.lasting());
                    let pairs = now.iter().zip(&then);
                    // What a driver may leave out is unknown until a leader tells it.
                    let told = |name| match name {
                        "label" => !self.hosts[n].special.no_label,
                        "settings" => !(self.hosts[n].special.no_marks && standing.as_founded),
                        _ => true,
                    };
                    let mut pairs = pairs.into_iter().filter(|((name, _), _)| told(*name));
                    pairs.find(|(now, then)| now != then).map(|(now, then)| {
                        let ((name, now), (_, then)) = (now, then);
                        format!("a restart would change its {name}: {now} before, {then} after")
                    })
                }
            };
            let (oracle, broken) = (OracleId::SameAfterRestart, broken.as_deref());
            self.watch.see(Observation::Judged { oracle, node: Some(node), broken });
        }
    }
}

/// What of `host` is not as its leader and the newest configuration say.
fn amiss(lead: &Host, leading: &Standing, host: &Host, standing: &Standing) -> Option<String> {
    let (of, id) = (&lead.view, &host.id);
    let votes = of.voters.contains(id) || of.outgoing.contains(id);
    let holds = of.members.contains(id);
    if standing.open > 0 {
        return Some("requests that were accepted do not end".to_owned());
    }
    let untold = [
        ("a change or transfer", host.operations.len()),
        ("a proposal", host.tickets.len()),
        ("a read", host.reads.len()),
    ];
    if let Some((what, _)) = untold.iter().find(|(_, open)| *open > 0) {
        return Some(format!("the end of {what} that was accepted is never told"));
    }
    if !votes && !holds {
        let knows = matches!(standing.membership, Membership::Removed | Membership::Blank);
        // A learner without data is in neither list; it says so itself.
        let witness = standing.membership == Membership::Witness;
        return (!knows && !witness).then(|| {
            format!("it is no member any more and takes itself for a {}", standing.membership)
        });
    }
    let part = match (votes, holds) {
        (true, true) => Membership::Voter,
        (true, false) => Membership::Witness,
        (false, _) => Membership::Learner,
    };
    if standing.membership != part {
        return Some(format!("it is a {part} and takes itself for a {}", standing.membership));
    }
    if !standing.running {
        return Some("it takes no part".to_owned());
    }
    if host.view.leader != Some(lead.id) || host.view.term != of.term {
        return Some("it does not follow the leader".to_owned());
    }
    if host.view.configuration != of.configuration {
        return Some("it goes by another configuration than the leader".to_owned());
    }
    // The next leader tells those of the founding again.
    let untold = host.special.no_marks && leading.as_founded;
    if standing.settings != leading.settings && !untold {
        return Some("its settings are not the leader's".to_owned());
    }
    if holds
        && (host.machine.applied() != of.commit || host.machine.digest() != lead.machine.digest())
    {
        return Some("it has not the data that the leader has".to_owned());
    }
    if !standing.live || (standing.lagging && holds) {
        return Some("it is well and says that it is not".to_owned());
    }
    None
}
