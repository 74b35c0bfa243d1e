//! The form of a [`Report`] in `report.json`, which `docs/reference/files.md` describes.
//!
//! Every field is a sum, a list by seed, or derived from those, so the reports of shards can be read
//! and merged. Derived fields are not read. Fields are added but never removed, so readers should
//! ignore fields that they do not know.

mod findings;

use std::collections::BTreeMap;

use raft_json::{Map, Value};
use serde::{Deserialize, Serialize, Serializer};

use self::findings::FindingEntry;
use super::{
    Asked, Report, Subject,
    rate::{per_second, seconds},
};
use crate::{
    fuzz::{
        CampaignResult, Stop,
        corpus::Score,
        divergence::Divergence,
        finding::Findings,
        known::Known,
        percentile::Histogram,
        seeds::SeedSet,
        summary::{AxisSum, LinSum, Summary},
    },
    oracle::{Rule, coverage::Point},
    random::token,
    schedule::plan::AxisId,
    trace::diff,
};

/// The version of the report format. Readers reject other versions.
const VERSION: u32 = 1;
/// The value of a report's `format` field.
const FORMAT: &str = "raft-sim-report";
const NS_PER_S: u128 = 1_000_000_000;
/// The largest accepted count, chosen so that sums of reports cannot overflow.
const COUNT_MAX: u64 = 1 << 46;
/// The fields whose numbers are no counts, because a merge does not add them up.
const NOT_COUNTS: &[&str] =
    &["seed", "seeds", "first_seed", "open", "t", "event", "node", "agreed_until", "wall_s"];

type Counts = BTreeMap<String, u64>;

/// The whole file. The names of the fields are its keys.
#[derive(Serialize, Deserialize)]
struct File {
    format: String,
    version: u32,
    complete: bool,
    stopped: Option<Stop>,
    #[serde(skip_deserializing)]
    exit: Value,
    versions: Versions,
    plan: PlanFlags,
    asked: Asked,
    seeds: SeedSet,
    runs: u64,
    failed: u64,
    excused: u64,
    excuses: Counts,
    inconclusive: u64,
    internal: u64,
    first_internal: Option<String>,
    strata: Counts,
    traits: Counts,
    wall_s: Value,
    events: u64,
    #[serde(skip_deserializing)]
    events_per_s: u64,
    #[serde(skip_deserializing)]
    runs_per_s: u64,
    virtual_s: u64,
    virtual_ns: u64,
    per_run: Map<String, Distribution>,
    axes: Map<String, AxisSum>,
    oracles: Map<String, CheckCount>,
    marks: Map<String, CoverageCount>,
    lin: LinSum,
    determinism: Determinism,
    #[serde(skip_deserializing)]
    corpus: Option<Score>,
    #[serde(skip_deserializing)]
    vacuous: Vec<String>,
    muted: Known,
    findings: Vec<FindingEntry>,
}

#[derive(Serialize, Deserialize)]
struct Versions {
    simulator: String,
    generator: u32,
    system: String,
    system_version: String,
}

/// The flags that shaped the plans.
#[derive(Serialize, Deserialize)]
struct PlanFlags {
    profile: String,
    only: Vec<String>,
    without: Vec<String>,
    set: Vec<String>,
    without_oracle: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Distribution {
    p10: u64,
    p50: u64,
    p90: u64,
    max: u64,
    /// The whole histogram. For example, `3 5*2 7` means that 5 occurred twice, and 3 and 7 once each.
    counts: String,
}

#[derive(Default, Serialize, Deserialize)]
struct CheckCount {
    checks: u64,
}

#[derive(Default, Serialize, Deserialize)]
struct CoverageCount {
    armed: u64,
    runs: u64,
    hits: u64,
}

#[derive(Serialize, Deserialize)]
struct Determinism {
    rechecked: u64,
    diverged: u64,
    divergences: Vec<DivergedRun>,
}

#[derive(Serialize, Deserialize)]
struct DivergedRun {
    seed: u64,
    agreed_until: u64,
    place: Option<diff::Divergence>,
}

impl Serialize for Report {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        File::of(self).serialize(serializer)
    }
}

