//! Parses `report.json`, so that it can be merged with other reports.
//!
//! Every field of a report is a sum, a list by seed, or derived from those. A report with impossible
//! counts, such as more failures than runs, is rejected.

use std::{collections::BTreeMap, path::PathBuf};

use raft_json::{Map, Value};

use super::{
    account::{Asked, Parts, Source, Subject},
    json::{FORMAT, NS_PER_S, VERSION},
    schema::CoverageCount,
};
use crate::{
    exit::Exit,
    fuzz::{
        CampaignResult, Stop,
        divergence::Divergence,
        finding::{Finding, Findings},
        fingerprint::Fingerprint,
        guard::Crash,
        known::{Muted, MutedDetails},
        percentile::Histogram,
        seeds::SeedSet,
        shrink::Shrunk,
        summary::{AxisSum, LinSum, Summary},
        trial::Cause,
    },
    oracle::{
        Rule,
        coverage::{Point, Tally},
    },
    random::token::{self, SeedArgument, SeedToken},
    schedule::plan::AxisId,
    trace::diff,
};

/// The largest accepted count, chosen so that sums of reports cannot overflow.
const COUNT_MAX: u64 = 1 << 46;

/// A parsed `report.json`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Report {
    /// The system and settings that were tested.
    pub subject: Subject,
    /// The runs that were requested.
    pub asked: Asked,
    /// The results of the runs.
    pub result: CampaignResult,
    /// The wall-clock time, in milliseconds.
    pub wall_ms: u64,
}

/// Parses the contents of a `report.json` file.
///
/// # Errors
/// Returns a message if the text is not a valid report, or has another format version or generator
/// version.
pub fn read(text: &str) -> Result<Report, String> {
    let root: Value =
        raft_json::from_str(text).map_err(|error| format!("invalid JSON: {error}"))?;
    let root = Field { name: String::new(), value: &root };
    check_format(&root)?;

    let subject = read_subject(&root)?;
    let own = token::generator_of(&subject.profile);
    if subject.generator != own {
        let Subject { generator: theirs, simulator, .. } = &subject;
        return Err(format!(
            "the report uses seed generator {theirs}, but this release uses generator \
             {own}; merge it with raft-sim {simulator}, which wrote it"
        ));
    }

    let summary = read_summary(&root)?;
    let findings = read_findings(&root, &subject)?;
    let result = CampaignResult {
        unconfirmed: findings.count_unreproduced(),
        divergences: root.at("determinism")?.at("divergences")?.each(divergence)?,
        vacuous: Vec::new(),
        stopped: stopped(&root.at("stopped")?)?,
        complete: root.at("complete")?.bool()?,
        summary,
        findings,
    };

    let wall_ms = read_wall_ms(&root)?;
    Ok(Report { subject, asked: asked(&root.at("asked")?)?, result, wall_ms })
}

/// Checks that `root` is a report that this release can merge.
fn check_format(root: &Field<'_>) -> Result<(), String> {
    if root.value.get("format").and_then(Value::as_str) != Some(FORMAT) {
        return Err("not a fuzz report: expected a report.json written by `fuzz --out`".to_owned());
    }

    let version = root.at("version")?.count()?;
    if version != u64::from(VERSION) {
        return Err(format!(
            "the report has format version {version}, but this release reads version {VERSION}; \
             merge it with the release that wrote it"
        ));
    }

    if root.value.get("asked").is_none() {
        let why = "the report was written by an older release and lacks the field `asked`, which \
                   merging needs; run `fuzz` again with this release";
        return Err(why.to_owned());
    }
    Ok(())
}

/// Converts `wall_s` to milliseconds through its decimal text, which avoids rounding.
fn read_wall_ms(root: &Field<'_>) -> Result<u64, String> {
    let text = root.at("wall_s")?.value.to_string();
    let (seconds, thousandths) = text.split_once('.').unwrap_or((&text, ""));
    match format!("{seconds}{thousandths:0<3.3}").parse() {
        Ok(millis) if millis < COUNT_MAX => Ok(millis),
        _ => Err("`wall_s` is not a number of seconds".to_owned()),
    }
}

