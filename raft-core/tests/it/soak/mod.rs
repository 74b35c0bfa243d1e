//! The soak test: long seeded runs of random requests and faults.
//!
//! A run picks each event by the weights of its [`Profile`], and checks the invariants after every
//! event. At the end all faults are healed, and the members must converge unless a disk was
//! replaced. The nightly tests run many seeds, and also require that the runs reached the
//! situations that the profile exists for.

mod checks;
mod events;
mod heal;
mod profiles;
mod requests;

use std::collections::BTreeMap;

use raft_cluster::{Checks, Cluster, Random, Server};
use raft_core::{ConfigLevel, Envelope, Input};

use self::{checks::Record, profiles::Profile};
use crate::rig::MS;

/// Comparing all logs is slow, so it happens only once in this many events.
const LOG_CHECK_INTERVAL: u64 = 128;

/// The violated invariant, if there is one.
type Verdict = Result<(), String>;

/// How often each situation was reached.
type Coverage = BTreeMap<&'static str, usize>;

/// One run.
struct Soak {
    profile: Profile,
    cluster: Cluster,
    random: Random,
    /// Completed work that was not yet reported, with the id of its server.
    unreported: Vec<(u64, Input)>,
    /// Old messages that may be delivered again at any time.
    archive: Vec<Envelope>,
    /// Whether a disk was replaced. The group may then be unable to make progress.
    wiped: bool,
    record: Record,
    coverage: Coverage,
}

impl Soak {
    fn new(profile: Profile, seed: u64) -> Result<Self, String> {
        let mut random = Random::new(seed);
        let mut cluster = Cluster::with_voters(3, profile.spares, &profile.options, Checks::All)?;
        cluster.records_history = true;
        cluster.slow_parcels = true;

        for server in &mut cluster.servers {
            set_slow(server, profile.lazy);
            if profile.lazy {
                server.clock.offset_ns = random.below(300 * MS).into();
            }
            if random.flip() {
                server.clock.rate_ppm += profile.drift_ppm;
            } else {
                server.clock.rate_ppm -= profile.drift_ppm;
            }
            server.boot(cluster.now, |boot| boot.seed += seed << 16).map_err(|e| e.to_string())?;
        }

        Ok(Self {
            profile,
            cluster,
            random,
            unreported: Vec::new(),
            archive: Vec::new(),
            wiped: false,
            record: Record::default(),
            coverage: Coverage::new(),
        })
    }

    fn run(&mut self) -> Verdict {
        for number in 1..=self.profile.length {
            let event = *self.random.weighted(&self.profile.events).ok_or("all weights are 0")?;
            let locate = |why| format!("event {number} ({event:?}): {why}");
            self.play(event).and_then(|()| self.check()).map_err(locate)?;
            self.check_leases().map_err(locate)?;
            if number.is_multiple_of(LOG_CHECK_INTERVAL) {
                self.cluster.check_logs().map_err(String::from).map_err(locate)?;
            }
        }

        self.heal().map_err(|why| format!("after healing: {why}"))
    }

    fn server(&mut self, id: u64) -> &mut Server {
        &mut self.cluster.servers[id as usize - 1]
    }

    fn any_id(&mut self) -> u64 {
        1 + self.random.below(self.cluster.servers.len() as u64)
    }

    fn count(&mut self, situation: &'static str, times: usize) {
        if times > 0 {
            *self.coverage.entry(situation).or_default() += times;
        }
    }

    /// Describes each node on a line of its own.
    fn describe(&self) -> String {
        let line = |Server { node, up, .. }: &Server| {
            let (configuration, index, _) = node.configuration(ConfigLevel::InForce);
            let status = node.status();
            let lifecycle = node.lifecycle();
            format!("\n{status} up={up} {lifecycle:?} {:?} at {index}", configuration.parts())
        };
        self.cluster.servers.iter().map(line).collect()
    }
}

