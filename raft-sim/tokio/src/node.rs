//! One running node: passes the simulator's inputs to its tasks, and observes what they do.

use std::{
    cell::RefCell,
    panic::{AssertUnwindSafe, catch_unwind},
    rc::Rc,
};

use raft_sim::{
    fuzz::guard::CaughtPanic,
    process::{Answer, Effect, Input, NodeView, Notice, Start},
    schedule::Operation,
    units::Ns,
    workload::reads::Level,
};

use crate::{
    Bytes, NodeId, OperatorRequest, Role, Status,
    executor::Executor,
    process::TaskHost,
    server::{Job, Server, Starter},
    state::Shared,
};

/// How often in one election timeout the clock of an idle node moves. Tokio does not reveal its next
/// timer, so a timer may fire late by one such step.
const STEPS_PER_ELECTION: u64 = 32;
/// The resolution of tokio's timers.
const STEP_MIN_NS: Ns = 1_000_000;

/// The ticket of an operator's request, whose result is never reported. Real tickets start at 1.
const NO_TICKET: u64 = 0;

pub(crate) struct RunningNode {
    executor: Executor,
    pub(crate) shared: Shared,
    /// The adapter, once it has started.
    server: Rc<RefCell<Option<Rc<dyn Server>>>>,
    starter: &'static Starter,
    id: NodeId,
    status: Status,
    changes_members: bool,
    step_ns: Ns,
    last_ticket: u64,
    has_run: bool,
    has_halted: bool,
    /// A panic between two events, which the next event reports.
    panic: Option<CaughtPanic>,
}

impl RunningNode {
    pub(crate) fn boot(
        starter: &'static Starter,
        start: &Start<'_>,
        words: Bytes,
        changes_members: bool,
    ) -> Result<Self, String> {
        let shared = Shared::load(start, words).ok_or("a cluster needs one to nine voters")?;

        let reporter = shared.clone();
        let report_thread = move || reporter.lock().notices.push_back(Notice::ThreadUsed);
        let executor = Executor::new(start.now, start.seed, report_thread);

        let node = Self {
            executor: executor.map_err(|error| format!("tokio cannot start: {error}"))?,
            shared: shared.clone(),
            server: Rc::default(),
            starter,
            id: start.node,
            status: Status::default(),
            changes_members,
            step_ns: (start.plan.knobs.election_ns / STEPS_PER_ELECTION).max(STEP_MIN_NS),
            last_ticket: 0,
            has_run: false,
            has_halted: false,
            panic: None,
        };

        let started = (starter.start)(start, &shared);
        let slot = Rc::clone(&node.server);
        node.executor.spawn(async move {
            match started.await {
                Ok(server) => *slot.borrow_mut() = Some(server),
                Err(error) => shared.lock().halt(error),
            }
        });
        Ok(node)
    }

    pub(crate) const fn status(&self) -> &Status {
        &self.status
    }

    pub(crate) const fn deadline(&self) -> Ns {
        self.executor.now().saturating_add(self.step_ns)
    }

    /// Runs the tasks at the time `now`, and returns whether the simulator can see a difference.
    pub(crate) fn run(&mut self, now: Ns) -> bool {
        self.has_run = true;
        if self.panic.is_none() {
            self.panic = self.executor.run(now);
        }
        if self.panic.is_some() {
            return true;
        }

        let reported =
            self.executor.enter(|| self.server.borrow().as_ref().map(|server| server.status()));
        let mut status = reported.unwrap_or_default();
        status.voters.sort_unstable();
        status.outgoing.sort_unstable();

        let has_changed = status != self.status;
        self.status = status;

        let state = self.shared.lock();
        has_changed || !state.effects.is_empty() || !state.notices.is_empty()
    }

    pub(crate) fn step(&mut self, now: Ns, input: Input<TaskHost>) -> Option<Answer> {
        let answer = self.accept(input);
        self.run(now);
        if let Some(panic) = self.panic.take() {
            panic.resume();
        }

        self.compare_voters();
        answer
    }

    pub(crate) fn poll(&mut self) -> Option<Effect<TaskHost>> {
        if self.has_halted {
            return None;
        }
        // The simulator must see the node as its disk has it, before the library changes anything.
        if !self.has_run {
            self.step(self.executor.now(), Input::Tick);
        }

        let effect = self.shared.lock().effects.pop_front();
        self.has_halted = matches!(effect, Some(Effect::Halted(_)));
        effect
    }

