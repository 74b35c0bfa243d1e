//! The findings of a fuzz campaign, the counts of its muted failures, and the merging of shards.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use super::{Finding, shell::quoted};
use crate::{
    error::CliError,
    fuzz::{
        fingerprint::Fingerprint,
        kin::{self, Group},
        known::Known,
        place,
        rates::Rates,
        shrink::Shrunk,
        trial::Failure,
    },
};

/// The maximum number of failing seeds recorded per finding.
const SEEDS_LISTED: usize = 10;

/// The findings of a fuzz campaign, ordered by their lowest seeds.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    list: Vec<Finding>,
    /// The details of each finding, which may be recorded before the finding is added to `list`.
    details: BTreeMap<Fingerprint, Details>,
    known: Known,
    rates: Rates,
}

/// The results of shrinking and saving one finding.
#[derive(Clone, Debug, Default)]
struct Details {
    /// The result of shrinking, if the finding was shrunk.
    shrunk: Option<Shrunk>,
    /// The arguments that reproduce the finding, if its files could not be written.
    rerun_args: Option<String>,
    /// For each probe of the shrunk schedule, the fingerprints that its variations produced. A fuzz
    /// campaign probes a finding at most once.
    probes: Vec<Vec<Fingerprint>>,
}

impl Findings {
    /// Creates an empty collection. Failures listed in `known` will be counted as muted instead of
    /// becoming findings.
    #[must_use]
    pub fn besides(known: Known) -> Self {
        Self { known, ..Self::default() }
    }

    /// Returns the entries of the known-findings file, each with the failures that it muted.
    #[must_use]
    pub const fn known(&self) -> &Known {
        &self.known
    }

    /// Counts `failure` for the matching finding or muted entry. A schedule of the corpus has no
    /// `seed`. Returns `false` and changes nothing if the fingerprint is new.
    pub(in crate::fuzz) fn count(&mut self, failure: &Failure, seed: Option<u64>) -> bool {
        if self.known.mute(failure, seed) {
            return true;
        }
        let same = self.list.iter_mut().find(|finding| finding.fingerprint == failure.fingerprint);
        let Some(finding) = same else { return false };

        if let Some(seed) = seed {
            finding.count += 1;
            if finding.seeds.len() < SEEDS_LISTED {
                finding.seeds.push(seed);
            }
        }
        true
    }

    /// Adds a finding with a new fingerprint.
    pub fn add(&mut self, finding: Finding) {
        self.list.push(finding);
    }

    /// Records the result of shrinking the finding with this fingerprint.
    pub fn add_shrunk(&mut self, fingerprint: Fingerprint, shrunk: Shrunk) {
        self.details_mut(fingerprint).shrunk.get_or_insert(shrunk);
    }

    /// Returns the result of shrinking `finding`, or `None` if it was not shrunk.
    #[must_use]
    pub fn shrunk(&self, finding: &Finding) -> Option<&Shrunk> {
        self.details.get(&finding.fingerprint)?.shrunk.as_ref()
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
        kin::groups(&self.list, |finding| self.probes(finding))
    }

    /// Returns the finding that represents the one with this `fingerprint` in its group, unless that one
    /// does so itself.
    pub(crate) fn earlier_with_same_cause(&self, fingerprint: Fingerprint) -> Option<&Finding> {
        let has_it = |group: &Group<'_>| group.also.iter().any(|it| it.fingerprint == fingerprint);
        self.groups().into_iter().find(has_it).map(|group| group.first)
    }

