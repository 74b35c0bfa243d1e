//! The `merge` command, which combines the reports of a fuzz campaign's shards into one report.

use std::{
    fs,
    path::{Path, PathBuf},
};

use raft_json::{Value, json};

use super::{
    args::MergeArgs,
    error::CliError,
    exit::Exit,
    fuzz::{
        self, FINDINGS, place,
        publish::{CiReporter, OutputErrors},
    },
    print, program,
};
use crate::{
    files,
    fuzz::finding::{self, Finding},
    report::{
        Report,
        merge::{self, Part, Whole},
    },
    story::words,
};

/// The maximum directory depth that is searched for reports.
const DEPTH_MAX: usize = 16;

/// Runs the `merge` command.
///
/// # Errors
/// Fails if a report cannot be read, the reports belong to different fuzz campaigns, or the output
/// path is unusable.
pub(super) fn run(args: &MergeArgs) -> Result<Exit, CliError> {
    let paths = find_reports(&args.reports)?;
    let parts = paths.iter().map(|path| part(path)).collect::<Result<_, _>>()?;
    let mismatch = |mismatch: merge::Apart| CliError::Malformed {
        path: mismatch.name.into(),
        why: mismatch.why,
    };
    let Some(Whole { mut report, repeated }) = merge::merge(parts).map_err(mismatch)? else {
        return Ok(Exit::Vacuous);
    };

    let copied = match &args.out {
        Some(out) => {
            files::can_be_folder(out)?;
            report.result.findings.copy_files(&out.join(FINDINGS))
        }
        None => Ok(()),
    };
    if !args.output.quiet {
        let repeated = match repeated {
            0 => String::new(),
            repeated => format!(", of which {repeated} added no new seeds"),
        };
        print::note(&format!("merged {}{repeated}", words::count(paths.len() as u64, "report")));
    }

    report.program = program();
    let publish = CiReporter::new(args.junit.as_deref());
    let mut output_errors = OutputErrors::default();
    fuzz::print_reports(&report, &publish, &args.output, args.details, &mut output_errors);

    // Write the report only after printing the result, in case writing fails.
    let written = copied.and_then(|()| match &args.out {
        Some(out) => place::claim(out, &json!(report)).map(drop),
        None => Ok(()),
    });
    output_errors.record(written);
    Ok(output_errors.exit(report.exit()))
}

/// Expands the `arguments` into a sorted list of report files.
fn find_reports(arguments: &[PathBuf]) -> Result<Vec<PathBuf>, CliError> {
    let mut paths = Vec::new();
    for path in arguments {
        let before = paths.len();
        collect(path, 0, &mut paths)?;
        if paths.len() == before {
            let why = "no report.json found in this directory; run `fuzz` with --out to write one";
            return Err(CliError::Malformed { path: path.clone(), why: why.to_owned() });
        }
    }

    paths.sort();
    paths.dedup();
    Ok(paths)
}

/// Adds `path` to `found` if it is a file. For a directory, adds the `report*.json` files down to
/// [`DEPTH_MAX`] levels, except those of other tools.
fn collect(path: &Path, depth: usize, found: &mut Vec<PathBuf>) -> Result<(), CliError> {
    let unreadable = |error: std::io::Error| CliError::Unreadable {
        path: path.to_path_buf(),
        why: error.to_string(),
    };
    if !fs::metadata(path).map_err(unreadable)?.is_dir() {
        found.push(path.to_path_buf());
        return Ok(());
    }

    for entry in fs::read_dir(path).map_err(unreadable)? {
        let entry = entry.map_err(unreadable)?;
        let path = entry.path();
        let kind = entry.file_type().map_err(unreadable)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if kind.is_dir() && depth < DEPTH_MAX {
            collect(&path, depth + 1, found)?;
        } else if kind.is_file() && name.starts_with("report") && name.ends_with(".json") {
            if is_of_another_tool(&path) {
                print::note(&format!("raft-sim: skipped `{}`: not a fuzz report", path.display()));
            } else {
                found.push(path);
            }
        }
    }
    Ok(())
}

/// Returns whether the file is valid JSON without the header of a report. A truncated report must
/// still cause an error.
fn is_of_another_tool(path: &Path) -> bool {
    let text = files::read(path).unwrap_or_default();
    raft_json::from_str::<Value>(&text).is_ok_and(|fields| {
        fields["format"] != "raft-sim-report" && fields["versions"].get("simulator").is_none()
    })
}

/// Returns the value of `--command` with which the findings in the text of a report are reproduced.
fn child_command(report: &str) -> Option<String> {
    let report: Value = raft_json::from_str(report).ok()?;
    let words = shlex::split(report["findings"][0]["command"].as_str()?)?;
    words.into_iter().skip_while(|word| word != "--command").nth(1)
}

fn part(path: &Path) -> Result<Part, CliError> {
    let malformed = |why| CliError::Malformed { path: path.to_path_buf(), why };
    let text = files::read(path)?;
    let mut report = Report::read(&text).map_err(malformed)?;
    let child = child_command(&text);
    if let Some(child) = &child {
        finding::set_child_command(child);
    }

    // The report has the paths of the host that wrote it. Look for the findings next to the report
    // instead.
    let directory = path.parent().unwrap_or(Path::new(""));
    report.result.findings.move_files(&mut |finding: &Finding| {
        let own = finding.folder();
        let name = own.file_name()?;
        let places = [directory.join(FINDINGS).join(name), directory.join(name)];
        places.map(|place| place.join("schedule.json")).into_iter().find(|file| file.is_file())
    });

    // If a finding's files are missing, give a command that reproduces it from its seed.
    let findings = &mut report.result.findings;
    let missing: Vec<_> = findings
        .list()
        .iter()
        .filter(|finding| !finding.schedule_file.is_file())
        .filter(|finding| findings.unwritten(finding).is_none())
        .filter_map(|finding| Some((finding.fingerprint, *finding.seeds.first()?)))
        .collect();
    for (fingerprint, seed) in missing {
        findings.add_unwritten(fingerprint, report.subject.again(seed, child.as_deref()));
    }
    Ok(Part { name: path.display().to_string(), report })
}
