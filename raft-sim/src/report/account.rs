//! What is told of a campaign, whether it ran here or was joined from parts.

use serde::Serialize;

use crate::{
    exit::Exit,
    fuzz::{Campaign, CampaignResult, Stop, corpus::Score, recipe, seeds::SeedSet, shard::Shard},
    oracle::{OracleId, Rule, RuleSet},
    random::token::GENERATOR,
};

/// What was tested, and how. Reports that agree in it can be parts of one campaign.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Subject {
    /// Version of the simulator.
    pub simulator: String,
    /// Version of the generator of plans.
    pub generator: u32,
    /// The system under test.
    pub system: String,
    /// Its version.
    pub system_version: String,
    /// Profile of the plans.
    pub profile: String,
    /// Axes that alone were on.
    pub only: Vec<String>,
    /// Axes that were off.
    pub without: Vec<String>,
    /// Fields set by hand.
    pub set: Vec<String>,
    /// Oracles that were off.
    pub without_oracle: Vec<String>,
}

impl Subject {
    /// That of a campaign that runs here.
    #[must_use]
    pub fn of(campaign: &Campaign) -> Self {
        let recipe = &campaign.recipe;
        let names = |axes: &[crate::schedule::plan::Axis]| {
            axes.iter().map(|axis| axis.name().to_owned()).collect()
        };
        Self {
            simulator: env!("CARGO_PKG_VERSION").to_owned(),
            generator: GENERATOR,
            system: recipe.system.name.to_owned(),
            system_version: recipe.system.version.to_owned(),
            profile: recipe.profile.clone(),
            only: names(&recipe.axes.only),
            without: names(&recipe.axes.without),
            set: recipe.settings.iter().map(|s| format!("{}={}", s.path, s.value)).collect(),
            without_oracle: recipe
                .system
                .disabled_ids(&campaign.options)
                .into_iter()
                .map(str::to_owned)
                .collect(),
        }
    }

    /// The arguments that make the run of `seed` again.
    #[must_use]
    pub fn again(&self, seed: u64) -> String {
        let flags = recipe::flags(&[
            ("--system", self.system.clone()),
            ("--profile", self.profile.clone()),
            ("--only", self.only.join(",")),
            ("--without", self.without.join(",")),
            ("--set", self.set.join(",")),
            ("--without-oracle", self.without_oracle.join(",")),
        ]);
        format!("run --seed {seed} {flags}")
    }

    /// Whether this oracle was off.
    #[must_use]
    pub fn is_off(&self, oracle: OracleId) -> bool {
        self.without_oracle.iter().any(|name| name == oracle.name())
    }

    /// The rules that were disabled individually, rather than as a whole oracle.
    pub(crate) fn disabled_rules(&self) -> RuleSet {
        let rules = self.without_oracle.iter().filter_map(|id| Rule::from_id(id));
        rules.filter(|rule| !rule.is_oracle()).collect()
    }

    /// The first thing in which two differ: its name, and what each says.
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

/// The runs that were asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Asked {
    /// All seeds of the campaign, whatever part this is.
    pub seeds: SeedSet,
    /// First seed of a campaign that ends by time alone.
    pub open: Option<u64>,
    /// Of how many parts these are some.
    pub parts: Option<Parts>,
    /// Whether the whole is judged for what it reached.
    pub gate: bool,
}

/// Some parts of a campaign.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Parts {
    /// Their numbers, ascending.
    pub numbers: Vec<u32>,
    /// Of how many.
    pub of: u32,
}

impl Asked {
    /// `count` seeds from `first` on, or as many as fit into the time; all of them, or a `shard`.
    #[must_use]
    pub fn new(first: u64, count: Option<u64>, shard: Option<Shard>, gate: bool) -> Self {
        let mut seeds = SeedSet::default();
        seeds.add_range(first..first.saturating_add(count.unwrap_or(0)));
        let parts = shard.map(|shard| Parts { numbers: vec![shard.number()], of: shard.of() });
        Self { seeds, open: count.is_none().then_some(first), parts, gate }
    }
}

/// Everything that reports are made of.
#[derive(Clone, Copy, Debug)]
pub struct Account<'a> {
    /// What was tested.
    pub subject: &'a Subject,
    /// The runs that were asked for.
    pub asked: &'a Asked,
    /// What came of them.
    pub result: &'a CampaignResult,
    /// Parts that are not there, in words.
    pub missing: &'a [String],
    /// What a corpus came to.
    pub corpus: Option<Score>,
    /// Real time, of all parts together.
    pub wall_ms: u64,
    /// How this program was called.
    pub program: &'a str,
}

impl Account<'_> {
    /// The exit code. A campaign of which a part is missing has not passed.
    #[must_use]
    pub fn exit(&self) -> Exit {
        let exit = self.result.exit();
        if self.missing.is_empty() { exit } else { exit.worse(Exit::Vacuous) }
    }

    /// What it failed to show, a sentence each.
    pub fn lacks(&self) -> impl Iterator<Item = String> + '_ {
        self.result.shortfalls().chain(self.missing.iter().cloned())
    }

    /// The last words of a summary, if the campaign ended early.
    #[must_use]
    pub fn ending(&self) -> &'static str {
        let hung = self.result.findings.list().iter().any(|finding| finding.cause.hangs());
        match self.result.stopped {
            None => "",
            Some(Stop::Findings) if hung => " (stopped early because a run hangs)",
            Some(Stop::Time) => " (stopped at the time limit)",
            Some(Stop::Findings) => " (stopped at the limit on findings)",
            Some(Stop::Signal(_)) => " (stopped by a signal; the report is partial)",
        }
    }
}

/// Tells a campaign that runs here and is no part of another.
pub(super) fn render_campaign<T>(
    campaign: &Campaign,
    result: &CampaignResult,
    wall_ms: u64,
    program: &str,
    render: impl FnOnce(&Account<'_>) -> T,
) -> T {
    let (subject, asked) =
        (&Subject::of(campaign), &Asked::new(campaign.first, campaign.count, None, campaign.gate));
    render(&Account { subject, asked, result, missing: &[], corpus: None, wall_ms, program })
}
