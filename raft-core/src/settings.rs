//! The settings that are replicated to all members of a group.
//!
//! Timeouts and leases work only if the nodes agree on them, so they are stored in the log (as in
//! RaftedValue) instead of only in each process's options. A settings entry takes effect on a node
//! when it is committed there. A node that restarts or installs a snapshot uses the group's
//! settings regardless of its own options.

use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use crate::base::cursor::{Cursor, CursorError, put_u64};

/// The format version that this release writes.
const FORMAT: u8 = 1;

/// The subset of [`Options`](crate::Options) that is replicated to all members of a group.
///
/// A group starts with the settings of the node that bootstraps it or of its first leader. To
/// change them, modify a copy of `Node::settings` and pass it to `Node::change` in
/// `ConfigAction::SetSettings`. They take effect on each node when committed there, and override
/// that node's own options, also after a restart. Before that, they can only make a leader send
/// heartbeats more often, or make a follower wait longer for them.
///
/// # Examples
///
/// ```
/// use raft_core::{ConfigAction, Options};
///
/// let options = Options::default();
/// let mut settings = options.settings();
/// settings.heartbeat_ns = 25_000_000;
/// assert!(settings.validate(&options).is_ok());
/// let action = ConfigAction::SetSettings(settings);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Settings {
    /// The number of times that the settings have been changed: 0 for a group's initial settings.
    /// The leader assigns it, and ignores the value in a change request.
    pub version: u64,
    /// The minimum election timeout in nanoseconds, which is also the duration of a voter's promise
    /// not to elect another node. Default: 150 ms.
    ///
    /// Use at least ten times the one-way network delay, so raise it for wide-area networks. Too
    /// low a value causes needless elections, and a higher one lengthens the outage after a leader
    /// fails. It must be greater than `heartbeat_ns`.
    pub election_min_ns: u64,
    /// The maximum election timeout in nanoseconds. Default: 300 ms.
    ///
    /// Use about twice `election_min_ns`, because a narrower range makes split votes more frequent.
    /// A higher value slows down failover and stall detection. It must be at least
    /// `election_min_ns` and below 2^62.
    pub election_max_ns: u64,
    /// The interval between a leader's heartbeats in nanoseconds. Default: 50 ms, which allows
    /// three heartbeats within the minimum election timeout.
    ///
    /// A shorter interval costs more messages in idle groups, and a longer one lets fewer lost
    /// messages cause an election. It must be above 0 and below `election_min_ns`.
    pub heartbeat_ns: u64,
    /// How long a leader may go without responses from a quorum before it steps down, in
    /// nanoseconds. Default: 300 ms.
    ///
    /// Too low a value makes healthy leaders step down, and a higher one keeps clients waiting at an
    /// isolated leader. It must be at least `election_min_ns`, and a value below `2 * heartbeat_ns`
    /// acts as that. Whether check-quorum is enabled at all is a local option of each node.
    pub check_quorum_ns: u64,
    /// Whether the leader may serve `ReadLevel::Lease` reads without a heartbeat round. Default:
    /// `false`.
    ///
    /// **Leases depend on clocks for safety.** Each node's clock rate must stay within
    /// `clock_error_ppm`, and its clock must keep running while the host is suspended. Otherwise a
    /// deposed leader may serve stale reads. Leave leases off on virtual machines that can be
    /// paused. Requires `Options::check_quorum`.
    pub lease: bool,
    /// The assumed maximum rate error of each node's clock, in parts per million. Default: 1,000
    /// (0.1 %), about ten times the drift of a quartz oscillator.
    ///
    /// A higher value only shortens leases, but a value below the real drift allows stale lease
    /// reads. It must be below 500,000.
    pub clock_error_ppm: u32,
    /// Whether witnesses receive an entry only after two data voters have stored it, instead of
    /// one. Default: `false`.
    ///
    /// With `true`, every committed entry is on at least two disks with data, provided that the
    /// group has two data voters. The cost is that a group of two data voters and a witness cannot
    /// commit while either data voter is down. With `false`, an entry committed in that state is
    /// lost if the remaining data disk fails.
    pub witness_after_data_copy: bool,
    /// The number of committed but unapplied entries at which proposals and reads are rejected with
    /// `ApplyQueueFull`. Default: 65,536.
    ///
    /// A higher value absorbs longer bursts, but increases the latency of requests that wait behind
    /// the backlog. It must be above 0.
    pub apply_queue_entries_max: u64,
    /// The payload of committed but unapplied entries, in bytes, at which proposals and reads are
    /// rejected with `ApplyQueueFull`. Default: 64 MiB.
    ///
    /// A higher value absorbs longer bursts, but lets a slow state machine fall further behind. It
    /// must be above 0.
    pub apply_queue_bytes_max: u64,
}

