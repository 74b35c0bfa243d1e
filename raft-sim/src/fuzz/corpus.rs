//! A corpus: schedules of runs in which rare situations met as in no other.
//!
//! One situation is soon reached; two of them in one run are what breaks systems. So a schedule is kept
//! if its run reached a pair that none in the corpus did. It says what it reached, and replaying it on
//! a later version says what is left of that. Each is an ordinary schedule, for every other command.

use core::ops::ControlFlow;
use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use serde_json::Value;

use super::{
    Campaign,
    discover::FileWriter,
    pool::{self, RunStatus, StopReason},
    trial::{self, Ended, Failure},
};
use crate::{
    error::CliError,
    files,
    oracle::coverage::{POINTS, Point},
    schedule::Schedule,
    trace::document::{read_schedule, schedule_hash, write_schedule},
};

/// Schedules that are kept. When there are so many, a new one needs one that has become useless.
pub const SCHEDULES_MAX: usize = 200;
/// How names of schedules end, here and wherever a folder of them is replayed.
const SUFFIX: &str = "schedule.json";
/// What names its folder.
const FLAG: &str = "--corpus";
/// The field of a schedule that says what it reached.
const REACHED: &str = "reached";

/// What a corpus came to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Score {
    /// Schedules replayed.
    pub replayed: u64,
    /// Situations that they were kept for, one by one.
    pub kept_for: u64,
    /// How many of those they still reach.
    pub reached: u64,
    /// Schedules that failed.
    pub failed: u64,
    /// Schedules that this campaign added.
    pub added: u64,
    /// Schedules there are now.
    pub schedules: u64,
}

/// A failure with the file of its schedule; nothing while there is none.
type CorpusFailure<'a> = Option<(&'a Path, &'a Failure)>;

/// A folder of schedules.
#[derive(Debug)]
pub struct Corpus {
    folder: PathBuf,
    /// Read, and not replayed yet.
    stored: Vec<(PathBuf, Schedule)>,
    kept: Vec<CorpusEntry>,
    /// How many schedules reach each pair of situations.
    pairs: Vec<u32>,
    disk: FileWriter,
    score: Score,
}

#[derive(Debug)]
struct CorpusEntry {
    file: PathBuf,
    hit: Vec<usize>,
    /// Written by a campaign, which may take it away again.
    generated: bool,
}

impl Corpus {
    /// Reads the schedules in `folder`, which is made if needed.
    ///
    /// # Errors
    /// When it cannot be used, or one of its schedules cannot be read.
    pub fn open(folder: &Path) -> Result<Self, CliError> {
        files::prepare(folder).map_err(|error| error.for_flag(FLAG))?;
        let unreadable = |error: std::io::Error| CliError::Unreadable {
            path: folder.to_path_buf(),
            why: error.to_string(),
        };
        let mut paths = Vec::new();
        for entry in fs::read_dir(folder).map_err(unreadable)? {
            paths.push(entry.map_err(unreadable)?.path());
        }
        paths.retain(|path| path.to_string_lossy().ends_with(SUFFIX));
        paths.sort();
        let read = |path: PathBuf| {
            let text = files::read(&path)?;
            let schedule = read_schedule(text.as_bytes());
            let schedule = schedule.map_err(|error| CliError::Malformed {
                path: path.clone(),
                why: error.to_string(),
            })?;
            Ok((path, schedule))
        };
        Ok(Self {
            folder: folder.to_path_buf(),
            stored: paths.into_iter().map(read).collect::<Result<_, _>>()?,
            kept: Vec::new(),
            pairs: vec![0; POINTS * POINTS],
            disk: FileWriter::default(),
            score: Score::default(),
        })
    }

    /// What it came to so far.
    #[must_use]
    pub fn score(&self) -> Score {
        Score { schedules: (self.stored.len() + self.kept.len()) as u64, ..self.score }
    }

    /// Why nothing more was kept, if the disk refused a schedule.
    pub fn take_refusal(&mut self) -> Option<CliError> {
        core::mem::take(&mut self.disk).into_error()
    }

    /// Runs all schedules and gives each failure to `failed`, until that breaks.
    pub(super) fn replay(
        &mut self,
        campaign: &Campaign,
        failed: &mut dyn FnMut(CorpusFailure<'_>) -> ControlFlow<StopReason>,
    ) {
        let stored = Arc::new(core::mem::take(&mut self.stored));
        let (all, system) = (stored.clone(), campaign.recipe.system);
        let options = campaign.options.clone();
        let work = move |at: u64| {
            all.get(at as usize).map(|(_, schedule)| trial::replayed(&system, schedule, &options))
        };
        let mut left = vec![true; stored.len()];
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
            left[at] = false;
            self.count(file, schedule, &marks);
            match &ended {
                Ended::Failed(failure) => {
                    self.score.failed += 1;
                    failed(Some((file, failure)))
                }
                _ => failed(None),
            }
        };
        pool::in_order_watched(campaign.jobs, Some(stored.len() as u64), Arc::new(work), &mut take);
        // Those that were not run stay as they are.
        for ((file, _), _) in stored.iter().zip(left).filter(|(_, left)| *left) {
            self.add(file.clone(), Vec::new(), false);
        }
    }

