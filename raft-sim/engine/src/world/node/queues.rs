//! The write queue and the apply queue of a node.
//!
//! Writes run concurrently, and a write becomes durable once all earlier writes have completed. The
//! state machine applies one batch at a time. Both have simulated latencies and report their
//! completion to the node.

use raft_core::{Configuration, EntryKind, LogIndex};

use crate::{
    evidence::Evidence,
    oracle::{About, Fact, Observation, Published, coverage::Point},
    process::{Effect, Entry, EntryId, HardRecord, Input, erased::Erased},
    schedule::{DiskOpId, Exception},
    units::Ns,
    workload::kv::Reply,
    world::{
        Event, World,
        clients::history::ClientResult,
        disk::{CompletedWrite, SnapshotWrite, Write, latency},
        node::host::ApplyWork,
        queue::Class,
    },
};

/// Returns the index of `entry`, or 0 if there is none.
fn index_or_zero(entry: Option<&Entry>) -> u64 {
    entry.map_or(0, |entry| entry.position.index.0)
}

/// Describes the snapshot that `write` publishes, if any, for the oracles.
fn snapshot_of(write: &Write<u64>) -> Option<Published<'_>> {
    let SnapshotWrite { snapshot, keep_log } = write.snapshot.as_ref()?;
    Some(Published { index: snapshot.index(), ids: &snapshot.ids, keep_log: *keep_log })
}

