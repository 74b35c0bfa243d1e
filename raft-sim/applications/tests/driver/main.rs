//! Runs a driver with a store and codec of its own under `DriverTest`, with and without mistakes.

mod driver;
mod kv;
mod store;

use std::sync::atomic::{AtomicU64, Ordering};

use raft_core::Options;
use raft_sim::{
    check,
    embed::{Activity, DriverTest, Host, Model},
    oracle::Rule,
    outcome::{RunOptions, Verdict},
    schedule::{Schedule, swarm},
};

use self::kv::Kv;

type Result<T = ()> = core::result::Result<T, Box<dyn core::error::Error>>;

/// Declares each mistake with the rule that it breaks and a part of the message, and a test for it.
macro_rules! mistakes {
    ($($name:ident, $rule:ident, $words:literal;)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        enum Mistake { None, SnapshotsAlwaysFail, $($name),+ }

        #[expect(non_snake_case, reason = "each test has the name of its mistake")]
        mod finds {
            use super::{Mistake, Rule, assert_found};

            $(#[test]
            fn $name() {
                assert_found(Mistake::$name, Rule::$rule, $words);
            })+
        }
    };
}

mistakes! {
    NeverSyncsLog, DriverStorage, "had not synced data in `log`";
    ReportsBeforeSync, DriverStorage, "reported write lost";
    SyncsDuringAppend, DriverStorage, "had not synced data in `log`";
    OverlapsAppends, DriverStorage, "reported write lost";
    SyncsHardStateSeparately, DriverStorage, "write not atomic";
    KeepsOnlyTermAndVote, DriverStorage, "boots with a hard state in which";
    IgnoresTruncation, DriverStorage, "boot differs from the writes";
    IgnoresWriteErrors, DriverStorage, "after a disk error";
    RetriesSync, DriverStorage, "after a disk error";
    BootsWithoutSync, DriverStorage, "When its node booted before that";
    RejectsTornTail, DriverStorage, "the log is corrupt";
    AppendsAfterTornTail, DriverStorage, "reported write lost";
    TruncatesAtCorruption, DriverStorage, "had flipped a bit in byte";
    RenamesBeforeSync, DriverStorage, "had not synced data in `log`";
    RenamesWithoutDirectorySync, DriverStorage, "the directory entry of `log`";
    KeepsWritingToOldLog, DriverStorage, "reported write lost";
    CompactsUpToSnapshot, DriverStorage, "no `CompactTo` covers them";
    ReadsEntriesWithoutStamps, DriverStorage, "`stamp` is 0";
    FixedBootId, DriverStorage, "boot id 1 again";
    FixedIncarnation, DriverStorage, "the incarnation of an earlier disk";
    StageIdsRestart, DriverStorage, "never reuse a stage id";
    EveryNewNodeBootstraps, DriverStorage, "must wait to be added";
    BootsWithInitialMembers, DriverStorage, "in the configuration of its snapshot";
    SnapshotNameNotSynced, DriverStorage, "the directory entry of `snapshot-";
    DeletesInstalledSnapshot, DriverStorage, "cannot open snapshot-";
    ReportsSnapshotBeforeSaving, DriverStorage, "had reported a snapshot";
    ReportsReceivedBeforeSync, DriverStorage, "the directory entry of `snapshot-";
    DeletesOldSnapshotFirst, DriverStorage, "cannot open snapshot-";
    SnapshotNotSynced, SnapshotAgrees, "had not synced data in `snapshot-";
    SnapshotEmpty, SnapshotAgrees, "as in the initial state";
    SnapshotLate, SnapshotAgrees, "the snapshot at index";
    BootsWithEmptyState, SnapshotAgrees, "has booted from the snapshot";
    InstallKeepsState, SnapshotAgrees, "has installed the snapshot";
    StagesUnverifiedSnapshots, SnapshotAgrees, "has installed the snapshot";
    AppliesBatchesTwice, ApplyOnceInOrder, "no state of the committed log";
    IgnoresReadEntries, DriverDuties, "has not answered `ReadEntries`";
    IgnoresTakeSnapshot, DriverDuties, "has not answered `TakeSnapshot`";
    IgnoresSendSnapshot, DriverDuties, "has emitted `SendSnapshot`";
    NeverReportsTransfer, SnapshotSupply, "has not answered `SendSnapshot`";
    NeverReportsApplied, DriverDuties, "has not answered `Apply`";
    DoesNotPollAfterRequests, DriverDuties, "has not called `poll`";
    WrapsCommands, NothingLost, "implement `Model::commands_in`";
    ProposesTwice, NothingLost, "write applied twice";
    RepliesWithOldValue, Linearizable, "but the model replies";
    FollowerReadsLocally, Linearizable, "read from an outdated state";
    LeaderNeverTicks, DriverDuties, "has not passed `Input::Tick`";
    WakesWithoutTick, PollTerminates, "keeps running without waiting";
    ReadsClockBeforeWaiting, DriverDuties, "read the clock after";
    ForgetsFailedReads, DriverDuties, "`Request::Read`";
    ForgetsLostProposals, DriverDuties, "`Request::Write`";
    CodecDropsIncarnation, DriverTransport, "incarnation";
    NeverLearnsNewPeers, DriverTransport, "none has reached the node";
    HasSmallBuffer, DriverDuties, "a frame exceeds the buffer";
    LeaderReadsLocally, ReadQuorumConfirmed, "without a `ReadReady`";
    SucceedsAtProposal, NothingLost, "it is not committed";
    MatchesRepliesByIndex, NothingLost, "match replies by ticket";
    FailsUnknownOutcomes, NothingLost, "report such an outcome as unknown";
    ChangeSucceedsWhenBegun, StatusAccuracy, "`OperationEnded`";
}

