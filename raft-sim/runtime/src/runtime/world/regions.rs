//! Places the processes of a run in the regions of its schedule.

use std::collections::BTreeMap;

use super::process::Host;
use crate::{
    runtime::{Application, stream::HostId},
    schedule::{
        Schedule,
        regions::{Regions, Route},
    },
};

/// Returns the route for each ordered pair of `hosts`, or none if there are no regions. The
/// operator is in the region of client 0.
pub(super) fn routes<A: Application>(
    regions: &Regions,
    schedule: &Schedule,
    hosts: &[Host<'_, A>],
) -> BTreeMap<(HostId, HostId), Route> {
    if regions.nodes.is_empty() {
        return BTreeMap::new();
    }

    let region = |host: usize| {
        if host < schedule.plan.nodes() as usize {
            return regions.of_node(host);
        }
        let client =
            hosts[host].scripts.first().and_then(|script| Some(script.borrow().front()?.client));
        regions.of_client(client.unwrap_or(0) as usize)
    };

    let mut routes = BTreeMap::new();
    for from in 0..hosts.len() {
        for to in 0..hosts.len() {
            routes.insert((from as HostId, to as HostId), regions.route(region(from), region(to)));
        }
    }
    routes
}
