//! Sends and delivers messages between nodes. Each message can be dropped, delayed or duplicated,
//! and its link can be partitioned or clogged.

use raft_core::{NodeId, Term};
use raft_json::json;

use crate::{
    evidence::Evidence,
    oracle::{Fact, Observation, coverage::Point},
    process::{Input, MessageKind, erased::AnyMessage},
    schedule::{MessageId, plan::AxisId},
    units::Ns,
    world::{
        Event, World, event::Flight, evidence::describe, faults::control::Link, net::link::Passage,
        queue::Class,
    },
};

/// The fields that distinguish a message from others on the same link, independently of the Raft
/// implementation.
pub(crate) struct MessageKey {
    pub(crate) kind: MessageKind,
    pub(crate) term: Term,
    pub(crate) first: u64,
    pub(crate) last: u64,
}

impl World<'_> {
    /// Sends `message` from node `n` to node `to`, and reports it to the oracles.
    pub(crate) fn send(&mut self, n: usize, to: NodeId, message: AnyMessage) {
        let Some(target) = self.hosts.index_of(to) else { return };
        let label = message.label();
        if let Some(wording) = message.wording() {
            if !wording.sayable {
                // The wire version for this receiver cannot represent the message.
                self.watch.see(Observation::Met { mark: Point::MessageNotInVersion });
                return;
            }
            self.record_wire_version(n, usize::from(target), wording.version, &label);
        }

        // The other kinds of message may be sent regardless of the node's state.
        if label.kind <= MessageKind::NOT_MEMBER {
            self.report(n, Fact::Sending(&label));
        }
        let from = self.hosts[n].id;
        self.watch.note(|| Evidence::send(from, to, &label));
        self.watch.record_evidence(|| {
            [Evidence::Sent { n: from.0, peer: to.0, message: describe(&message, self.net.sent()) }]
        });
        self.watch.see(Observation::Sent { node: from, to, label: &label });
        self.campaigns.note(label.kind, self.watch.now);
        if self.strict.on {
            self.report(n, Fact::Sent { to: usize::from(target), label: &label });
        }

        if self.intercept(Link { from: n, to: target.into() }, label.term, &message) {
            return;
        }
        let key = MessageKey {
            kind: label.kind,
            term: label.term,
            first: label.first.0,
            last: label.last.0,
        };
        self.post(n, target, key, self.payload_bytes(n, &label), message, Event::Deliver);
    }

    /// Delivers a message whose delay has elapsed. Returns whether a running process received it.
    pub(crate) fn on_deliver(&mut self, flight: Flight<AnyMessage>) -> bool {
        if self.manual.is_active() {
            return false;
        }
        let Some(flight) = self.arrives(flight, Event::Deliver) else { return false };
        self.manual.record_delivery(&flight, self.watch.now);
        self.receive(flight);
        true
    }

    /// Passes a message to its receiver, which must be running.
    pub(super) fn receive(&mut self, flight: Flight<AnyMessage>) {
        let Flight { term, copy, .. } = flight;
        let source = usize::from(flight.from);
        let n = usize::from(flight.to);
        let from = self.hosts[source].id;
        let node = self.hosts[n].id;

        self.begin("deliver", n);
        let mut label = flight.message.label();
        label.life += u64::from(self.hosts[source].is_disguised_in(flight.boot));
        self.old_messages.record(&flight);
        self.watch.digest.word(flight.digest_word());
        flight.message.digest(&mut self.watch.digest);
        let crosses_epochs = self.note_epoch_crossing(source, n, flight.number);

        if self.watch.tracing() {
            self.watch.field("from", || json!(from.0));
            self.watch.field("kind", || json!(label.kind.name()));
            self.watch.field("term", || json!(term.0));
            self.watch.field("first", || json!(label.first.0));
            self.watch.field("last", || json!(label.last.0));
            self.watch.field("copy", || json!(copy));
            let message = describe(&flight.message, flight.number);
            self.watch
                .record_evidence(|| [Evidence::Received { n: node.0, peer: from.0, message }]);
        }

        let sender_gone = !self.is_current_boot(source, flight.boot);
        if !crosses_epochs && (copy || sender_gone) {
            self.watch.see(Observation::LateDelivery { node, from, term, copy, sender_gone });
        }

        // A node that was downgraded cannot decode the frames that were meant for its newer release.
        let version = flight.message.wording().map_or(0, |wording| wording.version);
        let is_readable = self.level(n).is_none_or(|level| version <= level);
        // An implementation that queues incoming messages reports their delivery itself, when it
        // dequeues them.
        if is_readable && !crosses_epochs && !self.kind.liberties.waits_for_disk {
            self.watch.see(Observation::Delivered { node, from, label: &label });
        }
        if self.strict.on && label.kind == MessageKind::APPEND_REPLY {
            self.report(n, Fact::ReplyArriving { from: source, label: &label });
        }

        self.step(n, Input::Receive { from, message: flight.message }, None);
        if label.kind == MessageKind::HEARTBEAT && !copy && term == self.hosts[source].view.term {
            self.report(n, Fact::HeartbeatHandled { from: source });
        }
    }

    /// Applies network faults to `message` from node `n` to the host at index `target`, and
    /// schedules each surviving copy as an `event`.
    pub(crate) fn post<M: Clone>(
        &mut self,
        n: usize,
        target: u8,
        key: MessageKey,
        payload_bytes: u64,
        message: M,
        event: impl Fn(Flight<M>) -> Event,
    ) {
        let MessageKey { kind, term, first, last } = key;
        let from = self.hosts[n].id.0;
        let boot = self.hosts[n].boot;
        let to = self.hosts[usize::from(target)].id.0;
        let identity = [(to << 8) | u64::from(kind.0), (term.0 << 32) ^ first, last];
        let nth = self.net.next_similar(n, identity);
        let number = self.net.next_number();
        if self.net.links().is_cut(n, usize::from(target)) {
            return;
        }

        let id = MessageId { from, to, kind: kind.0, term: term.0, first, last, nth };
        let mut fate = self.fates.message(&id, self.watch.now);
        if self.streams.is_some() {
            fate.copies = 0;
            fate.axes &= !(1 << AxisId::Duplicate as u32);
        }
        self.faults.count_each(fate.axes);
        // A lost message occupies its link too.
        let Some(wide) = self.net.wide_delay(n, target, payload_bytes, self.watch.now) else {
            return;
        };
        if fate.lost {
            return;
        }

        let start = self.watch.now.saturating_add(wide);
        let flight = Flight {
            from: n as u8,
            to: target,
            copy: false,
            held: false,
            boot,
            term,
            number,
            message,
        };
        let link = flight.link();
        for delay in fate.copies_ns.iter().take(usize::from(fate.copies)) {
            let at = start.saturating_add(*delay);
            let mut copy = flight.clone();
            copy.copy = true;
            self.push(at, Class::Network, link, number, event(copy));
        }

        let mut at = start.saturating_add(fate.delay_ns);
        if let Some(streams) = &mut self.streams {
            at = streams.arrival(&flight, start, at);
        }
        self.push_flight(at, flight, event);
    }

    /// Queues the arrival of `flight` as an `event`. On ordered links, simultaneous arrivals keep the
    /// order of sending.
    fn push_flight<M>(&mut self, at: Ns, flight: Flight<M>, event: impl Fn(Flight<M>) -> Event) {
        if self.streams.is_some() {
            // The queue ignores the lowest byte of a tie-breaker.
            self.queue.push(at, Class::Network, flight.number << 8, event(flight));
        } else {
            self.push(at, Class::Network, flight.link(), flight.number, event(flight));
        }
    }

    /// Records that `flight` reaches its receiver. Returns `false` if an ordered link cannot deliver it.
    pub(super) fn passes_stream<M>(&mut self, flight: &Flight<M>) -> bool {
        self.streams.as_mut().is_none_or(|streams| streams.deliver(flight))
    }

    /// Returns the message if its link lets it through now and the receiver is running. A message
    /// that a clogged link or a paused receiver delays is rescheduled as an `event`.
    pub(crate) fn arrives<M>(
        &mut self,
        mut flight: Flight<M>,
        event: impl Fn(Flight<M>) -> Event,
    ) -> Option<Flight<M>> {
        let n = usize::from(flight.to);

        let delayed_until = match self.net.pass(&mut flight, self.watch.now) {
            Passage::Dropped => return None,
            Passage::Held(until) => Some(until),
            Passage::Open => self.paused_until(n),
        };
        if let Some(at) = delayed_until {
            self.push_flight(at, flight, event);
            return None;
        }
        (self.hosts[n].process.is_some() && self.passes_stream(&flight)).then_some(flight)
    }
}
