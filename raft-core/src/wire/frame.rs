//! The frame format: a fixed header with a checksum, followed by a body.
//!
//! A frame's length and checksum are verified before its body is parsed, so that data corrupted in
//! transit is never stored or served. The header gives the length, the body's version and the
//! highest version that the sender can decode. Its layout never changes, so even a frame of a
//! future version can be delimited, verified and rejected with a clear error.

use alloc::vec::Vec;
use core::fmt;

use super::checksum::checksum;

/// The first four bytes of every frame.
pub const MAGIC: [u8; 4] = *b"raft";
/// The size of a frame header in bytes.
pub const HEADER_BYTES: usize = 24;

/// The flag bits of a frame header. All bits are currently reserved and must be 0. A frame with an
/// unknown bit is rejected, because that bit may change the meaning of the body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Flags(pub u16);

impl Flags {
    /// Reserved for quiescence, in which idle groups stop sending heartbeats.
    pub const QUIESCENCE: Self = Self(1);
    /// Reserved for flexible quorums, in which election and commit quorums differ in size.
    pub const FLEXIBLE_QUORUMS: Self = Self(1 << 1);
    /// Reserved for sending the commit indexes of several groups together.
    pub const GROUP_COMMIT: Self = Self(1 << 2);
    /// The flags that this release supports.
    pub const KNOWN: Self = Self(0);
}

/// The header of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Header {
    /// The wire version of the body.
    pub version: u8,
    /// The highest wire version that the sender can decode. It is at least `version`.
    pub speaks: u8,
    /// The flag bits.
    pub flags: Flags,
    /// The size of the body in bytes.
    pub body_bytes: u32,
    /// The number of envelopes in the body, at least 1.
    pub envelopes: u32,
}

/// The error returned when bytes are not a valid frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum FrameError {
    /// The bytes do not start with [`MAGIC`].
    Magic,
    /// The bytes end inside the header or the body.
    Short {
        /// The number of bytes required.
        needed: usize,
        /// The number of bytes given.
        found: usize,
    },
    /// There are extra bytes after the frame.
    Trailing {
        /// The size of the frame in bytes.
        frame: usize,
        /// The number of bytes given.
        found: usize,
    },
    /// The body exceeds the receiver's limit.
    TooLong {
        /// The size of the body in bytes.
        body: u32,
        /// The limit in bytes.
        max: u32,
    },
    /// The checksum does not match, so the frame is corrupt.
    Checksum,
    /// The frame's version is higher than the highest version that its sender claims to support.
    Versions {
        /// The frame's version.
        version: u8,
        /// The highest version that the sender claims to support.
        speaks: u8,
    },
}

impl fmt::Display for FrameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Magic => f.write_str(
                "the data does not start with the frame magic; check that the peer uses \
                 this protocol",
            ),
            Self::Short { needed, found } => {
                write!(f, "the frame is truncated: expected {needed} bytes, found {found}")
            }
            Self::Trailing { frame, found } => {
                write!(
                    f,
                    "the frame is {frame} bytes long, but {found} bytes were passed; pass \
                     exactly one frame"
                )
            }
            Self::TooLong { body, max } => write!(
                f,
                "the frame body is {body} bytes long, which exceeds the limit of {max}; \
                 raise `wire::Limits::body_bytes_max`, or lower the sender's append limits"
            ),
            Self::Checksum => {
                f.write_str("checksum mismatch: the frame is corrupt; close the connection")
            }
            Self::Versions { version, speaks } => {
                write!(
                    f,
                    "the frame uses wire version {version}, but its header claims that the \
                     sender supports only versions up to {speaks}"
                )
            }
        }
    }
}

impl core::error::Error for FrameError {}

impl Header {
    /// Parses a header and returns it with its stored checksum, which is not verified.
    fn parse(bytes: &[u8; HEADER_BYTES]) -> Result<(Self, u64), FrameError> {
        let [a, b, c, d, version, speaks, f0, f1, l0, l1, l2, l3, n0, n1, n2, n3, sum @ ..] =
            *bytes;
        if [a, b, c, d] != MAGIC {
            return Err(FrameError::Magic);
        }

        let header = Self {
            version,
            speaks,
            flags: Flags(u16::from_le_bytes([f0, f1])),
            body_bytes: u32::from_le_bytes([l0, l1, l2, l3]),
            envelopes: u32::from_le_bytes([n0, n1, n2, n3]),
        };
        Ok((header, u64::from_le_bytes(sum)))
    }

