//! Checks that a node is deterministic: equal inputs must produce equal outputs.
//!
//! A second instance that receives the same inputs but emits different outputs depends on something
//! else, such as a clock, a memory address or the iteration order of a hash map.

use raft_core::NodeId;

use crate::oracle::{Check, Details, Rule, broken};

/// The `pure` oracle.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pure {
    pub(crate) checks: u64,
}

impl Pure {
    /// Counts `steps` steps in which a node behaved exactly like a second instance that received
    /// the same inputs.
    pub(crate) fn on_agreed(&mut self, steps: u64) {
        self.checks += steps;
    }

    /// Reports nondeterminism: `node` and a second instance that received the same inputs differed
    /// in `difference`.
    pub(crate) fn on_differed(&mut self, node: NodeId, difference: &str) -> Check {
        self.checks += 1;
        broken(
            Rule::Pure, "second-instance",
            node,
            Details::quote(difference).within(|difference| format!("a second instance of {node} received the same inputs, but differs in {difference}")),
        )
    }
}

#[cfg(test)]
mod tests {
    use raft_core::NodeId;

    use crate::{
        oracle::{
            Observation,
            Rule::Pure,
            testkit::{ALL, Kit},
        },
        process::Promises,
    };

    #[test]
    fn a_shadow_that_differs_is_detected() {
        let mut kit = Kit::new(3);
        kit.observe(Observation::ShadowAgreed { node: NodeId(2), steps: 40 }).unwrap();
        assert_eq!(kit.checks(Pure), 40);

        let differed = Observation::ShadowDiffered { node: NodeId(2), what: "deadline" };
        let outcome = kit.observe(differed);
        kit.assert_violation(
            outcome,
            Pure,
            2,
            "a second instance of n2 received the same inputs, but differs in deadline",
        );

        let mut kit = Kit::with(3, Promises { pure: false, ..ALL }, &[]);
        kit.observe(differed).unwrap();
    }
}
