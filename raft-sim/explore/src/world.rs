//! The states of the whole world, and the steps that the bounds allow in each.

use super::{
    Bounds, Merge, NODES_MAX, Violation,
    driver::{self, Event},
    safety::{Record, Safety},
    servers::{Facts, Servers, Transition},
    visited::{Numbered, put, take},
};

/// A state of the world. Servers, messages and the other parts are stored as their numbers.
#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) servers: [u32; NODES_MAX],
    pub(super) record: u32,
    /// The bounds, less the events that have happened. `nodes` counts the nodes that have not started
    /// an election yet.
    budget: u32,
    /// The messages in flight, sorted by link and then by age.
    in_flight: Vec<u32>,
    /// The duplicates in flight, in ascending order. They can arrive at any time.
    duplicates: Vec<u32>,
}

impl State {
    pub(super) fn encode(&self, nodes: u8, bytes: &mut Vec<u8>) {
        bytes.clear();
        let sizes = [self.record, self.budget, self.duplicates.len() as u32];
        for part in [&self.servers[..nodes.into()], &sizes, &self.duplicates, &self.in_flight] {
            for number in part {
                put(bytes, *number as usize);
            }
        }
    }

    pub(super) fn decode(&mut self, nodes: u8, mut bytes: &[u8]) {
        let mut next = || take(&mut bytes) as u32;
        self.servers[..nodes.into()].fill_with(&mut next);
        self.record = next();
        self.budget = next();

        self.duplicates.clear();
        self.duplicates.extend((0..next()).map(|_| next()));
        self.in_flight.clear();
        while !bytes.is_empty() {
            self.in_flight.push(take(&mut bytes) as u32);
        }
    }

    /// Becomes a copy of `other`, reusing its own buffers.
    fn copy_from(&mut self, other: &Self) {
        self.servers = other.servers;
        self.record = other.record;
        self.budget = other.budget;
        self.in_flight.clone_from(&other.in_flight);
        self.duplicates.clone_from(&other.duplicates);
    }
}

/// The effect of a step on the messages in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Network {
    Unchanged,
    /// Removes the message at this position of [`State::in_flight`].
    Take {
        at: usize,
        overtakes: bool,
        duplicates: bool,
    },
    /// Removes the message at this position of [`State::duplicates`].
    TakeDuplicate {
        at: usize,
    },
}

/// One step of the world.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// An event happens on the server with index `server`. If the disk is `stalled`, the writes stay
    /// pending.
    Event { server: usize, event: Event<u32>, stalled: bool, network: Network },
    /// The message at position `at` of [`State::in_flight`] is lost.
    Lose { at: usize, message: u32 },
}

/// A directed link between the servers with these indexes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Link {
    to: usize,
    from: usize,
}

/// The rules of a world, and the tables that give meaning to the numbers in its states.
#[derive(Debug)]
pub(super) struct World {
    pub(super) bounds: Bounds,
    pub(super) servers: Servers,
    pub(super) safety: Safety,
    budgets: Numbered<Bounds>,
}

impl World {
    /// Creates a world and its first state, in which every server has booted from an empty disk.
    pub(super) fn new(bounds: Bounds, merge: Merge) -> Result<(Self, State), String> {
        let mut servers = Servers::new(merge);
        let mut first = State::default();
        let mut views = Vec::new();
        let nodes = u64::from(bounds.nodes);
        for (id, number) in (1..=nodes).zip(&mut first.servers) {
            let server = driver::boot(id, nodes)?;
            views.push(driver::view_of(&server));
            *number = servers.number(server);
        }

        let mut safety = Safety::default();
        let mut budgets = Numbered::default();
        first.record = safety.records.number(Record::new(views));
        first.budget = budgets.number(bounds);
        Ok((Self { bounds, servers, safety, budgets }, first))
    }

    fn link(&self, message: u32) -> Link {
        let envelope = self.servers.message(message);
        Link { to: envelope.to.0 as usize - 1, from: envelope.from.0 as usize - 1 }
    }

    /// Returns the index of the only server that may start its first election now. The nodes differ
    /// only in their ids, so the world names them in the order of their first elections.
    fn next_new_candidate(&self, budget: Bounds) -> usize {
        (self.bounds.nodes - budget.nodes).into()
    }

    /// Replaces the contents of `steps` with the steps that can happen in `state`.
    pub(super) fn steps(&mut self, state: &State, steps: &mut Vec<Step>) {
        steps.clear();
        self.add_local_steps(state, steps);
        self.add_network_steps(state, steps);
    }

    /// Adds the timeouts, proposals, completed writes and crashes of every server.
    fn add_local_steps(&mut self, state: &State, steps: &mut Vec<Step>) {
        let budget = self.budgets[state.budget];
        for server in 0..self.bounds.nodes.into() {
            let facts = self.servers.facts(state.servers[server]);
            let may_campaign = !facts.leads
                && facts.term < self.bounds.terms.into()
                && budget.elections > 0
                && server <= self.next_new_candidate(budget);

            let events = [
                (Event::Timeout, may_campaign),
                (Event::Heartbeat, facts.leads && budget.heartbeats > 0),
                (Event::Propose, facts.leads && budget.entries > 0),
                (Event::Sync, facts.pending_writes > 0),
            ];
            for (event, _) in events.into_iter().filter(|(_, possible)| *possible) {
                self.add_event(state, server, event, Network::Unchanged, steps);
            }
            if budget.crashes > 0 {
                for kept in 0..=facts.pending_writes {
                    self.add_event(state, server, Event::Crash { kept }, Network::Unchanged, steps);
                }
            }
        }
    }

