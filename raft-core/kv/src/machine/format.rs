//! The encoding of commands, replies and snapshots. `docs/reference/state-machines.md` specifies it.

use std::{collections::HashMap, iter, sync::Arc};

use bytes::Bytes;
use raft_core::{
    rsm::{Codec, EventBounds, Format, FormatError, KeyedReplies, Machine, Pages, Pieces, Reader},
    wire::CursorError,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    Command, Event, Extended, Keyspace, PAGE_BYTES, Reply,
    expiries::Expiries,
    extended::ADDED_TAG,
    history::{History, SHARED_BYTES_MIN},
    locks::Waiters,
    replaced::Replaced,
};

/// The first part of a snapshot from version 2 on.
#[derive(Serialize, Deserialize)]
struct Head {
    now_ns: u64,
    quota_bytes: u64,
    waiters: Waiters,
    /// The bounds of the history and its number of changes, once it has started.
    history: Option<(EventBounds, u64)>,
}

pub(super) fn encode(value: &impl Serialize) -> Vec<u8> {
    // Postcard fails only for sequences of unknown length, which these types do not have.
    postcard::serialize_with_flavor(value, Vec::with_capacity(64)).unwrap_or_default()
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, FormatError> {
    postcard::from_bytes_exact(bytes).map_err(|_| CursorError::Value.into())
}

/// Appends `value` with its length in front.
fn write_part(value: &impl Serialize, out: &mut Vec<u8>) {
    Bytes::from(encode(value)).write(out);
}

fn read_part<T: DeserializeOwned>(from: &mut Pieces<'_>) -> Result<T, FormatError> {
    decode(&from.read::<Bytes>()?)
}

fn write<B: Codec, A: Serialize>(value: &Extended<B, A>, out: &mut Vec<u8>) {
    match value {
        Extended::Base(base) => base.write(out),
        Extended::Added(added) => {
            out.push(ADDED_TAG);
            out.extend(encode(added));
        }
    }
}

fn read<B: Codec, A: DeserializeOwned>(
    from: &mut Reader<'_>,
) -> Result<Extended<B, A>, FormatError> {
    match from.as_slice() {
        [ADDED_TAG, added @ ..] => decode(added).map(Extended::Added),
        _ => Ok(Extended::Base(from.last()?)),
    }
}

/// Encodes the history. A large value is left out if the store still has it under the same key, which
/// the newest change of that key shows.
fn encode_history(events: Vec<(u64, Arc<Event>)>) -> impl Iterator<Item = Bytes> {
    let mut current = HashMap::new();
    let mut are_shared = Vec::with_capacity(events.len());
    for (_, event) in events.iter().rev() {
        let value = event.written.as_ref().map(|(_, value)| value);
        let large = value.filter(|value| value.len() >= SHARED_BYTES_MIN);
        let newest = *current.entry(&event.key).or_insert(large);
        are_shared.push(large.is_some() && large == newest);
    }

    let mut events = events.into_iter().zip(are_shared.into_iter().rev());
    iter::from_fn(move || {
        let mut piece = Vec::new();
        while (piece.len() as u64) < PAGE_BYTES
            && let Some(((time_ns, event), is_shared)) = events.next()
        {
            let Event { position, key, written } = &*event;
            let omitted = Bytes::new();
            let written = written
                .as_ref()
                .map(|(version, value)| (version, if is_shared { &omitted } else { value }));
            write_part(&(time_ns, (position, key, written), is_shared), &mut piece);
        }
        (!piece.is_empty()).then(|| piece.into())
    })
}

impl Keyspace {
    /// Captures the state in the format of `version`, so that servers with older code can load it.
    fn capture_version(&self, version: u32) -> Result<<Self as Format>::Capture, FormatError> {
        if version < 2 {
            return Ok(Box::new(self.kv.capture()?));
        }

        let history = self.history.as_ref();
        let fields = Head {
            now_ns: self.now_ns,
            quota_bytes: self.quota.stored_bytes,
            waiters: self.waiters.clone(),
            history: history.map(|history| (history.log.bounds(), history.log.iter().len() as u64)),
        };
        let mut head = Vec::new();
        write_part(&fields, &mut head);
        if version >= 3 {
            write_part(&(&self.deleted_versions, &self.quota.fitting_bytes), &mut head);
        }

        // Commands wait only for this copy, because the first piece is requested on another thread.
        let events = history
            .map(|history| history.log.iter().map(|(at, event)| (at, Arc::clone(event))).collect());
        let events = events.into_iter().flat_map(encode_history);
        let pieces = iter::once(head.into())
            .chain(events)
            .chain(self.expiries.by_key.capture(Vec::new()))
            .chain(self.outcomes.capture())
            .chain(self.kv.capture()?);
        Ok(Box::new(pieces))
    }
}

impl Format for Keyspace {
    type Capture = Box<dyn Iterator<Item = Bytes> + Send>;

    const HAS_CANONICAL_DIGEST: bool = true;

    fn write_command(command: &Command, out: &mut Vec<u8>) -> Result<(), FormatError> {
        write(command, out);
        Ok(())
    }

    fn read_command(from: &mut Reader<'_>) -> Result<Command, FormatError> {
        read(from)
    }

    fn write_reply(reply: &Reply, out: &mut Vec<u8>) -> Result<(), FormatError> {
        write(reply, out);
        Ok(())
    }

    fn read_reply(from: &mut Reader<'_>) -> Result<Reply, FormatError> {
        read(from)
    }

    fn capture(&self) -> Result<Self::Capture, FormatError> {
        self.capture_version(Self::VERSION)
    }

    fn capture_as(&self, version: u32) -> Option<Self::Capture> {
        self.capture_version(version).ok()
    }

    fn size_hint(&self) -> Option<u64> {
        let history_bytes = self.history.as_ref().map_or(0, |history| history.log.bytes());
        Some(self.kv.size_hint()? + history_bytes + self.outcomes.bytes())
    }

    fn restore(&mut self, version: u32, state: Bytes) -> Result<(), FormatError> {
        self.restore_from_pieces(version, &mut state.into())
    }

    fn restore_from_pieces(
        &mut self,
        version: u32,
        state: &mut Pieces<'_>,
    ) -> Result<(), FormatError> {
        // Drop the old state first, so that two states are never in memory together.
        *self = Self { subscribers: Arc::clone(&self.subscribers), ..Self::default() };
        self.subscribers.interrupt();

        let mut events: Vec<(u64, Arc<Event>, bool)> = Vec::new();
        if version >= 2 {
            let Head { now_ns, quota_bytes, waiters, history } = read_part(state)?;
            self.now_ns = now_ns;
            self.quota.stored_bytes = quota_bytes;
            self.waiters = waiters;
            if version >= 3 {
                (self.deleted_versions, self.quota.fitting_bytes) = read_part(state)?;
            }
            if let Some((bounds, count)) = history {
                self.history = Some(History::with(bounds));
                events = (0..count).map(|_| read_part(state)).collect::<Result<_, _>>()?;
            }
            self.expiries = Expiries::new(Pages::read_next(state)?);
            self.outcomes = KeyedReplies::read_next(state)?;
        }
        self.kv.restore_from_pieces(1, state)?;

        let Some(history) = &mut self.history else { return Ok(()) };
        self.replaced = Replaced::after(history.revision());
        for (time_ns, mut event, is_shared) in events {
            if is_shared
                && let Event { key, written: Some((_, value)), .. } = Arc::make_mut(&mut event)
            {
                *value = self.kv.get(key).ok_or(CursorError::Value)?.value.clone();
            }
            history.push(time_ns, event);
        }
        Ok(())
    }
}
