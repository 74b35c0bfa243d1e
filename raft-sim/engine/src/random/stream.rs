//! Sequential random generators for everything that is decided before a run.
//!
//! Each purpose has its own stream. If two purposes shared one, adding a client operation would,
//! for example, move every partition. The generator is ChaCha with 12 rounds (Bernstein, 2008). It
//! produces the same values in every release and on every platform, which golden vectors verify.

use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng as _, SeedableRng as _},
};

use crate::{
    random::{prf::RunKey, sample},
    units::Chance,
};

/// The purpose of a [`Stream`], which selects an independent sequence for the same seed.
///
/// Existing values must never change. Add new ones at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Purpose(pub u64);

impl Purpose {
    /// The run key, which determines all random decisions during the run.
    pub const KEY: Self = Self(1);
    /// The parameters of the run: which kinds of fault are enabled and how they are chosen, sizes,
    /// fault rates and Raft settings.
    pub const PLAN: Self = Self(2);
    /// The client operations.
    pub const WORKLOAD: Self = Self(3);
    /// Network partitions.
    pub const PARTITION: Self = Self(4);
    /// Crashes of individual nodes.
    pub const CRASH: Self = Self(5);
    /// Power losses of the whole cluster.
    pub const CLUSTER_POWER: Self = Self(6);
    /// Clogs, during which a link holds its messages back.
    pub const CLOG: Self = Self(7);
    /// Process pauses.
    pub const PAUSE: Self = Self(8);
    /// Clock drift rates.
    pub const DRIFT: Self = Self(9);
    /// The choice of nodes that are healed when the faults end.
    pub const HEAL: Self = Self(10);
    /// Changes of membership and settings.
    pub const CHANGE: Self = Self(11);
    /// Operator requests about leadership, such as transfers.
    pub const LEADERSHIP: Self = Self(12);
    /// Which of the rarely used kinds of fault are enabled, and their rates.
    pub const RARE: Self = Self(13);
    /// Upgrades and downgrades of a node's protocol version.
    pub const VERSIONS: Self = Self(14);
    /// Poison commands, which no state machine can apply.
    pub const POISON: Self = Self(15);
    /// The consistency levels of client reads, and leases.
    pub const READS: Self = Self(16);
    /// Lost disks and the replacement of their nodes.
    pub const REPLACE: Self = Self(17);
    /// The loss of a majority and the recovery from it.
    pub const RECOVERY: Self = Self(18);
    /// Which of the rarely used kinds of fault are enabled, and their rates, for `AxisId::Admission`
    /// and the variants after it.
    pub const AMOUNTS: Self = Self(19);
    /// The priorities and deadlines of client requests, and whether writes carry a sequence number
    /// (a label).
    pub const TERMS: Self = Self(20);
    /// Periods in which a node's store is full.
    pub const PRESSURE: Self = Self(21);
    /// Reports from the transport that a peer is unreachable.
    pub const UNREACHABLE: Self = Self(22);
    /// Periods in which an operator disables a node.
    pub const DISABLE: Self = Self(23);
    /// Operator requests to take a snapshot.
    pub const POLICY: Self = Self(24);
    /// Conditional membership changes.
    pub const CONDITIONS: Self = Self(25);
    /// The settings that only the `harsh` profile has.
    pub const HARSH: Self = Self(26);
    /// Faults that are triggered by protocol events rather than by time.
    pub const MOMENTS: Self = Self(27);
    /// The operator requests that follow after all faults are healed.
    pub const UPKEEP: Self = Self(28);
    /// Byte limits on the log.
    pub const LOG_BYTES: Self = Self(29);
    /// Chunked snapshot transfers.
    pub const CHUNKS: Self = Self(30);
    /// The biases of a `harsh` run towards certain faults and settings.
    pub const LEANINGS: Self = Self(31);
    /// Per-node option overrides that a plan cannot express.
    pub const TUNING: Self = Self(32);
    /// The single scenario, if any, on which a `harsh` run focuses.
    pub const FOCUS: Self = Self(33);
    /// The faults of the scenario on which a `harsh` run focuses.
    pub const EPISODES: Self = Self(34);
    /// Failures of snapshot installation.
    pub const INSTALLS: Self = Self(35);
    /// The choices of a simulated file system. The seed is a word of the run.
    pub const FILES: Self = Self(100);
    /// The choices of a simulated network of byte streams. The seed is a word of the run.
    pub const STREAMS: Self = Self(101);
    /// The kinds of fault that the profiles of the runtime add to a plan.
    pub const RUNTIME_AXES: Self = Self(36);
    /// Crashes at the moments that only the runtime has.
    pub const RUNTIME_MOMENTS: Self = Self(37);
    /// The first incident of the runtime. Each further kind uses the next number, up to 99.
    pub const INCIDENTS: Self = Self(64);
    /// The commands, queries and upgrades of a user's state machine.
    pub const APPLICATION: Self = Self(102);
    /// The choice of a focused plan.
    pub(crate) const THEME: Self = Self(38);
    /// The kinds of fault and the rates of a focused plan.
    pub(crate) const THEME_PLAN: Self = Self(39);
    /// The episodes of a focused plan.
    pub(crate) const THEME_EPISODES: Self = Self(40);
    /// The wipes of disks that keep their incarnation.
    pub(crate) const WIPES: Self = Self(48);
    /// The kinds of fault and the rates of a plan for a user's driver.
    pub(crate) const DRIVER_PLAN: Self = Self(41);
    /// The triggered faults of a run of a user's driver.
    pub(crate) const DRIVER_MOMENTS: Self = Self(42);
}

