//! The application that the system `layer` replicates, built from the core's `Kv` and `Locks`.
//!
//! The application also records its effects for the checker. That record is not replicated.

use std::{
    panic::resume_unwind,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use raft_core::{
    rsm::{
        Applying, Codec, Format, Machine, Reader, Scope, SessionId,
        machines::{
            Change, Changed, Expect, Kv, KvAnswer, KvCommand, KvQuery, KvReply, LockCommand, Locks,
        },
    },
    wire::CursorError,
};

use super::{Command, Deed, Found, Query, Reply, model::call_of};
use crate::workload::kv::Call;

/// The name of the only lock.
const LOCK: Bytes = Bytes::from_static(b"lock");

/// A state machine with the workload's keys, one lock, and an ephemeral key per registered session.
#[derive(Debug, Default)]
pub(super) struct App {
    kv: Kv,
    locks: Locks,
    deeds: Mutex<Vec<Deed>>,
    is_broken: AtomicBool,
}

/// The payload of a panic that the simulator has injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Injected {
    /// Every state machine fails at this command.
    Poison,
    /// Only this state machine has failed.
    Broken,
}

/// Encodes a workload key as a key of the store.
pub(super) fn key_of(key: u32) -> Bytes {
    Bytes::copy_from_slice(&key.to_be_bytes())
}

fn member(session: SessionId) -> Bytes {
    Bytes::from(format!("member/{}", session.0))
}

fn tokens(value: &Bytes) -> Vec<u64> {
    let (words, _) = value.as_chunks();
    words.iter().map(|word| u64::from_le_bytes(*word)).collect()
}

fn value_of(token: u64) -> Bytes {
    Bytes::copy_from_slice(&token.to_le_bytes())
}

impl Query {
    /// Returns the key on which the query's result depends.
    pub(super) fn key(&self) -> Bytes {
        match self {
            Self::Key(key) => key_of(*key),
            Self::Member(session) => member(*session),
            Self::Lock => LOCK,
        }
    }
}

impl App {
    /// Removes and returns the effects recorded since the previous call.
    pub(super) fn take_effects(&self) -> Vec<Deed> {
        core::mem::take(&mut self.deeds())
    }

    fn deeds(&self) -> MutexGuard<'_, Vec<Deed>> {
        self.deeds.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets whether the state machine panics at its next command.
    pub(super) fn set_broken(&self, is_broken: bool) {
        self.is_broken.store(is_broken, Ordering::Relaxed);
    }

    /// Returns the sessions that own an ephemeral key.
    pub(super) fn owners(&self) -> Vec<SessionId> {
        let from = Bytes::from_static(b"member/");
        let to = Some(Bytes::from_static(b"member0"));
        match self.kv.query(KvQuery::Range { from, to, limit: u64::MAX }) {
            KvAnswer::Items { items, .. } => {
                items.into_iter().filter_map(|(_, item)| item.owner).collect()
            }
            _ => Vec::new(),
        }
    }

    fn record(&self, effect: Deed) {
        self.deeds().push(effect);
    }

    fn set(&mut self, at: &Applying, command: KvCommand, key: Bytes) -> KvReply {
        let reply = self.kv.apply(at, command);
        let changed = match &reply {
            KvReply::Done(Changed::Put { .. }) => true,
            KvReply::Done(Changed::Deleted { previous }) => previous.is_some(),
            _ => false,
        };
        if changed {
            self.record(Deed::Changed { key, index: at.index });
        }
        reply
    }

    /// Applies `call`. Returns whether a compare-and-set succeeded, or `None` for other calls.
    fn call(&mut self, at: &Applying, call: &Call) -> Option<bool> {
        let key = key_of(call.key());
        let command = match call {
            Call::Get { .. } => return None,
            Call::Put { value, .. } => KvCommand::put(key.clone(), value_of(*value)),
            Call::Delete { .. } => KvCommand::delete(key.clone()),
            Call::Append { value, .. } => {
                let mut list = match self.kv.query(KvQuery::Get(key.clone())) {
                    KvAnswer::Item(Some(item)) => item.value.to_vec(),
                    _ => Vec::new(),
                };
                list.extend_from_slice(&value.to_le_bytes());
                KvCommand::put(key.clone(), list)
            }
            Call::Cas { old, new, .. } => {
                let expect = old.map_or(Expect::Absent, |old| Expect::Value(value_of(old)));
                KvCommand::cas(expect, Change::put(key.clone(), value_of(*new)))
            }
        };

        let reply = self.set(at, command, key);
        matches!(call, Call::Cas { .. }).then_some(matches!(reply, KvReply::Done(_)))
    }