/// A JSON value with its path, for error messages.
struct Field<'a> {
    name: String,
    value: &'a Value,
}

impl<'a> Field<'a> {
    fn bad(&self, expected: &str) -> String {
        let name = if self.name.is_empty() { "the report" } else { &self.name };
        format!("`{name}` is not {expected}: found {:.60}", self.value.to_string())
    }

    fn at(&self, name: &str) -> Result<Self, String> {
        let path =
            if self.name.is_empty() { name.to_owned() } else { format!("{}.{name}", self.name) };
        let value = self.value.get(name).ok_or_else(|| format!("`{path}` is missing"))?;
        Ok(Self { name: path, value })
    }

    fn is_null(&self) -> bool {
        self.value.is_null()
    }

    fn count(&self) -> Result<u64, String> {
        let count = self.value.as_u64().filter(|count| *count <= COUNT_MAX);
        count.ok_or_else(|| self.bad("a whole number from 0 to 2^46"))
    }

    fn number(&self) -> Result<u64, String> {
        self.value.as_u64().ok_or_else(|| self.bad("a whole number"))
    }

    fn bool(&self) -> Result<bool, String> {
        self.value.as_bool().ok_or_else(|| self.bad("true or false"))
    }

    fn text(&self) -> Result<String, String> {
        self.value.as_str().map(str::to_owned).ok_or_else(|| self.bad("a string"))
    }

    fn object(&self) -> Result<&'a Map<String, Value>, String> {
        self.value.as_object().ok_or_else(|| self.bad("an object"))
    }

    fn items(&self) -> Result<Vec<Self>, String> {
        let list = self.value.as_array().ok_or_else(|| self.bad("a list"))?;
        let item = |(at, value)| Self { name: format!("{}[{at}]", self.name), value };
        Ok(list.iter().enumerate().map(item).collect())
    }

    fn each<T>(&self, read: impl Fn(&Self) -> Result<T, String>) -> Result<Vec<T>, String> {
        self.items()?.iter().map(read).collect()
    }

    fn texts(&self) -> Result<Vec<String>, String> {
        self.each(Field::text)
    }

    fn counts(&self) -> Result<BTreeMap<String, u64>, String> {
        let mut counts = BTreeMap::new();
        for name in self.object()?.keys() {
            counts.insert(name.clone(), self.at(name)?.count()?);
        }
        Ok(counts)
    }

    fn optional<T>(&self, read: impl Fn(&Self) -> Result<T, String>) -> Result<Option<T>, String> {
        if self.is_null() { Ok(None) } else { read(self).map(Some) }
    }

    /// Reads an object that must have exactly one field for each item of `all`.
    fn named<N: Copy, T>(
        &self,
        all: &[N],
        name: impl Fn(N) -> &'static str,
        read: impl Fn(&Self) -> Result<T, String>,
    ) -> Result<Vec<T>, String> {
        let known = |key: &&String| all.iter().any(|item| name(*item) == key.as_str());
        if let Some(other) = self.object()?.keys().find(|key| !known(key)) {
            return Err(format!(
                "`{}.{other}` is unknown to this release; merge the report with the release that \
                 wrote it",
                self.name
            ));
        }
        all.iter().map(|item| read(&self.at(name(*item))?)).collect()
    }
}

fn read_subject(root: &Field<'_>) -> Result<Subject, String> {
    let versions = root.at("versions")?;
    let plan = root.at("plan")?;
    Ok(Subject {
        simulator: versions.at("simulator")?.text()?,
        generator: read_u32(&versions.at("generator")?)?,
        system: versions.at("system")?.text()?,
        system_version: versions.at("system_version")?.text()?,
        profile: plan.at("profile")?.text()?,
        only: plan.at("only")?.texts()?,
        without: plan.at("without")?.texts()?,
        set: plan.at("set")?.texts()?,
        without_oracle: plan.at("without_oracle")?.texts()?,
    })
}

