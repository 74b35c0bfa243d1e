//! Findings: the distinct failures of a fuzz campaign, each with the files that reproduce it.
//!
//! Failures with the same fingerprint form one finding, represented by the lowest failing seed. Its
//! schedule is saved in a form that replays without the seed. A finding is confirmed only if that
//! schedule, run on its own, fails in the same way.

use std::{
    path::{Path, PathBuf},
    sync::OnceLock,
};

use crate::{
    error::CliError,
    files,
    fuzz::{
        fingerprint::Fingerprint,
        kin::{self, Group},
        known::{Known, KnownCounts, Muted, MutedDetails},
        place,
        rates::Rates,
        shrink::Shrunk,
        trial::{Cause, Failure},
        watched,
    },
    lin::formats::jsonl,
    oracle::{OracleId, RuleSet},
    outcome::{RunOptions, RunOutcome, Verdict},
    random::token::SeedToken,
    schedule::Schedule,
    story::{self, lines},
    system::System,
    trace::{document, record::Trace, write},
    units,
};

/// The maximum number of failing seeds recorded per finding.
const SEEDS_LISTED: usize = 10;

/// One distinct failure, which represents all runs that failed with the same fingerprint.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The fingerprint that these failures share.
    pub fingerprint: Fingerprint,
    /// The violated invariant, or the panic or hang.
    pub cause: Cause,
    /// A one-sentence description of the first failure: that of a corpus schedule or the lowest seed.
    pub reason: String,
    /// The event number of the first failure.
    pub event: u64,
    /// The simulated time of the first failure, in nanoseconds.
    pub at_ns: u64,
    /// The node of the first failure, if the failure is specific to one.
    pub node: Option<u64>,
    /// The lowest failing seeds in ascending order, at most ten. Empty if only a corpus schedule
    /// failed.
    pub seeds: Vec<u64>,
    /// The number of seeds that failed with this fingerprint.
    pub count: u64,
    /// The seed token of the lowest seed, unless flags modified the plan or the corpus failed first.
    pub token: Option<SeedToken>,
    /// Whether the saved schedule failed in the same way when it was run on its own.
    pub confirmed: bool,
    /// The path of the schedule that reproduces the failure.
    pub schedule_file: PathBuf,
    /// The oracles that were disabled. A replay must disable them too, because they might report a
    /// different failure first.
    pub without: Vec<OracleId>,
}

/// The `--command` flag to append to suggested commands, if the system under test is a child
/// process.
static COMMAND_FLAG: OnceLock<String> = OnceLock::new();

/// Makes all later suggested commands include the command line of `system`, if it runs as a child
/// process.
pub(crate) fn set_command_flag(system: &System) {
    let (flag, value) = system.flag();
    if flag != "--system" {
        set_child_command(value);
    }
}

/// Makes all later suggested commands run the system under test with the command line `child`. Only
/// the first call has an effect.
pub(crate) fn set_child_command(child: &str) {
    COMMAND_FLAG.get_or_init(|| format!(" --command {}", quoted(child)));
}

impl Finding {
    /// Returns whether the finding comes from the `Live`, `Converges` or `Healthy` oracle, which
    /// usually shows only that the cluster is slow or stuck.
    pub(crate) fn is_stall(&self) -> bool {
        use crate::oracle::OracleId::{Converges, Healthy, Live};
        matches!(self.cause, Cause::Oracle(Live | Converges | Healthy))
    }

    /// Returns whether the saved schedule should have reproduced the failure and did not. That is not
    /// required of a hang, which is detected by the wall clock.
    pub(crate) fn is_unreproduced(&self) -> bool {
        !self.confirmed && !self.cause.hangs()
    }

