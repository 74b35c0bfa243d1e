//! Runs a driver with a store and codec of its own under `DriverTest`, with and without mistakes.

mod driver;
mod kv;
mod store;

use std::sync::atomic::{AtomicU64, Ordering};

use raft_core::Options;
use raft_sim::{
    embed::{Activity, DriverTest, Host},
    oracle::Rule,
    outcome::{RunOptions, Verdict},
    schedule::{Schedule, swarm},
};

use self::kv::Kv;

type Result<T = ()> = core::result::Result<T, Box<dyn core::error::Error>>;

/// Whether the tests search all seeds, instead of running those that are known to fail.
const IS_SLOW: bool = cfg!(feature = "slow-tests");

macro_rules! mistakes {
    ($($name:ident, $seed:literal, $rule:ident, $words:literal;)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        enum Mistake { None, SnapshotsAlwaysFail, $($name),+ }

        /// Each mistake, a seed that reveals it, the rule that it breaks, and a part of the message.
        const MISTAKES: &[(Mistake, u64, Rule, &str)] = &[$((Mistake::$name, $seed, Rule::$rule, $words)),+];
    };
}

mistakes! {
    NeverSyncsLog, 0, DriverStorage, "had not synced data in `log`";
    ReportsBeforeSync, 0, DriverStorage, "had not synced data in `log`";
    SyncsDuringAppend, 0, DriverStorage, "had not synced data in `log`";
    OverlapsAppends, 0, DriverStorage, "";
    SyncsHardStateSeparately, 0, DriverStorage, "write not atomic";
    KeepsOnlyTermAndVote, 0, DriverStorage, "boots with a hard state in which";
    IgnoresTruncation, 0, DriverStorage, "";
    IgnoresWriteErrors, 0, DriverStorage, "after a disk error";
    RetriesSync, 0, DriverStorage, "after a disk error";
    BootsWithoutSync, 0, DriverStorage, "When its node booted before that";
    RejectsTornTail, 0, DriverStorage, "the log is corrupt";
    AppendsAfterTornTail, 0, DriverStorage, "";
    RenamesBeforeSync, 0, DriverStorage, "had not synced data in `log`";
    RenamesWithoutDirectorySync, 0, DriverStorage, "the directory entry of `log`";
    KeepsWritingToOldLog, 0, DriverStorage, "";
    CompactsUpToSnapshot, 0, DriverStorage, "no `CompactTo` covers them";
    ReadsEntriesWithoutStamps, 0, DriverStorage, "`stamp` is 0";
    FixedBootId, 0, DriverStorage, "boot id 1 again";
    FixedIncarnation, 0, DriverStorage, "the incarnation of an earlier disk";
    StageIdsRestart, 0, DriverStorage, "never reuse a stage id";
    EveryNewNodeBootstraps, 0, DriverStorage, "must wait to be added";
    BootsWithInitialMembers, 0, DriverStorage, "in the metadata of its snapshot";
    SnapshotNameNotSynced, 0, DriverStorage, "the directory entry of `snapshot-";
    DeletesInstalledSnapshot, 0, DriverStorage, "cannot open snapshot-";
    ReportsSnapshotBeforeSaving, 0, DriverStorage, "had reported a snapshot";
    SnapshotNotSynced, 0, SnapshotAgrees, "had not synced data in `snapshot-";
    SnapshotEmpty, 0, SnapshotAgrees, "as in the initial state";
    SnapshotLate, 0, SnapshotAgrees, "the snapshot at index";
    BootsWithEmptyState, 0, SnapshotAgrees, "has booted from the snapshot";
    InstallKeepsState, 0, SnapshotAgrees, "has installed the snapshot";
    AppliesBatchesTwice, 0, ApplyOnceInOrder, "no state of the committed log";
    IgnoresReadEntries, 0, DriverDuties, "has not answered `ReadEntries`";
    IgnoresTakeSnapshot, 0, DriverDuties, "has not answered `TakeSnapshot`";
    IgnoresSendSnapshot, 0, DriverDuties, "has emitted `SendSnapshot`";
    NeverReportsTransfer, 0, SnapshotSupply, "has not answered `SendSnapshot`";
    LeaderNeverTicks, 0, DriverDuties, "has not passed `Input::Tick`";
    WakesWithoutTick, 0, PollTerminates, "keeps running without waiting";
    ReadsClockBeforeWaiting, 0, DriverDuties, "read the clock after";
    ForgetsFailedReads, 0, DriverDuties, "`Request::Read`";
    ForgetsLostProposals, 0, DriverDuties, "`Request::Write`";
    CodecDropsIncarnation, 0, DriverTransport, "incarnation";
    NeverLearnsNewPeers, 0, DriverTransport, "none has reached the node";
    LeaderReadsLocally, 0, ReadQuorumConfirmed, "without a `ReadReady`";
    SucceedsAtProposal, 0, NothingLost, "it is not committed";
    MatchesRepliesByIndex, 0, NothingLost, "match replies by ticket";
    FailsUnknownOutcomes, 0, NothingLost, "report such an outcome as unknown";
    ChangeSucceedsWhenBegun, 0, StatusAccuracy, "`OperationEnded`";
}

