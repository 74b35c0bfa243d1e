//! Lets a leader that is out of space accept the commands that prove to free some.

use raft_core::{
    Instant, Role,
    client::{Request, Tag},
    rsm::{Applying, Format, Write},
};

use super::Replica;
use crate::{
    Replicated,
    boundary::contain,
    engine::{
        Queue, Work,
        group::{
            GroupOutput, Requester,
            purges::{Profile, StateCopy, Verdicts, try_commands},
            work::{Done, Task},
        },
        network::typed::RequestOf,
    },
};

pub(super) struct HeldWrite<C> {
    from: Requester,
    tag: Tag,
    write: Write<C>,
}

impl<F: Format + Replicated + Send> Replica<F> {
    /// Passes a request to a server that is out of space, unless its command needs a trial first.
    #[cold]
    pub(super) fn ask_without_space(
        &mut self,
        now: Instant,
        from: Requester,
        tag: Tag,
        request: RequestOf<F>,
    ) {
        let Request::Write(write) = request else {
            return self.server.ask(now, from, tag, request);
        };
        let needs_trial = |command: &&F::Command| {
            self.holds_trials() && contain(|| F::command_frees_space(command)).is_ok_and(|it| !it)
        };
        let Some(profile) = write.command().filter(needs_trial).map(Profile::of) else {
            return self.server.ask(now, from, tag, Request::Write(write));
        };

        let slot = self.held_writes.insert(HeldWrite { from, tag, write });
        self.purges.hold(now, profile, slot);
        self.submit_released(now);
    }

    fn holds_trials(&self) -> bool {
        let node = self.server.node();
        F::HAS_COPIES
            && self.is_out_of_space
            && node.role() == Role::Leader
            && node.apply_halted().is_none()
            && !self.comparer.alarm().distrusts_own_state(node)
    }

    /// Returns when the next round of trials can start. The state of a new leader may still lack the
    /// data that a command deletes.
    pub(super) fn trials_at(&self) -> Option<Instant> {
        let node = self.server.node();
        self.purges.deadline().filter(|_| node.term_at(node.applied()) == Some(node.term()))
    }

    pub(super) fn advance_trials(&mut self, now: Instant) {
        if !self.holds_trials() {
            self.end_trials(now);
        } else if self.trials_at().is_some() && self.purges.start_round(now) {
            self.tasks.push(Task::CopyState);
        }
    }

    /// Leaves all held writes to the server, which accepts, rejects or redirects them as usual.
    pub(super) fn end_trials(&mut self, now: Instant) {
        self.purges.release_all();
        self.submit_released(now);
    }

    /// Starts the trials, on a thread that no command or query waits for.
    pub(super) fn on_state_copied(&mut self, state: StateCopy) {
        let status = self.server.node().status();
        let mut at = Applying::at(status.last.index.next(), status.stamp);
        at.term = status.term;
        at.version = self.rules.encoding().version;

        let trial = |slot: &usize| {
            let held = &self.held_writes[*slot];
            let at = match held.write {
                Write::InSession { session, .. } => at.clone().by(session),
                Write::Keyed(ref key, _) if let Some(session) = key.session => {
                    at.clone().by(session)
                }
                _ => at.clone(),
            };
            Some((at, held.write.command()?.clone()))
        };
        let commands = contain(|| self.purges.round().filter_map(trial).collect());
        let job = move || Done::<F>::Tried(try_commands::<F>(state, commands.unwrap_or_default()));
        let work = Work::new(Queue::Files, Some(self.id), false, job);
        self.outputs.push_back(GroupOutput::Run(work));
    }

    pub(super) fn on_tried(&mut self, now: Instant, verdicts: &Verdicts) {
        self.purges.finish_round(now, verdicts);
        self.submit_released(now);
    }

    fn submit_released(&mut self, now: Instant) {
        while let Some((slot, frees_space)) = self.purges.take_released() {
            let HeldWrite { from, tag, write } = self.held_writes.remove(slot);
            // The server rejects the other writes itself, because that takes an entry in a session.
            self.server.set_out_of_space(self.is_out_of_space && !frees_space);
            self.server.ask(now, from, tag, Request::Write(write));
            self.server.set_out_of_space(self.is_out_of_space);
        }
    }
}