fn set_slow(server: &mut Server, slow: bool) {
    server.slow_disk = slow;
    server.slow_apply = slow;
    server.slow_reads = slow;
    server.slow_takes = slow;
    server.late_polls = slow;
}

/// Runs the seeds `1..=seeds`. Returns their total coverage, or the first violation.
fn soak(profile: impl Fn(u64) -> Profile, seeds: u64) -> Result<Coverage, String> {
    let mut total = Coverage::new();
    for seed in 1..=seeds {
        let mut soak = Soak::new(profile(seed), seed)?;
        soak.run().map_err(|why| format!("seed {seed}, {why}{}", soak.describe()))?;
        for (situation, count) in soak.coverage {
            *total.entry(situation).or_default() += count;
        }
    }
    Ok(total)
}

/// Requires that the runs passed, and that they reached each situation more than `times` times.
#[track_caller]
fn require(result: &Result<Coverage, String>, times: usize, situations: &[&str]) {
    let coverage = result.as_ref().unwrap_or_else(|why| panic!("{why}"));
    for situation in situations {
        let count = coverage.get(situation).copied().unwrap_or(0);
        assert!(count > times, "{situation}: {count} times, expected over {times}; {coverage:#?}");
    }
}

#[test]
fn the_first_seeds_of_every_profile_violate_no_invariant() {
    for (profile, result) in [
        ("driver", soak(profiles::driver, 12)),
        ("membership", soak(profiles::membership, 12)),
        ("operator", soak(profiles::operator, 6)),
        ("snapshots", soak(profiles::snapshots, 12)),
        ("leases", soak(|_| profiles::leases(100_000), 2)),
    ] {
        if let Err(why) = result {
            panic!("{profile}: {why}");
        }
    }
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn no_legal_driver_violates_an_invariant() {
    let situations = [
        "proposal applied",
        "proposal superseded",
        "proposal unknown",
        "proposal refused",
        "read served",
        "entries fetched for a peer",
        "snapshot installed",
        "crash",
        "leader elected",
        "change begun",
    ];
    require(&soak(profiles::driver, 300), 10, &situations);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn random_membership_changes_are_safe_and_converge() {
    let situations = [
        "change begun",
        "operation succeeded",
        "operation failed",
        "joint configuration",
        "configuration reverted",
        "witness at the end",
        "removed at the end",
        "quarantined",
        "snapshot installed",
        "leader elected",
        "crash",
    ];
    require(&soak(profiles::membership, 300), 5, &situations);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn every_request_ends_once_with_a_correct_result() {
    let situations = [
        "proposal applied",
        "proposal unknown",
        "proposal refused",
        "linearizable read",
        "lease read",
        "read through the log",
        "local read",
        "read failed",
        "operation succeeded",
        "operation failed",
        "lease held",
        "disabled at the end",
        "leader elected",
    ];
    require(&soak(profiles::operator, 100), 20, &situations);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn frequent_snapshots_are_safe_and_converge() {
    let situations = [
        "snapshot taken",
        "snapshot installed",
        "snapshot replaced the log",
        "snapshot kept the log",
        "snapshot discarded",
        "log compacted",
        "crash",
        "leader elected",
    ];
    require(&soak(profiles::snapshots, 300), 10, &situations);
}

/// Tests a rule from §6.4.1 of the Raft thesis. The scenario comes from another Raft
/// implementation: RaftedValue.
#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn no_lease_overlaps_a_later_leader_while_clocks_keep_their_bound() {
    let result = soak(|_| profiles::leases(100_000), 24);
    require(&result, 20_000, &["lease held"]);
    require(&result, 100, &["transfer begun"]);
    require(&result, 200, &["leader elected"]);
}

/// Tests a rule from §6.4.1 of the Raft thesis. The scenario comes from another Raft
/// implementation: RaftedValue.
#[test]
fn excessive_clock_drift_violates_the_lease_bound() {
    // Shows that the test above can fail.
    let violation = soak(|_| profiles::leases(600_000), 24).unwrap_err();
    assert!(violation.contains("inv:lease-bound"), "{violation}");
}
