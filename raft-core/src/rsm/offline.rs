//! Reading a log and building snapshot data without a running node, for backups and disaster
//! recovery.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{
    checkpoint::{Contents, DatabaseError, Owner, Provisional, ensure_commit, not_exported},
    codec::{Codec, Reader},
    encoding::Syntax,
    error::{ImageError, StartError, Stop},
    format::{Format, FormatError},
    image::{Image, Incoming, Preamble, Prefix, Provenance},
    pieces::SUM_BYTES,
    state::State,
    write::{EncodedCommand, NotDecoded, Record},
};
use crate::{
    Boot, Entries, Entry, EntryKind, LogIndex, Settings, SnapshotMeta,
    chunk::SnapshotDigest,
    log::{EntryRef, skips::decode_skip},
};

/// Applies the log of a stopped node to its snapshot.
///
/// A stopped node does not know which of its last entries are committed, so the result may include
/// commands that the group never committed. Use it only to start a new group.
pub struct Replay<M: Format> {
    state: State<M>,
    /// The metadata as of the last applied entry, but only its position, timestamp and settings
    /// advance.
    meta: SnapshotMeta,
    skipped: Vec<LogIndex>,
    owner: Owner,
}

impl<M: Format> Replay<M> {
    /// Loads the snapshot of `boot` from `pieces` into `machine`, which is in its initial state.
    ///
    /// # Errors
    /// Returns an [`ImageError`] if `boot` has no snapshot or `pieces` is not its data.
    pub fn new(
        machine: M,
        boot: &Boot,
        pieces: impl IntoIterator<Item = Bytes>,
    ) -> Result<Self, ImageError> {
        let meta = boot.snapshot.as_deref().filter(|meta| !meta.lacks_data());
        let meta = meta.ok_or(ImageError::Damaged)?.clone();

        let mut state = State::new(machine);
        match meta.size_bytes {
            0 => state.begin_at(&meta),
            size => state.load(Incoming::new(pieces, size), meta.machine_id, &meta)?,
        }
        Ok(Self::from_state(state, meta, boot))
    }

    /// Starts like [`Replay::new`], unless `machine` has a database whose `contents` are a checkpoint.
    /// The replay then continues from that checkpoint, and ignores `pieces`.
    #[doc(hidden)]
    pub fn resume(
        mut machine: M,
        contents: Contents,
        boot: &Boot,
        pieces: impl IntoIterator<Item = Bytes>,
    ) -> Result<Self, StartError> {
        let Contents::Own(checkpoint) = contents else {
            if let Some(database) = machine.on_disk_database() {
                ensure_commit(database).map_err(DatabaseError::Failed)?;
            }
            return Ok(Self::new(machine, boot, pieces)?);
        };

        let meta = checkpoint.meta.clone();
        let mut state = State::new(machine);
        state.resume(*checkpoint, meta.machine_id)?;
        Ok(Self::from_state(state, meta, boot))
    }

    fn from_state(state: State<M>, meta: SnapshotMeta, boot: &Boot) -> Self {
        let skips = boot.marks.iter().filter(|(_, entry)| entry.kind == EntryKind::SKIP);
        let skips = skips.filter_map(|(_, entry)| decode_skip(entry.payload.clone()));
        let skipped = skips.map(|(index, _digest)| index).collect();
        Self { state, meta, skipped, owner: Owner::of(&boot.hard_state) }
    }

    /// Returns the index of the last applied entry.
    #[must_use]
    pub const fn applied(&self) -> LogIndex {
        self.meta.index()
    }

    /// Returns how the snapshot was loaded, if it had data.
    #[doc(hidden)]
    #[must_use]
    pub const fn provenance(&self) -> Option<&Provenance> {
        self.state.provenance.as_ref()
    }

    /// Sets the description of the state's type that later snapshots include. Earlier releases cannot
    /// read a snapshot that has one.
    #[doc(hidden)]
    pub fn describe_state(&mut self, description: Option<Bytes>) {
        self.state.description = description;
    }

    /// Returns the group's application version as of the last applied entry.
    #[doc(hidden)]
    #[must_use]
    pub const fn version(&self) -> u32 {
        self.state.version
    }

    /// Applies `entries`, which must follow the last applied entry.
    ///
    /// # Errors
    /// Returns the reason why the state machine cannot apply an entry.
    pub fn apply(&mut self, entries: &Entries) -> Result<(), Stop> {
        for next in entries.iter() {
            self.state.apply(next, self.skipped.contains(&next.position.index))?;
            self.state.effects.ended.clear();

            if next.entry.kind == EntryKind::SETTINGS
                && let Ok(settings) = Settings::decode(next.entry.payload.clone())
            {
                self.meta.settings = settings;
            }
            self.meta.position = next.position;
            self.meta.stamp = next.entry.stamp;
        }
        Ok(())
    }

