//! Sending and receiving the messages of the Raft protocol.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::{
    AppendEntries, Entries, Envelope, Instant, LogPosition, Message, Node, NodeId, ProgressState,
    wire,
};

use super::peers::{Lane, Peers};
use crate::engine::{
    Settings,
    network::{
        Network,
        frame::{kind, write_frame},
    },
};

pub(super) struct Messages {
    codec: wire::Peers,
    /// For each peer, the time before which it needs no further urgent heartbeat.
    heartbeat_at: BTreeMap<NodeId, Instant>,
    /// The number of messages that no connection could take.
    pub(super) dropped: u64,
}

impl Messages {
    pub(super) fn new(level: u8) -> Self {
        // An entry must be sent even if it was accepted under a higher limit than this server's. A
        // receiver of an older release then logs that the frame exceeds its limit.
        let body_bytes_max = Settings::FRAME_BYTES_MAX;
        let limits = wire::Limits { body_bytes_max, ..wire::Limits::default() };
        Self {
            codec: wire::Peers::new(level).with_limits(limits),
            heartbeat_at: BTreeMap::new(),
            dropped: 0,
        }
    }

    /// Decodes the body of a frame, or returns `None` if it is invalid.
    pub(super) fn decode(&mut self, body: &[u8]) -> Option<wire::Decoded> {
        // A slice would keep the whole receive buffer alive while an entry is in the log.
        self.codec.decode(Bytes::copy_from_slice(body)).ok()
    }

    /// Forgets what was learned about a peer whose connection has ended.
    pub(super) fn forget(&mut self, peer: NodeId) {
        self.heartbeat_at.remove(&peer);
        self.codec.forget(peer);
    }

    /// Sends a message of `node`, or drops it.
    pub(super) fn send(
        &mut self,
        now: Instant,
        network: &mut Network,
        peers: &Peers,
        node: &Node,
        envelope: &Envelope,
    ) {
        let mut lane = Lane::Urgent;
        if let Message::AppendEntries(append) = &envelope.message {
            let peer = || node.peers().find(|peer| peer.peer == envelope.to);
            // An append must not overtake earlier entries, or the follower would report a gap.
            if !append.entries.is_empty() || peer().is_some_and(|peer| peer.inflight > 0) {
                lane = Lane::Bulk;
                if self.is_heartbeat_due(now, peers, node, envelope.to)
                    && let Some(heartbeat) = urgent_heartbeat(node, envelope, append)
                {
                    self.send_on(now, network, peers, Lane::Urgent, &heartbeat);
                }
            }
        }
        self.send_on(now, network, peers, lane, envelope);
    }

    /// Sends a message of a named group, or drops it. `local` is the time on the clock of `node`.
    ///
    /// Only a follower that is late with its reply gets an extra heartbeat, because one with every
    /// append would double the messages of groups with few writes.
    pub(super) fn send_named(
        &mut self,
        (now, local): (Instant, Instant),
        network: &mut Network,
        peers: &Peers,
        node: &Node,
        envelope: &Envelope,
    ) {
        let mut lane = Lane::Urgent;
        if let Message::AppendEntries(append) = &envelope.message
            && let Some(peer) = node.peers().find(|peer| peer.peer == envelope.to)
            && (!append.entries.is_empty() || peer.inflight > 0)
        {
            lane = Lane::Bulk;
            let has_earlier = peer.inflight > u64::from(!append.entries.is_empty());
            let is_late = |at| local.since(at) >= node.options().heartbeat_ns / 2;
            if has_earlier
                && peer.answered_at.is_none_or(is_late)
                && let Some(heartbeat) = urgent_heartbeat(node, envelope, append)
            {
                self.send_on(now, network, peers, Lane::Urgent, &heartbeat);
            }
        }
        self.send_on(now, network, peers, lane, envelope);
    }

    /// Sends a message of a named group on a crowded host, or drops it.
    ///
    /// Pulses then protect the groups from late heartbeats. Appends and replies therefore share one
    /// connection and one system call, and do not delay the pulses on the other connection.
    pub(super) fn send_crowded(
        &mut self,
        now: Instant,
        network: &mut Network,
        peers: &Peers,
        envelope: &Envelope,
    ) {
        let lane = match envelope.message {
            Message::AppendEntries(_) | Message::AppendReply(_) => Lane::Bulk,
            _ => Lane::Urgent,
        };
        self.send_on(now, network, peers, lane, envelope);
    }

    fn is_heartbeat_due(&mut self, now: Instant, peers: &Peers, node: &Node, to: NodeId) -> bool {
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
        if !connection.is_some_and(|connection| network.send_with(now, connection, write)) {
            self.dropped += 1;
        }
    }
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
