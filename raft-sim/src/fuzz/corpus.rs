//! A corpus of schedules, selected for the combinations of coverage points that they reach.
//!
//! Single coverage points are reached quickly, and bugs tend to need two in the same run. A
//! schedule is therefore kept if its run reaches a pair that no schedule in the corpus does. Each
//! file lists the points that it reached, so replaying it on a later version shows how much
//! coverage remains. The files are ordinary schedules that every other command accepts.

use core::ops::ControlFlow;
use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use raft_json::Value;
use serde::Serialize;

use super::{
    Campaign,
    discover::FileWriter,
    pool::{self, RunStatus, StopReason},
    trial::{self, Ended, Failure},
    watched,
};
use crate::{
    error::CliError,
    files,
    oracle::coverage::{POINTS, Point},
    outcome::RunOptions,
    schedule::Schedule,
    trace::{
        document::{read_schedule, schedule_hash, write_schedule},
        hand_written::{FileRole, HandWritten},
        spelling,
    },
};

/// The number of schedules to which fuzzing grows a corpus. From this size on, a new schedule is
/// added only by evicting a redundant one.
pub const SCHEDULES_MAX: usize = 200;
/// The file name suffix of a schedule, which `replay` also looks for in a directory.
const SUFFIX: &str = "schedule.json";
/// The flag that specifies the corpus directory, for error messages.
const FLAG: &str = "--corpus";
/// The schedule field that lists the coverage points that its run reached.
const REACHED: &str = "reached";

/// The statistics of a corpus during one fuzz campaign.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Score {
    /// The current number of schedules in the corpus.
    pub schedules: u64,
    /// The number of schedules replayed.
    pub replayed: u64,
    /// The number of schedules whose replay failed.
    pub failed: u64,
    /// The number of coverage points that the replayed schedules originally reached, summed over
    /// the schedules.
    pub kept_for: u64,
    /// How many of those coverage points the schedules still reach.
    pub reached: u64,
    /// The number of schedules that this fuzz campaign added.
    pub added: u64,
}

/// A failure with the path of its schedule, or `None` if there is no failure to report.
type CorpusFailure<'a> = Option<(&'a Path, &'a Failure)>;

/// A directory of schedules that together cover many pairs of coverage points.
#[derive(Debug)]
pub struct Corpus {
    directory: PathBuf,
    /// The schedules that have been loaded but not yet replayed.
    stored: Vec<(PathBuf, Schedule)>,
    /// The positions in `stored` of the hand-written schedules.
    hand_written: Vec<(usize, HandWritten)>,
    warnings: Vec<String>,
    entries: Vec<CorpusEntry>,
    /// For each pair of coverage points, the number of schedules that reach it.
    pairs: Vec<u32>,
    writer: FileWriter,
    score: Score,
}

#[derive(Debug)]
struct CorpusEntry {
    file: PathBuf,
    hit: Vec<usize>,
    /// Whether a fuzz campaign wrote the file. Only such files may be evicted.
    generated: bool,
}

impl Corpus {
    /// Loads the schedules in `directory`, creating the directory if necessary.
    ///
    /// # Errors
    /// Fails if the directory is not readable and writable, or if a schedule in it cannot be
    /// parsed.
    pub fn open(directory: &Path) -> Result<Self, CliError> {
        files::prepare(directory).map_err(|error| error.for_flag(FLAG))?;

        let unreadable = |error: std::io::Error| CliError::Unreadable {
            path: directory.to_path_buf(),
            why: error.to_string(),
        };
        let mut paths = Vec::new();
        for entry in fs::read_dir(directory).map_err(unreadable)? {
            paths.push(entry.map_err(unreadable)?.path());
        }
        paths.sort();

        let mut corpus = Self {
            directory: directory.to_path_buf(),
            stored: Vec::new(),
            hand_written: Vec::new(),
            warnings: Vec::new(),
            entries: Vec::new(),
            pairs: vec![0; POINTS * POINTS],
            writer: FileWriter::default(),
            score: Score::default(),
        };
        for path in paths {
            match FileRole::of(&path) {
                FileRole::Schedule => corpus.load(path)?,
                FileRole::Doubtful => {
                    corpus.warnings.push(format!("skipped `{}`: not a schedule", path.display()));
                }
                FileRole::Unrelated => {}
            }
        }
        Ok(corpus)
    }

