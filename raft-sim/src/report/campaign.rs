//! The report of a fuzz campaign that ran in this process or was merged from shards.

use serde::{Deserialize, Serialize};

use crate::{
    exit::Exit,
    fuzz::{
        Campaign, CampaignResult, Stop, corpus::Score, finding::Findings, recipe, seeds::SeedSet,
        shard::Shard,
    },
    oracle::Rule,
    random::token::generator_of,
    schedule::plan::AxisId,
};

/// The system and settings that a fuzz campaign tested. Reports can be merged only if these are
/// equal.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Subject {
    /// The version of the simulator.
    pub simulator: String,
    /// The version of the plan generator.
    pub generator: u32,
    /// The name of the system under test.
    pub system: String,
    /// The version of the system under test.
    pub system_version: String,
    /// The profile from which the plans were generated.
    pub profile: String,
    /// The kinds of fault given with `--only`, which replace those that the seed would choose.
    pub only: Vec<String>,
    /// The kinds of fault disabled with `--without`.
    pub without: Vec<String>,
    /// The plan overrides given with `--set`, each as `path=value`.
    pub set: Vec<String>,
    /// The rules that were disabled with `--without-oracle`.
    pub without_oracle: Vec<String>,
}

impl Subject {
    /// Describes the system and settings of `campaign`.
    #[must_use]
    pub fn of(campaign: &Campaign) -> Self {
        let recipe = &campaign.recipe;
        let names = |axes: &[AxisId]| axes.iter().map(|axis| axis.name().to_owned()).collect();
        Self {
            simulator: env!("CARGO_PKG_VERSION").to_owned(),
            generator: generator_of(&recipe.profile),
            system: recipe.system.name.to_owned(),
            system_version: recipe.system.version.to_owned(),
            profile: recipe.profile.clone(),
            only: names(&recipe.axes.only),
            without: names(&recipe.axes.without),
            set: recipe.typed_settings(),
            without_oracle: recipe
                .system
                .disabled_ids(&campaign.options)
                .into_iter()
                .map(str::to_owned)
                .collect(),
        }
    }

    /// Returns the arguments that run `seed` again. `child` is the command line of the system, if
    /// the system runs as a child process.
    pub(crate) fn again(&self, seed: u64, child: Option<&str>) -> String {
        let system = match child {
            Some(child) => ("--command", child.to_owned()),
            None => ("--system", self.system.clone()),
        };
        let flags = recipe::flags(&[
            system,
            ("--profile", self.profile.clone()),
            ("--only", self.only.join(",")),
            ("--without", self.without.join(",")),
            ("--set", self.set.join(",")),
            ("--without-oracle", self.without_oracle.join(",")),
        ]);
        format!("run --seed {seed} {flags}")
    }

    /// Returns the rules that were disabled.
    pub(crate) fn disabled_rules(&self) -> impl Iterator<Item = Rule> {
        self.without_oracle.iter().filter_map(|id| Rule::from_id(id))
    }

    /// Returns whether `rule` was disabled by its own id.
    pub(crate) fn is_off(&self, rule: Rule) -> bool {
        self.disabled_rules().any(|disabled| disabled == rule)
    }

    /// Returns the first setting that differs between `self` and `other`, as its name and both
    /// values.
    #[must_use]
    pub fn difference(&self, other: &Self) -> Option<(&'static str, String, String)> {
        let texts = |subject: &Self| {
            let list = |names: &[String]| {
                if names.is_empty() { "not set".to_owned() } else { names.join(",") }
            };
            [
                ("simulator version", subject.simulator.clone()),
                ("seed generator", subject.generator.to_string()),
                ("system", subject.system.clone()),
                ("system version", subject.system_version.clone()),
                ("profile", subject.profile.clone()),
                ("--only", list(&subject.only)),
                ("--without", list(&subject.without)),
                ("--set", list(&subject.set)),
                ("--without-oracle", list(&subject.without_oracle)),
            ]
        };

        let mut pairs = texts(self).into_iter().zip(texts(other));
        let ((name, own), (_, theirs)) = pairs.find(|((_, own), (_, theirs))| own != theirs)?;
        Some((name, own, theirs))
    }
}

