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

use raft_json::Value;

use crate::{error::CliError, files};

/// The upper bound on report numbers in one directory.
const REPORTS_MAX: u32 = 10_000;

/// Writes `report` to a file in `directory` that no other fuzz campaign uses, and returns its path.
///
/// # Errors
/// Fails if the directory is not writable.
pub(in crate::cli) fn claim(directory: &Path, report: &Value) -> Result<PathBuf, CliError> {
    let name = |number: u32| directory.join(format!("report-{number}.json"));
    let text = format!("{report:#}");
    let newest = directory.join("report.json");

    let mut path = newest.clone();
    for number in 2..REPORTS_MAX {
        if create_if_absent(&path)? {
            break;
        }

        let existing = fs::read(&path).ok().and_then(|text| raft_json::from_slice(&text).ok());
        let existing: Value = existing.unwrap_or_default();
        if is_same_campaign(&existing, report) {
            break;
        }

        if path == newest && has_ended(&existing) {
            let free = (2..REPORTS_MAX).map(name).find(|path| !path.exists());
            if let Some(free) = free
                && fs::rename(&newest, free).is_ok()
            {
                continue;
            }
        }
        path = name(number);
    }

    files::write(&path, text.as_bytes())?;
    Ok(path)
}

/// Atomically creates an empty file at `path`. Returns `false` if the file already exists.
fn create_if_absent(path: &Path) -> Result<bool, CliError> {
    if let Some(directory) = path.parent() {
        files::prepare(directory)?;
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
fn is_same_campaign(existing: &Value, report: &Value) -> bool {
    let fields =
        ["/versions", "/plan", "/asked/seeds", "/asked/open", "/asked/parts", "/asked/gate"];
    fields.iter().all(|field| existing.pointer(field) == report.pointer(field))
}

fn has_ended(report: &Value) -> bool {
    let field = |name| report.get(name).unwrap_or(&Value::Null);
    let is_merge = report.pointer("/asked/sources").is_some();
    is_merge || field("complete") == &Value::Bool(true) || field("stopped").is_string()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use raft_json::{Value, json};

    use super::claim;

    fn report(campaign: u32, complete: bool) -> Value {
        json!({ "versions": 1, "plan": campaign, "asked": 1, "complete": complete, "stopped": null })
    }

    #[test]
    fn a_report_never_overwrites_that_of_another_campaign() {
        let directory = tempfile::tempdir().unwrap();
        let claimed = |report: &Value| {
            let path = claim(&directory.path().join("out"), report).unwrap();
            path.file_name().unwrap().to_string_lossy().into_owned()
        };
        let plan = |name: &str| {
            let text = fs::read(directory.path().join("out").join(name)).unwrap();
            raft_json::from_slice::<Value>(&text).unwrap()["plan"].clone()
        };

        assert_eq!(claimed(&report(1, true)), "report.json");
        assert_eq!(claimed(&report(1, false)), "report.json", "a rerun reuses its file");
        assert_eq!(claimed(&report(2, false)), "report-2.json", "the first is still running");
        assert_eq!(claimed(&report(2, true)), "report-2.json");
        assert_eq!(claimed(&report(1, true)), "report.json");
        assert_eq!(claimed(&report(3, true)), "report.json");
        assert_eq!([plan("report.json"), plan("report-2.json"), plan("report-3.json")], [3, 2, 1]);
    }
}
