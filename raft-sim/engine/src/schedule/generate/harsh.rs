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
            biases::{self, Biases},
            focus::Focus,
            injection::Injection,
            theme::Theme,
            timed::times,
        },
        plan::{AxisId, Plan},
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

    /// Returns whether this plan belongs to a profile of the runtime.
    pub(super) fn is_for_runtime(&self) -> bool {
        self.profile.parse().is_ok_and(ProfileId::is_for_runtime)
    }

    /// Returns the scenario on which the run of `seed` focuses, if any.
    pub(super) fn focus(&self, seed: u64) -> Option<Focus> {
        if !self.is_harsh() {
            return None;
        }
        Focus::sample(&self.stratum, &mut Stream::new(seed, Purpose::FOCUS))
    }

    /// Returns the factor for the probability of a rare setting that matters to the `themes`.
    pub(super) fn emphasis(&self, themes: &[Theme]) -> u64 {
        if Theme::of(&self.stratum).is_some_and(|theme| themes.contains(&theme)) { 3 } else { 1 }
    }

    /// Returns the number of nodes that timed faults may target: all nodes in a harsh profile or `driver`,
    /// and otherwise only the initial voters.
    pub(super) fn fault_targets(&self) -> u32 {
        if self.is_harsh() || self.is_for_drivers() { self.nodes() } else { self.voters }
    }
}

/// Generates the faults that are specific to `harsh` and the profiles that extend it.
pub(super) fn faults(plan: &Plan, seed: u64) -> Vec<Injection> {
    if !plan.is_harsh() {
        return Vec::new();
    }

    let mut random = Stream::new(seed, Purpose::HARSH);
    let mut faults = vec![Injection::at_start(Fault::Strict { also: DEMANDS.to_vec() })];
    if !plan.axes.is_empty() {
        faults.extend(node_overrides(plan, Biases::of(&plan.stratum, seed), &mut random));
        faults.extend(hangs(plan, &mut random));
        faults.extend(slow_disks(plan, &mut random));
        faults.extend(lost_disks(plan, &mut random));
        faults.extend(wiped_disks(plan, &mut Stream::new(seed, Purpose::WIPES)));
        faults.extend(triggered_faults(plan, &mut Stream::new(seed, Purpose::MOMENTS)));
    }

    faults.extend(maintenance(plan, &mut Stream::new(seed, Purpose::UPKEEP)));
    faults.extend(biases::faults(plan, seed));
    faults.extend(log_bytes(plan, seed));
    faults.extend(chunks(plan, seed));
    faults.extend(failed_installs(plan, seed));
    if let Some(focus) = plan.focus(seed) {
        faults.extend(focus.faults(plan, &mut Stream::new(seed, Purpose::EPISODES)));
    }
    faults
}

/// Whether a run limits its logs in bytes, and whether its entries are large.
struct LogSizing {
    is_limited: bool,
    has_large_entries: bool,
    /// The stream for related samples.
    random: Stream,
}

impl LogSizing {
    fn sample(plan: &Plan, seed: u64) -> Self {
        let mut random = Stream::new(seed, Purpose::LOG_BYTES);
        let is_theme = Theme::of(&plan.stratum) == Some(Theme::Growth);
        Self {
            is_limited: random.one_in(1, 4) || is_theme,
            has_large_entries: random.one_in(1, 4) || is_theme,
            random,
        }
    }
}

/// In some runs, makes entries so large that their bytes trigger a snapshot before their count
/// does.
pub(super) fn adjust_plan(plan: &mut Plan, seed: u64) {
    let sizing = LogSizing::sample(plan, seed);
    if sizing.is_limited && sizing.has_large_entries {
        plan.work.padding = 8 << 10;
    }
}

