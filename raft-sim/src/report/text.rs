//! The detailed text report of a fuzz campaign: injected faults, commits, coverage and checks.
//!
//! These tables are the evidence behind a pass. Coverage points that were missed are listed first.

use core::fmt::Write;

use super::{Report, Subject, brief};
use crate::{
    fuzz::summary::Summary,
    oracle::{
        Rule,
        coverage::{Point, Purpose},
    },
    report::rate::{per_second, seconds},
    story::words,
};

/// Returns the progress line for a running fuzz campaign.
#[must_use]
pub fn progress(summary: &Summary, findings: usize, wall_ms: u64) -> String {
    let virtual_ms = u64::try_from(summary.virtual_ns / 1_000_000).unwrap_or(u64::MAX);
    format!(
        "{} runs ({}/s), {} commits, {} simulated seconds per second, {}, {} excused",
        summary.runs,
        per_second(summary.runs, wall_ms),
        summary.commits,
        virtual_ms / wall_ms.max(1),
        words::count(findings as u64, "finding"),
        summary.excused,
    )
}

/// Returns the detailed text of `report`.
#[must_use]
pub fn of(report: &Report) -> String {
    let summary = &report.result.summary;
    let mut text = String::new();
    header(&mut text, report);
    injected(&mut text, summary);
    percentiles(&mut text, summary);
    coverage(&mut text, summary);
    checked(&mut text, &report.subject, summary);
    findings_and_result(&mut text, report);
    text
}

/// Appends a formatted line to a `String`, which cannot fail.
macro_rules! line {
    ($text:expr) => { line!($text, "") };
    ($text:expr, $($part:tt)*) => {{
        let written = writeln!($text, $($part)*);
        debug_assert!(written.is_ok(), "writing to a string cannot fail");
    }};
}

fn header(text: &mut String, report: &Report) {
    let Report { ref subject, wall_ms, .. } = *report;
    let summary = &report.result.summary;
    line!(
        text,
        "{} runs of {} {} (profile {}, seeds {}) in {} s: {} runs/s, {} events/s",
        summary.runs,
        subject.system,
        subject.system_version,
        subject.profile,
        if summary.runs == 0 { "none".to_owned() } else { summary.seeds.to_string() },
        seconds(wall_ms),
        per_second(summary.runs, wall_ms),
        per_second(summary.events, wall_ms),
    );

    let strata: Vec<String> =
        summary.strata.iter().map(|(name, n)| format!("{name} {n}")).collect();
    if !strata.is_empty() {
        line!(text, "  runs by fault mix: {}", strata.join(", "));
    }
}

fn injected(text: &mut String, summary: &Summary) {
    line!(text, "\nInjected{:>25} {:>12} {:>9}", "runs enabled", "faults", "skipped");
    for (axis, sum) in summary.listed_axes() {
        line!(text, "  {:<20} {:>10} {:>12} {:>9}", axis.name(), sum.on, sum.injected, sum.refused);
    }
}

fn percentiles(text: &mut String, summary: &Summary) {
    line!(text, "\nPer run{:>21} {:>9} {:>9} {:>9}", "p10", "p50", "p90", "max");
    for (name, histogram) in summary.per_run.named() {
        line!(
            text,
            "  {:<16} {:>9} {:>9} {:>9} {:>9}",
            name.replace('_', " "),
            histogram.percentile(10),
            histogram.percentile(50),
            histogram.percentile(90),
            histogram.max()
        );
    }
}

/// Whether the runs have hit a coverage point, in the order of the table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reach {
    Missed,
    Hit,
    Unreachable,
}

struct CoverageRow {
    point: Point,
    /// The number of runs that hit the point.
    hit: u64,
    /// The number of runs in which the point was reachable.
    armed: u64,
}

impl CoverageRow {
    const fn reach(&self) -> Reach {
        if self.armed == 0 {
            Reach::Unreachable
        } else if self.hit == 0 {
            Reach::Missed
        } else {
            Reach::Hit
        }
    }
}