    fn load(&mut self, path: PathBuf) -> Result<(), CliError> {
        let malformed = |why: String| CliError::Malformed { path: path.clone(), why };
        let text = files::read(&path)?;
        let schedule =
            read_schedule(text.as_bytes()).map_err(|error| malformed(error.to_string()))?;
        if let Some(marker) = HandWritten::check(text.as_bytes(), &schedule).map_err(malformed)? {
            self.hand_written.push((self.stored.len(), marker));
        }

        for warning in schedule.dropped.iter().chain(&spelling::warnings(&schedule)) {
            self.warnings.push(format!("`{}`: {warning}", path.display()));
        }
        self.stored.push((path, schedule));
        Ok(())
    }

    /// Returns a warning for each file that was skipped and each name that was ignored.
    pub(crate) fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Runs the hand-written schedules, and fails if one lists a fault that is never injected.
    pub(crate) fn check_hand_written(&mut self, campaign: &Campaign) -> Result<(), CliError> {
        let options = RunOptions { trace: true, ..campaign.options.clone() };
        for (at, marker) in core::mem::take(&mut self.hand_written) {
            let Some((path, schedule)) = self.stored.get(at) else { continue };
            let outcome = watched::execute(&campaign.recipe.system, schedule, &options).outcome;
            if let Some(why) = marker.missed_faults(&campaign.recipe.system, schedule, &outcome) {
                return Err(CliError::Malformed { path: path.clone(), why });
            }
        }
        Ok(())
    }

    /// Returns the current statistics.
    #[must_use]
    pub fn score(&self) -> Score {
        Score { schedules: (self.stored.len() + self.entries.len()) as u64, ..self.score }
    }

    /// Takes the write error that stopped the corpus from growing, if there was one.
    pub fn take_refusal(&mut self) -> Option<CliError> {
        core::mem::take(&mut self.writer).into_error()
    }