/// Enables chunked snapshot transfers in a quarter of the runs with snapshots, and in those that
/// focus on one unhealthy member.
fn chunks(plan: &Plan, seed: u64) -> Option<Injection> {
    let mut random = Stream::new(seed, Purpose::CHUNKS);
    let is_chunked = random.one_in(1, 4) || plan.focus(seed) == Some(Focus::UnhealthyMember);
    if !is_chunked || !plan.has(AxisId::Snapshots) {
        return None;
    }

    // Scale the chunk size with the entry size, so that the number of chunks stays about the same.
    let bytes = random.log_uniform(8, 64) as u32 * (plan.work.padding / 256).max(1);
    let window = random.between(1, 4) as u32;
    Some(Injection::at_start(Fault::Chunks { bytes, window }))
}

/// In a tenth of the runs with snapshots, or more with some themes, makes the first attempt at each
/// snapshot installation fail on every node.
fn failed_installs(plan: &Plan, seed: u64) -> Vec<Injection> {
    let tenths = plan.emphasis(&[Theme::Snapshots, Theme::Witnesses]);
    if !plan.has(AxisId::Snapshots) || !Stream::new(seed, Purpose::INSTALLS).one_in(tenths, 10) {
        return Vec::new();
    }

    let nodes = 1..=u64::from(plan.nodes());
    nodes.map(|node| override_node(node, Oddity::FailsInstalls)).collect()
}

/// In some runs, gives each member its own log limits in bytes, equivalent to a small number of
/// entries.
fn log_bytes(plan: &Plan, seed: u64) -> Vec<Injection> {
    let LogSizing { is_limited, has_large_entries, mut random } = LogSizing::sample(plan, seed);
    if !is_limited || !plan.has(AxisId::Snapshots) {
        return Vec::new();
    }

    let entry_bytes = Command::HEAD_BYTES_MAX + u64::from(plan.work.padding) / 2;
    let growth = if has_large_entries { 1 } else { 0 };

    let mut faults = Vec::new();
    for node in 1..=u64::from(plan.nodes()) {
        let keep = entry_bytes * random.log_uniform(1, 64);
        let retained = entry_bytes * random.log_uniform(4, 256);
        faults.push(override_node(node, Oddity::LogBytes(LogBytes { keep, retained, growth })));
    }
    faults
}

/// Makes `node` differ from the other nodes for the whole run.
pub(super) fn override_node(node: u64, how: Oddity) -> Injection {
    Injection::at_start(Fault::Unlike { node, how })
}

/// Generates per-node overrides in half of the runs. In some runs, all nodes also share one unusual
/// driver behaviour.
fn node_overrides(plan: &Plan, biases: Biases, random: &mut Stream) -> Vec<Injection> {
    let is_enabled = random.one_in(1, 2);
    let drivers = [Oddity::KeepsAll, Oddity::TellsNoLabel, Oddity::ForgetsMarks];
    // Each of the three behaviours is shared in one run out of 20.
    let shared = drivers.get(random.below(20) as usize).copied();
    let weights = match Theme::of(&plan.stratum) {
        Some(_) => [25, 15, 15, 12, 25, 4, 4],
        None => [50, 2, 26, 12, 4, 4, 2],
    };

    let mut faults = Vec::new();
    for node in 1..=u64::from(plan.nodes()) {
        let is_overridden = random.one_in(1, 3);
        let by = random.log_uniform(2, 64) as u32;
        let percent = random.log_uniform(50, 400) as u32;
        let bytes = random.log_uniform(2_000, 40_000);
        let how = match random.weighted(&weights) {
            0 => Oddity::Smaller { by },
            1 => Oddity::Timeouts { percent },
            2 => Oddity::DurableMachine,
            3 => Oddity::KeepsAll,
            4 => Oddity::SmallStore { bytes },
            5 => Oddity::TellsNoLabel,
            _ => Oddity::ForgetsMarks,
        };

        if biases.restarts && how != Oddity::DurableMachine {
            faults.push(override_node(node, Oddity::DurableMachine));
        }
        if let Some(shared) = shared {
            faults.push(override_node(node, shared));
        }
        // A small store that never compacts would stay full forever.
        let fits = shared != Some(Oddity::KeepsAll) || !matches!(how, Oddity::SmallStore { .. });
        if is_enabled && is_overridden && fits {
            faults.push(override_node(node, how));
        }
    }
    faults
}

