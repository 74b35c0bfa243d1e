//! Regions, which give the links of a wide-area deployment their own latency and bandwidth.

use serde::{Deserialize, Serialize};

use super::{
    check::{CLIENTS_MAX, Impossible},
    is_default,
};
use crate::units::{Ns, time};

/// The longest latency of a link: one hour.
const LATENCY_MAX_NS: Ns = 3_600_000_000_000;
/// The longest time for which a message waits for a link. A link with a longer backlog drops it.
pub(crate) const BACKLOG_MAX_NS: Ns = 1_000_000_000;

/// The locations of nodes and clients, and the links between the locations. The default has no
/// regions, so every link has only the delays of the plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Regions {
    /// The region of each node, starting with node 1. The list repeats if there are more nodes.
    pub nodes: Vec<String>,
    /// The region of each client. The list repeats if there are more clients. If it is empty,
    /// `nodes` is used.
    pub clients: Vec<String>,
    /// The links. Two different regions that exchange messages need one.
    pub links: Vec<RegionLink>,
}

/// The path from one region to another, or within one region. It also describes the opposite
/// direction, unless that direction has its own entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RegionLink {
    /// The sender's region.
    pub from: String,
    /// The receiver's region.
    pub to: String,
    /// The one-way latency in nanoseconds, which is added to the delays of the plan.
    #[serde(default)]
    pub latency_ns: Ns,
    /// The bandwidth from each sender to each receiver, or 0 for no limit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub bytes_per_second: u64,
}

/// The latency and bandwidth between two hosts. The default adds no delay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct Route {
    pub latency_ns: Ns,
    /// The bandwidth, or 0 for no limit.
    pub bytes_per_second: u64,
}

impl Route {
    /// Returns the time for which `bytes` occupy the link.
    pub(crate) fn transmission_ns(self, bytes: u64) -> Ns {
        let ns = (u128::from(bytes) * 1_000_000_000).checked_div(self.bytes_per_second.into());
        Ns::try_from(ns.unwrap_or(0)).unwrap_or(Ns::MAX)
    }

    /// Returns this route as it is after healing. Raft is live only if a round trip is much
    /// shorter than the election timeout (thesis §3.9), so healing limits the latency to a tenth of
    /// `election_ns`, and lifts the limit on bandwidth.
    pub fn healed(self, election_ns: Ns) -> Self {
        Self { latency_ns: self.latency_ns.min(election_ns / 10), bytes_per_second: 0 }
    }
}

impl RegionLink {
    const fn route(&self) -> Route {
        Route { latency_ns: self.latency_ns, bytes_per_second: self.bytes_per_second }
    }
}

impl Regions {
    /// Returns the region of the node at index `n`, counted from 0.
    #[doc(hidden)]
    pub fn of_node(&self, n: usize) -> &str {
        nth(&self.nodes, n)
    }

    /// Returns the region of the client with this number.
    #[doc(hidden)]
    pub fn of_client(&self, client: usize) -> &str {
        nth(if self.clients.is_empty() { &self.nodes } else { &self.clients }, client)
    }

    /// Returns the route from one region to another.
    #[doc(hidden)]
    pub fn route(&self, from: &str, to: &str) -> Route {
        self.link(from, to).map(RegionLink::route).unwrap_or_default()
    }

    /// Returns the routes between the regions that have a node or a client.
    pub(crate) fn routes(&self) -> impl Iterator<Item = Route> {
        let is_used = |name| self.nodes.contains(name) || self.clients.contains(name);
        let used = self.links.iter().filter(move |link| is_used(&link.from) && is_used(&link.to));
        used.map(RegionLink::route)
    }

    fn link(&self, from: &str, to: &str) -> Option<&RegionLink> {
        let find = |from, to| self.links.iter().find(|link| link.from == from && link.to == to);
        find(from, to).or_else(|| find(to, from))
    }

    /// Checks that the links connect all regions that exchange messages, which also detects a
    /// misspelt name.
    #[doc(hidden)]
    pub fn check(&self) -> Result<(), Impossible> {
        let fail = |field: &str, message: String| {
            Err(Impossible { field: format!("regions.{field}"), message })
        };
        if self.nodes.is_empty() && !is_default(self) {
            return fail("nodes", "no node has a region; list the region of each node".into());
        }

        let lengths = [self.nodes.len(), self.clients.len(), self.links.len()];
        for (field, length) in ["nodes", "clients", "links"].into_iter().zip(lengths) {
            if length > CLIENTS_MAX as usize {
                return fail(
                    field,
                    format!("the list has {length} entries; use {CLIENTS_MAX} at most"),
                );
            }
        }

        for (at, RegionLink { from, to, latency_ns, .. }) in self.links.iter().enumerate() {
            if *latency_ns > LATENCY_MAX_NS {
                let latency = time(*latency_ns);
                return fail(
                    "links",
                    format!("a link has a latency of {latency}; use 1 h at most"),
                );
            }
            if self.links[..at].iter().any(|other| other.from == *from && other.to == *to) {
                return fail("links", format!("the link from {from:?} to {to:?} is listed twice"));
            }
        }

        for from in self.nodes.iter().chain(&self.clients) {
            if let Some(to) =
                self.nodes.iter().find(|to| from != *to && self.link(from, to).is_none())
            {
                let message = format!(
                    "there is no link between the regions {from:?} and {to:?}; add one, or correct \
                     the name"
                );
                return fail("links", message);
            }
        }
        Ok(())
    }
}

fn nth(names: &[String], n: usize) -> &str {
    n.checked_rem(names.len()).map_or("", |at| &names[at])
}
