//! The application of `--system runtime`: lists of numbers under keys, and the core's locks.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raft_core::rsm::{
    Applying, Codec, Encoding, Machine, Reader, Scope, Serde, SessionId,
    machines::{LockCommand, LockReply, LockState, Locks},
};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use super::Application;
use crate::{schedule::ClientOp, workload::kv::Call};

const LOCK_NAMES: [Bytes; 2] = [Bytes::from_static(b"a"), Bytes::from_static(b"b")];

/// The exclusive limit on the replicated time after which a key expires.
const EXPIRY_MAX_NS: u64 = 1_000_000_000;

/// The maximum number of filler bytes in a rare command, which may exceed a segment or a frame.
const OVERSIZED_BYTES: u32 = 12_000;

pub(super) struct Sample {
    /// The maximum number of filler bytes in a command, except in a rare oversized one.
    pub(super) padding: u32,
    /// The number of filler bytes in the state, so that a snapshot can take several chunks.
    pub(super) ballast: usize,
    pub(super) uses_calendar: bool,
}

/// The state machine in version `VERSION`. Version 2 adds the command that deletes a key.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct State<const VERSION: u32> {
    lists: BTreeMap<u32, Vec<u64>>,
    /// The filler of the last `Put`, so that snapshots vary in size.
    filler: Bytes,
    ballast: Bytes,
    /// The keys that are deleted at a replicated time.
    expiries: BTreeSet<(u64, u32)>,
    /// The latest calendar time, if the state machine uses the calendar.
    unix_ms: Option<u64>,
    /// The keys that are deleted at a calendar time.
    dates: BTreeSet<(u64, u32)>,
    #[serde(serialize_with = "write_locks", deserialize_with = "read_locks")]
    locks: Locks,
    /// The sessions that have used a lock and have not ended.
    lockers: BTreeSet<SessionId>,
}

fn write_locks<S: Serializer>(locks: &Locks, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_bytes(&locks.to_bytes())
}

