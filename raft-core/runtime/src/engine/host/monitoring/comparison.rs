//! How a host carries the messages of comparisons, and reports their findings as metrics.

use raft_core::{Instant, NodeId};

use crate::{
    NotCompared,
    engine::{
        group::Group,
        host::services::Services,
        metrics::Metric,
        network::{
            comparison::{ComparisonFrame, ComparisonMessage},
            frame::Control,
        },
    },
};

/// Sends a message of `group`, whose own clock shows `local`. A message to the replica itself, and the
/// response on behalf of an unreachable peer, go straight back to `group`.
pub(in crate::engine::host) fn send(
    group: &mut dyn Group,
    local: Instant,
    to: NodeId,
    message: ComparisonMessage,
    services: &mut Services<'_>,
) {
    if to == group.node().id() {
        group.on_comparison(local, to, message);
        return;
    }

    if services.peers.greeting(to).is_some() {
        let origin = group.node().origin();
        let frame = ComparisonFrame { group: origin.group, cluster: origin.cluster, message };
        services.notify(to, &Control::Comparison(frame));
    } else if let Some(response) = message.decline(NotCompared::Unreachable) {
        group.on_comparison(local, to, response);
    }
}

/// Responds to a frame for a replica that does not run on this host.
pub(in crate::engine::host) fn decline(
    from: NodeId,
    frame: &ComparisonFrame,
    services: &mut Services<'_>,
) {
    if let Some(message) = frame.message.decline(NotCompared::NotRunning) {
        services.notify(from, &Control::Comparison(ComparisonFrame { message, ..*frame }));
    }
}

pub(in crate::engine::host) fn metrics(main: &dyn Group) -> [Metric; 4] {
    let node = main.node();
    let alarm = main.comparer().alarm();
    let members = node.configuration_in_force_ref().members();
    let others = members.into_iter().filter(|member| *member != node.id());
    [
        Metric::gauge(
            "diverged",
            "1 while this node rejects calls, because no majority shares its state.",
            alarm.distrusts_own_state(node).into(),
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
