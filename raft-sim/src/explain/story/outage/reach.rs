//! Describes which node could reach which, and which nodes did not work.

use super::{Period, blackouts::Blackouts};
use crate::{
    explain::evidence::Obstacle,
    story::{history::History, obstacles::Conditions, words},
    units::Ns,
};

/// Describes the links and the nodes in `phase`, during which no obstacle begins or ends.
pub(super) fn describe(history: &History<'_>, phase: Period) -> String {
    let mut conditions = history.timeline.conditions(phase.from);
    let nodes: Vec<u64> = history.nodes().filter(|n| conditions.runs(*n)).collect();
    let lossy = Blackouts::of(history).dominating(phase);

    let mut lines = Vec::new();
    if nodes.iter().any(|from| nodes.iter().any(|to| !conditions.carries(*from, *to))) {
        conditions.0.extend(lossy.iter().map(|(from, to)| Obstacle::Cut(*from, *to)));
        lines = links(&conditions, &nodes);
    } else if nodes.len() > 1 && history.timeline.is_complete {
        lines.push(format!("no link between {} is cut", words::nodes(&nodes)));
    }

    if !lossy.is_empty() {
        let names: Vec<String> = lossy.iter().map(|(from, to)| format!("n{from}->n{to}")).collect();
        let names = words::listed(&names);
        lines.push(format!("for most of this time, every message on {names} is lost"));
    }

    for span in history.timeline.at(phase.from).filter(|span| span.obstacle.nodes().len() == 1) {
        lines.push(format!(
            "{} (since {})",
            words::obstacle(span.obstacle),
            words::instant(span.from)
        ));
    }
    lines.join("\n")
}

/// Describes each clean side of a partition in one line, and the links of every other node
/// separately. A side is clean if its nodes reach each other both ways and reach no other node.
fn links(conditions: &Conditions, nodes: &[u64]) -> Vec<String> {
    let side_of = |n: u64| -> Vec<u64> {
        let is_linked = |peer: &u64| conditions.carries(n, *peer) || conditions.carries(*peer, n);
        nodes.iter().copied().filter(is_linked).collect()
    };

    let mut lines = Vec::new();
    for &n in nodes {
        let side = side_of(n);
        let is_clean = side.iter().all(|member| {
            side_of(*member) == side
                && side.iter().all(|other| conditions.connects(*member, *other))
        });

        if side.len() <= 1 {
            lines.push(format!("n{n} is cut off from all running nodes"));
        } else if !is_clean {
            lines.push(links_of(conditions, n, &side));
        } else if side[0] == n {
            lines.push(format!("{} reach only each other", words::nodes(&side)));
        }
    }
    lines
}

fn links_of(conditions: &Conditions, n: u64, peers: &[u64]) -> String {
    let mut both_ways = Vec::new();
    let mut outbound_only = Vec::new();
    let mut inbound_only = Vec::new();
    for &peer in peers.iter().filter(|peer| **peer != n) {
        if conditions.connects(n, peer) {
            both_ways.push(peer);
        } else if conditions.carries(n, peer) {
            outbound_only.push(peer);
        } else if conditions.carries(peer, n) {
            inbound_only.push(peer);
        }
    }

    let mut clauses = Vec::new();
    for (verb, peers) in [
        ("exchanges messages with", both_ways),
        ("can send to, but not receive from,", outbound_only),
        ("can receive from, but not send to,", inbound_only),
    ] {
        if !peers.is_empty() {
            clauses.push(format!("{verb} {}", words::nodes(&peers)));
        }
    }
    format!("n{n} {}", clauses.join("; it "))
}

/// Returns the obstacle that keeps a message of `from` from arriving at `to` at the time `at`.
pub(super) fn barrier(history: &History<'_>, from: u64, to: u64, at: Ns) -> Option<&'static str> {
    let conditions = history.timeline.conditions(at);
    let barriers = [
        (Obstacle::Down(to), "the receiver is down"),
        (Obstacle::Cut(from, to), "the link is cut"),
        (Obstacle::Clogged(from, to), "the link is clogged"),
        (Obstacle::Paused(to), "the receiver is paused"),
    ];
    barriers.into_iter().find(|(obstacle, _)| conditions.has(*obstacle)).map(|(_, text)| text)
}

/// Adds one line for each distinct text of `findings`, headed by the nodes that share the text.
pub(super) fn list_by_node(lines: &mut Vec<String>, findings: &[(u64, String)]) {
    for (n, text) in findings {
        let alike = findings.iter().filter(|(_, other)| other == text);
        let nodes: Vec<u64> = alike.map(|(n, _)| *n).collect();
        if nodes[0] == *n {
            lines.push(format!("- {}: {text}", words::nodes(&nodes)));
        }
    }
}
