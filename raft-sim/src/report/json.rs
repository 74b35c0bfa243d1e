//! `report.json`: the campaign for tools.
//!
//! Every figure that anyone is asked for is a field here. Fields are only ever
//! added; a reader ignores those it does not know.

use serde_json::{Map, Value, json};

use super::account::{self, Account};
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
    oracle::{OracleId, sometimes::Mark},
    report::rate::{per_second, seconds},
    schedule::plan::Axis,
};

/// Version of the report's format. Readers refuse another.
pub const VERSION: u32 = 1;
/// What a report begins with.
pub(super) const FORMAT: &str = "raft-sim-report";
pub(super) const NS_PER_S: u128 = 1_000_000_000;

/// The report of a campaign that has taken `wall_ms` so far.
#[must_use]
pub fn report(campaign: &Campaign, result: &CampaignResult, wall_ms: u64, program: &str) -> Value {
    account::render_campaign(campaign, result, wall_ms, program, of)
}

/// The report of what an account tells.
#[must_use]
pub fn of(account: &Account<'_>) -> Value {
    let Account { subject, asked, result, wall_ms, program, .. } = *account;
    let (sums, exit) = (&result.summary, account.exit());
    json!({
        "format": FORMAT,
        "version": VERSION,
        "complete": result.complete,
        "stopped": result.stopped.map(stopped),
        "exit": { "code": exit.code(), "name": exit.name() },
        "versions": {
            "simulator": subject.simulator,
            "generator": subject.generator,
            "system": subject.system,
            "system_version": subject.system_version,
        },
        "plan": {
            "profile": subject.profile,
            "only": subject.only,
            "without": subject.without,
            "set": subject.set,
            "without_oracle": subject.without_oracle,
        },
        "asked": {
            "seeds": intervals(&asked.seeds),
            "open": asked.open,
            "parts": asked.parts.as_ref()
                .map(|parts| json!({ "numbers": parts.numbers, "of": parts.of })),
            "gate": asked.gate,
        },
        "seeds": intervals(&sums.seeds),
        "runs": sums.runs,
        "failed": sums.failed,
        "excused": sums.excused,
        "excuses": sums.excuses,
        "inconclusive": sums.inconclusive,
        "internal": sums.internal,
        "first_internal": sums.first_internal,
        "strata": sums.strata,
        "traits": result.findings.rates().with(),
        "wall_s": decimal(&seconds(wall_ms)),
        "events": sums.events,
        "events_per_s": per_second(sums.events, wall_ms),
        "runs_per_s": per_second(sums.runs, wall_ms),
        "virtual_s": u64::try_from(sums.virtual_ns / NS_PER_S).unwrap_or(u64::MAX),
        "virtual_ns": u64::try_from(sums.virtual_ns % NS_PER_S).unwrap_or(0),
        "per_run": per_run(sums),
        "axes": axes(sums),
        "oracles": OracleId::ALL.iter().zip(&sums.checks)
            .map(|(id, checks)| (id.name().to_owned(), json!({ "checks": checks })))
            .collect::<Map<_, _>>(),
        "marks": marks(sums),
        "lin": {
            "witness": sums.lin.witness,
            "search": sums.lin.search,
            "unknown": sums.lin.unknown,
            "skipped": sums.lin.skipped,
        },
        "determinism": {
            "rechecked": sums.rechecked,
            "diverged": sums.diverged,
            "divergences": result.divergences.iter()
                .map(|(seed, at)| divergence(*seed, at)).collect::<Vec<_>>(),
        },
        "corpus": account.corpus.map(corpus),
        "vacuous": account.lacks().collect::<Vec<_>>(),
        "muted": result.findings.muted().iter()
            .map(|muted| json!({
                "fingerprint": muted.fingerprint,
                "why": muted.why,
                "count": muted.count,
                "first_seed": muted.first_seed,
            })).collect::<Vec<_>>(),
        "findings": result.findings.groups().iter()
            .map(|group| {
                let one = |found: &&Finding| finding(found, &result.findings, program);
                let mut value = one(&group.first);
                value["also"] = group.also.iter().map(one).collect();
                value
            })
            .collect::<Vec<_>>(),
    })
}

