//! Manual control of timers, messages, writes and client requests.
//!
//! [`Exception::Manual`] takes these away from chance until the faults are healed. Only the
//! steps that the schedule lists then happen. A timer that is withheld or a message that never
//! arrives is something that an asynchronous system must tolerate, so the safety rules still apply.

use raft_core::Role;

use crate::{
    schedule::{Exception, Fault, Operation, Schedule},
    units::Ns,
    world::{
        Event, World,
        faults::control::{Link, SendTime},
    },
};

/// The most timers that one election timeout may fire. Some libraries count many short ticks, and a
/// node that is not a voter never starts an election.
const TICKS_MAX: usize = 128;

impl World<'_> {
    /// Activates manual control if the schedule asks for it, and queues the schedule's steps.
    pub(crate) fn queue_steps(&mut self) {
        for (at, exception) in self.schedule.exceptions.iter().enumerate() {
            // A system without membership changes has no spare nodes.
            if exception.highest_node_of_step().is_some_and(|id| id > self.hosts.len() as u64) {
                continue;
            }

            if let Some((time, class)) = self.manual.register(at, exception) {
                // Equal tie-breakers make simultaneous steps run in the order of the list.
                self.queue.push(time, class, 0, Event::Step { at: at as u32 });
            }
        }
    }

    /// Performs the step at index `at` of the schedule's exceptions. Returns whether it reached a
    /// process.
    pub(crate) fn on_step(&mut self, at: usize) -> bool {
        let is_released = self.manual.was_used() && !self.manual.is_active();
        if !self.phases.in_chaos() || is_released {
            return false;
        }

        // `Schedule::check` and `queue_steps` have verified the ids.
        let host = |node: u64| node as usize - 1;
        let applied = match self.schedule.exceptions[at] {
            Exception::Timeout { node, .. } => self.fire_timeout(host(node)),
            Exception::Tick { node, .. } => self.fire_tick(host(node)),
            Exception::Deliver { from, to, message, sent_ns, nth, again, .. } => {
                let link = Link { from: host(from), to: host(to) };
                self.deliver_listed(link, message, SendTime { at: sent_ns, nth }, again)
            }
            Exception::Request { client, number, node, .. } => {
                self.request_listed(client, number, host(node))
            }
            _ => false,
        };

        if applied {
            self.manual.on_applied(at);
        }
        applied
    }

    /// Returns everything to chance, because the faults are healed or the run branches.
    pub(crate) fn end_manual_control(&mut self) {
        if self.manual.release(self.watch.now) {
            self.release_clients();
            for n in 0..self.hosts.len() {
                self.arm_timer(n);
            }
        }
    }

    /// Remembers `deadline` of node `n` if it is a request to process queued inputs immediately,
    /// which is how a library that waits for its disk works through them. Returns whether it is one.
    pub(super) fn track_immediate_deadline(&mut self, n: usize, deadline: Ns) -> bool {
        let is_now = self.kind.liberties.waits_for_disk
            && deadline == self.hosts[n].clock.local(self.watch.now);
        self.manual.track_immediate_deadline(n, deadline, is_now)
    }

    /// Returns whether the timer of node `n`, which is due at `deadline`, must not fire by itself.
    #[inline]
    pub(crate) fn withholds_timer(&mut self, n: usize, deadline: Ns) -> bool {
        self.manual.is_active() && !self.track_immediate_deadline(n, deadline)
    }

    /// Fires the next timer of node `n`. Returns whether the node was ticked.
    fn fire_tick(&mut self, n: usize) -> bool {
        let due = self.advance_to_deadline(n);
        if due {
            self.begin("timer", n);
            self.tick(n);
        }
        due
    }

    /// Fires the timers of node `n` until it starts an election or a pre-vote. Returns whether the
    /// node was ticked, which a leader never is.
    fn fire_timeout(&mut self, n: usize) -> bool {
        let role = self.hosts[n].view.role;
        let term = self.hosts[n].view.term;
        let sent = self.net.sent();
        if role == Role::Leader || !self.fire_tick(n) {
            return false;
        }

        for _ in 1..TICKS_MAX {
            // A pre-candidate that starts again keeps its role and term. It sends its requests, or
            // waits for its disk with a new election timer.
            let rearmed = self.hosts[n]
                .time_to_deadline(self.watch.now)
                .is_some_and(|wait| wait >= self.election());
            let restarted = role != Role::Follower && (self.net.sent() > sent || rearmed);
            let view = &self.hosts[n].view;
            if view.role != role || view.term != term || restarted || !self.advance_to_deadline(n) {
                break;
            }
            self.tick(n);
        }
        true
    }

    /// Advances the clock of node `n` to its next deadline. Returns whether its timer can now fire.
    fn advance_to_deadline(&mut self, n: usize) -> bool {
        let Some(wait) = self.hosts[n].time_to_deadline(self.watch.now) else { return false };
        // Leases are safe only if no clock jumps.
        let would_break_leases = wait > 0 && uses_leases(self.schedule);
        if self.paused_until(n).is_some() || would_break_leases {
            return false;
        }

        self.hosts[n].clock.advance(wait);
        self.hosts[n].timer.cancel();
        true
    }
}

fn uses_leases(schedule: &Schedule) -> bool {
    schedule.plan.knobs.lease || schedule.faults.iter().any(|timed| enables_leases(&timed.fault))
}

/// Returns whether `fault` may switch leases on. Such a fault changes a run with explicit steps from
/// its start, because a step then cannot advance a clock.
pub fn enables_leases(fault: &Fault) -> bool {
    let (Fault::Operate { what, .. } | Fault::Upkeep { what, .. }) = fault else { return false };
    matches!(
        what.unconditional(),
        Operation::Lease { .. } | Operation::Settings { lease: true, .. }
    )
}
