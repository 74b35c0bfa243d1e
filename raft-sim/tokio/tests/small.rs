//! Runs the example's Raft, as it is and with planted mistakes.

#[path = "../examples/small/adapter.rs"]
mod adapter;
#[path = "../examples/small/raft.rs"]
mod raft;

use raft_sim::{
    fuzz::guard,
    outcome::{RunOptions, Verdict},
    schedule::{plan::AxisId, swarm},
    system::System,
};
use raft_sim_tokio::*;

use self::{
    adapter::Small,
    raft::{Reply, Request},
};

const EARLY_SUCCESS: u8 = 0;
const FALSE_REJECTION: u8 = 1;
const NO_REPLY: u8 = 2;
const UNCONFIRMED_READ: u8 = 3;
const WRONG_VOTERS: u8 = 4;
const BLOCKING_TASK: u8 = 5;
const SHARED_COUNTER: u8 = 6;
const PANIC_IN_TIMER: u8 = 7;
const GAP_IN_LOG: u8 = 8;
const PANIC_IN_DROP: u8 = 9;
const UNWRAPPED_SAVE: u8 = 10;
const UNCONFIRMED_FOLLOWER_READ: u8 = 11;
const PANIC_AT_REQUEST: u8 = 12;
const RACE_WITH_STORAGE: u8 = 13;
/// The library is correct, and its adapter uses every optional part of the host.
const NO_MISTAKE: u8 = 14;

struct Flawed<const MISTAKE: u8>(Small, Storage);

impl<const MISTAKE: u8> AsyncRaft for Flawed<MISTAKE> {
    type Request = Request;
    type Reply = Reply;

    const FOLLOWERS_READ: bool = matches!(MISTAKE, UNCONFIRMED_FOLLOWER_READ | NO_MISTAKE);
    const HAS_OPERATOR: bool = matches!(MISTAKE, PANIC_AT_REQUEST | NO_MISTAKE);

    async fn start(node: Node<Request, Reply>) -> Result<Self, String> {
        match MISTAKE {
            BLOCKING_TASK => drop(tokio::task::spawn_blocking(|| {})),
            SHARED_COUNTER => node.storage.save(Save::term(Term(next_number()))).await,
            PANIC_IN_TIMER => drop(tokio::spawn(async {
                tokio::time::sleep(std::time::Duration::from_millis(50)).await;
                panic!("the timer has fired");
            })),
            GAP_IN_LOG => node.storage.save(Save::log(LogIndex(9), Vec::new())).await,
            UNWRAPPED_SAVE => drop(tokio::spawn(keep_saving(node.storage.clone()))),
            _ => {}
        }
        let storage = node.storage.clone();
        Ok(Self(Small::start(node).await?, storage))
    }

    async fn serve(&self, from: NodeId, request: Request) -> Option<(MessageLabel, Reply)> {
        if matches!(MISTAKE, RACE_WITH_STORAGE | NO_MISTAKE) {
            let before = self.1.last();
            self.1.access().await.ok()?;
            assert!(MISTAKE == NO_MISTAKE || before == self.1.last(), "the log has changed");
        }
        self.0.serve(from, request).await
    }

    async fn write(&self, command: Bytes) -> Outcome {
        if MISTAKE == EARLY_SUCCESS {
            return Outcome::Applied;
        }

        let outcome = self.0.write(command).await;
        match MISTAKE {
            FALSE_REJECTION => Outcome::Rejected,
            NO_REPLY => std::future::pending().await,
            _ => outcome,
        }
    }

    async fn read(&self) -> bool {
        match MISTAKE {
            UNCONFIRMED_READ => true,
            UNCONFIRMED_FOLLOWER_READ if self.status().role != Role::Leader => true,
            _ => self.0.read().await,
        }
    }

    async fn operate(&self, request: OperatorRequest) {
        assert_eq!(MISTAKE, NO_MISTAKE, "an operator asks for {request:?}");
    }

    fn status(&self) -> Status {
        let voters = if MISTAKE == WRONG_VOTERS { vec![NodeId(9)] } else { Vec::new() };
        Status { voters, ..self.0.status() }
    }
}

impl<const MISTAKE: u8> Drop for Flawed<MISTAKE> {
    fn drop(&mut self) {
        assert_ne!(MISTAKE, PANIC_IN_DROP);
    }
}