impl Report {
    /// Parses the contents of a `report.json` file.
    ///
    /// # Errors
    /// Returns a message if the text is not a valid report, has impossible counts such as more
    /// failures than runs, or has another format version or generator version.
    pub fn read(text: &str) -> Result<Self, String> {
        let root: Value =
            raft_json::from_str(text).map_err(|error| format!("invalid JSON: {error}"))?;
        check_format(&root)?;
        check_counts(&root, "")?;

        let file: File =
            serde_path_to_error::deserialize(&root).map_err(|error| error.to_string())?;
        file.into_report()
    }
}

impl File {
    fn of(report: &Report) -> Self {
        let CampaignResult { summary, findings, divergences, stopped, complete, .. } =
            &report.result;
        let Subject {
            simulator,
            generator,
            system,
            system_version,
            profile,
            only,
            without,
            set,
            without_oracle,
        } = report.subject.clone();

        let per_run =
            summary.per_run.named().map(|(name, values)| (name, Distribution::of(values)));
        let axes = summary.listed_axes().map(|(axis, sum)| (axis.name(), *sum));
        let checks = Rule::GROUPS.iter().zip(&summary.checks);
        let marks =
            Point::ALL.iter().map(|point| (point.name(), CoverageCount::of(*point, summary)));
        let divergences =
            divergences.iter().cloned().map(|(seed, Divergence { agreed_until, at })| {
                DivergedRun { seed, agreed_until, place: at }
            });

        Self {
            format: FORMAT.to_owned(),
            version: VERSION,
            complete: *complete,
            stopped: *stopped,
            exit: report.exit().to_json(),
            versions: Versions { simulator, generator, system, system_version },
            plan: PlanFlags { profile, only, without, set, without_oracle },
            asked: report.asked.clone(),
            seeds: summary.seeds.clone(),
            runs: summary.runs,
            failed: summary.failed,
            excused: summary.excused,
            excuses: summary.excuses.clone(),
            inconclusive: summary.inconclusive,
            internal: summary.internal,
            first_internal: summary.first_internal.clone(),
            strata: summary.strata.clone(),
            traits: findings.rates().with().clone(),
            wall_s: decimal(&seconds(report.wall_ms)),
            events: summary.events,
            events_per_s: per_second(summary.events, report.wall_ms),
            runs_per_s: per_second(summary.runs, report.wall_ms),
            virtual_s: u64::try_from(summary.virtual_ns / NS_PER_S).unwrap_or(u64::MAX),
            virtual_ns: u64::try_from(summary.virtual_ns % NS_PER_S).unwrap_or(0),
            per_run: by_name(per_run),
            axes: by_name(axes),
            oracles: by_name(checks.map(|(group, &checks)| (group.id(), CheckCount { checks }))),
            marks: by_name(marks),
            lin: summary.lin,
            determinism: Determinism {
                rechecked: summary.rechecked,
                diverged: summary.diverged,
                divergences: divergences.collect(),
            },
            corpus: report.corpus,
            vacuous: report.lacks().collect(),
            muted: findings.known().clone(),
            findings: FindingEntry::groups(findings, &report.program),
        }
    }

