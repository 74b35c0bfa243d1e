//! Statistical tests of elections: how long a group is without a leader, and how often votes split.
//!
//! Randomised timeouts are the only part of Raft that relies on chance. The tests run many groups
//! with different seeds, and each group loses its leader once. The message delay is a tenth of the
//! minimum election timeout, as §9.1 recommends, and writes take a short time. Seeds are fixed and
//! all arithmetic uses integer nanoseconds, so the results are the same on every computer. Thesis
//! §9.1 (figures 9.1 to 9.3) and §3.4.

use std::collections::BTreeSet;

use raft_cluster::{Checks, Cluster, Random};
use raft_core::{Configuration, Input, Instant, Node, NodeId, Options, Term};

use crate::rig::*;

const NODES: u64 = 5;
/// The one-way message delay, which is a tenth of the minimum election timeout.
const DELAY: u64 = 15 * MS;
const WRITE: u64 = 2 * MS;

/// Boots the first `up` of five voters at time 0, with timers that depend on `seed`.
fn boot(options: &Options, seed: u64, up: u64) -> Cluster {
    let voters = Configuration::new((1..=NODES).map(NodeId)).unwrap();
    let mut cluster = Cluster::new(Checks::Node);
    cluster.now = Instant(0);

    for id in 1..=up {
        let disk = Disk::empty(hard_state(id));
        let mut server = Server::new(disk, voters.clone(), options.clone()).unwrap();
        server.boot(cluster.now, |boot| boot.seed = seed * 8 + id).unwrap();
        cluster.add(server);
    }
    cluster
}

/// A five-node group with a constant network delay and a constant write latency.
struct Group {
    cluster: Cluster,
    /// The duration of one write, in nanoseconds.
    write: u64,
    /// The time before which no write completes.
    outage: Instant,
    /// The completion time, sequence number and server of each write in flight.
    writes: BTreeSet<(Instant, u64, u64)>,
    started: u64,
}

impl Group {
    fn new(options: &Options, seed: u64, up: u64) -> Self {
        let mut cluster = boot(options, seed, up);
        cluster.servers.iter_mut().for_each(|server| server.slow_disk = true);
        Self { cluster, write: WRITE, outage: Instant(0), writes: BTreeSet::new(), started: 0 }
    }

    fn now(&self) -> Instant {
        self.cluster.now
    }

    /// Steps node `id` if it is running, and schedules the writes and messages that it starts.
    fn step(&mut self, id: u64, input: Input) {
        let Some(server) = self.cluster.server(id).ok().filter(|server| server.up) else { return };
        let now = self.now();
        let before = server.disk.pending.len();
        let _rejected = self.cluster.step(id, input).unwrap();

        for _ in before..self.cluster.server(id).unwrap().disk.pending.len() {
            self.started += 1;
            self.writes.insert((now.max(self.outage).plus(self.write), self.started, id));
        }
        self.cluster.net.schedule(|| vec![now.plus(DELAY)]);
    }

    /// Runs the next event and returns `true`, or returns `false` if that event is later than
    /// `end`.
    fn run_next_event(&mut self, end: Instant) -> bool {
        let timers = self.cluster.servers.iter().filter_map(|s| Some((s.due()?, s.id)));
        let (due, timer) = timers.min().unwrap();
        let write = self.writes.first().copied();
        let message = self.cluster.net.next_arrival();
        let events = write.map(|(at, ..)| at).into_iter().chain(message.map(|(at, _)| at));
        let next = events.fold(due, Instant::min);

        self.cluster.now = self.now().max(next.min(end));
        if next > end {
            return false;
        }

        if let Some((_, nth)) = message.filter(|(at, _)| *at == next) {
            let envelope = self.cluster.net.remove(nth);
            self.step(envelope.to.0, Input::Receive(Box::new(envelope)));
        } else if let Some((.., id)) = write.filter(|(at, ..)| *at == next) {
            self.writes.pop_first();
            let ack = self.cluster.server_mut(id).unwrap().disk.complete(0).unwrap();
            self.step(id, Input::Persisted(ack.unwrap()));
        } else {
            self.step(timer, Input::Tick);
        }
        true
    }

    fn term(&self) -> u64 {
        self.cluster.servers.iter().map(|server| server.node.term().0).max().unwrap()
    }

    fn run_until_elected(&mut self, timeout: u64) -> Option<u64> {
        let end = self.now().plus(timeout);
        while self.cluster.leader().is_none() && self.run_next_event(end) {}
        self.cluster.leader()
    }
}

/// The results of crashing the leader in many groups.
#[derive(Debug, Default)]
struct Tally {
    /// The time that each group was without a leader, in nanoseconds and in ascending order.
    downtimes: Vec<u64>,
    /// The number of elections that no candidate won, in the groups that elected a new leader.
    splits: u64,
    /// The number of groups that still had no leader after ten maximum election timeouts.
    leaderless: u64,
}

impl Tally {
    fn mean(&self) -> u64 {
        self.downtimes.iter().sum::<u64>() / self.downtimes.len() as u64
    }
}