/// A deterministic random generator for one seed and one [`Purpose`].
///
/// # Examples
///
/// ```
/// use raft_sim::random::stream::{Purpose, Stream};
///
/// let mut first = Stream::new(7, Purpose::PLAN);
/// let mut second = Stream::new(7, Purpose::PLAN);
/// assert_eq!(first.between(1, 6), second.between(1, 6));
/// ```
#[derive(Clone, Debug)]
pub struct Stream(ChaCha12Rng);

impl Stream {
    /// Creates the stream for `purpose` under `seed`.
    ///
    /// The ChaCha key consists of the seed and the purpose, both little-endian, followed by the 16
    /// bytes `raft-sim rs1 key`.
    #[must_use]
    pub fn new(seed: u64, purpose: Purpose) -> Self {
        let mut key = *b"................raft-sim rs1 key";
        key[..8].copy_from_slice(&seed.to_le_bytes());
        key[8..16].copy_from_slice(&purpose.0.to_le_bytes());
        Self(ChaCha12Rng::from_seed(key))
    }

    /// Returns the next uniformly distributed 64-bit word.
    pub fn word(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Returns a run key built from the next two words.
    pub fn run_key(&mut self) -> RunKey {
        let k0 = self.word();
        RunKey { k0, k1: self.word() }
    }

    /// Returns a uniform sample in `0..n`, or 0 if `n` is 0.
    pub fn below(&mut self, n: u64) -> u64 {
        sample::below(self.word(), n)
    }

    /// Returns a uniform sample in `low..=high`.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        sample::between(self.word(), low, high)
    }

    /// Returns `true` with probability `times / of`.
    pub fn one_in(&mut self, times: u64, of: u64) -> bool {
        self.below(of) < times
    }

    /// Returns an exponentially distributed sample with the given mean.
    pub fn exponential(&mut self, mean: u64) -> u64 {
        sample::exponential(self.word(), mean)
    }

    /// Returns a log-uniform sample in `low..=high`.
    pub fn log_uniform(&mut self, low: u64, high: u64) -> u64 {
        sample::log_uniform(self.word(), low, high)
    }

    /// Returns a probability sampled log-uniformly between `low` and `high` parts per million.
    pub fn chance_ppm(&mut self, low: u64, high: u64) -> Chance {
        let parts = self.log_uniform(low << 12, high << 12);
        // Convert from parts per (2^12 million) to parts per 2^32.
        let scaled = (u128::from(parts) << 20) / 1_000_000;
        Chance(u32::try_from(scaled).unwrap_or(u32::MAX))
    }

    /// Returns a random index into `weights`, with a probability proportional to the weight.
    pub fn weighted(&mut self, weights: &[u32]) -> usize {
        sample::weighted(self.word(), weights)
    }

    /// Shuffles `items` into a uniformly random order.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.below(last as u64 + 1) as usize);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_vectors() {
        let mut text = String::new();
        for (seed, purpose) in [
            (0, Purpose::KEY),
            (0, Purpose::PLAN),
            (0x00c0_ffee, Purpose::PLAN),
            (u64::MAX, Purpose::HEAL),
        ] {
            use core::fmt::Write as _;
            let mut stream = Stream::new(seed, purpose);
            writeln!(text, "{seed:x} {} {:016x} {:016x}", purpose.0, stream.word(), stream.word())
                .unwrap();
        }

        expect_test::expect![[r#"
            0 1 992ab4bc326e25f4 44265c05fe9f577f
            0 2 24dd23d2578f2dba c7c2f2abb21567c1
            c0ffee 2 373a842f11821d4b 55143d20e03901ca
            ffffffffffffffff 10 f0320074d8272ac1 06d46b85f396c371
        "#]]
        .assert_eq(&text);
    }

    #[test]
    fn each_purpose_and_seed_has_its_own_sequence() {
        let firsts: std::collections::BTreeSet<u64> = (0..50)
            .flat_map(|seed| (1..11).map(move |purpose| Stream::new(seed, Purpose(purpose)).word()))
            .collect();
        assert_eq!(firsts.len(), 500);
    }

    #[test]
    fn chances_lie_in_their_range() {
        let mut stream = Stream::new(1, Purpose::PLAN);
        for _ in 0..10_000 {
            // The bounds are 0.1% and 30% of 2^32, with a margin for rounding.
            assert!((4_294_900..=1_288_490_300).contains(&stream.chance_ppm(1_000, 300_000).0));
        }
    }

    #[test]
    fn shuffle_keeps_all_and_moves_some() {
        let mut items: Vec<u32> = (0..20).collect();
        Stream::new(3, Purpose::CRASH).shuffle(&mut items);
        assert_ne!(items, (0..20).collect::<Vec<_>>());
        items.sort_unstable();
        assert_eq!(items, (0..20).collect::<Vec<_>>());
    }

    #[test]
    fn a_clone_continues_the_same_sequence() {
        let mut stream = Stream::new(7, Purpose::PLAN);
        for _ in 0..100 {
            let mut copy = stream.clone();
            assert_eq!(copy.word(), stream.word());
        }
    }
}
