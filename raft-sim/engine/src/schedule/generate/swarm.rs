//! Generates the plan and the schedule of a run from a seed.
//!
//! Enabling all faults at once hides bugs that a single kind of fault would reveal, so each common
//! axis is enabled in about half of the runs. This is swarm testing (Groce et al., ISSTA 2012).
//! Every parameter is sampled whether or not its axis is enabled, so forcing an axis on or off does
//! not shift the other random values. The ranges are listed in `docs/reference/plans.md`.

pub use super::profile::{ProfileId, UnknownProfile};
use crate::{
    random::{
        sample,
        stream::{Purpose, Stream},
        token::SeedToken,
    },
    schedule::{
        Schedule,
        axes::AxisFilter,
        generate::{
            admission,
            biases::{self, Biases},
            driver, embed,
            focus::Focus,
            harsh, operate, ops, runtime,
            theme::Theme,
            timed,
        },
        plan::{
            AxisId, DiskPlan, Knobs, NetPlan, OperatePlan, Plan, PoisonPlan, RecoveryPlan,
            ReplacePlan, SnapshotPlan, TimedPlan, VersionPlan, WorkPlan,
        },
        regions::Regions,
    },
    units::{Chance, Ns},
};

/// The stratum of the plans that have a random subset of the faults.
pub(super) const BROAD_STRATUM: &str = "swarm";

const US: Ns = 1_000;
const MS: Ns = 1_000_000;

/// Generates the plan for `seed` under `profile`.
///
/// # Errors
/// Returns [`UnknownProfile`] if there is no such profile.
pub fn plan(profile: &str, seed: u64) -> Result<Plan, UnknownProfile> {
    plan_with(profile, seed, &AxisFilter::default())
}

/// Generates a plan like [`plan`], with the axes in `filter` forced on or off. An axis that is
/// forced on has the intensity that the seed sampled for it.
///
/// # Errors
/// Returns [`UnknownProfile`] if there is no profile called `name`.
pub fn plan_with(name: &str, seed: u64, filter: &AxisFilter) -> Result<Plan, UnknownProfile> {
    Ok(ProfileId::plan(name.parse()?, seed, filter))
}

impl ProfileId {
    /// Generates the plan for `seed` under this profile, like [`plan_with`].
    #[must_use]
    pub fn plan(self, seed: u64, filter: &AxisFilter) -> Plan {
        let SampledPlan { mut plan, axes } = sample_plan(self, seed);
        let theme = Theme::of(&plan.stratum);
        let theme_axes = theme.map_or(&[][..], |theme| theme.added_axes(seed));
        let selected = [&axes, self.added_axes(), theme_axes].concat();

        plan.until_heal = theme == Some(Theme::Idle);
        plan.keep_only(&filter.apply(&selected));
        plan
    }
}

/// A plan to which its selection of axes has not been applied yet.
struct SampledPlan {
    /// The settings, sampled as if every kind of fault were enabled.
    plan: Plan,
    /// The kinds of fault that the seed selects.
    axes: Vec<AxisId>,
}

/// Samples a broad plan, and adjusts it for the theme, biases and focus of the run.
fn sample_plan(id: ProfileId, seed: u64) -> SampledPlan {
    let mut random = Stream::new(seed, Purpose::PLAN);
    let Stratum { name: stratum, mut axes } = Stratum::sample(&mut random, id == ProfileId::Calm);
    let SampledPlan { mut plan, axes: rare } = sample_broad_plan(id, stratum, seed, &mut random);
    if id == ProfileId::Driver {
        let axes = embed::shape(&mut plan, &mut Stream::new(seed, Purpose::DRIVER_PLAN));
        return SampledPlan { plan, axes };
    }

    match stratum {
        "calm" => {}
        "single-axis" => axes = rare.first().map_or(axes, |axis| vec![*axis]),
        _ => axes.extend(rare),
    }
    if id.is_harsh() && matches!(stratum, BROAD_STRATUM | "everything") {
        axes.extend(Biases::of(stratum, seed).axes());
    }

    if let Some(theme) = Theme::sample(id, stratum, seed) {
        let mut random = Stream::new(seed, Purpose::THEME_PLAN);
        plan.stratum = theme.name().to_owned();
        axes = theme.axes(&mut random);
        theme.shape(&mut plan, &mut random);
    }
    if id.is_harsh() {
        harsh::adjust_plan(&mut plan, seed);
        biases::apply_biases(&mut plan, seed);
        let mut random = Stream::new(seed, Purpose::FOCUS);
        if let Some(focus) = Focus::sample(&plan.stratum, &mut random) {
            focus.narrow(&mut axes, &mut random);
            focus.shape(&mut plan, &mut random);
        }
    }
    if id.is_for_runtime() {
        runtime::adjust_axes(&mut axes, has_named_groups(id, &plan.stratum), seed);
    }

    drop_incompatible_axes(&mut axes, id.is_harsh());
    SampledPlan { plan, axes }
}