/// Crashes the leader of each of `groups` groups at a random time, and measures the re-elections.
fn crash_leaders(options: &Options, groups: u64) -> Tally {
    let mut tally = Tally::default();
    for seed in 1..=groups {
        let mut group = Group::new(options, seed, NODES);
        // Make n1 the first leader, so that only the election after the crash is random.
        group.step(1, Input::Campaign { min_term: Term::ZERO });
        let first = group.run_until_elected(options.election_min_ns).expect("n1 is unopposed");
        let until = group.now().plus(400 * MS + Random::new(seed).below(options.heartbeat_ns));
        while group.run_next_event(until) {}
        assert_eq!(group.cluster.leader(), Some(first), "the leader is stable without faults");
        assert_eq!(group.term(), 1);

        group.cluster.server_mut(first).unwrap().up = false;
        let crash = group.now();
        let term = group.term();
        match group.run_until_elected(10 * options.election_max_ns) {
            Some(_) => {
                tally.downtimes.push(group.now().since(crash));
                tally.splits += group.term() - term - 1;
            }
            None => tally.leaderless += 1,
        }
    }

    tally.downtimes.sort_unstable();
    tally
}

/// Returns options with an election timeout between `min` and `max` milliseconds.
fn between(min: u64, max: u64) -> Options {
    with(|o| {
        o.election_min_ns = min * MS;
        o.election_max_ns = max * MS;
    })
}

/// Tests a rule from §9.1 of the Raft thesis.
#[test]
fn a_group_is_without_a_leader_for_as_long_as_the_thesis_predicts() {
    let options = between(150, 300);
    let tally = crash_leaders(&options, 1_000);
    assert_eq!(tally.leaderless, 0, "every group elects a new leader");
    assert_eq!(tally.downtimes.len(), 1_000);

    // The expected downtime is the delay of the last heartbeat, plus the earliest of the four
    // followers' timeouts (`T + T / (s + 1)`), plus two round trips (Pre-Vote and vote) and one
    // write. Subtract half a heartbeat interval, because on average the crash happens that long
    // after the last heartbeat was sent.
    let width = options.election_max_ns - options.election_min_ns;
    let first = options.election_min_ns + width / (NODES - 1 + 1);
    let expected = DELAY + first + 4 * DELAY + WRITE - options.heartbeat_ns / 2;
    let mean = tally.mean();
    assert!(mean.abs_diff(expected) <= expected / 5, "{mean} ns on average, {expected} predicted");

    // No node is elected before the followers' vote promises to the crashed leader have expired,
    // and long outages are rare.
    let soonest = DELAY + options.election_min_ns + 4 * DELAY - options.heartbeat_ns;
    assert!(tally.downtimes[0] >= soonest, "{} ns", tally.downtimes[0]);
    let median = tally.downtimes[500];
    assert!(median.abs_diff(expected) <= expected / 5, "median {median} ns");
    assert!(tally.downtimes[990] <= 3 * expected, "99th percentile {} ns", tally.downtimes[990]);
}

/// Tests a rule from §9.1 of the Raft thesis.
#[test]
fn a_wider_timeout_range_makes_split_votes_rarer() {
    const GROUPS: u64 = 300;

    let usual = crash_leaders(&between(150, 300), GROUPS);
    assert_eq!(usual.leaderless, 0);
    assert!(usual.splits * 3 <= GROUPS, "{} split votes in {GROUPS} elections", usual.splits);

    let wide = crash_leaders(&between(150, 750), GROUPS);
    assert_eq!(wide.leaderless, 0);
    assert!(wide.splits * 10 <= GROUPS, "{} split votes in {GROUPS} elections", wide.splits);
    assert!(wide.splits < usual.splits, "{} against {}", wide.splits, usual.splits);

    let narrow = crash_leaders(&between(150, 160), GROUPS);
    assert!(narrow.splits >= GROUPS, "{} split votes in {GROUPS} elections", narrow.splits);
    assert!(narrow.splits > usual.splits, "{} against {}", narrow.splits, usual.splits);

    // Equal timeouts always split the first vote. Only a repeated candidacy is randomized.
    let equal = crash_leaders(&between(150, 150), GROUPS);
    assert_eq!(equal.leaderless, 0);
    assert!(equal.splits >= GROUPS, "{} split votes in {GROUPS} elections", equal.splits);
}

