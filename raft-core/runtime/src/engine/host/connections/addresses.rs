//! A server's knowledge of the addresses of the other nodes.
//!
//! No single source is always right. The command line may be outdated, a node's own address may be
//! unreachable from here, and the replicated book cannot change without a quorum. So a server tries
//! all of them in turn. The handshake rejects an address that leads to another node.

use std::sync::Arc;

use raft_core::{LogIndex, NodeId, client::protocol::Book};

use crate::engine::spare_addresses::SpareAddresses;

/// The maximum number of addresses that are accepted from one reported book.
const REPORTED_MAX: usize = 128;
/// The maximum length of an address, which leaves room for any host name and port.
const ADDRESS_BYTES_MAX: usize = 300;

#[derive(Default)]
pub(in crate::engine::host) struct Addresses {
    /// The address that this server advertises.
    own: String,
    /// The addresses from this server's configuration.
    configured: Book,
    /// The address that each node has stated for itself.
    claimed: Book,
    replicated: Arc<Book>,
    /// The addresses that this server knew before its restart.
    stored: Book,
    /// The end of the log at the start, until a later entry has been applied. Meanwhile, `replicated`
    /// may be older than `stored`.
    replays_until: Option<LogIndex>,
    /// The addresses that other nodes have reported.
    reported: Book,
    /// The claims and reports that have been replaced, until the node repeats its claim.
    contradicted: SpareAddresses,
}

impl Addresses {
    pub(in crate::engine::host) fn new(
        own: String,
        configured: Book,
        stored: Book,
        log_end: LogIndex,
    ) -> Self {
        Self { own, configured, stored, replays_until: Some(log_end), ..Self::default() }
    }

    /// Records the applied index, and returns whether that may have changed a public address.
    pub(in crate::engine::host) fn on_applied(&mut self, applied: LogIndex) -> bool {
        let has_replayed = self.replays_until.is_some_and(|log_end| log_end < applied);
        if has_replayed {
            self.replays_until = None;
        }
        has_replayed
    }

    /// Returns the address to try at the given attempt. The configured one comes first, because it
    /// may be a route that works only from here.
    pub(in crate::engine::host) fn candidate(
        &self,
        node: NodeId,
        attempt: usize,
    ) -> Option<&String> {
        let books =
            [&self.configured, &self.claimed, &self.replicated, &self.stored, &self.reported];
        let listed = books.into_iter().filter_map(|book| book.get(&node));

        let mut candidates: Vec<&String> = Vec::new();
        for address in listed.chain(self.contradicted.of(node)) {
            if !candidates.contains(&address) {
                candidates.push(address);
            }
        }
        candidates.get(attempt.checked_rem(candidates.len())?).copied()
    }

    /// Returns the address of `node` that is most likely to work for others.
    fn public(&self, node: NodeId) -> Option<&String> {
        let books = [&self.replicated, &self.stored, &self.reported, &self.configured];
        let before_restart =
            if self.replays_until.is_some() { self.stored.get(&node) } else { None };

        let newest = self.claimed.get(&node).or(before_restart);
        newest.or_else(|| books.into_iter().find_map(|book| book.get(&node)))
    }

    /// Returns the public addresses of `nodes`, as the server `me` knows them.
    pub(in crate::engine::host) fn book_of(
        &self,
        nodes: impl IntoIterator<Item = NodeId>,
        me: NodeId,
    ) -> Book {
        let address = |node| if node == me { Some(&self.own) } else { self.public(node) };
        nodes.into_iter().filter_map(|node| Some((node, address(node)?.clone()))).collect()
    }

    pub(in crate::engine::host) const fn claimed(&self) -> &Book {
        &self.claimed
    }

    pub(in crate::engine::host) fn replicated(&self) -> &Book {
        &self.replicated
    }

    /// Returns the nodes that a server should contact while it does not know the members.
    pub(in crate::engine::host) fn possible_peers(&self) -> impl Iterator<Item = NodeId> {
        self.configured.keys().chain(self.reported.keys()).copied()
    }

    /// Records the address in a greeting of `node`. One claim alone does not refute the others,
    /// because the greeting of an earlier process can arrive after that of its successor.
    pub(in crate::engine::host) fn claim(&mut self, node: NodeId, address: &str) {
        if address.len() > ADDRESS_BYTES_MAX {
            return;
        }

        match self.claimed.insert(node, address.into()) {
            Some(earlier) if earlier == address => self.contradicted.retain(|other| other != node),
            Some(earlier) => self.contradicted.insert(node, earlier),
            None => {}
        }
    }

