//! Corruption of the payload of one entry, in the segments that `docs/reference/data-directory.md`
//! specifies.

use std::ops::Range;

use raft_core::{LogIndex, wire::decode_entries};

use super::Disk;
use crate::random::stream::Stream;

const RECORDS_START: usize = 40;
const HEADER_BYTES: usize = 32;
const KIND_OF_ENTRIES: u8 = 6;
/// The size of the first and last index at the start of the body.
const RANGE_BYTES: usize = 16;
/// The size of the number of checksums, and of each checksum.
const CHECKSUM_BYTES: usize = 4;

/// Returns the index and the place of each command's payload that the main group has in `segment`.
fn payloads(segment: &[u8]) -> Vec<(LogIndex, Range<usize>)> {
    let number =
        |bytes: &[u8]| bytes.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte));
    let mut payloads = Vec::new();

    let mut start = RECORDS_START;
    while let Some(header) = segment.get(start..start + HEADER_BYTES)
        && (1..=start as u64).contains(&number(&header[24..]))
        && let end = start + HEADER_BYTES + number(&header[8..12]) as usize
        && let Some(body) = segment.get(start + HEADER_BYTES..end)
    {
        let is_main_group = number(&header[16..24]) >> 62 == 0;
        if header[12] == KIND_OF_ENTRIES
            && is_main_group
            && let Some((count, rest)) = body[RANGE_BYTES..].split_at_checked(CHECKSUM_BYTES)
            && let Some(encoded) = rest.get(number(count) as usize * CHECKSUM_BYTES..)
            && let Ok(entries) = decode_entries(encoded.to_vec().into())
        {
            let mut at = end - entries.len_bytes() as usize;
            for stored in entries.iter() {
                let place = at..at + stored.entry.payload.len();
                at = place.end;
                if !stored.entry.kind.is_mark() && !place.is_empty() {
                    payloads.push((stored.position.index, place));
                }
            }
        }
        start = end.next_multiple_of(8);
    }
    payloads
}

impl Disk {
    /// Flips a bit in the payload of a durable entry whose index `is_allowed`, and describes that.
    pub fn corrupt_payload(
        &self,
        is_allowed: impl Fn(LogIndex) -> bool,
        random: &mut Stream,
    ) -> Option<String> {
        let state = &mut *self.state();
        let mut candidates = Vec::new();
        for (name, inode) in state.names.iter().filter(|(name, _)| name.starts_with("journal-")) {
            let allowed = payloads(&state.files.get(inode)?.durable).into_iter();
            let allowed = allowed.filter(|(index, _)| is_allowed(*index));
            candidates.extend(allowed.map(|(index, place)| (index, place, name, inode)));
        }

        // The newest entries may be uncommitted, and are not covered by a snapshot.
        candidates.sort_by_key(|(index, ..)| *index);
        let choice =
            if random.one_in(1, 2) { 0 } else { random.below(candidates.len().max(1) as u64) };
        let (index, place, name, inode) = candidates.into_iter().nth_back(choice as usize)?;

        let at = place.start + random.below(place.len() as u64) as usize;
        let bit = 1 << random.below(8);
        state.files.get_mut(inode)?.alter(|data| {
            if let Some(byte) = data.get_mut(at) {
                *byte ^= bit;
            }
        });
        Some(format!("a bit of entry {index} is flipped, at byte {at} of {}/{name}", state.path))
    }
}