    fn count(&mut self, file: &Path, schedule: &Schedule, marks: &[u64]) {
        let hit = hit(marks);
        let once = schedule.unknown.get(REACHED).and_then(Value::as_array);
        let names = once.into_iter().flatten().filter_map(Value::as_str);
        for name in names {
            // What this version does not know it cannot miss.
            let Some(mark) = Point::ALL.iter().position(|mark| mark.name() == name) else {
                continue;
            };
            self.score.kept_for += 1;
            self.score.reached += u64::from(hit.contains(&mark));
        }
        self.score.replayed += 1;
        self.add(file.to_path_buf(), hit, once.is_some());
    }

    fn add(&mut self, file: PathBuf, hit: Vec<usize>, generated: bool) {
        pairs(&hit).for_each(|pair| self.pairs[pair] += 1);
        self.kept.push(CorpusEntry { file, hit, generated });
    }

    /// Keeps the schedule of a run that reached these `marks`, if that is new.
    pub(super) fn offer(&mut self, marks: &[u64], schedule: &dyn Fn() -> Option<Schedule>) {
        let hit = hit(marks);
        if pairs(&hit).all(|pair| self.pairs[pair] > 0)
            || self.disk.error().is_some()
            || !self.has_room()
        {
            return;
        }
        let Some(mut schedule) = schedule() else { return };
        let names = hit.iter().filter_map(|&at| Point::ALL.get(at)).map(|mark| mark.name());
        schedule.unknown.insert(REACHED.to_owned(), names.collect());
        let file = self.folder.join(format!("{:016x}.{SUFFIX}", schedule_hash(&schedule)));
        let text = write_schedule(&schedule);
        let write = || files::write(&file, text.as_bytes()).map_err(|error| error.for_flag(FLAG));
        self.disk.write(write);
        if self.disk.error().is_none() {
            self.score.added += 1;
            self.add(file, hit, true);
        }
    }

    /// Whether another schedule may come. If there are too many, one goes that reaches nothing alone.
    fn has_room(&mut self) -> bool {
        if self.kept.len() < SCHEDULES_MAX {
            return true;
        }
        let redundant = |kept: &CorpusEntry| {
            kept.generated
                && !kept.hit.is_empty()
                && pairs(&kept.hit).all(|pair| self.pairs[pair] > 1)
        };
        let Some(at) = self.kept.iter().position(redundant) else { return false };
        let kept = self.kept.swap_remove(at);
        pairs(&kept.hit).for_each(|pair| self.pairs[pair] -= 1);
        fs::remove_file(&kept.file).is_ok()
    }
}

/// The situations that were met, by [`Point::ALL`].
fn hit(marks: &[u64]) -> Vec<usize> {
    marks.iter().take(POINTS).enumerate().filter(|(_, n)| **n > 0).map(|(at, _)| at).collect()
}

/// The places of all pairs, each situation with itself included.
fn pairs(hit: &[usize]) -> impl Iterator<Item = usize> + '_ {
    hit.iter().enumerate().flat_map(|(at, a)| hit[at..].iter().map(move |b| a * POINTS + b))
}

#[cfg(test)]
mod tests {
    use super::{Corpus, POINTS, SCHEDULES_MAX};
    use crate::schedule::{Schedule, swarm};

    fn schedule(seed: u64) -> Schedule {
        swarm::schedule(swarm::plan("calm", seed).unwrap(), seed, "naive")
    }

    fn marks(hit: &[usize]) -> Vec<u64> {
        (0..POINTS).map(|at| u64::from(hit.contains(&at))).collect()
    }

    #[test]
    fn what_is_new_is_kept_with_what_it_reached() {
        let folder = tempfile::tempdir().unwrap();
        let mut corpus = Corpus::open(&folder.path().join("new")).unwrap();
        let mut added = |seed, hit: &[usize]| {
            corpus.offer(&marks(hit), &|| Some(schedule(seed)));
            corpus.score().added
        };
        assert_eq!(added(1, &[3, 5]), 1);
        assert_eq!(added(2, &[3]), 1, "was reached");
        assert_eq!(added(3, &[7]), 2);
        assert_eq!(added(4, &[5, 7]), 3, "never met in one run");
        assert_eq!(added(5, &[]), 3);
        let again = Corpus::open(&folder.path().join("new")).unwrap();
        assert_eq!(again.score().schedules, 3);
        assert!(again.stored.iter().all(|(_, schedule)| schedule.unknown.contains_key("reached")));
    }

    #[test]
    fn a_full_corpus_takes_a_new_schedule_only_for_a_useless_one() {
        let folder = tempfile::tempdir().unwrap();
        let mut corpus = Corpus::open(folder.path()).unwrap();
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
        assert_eq!(corpus.score().schedules, full, "nothing was useless");
        let everything: Vec<usize> = (0..POINTS).collect();
        // Makes no room for itself, but whatever comes after it could.
        corpus.offer(&marks(&everything), &|| Some(schedule(500)));
        assert_eq!(corpus.score().schedules, full);
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), SCHEDULES_MAX);
    }
}