/// Tests a rule from §9.1 of the Raft thesis.
#[test]
fn timeouts_are_spread_evenly_over_their_range_and_over_nodes() {
    const BUCKETS: usize = 20;
    const SAMPLES: u64 = 10_000;

    let options = between(150, 300);
    let width = options.election_max_ns - options.election_min_ns;
    let bucket = |wait: u64| {
        let above = wait.checked_sub(options.election_min_ns).expect("never below the shortest");
        assert!(above <= width, "never above the longest");
        ((above * BUCKETS as u64 / (width + 1)) as usize, above)
    };
    // Two timeouts fall into one of 4 x 4 cells, by the quarter of the range that each is in.
    let quarter = |bucket: usize| bucket * 4 / BUCKETS;
    let cell = |first, second| quarter(first) * 4 + quarter(second);
    let first_wait = |node: &Node| bucket(node.deadline().unwrap().since(Instant(0)));

    let assert_uniform = |counts: &[u64], samples: u64, label: &str| {
        let each = samples / counts.len() as u64;
        // Allow five standard deviations. The standard deviation is about the square root of
        // `each`, rounded up.
        let root = (1..).find(|root| root * root >= each).unwrap();
        let off = counts.iter().find(|count| count.abs_diff(each) > 5 * root);
        assert_eq!(off, None, "{label}: {counts:?}, each about {each}");
    };

    // Check the distribution across boots, and the joint distribution of two nodes with adjacent
    // seeds.
    let mut counts = [0; BUCKETS];
    let mut pairs = [0; 16];
    let mut close = 0;
    for seed in 1..=SAMPLES {
        let servers = boot(&options, seed, 2).servers;
        let (first, first_offset) = first_wait(&servers[0].node);
        let (second, second_offset) = first_wait(&servers[1].node);
        counts[first] += 1;
        pairs[cell(first, second)] += 1;
        close += u64::from(first_offset.abs_diff(second_offset) < DELAY);
    }
    assert_uniform(&counts, SAMPLES, "over boots");
    assert_uniform(&pairs, SAMPLES, "two nodes of a group");

    // The message delay is a tenth of the timeout range, so a fraction `1 - (1 - 1/10)^2` of the
    // pairs should be closer than that delay.
    let expected = SAMPLES * 19 / 100;
    assert!(close.abs_diff(expected) <= SAMPLES / 50, "{close} of {SAMPLES}, {expected} expected");

    // Check the distribution on one node, which samples a new timeout at each heartbeat, and the
    // independence of consecutive timeouts (hashicorp/raft #50).
    let mut cluster = boot(&options, 7, 1);
    let mut counts = [0; BUCKETS];
    let mut pairs = [0; 16];
    let mut before = None;
    for round in 1..=SAMPLES {
        cluster.now = Instant(round * MS);
        cluster.receive(envelope(2, 1, 1, append((0, 0), &[], 0, round))).unwrap().unwrap();
        let (wait, _) = bucket(cluster.servers[0].node.deadline().unwrap().since(cluster.now));
        counts[wait] += 1;
        if let Some(before) = before {
            pairs[cell(before, wait)] += 1;
        }
        before = Some(wait);
    }
    assert_uniform(&counts, SAMPLES, "over one boot");
    assert_uniform(&pairs, SAMPLES, "one wait after another");
}

/// Returns the longest time that any of `groups` groups needs to elect a leader after a disk outage
/// of duration `outage`. Each group has `up` running nodes whose writes take `write`. All times are
/// in nanoseconds.
fn longest_election(groups: u64, up: u64, write: u64, outage: u64) -> u64 {
    let search = |seed| {
        let mut group = Group::new(&between(150, 300), seed, up);
        group.write = write;
        group.outage = Instant(outage);
        group.run_until_elected(3_600_000 * MS).expect("within an hour");
        group.now().since(group.outage)
    };
    (1..=groups).map(search).max().unwrap()
}

/// Writes that were slow because of a disk outage must not delay elections after the outage has
/// ended.
#[test]
fn a_leader_is_found_soon_after_an_outage_of_all_disks() {
    assert_elected_soon_after_outages(1);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn a_leader_is_found_soon_after_an_outage_in_many_groups() {
    assert_elected_soon_after_outages(100);
}

fn assert_elected_soon_after_outages(groups: u64) {
    for up in [3, 4, 5] {
        for outage in [10_000, 600_000] {
            let took = longest_election(groups, up, WRITE, outage * MS);
            assert!(took < 4_000 * MS, "{up} nodes took {took} ns after {outage} ms");
        }
    }
}

#[test]
fn disks_slower_than_the_timeouts_delay_a_leader_by_some_writes() {
    assert_elected_within_some_writes(2);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn slow_disks_delay_a_leader_by_some_writes_in_many_groups() {
    assert_elected_within_some_writes(100);
}

fn assert_elected_within_some_writes(groups: u64) {
    for up in [3, 4, 5] {
        for write in [400, 2_000, 20_000] {
            let took = longest_election(groups, up, write * MS, 0);
            assert!(took < 15 * write * MS, "{up} nodes took {took} ns with writes of {write} ms");
        }
    }
}

/// Three of five voters must all agree, so any two candidates split the vote. With a fixed range of
/// timeouts, 16 of these groups need more than eight terms.
#[test]
fn slow_disks_do_not_split_the_vote_many_times_in_a_row() {
    let mut options = between(150, 300);
    options.pre_vote = false;
    let terms_until_elected = |seed| {
        let mut group = Group::new(&options, seed, 3);
        group.write = 300 * MS;
        group.run_until_elected(3_600_000 * MS).expect("within an hour");
        group.term()
    };

    let unlucky = (1..=1_000).map(terms_until_elected).filter(|terms| *terms > 8).count();
    assert!(unlucky <= 3, "{unlucky} of 1,000 groups needed more than eight terms");
}