    /// Replays all loaded schedules and passes each failure to `failed`, until that callback
    /// breaks. Fails if the simulator itself has failed on a schedule.
    pub(super) fn replay(
        &mut self,
        campaign: &Campaign,
        failed: &mut dyn FnMut(CorpusFailure<'_>) -> ControlFlow<StopReason>,
    ) -> Result<(), CliError> {
        // The files of a finding must name the system that failed, so that `replay` selects it.
        for (_, schedule) in &mut self.stored {
            campaign.recipe.system.name.clone_into(&mut schedule.system);
        }

        let stored = Arc::new(core::mem::take(&mut self.stored));
        let all = stored.clone();
        let system = campaign.recipe.system;
        let options = campaign.options.clone();
        let work = move |at: u64| {
            all.get(at as usize).map(|(_, schedule)| trial::replayed(&system, schedule, &options))
        };

        let mut pending = vec![true; stored.len()];
        let mut error = None;
        let mut take = |status| {
            let (at, ended) = match status {
                RunStatus::Pending => return failed(None),
                RunStatus::Done(at, ended) => (at as usize, ended),
                RunStatus::Hung(at, crash) => {
                    let schedule = stored.get(at as usize).map(|(_, schedule)| schedule.clone());
                    let hung = |schedule| (trial::crashed(&crash, schedule), Vec::new());
                    (at as usize, schedule.map(hung))
                }
            };
            let (Some((ended, marks)), Some((file, schedule))) = (ended, stored.get(at)) else {
                return ControlFlow::Break(StopReason::Enough);
            };

            pending[at] = false;
            self.record_replay(file, schedule, &marks);
            match &ended {
                Ended::Failed(failure) => {
                    self.score.failed += 1;
                    failed(Some((file, failure)))
                }
                Ended::Internal(why) => {
                    error = Some(CliError::Internal(format!("{}: {why}", file.display())));
                    ControlFlow::Break(StopReason::Enough)
                }
                _ => failed(None),
            }
        };
        pool::in_order_watched(campaign.jobs, Some(stored.len() as u64), Arc::new(work), &mut take);

        // Keep the schedules that were not replayed, and never evict them.
        for ((file, _), is_pending) in stored.iter().zip(pending) {
            if is_pending {
                self.add(CorpusEntry { file: file.clone(), hit: Vec::new(), generated: false });
            }
        }
        error.map_or(Ok(()), Err)
    }

    fn record_replay(&mut self, file: &Path, schedule: &Schedule, marks: &[u64]) {
        let hit = points_hit(marks);
        let recorded = schedule.unknown.get(REACHED).and_then(Value::as_array);
        let names = recorded.into_iter().flatten().filter_map(Value::as_str);
        for name in names {
            // Ignore coverage points that this version does not define.
            let Some(point) = Point::ALL.iter().position(|point| point.name() == name) else {
                continue;
            };
            self.score.kept_for += 1;
            if hit.contains(&point) {
                self.score.reached += 1;
            }
        }

        self.score.replayed += 1;
        let generated = recorded.is_some() && file.to_string_lossy().ends_with(SUFFIX);
        self.add(CorpusEntry { file: file.to_path_buf(), hit, generated });
    }

    fn add(&mut self, entry: CorpusEntry) {
        pairs(&entry.hit).for_each(|pair| self.pairs[pair] += 1);
        self.entries.push(entry);
    }

    /// Saves a run's schedule in the corpus if there is room and the run reached a pair of coverage
    /// points that no saved run reaches. `marks` holds the run's hit count for each point.
    pub(super) fn offer(&mut self, marks: &[u64], schedule: &dyn Fn() -> Option<Schedule>) {
        let hit = points_hit(marks);
        let is_covered = pairs(&hit).all(|pair| self.pairs[pair] > 0);
        if is_covered || self.writer.error().is_some() {
            return;
        }

        let has_room = self.make_room();
        if !has_room {
            return;
        }

        let Some(mut schedule) = schedule() else { return };
        let names = hit.iter().filter_map(|&at| Point::ALL.get(at)).map(|point| point.name());
        schedule.unknown.insert(REACHED.to_owned(), names.collect());
        let file = self.directory.join(format!("{:016x}.{SUFFIX}", schedule_hash(&schedule)));
        let text = write_schedule(&schedule);

        let write = || files::write(&file, text.as_bytes()).map_err(|error| error.for_flag(FLAG));
        self.writer.write(write);
        if self.writer.error().is_none() {
            self.score.added += 1;
            self.add(CorpusEntry { file, hit, generated: true });
        }
    }

    /// Returns whether a schedule can be added. If the corpus is full, evicts one whose pairs are
    /// all reached by other schedules too.
    fn make_room(&mut self) -> bool {
        if self.entries.len() < SCHEDULES_MAX {
            return true;
        }

        let redundant = |entry: &CorpusEntry| {
            entry.generated
                && !entry.hit.is_empty()
                && pairs(&entry.hit).all(|pair| self.pairs[pair] > 1)
        };
        let Some(at) = self.entries.iter().position(redundant) else { return false };

        let entry = self.entries.swap_remove(at);

        pairs(&entry.hit).for_each(|pair| self.pairs[pair] -= 1);
        fs::remove_file(&entry.file).is_ok()
    }
}

/// Returns the indexes in [`Point::ALL`] of the coverage points that were hit.
fn points_hit(marks: &[u64]) -> Vec<usize> {
    marks.iter().take(POINTS).enumerate().filter(|(_, n)| **n > 0).map(|(at, _)| at).collect()
}

/// Returns the table indexes of all pairs of the points in `hit`, including each point paired with
/// itself.
fn pairs(hit: &[usize]) -> impl Iterator<Item = usize> + '_ {
    hit.iter().enumerate().flat_map(|(at, a)| hit[at..].iter().map(move |b| a * POINTS + b))
}