    /// Adds the deliveries and losses of the messages in flight.
    fn add_network_steps(&mut self, state: &State, steps: &mut Vec<Step>) {
        for (at, &message) in state.duplicates.iter().enumerate() {
            let server = self.link(message).to;
            let network = Network::TakeDuplicate { at };
            self.add_event(state, server, Event::Receive(message), network, steps);
        }

        let budget = self.budgets[state.budget];
        for (at, &message) in state.in_flight.iter().enumerate() {
            let link = self.link(message);
            let overtakes = at > 0 && self.link(state.in_flight[at - 1]) == link;
            if overtakes && budget.reordered == 0 {
                continue;
            }

            let network = Network::Take { at, overtakes, duplicates: false };
            self.add_event(state, link.to, Event::Receive(message), network, steps);
            if budget.duplicated > 0 {
                let network = Network::Take { at, overtakes, duplicates: true };
                self.add_event(state, link.to, Event::Receive(message), network, steps);
            }

            // Losing a message has an effect only once it blocks another, so it can wait until then.
            let blocks = state.in_flight.get(at + 1).is_some_and(|next| self.link(*next) == link);
            if budget.lost > 0 && !overtakes && blocks {
                steps.push(Step::Lose { at, message });
            }
        }
    }

    /// Adds the step for `event`, and a second one in which the disk stalls if the event writes and
    /// the bounds allow it. Adds nothing for a timeout that neither starts an election nor breaks a
    /// rule.
    fn add_event(
        &mut self,
        state: &State,
        server: usize,
        event: Event<u32>,
        network: Network,
        steps: &mut Vec<Step>,
    ) {
        let before = state.servers[server];
        let facts = self.servers.facts(before);
        let stalled = continues_stall(facts, event);
        if event == Event::Timeout {
            // A timeout that starts no election only moves the clock, which could go on forever.
            let Transition { next, ref violation, .. } =
                *self.servers.transition(before, event, stalled);
            if violation.is_none() && self.servers.facts(next).term == facts.term {
                return;
            }
        }

        steps.push(Step::Event { server, event, stalled, network });
        let may_stall = !stalled && self.budgets[state.budget].stalls > 0;
        if may_stall && self.servers.transition(before, event, false).syncs > 0 {
            steps.push(Step::Event { server, event, stalled: true, network });
        }
    }

    /// Makes `next` the state that follows `state` by `step`.
    pub(super) fn apply(
        &mut self,
        state: &State,
        step: Step,
        next: &mut State,
    ) -> Result<(), Violation> {
        next.copy_from(state);
        let mut budget = self.budgets[state.budget];
        match step {
            Step::Lose { at, .. } => {
                next.in_flight.remove(at);
                budget.lost -= 1;
            }
            Step::Event { server, event, stalled, network } => {
                match event {
                    Event::Heartbeat => budget.heartbeats -= 1,
                    Event::Propose => budget.entries -= 1,
                    Event::Crash { .. } => budget.crashes -= 1,
                    Event::Timeout => {
                        budget.elections -= 1;
                        if server == self.next_new_candidate(budget) {
                            budget.nodes -= 1;
                        }
                    }
                    Event::Receive(_) | Event::Sync => {}
                }

                if stalled && !continues_stall(self.servers.facts(state.servers[server]), event) {
                    budget.stalls -= 1;
                }
                take_message(next, network, &mut budget);
                self.run(next, server, event, stalled)?;
            }
        }

        if budget != self.budgets[state.budget] {
            next.budget = self.budgets.number(budget);
        }
        Ok(())
    }

    fn run(
        &mut self,
        state: &mut State,
        server: usize,
        event: Event<u32>,
        stalled: bool,
    ) -> Result<(), Violation> {
        let transition = self.servers.transition(state.servers[server], event, stalled);
        for view in &transition.views {
            state.record = self.safety.observe(state.record, *view, &self.servers.views)?;
        }
        if let Some(violation) = &transition.violation {
            return Err(Violation::clone(violation));
        }

        state.servers[server] = transition.next;
        for &message in &transition.sent {
            let link = self.link(message);
            let at = state.in_flight.partition_point(|other| self.link(*other) <= link);
            state.in_flight.insert(at, message);
        }
        Ok(())
    }
}

/// A stall lasts until the disk has completed all writes, or until a crash.
const fn continues_stall(facts: Facts, event: Event<u32>) -> bool {
    facts.pending_writes > 0 && !matches!(event, Event::Crash { .. })
}

fn take_message(state: &mut State, network: Network, budget: &mut Bounds) {
    match network {
        Network::Unchanged => {}
        Network::TakeDuplicate { at } => {
            state.duplicates.remove(at);
        }
        Network::Take { at, overtakes, duplicates } => {
            let message = state.in_flight.remove(at);
            if overtakes {
                budget.reordered -= 1;
            }
            if duplicates {
                budget.duplicated -= 1;
                state.duplicates.push(message);
                state.duplicates.sort_unstable();
            }
        }
    }
}