    /// Returns the id of the broken rule, or `panic` or `hang`.
    #[must_use]
    pub fn rule_id(&self) -> &'static str {
        self.cause.rule_id(&self.reason)
    }

    /// Returns the shell command that replays this finding. `program` is the name of this binary.
    ///
    /// Prefer [`Findings::command`], which also knows the rules that were disabled individually.
    #[must_use]
    pub fn command(&self, program: &str) -> String {
        let mut text =
            format!("{} replay {}", quoted(program), quoted(&self.schedule_file.to_string_lossy()));
        text.push_str(COMMAND_FLAG.get().map_or("", String::as_str));
        for id in &self.without {
            text.push_str(" --without-oracle ");
            text.push_str(id.name());
        }
        text
    }

    /// Returns the directory that contains the finding's files.
    #[must_use]
    pub fn folder(&self) -> PathBuf {
        self.schedule_file.parent().unwrap_or(Path::new("")).to_path_buf()
    }

    /// Returns the message that announces this finding, with its location, its reason and the
    /// command that reproduces it.
    #[must_use]
    pub fn told(&self, program: &str) -> String {
        self.announcement(program, RuleSet::default())
    }

    /// The same as [`Finding::told`], with a command that also disables `rules`.
    pub(crate) fn announcement(&self, program: &str, rules: RuleSet) -> String {
        let name = match (&self.token, self.seeds.first()) {
            (Some(token), _) => token.to_string(),
            (None, Some(seed)) => format!("seed {seed} with the given flags"),
            (None, None) => "a schedule from the corpus".to_owned(),
        };
        let location = match self.node {
            Some(node) => format!("event {}, n{node}, at {}", self.event, units::time(self.at_ns)),
            None => format!("event {}, at {}", self.event, units::time(self.at_ns)),
        };
        let caveat = if self.cause.hangs() {
            "\n  the hung thread cannot be killed, so fuzzing stops after a few more runs"
        } else if self.confirmed {
            ""
        } else {
            "\n  not confirmed: replaying the saved schedule did not reproduce this failure"
        };

        format!(
            "FOUND {} [{}] in {name} ({location})\n  {}{caveat}\n  file:  {}\n  rerun: {}",
            self.rule_id(),
            self.fingerprint,
            self.reason,
            self.schedule_file.display(),
            self.command(program) + &rules.flags(),
        )
    }
}

/// The findings of a fuzz campaign, ordered by their lowest seeds.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    list: Vec<Finding>,
    // The next three lists are independent, and each has at most one entry per finding.
    shrunk: Vec<(Fingerprint, Shrunk)>,
    /// The arguments that reproduce each finding whose files could not be written.
    unwritten: Vec<(Fingerprint, String)>,
    /// The fingerprints that variations of each shrunk schedule produce.
    related: Vec<(Fingerprint, Vec<Fingerprint>)>,
    known_counts: KnownCounts,
    rates: Rates,
    /// The rules that were disabled individually. Oracles are in [`Finding::without`].
    disabled: RuleSet,
    /// The reasons for insufficient coverage that `Vacuous` cannot express. They are kept here,
    /// because a new field in `CampaignResult` would break the public API.
    pub(super) other_shortfalls: Vec<String>,
}

impl Findings {
    /// Creates an empty collection. Failures listed in `known` will be counted as muted instead of
    /// becoming findings.
    #[must_use]
    pub fn besides(known: Known) -> Self {
        Self { known_counts: KnownCounts::new(known), ..Self::default() }
    }

    /// Records that these findings come from runs without checks of `rules`.
    pub(crate) fn without_rules(self, rules: RuleSet) -> Self {
        Self { disabled: rules, ..self }
    }

    /// Returns a warning for each known finding that has a broad ID or has muted no failure.
    pub(crate) fn known_warnings(&self) -> impl Iterator<Item = String> {
        self.known_counts.broad_ids().chain(self.known_counts.unmatched())
    }

    /// Records that a schedule of the corpus failed. Returns whether `failure` is muted or
    /// already has a finding.
    pub(super) fn record_corpus_failure(&mut self, failure: &Failure) -> bool {
        if let Some(details) =
            self.known_counts.record_cause(failure.fingerprint, failure.cause.name())
        {
            details.schedules += 1;
        }
        self.knows(failure.fingerprint)
    }

    /// Records that the run of `seed` failed. Returns whether `failure` is muted or already has a
    /// finding.
    pub(super) fn record_seed_failure(&mut self, failure: &Failure, seed: u64) -> bool {
        self.known_counts.record_cause(failure.fingerprint, failure.cause.name());
        self.count(failure.fingerprint, seed)
    }

    /// Returns what is known about the failures that `muted` has matched.
    pub(crate) fn muted_details(&self, muted: &Muted) -> &MutedDetails {
        self.known_counts.details(muted)
    }