/// In one run out of 32, makes all disks about as slow as the election timeout for the whole run.
fn slow_disks(plan: &Plan, random: &mut Stream) -> Option<Injection> {
    let election_ns = plan.knobs.election_ns;
    let is_enabled = random.one_in(1, 32);
    let write_ns = random.log_uniform(election_ns / 4, 3 * election_ns);
    is_enabled.then_some(Injection::at_start(Fault::SlowDisks { write_ns }))
}

/// Samples the start times of a fault that occurs every 20 to 80 election timeouts on average.
fn infrequent_times(plan: &Plan, random: &mut Stream) -> Vec<Ns> {
    let election_ns = plan.knobs.election_ns;
    let gap_ns = random.log_uniform(20 * election_ns, 80 * election_ns);
    times(plan, gap_ns, random)
}

/// Generates hanging disks and state machines in a sixth of the runs, or in half of those with the
/// theme `limits`. Also generates failures of a single node's state machine, at a random time or when
/// a hang ends.
fn hangs(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let election_ns = plan.knobs.election_ns;
    let has_hangs = random.one_in(plan.emphasis(&[Theme::Limits]), 6);
    let has_failures = random.one_in(plan.emphasis(&[Theme::Limits]), 12);

    let mut faults = Vec::new();
    for at in infrequent_times(plan, random).into_iter().take(2) {
        let node = random.between(1, u64::from(plan.nodes()));
        let what = if random.one_in(1, 2) { Hanging::Disk } else { Hanging::Machine };
        let is_permanent = random.one_in(1, 4);
        let for_ns =
            if is_permanent { 0 } else { random.log_uniform(election_ns, 30 * election_ns) };
        if random.one_in(1, 3) && has_hangs && what == Hanging::Machine {
            faults.push(Injection::new(at, Fault::BreakMachine { node, skipped: false }));
        }
        if has_hangs {
            faults.push(Injection::new(at, Fault::Hang { node, what, for_ns }));
        }
    }

    for at in infrequent_times(plan, random).into_iter().take(1) {
        let node = random.between(1, u64::from(plan.nodes()));
        let skipped = random.one_in(1, 4);
        if has_failures {
            faults.push(Injection::new(at, Fault::BreakMachine { node, skipped }));
        }
    }
    faults
}

/// Generates permanent disk losses in a quarter of the runs, and disk wipes of removed members in
/// an eighth. Generates neither if only a quorum is healed, because the lost nodes could not be
/// replaced.
fn lost_disks(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let has_losses = random.one_in(1, 4);
    let has_wipes = random.one_in(1, 8);
    if plan.heal_quorum_only {
        return Vec::new();
    }

    let mut faults = Vec::new();
    for node in 1..=u64::from(plan.nodes()) {
        if random.one_in(1, 4) && has_losses {
            faults.push(override_node(node, Oddity::ComesUnannounced));
        }
    }

    for at in infrequent_times(plan, random) {
        let node = random.between(1, u64::from(plan.nodes()));
        let is_wipe = random.one_in(1, 2);
        if is_wipe && has_wipes {
            faults.push(Injection::new(at, Fault::WipeRemoved { node }));
        } else if !is_wipe && has_losses {
            faults.push(Injection::new(at, Fault::LoseDisk { node }));
        }
    }
    faults
}

/// In a tenth of the runs, gives the disks ids, and wipes disks that then keep their incarnation. The
/// runtime cannot reuse an incarnation.
fn wiped_disks(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    if plan.heal_quorum_only || plan.is_for_runtime() || !random.one_in(1, 10) {
        return Vec::new();
    }

    let nodes = u64::from(plan.nodes());
    let mut faults: Vec<_> =
        (1..=nodes).map(|node| override_node(node, Oddity::KeepsIncarnation)).collect();
    for at in infrequent_times(plan, random) {
        faults.push(Injection::new(at, Fault::LoseDisk { node: random.between(1, nodes) }));
    }
    faults
}

