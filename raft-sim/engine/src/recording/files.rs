//! Finds the files of recordings and groups the usable parts by node.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use raft_core::{
    NodeId,
    driver::recording::{Beginning, Checkpoint, Part, RecordingError},
};

use super::old;
use crate::error::CliError;

const NODES_MAX: usize = 64;

/// One node's recording, as a sequence of parts without gaps.
#[derive(Debug)]
pub(super) struct NodeRecording {
    pub(super) node: NodeId,
    pub(super) parts: Vec<PartHeader>,
}

/// The path and initial state of one part of a recording.
#[derive(Debug)]
pub(super) struct PartHeader {
    pub(super) path: PathBuf,
    /// The Unix time at which the part starts, in nanoseconds.
    pub(super) unix_ns: u64,
    /// Whether the node's disk was empty at that time.
    pub(super) blank: bool,
}

/// Parses a file name such as `n3-00000012.part` into the node id and the part number.
fn parse_name(path: &Path) -> Option<(u64, u64)> {
    let name = path.file_name()?.to_str()?.strip_prefix('n')?.strip_suffix(".part")?;
    let (node, number) = name.split_once('-')?;
    Some((node.parse().ok()?, number.parse().ok()?))
}

/// Finds all recording parts in the given files and directories, and groups them by node.
pub(super) fn find(paths: &[PathBuf]) -> Result<Vec<NodeRecording>, CliError> {
    let mut found: BTreeMap<u64, BTreeMap<u64, PathBuf>> = BTreeMap::new();
    for path in paths {
        let mut has_parts = false;
        for file in list_files(path).map_err(|error| unreadable(path, &error))? {
            if let Some((node, number)) = parse_name(&file) {
                found.entry(node).or_default().insert(number, file);
                has_parts = true;
            }
        }
        if !has_parts {
            return Err(malformed(
                path,
                &"no recording found: expected files with names like n1-00000001.part",
            ));
        }
    }

    if found.len() > NODES_MAX {
        return Err(CliError::BadValue {
            what: "the recordings".to_owned(),
            given: format!("{} nodes", found.len()),
            expected: format!("at most {NODES_MAX} nodes"),
        });
    }

    let mut recordings = Vec::new();
    let mut old_parts = Vec::new();
    let mut unconverted = None;
    for (node, files) in found {
        let (parts, old) = usable_parts(files.into_values())?;
        if parts.is_empty() {
            unconverted = unconverted.or_else(|| old.first().cloned());
        } else {
            recordings.push(NodeRecording { node: NodeId(node), parts });
        }
        old_parts.extend(old);
    }

    match unconverted {
        Some(path) => Err(old::needs_conversion(&path, &old_parts)),
        None => Ok(recordings),
    }
}

/// Returns the contents of the directory `path`, or `path` itself if it is a file.
fn list_files(path: &Path) -> io::Result<Vec<PathBuf>> {
    if !fs::metadata(path)?.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect()
}

/// Reads the headers of one node's parts since its last gap, which a run cannot cross. Also returns the
/// paths of the parts that hold only inputs. These count as a gap, because an upgraded server adds to
/// its old recording.
fn usable_parts(
    paths: impl Iterator<Item = PathBuf>,
) -> Result<(Vec<PartHeader>, Vec<PathBuf>), CliError> {
    let mut parts = Vec::new();
    let mut old = Vec::new();
    for path in paths {
        match Part::open(read(&path)?) {
            Ok(Some((checkpoint, _))) => {
                if checkpoint.beginning == Beginning::Gap {
                    parts.clear();
                }
                let blank = checkpoint.last().0 == 0 && checkpoint.hard_state.term.0 == 0;
                parts.push(PartHeader { path, unix_ns: checkpoint.unix_ns, blank });
            }
            Ok(None) => {}
            Err(RecordingError::InputsOnly) => {
                parts.clear();
                old.push(path);
            }
            Err(error) => return Err(malformed(&path, &error)),
        }
    }
    Ok((parts, old))
}

/// Opens a part. Returns `None` if the file ends before its initial checkpoint is complete.
pub(super) fn open(path: &Path) -> Result<Option<(Checkpoint, Part)>, CliError> {
    Part::open(read(path)?).map_err(|error| malformed(path, &error))
}

fn read(path: &Path) -> Result<Bytes, CliError> {
    fs::read(path).map(Bytes::from).map_err(|error| unreadable(path, &error))
}

fn unreadable(path: &Path, why: &dyn ToString) -> CliError {
    CliError::Unreadable { path: path.into(), why: why.to_string() }
}

pub(super) fn malformed(path: &Path, why: &dyn ToString) -> CliError {
    CliError::Malformed { path: path.into(), why: why.to_string() }
}
