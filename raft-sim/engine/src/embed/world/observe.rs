//! Passes the boots and steps of the nodes to the oracles of the driver, and then to those of Raft.

use raft_core::{
    Boot, BootError, EntryKind, FetchFailure, HaltReason, Input, Instant, Node, Output, Role,
    driver::Step,
};

use super::{Event, World, processes::History, server_of};
use crate::{
    embed::{
        judge::{Duties, Loaded, Storage},
        state::Call,
    },
    oracle::{About, Defect},
    tape::Replica,
    units::time,
};

impl World<'_> {
    pub(super) fn on_boot(
        &mut self,
        index: usize,
        boot: &Boot,
        now: Instant,
        node: Result<Box<Node>, BootError>,
    ) {
        // A driver may replace a halted node without ending its process.
        self.report_down(index, false, false);

        let server = &mut self.servers[index];
        if server.is_corrupt && node.is_err() {
            return;
        }

        let (id, is_first) = (server.id, server.storage.is_none());
        let history = server.history.describe();
        let check = match &mut server.storage {
            Some(storage) => storage.on_boot(boot, &history),
            None => {
                server.storage = Some(Storage::new(id, boot));
                let disks = self.reporter.incarnations.entry(id).or_default();
                let check = Storage::check_first_boot(id, boot, &server.initial_voters, disks);
                disks.push(boot.hard_state.incarnation);
                check
            }
        };
        let check = check.and_then(|()| {
            let Err(error) = &node else { return Ok(()) };
            let defect = if is_first { Defect::WrongFirstBoot } else { Defect::BootDiffers };
            defect.at(id, format!("`Node::boot` of {id} fails: {error}{history}").about(&[&id]))
        });
        if check.is_err() {
            self.begin_event("start-failed", id);
        }
        self.record(Defect::BootDiffers, check);

        if let (Ok(node), None) = (node, &self.watch.violation) {
            self.report_boot(index, boot, now, &node);
        }
    }

    fn report_boot(&mut self, index: usize, boot: &Boot, now: Instant, node: &Node) {
        let server = &mut self.servers[index];
        let (Some(storage), Some(running)) = (&server.storage, &mut server.running) else { return };

        let (hard, base, entries) = storage.durable();
        let mut replica =
            Replica::of(node, self.reporter.disk_with(&self.watch, hard, base, entries));
        replica.boots = server.starts - 1;
        self.reporter.boot(&mut self.watch, &mut replica);

        server.replica = Some(replica);
        running.has_node = true;
        running.duties = Duties::default();
        running.duties.on_time(now, running.process.host.now());
        running.loaded = boot.snapshot.as_ref().map(|meta| Loaded {
            index: meta.index(),
            how: "booted from",
            history: server.history.describe(),
        });
        server.history = History::default();
        server.history.unsynced_at_boot = server.disk.unsynced();
        self.inspect(index);
    }

    pub(super) fn on_call(&mut self, index: usize, call: &Call) {
        let Call { step, result } = call;
        let id = self.servers[index].id;
        let Some(before) = self.servers[index].node() else { return };
        let (applied, was_leader) = (before.applied, before.role == Role::Leader);

        if let Some(input) = &step.input {
            self.check_input(index, step, input, matches!(result, Some(Ok(_))));
        }
        if let Some(Ok(accepted)) = result {
            self.ledger.on_accepted(id, accepted);
        }

        let (Some(replica), now) = (&mut self.servers[index].replica, self.watch.now) else {
            return;
        };
        self.reporter.step(&mut self.watch, replica, now, step);
        if matches!((&step.input, result), (Some(Input::Disable(_)), Some(Ok(_)))) {
            self.watch.oracles.on_disabled(id);
        }

        if let Some(change) =
            step.log.as_ref().filter(|_| was_leader || step.state.role == Role::Leader)
        {
            self.ledger.on_appended(change);
        }
        step.outputs.iter().for_each(|output| self.on_output(index, output));

        let loaded = self.servers[index].running.as_ref().and_then(|it| it.loaded.as_ref());
        if loaded.is_some_and(|loaded| applied < loaded.index && loaded.index <= step.state.applied)
        {
            self.inspect(index);
        }
    }

    fn check_input(&mut self, index: usize, step: &Step, input: &Input, is_accepted: bool) {
        let now = self.now();
        let server = &mut self.servers[index];
        let (Some(storage), Some(running)) = (&mut server.storage, &mut server.running) else {
            return;
        };
        let id = server.id;

        running.duties.on_input(input);
        let state = running.process.host.state();
        running.duties.on_time(step.now, state.reading());
        let read_at = state.clock.time_of(running.duties.on_clock(step.now));
        drop(state);

        let check = match input {
            Input::Receive(message) => self.transport.on_received(id, message, read_at, now),
            Input::SnapshotReceived(report) => self.transport.on_snapshot_received(id, report),
            Input::EntriesRead { entries, .. } => self.written.check(id, entries),
            Input::Bootstrap(bootstrap) if is_accepted => {
                Storage::check_voters(id, &bootstrap.configuration, &server.initial_voters)
            }
            Input::EntriesReadFailed { failure, .. }
                if is_accepted
                    && *failure != FetchFailure::Busy
                    && !running.has_had_disk_error
                    && !server.is_corrupt =>
            {
                let text = format!(
                    "{id} answers `ReadEntries` with `{failure:?}`, although its node has written the \
                     entries and no `CompactTo` covers them"
                );
                Defect::EntriesMissing.at(id, text.about(&[&id]))
            }
            Input::Persisted(_) => {
                server.history.has_ignored_error |= running.has_had_disk_error;
                Ok(())
            }
            _ => Ok(()),
        };
        let check = check.and_then(|()| if is_accepted { storage.on_input(input) } else { Ok(()) });

        if check.is_err() {
            self.begin_event("driver", id);
            self.record(Defect::MessageAltered, check);
        } else if let Input::SnapshotReceived(report) = input
            && is_accepted
            && let Some(sender) = self.servers.get_mut(server_of(report.from.0))
            && let Some(sender) = &mut sender.running
        {
            sender.duties.on_snapshot_arrived(id);
        }
    }

    fn on_output(&mut self, index: usize, output: &Output) {
        let now = self.now();
        let server = &mut self.servers[index];
        let (Some(storage), Some(running)) = (&mut server.storage, &mut server.running) else {
            return;
        };
        let id = server.id;

        storage.on_output(output);
        running.duties.on_output(output, now);
        match output {
            Output::Persist(write) => self.written.add(&write.entries),
            Output::Send(message) => self.transport.on_sent(message, now),
            Output::SendSnapshot(request) => self.transport.on_snapshot_sent(id, request),
            Output::InstallSnapshot(meta) => {
                let (index, history) = (meta.index(), String::new());
                running.loaded = Some(Loaded { index, how: "installed", history });
                self.stats.snapshots += u64::from(meta.size_bytes > 0);
            }
            Output::Apply(apply) => {
                let changes =
                    apply.entries.iter().filter(|at| at.entry.kind == EntryKind::CONFIGURATION);
                for change in changes {
                    self.stats.config_changes +=
                        u64::from(self.operator.is_new(change.position.index));
                }
            }
            Output::Halted(reason) => self.on_halted(index, *reason),
            _ => {}
        }

        if let check @ Err(_) = self.ledger.on_output(id, output) {
            self.record(Defect::UnknownCommand, check);
        }
    }

    fn on_halted(&mut self, index: usize, reason: HaltReason) {
        let server = &self.servers[index];
        let (id, start) = (server.id, server.starts);
        let is_excused = matches!(reason, HaltReason::SkipDecided { .. } | HaltReason::Shutdown)
            && self.application.is_some()
            || server.is_corrupt
            || server.running.as_ref().is_some_and(|running| running.has_had_disk_error);

        let problem =
            (!is_excused).then(|| format!("the node of {id} halts: {reason}").about(&[&id]));
        let (defect, check) = Defect::DriverStopped.check(id, problem);
        self.record(defect, check);

        // A driver may leave the restart to its operator.
        let down_ns = self.election_ns() / 2;
        self.push_after(down_ns, Event::Kill { server: index, start, down_ns });
    }

    /// Checks that each driver ticks and polls its node, unless it may be waiting for its disk.
    pub(super) fn check_attention(&mut self) {
        let (now, late_ns) = (self.now(), 2 * self.election_ns());
        for index in 0..self.servers.len() {
            let server = &self.servers[index];
            let (Some(node), Some(running)) = (server.node(), &server.running) else { continue };
            if now <= running.paused_until || !running.jobs.is_empty() || node.halted.is_some() {
                continue;
            }

            let id = server.id;
            let state = running.process.host.state();
            let overdue =
                |since: Option<u64>| Some(now.checked_sub(since?)?).filter(|ns| *ns > late_ns);
            let deadline =
                state.deadline.map(|at| state.clock.time_of(running.duties.on_clock(at)));
            let (defect, problem) = match (overdue(state.unpolled_since), overdue(deadline)) {
                (Some(ns), _) => {
                    let text = format!(
                        "{id} has passed an input to its node {} ago, and has not called `poll` until \
                         it returned `None` since",
                        time(ns)
                    );
                    (Defect::NotPolled, Some(text))
                }
                (None, late) => {
                    let text = |ns| {
                        format!(
                            "the `deadline()` of {id} passed {} ago, and its driver has not passed \
                             `Input::Tick` with the current time",
                            time(ns)
                        )
                    };
                    (Defect::TickMissed, late.map(text))
                }
            };
            drop(state);

            if problem.is_some() {
                self.begin_event("driver", id);
            }
            let (defect, check) = defect.check(id, problem.map(|text| text.about(&[&id])));
            self.record(defect, check);
        }
    }
}
