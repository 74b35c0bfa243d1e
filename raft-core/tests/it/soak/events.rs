//! The events of a soak run: what the network, disks, clocks and state machines do.

use raft_cluster::{Disk, hard_state};
use raft_core::{Envelope, FetchFailure, FetchPurpose, Input, Issued, NodeId, SendFailure, Term};

use super::{Soak, Verdict};
use crate::rig::MS;

/// The most messages that are kept for [`Event::DeliverOld`].
const ARCHIVE_MAX: usize = 200;

/// One thing that can happen. An event that concerns one server picks it at random, but most requests go
/// to the leader.
#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    /// Delivers, duplicates or drops any message in flight.
    DeliverAny,
    /// Delivers, duplicates or drops up to four of the oldest messages.
    DeliverBatch,
    /// Delivers a copy of a message from long ago.
    DeliverOld,
    /// Delivers, duplicates or drops a snapshot, and may report a result to its sender.
    DeliverSnapshot,
    /// Gives new messages random delays, then advances time to the next arrival or tick.
    NextArrival,
    /// Delays all messages of one sender. It needs [`Event::NextArrival`].
    DelaySender,
    /// Drops the messages in flight between two random sides.
    Partition,
    /// Advances time without ticking.
    Wait,
    Tick,
    /// Advances time and ticks the nodes that are due.
    WaitAndTick,
    /// Sets a clock to a new offset, which may be earlier or later.
    ClockJump,
    ClockBack,
    /// Polls a node a few times, or until it has no more outputs.
    Poll,
    /// Completes any write in flight.
    CompleteWrite,
    /// Completes, fails or drops the oldest read from disk.
    CompleteRead,
    /// Executes the oldest output in the apply queue.
    Apply,
    /// Reports any completed work to its node.
    Report,
    /// Stalls or resumes a disk.
    ToggleDisk,
    /// Stalls or resumes a state machine.
    ToggleApply,
    Crash,
    Restart,
    /// Crashes a server and restarts it immediately.
    Reboot,
    /// Crashes a server and gives it an empty disk with a new incarnation.
    ReplaceDisk,
    Propose,
    /// Reads at any level.
    Read,
    /// Reads with a minimum index above the node's commit index.
    ReadAhead,
    LeaseRead,
    /// Requests a change of membership or settings.
    Change,
    /// Makes a random request or report about leadership, capacity, reachability or disabling.
    Operate,
    Transfer,
    /// Asks a node to campaign and to forget its leader.
    Campaign,
    TakeSnapshot,
}

impl Soak {
    pub(super) fn play(&mut self, event: Event) -> Verdict {
        let id = self.any_id();
        // Most requests go to the leader. The others reach followers and deposed leaders.
        let target = if self.random.one_in(4) { id } else { self.cluster.leader().unwrap_or(id) };

        match event {
            Event::DeliverAny => self.deliver_one_of(usize::MAX, 12)?,
            Event::DeliverBatch => {
                for _ in 0..self.cluster.net.len().min(4) {
                    self.deliver_one_of(12, 22)?;
                }
            }
            Event::DeliverOld => {
                let nth = self.random.index(self.archive.len());
                if let Some(envelope) = self.archive.get(nth).cloned() {
                    self.deliver(envelope)?;
                }
            }
            Event::DeliverSnapshot => self.deliver_snapshot()?,
            Event::NextArrival => self.next_arrival()?,
            Event::DelaySender => self.delay_sender(id),
            Event::Partition => self.partition(),
            Event::Wait => self.cluster.now.0 += self.random.below(8 * MS),
            Event::Tick => drop(self.step(id, Input::Tick)?),
            Event::WaitAndTick => self.wait_and_tick()?,
            Event::ClockJump => {
                self.server(id).clock.offset_ns = self.random.below(300 * MS).into()
            }
            Event::ClockBack => {
                let back = self.random.below(200 * MS);
                self.server(id).clock.offset_ns -= i128::from(back);
            }
            Event::Propose => self.propose(target)?,
            Event::Read | Event::ReadAhead | Event::LeaseRead => self.read(target, event)?,
            Event::Change => self.change(target)?,
            Event::Operate => self.operate(target)?,
            Event::Transfer => self.transfer(target)?,
            Event::Campaign => {
                self.step(id, Input::Campaign { min_term: Term(0) })?;
                self.step(id, Input::ForgetLeader)?;
            }
            Event::TakeSnapshot => drop(self.step(id, Input::TakeSnapshot)?),
            Event::ReplaceDisk => self.replace_disk(id)?,
            Event::Restart if !self.server(id).up => self.cluster.restart(id)?,
            Event::Restart => {}

            // The remaining events need a running server.
            _ if !self.server(id).up => {}
            Event::Poll => self.poll(id)?,
            Event::CompleteWrite => self.complete_write(id)?,
            Event::CompleteRead => self.complete_read(id)?,
            Event::Apply => self.apply(id)?,
            Event::Report => self.report_any(id)?,
            Event::ToggleDisk => {
                self.server(id).slow_disk ^= true;
                self.resume(id)?;
            }
            Event::ToggleApply => {
                self.server(id).slow_apply ^= true;
                self.resume(id)?;
            }
            Event::Crash => self.crash(id)?,
            Event::Reboot => {
                self.crash(id)?;
                self.cluster.restart(id)?;
            }
        }
        Ok(())
    }

