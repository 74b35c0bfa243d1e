//! Records the timers, deliveries, writes and requests of a run as explicit steps, and matches
//! listed steps with the messages and writes of a later run.
//!
//! A step identifies a message by its link, kind and time, not by its term or log index. It
//! therefore still finds a message after the shrinker has removed earlier terms and entries. DEMi
//! (Scott et al., NSDI 2016) matches messages loosely for the same reason.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{Role, Term};

use crate::{
    process::{Input, MessageKind, erased::AnyMessage},
    schedule::{ClientOp, Exception, Schedule},
    units::Ns,
    workload::{kv::Call, reads::ReadHow, terms::Terms},
    world::{World, event::Flight, phases::Stage},
};

/// The host indexes of a sender and a receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Link {
    pub(super) from: usize,
    pub(super) to: usize,
}

/// Identifies a message among those of the same kind on the same link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SendTime {
    pub(super) at: Ns,
    /// The number of such messages that were sent earlier at the same time.
    pub(super) nth: u32,
}

/// The messages that have been sent, by link and kind, in the order of sending.
#[derive(Debug, Default)]
pub(super) struct SentMessages(BTreeMap<(Link, u8), Vec<SentMessage>>);

#[derive(Debug)]
struct SentMessage {
    sent: SendTime,
    delivered: bool,
    flight: Flight<AnyMessage>,
}

/// The steps of a run so far.
#[derive(Debug, Default)]
pub(super) struct Recording {
    steps: Vec<Exception>,
    ops: Vec<ClientOp>,
    pub(super) healed_at: Option<Ns>,
}

impl World<'_> {
    fn is_recording(&self) -> bool {
        self.manual.recording.is_some() && self.stage == Stage::Chaos
    }

    fn record(&mut self, step: Exception) {
        if let Some(recording) = &mut self.manual.recording {
            recording.steps.push(step);
        }
    }

    /// Ticks node `n`, whose timer has fired.
    pub(crate) fn tick(&mut self, n: usize) {
        let mut is_recorded = false;
        if self.is_recording()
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
            self.record(Exception::Timeout { node, at_ns });
        } else {
            self.record(Exception::Tick { node, at_ns });
        }
    }

    /// Keeps a copy of a message that is about to be sent on `link`, if a step may refer to it.
    /// Returns whether the message must wait for such a step instead of crossing the network.
    #[inline]
    pub(super) fn intercept(&mut self, link: Link, term: Term, message: &AnyMessage) -> bool {
        let manual = self.manual.is_active;
        if !manual && !self.is_recording() {
            return false;
        }

        let now = self.watch.now;
        let messages =
            self.manual.sent_messages.0.entry((link, message.label().kind.0)).or_default();
        let nth = match messages.last() {
            Some(last) if last.sent.at == now => last.sent.nth + 1,
            _ => 0,
        };
        let flight = Flight {
            from: link.from as u8,
            to: link.to as u8,
            copy: false,
            held: false,
            boot: self.hosts[link.from].boot,
            term,
            number: self.net.sent,
            message: message.clone(),
        };
        messages.push(SentMessage { sent: SendTime { at: now, nth }, delivered: false, flight });

        if manual {
            self.net.sent += 1;
        }
        manual
    }

    #[inline]
    pub(super) fn record_delivery(&mut self, flight: &Flight<AnyMessage>) {
        if !self.is_recording() {
            return;
        }

        let link = Link { from: flight.from.into(), to: flight.to.into() };
        let message = flight.message.label().kind.0;
        let Some(messages) = self.manual.sent_messages.0.get_mut(&(link, message)) else { return };
        let Ok(at) = messages.binary_search_by_key(&flight.number, |sent| sent.flight.number)
        else {
            return;
        };

        let SendTime { at: sent_ns, nth } = messages[at].sent;
        let again = core::mem::replace(&mut messages[at].delivered, true);
        let from = self.hosts[link.from].id.0;
        let to = self.hosts[link.to].id.0;
        let at_ns = self.watch.now;
        self.record(Exception::Deliver { from, to, message, sent_ns, nth, again, at_ns });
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
        if !self.is_responsive(link.to) || (again && kind == MessageKind::CALL.0) {
            return false;
        }

        let Some(messages) = self.manual.sent_messages.0.get_mut(&(link, kind)) else {
            return false;
        };
        let split = messages.partition_point(|message| message.sent <= sent);
        let (earlier, later) = messages.split_at_mut(split);
        let Some(selected) =
            earlier.iter_mut().rev().chain(later).find(|message| message.delivered == again)
        else {
            return false;
        };

        selected.delivered = true;
        let flight = Flight { copy: again, ..selected.flight.clone() };
        self.receive(flight);
        true
    }

    pub(crate) fn is_responsive(&self, n: usize) -> bool {
        self.hosts[n].process.is_some() && self.paused_until(n).is_none()
    }

    /// Returns the latency of a write that node `n` submits now, under manual control.
    #[inline]
    pub(crate) fn listed_write_time(&mut self, n: usize) -> Option<Ns> {
        if !self.manual.is_active {
            return None;
        }

        let now = self.watch.now;
        let candidates = self.manual.writes[n].iter().enumerate().filter_map(|(position, at)| {
            let Exception::Write { at_ns, done_ns, .. } = self.schedule.exceptions[*at] else {
                return None;
            };
            (at_ns..=done_ns).contains(&now).then(|| (now - at_ns, position, done_ns - now))
        });

        // Of the listed writes that are in progress now, use the one that started last.
        let latency = match candidates.min() {
            Some((_, position, remaining)) => {
                self.manual.applied.push(self.manual.writes[n].remove(position));
                remaining
            }
            None => self.schedule.plan.disk.latency_min_ns,
        };
        Some(latency.max(self.strict.write_ns))
    }

    #[inline]
    pub(crate) fn record_write(&mut self, n: usize, done_ns: Ns) {
        if self.is_recording() {
            self.record(Exception::Write {
                node: self.hosts[n].id.0,
                at_ns: self.watch.now,
                done_ns,
            });
        }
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
        if !self.is_recording() {
            return;
        }
        let Some(call) = self.history.call(op).cloned() else { return };
        let Some(recording) = &mut self.manual.recording else { return };

        let number = recording.ops.len() as u32;
        let node = self.hosts[n].id.0;
        let at_ns = self.watch.now;
        recording.ops.push(ClientOp { client, number, think_ns: 0, call, how, with });
        recording.steps.push(Exception::Request { client, number, node, at_ns });
    }

    /// Makes `schedule`, which describes this run, list the recorded steps and leave nothing else to
    /// chance. Does nothing unless the run was recorded.
    pub(crate) fn list_recorded_steps(&mut self, schedule: &mut Schedule) {
        let Some(Recording { steps, mut ops, healed_at }) = self.manual.recording.take() else {
            return;
        };

        // A client repeats a superseded write, but each operation must write a unique value.
        let mut written = BTreeSet::new();
        for op in &mut ops {
            if let Call::Put { value, .. }
            | Call::Append { value, .. }
            | Call::Cas { new: value, .. } = &mut op.call
                && !written.insert(*value)
            {
                // No other value has both of the top two bits set.
                *value = (0b11 << 62) | u64::from(op.number);
            }
        }

        schedule.ops = ops;
        schedule.exceptions.retain(|exception| !matches!(exception, Exception::Redraw { .. }));
        schedule.heal_at_ns = healed_at.unwrap_or(self.watch.now).saturating_add(1);
        schedule.exceptions.push(Exception::Manual {});
        schedule.exceptions.extend(steps);
    }
}
