//! The numbered states of single servers, and the cached transitions between them.

use std::rc::Rc;

use raft_cluster::Server;
use raft_core::{Envelope, Persist, Role};
use raft_sim_engine::collections::FixedMap;

use super::{
    Violation,
    driver::{self, Event},
    safety::View,
    visited::Numbered,
};

/// The rule that is violated if two states with equal digests behave differently.
pub const DIGEST_RULE: &str = "semantic-digest";

/// An estimate of the memory of one stored server, with its node, disk and key.
const SERVER_BYTES: usize = 6 << 10;
/// An estimate of the memory of one cached transition, message or view.
const ITEM_BYTES: usize = 192;

/// When two states of a server count as one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Merge {
    /// Their nodes have equal semantic digests, and their disks have equal contents.
    Digest,
    /// Their nodes are also equal in every field. States that only `Digest` would merge are checked
    /// to respond equally to each event.
    Equal,
}

/// The facts about a server's state that decide which events can happen.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts {
    pub(super) term: u64,
    pub(super) leads: bool,
    pub(super) pending_writes: u8,
    /// The number of the first state with the same digest and disk.
    class: u32,
}

/// The result of an event. States, messages and views are stored as their numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Transition {
    pub(super) next: u32,
    pub(super) sent: Vec<u32>,
    /// The views that the server passed through, each different from the one before it.
    pub(super) views: Vec<u32>,
    /// The number of writes that completed as part of the event.
    pub(super) syncs: u8,
    pub(super) violation: Option<Box<Violation>>,
}

/// A server's state, an event, and whether the disk is stalled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Cause {
    state: u32,
    event: Event<u32>,
    stalled: bool,
}

/// All states of servers and all messages that the search has met.
#[derive(Debug)]
pub(super) struct Servers {
    merge: Merge,
    states: Vec<Server>,
    facts: Vec<Facts>,
    /// The states with each semantic digest and disk number.
    classes: FixedMap<(u64, u32), Vec<u32>>,
    disks: Numbered<String>,
    transitions: FixedMap<Cause, Rc<Transition>>,
    /// For [`Merge::Equal`], the transitions between classes.
    class_transitions: FixedMap<Cause, Transition>,
    messages: Vec<Envelope>,
    /// The messages as text, because an `Envelope` cannot be hashed.
    message_texts: Numbered<String>,
    pub(super) views: Numbered<View>,
}

impl Servers {
    pub(super) fn new(merge: Merge) -> Self {
        Self {
            merge,
            states: Vec::new(),
            facts: Vec::new(),
            classes: FixedMap::default(),
            disks: Numbered::default(),
            transitions: FixedMap::default(),
            class_transitions: FixedMap::default(),
            messages: Vec::new(),
            message_texts: Numbered::default(),
            views: Numbered::default(),
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.states.len()
    }

    /// Returns an estimate of the memory in use, in bytes.
    pub(super) fn bytes(&self) -> usize {
        let transitions = self.transitions.len() + self.class_transitions.len();
        let items = transitions + 4 * (self.messages.len() + self.disks.len()) + self.views.len();
        self.states.len() * SERVER_BYTES + items * ITEM_BYTES
    }

    pub(super) fn facts(&self, state: u32) -> Facts {
        self.facts[state as usize]
    }

    pub(super) fn message(&self, number: u32) -> &Envelope {
        &self.messages[number as usize]
    }

    /// Returns the number of the state of `server`, which is stored if it is new.
    pub(super) fn number(&mut self, server: Server) -> u32 {
        let Server { node, disk, .. } = &server;
        let key = (driver::digest_of(&server), self.disks.number(disk_text(&server)));
        let class = self.classes.entry(key).or_default();
        let is_same = |known: &&u32| {
            self.merge == Merge::Digest || self.states[**known as usize].node == *node
        };
        if let Some(known) = class.iter().find(is_same) {
            return *known;
        }

        let number = self.states.len() as u32;
        class.push(number);
        self.facts.push(Facts {
            term: node.term().0,
            leads: node.role() == Role::Leader,
            pending_writes: u8::try_from(disk.pending.len()).unwrap_or(u8::MAX),
            class: class[0],
        });
        self.states.push(server);
        number
    }

    /// Returns the result of `event` in `state`. The core runs only the first time.
    pub(super) fn transition(
        &mut self,
        state: u32,
        event: Event<u32>,
        stalled: bool,
    ) -> Rc<Transition> {
        let cause = Cause { state, event, stalled };
        if let Some(known) = self.transitions.get(&cause) {
            return Rc::clone(known);
        }

        let mut transition = self.execute(cause);
        if self.merge == Merge::Equal {
            self.compare_with_class(cause, &mut transition);
        }
        Rc::clone(self.transitions.entry(cause).or_insert(Rc::new(transition)))
    }

    fn execute(&mut self, cause: Cause) -> Transition {
        let Cause { state, event, stalled } = cause;
        let event = event.map(|number| &self.messages[number as usize]);
        let before = &self.states[state as usize];
        let (server, mut effects) = driver::execute(before, event, stalled);

        effects.views.insert(0, driver::view_of(before));
        effects.views.dedup();
        let views = effects.views.drain(1..).map(|view| self.views.number(view)).collect();
        let sent = effects.sent.into_iter().map(|message| self.message_number(message)).collect();

        // A node that broke a rule may be inconsistent, and the search ends there.
        let next = if effects.violation.is_some() { state } else { self.number(server) };
        Transition {
            next,
            sent,
            views,
            syncs: effects.syncs,
            violation: effects.violation.map(Box::new),
        }
    }

    fn message_number(&mut self, message: Envelope) -> u32 {
        let number = self.message_texts.number(format!("{message:?}"));
        if number as usize == self.messages.len() {
            self.messages.push(message);
        }
        number
    }

    /// Turns `transition` into a violation if another state of the same class responded differently.
    fn compare_with_class(&mut self, cause: Cause, transition: &mut Transition) {
        if transition.violation.is_some() {
            return;
        }

        let ours = Transition { next: self.facts(transition.next).class, ..transition.clone() };
        let class_cause = Cause { state: self.facts(cause.state).class, ..cause };
        let theirs = self.class_transitions.entry(class_cause).or_insert_with(|| ours.clone());
        if *theirs != ours {
            let id = self.states[cause.state as usize].id;
            let message = format!(
                "n{id} responds to the last step differently from another state with the same digest"
            );
            transition.violation = Some(Box::new(Violation::new(DIGEST_RULE, message)));
        }
    }
}

/// Describes everything outside the node that affects a server's future, except the ids of writes.
fn disk_text(Server { disk, next_boot, machine, .. }: &Server) -> String {
    let contents = |(write, _): &(Persist, bool)| {
        format!("{:?}", (write.hard_state(), write.truncate_from(), &write.entries))
    };
    let pending: Vec<String> = disk.pending.iter().map(contents).collect();
    format!("{:?}", (&disk.hard, &disk.log, pending, next_boot, machine))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_that_merges_different_states_is_reported() {
        let mut servers = Servers::new(Merge::Equal);
        let follower = servers.number(driver::boot(1, 3).unwrap());
        let candidate = servers.transition(follower, Event::Timeout, false).next;
        servers.facts[candidate as usize].class = follower;

        let violation = servers.transition(candidate, Event::Timeout, false).violation.clone();
        assert_eq!(violation.unwrap().rule, DIGEST_RULE);
    }
}
