//! The state machine: a few counters, of which each command changes one.

use raft_sim::embed::Model;

const KEYS: usize = 3;

#[derive(Clone, Default)]
pub(crate) struct Kv([u64; KEYS]);

impl Kv {
    pub(crate) fn encode(&self) -> Vec<u8> {
        self.0.iter().flat_map(|value| value.to_le_bytes()).collect()
    }

    /// Keys for which `data` is too short are 0.
    pub(crate) fn decode(data: &[u8]) -> Self {
        let mut values = data.as_chunks().0.iter().copied().map(u64::from_le_bytes);
        Self([(); KEYS].map(|()| values.next().unwrap_or(0)))
    }
}

impl Model for Kv {
    fn command(number: u64) -> Vec<u8> {
        number.to_string().into()
    }

    fn queries() -> Vec<Vec<u8>> {
        (0..KEYS as u8).map(|key| vec![b'a' + key]).collect()
    }

    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        let number: u64 = String::from_utf8_lossy(command).parse().unwrap();
        let value = &mut self.0[number as usize % KEYS];
        // A damaged snapshot can hold any value.
        *value = value.wrapping_mul(31).wrapping_add(number) % 1_000_003;
        value.to_string().into()
    }

    fn query(&self, query: &[u8]) -> Vec<u8> {
        self.0[usize::from(query[0] - b'a')].to_string().into()
    }
}
