//! A fuzz harness for the decoders of network frames and stored records.
//!
//! Anything that decodes, except a frame from a newer sender, must re-encode to exactly the
//! original bytes. This shows that each value has only one encoding and that no field was misread.
//! Any other input must be rejected with an error.

use bytes::Bytes;
use raft_core::{
    Configuration, HardState, Settings, SnapshotMeta,
    wire::{self, DecodeError, Decoded, Peers},
};

/// The result of decoding fuzz input as a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reached {
    /// The input is a valid frame.
    Decoded {
        /// The number of envelopes in the frame.
        envelopes: usize,
    },
    /// The decoder rejected the input with this error.
    Refused(DecodeError),
}

impl Reached {
    /// Returns whether the input is a complete frame that passes the integrity checks, even if its
    /// contents failed to decode.
    #[must_use]
    pub const fn past_frame(&self) -> bool {
        !matches!(self, Self::Refused(DecodeError::Frame(_)))
    }
}

/// Decodes `bytes` as a frame and as several kinds of stored record, and returns the result for the
/// frame.
///
/// # Panics
/// Panics if a decoded value re-encodes to different bytes, or if two decoders disagree.
pub fn fuzz_wire(bytes: &[u8]) -> Reached {
    let frame = Bytes::copy_from_slice(bytes);
    fuzz_records(&frame);

    match wire::decode(frame.clone()) {
        Ok(decoded) => {
            let envelopes = 1 + decoded.rest.len();
            check_frame(&frame, decoded);
            Reached::Decoded { envelopes }
        }
        Err(error) => {
            assert!(
                Peers::new(0).decode(frame).is_err(),
                "a version 0 node decodes a frame that the current version rejects"
            );
            Reached::Refused(error)
        }
    }
}

fn check_frame(frame: &Bytes, decoded: Decoded) {
    assert_eq!(
        wire::frame_bytes(frame, u32::MAX),
        Ok(Some(frame.len())),
        "frame_bytes must return the length of a valid frame"
    );

    // Compare with an older node that supports only wire version 0.
    let older = Peers::new(0).decode(frame.clone());
    assert_eq!(
        older.is_ok(),
        decoded.version == 0,
        "a version 0 node must decode exactly the frames of version 0"
    );

    let Decoded { version, speaks, envelope, rest } = decoded;
    if speaks > wire::VERSION_MAX {
        // A newer sender may have included fields that this version ignores, so re-encoding need
        // not reproduce the bytes.
        return;
    }

    let mut encoded = Vec::new();
    let mut batch = wire::Batch::begin(version, speaks, &mut encoded)
        .expect("a version that decodes must also encode");
    for envelope in core::iter::once(&envelope).chain(&rest) {
        batch.push(envelope).expect("a decoded envelope must encode");
    }
    batch.finish().expect("a decoded frame has at least one envelope");
    assert_eq!(encoded, *frame, "encoding the decoded frame must reproduce its bytes");
}

/// Checks that `bytes` round-trips if it decodes as a hard state, snapshot metadata, a configuration,
/// settings or log entries.
fn fuzz_records(bytes: &Bytes) {
    if let Ok(hard) = HardState::decode(bytes.clone()) {
        assert_eq!(hard.encode(), *bytes);
    }
    if let Ok(meta) = SnapshotMeta::decode(bytes.clone()) {
        assert_eq!(meta.encode(), *bytes);
    }
    if let Ok(configuration) = Configuration::decode(bytes.clone()) {
        assert_eq!(configuration.encode(), *bytes);
    }
    if let Ok(settings) = Settings::decode(bytes.clone()) {
        assert_eq!(settings.encode(), *bytes);
    }

    let mut log = bytes.clone();
    let mut offset = 0;
    while let Ok((position, entry)) = wire::decode_entry(&mut log) {
        let mut encoded = Vec::new();
        wire::encode_entry(position, &entry, &mut encoded);
        assert_eq!(bytes.get(offset..offset + encoded.len()), Some(encoded.as_slice()));
        offset += encoded.len();
        assert_eq!(log.len(), bytes.len() - offset, "decode_entry must consume exactly one entry");
    }
}