impl World<'_> {
    /// Submits a write to the disk of node `n`, and schedules its completion.
    pub(crate) fn submit_write(
        &mut self,
        n: usize,
        ack: u64,
        hard: Option<HardRecord>,
        truncate_from: Option<LogIndex>,
        entries: Vec<Entry>,
        snapshot: Option<SnapshotWrite>,
    ) {
        let first = index_or_zero(entries.first());
        let last = index_or_zero(entries.last());
        if let Some(SnapshotWrite { snapshot, .. }) = &snapshot {
            let fact =
                Fact::WriteWithSnapshot { first: LogIndex(first), snapshot: snapshot.index() };
            self.report(n, fact);
        }

        let host = &mut self.hosts[n];
        let node = host.id;
        if let Err(why) = host.disk.submit(ack, hard, truncate_from, entries, snapshot) {
            self.report(n, Fact::WriteImpossible(&why));
            return;
        }

        let encoded_hard = match &mut host.process {
            Some(process) if hard.is_some() => process.words(ack),
            _ => None,
        };
        if let Some(recorder) = self.watch.recorder()
            && let Some(Ok(hard)) = encoded_hard.clone().map(raft_core::HardState::decode)
        {
            recorder.hard_state(node, &hard);
        }
        if let Some(write) = host.disk.pending.back_mut() {
            write.encoded_hard = encoded_hard;
        }

        let sequence = host.disk.sequence;
        let written = host.disk.pending.back();
        let ids: &[EntryId] = written.map_or(&[], |write| &write.ids);
        self.watch.note(|| Evidence::persist(node, hard));
        self.watch.see(Observation::PersistHanded {
            node,
            sequence,
            hard,
            truncate_from,
            entries: ids,
            snapshot: written.and_then(snapshot_of),
        });

        let op = host.disk.identify(node.0, host.boot, latency::WRITE, first, last);
        let boot = host.boot;
        let latency = self.listed_write_time(n).unwrap_or_else(|| self.disk_time(&op));
        let reorder = self.schedule.plan.disk.reorder;
        let at = self.hosts[n].disk.completion(self.watch.now, latency, reorder);
        self.manual.record(|| Exception::Write {
            node: node.0,
            at_ns: self.watch.now,
            done_ns: at,
        });
        let event = Event::WriteDone { node: n as u8, boot, sequence };
        self.push(at, Class::Storage, n as u64, sequence, event);
    }

    /// Reports to the oracles the configuration entries in the writes among `effects`.
    pub(crate) fn report_configurations(&mut self, n: usize, effects: &[Effect<Erased>]) {
        for effect in effects {
            let Effect::Persist { entries, .. } = effect else { continue };
            for entry in entries {
                if EntryKind(entry.kind) != EntryKind::CONFIGURATION {
                    continue;
                }
                let Ok(configuration) = Configuration::decode(entry.payload.clone()) else {
                    continue;
                };

                let index = entry.position.index;
                self.report(n, Fact::ConfigurationWritten { index, configuration: &configuration });
                self.watch.see(Observation::ConfigurationWritten {
                    entry: entry.id(),
                    voters: configuration.voters(),
                    outgoing: configuration.outgoing(),
                    lives: &configuration.parts().incarnations,
                });
            }
        }
    }

    /// Returns the latency of a disk operation, and counts the faults that affect it.
    pub(crate) fn disk_time(&mut self, op: &DiskOpId) -> Ns {
        let (latency, axes) = self.fates.disk_with_axes(op);
        self.faults.count_each(axes);

        if op.kind == DiskOpId::WRITE { latency.max(self.strict.write_ns) } else { latency }
    }

    /// Handles the completion of write `sequence` on the disk of node `n`, by acknowledging the write
    /// or injecting its failure. A paused node gets the acknowledgement later.
    pub(crate) fn on_write_done(&mut self, n: usize, sequence: u64) {
        let host = &mut self.hosts[n];
        if host.write_fails && host.paused_until <= self.watch.now {
            self.fail_write(n, sequence);
            return;
        }

        let Some(CompletedWrite { ack, out_of_order }) = host.disk.complete(sequence) else {
            return;
        };
        if out_of_order {
            self.tally.on_reordered_write();
        }
        self.watch.digest.word(sequence);
        while let Some(write) = self.hosts[n].disk.next_durable() {
            self.hosts[n].disk.sync();
            self.publish(n, write);
        }
        self.try_replanning();

        let host = &self.hosts[n];
        if host.paused_until > self.watch.now {
            let event = Event::WriteAck { node: n as u8, boot: host.boot, ack };
            self.push(host.paused_until, Class::Storage, n as u64, sequence, event);
        } else {
            self.step(n, Input::Persisted(ack), None);
        }
    }

    /// Applies a write that has become durable to the disk contents of node `n`, and reports it to
    /// the oracles.
    pub(crate) fn publish(&mut self, n: usize, write: Write<u64>) {
        self.watch.see(Observation::PersistDurable {
            node: self.hosts[n].id,
            sequence: write.sequence,
            hard: write.hard,
            truncate_from: write.truncate_from,
            entries: &write.ids,
            snapshot: snapshot_of(&write),
        });
        self.hosts[n].disk.publish(write);
        self.report(n, Fact::WriteDurable);
    }

    /// Reschedules the pending writes and the current apply batch of node `n` to complete soon,
    /// because disks are fast after healing.
    pub(crate) fn speed_up_disk(&mut self, n: usize) {
        let host = &mut self.hosts[n];
        let boot = host.boot;
        let batch = host.batch;
        let applying = host.applying;
        let pending: Vec<u64> = host.disk.incomplete().collect();

        let pause = (self.schedule.plan.knobs.election_ns / 100).max(1);
        let mut at = self.watch.now.saturating_add(pause);
        for sequence in pending {
            let event = Event::WriteDone { node: n as u8, boot, sequence };
            self.push(at, Class::Storage, n as u64, sequence, event);
            at = at.saturating_add(1);
        }
        self.hosts[n].disk.last_completion = at;

        if applying {
            let event = Event::ApplyDone { node: n as u8, boot, batch };
            self.push(at, Class::Storage, n as u64, 0, event);
        }
    }

    /// Starts the next item in the apply queue of node `n`, unless one is in progress.
    pub(crate) fn run_apply_queue(&mut self, n: usize) {
        while !self.hosts[n].applying {
            let host = &mut self.hosts[n];
            match host.apply_queue.front() {
                None => return,
                Some(&ApplyWork::Role(role, term)) => {
                    host.apply_queue.pop_front();
                    self.watch.see(Observation::RoleChanged { node: host.id, role, term });
                }
                Some(ApplyWork::Take { .. }) => {
                    let Some(ApplyWork::Take { id, meta }) = host.apply_queue.pop_front() else {
                        return;
                    };
                    self.capture(n, id, &meta);
                }
                Some(ApplyWork::Install(meta)) => {
                    let index = meta.index().0;
                    self.start_batch(n, index, index);
                }
                Some(ApplyWork::Apply { entries, .. }) => {
                    let first = index_or_zero(entries.first());
                    let last = index_or_zero(entries.last());
                    self.start_batch(n, first, last);
                }
            }
        }
    }

    /// Marks the state machine of node `n` as busy with the indexes `first..=last`, and schedules
    /// the completion.
    fn start_batch(&mut self, n: usize, first: u64, last: u64) {
        let host = &mut self.hosts[n];
        host.applying = true;
        host.batch += 1;

        let event = Event::ApplyDone { node: n as u8, boot: host.boot, batch: host.batch };
        let op = host.disk.identify(host.id.0, host.boot, latency::APPLY, first, last);
        let at = self.watch.now.saturating_add(self.disk_time(&op));
        self.push(at, Class::Storage, n as u64, first, event);
    }

    /// Completes the item at the head of the apply queue of node `n`, by applying its entries or
    /// installing its snapshot.
    pub(crate) fn on_apply_done(&mut self, n: usize) {
        let host = &mut self.hosts[n];
        host.applying = false;

        match host.apply_queue.pop_front() {
            Some(ApplyWork::Apply { entries, first_ticket, skipped }) => {
                self.apply_batch(n, &entries, first_ticket, skipped);
            }
            Some(ApplyWork::Install(meta)) if host.inject_install_failure(meta.index()) => {
                self.watch.note(|| {
                    format!("installing the snapshot at index {} fails", meta.index())
                        .about(&[&host.id])
                });
                self.run_apply_queue(n);
                self.step(n, Input::ApplyFailed(meta.index()), None);
            }
            Some(ApplyWork::Install(meta)) => {
                let index = meta.index();
                let installed = self.install(n, &meta);
                self.serve_ready_reads(n);
                self.run_apply_queue(n);
                if installed {
                    self.step(n, Input::Applied(index), None);
                }
            }
            Some(ApplyWork::Role(..) | ApplyWork::Take { .. }) | None => {}
        }
    }

    /// Applies `entries` on node `n`, and stops at the first one on which the state machine fails.
    fn apply_batch(
        &mut self,
        n: usize,
        entries: &[Entry],
        first_ticket: Option<u64>,
        skipped: bool,
    ) {
        let mut upto = LogIndex::ZERO;
        for (at, entry) in entries.iter().enumerate() {
            let ticket = first_ticket.map(|first| first.saturating_add(at as u64));
            if !skipped && self.trigger_apply_failure(n, entry) {
                self.serve_ready_reads(n);
                self.fail_machine(n, &entries[at..], ticket);
                return;
            }

            self.apply_entry(n, entry, ticket, skipped);
            upto = entry.position.index;
            // Entries applied by nodes that an unsafe recovery excluded say nothing about the
            // recovered cluster's log.
            if !skipped && !self.watch.in_old_epoch() {
                self.poison.note_applied(upto);
            }
        }

        self.phases.on_applied(&self.hosts[n], upto, self.watch.now);
        self.serve_ready_reads(n);
        self.run_apply_queue(n);
        self.step(n, Input::Applied(upto), None);
    }

    /// Triggers any armed fault that applies to `entry` on node `n`. Returns whether the node's state
    /// machine fails on the entry.
    fn trigger_apply_failure(&mut self, n: usize, entry: &Entry) -> bool {
        if self.trigger_poison(entry) {
            return true;
        }

        entry.kind == Entry::COMMAND && self.hosts[n].condition.trigger_local_failure()
    }

    /// Responds to the confirmed reads whose read index node `n` has now applied.
    fn serve_ready_reads(&mut self, n: usize) {
        if self.hosts[n].ready.is_empty() {
            return;
        }

        let applied = self.hosts[n].machine.applied();
        let mut ready = core::mem::take(&mut self.hosts[n].ready);
        ready.retain(|(index, request)| {
            let is_applied = *index <= applied;
            if is_applied {
                self.serve_read(n, *request);
            }
            !is_applied
        });
        self.hosts[n].ready = ready;
    }

    fn apply_entry(&mut self, n: usize, entry: &Entry, ticket: Option<u64>, skipped: bool) {
        self.report(n, Fact::Applying { entry, level: self.level(n) });
        if skipped {
            self.poison.note_skipped(entry.position.index);
            self.watch.see(Observation::Met { mark: Point::EntrySkipped });
            self.hosts[n].skipped.push(entry.position.index);
        }

        let host = &mut self.hosts[n];
        let index = entry.position.index;
        let result = if entry.kind == Entry::COMMAND && !skipped {
            host.machine.apply(index, &entry.payload)
        } else {
            if entry.kind == EntryKind::CONFIGURATION.0 {
                self.tally.on_configuration_applied(index);
            }
            host.machine.skip(index);
            None
        };

        let machine = host.machine.digest();
        self.watch.see(Observation::Applied { node: host.id, entry: entry.id(), machine });
        if let Some((op, _)) = &result {
            if !self.watch.in_old_epoch() {
                self.history.hint(*op, index);
            }
            self.watch.see(Observation::OpApplied { op: *op, index });
        }

        let Some(ticket) = ticket else { return };
        let reply = result.map_or(Reply::Done, |(_, reply)| reply);
        let client_result =
            if skipped { ClientResult::Superseded } else { ClientResult::Done(reply, index) };
        if self.kind.liberties.runs_tasks {
            self.hosts[n].held_replies.insert(ticket, client_result);
        } else if let Some(request) = self.take_proposal(n, ticket) {
            self.respond(n, request, client_result);
        }
    }
}