fn read_u32(field: &Field<'_>) -> Result<u32, String> {
    u32::try_from(field.count()?).map_err(|_| field.bad("a 32-bit number"))
}

fn asked(field: &Field<'_>) -> Result<Asked, String> {
    Ok(Asked {
        seeds: seeds(&field.at("seeds")?)?,
        open: field.at("open")?.optional(Field::number)?,
        parts: field.at("parts")?.optional(|parts| {
            Ok(Parts {
                numbers: parts.at("numbers")?.each(read_u32)?,
                of: read_u32(&parts.at("of")?)?,
            })
        })?,
        gate: field.at("gate")?.bool()?,
        sources: field.at("sources").map_or(Ok(Vec::new()), |sources| sources.each(read_source))?,
    })
}

fn read_source(field: &Field<'_>) -> Result<Source, String> {
    Ok(Source {
        name: field.at("name")?.text()?,
        asked: asked(&field.at("asked")?)?,
        seeds: seeds(&field.at("seeds")?)?,
        complete: field.at("complete")?.bool()?,
        stopped: stopped(&field.at("stopped")?)?,
    })
}

fn seeds(field: &Field<'_>) -> Result<SeedSet, String> {
    let mut set = SeedSet::default();
    for interval in field.each(|interval| interval.each(Field::number))? {
        match interval[..] {
            [start, end] if start < end => set.add_range(start..end),
            _ => return Err(field.bad("a list of [start, end] seed ranges")),
        }
    }
    Ok(set)
}

fn stopped(field: &Field<'_>) -> Result<Option<Stop>, String> {
    field.optional(|field| match field.text()?.as_str() {
        "time" => Ok(Stop::Time),
        "findings" => Ok(Stop::Findings),
        "sigint" => Ok(Stop::Signal(Exit::Interrupted)),
        "sigterm" => Ok(Stop::Signal(Exit::Terminated)),
        _ => Err(field.bad("one of time, findings, sigint and sigterm")),
    })
}

fn read_summary(root: &Field<'_>) -> Result<Summary, String> {
    let runs = root.at("runs")?.count()?;
    let count_of_runs = |name: &str| {
        let count = root.at(name)?.count()?;
        if count > runs {
            return Err(format!("`{name}` ({count}) exceeds `runs` ({runs})"));
        }
        Ok(count)
    };

    let mut summary = Summary {
        runs,
        failed: count_of_runs("failed")?,
        excused: count_of_runs("excused")?,
        inconclusive: count_of_runs("inconclusive")?,
        internal: count_of_runs("internal")?,
        excuses: root.at("excuses")?.counts()?,
        first_internal: root.at("first_internal")?.optional(Field::text)?,
        seeds: seeds(&root.at("seeds")?)?,
        strata: root.at("strata")?.counts()?,
        events: root.at("events")?.count()?,
        ..Summary::new()
    };

    let seconds = root.at("virtual_s")?.count()?;
    let rest = root.at("virtual_ns")?.count()?;
    summary.virtual_ns = u128::from(seconds) * NS_PER_S + u128::from(rest);

    let per_run = root.at("per_run")?;
    for (name, histogram) in summary.per_run.named_mut() {
        *histogram = histogram_of(&per_run.at(name)?.at("counts")?)?;
    }
    summary.commits = summary.per_run.commits.sum();
    if summary.commits > COUNT_MAX {
        return Err(format!(
            "`per_run.commits` adds up to {}, which exceeds 2^46",
            summary.commits
        ));
    }

    read_axes(root, &mut summary)?;
    let checks = |oracle: &Field<'_>| oracle.at("checks")?.count();
    summary.checks = root.at("oracles")?.named(Rule::GROUPS, Rule::name, checks)?;
    read_coverage(root, &mut summary)?;
    read_lin_and_determinism(root, &mut summary)?;
    Ok(summary)
}