    fn delay_sender(&mut self, id: u64) {
        let earliest = Some(self.cluster.now.plus(self.random.below(400 * MS)));
        for flight in &mut self.cluster.net.flights {
            if flight.envelope.from.0 == id {
                flight.arrives = flight.arrives.max(earliest);
            }
        }
    }

    fn partition(&mut self) {
        // One bit for each server selects its side.
        let sides = self.random.below(1 << self.cluster.servers.len());
        let side = |node: NodeId| (sides >> (node.0 - 1)) & 1;
        self.cluster.net.retain(|envelope| side(envelope.from) == side(envelope.to));
    }

    fn wait_and_tick(&mut self) -> Verdict {
        self.cluster.now.0 += self.random.below(20 * MS);
        for id in self.cluster.up() {
            if self.server(id).due().is_some_and(|due| due <= self.cluster.now) {
                self.report(id, Input::Tick)?;
            }
        }
        Ok(())
    }

    fn poll(&mut self, id: u64) -> Verdict {
        let polls = if self.random.flip() { 1_000 } else { self.random.below(4) };
        for _ in 0..polls {
            if !self.cluster.poll_one(id)? {
                break;
            }
        }
        Ok(())
    }

    fn complete_write(&mut self, id: u64) -> Verdict {
        let count = self.server(id).disk.in_flight().count();
        let nth = self.random.index(count);
        let ack = self.server(id).disk.complete(nth)?;
        self.completed(id, ack.map(Input::Persisted))
    }

    fn apply(&mut self, id: u64) -> Verdict {
        let result = self.server(id).execute_next()?;
        self.completed(id, result)?;
        if self.random.flip() {
            self.finish_snapshots(id)?;
        }
        Ok(())
    }

    fn report_any(&mut self, id: u64) -> Verdict {
        let own = self.unreported.iter().zip(0..).filter(|((server, _), _)| *server == id);
        let positions: Vec<usize> = own.map(|(_, at)| at).collect();
        if let Some(at) = positions.get(self.random.index(positions.len())) {
            let (_, input) = self.unreported.swap_remove(*at);
            self.step(id, input)?;
        }
        Ok(())
    }

    /// Gives an input to node `id`. Returns what the node issued, or `None` if it is down or
    /// rejected the input.
    pub(super) fn step(&mut self, id: u64, input: Input) -> Result<Option<Issued>, String> {
        if !self.server(id).up {
            return Ok(None);
        }

        let response = self.cluster.step_only(id, input)?;
        self.drain_unless_lazy(id)?;
        Ok(response.ok().map(|accepted| accepted.issued))
    }

    /// Gives node `id` an input that it must accept.
    pub(super) fn report(&mut self, id: u64, input: Input) -> Verdict {
        self.cluster.report(id, input)?;
        self.drain_unless_lazy(id)
    }

    fn drain_unless_lazy(&mut self, id: u64) -> Verdict {
        if self.server(id).late_polls { Ok(()) } else { Ok(self.cluster.drain(id)?) }
    }

    /// Reports completed work, or leaves that to a later [`Event::Report`] if the driver is lazy.
    fn completed(&mut self, id: u64, result: Option<Input>) -> Verdict {
        match result {
            Some(input) if self.server(id).late_polls => self.unreported.push((id, input)),
            Some(input) => self.report(id, input)?,
            None => {}
        }
        Ok(())
    }

    pub(super) fn finish_snapshots(&mut self, id: u64) -> Verdict {
        while let Some(taken) = self.server(id).finish_take() {
            self.report(id, taken)?;
        }
        Ok(())
    }

