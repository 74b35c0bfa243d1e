//! The short text summary of a fuzz campaign, written for first-time users.
//!
//! A description of what was tested comes first. The failures follow, each with the command that
//! reproduces it, so that they are the last lines in a terminal or a CI log. [`super::text`]
//! prints the full tables.

use core::fmt::Write;

use super::{Report, Subject};
use crate::{
    exit::Exit,
    fuzz::{finding::Finding, kin::Group, known::Muted, summary::Summary, trial::Cause},
    oracle::{
        Rule,
        coverage::{Point, Purpose},
    },
    report::rate::{per_second, seconds},
    schedule::plan::AxisId,
    story::{rules::describe, words},
};

/// The number of findings beyond which the summary omits stalls. The JSON report has all of them.
const FINDINGS_SHOWN: usize = 3;
/// The maximum number of reasons for insufficient coverage in the summary.
const SHORTFALLS_SHOWN: usize = 3;
/// The maximum number of unreached coverage points named in the summary.
const MISSED_SHOWN: usize = 4;

/// Appends a formatted line to a `String`, which cannot fail.
macro_rules! line {
    ($text:expr) => { line!($text, "") };
    ($text:expr, $($part:tt)*) => {{
        let written = writeln!($text, $($part)*);
        debug_assert!(written.is_ok(), "writing to a string cannot fail");
    }};
}

/// Returns the clause that describes `finding` after "in N of M runs".
fn broken(finding: &Finding) -> &'static str {
    match &finding.cause {
        Cause::Oracle(rule) => describe(*rule).broken,
        Cause::Panic(crash) if crash.hangs() => "the system hung",
        Cause::Panic(_) => "the system panicked",
    }
}

/// Formats a number with thousands separators, for example `1,234,567`.
pub(super) fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() + digits.len() / 3);
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Returns the short summary of `report`.
#[must_use]
pub fn of(report: &Report) -> String {
    let exit = report.exit();
    let result = &report.result;

    let mut text = String::new();
    statistics(&mut text, report);
    line!(text);
    failures(&mut text, report);

    let detail = match exit {
        Exit::Clean if result.findings.known().occurred().next().is_some() => {
            ": only known findings occurred"
        }
        Exit::Clean if report.subject.without_oracle.is_empty() => ": no rule was broken",
        Exit::Clean => ": no enabled rule was broken",
        _ => "",
    };
    let ending = report.ending();
    let last =
        worst_finding(report).unwrap_or_else(|| ". Use --details for full statistics.".to_owned());
    line!(text, "Result: {}{detail}{ending}{last}", exit.name());
    text
}

/// Returns the end of the result line, which names the rule and the file of the first finding.
pub(super) fn worst_finding(report: &Report) -> Option<String> {
    let findings = &report.result.findings;
    let finding = findings.ranked_groups().first()?.first;

    let file = match findings.unwritten(finding) {
        Some(_) => "which could not be saved".to_owned(),
        None => format!("saved as {}", finding.schedule_file.display()),
    };
    Some(format!(": {}, {file}", finding.rule_id()))
}

/// Formats how many runs of `group` violated its main invariant, and how many violated others.
pub(super) fn headline(group: &Group<'_>, runs: u64) -> String {
    let broken = broken(group.first);
    let count = group.count_of_rule();
    let headline = match count {
        0 => format!("in a schedule from the corpus, {broken}"),
        _ => format!("in {} of {} runs, {broken}", grouped(count), grouped(runs)),
    };
    match group.count() - count {
        0 => headline,
        others => {
            format!("{headline}; the same cause broke other rules in {} more", grouped(others))
        }
    }
}

fn failures(text: &mut String, report: &Report) {
    let result = &report.result;
    let findings = result.findings.ranked_groups();
    let shown = findings.partition_point(|group| !group.first.is_stall()).max(FINDINGS_SHOWN);

    let runs = result.summary.runs;
    for group in findings.iter().take(shown) {
        let finding = group.first;
        line!(text, "BROKEN: {}.", headline(group, runs));
        line!(text, "  {} [{}]", finding.rule_id(), finding.fingerprint);
        if let Some(also) = group.told() {
            line!(text, "  {also}");
        }
        let correlations = result.findings.rates().told(finding.fingerprint);
        if !correlations.is_empty() {
            line!(text, "  occurs {}", correlations.join("; "));
        }
        line!(text, "  reproduce with: {}\n", result.findings.command(finding, &report.program));
    }
    if findings.len() > shown {
        let more = findings.len() - shown;
        line!(
            text,
            "{more} more findings are in the report and in {}.\n",
            directory(findings[0].first)
        );
    }

    let mut known: Vec<_> = result.findings.known().occurred().collect();
    known.sort_by_key(|known| core::cmp::Reverse(known.count));
    for muted in &known {
        let Muted { fingerprint, why, .. } = muted;
        let count = grouped(muted.count);
        let corpus = known_in_corpus(muted);
        line!(text, "KNOWN: {fingerprint} in {count} of {} runs{corpus}: {why}", grouped(runs));
    }
    if !known.is_empty() {
        line!(text);
    }

    if let Some((seed, divergence)) = result.divergences.first() {
        line!(text, "NOT DETERMINISTIC: two runs of seed {seed} differ at {divergence}\n");
    }
    text.push_str(&campaign_problems(report));
}

