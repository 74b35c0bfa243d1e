//! The `harsh` profile: faults timed to protocol events, faults on every member including late
//! joiners, and operator requests that continue after healing.
//!
//! Other profiles check that data is safe and that clients are served. This one checks every
//! guarantee of the system. Its clusters are mostly small, because then every vote matters.

use crate::{
    random::stream::{Purpose, Stream},
    schedule::{
        Fault, Operation,
        generate::{
            focus::Focus,
            leanings::{self, Biases},
            theme::Theme,
            timed::times,
        },
        plan::{Axis, Plan},
        strike::{Demand, Hanging, LogBytes, Moment, Oddity, Strike},
        swarm::ProfileId,
    },
    units::Ns,
    workload::kv::Command,
};

/// The relative weights of clusters with one to seven voters.
pub(super) const VOTERS: [u32; 7] = [16, 20, 36, 8, 15, 1, 4];

/// All optional checks that a strict run can enable.
const DEMANDS: [Demand; 12] = [
    Demand::DataAge,
    Demand::PromisedSnapshots,
    Demand::Frugality,
    Demand::ConfirmedReads,
    Demand::Progress,
    Demand::Promptness,
    Demand::Supply,
    Demand::Seats,
    Demand::Portions,
    Demand::Truth,
    Demand::Endurance,
    Demand::Reasons,
];

impl Plan {
    /// Returns whether this plan belongs to the `harsh` profile, or to one that extends it.
    #[must_use]
    pub(crate) fn is_harsh(&self) -> bool {
        self.profile.parse().is_ok_and(ProfileId::is_harsh)
    }

    /// Returns the scenario on which the run of `seed` focuses, if any.
    pub(super) fn focus(&self, seed: u64) -> Option<Focus> {
        Focus::of(&self.stratum, seed).filter(|_| self.is_harsh()).map(|(focus, _)| focus)
    }

    /// Returns the factor for the probability of a rare setting that matters to the `themes`.
    pub(super) fn emphasis(&self, themes: &[Theme]) -> u64 {
        if Theme::of(&self.stratum).is_some_and(|theme| themes.contains(&theme)) { 3 } else { 1 }
    }

    /// Returns the number of nodes that timed faults may target: all nodes in the `harsh` profile,
    /// and otherwise only the initial voters.
    pub(super) fn fault_targets(&self) -> u32 {
        if self.is_harsh() { self.nodes() } else { self.voters }
    }
}

/// Generates the faults that are specific to the `harsh` profile. Returns none for other profiles.
pub(super) fn faults(plan: &Plan, seed: u64) -> Vec<(Ns, Fault)> {
    if !plan.is_harsh() {
        return Vec::new();
    }
    let mut s = Stream::new(seed, Purpose::HARSH);
    let mut all = vec![(0, Fault::Strict { also: DEMANDS.to_vec() })];
    if !plan.axes.is_empty() {
        all.extend(node_overrides(plan, Biases::of(&plan.stratum, seed).0, &mut s));
        all.extend(hangs(plan, &mut s));
        all.extend(slow_disks(plan, &mut s));
        all.extend(lost_disks(plan, &mut s));
        all.extend(triggered_faults(plan, &mut Stream::new(seed, Purpose::MOMENTS)));
    }
    all.extend(maintenance(plan, &mut Stream::new(seed, Purpose::UPKEEP)));
    all.extend(leanings::faults(plan, seed));
    all.extend(log_bytes(plan, seed));
    all.extend(chunks(plan, seed));
    all.extend(failed_installs(plan, seed));
    if let Some(focus) = plan.focus(seed) {
        all.extend(focus.faults(plan, &mut Stream::new(seed, Purpose::EPISODES)));
    }
    all
}

