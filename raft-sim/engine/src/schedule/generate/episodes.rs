//! The faults of a focused plan. Each episode is a few faults that are dangerous together.

use super::{injection::Injection, partition::isolate, theme::Theme, timed::times};
use crate::{
    random::stream::{Purpose, Stream},
    schedule::{
        Fault, Operation,
        plan::{AxisId, Plan},
        strike::{Hanging, Moment, Strike},
    },
    units::Ns,
};

type Episode = fn(&mut Script<'_>);

/// Collects the faults of a run, each at the time that its episode has reached.
struct Script<'a> {
    plan: &'a Plan,
    random: Stream,
    now: Ns,
    faults: Vec<Injection>,
}

/// Generates the episodes of `plan`, if it has a theme.
pub(super) fn faults(plan: &Plan, seed: u64) -> Vec<Injection> {
    let episodes: &[Episode] = match Theme::of(&plan.stratum) {
        Some(Theme::Elections) => &[short_terms, forgetful_voter, old_messages],
        Some(Theme::Leases) => &[deposed_reader, lost_successor, new_timeouts, old_messages],
        Some(Theme::Snapshots) => &[disturbed_install, long_absence, restart_before_snapshot],
        Some(Theme::Membership) => &[interrupted_change, quick_return, hasty_promotion],
        Some(Theme::Disks) => &[two_new_disks],
        Some(Theme::Recovery) => &[long_absence],
        // `hanging_witness` tests the node's write queue, which runs of the core cover more cheaply.
        Some(Theme::Witnesses) if plan.is_for_runtime() => &[witness_and_back, disturbed_install],
        Some(Theme::Witnesses) => &[witness_and_back, disturbed_install, hanging_witness],
        Some(Theme::Sessions) => &[lost_reply, deposed_reader],
        Some(Theme::Outages) => &[stuck_learner, brief_return],
        _ => return Vec::new(),
    };

    let election_ns = plan.knobs.election_ns;
    let stretch = plan.emphasis(&[Theme::Outages]);
    let random = Stream::new(seed, Purpose::THEME_EPISODES);
    let mut script = Script { plan, random, now: 0, faults: Vec::new() };

    // A run leaves some kinds of episode out, because each can undo what another has prepared.
    for episode in episodes {
        let is_on = script.random.one_in(2, 3);
        let gap_ns = if is_on {
            stretch * script.random.log_uniform(6 * election_ns, 24 * election_ns)
        } else {
            0
        };
        for start in times(plan, gap_ns, &mut script.random) {
            script.now = start;
            episode(&mut script);
        }
    }
    script.faults
}

impl Script<'_> {
    /// Adds `fault`, unless the plan has switched its kind off.
    fn add(&mut self, axis: AxisId, fault: Fault) {
        if self.plan.has(axis) {
            self.faults.push(Injection::new(self.now, fault));
        }
    }

    /// Samples a time between `low` and `high` tenths of an election timeout.
    fn tenths(&mut self, low: u64, high: u64) -> Ns {
        let tenth = (self.plan.knobs.election_ns / 10).max(1);
        self.random.log_uniform(low * tenth, high * tenth)
    }

    /// Advances the episode by between `low` and `high` tenths of an election timeout.
    fn wait(&mut self, low: u64, high: u64) {
        self.now += self.tenths(low, high);
    }

    fn one_of<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.below(choices.len() as u64) as usize]
    }

    fn any_node(&mut self) -> u64 {
        self.random.between(1, self.plan.fault_targets().into())
    }

    fn any_voter(&mut self) -> u64 {
        self.random.between(1, self.plan.voters.into())
    }

    fn ask_leader(&mut self, what: Operation) {
        self.add(what.axis(), Fault::Operate { node: Fault::TO_LEADER, what });
    }

    fn isolate_leader(&mut self) {
        let for_ns = self.tenths(15, 50);
        self.partition("isolate-leader", Vec::new(), for_ns);
    }

    fn isolate(&mut self, node: u64, for_ns: Ns) {
        self.partition("isolate-one", isolate(node, self.plan.nodes().into()), for_ns);
    }

    fn partition(&mut self, shape: &str, links: Vec<(u64, u64)>, for_ns: Ns) {
        let drop_inflight = self.random.one_in(1, 2);
        let shape = shape.to_owned();
        self.add(AxisId::Partition, Fault::Cut { shape, links, for_ns, drop_inflight });
    }

    /// Lets one of the `strikes` hit the next node that reaches `moment`.
    fn strike(&mut self, moment: Moment, strikes: &[Strike], for_ns: Ns) {
        let strike = self.one_of(strikes);
        let after_outputs = self.one_of(&[1, 2, 3, Fault::AFTER_STEP, Fault::AFTER_STEP]);
        let axis = match strike {
            Strike::Kill => AxisId::Crash,
            Strike::PowerLoss => AxisId::PowerLoss,
            Strike::PowerLossOfAll => AxisId::ClusterPowerLoss,
            Strike::OldMessages => AxisId::Duplicate,
            Strike::CutOff | Strike::Rush => AxisId::Partition,
        };
        let node = Fault::ANY_NODE;
        self.add(axis, Fault::AtMoment { moment, node, after_outputs, strike, for_ns });
    }

    fn interrupt(&mut self, moment: Moment) {
        let for_ns = self.tenths(5, 40);
        self.strike(moment, &[Strike::CutOff, Strike::CutOff, Strike::Kill], for_ns);
    }
}