    /// Runs `work` on the locks, and records a change of the lock's holder or queue.
    fn with_lock<T>(&mut self, at: &Applying, work: impl FnOnce(&mut Locks) -> T) -> T {
        let before = self.locks.query(LOCK);
        let result = work(&mut self.locks);
        if self.locks.query(LOCK) != before {
            self.record(Deed::Changed { key: LOCK, index: at.index });
        }
        result
    }
}

impl Machine for App {
    type Command = Command;
    type Reply = Reply;
    type Query = Query;
    type Answer = Found;

    fn apply(&mut self, at: &Applying, command: Command) -> Reply {
        let mut reply = Reply { op: None, swapped: None, lock: None };
        match (command, at.session) {
            // The server catches these panics. `resume_unwind` skips the panic hook.
            (Command::Poison, _) => resume_unwind(Box::new(Injected::Poison)),
            _ if self.is_broken.load(Ordering::Relaxed) => {
                resume_unwind(Box::new(Injected::Broken))
            }
            (Command::Call(op), _) => {
                self.record(Deed::Ran { op, index: at.index });
                reply.op = Some(op);
                reply.swapped = self.call(at, &call_of(op));
            }
            (Command::Register, Some(session)) => {
                let key = member(session);
                self.set(at, KvCommand::Set(Change::put_ephemeral(key.clone(), "here")), key);
            }
            (Command::Register, None) => {}
            (Command::Acquire, _) => {
                let acquire = |locks: &mut Locks| locks.apply(at, LockCommand::Acquire(LOCK));
                reply.lock = Some(self.with_lock(at, acquire));
            }
            (Command::Release, _) => {
                let release = |locks: &mut Locks| locks.apply(at, LockCommand::Release(LOCK));
                reply.lock = Some(self.with_lock(at, release));
            }
        }

        at.unchanged();
        reply
    }

    fn query(&self, query: Query) -> Found {
        let item = |key: Bytes| match self.kv.query(KvQuery::Get(key)) {
            KvAnswer::Item(item) => item,
            _ => None,
        };
        match query {
            Query::Key(key) => Found::Tokens(item(key_of(key)).map(|item| tokens(&item.value))),
            Query::Member(session) => Found::Member(item(member(session)).is_some()),
            Query::Lock => Found::Holder(self.locks.query(LOCK).map(|lock| lock.holder)),
        }
    }

    fn scope(query: &Query) -> Scope {
        Scope::Keys(vec![query.key()])
    }

    fn session_ended(&mut self, at: &Applying, session: SessionId) {
        let index = at.index;
        self.record(Deed::Ended { session, index });

        let before = self.query(Query::Member(session));
        self.kv.session_ended(at, session);
        if before != self.query(Query::Member(session)) {
            self.record(Deed::Changed { key: member(session), index });
        }

        self.with_lock(at, |locks| locks.session_ended(at, session));
    }
}

impl Codec for Command {
    fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Call(op) => {
                out.push(0);
                op.write(out);
            }
            Self::Register => out.push(1),
            Self::Acquire => out.push(2),
            Self::Release => out.push(3),
            Self::Poison => out.push(4),
        }
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        Ok(match from.tag()? {
            0 => Self::Call(from.read()?),
            1 => Self::Register,
            2 => Self::Acquire,
            3 => Self::Release,
            4 => Self::Poison,
            other => return Err(CursorError::Tag(other)),
        })
    }
}

impl Codec for Reply {
    fn write(&self, out: &mut Vec<u8>) {
        self.op.write(out);
        self.swapped.write(out);
        self.lock.write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        Ok(Self { op: from.read()?, swapped: from.read()?, lock: from.read()? })
    }
}

/// Encodes the keys and the locks, but not the recorded effects or the injected failure.
impl Codec for App {
    fn write(&self, out: &mut Vec<u8>) {
        let pieces = self.kv.capture().into_iter().flatten();
        Bytes::from(pieces.flatten().collect::<Vec<u8>>()).write(out);
        self.locks.write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        let state: Bytes = from.read()?;
        let mut app = Self::default();
        app.kv.restore(Kv::VERSION, state).map_err(|_| CursorError::Value)?;
        app.locks = from.read()?;
        Ok(app)
    }
}
