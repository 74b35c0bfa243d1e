//! Sorts the world's events by what they wait for, and completes those that need no command.

use std::collections::BTreeMap;

use super::{Halt, PlayResult, Player};
use crate::{units::Ns, world::Event};

/// The events that wait only for their time, such as the end of a fault.
#[derive(Default)]
pub(super) struct Agenda {
    /// The keys are the time and the order of addition.
    events: BTreeMap<(Ns, u64), Event>,
    added: u64,
}

impl Agenda {
    fn add(&mut self, at: Ns, event: Event) {
        self.added += 1;
        self.events.insert((at, self.added), event);
    }

    pub(super) fn next_at(&self) -> Option<Ns> {
        self.events.keys().next().map(|(at, _)| *at)
    }

    fn pop(&mut self) -> Option<(Ns, Event)> {
        let ((at, _), event) = self.events.pop_first()?;
        Some((at, event))
    }

    /// Removes and returns the events that are `selected`, with their times.
    pub(super) fn take(&mut self, selected: impl Fn(&Event) -> bool) -> Vec<(Ns, Event)> {
        let all = core::mem::take(&mut self.events).into_iter();
        let (taken, kept): (BTreeMap<_, _>, _) = all.partition(|(_, event)| selected(event));
        self.events = kept;
        taken.into_iter().map(|((at, _), event)| (at, event)).collect()
    }
}

impl Player<'_, '_> {
    /// Empties the world's queue, and keeps each event where the command for it will look.
    pub(super) fn collect(&mut self) {
        let now = self.world.watch.now;
        let mut sent = Vec::new();

        while let Some((at, event)) = self.world.queue.pop() {
            let due = if self.is_timed { at } else { now };
            match event {
                Event::Deliver(flight) => sent.push((due, flight)),
                Event::WriteDone { node, sequence, .. } => {
                    self.note_write(node.into(), sequence, due)
                }
                Event::SnapshotArrives(transfer) if due <= now => self.transfers.push(*transfer),
                work if due <= now && is_work(&work) => self.work.push_back(work),
                // The player finds deadlines in the hosts, and retries no request of the script.
                Event::Timer { .. } => {}
                Event::ClientWakes { client, .. } if client as usize >= self.scheduled_clients => {}
                other => self.agenda.add(at, other),
            }
        }

        sent.sort_by_key(|(_, flight)| flight.number);
        for (due, flight) in sent {
            self.on_sent(flight, due);
        }

        self.world.update_timeline();
        if self.world.watch.tracing() {
            self.world.record_obstacles();
        }
    }

    /// Keeps node `n` from restarting by itself. Returns whether it was going to.
    pub(super) fn cancel_restart(&mut self, n: usize) -> bool {
        let is_restart =
            |event: &Event| matches!(event, Event::Boot { node, .. } if usize::from(*node) == n);
        !self.agenda.take(is_restart).is_empty()
    }

    /// Moves the clock to the next event of the agenda, and handles it.
    pub(super) fn follow_agenda(&mut self) -> PlayResult {
        let Some((at, event)) = self.agenda.pop() else { return Ok(()) };
        self.world.watch.now = self.world.watch.now.max(at);

        self.with_work(|player| {
            match event {
                Event::Deliver(flight) => player.resume_flight(flight, at),
                Event::SnapshotArrives(transfer) => player.transfers.push(*transfer),
                Event::Chunk(chunk)
                    if player.world.script.is_cut(chunk.from.into(), chunk.to.into()) => {}
                work if is_work(&work) => player.work.push_back(work),
                other => return player.dispatch(other),
            }
            Ok(())
        })
    }

    /// Lets the world handle `event`.
    pub(super) fn dispatch(&mut self, event: Event) -> PlayResult {
        match event {
            Event::Response(response) if response.client as usize >= self.scheduled_clients => {
                self.receive(*response);
            }
            event => {
                if self.world.dispatch(event) {
                    return self.end_event();
                }
                // A pause, a hang or a clogged link may have postponed the event.
                while let Some((at, event)) = self.world.queue.pop() {
                    self.agenda.add(at, event);
                }
            }
        }

        self.collect();
        if self.world.watch.violation.is_some() { Err(Halt::Over) } else { Ok(()) }
    }

    /// Lets the world handle `event` on node `n`, and completes the work that follows by itself.
    pub(super) fn dispatch_and_finish(&mut self, n: usize, event: Event) -> PlayResult {
        let last_old_write = self.world.hosts[n].disk.sequence;
        self.dispatch(event)?;
        self.finish_work(n, last_old_write)
    }

    /// Calls `action`, and completes the work that follows on any node.
    pub(super) fn with_work(&mut self, action: impl FnOnce(&mut Self) -> PlayResult) -> PlayResult {
        let last_old_write: Vec<u64> =
            self.world.hosts.iter().map(|host| host.disk.sequence).collect();
        action(self)?;

        for (n, sequence) in last_old_write.into_iter().enumerate() {
            self.finish_work(n, sequence)?;
        }
        Ok(())
    }

    /// Completes the work of node `n` that needs no command. Writes up to the number
    /// `last_old_write` were pending before. An automatic disk completes them only together with a
    /// newer write.
    pub(super) fn finish_work(&mut self, n: usize, last_old_write: u64) -> PlayResult {
        loop {
            let syncs =
                self.servers[n].auto_disk && self.world.hosts[n].disk.sequence > last_old_write;
            let ready = self.work.iter().position(|event| !self.waits_for_command(event));

            if syncs && let Some(write) = self.due_write(n) {
                self.dispatch(self.completion(n, write))?;
            } else if let Some(event) = ready.and_then(|at| self.work.remove(at)) {
                self.dispatch(event)?;
            } else if self.has_queued_input(n) {
                self.tick_once(n)?;
            } else {
                return Ok(());
            }
        }
    }
}

const fn is_work(event: &Event) -> bool {
    matches!(
        event,
        Event::ReadDone { .. }
            | Event::ApplyDone { .. }
            | Event::SnapshotDone { .. }
            | Event::TransferFailed { .. }
            | Event::Response(_)
    )
}