fn coverage(text: &mut String, summary: &Summary) {
    line!(text, "\nCoverage point{:>30} {:>12}", "runs hit", "reachable in");
    let at = |list: &[u64], i: usize| list.get(i).copied().unwrap_or(0);
    let mut rows = Vec::new();
    for (i, &point) in Point::ALL.iter().enumerate() {
        let hit = at(&summary.marks.hit, i);
        let armed = at(&summary.marks.armed, i);
        rows.push(CoverageRow { point, hit, armed });
    }
    rows.sort_by_key(CoverageRow::reach);

    for row in rows {
        let note = match row.reach() {
            Reach::Unreachable => "  (unreachable)",
            Reach::Missed if row.point.has_purpose(Purpose::Coverage) => "  NOT HIT",
            Reach::Missed | Reach::Hit => "",
        };
        line!(text, "  {:<34} {:>7} {:>12}{note}", row.point.name(), row.hit, row.armed);
    }
}

fn checked(text: &mut String, subject: &Subject, summary: &Summary) {
    line!(text, "\nRule{:>36}", "checks");
    for (group, checks) in Rule::GROUPS.iter().zip(&summary.checks) {
        let off = if subject.is_off(*group) { "  (disabled)" } else { "" };
        line!(text, "  {:<28} {checks:>9}{off}", group.id());
    }
    for rule in subject.disabled_rules().filter(|rule| !rule.is_group()) {
        line!(text, "  {:<28} {:>9}  (disabled)", rule.id(), "-");
    }

    let lin = &summary.lin;
    line!(
        text,
        "  linearizability of {} runs: {} verified by log order, {} decided by search, {} \
         unknown, {} not checked",
        lin.witness + lin.search + lin.unknown + lin.skipped,
        lin.witness,
        lin.search,
        lin.unknown,
        lin.skipped
    );
    line!(
        text,
        "  determinism: {} of the runs were repeated, {} differed",
        summary.rechecked,
        summary.diverged
    );

    if summary.excused > 0 {
        line!(
            text,
            "\nExcused: {} runs in which the faults made a liveness goal unreachable",
            summary.excused
        );
        for (why, count) in &summary.excuses {
            line!(text, "  {count:>6}  {why}");
        }
    }
}

fn findings_and_result(text: &mut String, report: &Report) {
    let Report { result, program, .. } = report;
    let findings = result.findings.ranked_groups();
    if !findings.is_empty() {
        let runs = result.summary.failed - result.findings.known().runs();
        line!(text, "\nFindings: {} ({runs} runs)", findings.len());
        for group in &findings {
            let finding = group.first;
            line!(
                text,
                "  {} {:<26} {:>6} runs  {}\n    {}",
                finding.fingerprint,
                finding.rule_id(),
                group.count_of_rule(),
                finding.reason,
                result.findings.command(finding, program)
            );
            if let Some(also) = group.told() {
                line!(text, "    {also}");
            }
            let correlations = result.findings.rates().told(finding.fingerprint);
            if !correlations.is_empty() {
                line!(text, "    occurs {}", correlations.join("; "));
            }
        }
    }

    let muted = result.findings.known().list();
    if !muted.is_empty() {
        line!(text, "\nKnown findings: {} ({} runs)", muted.len(), result.findings.known().runs());
        for known in muted {
            let corpus = brief::known_in_corpus(known);
            line!(text, "  {} {:>6} runs{corpus}  {}", known.fingerprint, known.count, known.why);
        }
    }

    for (seed, divergence) in &result.divergences {
        line!(text, "\nNOT DETERMINISTIC: two runs of seed {seed} differ at {divergence}");
    }
    if let Some(why) = &result.summary.first_internal {
        line!(
            text,
            "\nThe simulator failed in {} runs; the first error was: {why}",
            result.summary.internal
        );
    }
    for shortfall in report.lacks() {
        line!(text, "\nINSUFFICIENT COVERAGE: {shortfall}");
    }
    let worst = brief::worst_finding(report).unwrap_or_default();
    line!(text, "\nResult: {}{}{worst}", report.exit().name(), report.ending());
}
