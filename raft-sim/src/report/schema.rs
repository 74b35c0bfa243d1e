//! The shape of `report.json`. Field names are its keys, and `docs/reference/files.md` describes them.

use std::{collections::BTreeMap, path::Path};

use raft_json::Value;
use serde::{Serialize, Serializer};

use super::account::Parts;
use crate::fuzz::{
    known::{Muted, MutedDetails},
    summary::{AxisSum, LinSum},
};

type Counts = BTreeMap<String, u64>;

/// A JSON object whose keys keep the order of the list.
pub(super) struct Named<T>(pub(super) Vec<(&'static str, T)>);

impl<T: Serialize> Serialize for Named<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

/// An entry of `known.toml`, with the failures that it has matched.
#[derive(Serialize)]
pub(super) struct MutedEntry<'a> {
    #[serde(flatten)]
    pub(super) muted: &'a Muted,
    #[serde(flatten)]
    pub(super) details: &'a MutedDetails,
}

/// The whole report.
#[derive(Serialize)]
pub(super) struct Report<'a> {
    pub(super) format: &'static str,
    pub(super) version: u32,
    pub(super) complete: bool,
    pub(super) stopped: Option<&'static str>,
    pub(super) exit: ExitStatus,
    pub(super) versions: Versions<'a>,
    pub(super) plan: PlanFlags<'a>,
    pub(super) asked: Request<'a>,
    pub(super) seeds: Vec<[u64; 2]>,
    pub(super) runs: u64,
    pub(super) failed: u64,
    pub(super) excused: u64,
    pub(super) excuses: &'a Counts,
    pub(super) inconclusive: u64,
    pub(super) internal: u64,
    pub(super) first_internal: Option<&'a str>,
    pub(super) strata: &'a Counts,
    pub(super) traits: &'a Counts,
    pub(super) wall_s: Value,
    pub(super) events: u64,
    pub(super) events_per_s: u64,
    pub(super) runs_per_s: u64,
    pub(super) virtual_s: u64,
    pub(super) virtual_ns: u64,
    pub(super) per_run: Value,
    pub(super) axes: Named<&'a AxisSum>,
    pub(super) oracles: Named<OracleCount>,
    pub(super) marks: Named<CoverageCount>,
    pub(super) lin: LinSum,
    pub(super) determinism: Determinism<'a>,
    pub(super) corpus: Option<CorpusScore>,
    pub(super) vacuous: Vec<String>,
    pub(super) muted: Vec<MutedEntry<'a>>,
    pub(super) findings: Vec<FindingGroup<'a>>,
}

#[derive(Serialize)]
pub(super) struct ExitStatus {
    pub(super) code: u8,
    pub(super) name: &'static str,
}

#[derive(Serialize)]
pub(super) struct Versions<'a> {
    pub(super) simulator: &'a str,
    pub(super) generator: u32,
    pub(super) system: &'a str,
    pub(super) system_version: &'a str,
}

/// The flags that shaped the plans.
#[derive(Serialize)]
pub(super) struct PlanFlags<'a> {
    pub(super) profile: &'a str,
    pub(super) only: &'a [String],
    pub(super) without: &'a [String],
    pub(super) set: &'a [String],
    pub(super) without_oracle: &'a [String],
}

/// The seeds that the fuzz campaign was asked to run.
#[derive(Serialize)]
pub(super) struct Request<'a> {
    pub(super) seeds: Vec<[u64; 2]>,
    pub(super) open: Option<u64>,
    pub(super) parts: Option<&'a Parts>,
    pub(super) gate: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) sources: Vec<SourceEntry<'a>>,
}

/// One of the reports that went into a merge.
#[derive(Serialize)]
pub(super) struct SourceEntry<'a> {
    pub(super) name: &'a str,
    pub(super) asked: Request<'a>,
    pub(super) seeds: Vec<[u64; 2]>,
    pub(super) complete: bool,
    pub(super) stopped: Option<&'static str>,
}

#[derive(Serialize)]
pub(super) struct OracleCount {
    pub(super) checks: u64,
}

#[derive(Default, Serialize)]
pub(super) struct CoverageCount {
    pub(super) armed: u64,
    pub(super) runs: u64,
    pub(super) hits: u64,
}

#[derive(Serialize)]
pub(super) struct Determinism<'a> {
    pub(super) rechecked: u64,
    pub(super) diverged: u64,
    pub(super) divergences: Vec<DivergedRun<'a>>,
}

#[derive(Serialize)]
pub(super) struct DivergedRun<'a> {
    pub(super) seed: u64,
    pub(super) agreed_until: u64,
    pub(super) place: Option<Difference<'a>>,
}

/// The first difference between two runs of one seed.
#[derive(Serialize)]
pub(super) struct Difference<'a> {
    pub(super) event: u64,
    pub(super) t: u64,
    pub(super) node: u64,
    pub(super) kind: &'a str,
    pub(super) field: &'a str,
    pub(super) left: &'a str,
    pub(super) right: &'a str,
}

#[derive(Serialize)]
pub(super) struct CorpusScore {
    pub(super) schedules: u64,
    pub(super) replayed: u64,
    pub(super) failed: u64,
    pub(super) kept_for: u64,
    pub(super) reached: u64,
    pub(super) added: u64,
}

/// A finding, and the other findings that have the same cause.
#[derive(Serialize)]
pub(super) struct FindingGroup<'a> {
    #[serde(flatten)]
    pub(super) first: FindingEntry<'a>,
    pub(super) also: Vec<FindingEntry<'a>>,
}

#[derive(Serialize)]
pub(super) struct FindingEntry<'a> {
    pub(super) fingerprint: String,
    pub(super) oracle: &'a str,
    pub(super) rule: &'static str,
    pub(super) panic: Option<SourceLine<'a>>,
    pub(super) reason: &'a str,
    pub(super) event: u64,
    pub(super) t: u64,
    pub(super) node: Option<u64>,
    pub(super) count: u64,
    pub(super) seeds: &'a [u64],
    pub(super) token: Option<String>,
    pub(super) confirmed: bool,
    pub(super) schedule: &'a Path,
    pub(super) command: String,
    pub(super) unwritten: Option<&'a str>,
    pub(super) shrunk: Option<Value>,
    pub(super) beside: Vec<String>,
    pub(super) when: Vec<String>,
    pub(super) traits: Option<&'a Counts>,
}

#[derive(Serialize)]
pub(super) struct SourceLine<'a> {
    pub(super) file: &'a Path,
    pub(super) line: u32,
}
