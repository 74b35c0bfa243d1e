//! A replicated lock service whose locks are released when their holder's session ends.

use alloc::{collections::BTreeMap, vec::Vec};

use bytes::Bytes;

use crate::{
    LogIndex,
    rsm::{
        Applying, Codec, Encoding, Machine, Reader, Scope, SessionId, codec::codec, pages::Pages,
    },
    wire::CursorError,
};

/// A placeholder for the queue number of a holder. Waiters count from 1.
const NOT_QUEUED: u64 = 0;

/// A state machine of named locks, which sessions hold or wait for. A released lock goes to the
/// session that has waited longest. Replicate it as `Plain<Locks>`.
///
/// A client whose session has expired may still believe that it holds a lock. Each grant therefore
/// has a fencing token that is higher than those that earlier holders of the lock received. Pass the
/// token to the protected resource, which should reject any token lower than the highest that it has
/// seen.
///
/// Each grant is reported as [`LockReply::Held`] only once, so two callers that share a session
/// cannot both acquire a lock. A further attempt of the holding session returns
/// [`LockReply::Taken`].
#[derive(Clone, Debug, Default)]
pub struct Locks {
    locks: BTreeMap<Bytes, Lock>,
    /// An index of the locks that each session holds or waits for, with its queue number. Derived
    /// from `locks`.
    wanted: BTreeMap<(SessionId, Bytes), u64>,
}

/// The state of one held lock. Queue numbers are stable, so removing a waiter does not renumber the
/// others.
#[derive(Clone, Debug)]
struct Lock {
    holder: SessionId,
    token: LogIndex,
    /// Whether the grant has been reported as [`LockReply::Held`]. This is `false` after the lock
    /// passes to a waiting session, until that session acquires it again.
    is_claimed: bool,
    /// The waiting sessions by queue number, which increases with arrival.
    waiting: Pages<u64, SessionId>,
    last_place: u64,
}

impl Lock {
    fn held(holder: SessionId, token: LogIndex) -> Self {
        Self { holder, token, is_claimed: true, waiting: Pages::default(), last_place: 0 }
    }

    /// Adds `session` to the end of the queue, and returns its queue number.
    fn enqueue(&mut self, session: SessionId) -> u64 {
        self.last_place = self.last_place.saturating_add(1);
        self.waiting.insert(self.last_place, session);
        self.last_place
    }

    fn state(&self) -> LockState {
        let waiting = self.waiting.iter().map(|(_, session)| *session).collect();
        LockState { holder: self.holder, token: self.token, waiting }
    }
}

/// The holder and the waiters of a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct LockState {
    /// The session that holds the lock.
    pub holder: SessionId,
    /// The holder's fencing token, which is the log index at which the lock was granted.
    pub token: LogIndex,
    /// The waiting sessions, starting with the next holder.
    pub waiting: Vec<SessionId>,
}

codec!(struct LockState { holder, token, waiting });

/// A command for [`Locks`]. It must be submitted within a session.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum LockCommand {
    /// Acquires the named lock, or joins its queue. Watch the name to learn when the holder
    /// changes.
    Acquire(Bytes),
    /// Acquires the named lock like `Acquire`, but never joins its queue.
    TryAcquire(Bytes),
    /// Releases the named lock, or leaves its queue.
    Release(Bytes),
}

codec!(enum LockCommand { 0 Acquire(name), 1 TryAcquire(name), 2 Release(name) });

/// The result of a [`LockCommand`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum LockReply {
    /// The session holds the lock.
    Held {
        /// The fencing token of the grant.
        token: LogIndex,
    },
    /// Another session holds the lock, and this session is in the queue.
    Waiting {
        /// The number of sessions ahead in the queue.
        before: u64,
    },
    /// The lock was already held, by another session or by another caller of this session. The
    /// command did not join the queue.
    Taken,
    /// The session no longer holds or waits for the lock.
    Released {
        /// Whether the session held or waited for the lock before this command.
        had: bool,
    },
    /// The command was not submitted within a session.
    NeedsSession,
}

codec!(enum LockReply {
    0 Held { token },
    1 Waiting { before },
    2 Taken {},
    3 Released { had },
    4 NeedsSession {},
});

/// What a session does if another session holds the lock.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IfTaken {
    Wait,
    GiveUp,
}

