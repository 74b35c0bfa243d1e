//! The simulator's key-value state machine, and its commands.
//!
//! Keys are small numbers. Each key holds a list of 64-bit values, which a put replaces and an
//! append extends. Every write uses a unique value, so a history shows which writes a read
//! observed.

use bytes::Bytes;
use raft_core::LogIndex;
pub use raft_lin::models::kv::{Call, Reply};

use crate::digest::Digest;

/// The version of the command encoding. The decoder rejects other versions.
const VERSION: u8 = 1;

/// A client operation as it is stored in a log entry.
///
/// The encoding consists of the following fields. All integers are little-endian.
///
/// | bytes | field |
/// | --- | --- |
/// | 1 | version |
/// | 1 | call: 1 get, 2 put, 3 delete, 4 compare-and-set, 5 append |
/// | 2 | length of the padding |
/// | 8 | operation id |
/// | variable | padding |
/// | 4 | key |
/// | 8 | put and append only: the value |
/// | 1 + 8 + 8 | compare-and-set only: whether a value is expected (0 or 1), the expected value, the new value |
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// The id of the client operation, which is unique within the run.
    pub op: u64,
    /// The operation to perform.
    pub call: Call,
}

// The bytes that identify the kind of call in an encoded `Command`.
const GET: u8 = 1;
const PUT: u8 = 2;
const DELETE: u8 = 3;
const CAS: u8 = 4;
const APPEND: u8 = 5;

/// The byte with which a command is padded.
const FILLER: u8 = 0x5a;

const fn call_code(call: &Call) -> u8 {
    match call {
        Call::Get { .. } => GET,
        Call::Put { .. } => PUT,
        Call::Delete { .. } => DELETE,
        Call::Cas { .. } => CAS,
        Call::Append { .. } => APPEND,
    }
}

impl Command {
    /// An upper bound on the encoded size of a command in bytes, excluding its padding.
    pub const HEAD_BYTES_MAX: u64 = 40;

    /// Encodes the command with `padding` bytes of filler.
    #[must_use]
    pub fn encode(&self, padding: u16) -> Bytes {
        let mut out = Vec::with_capacity(Self::HEAD_BYTES_MAX as usize + usize::from(padding));
        out.push(VERSION);
        out.push(call_code(&self.call));
        out.extend_from_slice(&padding.to_le_bytes());
        out.extend_from_slice(&self.op.to_le_bytes());
        out.resize(out.len() + usize::from(padding), FILLER);

        out.extend_from_slice(&self.call.key().to_le_bytes());
        match &self.call {
            Call::Get { .. } | Call::Delete { .. } => {}
            Call::Put { value, .. } | Call::Append { value, .. } => {
                out.extend_from_slice(&value.to_le_bytes());
            }
            Call::Cas { old, new, .. } => {
                out.push(u8::from(old.is_some()));
                out.extend_from_slice(&old.unwrap_or(0).to_le_bytes());
                out.extend_from_slice(&new.to_le_bytes());
            }
        }
        Bytes::from(out)
    }

    /// Decodes a command. Returns `None` if `bytes` is not exactly one valid command.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut cursor = Cursor(bytes);
        if cursor.take::<1>()? != [VERSION] {
            return None;
        }

        let [code] = cursor.take::<1>()?;
        let padding = u16::from_le_bytes(cursor.take()?);
        let op = cursor.word()?;
        cursor.skip(usize::from(padding))?;

        let key = u32::from_le_bytes(cursor.take()?);
        let call = match code {
            GET => Call::Get { key },
            PUT => Call::Put { key, value: cursor.word()? },
            DELETE => Call::Delete { key },
            CAS => {
                let [has_old] = cursor.take::<1>()?;
                let old = cursor.word()?;
                Call::Cas { key, old: (has_old == 1).then_some(old), new: cursor.word()? }
            }
            APPEND => Call::Append { key, value: cursor.word()? },
            _ => return None,
        };

        cursor.0.is_empty().then_some(Self { op, call })
    }
}

