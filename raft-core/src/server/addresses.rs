//! The address book: where the other nodes listen.

use alloc::vec::Vec;

use super::{Server, Todo};
use crate::{
    NodeId,
    client::protocol::{Book, Frame},
    rsm::Format,
};

/// The maximum size of the address book, so that a peer cannot make the server open unlimited
/// connections.
const NODES_MAX: usize = 64;

impl<M: Format, C: Clone> Server<M, C> {
    /// Merges the `received` addresses into the address book, and forwards new nodes to the peers
    /// that were already known.
    ///
    /// `is_listed` returns whether the sender considers a node a member. When the book is full, the
    /// address of a member or of the sender replaces that of a non-member, such as a removed node.
    pub(super) fn merge_addresses(
        &mut self,
        from: NodeId,
        received: Book,
        is_listed: impl Fn(NodeId) -> bool,
    ) {
        let before = self.hello.book.clone();
        let members = self.node().configuration_in_force_ref().members();
        let me = self.node().id();
        let is_needed =
            |node| node == me || node == from || members.contains(&node) || is_listed(node);

        // Override a known address only if the node reports that it has moved, because the existing
        // route may be the one that works from here.
        if let Some(address) = received.get(&from) {
            let previous = self.own_addresses.insert(from, address.clone());
            if previous.is_some_and(|previous| previous != *address) {
                self.hello.book.insert(from, address.clone());
            }
        }

        let book = &mut self.hello.book;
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
        self.own_addresses.retain(|node, _| book.contains_key(node));

        self.is_hello_stale |= before != self.hello.book;
        if self.hello.book.keys().any(|node| !before.contains_key(node)) {
            let known = before.into_keys().filter(|node| self.hello.book.contains_key(node));
            self.share_book(known.collect());
        }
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