/// Returns the words that follow the number of runs of `muted`, if it has also matched in the corpus.
pub(super) fn known_in_corpus(muted: &Muted) -> String {
    match muted.schedules {
        0 => String::new(),
        count => format!(" and {} of the corpus", words::count(count, "schedule")),
    }
}

/// Lists the first internal error, the missing shards and the first gaps in coverage.
pub(crate) fn campaign_problems(report: &Report) -> String {
    let result = &report.result;
    let mut text = String::new();
    if let Some(why) = &result.summary.first_internal {
        let failed = grouped(result.summary.internal);
        line!(
            text,
            "INTERNAL ERROR: the simulator failed in {failed} runs; the first error was: {why}\n"
        );
    }
    for missing in &report.missing {
        line!(text, "MISSING: {missing}\n");
    }
    for shortfall in result.vacuous.iter().take(SHORTFALLS_SHOWN) {
        line!(text, "INSUFFICIENT COVERAGE: {shortfall}\n");
    }
    text
}

/// Returns the directory that contains the subdirectories of all findings.
fn directory(finding: &Finding) -> String {
    let directory = finding.schedule_file.parent().and_then(std::path::Path::parent);
    directory.map_or_else(|| "findings".to_owned(), |directory| directory.display().to_string())
}

/// A kind of fault, with its name in the singular and in the plural.
type AxisLabel = (AxisId, &'static str, &'static str);

/// The rows of the fault summary. Each has a heading and its kinds of fault, with the words to
/// print after their counts.
const INJECTED: &[(&str, &[AxisLabel])] = &[
    (
        "Network",
        &[
            (AxisId::Loss, "lost message", "lost messages"),
            (AxisId::Duplicate, "duplicate", "duplicates"),
            (AxisId::Hold, "long delay", "long delays"),
            (AxisId::Partition, "partition", "partitions"),
            (AxisId::Connections, "connection fault", "connection faults"),
        ],
    ),
    (
        "Nodes",
        &[
            (AxisId::Crash, "crash", "crashes"),
            (AxisId::PowerLoss, "power loss", "power losses"),
            (AxisId::Pause, "process pause", "process pauses"),
            (AxisId::Drift, "drifting clock", "drifting clocks"),
            (AxisId::Recovery, "lost majority", "lost majorities"),
            (AxisId::ClientFaults, "client fault", "client faults"),
        ],
    ),
    (
        "Disks",
        &[
            (AxisId::SlowNode, "slow write", "slow writes"),
            (AxisId::DiskReorder, "reordered write", "reordered writes"),
            (AxisId::StorePressure, "full-disk or write error", "full-disk or write errors"),
            (AxisId::Replace, "lost disk", "lost disks"),
            (AxisId::Corruption, "corruption", "corruptions"),
        ],
    ),
    (
        // These count requests, because a system may reject or ignore them.
        "Requested",
        &[
            (AxisId::Membership, "membership change", "membership changes"),
            (AxisId::Leadership, "leadership change", "leadership changes"),
            (AxisId::Snapshots, "snapshot", "snapshots"),
            (AxisId::Operations, "other operation", "other operations"),
        ],
    ),
];

fn statistics(text: &mut String, report: &Report) {
    let Report { ref subject, wall_ms, .. } = *report;
    let summary = &report.result.summary;
    let seeds = if summary.runs == 0 { "none".to_owned() } else { summary.seeds.to_string() };
    line!(
        text,
        "Simulated {} {} of {}, seeds {seeds}, in {} s ({} events/s)",
        grouped(summary.runs),
        if summary.runs == 1 { "run" } else { "runs" },
        format!("{} {}", subject.system, subject.system_version).trim_end(),
        seconds(wall_ms),
        grouped(per_second(summary.events, wall_ms)),
    );

    injected(text, summary);
    clients(text, summary);
    coverage(text, summary);
    checks(text, subject, summary);
    corpus(text, report);
}

/// Appends the numbers of injected faults, one row for each heading of [`INJECTED`].
fn injected(text: &mut String, summary: &Summary) {
    for (heading, axes) in INJECTED {
        let count = |axis: AxisId| summary.axes.get(axis as usize).map_or(0, |sum| sum.injected);
        let parts: Vec<String> = axes
            .iter()
            .filter_map(|(axis, singular, plural)| match count(*axis) {
                0 => None,
                1 => Some(format!("1 {singular}")),
                n => Some(format!("{} {plural}", grouped(n))),
            })
            .collect();
        let parts = if parts.is_empty() { "none".to_owned() } else { parts.join(", ") };
        line!(text, "  {heading:<10} {parts}");
    }
}

