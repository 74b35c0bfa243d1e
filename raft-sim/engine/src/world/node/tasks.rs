//! The timers and the replies of a node that consists of tasks.

use crate::{oracle::Fact, process::Notice, world::World};

impl World<'_> {
    /// Wakes the tasks of node `n`, whose deadline has passed. Returns whether the node needs a
    /// tick, as a node without tasks always does.
    pub(crate) fn wake(&mut self, n: usize) -> bool {
        if !self.kind.liberties.runs_tasks {
            return true;
        }

        let host = &mut self.hosts[n];
        let now = host.clock.local(self.watch.now);
        let mut has_reacted = false;
        for process in host.process.iter_mut().chain(&mut host.shadow) {
            has_reacted |= process.wake(now);
        }
        has_reacted
    }

    pub(super) fn handle_notices(&mut self, n: usize) {
        while let Some(notice) = self.hosts[n].process.as_mut().and_then(|process| process.notice())
        {
            match notice {
                Notice::Succeeded(ticket) => self.release_reply(n, ticket),
                Notice::OtherVoters { voters, outgoing } => {
                    self.report(n, Fact::OtherVoters { voters: &voters, outgoing: &outgoing });
                }
                Notice::ThreadUsed => self.report(n, Fact::ThreadUsed),
            }
        }
    }

    fn release_reply(&mut self, n: usize, ticket: u64) {
        let Some(request) = self.take_proposal(n, ticket) else { return };
        match self.hosts[n].held_replies.remove(&ticket) {
            Some(reply) => self.respond(n, request, reply),
            None => self.report(n, Fact::SucceededUnapplied { op: request.op }),
        }
    }
}