    /// Returns the [groups](Self::groups) in the order in which people should read them: stalls
    /// last, and otherwise the most frequent first.
    pub(crate) fn ranked_groups(&self) -> Vec<Group<'_>> {
        let mut groups = self.groups();
        groups.sort_by_key(|group| (group.first.is_stall(), core::cmp::Reverse(group.count())));
        groups
    }

    /// Records the fingerprints that small variations of a finding's shrunk schedule produce.
    /// [`Findings::groups`] uses them to detect a shared cause.
    pub fn add_beside(&mut self, fingerprint: Fingerprint, others: Vec<Fingerprint>) {
        self.details_mut(fingerprint).probes.push(others);
    }

    /// Returns the fingerprints that small variations of the shrunk schedule of `finding` produce,
    /// as recorded with [`Findings::add_beside`].
    #[must_use]
    pub fn beside(&self, finding: &Finding) -> &[Fingerprint] {
        self.probes(finding).first().map_or(&[], Vec::as_slice)
    }

    /// Records that a finding's files could not be written. `rerun_args` holds the command-line
    /// arguments that reproduce it without them.
    pub fn add_unwritten(&mut self, fingerprint: Fingerprint, rerun_args: String) {
        self.details_mut(fingerprint).rerun_args.get_or_insert(rerun_args);
    }

    /// Returns the arguments that reproduce `finding` if its files could not be written, and
    /// otherwise `None`.
    #[must_use]
    pub fn unwritten(&self, finding: &Finding) -> Option<&str> {
        self.details.get(&finding.fingerprint)?.rerun_args.as_deref()
    }

    /// Returns the shell command that reproduces `finding`, from its files if they were written and
    /// otherwise from its seed or corpus schedule.
    #[must_use]
    pub fn command(&self, finding: &Finding, program: &str) -> String {
        match self.unwritten(finding) {
            Some(rerun_args) => format!("{} {rerun_args}", quoted(program)),
            None => finding.command(program),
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

    /// Merges the findings of another shard. `counted` specifies whether the runs of `other` add to
    /// the totals:
    ///
    /// - With `true`, counts and seeds are combined. If both shards have a fingerprint, the finding
    ///   with the lower seed is kept, and a finding with a seed is preferred to one without.
    /// - With `false`, only findings with new fingerprints are added. Pass `false` if the runs of
    ///   `other` are already included, for example from an overlapping report.
    pub fn join(&mut self, other: &Self, counted: bool) {
        for theirs in &other.list {
            match self.list.iter().position(|own| own.fingerprint == theirs.fingerprint) {
                None => {
                    self.copy_details(other, theirs.fingerprint);
                    self.list.push(theirs.clone());
                }
                Some(index) if counted => self.merge_finding(index, theirs, other),
                Some(_) => {}
            }
        }
        self.sort();

        self.known.join(&other.known, counted);
        if counted {
            self.rates.join(&other.rates);
        }
    }

    /// Merges `theirs`, a finding of `other`, into the finding at `index`, which has the same
    /// fingerprint.
    fn merge_finding(&mut self, index: usize, theirs: &Finding, other: &Self) {
        let own = &self.list[index];
        let mut seeds = [&own.seeds[..], &theirs.seeds[..]].concat();
        seeds.sort();
        seeds.truncate(SEEDS_LISTED);
        let count = own.count + theirs.count;

        // A finding without a seed comes from a corpus. A finding with a seed replaces it.
        let lowest_seed = |finding: &Finding| finding.seeds.first().copied().unwrap_or(u64::MAX);
        if lowest_seed(theirs) < lowest_seed(own) {
            self.copy_details(other, theirs.fingerprint);
            self.list[index] = theirs.clone();
        }
        self.list[index].seeds = seeds;
        self.list[index].count = count;
    }

    /// Sorts the findings by their lowest seeds. Findings without a seed, which come from a corpus,
    /// are placed first.
    pub fn sort(&mut self) {
        self.list.sort_by_key(|finding| finding.seeds.first().copied());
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

    /// Replaces each finding's schedule path with the one that `place` returns, if any.
    ///
    /// This only updates paths, for files that are already in another place. It does not access the
    /// file system, unlike [`Findings::copy_files`].
    pub fn move_files(&mut self, place: &mut dyn FnMut(&Finding) -> Option<PathBuf>) {
        for finding in &mut self.list {
            if let Some(file) = place(finding) {
                finding.schedule_file = file;
            }
        }
    }

    fn probes(&self, finding: &Finding) -> &[Vec<Fingerprint>] {
        self.details.get(&finding.fingerprint).map_or(&[], |details| &details.probes)
    }

    fn details_mut(&mut self, fingerprint: Fingerprint) -> &mut Details {
        self.details.entry(fingerprint).or_default()
    }

    /// Replaces the details of `fingerprint` with those in `other`, even if `other` has none.
    fn copy_details(&mut self, other: &Self, fingerprint: Fingerprint) {
        let details = other.details.get(&fingerprint).cloned().unwrap_or_default();
        self.details.insert(fingerprint, details);
    }
}
