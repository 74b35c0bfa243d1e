//! Writes an execution as a scenario script, with one block of commands for each step.

use raft_core::Envelope;

use super::{
    Bounds, NODES_MAX, Violation,
    driver::{COMMIT_NOTICE_NS, ELECTION_NS, Event, HEARTBEAT_NS, PAYLOAD},
    servers::Servers,
    world::{Network, State, Step},
};

/// A script in the making, and the parts of its runner's state that commands refer to.
#[derive(Debug)]
pub(super) struct Script {
    pub(super) text: String,
    /// The comment of each step.
    pub(super) captions: Vec<String>,
    /// The messages in flight, in the order in which the runner queues them.
    in_flight: Vec<u32>,
    /// How far each server's clock has advanced, in nanoseconds.
    clocks: [u64; NODES_MAX],
}

impl Script {
    pub(super) fn new(bounds: Bounds, Violation { rule, message }: &Violation) -> Self {
        let nodes: Vec<String> = (1..=bounds.nodes).map(|id| id.to_string()).collect();
        let nodes = nodes.join(",");
        let message = message.replace('\n', " ");

        let text = format!(
            "# A shortest execution that violates inv:{rule}.\n# {message}\n\
             cluster nodes=({nodes}) disk=slow election-min={ELECTION_NS}ns \
             election-max={ELECTION_NS}ns heartbeat={HEARTBEAT_NS}ns \
             commit-notice={COMMIT_NOTICE_NS}ns; mute all\n----\n"
        );
        Self { text, captions: Vec::new(), in_flight: Vec::new(), clocks: [0; NODES_MAX] }
    }

    /// Appends the block for `step`, which happens in `state`.
    pub(super) fn add(&mut self, servers: &mut Servers, state: &State, step: Step) {
        let (caption, commands) = match step {
            Step::Lose { message, .. } => {
                let lost = servers.message(message);
                let caption = format!("{} never receives {}", lost.to, describe(lost));
                (caption, format!("drop {}", self.take(servers, message)))
            }
            Step::Event { server, event, stalled, network } => {
                let (mut caption, mut commands) = self.event(servers, server, event, network);
                let transition = servers.transition(state.servers[server], event, stalled);
                self.in_flight.extend(&transition.sent);
                commands += &format!("; sync n{} 1", server + 1).repeat(transition.syncs.into());
                if stalled && event != Event::Sync {
                    caption += ", and its disk is stalled";
                }
                (caption, commands)
            }
        };

        self.text += &format!("\n# {caption}.\n{commands}\n----\n");
        self.captions.push(caption);
    }

    /// Returns the caption and the commands for an event.
    fn event(
        &mut self,
        servers: &Servers,
        server: usize,
        event: Event<u32>,
        network: Network,
    ) -> (String, String) {
        let node = format!("n{}", server + 1);
        let mut tick_after = |nanos| {
            self.clocks[server] += nanos;
            format!("clock {node} ahead={}ns; tick {node}", self.clocks[server])
        };

        let (action, commands) = match event {
            Event::Timeout => ("starts an election".to_owned(), tick_after(ELECTION_NS)),
            Event::Heartbeat => ("sends heartbeats".to_owned(), tick_after(HEARTBEAT_NS)),
            Event::Propose => ("appends a command".to_owned(), format!("propose {node} {PAYLOAD}")),
            Event::Sync => ("completes a write".to_owned(), format!("sync {node} 1")),
            Event::Crash { kept } => {
                let commands = format!("power-loss {node} keep={kept}; restart {node}");
                ("crashes and restarts".to_owned(), commands)
            }
            Event::Receive(message) => {
                let pattern = self.take(servers, message);
                let mut commands = format!("deliver {pattern}");
                if let Network::Take { duplicates: true, .. } = network {
                    commands = format!("duplicate {pattern}; {commands}");
                    self.in_flight.push(message);
                }

                let again = matches!(network, Network::TakeDuplicate { .. });
                let again = if again { " again" } else { "" };
                (format!("receives {}{again}", describe(servers.message(message))), commands)
            }
        };
        (format!("{node} {action}"), commands)
    }

    /// Removes `message` from the messages in flight, and returns the pattern that selects it.
    fn take(&mut self, servers: &Servers, message: u32) -> String {
        let pattern = |number: &u32| {
            let Envelope { from, to, message, .. } = servers.message(*number);
            format!("{from}->{to} {}", message.name())
        };

        let at = self.in_flight.iter().position(|other| *other == message);
        let at = at.expect("the search delivers only messages that are in flight");
        let own = pattern(&self.in_flight.remove(at));
        let earlier = self.in_flight[..at].iter().filter(|other| pattern(other) == own).count();
        format!("{own} nth={}", earlier + 1)
    }
}

fn describe(Envelope { from, term, message, .. }: &Envelope) -> String {
    format!("the {} of {from} for term {term}", message.name())
}
