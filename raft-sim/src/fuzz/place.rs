//! Where the files of a finding go, when others have written into the same folder.
//!
//! A finding is named by what it has in common with others, so two campaigns may find the same one
//! with different seeds, plans or systems. Each keeps its files: the second takes `ID-2`. A campaign
//! that is repeated finds its own again.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::fingerprint::Fingerprint;
use crate::{error::CliError, files, schedule::Schedule, trace::document::read_schedule};

/// Folders that are looked at; from then on the last is used again.
const FOLDERS_MAX: u32 = 1_000;

/// The folder in `findings` for the run of `schedule`, which failed with `print`. It is there when this
/// returns, if it can be made at all.
pub(super) fn claim(findings: &Path, print: Fingerprint, schedule: &Schedule) -> PathBuf {
    let plain = findings.join(print.to_string());
    if fs::create_dir_all(findings).is_err() {
        return plain;
    }
    let mut folder = plain.clone();
    for number in 2..=FOLDERS_MAX {
        // Whoever makes the folder has it, whatever other processes do meanwhile.
        match fs::create_dir(&folder) {
            Ok(()) => return folder,
            Err(_) if !folder.is_dir() => return plain,
            Err(_) if contains_run(&folder, schedule) => return folder,
            Err(_) => folder = findings.join(format!("{print}-{number}")),
        }
    }
    folder
}

/// Copies the files of a finding from its folder to one in `findings`, and returns which. Nothing if it
/// has no files.
///
/// # Errors
/// When one cannot be read or written.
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

/// Gives a folder back into which nothing could be written.
pub(super) fn release(folder: &Path) {
    // One that holds something stays.
    drop(fs::remove_dir(folder));
}

/// Whether the files in `folder` are about the run that `schedule` describes. What the fates were says
/// nothing: they follow from the rest, and from the system's version.
fn contains_run(folder: &Path, schedule: &Schedule) -> bool {
    saved_schedule(folder).is_some_and(|saved_schedule| {
        (&saved_schedule.system, &saved_schedule.key, &saved_schedule.plan)
            == (&schedule.system, &schedule.key, &schedule.plan)
    })
}

/// The schedule in `folder` as it was drawn.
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
        // Where nothing can be made, the name is still told.
        fs::write(folder.path().join("file"), "").unwrap();
        let below = folder.path().join("file");
        assert_eq!(claim(&below, print, &runs[0]), below.join("83d4cde7"));
    }
}
