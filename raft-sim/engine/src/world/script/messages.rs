//! The commands that deliver, drop and rearrange messages, and cut links.

use std::collections::{BTreeMap, BTreeSet};

use raft_cluster::script::{Handling, Pattern, Shipping};
use raft_json::json;

use super::{Halt, PlayResult, Player, host_index};
use crate::{
    digest::Digest,
    process::{Claim, MessageKind, erased::AnyMessage},
    units::Ns,
    world::{Event, World, event::Flight},
};

/// The largest number of messages in flight that `duplicate` may produce.
const FLIGHTS_MAX: usize = 100_000;
/// How many appends a follower may reject at one instant, apart from those for searching its log.
const REJECTIONS_MAX: u64 = 16;
/// How many further appends a follower may reject for each entry of the leader, while the leader
/// searches for the point at which their logs match.
const REJECTIONS_PER_ENTRY: u64 = 4;
/// The largest number of messages that an error message lists.
const LISTED_MAX: usize = 12;

/// A message that waits for a command.
#[derive(Clone)]
pub(super) struct InFlight {
    pub(super) flight: Flight<AnyMessage>,
    /// Whether `hold` has set the message aside.
    held: bool,
    /// The time at which the message arrives while the cluster runs.
    due: Ns,
}

/// A test for the messages that a command drops instead of delivering them.
pub(super) trait Losses: Fn(&World<'_>, &Flight<AnyMessage>) -> bool + Copy {}

impl<F: Fn(&World<'_>, &Flight<AnyMessage>) -> bool + Copy> Losses for F {}

pub(super) fn is_append(_: &World<'_>, flight: &Flight<AnyMessage>) -> bool {
    matches!(flight.message.label().kind, MessageKind::APPEND | MessageKind::HEARTBEAT)
}

impl InFlight {
    /// Returns the ids of the sender and the receiver.
    fn ends(&self) -> (u64, u64) {
        (u64::from(self.flight.from) + 1, u64::from(self.flight.to) + 1)
    }

    fn is_among(&self, nodes: &[u64]) -> bool {
        let (from, to) = self.ends();
        nodes.contains(&from) && nodes.contains(&to)
    }

    /// Returns the name that scripts use for this kind of message.
    fn kind(&self) -> &'static str {
        match self.flight.message.label().kind {
            MessageKind::PRE_VOTE => "PreVote",
            MessageKind::PRE_VOTE_REPLY => "PreVoteReply",
            MessageKind::REQUEST_VOTE => "RequestVote",
            MessageKind::VOTE_REPLY => "VoteReply",
            MessageKind::APPEND | MessageKind::HEARTBEAT => "AppendEntries",
            MessageKind::APPEND_REPLY => "AppendReply",
            MessageKind::TIMEOUT_NOW => "TimeoutNow",
            MessageKind::TRANSFER_REFUSED => "TransferRefused",
            MessageKind::READ_INDEX => "ReadIndex",
            MessageKind::READ_INDEX_REPLY => "ReadIndexReply",
            MessageKind::INSTALL_META => "InstallMeta",
            MessageKind::NOT_MEMBER => "NotMember",
            other => other.name(),
        }
    }

    fn describe(&self) -> String {
        let (from, to) = self.ends();
        let label = self.flight.message.label();
        let entries = match label.kind {
            MessageKind::APPEND => format!(" entries={}..{}", label.first, label.last),
            _ => String::new(),
        };
        let held = if self.held { " (held)" } else { "" };
        format!("n{from}->n{to} {} term={}{entries}{held}", self.kind(), label.term)
    }
}

impl Player<'_, '_> {
    /// Notes the round that a new message starts, and keeps the message unless its link is cut.
    pub(super) fn on_sent(&mut self, flight: Flight<AnyMessage>, due: Ns) {
        let label = flight.message.label();
        let server = &mut self.servers[usize::from(flight.from)];
        if label.kind == MessageKind::PRE_VOTE {
            let mut digest = Digest::new();
            flight.message.digest(&mut digest);
            // Only `raft-core` is known to repeat a request within its round.
            let last = self.pre_votes.insert(flight.link(), digest.value());
            let repeated = self.world.family.is_core && last == Some(digest.value());
            if !repeated {
                server.pre_vote_rounds += 1;
            }
        } else if matches!(label.kind, MessageKind::APPEND | MessageKind::HEARTBEAT) {
            let repeated = self.world.family.is_core && label.round <= server.append_round;
            if !repeated {
                server.append_rounds += 1;
            }
            server.append_round = label.round;
        }

        self.resume_flight(flight, due);
    }

    pub(super) fn resume_flight(&mut self, flight: Flight<AnyMessage>, due: Ns) {
        let message = InFlight { flight, held: false, due };
        if !self.world.script.cut.contains(&message.ends()) {
            self.flights.push(message);
        }
    }

    /// Applies `handling` to the messages in flight that `pattern` selects.
    pub(super) fn handle(&mut self, handling: Handling, pattern: &Pattern) -> PlayResult {
        let held = handling == Handling::Release;
        let queue = self.flights.iter().map(|message| {
            let (from, to) = message.ends();
            message.held == held && pattern.matches(from, to, message.kind())
        });
        let found = pattern.select(queue).map_err(|why| self.no_match(&why))?;
        let mut selected: Vec<_> = found.iter().map(|at| self.flights[*at].clone()).collect();

        match handling {
            Handling::Hold | Handling::Release => {
                for at in found {
                    self.flights[at].held = !held;
                }
            }
            Handling::Reorder => {
                for (at, message) in found.into_iter().rev().zip(selected) {
                    self.flights[at] = message;
                }
            }
            Handling::Duplicate if self.flights.len() + selected.len() > FLIGHTS_MAX => {
                let why = format!("more than {FLIGHTS_MAX} messages would be in flight");
                return Err(Halt::Failed(why));
            }
            Handling::Duplicate => {
                selected.iter_mut().for_each(|message| message.flight.copy = true);
                self.flights.append(&mut selected);
            }
            Handling::Drop | Handling::Deliver => {
                for at in found.into_iter().collect::<BTreeSet<_>>().into_iter().rev() {
                    self.flights.remove(at);
                }
                if handling == Handling::Deliver {
                    return selected.into_iter().try_for_each(|message| self.deliver(message));
                }
            }
        }
        Ok(())
    }

    /// Adds the messages in flight to the reason why a pattern selects none of them.
    fn no_match(&self, why: &str) -> Halt {
        let why = why.split(';').next().unwrap_or(why);
        let mut listed: Vec<_> =
            self.flights.iter().take(LISTED_MAX).map(InFlight::describe).collect();
        match self.flights.len() {
            0 => listed.push("nothing".to_owned()),
            all if all > LISTED_MAX => listed.push(format!("and {} more", all - LISTED_MAX)),
            _ => {}
        }
        Halt::NoMatch(format!("{why}; in flight: {}", listed.join(", ")))
    }

    fn deliver(&mut self, message: InFlight) -> PlayResult {
        self.dispatch_and_finish(message.flight.to.into(), Event::Deliver(message.flight))
    }

    pub(super) fn cut(&mut self, links: impl Iterator<Item = (u64, u64)>) -> PlayResult {
        let World { script, watch, .. } = self.world;
        script.cut.extend(links.filter(|(from, to)| from != to));
        watch.field("cut", || json!(script.cut));
        Ok(())
    }

    /// Ends the partitions of the script, and the partitions and clogs of its faults.
    pub(super) fn heal(&mut self) -> PlayResult {
        self.world.script.cut.clear();
        self.world.watch.field("cut", || json!([]));

        self.world.net.links.unclog();
        for (_, event) in self.agenda.take(|event| matches!(event, Event::Deliver(_))) {
            let Event::Deliver(flight) = event else { continue };
            self.resume_flight(flight, self.world.watch.now);
        }
        self.collect();

        let ends = self.agenda.take(|event| matches!(event, Event::CutEnds { .. }));
        ends.into_iter().try_for_each(|(_, end)| self.dispatch(end))
    }

    pub(super) fn isolate(&mut self, nodes: &[u64]) -> PlayResult {
        let crosses = |(from, to): &(u64, u64)| nodes.contains(from) != nodes.contains(to);
        self.flights.retain(|message| message.held || !crosses(&message.ends()));

        let all = self.ids();
        self.cut(all.iter().flat_map(|from| all.iter().map(|to| (*from, *to))).filter(crosses))
    }

    /// Drops the messages that are neither held nor among `nodes`. Returns whether a message remains
    /// that is not held.
    pub(super) fn keep_among(&mut self, nodes: &[u64]) -> bool {
        self.flights.retain(|message| message.held || message.is_among(nodes));
        self.flights.iter().any(|message| !message.held)
    }

    /// Returns when the next message among `nodes` can arrive, and its position.
    pub(super) fn next_message(&self, nodes: &[u64]) -> Option<(Ns, usize)> {
        let mut deliverable = self
            .flights
            .iter()
            .zip(0..)
            .filter(|(message, _)| !message.held && message.is_among(nodes));
        if self.is_timed {
            return deliverable.map(|(message, at)| (message.due, at)).min();
        }
        deliverable.next().map(|(_, at)| (0, at))
    }

    /// Completes writes and delivers messages and snapshots among `nodes` until none is due.
    pub(super) fn stabilize(&mut self, nodes: &[u64], is_lost: impl Losses) -> PlayResult {
        let now = self.world.watch.now;
        let named = |n: u8| nodes.contains(&(u64::from(n) + 1));
        let mut rejections = BTreeMap::new();

        loop {
            let write = nodes
                .iter()
                .find_map(|id| Some((host_index(*id), self.due_write(host_index(*id))?)));
            let message = self.next_message(nodes).filter(|(due, _)| *due <= now);
            let transfer = self
                .transfers
                .iter()
                .position(|transfer| named(transfer.from) && named(transfer.to));

            if self.agenda.next_at().is_some_and(|at| at <= now) {
                self.follow_agenda()?;
            } else if let Some((n, write)) = write {
                self.dispatch_and_finish(n, self.completion(n, write))?;
            } else if let Some((_, at)) = message {
                let message = self.flights.remove(at);
                if is_lost(self.world, &message.flight) {
                    continue;
                }
                let exceeds_limit = self.count_rejection(&message, &mut rejections);
                if !exceeds_limit {
                    self.deliver(message)?;
                }
            } else if let Some(at) = transfer {
                let transfer = &self.transfers[at];
                let is_cut = self.world.script.is_cut(transfer.from.into(), transfer.to.into());
                self.ship(at, if is_cut { Shipping::Failed } else { Shipping::Delivered })?;
            } else {
                return Ok(());
            }
        }
    }

    /// Counts `message` if it rejects an append, and returns whether it is one too many on its link.
    /// A follower that has lost its log may reject appends forever, and messages without a delay
    /// would then stop the clock. `raft-core` has no limit.
    fn count_rejection(&self, message: &InFlight, rejections: &mut BTreeMap<u64, u64>) -> bool {
        let flight = &message.flight;
        let label = flight.message.label();
        let is_rejection =
            label.kind == MessageKind::APPEND_REPLY && !matches!(label.claim, Claim::Match(_));
        if !is_rejection || self.world.family.is_core {
            return false;
        }

        let count = rejections.entry(flight.link()).or_default();
        *count += 1;
        let leader_entries = self.world.hosts[usize::from(flight.to)].view.last.index.0;
        *count > REJECTIONS_MAX + REJECTIONS_PER_ENTRY * leader_entries
    }

    pub(super) fn print_messages(&mut self) -> PlayResult {
        let lines: Vec<String> = self.flights.iter().map(InFlight::describe).collect();
        self.print(if lines.is_empty() { vec!["nothing is in flight".to_owned()] } else { lines });
        Ok(())
    }
}
