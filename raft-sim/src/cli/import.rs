//! The `import` command, and `replay` for recordings. Both read what real servers recorded, and
//! `import` also reads traces of the Quint model.

use std::path::Path;

use super::{
    args::{ImportArgs, ReplayArgs},
    error::CliError,
    exit::Exit,
};

/// Returns whether `path` is a `.part` file of a recording, or a directory that contains one.
fn is_recording(path: &Path) -> bool {
    let is_part = |path: &Path| path.extension().is_some_and(|ending| ending == "part");
    let inside = std::fs::read_dir(path).into_iter().flatten().flatten();
    is_part(path) || inside.into_iter().any(|file| is_part(&file.path()))
}

/// Explains each recording in isolation. Returns `None` unless all the files are recordings.
///
/// # Errors
/// Fails if a recording cannot be read.
pub(super) fn replay(args: &ReplayArgs) -> Result<Option<Exit>, CliError> {
    if args.files.iter().all(|path| is_recording(path)) {
        imp::replay_each(args).map(Some)
    } else {
        Ok(None)
    }
}

/// Runs the `import` command.
///
/// # Errors
/// Fails if an input cannot be read or the result cannot be written.
pub(super) fn run(args: &ImportArgs) -> Result<Exit, CliError> {
    match args.recordings.as_slice() {
        [path] if path.extension().is_some_and(|ending| ending == "json") => {
            import_model_trace(path, args)
        }
        _ => imp::import_all(args),
    }
}

/// Writes the script for the trace of the Quint model at `path`.
#[cfg(feature = "lab")]
fn import_model_trace(path: &Path, args: &ImportArgs) -> Result<Exit, CliError> {
    use super::print;
    use crate::{export, files};

    let script = export::itf::script(&files::read(path)?)
        .map_err(|why| CliError::Malformed { path: path.to_owned(), why: why.0 })?;
    let out = out_file(args, "script.txt");
    files::write(&out, script.as_bytes())?;

    if args.output.json {
        let value = raft_json::json!({ "script": out, "exit": Exit::Clean.to_json() });
        print::result(&format!("{value:#}"))?;
    } else if !args.output.quiet {
        print::written(&out)?;
    }
    Ok(Exit::Clean)
}

#[cfg(not(feature = "lab"))]
fn import_model_trace(path: &Path, _: &ImportArgs) -> Result<Exit, CliError> {
    let why = "this build cannot read traces of the model; rebuild raft-sim with `--features lab`";
    Err(CliError::Malformed { path: path.to_owned(), why: why.to_owned() })
}

/// Returns the file that `--out` names. `name` is the default, also within a directory.
#[cfg(feature = "recordings")]
fn out_file(args: &ImportArgs, name: &str) -> std::path::PathBuf {
    args.out.as_ref().map_or_else(|| name.into(), |out| crate::files::in_folder(out, name))
}

#[cfg(feature = "recordings")]
mod imp {
    use raft_json::json;

    use super::{CliError, Exit, ImportArgs, ReplayArgs};
    use crate::{
        cli::{print, resolve, run::exit_of},
        files,
        oracle::OracleLevel,
        recording::{Imported, Summary, import, import_without_rules, summarize},
        story::{self, Detail},
        trace::write::write_trace,
    };

    /// Reads each recording separately, and explains the run without checking any rule.
    pub(super) fn replay_each(args: &ReplayArgs) -> Result<Exit, CliError> {
        let mut exit = Exit::Clean;
        let mut all = Vec::new();
        for path in &args.files {
            let paths = std::slice::from_ref(path);
            let imported = import(paths, &[], OracleLevel::None);
            // If only the log index is too high for an explanation, the files are still read.
            let (summaries, verdict) = match &imported {
                Ok(imported) => (imported.nodes.clone(), exit_of(&imported.outcome.verdict)),
                Err(_) => (summarize(paths)?, Exit::Clean),
            };
            exit = exit.worse(verdict);

            if args.output.json {
                all.extend(nodes(&summaries));
            } else if !args.output.quiet || exit != Exit::Clean {
                print_nodes(&summaries)?;
                match &imported {
                    Ok(imported) => print_explanation(imported)?,
                    Err(why) => print::result(&format!("\nThere is no explanation: {why}"))?,
                }
            }
        }

        if args.output.json {
            print::result(&format!("{:#}", json!({ "nodes": all, "exit": exit.to_json() })))?;
        }
        Ok(exit)
    }

    /// Combines all recordings into one cluster, checks the safety invariants, and writes a trace.
    pub(super) fn import_all(args: &ImportArgs) -> Result<Exit, CliError> {
        let without = resolve::rules(&args.without_oracle)?;
        let imported = import_without_rules(&args.recordings, &without, OracleLevel::Safety)?;
        let out = super::out_file(args, "trace.jsonl");
        // A write error is returned last, so that it does not hide the verdict.
        let saved = files::write(&out, write_trace(&imported.trace()).as_bytes());

        let exit = exit_of(&imported.outcome.verdict);
        if args.output.json {
            let value = json!({
                "trace": saved.is_ok().then_some(&out),
                "events": imported.outcome.stats.events,
                "nodes": nodes(&imported.nodes),
                "told": story::verdict(&imported.outcome.verdict),
                "exit": saved.as_ref().err().map_or(exit, CliError::exit).to_json(),
            });
            print::result(&format!("{value:#}"))?;
        } else if !args.output.quiet || exit != Exit::Clean {
            print_nodes(&imported.nodes)?;
            print_explanation(&imported)?;
        }
        saved.map(|()| exit)
    }

    fn print_nodes(nodes: &[Summary]) -> Result<(), CliError> {
        nodes.iter().try_for_each(|node| print::result(&node.to_string()))
    }

    fn print_explanation(imported: &Imported) -> Result<(), CliError> {
        for node in &imported.missing {
            print::result(&format!(
                "{node}: no recording, so the rules that need every voter are not \
                 checked"
            ))?;
        }
        for rule in &imported.uncheckable {
            print::result(&format!("{rule}: not checked, because a recording ends too early"))?;
        }
        let explanation = story::explain(&imported.trace(), Detail::Short).unwrap_or_default();
        print::result(&format!("\n{}", explanation.trim_end()))
    }

    fn nodes(summaries: &[Summary]) -> Vec<raft_json::Value> {
        let nodes = summaries.iter().map(|node| {
            json!({
                "node": node.node.0,
                "inputs": node.inputs,
                "outputs": node.outputs,
                "starts": node.starts,
            })
        });
        nodes.collect()
    }
}

/// The decoder of recordings needs the feature `recordings`.
#[cfg(not(feature = "recordings"))]
mod imp {
    use std::path::PathBuf;

    use super::{CliError, Exit, ImportArgs, ReplayArgs};

    pub(super) fn replay_each(args: &ReplayArgs) -> Result<Exit, CliError> {
        Err(feature_missing(&args.files))
    }

    pub(super) fn import_all(args: &ImportArgs) -> Result<Exit, CliError> {
        Err(feature_missing(&args.recordings))
    }

    fn feature_missing(paths: &[PathBuf]) -> CliError {
        CliError::Malformed {
            path: paths.first().cloned().unwrap_or_default(),
            why: "this build cannot read server recordings; rebuild raft-sim with `--features \
                recordings`"
                .to_owned(),
        }
    }
}
