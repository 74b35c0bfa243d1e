//! Sending and receiving the messages of the Raft protocol.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raft_core::{
    AppendEntries, Entries, Envelope, Instant, LogPosition, Message, Node, NodeId, PeerStatus,
    ProgressState, wire,
};

use super::peers::{Lane, Peers};
use crate::{
    engine::{
        ConnectionId, Settings,
        network::{
            Network,
            frame::{kind, write_frame},
        },
    },
    store::is_named,
};

pub(in crate::engine::host) struct Messages {
    codec: wire::Peers,
    /// For each peer, the time before which it needs no further urgent heartbeat.
    heartbeat_at: BTreeMap<NodeId, Instant>,
    /// The open connections on which this host has sent frames of a snapshot transfer.
    pub(in crate::engine::host) chunk_carriers: BTreeSet<ConnectionId>,
    /// The number of messages that no connection could take.
    pub(in crate::engine::host) dropped: u64,
    /// Whether this host or another live one has many named groups awake.
    pub(in crate::engine::host) is_crowded: bool,
}

impl Messages {
    pub(in crate::engine::host) fn new(level: u8) -> Self {
        // An entry must be sent even if it was accepted under a higher limit than this server's.
        let body_bytes_max = Settings::FRAME_BYTES_MAX;
        let limits = wire::Limits { body_bytes_max, ..wire::Limits::default() };
        Self {
            codec: wire::Peers::new(level).with_limits(limits),
            heartbeat_at: BTreeMap::new(),
            chunk_carriers: BTreeSet::new(),
            dropped: 0,
            is_crowded: false,
        }
    }

    /// Decodes the body of a frame, or returns `None` if it is invalid.
    pub(in crate::engine::host) fn decode(&mut self, body: &[u8]) -> Option<wire::Decoded> {
        // A slice would keep the whole receive buffer alive while an entry is in the log.
        self.codec.decode(Bytes::copy_from_slice(body)).ok()
    }

    /// Forgets what was learned about a peer whose connection has ended.
    pub(in crate::engine::host) fn forget(&mut self, peer: NodeId) {
        self.heartbeat_at.remove(&peer);
        self.codec.forget(peer);
    }

    /// Sends a message of `node`, or drops it. `local` is the time on the clock of `node`.
    pub(in crate::engine::host) fn send(
        &mut self,
        now: Instant,
        local: Instant,
        network: &mut Network,
        peers: &Peers,
        node: &Node,
        envelope: &Envelope,
    ) {
        let is_for_named = is_named(envelope.group);
        let peer = || node.peers().find(|peer| peer.peer == envelope.to);

        let lane = match &envelope.message {
            // Pulses protect the groups of a crowded host from late heartbeats. Their appends and
            // replies therefore share one system call, and do not delay the pulses.
            Message::AppendEntries(_) | Message::AppendReply(_)
                if is_for_named && self.is_crowded =>
            {
                Lane::Bulk
            }
            // An append must not overtake earlier entries, or the follower would report a gap.
            Message::AppendEntries(append)
                if !append.entries.is_empty() || peer().is_some_and(|peer| peer.inflight > 0) =>
            {
                // Regular extra heartbeats would double the messages of groups with few writes.
                let needs_heartbeat = if is_for_named {
                    peer().is_some_and(|peer| is_late(&peer, local, node, append))
                } else {
                    self.take_heartbeat(now, peers, node, envelope.to)
                };
                if needs_heartbeat && let Some(heartbeat) = urgent_heartbeat(node, envelope, append)
                {
                    self.send_on(now, network, peers, Lane::Urgent, &heartbeat);
                }
                Lane::Bulk
            }
            _ => Lane::Urgent,
        };

        self.send_on(now, network, peers, lane, envelope);
    }

    /// Returns whether `to` needs an urgent heartbeat now, and if so starts the next interval.
    fn take_heartbeat(&mut self, now: Instant, peers: &Peers, node: &Node, to: NodeId) -> bool {
        if self.heartbeat_at.get(&to).is_some_and(|at| now < *at)
            || peers.connection(to, Lane::Urgent) == peers.connection(to, Lane::Bulk)
        {
            return false;
        }
        self.heartbeat_at.insert(to, now.plus(node.options().heartbeat_ns / 2));
        true
    }

    fn send_on(
        &mut self,
        now: Instant,
        network: &mut Network,
        peers: &Peers,
        lane: Lane,
        envelope: &Envelope,
    ) {
        let write = |out: &mut Vec<u8>| {
            write_frame(out, kind::RAFT, |out| self.codec.encode(envelope, out).is_ok())
        };
        let connection = peers.connection(envelope.to, lane);
        let is_sent =
            connection.is_some_and(|connection| network.send_with(now, connection, write));

        // A leader keeps notifying its former members, most of which have been shut down.
        if !is_sent && !matches!(envelope.message, Message::NotMember(_)) {
            self.dropped += 1;
        }
    }
}

/// Returns whether `peer` is late with its reply to an append before this one.
fn is_late(peer: &PeerStatus, local: Instant, node: &Node, append: &AppendEntries) -> bool {
    let has_earlier = if append.entries.is_empty() { peer.inflight > 0 } else { peer.inflight > 1 };
    let is_long_ago = |at| local.since(at) >= node.options().heartbeat_ns / 2;
    has_earlier && peer.answered_at.is_none_or(is_long_ago)
}

/// Returns a copy of `append` without entries that may overtake those in flight, because it refers
/// to an entry that the follower has already acknowledged.
fn urgent_heartbeat(node: &Node, envelope: &Envelope, append: &AppendEntries) -> Option<Envelope> {
    let peer = node.peers().find(|peer| peer.peer == envelope.to)?;
    if node.term() != envelope.term {
        return None;
    }

    let previous = match peer.state {
        ProgressState::Replicate => LogPosition::new(node.term_at(peer.matched)?, peer.matched),
        _ => append.previous,
    };
    let append = AppendEntries { previous, entries: Entries::EMPTY, ..*append };
    Some(Envelope { message: Message::AppendEntries(append), ..*envelope })
}
