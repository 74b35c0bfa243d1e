//! A replicated key-value store with versioned values.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    string::String,
    vec::Vec,
};

use bytes::Bytes;

use super::kv_types::{
    Change, Changed, Expect, Guard, Item, KvAnswer, KvCommand, KvLimits, KvQuery, KvRefusal,
    KvReply,
};
use crate::rsm::{
    Applying, Codec, Encoding, Format, FormatError, Machine, Pieces, Reader, Scope, SessionId,
    pages::{Captured, Pages},
};

const FNV_OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0100_0000_01b3;
/// The approximate size of an item in a snapshot, apart from its key, value and attributes.
const ITEM_BYTES: u64 = 24;

/// Receives each item that a command overwrites or deletes, with its key.
type OnReplaced<'a> = &'a mut dyn FnMut(Bytes, Item);

/// A key-value state machine with versioned values, compare-and-swap, transactions, range queries
/// and ephemeral keys.
///
/// # Examples
///
/// ```
/// use raft_core::rsm::{Applying, Machine, machines::*};
///
/// let mut kv = Kv::default();
/// let at = Applying::default();
/// kv.apply(&at, KvCommand::put("x", "1"));
/// let taken = KvCommand::cas(Expect::Absent, Change::put("x", "2"));
/// assert!(matches!(kv.apply(&at, taken), KvReply::Mismatch { current: Some((1, _)) }));
/// let KvAnswer::Item(Some(item)) = kv.query(KvQuery::get("x")) else { panic!() };
/// assert_eq!(item.value, "1");
/// ```
#[derive(Clone, Debug, Default)]
pub struct Kv {
    items: Pages<Bytes, Item>,
    /// An index of the ephemeral keys by owning session, derived from `items`.
    owned: BTreeSet<(SessionId, Bytes)>,
    limits: KvLimits,
    /// The result of [`Kv::data_bytes`], derived from `items`.
    data_bytes: u64,
}

/// Returns which of `shards` groups stores `key`: its 64-bit FNV-1a hash modulo `shards`. The
/// function will not change, and clients in other languages can reproduce it.
#[must_use]
pub fn shard(key: &[u8], shards: core::num::NonZeroU64) -> u64 {
    let hash = key
        .iter()
        .fold(FNV_OFFSET_BASIS, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(FNV_PRIME));
    hash % shards
}

/// Returns the size of a value together with its attributes.
fn value_bytes(value: &Bytes, meta: &BTreeMap<String, String>) -> u64 {
    let meta = meta.iter().map(|(name, value)| name.len().saturating_add(value.len()));
    meta.fold(value.len(), usize::saturating_add) as u64
}

fn item_bytes(key_bytes: usize, item: &Item) -> u64 {
    value_bytes(&item.value, &item.meta).saturating_add(key_bytes as u64)
}

fn satisfies(item: Option<&Item>, expect: &Expect) -> bool {
    match expect {
        Expect::Absent => item.is_none(),
        Expect::Present => item.is_some(),
        Expect::Version(version) => item.is_some_and(|item| item.version == *version),
        Expect::Modified(index) => item.is_some_and(|item| item.modified == *index),
        Expect::Value(value) => item.is_some_and(|item| item.value == *value),
    }
}

/// Direct access for a state machine that wraps this one.
impl Kv {
    /// Returns the item of `key`.
    #[must_use]
    pub fn get(&self, key: &Bytes) -> Option<&Item> {
        self.items.get(key)
    }

    /// Replaces the [`Item::version`] of `key`, if the key exists.
    pub fn set_version(&mut self, key: &Bytes, version: u64) {
        if let Some(item) = self.items.get_mut(key) {
            item.version = version;
        }
    }

    /// Iterates over the keys from `from` onwards, in ascending order.
    pub fn iter_from(&self, from: &Bytes) -> impl Iterator<Item = (&Bytes, &Item)> {
        self.items.range_from(from)
    }