/// Samples every size and rate, and returns them with the rare axes that `seed` selects.
fn sample_broad_plan(id: ProfileId, stratum: &str, seed: u64, random: &mut Stream) -> SampledPlan {
    let length = id.length();
    let voters = sample_voters(random, id.is_harsh());
    let election_ns = random.log_uniform(100 * MS, 300 * MS);
    let mut knobs = sample_knobs(random, election_ns);
    // Leases rely on voters promising not to elect another leader, which they do only with
    // check-quorum.
    knobs.lease = Stream::new(seed, Purpose::READS).one_in(2, 3) && knobs.check_quorum;

    let net = sample_net(random, election_ns);
    let disk = sample_disk(random, election_ns, voters);
    let timed = sample_timed(random, election_ns);
    let chaos_ns = election_ns * random.between(length.chaos_elections / 2, length.chaos_elections);

    // The rare axes use two streams: one for those before `AxisId::Admission`, and one for the rest.
    let first_rare = &mut Stream::new(seed, Purpose::RARE);
    let second_rare = &mut Stream::new(seed, Purpose::AMOUNTS);
    let axes = sample_rare_axes(first_rare, second_rare);

    // The order of the fields is that of the samples, on which every seed token depends.
    let plan = Plan {
        profile: id.name().to_owned(),
        voters,
        stratum: stratum.to_owned(),
        axes: Vec::new(),
        chaos_ns,
        events_max: length.events_max,
        heal_quorum_only: random.one_in(1, 2),
        chaos_from_start: random.one_in(1, 2),
        knobs,
        net,
        disk,
        timed,
        work: sample_work(random, length.ops, election_ns, chaos_ns),
        snapshots: sample_snapshots(random),
        operate: sample_operate(random, election_ns, voters),
        versions: sample_versions(first_rare, election_ns, voters),
        poison: PoisonPlan { gap_ns: first_rare.log_uniform(20 * election_ns, 100 * election_ns) },
        replace: ReplacePlan {
            gap_ns: first_rare.log_uniform(20 * election_ns, 100 * election_ns),
        },
        recovery: RecoveryPlan {
            gap_ns: first_rare.log_uniform(10 * election_ns, 60 * election_ns),
        },
        admission: admission::sample_admission(second_rare, election_ns),
        pressure: driver::sample_pressure(second_rare, election_ns),
        unreachable: driver::sample_unreachable(second_rare, election_ns),
        disable: driver::sample_disable(second_rare, election_ns),
        policy: driver::sample_policy(second_rare, election_ns),
        conditions: operate::sample_conditions(second_rare, election_ns),
        founding: operate::sample_founding(second_rare, election_ns),
        regions: Regions::default(),
        until_heal: false,
        reads_at_leader: false,
    };
    SampledPlan { plan, axes }
}

/// Drops each axis that another one excludes. Harsh profiles allow disk replacement together with
/// membership changes.
fn drop_incompatible_axes(axes: &mut Vec<AxisId>, is_harsh: bool) {
    let mut excluding = axes.clone();
    if is_harsh {
        excluding.retain(|axis| *axis != AxisId::Replace);
    }
    axes.retain(|axis| !excluding.iter().any(|other| other.excludes(*axis)));
}

/// Returns whether the servers host named groups in a plan with this `profile` and `stratum`.
#[doc(hidden)]
pub fn has_named_groups(profile: ProfileId, stratum: &str) -> bool {
    matches!(profile, ProfileId::Groups | ProfileId::GroupsCorruption)
        || Theme::of(stratum) == Some(Theme::Groups)
}

