//! Passes inputs and timer ticks to a node, and reports the changes of its state to the oracles.

use raft_core::Role;

use super::{host::ClientRequest, timer::Wakeup};
use crate::{
    evidence::{Evidence, OperationStep},
    oracle::{Fact, Observation, coverage::Point},
    process::{Answer, Changed, Input, Stepped, core::Core, erased::Erased},
    workload::reads::Level,
    world::{
        Event, TriggeredFault, World, clients::history::ClientResult, observe::differ, queue::Class,
    },
};

/// The number of outputs from one step at which a node is assumed to be in an endless loop.
const OUTPUTS_MAX: usize = 100_000;
/// Checks that scan all pending requests run in one of this many events.
const SAMPLE_EVERY: u64 = 16;
/// The union of the fields of a view on which the goal of a phase can depend.
const PROGRESS_FIELDS: Changed = Changed::COMMIT.and(Changed::APPLIED).and(Changed::LOG);

impl World<'_> {
    /// Passes `input` to node `n` and executes the resulting outputs. `request` is the client
    /// request that caused the input, if any.
    ///
    /// Returns whether the node rejected the input.
    pub(crate) fn step(
        &mut self,
        n: usize,
        input: Input<Erased>,
        request: Option<ClientRequest>,
    ) -> bool {
        if self.watch.tracing() {
            self.watch.record_input(&self.hosts[n], &input);
        }

        let host = &mut self.hosts[n];
        let Some(process) = &mut host.process else { return false };
        let now = host.clock.local(self.watch.now);
        let stepped = if let Some(shadow) = &mut host.shadow {
            let shadow_stepped = shadow.step(now, input.clone());
            let stepped = process.step(now, input);
            if shadow_stepped.answer != stepped.answer
                || shadow_stepped.log_from != stepped.log_from
            {
                let node = host.id;
                self.watch.see(Observation::ShadowDiffered { node, what: "answer to the input" });
            }
            stepped
        } else {
            process.step(now, input)
        };

        let rejected = matches!(stepped.answer, Some(Answer::Refused { .. }));
        self.drain(n, stepped, request);
        rejected
    }

    /// Polls node `n` for its outputs, reports its state changes to the oracles, and then executes
    /// the outputs.
    pub(crate) fn drain(&mut self, n: usize, mut stepped: Stepped, request: Option<ClientRequest>) {
        let host = &mut self.hosts[n];
        let Some(process) = &mut host.process else { return };
        let mut effects = core::mem::take(&mut self.effects);
        let polls = !self.script.batching;
        process.poll_into(&mut effects, if polls { OUTPUTS_MAX } else { 0 });
        if effects.len() == OUTPUTS_MAX {
            self.report(n, Fact::OutputsCutOff(OUTPUTS_MAX));
            return;
        }

        if self.watch.tracing() {
            self.watch.record_notes(host.id, process.peek::<Core>());
        }
        let settled = process.settled();
        stepped.changed = stepped.changed.and(settled.changed);
        stepped.log_from = match (stepped.log_from, settled.log_from) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (a, b) => a.or(b),
        };
        if host.shadow.is_some() && polls {
            self.shadow_buffers.compare(host, &effects, &self.kind, &mut self.watch);
        }
        if let Some(shadow) = &mut self.hosts[n].shadow {
            shadow.settled();
        }

        if self.kind.liberties.waits_for_disk {
            self.hosts[n].report_dequeued(&mut self.watch);
        }
        self.report_configurations(n, &effects);
        let unchanged = stepped.changed == Changed::default() && effects.is_empty();
        if !unchanged || stepped.log_from.is_some() {
            self.report_view(n, &stepped);
        }
        if self.watch.tracing() {
            let operator_answer = if request.is_none() { stepped.answer } else { None };
            self.watch.record_step(&self.hosts, n, operator_answer);
        }

        let triggered = if self.triggers.is_idle() {
            None
        } else {
            self.take_triggered_fault(n, &effects, request.as_ref(), stepped.answer)
        };
        match (request, stepped.answer) {
            (Some(request), Some(answer)) => self.on_request_answered(n, request, answer),
            (None, Some(Answer::Accepted(ticket))) => self.record_accepted_operation(n, ticket),
            _ => {}
        }

        if let Some(fault) = triggered {
            effects.truncate(fault.outputs_left());
        }
        if !effects.is_empty() {
            for effect in effects.drain(..) {
                self.execute(n, effect);
            }
        }
        self.effects = effects;

        self.finish_step(n, triggered);
    }

    /// Records that node `n` has accepted an operator's request. Ticket 0 means that no completion
    /// will follow.
    fn record_accepted_operation(&mut self, n: usize, ticket: u64) {
        self.operation_accepted = true;
        if ticket != 0 {
            self.watch.record_ticket(self.hosts[n].id, ticket, true);
            self.hosts[n].operations.push(ticket);
        }
    }

    /// Does the driver's work that follows the outputs of a step, and injects the `triggered`
    /// fault.
    fn finish_step(&mut self, n: usize, triggered: Option<TriggeredFault>) {
        if self.kind.liberties.runs_tasks {
            self.handle_notices(n);
        }
        let is_sampled = self.strict.on && self.watch.events.is_multiple_of(SAMPLE_EVERY);
        if is_sampled && !self.manual.was_used() {
            self.report(n, Fact::Sampled);
        }
        // The outputs of a step can reach coverage points too.
        if let Some(fault) = triggered.or_else(|| self.take_reached_fault(n)) {
            self.strike(n, fault);
        }

        self.measure_store(n);
        self.update_transfers(n);
        self.arm_timer(n);
    }

    /// Refreshes the view of node `n`, and reports the changes to the digest and the oracles.
    fn report_view(&mut self, n: usize, stepped: &Stepped) {
        let host = &mut self.hosts[n];
        let Some(process) = &host.process else { return };
        core::mem::swap(&mut host.view, &mut host.before);
        process.view(&mut host.view);
        let mut changed = differ(&host.before, &host.view);
        let node = host.id;

        let base = host.view.base;
        if host.before.base != base {
            // A snapshot without data represents the committed entries up to its index.
            let ids = self.hosts[n]
                .ids_below(base.index)
                .unwrap_or_else(|| self.watch.oracles_of(node).committed_ids(base.index).into());
            self.watch.see(Observation::Based { node, base, ids: &ids });
        }

        let host = &mut self.hosts[n];
        let Some(process) = &host.process else { return };
        let before = &host.before;
        let after = &host.view;
        if let Some(from) = stepped.log_from {
            // Entries up to the log's base belong to a snapshot and have been reported with it.
            let from = from.max(after.base.index.next());
            changed = changed.and(Changed::LOG);
            self.scratch.clear();
            process.log_from(from, &mut self.scratch);
            for entry in &self.scratch {
                self.watch.digest.word(entry.hash);
            }
            let leading = before.role == Role::Leader
                && after.role == Role::Leader
                && before.term == after.term;
            let entries = self.scratch.as_slice();
            self.watch.see(Observation::Log { node, from, entries, leading });
        }

        if changed == Changed::default() {
            return;
        }
        if before.role != after.role {
            self.net.forget_similar(n);
        }
        if changed.any(PROGRESS_FIELDS) {
            self.phases.request_goal_check();
        }
        self.watch.digest_view(node, changed, after);
        self.watch.see(Observation::View { node, boot: host.boot, changed, before, after });
        if self.strict.on {
            self.report(n, Fact::ViewChanged(changed));
        }
    }

    /// Handles a node's immediate response to a client request: records the request under its
    /// assigned id if it was accepted, and otherwise sends the rejection to the client.
    fn on_request_answered(&mut self, n: usize, request: ClientRequest, answer: Answer) {
        match answer {
            Answer::Accepted(ticket) => {
                let is_read = self.history.is_read(request.op);
                if !is_read {
                    self.report(n, Fact::WriteAccepted);
                    if matches!(self.hosts[n].view.role, Role::Candidate | Role::PreCandidate) {
                        self.watch.see(Observation::Met { mark: Point::ProposalKept });
                    }
                }

                let host = &mut self.hosts[n];
                let pending = if is_read { &mut host.reads } else { &mut host.tickets };
                let is_reissued = pending.insert(ticket, request).is_some();
                let node = host.id;
                if is_reissued {
                    self.report(n, Fact::TicketReissued(ticket));
                }

                self.watch.note(|| Evidence::Operation {
                    op: request.op,
                    step: OperationStep::Accepted { n: node.0 },
                });
                if is_read && request.how.level == Level::Lease {
                    self.watch.see(Observation::LeaseRead { op: request.op, node });
                }
                self.watch.see(Observation::OpAccepted { op: request.op, node });
            }
            Answer::Refused { why, hint } => {
                self.watch.note(|| Evidence::Operation {
                    op: request.op,
                    step: OperationStep::Declined { n: self.hosts[n].id.0, why: why.to_owned() },
                });
                self.note_rejection(n, request.op, why);
                let hint = hint.and_then(|node| self.hosts.index_of(node));
                self.respond(n, request, ClientResult::Refused(hint));
            }
        }
    }

    /// Ensures that a timer event is scheduled no later than the deadline of node `n`, unless
    /// manual control withholds the timer.
    pub(crate) fn arm_timer(&mut self, n: usize) {
        let Some(deadline) = self.hosts[n].process.as_ref().and_then(|process| process.deadline())
        else {
            return;
        };
        if self.withholds_timer(n, deadline) {
            return;
        }

        let host = &mut self.hosts[n];
        if let Some(wakeup) = host.timer.arm(deadline, &host.clock, self.watch.now) {
            self.queue_timer(n, wakeup);
        }
    }

    fn queue_timer(&mut self, n: usize, Wakeup { at, generation }: Wakeup) {
        self.push(at, Class::Timer, n as u64, 0, Event::Timer { node: n as u8, generation });
    }

    /// Handles a timer event of node `n`. Returns whether the node's deadline had been reached and
    /// the node was ticked.
    pub(crate) fn on_timer(&mut self, n: usize, generation: u32) -> bool {
        let host = &mut self.hosts[n];
        if !host.timer.fire(generation) {
            return false;
        }

        let local = host.clock.local(self.watch.now);
        let Some(deadline) = host.process.as_ref().and_then(|process| process.deadline()) else {
            return false;
        };
        if deadline > local || self.withholds_timer(n, deadline) || !self.wake(n) {
            self.arm_timer(n);
            return false;
        }

        self.begin("timer", n);
        self.tick(n);

        if let Some(wakeup) = self.hosts[n].timer.postpone_if_due(self.watch.now) {
            self.queue_timer(n, wakeup);
        }
        true
    }
}
