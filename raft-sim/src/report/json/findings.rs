//! The form of the findings in `report.json`.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Counts;
use crate::{
    fuzz::{
        finding::{Finding, Findings},
        fingerprint::Fingerprint,
        guard::Crash,
        shrink::Shrunk,
        trial::Cause,
    },
    oracle::Rule,
    random::token::{self, SeedArgument, SeedToken},
};

/// One finding. Older reports lack `symptom`, `rule`, `beside` and `also`.
#[derive(Serialize, Deserialize)]
pub(super) struct FindingEntry {
    fingerprint: Fingerprint,
    symptom: Option<Fingerprint>,
    oracle: String,
    rule: Option<String>,
    panic: Option<SourceLine>,
    reason: String,
    event: u64,
    t: u64,
    node: Option<u64>,
    count: u64,
    seeds: Vec<u64>,
    token: Option<String>,
    confirmed: bool,
    schedule: PathBuf,
    #[serde(skip_deserializing)]
    command: String,
    unwritten: Option<String>,
    shrunk: Option<Shrunk>,
    beside: Option<Vec<Fingerprint>>,
    #[serde(skip_deserializing)]
    when: Vec<String>,
    traits: Option<Counts>,
    /// The other findings that have the same cause. Only the first of a group has this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    also: Option<Vec<Self>>,
}

#[derive(Serialize, Deserialize)]
struct SourceLine {
    file: PathBuf,
    line: u32,
}

impl FindingEntry {
    /// Returns one entry for each group of `findings` that have the same cause.
    pub(super) fn groups(findings: &Findings, program: &str) -> Vec<Self> {
        let entry = |found: &Finding| Self::of(found, findings, program);
        let groups = findings.groups().into_iter().map(|group| Self {
            also: Some(group.also.into_iter().map(entry).collect()),
            ..entry(group.first)
        });
        groups.collect()
    }

    fn of(found: &Finding, all: &Findings, program: &str) -> Self {
        Self {
            fingerprint: found.fingerprint,
            symptom: Some(found.symptom),
            oracle: found.cause.group_id().to_owned(),
            rule: Some(found.rule_id().to_owned()),
            panic: match &found.cause {
                Cause::Oracle(_) => None,
                Cause::Panic(crash) => {
                    Some(SourceLine { file: crash.file.clone(), line: crash.line })
                }
            },
            reason: found.reason.clone(),
            event: found.event,
            t: found.at_ns,
            node: found.node,
            count: found.count,
            seeds: found.seeds.clone(),
            token: found.token.as_ref().map(ToString::to_string),
            confirmed: found.confirmed,
            schedule: found.schedule_file.clone(),
            command: all.command(found, program),
            unwritten: all.unwritten(found).map(str::to_owned),
            shrunk: all.shrunk(found).copied(),
            beside: Some(all.beside(found).to_vec()),
            when: all.rates().told(found.fingerprint),
            traits: all.rates().found_with(found.fingerprint).cloned(),
            also: None,
        }
    }

    /// Adds this finding and the rest of its group to `findings`. Their runs did not check the
    /// `disabled` rules.
    pub(super) fn add_to(self, findings: &mut Findings, disabled: &[Rule]) -> Result<(), String> {
        let fingerprint = self.fingerprint;
        findings.add(Finding {
            fingerprint,
            symptom: self.symptom.unwrap_or(fingerprint),
            cause: self.cause()?,
            token: self.token.as_deref().map(seed_token).transpose()?,
            reason: self.reason,
            event: self.event,
            at_ns: self.t,
            node: self.node,
            seeds: self.seeds,
            count: self.count,
            confirmed: self.confirmed,
            schedule_file: self.schedule,
            without: disabled.to_vec(),
        });

        if let Some(shrunk) = self.shrunk {
            findings.add_shrunk(fingerprint, shrunk);
            // Only a shrunk finding was probed for related ones. Recording the empty list of any
            // other finding would allow it to be grouped by its symptom.
            if let Some(beside) = self.beside {
                findings.add_beside(fingerprint, beside);
            }
        }
        if let Some(rerun_args) = self.unwritten {
            findings.add_unwritten(fingerprint, rerun_args);
        }
        if let Some(traits) = &self.traits {
            findings.rates_mut().add_found(fingerprint, self.count, traits);
        }

        self.also.into_iter().flatten().try_for_each(|other| other.add_to(findings, disabled))
    }

    fn cause(&self) -> Result<Cause, String> {
        if let Some(SourceLine { file, line }) = &self.panic {
            return Ok(Cause::Panic(Crash {
                file: file.clone(),
                line: *line,
                message: self.reason.clone(),
                node: self.node.unwrap_or(0),
                event: self.event,
                at_ns: self.t,
            }));
        }

        let id = self.rule.as_ref().unwrap_or(&self.oracle);
        Rule::from_id(id).map(Cause::Oracle).ok_or_else(|| {
            format!(
                "the rule `{id}` is unknown to this release; merge the report with the release \
                 that wrote it"
            )
        })
    }
}

fn seed_token(text: &str) -> Result<SeedToken, String> {
    match token::parse(text) {
        Ok(SeedArgument::Token(token)) => Ok(token),
        _ => Err(format!("a finding has the token `{text}`, which is not a seed token")),
    }
}