/// Generates the client operations and faults for `plan` from `seed`. The name `system` is recorded
/// in the schedule.
#[must_use]
pub fn schedule(plan: Plan, seed: u64, system: &str) -> Schedule {
    let key = Stream::new(seed, Purpose::KEY).run_key();
    let core = timed::sample_healed_nodes(&plan, &mut Stream::new(seed, Purpose::HEAL));
    let drift_ppb = timed::sample_drift(&plan, &mut Stream::new(seed, Purpose::DRIFT));
    let faults = timed::sample_faults(&plan, seed);

    let mut ops = ops::sample_ops(&plan, &mut Stream::new(seed, Purpose::WORKLOAD));
    ops::sample_reads(&plan, &mut ops, &mut Stream::new(seed, Purpose::READS));
    admission::sample_terms(&plan, &mut ops, &mut Stream::new(seed, Purpose::TERMS));
    if let Some(focus) = plan.focus(seed) {
        focus.set_terms(&plan, &mut ops);
    }

    Schedule {
        version: Schedule::VERSION,
        system: system.to_owned(),
        token: Some(SeedToken { profile: plan.profile.clone(), seed }.to_string()),
        key,
        drawn: true,
        heal_at_ns: plan.chaos_ns,
        core,
        drift_ppb,
        ops,
        faults,
        exceptions: Vec::new(),
        script: None,
        unknown: raft_json::Map::new(),
        kept: crate::schedule::keep::Kept::default(),
        dropped: Vec::new(),
        plan,
    }
}

/// Whether a run has none, one, all or a random subset of the common kinds of fault.
struct Stratum {
    /// The name that is stored in the plan.
    name: &'static str,
    axes: Vec<AxisId>,
}

impl Stratum {
    /// Samples a stratum. Always consumes the same number of random words.
    fn sample(random: &mut Stream, is_calm_profile: bool) -> Self {
        let kind = random.weighted(&[1, 2, 1, 12]);
        let common = AxisId::common();
        let single = random.below(common.len() as u64) as usize;
        let subset_mask = random.word();

        match kind {
            _ if is_calm_profile => Self { name: "calm", axes: Vec::new() },
            0 => Self { name: "calm", axes: Vec::new() },
            1 => Self { name: "single-axis", axes: vec![common[single]] },
            2 => Self { name: "everything", axes: common.to_vec() },
            _ => {
                let bits = (0..common.len()).filter(|&bit| (subset_mask >> bit) & 1 == 1);
                Self { name: BROAD_STRATUM, axes: bits.map(|bit| common[bit]).collect() }
            }
        }
    }
}

/// Samples the rare axes of a plan. Consumes 16 words from each stream, so that adding an axis does
/// not shift other values. The axes from `admission` onwards use the `second` stream.
fn sample_rare_axes(first: &mut Stream, second: &mut Stream) -> Vec<AxisId> {
    let first_words: [u64; 16] = core::array::from_fn(|_| first.word());
    let second_words: [u64; 16] = core::array::from_fn(|_| second.word());
    let rare = AxisId::ALL.iter().filter_map(|axis| Some((*axis, axis.rare()?)));
    let (first_axes, second_axes): (Vec<_>, Vec<_>) =
        rare.partition(|(axis, _)| *axis < AxisId::Admission);
    let first_trials = first_axes.into_iter().zip(first_words);
    let second_trials = second_axes.into_iter().zip(second_words);

    let mut selected = Vec::new();
    for ((axis, one_in), word) in first_trials.chain(second_trials) {
        if sample::below(word, one_in) == 0 {
            selected.push(axis);
        }
    }

    // The main feature that the older protocol version lacks is skipping an entry, so often add
    // commands that no state machine can apply, which require a skip.
    let adds_poison = selected.contains(&AxisId::MixedVersions) && (first_words[15] & 1) == 0;
    if adds_poison && !selected.contains(&AxisId::Poison) {
        selected.push(AxisId::Poison);
    }
    selected
}

fn sample_versions(random: &mut Stream, election_ns: Ns, voters: u32) -> VersionPlan {
    // Either all nodes or about half of them start with the older protocol version. This includes
    // spare nodes; unused ids are dropped later.
    let are_all_old = random.one_in(1, 3);
    let old = (1..=u64::from(voters) + 3).filter(|_| random.one_in(1, 2) || are_all_old).collect();
    VersionPlan {
        old,
        gap_ns: random.log_uniform(5 * election_ns, 40 * election_ns),
        hostile: random.one_in(1, 3),
        finish: random.one_in(1, 2),
    }
}

fn sample_voters(random: &mut Stream, is_harsh: bool) -> u32 {
    let weights = if is_harsh { harsh::VOTERS } else { [4, 4, 42, 8, 30, 3, 9] };
    1 + random.weighted(&weights) as u32
}

