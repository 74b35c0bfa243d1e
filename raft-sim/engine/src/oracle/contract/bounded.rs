//! Checks that queues and windows stay within their declared limits.
//!
//! A node's view reports the size and the limit of each queue after every event. Thesis §10.2
//! requires flow control for pipelining.

use raft_core::NodeId;

use crate::{
    oracle::{About, Check, Rule, broken},
    process::view::Loads,
};

/// The `bounded` oracle.
#[derive(Clone, Debug, Default)]
pub(crate) struct Bounded {
    pub(crate) checks: u64,
}

impl Bounded {
    /// Checks that each queue size in the `loads` of `node` is within its limit.
    pub(crate) fn check(&mut self, node: NodeId, loads: &Loads) -> Check {
        self.checks += 1;

        let within = |(size, limit): (u64, u64)| size <= limit;
        if within(loads.tail_entries)
            && within(loads.tail_bytes)
            && within(loads.persists)
            && within(loads.reads)
            && within(loads.applying)
            && within(loads.inflight)
            && within(loads.outbox)
            && within(loads.proposals)
            && within(loads.deferred)
            && within(loads.deferred_bytes)
            && within(loads.operations)
        {
            return Ok(());
        }

        report_excess(node, loads)
    }
}

#[cold]
fn report_excess(node: NodeId, loads: &Loads) -> Check {
    let queues = [
        ("entries in memory", loads.tail_entries),
        ("bytes in memory", loads.tail_bytes),
        ("pending writes", loads.persists),
        ("pending reads", loads.reads),
        ("entries being applied", loads.applying),
        ("appends in flight to one peer", loads.inflight),
        ("queued outputs", loads.outbox),
        ("pending proposals", loads.proposals),
        ("deferred proposals", loads.deferred),
        ("bytes of deferred proposals", loads.deferred_bytes),
        ("pending operator requests", loads.operations),
    ];

    match queues.iter().find(|(_, (size, limit))| size > limit) {
        Some((queue, (size, limit))) => broken(
            Rule::Bounded,
            queue,
            node,
            format!("too many {queue}: {node} has {size}, and its limit is {limit}").about(&[]),
        ),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        oracle::{
            Rule::Bounded,
            testkit::{ALL, Kit},
        },
        process::Promises,
    };

    #[test]
    fn each_load_over_its_limit_is_detected() {
        type Overfill = fn(&mut crate::process::view::Loads);
        let cases: [(Overfill, &str); 11] = [
            (|loads| loads.tail_entries = (3, 2), "too many entries in memory: n2 has 3"),
            (|loads| loads.tail_bytes = (3, 2), "too many bytes in memory: n2 has 3"),
            (|loads| loads.persists = (3, 2), "too many pending writes: n2 has 3"),
            (|loads| loads.reads = (3, 2), "too many pending reads: n2 has 3"),
            (|loads| loads.applying = (3, 2), "too many entries being applied: n2 has 3"),
            (|loads| loads.inflight = (3, 2), "too many appends in flight to one peer: n2 has 3"),
            (
                |loads| loads.outbox = (3, 2),
                "too many queued outputs: n2 has 3, and its limit is 2",
            ),
            (|loads| loads.proposals = (3, 2), "too many pending proposals: n2 has 3"),
            (|loads| loads.deferred = (3, 2), "too many deferred proposals: n2 has 3"),
            (
                |loads| loads.deferred_bytes = (3, 2),
                "too many bytes of deferred proposals: n2 has 3",
            ),
            (|loads| loads.operations = (3, 2), "too many pending operator requests: n2 has 3"),
        ];

        for (overfill, reason) in cases {
            let mut kit = Kit::new(3);
            let outcome = kit.view(2, |view| overfill(&mut view.loads));
            kit.assert_violation(outcome, Bounded, 2, reason);
        }
    }

    #[test]
    fn a_queue_at_its_limit_is_valid() {
        let mut kit = Kit::new(3);
        kit.view(2, |view| view.loads.persists = (4, 4)).unwrap();
        assert_eq!(kit.checks(Bounded), 1);

        let mut kit = Kit::with(3, Promises { bounded: false, ..ALL }, &[]);
        kit.view(2, |view| view.loads.persists = (5, 4)).unwrap();
        assert_eq!(kit.checks(Bounded), 0);
    }
}