    /// Completes the waiting work of the disk and the state machine, unless they are stalled.
    pub(super) fn resume(&mut self, id: u64) -> Verdict {
        while !self.server(id).slow_disk
            && let Some(ack) = self.server(id).disk.complete(0)?
        {
            self.report(id, Input::Persisted(ack))?;
        }
        while !self.server(id).slow_apply && !self.server(id).lane.is_empty() {
            let result = self.server(id).execute_next()?;
            self.completed(id, result)?;
        }
        Ok(())
    }

    fn complete_read(&mut self, id: u64) -> Verdict {
        if self.server(id).fetches.is_empty() {
            return Ok(());
        }

        let request = self.server(id).fetches.remove(0);
        let failed = |failure| Input::EntriesReadFailed { id: request.id, failure };
        let result = match self.random.below(12) {
            0 => return Ok(()),
            1 => failed(FetchFailure::Busy),
            _ if self.server(id).disk.entry(request.first).is_none() => {
                failed(FetchFailure::Compacted)
            }
            _ => self.server(id).read_entries(request),
        };

        let for_peer = matches!(request.purpose, FetchPurpose::Replicate(_));
        self.count("entries fetched for a peer", for_peer.into());
        self.completed(id, Some(result))
    }

    fn deliver(&mut self, envelope: Envelope) -> Verdict {
        self.step(envelope.to.0, Input::Receive(Box::new(envelope))).map(drop)
    }

    /// Delivers one of the `oldest` messages. One in `odds` is duplicated, and as many are lost.
    fn deliver_one_of(&mut self, oldest: usize, odds: u64) -> Verdict {
        if self.cluster.net.is_empty() {
            return Ok(());
        }

        let nth = self.random.index(self.cluster.net.len().min(oldest));
        let envelope = self.cluster.net.remove(nth);
        if self.random.one_in(odds) {
            self.cluster.net.push(envelope.clone());
        }
        if self.random.one_in(8) {
            match self.archive.get_mut(self.random.index(ARCHIVE_MAX)) {
                Some(slot) => *slot = envelope.clone(),
                None => self.archive.push(envelope.clone()),
            }
        }

        if self.random.one_in(odds) { Ok(()) } else { self.deliver(envelope) }
    }

    fn next_arrival(&mut self) -> Verdict {
        let now = self.cluster.now;
        let random = &mut self.random;
        // Most messages arrive quickly. Some are lost, duplicated, or delayed beyond every timeout.
        self.cluster.net.schedule(|| {
            let longest = match random.below(12) {
                0 => return Vec::new(),
                1 => 600 * MS,
                2 => 170 * MS,
                _ => 4 * MS,
            };
            let mut arrivals = vec![now.plus(random.below(longest))];
            if random.one_in(8) {
                arrivals.push(now.plus(random.below(700 * MS)));
            }
            arrivals
        });

        let tick = now.plus(self.random.below(3 * MS));
        if let Some((at, nth)) = self.cluster.net.next_arrival().filter(|(at, _)| *at <= tick) {
            self.cluster.now = now.max(at);
            let envelope = self.cluster.net.remove(nth);
            return self.deliver(envelope);
        }

        self.cluster.now = tick;
        self.cluster.up().into_iter().try_for_each(|id| self.report(id, Input::Tick))
    }

    fn deliver_snapshot(&mut self) -> Verdict {
        let nth = self.random.index(self.cluster.parcels.len());
        let Some(parcel) = self.cluster.parcels.get(nth).cloned() else { return Ok(()) };
        if !self.random.one_in(4) {
            self.cluster.parcels.remove(nth);
        }

        let from = parcel.from;
        let id = parcel.send.id;
        if !self.random.one_in(4) {
            self.cluster.deliver_parcel(parcel)?;
        }

        // The transport's report need not be true: it cannot know what the receiver has stored.
        let report = match self.random.below(6) {
            0 => return Ok(()),
            1 => Input::SnapshotSendFailed { id, failure: SendFailure::Failed },
            2 => Input::SnapshotSendFailed { id, failure: SendFailure::Overloaded },
            _ => Input::SnapshotSent(id),
        };
        self.step(from, report).map(drop)
    }

    fn crash(&mut self, id: u64) -> Verdict {
        let kept = self.random.index(4);
        self.server(id).crash(kept)?;
        self.unreported.retain(|(server, _)| *server != id);
        self.count("crash", 1);
        Ok(())
    }

    fn replace_disk(&mut self, id: u64) -> Verdict {
        self.crash(id)?;
        self.cluster.forget_disk(id);

        let server = self.server(id);
        let mut hard = hard_state(id);
        hard.incarnation.0 = server.disk.hard.incarnation.0 + 10;
        server.disk = Disk::empty(hard);
        server.blank = true;
        self.wiped = true;
        Ok(())
    }
}
