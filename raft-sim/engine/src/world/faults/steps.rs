//! Records the timers, deliveries, writes and requests of a run as explicit steps, and matches
//! listed steps with the messages and writes of a later run.
//!
//! A step identifies a message by its link, kind and time, not by its term or log index. It
//! therefore still finds a message after the shrinker has removed earlier terms and entries. DEMi
//! (Scott et al., NSDI 2016) matches messages loosely for the same reason.

use raft_core::{Role, Term};

use crate::{
    process::{Input, erased::AnyMessage},
    schedule::{ClientOp, Exception},
    units::Ns,
    workload::{reads::ReadHow, terms::Terms},
    world::{
        World,
        event::Flight,
        faults::control::{Link, SendTime},
    },
};

impl World<'_> {
    /// Ticks node `n`, whose timer has fired.
    pub(crate) fn tick(&mut self, n: usize) {
        let mut is_recorded = false;
        if self.manual.is_recording()
            && let Some(deadline) =
                self.hosts[n].process.as_ref().and_then(|process| process.deadline())
        {
            is_recorded = !self.track_immediate_deadline(n, deadline);
        }
        let term = self.hosts[n].view.term;
        let role = self.hosts[n].view.role;

        self.step(n, Input::Tick, None);
        if !is_recorded {
            return;
        }

        let node = self.hosts[n].id.0;
        let at_ns = self.watch.now;
        let view = &self.hosts[n].view;
        let campaigns = view.term > term || (view.role == Role::PreCandidate && role != view.role);
        if campaigns && role != Role::Leader {
            self.manual.record(|| Exception::Timeout { node, at_ns });
        } else {
            self.manual.record(|| Exception::Tick { node, at_ns });
        }
    }

    /// Keeps a copy of a message that is about to be sent on `link`, if a step may refer to it.
    /// Returns whether the message must wait for such a step instead of crossing the network.
    #[inline]
    pub(super) fn intercept(&mut self, link: Link, term: Term, message: &AnyMessage) -> bool {
        let manual = self.manual.is_active();
        if !manual && !self.manual.is_recording() {
            return false;
        }

        let flight = Flight {
            from: link.from as u8,
            to: link.to as u8,
            copy: false,
            held: false,
            boot: self.hosts[link.from].boot,
            term,
            number: if manual { self.net.next_number() } else { self.net.sent() },
            message: message.clone(),
        };
        self.manual.keep_message(flight, self.watch.now);
        manual
    }

    /// Delivers the message that an [`Exception::Deliver`] selects. Returns whether there is one and
    /// a running process received it.
    pub(super) fn deliver_listed(
        &mut self,
        link: Link,
        kind: u8,
        sent: SendTime,
        again: bool,
    ) -> bool {
        if !self.is_responsive(link.to) {
            return false;
        }

        let Some(flight) = self.manual.select_message(link, kind, sent, again) else {
            return false;
        };
        if !self.passes_stream(&flight) {
            return false;
        }

        self.receive(flight);
        true
    }

    pub(crate) fn is_responsive(&self, n: usize) -> bool {
        self.hosts[n].process.is_some() && self.paused_until(n).is_none()
    }

    /// Returns the latency of a write that node `n` submits now, under manual control.
    #[inline]
    pub(crate) fn listed_write_time(&mut self, n: usize) -> Option<Ns> {
        if !self.manual.is_active() {
            return None;
        }

        let listed = self.manual.match_write(n, self.watch.now, &self.schedule.exceptions);
        Some(listed.unwrap_or(self.schedule.plan.disk.latency_min_ns).max(self.strict.write_ns))
    }

    /// Records a request of `client` that node `n` has just handled, as an operation of its own.
    #[inline]
    pub(crate) fn record_request(
        &mut self,
        n: usize,
        client: u32,
        op: u64,
        how: ReadHow,
        with: Terms,
    ) {
        if !self.manual.is_recording() {
            return;
        }
        let Some(call) = self.history.call(op).cloned() else { return };

        let op = |number| ClientOp { client, number, think_ns: 0, call, how, with };
        self.manual.record_request(op, self.hosts[n].id, self.watch.now);
    }
}