    /// Adds the details of the failures that `muted` has matched in another shard.
    pub(crate) fn add_muted_details(&mut self, muted: &Muted, details: &MutedDetails) {
        self.known_counts.join_details(muted, details);
    }

    /// Returns the entries of the known-findings file for which a run or a schedule of the corpus
    /// was counted.
    pub(crate) fn occurred_known(&self) -> impl Iterator<Item = &Muted> {
        self.muted().iter().filter(|muted| self.known_counts.has_count(muted))
    }

    /// Returns the entries of the known-findings file, each with the number of runs that it muted.
    #[must_use]
    pub fn muted(&self) -> &[Muted] {
        self.known_counts.list()
    }

    /// Returns the number of runs whose failure was muted as known.
    #[must_use]
    pub fn muted_runs(&self) -> u64 {
        self.muted().iter().map(|muted| muted.count).sum()
    }

    /// Counts a failure of `seed` if its fingerprint is muted or already has a finding.
    ///
    /// Returns `false`, without counting it, if the fingerprint is new.
    pub fn count(&mut self, fingerprint: Fingerprint, seed: u64) -> bool {
        if self.known_counts.count(fingerprint, seed) {
            return true;
        }
        let Some(finding) = self.list.iter_mut().find(|f| f.fingerprint == fingerprint) else {
            return false;
        };

        finding.count += 1;
        if finding.seeds.len() < SEEDS_LISTED {
            finding.seeds.push(seed);
        }
        true
    }

    /// Returns whether `fingerprint` is muted or already has a finding.
    #[must_use]
    pub fn knows(&self, fingerprint: Fingerprint) -> bool {
        self.known_counts.knows(fingerprint)
            || self.list.iter().any(|f| f.fingerprint == fingerprint)
    }

    /// Adds a finding with a new fingerprint.
    pub fn add(&mut self, finding: Finding) {
        self.list.push(finding);
    }

    /// Records the result of shrinking the finding with this fingerprint.
    pub fn add_shrunk(&mut self, fingerprint: Fingerprint, shrunk: Shrunk) {
        self.shrunk.push((fingerprint, shrunk));
    }

    /// Returns the result of shrinking `finding`, or `None` if it was not shrunk.
    #[must_use]
    pub fn shrunk(&self, finding: &Finding) -> Option<&Shrunk> {
        self.shrunk.iter().find(|(key, _)| *key == finding.fingerprint).map(|(_, shrunk)| shrunk)
    }

    /// Counts the findings, other than hangs, whose saved schedule did not reproduce the failure.
    pub(crate) fn count_unreproduced(&self) -> u64 {
        self.list.iter().filter(|finding| finding.is_unreproduced()).count() as u64
    }

    /// Returns all findings, without grouping those that share a cause.
    #[must_use]
    pub fn list(&self) -> &[Finding] {
        &self.list
    }

