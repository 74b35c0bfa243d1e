//! A finding: one reason why runs fail, kept once, confirmed, and written so that it comes again.
//!
//! A person wants the reason in a sentence and one command that shows it. So each
//! fingerprint is kept once, for its lowest seed, as a schedule that needs no seed; and it is
//! believed only after that schedule alone, in a run of its own, failed in the same way.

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
        known::{Known, KnownCounts, Muted},
        place,
        rates::Rates,
        shrink::Shrunk,
        trial::{Cause, Failure},
        watched,
    },
    lin::formats::jsonl,
    oracle::{OracleId, RuleSet, coverage::Gap},
    outcome::{RunOptions, RunOutcome, Verdict},
    random::token::SeedToken,
    schedule::Schedule,
    story::{self, lines},
    system::System,
    trace::{document, record::Trace, write},
    units,
};

/// Seeds listed of one finding.
const SEEDS_LISTED: usize = 10;

/// One reason why runs fail.
#[derive(Clone, Debug)]
pub struct Finding {
    /// Which failures it stands for.
    pub fingerprint: Fingerprint,
    /// What was broken.
    pub cause: Cause,
    /// One sentence, of the lowest seed.
    pub reason: String,
    /// Event, world time and node of the lowest seed's failure.
    pub event: u64,
    /// See `event`.
    pub at_ns: u64,
    /// See `event`.
    pub node: Option<u64>,
    /// The lowest seeds that fail so, ascending.
    pub seeds: Vec<u64>,
    /// How many seeds fail so.
    pub count: u64,
    /// Token of the lowest seed, if the plan is exactly as drawn.
    pub token: Option<SeedToken>,
    /// Its schedule alone failed in the same way in a run of its own.
    pub confirmed: bool,
    /// The file that reproduces it.
    pub schedule_file: PathBuf,
    /// Oracles that were off: they might speak first.
    pub without: Vec<OracleId>,
}

/// What must be said with every command of this program: the process that it tests.
static COMMAND_FLAG: OnceLock<String> = OnceLock::new();

/// From now on commands to paste name `system`, if its name alone does not tell how to run it.
pub(crate) fn set_command_flag(system: &System) {
    let (flag, value) = system.flag();
    if flag != "--system" {
        COMMAND_FLAG.get_or_init(|| format!(" {flag} {}", quoted(value)));
    }
}

impl Finding {
    /// Returns the id of the broken rule, or `panic` or `hang`.
    #[must_use]
    pub fn rule_id(&self) -> &'static str {
        self.cause.rule_id(&self.reason)
    }

    /// The one command that shows it again; `program` is how this program was called.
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

    /// Where its files lie.
    #[must_use]
    pub fn folder(&self) -> PathBuf {
        self.schedule_file.parent().unwrap_or(Path::new("")).to_path_buf()
    }

    /// What a person is told at once.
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
        let place = match self.node {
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
            "FOUND {} [{}] in {name} ({place})\n  {}{caveat}\n  file:  {}\n  rerun: {}",
            self.rule_id(),
            self.fingerprint,
            self.reason,
            self.schedule_file.display(),
            self.command(program) + &rules.flags(),
        )
    }
}

/// The findings of a campaign, in the order in which their lowest seeds come.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    list: Vec<Finding>,
    shrunk: Vec<(Fingerprint, Shrunk)>,
    unwritten: Vec<(Fingerprint, String)>,
    beside: Vec<(Fingerprint, Vec<Fingerprint>)>,
    known_counts: KnownCounts,
    rates: Rates,
    /// The rules that were disabled individually. Oracles are in [`Finding::without`].
    disabled: RuleSet,
    /// The missed coverage points that are not marks. They are kept here because neither
    /// `CampaignResult` nor `Vacuous` can grow.
    gaps: Vec<Gap>,
}

impl Findings {
    /// None yet; those that are `known` will not be among them.
    #[must_use]
    pub fn besides(known: Known) -> Self {
        Self { known_counts: KnownCounts::new(known), ..Self::default() }
    }

    /// Records that these findings come from runs without checks of `rules`.
    pub(crate) fn without_rules(self, rules: RuleSet) -> Self {
        Self { disabled: rules, ..self }
    }

    pub(crate) fn set_gaps(&mut self, gaps: Vec<Gap>) {
        self.gaps = gaps;
    }

    pub(crate) fn gaps(&self) -> &[Gap] {
        &self.gaps
    }