fn test_of(mistake: Mistake) -> DriverTest {
    DriverTest::new("kv", Kv::default(), move |host| driver::run(host, Options::default(), mistake))
}

fn schedule(seed: u64) -> Schedule {
    swarm::schedule(swarm::plan("driver", seed).unwrap(), seed, "kv")
}

/// Asserts that one of the default seeds breaks `rule` with a message that contains `words`.
fn assert_found(mistake: Mistake, rule: Rule, words: &str) {
    let system = test_of(mistake).system();
    let mut others = Vec::new();
    for seed in 0..300 {
        match system.run(&schedule(seed), &RunOptions::default()).verdict {
            Verdict::Violation(broken) if broken.rule == rule && broken.reason.contains(words) => {
                return println!("{mistake:?}, seed {seed}: {}", broken.reason);
            }
            Verdict::Clean => {}
            other => others.push(other),
        }
    }
    panic!("{mistake:?} was not found as {rule}: {:#?}", others.first());
}

#[test]
fn the_correct_driver_passes() {
    let seeds = if cfg!(feature = "slow-tests") { 5_000 } else { 40 };
    test_of(Mistake::None).seeds(0..seeds).run().unwrap();
}

#[test]
fn a_failure_is_shrunk_and_explained_and_can_be_replayed() {
    let mistake = Mistake::RenamesWithoutDirectorySync;
    let failure = test_of(mistake).run().unwrap_err();
    assert_eq!(failure.rule(), Some(Rule::DriverStorage));

    let report = failure.to_string();
    println!("{report}");
    for part in ["shrunk in", "renames `log.new` to `log`", "Rule:"] {
        assert!(report.contains(part), "{report}");
    }

    let (_, rest) = report.split_once("The schedule is in ").unwrap();
    let schedule = std::fs::read_to_string(rest.split_once(". To keep").unwrap().0).unwrap();
    let replay = |mistake| check::replay(&test_of(mistake).system(), &schedule, &[]);
    replay(Mistake::None);
    assert!(std::panic::catch_unwind(|| replay(mistake)).is_err());
}

#[test]
fn a_model_that_repeats_a_command_is_rejected() {
    #[derive(Default)]
    struct Repeats(Kv);

    impl Model for Repeats {
        fn command(_: u64) -> Vec<u8> {
            Kv::command(1)
        }

        fn queries() -> Vec<Vec<u8>> {
            Kv::queries()
        }

        fn apply(&mut self, command: &[u8]) -> Vec<u8> {
            self.0.apply(command)
        }

        fn query(&self, query: &[u8]) -> Vec<u8> {
            self.0.query(query)
        }
    }

    let driver = |host| driver::run(host, Options::default(), Mistake::None);
    let failure = DriverTest::new("repeats", Repeats::default(), driver).run().unwrap_err();
    assert!(failure.reason().ends_with("make each command different"), "{failure}");
}

#[test]
fn a_test_without_snapshots_is_no_pass_unless_they_are_excluded() {
    let test = || test_of(Mistake::SnapshotsAlwaysFail).without(Activity::MembershipChanges);
    let test = || test().without(Activity::DamagedFrames).without(Activity::Backlogs);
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
