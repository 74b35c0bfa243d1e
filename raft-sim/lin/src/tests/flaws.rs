//! Mutation tests for the comparison with brute force.
//!
//! The checker's tests rely on that comparison. This module wraps the real search in known checker
//! bugs, one at a time, and verifies that the comparison detects each.

use crate::{
    Budget, Witness,
    generate::Dice,
    history::Operation,
    model::Model,
    models::kv::{Call, Kv, Reply},
    reference,
    search::{Answer, search},
    space::{ClassId, Space, StateId, Traits},
    split::by_key,
};

/// A bug that other checkers have had, or that this one could have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flaw {
    None,
    /// Operations with an unknown outcome are dropped.
    DropsUnknown,
    /// A put or append with an unknown outcome is treated as completed when its client times out.
    ClosesUnknownAtTimeout,
    /// An exhausted budget is reported as linearizable.
    UnknownVerdictIsOk,
    /// An operation may be ordered before one that returned before it was invoked.
    ForgetsRealTime,
    /// The claimed order is replayed without checking it against real time.
    TrustsWitnessOrder,
    /// A write that no read returned is treated as unobserved, although a failed compare-and-set
    /// may have observed it.
    IgnoresFailedCas,
    /// A successful compare-and-set is treated as a read.
    SwapIsRead,
    /// An append is treated as an overwrite.
    AppendOverwrites,
    /// The search assumes that no state can grow into the value that a read returned.
    NothingGrows,
}

const FLAWS: [Flaw; 9] = [
    Flaw::DropsUnknown,
    Flaw::ClosesUnknownAtTimeout,
    Flaw::UnknownVerdictIsOk,
    Flaw::ForgetsRealTime,
    Flaw::TrustsWitnessOrder,
    Flaw::IgnoresFailedCas,
    Flaw::SwapIsRead,
    Flaw::AppendOverwrites,
    Flaw::NothingGrows,
];

/// A state space that reports false properties for its operation classes.
struct Flawed<'a> {
    inner: Box<dyn Space + 'a>,
    flaw: Flaw,
    part: &'a [&'a Operation],
}

impl Flawed<'_> {
    fn sample(&self, class: ClassId) -> &Operation {
        let position = (0..self.part.len()).find(|&at| self.inner.class(at) == class);
        self.part[position.expect("every class has an operation")]
    }
}

impl Space for Flawed<'_> {
    fn initial(&self) -> StateId {
        self.inner.initial()
    }

    fn class(&self, position: usize) -> ClassId {
        self.inner.class(position)
    }

    fn classes(&self) -> usize {
        self.inner.classes()
    }

    fn traits(&self, class: ClassId) -> Traits {
        let mut traits = self.inner.traits(class);
        let operation = self.sample(class);

        match self.flaw {
            Flaw::IgnoresFailedCas => {
                traits.dead |= matches!(operation.call, Call::Put { value, .. }
                if self.part.iter().all(|other| {
                    !matches!(&other.reply, Some(Reply::Value { value: Some(list) })
                        if list.contains(&value))
                }));
            }
            Flaw::SwapIsRead => {
                traits.read |= operation.reply == Some(Reply::Swapped { ok: true });
            }
            Flaw::AppendOverwrites => {
                let append = matches!(operation.call, Call::Append { .. });
                traits.overwrites |= append;
                traits.dead |= append;
            }
            _ => {}
        }
        traits
    }

    fn step(&mut self, state: StateId, class: ClassId) -> Option<StateId> {
        self.inner.step(state, class)
    }

    fn grows_into(&self, state: StateId, class: ClassId) -> bool {
        self.flaw != Flaw::NothingGrows && self.inner.grows_into(state, class)
    }

    fn bytes(&self) -> u64 {
        0
    }
}

/// Checks `history` with `flaw` planted, and returns whether the flawed checker accepts it.
fn flawed_check(history: &[Operation], flaw: Flaw) -> bool {
    let mut history = history.to_vec();
    match flaw {
        Flaw::DropsUnknown => history.retain(|op| op.returned.is_some()),
        Flaw::ClosesUnknownAtTimeout => {
            for operation in &mut history {
                // Double all times, so that the timeout cannot coincide with another event.
                operation.invoked *= 2;
                operation.returned = operation.returned.map(|at| at * 2);
                let is_plain_write =
                    matches!(operation.call, Call::Put { .. } | Call::Append { .. });
                if operation.returned.is_none() && is_plain_write {
                    operation.returned = Some(operation.invoked + 5);
                    operation.reply = Some(Reply::Done);
                }
            }
        }
        Flaw::ForgetsRealTime => {
            let end = 1_000_000;
            for (position, operation) in history.iter_mut().enumerate() {
                operation.invoked = position as u64;
                operation.returned = operation.returned.map(|_| end + position as u64);
            }
        }
        Flaw::TrustsWitnessOrder => {
            let mut overlapping = history.clone();
            for (position, operation) in overlapping.iter_mut().enumerate() {
                operation.returned = operation.returned.map(|_| 1_000_000 + position as u64);
            }
            if crate::witness::verify(&Kv, &overlapping) == Witness::Verified {
                return true;
            }
        }
        _ => {}
    }

    let tight = Budget { configurations: 2, ..Budget::default() };
    let budget = if flaw == Flaw::UnknownVerdictIsOk { tight } else { Budget::default() };
    by_key(&Kv, &history).values().all(|part| {
        let mut space = Flawed { inner: Kv.space(part), flaw, part };
        match search(part, &mut space, &budget, &mut || false).0 {
            Answer::Order(_) => true,
            Answer::Impossible(_) => false,
            Answer::OutOf(_) => flaw == Flaw::UnknownVerdictIsOk,
        }
    })
}

/// Returns the number of `runs` random histories on which the checker with `flaw` disagrees with
/// brute force.
fn disagreements(flaw: Flaw, runs: u64) -> u64 {
    let mut dice = Dice::new(17);
    let mut disagreements = 0;
    for run in 0..runs {
        let mut history = reference::random_kv(&mut dice, 7, run % 4);
        for operation in &mut history {
            operation.index = Some(dice.below(20));
        }
        if flawed_check(&history, flaw) != reference::linearizable(&Kv, &history) {
            disagreements += 1;
        }
    }
    disagreements
}

/// The flaws are modelled on Knossos issues 6 and 10, etcd issue 14890, Elasticsearch issue 101357
/// and Porcupine issue 35.
#[test]
#[ignore = "a long campaign, which .ci/nightly/checker runs"]
fn planted_mistakes_are_noticed_by_the_comparison() {
    assert_eq!(disagreements(Flaw::None, 20_000), 0);
    for flaw in FLAWS {
        let count = disagreements(flaw, 20_000);
        assert!(count > 0, "{flaw:?} is not noticed");
    }
}
