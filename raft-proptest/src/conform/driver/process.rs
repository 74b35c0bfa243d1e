//! Runs a [`Driver`] as a process of the simulator.

use core::{cell::RefCell, future::poll_fn, pin::pin, task::Poll};

use bytes::{Buf, Bytes};
use raft_core::{Input, Instant, LogIndex, NodeId, Role, Term};
use raft_sim::embed::{Host, Model, Reply, Request};

use super::{super::Result, Driver, Letter};

/// The first byte of a frame that holds the number of a [`Letter`].
const LETTER: u8 = 0;
/// The first byte of a frame that holds a driver's own bytes.
const BYTES: u8 = 1;

/// The state machine of a [`Driver`].
#[derive(Default)]
pub(super) struct Text(Vec<u8>);

impl Model for Text {
    fn command(number: u64) -> Vec<u8> {
        format!("<{number}>").into()
    }

    fn queries() -> Vec<Vec<u8>> {
        vec![b"machine()".to_vec()]
    }

    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        self.0.extend(command);
        Vec::new()
    }

    fn query(&self, _: &[u8]) -> Vec<u8> {
        self.0.clone()
    }
}

enum Event {
    Frame(NodeId, Bytes),
    Request(Request),
    Deadline,
}

/// A driver, and the clients that wait for it. A `Driver` has no clients of its own, so their replies
/// are derived from its node and its state machine.
pub(super) struct Process<'a> {
    host: Host,
    driver: Box<dyn Driver>,
    /// All letters of the run. They have no encoding, so the network carries their numbers.
    letters: &'a RefCell<Vec<Letter>>,
    /// The term in which the node, as the leader, has accepted the waiting requests.
    term: Term,
    writers: Vec<(LogIndex, Bytes, Reply)>,
    readers: Vec<Reply>,
}

impl<'a> Process<'a> {
    pub(super) fn new(
        host: Host,
        driver: Box<dyn Driver>,
        letters: &'a RefCell<Vec<Letter>>,
    ) -> Self {
        Self { host, driver, letters, term: Term::ZERO, writers: Vec::new(), readers: Vec::new() }
    }

    pub(super) async fn run(mut self) -> Result {
        loop {
            self.send();
            self.reply();

            let event = self.next_event().await;
            let now = self.host.now();
            match event {
                Event::Frame(from, frame) => self.receive(now, from, frame)?,
                Event::Request(request) => self.serve(now, request)?,
                Event::Deadline => self.driver.step(now, Input::Tick)?,
            }
        }
    }

    async fn next_event(&self) -> Event {
        let deadline = self.driver.node().deadline().unwrap_or(Instant(u64::MAX));
        let mut frame = pin!(self.host.receive());
        let mut request = pin!(self.host.request());
        let mut timer = pin!(self.host.sleep_until(deadline));

        poll_fn(|context| {
            if let Poll::Ready((from, frame)) = frame.as_mut().poll(context) {
                Poll::Ready(Event::Frame(from, frame))
            } else if let Poll::Ready(request) = request.as_mut().poll(context) {
                Poll::Ready(Event::Request(request))
            } else {
                timer.as_mut().poll(context).map(|()| Event::Deadline)
            }
        })
        .await
    }

    fn send(&mut self) {
        for letter in self.driver.sent() {
            let to = match &letter {
                Letter::Message(message) => message.to,
                Letter::Snapshot { to, .. } => *to,
            };
            let mut letters = self.letters.borrow_mut();
            self.host.send(to, [&[LETTER][..], &(letters.len() as u64).to_be_bytes()].concat());
            letters.push(letter);
        }
        for (to, bytes) in self.driver.sent_bytes() {
            self.host.send(to, [&[BYTES][..], &bytes].concat());
        }
    }

    fn receive(&mut self, now: Instant, from: NodeId, mut frame: Bytes) -> Result {
        if frame.get_u8() == BYTES {
            return self.driver.receive_bytes(now, from, frame.to_vec());
        }

        let letter = self.letters.borrow()[frame.get_u64() as usize].clone();
        match letter {
            Letter::Message(message) => self.driver.step(now, Input::Receive(message)),
            Letter::Snapshot { snapshot, data, .. } => {
                self.driver.receive_snapshot(now, *snapshot, data)
            }
        }
    }

    fn serve(&mut self, now: Instant, request: Request) -> Result {
        match request {
            Request::Write { command, reply } => {
                self.driver.step(now, Input::Propose(command.clone()))?;
                self.writers.push((self.driver.node().last().index, command, reply));
            }
            Request::Read { reply, .. } => {
                let pending = self.driver.node().queues().reads;
                self.driver.step(now, Input::Read)?;
                if self.driver.node().queues().reads > pending {
                    self.readers.push(reply);
                } else {
                    reply.no_effect();
                }
            }
            Request::Inspect { reply, .. } => reply.done(self.driver.machine()),
            Request::Change { change, reply } => {
                self.driver.step(now, Input::ChangeConfig(Box::new(change)))?;
                reply.unknown();
            }
        }
        Ok(())
    }

    fn reply(&mut self) {
        let node = self.driver.node();
        let is_same_term = core::mem::replace(&mut self.term, node.term()) == node.term();
        let still_leads = is_same_term && node.role() == Role::Leader;

        let has_ended =
            |(index, ..): &mut (LogIndex, _, _)| !still_leads || *index <= node.applied();
        for (_, command, reply) in self.writers.extract_if(.., has_ended) {
            if self.driver.machine().contains(&*String::from_utf8_lossy(&command)) {
                reply.done("");
            } else {
                reply.unknown();
            }
        }

        if !still_leads || node.halted().is_some() {
            self.readers.drain(..).for_each(Reply::no_effect);
        } else if !self.readers.is_empty() && node.queues().reads == 0 {
            self.readers.drain(..).for_each(|reply| reply.done(self.driver.machine()));
        }
    }
}

impl Drop for Process<'_> {
    fn drop(&mut self) {
        self.driver.crash();
    }
}
