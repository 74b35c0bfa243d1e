//! The encoding of a [`NodeState`] as the fields that differ from the previous state.

use alloc::{sync::Arc, vec::Vec};

use super::coder::{by_name, get_by_name, put_by_name};
use crate::{
    ApplyFailure, HaltReason, Lifecycle, NoLease, Options, ProgressState, Role, Stall,
    TransferStatus,
    base::cursor::{Cursor, CursorError},
    driver::{NodeState, PeerState},
    wire::part::{Part, choice, parts},
};

/// Encodes or decodes one field. A field marked `by_name` is CBOR although its type is a [`Part`].
macro_rules! field {
    (put $value:expr, $out:ident) => {
        $value.put($out)
    };
    (put $value:expr, $out:ident, by_name) => {
        put_by_name(&$value, $out)
    };
    (get $cursor:ident) => {
        Part::get($cursor)
    };
    (get $cursor:ident, by_name) => {
        get_by_name($cursor)
    };
}

/// Generates the two functions from the list of fields with their bits in the mask. The fields that
/// change most often have the lowest bits, which keeps the mask short.
macro_rules! changed_fields {
    ($($bit:literal $field:ident $($how:ident)?,)*) => {
        /// Appends the fields of `state` that differ from `previous`, or all of them.
        pub(super) fn put(state: &NodeState, previous: Option<&NodeState>, out: &mut Vec<u8>) {
            let mut mask = 0_u64;
            $(if previous.is_none_or(|previous| previous.$field != state.$field) {
                mask |= 1 << $bit;
            })*

            mask.put(out);
            $(if mask & (1 << $bit) != 0 {
                field!(put state.$field, out $(, $how)?);
            })*
        }

        pub(super) fn get(
            previous: Option<&NodeState>,
            cursor: &mut Cursor,
        ) -> Result<NodeState, CursorError> {
            let mask = cursor.u64()?;
            Ok(NodeState {
                $($field: if mask & (1 << $bit) != 0 {
                    field!(get cursor $(, $how)?)?
                } else {
                    Clone::clone(&previous.ok_or(CursorError::Value)?.$field)
                },)*
            })
        }
    };
}

changed_fields! {
    0 last, 1 durable, 2 commit, 3 known_commit, 4 applied, 5 peers, 6 writes, 7 applying,
    8 proposals, 9 waiting_proposals, 10 reads, 11 last_label, 12 no_lease, 13 has_timer,
    14 base, 15 snapshot, 16 role, 17 term, 18 vote, 19 leader, 20 votes by_name, 21 can_vote,
    22 operations, 23 transfer, 24 configuration, 25 configuration_index, 26 membership by_name,
    27 settings, 28 options, 29 lifecycle, 30 disabled, 31 halted, 32 apply_halted, 33 stall,
    34 origin, 35 incarnation, 36 id,
}

by_name! { ApplyFailure, HaltReason, Lifecycle, NoLease, Role, Stall, TransferStatus }

choice!(ProgressState {
    0 => Probe {},
    1 => Replicate {},
    2 => Snapshot {},
});
parts!(PeerState {
    peer;
    state;
    silent;
    is_replaced;
    matched;
    next;
    applied;
    inflight;
    inflight_bytes;
});

impl Part for Vec<PeerState> {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u64).put(out);
        self.iter().for_each(|peer| peer.put(out));
    }

    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        // A false count is harmless, because decoding fails when the input runs out.
        (0..cursor.u64()?).map(|_| PeerState::get(cursor)).collect()
    }
}

impl Part for Arc<Options> {
    fn put(&self, out: &mut Vec<u8>) {
        put_by_name(&**self, out);
    }

    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        get_by_name(cursor).map(Self::new)
    }
}
