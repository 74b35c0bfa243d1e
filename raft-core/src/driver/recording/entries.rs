//! The encoding of log entries, which stores each entry of a part once.
//!
//! A leader appends an entry, writes it, sends it to every follower and applies it. Only the first of
//! these stores the entry, and the others name its position.

use alloc::{collections::BTreeMap, vec::Vec};

use crate::{
    Entry, EntryKind, LogIndex, LogPosition, Term,
    base::cursor::{Cursor, CursorError},
    wire::part::Part,
};

/// The memory for the entries that a writer remembers. It stores an older entry again.
const KNOWN_BYTES_MAX: u64 = 16 << 20;
/// The approximate memory of a remembered entry without its payload.
const ENTRY_BYTES: u64 = 128;

/// The entries that a part has stored so far. A reader remembers all of them.
#[derive(Clone, Debug, Default)]
pub(super) struct KnownEntries {
    latest: BTreeMap<LogIndex, (Term, Entry)>,
    bytes: u64,
    /// The timestamp of the entry that was stored last.
    stamp: u64,
}

impl KnownEntries {
    /// Appends `entries` as spans of consecutive entries that have one term, and that are either all
    /// known or all new.
    pub(super) fn put<'a>(
        &mut self,
        entries: impl Iterator<Item = (LogPosition, &'a Entry)>,
        out: &mut Vec<u8>,
    ) {
        let entries: Vec<_> =
            entries.map(|(at, entry)| (at, entry, self.lookup(at) == Some(entry))).collect();
        let spans = entries.chunk_by(|(previous, _, was_known), (at, _, is_known)| {
            was_known == is_known && *at == next(*previous)
        });

        for span in spans {
            let Some((first, _, is_known)) = span.first() else { continue };
            (span.len() as u64).put(out);
            first.put(out);
            is_known.put(out);
            if !is_known {
                span.iter().for_each(|(at, entry, _)| self.put_new(*at, entry, out));
            }
        }
        0_u64.put(out);

        while self.bytes > KNOWN_BYTES_MAX
            && let Some((_, (_, oldest))) = self.latest.pop_first()
        {
            self.bytes = self.bytes.saturating_sub(memory_of(&oldest));
        }
    }

    pub(super) fn get(
        &mut self,
        cursor: &mut Cursor,
    ) -> Result<Vec<(LogPosition, Entry)>, CursorError> {
        let mut entries = Vec::new();
        loop {
            let count = cursor.u64()?;
            if count == 0 {
                return Ok(entries);
            }

            let mut at = LogPosition::get(cursor)?;
            let is_known = cursor.flag()?;
            at.index.0.checked_add(count).ok_or(CursorError::Count)?;
            for _ in 0..count {
                let entry = if is_known {
                    self.lookup(at).ok_or(CursorError::Value)?.clone()
                } else {
                    self.get_new(at, cursor)?
                };
                entries.push((at, entry));
                at = next(at);
            }
        }
    }

    fn lookup(&self, at: LogPosition) -> Option<&Entry> {
        let (term, entry) = self.latest.get(&at.index)?;
        (*term == at.term).then_some(entry)
    }

    fn put_new(&mut self, at: LogPosition, entry: &Entry, out: &mut Vec<u8>) {
        entry.kind.0.put(out);
        entry.stamp.wrapping_sub(self.stamp).put(out);
        entry.label.put(out);
        entry.payload.put(out);
        self.remember(at, entry);
    }

    fn get_new(&mut self, at: LogPosition, cursor: &mut Cursor) -> Result<Entry, CursorError> {
        let entry = Entry {
            kind: EntryKind(cursor.u8()?),
            stamp: self.stamp.wrapping_add(cursor.u64()?),
            label: cursor.u64()?,
            payload: Part::get(cursor)?,
        };
        self.remember(at, &entry);
        Ok(entry)
    }

    fn remember(&mut self, at: LogPosition, entry: &Entry) {
        self.stamp = entry.stamp;
        self.bytes = self.bytes.saturating_add(memory_of(entry));
        if let Some((_, replaced)) = self.latest.insert(at.index, (at.term, entry.clone())) {
            self.bytes = self.bytes.saturating_sub(memory_of(&replaced));
        }
    }
}

const fn next(at: LogPosition) -> LogPosition {
    LogPosition::new(at.term, at.index.next())
}

const fn memory_of(entry: &Entry) -> u64 {
    entry.len_bytes().saturating_add(ENTRY_BYTES)
}
