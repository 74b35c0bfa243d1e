//! Encoding of envelopes into frames.
//!
//! A frame is appended to the caller's buffer in place: space for the header, then each
//! length-prefixed envelope, and finally the header is filled in. On an error, the buffer is
//! restored.

use alloc::vec::Vec;
use core::fmt;

use super::{
    decode::Limits,
    entries::ENTRIES_MAX,
    frame::{Flags, HEADER_BYTES, Header, reserve_header, seal},
    message,
    part::{Fields, Part, fields},
};
use crate::{
    message::{Envelope, Message},
    types::{ClusterId, DiskId, GroupId, Incarnation, NodeId, RecoveryEpoch, Term},
    wire::version::{NotInVersion, SPEAKS_DISK_IDS, VERSION_MAX, VERSION_MIN},
};

/// The size of the length prefix of an envelope.
const LENGTH_BYTES: usize = 4;

/// The envelope fields that precede every message on the wire.
pub(crate) struct Head {
    pub(crate) kind: u8,
    pub(crate) cluster: ClusterId,
    pub(crate) group: GroupId,
    pub(crate) epoch: RecoveryEpoch,
    pub(crate) from: NodeId,
    pub(crate) from_incarnation: Incarnation,
    pub(crate) to: NodeId,
    pub(crate) to_incarnation: Incarnation,
    pub(crate) term: Term,
}

fields!(Head {
    kind;
    cluster;
    group;
    epoch;
    from;
    from_incarnation;
    to;
    to_incarnation;
    term;
});

/// The error returned when an envelope cannot be encoded. The output buffer is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum EncodeError {
    /// The wire version cannot express the message. [`NotInVersion`] explains why dropping it is
    /// safe.
    NotInVersion(NotInVersion),
    /// This release does not support the requested version, or that version is above `speaks`.
    Version {
        /// The requested wire version.
        version: u8,
        /// The highest version that the sender was to advertise as readable.
        speaks: u8,
    },
    /// The frame would exceed 4 GiB, [`ENTRIES_MAX`] entries in one message, or the receiver's
    /// [`Limits`].
    ///
    /// If the batch already has envelopes, finish it and start another. For a single message, lower
    /// `Options::append_bytes_max`, `append_entries_max` or `entry_bytes_max`.
    TooLarge,
    /// The batch was finished without any envelopes.
    Empty,
}

impl fmt::Display for EncodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotInVersion(error) => error.fmt(f),
            Self::Version { version, speaks } => {
                write!(
                    f,
                    "cannot encode wire version {version} while announcing {speaks} as the \
                     newest supported version; use a version that this node supports"
                )
            }
            Self::TooLarge => f.write_str(
                "the message exceeds the frame size limit; start a new frame, or lower \
                 `append_bytes_max` and `entry_bytes_max`",
            ),
            Self::Empty => {
                f.write_str("the batch is empty; push at least one envelope before finishing it")
            }
        }
    }
}

impl core::error::Error for EncodeError {}

impl From<NotInVersion> for EncodeError {
    fn from(error: NotInVersion) -> Self {
        Self::NotInVersion(error)
    }
}

/// Appends a frame with one envelope to `out`, encoded in `version` and advertising support up to
/// [`VERSION_MAX`]. Use [`super::Peers::encode`] to choose the version automatically.
///
/// # Errors
/// Returns an [`EncodeError`] if the version is unsupported or cannot express the message, or if
/// the message is too large. `out` is unchanged.
pub fn encode(envelope: &Envelope, version: u8, out: &mut Vec<u8>) -> Result<(), EncodeError> {
    let mut batch = Batch::begin(version, VERSION_MAX, out)?;
    batch.push(envelope)?;
    batch.finish()
}

/// A builder for a frame that carries several envelopes from one node to another.
///
/// A frame from [`super::Peers::batch`] is kept within that codec's [`Limits`], which both nodes
/// should share. Any other frame is kept within the default limits, except that its first envelope
/// may be larger. Dropping the batch without calling [`Batch::finish`] restores the buffer.
#[derive(Debug)]
pub struct Batch<'a> {
    out: &'a mut Vec<u8>,
    start: usize,
    version: u8,
    speaks: u8,
    envelopes: u32,
    finished: bool,
    limits: Limits,
    /// The maximum body size if the frame has a single message.
    single_bytes_max: u32,
    /// Whether the first envelope determines the frame's version.
    adapts: bool,
}

impl<'a> Batch<'a> {
    /// Starts a frame at the end of `out`, encoded in `version` and advertising support for
    /// versions up to `speaks`.
    ///
    /// # Errors
    /// Returns [`EncodeError::Version`] if `version` is unsupported or above `speaks`.
    pub fn begin(version: u8, speaks: u8, out: &'a mut Vec<u8>) -> Result<Self, EncodeError> {
        if version > VERSION_MAX || version > speaks {
            return Err(EncodeError::Version { version, speaks });
        }

        let start = out.len();
        reserve_header(out);
        Ok(Self {
            out,
            start,
            version,
            speaks,
            envelopes: 0,
            finished: false,
            limits: Limits::default(),
            single_bytes_max: u32::MAX,
            adapts: false,
        })
    }