    /// Iterates over the ephemeral keys of `session`, in ascending order.
    pub fn keys_owned_by(&self, session: SessionId) -> impl Iterator<Item = &Bytes> {
        let from = self.owned.range((session, Bytes::new())..);
        from.take_while(move |(owner, _)| *owner == session).map(|(_, key)| key)
    }

    /// Returns whether any key is ephemeral.
    #[must_use]
    pub fn has_ephemeral_keys(&self) -> bool {
        !self.owned.is_empty()
    }

    /// Returns the number of keys.
    #[must_use]
    pub const fn key_count(&self) -> u64 {
        self.items.len()
    }

    /// Returns the total size of all keys, values and attributes.
    #[must_use]
    pub const fn data_bytes(&self) -> u64 {
        self.data_bytes
    }

    /// Returns the current size limits.
    #[must_use]
    pub const fn limits(&self) -> KvLimits {
        self.limits
    }

    /// Applies `command` like [`Machine::apply`], and passes each item that it overwrites or deletes to
    /// `on_replaced`, with its key.
    pub fn apply_with(
        &mut self,
        at: &Applying,
        command: KvCommand,
        on_replaced: &mut dyn FnMut(Bytes, Item),
    ) -> KvReply {
        let reply = match command {
            KvCommand::Set(change) => self.set(at, change, on_replaced),
            KvCommand::Cas { expect, change } => {
                let item = self.items.get(change.key());
                if satisfies(item, &expect) {
                    self.set(at, change, on_replaced)
                } else {
                    KvReply::Mismatch { current: item.map(|item| (item.version, item.modified)) }
                }
            }
            KvCommand::Transact { guards, then, otherwise } => {
                self.transact(at, &guards, then, otherwise, on_replaced)
            }
            KvCommand::SetLimits(limits) => {
                let previous = core::mem::replace(&mut self.limits, limits);
                if previous.items_max != limits.items_max {
                    // This limits every range query. Returning early fires all watches.
                    return KvReply::LimitsSet;
                }
                KvReply::LimitsSet
            }
        };

        at.unchanged(); // Only the keys reported above have changed.
        reply
    }
}

impl Kv {
    fn decode(from: &mut Pieces<'_>) -> Result<Self, FormatError> {
        let limits = from.read()?;
        Ok(Self::from_items(Pages::read(from)?, limits))
    }

    /// Creates a store with these items.
    #[doc(hidden)]
    #[must_use]
    pub fn from_items(items: Pages<Bytes, Item>, limits: KvLimits) -> Self {
        let owner = |(key, item): (&Bytes, &Item)| Some((item.owner?, key.clone()));
        let owned = items.iter().filter_map(owner).collect();
        let sizes = items.iter().map(|(key, item)| item_bytes(key.len(), item));
        let data_bytes = sizes.fold(0, u64::saturating_add);
        Self { items, owned, limits, data_bytes }
    }

    /// Returns whether `key` satisfies `expect`.
    #[must_use]
    pub fn holds(&self, key: &Bytes, expect: &Expect) -> bool {
        satisfies(self.items.get(key), expect)
    }

    /// Validates one change. A command applies none of its changes unless all are valid.
    fn validate(&self, at: &Applying, change: &Change) -> Result<(), KvRefusal> {
        let (size_bytes, ephemeral) = match change {
            Change::Put { value, meta, ephemeral, .. } => (value_bytes(value, meta), *ephemeral),
            Change::Delete(_) => (0, false),
        };

        if change.key().len() as u64 > self.limits.key_bytes_max
            || size_bytes > self.limits.value_bytes_max
        {
            return Err(KvRefusal::TooLarge);
        }
        if ephemeral && at.session.is_none() { Err(KvRefusal::NeedsSession) } else { Ok(()) }
    }

