//! The `fuzz` command, which runs many seeds, prints findings as they occur, and writes a report.
//!
//! A fuzz campaign can be long and may be killed. With `--out`, a valid report of the results so
//! far is therefore written every 30 seconds and on the first signal.

pub(super) mod place;
pub(super) mod publish;

use std::{
    env,
    io::{IsTerminal, stderr},
    path::{Path, PathBuf},
};

use publish::{CiReporter, OutputErrors};
use raft_json::json;

use crate::{
    cli::{
        args::{FuzzArgs, OutputArgs},
        error::CliError,
        exit::Exit,
        interrupt::Interrupt,
        print, program,
        progress::{Progress, Stopwatch},
        resolve::{self, Seeds},
    },
    files,
    fuzz::{
        Besides, Campaign, CampaignResult, Stop, Watch,
        corpus::Corpus,
        divergence::Divergence,
        finding::Finding,
        known::{self, Known},
        recipe::SCRIPT,
        shard::Shard,
    },
    outcome::RunOptions,
    report::{Asked, Report, Subject, brief, text},
    story::lines,
    system::System,
};

/// The interval between partial reports, in milliseconds.
const FLUSH_MS: u64 = 30_000;
/// The name of the directory for findings. Without `--out`, it is created in the current directory.
pub(super) const FINDINGS: &str = "findings";

/// Runs the `fuzz` command.
///
/// # Errors
/// Fails if an argument is invalid or the output directory is not writable.
pub(super) fn run(systems: &[System], args: &FuzzArgs) -> Result<Exit, CliError> {
    let seeds = resolve::seeds(&args.seeds)?;
    let variable = |name: &str| env::var(name).ok();
    let shard = args.shard.as_deref().map(|text| resolve::shard(text, &variable)).transpose()?;
    let mut campaign = campaign_of(systems, args, &seeds, shard)?;

    // A shard covers less than the whole fuzz campaign, so coverage is checked only after merging.
    let asked = Asked::new(seeds.first, seeds.count, shard, campaign.gate);
    campaign.gate &= shard.is_none();

    let known = read_known(args.known.as_deref())?;
    let mut corpus = args.corpus.as_deref().map(Corpus::open).transpose()?;
    if let Some(corpus) = &mut corpus {
        for warning in corpus.warnings() {
            print::note(&format!("warning: {warning}"));
        }
        corpus.check_hand_written(&campaign)?;
    }
    if let Some(out) = &args.out {
        files::prepare(out)?;
    }
    if seeds.random {
        print::note(&format!("first seed: {}", seeds.first));
    }

    let mut reporter = Reporter {
        interrupt: Interrupt::listen(),
        progress: Progress::new(args.output.quiet, campaign.count.unwrap_or(0)),
        watch: Stopwatch::start(),
        time_ms: seeds.time_ms,
        next_flush_ms: FLUSH_MS,
        out: args.out.as_deref(),
        file: None,
        report: Report { program: program(), ..Report::new(Subject::of(&campaign), asked) },
        publish: CiReporter::new(args.junit.as_deref()),
        output_errors: OutputErrors::default(),
    };

    let besides = Besides {
        known,
        shrink_events: args.shrink_events,
        skipped: campaign.first - seeds.first,
        corpus: corpus.as_mut(),
    };
    let result = crate::fuzz::run_with(besides, &campaign, &mut reporter)?;
    reporter.progress.finish();

    let has_findings = !result.findings.list().is_empty() || !result.divergences.is_empty();
    if reporter.out.is_none() && has_findings {
        reporter.out = Some(Path::new(FINDINGS));
    }
    reporter.report.corpus = corpus.as_ref().map(Corpus::score);
    reporter.save(result);
    let Reporter { report, publish, mut output_errors, .. } = reporter;
    if let Some(error) = corpus.as_mut().and_then(Corpus::take_refusal) {
        output_errors.record(Err(error));
    }

    print_reports(&report, &publish, &args.output, args.details, &mut output_errors);
    Ok(output_errors.exit(report.exit()))
}

/// Configures the fuzz campaign that runs `shard` of the `seeds`, or all of them.
fn campaign_of(
    systems: &[System],
    args: &FuzzArgs,
    seeds: &Seeds,
    shard: Option<Shard>,
) -> Result<Campaign, CliError> {
    let (first, count) = match shard {
        Some(shard) => seeds_of_shard(seeds, shard)?,
        None => (seeds.first, seeds.count),
    };

    let mut plan = args.plan.clone();
    if let Some(path) = &args.from {
        plan.settings.push(format!("{SCRIPT}={path}"));
    }
    let recipe = resolve::recipe(systems, &plan, seeds.profile.as_deref(), first)?;
    // A script fixes the cluster and its options, which makes some coverage points unreachable.
    let gate = !args.no_vacuity_gate && recipe.script.is_none();

    Ok(Campaign {
        recipe,
        first,
        count,
        jobs: resolve::jobs(args.jobs)?,
        options: RunOptions {
            without: resolve::rules(&args.plan.without_oracle)?,
            ..RunOptions::default()
        },
        max_findings: if args.fail_fast { 1 } else { args.max_findings.max(1) },
        check_determinism: !args.no_determinism_check,
        gate,
        findings_folder: args.out.clone().unwrap_or_default().join(FINDINGS),
    })
}