    pub(in crate::engine::host) fn add_reported(&mut self, book: &Book) {
        let plausible = book.iter().filter(|(_, address)| address.len() <= ADDRESS_BYTES_MAX);

        for (node, address) in plausible.take(REPORTED_MAX) {
            let earlier = self.reported.insert(*node, address.clone());
            if let Some(earlier) = earlier.filter(|earlier| earlier != address) {
                self.contradicted.insert(*node, earlier);
            }
        }
    }

    /// Adopts a new replicated book. An address that has changed in it replaces the node's earlier
    /// claim, unless the node is connected and can speak for itself. The claim is still tried last,
    /// because the book may have been proposed before the node's latest move.
    pub(in crate::engine::host) fn replicate(
        &mut self,
        book: Arc<Book>,
        is_connected: impl Fn(NodeId) -> bool,
    ) {
        for (node, earlier) in self.replicated.iter() {
            let has_moved = book.get(node) != Some(earlier);
            if has_moved
                && !is_connected(*node)
                && let Some(claim) = self.claimed.remove(node)
            {
                self.contradicted.insert(*node, claim);
            }
        }
        self.replicated = book;
    }

    /// Forgets what was learned about the nodes that are no longer needed.
    pub(in crate::engine::host) fn retain(&mut self, is_needed: impl Fn(NodeId) -> bool) {
        self.claimed.retain(|node, _| is_needed(*node));
        self.stored.retain(|node, _| is_needed(*node));
        self.reported.retain(|node, _| is_needed(*node));
        self.contradicted.retain(is_needed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(2);

    fn book(address: &str) -> Book {
        Book::from([(NODE, address.into())])
    }

    #[test]
    fn every_known_address_is_tried_once_per_round() {
        let mut addresses =
            Addresses::new(String::new(), book("route"), book("stored"), LogIndex(5));
        addresses.replicate(book("route").into(), |_| false);
        addresses.add_reported(&book("reported"));

        let tried: Vec<_> =
            (0..4).filter_map(|attempt| addresses.candidate(NODE, attempt)).collect();
        assert_eq!(tried, ["route", "stored", "reported", "route"]);
        assert_eq!(addresses.candidate(NodeId(3), 0), None);
    }

    #[test]
    fn a_replayed_book_replaces_the_stored_one_only_when_the_whole_log_is_applied() {
        let mut addresses = Addresses::new(String::new(), Book::new(), book("stored"), LogIndex(5));
        addresses.replicate(book("replicated").into(), |_| false);

        assert!(!addresses.on_applied(LogIndex(5)));
        assert_eq!(addresses.public(NODE).unwrap(), "stored");
        assert!(addresses.on_applied(LogIndex(6)));
        assert_eq!(addresses.public(NODE).unwrap(), "replicated");
    }

    #[test]
    fn a_replicated_move_replaces_the_claim_of_an_absent_node_only() {
        for (is_connected, expected) in [(false, "new"), (true, "claimed")] {
            let mut addresses = Addresses::default();
            addresses.replicate(book("old").into(), |_| false);
            addresses.claim(NODE, "claimed");
            addresses.replicate(book("new").into(), |_| is_connected);
            assert_eq!(addresses.public(NODE).unwrap(), expected);
        }
    }

    fn tried(addresses: &Addresses) -> Vec<&String> {
        (0..3).filter_map(|attempt| addresses.candidate(NODE, attempt)).collect()
    }

    #[test]
    fn a_claim_is_still_tried_after_a_late_book_has_replaced_it() {
        let mut addresses = Addresses::default();
        addresses.replicate(book("first").into(), |_| false);
        addresses.claim(NODE, "third");
        addresses.replicate(book("second").into(), |_| false);

        assert_eq!(tried(&addresses), ["second", "third", "second"]);
    }

    #[test]
    fn contradicting_reports_are_all_tried_until_the_node_repeats_its_claim() {
        let mut addresses = Addresses::default();
        addresses.add_reported(&book("current"));
        addresses.add_reported(&book("outdated"));
        assert_eq!(tried(&addresses), ["outdated", "current", "outdated"]);

        addresses.add_reported(&book("current"));
        addresses.claim(NODE, "current");
        addresses.claim(NODE, "current");
        assert_eq!(tried(&addresses), ["current"; 3]);
    }

    #[test]
    fn a_late_greeting_of_an_earlier_process_does_not_erase_the_new_address() {
        let mut addresses = Addresses::default();
        addresses.claim(NODE, "new");
        addresses.claim(NODE, "old");

        assert_eq!(tried(&addresses), ["old", "new", "old"]);
    }
}