    /// Returns the state as snapshot data for the log index `index`, which may be above the last
    /// applied one. The metadata has that index and the newest settings. Its configuration is still
    /// that of the loaded snapshot, and the caller must fill in its digest and size.
    ///
    /// # Errors
    /// Returns a [`FormatError`] if the state cannot be serialized, or if it is on disk.
    pub fn finish(mut self, index: LogIndex) -> Result<(SnapshotMeta, Image<M>), FormatError> {
        // A database exports only its latest commit, which lacks the replayed entries.
        if M::IS_ON_DISK {
            return Err(FormatError::Unsupported);
        }

        let meta = self.renumber(index);
        let image = Image::of(&self.state, meta.machine_id)?;
        Ok((meta, image))
    }

    /// Returns the state of a database like [`Replay::finish`], and keeps the database open.
    ///
    /// If the replay has changed the database, `save_undo` must first write its argument to the file
    /// `server::UNDO_FILE` durably. The changes are then committed, until `server::resume_database`
    /// reverts them.
    #[doc(hidden)]
    pub fn export<E: From<DatabaseError>>(
        &mut self,
        index: LogIndex,
        save_undo: impl FnOnce(&mut Image<M>) -> Result<(), E>,
    ) -> Result<(SnapshotMeta, Image<M>), E> {
        let meta = self.renumber(index);
        let version = self.state.version;
        let mut prefix = Vec::new();
        Prefix::of(&self.state, meta.machine_id, version).write(&mut prefix);

        let machine = &mut self.state.machine;
        if machine.on_disk_database().is_some_and(|database| database.has_uncommitted_changes()) {
            Provisional::commit(machine, self.owner, version, save_undo)?;
        }

        let image = Image::of_export(machine, version, Some(prefix.into()));
        Ok((meta, image.ok_or_else(|| not_exported(machine))?))
    }

    /// Returns the state machine, and drops its sessions.
    #[doc(hidden)]
    #[must_use]
    pub fn into_machine(self) -> M {
        self.state.machine
    }

    fn renumber(&mut self, index: LogIndex) -> SnapshotMeta {
        self.state.index = index;
        self.meta.position.index = index;
        self.meta.clone()
    }
}

/// Returns the index of the first command in `log` that `M` cannot decode, and that the group has
/// not decided to skip. Such a command suggests that another state machine has written the log.
pub fn first_undecodable<M: Format>(log: impl IntoIterator<Item = Entries>) -> Option<LogIndex> {
    LogSurvey::of::<M>(log).first_undecodable
}

/// The commands in a log, as one state machine sees them. The indexes leave out the commands that
/// the group skips.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogSurvey {
    /// Whether there is any command that the state machine would try to decode, even a skipped one.
    pub has_commands: bool,
    /// The first command that serde would read as postcard.
    pub first_in_postcard: Option<LogIndex>,
    /// The first command that the state machine cannot decode.
    pub first_undecodable: Option<LogIndex>,
    /// The first undecodable command at which the state machine would stop.
    pub first_of_other_code: Option<LogIndex>,
}

impl LogSurvey {
    /// Decodes all commands in `log` as `M` does.
    pub fn of<M: Format>(log: impl IntoIterator<Item = Entries>) -> Self {
        Self::with_decoder(&mut log.into_iter(), |command| {
            (command.syntax::<M>(), command.decode::<M>(M::VERSION).map(drop))
        })
    }

    /// `decode` returns the syntax of a command, and whether the command decodes.
    fn with_decoder(
        log: &mut dyn Iterator<Item = Entries>,
        decode: fn(EncodedCommand<'_>) -> (Syntax, Result<(), NotDecoded>),
    ) -> Self {
        let mut has_commands = false;
        let mut in_postcard = Vec::new();
        let mut undecodable = Vec::new();
        let mut of_other_code = Vec::new();
        let mut skipped = Vec::new();

        for entries in log {
            for EntryRef { position, entry } in entries.iter() {
                if entry.kind == EntryKind::SKIP
                    && let Some((index, _)) = decode_skip(entry.payload.clone())
                {
                    skipped.push(index);
                }
                let Some(command) = record_of(entry).and_then(Record::into_command) else {
                    continue;
                };

                let (syntax, decoded) = decode(command);
                match decoded {
                    Ok(()) => {}
                    Err(NotDecoded::Refused(_)) => continue,
                    Err(NotDecoded::NeverReadable) => undecodable.push(position.index),
                    Err(NotDecoded::OtherCode(_)) => {
                        undecodable.push(position.index);
                        of_other_code.push(position.index);
                    }
                }
                has_commands = true;
                if syntax == Syntax::Postcard {
                    in_postcard.push(position.index);
                }
            }
        }

        let first =
            |indexes: Vec<LogIndex>| indexes.into_iter().find(|index| !skipped.contains(index));
        Self {
            has_commands,
            first_in_postcard: first(in_postcard),
            first_undecodable: first(undecodable),
            first_of_other_code: first(of_other_code),
        }
    }
}

/// Returns whether one of `entries` states that its group has only ever used CBOR. That entry precedes
/// the group's first command.
#[must_use]
pub fn starts_with_cbor(entries: &Entries) -> bool {
    let mut records = entries.iter().filter_map(|next| record_of(next.entry));
    records.any(|record| matches!(record, Record::Adopt(adopt) if adopt.has_only_cbor()))
}

fn record_of(entry: &Entry) -> Option<Record<'_>> {
    if entry.kind != EntryKind::COMMAND {
        return None;
    }
    Record::read(&entry.payload).ok()
}