/// The runs that were requested for a fuzz campaign.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Asked {
    /// The seeds of the whole fuzz campaign, even if this report covers only one shard.
    pub seeds: SeedSet,
    /// The first seed, if the fuzz campaign is limited only by time.
    pub open: Option<u64>,
    /// The shards that this report covers, if the fuzz campaign is sharded.
    pub parts: Option<Parts>,
    /// Whether the coverage of the whole fuzz campaign is checked.
    pub gate: bool,
    /// The reports behind a merge, if a later merge needs them to tell what is missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) sources: Vec<Source>,
}

/// The request and the progress that one report states.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Source {
    /// The name of the report in messages.
    pub(super) name: String,
    pub(super) asked: Asked,
    /// The seeds that were run.
    pub(super) seeds: SeedSet,
    pub(super) complete: bool,
    pub(super) stopped: Option<Stop>,
}

/// A subset of the shards of a fuzz campaign.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parts {
    /// The shard numbers, in ascending order.
    pub numbers: Vec<u32>,
    /// The total number of shards.
    pub of: u32,
}

impl Asked {
    /// Describes a request for `count` seeds starting at `first`, or for an open-ended range if
    /// `count` is `None`. `shard` is the part that this process runs.
    #[must_use]
    pub fn new(first: u64, count: Option<u64>, shard: Option<Shard>, gate: bool) -> Self {
        let mut seeds = SeedSet::default();
        seeds.add_range(first..first.saturating_add(count.unwrap_or(0)));
        let parts = shard.map(|shard| Parts { numbers: vec![shard.number()], of: shard.of() });
        Self { seeds, open: count.is_none().then_some(first), parts, gate, sources: Vec::new() }
    }
}

/// The report of a fuzz campaign, from which every format is generated. It serializes as
/// `report.json`, which [`Report::read`] parses.
#[derive(Clone, Debug)]
pub struct Report {
    /// The system and settings that were tested.
    pub subject: Subject,
    /// The runs that were requested.
    pub asked: Asked,
    /// The results of the runs.
    pub result: CampaignResult,
    /// Descriptions of the shards or seeds that a merge lacks.
    pub missing: Vec<String>,
    /// The corpus statistics, if a corpus was used.
    pub corpus: Option<Score>,
    /// The wall-clock time in milliseconds, summed over all shards.
    pub wall_ms: u64,
    /// The name by which this program was invoked, for use in suggested commands.
    pub program: String,
}

impl Report {
    /// Creates the report of a fuzz campaign before its first run.
    #[must_use]
    pub fn new(subject: Subject, asked: Asked) -> Self {
        Self {
            subject,
            asked,
            result: CampaignResult::new(Findings::default()),
            missing: Vec::new(),
            corpus: None,
            wall_ms: 0,
            program: "raft-sim".to_owned(),
        }
    }

    /// Returns the exit code. A fuzz campaign with a missing shard does not pass.
    #[must_use]
    pub fn exit(&self) -> Exit {
        let exit = self.result.exit();
        if self.missing.is_empty() { exit } else { exit.worse(Exit::Vacuous) }
    }

    /// Returns one sentence for each coverage gap and each missing shard.
    pub fn lacks(&self) -> impl Iterator<Item = String> + '_ {
        self.result.vacuous.iter().map(ToString::to_string).chain(self.missing.iter().cloned())
    }

    /// Returns the suffix of a summary that explains an early stop, or an empty string.
    #[must_use]
    pub fn ending(&self) -> &'static str {
        let hung = self.result.findings.list().iter().any(|finding| finding.cause.hangs());
        match self.result.stopped {
            None => "",
            Some(Stop::Findings) if hung => " (stopped early because a run hangs)",
            Some(Stop::Time) => " (stopped at the time limit)",
            Some(Stop::Findings) => " (stopped at the limit on findings)",
            Some(Stop::Sigint | Stop::Sigterm) => " (stopped by a signal; the report is partial)",
        }
    }
}