fn read_axes(root: &Field<'_>, summary: &mut Summary) -> Result<(), String> {
    let axes = root.at("axes")?;
    let names = axes.object()?;
    let mut listed = AxisId::ALL.to_vec();
    listed.retain(|axis| axis.is_listed(names.contains_key(axis.name())));

    let counts = axes.named(&listed, AxisId::name, |axis| {
        Ok(AxisSum {
            on: axis.at("on")?.count()?,
            injected: axis.at("injected")?.count()?,
            refused: axis.at("refused")?.count()?,
        })
    })?;
    for (axis, count) in listed.into_iter().zip(counts) {
        summary.axes[axis as usize] = count;
    }
    Ok(())
}

/// Reads the counts of the coverage points. `summary` must already have its histograms.
fn read_coverage(root: &Field<'_>, summary: &mut Summary) -> Result<(), String> {
    // A report lacks the points that were added after its release.
    let marks = root.at("marks")?;
    let names = marks.object()?;
    let is_listed = |point: &&Point| point.mark().is_some() || names.contains_key(point.name());
    let listed = Point::ALL.iter().take_while(is_listed).count();
    let mut counts = marks.named(&Point::ALL[..listed], Point::name, |mark| {
        Ok(CoverageCount {
            armed: mark.at("armed")?.count()?,
            runs: mark.at("runs")?.count()?,
            hits: mark.at("hits")?.count()?,
        })
    })?;
    counts.resize_with(Point::ALL.len(), CoverageCount::default);

    summary.marks = Tally {
        runs: summary.per_run.events.total(),
        armed: counts.iter().map(|count| count.armed).collect(),
        hit: counts.iter().map(|count| count.runs).collect(),
    };
    summary.mark_hits = counts.iter().map(|count| count.hits).collect();
    Ok(())
}

fn read_lin_and_determinism(root: &Field<'_>, summary: &mut Summary) -> Result<(), String> {
    let lin = root.at("lin")?;
    let determinism = root.at("determinism")?;

    summary.lin = LinSum {
        witness: lin.at("witness")?.count()?,
        search: lin.at("search")?.count()?,
        unknown: lin.at("unknown")?.count()?,
        skipped: lin.at("skipped")?.count()?,
    };
    summary.rechecked = determinism.at("rechecked")?.count()?;
    summary.diverged = determinism.at("diverged")?.count()?;
    Ok(())
}

fn histogram_of(field: &Field<'_>) -> Result<Histogram, String> {
    let bad = || field.bad("a histogram such as `3 5*2 7`");
    let mut histogram = Histogram::default();
    for part in field.text()?.split_whitespace() {
        let (value, times) = part.split_once('*').unwrap_or((part, "1"));
        let number = |text: &str| text.parse().ok().filter(|n| *n <= COUNT_MAX).ok_or_else(bad);
        histogram.add_times(number(value)?, number(times)?);
        if histogram.total() > COUNT_MAX {
            return Err(bad());
        }
    }
    Ok(histogram)
}

fn divergence(field: &Field<'_>) -> Result<(u64, Divergence), String> {
    let at = field.at("place")?.optional(|place| {
        Ok(diff::Divergence {
            event: place.at("event")?.number()?,
            t: place.at("t")?.number()?,
            node: place.at("node")?.number()?,
            ev: place.at("kind")?.text()?,
            field: place.at("field")?.text()?,
            left: place.at("left")?.text()?,
            right: place.at("right")?.text()?,
        })
    })?;
    let agreed_until = field.at("agreed_until")?.number()?;
    Ok((field.at("seed")?.number()?, Divergence { agreed_until, at }))
}

