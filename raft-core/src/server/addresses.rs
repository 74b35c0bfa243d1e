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
    /// Merges the addresses in `news` into the address book, and forwards any changes to all peers.
    ///
    /// `is_listed` returns whether the sender considers a node a member. When the book is full, the
    /// address of a member or of the sender replaces that of a non-member, such as a removed node.
    pub(super) fn learn(&mut self, from: NodeId, news: Book, is_listed: impl Fn(NodeId) -> bool) {
        let before = self.hello.book.clone();
        let members = self.node().configuration_in_force_ref().members();
        let me = self.node().id();
        let is_member = |node: NodeId| node == me || node == from || members.contains(&node);
        // Override a known address only if the node reports that it has moved, because the existing
        // route may be the one that works from here.
        if let Some(own) = news.get(&from)
            && self.own_addresses.insert(from, own.clone()).is_some_and(|before| before != *own)
        {
            self.hello.book.insert(from, own.clone());
        }
        let book = &mut self.hello.book;
        for (node, address) in news {
            if book.len() >= NODES_MAX
                && !book.contains_key(&node)
                && (is_member(node) || is_listed(node))
            {
                // Ids usually grow, so the lowest is the least likely to be about to join.
                let unused = book.keys().copied().find(|it| !is_member(*it) && !is_listed(*it));
                unused.into_iter().for_each(|unused| _ = book.remove(&unused));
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
