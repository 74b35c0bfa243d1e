//! The delays that regions add to messages: latency, and the wait for a link of limited bandwidth.

use crate::{
    schedule::regions::{BACKLOG_MAX_NS, Regions, Route},
    units::Ns,
};

/// The assumed size of a message without entries, in bytes.
pub(crate) const HEADER_BYTES: u64 = 64;
/// The assumed size of an entry without padding, in bytes.
pub(crate) const ENTRY_BYTES: u64 = 48;

/// A directed link between two nodes.
#[derive(Debug)]
struct WideLink {
    route: Route,
    /// The time at which the link has sent its backlog.
    free_at: Ns,
}

/// The links of a run with regions.
#[derive(Debug)]
pub(crate) struct WideArea {
    regions: Regions,
    nodes: usize,
    /// The link for each ordered pair of nodes.
    links: Vec<WideLink>,
    /// The election timeout, once the network is healed.
    healed: Option<Ns>,
}

impl WideArea {
    /// Returns the links between `nodes` nodes, or `None` if there are no regions.
    pub(crate) fn new(regions: Regions, nodes: usize) -> Option<Box<Self>> {
        if regions.nodes.is_empty() {
            return None;
        }

        let route = |at| regions.route(regions.of_node(at / nodes), regions.of_node(at % nodes));
        let links =
            (0..nodes * nodes).map(|at| WideLink { route: route(at), free_at: 0 }).collect();
        Some(Box::new(Self { regions, nodes, links, healed: None }))
    }

    /// Sends `bytes` from one node to another at `now`. Returns the delay, or `None` if the link
    /// drops the message because its backlog is full.
    pub(crate) fn send(&mut self, from: usize, to: usize, bytes: u64, now: Ns) -> Option<Ns> {
        let WideLink { route, free_at } = &mut self.links[from * self.nodes + to];
        let backlog = free_at.saturating_sub(now);
        if backlog > BACKLOG_MAX_NS {
            return None;
        }

        let sent_after = backlog.saturating_add(route.transmission_ns(bytes));
        *free_at = now.saturating_add(sent_after);
        Some(sent_after.saturating_add(route.latency_ns))
    }

    /// Returns the delay of a request of `bytes` from `client` to `node`. It never waits for the
    /// link, because a client has one request at a time.
    pub(crate) fn request(&self, client: usize, node: usize, bytes: u64) -> Ns {
        self.delay(self.regions.of_client(client), self.regions.of_node(node), bytes)
    }

    /// Returns the delay of a response from `node` to `client`.
    pub(crate) fn response(&self, node: usize, client: usize) -> Ns {
        self.delay(self.regions.of_node(node), self.regions.of_client(client), HEADER_BYTES)
    }

    fn delay(&self, from: &str, to: &str, bytes: u64) -> Ns {
        let route = self.regions.route(from, to);
        let route = self.healed.map_or(route, |election_ns| route.healed(election_ns));
        route.latency_ns.saturating_add(route.transmission_ns(bytes))
    }

    /// Heals every link as [`Route::healed`] describes.
    pub(crate) fn heal(&mut self, election_ns: Ns) {
        self.healed = Some(election_ns);
        for link in &mut self.links {
            link.route = link.route.healed(election_ns);
            link.free_at = 0;
        }
    }
}
