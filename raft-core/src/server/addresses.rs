//! The address book: where the other nodes listen.

use alloc::vec::Vec;

use super::{Server, Todo};
use crate::{
    Node, NodeId,
    client::protocol::{Book, Frame},
    rsm::Format,
};

/// The maximum size of the address book, so that a peer cannot make the server open unlimited
/// connections.
const NODES_MAX: usize = 64;

/// The address that each node last reported for itself.
#[derive(Default)]
pub(super) struct OwnAddresses(Book);

impl OwnAddresses {
    /// Merges the addresses that were `received` from the node `from` into `book`. Returns the
    /// earlier book.
    ///
    /// `is_listed` returns whether the sender considers a node a member. When the book is full, the
    /// address of a member or of the sender replaces that of a non-member, such as a removed node.
    fn merge(
        &mut self,
        book: &mut Book,
        local: &Node,
        from: NodeId,
        received: Book,
        is_listed: &dyn Fn(NodeId) -> bool,
    ) -> Book {
        let before = book.clone();
        let members = local.configuration_in_force_ref().members();
        let me = local.id();
        let is_needed =
            |node| node == me || node == from || members.contains(&node) || is_listed(node);

        // Override a known address only if the node reports that it has moved, because the existing
        // route may be the one that works from here.
        if let Some(address) = received.get(&from) {
            let previous = self.0.insert(from, address.clone());
            if previous.is_some_and(|previous| previous != *address) {
                book.insert(from, address.clone());
            }
        }

        for (node, address) in received {
            if book.len() >= NODES_MAX && !book.contains_key(&node) && is_needed(node) {
                // Ids usually grow, so the lowest is the least likely to be about to join.
                let unused = book.keys().copied().find(|known| !is_needed(*known));
                if let Some(unused) = unused {
                    book.remove(&unused);
                }
            }
            if book.len() < NODES_MAX {
                book.entry(node).or_insert(address);
            }
        }
        self.0.retain(|node, _| book.contains_key(node));
        before
    }
}

/// Returns the nodes that were known `before`, if `book` has gained a node that they must learn of.
fn nodes_to_notify(before: Book, book: &Book) -> Vec<NodeId> {
    if book.keys().all(|node| before.contains_key(node)) {
        return Vec::new();
    }
    before.into_keys().filter(|node| book.contains_key(node)).collect()
}

impl<M: Format, C: Clone> Server<M, C> {
    /// Merges the `received` addresses into the address book, and forwards new nodes to the peers
    /// that were already known. `is_listed` returns whether the sender considers a node a member.
    pub(super) fn merge_addresses(
        &mut self,
        from: NodeId,
        received: Book,
        is_listed: &dyn Fn(NodeId) -> bool,
    ) {
        let book = &mut self.hello.book;
        let before = self.own_addresses.merge(book, self.replica.node(), from, received, is_listed);

        self.is_hello_stale |= before != self.hello.book;
        self.share_book(nodes_to_notify(before, &self.hello.book));
    }

    /// If the address book is full, sends it to all members, which may have had no room for a
    /// node's address before it joined.
    pub(super) fn share_book_if_full(&mut self) {
        if self.hello.book.len() >= NODES_MAX {
            self.share_book(self.node().configuration_in_force_ref().members());
        }
    }

    fn share_book(&mut self, nodes: Vec<NodeId>) {
        let me = self.node().id();
        for node in nodes.into_iter().filter(|node| *node != me) {
            self.todo.push_back(Todo::Send(node, Frame::Book(self.hello.book.clone())));
        }
    }
}