/// Several leaders in a row fail with entries that few others have, as in thesis Fig. 3.7.
fn short_terms(script: &mut Script<'_>) {
    script.interrupt(Moment::ProposalAccepted);
    for _ in 0..script.random.between(1, 3) {
        script.interrupt(Moment::Elected);
    }
}

/// A voter restarts in the middle of an election.
fn forgetful_voter(script: &mut Script<'_>) {
    script.isolate_leader();
    script.strike(Moment::VoteWritten, &[Strike::Kill, Strike::PowerLoss], 0);
}

/// Messages of earlier terms reach a node that has just been elected or has just voted.
fn old_messages(script: &mut Script<'_>) {
    let moment = script.one_of(&[Moment::Elected, Moment::Elected, Moment::VoteWritten]);
    script.isolate_leader();
    script.strike(moment, &[Strike::OldMessages], 0);
}

/// Clients rush to a new leader while the old one still serves.
fn deposed_reader(script: &mut Script<'_>) {
    let for_ns = script.tenths(2, 15);
    script.isolate_leader();
    script.strike(Moment::Elected, &[Strike::Rush], for_ns);
}

/// The target of a leadership transfer disappears, or may not lead.
fn lost_successor(script: &mut Script<'_>) {
    let node = script.any_voter();
    if script.random.one_in(1, 3) {
        let what = Operation::Eligibility { priority: 1, can_lead: false };
        script.add(what.axis(), Fault::Operate { node, what });
        script.wait(1, 10);
        script.ask_leader(Operation::Transfer { to: Operation::ANY_TARGET, replace: false });
        return;
    }

    let for_ns = script.tenths(20, 400);
    script.ask_leader(Operation::Transfer { to: node, replace: false });
    script.isolate(node, for_ns);
}

fn new_timeouts(script: &mut Script<'_>) {
    let election_percent = script.one_of(&[60, 100, 200]);
    let what = Operation::Settings { election_percent, lease: script.plan.knobs.lease };
    script.add(AxisId::Leadership, Fault::Operate { node: Fault::TO_LEADER, what });
}

/// A member falls behind, and it or its leader fails while it receives or installs a snapshot.
fn disturbed_install(script: &mut Script<'_>) {
    let node = script.any_node();
    let away_ns = script.tenths(30, 100);
    script.isolate(node, away_ns);

    script.now += away_ns;
    if script.random.one_in(1, 2) {
        let moment = script.one_of(&[Moment::SnapshotWritten, Moment::InstallBegun]);
        script.interrupt(moment);
    } else {
        script.wait(2, 20);
        script.isolate_leader();
    }
}

fn long_absence(script: &mut Script<'_>) {
    let node = script.any_node();
    let away_ns = script.tenths(50, 300);
    script.isolate(node, away_ns);
}

/// A member that has fallen behind returns just long enough to be sent a snapshot.
fn brief_return(script: &mut Script<'_>) {
    let node = script.any_voter();
    let short_ns = script.tenths(40, 120);
    script.isolate(node, short_ns);
    script.now += short_ns;

    script.wait(1, 8);
    let long_ns = script.tenths(200, 800);
    script.isolate(node, long_ns);
}

/// A new learner responds, but cannot store the snapshot that it needs.
fn stuck_learner(script: &mut Script<'_>) {
    let member = script.any_node();
    if member <= script.plan.voters.into() {
        return;
    }

    let for_ns = script.tenths(200, 1_000);
    script.ask_leader(Operation::AddLearner { member, witness: false });
    script.wait(1, 20);
    script.add(AxisId::Snapshots, Fault::Hang { node: member, what: Hanging::Disk, for_ns });
}

