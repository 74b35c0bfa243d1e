//! The flight recorder, which writes a node's inputs and outputs to files that `raft-sim` reads.

use std::{
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
        mpsc::{self, Receiver, SyncSender},
    },
    thread::{self, JoinHandle},
};

use raft_core::{
    Instant, Node, NodeId,
    driver::{
        MemoryLog, Step,
        recording::{Beginning, Checkpoint, Encoder},
    },
};

use crate::{
    Error, Observer, Result,
    store::{Fs, FsFile, OsFs},
};

/// The most bytes and tasks that may wait for the writer. Further steps are left out.
const WAITING_BYTES_MAX: u64 = 64 << 20;
const TASKS_MAX: usize = 4_096;
/// A file is full once its steps take `limit / PARTS` bytes, and at least as many as its checkpoint.
const PARTS: u64 = 8;

enum Task {
    Begin(Box<Checkpoint>),
    /// The steps, and the bytes that they have added to [`Shared::waiting_bytes`].
    Steps(Vec<Step>, u64),
}

#[derive(Debug, Default)]
struct Shared {
    waiting_bytes: AtomicU64,
    is_part_full: AtomicBool,
}

/// An [`Observer`] that records every input and output of a server's Raft node, for `raft-sim replay`
/// and `raft-sim import`. Pass it to [`Config::observer`](crate::Config::observer).
///
/// A separate thread writes the files, and each file starts with a checkpoint. If that thread falls
/// behind, steps are left out until the next checkpoint. If it fails, the recording ends and the
/// server continues. A recording contains the commands, so it is as sensitive as the data.
#[derive(Debug)]
pub struct Recorder {
    /// Declared before `_writer`, because the thread ends only when this sender is dropped.
    tasks: SyncSender<Task>,
    _writer: JoinOnDrop,
    shared: Arc<Shared>,
    /// Whether steps were left out since the last checkpoint.
    has_gap: bool,
    /// Whether the current node has had its first checkpoint.
    has_started: bool,
}

#[derive(Debug)]
struct JoinOnDrop(Option<JoinHandle<()>>);

impl Drop for JoinOnDrop {
    fn drop(&mut self) {
        if let Some(thread) = self.0.take() {
            let _ = thread.join();
        }
    }
}

impl Recorder {
    /// Creates a recorder that writes to `directory`, which several nodes may share. It deletes the
    /// node's oldest files there to keep about `limit_bytes`.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be created or a thread cannot be started.
    pub fn new(directory: impl AsRef<Path>, limit_bytes: u64) -> Result<Self> {
        let fs = OsFs::new(directory)?;
        let shared = Arc::new(Shared::default());
        let (tasks, waiting) = mpsc::sync_channel(TASKS_MAX);

        let writer_shared = Arc::clone(&shared);
        let writer = thread::Builder::new().name("raft-recorder".into()).spawn(move || {
            if let Err(error) = write(&fs, limit_bytes, &waiting, &writer_shared) {
                tracing::warn!("the recording in {} has ended: {error}", fs.path());
            }
        });
        let writer = writer.map_err(|error| Error::io("start the recorder's thread", error))?;

        Ok(Self {
            tasks,
            _writer: JoinOnDrop(Some(writer)),
            shared,
            has_gap: false,
            has_started: false,
        })
    }

    fn record(&mut self, steps: Vec<Step>) {
        let bytes = steps.iter().map(Step::len_bytes).sum();
        let waiting = self.shared.waiting_bytes.fetch_add(bytes, Relaxed);
        if self.has_gap
            || waiting > WAITING_BYTES_MAX
            || self.tasks.try_send(Task::Steps(steps, bytes)).is_err()
        {
            self.shared.waiting_bytes.fetch_sub(bytes, Relaxed);
            self.has_gap = true;
        }
    }

