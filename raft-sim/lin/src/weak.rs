//! Checks consistency levels that are weaker than linearizability.
//!
//! A system may promise only an order that respects each client's own sequence of operations but
//! not real time (sequential consistency, Lamport 1979). Or it may promise only what one client can
//! rely on from one operation to the next (session guarantees, Terry et al. 1994). A linearizable
//! history satisfies all of these levels, so a violation of any of them is also a violation of
//! linearizability.

mod sequential;
mod session;
#[cfg(test)]
mod tests;

use session::Guarantees;

use super::{
    Budget, How, Report, Verdict, check_model,
    history::{HistoryError, Operation, validate},
    model::Model,
};

/// The key that a verdict names if all keys were checked together.
const ALL_KEYS: &str = "(all)";

/// A consistency level that a history can be checked against.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Level {
    /// Linearizability: a single order of all operations that respects real time.
    #[default]
    Linearizable,
    /// Sequential consistency: a single order of all operations that respects each client's own
    /// order, but not necessarily real time.
    Sequential,
    /// All four session guarantees: monotonic reads, monotonic writes, read your writes, and writes
    /// follow reads.
    Session,
    /// A write that a client has observed remains visible to that client's later reads.
    MonotonicReads,
    /// A client that observes a write also observes the earlier writes of the same writer, in
    /// order.
    ///
    /// A single read of one key cannot reveal a violation, so this level also requires monotonic
    /// reads.
    MonotonicWrites,
    /// A client's own writes are visible to its later reads.
    ReadYourWrites,
    /// A client that observes a write also observes the writes that the writer had read before, and
    /// these are ordered before it.
    ///
    /// A single read of one key cannot reveal a violation, so this level also requires monotonic
    /// reads.
    WritesFollowReads,
}

impl Level {
    /// All levels, with the strongest first.
    pub const ALL: &'static [Self] = &[
        Self::Linearizable,
        Self::Sequential,
        Self::Session,
        Self::MonotonicReads,
        Self::MonotonicWrites,
        Self::ReadYourWrites,
        Self::WritesFollowReads,
    ];

    /// Returns the name used on the command line and in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Linearizable => "linearizable",
            Self::Sequential => "sequential",
            Self::Session => "session",
            Self::MonotonicReads => "monotonic-reads",
            Self::MonotonicWrites => "monotonic-writes",
            Self::ReadYourWrites => "read-your-writes",
            Self::WritesFollowReads => "writes-follow-reads",
        }
    }
}

/// Checks whether `history` satisfies the consistency `level` with respect to `model`. `stop` is
/// polled during the check, and returning `true` ends it with an `Unknown` verdict.
///
/// The session guarantees are defined only for reads and writes of registers, where every write to
/// a key has a unique value. They hold if there is one order of all writes in which each read
/// returns the last write to its key among those that the guarantee makes visible to it.
///
/// # Errors
/// Returns an error if `history` is malformed. For levels other than linearizability, also returns
/// an error if two operations of one client overlap, or if a session guarantee is requested for a
/// history that is not of the form above.
pub fn check_level<M: Model>(
    model: &M,
    history: &[Operation<M::Call, M::Reply>],
    level: Level,
    budget: &Budget,
    stop: &mut dyn FnMut() -> bool,
) -> Result<Report, HistoryError> {
    let guarantees = match level {
        Level::Linearizable => return check_model(model, history, budget, stop),
        Level::Sequential => None,
        Level::Session => Some(Guarantees { reads: true, writes: true, own: true, follow: true }),
        Level::MonotonicReads => Some(Guarantees { reads: true, ..Guarantees::default() }),
        Level::MonotonicWrites => {
            Some(Guarantees { reads: true, writes: true, ..Guarantees::default() })
        }
        Level::ReadYourWrites => Some(Guarantees { own: true, ..Guarantees::default() }),
        Level::WritesFollowReads => {
            Some(Guarantees { reads: true, follow: true, ..Guarantees::default() })
        }
    };

    validate(history)?;
    let clients = by_client(history)?;

    if let Some(guarantees) = guarantees {
        let mut report = Report::of(model, history)?;
        report.verdict = session::check(model, history, &clients, guarantees, budget, stop)?;
        if report.verdict == (Verdict::Ok { how: How::Sorting }) {
            report.keys_sorted = 1;
        }
        return Ok(report);
    }

    // Try linearizability first. It needs few search states, holds for most histories, and implies
    // sequential consistency.
    let report = check_model(model, history, budget, stop)?;
    if matches!(report.verdict, Verdict::Ok { .. }) {
        return Ok(report);
    }

    let (verdict, cost) = sequential::check(model, history, &clients, budget, stop);
    Ok(Report { verdict, configurations: cost.configurations, bytes: cost.bytes, ..report })
}

/// Returns the positions of each client's operations in order of invocation, with clients sorted by
/// id. Fails if two operations of one client overlap.
fn by_client<C, R>(history: &[Operation<C, R>]) -> Result<Vec<Vec<u32>>, HistoryError> {
    let mut order: Vec<u32> = (0..history.len() as u32).collect();
    order.sort_by_key(|&at| (history[at as usize].client, history[at as usize].invoked));

    for &[position, next] in order.array_windows() {
        let earlier = &history[position as usize];
        let later = &history[next as usize];
        if earlier.client == later.client
            && earlier.returned.is_none_or(|returned| returned > later.invoked)
        {
            return Err(HistoryError::ClientOverlaps {
                client: later.client,
                op: earlier.op,
                other: later.op,
            });
        }
    }

    let same_client = |&a: &u32, &b: &u32| history[a as usize].client == history[b as usize].client;
    Ok(order.chunk_by(same_client).map(<[u32]>::to_vec).collect())
}