    /// Returns the findings grouped by their probable cause.
    #[must_use]
    pub fn groups(&self) -> Vec<Group<'_>> {
        kin::groups(&self.list, &self.related)
    }

    /// Returns the [groups](Self::groups) in the order in which people should read them: stalls last,
    /// and otherwise the most frequent first.
    pub(crate) fn ranked_groups(&self) -> Vec<Group<'_>> {
        let mut groups = self.groups();
        groups.sort_by_key(|group| (group.first.is_stall(), core::cmp::Reverse(group.count())));
        groups
    }

    /// Records the fingerprints that small variations of a finding's shrunk schedule produce.
    /// [`Findings::groups`] uses them to detect a shared cause.
    pub fn add_beside(&mut self, fingerprint: Fingerprint, others: Vec<Fingerprint>) {
        self.related.push((fingerprint, others));
    }

    /// Returns the related fingerprints that were recorded for `finding` with
    /// [`Findings::add_beside`].
    #[must_use]
    pub fn beside(&self, finding: &Finding) -> &[Fingerprint] {
        let found = self.related.iter().find(|(key, _)| *key == finding.fingerprint);
        found.map_or(&[], |(_, others)| others)
    }

    /// Records that a finding's files could not be written. `rerun_args` holds the command-line
    /// arguments that reproduce it without them.
    pub fn add_unwritten(&mut self, fingerprint: Fingerprint, rerun_args: String) {
        self.unwritten.push((fingerprint, rerun_args));
    }

    /// Returns the arguments that reproduce `finding` if its files could not be written, and
    /// otherwise `None`.
    #[must_use]
    pub fn unwritten(&self, finding: &Finding) -> Option<&str> {
        let found = self.unwritten.iter().find(|(key, _)| *key == finding.fingerprint);
        found.map(|(_, rerun_args)| rerun_args.as_str())
    }

    /// Returns the shell command that reproduces `finding`, from its files if they were written and
    /// otherwise from its seed or corpus schedule.
    #[must_use]
    pub fn command(&self, finding: &Finding, program: &str) -> String {
        match self.unwritten(finding) {
            Some(rerun_args) => format!("{} {rerun_args}", quoted(program)),
            None => finding.command(program) + &self.disabled.flags(),
        }
    }

    /// Returns the statistics that show which kinds of fault and which settings correlate with each
    /// group of similar failures.
    #[must_use]
    pub const fn rates(&self) -> &Rates {
        &self.rates
    }

    /// Returns the statistics of [`Findings::rates`] for updating.
    pub const fn rates_mut(&mut self) -> &mut Rates {
        &mut self.rates
    }

    /// Adds the counts of muted failures from another shard.
    pub fn add_muted(&mut self, muted: &[Muted]) {
        self.known_counts.join(muted);
    }

    /// Merges the findings of another shard. For a fingerprint that both have, the finding with the
    /// lower seed is kept.
    ///
    /// Pass `false` for `counted` if the runs of `other` are already included. Only findings with
    /// new fingerprints are then added.
    pub fn join(&mut self, other: &Self, counted: bool) {
        self.disabled = self.disabled.union(other.disabled);
        for theirs in &other.list {
            let at = self.list.iter().position(|own| own.fingerprint == theirs.fingerprint);
            let Some(at) = at else {
                self.take_details(other, theirs.fingerprint);
                self.list.push(theirs.clone());
                continue;
            };
            if !counted {
                continue;
            }

            let own = &self.list[at];
            let mut seeds = [&own.seeds[..], &theirs.seeds[..]].concat();
            seeds.sort();
            seeds.truncate(SEEDS_LISTED);
            let count = own.count + theirs.count;

            // A finding without a seed comes from a corpus, so it ranks after all others.
            let first = |finding: &Finding| finding.seeds.first().copied().unwrap_or(u64::MAX);
            if first(theirs) < first(own) {
                self.take_details(other, theirs.fingerprint);
                self.list[at] = theirs.clone();
            }
            self.list[at].seeds = seeds;
            self.list[at].count = count;
        }

        self.sort();
        for muted in other.muted() {
            self.add_muted_details(muted, other.muted_details(muted));
        }
        if counted {
            self.known_counts.join(other.muted());
            self.rates.join(&other.rates);
        }
    }

    /// Sorts the findings by their lowest seeds.
    pub fn sort(&mut self) {
        self.list.sort_by_key(|finding| finding.seeds.first().copied());
    }

    fn take_details(&mut self, other: &Self, fingerprint: Fingerprint) {
        self.shrunk.retain(|(own, _)| *own != fingerprint);
        self.shrunk.extend(other.shrunk.iter().filter(|(own, _)| *own == fingerprint));
        self.related.retain(|(own, _)| *own != fingerprint);
        self.related.extend(other.related.iter().filter(|(own, _)| *own == fingerprint).cloned());
        self.unwritten.retain(|(own, _)| *own != fingerprint);
        self.unwritten
            .extend(other.unwritten.iter().filter(|(own, _)| *own == fingerprint).cloned());
    }

    /// Copies the files of each finding to a subdirectory of `directory` and updates its path.
    /// Findings whose files are missing are left unchanged.
    ///
    /// # Errors
    /// Fails if a file cannot be read or written.
    pub fn copy_files(&mut self, directory: &Path) -> Result<(), CliError> {
        for finding in &mut self.list {
            if let Some(place) = place::copy(&finding.folder(), directory, finding.fingerprint)? {
                finding.schedule_file = place.join("schedule.json");
            }
        }
        Ok(())
    }

    /// Replaces each finding's schedule path with the one that `place` returns, if any. No files
    /// are moved.
    pub fn move_files(&mut self, place: &mut dyn FnMut(&Finding) -> Option<PathBuf>) {
        for finding in &mut self.list {
            if let Some(file) = place(finding) {
                finding.schedule_file = file;
            }
        }
    }
}