    /// What is known, and how often it was met.
    #[must_use]
    pub fn muted(&self) -> &[Muted] {
        self.known_counts.list()
    }

    /// Runs that failed for a reason that is known.
    #[must_use]
    pub fn muted_runs(&self) -> u64 {
        self.muted().iter().map(|muted| muted.count).sum()
    }

    /// Counts a failure of a known reason.
    ///
    /// Returns whether it was known.
    pub fn count(&mut self, fingerprint: Fingerprint, seed: u64) -> bool {
        if self.known_counts.count(fingerprint, seed) {
            return true;
        }
        let Some(known) = self.list.iter_mut().find(|f| f.fingerprint == fingerprint) else {
            return false;
        };
        known.count += 1;
        if known.seeds.len() < SEEDS_LISTED {
            known.seeds.push(seed);
        }
        true
    }

    /// Whether failures of this kind were found, or are known, already.
    #[must_use]
    pub fn knows(&self, fingerprint: Fingerprint) -> bool {
        self.known_counts.knows(fingerprint)
            || self.list.iter().any(|f| f.fingerprint == fingerprint)
    }

    /// Adds a new one.
    pub fn add(&mut self, finding: Finding) {
        self.list.push(finding);
    }

    /// Adds how far the schedule of one was shrunk.
    pub fn add_shrunk(&mut self, fingerprint: Fingerprint, shrunk: Shrunk) {
        self.shrunk.push((fingerprint, shrunk));
    }

    /// How far the schedule of `finding` was shrunk, if that was wanted.
    #[must_use]
    pub fn shrunk(&self, finding: &Finding) -> Option<&Shrunk> {
        self.shrunk
            .iter()
            .find(|(print, _)| *print == finding.fingerprint)
            .map(|(_, shrunk)| shrunk)
    }

    /// All of them, also where several have one cause.
    #[must_use]
    pub fn list(&self) -> &[Finding] {
        &self.list
    }

    /// One for each cause.
    #[must_use]
    pub fn groups(&self) -> Vec<Group<'_>> {
        kin::groups(&self.list, &self.beside)
    }

    /// Adds what the smallest schedule of one comes to where one thing in it is changed.
    pub fn add_beside(&mut self, fingerprint: Fingerprint, others: Vec<Fingerprint>) {
        self.beside.push((fingerprint, others));
    }

    /// See [`Findings::add_beside`].
    #[must_use]
    pub fn beside(&self, finding: &Finding) -> &[Fingerprint] {
        let found = self.beside.iter().find(|(print, _)| *print == finding.fingerprint);
        found.map_or(&[], |(_, others)| others)
    }

    /// The files of one could not be written; `again` are the words that show it without them.
    pub fn add_unwritten(&mut self, fingerprint: Fingerprint, again: String) {
        self.unwritten.push((fingerprint, again));
    }

    /// The words that show `finding` again, if its files could not be written.
    #[must_use]
    pub fn unwritten(&self, finding: &Finding) -> Option<&str> {
        let found = self.unwritten.iter().find(|(print, _)| *print == finding.fingerprint);
        found.map(|(_, again)| again.as_str())
    }

    /// The one command that shows `finding` again, with or without its files.
    #[must_use]
    pub fn command(&self, finding: &Finding, program: &str) -> String {
        match self.unwritten(finding) {
            Some(again) => format!("{} {again}", quoted(program)),
            None => finding.command(program) + &self.disabled.flags(),
        }
    }

    /// What each of them goes with.
    #[must_use]
    pub const fn rates(&self) -> &Rates {
        &self.rates
    }

    /// See [`Findings::rates`].
    pub const fn rates_mut(&mut self) -> &mut Rates {
        &mut self.rates
    }

    /// Adds what was `muted` in another part of the campaign.
    pub fn add_muted(&mut self, muted: &[Muted]) {
        self.known_counts.join(muted);
    }

    /// Adds the findings of another part of the campaign. Of two that are the same, the one of the
    /// lower seed is kept. Those that are not `counted` were found in runs that count already.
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
            // Without a seed it comes from a corpus.
            let first = |finding: &Finding| finding.seeds.first().copied().unwrap_or(u64::MAX);
            if first(theirs) < first(own) {
                self.take_details(other, theirs.fingerprint);
                self.list[at] = theirs.clone();
            }
            (self.list[at].seeds, self.list[at].count) = (seeds, count);
        }
        self.sort();
        if counted {
            self.known_counts.join(other.muted());
            self.rates.join(&other.rates);
        }
    }

    /// Puts them in the order of their lowest seeds.
    pub fn sort(&mut self) {
        self.list.sort_by_key(|finding| finding.seeds.first().copied());
    }

    fn take_details(&mut self, other: &Self, print: Fingerprint) {
        self.shrunk.retain(|(own, _)| *own != print);
        self.shrunk.extend(other.shrunk.iter().filter(|(own, _)| *own == print));
        self.beside.retain(|(own, _)| *own != print);
        self.beside.extend(other.beside.iter().filter(|(own, _)| *own == print).cloned());
        self.unwritten.retain(|(own, _)| *own != print);
        self.unwritten.extend(other.unwritten.iter().filter(|(own, _)| *own == print).cloned());
    }

    /// Copies the files of all findings into folders of their own in `folder`. Those whose files are
    /// not there stay as they are.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn copy_files(&mut self, folder: &Path) -> Result<(), CliError> {
        for finding in &mut self.list {
            if let Some(place) = place::copy(&finding.folder(), folder, finding.fingerprint)? {
                finding.schedule_file = place.join("schedule.json");
            }
        }
        Ok(())
    }

    /// Names another file for each finding, if there is one.
    pub fn move_files(&mut self, place: &mut dyn FnMut(&Finding) -> Option<PathBuf>) {
        for finding in &mut self.list {
            if let Some(file) = place(finding) {
                finding.schedule_file = file;
            }
        }
    }
}