    /// Keeps the frame within a receiver's `limits`.
    pub(crate) const fn within(mut self, limits: Limits) -> Self {
        self.single_bytes_max = limits.body_bytes_max;
        self.limits = limits;
        self
    }

    /// Sets whether to use the oldest version that fully expresses the first envelope, as is needed
    /// for a receiver whose version is unknown.
    pub(crate) const fn adapting(mut self, adapts: bool) -> Self {
        self.adapts = adapts;
        self
    }

    /// Adds an envelope to the frame.
    ///
    /// # Errors
    /// Returns an [`EncodeError`] if the frame's version cannot express the message or the frame
    /// would be too large. The batch is unchanged and remains usable.
    pub fn push(&mut self, envelope: &Envelope) -> Result<(), EncodeError> {
        if self.adapts && self.envelopes == 0 {
            let is_lossless = |version: &u8| {
                message::expressible(&envelope.message, *version).is_ok()
                    && message::is_lossless(&envelope.message, *version)
            };
            self.version = (VERSION_MIN..=self.speaks).find(is_lossless).unwrap_or(self.version);
        }
        message::expressible(&envelope.message, self.version)?;

        let entries = match &envelope.message {
            Message::AppendEntries(append) => append.entries.len(),
            _ => 0,
        };
        let is_first = self.envelopes == 0;
        let is_full = !is_first && self.envelopes >= self.limits.envelopes_max;
        if is_full || entries > ENTRIES_MAX as u64 {
            return Err(EncodeError::TooLarge);
        }

        let bytes_max = if is_first { self.single_bytes_max } else { self.limits.body_bytes_max };
        let start = self.out.len();
        self.out.extend_from_slice(&[0; LENGTH_BYTES]);
        head(envelope).put(self.version, self.out);
        message::put(&envelope.message, self.version, self.out);
        // A sender at level 0 cannot advertise that without inviting frames of version 1.
        let states_disk = envelope.from_disk != DiskId::NONE && self.speaks > VERSION_MIN;
        if states_disk {
            envelope.from_disk.put(self.out);
        }
        if self.body_bytes() > bytes_max as usize {
            self.out.truncate(start);
            return Err(EncodeError::TooLarge);
        }

        let length = self.out.len().saturating_sub(start).saturating_sub(LENGTH_BYTES);
        let length = u32::try_from(length).unwrap_or(u32::MAX).to_le_bytes();
        for (to, from) in self.out.get_mut(start..).unwrap_or(&mut []).iter_mut().zip(length) {
            *to = from;
        }
        if states_disk {
            self.speaks = self.speaks.max(SPEAKS_DISK_IDS);
        }
        self.envelopes = self.envelopes.saturating_add(1);
        Ok(())
    }

    /// Returns the current size of the frame's body in bytes.
    #[must_use]
    pub fn body_bytes(&self) -> usize {
        self.out.len().saturating_sub(self.start).saturating_sub(HEADER_BYTES)
    }

    /// Completes the frame by writing its header and checksum.
    ///
    /// # Errors
    /// Returns [`EncodeError::Empty`] if no envelope was added. The buffer is restored.
    pub fn finish(mut self) -> Result<(), EncodeError> {
        if self.envelopes == 0 {
            return Err(EncodeError::Empty);
        }

        self.finished = true;
        let header = self.header();
        seal(&header, self.start, self.out);
        Ok(())
    }

    fn header(&self) -> Header {
        Header {
            version: self.version,
            speaks: self.speaks,
            flags: Flags::default(),
            // `push` guarantees that the body size fits in a `u32`.
            body_bytes: u32::try_from(self.body_bytes()).unwrap_or(u32::MAX),
            envelopes: self.envelopes,
        }
    }
}

impl Drop for Batch<'_> {
    fn drop(&mut self) {
        if !self.finished {
            self.out.truncate(self.start);
        }
    }
}

const fn head(envelope: &Envelope) -> Head {
    Head {
        kind: message::kind(&envelope.message),
        cluster: envelope.cluster,
        group: envelope.group,
        epoch: envelope.epoch,
        from: envelope.from,
        from_incarnation: envelope.from_incarnation,
        to: envelope.to,
        to_incarnation: envelope.to_incarnation,
        term: envelope.term,
    }
}

/// The name and encoded bytes of each field of a message, in wire order.
pub type Explained = Vec<(&'static str, Vec<u8>)>;

/// Returns the name and encoding of each field of `envelope` in `version`, for documentation and
/// debugging. The frame header and the length prefix are not included.
///
/// # Errors
/// Returns an [`EncodeError`] if `version` cannot express the message.
pub fn explain(envelope: &Envelope, version: u8) -> Result<Explained, EncodeError> {
    message::expressible(&envelope.message, version)?;
    let mut out = Vec::new();
    let mut visit = |name: &'static str, bytes: &[u8]| out.push((name, bytes.to_vec()));
    head(envelope).each(version, &mut visit);
    message::each(&envelope.message, version, &mut visit);
    if envelope.from_disk != DiskId::NONE {
        visit("Envelope.from_disk", &envelope.from_disk.0.to_le_bytes());
    }
    Ok(out)
}