/// Samples whether the run limits its logs in bytes and whether its entries are large. Also returns
/// the stream for related samples.
fn in_bytes(plan: &Plan, seed: u64) -> (bool, bool, Stream) {
    let mut s = Stream::new(seed, Purpose::LOG_BYTES);
    let is_theme = Theme::of(&plan.stratum) == Some(Theme::Growth);
    (s.one_in(1, 4) || is_theme, s.one_in(1, 4) || is_theme, s)
}

/// In some runs, makes entries so large that their bytes trigger a snapshot before their count
/// does.
pub(super) fn adjust_plan(plan: &mut Plan, seed: u64) {
    let (limited, heavy, _) = in_bytes(plan, seed);
    if limited && heavy {
        plan.work.padding = 8 << 10;
    }
}

/// Enables chunked snapshot transfers in a quarter of the runs with snapshots, and in those that
/// focus on one unhealthy member.
fn chunks(plan: &Plan, seed: u64) -> Option<(Ns, Fault)> {
    let mut s = Stream::new(seed, Purpose::CHUNKS);
    let some = s.one_in(1, 4) || plan.focus(seed) == Some(Focus::Sickness);
    let some = some && plan.has(Axis::Snapshots);
    let (bytes, window) = (s.log_uniform(8, 64) as u32, s.between(1, 4) as u32);
    // Scale the chunk size with the entry size, so that the number of chunks stays about the same.
    let bytes = bytes * (plan.work.padding / 256).max(1);
    some.then_some((0, Fault::Chunks { bytes, window }))
}

/// In a tenth of the runs with snapshots, makes the first attempt at each snapshot installation
/// fail on every node.
fn failed_installs(plan: &Plan, seed: u64) -> Vec<(Ns, Fault)> {
    let tenths = plan.emphasis(&[Theme::Snapshots, Theme::Witnesses]);
    if !plan.has(Axis::Snapshots) || !Stream::new(seed, Purpose::INSTALLS).one_in(tenths, 10) {
        return Vec::new();
    }
    let nodes = 1..=u64::from(plan.nodes());
    nodes.map(|node| (0, Fault::Unlike { node, how: Oddity::FailsInstalls })).collect()
}

/// In some runs, gives each member its own log limits in bytes, equivalent to a small number of
/// entries.
fn log_bytes(plan: &Plan, seed: u64) -> Vec<(Ns, Fault)> {
    let (limited, heavy, mut s) = in_bytes(plan, seed);
    if !limited || !plan.has(Axis::Snapshots) {
        return Vec::new();
    }
    let entry = Command::HEAD_BYTES_MAX + u64::from(plan.work.padding) / 2;
    let limits = (1..=u64::from(plan.nodes())).map(|node| {
        let keep = entry * s.log_uniform(1, 64);
        let retained = entry * s.log_uniform(4, 256);
        let how = Oddity::LogBytes(LogBytes { keep, retained, growth: u32::from(heavy) });
        (0, Fault::Unlike { node, how })
    });
    limits.collect()
}

/// Generates per-node overrides in half of the runs. In some runs, all nodes also share one unusual
/// driver behaviour.
fn node_overrides(plan: &Plan, leanings: Biases, s: &mut Stream) -> Vec<(Ns, Fault)> {
    let (any, durable) = (s.one_in(1, 2), leanings.restarts);
    let drivers = [Oddity::KeepsAll, Oddity::TellsNoLabel, Oddity::ForgetsMarks];
    let shared = drivers.get(s.below(20) as usize).copied();
    let weights = match Theme::of(&plan.stratum) {
        Some(_) => [25, 15, 15, 12, 25, 4, 4],
        None => [50, 2, 26, 12, 4, 4, 2],
    };

    let mut all = Vec::new();
    for node in 1..=u64::from(plan.nodes()) {
        let odd = s.one_in(1, 3);
        let (by, percent) = (s.log_uniform(2, 64) as u32, s.log_uniform(50, 400) as u32);
        let bytes = s.log_uniform(2_000, 40_000);
        let how = match s.weighted(&weights) {
            0 => Oddity::Smaller { by },
            1 => Oddity::Timeouts { percent },
            2 => Oddity::DurableMachine,
            3 => Oddity::KeepsAll,
            4 => Oddity::SmallStore { bytes },
            5 => Oddity::TellsNoLabel,
            _ => Oddity::ForgetsMarks,
        };
        if durable && how != Oddity::DurableMachine {
            all.push((0, Fault::Unlike { node, how: Oddity::DurableMachine }));
        }
        all.extend(shared.map(|how| (0, Fault::Unlike { node, how })));
        // A small store that never compacts would stay full forever.
        let fits = shared != Some(Oddity::KeepsAll) || !matches!(how, Oddity::SmallStore { .. });
        if any && odd && fits {
            all.push((0, Fault::Unlike { node, how }));
        }
    }
    all
}

