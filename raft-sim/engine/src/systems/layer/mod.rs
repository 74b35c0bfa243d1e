//! The system `layer`: the state machine layer (`raft_core::rsm`) with its sessions, watches and
//! clients, as a driver like those that users test.
//!
//! Each process runs a replica, a request handler and its own clients. These clients forward the
//! simulator's requests to the group, so the replies are checked end to end. Separate rules check the
//! replicated state, snapshots, sessions, watches and ephemeral keys.

mod app;
mod clients;
mod commands;
mod driver;
mod judge;
mod model;
mod news;
mod server;
mod store;
mod talk;

use core::cell::RefCell;

use self::{
    app::{App, Injected},
    commands::{Command, Deed, Found, Query, Reply},
    judge::Judge,
    model::Reference,
    news::{News, Outcome, WatchName},
    talk::{Asked, Line, Packets, Talk},
};
use crate::{
    embed::{self, Activity, Application, MainTask},
    oracle::Check,
    outcome::{RunOptions, RunOutcome},
    schedule::Schedule,
    system::{RunDriver, System},
};

/// The activities that test only a driver's own codec and store. The checker compares whole states,
/// which makes inspections unnecessary.
const EXCLUDED: [Activity; 4] =
    [Activity::Inspections, Activity::DamagedFrames, Activity::CorruptFiles, Activity::Backlogs];

/// Returns the system `layer`.
#[must_use]
pub fn system() -> System {
    let mut system = System::driven_by("layer", &Layer);
    system.profile = "mixed";
    system.constructed_by(|_| "raft_sim::layer::system()".to_owned())
}

#[derive(Debug)]
struct Layer;

/// The state that all processes of a run share.
#[derive(Default)]
struct Shared {
    judge: RefCell<Judge>,
    packets: RefCell<Packets>,
}

impl Application for Shared {
    fn check_goals(&self) -> Check {
        self.judge.borrow().check_goals()
    }
}

impl RunDriver for Layer {
    fn run(&self, schedule: &Schedule, options: &RunOptions) -> RunOutcome {
        let (plan, shared) = (&schedule.plan, &Shared::default());
        let start = move |host| -> MainTask<'_> {
            Box::pin(async move {
                driver::run(host, plan, shared).await.map_err(|error| error.to_string())
            })
        };

        let model = Box::new(Reference::default());
        embed::run_erased(&start, Some(shared), model, &EXCLUDED, schedule, options)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        oracle::coverage::Point,
        outcome::Verdict,
        schedule::{Fault, swarm},
    };

    #[test]
    fn the_group_skips_poison_commands_and_recovers() {
        let mut skipped = 0;
        for seed in 0..4 {
            let mut schedule = swarm::schedule(swarm::plan("driver", seed).unwrap(), seed, "layer");
            schedule.faults.iter_mut().step_by(8).for_each(|timed| timed.fault = Fault::Poison {});

            let outcome = system().run(&schedule, &RunOptions::default());
            assert_eq!(outcome.verdict, Verdict::Clean, "seed {seed}");
            skipped += outcome.stats.hits(Point::EntrySkipped);
        }
        assert!(skipped > 0);
    }
}