struct Cursor<'a>(&'a [u8]);

impl Cursor<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (head, rest) = self.0.split_first_chunk::<N>()?;
        self.0 = rest;
        Some(*head)
    }

    fn word(&mut self) -> Option<u64> {
        self.take().map(u64::from_le_bytes)
    }

    fn skip(&mut self, count: usize) -> Option<()> {
        self.0 = self.0.get(count..)?;
        Some(())
    }
}

/// The key-value state machine. Applying an entry is deterministic and never fails, whatever its
/// bytes.
#[derive(Clone, Debug, Default)]
pub struct Machine {
    /// The keys that are present with their values, sorted by key.
    keys: Vec<(u32, Vec<u64>)>,
    /// The index of the last applied entry.
    applied: u64,
    digest: Digest,
}

impl Machine {
    /// Returns the simulated size of a snapshot of this state, in bytes.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        const HEADER_BYTES: u64 = 64;
        const KEY_BYTES: u64 = 16;
        const VALUE_BYTES: u64 = 8;

        let keys =
            self.keys.iter().map(|(_, values)| KEY_BYTES + VALUE_BYTES * values.len() as u64);
        HEADER_BYTES + keys.sum::<u64>()
    }

    /// Serializes the state for a chunked snapshot transfer. Equal states produce equal bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(self.size_bytes() as usize);
        let mut word = |word: u64| out.extend_from_slice(&word.to_le_bytes());
        word(self.applied);
        word(self.digest.value());
        for (key, values) in &self.keys {
            word(u64::from(*key));
            word(values.len() as u64);
            values.iter().for_each(|value| word(*value));
        }
        Bytes::from(out)
    }

    /// Sets the applied index of an empty state machine to `index` without applying any entries.
    pub fn skip_to(&mut self, index: LogIndex) {
        self.applied = index.0;
    }

    /// Creates an empty state machine.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the index of the last applied entry.
    #[must_use]
    pub const fn applied(&self) -> LogIndex {
        LogIndex(self.applied)
    }

    /// Returns a digest of all entries applied so far and of the compare-and-set results.
    #[must_use]
    pub const fn digest(&self) -> u64 {
        self.digest.value()
    }

    /// Applies the entry at `index` as one that carries no command.
    pub fn skip(&mut self, index: LogIndex) {
        self.applied = index.0;
        self.digest.word(index.0);
    }

    /// Applies `payload` as the entry at `index`, and returns the operation id and the reply.
    ///
    /// If `payload` is not a valid command, this returns `None` and changes no key. The applied
    /// index and the digest still advance.
    pub fn apply(&mut self, index: LogIndex, payload: &[u8]) -> Option<(u64, Reply)> {
        self.applied = index.0;
        self.digest.word(index.0);
        self.digest.bytes(payload);

        let Command { op, call } = Command::decode(payload)?;
        let reply = self.execute(&call);
        if let Reply::Swapped { ok } = reply {
            self.digest.word(u64::from(ok));
        }
        Some((op, reply))
    }

    /// Returns the reply to a read of `key`.
    #[must_use]
    pub fn get(&self, key: u32) -> Reply {
        let found = self.keys.binary_search_by_key(&key, |(key, _)| *key).ok();
        Reply::Value { value: found.map(|at| self.keys[at].1.clone()) }
    }

    fn execute(&mut self, call: &Call) -> Reply {
        let place = self.keys.binary_search_by_key(&call.key(), |(key, _)| *key);
        match (call, place) {
            (Call::Get { key }, _) => self.get(*key),
            (Call::Put { value, .. }, Ok(at)) => {
                let list = &mut self.keys[at].1;
                list.clear();
                list.push(*value);
                Reply::Done
            }
            (Call::Put { key, value } | Call::Append { key, value }, Err(at)) => {
                self.keys.insert(at, (*key, vec![*value]));
                Reply::Done
            }
            (Call::Append { value, .. }, Ok(at)) => {
                self.keys[at].1.push(*value);
                Reply::Done
            }
            (Call::Delete { .. }, Ok(at)) => {
                self.keys.remove(at);
                Reply::Done
            }
            (Call::Delete { .. }, Err(_)) => Reply::Done,
            (Call::Cas { old, new, .. }, Ok(at)) => {
                let list = &mut self.keys[at].1;
                let ok = old.is_some_and(|old| list.as_slice() == [old]);
                if ok {
                    list.clear();
                    list.push(*new);
                }
                Reply::Swapped { ok }
            }
            (Call::Cas { key, old, new }, Err(at)) => {
                if old.is_none() {
                    self.keys.insert(at, (*key, vec![*new]));
                }
                Reply::Swapped { ok: old.is_none() }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn calls() -> Vec<Call> {
        vec![
            Call::Get { key: 1 },
            Call::Put { key: 1, value: 7 },
            Call::Delete { key: 2 },
            Call::Cas { key: 1, old: None, new: 3 },
            Call::Cas { key: 1, old: Some(7), new: 3 },
            Call::Append { key: u32::MAX, value: u64::MAX },
        ]
    }

    #[test]
    fn a_command_decodes_only_from_its_whole_encoding() {
        for (op, call) in calls().into_iter().enumerate() {
            for padding in [0, 1, 300] {
                let command = Command { op: op as u64, call: call.clone() };
                let bytes = command.encode(padding);
                assert_eq!(Command::decode(&bytes), Some(command));
                for end in 0..bytes.len() {
                    assert_eq!(Command::decode(&bytes[..end]), None, "truncated to {end} bytes");
                }
            }
        }
    }

    #[test]
    fn a_get_has_the_documented_encoding() {
        let bytes = Command { op: 1, call: Call::Get { key: 1 } }.encode(0);
        assert_eq!(bytes.as_ref(), [1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0]);
    }

    #[test]
    fn the_machine_keeps_lists() {
        let mut machine = Machine::new();
        let mut index = LogIndex::ZERO;
        let mut run = |machine: &mut Machine, call: Call| {
            index = index.next();
            let payload = Command { op: index.0, call }.encode(0);
            let (_op, reply) = machine.apply(index, &payload).unwrap();
            reply
        };
        let machine = &mut machine;

        assert_eq!(run(machine, Call::Append { key: 1, value: 10 }), Reply::Done);
        assert_eq!(run(machine, Call::Append { key: 1, value: 11 }), Reply::Done);
        assert_eq!(machine.get(1), Reply::Value { value: Some(vec![10, 11]) });
        assert_eq!(
            run(machine, Call::Cas { key: 1, old: Some(11), new: 5 }),
            Reply::Swapped { ok: false }
        );

        assert_eq!(run(machine, Call::Put { key: 1, value: 12 }), Reply::Done);
        assert_eq!(
            run(machine, Call::Cas { key: 1, old: Some(12), new: 5 }),
            Reply::Swapped { ok: true }
        );

        assert_eq!(run(machine, Call::Delete { key: 1 }), Reply::Done);
        assert_eq!(machine.get(1), Reply::Value { value: None });
        assert_eq!(
            run(machine, Call::Cas { key: 1, old: None, new: 6 }),
            Reply::Swapped { ok: true }
        );
        assert_eq!(machine.get(1), Reply::Value { value: Some(vec![6]) });
        assert_eq!(machine.applied(), LogIndex(7));
    }

    #[test]
    fn any_bytes_may_be_applied() {
        let mut machine = Machine::new();
        assert_eq!(machine.apply(LogIndex(1), b"nonsense"), None);
        assert_eq!(machine.apply(LogIndex(2), b""), None);
        assert_eq!(machine.applied(), LogIndex(2));
    }

    #[test]
    fn the_digest_depends_on_every_byte() {
        let digest = |payload: &[u8]| {
            let mut machine = Machine::new();
            machine.apply(LogIndex(1), payload);
            machine.digest()
        };
        assert_ne!(digest(b"a"), digest(b"b"));
    }
}