/// In one run out of 32, makes all disks about as slow as the election timeout for the whole run.
fn slow_disks(plan: &Plan, s: &mut Stream) -> Option<(Ns, Fault)> {
    let e = plan.knobs.election_ns;
    let (slow, write_ns) = (s.one_in(1, 32), s.log_uniform(e / 4, 3 * e));
    slow.then_some((0, Fault::SlowDisks { write_ns }))
}

/// Generates hanging disks and state machines in a sixth of the runs. Also generates failures of a
/// single node's state machine, at a random time or when a hang ends.
fn hangs(plan: &Plan, s: &mut Stream) -> Vec<(Ns, Fault)> {
    let e = plan.knobs.election_ns;
    let hang = s.one_in(plan.emphasis(&[Theme::Limits]), 6);
    let fail = s.one_in(plan.emphasis(&[Theme::Limits]), 12);
    let mut all = Vec::new();
    for at in times(plan, s.log_uniform(20 * e, 80 * e), s).into_iter().take(2) {
        let node = s.between(1, u64::from(plan.nodes()));
        let what = if s.one_in(1, 2) { Hanging::Disk } else { Hanging::Machine };
        let for_ns = if s.one_in(1, 4) { 0 } else { s.log_uniform(e, 30 * e) };
        if s.one_in(1, 3) && hang && what == Hanging::Machine {
            all.push((at, Fault::BreakMachine { node, skipped: false }));
        }
        if hang {
            all.push((at, Fault::Hang { node, what, for_ns }));
        }
    }
    for at in times(plan, s.log_uniform(20 * e, 80 * e), s).into_iter().take(1) {
        let node = s.between(1, u64::from(plan.nodes()));
        let skipped = s.one_in(1, 4);
        if fail {
            all.push((at, Fault::BreakMachine { node, skipped }));
        }
    }
    all
}

/// Generates permanent disk losses in a quarter of the runs, and disk wipes of removed members in
/// an eighth. Generates neither if only a quorum is healed, because the lost nodes could not be
/// replaced.
fn lost_disks(plan: &Plan, s: &mut Stream) -> Vec<(Ns, Fault)> {
    let e = plan.knobs.election_ns;
    let (lost, wiped) = (s.one_in(1, 4), s.one_in(1, 8));
    if plan.heal_quorum_only {
        return Vec::new();
    }
    let mut all = Vec::new();
    for node in 1..=u64::from(plan.nodes()) {
        if s.one_in(1, 4) && lost {
            all.push((0, Fault::Unlike { node, how: Oddity::ComesUnannounced }));
        }
    }
    for at in times(plan, s.log_uniform(20 * e, 80 * e), s) {
        let node = s.between(1, u64::from(plan.nodes()));
        let wipe = s.one_in(1, 2);
        match (lost, wiped, wipe) {
            (_, true, true) => all.push((at, Fault::WipeRemoved { node })),
            (true, _, false) => all.push((at, Fault::LoseDisk { node })),
            _ => {}
        }
    }
    all
}