    fn change(&mut self, at: &Applying, change: Change, on_replaced: OnReplaced<'_>) -> Changed {
        match change {
            Change::Put { key, value, meta, ephemeral } => {
                at.wrote(&key);
                let owner = if ephemeral { at.session } else { None };
                let index = at.index;
                // Cloning the key may allocate, so do it only for the index of ephemeral keys.
                let owned = owner.map(|owner| (owner, key.clone()));
                let key_bytes = key.len();
                let added = value_bytes(&value, &meta).saturating_add(key_bytes as u64);

                let old = self.items.replace(key, |old| Item {
                    value,
                    meta,
                    created: old.map_or(index, |old| old.created),
                    modified: index,
                    version: old.map_or(0, |old| old.version).saturating_add(1),
                    owner,
                });

                self.data_bytes = self.data_bytes.saturating_add(added);
                let previous = old.map(|(key, old)| self.forget(key, old, on_replaced));
                self.owned.extend(owned);

                let version = previous.unwrap_or(0).saturating_add(1);
                Changed::Put { previous, version, modified: index }
            }
            Change::Delete(key) => {
                let previous = self.items.remove(&key).map(|old| {
                    at.removed(&key);
                    self.forget(key, old, on_replaced)
                });
                Changed::Deleted { previous }
            }
        }
    }

    /// Updates the derived fields for an item that has left `items`, and returns its version.
    fn forget(&mut self, key: Bytes, old: Item, on_replaced: OnReplaced<'_>) -> u64 {
        self.data_bytes = self.data_bytes.saturating_sub(item_bytes(key.len(), &old));
        if let Some(owner) = old.owner {
            self.owned.remove(&(owner, key.clone()));
        }

        let version = old.version;
        on_replaced(key, old);
        version
    }

    fn set(&mut self, at: &Applying, change: Change, on_replaced: OnReplaced<'_>) -> KvReply {
        match self.validate(at, &change) {
            Ok(()) => KvReply::Done(self.change(at, change, on_replaced)),
            Err(why) => KvReply::Refused(why),
        }
    }

    fn transact(
        &mut self,
        at: &Applying,
        guards: &[Guard],
        then: Vec<Change>,
        otherwise: Vec<Change>,
        on_replaced: OnReplaced<'_>,
    ) -> KvReply {
        let count = guards.len().saturating_add(then.len()).saturating_add(otherwise.len());
        if count as u64 > self.limits.items_max {
            return KvReply::Refused(KvRefusal::TooMany);
        }

        let held = guards.iter().all(|guard| self.holds(&guard.key, &guard.expect));
        let branch = if held { then } else { otherwise };
        if let Err(why) = branch.iter().try_for_each(|change| self.validate(at, change)) {
            return KvReply::Refused(why);
        }

        let mut changed = Vec::with_capacity(branch.len());
        for change in branch {
            changed.push(self.change(at, change, on_replaced));
        }
        KvReply::Transacted { held, changed }
    }

    fn range(&self, from: &Bytes, to: Option<&Bytes>, limit: u64) -> KvAnswer {
        let limit = usize::try_from(limit.min(self.limits.items_max)).unwrap_or(usize::MAX);
        let below = |(key, _): &(&Bytes, &Item)| to.is_none_or(|to| *key < to);
        let mut found = self.items.range_from(from).take_while(below);
        let items = found.by_ref().take(limit).map(|(key, item)| (key.clone(), item.clone()));
        let items = items.collect();
        KvAnswer::Items { items, more: found.next().is_some() }
    }
}

impl Machine for Kv {
    type Command = KvCommand;
    type Reply = KvReply;
    type Query = KvQuery;
    type Answer = KvAnswer;

    const ENCODING: Encoding = Encoding::Postcard;

    fn apply(&mut self, at: &Applying, command: KvCommand) -> KvReply {
        self.apply_with(at, command, &mut |_, _| {})
    }