fn test_of(mistake: Mistake) -> DriverTest {
    DriverTest::new("kv", Kv::default(), move |host| driver::run(host, Options::default(), mistake))
}

fn schedule(seed: u64) -> Schedule {
    swarm::schedule(swarm::plan("driver", seed).unwrap(), seed, "kv")
}

fn verdict(mistake: Mistake, seed: u64) -> Verdict {
    test_of(mistake).system().run(&schedule(seed), &RunOptions::default()).verdict
}

#[test]
fn the_correct_driver_passes() {
    test_of(Mistake::None).seeds(0..if IS_SLOW { 2_000 } else { 16 }).run().unwrap();
}

#[test]
fn a_test_without_snapshots_is_no_pass_unless_they_are_excluded() {
    let test = || test_of(Mistake::SnapshotsAlwaysFail).without(Activity::MembershipChanges);
    let test = || test().without(Activity::DiskErrors).seeds(0..2);

    let failure = test().run().unwrap_err();
    assert!(failure.reason().contains("had no snapshots installed"), "{failure}");
    test().without(Activity::Snapshots).run().unwrap();
}

#[test]
fn a_driver_that_is_not_deterministic_is_told_so() {
    static STARTS: AtomicU64 = AtomicU64::new(0);
    let driver = |host: Host| async move {
        let delay_ns = STARTS.fetch_add(1_000, Ordering::Relaxed);
        host.sleep_until(host.now().plus(delay_ns)).await;
        driver::run(host, Options::default(), Mistake::None).await
    };

    let failure = DriverTest::new("unsteady", Kv::default(), driver).seeds(0..1).run().unwrap_err();
    assert!(failure.reason().starts_with("the driver is not deterministic"), "{failure}");
}

#[test]
fn faults_keep_their_proportion_to_long_timeouts() {
    let mut options = Options::default();
    options.heartbeat_ns *= 20;
    options.election_min_ns *= 20;
    options.election_max_ns *= 20;
    options.check_quorum_ns *= 20;
    options.request_timeout_ns *= 20;
    options.lease = true;

    let driver = move |host| driver::run(host, options.clone(), Mistake::None);
    let system = DriverTest::new("slow", Kv::default(), driver).system();
    let outcomes = (0..4).map(|seed| system.run(&schedule(seed), &RunOptions::default()));
    let commits = outcomes.map(|outcome| {
        assert_eq!(outcome.verdict, Verdict::Clean);
        outcome.stats.commits
    });
    assert!(commits.sum::<u64>() > 60);
}

#[test]
#[ignore]
fn show() {
    let only = std::env::var("ONLY").unwrap();
    let seeds: u64 = std::env::var("SEEDS").map_or(200, |it| it.parse().unwrap());
    let from: u64 = std::env::var("FROM").map_or(0, |it| it.parse().unwrap());
    for name in only.split(',') {
        let mistake = MISTAKES
            .iter()
            .map(|it| it.0)
            .find(|it| name == format!("{it:?}"))
            .unwrap_or(Mistake::None);
        let start = std::time::Instant::now();
        println!("{:?}\n{:?}", test_of(mistake).seeds(from..seeds).run(), start.elapsed());
    }
}

#[test]
#[ignore = "prints the table above"]
fn survey() {
    let only = std::env::var("ONLY").unwrap_or_default();
    let seeds: u64 = std::env::var("SEEDS").map_or(40, |it| it.parse().unwrap());
    for &(mistake, _, rule, words) in MISTAKES {
        if !only.is_empty() && !only.split(',').any(|name| name == format!("{mistake:?}")) {
            continue;
        }
        let mut first = true;
        let found = (0..seeds).find(|seed| match verdict(mistake, *seed) {
            Verdict::Clean => false,
            Verdict::Violation(broken) if broken.rule == rule && broken.reason.contains(words) => {
                println!("{mistake:?} {seed} OK {}", broken.reason);
                true
            }
            other => {
                if core::mem::take(&mut first) {
                    println!("{mistake:?} {seed} OTHER {other:?}");
                }
                only.is_empty()
            }
        });
        if found.is_none() {
            println!("{mistake:?} MISSED");
        }
    }
}
