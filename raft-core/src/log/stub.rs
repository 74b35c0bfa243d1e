//! Stubs, the payload-free form of entries that witnesses store.
//!
//! A witness needs to compare log positions but never applies commands. It therefore stores
//! commands and queries with a digest in place of the payload. Entries that the node itself
//! interprets, such as configurations, are stored in full.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::{
    base::rng::mix,
    log::{
        entries::Entries,
        entry::{Entry, EntryKind, Run},
    },
};

const PAYLOAD_DIGEST_SEED: u64 = u64::from_be_bytes(*b"witness\0");

/// Returns the digest that a witness (a voter that stores no commands) keeps in place of `payload`.
/// The function is part of the storage format and will not change.
#[must_use]
pub fn payload_digest(payload: &[u8]) -> u64 {
    let start = mix(PAYLOAD_DIGEST_SEED, payload.len() as u64);
    let (words, rest) = payload.as_chunks();
    let digest = words.iter().fold(start, |digest, word| mix(digest, u64::from_le_bytes(*word)));
    if rest.is_empty() {
        return digest;
    }
    mix(digest, rest.iter().rev().fold(0_u64, |word, byte| (word << 8) | u64::from(*byte)))
}

/// Returns the form of `entry` that a witness stores.
fn stub(entry: &Entry) -> Entry {
    let has_user_payload = matches!(entry.kind, EntryKind::COMMAND | EntryKind::QUERY);
    if !has_user_payload {
        return entry.clone();
    }

    let digest = payload_digest(&entry.payload).to_le_bytes();
    let kind = EntryKind(entry.kind.0 | EntryKind::STUB);
    Entry { kind, payload: Bytes::copy_from_slice(&digest), ..*entry }
}

/// Converts `entries` to the form that is sent to a witness.
pub(crate) fn stubs(entries: &Entries) -> Entries {
    let mut out = Entries::EMPTY;
    for run in entries.runs() {
        let kept: Vec<Entry> = run.as_slice().iter().map(stub).collect();
        let Some(sealed) = Run::seal(run.term(), run.first(), kept) else { break };
        if out.push(sealed).is_err() {
            break;
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{LogIndex, LogPosition, Term};

    #[test]
    fn stubs_replace_only_the_payloads_of_commands_and_queries() {
        let entry = |kind, text: &'static str| Entry {
            kind,
            stamp: 7,
            label: 9,
            payload: Bytes::from_static(text.as_bytes()),
        };
        let kinds = [
            EntryKind::NOOP,
            EntryKind::COMMAND,
            EntryKind::CONFIGURATION,
            EntryKind::SETTINGS,
            EntryKind::QUERY,
            EntryKind::SKIP,
        ];
        let at = |index| LogPosition::new(Term(2 + index / 4), LogIndex(index));
        let whole = kinds.iter().zip(1..).map(|(kind, i)| (at(i), entry(*kind, "data")));
        let whole = Entries::collect(whole).unwrap();

        let out = stubs(&whole);
        assert_eq!((out.first(), out.last()), (whole.first(), whole.last()));
        for (before, after) in whole.iter().zip(out.iter()) {
            assert_eq!(before.position, after.position);
            assert_eq!((after.entry.stamp, after.entry.label), (7, 9));
            assert_eq!(after.entry.kind.base(), before.entry.kind);
            let dropped = matches!(before.entry.kind, EntryKind::COMMAND | EntryKind::QUERY);
            assert_eq!(after.entry.kind.is_stub(), dropped, "{}", before.entry.kind);
            let kept = &after.entry.payload[..];
            let want = if dropped { &payload_digest(b"data").to_le_bytes()[..] } else { b"data" };
            assert_eq!(kept, want);
        }

        assert_eq!(stubs(&out), out, "a stub of a stub is itself");
        assert!(stubs(&Entries::EMPTY).is_empty());
    }

    #[test]
    fn golden_digests() {
        let all: [&[u8]; 5] = [b"", b"\0", b"a", b"12345678", b"123456789"];
        let want = [
            0x0393_b918_3d20_a30a,
            0x564b_7b7c_e434_b33f,
            0xa2a4_4901_f0b8_300b,
            0xd24b_434a_6159_8d57,
            0x10c4_95e0_0b51_0b9a,
        ];
        assert_eq!(all.map(payload_digest), want);
    }
}
