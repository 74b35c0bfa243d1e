//! Generates `report.json`, the machine-readable report of a fuzz campaign.
//!
//! The report contains every statistic of the fuzz campaign. Fields are added but never removed, so
//! readers should ignore fields that they do not know.

use raft_json::{Value, json};

use super::{
    account::{self, Account, Asked, Source},
    schema::{
        CorpusScore, CoverageCount, Determinism, Difference, DivergedRun, ExitStatus, FindingEntry,
        FindingGroup, MutedEntry, Named, OracleCount, PlanFlags, Report, Request, SourceEntry,
        SourceLine, Versions,
    },
};
use crate::{
    exit::Exit,
    fuzz::{
        Campaign, CampaignResult, Stop,
        corpus::Score,
        divergence::Divergence,
        finding::{Finding, Findings},
        percentile::Histogram,
        seeds::SeedSet,
        shrink::Shrunk,
        summary::Summary,
        trial::Cause,
    },
    oracle::{Rule, coverage::Point},
    report::rate::{per_second, seconds},
};

/// The version of the report format. Readers reject other versions.
pub const VERSION: u32 = 1;
/// The value of a report's `format` field.
pub(super) const FORMAT: &str = "raft-sim-report";
pub(super) const NS_PER_S: u128 = 1_000_000_000;

/// Returns the JSON report of an unsharded fuzz campaign that has run for `wall_ms` milliseconds.
#[must_use]
pub fn report(campaign: &Campaign, result: &CampaignResult, wall_ms: u64, program: &str) -> Value {
    account::render_campaign(campaign, result, wall_ms, program, of)
}

/// Returns the JSON report for `account`.
#[must_use]
pub fn of(account: &Account<'_>) -> Value {
    let Account { subject, asked, result, wall_ms, program, .. } = *account;
    let CampaignResult { summary, findings, .. } = result;
    let exit = account.exit();

    json!(Report {
        format: FORMAT,
        version: VERSION,
        complete: result.complete,
        stopped: result.stopped.map(stopped),
        exit: ExitStatus { code: exit.code(), name: exit.name() },
        versions: Versions {
            simulator: &subject.simulator,
            generator: subject.generator,
            system: &subject.system,
            system_version: &subject.system_version,
        },
        plan: PlanFlags {
            profile: &subject.profile,
            only: &subject.only,
            without: &subject.without,
            set: &subject.set,
            without_oracle: &subject.without_oracle,
        },
        asked: request(asked),
        seeds: intervals(&summary.seeds),
        runs: summary.runs,
        failed: summary.failed,
        excused: summary.excused,
        excuses: &summary.excuses,
        inconclusive: summary.inconclusive,
        internal: summary.internal,
        first_internal: summary.first_internal.as_deref(),
        strata: &summary.strata,
        traits: findings.rates().with(),
        wall_s: decimal(&seconds(wall_ms)),
        events: summary.events,
        events_per_s: per_second(summary.events, wall_ms),
        runs_per_s: per_second(summary.runs, wall_ms),
        virtual_s: u64::try_from(summary.virtual_ns / NS_PER_S).unwrap_or(u64::MAX),
        virtual_ns: u64::try_from(summary.virtual_ns % NS_PER_S).unwrap_or(0),
        per_run: per_run(summary),
        axes: Named(summary.listed_axes().map(|(axis, sum)| (axis.name(), sum)).collect()),
        oracles: oracles(summary),
        marks: marks(summary),
        lin: summary.lin,
        determinism: determinism(result),
        corpus: account.corpus.map(corpus),
        vacuous: account.lacks().collect(),
        muted: muted(findings),
        findings: finding_groups(findings, program),
    })
}

fn determinism(result: &CampaignResult) -> Determinism<'_> {
    Determinism {
        rechecked: result.summary.rechecked,
        diverged: result.summary.diverged,
        divergences: result.divergences.iter().map(|(seed, at)| divergence(*seed, at)).collect(),
    }
}

fn muted(findings: &Findings) -> Vec<MutedEntry<'_>> {
    let entry = |muted| MutedEntry { muted, details: findings.muted_details(muted) };
    findings.known().list().iter().map(entry).collect()
}

fn finding_groups<'a>(findings: &'a Findings, program: &str) -> Vec<FindingGroup<'a>> {
    let entry = |found| finding(found, findings, program);
    let groups = findings.groups().into_iter().map(|group| FindingGroup {
        first: entry(group.first),
        also: group.also.into_iter().map(entry).collect(),
    });
    groups.collect()
}

fn request(asked: &Asked) -> Request<'_> {
    Request {
        seeds: intervals(&asked.seeds),
        open: asked.open,
        parts: asked.parts.as_ref(),
        gate: asked.gate,
        sources: asked.sources.iter().map(source).collect(),
    }
}