fn clients(text: &mut String, summary: &Summary) {
    let terms = &summary.per_run.terms;
    line!(
        text,
        "  {:<10} {} writes committed; leaders elected per run: median {}, maximum {}",
        "Clients",
        grouped(summary.commits),
        terms.percentile(50),
        terms.max(),
    );
}

/// Appends what was checked, and the runs that needed help or were excused from a check.
fn checks(text: &mut String, subject: &Subject, summary: &Summary) {
    // A rule is checked only when something relevant happens, so some are never checked in a run.
    let checked = summary.checks.iter().filter(|checks| **checks > 0).count();
    let rules = Rule::GROUPS.len();
    let checks = grouped(summary.checks.iter().sum());
    line!(
        text,
        "  {:<10} {checked} of {rules} rule groups at least once, {checks} checks in total",
        "Checked"
    );
    if !subject.without_oracle.is_empty() {
        line!(text, "  {:<10} {}", "Disabled", subject.without_oracle.join(", "));
    }

    runs_by_point(text, summary, "Helped", Purpose::Help);
    runs_by_point(text, summary, "Lost data", Purpose::Loss);
    if summary.excused + summary.inconclusive > 0 {
        line!(
            text,
            "  {:<10} {} runs in which the faults made a liveness goal unreachable; {} runs were \
             inconclusive",
            "Excused",
            grouped(summary.excused),
            grouped(summary.inconclusive),
        );
    }

    line!(
        text,
        "  {:<10} {} of the runs to check determinism, {} differed",
        "Repeated",
        summary.rechecked,
        summary.diverged
    );
}

fn corpus(text: &mut String, report: &Report) {
    if let Some(corpus) = report.corpus {
        line!(
            text,
            "  {:<10} {} schedules replayed, which still hit {} of their {} coverage points; {} \
             added",
            "Corpus",
            grouped(corpus.replayed),
            grouped(corpus.reached),
            grouped(corpus.kept_for),
            grouped(corpus.added),
        );
    }
}

/// Appends a row for each way in which the operator has helped or the faults have destroyed data, with
/// its number of runs.
fn runs_by_point(text: &mut String, summary: &Summary, mut heading: &str, purpose: Purpose) {
    let counts = Point::ALL.iter().zip(&summary.marks.hit);
    for (point, runs) in counts.filter(|(point, runs)| point.has_purpose(purpose) && **runs > 0) {
        let (runs, all) = (grouped(*runs), grouped(summary.runs));
        line!(text, "  {heading:<10} in {runs} of {all} runs, {}", in_words(*point));
        heading = "";
    }
}

/// Describes a point that counts help or lost data. None of them is a fault of the system.
fn in_words(point: Point) -> String {
    let words = match point {
        Point::MajorityGivenUp => {
            "the faults destroyed a majority, and the simulated operator forced a recovery"
        }
        Point::AcknowledgedWriteGivenUp => {
            "the operator's forced recovery gave up acknowledged writes, as it may"
        }
        Point::LostQuorum => "the faults destroyed the disks of a quorum, which no Raft survives",
        Point::LostInRollback => "a disk was rolled back before any leader could notice",
        Point::LostGroup => "the faults destroyed a quorum of a group, and the operator deleted it",
        _ => return format!("the simulated operator had to act: {}", point.name()),
    };
    words.to_owned()
}

/// Appends the number of coverage points reached, and the names of the first few that were missed.
fn coverage(text: &mut String, summary: &Summary) {
    let at = |list: &[u64], i: usize| list.get(i).copied().unwrap_or(0);
    let armed = |i: &usize| at(&summary.marks.armed, *i) > 0;
    let points = (0..Point::ALL.len()).filter(|i| Point::ALL[*i].has_purpose(Purpose::Coverage));
    let possible: Vec<usize> = points.clone().filter(armed).collect();
    let missed: Vec<&str> = possible
        .iter()
        .filter(|&&i| at(&summary.marks.hit, i) == 0)
        .filter_map(|&i| Point::ALL.get(i).map(|point| point.name()))
        .collect();

    let hit = possible.len() - missed.len();
    line!(text, "  {:<10} {hit} of {} reachable coverage points hit", "Coverage", possible.len());
    if !missed.is_empty() {
        let more = missed.len().saturating_sub(MISSED_SHOWN);
        let names = missed[..missed.len().min(MISSED_SHOWN)].join(", ");
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        line!(text, "  {:<10} {names}{more}", "Not hit");
    }

    let out_of_reach = points.count() - possible.len();
    if out_of_reach > 0 {
        line!(
            text,
            "  {:<10} {out_of_reach} other coverage points are unreachable with these faults or \
             this system",
            ""
        );
    }
}

#[cfg(test)]
mod tests {
    use super::grouped;

    #[test]
    fn thousands_are_separated_by_commas() {
        assert_eq!(grouped(0), "0");
        assert_eq!(grouped(999), "999");
        assert_eq!(grouped(1_000), "1,000");
        assert_eq!(grouped(12_345_678), "12,345,678");
    }
}