fn intervals(seeds: &SeedSet) -> Vec<[u64; 2]> {
    seeds.intervals().iter().map(|i| [i.start, i.end]).collect()
}

fn corpus(score: Score) -> Value {
    json!({
        "schedules": score.schedules,
        "replayed": score.replayed,
        "failed": score.failed,
        "kept_for": score.kept_for,
        "reached": score.reached,
        "added": score.added,
    })
}

const fn stopped(stop: Stop) -> &'static str {
    match stop {
        Stop::Time => "time",
        Stop::Findings => "findings",
        Stop::Signal(Exit::Terminated) => "sigterm",
        Stop::Signal(_) => "sigint",
    }
}

/// A decimal number of seconds without going through a float; `Null` cannot happen.
#[must_use]
pub fn decimal(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or(Value::Null)
}

/// The usual percentiles.
#[must_use]
pub fn percentiles(h: &Histogram) -> Value {
    json!({
        "p10": h.percentile(10),
        "p50": h.percentile(50),
        "p90": h.percentile(90),
        "max": h.max(),
    })
}

fn per_run(sums: &Summary) -> Value {
    let named = sums.per_run.named();
    let one = |(name, h): (&'static str, &Histogram)| {
        let mut value = percentiles(h);
        value["counts"] = counts(h).into();
        (name, value)
    };
    named.into_iter().map(one).collect()
}

/// All that was counted, as `3 5*2 7`: reports are joined by it.
fn counts(h: &Histogram) -> String {
    let one = |(value, times): (u64, u64)| {
        if times == 1 { value.to_string() } else { format!("{value}*{times}") }
    };
    h.counts().map(one).collect::<Vec<_>>().join(" ")
}

fn axes(sums: &Summary) -> Value {
    let one = |(axis, sum): (&Axis, &crate::fuzz::summary::AxisSum)| {
        let value = json!({ "on": sum.on, "injected": sum.injected, "refused": sum.refused });
        (axis.name().to_owned(), value)
    };
    Value::Object(Axis::ALL.iter().zip(&sums.axes).map(one).collect())
}

fn marks(sums: &Summary) -> Value {
    let of = |at: usize, list: &[u64]| list.get(at).copied().unwrap_or(0);
    let one = |(at, mark): (usize, &Mark)| {
        let value = json!({
            "armed": of(at, &sums.marks.armed),
            "runs": of(at, &sums.marks.hit),
            "hits": of(at, &sums.mark_hits),
        });
        (mark.name().to_owned(), value)
    };
    Value::Object(Mark::ALL.iter().enumerate().map(one).collect())
}

fn divergence(seed: u64, divergence: &Divergence) -> Value {
    let place = divergence.at.as_ref().map(|place| {
        json!({
            "event": place.event,
            "t": place.t,
            "node": place.node,
            "kind": place.ev,
            "field": place.field,
            "left": place.left,
            "right": place.right,
        })
    });
    json!({ "seed": seed, "agreed_until": divergence.agreed_until, "place": place })
}

fn finding(found: &Finding, all: &Findings, program: &str) -> Value {
    let again = all.unwritten(found);
    let panic = match &found.cause {
        Cause::Oracle(_) => Value::Null,
        Cause::Panic(crash) => json!({ "file": crash.file, "line": crash.line }),
    };
    json!({
        "fingerprint": found.fingerprint.to_string(),
        "oracle": found.cause.name(),
        "rule": found.rule_id(),
        "panic": panic,
        "reason": found.reason,
        "event": found.event,
        "t": found.at_ns,
        "node": found.node,
        "count": found.count,
        "seeds": found.seeds,
        "token": found.token.as_ref().map(ToString::to_string),
        "confirmed": found.confirmed,
        "schedule": found.schedule_file,
        "command": all.command(found, program),
        "unwritten": again,
        "shrunk": all.shrunk(found).map(Shrunk::to_json),
        "beside": all.beside(found).iter().map(ToString::to_string).collect::<Vec<_>>(),
        "when": all.rates().told(found.fingerprint),
        "traits": all.rates().found_with(found.fingerprint),
    })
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
