//! The connections and the disk that all replicas of a host share.

use raft_core::{GroupId, Instant, NodeId};

use super::{
    clocks::Clocks,
    connections::{
        peers::{Lane, Peers},
        raft_messages::Messages,
    },
    disk::Disk,
    outbox::Outbox,
};
use crate::engine::{
    group::Caller,
    network::{Network, frame::Control, routed::Route},
};

pub(super) struct Resources {
    pub(super) peers: Peers,
    pub(super) messages: Messages,
    pub(super) disk: Disk,
    pub(super) outbox: Outbox,
    pub(super) clocks: Clocks,
}

/// The access to the [`Resources`] and the network for one event.
pub(super) struct Services<'a> {
    pub(super) now: Instant,
    pub(super) network: &'a mut Network,
    pub(super) peers: &'a Peers,
    pub(super) messages: &'a mut Messages,
    pub(super) disk: &'a mut Disk,
    pub(super) outbox: &'a mut Outbox,
    pub(super) clocks: &'a mut Clocks,
}

impl Resources {
    pub(super) const fn lend<'a>(
        &'a mut self,
        now: Instant,
        network: &'a mut Network,
    ) -> Services<'a> {
        let Self { peers, messages, disk, outbox, clocks } = self;
        Services { now, network, peers, messages, disk, outbox, clocks }
    }
}

impl Services<'_> {
    /// Sends `frame` to a peer, and returns whether a connection has taken it.
    pub(super) fn send(&mut self, to: NodeId, lane: Lane, frame: &[u8]) -> bool {
        let connection = self.peers.connection(to, lane);
        connection.is_some_and(|connection| self.network.send(self.now, connection, frame))
    }

    /// Sends `control` to a peer, unless that peer is unreachable.
    pub(super) fn notify(&mut self, to: NodeId, control: &Control) {
        self.send(to, Lane::Urgent, &control.encode());
    }

    /// Sends the response of `group` to a client, or to this process's handle.
    pub(super) fn respond(&mut self, group: GroupId, to: Caller, mut frame: Vec<u8>) {
        let connection = match to {
            Caller::Remote(connection) => Some(connection),
            Caller::Admin | Caller::Handle => None,
            Caller::Routed(connection, channel) => {
                frame = Route { group, channel }.wrap(&frame);
                connection
            }
        };

        match connection {
            Some(connection) => self.network.respond(self.now, connection, &frame),
            None => self.outbox.respond_locally(frame),
        }
    }
}
