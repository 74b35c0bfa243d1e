//! Decides linearizability by sorting, for registers whose written values are all distinct.
//!
//! Each read then identifies its write. A write and its reads form a *cluster*, which must be
//! contiguous in any valid order. Each cluster has a *zone*:
//!
//! - If one of its operations returned before another was invoked, the register must hold the
//!   cluster's value from the first return to the last invocation. That interval is a *forward
//!   zone*.
//! - Otherwise all of its operations share a common interval, and the cluster can be placed
//!   anywhere within it. That interval is a *backward zone*.
//!
//! The history is linearizable exactly if no two forward zones overlap and no backward zone lies
//! inside a forward zone. See Gibbons and Korach 1997, "Testing shared memories", for the case in
//! which reads are mapped to their writes.

use super::{
    history::Operation,
    model::Model,
    planted::{Mistake, planted},
    quick::Quick,
};
use crate::hash::FixedMap;

/// An operation viewed as an access to a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// A write of the given value.
    Write(u64),
    /// A read that returned the given value. `None` stands for the initial state.
    Read(Option<u64>),
    /// A read whose result is unknown.
    ReadUnseen,
}

/// A point in time, where `None` precedes all operations.
type Time = Option<u64>;

/// An invocation or a return. Endpoints are ordered by time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Endpoint {
    time: Time,
    /// The position of the operation in the history. It has no meaning if `time` is `None`.
    position: u32,
}

impl Endpoint {
    /// The invocation and the return of the imaginary write of the initial state.
    const BEFORE_HISTORY: Self = Self { time: None, position: 0 };
}

/// A write and the reads that returned its value.
#[derive(Clone, Copy, Debug)]
struct Cluster {
    write: Option<u32>,
    /// The earliest return in the cluster, if any of its operations returned.
    first_return: Option<Endpoint>,
    last_invocation: Endpoint,
    was_read: bool,
}

/// The index of the cluster of the initial state, whose imaginary write precedes all operations.
const INITIAL_CLUSTER: usize = 0;

/// Decides one key's `history`, given in order of invocation, with at most two sorts.
///
/// Returns `Quick::NotApplicable` if an operation is not a register access or two writes have the
/// same value.
pub fn decide<M: Model + ?Sized>(model: &M, history: &[&Operation<M::Call, M::Reply>]) -> Quick {
    let mut clusters = vec![Cluster {
        write: None,
        first_return: Some(Endpoint::BEFORE_HISTORY),
        last_invocation: Endpoint::BEFORE_HISTORY,
        was_read: false,
    }];
    let mut cluster_of: FixedMap<u64, usize> = FixedMap::default();
    let mut reads = Vec::new();

    for (position, operation) in history.iter().enumerate() {
        let position = position as u32;
        match model.access(&operation.call, operation.reply.as_ref()) {
            None => return Quick::NotApplicable,
            Some(Access::ReadUnseen) => {}
            Some(Access::Read(value)) => reads.push((position, value)),
            Some(Access::Write(value)) => {
                if cluster_of.insert(value, clusters.len()).is_some() {
                    return Quick::NotApplicable;
                }
                clusters.push(Cluster {
                    write: Some(position),
                    first_return: operation
                        .returned
                        .map(|at| Endpoint { time: Some(at), position }),
                    last_invocation: Endpoint { time: Some(operation.invoked), position },
                    was_read: false,
                });
            }
        }
    }

    for (position, value) in reads {
        let index = match value {
            None => Some(INITIAL_CLUSTER),
            Some(value) => cluster_of.get(&value).copied(),
        };
        let Some(index) = index else { return Quick::Illegal(vec![position]) };
        let cluster = &mut clusters[index];

        let operation = history[position as usize];
        let returned = operation.returned;
        if let Some(write) = cluster.write
            && returned.is_some_and(|at| at < history[write as usize].invoked)
        {
            return Quick::Illegal(vec![position, write]);
        }

        if cluster.first_return.is_none_or(|first| returned < first.time) {
            cluster.first_return = Some(Endpoint { time: returned, position });
        }
        let invocation = Endpoint { time: Some(operation.invoked), position };
        cluster.last_invocation = cluster.last_invocation.max(invocation);
        cluster.was_read = true;
    }

    // Drop the clusters that impose no constraint: an unread write with an unknown outcome, and the
    // initial state if it was never read.
    clusters.retain(|cluster| {
        cluster.first_return.is_some() && (cluster.write.is_some() || cluster.was_read)
    });
    check_zones(&clusters)
}

/// Checks that no two forward zones overlap, and that no backward zone lies inside a forward zone.
fn check_zones(clusters: &[Cluster]) -> Quick {
    let returned = |cluster: &Cluster| cluster.first_return.and_then(|first| first.time);
    let invoked = |cluster: &Cluster| cluster.last_invocation.time;
    let (mut forward, backward): (Vec<&Cluster>, Vec<&Cluster>) =
        clusters.iter().partition(|cluster| returned(cluster) < invoked(cluster));

    forward.sort_unstable_by_key(|cluster| returned(cluster));
    for &[earlier, later] in forward.array_windows() {
        if returned(later) < invoked(earlier) {
            return Quick::Illegal(core(earlier, later));
        }
    }

    if planted(Mistake::BackwardZonesFree) {
        return Quick::Ok;
    }
    for cluster in backward {
        let start = invoked(cluster);
        let after = forward.partition_point(|zone| returned(zone) < start);
        if let Some(zone) = after.checked_sub(1).map(|last| forward[last])
            && returned(cluster) < invoked(zone)
        {
            return Quick::Illegal(core(zone, cluster));
        }
    }
    Quick::Ok
}

/// Returns the operations that define the zones of two conflicting clusters.
fn core(first: &Cluster, second: &Cluster) -> Vec<u32> {
    let mut core = Vec::with_capacity(6);
    for cluster in [first, second] {
        if let Some(write) = cluster.write {
            core.push(write);
        }
        if let Some(Endpoint { time: Some(_), position }) = cluster.first_return {
            core.push(position);
        }
        core.push(cluster.last_invocation.position);
    }
    core.sort_unstable();
    core.dedup();
    core
}