fn read_findings(root: &Field<'_>, subject: &Subject) -> Result<Findings, String> {
    let mut findings = Findings::default().without_rules(subject.disabled_rules());
    let disabled =
        Rule::GROUPS.iter().copied().filter(|id| subject.is_off(*id)).collect::<Vec<_>>();
    findings.rates_mut().add_runs(root.at("runs")?.count()?, &root.at("traits")?.counts()?);

    let mut fields = root.at("findings")?.items()?;
    for at in 0..fields.len() {
        // Reports from older versions have neither `also` nor `beside`.
        if let Ok(also) = fields[at].at("also") {
            fields.extend(also.items()?);
        }
    }

    for field in fields {
        let id = fingerprint(&field.at("fingerprint")?)?;
        let finding = read_finding(&field, id, &disabled)?;
        if let Some(shrunk) = field.at("shrunk")?.optional(shrunk)? {
            findings.add_shrunk(id, shrunk);
            // Only a shrunk finding was probed for related ones. Recording the empty list of any
            // other finding would allow it to be grouped by its message.
            if let Ok(beside) = field.at("beside") {
                findings.add_beside(id, beside.each(fingerprint)?);
            }
        }
        if let Some(rerun_args) = field.at("unwritten")?.optional(Field::text)? {
            findings.add_unwritten(id, rerun_args);
        }
        if let Some(traits) = field.at("traits")?.optional(Field::counts)? {
            findings.rates_mut().add_found(id, finding.count, &traits);
        }
        findings.add(finding);
    }
    findings.sort();

    for field in root.at("muted")?.items()? {
        read_muted(&field, &mut findings)?;
    }
    Ok(findings)
}

fn read_muted(field: &Field<'_>, findings: &mut Findings) -> Result<(), String> {
    let muted = Muted {
        fingerprint: field.at("fingerprint")?.text()?,
        why: field.at("why")?.text()?,
        count: field.at("count")?.count()?,
        first_seed: field.at("first_seed")?.optional(Field::number)?,
    };

    // Reports of 0.1.2 and earlier have no details.
    if let Ok(oracles) = field.at("oracles") {
        let details = MutedDetails {
            schedules: field.at("schedules")?.count()?,
            oracles: oracles.texts()?.into_iter().collect(),
        };
        findings.add_muted_details(&muted, &details);
    }
    findings.add_muted(&[muted]);
    Ok(())
}

fn fingerprint(field: &Field<'_>) -> Result<Fingerprint, String> {
    Fingerprint::named(&field.text()?).ok_or_else(|| field.bad("a finding ID of eight hex digits"))
}

fn read_finding(
    field: &Field<'_>,
    fingerprint: Fingerprint,
    without: &[Rule],
) -> Result<Finding, String> {
    let reason = field.at("reason")?.text()?;
    let node = field.at("node")?.optional(Field::number)?;
    let event = field.at("event")?.number()?;
    let at_ns = field.at("t")?.number()?;

    let oracle = field.at("oracle")?;
    let panic = field.at("panic")?.optional(|panic| {
        Ok(Crash {
            file: PathBuf::from(panic.at("file")?.text()?),
            line: read_u32(&panic.at("line")?)?,
            message: reason.clone(),
            node: node.unwrap_or(0),
            event,
            at_ns,
        })
    })?;
    let name = oracle.text()?;
    let rule = Rule::GROUPS.iter().find(|id| id.name() == name);

    Ok(Finding {
        fingerprint,
        cause: match (panic, rule) {
            (Some(crash), _) => Cause::Panic(crash),
            (None, Some(id)) => Cause::Oracle(*id),
            (None, None) => return Err(oracle.bad("a rule ID known to this release")),
        },
        reason,
        event,
        at_ns,
        node,
        seeds: field.at("seeds")?.each(Field::number)?,
        count: field.at("count")?.count()?,
        token: field.at("token")?.optional(seed_token)?,
        confirmed: field.at("confirmed")?.bool()?,
        schedule_file: PathBuf::from(field.at("schedule")?.text()?),
        without: without.to_vec(),
    })
}

fn seed_token(field: &Field<'_>) -> Result<SeedToken, String> {
    match token::parse(&field.text()?) {
        Ok(SeedArgument::Token(token)) => Ok(token),
        _ => Err(field.bad("a seed token")),
    }
}

fn shrunk(field: &Field<'_>) -> Result<Shrunk, String> {
    Shrunk::of_json(field.value).ok_or_else(|| field.bad("a valid shrink result"))
}