#[cfg(test)]
mod tests {
    use core::ops::ControlFlow;

    use super::{Corpus, POINTS, SCHEDULES_MAX};
    use crate::{
        exit::Exit,
        fuzz::{Campaign, recipe::Recipe},
        naive::Bug,
        outcome::RunOptions,
        schedule::{Schedule, axes::AxisFilter, swarm},
    };

    fn schedule(seed: u64) -> Schedule {
        swarm::schedule(swarm::plan("calm", seed).unwrap(), seed, "naive")
    }

    fn marks(hit: &[usize]) -> Vec<u64> {
        (0..POINTS).map(|at| u64::from(hit.contains(&at))).collect()
    }

    #[test]
    fn a_schedule_with_new_coverage_is_saved_with_its_points() {
        let directory = tempfile::tempdir().unwrap();
        let mut corpus = Corpus::open(&directory.path().join("new")).unwrap();
        let mut added = |seed, hit: &[usize]| {
            corpus.offer(&marks(hit), &|| Some(schedule(seed)));
            corpus.score().added
        };

        assert_eq!(added(1, &[3, 5]), 1);
        assert_eq!(added(2, &[3]), 1, "point 3 is already covered");
        assert_eq!(added(3, &[7]), 2);
        assert_eq!(added(4, &[5, 7]), 3, "no earlier run reached both points");
        assert_eq!(added(5, &[]), 3);

        let again = Corpus::open(&directory.path().join("new")).unwrap();
        assert_eq!(again.score().schedules, 3);
        assert!(again.stored.iter().all(|(_, schedule)| schedule.unknown.contains_key("reached")));
    }

    #[test]
    fn an_internal_error_in_a_replay_is_not_clean() {
        let directory = tempfile::tempdir().unwrap();
        let campaign = Campaign {
            recipe: Recipe {
                system: Bug::None.as_system(),
                profile: "calm".to_owned(),
                axes: AxisFilter::default(),
                settings: Vec::new(),
                script: None,
            },
            first: 0,
            count: Some(0),
            jobs: 1,
            options: RunOptions::default(),
            max_findings: 1,
            check_determinism: false,
            gate: false,
            findings_folder: directory.path().join("findings"),
        };

        // Loading would reject this schedule, so running it is an internal error.
        let mut invalid = schedule(1);
        invalid.plan.voters = 0;
        let mut corpus = Corpus::open(directory.path()).unwrap();
        corpus.stored.push(("invalid.json".into(), invalid));

        let error = corpus.replay(&campaign, &mut |_| ControlFlow::Continue(())).unwrap_err();
        assert_eq!(error.exit(), Exit::Internal);
        assert!(error.to_string().contains("invalid.json"), "{error}");
    }

    #[test]
    fn a_full_corpus_without_redundant_schedules_rejects_new_ones() {
        let directory = tempfile::tempdir().unwrap();
        let mut corpus = Corpus::open(directory.path()).unwrap();
        let all = (0..20).flat_map(|a| (a + 1..20).map(move |b| [a, b]));
        for (seed, hit) in all.enumerate() {
            corpus.offer(&marks(&hit), &|| Some(schedule(seed as u64)));
        }
        let full = SCHEDULES_MAX as u64;
        assert_eq!(corpus.score().schedules, 190);

        for seed in 190..220 {
            let hit = [20 + seed as usize % 30, 51];
            corpus.offer(&marks(&hit), &|| Some(schedule(seed)));
        }
        assert_eq!(corpus.score().schedules, full, "no schedule is redundant");

        let everything: Vec<usize> = (0..POINTS).collect();
        // A schedule that reaches everything is still rejected, because redundancy is evaluated
        // before it is added.
        corpus.offer(&marks(&everything), &|| Some(schedule(500)));
        assert_eq!(corpus.score().schedules, full);
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), SCHEDULES_MAX);
    }
}