impl Locks {
    fn acquire(
        &mut self,
        at: &Applying,
        name: Bytes,
        session: SessionId,
        if_taken: IfTaken,
    ) -> LockReply {
        let Some(lock) = self.locks.get_mut(&name) else {
            at.wrote(&name);
            self.wanted.insert((session, name.clone()), NOT_QUEUED);
            self.locks.insert(name, Lock::held(session, at.index));
            return LockReply::Held { token: at.index };
        };

        if lock.holder == session {
            if lock.is_claimed {
                return LockReply::Taken;
            }
            lock.is_claimed = true;
            return LockReply::Held { token: lock.token };
        }

        let key = (session, name);
        let before = match self.wanted.get(&key) {
            Some(number) => lock.waiting.rank(number) as u64,
            None if if_taken == IfTaken::Wait => {
                let (_, name) = &key;
                at.wrote(name); // a query returns the queue too
                let before = lock.waiting.len();
                self.wanted.insert(key, lock.enqueue(session));
                before
            }
            None => return LockReply::Taken,
        };
        LockReply::Waiting { before }
    }

    /// Removes `session` as holder or waiter of the lock `name`, passing the lock on if necessary.
    /// Returns whether it was either.
    fn release(&mut self, at: &Applying, name: &Bytes, session: SessionId) -> bool {
        let Some(number) = self.wanted.remove(&(session, name.clone())) else { return false };
        let Some(lock) = self.locks.get_mut(name) else { return false };

        if lock.holder != session {
            lock.waiting.remove(&number);
            at.wrote(name);
            return true;
        }

        let next = lock.waiting.iter().next().map(|(number, session)| (*number, *session));
        if let Some((number, next)) = next {
            lock.waiting.remove(&number);
            lock.holder = next;
            lock.token = at.index;
            lock.is_claimed = false;
            at.wrote(name);
        } else {
            self.locks.remove(name);
            at.removed(name);
        }
        true
    }
}

impl Machine for Locks {
    type Command = LockCommand;
    type Reply = LockReply;
    /// The name of the lock to look up.
    type Query = Bytes;
    /// The lock's holder and waiters, or `None` if it is free.
    type Answer = Option<LockState>;

    const ENCODING: Encoding = Encoding::Postcard;

    fn apply(&mut self, at: &Applying, command: LockCommand) -> LockReply {
        let reply = match (command, at.session) {
            (_, None) => LockReply::NeedsSession,
            (LockCommand::Acquire(name), Some(session)) => {
                self.acquire(at, name, session, IfTaken::Wait)
            }
            (LockCommand::TryAcquire(name), Some(session)) => {
                self.acquire(at, name, session, IfTaken::GiveUp)
            }
            (LockCommand::Release(name), Some(session)) => {
                LockReply::Released { had: self.release(at, &name, session) }
            }
        };
        at.unchanged(); // Only the locks reported above have changed.
        reply
    }

    fn query(&self, name: Bytes) -> Option<LockState> {
        self.locks.get(&name).map(Lock::state)
    }

    fn session_ended(&mut self, at: &Applying, session: SessionId) {
        let first = (session, Bytes::new());
        while let Some(((owner, name), _)) = self.wanted.range(&first..).next()
            && *owner == session
        {
            let name = name.clone();
            self.release(at, &name, session);
        }
        at.unchanged();
    }

    fn scope(name: &Bytes) -> Scope {
        Scope::Keys(alloc::vec![name.clone()])
    }
}

/// In a snapshot, an entry whose name is this prefix plus a lock's name marks that lock as unclaimed.
/// The marker has token 0, which no grant has. Earlier releases read it as a lock of the same session.
const UNCLAIMED: &[u8] = b"\xff\xffunclaimed\xff";

/// Encodes the locks as a map from name to [`LockState`].
impl Codec for Locks {
    fn write(&self, out: &mut Vec<u8>) {
        let mut states = BTreeMap::new();
        for (name, lock) in &self.locks {
            states.insert(name.clone(), lock.state());
            if !lock.is_claimed {
                let marker = Lock::held(lock.holder, LogIndex::ZERO).state();
                states.entry([UNCLAIMED, name].concat().into()).or_insert(marker);
            }
        }
        states.write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        let mut locks = Self::default();
        let mut unclaimed = Vec::new();

        for (name, state) in from.read::<BTreeMap<Bytes, LockState>>()? {
            if name.starts_with(UNCLAIMED) && state.token == LogIndex::ZERO {
                unclaimed.push((name.slice(UNCLAIMED.len()..), state.holder));
                continue;
            }

            let mut lock = Lock::held(state.holder, state.token);
            locks.wanted.insert((state.holder, name.clone()), NOT_QUEUED);
            for session in state.waiting {
                let number = lock.enqueue(session);
                let duplicate = locks.wanted.insert((session, name.clone()), number);
                if duplicate.is_some() {
                    return Err(CursorError::Value);
                }
            }
            locks.locks.insert(name, lock);
        }

        for (name, holder) in unclaimed {
            if let Some(lock) = locks.locks.get_mut(&name).filter(|lock| lock.holder == holder) {
                lock.is_claimed = false;
            }
        }
        Ok(locks)
    }
}