/// Confirms `failure` of `seed` and writes `schedule.json`, `trace.jsonl`, `history.jsonl` and
/// `story.txt` into the folder of its fingerprint in `folder`.
///
/// # Errors
/// When a file cannot be written.
pub fn keep(
    system: &System,
    options: &RunOptions,
    failure: &Failure,
    seed: u64,
    token: Option<SeedToken>,
    folder: &Path,
) -> Result<Finding, CliError> {
    let (finding, outcome) = confirm(system, options, failure, Some(seed), token, folder);
    write_run(&finding.folder(), system, options, &saved_schedule(failure), outcome.as_deref())?;
    Ok(finding)
}

/// The schedule of `failure` as it is kept: all that was exceptional is listed, and what comes after
/// the failure is drawn. Once the bug is mended, its run is as hard as that of the seed.
pub(super) fn saved_schedule(failure: &Failure) -> Schedule {
    Schedule { drawn: true, ..failure.schedule.clone() }
}

/// Runs the schedule of `failure` alone, and says what was found. Nothing is written yet.
pub(super) fn confirm(
    system: &System,
    options: &RunOptions,
    failure: &Failure,
    seed: Option<u64>,
    token: Option<SeedToken>,
    folder: &Path,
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
    let finding = Finding {
        fingerprint: failure.fingerprint,
        cause: failure.cause.clone(),
        reason: failure.reason.clone(),
        event: failure.event,
        at_ns: failure.at_ns,
        node: failure.node,
        count: u64::from(seed.is_some()),
        seeds: seed.into_iter().collect(),
        token,
        confirmed,
        schedule_file: place::claim(folder, failure.fingerprint, &schedule).join("schedule.json"),
        without: options.without.clone(),
    };
    (finding, outcome)
}

/// Writes the files of one run; without an outcome (it hangs) only the schedule.
///
/// # Errors
/// When a file cannot be written.
pub fn write_run(
    folder: &Path,
    system: &System,
    options: &RunOptions,
    schedule: &Schedule,
    outcome: Option<&RunOutcome>,
) -> Result<(), CliError> {
    files::write(&folder.join("schedule.json"), document::write_schedule(schedule).as_bytes())?;
    let Some(outcome) = outcome else { return Ok(()) };
    let trace = write::write_trace(&Trace::of_run(system, schedule, options, outcome));
    files::write(&folder.join("trace.jsonl"), trace.as_bytes())?;
    // A history that is none would have been the simulator's failure already.
    if let Ok(history) = jsonl::write(&outcome.history) {
        files::write(&folder.join("history.jsonl"), history.as_bytes())?;
    }
    let told = lines::wrapped(&story::tell(schedule, outcome), lines::WIDTH);
    files::write(&folder.join("story.txt"), told.as_bytes())
}

/// `text` as one word of a shell command.
pub(super) fn quoted(text: &str) -> String {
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
