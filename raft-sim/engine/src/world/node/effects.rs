//! Executes the outputs of a node as a correct driver would: writes go to one queue, the work of
//! the state machine goes to another, and all other outputs are handled immediately.

use raft_core::LogIndex;

use super::{
    driver::HaltReason,
    host::{ApplyWork, ClientRequest},
    log_bytes::note_snapshot_requested,
    snapshots::Provenance,
};
use crate::{
    evidence::Evidence,
    oracle::{Fact, Observation, RequestKind, coverage::Point},
    process::{Effect, Ending, Entry, erased::Erased},
    world::{Event, World, clients::history::ClientResult, disk::latency, queue::Class},
};

impl World<'_> {
    /// Executes one output of node `n`.
    pub(super) fn execute(&mut self, n: usize, effect: Effect<Erased>) {
        if self.watch.tracing() {
            self.watch.record_effect(self.hosts[n].id, &effect);
        }

        match effect {
            Effect::Persist { ack, hard, truncate_from, entries, snapshot } => {
                if let Some(publish) = &snapshot {
                    let received = publish.stage.is_some();
                    self.report(n, Fact::SnapshotPublished { meta: &publish.meta, received });
                }
                let snapshot = snapshot.and_then(|publish| self.snapshot_to_publish(n, *publish));
                self.submit_write(n, ack, hard, truncate_from, entries, snapshot);
            }
            Effect::TakeSnapshot { id, meta } => {
                let was_asked = self.monitors.get_mut().snapshot_policy.is_requested(n);
                let plan = &self.schedule.plan;
                note_snapshot_requested(
                    &self.hosts[n],
                    plan,
                    meta.index(),
                    was_asked,
                    &mut self.watch,
                );
                self.report(n, Fact::SnapshotRequested);
                self.enqueue(n, ApplyWork::Take { id, meta });
            }
            Effect::InstallSnapshot { meta } => {
                let node = self.hosts[n].id;
                self.watch.see(Observation::InstallHanded { node, index: meta.index() });
                self.enqueue(n, ApplyWork::Install(meta));
            }
            Effect::SendSnapshot { id, to, term, origin, from_disk, meta } => {
                self.send_snapshot(n, id, to, Provenance { term, origin, from_disk }, &meta);
            }
            Effect::DiscardSnapshot { stage } => self.discard_stage(n, stage),
            Effect::CompactTo(index) => self.compact(n, index),
            Effect::Admitted { deferred, ticket } => self.on_proposal_admitted(n, deferred, ticket),
            Effect::OperationEnded { ticket, .. } => self.operation_ended(n, ticket),
            Effect::Send { to, message } => self.send(n, to, message),
            Effect::Apply { entries, first_ticket, skipped } => {
                self.enqueue_entries(n, entries, first_ticket, skipped);
            }
            Effect::RoleChanged { role, term } => self.enqueue(n, ApplyWork::Role(role, term)),
            Effect::ReadReady { ticket, index, staleness } => {
                self.on_read_ready(n, ticket, index, staleness);
            }
            Effect::ReadFailed { ticket } => self.on_read_failed(n, ticket),
            Effect::Ended { first_ticket, count, how } => {
                self.on_proposals_ended(n, first_ticket, count, how)
            }
            Effect::ReadEntries { id, first, last, bytes_max } => {
                self.submit_read(n, id, first, last, bytes_max)
            }
            Effect::Rebuild => {
                self.crash(n, false);
                self.boot_soon(n);
            }
            Effect::Halted(why) => self.on_halted(n, &why),
        }
    }

    fn enqueue(&mut self, n: usize, work: ApplyWork) {
        self.hosts[n].apply_queue.push_back(work);
        self.run_apply_queue(n);
    }

    fn enqueue_entries(
        &mut self,
        n: usize,
        entries: Vec<Entry>,
        first_ticket: Option<u64>,
        skipped: bool,
    ) {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return };
        let first = first.position.index;
        let last = last.position.index;

        let host = &self.hosts[n];
        self.watch.note(|| Evidence::Apply { n: host.id.0, first: first.0, last: last.0 });
        self.watch.see(Observation::ApplyHanded { node: host.id, first, last });
        if self.strict.on
            && let Some(install) = host.pending_install()
        {
            self.report(n, Fact::ApplyDuringInstall { first, install });
        }

        self.enqueue(n, ApplyWork::Apply { entries, first_ticket, skipped });
    }

    /// Moves a proposal that has waited under the ticket `deferred` to its new `ticket`.
    fn on_proposal_admitted(&mut self, n: usize, deferred: u64, ticket: u64) {
        let Some(request) = self.take_proposal(n, deferred) else { return };
        self.report(n, Fact::WriteAccepted);
        self.watch.see(Observation::Met { mark: Point::ProposalWaited });
        self.hosts[n].tickets.insert(ticket, ClientRequest { at: self.watch.now, ..request });
    }

    fn on_read_failed(&mut self, n: usize, ticket: u64) {
        let Some(request) = self.take_read(n, ticket) else { return };
        self.watch.see(Observation::ReadFailed { op: request.op, node: self.hosts[n].id });
        self.respond(n, request, ClientResult::Refused(None));
    }

    fn on_proposals_ended(&mut self, n: usize, first_ticket: u64, count: u64, ending: Ending) {
        for ticket in first_ticket..first_ticket.saturating_add(count) {
            let Some(request) = self.take_proposal(n, ticket) else { return };
            let client_result = match ending {
                Ending::Superseded => ClientResult::Superseded,
                Ending::Unknown(_) => ClientResult::Unknown,
                Ending::Refused(why) => {
                    self.note_rejection(n, request.op, why);
                    ClientResult::Refused(None)
                }
            };
            self.respond(n, request, client_result);
        }
    }

    fn submit_read(&mut self, n: usize, id: u64, first: LogIndex, last: LogIndex, bytes_max: u64) {
        let applying = self.hosts[n].last_to_apply();
        self.report(n, Fact::DiskRead { id, first, last, applying });
        let host = &mut self.hosts[n];
        self.watch.see(Observation::ReadEntries { node: host.id, first, last });

        let op = host.disk.identify(host.id.0, host.boot, latency::READ, first.0, last.0);
        let boot = host.boot;
        let at = self.watch.now.saturating_add(self.disk_time(&op));
        let event =
            Event::ReadDone { node: n as u8, boot, id, first: first.0, last: last.0, bytes_max };
        self.push(at, Class::Storage, n as u64, id, event);
    }

    /// Stops node `n`, which has halted, and restarts it after an election timeout.
    fn on_halted(&mut self, n: usize, why: &str) {
        let reason = self.hosts[n].expected_halt.take();
        if reason.is_none() {
            let node = self.hosts[n].id;
            self.watch.see(Observation::Stopped { node, why });
        } else if !self.kind.is_adapter() {
            let applying = self.hosts[n].proposals_in_apply_queue();
            self.report(n, Fact::Halted { applying });
        }

        // Treat a failed write like a power loss, because it is unknown which of the
        // pending writes are on disk.
        let power_loss = reason == Some(HaltReason::WriteFailed);
        self.crash(n, power_loss);
        self.boot_later(n, self.schedule.plan.knobs.election_ns, 0);
    }

    /// Removes and returns the pending proposal `ticket` of node `n`. Reports a violation if there is
    /// no such proposal.
    pub(crate) fn take_proposal(&mut self, n: usize, ticket: u64) -> Option<ClientRequest> {
        let request = self.hosts[n].tickets.remove(&ticket);
        if request.is_none() {
            self.report(n, Fact::UnknownTicketCompleted(RequestKind::Proposal, ticket));
        }
        request
    }

    /// Removes and returns the pending read `ticket` of node `n`. Reports a violation if there is no
    /// such read.
    pub(crate) fn take_read(&mut self, n: usize, ticket: u64) -> Option<ClientRequest> {
        let request = self.hosts[n].reads.remove(&ticket);
        if request.is_none() {
            self.report(n, Fact::UnknownTicketCompleted(RequestKind::Read, ticket));
        }
        request
    }
}