/// Generates faults that are triggered by protocol events, in three out of four runs.
fn triggered_faults(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let election_ns = plan.knobs.election_ns;
    let is_enabled = random.one_in(3, 4);
    let gap = random.log_uniform(8 * election_ns, 60 * election_ns);

    let mut faults = Vec::new();
    for at in times(plan, gap, random) {
        let moment = match random.weighted(&[16, 24, 16, 8, 10, 8, 10, 8]) {
            0 => Moment::Elected,
            1 => Moment::ChangeWritten,
            2 => Moment::OperationAccepted,
            3 => Moment::ProposalAccepted,
            4 => Moment::VoteWritten,
            5 => Moment::TailCut,
            6 => Moment::SnapshotWritten,
            _ => Moment::InstallBegun,
        };
        let strike = match random.weighted(&[16, 34, 12, 20, 18]) {
            0 => Strike::Kill,
            1 => Strike::PowerLoss,
            2 => Strike::PowerLossOfAll,
            3 => Strike::CutOff,
            _ => Strike::OldMessages,
        };

        let target = random.between(1, u64::from(plan.nodes()));
        let node = if random.one_in(1, 4) { target } else { Fault::ANY_NODE };
        let after_outputs = if random.one_in(1, 2) { random.below(8) } else { Fault::AFTER_STEP };
        let is_instant = random.one_in(1, 4);
        let duration_ns = random.log_uniform(election_ns / 10, 30 * election_ns);
        let for_ns = if is_instant { 0 } else { duration_ns };
        if is_enabled {
            let fault = Fault::AtMoment { moment, node, after_outputs, strike, for_ns };
            faults.push(Injection::new(at, fault));
        }
    }
    faults
}

/// Generates the operator requests that follow healing, in two out of three runs. Generates none if
/// only a quorum is healed, because a membership change could then lose the quorum.
fn maintenance(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let nodes = u64::from(plan.nodes());
    let is_enabled = random.one_in(2, 3) && !plan.heal_quorum_only;
    let count = if is_enabled { random.between(1, 8) } else { 0 };
    let mut faults = Vec::new();

    // In each run, make a random subset of the request kinds very unlikely.
    let weights = [24, 12, 14, 8, 8, 6, 10, 10, 10, 8]
        .map(|weight| if random.one_in(2, 3) { weight } else { 1 });
    let mut member = 0;
    let mut kind = 0;
    for step in 0..count {
        // Often repeat the previous member or the previous kind of request.
        let new_member = random.between(1, nodes);
        let new_kind = random.weighted(&weights);
        match random.weighted(&[2, 2, 1]) {
            1 if step > 0 => kind = new_kind,
            2 if step > 0 => member = new_member,
            _ => {
                member = new_member;
                kind = new_kind;
            }
        }

        let percent = random.log_uniform(25, 800) as u32;
        let lease = random.one_in(1, 2);
        let mut voters: Vec<u64> = (1..=nodes).collect();
        random.shuffle(&mut voters);
        voters.truncate(random.between(1, nodes.min(5)) as usize);
        voters.sort();
        let leader_chooses = random.one_in(1, 2);
        let witnesses = plan.operate.witnesses || plan.conditions.witnesses;
        let targets_member = random.one_in(1, 2);

        let what = match kind {
            0 => Operation::AddVoter { member, witness: false, life: 0 },
            1 => Operation::Remove { member },
            2 => {
                let to = if leader_chooses { Operation::ANY_TARGET } else { member };
                Operation::Transfer { to, replace: false }
            }
            3 => Operation::ReplaceVoters { voters, explicit_leave: false },
            4 if witnesses => Operation::ToWitness { member },
            4 | 5 => Operation::Demote { member },
            6 => Operation::Settings { election_percent: percent, lease },
            7 => Operation::TakeSnapshot,
            8 => Operation::Shutdown,
            _ => Operation::PromoteNow { member },
        };
        let is_local =
            matches!(what, Operation::TakeSnapshot | Operation::Shutdown) && targets_member;
        let node = if is_local { member } else { Fault::TO_LEADER };
        faults.push(Injection::new(plan.chaos_ns, Fault::Upkeep { node, what }));
    }
    faults
}
