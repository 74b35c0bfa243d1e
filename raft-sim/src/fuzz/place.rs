//! Chooses the directory of a finding when several fuzz campaigns share an output directory.
//!
//! Directories are named by fingerprint, and two fuzz campaigns can find the same fingerprint with
//! different seeds, plans or systems. The second then uses `ID-2`, so that neither loses its files.
//! A repeated fuzz campaign reuses its own directory.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::fingerprint::Fingerprint;
use crate::{error::CliError, files, schedule::Schedule, trace::document::read_schedule};

/// The maximum number of directories per fingerprint. Beyond that, the last one is reused.
const FOLDERS_MAX: u32 = 1_000;

/// Returns the subdirectory of `findings` in which to save a failed run of `schedule`, creating it
/// if possible. It is named after `print`, the fingerprint that groups similar failures.
pub(super) fn claim(findings: &Path, print: Fingerprint, schedule: &Schedule) -> PathBuf {
    let plain = findings.join(print.to_string());
    if fs::create_dir_all(findings).is_err() {
        return plain;
    }
    let mut folder = plain.clone();
    for number in 2..=FOLDERS_MAX {
        // Creating a directory is atomic, so concurrent processes cannot both claim it.
        match fs::create_dir(&folder) {
            Ok(()) => return folder,
            Err(_) if !folder.is_dir() => return plain,
            Err(_) if contains_run(&folder, schedule) => return folder,
            Err(_) => folder = findings.join(format!("{print}-{number}")),
        }
    }
    folder
}

/// Copies a finding's files from `from` to a subdirectory of `findings`, and returns that
/// directory. Returns `None` if `from` has no schedule.
///
/// # Errors
/// Fails if a file cannot be read or written.
pub(super) fn copy(
    from: &Path,
    findings: &Path,
    print: Fingerprint,
) -> Result<Option<PathBuf>, CliError> {
    let Some(schedule) = saved_schedule(from) else { return Ok(None) };
    let to = claim(findings, print, &schedule);
    let unreadable = |error: std::io::Error| CliError::Unreadable {
        path: from.to_path_buf(),
        why: error.to_string(),
    };
    for entry in fs::read_dir(from).map_err(unreadable)? {
        let entry = entry.map_err(unreadable)?;
        if entry.file_type().map_err(unreadable)?.is_file() {
            let content = fs::read(entry.path()).map_err(unreadable)?;
            files::write(&to.join(entry.file_name()), &content)?;
        }
    }
    Ok(Some(to))
}

/// Removes a claimed directory into which nothing could be written.
pub(super) fn release(folder: &Path) {
    // This fails harmlessly if the directory is not empty.
    drop(fs::remove_dir(folder));
}

/// Returns whether `folder` holds a run with the same system, key and plan as `schedule`. The
/// listed outcomes are not compared, because they follow from those and from the system's version.
fn contains_run(folder: &Path, schedule: &Schedule) -> bool {
    saved_schedule(folder).is_some_and(|saved_schedule| {
        (&saved_schedule.system, &saved_schedule.key, &saved_schedule.plan)
            == (&schedule.system, &schedule.key, &schedule.plan)
    })
}

/// Reads the original, unshrunk schedule in `folder`.
fn saved_schedule(folder: &Path) -> Option<Schedule> {
    let read = |name| fs::read(folder.join(name)).ok().and_then(|text| read_schedule(&text).ok());
    read("drawn.json").or_else(|| read("schedule.json"))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::claim;
    use crate::{fuzz::fingerprint::Fingerprint, schedule::swarm, trace::document::write_schedule};

    #[test]
    fn each_run_has_a_folder_of_its_own_and_finds_it_again() {
        let print = Fingerprint::named("83d4cde7").unwrap();
        let folder = tempfile::tempdir().unwrap();
        let findings = folder.path().join("findings");
        let schedule =
            |seed, system| swarm::schedule(swarm::plan("smoke", seed).unwrap(), seed, system);
        let runs = [schedule(1, "a"), schedule(2, "a"), schedule(1, "b")];
        for _ in 0..2 {
            for (run, name) in runs.iter().zip(["83d4cde7", "83d4cde7-2", "83d4cde7-3"]) {
                let place = claim(&findings, print, run);
                assert_eq!(place, findings.join(name));
                fs::write(place.join("schedule.json"), write_schedule(run)).unwrap();
            }
        }
        // The path is returned even if the directory cannot be created.
        fs::write(folder.path().join("file"), "").unwrap();
        let below = folder.path().join("file");
        assert_eq!(claim(&below, print, &runs[0]), below.join("83d4cde7"));
    }
}