    #[allow(clippy::disallowed_types, clippy::disallowed_methods, reason = "never simulated")]
    fn begin(&mut self, now: Instant, node: &Node, log: &MemoryLog, beginning: Beginning) {
        let since_1970 = std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let unix_ns = since_1970.as_nanos() as u64;
        let checkpoint = Checkpoint::new(node, log, now, unix_ns, beginning);

        self.shared.is_part_full.store(false, Relaxed);
        self.has_gap = self.tasks.try_send(Task::Begin(checkpoint.into())).is_err();
    }

    fn has_failed(&self) -> bool {
        Arc::strong_count(&self.shared) == 1
    }
}

impl Observer for Recorder {
    fn on_damage(&mut self) {
        self.has_started = false;
    }

    fn observe(&mut self, now: Instant, node: &Node, log: &MemoryLog, steps: Vec<Step>) {
        if !self.has_started {
            self.has_started = true;
            self.begin(now, node, log, Beginning::Started);
            return;
        }
        if steps.is_empty() || self.has_failed() {
            return;
        }

        self.record(steps);

        let needs_part = self.has_gap || self.shared.is_part_full.load(Relaxed);
        if needs_part && self.shared.waiting_bytes.load(Relaxed) < WAITING_BYTES_MAX / 2 {
            let beginning = if self.has_gap { Beginning::Gap } else { Beginning::Continued };
            self.begin(now, node, log, beginning);
        }
    }
}

/// The file that is being written.
struct Part {
    file: Box<dyn FsFile>,
    encoder: Encoder,
    size: u64,
    full_size: u64,
}

fn write(fs: &OsFs, limit: u64, tasks: &Receiver<Task>, shared: &Shared) -> io::Result<()> {
    let mut part = None;
    for task in tasks {
        let bytes = match task {
            Task::Begin(checkpoint) => {
                let bytes = checkpoint.encode();
                let full_size = bytes.len() as u64 + (limit / PARTS).max(bytes.len() as u64);
                let file = next_file(fs, checkpoint.state.id, limit.saturating_sub(full_size))?;
                part =
                    Some(Part { file, encoder: Encoder::after(&checkpoint), size: 0, full_size });
                bytes
            }
            Task::Steps(steps, bytes) => {
                shared.waiting_bytes.fetch_sub(bytes, Relaxed);
                let Some(Part { encoder, .. }) = &mut part else { continue };
                encoder.encode(&steps)
            }
        };

        let Some(Part { file, size, full_size, .. }) = &mut part else { continue };
        // The file is not synced, because it must survive only the process and not the host.
        file.write_at(*size, &bytes)?;

        let was_full = *size >= *full_size;
        *size += bytes.len() as u64;
        if !was_full && *size >= *full_size {
            shared.is_part_full.store(true, Relaxed);
        }
    }
    Ok(())
}

/// An existing file of a recording. The oldest sorts first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct StoredPart {
    number: u64,
    size: u64,
    name: String,
}

/// Deletes the oldest files of `node` until at most `keep_bytes` remain, and creates its next file.
fn next_file(fs: &OsFs, node: NodeId, keep_bytes: u64) -> io::Result<Box<dyn FsFile>> {
    let prefix = format!("{node}-");
    let mut parts = Vec::new();
    for name in fs.list()? {
        let number = name.strip_prefix(&prefix).and_then(|rest| rest.strip_suffix(".part"));
        if let Some(number) = number.and_then(|number| number.parse::<u64>().ok()) {
            parts.push(StoredPart { number, size: fs.open(&name)?.size()?, name });
        }
    }
    parts.sort_unstable();

    let mut kept: u64 = parts.iter().map(|part| part.size).sum();
    for part in &parts {
        if kept <= keep_bytes {
            break;
        }
        fs.remove(&part.name)?;
        kept -= part.size;
    }

    let next = parts.last().map_or(1, |part| part.number.saturating_add(1));
    fs.create(&format!("{prefix}{next:08}.part"))
}
