//! The start of a server from its journal and data directory.

use alloc::{boxed::Box, collections::VecDeque, vec::Vec};

use super::{
    Counters, Downloads, Duplicates, Folder, NOTE_FILE, OwnAddresses, Remark, Server,
    database::{self, DiskState},
    operate,
    pieces::FilePieces,
};
use crate::{
    Boot, BootId, Incarnation, Instant, Options,
    chunk::{ChunkOptions, Partial},
    client::{RequestHandler, protocol::Hello},
    driver::{DriverError, Journal, SnapshotFile, Transfers},
    rsm::{Contents, Format, MachineHalf, Replica},
    wire,
};

/// The maximum framing overhead of a message, in bytes.
const HEADER_BYTES: u32 = 1 << 10;
/// The maximum size of a snapshot's chunk, which is small because heartbeats wait behind it.
const CHUNK_BYTES_MAX: u32 = 256 << 10;

impl<M: Format, C: Clone> Server<M, C> {
    /// Starts a server from its journal and data directory, with the node's clock at 0. Returns the
    /// server and the state machine half of its replica, which may run on another thread.
    ///
    /// `hello` is the greeting that the server sends to peers, and must list the address of every
    /// node, including this one. Messages to other nodes are limited to `frame_bytes_max` bytes and
    /// entries to half of that, regardless of `options`.
    ///
    /// If the newest snapshot is corrupt, the previous one is used, provided that the log covers
    /// the difference.
    ///
    /// # Errors
    /// Returns an error if `directory` fails, or if the journal or snapshots cannot be booted from.
    pub fn start<F: Folder>(
        options: Options,
        frame_bytes_max: u32,
        hello: Hello,
        journal: Journal,
        machine: M,
        directory: &mut F,
    ) -> Result<(Self, MachineHalf<M>), F::Error> {
        Self::start_lazily(options, frame_bytes_max, hello, journal, || machine, directory)
    }

    /// Starts a server like [`Server::start`], but calls `machine` only after the snapshot has been
    /// verified. If no snapshot is usable, the caller therefore still has its state machine,
    /// unless that is on disk.
    ///
    /// # Errors
    /// Returns an error in the same cases as [`Server::start`].
    pub fn start_lazily<F: Folder>(
        options: Options,
        frame_bytes_max: u32,
        hello: Hello,
        journal: Journal,
        machine: impl FnOnce() -> M,
        directory: &mut F,
    ) -> Result<(Self, MachineHalf<M>), F::Error> {
        let machine = database::Lazy::new(machine);
        Self::start_from(options, frame_bytes_max, hello, journal, machine, &[], directory)
    }

    /// Starts a server like [`Server::start`], in the place of the incarnations `predecessors`. The
    /// state machine stays in `machine` if no snapshot is usable.
    ///
    /// A database that a predecessor has written is stale: the replica applies no entry and
    /// responds to no query until a snapshot with data has replaced the database's contents.
    #[doc(hidden)]
    pub fn start_after<F: Folder>(
        predecessors: &[Incarnation],
        options: Options,
        frame_bytes_max: u32,
        journal: Journal,
        machine: &mut Option<M>,
        directory: &mut F,
    ) -> Result<(Self, MachineHalf<M>), F::Error> {
        let hello = Hello::default();
        Self::start_from(options, frame_bytes_max, hello, journal, machine, predecessors, directory)
    }

    fn start_from<F: Folder>(
        mut options: Options,
        frame_bytes_max: u32,
        hello: Hello,
        mut journal: Journal,
        mut machine: impl database::Source<M>,
        predecessors: &[Incarnation],
        directory: &mut F,
    ) -> Result<(Self, MachineHalf<M>), F::Error> {
        let on_disk = machine.on_disk().map(database::erase);
        let Prepared { contents, snapshot_file, boot, transfers, warnings } =
            prepare(on_disk, &mut journal, predecessors, directory)?;

        adjust_options::<M>(&mut options, frame_bytes_max);
        let body_bytes_max = frame_bytes_max.saturating_sub(HEADER_BYTES);
        let limits = wire::Limits { body_bytes_max, ..wire::Limits::default() };
        let handler = RequestHandler::new(&options);
        let peers = wire::Peers::new(options.level).with_limits(limits);

        let pieces = snapshot_file.map(|file| FilePieces::new(directory, file));
        let replica = boot_replica(options, boot, machine.into_machine(), contents, pieces)?;
        let (replica, machine) = replica.split();

        let mut server = Self {
            replica,
            journal,
            transfers: transfers.sending_at_most(CHUNK_BYTES_MAX.min(frame_bytes_max / 4)),
            handler,
            duplicates: Duplicates::default(),
            downloads: Downloads::default(),
            exports: M::IS_ON_DISK.then(Box::default),
            peers,
            hello,
            own_addresses: OwnAddresses::default(),
            is_hello_stale: false,
            bootstrap: None,
            loading: None,
            corrupt_snapshot: None,
            needs_replacement: false,
            snapshot_failure: None,
            discards: 0,
            todo: VecDeque::new(),
            counters: Counters::default(),
            piece_bytes_max: operate::PIECE_BYTES_MAX.min(frame_bytes_max / 2).max(1),
            is_full: false,
            emits_messages: false,
            retires_by: None,
        };
        for warning in warnings {
            server.log(warning);
        }
        server.update_hello();
        server.is_hello_stale = true; // The first greeting has not been emitted yet.
        Ok((server, machine))
    }
}