/// The error returned when [`Settings`] cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum DecodeSettingsError {
    /// The settings have a format version that this release does not know.
    Format(u8),
    /// The bytes are truncated or contain an invalid value.
    Bytes(CursorError),
    /// There are unexpected bytes after the settings.
    Trailing,
}

impl fmt::Display for DecodeSettingsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Format(found) => write!(
                f,
                "the settings have the unsupported format {found}; run the release that wrote them"
            ),
            Self::Bytes(error) => write!(f, "the settings are corrupt: {error}"),
            Self::Trailing => f.write_str("the settings are followed by unexpected bytes"),
        }
    }
}

impl core::error::Error for DecodeSettingsError {}

impl From<CursorError> for DecodeSettingsError {
    fn from(error: CursorError) -> Self {
        Self::Bytes(error)
    }
}

impl Settings {
    /// The maximum size of encoded settings in bytes: a format byte and ten varints.
    pub const BYTES_MAX: u64 = 101;

    /// Encodes the settings as the payload of a settings entry.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        out.push(FORMAT);
        for number in [
            self.version,
            self.election_min_ns,
            self.election_max_ns,
            self.heartbeat_ns,
            self.check_quorum_ns,
            u64::from(self.lease),
            u64::from(self.clock_error_ppm),
            u64::from(self.witness_after_data_copy),
            self.apply_queue_entries_max,
            self.apply_queue_bytes_max,
        ] {
            put_u64(&mut out, number);
        }
        Bytes::from(out)
    }

    /// Decodes settings written by [`Settings::encode`], without validating the values.
    ///
    /// # Errors
    /// Returns a [`DecodeSettingsError`] if the format is unknown or the bytes are malformed.
    pub fn decode(bytes: Bytes) -> Result<Self, DecodeSettingsError> {
        let mut cursor = Cursor::new(bytes);
        let format = cursor.u8()?;
        if format != FORMAT {
            return Err(DecodeSettingsError::Format(format));
        }

        let settings = Self {
            version: cursor.u64()?,
            election_min_ns: cursor.u64()?,
            election_max_ns: cursor.u64()?,
            heartbeat_ns: cursor.u64()?,
            check_quorum_ns: cursor.u64()?,
            lease: cursor.flag()?,
            clock_error_ppm: u32::try_from(cursor.u64()?).map_err(|_| CursorError::Number)?,
            witness_after_data_copy: cursor.flag()?,
            apply_queue_entries_max: cursor.u64()?,
            apply_queue_bytes_max: cursor.u64()?,
        };
        if cursor.is_empty() { Ok(settings) } else { Err(DecodeSettingsError::Trailing) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;

    #[test]
    fn settings_round_trip_and_malformed_encodings_are_rejected() {
        let settings = Settings { version: 3, lease: true, ..Options::default().settings() };
        let bytes = settings.encode();
        assert_eq!(Settings::decode(bytes.clone()), Ok(settings));

        for cut in 0..bytes.len() {
            assert!(Settings::decode(bytes.slice(..cut)).is_err(), "cut at {cut}");
        }

        let mut longer = bytes.to_vec();
        longer.push(0);
        assert_eq!(Settings::decode(longer.into()), Err(DecodeSettingsError::Trailing));

        let mut newer = bytes.to_vec();
        newer[0] = 9;
        assert_eq!(Settings::decode(newer.into()), Err(DecodeSettingsError::Format(9)));
    }
}
