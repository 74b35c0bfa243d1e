//! The records of the values that drivers and operators send to other hosts.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{
    part::{Fields, Part, choice, fields, parts},
    record::{FORMAT, RecordError, get_record, put_record, validate_record},
};
use crate::{
    base::cursor::{Cursor, CursorError},
    membership::change::{ConfigAction, ConfigChange, ConfigExpect},
    output::SendSnapshot,
    requests::group::{Bootstrap, RecoveryPlan},
    snapshot::{ReceivedSnapshot, SnapshotId, choose::Inspection},
    types::{Membership, NodeId},
};

const OFFER: u8 = b'o';

/// Implements [`Fields`], `encode` and `decode` for a struct. Syntax: `tag => Type { field; }`.
macro_rules! record {
    ($tag:expr => $name:ident { $($field:ident;)* }) => {
        fields!($name { $($field;)* });

        impl $name {
            /// Encodes this value as a checksummed record, for storage or for transfer.
            #[must_use]
            pub fn encode(&self) -> Bytes {
                let mut out = Vec::new();
                put_record($tag, &mut out, |out| Fields::put(self, FORMAT, out));
                out.into()
            }

            /// Decodes a record written by [`Self::encode`].
            ///
            /// # Errors
            /// Returns a [`RecordError`] if the record is truncated, corrupt, of another type or in
            /// a newer format.
            pub fn decode(bytes: Bytes) -> Result<Self, RecordError> {
                get_record($tag, stringify!($name), bytes)
            }
        }
    };
}

record!(OFFER => SendSnapshot {
    id;
    to;
    to_incarnation;
    term;
    origin;
    from_disk;
    meta;
});
record!(b'r' => ReceivedSnapshot {
    stage;
    meta;
    from;
    term;
    origin;
    from_disk;
});
record!(b'm' => ConfigChange {
    expect;
    action;
    force;
});
record!(b'b' => Bootstrap {
    configuration;
    position;
    settings;
    stage;
    digest;
    size_bytes;
});
record!(b'p' => RecoveryPlan {
    data_may_be_lost;
    survivors;
    keep;
    last;
    term;
    epoch;
});
record!(b'i' => Inspection {
    node;
    cluster;
    group;
    incarnation;
    epoch;
    term;
    vote;
    first;
    last;
    applied;
    snapshot;
    configuration;
    configuration_index;
    membership;
    disabled;
    lost_data;
    lacks_data;
});

impl SendSnapshot {
    /// Returns one packet with this request and the snapshot's `data`. For data that is too large
    /// for that, use [`Transfers`](crate::driver::Transfers).
    #[must_use]
    pub fn encode_with(&self, data: &[u8]) -> Bytes {
        [&self.encode(), data].concat().into()
    }

    /// Decodes a packet written by [`SendSnapshot::encode_with`], and verifies its data.
    ///
    /// # Errors
    /// Returns a [`RecordError`] if the packet is truncated or corrupt, or is of another type, such
    /// as a frame of messages.
    pub fn decode_with(mut packet: Bytes) -> Result<(Self, Bytes), RecordError> {
        let end = validate_record(OFFER, &packet)?.end;
        let offer = Self::decode(packet.split_to(end))?;
        if offer.meta.is_whole(&packet) { Ok((offer, packet)) } else { Err(RecordError::Checksum) }
    }
}

parts!(SnapshotId {
    tag;
    number;
});
choice!(ConfigExpect {
    0 => Index { .0 },
    1 => Voters { .0 },
});
choice!(ConfigAction {
    0 => AddLearner { node, incarnation, witness },
    1 => Promote { node, if_ready },
    2 => AddVoter { node, incarnation, witness },
    3 => Demote { node },
    4 => Remove { node },
    5 => ToWitness { node },
    6 => ReplaceVoters { voters, explicit_leave },
    7 => LeaveJoint {},
    8 => Refresh {},
    9 => SetSettings { .0 },
});
choice!(Membership {
    0 => Blank {},
    1 => Learner {},
    2 => Voter {},
    3 => Witness {},
    4 => Removed {},
});

impl Part for Vec<NodeId> {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u64).put(out);
        self.iter().for_each(|node| node.put(out));
    }

    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        // A false count is harmless, because decoding fails when the input runs out.
        (0..cursor.u64()?).map(|_| NodeId::get(cursor)).collect()
    }
}