fn restart_before_snapshot(script: &mut Script<'_>) {
    let node = script.any_node();
    script.add(AxisId::Crash, Fault::Kill { node, down_ns: 0, again_after_ns: 0 });
    script.wait(1, 10);
    script.add(AxisId::SnapshotPolicy, Fault::Operate { node, what: Operation::TakeSnapshot });
}

/// A leader fails with a change that few others have, and its successor is asked for another.
fn interrupted_change(script: &mut Script<'_>) {
    script.interrupt(Moment::ChangeWritten);
    for _ in 0..3 {
        let member = script.random.between(1, script.plan.nodes().into());
        let is_spare = member > script.plan.voters.into();
        script.ask_leader(if is_spare {
            Operation::AddVoter { member, witness: false, life: 0 }
        } else {
            Operation::Remove { member }
        });
        script.wait(8, 20);
    }
}

/// A member is removed and added again while its old messages are still in flight.
fn quick_return(script: &mut Script<'_>) {
    let member = script.any_voter();
    script.ask_leader(Operation::Remove { member });
    script.wait(5, 30);

    if script.plan.is_harsh() && script.random.one_in(1, 2) {
        script.add(AxisId::Replace, Fault::LoseDisk { node: member });
    }
    script.strike(Moment::OperationAccepted, &[Strike::OldMessages], 0);
    script.ask_leader(Operation::AddVoter { member, witness: false, life: 0 });
}

/// A member that has just replaced its disk leads while the next one does.
fn two_new_disks(script: &mut Script<'_>) {
    let first = script.any_voter();
    script.add(AxisId::Replace, Fault::LoseDisk { node: first });
    script.wait(40, 120);
    script.ask_leader(Operation::Transfer { to: first, replace: false });
    script.wait(5, 20);

    let second = script.any_voter();
    script.add(AxisId::Replace, Fault::LoseDisk { node: second });
}

/// A new member is promoted before it has caught up, and an old voter leaves. Sometimes the new member's
/// disk hangs, and another leader takes over.
fn hasty_promotion(script: &mut Script<'_>) {
    let member = script.plan.nodes().into();
    script.ask_leader(Operation::AddLearner { member, witness: false });
    script.wait(3, 15);

    if script.plan.is_harsh() && script.random.one_in(1, 2) {
        let for_ns = script.tenths(30, 100);
        script.add(AxisId::Membership, Fault::Hang { node: member, what: Hanging::Disk, for_ns });
    }
    script.ask_leader(Operation::PromoteNow { member });
    script.wait(3, 15);

    if script.plan.is_harsh() && script.random.one_in(1, 2) {
        script.ask_leader(Operation::Transfer { to: Operation::ANY_TARGET, replace: false });
        script.wait(5, 20);
    }

    let old = script.any_voter();
    script.ask_leader(Operation::Remove { member: old });
    script.wait(20, 60);
    script.ask_leader(Operation::AddVoter { member: old, witness: false, life: 0 });
}

/// A voter drops its data and gets it back, and may miss a part of that.
fn witness_and_back(script: &mut Script<'_>) {
    let member = script.any_voter();
    if script.random.one_in(1, 2) {
        let away_ns = script.tenths(10, 60);
        script.isolate(member, away_ns);
        script.wait(5, 60);
    }

    script.ask_leader(Operation::ToWitness { member });
    script.wait(10, 60);
    script.ask_leader(Operation::Demote { member });
    script.wait(5, 20);
    script.ask_leader(Operation::AddVoter { member, witness: false, life: 0 });
}

/// A witness gets its data back while its disk hangs, so a snapshot overtakes its writes.
fn hanging_witness(script: &mut Script<'_>) {
    let member = script.any_voter();
    script.ask_leader(Operation::ToWitness { member });
    script.wait(10, 30);

    let for_ns = script.tenths(20, 80);
    script.add(AxisId::Membership, Fault::Hang { node: member, what: Hanging::Disk, for_ns });
    script.ask_leader(Operation::Demote { member });
    script.wait(5, 15);
    script.ask_leader(Operation::AddVoter { member, witness: false, life: 0 });
}

/// A leader fails between a command and its reply.
fn lost_reply(script: &mut Script<'_>) {
    let for_ns = script.tenths(10, 250);
    script.strike(Moment::ProposalAccepted, &[Strike::CutOff, Strike::Kill], for_ns);
}