/// Confirms `failure`, saves it, and returns the finding.
///
/// The files `schedule.json`, `trace.jsonl`, `history.jsonl` and `story.txt` are written to a
/// subdirectory of `directory` that is named after the fingerprint.
///
/// # Errors
/// Fails if a file cannot be written.
pub fn keep(
    system: &System,
    options: &RunOptions,
    failure: &Failure,
    seed: u64,
    token: Option<SeedToken>,
    directory: &Path,
) -> Result<Finding, CliError> {
    let (finding, outcome) = confirm(system, options, failure, Some(seed), token, directory);
    write_run(&finding.folder(), system, options, &saved_schedule(failure), outcome.as_deref())?;
    Ok(finding)
}

/// Returns the schedule to save for `failure`. It lists all injected outcomes up to the failure and
/// samples later ones, so after a fix it tests as much as the original seed.
pub(super) fn saved_schedule(failure: &Failure) -> Schedule {
    Schedule { drawn: true, ..failure.schedule.clone() }
}

/// Reruns the schedule of `failure` to confirm it, and returns the finding with the traced outcome.
/// Creates the finding's directory but writes no files.
pub(super) fn confirm(
    system: &System,
    options: &RunOptions,
    failure: &Failure,
    seed: Option<u64>,
    token: Option<SeedToken>,
    directory: &Path,
) -> (Finding, Option<Box<RunOutcome>>) {
    let schedule = saved_schedule(failure);
    let outcome = match &failure.cause {
        Cause::Panic(crash) if crash.hangs() => {
            Some(watched::traced_again(system, &schedule, options, crash))
        }
        _ => watched::traced(system, &schedule, options),
    };
    let confirmed = outcome.as_deref().is_some_and(|outcome| match &outcome.verdict {
        Verdict::Violation(v) => {
            failure.cause == Cause::Oracle(v.oracle) && v.event == failure.event
        }
        Verdict::Panic { message, event, .. } => {
            matches!(&failure.cause, Cause::Panic(crash) if crash.message == *message)
                && *event == failure.event
        }
        _ => false,
    });

    let seeds = Vec::from_iter(seed);
    let finding = Finding {
        fingerprint: failure.fingerprint,
        cause: failure.cause.clone(),
        reason: failure.reason.clone(),
        event: failure.event,
        at_ns: failure.at_ns,
        node: failure.node,
        count: seeds.len() as u64,
        seeds,
        token,
        confirmed,
        schedule_file: place::claim(directory, failure.fingerprint, &schedule)
            .join("schedule.json"),
        without: options.without.clone(),
    };
    (finding, outcome)
}

/// Writes the schedule, trace, history and explanation of one run to `directory`. Without an
/// `outcome`, writes only the schedule.
///
/// # Errors
/// Fails if a file cannot be written.
pub fn write_run(
    directory: &Path,
    system: &System,
    options: &RunOptions,
    schedule: &Schedule,
    outcome: Option<&RunOutcome>,
) -> Result<(), CliError> {
    files::write(&directory.join("schedule.json"), document::write_schedule(schedule).as_bytes())?;

    let Some(outcome) = outcome else { return Ok(()) };
    let trace = write::write_trace(&Trace::of_run(system, schedule, options, outcome));
    files::write(&directory.join("trace.jsonl"), trace.as_bytes())?;
    // A malformed history has already been reported as an internal error.
    if let Ok(history) = jsonl::write(&outcome.history) {
        files::write(&directory.join("history.jsonl"), history.as_bytes())?;
    }

    let explanation = lines::wrapped(&story::tell(schedule, outcome), lines::WIDTH);
    files::write(&directory.join("story.txt"), explanation.as_bytes())
}

/// Quotes `text` as a single shell word, if necessary.
pub(crate) fn quoted(text: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "/._-+:=@%".contains(c);
    if !text.is_empty() && text.chars().all(plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::quoted;

    #[test]
    fn commands_can_be_pasted() {
        assert_eq!(quoted("target/release/raft-sim"), "target/release/raft-sim");
        assert_eq!(quoted("my folder/x"), "'my folder/x'");
        assert_eq!(quoted("it's"), r"'it'\''s'");
    }
}