    fn accept(&mut self, input: Input<TaskHost>) -> Option<Answer> {
        let is_leader = self.status.role == Role::Leader;
        match input {
            Input::Receive { message, .. } if message.is_reply => {
                self.shared.lock().calls.on_reply(message)
            }
            Input::Receive { from, message } => self.spawn(Job::Serve { from, request: message }),
            Input::Propose(command) | Input::ProposeWith(command, _) => {
                return Some(self.admit(is_leader, |ticket| Job::Write { ticket, command }));
            }
            Input::ReadWith(read)
                if read.level == Level::Local
                    || read.least > self.shared.lock().machine.applied() =>
            {
                return Some(Answer::Refused { why: "not-offered", hint: self.status.leader });
            }
            Input::Read | Input::ReadWith(_) => {
                let may_read = is_leader || self.starter.followers_read && self.has_started();
                return Some(self.admit(may_read, |ticket| Job::Read { ticket }));
            }
            Input::Operate(operation) if self.has_started() => {
                self.spawn(self.job_for(&operation)?);
                return Some(Answer::Accepted(NO_TICKET));
            }
            Input::Persisted(write) => {
                // Complete the write in a task. Tasks that are woken from outside the executor would
                // each run until nothing is left to do, so two completions could never race.
                let shared = self.shared.clone();
                self.executor.spawn(async move {
                    let mut state = shared.lock();
                    state.writes.complete(write);
                    state.release_work();
                });
            }
            Input::PersistFailed(write) => {
                let shared = self.shared.clone();
                self.executor.spawn(async move { shared.lock().writes.fail(write) });
            }
            Input::Applied(index) => {
                let mut state = self.shared.lock();
                state.machine.on_applied(index);
                state.release_work();
            }
            Input::SnapshotTaken { id, digest, size_bytes } => {
                self.shared.lock().machine.on_captured(id, digest, size_bytes);
            }
            _ => {}
        }
        None
    }

    fn has_started(&self) -> bool {
        self.server.borrow().is_some()
    }

    /// Returns the job that carries out `operation`, if the adapter has one.
    fn job_for(&self, operation: &Operation) -> Option<Job> {
        let state = self.shared.lock();
        let current = &state.log.configuration().configuration;
        let may_change_members = self.changes_members && self.status.role == Role::Leader;
        if may_change_members && let Some(voters) = operation.voters_after(current.voters()) {
            return Some(Job::Reconfigure(voters));
        }

        let request = OperatorRequest::of(operation, self.id, current)?;
        let is_allowed = may_change_members || !request.changes_members();
        (self.starter.has_operator && is_allowed).then_some(Job::Operate(request))
    }

    /// Spawns a client's request under a new ticket, or refers the client to the leader.
    fn admit(&mut self, may_serve: bool, job: impl FnOnce(u64) -> Job) -> Answer {
        if !may_serve {
            return Answer::Refused { why: "not-leader", hint: self.status.leader };
        }

        self.last_ticket += 1;
        self.spawn(job(self.last_ticket));
        Answer::Accepted(self.last_ticket)
    }

    fn spawn(&self, job: Job) {
        if let Some(server) = self.server.borrow().clone() {
            self.executor.spawn(server.task(job, self.shared.clone()));
        }
    }

    /// Notifies the simulator if the library reports other voters than its log contains. The two
    /// may differ while a storage call is pending.
    fn compare_voters(&self) {
        let Status { voters, outgoing, .. } = &self.status;
        let mut state = self.shared.lock();
        let is_idle = state.writes.is_idle() && state.machine.is_idle() && state.delays.is_idle();
        if voters.is_empty() || !is_idle {
            return;
        }

        let stored = &state.log.configuration().configuration;
        if voters != stored.voters() || outgoing != stored.outgoing() {
            let notice = Notice::OtherVoters { voters: voters.clone(), outgoing: outgoing.clone() };
            state.notices.push_back(notice);
        }
    }

    pub(crate) fn view(&self, view: &mut NodeView) {
        let state = self.shared.lock();
        view.role = self.status.role;
        view.term = self.status.term.max(state.hard.term);
        view.vote = if state.hard.term == view.term { state.hard.vote } else { None };
        view.leader = self.status.leader;
        view.halted = self.has_halted;

        view.base = state.log.base();
        view.last = state.log.last();
        view.durable =
            state.writes.first_pending_index().map_or(view.last.index, |index| index.prev());
        view.commit = self.status.commit.max(state.machine.last().index);
        view.applied = state.machine.applied();

        if self.changes_members {
            let active = state.log.configuration();
            view.configuration = active.position.index;
            active.configuration.voters().clone_into(&mut view.voters);
            active.configuration.outgoing().clone_into(&mut view.outgoing);
            view.members = active.configuration.members();
        }
    }
}

impl Drop for RunningNode {
    fn drop(&mut self) {
        // A real crash runs no destructors, so their panics are ignored. They run inside the
        // executor because they may use tokio.
        let _ignored =
            self.executor.enter(|| catch_unwind(AssertUnwindSafe(|| drop(self.server.take()))));
    }
}
