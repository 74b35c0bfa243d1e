//! The binary encoding of a configuration, used as the payload of a configuration entry.
//!
//! The encoding is a format version followed by the member lists. The decoder rejects a newer
//! format outright, because acting on a partly understood configuration could produce wrong
//! quorums.

use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use crate::{
    base::cursor::{Cursor, CursorError, put_u64},
    membership::configuration::{Configuration, ConfigurationError, ConfigurationParts},
    types::{Incarnation, LogIndex, NodeId, RecoveryEpoch},
};

/// The format version that this release writes. Versions 2 and 3 are reserved for flexible quorums
/// and for group commit, and are rejected like any other unknown version.
const FORMAT: u8 = 1;

/// The error returned when a configuration cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum DecodeConfigurationError {
    /// The configuration has a format version that this release does not know.
    Format(u8),
    /// The bytes are truncated or contain an invalid value.
    Bytes(CursorError),
    /// There are unexpected bytes after the configuration.
    Trailing,
    /// The decoded member lists do not form a valid configuration.
    Parts(ConfigurationError),
}

impl fmt::Display for DecodeConfigurationError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Format(found) => write!(
                f,
                "the configuration has the unsupported format {found}; run the release that wrote it"
            ),
            Self::Bytes(error) => write!(f, "the configuration is corrupt: {error}"),
            Self::Trailing => f.write_str("the configuration is followed by unexpected bytes"),
            Self::Parts(error) => write!(f, "the configuration is invalid: {error}"),
        }
    }
}

impl core::error::Error for DecodeConfigurationError {}

impl From<CursorError> for DecodeConfigurationError {
    fn from(error: CursorError) -> Self {
        Self::Bytes(error)
    }
}

impl Configuration {
    /// Encodes the configuration as the payload of a configuration entry.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let parts = self.parts();
        let mut out = Vec::new();
        out.push(FORMAT);
        out.push(u8::from(parts.explicit_leave));

        let lists = [
            &parts.voters,
            &parts.outgoing,
            &parts.learners,
            &parts.learners_next,
            &parts.witnesses,
        ];
        for list in lists {
            put_u64(&mut out, list.len() as u64);
            for node in list {
                put_u64(&mut out, node.0);
            }
        }

        put_u64(&mut out, parts.incarnations.len() as u64);
        for (node, incarnation) in &parts.incarnations {
            put_u64(&mut out, node.0);
            put_u64(&mut out, incarnation.0);
        }

        put_u64(&mut out, parts.recoveries.len() as u64);
        for (epoch, index) in &parts.recoveries {
            put_u64(&mut out, epoch.number);
            put_u64(&mut out, epoch.plan_id);
            put_u64(&mut out, index.0);
        }
        Bytes::from(out)
    }

    /// Decodes a configuration written by [`Configuration::encode`]. A blank configuration is
    /// accepted.
    ///
    /// # Errors
    /// Returns a [`DecodeConfigurationError`] if the format is unknown, the bytes are malformed, or
    /// the configuration is invalid.
    pub fn decode(bytes: Bytes) -> Result<Self, DecodeConfigurationError> {
        let mut cursor = Cursor::new(bytes);
        let format = cursor.u8()?;
        if format != FORMAT {
            return Err(DecodeConfigurationError::Format(format));
        }

        let explicit_leave = cursor.flag()?;
        let mut nodes = |max: usize| -> Result<Vec<NodeId>, CursorError> {
            let count = cursor.count(1, max)?;
            (0..count).map(|_| cursor.u64().map(NodeId)).collect()
        };
        let members_max = Self::VOTERS_MAX.saturating_mul(2).saturating_add(Self::LEARNERS_MAX);
        let mut parts = ConfigurationParts {
            voters: nodes(Self::VOTERS_MAX)?,
            outgoing: nodes(Self::VOTERS_MAX)?,
            learners: nodes(Self::LEARNERS_MAX)?,
            learners_next: nodes(Self::VOTERS_MAX)?,
            witnesses: nodes(members_max)?,
            explicit_leave,
            ..ConfigurationParts::default()
        };

        for _ in 0..cursor.count(2, members_max)? {
            parts.incarnations.push((NodeId(cursor.u64()?), Incarnation(cursor.u64()?)));
        }
        for _ in 0..cursor.count(3, Self::RECOVERIES_MAX)? {
            let epoch = RecoveryEpoch { number: cursor.u64()?, plan_id: cursor.u64()? };
            parts.recoveries.push((epoch, LogIndex(cursor.u64()?)));
        }

        if !cursor.is_empty() {
            return Err(DecodeConfigurationError::Trailing);
        }
        Self::try_from(parts).map_err(DecodeConfigurationError::Parts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn joint() -> Configuration {
        Configuration::from_parts(ConfigurationParts {
            voters: [1, 2, 400].map(NodeId).to_vec(),
            outgoing: [1, 2, 3].map(NodeId).to_vec(),
            learners: [7].map(NodeId).to_vec(),
            learners_next: [3].map(NodeId).to_vec(),
            witnesses: [2].map(NodeId).to_vec(),
            incarnations: [(NodeId(1), Incarnation(5))].to_vec(),
            explicit_leave: true,
            recoveries: [(RecoveryEpoch { number: 1, plan_id: 9 }, LogIndex(77))].to_vec(),
        })
        .unwrap()
    }

    #[test]
    fn a_configuration_round_trips_and_other_lengths_are_rejected() {
        for configuration in
            [joint(), Configuration::new([NodeId(1)]).unwrap(), Configuration::default()]
        {
            let bytes = configuration.encode();
            assert_eq!(Configuration::decode(bytes.clone()), Ok(configuration));

            for cut in 0..bytes.len() {
                assert!(Configuration::decode(bytes.slice(..cut)).is_err(), "cut at {cut}");
            }

            let mut longer = bytes.to_vec();
            longer.push(0);
            assert_eq!(
                Configuration::decode(longer.into()),
                Err(DecodeConfigurationError::Trailing)
            );
        }
    }

    #[test]
    fn golden_bytes() {
        let want: [u8; 24] =
            [1, 1, 3, 1, 2, 0x90, 0x03, 3, 1, 2, 3, 1, 7, 1, 3, 1, 2, 1, 1, 5, 1, 1, 9, 77];
        assert_eq!(joint().encode().as_ref(), &want[..]);

        let mut newer = joint().encode().to_vec();
        newer[0] = 2;
        assert_eq!(Configuration::decode(newer.into()), Err(DecodeConfigurationError::Format(2)));
    }
}
