//! The wire layout of each message, declared as tables of fields and kinds.
//!
//! Kind numbers and field order must never change. A field added in a later version names that
//! version and the default that is used with older peers. That default is always the value that
//! claims the least.

use alloc::vec::Vec;

use super::part::{Fields, Part, PartError, choice, fields, parts};
use crate::{
    base::cursor::{Cursor, CursorError},
    log::EntryRef,
    membership::disks::BINDINGS_MAX,
    message::{
        AppendEntries, AppendReply, AppendResult, DiskBinding, Disks, InstallMeta, Message,
        NotMember, PreVote, PreVoteReply, ReadIndex, ReadIndexReply, RequestVote, RoundId,
        TimeoutNow, TransferRefusal, TransferRefused, VoteReply,
    },
    types::LogIndex,
    wire::version::NotInVersion,
};

parts!(RoundId {
    boot;
    number;
});
parts!(DiskBinding {
    node;
    incarnation;
    disk;
});
choice!(AppendResult {
    0 => Matched { matched },
    1 => Refused { previous, hint },
    2 => NeedSnapshot {},
    3 => StaleTerm {},
});
choice!(TransferRefusal {
    0 => LogDiffers {},
    1 => Ineligible {},
});

fields!(PreVote {
    round;
    campaign_term;
    last;
});
fields!(PreVoteReply {
    round;
    granted;
});
fields!(RequestVote {
    last;
    // Without this field, voters that have contact with the leader ignore a transfer's vote
    // request.
    authorised_by since 1 or None;
});
fields!(VoteReply {
    granted;
});
fields!(AppendEntries {
    previous;
    commit;
    round;
    void_transfer;
    entries;
});
fields!(AppendReply {
    round;
    result;
    // The older format has no promise not to elect another leader, so the leader cannot base a
    // lease on this follower.
    promise_ns since 1 or 0;
    // An unknown applied index counts as 0, so such a follower may not qualify as a transfer
    // target.
    applied since 1 or LogIndex::ZERO;
});
fields!(TimeoutNow {
    transfer;
    last;
});
fields!(TransferRefused {
    transfer;
    reason;
});
fields!(ReadIndex {
    context;
});
fields!(ReadIndexReply {
    context;
    index;
});
fields!(InstallMeta {
    round;
    meta;
});
fields!(NotMember {
    commit;
    configuration_index;
});
fields!(Disks {
    bindings;
});

/// The minimum encoded size of a binding: two numbers and a disk id.
const BINDING_BYTES_MIN: usize = 6;

impl Part for Vec<DiskBinding> {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u64).put(out);
        for binding in self {
            binding.put(out);
        }
    }

    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        let count = cursor.count(BINDING_BYTES_MIN, BINDINGS_MAX)?;
        (0..count).map(|_| DiskBinding::get(cursor)).collect()
    }
}

/// Declares the message kinds. Each line is `number Kind;`, with `since N` if wire version `N`
/// introduced it.
macro_rules! kinds {
    ($($number:literal $kind:ident $(since $since:literal)?;)*) => {
        /// The wire number, name and first wire version of every message kind.
        pub const MESSAGE_KINDS: &[(u8, &str, u8)] =
            &[$(($number, stringify!($kind), 0 $(+ $since)?)),*];

        /// Returns the wire number of the message's kind.
        pub(crate) const fn kind(message: &Message) -> u8 {
            match message {
                $(Message::$kind(_) => $number,)*
            }
        }

        /// Returns the first wire version that has the message kind, or `None` if the number is
        /// unknown.
        pub(crate) const fn since(kind: u8) -> Option<u8> {
            match kind {
                $($number => Some(0 $(+ $since)?),)*
                _ => None,
            }
        }

        pub(crate) fn put(message: &Message, version: u8, out: &mut Vec<u8>) {
            match message {
                $(Message::$kind(body) => body.put(version, out),)*
            }
        }

        /// Returns whether `version` can encode `message` without losing any field's value.
        pub(crate) fn is_lossless(message: &Message, version: u8) -> bool {
            match message {
                $(Message::$kind(body) => body.is_lossless(version),)*
            }
        }

        /// Decodes a message of the given kind, or returns `None` if the kind is unknown.
        pub(crate) fn get(
            kind: u8,
            version: u8,
            cursor: &mut Cursor,
        ) -> Option<Result<Message, PartError>> {
            match kind {
                $($number => Some(Fields::get(version, cursor).map(Message::$kind)),)*
                _ => None,
            }
        }

        pub(crate) fn each(
            message: &Message,
            version: u8,
            visit: &mut dyn FnMut(&'static str, &[u8]),
        ) {
            match message {
                $(Message::$kind(body) => body.each(version, visit),)*
            }
        }
    };
}

kinds! {
    1 PreVote;
    2 PreVoteReply;
    3 RequestVote;
    4 VoteReply;
    5 AppendEntries;
    6 AppendReply;
    7 TimeoutNow;
    8 TransferRefused since 1;
    9 ReadIndex since 1;
    10 ReadIndexReply since 1;
    11 InstallMeta;
    12 NotMember;
    13 Disks since 1;
}

/// Checks that `version` supports the kind of `message` and the kinds of all its entries.
pub(crate) fn expressible(message: &Message, version: u8) -> Result<(), NotInVersion> {
    let kind = kind(message);
    if since(kind).is_none_or(|introduced| version < introduced) {
        return Err(NotInVersion::Message { kind, version });
    }

    if let Message::AppendEntries(append) = message
        && version < super::VERSION_MAX
    {
        for EntryRef { position, entry } in append.entries.iter() {
            let kind = entry.kind;
            if kind.is_known(super::VERSION_MAX) && !kind.is_known(version) {
                let index = position.index;
                return Err(NotInVersion::Entry { index, kind: kind.0, version });
            }
        }
    }
    Ok(())
}
