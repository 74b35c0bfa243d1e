//! Passes each event to its handler, unless the event is outdated or has to wait for its node.
//!
//! A handler returns whether the event counts as an event of the run.

use super::{Event, World, clients::history::Request, queue::Class};
use crate::{
    oracle::Fact,
    process::{Input, Snapshot},
    schedule::strike::Hanging,
};

impl World<'_> {
    /// Handles one event. Returns whether it counts as an event of the run, as it does if it
    /// reached a process or a disk.
    pub(super) fn dispatch(&mut self, event: Event) -> bool {
        self.event_code = event.code();
        match event {
            Event::Deliver(flight) => self.on_deliver(flight),
            Event::Timer { node, generation } => self.dispatch_timer(node, generation),
            Event::WriteDone { node, boot, sequence } => self.dispatch_write(node, boot, sequence),
            Event::WriteAck { node, boot, ack } => self.dispatch_write_ack(node, boot, ack),
            Event::ReadDone { node, boot, id, first, last, bytes_max } => {
                self.dispatch_read(node, boot, id, first, last, bytes_max)
            }
            Event::ApplyDone { node, boot, batch } => self.dispatch_apply(node, boot, batch),
            Event::Boot { node, again_after, down } => self.on_boot(node, again_after, down),
            Event::KillAgain { node, boot, down } => self.on_kill_again(node, boot, down),
            Event::Fault { at } => self.on_fault(at),
            Event::Step { at } => self.on_step(at as usize),
            Event::CutEnds { number } => {
                if self.phases.in_chaos() {
                    self.net.end_partition(number);
                }
                false
            }
            Event::ClientWakes { client, attempt } => {
                self.on_client_wakes(client as usize, attempt);
                false
            }
            Event::ClientTimeout { client, attempt } => {
                self.on_client_timeout(client as usize, attempt);
                false
            }
            Event::Request(request) => self.dispatch_request(request),
            Event::Response(response) => {
                self.on_response(*response);
                false
            }
            Event::SnapshotDone { node, boot, id, snapshot } => {
                self.dispatch_snapshot(node, boot, id, snapshot)
            }
            Event::SnapshotArrives(transfer) => self.on_snapshot_arrives(transfer),
            Event::TransferFailed { node, boot, id } => {
                self.on_transfer_failed(node, boot, id, false)
            }
            Event::PhaseLimit { phase } => {
                self.on_phase_limit(phase);
                false
            }
            Event::Operator => self.on_operator(),
            Event::Recovery { back: false } => self.on_recovery(),
            Event::Recovery { back: true } => self.on_lost_nodes_return(),
            Event::Bootstrap { node, boot } => self.on_bootstrap(usize::from(node), boot),
            Event::Inspection => self.on_inspection(),
            Event::Chunk(flight) => self.on_chunk(*flight),
            Event::Transfer { node, boot, transfer_event } => {
                self.on_transfer_event(usize::from(node), boot, transfer_event)
            }
            Event::Survey => {
                self.on_survey();
                false
            }
        }
    }

    fn dispatch_timer(&mut self, node: u8, generation: u32) -> bool {
        let n = usize::from(node);
        if let Some(at) = self.paused_until(n) {
            self.push(at, Class::Timer, n as u64, 0, Event::Timer { node, generation });
            return false;
        }

        self.on_timer(n, generation)
    }

    fn dispatch_write(&mut self, node: u8, boot: u64, sequence: u64) -> bool {
        let n = usize::from(node);
        if !self.is_current_boot(n, boot) || !self.hosts[n].disk.is_pending(sequence) {
            return false;
        }
        let event = Event::WriteDone { node, boot, sequence };
        if self.defer_if_hanging(n, Hanging::Disk, event).is_none() {
            return false;
        }

        self.begin("write-done", n);
        self.on_write_done(n, sequence);
        true
    }

    fn dispatch_write_ack(&mut self, node: u8, boot: u64, ack: u64) -> bool {
        let n = usize::from(node);
        if !self.is_current_boot(n, boot) {
            return false;
        }
        if let Some(at) = self.paused_until(n) {
            self.push(at, Class::Storage, 0, 0, Event::WriteAck { node, boot, ack });
            return false;
        }

        self.begin("write-told", n);
        self.step(n, Input::Persisted(ack), None);
        true
    }

    fn dispatch_read(
        &mut self,
        node: u8,
        boot: u64,
        id: u64,
        first: u64,
        last: u64,
        bytes_max: u64,
    ) -> bool {
        let n = usize::from(node);
        if !self.is_current_boot(n, boot) {
            return false;
        }
        if let Some(at) = self.paused_until(n).max(self.reads_hang_until(n)) {
            let event = Event::ReadDone { node, boot, id, first, last, bytes_max };
            self.push(at, Class::Storage, u64::from(node), id, event);
            return false;
        }

        self.begin("read-done", n);
        self.watch.digest.word(id);
        self.report(n, Fact::DiskReadDone { id });

        let entries = self.hosts[n].disk.read(first, last, bytes_max);
        let input = if entries.is_empty() {
            Input::EntriesReadBusy { id }
        } else {
            Input::EntriesRead { id, entries }
        };
        self.step(n, input, None);
        true
    }

    fn dispatch_apply(&mut self, node: u8, boot: u64, batch: u64) -> bool {
        let n = usize::from(node);
        if !self.is_current_boot(n, boot) || !self.hosts[n].is_applying(batch) {
            return false;
        }

        let event = Event::ApplyDone { node, boot, batch };
        if self.defer_if_hanging(n, Hanging::Machine, event).is_none() {
            return false;
        }
        if let Some(at) = self.paused_until(n) {
            let event = Event::ApplyDone { node, boot, batch };
            self.push(at, Class::Storage, u64::from(node), 0, event);
            return false;
        }

        self.begin("apply-done", n);
        self.on_apply_done(n);
        true
    }

    fn dispatch_snapshot(&mut self, node: u8, boot: u64, id: u64, snapshot: Box<Snapshot>) -> bool {
        let n = usize::from(node);
        if !self.is_current_boot(n, boot) {
            return false;
        }
        if let Some(at) = self.paused_until(n) {
            let event = Event::SnapshotDone { node, boot, id, snapshot };
            self.push(at, Class::Storage, u64::from(node), id, event);
            return false;
        }

        self.begin("snapshot-done", n);
        self.on_snapshot_done(n, id, *snapshot);
        true
    }

    fn dispatch_request(&mut self, request: Box<Request>) -> bool {
        if let Some(at) = self.paused_until(request.node.into()) {
            let client = u64::from(request.client);
            self.push(at, Class::Network, client, request.attempt, Event::Request(request));
            return false;
        }

        self.on_request(*request)
    }
}
