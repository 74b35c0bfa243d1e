//! The image of everything replicated, as the data of a snapshot.
//!
//! It says of which machine it is, at which index and in which versions, and ends with a checksum of
//! all before it. It is read as a whole or refused as a whole: a machine whose sessions were lost
//! would run a command twice.

use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use super::{
    codec::{Codec, Reader, codec},
    error::ImageError,
    format::{Format, FormatError},
    limits::Limits,
    sessions::{Sessions, SessionsSnapshot},
    state::State,
};
use crate::{
    snapshot::{SnapshotId, SnapshotTaken, chunk::SnapshotDigest, meta::SnapshotMeta},
    types::LogIndex,
};

const MAGIC: &[u8; 8] = b"raft-rsm";
/// Format written by this version.
const FORMAT: u8 = 1;
const SUM_BYTES: usize = 8;

struct Head {
    machine_id: u64,
    index: LogIndex,
    clock: u64,
    /// In which version's format the machine's state is written.
    written_by: u32,
    /// The version that the group works at.
    version: u32,
    limits: Limits,
}

codec!(struct Head { machine_id, index, clock, written_by, version, limits });

/// The image of a machine and its sessions at one index: an iterator over its pieces, to be written
/// one after the other. It is detached from the machine, which goes on meanwhile.
pub struct Image<M: Format> {
    head: Option<(Head, SessionsSnapshot)>,
    state: M::Capture,
    digest: SnapshotDigest,
    done: bool,
}

impl<M: Format> fmt::Debug for Image<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Image({} bytes written)", self.digest.len_bytes())
    }
}

impl<M: Format> Image<M> {
    pub(super) fn of(state: &State<M>, machine_id: u64) -> Result<Self, FormatError> {
        let older = (state.version < M::VERSION).then(|| state.machine.capture_as(state.version));
        let (written_by, capture) = match older.flatten() {
            Some(capture) => (state.version, capture),
            None => (M::VERSION, state.machine.capture()?),
        };
        let head = Head {
            machine_id,
            index: state.index,
            clock: state.clock,
            written_by,
            version: state.version,
            limits: state.limits,
        };
        Ok(Self {
            head: Some((head, state.sessions.freeze())),
            state: capture,
            digest: SnapshotDigest::new(),
            done: false,
        })
    }

    /// The first image of a group that is founded with this machine's state, for the `stage` of a
    /// [`Bootstrap`](crate::Bootstrap) at `index`.
    ///
    /// # Errors
    /// [`FormatError`] if the state cannot be written.
    pub fn founding(machine: M, machine_id: u64, index: LogIndex) -> Result<Self, FormatError> {
        Self::of(&State { index, ..State::new(machine) }, machine_id)
    }

    /// What to report once all pieces are durable; `None` while some are still to come.
    #[must_use]
    pub fn taken(&self, id: SnapshotId) -> Option<SnapshotTaken> {
        let (digest, size_bytes) = (self.digest.finish(), self.digest.len_bytes());
        self.done.then_some(SnapshotTaken { id, digest, size_bytes })
    }

    /// All pieces as one.
    #[must_use]
    pub fn into_bytes(self) -> Bytes {
        let mut whole = Vec::new();
        self.for_each(|piece| whole.extend_from_slice(&piece));
        whole.into()
    }
}

impl<M: Format> Iterator for Image<M> {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let piece = if let Some((head, sessions)) = self.head.take() {
            let mut out = MAGIC.to_vec();
            out.push(FORMAT);
            head.write(&mut out);
            sessions.write(&mut out);
            out.into()
        } else if let Some(piece) = self.state.next() {
            piece
        } else if !self.done {
            self.done = true;
            Bytes::copy_from_slice(&self.digest.finish().to_le_bytes())
        } else {
            return None;
        };
        self.digest.update(&piece);
        Some(piece)
    }
}

impl<M: Format> State<M> {
    /// Takes everything from the image of the snapshot `meta`. If it is refused, `self` must not be used any
    /// more but for another image.
    pub(super) fn load(
        &mut self,
        image: Bytes,
        machine_id: u64,
        meta: &SnapshotMeta,
    ) -> Result<(), ImageError> {
        let index = meta.index();
        let end = image.len().checked_sub(SUM_BYTES).ok_or(ImageError::Damaged)?;
        let (whole, sum) = (image.slice(..end), image.slice(end..));
        if whole.get(..MAGIC.len()) != Some(MAGIC)
            || *sum != SnapshotDigest::of(&whole).to_le_bytes()
        {
            return Err(ImageError::Damaged);
        }
        let whole = whole.slice(MAGIC.len()..);
        let mut from = Reader::copying(&whole);
        let format = from.tag()?;
        if format != FORMAT {
            return Err(ImageError::Format(format));
        }
        let head: Head = from.read()?;
        if head.machine_id != machine_id {
            return Err(ImageError::WrongMachine { found: head.machine_id });
        }
        if head.index != index {
            return Err(ImageError::WrongIndex { found: head.index, expected: index });
        }
        let version = head.written_by.max(head.version);
        if version > M::VERSION {
            return Err(ImageError::NewerVersion { version, known: M::VERSION });
        }
        let sessions = Sessions::read(&mut from)?;
        let state = whole.slice_ref(from.as_slice());
        self.machine.restore(head.written_by, state).map_err(ImageError::State)?;
        (self.index, self.clock, self.version) = (head.index, head.clock, head.version);
        (self.limits, self.sessions) = (head.limits, sessions);
        // A cluster's first snapshot has timestamp 0, so an image with a later clock is a backup.
        if meta.stamp == 0 && head.clock > 0 {
            self.restored_at = index;
        }
        Ok(())
    }
}
