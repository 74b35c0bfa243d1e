//! An example job queue. A job returns to the queue if its worker disappears.

use std::collections::{BTreeMap, VecDeque};

use raft_core::{
    Options,
    rsm::{Applying, Machine, Serde, SessionId},
};
use serde::{Deserialize, Serialize};

use crate::{rig::MS, rsm::service::Service};

#[derive(Default, Serialize, Deserialize)]
struct Jobs {
    open: VecDeque<String>,
    taken: BTreeMap<SessionId, Vec<String>>,
    done: u64,
}

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    Add(String),
    Take,
    Done(String),
}

impl Machine for Jobs {
    type Command = Command;
    type Reply = Option<String>;
    type Query = ();
    type Answer = (usize, u64);

    fn apply(&mut self, at: &Applying, command: Command) -> Option<String> {
        match command {
            Command::Add(job) => self.open.push_back(job),
            Command::Take => {
                let worker = at.session?;
                let job = self.open.pop_front()?;
                self.taken.entry(worker).or_default().push(job.clone());
                return Some(job);
            }
            Command::Done(job) => {
                let taken = self.taken.get_mut(&at.session?)?;
                let place = taken.iter().position(|other| *other == job)?;
                self.done += 1;
                return Some(taken.remove(place));
            }
        }
        None
    }

    fn query(&self, (): ()) -> (usize, u64) {
        (self.open.len(), self.done)
    }

    fn session_ended(&mut self, _: &Applying, worker: SessionId) {
        for job in self.taken.remove(&worker).unwrap_or_default() {
            self.open.push_front(job);
        }
    }
}

#[test]
fn a_job_whose_worker_disappears_is_done_by_another() {
    let mut service = Service::new(Options::default(), 2, || Serde(Jobs::default()));
    service.open();
    for job in ["wash", "dry"] {
        service.call(0, Command::Add(job.into()));
    }
    assert_eq!(service.call(0, Command::Take), Some("wash".into()));

    service.paused.insert(0);
    assert_eq!(service.call(1, Command::Take), Some("dry".into()));
    assert_eq!(service.call(1, Command::Done("dry".into())), Some("dry".into()));
    assert_eq!(service.call(1, Command::Take), None, "the other may still be at work");

    service.wait(11_000 * MS);
    assert_eq!(service.call(1, Command::Take), Some("wash".into()));
    assert_eq!(service.call(1, Command::Done("wash".into())), Some("wash".into()));
    assert_eq!(service.world.read(|| ()), (0, 2));
}
