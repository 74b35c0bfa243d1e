//! How a host carries the messages of comparisons, and reports their findings as metrics.

use raft_core::{Instant, NodeId};

use super::{
    Host,
    peers::{Lane, Peers},
};
use crate::{
    NotCompared,
    engine::{
        group::Group,
        metrics::Metric,
        network::{
            Network,
            comparison::{ComparisonFrame, ComparisonMessage},
            frame::Control,
        },
    },
    store::is_named,
};

/// The means to send the messages of comparisons.
pub(super) struct Courier<'a> {
    pub(super) now: Instant,
    pub(super) network: &'a mut Network,
    pub(super) peers: &'a Peers,
}

impl Courier<'_> {
    /// Sends a message of `group`, whose own clock shows `local`. A message to the replica itself,
    /// and the response on behalf of an unreachable peer, go straight back to `group`.
    pub(super) fn send(
        &mut self,
        group: &mut dyn Group,
        local: Instant,
        to: NodeId,
        message: ComparisonMessage,
    ) {
        if to == group.node().id() {
            return group.on_comparison(local, to, message);
        }

        let why = match self.peers.greeting(to) {
            None => NotCompared::Unreachable,
            Some(greeting) if greeting.extension.is_none() => NotCompared::OlderRelease,
            Some(_) => {
                let origin = group.node().origin();
                let frame =
                    ComparisonFrame { group: origin.group, cluster: origin.cluster, message };
                return self.send_frame(to, frame);
            }
        };
        if let Some(response) = message.decline(why) {
            group.on_comparison(local, to, response);
        }
    }

    fn send_frame(&mut self, to: NodeId, frame: ComparisonFrame) {
        if let Some(connection) = self.peers.connection(to, Lane::Urgent) {
            self.network.send(self.now, connection, &Control::Comparison(frame).encode());
        }
    }
}

impl Host {
    pub(super) fn on_comparison_frame(
        &mut self,
        now: Instant,
        network: &mut Network,
        from: NodeId,
        frame: ComparisonFrame,
    ) {
        let replica = if self.repair.is_stand_in || self.has_ended() {
            None
        } else if is_named(frame.group) {
            self.groups_mut().and_then(|groups| groups.touch_replica(frame.group, now))
        } else {
            Some((self.group.as_mut() as &mut dyn Group, now))
        };

        if let Some((group, local)) = replica
            && group.node().origin().cluster == frame.cluster
        {
            group.on_comparison(local, from, frame.message);
        } else if let Some(message) = frame.message.decline(NotCompared::NotRunning) {
            let mut courier = Courier { now, network, peers: &self.peers };
            courier.send_frame(from, ComparisonFrame { message, ..frame });
        }
    }

    pub(super) fn comparison_metrics(&self) -> [Metric; 4] {
        let node = self.node();
        let alarm = self.group.comparer().alarm();
        let members = node.configuration_in_force_ref().members();
        let others = members.into_iter().filter(|member| *member != node.id());
        [
            Metric::gauge(
                "diverged",
                "1 while this node's state differs from that of the majority.",
                alarm.is_diverged(node, node.id()).into(),
            ),
            Metric::per_peer(
                "peer_diverged",
                "1 while the member's state differs from that of the majority.",
                others.map(|peer| (peer, alarm.is_diverged(node, peer).into())),
            ),
            Metric::gauge(
                "replicas_differ",
                "1 while any replicas differ, even if no state has a majority.",
                alarm.has_difference(node).into(),
            ),
            Metric::gauge(
                "compared_index",
                "The index of the latest comparison of the replicas, or 0.",
                alarm.compared_index().0,
            ),
        ]
    }
}
