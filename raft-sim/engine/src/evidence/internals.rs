//! Lists the private fields of a `raft-core` node, as its `Debug` output shows them.

use std::collections::BTreeMap;

use raft_core::Node;

use super::{Evidence, plain::Tree};
use crate::units::{Ns, time};

/// The fields that only hold settings, statistics, caches or what an explanation shows anyway.
const OMITTED: &[&str] = &[
    "options",
    "counters",
    "outbox",
    "accepted",
    "announced",
    "fast",
    "terms",
    "runs",
    "run_bytes",
    "open_first",
    "durable_hard",
    "published",
    "last_stamp",
    "heard",
    "hard",
    "configuration",
    "markers",
    "jitter",
    "meta",
    "newest",
    "handed_out",
    "leaderships",
];

/// Returns the fields of `node`, by paths such as `peers[n2].progress.next`.
pub fn of(node: &Node) -> Option<Evidence> {
    let printed = format!("{node:?}");
    let tree = Tree::parse(&printed)?;
    let now = tree.field("now")?.words().parse().ok()?;

    let mut listing = Listing { now, fields: BTreeMap::new() };
    for (name, value) in &tree.parts {
        listing.add_field("", name, value);
    }
    Some(Evidence::Internals { n: node.id().0, fields: listing.fields })
}

/// The ways in which a value is listed.
enum Shape<'a> {
    /// A value that the node can compute from its other fields.
    Cache,
    Instant,
    /// A value that is shown as one piece of text.
    Leaf,
    /// The list of the node's records of its peers.
    Peers,
    /// Any other list. Only its head is shown, because the head of a queue holds up the rest.
    Queue {
        head: &'a Tree<'a>,
    },
    /// A newtype, or a variant with one unnamed field such as `Some`.
    Wrapper(&'a Tree<'a>),
    /// A value with named fields.
    Struct,
}

impl<'a> Shape<'a> {
    fn of(path: &str, value: &'a Tree<'a>) -> Self {
        match value.name {
            "Cached" => return Self::Cache,
            "Instant" => return Self::Instant,
            "NodeId" | "LogPosition" => return Self::Leaf,
            _ => {}
        }
        let Some((first_name, first)) = value.parts.first() else { return Self::Leaf };

        let is_list = value.name.is_empty();
        let has_named_fields = !first_name.is_empty();
        if is_list && path == "peers" {
            Self::Peers
        } else if is_list {
            Self::Queue { head: first }
        } else if has_named_fields {
            Self::Struct
        } else if value.parts.len() == 1 {
            Self::Wrapper(first)
        } else {
            Self::Leaf
        }
    }
}

struct Listing {
    now: Ns,
    fields: BTreeMap<String, String>,
}

impl Listing {
    fn add_field(&mut self, parent: &str, name: &str, value: &Tree<'_>) {
        if !OMITTED.contains(&name) {
            self.add(format!("{parent}{name}"), value);
        }
    }

    fn add(&mut self, path: String, value: &Tree<'_>) {
        match Shape::of(&path, value) {
            Shape::Cache => {}
            Shape::Instant => {
                let text = self.relative_time(value);
                self.fields.insert(path, text);
            }
            Shape::Leaf => {
                self.fields.insert(path, value.words());
            }
            Shape::Peers => {
                for (_, peer) in &value.parts {
                    self.add_peer(peer);
                }
            }
            Shape::Queue { head } => self.add(format!("{path}[0]"), head),
            Shape::Wrapper(inner) => self.add(path, inner),
            Shape::Struct => {
                let parent = format!("{path}.");
                for (name, field) in &value.parts {
                    self.add_field(&parent, name, field);
                }
            }
        }
    }

    fn add_peer(&mut self, peer: &Tree<'_>) {
        let Some(id) = peer.field("id") else { return };
        let parent = format!("peers[{}].", id.words());
        for (name, value) in peer.parts.iter().filter(|(name, _)| *name != "id") {
            self.add_field(&parent, name, value);
        }
    }

    /// Each node has its own clock, so only the distance from its present means something.
    fn relative_time(&self, instant: &Tree<'_>) -> String {
        match instant.words().parse::<Ns>() {
            Ok(0) => "none".to_owned(),
            Ok(at) if at <= self.now => format!("{} ago", time(self.now - at)),
            Ok(at) => format!("in {}", time(at - self.now)),
            Err(_) => "never".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{
        Boot, BootId, ClusterId, Configuration, GroupId, HardState, Incarnation, Instant, Node,
        NodeId, Options,
    };

    use super::{Evidence, of};

    #[test]
    fn the_fields_of_a_node_are_listed_by_path() {
        let hard = HardState::new(ClusterId(7), GroupId(1), NodeId(1), Incarnation(1));
        let voters = Configuration::new([NodeId(1), NodeId(2)]).unwrap();
        let boot = Boot::new(BootId(1), 42, hard, voters);
        let node = Node::boot(Options::default(), boot, Instant(5)).unwrap();

        let Some(Evidence::Internals { n: 1, fields }) = of(&node) else { panic!("{node:?}") };
        assert_eq!(fields["log.tail.before"], "0");
        assert_eq!(fields["role"], "follower");
        assert_eq!(fields["peers[n2].progress.matched"], "0");
        assert!(fields["election.at"].starts_with("in "), "{fields:?}");
        assert!(fields.keys().all(|path| !path.starts_with("options")));
    }
}