/// The parts of a start that do not depend on the type of the state machine.
struct Prepared {
    contents: Contents,
    /// The snapshot to load, if the contents of the database do not suffice.
    snapshot_file: Option<SnapshotFile>,
    boot: Boot,
    transfers: Transfers,
    warnings: Vec<Remark>,
}

/// Chooses the state to start from, and begins a new boot.
fn prepare<F: Folder>(
    on_disk: Option<&mut dyn DiskState>,
    journal: &mut Journal,
    predecessors: &[Incarnation],
    directory: &mut F,
) -> Result<Prepared, F::Error> {
    let partial = scan_directory(journal, directory)?;
    let mut warnings = Vec::new();
    let (contents, snapshot_file) =
        choose_state(on_disk, journal, predecessors, directory, &mut warnings)?;

    // Persist the boot id before the node uses it.
    if let Some(batch) = journal.next_batch() {
        directory.write(&batch)?;
        let _no_reports_yet = journal.synced(batch)?;
    }
    let boot = journal.boot()?;
    let transfers = new_transfers(journal, boot.boot_id, partial)?;
    Ok(Prepared { contents, snapshot_file, boot, transfers, warnings })
}

/// Reports the existing files to the journal. Returns the snapshot that an earlier boot received in
/// part, if there is one.
fn scan_directory<F: Folder>(
    journal: &mut Journal,
    directory: &mut F,
) -> Result<Option<Partial>, F::Error> {
    let note = directory.read(NOTE_FILE)?;
    let partial = Partial::resume_from_digest(&note, |file| {
        FilePieces::new(directory, file).digest().ok().filter(|found| found.len_bytes() > 0)
    });
    if let Some(partial) = &partial {
        journal.keep(partial.stage);
    }

    for name in directory.names()? {
        journal.found(&name);
    }
    Ok(partial)
}

/// Returns the contents of the database, and the snapshot file to load if they do not suffice.
/// Corrupt snapshots are skipped, each with a remark in `warnings`.
fn choose_state<F: Folder>(
    mut on_disk: Option<&mut dyn DiskState>,
    journal: &mut Journal,
    predecessors: &[Incarnation],
    directory: &mut F,
    warnings: &mut Vec<Remark>,
) -> Result<(Contents, Option<SnapshotFile>), F::Error> {
    loop {
        let contents = database::resume(on_disk.as_deref_mut(), journal, predecessors, directory)?;
        if matches!(contents, Contents::Own(_)) {
            return Ok((contents, None));
        }
        let Some(snapshot) = journal.snapshot() else { return Ok((contents, None)) };
        let Some(file) = snapshot.file() else { return Ok((contents, None)) };

        // Verify the file before loading it, because a failed load leaves no state machine to load
        // the previous snapshot into.
        let found = FilePieces::new(directory, file).digest()?;
        if found.len_bytes() == snapshot.meta.size_bytes && found.finish() == snapshot.meta.digest {
            return Ok((contents, Some(file)));
        }

        journal.snapshot_is_damaged()?;
        warnings.push(Remark::SnapshotSkipped(file));
    }
}

fn new_transfers(
    journal: &mut Journal,
    boot: BootId,
    partial: Option<Partial>,
) -> Result<Transfers, DriverError> {
    let stages = journal.new_stages()?;

    // A new disk counts its boots from the start again. A sender that took its transfers for those
    // of the lost disk would never send it the first chunks.
    let hard_state = journal.log().hard_state();
    let unique_boot = BootId(boot.0 ^ hard_state.incarnation.0.rotate_left(32));
    Ok(Transfers::new(ChunkOptions::default(), (hard_state.node, unique_boot), stages, partial))
}

/// Adapts `options` to the state machine and to the size of a frame.
fn adjust_options<M: Format>(options: &mut Options, frame_bytes_max: u32) {
    if M::IS_ON_DISK {
        database::adjust_options(options);
    }
    if M::ENCODING.has_moved_at(M::VERSION) {
        // Later releases may be unable to read the postcard that precedes a snapshot.
        options.snapshot_keep_entries = 0;
    }

    let half_frame = u64::from(frame_bytes_max / 2);
    options.entry_bytes_max = options.entry_bytes_max.min(half_frame);
    options.append_bytes_max = options.append_bytes_max.min(half_frame);
}

fn boot_replica<M: Format, F: Folder>(
    options: Options,
    boot: Boot,
    machine: M,
    contents: Contents,
    mut pieces: Option<FilePieces<'_, F>>,
) -> Result<Replica<M>, F::Error> {
    let now = Instant(0);
    let booted = match contents {
        Contents::Own(checkpoint) => Replica::resume(options, boot, machine, *checkpoint, now),
        Contents::Stale if pieces.is_none() => Replica::await_snapshot(options, boot, machine, now),
        _ => Replica::boot_from_pieces(options, boot, machine, pieces.as_mut(), now),
    };

    // A failed read looks like corruption to the replica, so its error takes precedence.
    if let Some(pieces) = pieces {
        pieces.finish()?;
    }
    Ok(booted?)
}