/// Generates faults that are triggered by protocol events, in three out of four runs.
fn triggered_faults(plan: &Plan, s: &mut Stream) -> Vec<(Ns, Fault)> {
    let e = plan.knobs.election_ns;
    let any = s.one_in(3, 4);
    let gap = s.log_uniform(8 * e, 60 * e);
    let mut all = Vec::new();
    for at in times(plan, gap, s) {
        let moment = match s.weighted(&[16, 24, 16, 8, 10, 8, 10, 8]) {
            0 => Moment::Elected,
            1 => Moment::ChangeWritten,
            2 => Moment::OperationAccepted,
            3 => Moment::ProposalAccepted,
            4 => Moment::VoteWritten,
            5 => Moment::TailCut,
            6 => Moment::SnapshotWritten,
            _ => Moment::InstallBegun,
        };
        let strike = match s.weighted(&[16, 34, 12, 20, 18]) {
            0 => Strike::Kill,
            1 => Strike::PowerLoss,
            2 => Strike::PowerLossOfAll,
            3 => Strike::CutOff,
            _ => Strike::OldMessages,
        };
        let (one, some) = (s.between(1, u64::from(plan.nodes())), s.one_in(1, 4));
        let after_outputs = if s.one_in(1, 2) { s.below(8) } else { 64 };
        let at_once = s.one_in(1, 4);
        let for_ns = s.log_uniform(e / 10, 30 * e);
        let (node, for_ns) = (if some { one } else { 0 }, if at_once { 0 } else { for_ns });
        if any {
            all.push((at, Fault::AtMoment { moment, node, after_outputs, strike, for_ns }));
        }
    }
    all
}

/// Generates the operator requests that follow healing, in two out of three runs. Generates none if
/// only a quorum is healed, because a membership change could then lose the quorum.
fn maintenance(plan: &Plan, s: &mut Stream) -> Vec<(Ns, Fault)> {
    let nodes = u64::from(plan.nodes());
    let busy = s.one_in(2, 3) && !plan.heal_quorum_only;
    let count = if busy { s.between(1, 8) } else { 0 };
    let mut all = Vec::new();
    // In each run, make a random subset of the request kinds very unlikely.
    let weights =
        [24, 12, 14, 8, 8, 6, 10, 10, 10, 8].map(|weight| if s.one_in(2, 3) { weight } else { 1 });
    let (mut member, mut kind) = (0, 0);
    for step in 0..count {
        // Often repeat the previous member or the previous kind of request.
        let (other, other_kind) = (s.between(1, nodes), s.weighted(&weights));
        (member, kind) = match s.weighted(&[2, 2, 1]) {
            1 if step > 0 => (member, other_kind),
            2 if step > 0 => (other, kind),
            _ => (other, other_kind),
        };
        let (percent, lease) = (s.log_uniform(25, 800) as u32, s.one_in(1, 2));
        let mut voters: Vec<u64> = (1..=nodes).collect();
        s.shuffle(&mut voters);
        voters.truncate(s.between(1, nodes.min(5)) as usize);
        voters.sort();
        let best = s.one_in(1, 2);
        let witnesses = plan.operate.witnesses || plan.conditions.witnesses;
        let some = s.one_in(1, 2);
        let what = match kind {
            0 => Operation::AddVoter { member, witness: false, life: 0 },
            1 => Operation::Remove { member },
            2 => Operation::Transfer { to: if best { 0 } else { member }, replace: false },
            3 => Operation::ReplaceVoters { voters, explicit_leave: false },
            4 if witnesses => Operation::ToWitness { member },
            4 | 5 => Operation::Demote { member },
            6 => Operation::Settings { election_percent: percent, lease },
            7 => Operation::TakeSnapshot,
            8 => Operation::Shutdown,
            _ => Operation::PromoteNow { member },
        };
        let local = matches!(what, Operation::TakeSnapshot | Operation::Shutdown) && some;
        let node = if local { member } else { 0 };
        all.push((plan.chaos_ns, Fault::Upkeep { node, what }));
    }
    all
}