/// Loads the snapshot data of `meta` into `machine`, as a replica would, and returns how it was read.
///
/// # Errors
/// Returns an [`ImageError`] if a replica could not start from `pieces`.
pub fn try_load<M: Format>(
    machine: M,
    meta: &SnapshotMeta,
    pieces: impl IntoIterator<Item = Bytes>,
) -> Result<Option<Provenance>, ImageError> {
    let mut state = State::new(machine);
    if meta.size_bytes > 0 {
        state.load(Incoming::new(pieces, meta.size_bytes), meta.machine_id, meta)?;
    }
    Ok(state.provenance)
}

/// Converts snapshot data so that it belongs to another log index, without decoding the state.
///
/// The conversion replaces the data's checksum, so the caller must verify the original's digest.
#[derive(Debug)]
pub struct Renumbering {
    index: LogIndex,
    /// The number of bytes of the original that are still expected before its checksum.
    bytes_left: u64,
    digest: SnapshotDigest,
}

impl Renumbering {
    /// Prepares to move snapshot data of `size_bytes` bytes to `index`.
    #[must_use]
    pub fn new(size_bytes: u64, index: LogIndex) -> Self {
        let bytes_left = size_bytes.saturating_sub(SUM_BYTES as u64);
        Self { index, bytes_left, digest: SnapshotDigest::new() }
    }

    /// Converts the next piece. The first piece must have at least 32 bytes, or all of the data.
    ///
    /// # Errors
    /// Returns [`ImageError::Damaged`] if the first piece is not the start of snapshot data.
    pub fn convert(&mut self, mut piece: Bytes) -> Result<Vec<u8>, ImageError> {
        let is_first = self.digest.len_bytes() == 0;
        piece.truncate(usize::try_from(self.bytes_left).unwrap_or(usize::MAX));
        self.bytes_left = self.bytes_left.saturating_sub(piece.len() as u64);

        let mut out = Vec::new();
        let mut rest = Reader::new(&piece);
        if is_first {
            let damaged = |_| ImageError::Damaged;
            rest.read::<Preamble>().map_err(damaged)?.write(&mut out);
            let machine_id: u64 = rest.read().map_err(damaged)?;
            machine_id.write(&mut out);
            let _old_index = rest.read::<LogIndex>().map_err(damaged)?;
            self.index.write(&mut out);
        }
        out.extend_from_slice(rest.as_slice());
        self.digest.update(&out);

        if self.bytes_left == 0 && !piece.is_empty() {
            let sum = self.digest.finish().to_le_bytes();
            self.digest.update(&sum);
            out.extend_from_slice(&sum);
        }
        Ok(out)
    }

    /// Returns the digest and size of the converted pieces.
    #[must_use]
    pub const fn digest(&self) -> &SnapshotDigest {
        &self.digest
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rsm::{Plain, machines::Counter};

    #[test]
    fn renumbered_data_equals_data_that_was_written_for_the_new_index() {
        let image = |index| {
            Image::founding(Plain(Counter::default()), 9, LogIndex(index)).unwrap().into_bytes()
        };
        let old = image(5);
        let new = image(1 << 40);

        for cut in 16..=old.len() {
            let mut renumbering = Renumbering::new(old.len() as u64, LogIndex(1 << 40));
            let pieces = [old.slice(..cut), old.slice(cut..)];
            assert_eq!(
                pieces.map(|piece| renumbering.convert(piece).unwrap()).concat(),
                new,
                "{cut}"
            );
            assert_eq!(renumbering.digest().finish(), SnapshotDigest::of(&new));
        }
    }

    #[test]
    fn renumbering_rejects_data_that_is_not_a_snapshot() {
        assert!(Renumbering::new(40, LogIndex(1)).convert([0; 40].to_vec().into()).is_err());
    }
}