/// Returns the first seed of `shard` and its number of seeds.
fn seeds_of_shard(seeds: &Seeds, shard: Shard) -> Result<(u64, Option<u64>), CliError> {
    if seeds.random {
        return Err(CliError::BadValue {
            what: "--seed".to_owned(),
            given: "random".to_owned(),
            expected: "the same seed for every shard when --shard is used, such as the commit hash"
                .to_owned(),
        });
    }

    shard.seeds(seeds.first, seeds.count).ok_or_else(|| CliError::BadValue {
        what: "--seed".to_owned(),
        given: seeds.first.to_string(),
        expected: "a smaller seed, so that the seeds of every shard fit in 64 bits".to_owned(),
    })
}

/// Prints the result of a finished fuzz campaign, and publishes it to the JUnit file and to GitHub
/// Actions if applicable.
pub(super) fn print_reports(
    report: &Report,
    publish: &CiReporter<'_>,
    output: &OutputArgs,
    details: bool,
    output_errors: &mut OutputErrors,
) {
    for warning in report.result.findings.known().warnings() {
        print::note(&format!("warning: {warning}"));
    }
    if report.result.summary.lacks_intended_faults() {
        print::note(
            "warning: the runs had no faults, although some kinds were enabled; check that the \
             system supports them, and that no --set prevents them",
        );
    }

    let text = if details { text::of(report) } else { brief::of(report) };
    if !output.quiet {
        output_errors.record(print::human(text.trim_end(), output.json));
    } else {
        // Findings were printed when they occurred, but these failures appear only in the summary.
        let problems = brief::campaign_problems(report);
        if !problems.is_empty() {
            print::note(problems.trim_end());
        }
    }

    publish.write_reports(report, &text, output.json, output_errors);
    if output.json {
        output_errors.record(print::result(&format!("{:#}", json!(report))));
    }
}

/// Reads the known findings from `named`, or from the default file if it exists.
fn read_known(named: Option<&Path>) -> Result<Known, CliError> {
    let path = named.unwrap_or_else(|| Path::new(known::FILE));
    if named.is_none() && matches!(path.try_exists(), Ok(false)) {
        return Ok(Known::default());
    }
    let text = files::read(path)?;
    Known::parse(&text).map_err(|why| CliError::Malformed { path: path.to_owned(), why })
}

struct Reporter<'a> {
    interrupt: Interrupt,
    progress: Progress,
    watch: Stopwatch,
    time_ms: Option<u64>,
    next_flush_ms: u64,
    out: Option<&'a Path>,
    /// The path of the report, once it has been written for the first time.
    file: Option<PathBuf>,
    report: Report,
    publish: CiReporter<'a>,
    output_errors: OutputErrors,
}

impl Reporter<'_> {
    /// Puts `result` into the report, and writes that to the output directory if there is one.
    fn save(&mut self, result: CampaignResult) {
        self.report.result = result;
        self.report.wall_ms = self.watch.millis();

        let written = self.write_report(&json!(self.report));
        self.output_errors.record(written);
    }

    /// Writes `report` if there is an output directory. The first write chooses the file.
    fn write_report(&mut self, report: &raft_json::Value) -> Result<(), CliError> {
        if let Some(file) = &self.file {
            return files::write(file, format!("{report:#}").as_bytes());
        }
        let Some(directory) = self.out else { return Ok(()) };

        let file = place::claim(directory, report)?;
        if !file.ends_with("report.json") {
            self.print(&format!(
                "writing the report to {} because report.json belongs to another fuzz campaign",
                file.display()
            ));
        }
        self.file = Some(file);
        Ok(())
    }

    fn print(&self, text: &str) {
        self.progress.tell(text);
    }
}

impl Watch for Reporter<'_> {
    fn stop(&mut self) -> Option<Stop> {
        if let Some(exit) = self.interrupt.exit() {
            return Some(if exit == Exit::Terminated { Stop::Sigterm } else { Stop::Sigint });
        }
        self.time_ms.is_some_and(|limit| self.watch.millis() >= limit).then_some(Stop::Time)
    }

    fn found(&mut self, finding: &Finding) {
        self.print(&finding.announcement(&self.report.program));
    }

    fn repeated(&mut self, finding: &Finding, earlier: &Finding) {
        let (rule, id, earlier) = (finding.rule_id(), finding.fingerprint, earlier.fingerprint);
        self.print(&format!("ALSO {rule} [{id}] has the same cause as [{earlier}]\n"));
    }

    fn shrinking(&mut self, so_far: &crate::fuzz::shrink::Shrunk) {
        self.progress.shrinking(so_far);
    }

    fn written(&mut self, _finding: &Finding, story: &str) {
        let story = lines::wrapped(
            story.trim_end(),
            print::width(stderr().is_terminal()).saturating_sub(2),
        );
        self.print(&format!("  {}\n", story.replace('\n', "\n  ")));
    }

    fn unwritten(&mut self, _finding: &Finding, why: &CliError, rerun_args: &str) {
        let program = &self.report.program;
        self.print(&format!("  NOT SAVED: {why}\n  reproduce with: {program} {rerun_args}\n"));
    }

    fn diverged(&mut self, seed: u64, divergence: &Divergence) {
        self.print(&format!("NOT DETERMINISTIC: seed {seed}: {divergence}"));
    }

    fn counted(&mut self, result: &CampaignResult) -> Result<(), CliError> {
        let findings = result.findings.groups().len();
        let summary = &result.summary;
        self.progress.tick(summary.runs, |ms| text::progress(summary, findings, ms));

        let now = self.watch.millis();
        if self.out.is_some() && now >= self.next_flush_ms {
            self.next_flush_ms = now + FLUSH_MS;
            self.save(result.clone());
        }
        Ok(())
    }
}
