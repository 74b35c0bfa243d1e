//! Tests that a fuzz campaign terminates when a system hangs, and reports the seed and the node.

use std::{
    fs,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use raft_core::LogIndex;
use raft_sim::{
    digest::Digest,
    error::CliError,
    fuzz::{
        Campaign, CampaignResult, Stop, Watch, divergence::Divergence, finding::Finding,
        recipe::Recipe, run,
    },
    outcome::RunOptions,
    process::{
        BootRefused, Effect, EntryId, Input, MessageLabel, Ns, Process, Promises, Start, Stepped,
        view::NodeView,
    },
    schedule::axes::AxisFilter,
    system::System,
};

/// The variant whose `poll` never runs out of work.
const ENDLESS_POLL: u8 = 1;
/// The variant that sets a global flag and then never returns from a step.
const SIGNALS_HANG: u8 = 2;
/// The variant that hangs in a single-node cluster and panics in a larger one.
const HANGS_ALONE: u8 = 3;

/// The simulated time for which every variant works.
const HEALTHY_NS: Ns = 1_000_000_000;

static HANGS_NOW: AtomicBool = AtomicBool::new(false);

/// A process that works for one simulated second and then fails as its variant specifies.
#[derive(Clone, Debug)]
struct Hangs {
    now: Ns,
    variant: u8,
    alone: bool,
}

impl Process for Hangs {
    type Message = ();
    type Ack = u64;
    const NAME: &'static str = "hangs";
    const VERSION: &'static str = "1";

    fn promises() -> Promises {
        Promises {
            persist_before_send: false,
            linearizable_reads: false,
            partial_partition_progress: false,
            bounded: false,
            pure: true,
            reads_log_back: false,
            operable: false,
            commits_ahead_of_disk: false,
        }
    }

    fn boot(start: &Start<'_>) -> Result<Self, BootRefused> {
        Ok(Self { now: start.now, variant: start.variant, alone: start.plan.voters == 1 })
    }

    fn step(&mut self, now: Ns, _input: Input<Self>) -> Stepped {
        self.now = now;
        if self.variant != ENDLESS_POLL && now > HEALTHY_NS {
            assert!(self.variant != HANGS_ALONE || self.alone, "the cluster has other voters");
            if self.variant == SIGNALS_HANG {
                HANGS_NOW.store(true, Ordering::Relaxed);
            }
            loop {
                thread::park();
            }
        }
        Stepped::default()
    }

    fn poll(&mut self) -> Option<Effect<Self>> {
        let endless = self.variant == ENDLESS_POLL && self.now > HEALTHY_NS;
        endless.then_some(Effect::ReadFailed { ticket: 0 })
    }

    fn deadline(&self) -> Option<Ns> {
        Some(self.now + 50_000_000)
    }

    fn view(&self, _view: &mut NodeView) {}

    fn log_from(&self, _from: LogIndex, _out: &mut Vec<EntryId>) {}

    fn label(_message: &()) -> MessageLabel {
        unreachable!("the process sends no messages")
    }

    fn digest_message(_message: &(), _digest: &mut Digest) {}
}

/// An observer that records the findings of a fuzz campaign.
struct Listener {
    reports: Vec<String>,
    /// Whether to stop the fuzz campaign as soon as a process signals that it is hanging.
    stops: bool,
}

impl Watch for Listener {
    fn stop(&mut self) -> Option<Stop> {
        (self.stops && HANGS_NOW.load(Ordering::Relaxed)).then_some(Stop::Time)
    }

    fn found(&mut self, finding: &Finding) {
        self.reports.push(finding.announcement("raft-sim"));
    }

    fn diverged(&mut self, seed: u64, _divergence: &Divergence) {
        panic!("seed {seed} differs from itself");
    }

    fn counted(&mut self, _result: &CampaignResult) -> Result<(), CliError> {
        Ok(())
    }
}

fn recipe(variant: u8) -> Recipe {
    Recipe {
        system: System::variant::<Hangs>("hangs", variant),
        profile: "smoke".to_owned(),
        axes: AxisFilter::default(),
        settings: Vec::new(),
        script: None,
    }
}

fn campaign(variant: u8, first: u64, jobs: usize, dir: &Path) -> (CampaignResult, String) {
    let campaign = Campaign {
        recipe: recipe(variant),
        first,
        count: Some(4),
        jobs,
        options: RunOptions::default(),
        max_findings: 5,
        check_determinism: true,
        gate: false,
        findings_folder: dir.to_owned(),
    };
    let mut listener = Listener { reports: Vec::new(), stops: variant == SIGNALS_HANG };
    let result = run(&campaign, &mut listener).unwrap();
    (result, listener.reports.concat())
}

/// Failures in other runs must be reported together with the hang, regardless of the number of
/// threads.
#[test]
fn a_hang_is_reported_together_with_the_failures_of_other_runs() {
    let voters = |seed| recipe(HANGS_ALONE).plan(seed).unwrap().voters;
    let first = (1..).find(|&seed| voters(seed) == 1 && (1..4).all(|n| voters(seed + n) > 1));
    let first = first.unwrap();

    let findings_with = move |jobs| {
        let dir = tempfile::tempdir().unwrap();
        let (result, output) = campaign(HANGS_ALONE, first, jobs, dir.path());
        assert!(output.contains("FOUND hang") && output.contains("FOUND panic"), "{output}");
        assert!(output.contains(&format!("rs1:smoke:{first:08x} (event ")), "{output}");
        assert!(
            output.contains(", n1, at ") && output.contains("has not returned for 10 s"),
            "{output}"
        );
        assert_eq!((result.exit().code(), result.complete), (1, true));
        let findings = result.findings.list().iter();
        findings
            .map(|finding| (finding.fingerprint, finding.seeds.clone(), finding.confirmed))
            .collect::<Vec<_>>()
    };

    let [serial, parallel] = thread::scope(|scope| {
        [1, 3]
            .map(|jobs| scope.spawn(move || findings_with(jobs)))
            .map(|worker| worker.join().unwrap())
    });
    assert_eq!(serial, parallel);
    let seed_counts: Vec<usize> = serial.iter().take(2).map(|(_, seeds, _)| seeds.len()).collect();
    assert_eq!(seed_counts, [1, 3], "the first seed hangs, and the other three panic");
}

#[test]
fn a_hang_at_the_time_limit_is_reported_and_explained() {
    let dir = tempfile::tempdir().unwrap();
    let (result, output) = campaign(SIGNALS_HANG, 7, 1, dir.path());
    assert!(output.contains("FOUND hang") && output.contains("rs1:smoke:00000007"), "{output}");
    assert!(output.contains("a step has not returned"), "{output}");
    assert_eq!((result.exit().code(), result.stopped), (1, Some(Stop::Time)));

    let finding = &result.findings.list()[0];
    assert!(finding.confirmed, "the second run must hang too");
    let read = |name: &str| fs::read_to_string(finding.folder().join(name)).unwrap();
    assert!(read("story.txt").contains("BROKEN: the system hangs"), "{}", read("story.txt"));
    assert!(read("trace.jsonl").lines().count() > 2);
    assert!(read("schedule.json").contains("rs1:smoke:00000007"));
}

#[test]
fn an_endless_poll_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let (result, output) = campaign(ENDLESS_POLL, 7, 2, dir.path());
    assert!(
        output.contains("FOUND poll-terminates") && output.contains("endless output"),
        "{output}"
    );
    assert_eq!(result.exit().code(), 1);
}
