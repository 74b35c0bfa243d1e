//! The workload that every benchmarked system runs: the parameters of a table cell, the payloads,
//! and a checksum to verify the result.

use std::{fmt, str::FromStr};

use bytes::Bytes;

/// The number of entries committed in one measured run. The encoded systems commit a quarter.
pub(crate) const ENTRIES: usize = 200_000;

/// The number of proposal rounds in flight at once in a pipelined cell.
pub(crate) const PIPELINE: usize = 4;

/// The workload parameters for one cell of the results table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cell {
    /// The number of servers in the cluster, all of which are voters.
    pub(crate) nodes: usize,
    /// The size of each payload in bytes, at least 8.
    pub(crate) bytes: usize,
    /// The number of proposals per round. The leader's outputs are drained after each round.
    pub(crate) per_round: usize,
    /// The number of rounds proposed before the responses to the first one are delivered.
    pub(crate) window: usize,
}

impl Cell {
    /// Returns every cell of the results table, in the order in which they are measured.
    pub(crate) fn all() -> Vec<Self> {
        let mut cells = Vec::new();
        for nodes in [3, 5] {
            for bytes in [16, 256] {
                cells.extend([
                    Self { nodes, bytes, per_round: 1, window: 1 },
                    Self { nodes, bytes, per_round: 64, window: 1 },
                    Self { nodes, bytes, per_round: 1_024, window: 1 },
                    Self { nodes, bytes, per_round: 1_024, window: PIPELINE },
                ]);
            }
        }
        cells
    }

    pub(crate) fn pipelined(self) -> bool {
        self.window > 1
    }

    /// Returns whether this cell has the smallest cluster and payload.
    pub(crate) fn has_base_size(self) -> bool {
        self.nodes == 3 && self.bytes == 16
    }

    /// Returns the text that the results table shows for this workload: the number of proposals per
    /// round, and whether rounds are pipelined.
    pub(crate) fn mode(self) -> String {
        let suffix = if self.pipelined() { " pipelined" } else { "" };
        format!("{}{suffix}", self.per_round)
    }
}

/// Parses `nodes/bytes/per_round`, with a trailing `p` for a pipelined cell. For example,
/// `3/16/1024p` has 3 nodes, payloads of 16 bytes, and pipelined rounds of 1,024 proposals.
impl FromStr for Cell {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (text, window) = match text.strip_suffix('p') {
            Some(text) => (text, PIPELINE),
            None => (text, 1),
        };

        let parts: Result<Vec<usize>, _> = text.split('/').map(str::parse).collect();
        let Ok(&[nodes, bytes, per_round]) = parts.as_deref() else {
            return Err("expected nodes/bytes/per_round, for example 3/16/64");
        };
        Ok(Self { nodes, bytes, per_round, window })
    }
}

/// Writes the cell in the form that [`Cell::from_str`] reads.
impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let suffix = if self.pipelined() { "p" } else { "" };
        write!(f, "{}/{}/{}{suffix}", self.nodes, self.bytes, self.per_round)
    }
}

/// Returns `count` distinct payloads of `bytes` bytes. Each has its own allocation, as it would if
/// a server had read it from a socket.
pub(crate) fn payloads(count: usize, bytes: usize) -> Vec<Bytes> {
    (0..count as u64)
        .map(|number| {
            let word = number.wrapping_mul(0x9E37_79B9_7F4A_7C15).to_le_bytes();
            let filler = std::iter::repeat_n(word[7], bytes.saturating_sub(word.len()));
            Bytes::from(word.into_iter().chain(filler).collect::<Vec<u8>>())
        })
        .collect()
}

/// A state machine that counts the applied payloads and keeps a checksum that depends on each
/// payload and on their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Machine {
    pub(crate) applied: u64,
    pub(crate) checksum: u64,
}

impl Machine {
    pub(crate) fn apply(&mut self, payload: &[u8]) {
        let word = payload.first_chunk().map_or(0, |head| u64::from_le_bytes(*head));
        self.checksum = (self.checksum.rotate_left(7) ^ word).wrapping_mul(0xD1B5_4A32_D192_ED03);
        self.applied += 1;
    }

    /// Returns the state that every node of every system must have after applying `payloads`.
    pub(crate) fn expected(payloads: &[Bytes]) -> Self {
        let mut machine = Self::default();
        payloads.iter().for_each(|payload| machine.apply(payload));
        machine
    }
}

/// The result of a run: the measured time in nanoseconds, and each node's final state machine.
pub(crate) struct Outcome {
    pub(crate) nanos: u64,
    pub(crate) machines: Vec<Machine>,
}
