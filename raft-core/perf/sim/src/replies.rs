//! The time of a `Simulation` whose generator sees the earlier replies, and of one whose generator does not.

use std::{collections::BTreeSet, time::Instant};

use raft_runtime::{Applying, Machine};
use raft_sim::Simulation;
use serde::{Deserialize, Serialize};

/// The tokens of the claimed jobs.
#[derive(Default, Serialize, Deserialize)]
struct Claims(BTreeSet<u64>);

impl Machine for Claims {
    /// The token to acknowledge, or `None` to claim a job.
    type Command = Option<u64>;
    /// The token of a claim.
    type Reply = Option<u64>;
    type Query = ();
    type Answer = usize;

    fn apply(&mut self, at: &Applying, token: Option<u64>) -> Option<u64> {
        if let Some(token) = token {
            self.0.remove(&token);
            return None;
        }
        self.0.insert(at.index.0);
        Some(at.index.0)
    }

    fn query(&self, (): ()) -> usize {
        self.0.len()
    }
}

pub(crate) fn run() {
    let blind =
        Simulation::new(Claims::default).commands_with(|random| random.one_in(2).then_some(1));
    let informed = Simulation::new(Claims::default)
        .commands_from_replies(|_, replies| replies.last().copied().flatten());

    for (name, simulation) in [("without replies", blind), ("with replies", informed)] {
        for seeds in [10, 100] {
            let began = Instant::now();
            simulation.check(0..seeds);
            println!("{name}, {seeds} seeds: {:.2?}", began.elapsed());
        }
    }
}