fn sample_knobs(random: &mut Stream, election_ns: Ns) -> Knobs {
    Knobs {
        election_ns,
        election_jitter_ns: random.between(election_ns / 4, election_ns),
        heartbeat_ns: random.log_uniform(election_ns / 10, election_ns / 2),
        pre_vote: random.one_in(3, 4),
        check_quorum: random.one_in(7, 8),
        inflight_messages: random.log_uniform(1, 256) as u32,
        inflight_bytes: random.log_uniform(4 << 10, 1 << 20),
        append_entries: random.log_uniform(1, 256) as u32,
        append_bytes: random.log_uniform(64, 64 << 10),
        persist_inflight: random.log_uniform(1, 16) as u32,
        apply_inflight: random.log_uniform(1, 64) as u32,
        tail_bytes: random.log_uniform(1 << 10, 1 << 20),
        lease: false,
        clock_error_ppm: 0,
    }
}

fn sample_snapshots(random: &mut Stream) -> SnapshotPlan {
    SnapshotPlan {
        every_entries: random.log_uniform(8, 128) as u32,
        keep_entries: random.log_uniform(1, 64) as u32,
        fail_one_in: random.between(2, 12) as u32,
        refuse_one_in: random.between(2, 12) as u32,
    }
}

fn sample_operate(random: &mut Stream, election_ns: Ns, voters: u32) -> OperatePlan {
    // A voter set may have at most nine members.
    let spares_max = 9_u32.saturating_sub(voters).max(1);
    let spares = (random.between(1, 3) as u32).min(spares_max);
    OperatePlan {
        change_gap_ns: random.log_uniform(4 * election_ns, 40 * election_ns),
        spares,
        witnesses: random.one_in(1, 3),
        lead_gap_ns: random.log_uniform(4 * election_ns, 40 * election_ns),
    }
}

fn sample_net(random: &mut Stream, election_ns: Ns) -> NetPlan {
    let burst = random.log_uniform(2, 20) as u32;
    NetPlan {
        delay_min_ns: random.between(0, election_ns / 20),
        delay_mean_ns: random.log_uniform(election_ns / 100, election_ns * 3 / 10),
        // One in ten runs with message delays enabled has bimodal delays.
        tail: if random.one_in(1, 10) { Chance(1 << 22) } else { Chance(0) },
        tail_min_ns: election_ns,
        tail_max_ns: random.between(2 * election_ns, 30 * election_ns),
        loss: random.chance_ppm(1_000, 300_000),
        loss_burst: if random.one_in(1, 3) { burst } else { 0 },
        duplicate: random.chance_ppm(1_000, 300_000),
        duplicate_max: random.between(1, 3) as u32,
        duplicate_late_ns: random.log_uniform(election_ns, 20 * election_ns),
        hold: random.chance_ppm(1_000, 20_000),
        hold_max_ns: random.log_uniform(election_ns, 40 * election_ns),
    }
}

fn sample_disk(random: &mut Stream, election_ns: Ns, voters: u32) -> DiskPlan {
    let latency_mean_ns = random.log_uniform(election_ns / 1000, election_ns * 3 / 10);
    DiskPlan {
        latency_min_ns: random.between(10 * US, election_ns / 500),
        latency_mean_ns,
        stall: Chance(1 << 22),
        stall_min_ns: election_ns,
        stall_max_ns: 5 * election_ns,
        reorder: true,
        apply_mean_ns: random.log_uniform(10 * US, election_ns / 50),
        slow_node: random.between(1, u64::from(voters)),
        slow_factor: random.log_uniform(3, 30) as u32,
    }
}

fn sample_timed(random: &mut Stream, election_ns: Ns) -> TimedPlan {
    TimedPlan {
        clog_gap_ns: random.log_uniform(5 * election_ns, 50 * election_ns),
        clog_mean_ns: random.log_uniform(election_ns / 10, 5 * election_ns),
        clog_capacity: random.between(2, 64) as u32,
        partition_gap_ns: random.log_uniform(8 * election_ns, 40 * election_ns),
        partition_min_ns: election_ns,
        partition_mean_ns: random.log_uniform(2 * election_ns, 20 * election_ns),
        partition_drops: random.one_in(1, 2),
        crash_gap_ns: random.log_uniform(10 * election_ns, 80 * election_ns),
        down_max_ns: random.log_uniform(election_ns, 40 * election_ns),
        kill: true,
        power_loss: true,
        cluster_power_gap_ns: random.log_uniform(60 * election_ns, 240 * election_ns),
        quorum_loss: random.one_in(1, 2),
        pause_gap_ns: random.log_uniform(20 * election_ns, 200 * election_ns),
        pause_max_ns: random.log_uniform(election_ns, 20 * election_ns),
        drift_ppb: sample_drift_bound(random),
    }
}

/// Samples the maximum clock drift: up to 0.1% in three out of four runs, and up to 5% in the rest.
fn sample_drift_bound(random: &mut Stream) -> u32 {
    let max_ppb = if random.one_in(1, 4) { 50_000_000 } else { 1_000_000 };
    random.log_uniform(10_000, max_ppb) as u32
}