    fn into_report(mut self) -> Result<Report, String> {
        let summary = self.take_summary()?;
        let wall_ms = milliseconds(&self.wall_s)?;

        let Versions { simulator, generator, system, system_version } = self.versions;
        let PlanFlags { profile, only, without, set, without_oracle } = self.plan;
        let own = token::generator_of(&profile);
        if generator != own {
            return Err(format!(
                "the report uses seed generator {generator}, but this release uses generator \
                 {own}; merge it with raft-sim {simulator}, which wrote it"
            ));
        }
        let subject = Subject {
            simulator,
            generator,
            system,
            system_version,
            profile,
            only,
            without,
            set,
            without_oracle,
        };

        let mut findings = Findings::besides(self.muted);
        findings.rates_mut().add_runs(self.runs, &self.traits);
        let disabled: Vec<Rule> = subject.disabled_rules().collect();
        for entry in self.findings {
            entry.add_to(&mut findings, &disabled)?;
        }
        findings.sort();

        let divergences =
            self.determinism.divergences.into_iter().map(|run| {
                (run.seed, Divergence { agreed_until: run.agreed_until, at: run.place })
            });
        let result = CampaignResult {
            summary,
            unconfirmed: findings.count_unreproduced(),
            findings,
            divergences: divergences.collect(),
            vacuous: Vec::new(),
            stopped: self.stopped,
            complete: self.complete,
        };
        Ok(Report { result, wall_ms, ..Report::new(subject, self.asked) })
    }

    /// Returns the statistics of the runs, and leaves their tables empty.
    fn take_summary(&mut self) -> Result<Summary, String> {
        let Self { runs, failed, excused, inconclusive, internal, .. } = *self;
        for (name, count) in [
            ("failed", failed),
            ("excused", excused),
            ("inconclusive", inconclusive),
            ("internal", internal),
        ] {
            if count > runs {
                return Err(format!("`{name}` ({count}) exceeds `runs` ({runs})"));
            }
        }

        let axes = AxisId::ALL.iter().map(|axis| (axis.name(), !axis.is_of_runtime()));
        let groups = Rule::GROUPS.iter().map(|group| (group.id(), true));
        let checks = take_table("oracles", &mut self.oracles, groups)?;
        let mut summary = Summary {
            runs,
            failed,
            excused,
            inconclusive,
            internal,
            excuses: self.excuses.clone(),
            first_internal: self.first_internal.clone(),
            seeds: self.seeds.clone(),
            strata: self.strata.clone(),
            events: self.events,
            virtual_ns: u128::from(self.virtual_s) * NS_PER_S + u128::from(self.virtual_ns),
            axes: take_table("axes", &mut self.axes, axes)?,
            checks: checks.iter().map(|count| count.checks).collect(),
            lin: self.lin,
            rechecked: self.determinism.rechecked,
            diverged: self.determinism.diverged,
            ..Summary::new()
        };

        for (name, histogram) in summary.per_run.named_mut() {
            let stored = self.per_run.get(name).and_then(Distribution::histogram);
            *histogram = stored.ok_or_else(|| {
                format!("`per_run.{name}.counts` is not a histogram such as `3 5*2 7`")
            })?;
        }
        summary.commits = summary.per_run.commits.sum();
        if summary.commits > COUNT_MAX {
            let commits = summary.commits;
            return Err(format!("`per_run.commits` adds up to {commits}, which exceeds 2^46"));
        }

        // An older report lacks some points of the runtime.
        let points = Point::ALL.iter().map(|point| (point.name(), !point.is_of_runtime()));
        let marks = take_table("marks", &mut self.marks, points)?;
        summary.marks.runs = summary.per_run.events.total();
        summary.marks.armed = marks.iter().map(|count| count.armed).collect();
        summary.marks.hit = marks.iter().map(|count| count.runs).collect();
        summary.mark_hits = marks.iter().map(|count| count.hits).collect();
        Ok(summary)
    }
}

impl Distribution {
    fn of(histogram: &Histogram) -> Self {
        let encode = |(value, times): (u64, u64)| {
            if times == 1 { value.to_string() } else { format!("{value}*{times}") }
        };
        Self {
            p10: histogram.percentile(10),
            p50: histogram.percentile(50),
            p90: histogram.percentile(90),
            max: histogram.max(),
            counts: histogram.counts().map(encode).collect::<Vec<_>>().join(" "),
        }
    }

