//! Chooses the file for a report without overwriting the report of another fuzz campaign.
//!
//! The newest report is `report.json`. If that file belongs to a finished fuzz campaign, it is
//! first renamed to `report-N.json`. If it belongs to one that is still running, the new report
//! takes a numbered name instead.

use std::{
    fs::{self, OpenOptions},
    io::ErrorKind,
    path::{Path, PathBuf},
};

use serde_json::Value;

use crate::{error::CliError, files};

/// The upper bound on report numbers in one directory.
const OTHERS_MAX: u32 = 10_000;

/// Writes `report` to a file in `folder` that no other fuzz campaign uses, and returns its path.
///
/// # Errors
/// Fails if the directory is not writable.
pub(in crate::cli) fn claim(folder: &Path, report: &Value) -> Result<PathBuf, CliError> {
    let name = |number: u32| folder.join(format!("report-{number}.json"));
    let text = format!("{report:#}");
    let newest = folder.join("report.json");
    let mut place = newest.clone();
    for number in 2..OTHERS_MAX {
        if create_if_absent(&place)? {
            files::write(&place, text.as_bytes())?;
            return Ok(place);
        }
        let found = fs::read(&place).ok().and_then(|text| serde_json::from_slice(&text).ok());
        let found: Value = found.unwrap_or_default();
        if is_same_campaign(&found, report) {
            files::write(&place, text.as_bytes())?;
            return Ok(place);
        }
        if place == newest && has_ended(&found) {
            let free = (2..OTHERS_MAX).map(name).find(|path| !path.exists());
            if free.is_some_and(|free| fs::rename(&newest, free).is_ok()) {
                continue;
            }
        }
        place = name(number);
    }
    files::write(&place, text.as_bytes())?;
    Ok(place)
}

/// Atomically creates an empty file at `path`. Returns `false` if the file already exists.
fn create_if_absent(path: &Path) -> Result<bool, CliError> {
    if let Some(folder) = path.parent() {
        files::prepare(folder)?;
    }
    match OpenOptions::new().write(true).create_new(true).open(path) {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
        Err(error) => {
            Err(CliError::Unwritable { path: path.to_path_buf(), why: error.to_string() })
        }
    }
}

/// Returns whether two reports have the same versions, plan and requested seeds, which makes one a
/// rerun of the other.
fn is_same_campaign(found: &Value, report: &Value) -> bool {
    let parts = ["versions", "plan", "asked"];
    parts.iter().all(|part| found.get(part).is_some_and(|found| Some(found) == report.get(part)))
}

fn has_ended(report: &Value) -> bool {
    let field = |name| report.get(name).unwrap_or(&Value::Null);
    field("complete") == &Value::Bool(true) || field("stopped").is_string()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use serde_json::{Value, json};

    use super::claim;

    fn report(campaign: u32, complete: bool) -> Value {
        json!({ "versions": 1, "plan": campaign, "asked": 1, "complete": complete, "stopped": null })
    }

    #[test]
    fn the_newest_has_the_name_and_no_other_is_lost() {
        let folder = tempfile::tempdir().unwrap();
        let claimed = |report: &Value| {
            let path = claim(&folder.path().join("out"), report).unwrap();
            path.file_name().unwrap().to_string_lossy().into_owned()
        };
        let plan = |name: &str| {
            let text = fs::read(folder.path().join("out").join(name)).unwrap();
            serde_json::from_slice::<Value>(&text).unwrap()["plan"].clone()
        };
        assert_eq!(claimed(&report(1, true)), "report.json");
        assert_eq!(claimed(&report(1, false)), "report.json", "the same once more");
        assert_eq!(claimed(&report(2, false)), "report-2.json", "the first is not over");
        assert_eq!(claimed(&report(2, true)), "report-2.json");
        assert_eq!(claimed(&report(1, true)), "report.json");
        assert_eq!(claimed(&report(3, true)), "report.json");
        assert_eq!([plan("report.json"), plan("report-2.json"), plan("report-3.json")], [3, 2, 1]);
    }
}