fn read_locks<'de, D: Deserializer<'de>>(from: D) -> Result<Locks, D::Error> {
    Reader::new(&Bytes::deserialize(from)?).last().map_err(D::Error::custom)
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Command {
    Put { key: u32, value: u64, filler: Bytes },
    Append { key: u32, value: u64 },
    Swap { key: u32, old: Option<u64>, new: u64 },
    Delete { key: u32 },
    Lock(LockCommand),
    Expire { key: u32, after_ns: u64 },
}

#[derive(Serialize, Deserialize)]
pub(super) enum Reply {
    /// The last value of the key before the command.
    Previous(Option<u64>),
    Lock(LockReply),
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Query {
    List(u32),
    Lock(Bytes),
}

#[derive(Serialize, Deserialize)]
pub(super) enum Answer {
    List(Vec<u64>),
    Lock(Option<LockState>),
}

fn name_of(key: u32) -> Bytes {
    Bytes::copy_from_slice(&key.to_be_bytes())
}

impl<const VERSION: u32> State<VERSION> {
    /// Changes the list under `key`. `change` also gets the list's last value.
    fn edit(
        &mut self,
        at: &Applying,
        key: u32,
        change: impl FnOnce(&mut Vec<u64>, Option<u64>),
    ) -> Reply {
        let list = self.lists.entry(key).or_default();
        let previous = list.last().copied();
        change(list, previous);
        at.wrote(&name_of(key));
        Reply::Previous(previous)
    }
}

impl<const VERSION: u32> Machine for State<VERSION> {
    type Command = Command;
    type Reply = Reply;
    type Query = Query;
    type Answer = Answer;

    const VERSION: u32 = VERSION;
    /// The sizes in a plan are those of postcard.
    const ENCODING: Encoding = Encoding::Postcard;

    fn apply(&mut self, at: &Applying, command: Command) -> Reply {
        match command {
            Command::Put { key, value, filler } => {
                self.filler = filler;
                self.edit(at, key, |list, _| *list = vec![value])
            }
            Command::Append { key, value } => self.edit(at, key, |list, _| list.push(value)),
            Command::Swap { key, old, new } => self.edit(at, key, |list, last| {
                if last == old {
                    list.push(new);
                }
            }),
            Command::Delete { key } => self.edit(at, key, |list, _| list.clear()),
            Command::Expire { key, after_ns } => {
                match self.unix_ms.filter(|_| after_ns.is_multiple_of(2)) {
                    Some(unix_ms) => self.dates.insert((unix_ms + after_ns / 1_000_000, key)),
                    None => self.expiries.insert((at.now_ns + after_ns, key)),
                };
                self.edit(at, key, |_, _| {})
            }
            Command::Lock(command) => {
                if let Some(session) = at.session {
                    self.lockers.insert(session);
                }
                Reply::Lock(self.locks.apply(at, command))
            }
        }
    }

    fn query(&self, query: Query) -> Answer {
        match query {
            Query::List(key) => Answer::List(self.lists.get(&key).cloned().unwrap_or_default()),
            Query::Lock(name) => Answer::Lock(self.locks.query(name)),
        }
    }

    fn needs(command: &Command) -> u32 {
        if matches!(command, Command::Delete { .. }) { 2 } else { 1 }
    }

    fn session_ended(&mut self, at: &Applying, session: SessionId) {
        self.lockers.remove(&session);
        self.locks.session_ended(at, session);
    }

    fn replicated_deadline_ns(&self) -> Option<u64> {
        self.expiries.first().map(|(at_ns, _)| *at_ns)
    }

    fn replicated_tick(&mut self, at: &Applying) {
        if let Some((_, key)) = self.expiries.pop_first() {
            self.edit(at, key, |list, _| list.clear());
        }
    }

    fn calendar_since(&self) -> Option<u32> {
        self.unix_ms.and(Some(1))
    }

    fn calendar_tick(&mut self, at: &Applying, unix_ms: u64) {
        at.unchanged();
        self.unix_ms = Some(unix_ms);
        while let Some(&(_, key)) = self.dates.first().filter(|(due_ms, _)| *due_ms <= unix_ms) {
            self.dates.pop_first();
            self.edit(at, key, |list, _| list.clear());
        }
    }

    fn calendar_deadline_ms(&self) -> Option<u64> {
        self.dates.first().map(|(due_ms, _)| *due_ms)
    }

    fn command_frees_space(command: &Command) -> bool {
        matches!(command, Command::Delete { .. })
    }

    fn scope(query: &Query) -> Scope {
        match query {
            Query::List(key) => Scope::Keys(vec![name_of(*key)]),
            Query::Lock(name) => Locks::scope(name),
        }
    }

    fn to_older(&self, _version: u32) -> Option<Vec<u8>> {
        postcard::to_vec(self).ok()
    }
}

impl Sample {
    fn initial_state<const VERSION: u32>(&self) -> Serde<State<VERSION>> {
        let ballast = vec![0xa5; self.ballast].into();
        Serde(State { ballast, unix_ms: self.uses_calendar.then_some(0), ..State::default() })
    }

    /// Returns the command that corresponds to `call`. The random `word` sizes the filler of a `Put`.
    fn scheduled_command(&self, call: &Call, word: u64) -> Command {
        match *call {
            Call::Put { key, value } => {
                let is_oversized = (word >> 58) == 0; // One in 64.
                let bytes_max = if is_oversized { OVERSIZED_BYTES } else { self.padding };
                let len = (word >> 16) % (u64::from(bytes_max) + 1);
                Command::Put { key, value, filler: vec![0x5a; len as usize].into() }
            }
            Call::Append { key, value } => Command::Append { key, value },
            Call::Cas { key, old, new } => Command::Swap { key, old, new },
            Call::Delete { key } | Call::Get { key } => Command::Delete { key },
        }
    }
}

impl Application for Sample {
    type Machine = Serde<State<2>>;
    type OldMachine = Serde<State<1>>;

    fn machine(&self) -> Self::Machine {
        self.initial_state()
    }

    fn old_machine(&self) -> Self::OldMachine {
        self.initial_state()
    }

    fn command(&self, op: &ClientOp, word: u64) -> Command {
        let name = LOCK_NAMES[(word >> 8) as usize % LOCK_NAMES.len()].clone();
        // A schedule has no locks or expiries, so they replace five in sixteen of its writes.
        match word % 16 {
            0 | 1 => Command::Lock(LockCommand::Acquire(name)),
            2 => Command::Lock(LockCommand::TryAcquire(name)),
            3 => Command::Lock(LockCommand::Release(name)),
            4 => Command::Expire { key: op.call.key(), after_ns: (word >> 16) % EXPIRY_MAX_NS },
            _ => self.scheduled_command(&op.call, word),
        }
    }

    fn query(&self, op: &ClientOp, word: u64) -> Option<Query> {
        let name = LOCK_NAMES[(word >> 8) as usize % LOCK_NAMES.len()].clone();
        Some(if word.is_multiple_of(4) { Query::Lock(name) } else { Query::List(op.call.key()) })
    }

    fn invariant(&self, Serde(state): &Self::Machine) -> Result<(), String> {
        for name in LOCK_NAMES {
            let Some(lock) = state.locks.query(name) else { continue };
            let mut users = lock.waiting.iter().chain([&lock.holder]);
            if let Some(session) = users.find(|session| !state.lockers.contains(session)) {
                return Err(format!("{session} has ended, but holds or waits for a lock"));
            }
        }
        Ok(())
    }
}