    /// Returns `None` if the counts are malformed or too large.
    fn histogram(&self) -> Option<Histogram> {
        let number = |text: &str| text.parse::<u64>().ok().filter(|number| *number <= COUNT_MAX);
        let mut histogram = Histogram::default();
        for part in self.counts.split_whitespace() {
            let (value, times) = part.split_once('*').unwrap_or((part, "1"));
            histogram.add_times(number(value)?, number(times)?);
            if histogram.total() > COUNT_MAX {
                return None;
            }
        }
        Some(histogram)
    }
}

impl CoverageCount {
    fn of(point: Point, summary: &Summary) -> Self {
        let count_in = |list: &[u64]| list.get(point as usize).copied().unwrap_or(0);
        Self {
            armed: count_in(&summary.marks.armed),
            runs: count_in(&summary.marks.hit),
            hits: count_in(&summary.mark_hits),
        }
    }
}

fn by_name<T>(rows: impl IntoIterator<Item = (&'static str, T)>) -> Map<String, T> {
    rows.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Empties `table`, the field `field`, and returns its values in the order of `rows`. Each row has a
/// name, and whether the table must contain that name.
fn take_table<T: Default>(
    field: &str,
    table: &mut Map<String, T>,
    rows: impl Iterator<Item = (&'static str, bool)>,
) -> Result<Vec<T>, String> {
    let mut values = Vec::new();
    for (name, is_required) in rows {
        let value = table.swap_remove(name);
        if is_required && value.is_none() {
            return Err(format!("`{field}.{name}` is missing"));
        }
        values.push(value.unwrap_or_default());
    }

    match table.keys().next() {
        Some(other) => Err(format!(
            "`{field}.{other}` is unknown to this release; merge the report with the release that \
             wrote it"
        )),
        None => Ok(values),
    }
}

/// Checks that `root` is a report that this release can merge.
fn check_format(root: &Value) -> Result<(), String> {
    if root["format"] != FORMAT {
        return Err("not a fuzz report: expected a report.json written by `fuzz --out`".to_owned());
    }

    let version = &root["version"];
    if version.as_u64() != Some(VERSION.into()) {
        return Err(format!(
            "the report has format version {version}, but this release reads version {VERSION}; \
             merge it with the release that wrote it"
        ));
    }

    if root.get("asked").is_none() {
        let why = "the report was written by an older release and lacks the field `asked`, which \
                   merging needs; run `fuzz` again with this release";
        return Err(why.to_owned());
    }
    Ok(())
}

/// Checks that the counts in `value`, which is at `path` in the report, can be added up.
fn check_counts(value: &Value, path: &str) -> Result<(), String> {
    match value {
        Value::Number(number) if number.as_u64().is_none_or(|count| count > COUNT_MAX) => {
            let path = path.trim_start_matches('.');
            Err(format!("`{path}` is not a whole number from 0 to 2^46: found {number}"))
        }
        Value::Array(items) => {
            let mut items = items.iter().enumerate();
            items.try_for_each(|(at, item)| check_counts(item, &format!("{path}[{at}]")))
        }
        Value::Object(fields) => {
            let mut counts = fields.iter().filter(|(name, _)| !NOT_COUNTS.contains(&name.as_str()));
            counts.try_for_each(|(name, inner)| check_counts(inner, &format!("{path}.{name}")))
        }
        _ => Ok(()),
    }
}

/// Converts decimal text such as `1.250` to a JSON number. Returns `Null` if the text is not valid
/// JSON.
#[must_use]
pub fn decimal(text: &str) -> Value {
    raft_json::from_str(text).unwrap_or(Value::Null)
}

/// Converts `wall_s` to milliseconds through its decimal text, which avoids rounding.
fn milliseconds(wall_s: &Value) -> Result<u64, String> {
    let text = wall_s.to_string();
    let (seconds, thousandths) = text.split_once('.').unwrap_or((&text, ""));
    match format!("{seconds}{thousandths:0<3.3}").parse() {
        Ok(millis) if millis < COUNT_MAX => Ok(millis),
        _ => Err("`wall_s` is not a number of seconds".to_owned()),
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