fn sample_work(random: &mut Stream, ops: u32, election_ns: Ns, chaos_ns: Ns) -> WorkPlan {
    let clients = random.between(1, 8) as u32;
    let keys = if random.one_in(1, 4) { 1 } else { random.between(2, 8) as u32 };

    // Spread the operations over a random fraction of the fault phase. Clients that are too fast
    // finish before any fault occurs, and clients that are too slow still have work left at the
    // end.
    let busy_ns = chaos_ns / 100 * random.between(20, 60);
    let think_ns = busy_ns / u64::from(ops.max(1)) * u64::from(clients);
    let burst = if random.one_in(1, 10) { random.between(16, 64) as u32 } else { 0 };
    let padding = if random.one_in(1, 4) { random.log_uniform(64, 4096) as u32 } else { 16 };

    WorkPlan {
        clients,
        keys,
        ops,
        think_mean_ns: think_ns.max(election_ns / 50),
        burst,
        timeout_ns: random.between(6 * election_ns, 16 * election_ns),
        padding,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_profile_names_the_known_ones() {
        assert_eq!(
            plan("defualt", 1).unwrap_err().to_string(),
            "unknown profile \"defualt\"; use one of: smoke, default, deep, soak, calm, harsh, runtime, \
             corruption, groups, groups-corruption, mixed, mixed-harsh, mixed-runtime, driver"
        );
    }

    #[test]
    fn strata_and_sizes_occur_as_often_as_planned() {
        let plans: Vec<Plan> = (0..4000).map(|seed| plan("default", seed).unwrap()).collect();
        let count = |keep: &dyn Fn(&Plan) -> bool| plans.iter().filter(|plan| keep(plan)).count();

        assert!((200..310).contains(&count(&|plan| plan.stratum == "calm")));
        assert!(
            (430..570)
                .contains(&count(&|plan| plan.stratum == "single-axis" && plan.axes.len() == 1))
        );
        assert!((200..310).contains(&count(&|plan| plan.stratum == "everything")));
        assert!((1580..1790).contains(&count(&|plan| plan.voters == 3)));
        assert!((1100..1300).contains(&count(&|plan| plan.voters == 5)));

        for axis in AxisId::common() {
            let on = count(&|plan| plan.has(*axis));
            // Plans with `replace` or `recovery` exclude membership changes.
            let fewest = if *axis == AxisId::Membership { 1550 } else { 1700 };
            assert!((fewest..2050).contains(&on), "{} is on in {on} of 4000", axis.name());
        }

        for axis in [AxisId::Replace, AxisId::Recovery] {
            let on = count(&|plan| plan.has(axis));
            assert!((80..160).contains(&on), "{} is on in {on} of 4000", axis.name());
        }
        for axis in [AxisId::MixedVersions, AxisId::Poison] {
            let on = count(&|plan| plan.has(axis));
            let more = if axis == AxisId::Poison { 100 } else { 0 };
            assert!((190..300).contains(&(on - more)), "{} is on in {on} of 4000", axis.name());
        }
        for axis in AxisId::OF_NODES.iter().skip_while(|axis| **axis != AxisId::Admission) {
            let on = count(&|plan| plan.has(*axis));
            let one_in = axis.rare().unwrap() as usize;
            // A rare kind of fault never appears in a fault-free (`calm`) run, and a `single-axis`
            // run has at most one.
            let expected = 4000 * 15 / 16 / one_in;
            assert!(
                (expected * 3 / 4..expected * 6 / 5).contains(&on),
                "{} is on in {on}",
                axis.name()
            );
        }
    }

    #[test]
    fn plans_are_functions_of_the_seed() {
        for profile in ProfileId::ALL {
            for seed in 0..50 {
                let a = plan(profile.name(), seed).unwrap();
                assert_eq!(a, plan(profile.name(), seed).unwrap());
                assert!(*profile != ProfileId::Calm || a.axes.is_empty());
            }

            // A schedule takes much longer to generate than its plan.
            let generate = || schedule(plan(profile.name(), 1).unwrap(), 1, "x");
            assert_eq!(generate(), generate());
        }
    }

    #[test]
    fn golden_plan() {
        let plan = plan("default", 0x00c0_ffee).unwrap();
        expect_test::expect_file!["../../../../testdata/plans/rs1-default-00c0ffee.json"]
            .assert_eq(&(raft_json::to_string_pretty(&plan).unwrap() + "\n"));
    }
}
