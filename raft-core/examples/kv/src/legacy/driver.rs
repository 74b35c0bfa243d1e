//! The driving loop: one thread that takes facts in and hands work out.
//!
//! It never waits for a disk, a socket or the machine. What others have done comes back as a [`Fact`],
//! and many facts are taken before the core is asked what follows: so a hundred writes that arrive
//! together are one write to the disk and one message to each peer.

use std::{
    sync::{
        Arc,
        mpsc::{Receiver, Sender},
    },
    time::{Duration, Instant as WallClock},
};

use raft_core::{
    Capacity, Input, Instant, Output,
    driver::{self, Batch, FileTask, MachineTask, Server, Todo},
    rsm::{Event, machines::Kv},
};

use crate::{
    commands::Trouble, connection::Outgoing, metrics, network::Network, recorder::Recorder,
    store::FOUNDING,
};

/// Facts taken before the core is asked what follows.
const FACTS_MAX: usize = 1_024;

/// What happened.
pub enum Fact {
    /// Something that the core knows what to do with.
    Core(driver::Fact<Kv, Outgoing>),
    /// Whether the disk has room for more.
    Room(bool),
    /// Something is lost without which the node cannot go on.
    Lost(String),
    /// The process is to end.
    Stop,
}

/// Everything that a server's driving thread holds.
pub struct Driver {
    pub(crate) server: Server<Kv, Outgoing>,
    pub(crate) network: Arc<Network>,
    pub(crate) journal: Sender<Box<Batch>>,
    pub(crate) machine: Sender<MachineTask<Kv>>,
    pub(crate) files: Sender<FileTask<Kv, Outgoing>>,
    pub(crate) inbox: Receiver<Fact>,
    pub(crate) recorder: Option<Recorder>,
    pub(crate) began: WallClock,
}

impl Driver {
    /// Runs until it is told to stop, or cannot go on.
    pub fn run(mut self) -> Result<(), Trouble> {
        let mut result = Ok(());
        while result.is_ok() && !self.server.has_retired(self.now()) {
            result = self.turn();
        }
        let now = self.now();
        self.server.end(now).for_each(|(client, frame)| client.answer(&frame));
        if let Some(recorder) = self.recorder {
            recorder.finish(&mut self.server);
        }
        result
    }

    /// Does all there is to do, then waits for something to happen.
    fn turn(&mut self) -> Result<(), Trouble> {
        let now = self.now();
        while let Some(todo) = self.server.poll(now)? {
            self.hand_out(todo);
        }
        if let Some(recorder) = &mut self.recorder {
            recorder.take(&mut self.server, now);
        }
        metrics::show(&self.server.figures());
        let wait = self.server.deadline().map_or(u64::MAX, |due| due.since(self.now()));
        let first = self.inbox.recv_timeout(Duration::from_nanos(wait)).ok();
        let more = self.inbox.try_iter().take(FACTS_MAX);
        for fact in first.into_iter().chain(more).collect::<Vec<_>>() {
            self.take(fact)?;
        }
        let _halted = self.server.step(self.now(), Input::Tick);
        Ok(())
    }

    /// The node's own clock. It stands still while the host sleeps, which only costs time: this server
    /// has no leases.
    fn now(&self) -> Instant {
        Instant(self.began.elapsed().as_nanos() as u64)
    }

    /// Gives work to whoever does it. All threads live as long as this one.
    fn hand_out(&mut self, todo: Todo<Kv, Outgoing>) {
        match todo {
            Todo::Greet(hello) => self.network.greet(hello),
            Todo::Send(to, frame) => self.network.send(to, &frame),
            Todo::Answer(client, frame) => client.answer(&frame),
            Todo::Write(batch) => _ = self.journal.send(batch),
            Todo::Machine(task) => _ = self.machine.send(task),
            Todo::File(task) => _ = self.files.send(task),
            Todo::Say(line) => eprintln!("{line}"),
            // Once a group is founded, what `kv restore` left for it is not needed.
            Todo::Tell(Event::Output(Output::OperationEnded { result: Ok(_), .. })) => {
                _ = self.files.send(FileTask::Remove(FOUNDING.into()));
            }
            Todo::Tell(_) => {}
        }
    }

    fn take(&mut self, fact: Fact) -> Result<(), Trouble> {
        match fact {
            Fact::Core(fact) => self.server.take(self.now(), fact)?,
            Fact::Room(room) => {
                eprintln!("the disk {}", if room { "has room again" } else { "is nearly full" });
                // Members can still change, and what a leader sends is taken all the same.
                let capacity = if room { Capacity::All } else { Capacity::ConfigOnly };
                let _halted = self.server.step(self.now(), Input::Capacity(capacity));
            }
            Fact::Lost(why) => return Err(why.into()),
            Fact::Stop => self.server.retire(self.now()),
        }
        Ok(())
    }
}