    /// Returns the header's first 16 bytes, which is everything except the checksum.
    fn head(&self) -> [u8; 16] {
        let [a, b, c, d] = MAGIC;
        let [f0, f1] = self.flags.0.to_le_bytes();
        let [l0, l1, l2, l3] = self.body_bytes.to_le_bytes();
        let [n0, n1, n2, n3] = self.envelopes.to_le_bytes();
        [a, b, c, d, self.version, self.speaks, f0, f1, l0, l1, l2, l3, n0, n1, n2, n3]
    }

    fn sum(&self, body: &[u8]) -> u64 {
        let head = self.head();
        let (chunks, _) = head.as_chunks::<8>();
        let mut words = [0; 2];
        for (to, from) in words.iter_mut().zip(chunks) {
            *to = u64::from_le_bytes(*from);
        }
        checksum(words, body)
    }

    /// Returns the total size of the frame in bytes.
    #[must_use]
    pub const fn frame_bytes(&self) -> usize {
        HEADER_BYTES.saturating_add(self.body_bytes as usize)
    }
}

/// Returns the total size of the frame at the start of `stream`, or `None` if the header is not
/// complete yet.
///
/// Use this to split a byte stream into frames. Call it before buffering the body, so that a body
/// above `body_bytes_max` is rejected without allocating memory for it.
///
/// # Errors
/// Returns [`FrameError::Magic`] or [`FrameError::TooLong`]. The stream cannot be resynchronized,
/// so close the connection.
pub fn frame_bytes(stream: &[u8], body_bytes_max: u32) -> Result<Option<usize>, FrameError> {
    let Some(bytes) = stream.first_chunk() else {
        let may_be_magic = stream.iter().zip(MAGIC).all(|(found, expected)| *found == expected);
        return if may_be_magic { Ok(None) } else { Err(FrameError::Magic) };
    };

    let (header, _) = Header::parse(bytes)?;
    if header.body_bytes > body_bytes_max {
        return Err(FrameError::TooLong { body: header.body_bytes, max: body_bytes_max });
    }
    Ok(Some(header.frame_bytes()))
}

/// Validates the length, size limit and checksum of one complete frame, and returns its header.
pub(crate) fn validate_frame(frame: &[u8], body_bytes_max: u32) -> Result<Header, FrameError> {
    let found = frame.len();
    let Some((head, body)) = frame.split_first_chunk() else {
        frame_bytes(frame, body_bytes_max)?;
        return Err(FrameError::Short { needed: HEADER_BYTES, found });
    };
    let (header, sum) = Header::parse(head)?;
    if header.body_bytes > body_bytes_max {
        return Err(FrameError::TooLong { body: header.body_bytes, max: body_bytes_max });
    }

    let needed = header.frame_bytes();
    if found < needed {
        return Err(FrameError::Short { needed, found });
    }
    if found > needed {
        return Err(FrameError::Trailing { frame: needed, found });
    }

    if header.sum(body) != sum {
        return Err(FrameError::Checksum);
    }
    if header.speaks < header.version {
        return Err(FrameError::Versions { version: header.version, speaks: header.speaks });
    }
    Ok(header)
}

/// Writes `header` and the checksum into the space reserved at offset `start` of `out`.
pub(crate) fn seal(header: &Header, start: usize, out: &mut [u8]) {
    let Some((placeholder, body)) = out.get_mut(start..).and_then(<[u8]>::split_first_chunk_mut)
    else {
        return;
    };
    let placeholder: &mut [u8; HEADER_BYTES] = placeholder;

    let sum = header.sum(body).to_le_bytes();
    for (to, from) in placeholder.iter_mut().zip(header.head().into_iter().chain(sum)) {
        *to = from;
    }
}

/// Recomputes the checksum of a modified frame, so that tests can exercise the decoder with invalid
/// contents. Does nothing if `frame` has no valid header.
pub fn reseal(frame: &mut [u8]) {
    let header = frame.first_chunk().map(Header::parse);
    if let Some(Ok((header, _))) = header {
        seal(&header, 0, frame);
    }
}

/// Appends a zeroed placeholder for a header.
pub(crate) fn reserve_header(out: &mut Vec<u8>) {
    out.extend_from_slice(&[0; HEADER_BYTES]);
}