    fn query(&self, query: KvQuery) -> KvAnswer {
        match query {
            KvQuery::Get(key) => KvAnswer::Item(self.items.get(&key).cloned()),
            KvQuery::GetMany(keys) => {
                let limit = usize::try_from(self.limits.items_max).unwrap_or(usize::MAX);
                let more = keys.len() > limit;
                let found = |key: Bytes| self.items.get(&key).cloned().map(|item| (key, item));
                let items = keys.into_iter().take(limit).filter_map(found).collect();
                KvAnswer::Items { items, more }
            }
            KvQuery::Range { from, to, limit } => self.range(&from, to.as_ref(), limit),
            KvQuery::Count => KvAnswer::Count(self.items.len()),
        }
    }

    fn session_ended(&mut self, at: &Applying, session: SessionId) {
        while let Some((owner, key)) = self.owned.range((session, Bytes::new())..).next().cloned()
            && owner == session
        {
            at.removed(&key);
            if let Some(old) = self.items.remove(&key) {
                self.data_bytes = self.data_bytes.saturating_sub(item_bytes(key.len(), &old));
            }
            self.owned.remove(&(owner, key));
        }
        at.unchanged();
    }

    fn binds_to_session(command: &KvCommand) -> bool {
        let is_ephemeral = |change: &Change| matches!(change, Change::Put { ephemeral: true, .. });
        match command {
            KvCommand::Set(change) | KvCommand::Cas { change, .. } => is_ephemeral(change),
            KvCommand::Transact { then, otherwise, .. } => {
                then.iter().chain(otherwise).any(is_ephemeral)
            }
            KvCommand::SetLimits(_) => false,
        }
    }

    fn command_frees_space(command: &KvCommand) -> bool {
        let deletes = |change: &Change| matches!(change, Change::Delete(_));
        match command {
            KvCommand::Set(change) | KvCommand::Cas { change, .. } => deletes(change),
            KvCommand::Transact { then, otherwise, .. } => {
                then.iter().chain(otherwise).all(deletes)
            }
            KvCommand::SetLimits(_) => false,
        }
    }

    fn scope(query: &KvQuery) -> Scope {
        match query {
            KvQuery::Get(key) => Scope::Keys(alloc::vec![key.clone()]),
            KvQuery::GetMany(keys) => Scope::Keys(keys.clone()),
            KvQuery::Range { from, to, .. } => Scope::Range(from.clone(), to.clone()),
            KvQuery::Count => Scope::Everything,
        }
    }
}

impl Format for Kv {
    type Capture = Captured<Bytes, Item>;

    const HAS_CANONICAL_DIGEST: bool = true;

    fn write_command(command: &KvCommand, out: &mut Vec<u8>) -> Result<(), FormatError> {
        command.write(out);
        Ok(())
    }

    fn read_command(from: &mut Reader<'_>) -> Result<KvCommand, FormatError> {
        Ok(from.last()?)
    }

    fn write_reply(reply: &KvReply, out: &mut Vec<u8>) -> Result<(), FormatError> {
        reply.write(out);
        Ok(())
    }

    fn read_reply(from: &mut Reader<'_>) -> Result<KvReply, FormatError> {
        Ok(from.last()?)
    }

    fn capture(&self) -> Result<Self::Capture, FormatError> {
        Ok(self.items.capture(self.limits.to_bytes()))
    }

    fn size_hint(&self) -> Option<u64> {
        Some(self.data_bytes.saturating_add(self.key_count().saturating_mul(ITEM_BYTES)))
    }

    fn restore(&mut self, _: u32, state: Bytes) -> Result<(), FormatError> {
        *self = Self::decode(&mut state.into())?;
        Ok(())
    }

    fn restore_from_pieces(&mut self, _: u32, state: &mut Pieces<'_>) -> Result<(), FormatError> {
        // Drop the old state first, so that two states are never in memory together.
        *self = Self::default();
        *self = Self::decode(state)?;
        Ok(())
    }
}
