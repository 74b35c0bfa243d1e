//! The systems that are compared, and how to perform one measured run of each.

use super::{
    cell::{Cell, ENTRIES, Machine, Outcome, payloads},
    clock, codec, floor, noraft, ours,
    raft_rs::{self, Batching},
};

/// A benchmarked system: a library in a particular configuration, or a baseline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum System {
    OursBounded,
    OursUnbounded,
    Noraft,
    RaftRsSingle,
    RaftRsBatched,
    OursCodec,
    RaftRsCodec,
    FloorBare,
    FloorQueued,
}

impl System {
    /// All systems, in the order in which the table shows them.
    pub(crate) const ALL: [Self; 9] = [
        Self::OursBounded,
        Self::OursUnbounded,
        Self::Noraft,
        Self::RaftRsSingle,
        Self::RaftRsBatched,
        Self::OursCodec,
        Self::RaftRsCodec,
        Self::FloorBare,
        Self::FloorQueued,
    ];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::OursBounded => "raft-core, log bounded",
            Self::OursUnbounded => "raft-core, log kept",
            Self::Noraft => "noraft 0.7",
            Self::RaftRsSingle => "raft 0.7, one at a time",
            Self::RaftRsBatched => "raft 0.7, batched",
            Self::OursCodec => "raft-core, encoded",
            Self::RaftRsCodec => "raft 0.7, batched, encoded",
            Self::FloorBare => "floor",
            Self::FloorQueued => "floor with lanes",
        }
    }

    /// Returns the number of entries in one run. The encoded variants are the slowest and have no
    /// target, so they use a quarter as many.
    const fn entries(self) -> usize {
        match self {
            Self::OursCodec | Self::RaftRsCodec => ENTRIES / 4,
            _ => ENTRIES,
        }
    }

    /// Returns another system that does identical work in this cell and is measured instead, if
    /// any. With one proposal per round, batching is the same as not batching.
    pub(crate) fn equivalent(self, cell: Cell) -> Option<Self> {
        (self == Self::RaftRsBatched && cell.per_round == 1).then_some(Self::RaftRsSingle)
    }

    /// Performs one run and returns the measured time per entry, in picoseconds.
    pub(crate) fn run(self, cell: Cell) -> u64 {
        let payloads = payloads(self.entries(), cell.bytes);
        let expected = Machine::expected(&payloads);

        let Outcome { nanos, machines } = match self {
            Self::OursBounded => measure_ours(cell, payloads, ours::LOG_BOUND, ours::Shared),
            Self::OursUnbounded => measure_ours(cell, payloads, u64::MAX, ours::Shared),
            Self::OursCodec => measure_ours(cell, payloads, ours::LOG_BOUND, codec::Frames),
            Self::Noraft => noraft::measure(cell, payloads),
            Self::RaftRsSingle => raft_rs::measure(cell, payloads, Batching::Single, |m| m),
            Self::RaftRsBatched => raft_rs::measure(cell, payloads, Batching::PerRound, |m| m),
            Self::RaftRsCodec => {
                raft_rs::measure(cell, payloads, Batching::PerRound, codec::protobuf)
            }
            Self::FloorBare => floor::measure(cell, payloads, false),
            Self::FloorQueued => floor::measure(cell, payloads, true),
        };

        assert_eq!(machines, vec![expected; cell.nodes], "{}: the replicas differ", self.name());
        nanos * 1_000 / self.entries() as u64
    }
}

fn measure_ours(
    cell: Cell,
    payloads: Vec<bytes::Bytes>,
    bound: u64,
    link: impl ours::Link,
) -> Outcome {
    let mut cluster = ours::Cluster::elected(cell.nodes, bound, link);
    let nanos = clock::nanos(|| cluster.run(payloads, cell.per_round, cell.window));
    assert!(cluster.terms_are_on_disk(), "hard states were written");
    Outcome { nanos, machines: cluster.machines() }
}