async fn keep_saving(storage: Storage) {
    loop {
        storage.save(Save::default()).checked().await.unwrap();
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
}

fn next_number() -> u64 {
    static NEXT: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(1);
    NEXT.fetch_add(1, std::sync::atomic::Ordering::Relaxed)
}

/// Returns the rule and the reason of the first failure.
fn first_failure(system: &System, seeds: impl IntoIterator<Item = u64>) -> Option<String> {
    let options = RunOptions { shadow_one_in: 1, ..RunOptions::default() };
    seeds.into_iter().find_map(|seed| {
        let schedule = swarm::schedule(swarm::plan("mixed", seed).unwrap(), seed, system.name);
        match guard::run(system, &schedule, &options).map(|outcome| outcome.verdict) {
            Ok(Verdict::Violation(violation)) => {
                Some(format!("{}: {}", violation.rule, violation.reason))
            }
            Ok(_) => None,
            Err(crash) => Some(format!("{}: {}", crash.file.display(), crash.message)),
        }
    })
}

#[track_caller]
fn assert_found<const MISTAKE: u8>(expected: &str) {
    let failure = first_failure(&system::<Flawed<MISTAKE>>("flawed"), 0..10).expect("a run fails");
    assert!(failure.contains(expected), "{failure}");
}

#[test]
fn the_example_passes_and_is_deterministic() {
    raft_sim::check(&system::<Small>("small"), &swarm::plan("mixed", 0).unwrap(), 0..10);
    assert_eq!(first_failure(&system::<Small>("small"), 10..20), None);
}

#[test]
fn the_manual_shows_the_whole_adapter() {
    let adapter = include_str!("../examples/small/adapter.rs");
    assert!(include_str!("../../../docs/simulate/async.md").contains(adapter));
}

#[test]
fn clients_get_the_results_that_the_library_reports() {
    assert_found::<EARLY_SUCCESS>("nothing-lost: acknowledged write not applied");
    assert_found::<FALSE_REJECTION>("nothing-lost:");
    assert_found::<NO_REPLY>("live:");
    assert_found::<UNCONFIRMED_READ>("read-index:");
}

#[test]
fn voters_that_are_not_in_the_log_are_reported() {
    assert_found::<WRONG_VOTERS>("configuration-safety: voters differ from the log");
}

#[test]
fn nondeterminism_is_reported_with_its_likely_causes() {
    assert_found::<BLOCKING_TASK>("pure: work on another thread");
    assert_found::<SHARED_COUNTER>("the order of a hash map, a `static`");
}

#[test]
fn a_panic_that_tokio_catches_fails_the_run_with_its_place() {
    assert_found::<PANIC_IN_TIMER>("small.rs: the timer has fired");
}

#[test]
fn a_destructor_cannot_fail_a_run_because_a_crash_runs_none() {
    assert_eq!(first_failure(&system::<Flawed<PANIC_IN_DROP>>("flawed"), 0..2), None);
}

#[test]
fn a_write_that_leaves_a_gap_stops_the_node() {
    assert_found::<GAP_IN_LOG>("the node writes after index 9");
}

fn seeds_with(axis: AxisId, is_enabled: bool) -> impl Iterator<Item = u64> {
    (0..).filter(move |seed| swarm::plan("mixed", *seed).unwrap().has(axis) == is_enabled).take(4)
}

#[test]
fn followers_get_reads_if_the_adapter_asks_for_them() {
    assert_found::<UNCONFIRMED_FOLLOWER_READ>("read-index:");
}

#[test]
fn requests_of_an_operator_reach_only_an_adapter_that_asks_for_them() {
    let seeds = || seeds_with(AxisId::Leadership, true);
    let failure = first_failure(&system::<Flawed<PANIC_AT_REQUEST>>("flawed"), seeds()).unwrap();
    assert!(failure.contains("an operator asks for"), "{failure}");
    assert_eq!(first_failure(&system::<Flawed<PANIC_IN_DROP>>("flawed"), seeds()), None);
}

#[test]
fn other_tasks_overtake_a_storage_call_only_on_a_slow_disk() {
    let racing = system::<Flawed<RACE_WITH_STORAGE>>("flawed");
    let failure = first_failure(&racing, seeds_with(AxisId::DiskLatency, true)).unwrap();
    assert!(failure.contains("the log has changed"), "{failure}");
    assert_eq!(first_failure(&racing, seeds_with(AxisId::DiskLatency, false)), None);
}

#[test]
fn the_optional_parts_of_the_host_blame_no_correct_library() {
    assert_eq!(first_failure(&system::<Flawed<NO_MISTAKE>>("correct"), 0..10), None);
}

#[test]
fn a_failed_save_reaches_only_a_library_that_asks_for_it() {
    let has_failed_saves = |seed: &u64| {
        let plan = swarm::plan("mixed", *seed).unwrap();
        plan.has(AxisId::StorePressure) && plan.has(AxisId::PowerLoss)
    };
    let seeds = || (0..).filter(has_failed_saves).take(4);

    let failure = first_failure(&system::<Flawed<UNWRAPPED_SAVE>>("flawed"), seeds()).unwrap();
    assert!(failure.contains("the simulated disk has failed"), "{failure}");
    assert_eq!(first_failure(&system::<Small>("small"), seeds()), None);
}