fn source(source: &Source) -> SourceEntry<'_> {
    SourceEntry {
        name: &source.name,
        asked: request(&source.asked),
        seeds: intervals(&source.seeds),
        complete: source.complete,
        stopped: source.stopped.map(stopped),
    }
}

fn intervals(seeds: &SeedSet) -> Vec<[u64; 2]> {
    seeds.intervals().iter().map(|range| [range.start, range.end]).collect()
}

const fn corpus(score: Score) -> CorpusScore {
    let Score { schedules, replayed, failed, kept_for, reached, added } = score;
    CorpusScore { schedules, replayed, failed, kept_for, reached, added }
}

const fn stopped(stop: Stop) -> &'static str {
    match stop {
        Stop::Time => "time",
        Stop::Findings => "findings",
        Stop::Signal(Exit::Terminated) => "sigterm",
        Stop::Signal(_) => "sigint",
    }
}

/// Converts decimal text such as `1.250` to a JSON number. Returns `Null` if the text is not valid
/// JSON.
#[must_use]
pub fn decimal(text: &str) -> Value {
    raft_json::from_str(text).unwrap_or(Value::Null)
}

/// Returns the 10th, 50th and 90th percentiles and the maximum as a JSON object.
#[must_use]
pub fn percentiles(histogram: &Histogram) -> Value {
    json!({
        "p10": histogram.percentile(10),
        "p50": histogram.percentile(50),
        "p90": histogram.percentile(90),
        "max": histogram.max(),
    })
}

fn per_run(summary: &Summary) -> Value {
    let named = summary.per_run.named();
    let encode = |(name, histogram): (&'static str, &Histogram)| {
        let mut value = percentiles(histogram);
        value["counts"] = counts(histogram).into();
        (name, value)
    };
    named.into_iter().map(encode).collect()
}

/// Encodes the whole histogram so that reports can be merged. For example, `3 5*2 7` means that 5
/// occurred twice, and 3 and 7 once each.
fn counts(histogram: &Histogram) -> String {
    let encode = |(value, times): (u64, u64)| {
        if times == 1 { value.to_string() } else { format!("{value}*{times}") }
    };
    histogram.counts().map(encode).collect::<Vec<_>>().join(" ")
}

fn oracles(summary: &Summary) -> Named<OracleCount> {
    let all = Rule::GROUPS.iter().zip(&summary.checks);
    Named(all.map(|(id, &checks)| (id.name(), OracleCount { checks })).collect())
}

fn marks(summary: &Summary) -> Named<CoverageCount> {
    let count_in = |at: usize, list: &[u64]| list.get(at).copied().unwrap_or(0);
    let count = |at| CoverageCount {
        armed: count_in(at, &summary.marks.armed),
        runs: count_in(at, &summary.marks.hit),
        hits: count_in(at, &summary.mark_hits),
    };
    Named(Point::ALL.iter().enumerate().map(|(at, point)| (point.name(), count(at))).collect())
}

fn divergence(seed: u64, divergence: &Divergence) -> DivergedRun<'_> {
    let place = divergence.at.as_ref().map(|place| Difference {
        event: place.event,
        t: place.t,
        node: place.node,
        kind: &place.ev,
        field: &place.field,
        left: &place.left,
        right: &place.right,
    });
    DivergedRun { seed, agreed_until: divergence.agreed_until, place }
}

fn finding<'a>(found: &'a Finding, all: &'a Findings, program: &str) -> FindingEntry<'a> {
    FindingEntry {
        fingerprint: found.fingerprint.to_string(),
        oracle: found.cause.group_id(),
        rule: found.rule_id(),
        panic: match &found.cause {
            Cause::Oracle(_) => None,
            Cause::Panic(crash) => Some(SourceLine { file: &crash.file, line: crash.line }),
        },
        reason: &found.reason,
        event: found.event,
        t: found.at_ns,
        node: found.node,
        count: found.count,
        seeds: &found.seeds,
        token: found.token.as_ref().map(ToString::to_string),
        confirmed: found.confirmed,
        schedule: &found.schedule_file,
        command: all.command(found, program),
        unwritten: all.unwritten(found),
        shrunk: all.shrunk(found).map(Shrunk::to_json),
        beside: all.beside(found).iter().map(ToString::to_string).collect(),
        when: all.rates().told(found.fingerprint),
        traits: all.rates().found_with(found.fingerprint),
    }
}

#[cfg(test)]
mod tests {
    use super::decimal;

    #[test]
    fn seconds_stay_as_written() {
        assert_eq!(decimal("61.007").to_string(), "61.007");
        assert_eq!(decimal("0.000").to_string(), "0.0");
    }
}
