//! The partitions that are in effect between the hosts.

use std::collections::BTreeMap;

use crate::{runtime::stream::Net, units::Ns, world::net::partition::all_links_of};

/// The directed links that are cut, as pairs of hosts. Partitions can overlap.
#[derive(Default)]
pub(super) struct Partitions {
    /// The number of partitions that cut each directed link.
    cuts: BTreeMap<(usize, usize), u32>,
    /// The servers that stay partitioned after healing, until the others have made progress.
    isolated: Vec<usize>,
}

impl Partitions {
    /// Begins a partition that blocks `links` in `net`.
    pub(super) fn cut(&mut self, links: &[(usize, usize)], net: &mut Net) {
        for &(from, to) in links {
            *self.cuts.entry((from, to)).or_default() += 1;
            net.block(from as u64, to as u64);
        }
    }

    /// Ends a partition of `links`, and unblocks those that no other partition cuts.
    pub(super) fn reconnect(&mut self, links: &[(usize, usize)], net: &mut Net, now: Ns) {
        for &(from, to) in links {
            let Some(count) = self.cuts.get_mut(&(from, to)) else { continue };
            *count -= 1;
            if *count == 0 {
                self.cuts.remove(&(from, to));
                net.unblock(now, from as u64, to as u64);
            }
        }
    }

    pub(super) fn heal(&mut self, net: &mut Net, now: Ns) {
        self.cuts.clear();
        net.heal(now);
    }

    pub(super) fn take_isolated(&mut self) -> Vec<usize> {
        core::mem::take(&mut self.isolated)
    }

    pub(super) fn cut_links(&self) -> impl Iterator<Item = (usize, usize)> {
        self.cuts.keys().copied()
    }

    /// Records that the server on `host` stays partitioned until the others have made progress.
    pub(super) fn isolate(&mut self, host: usize) {
        self.isolated.push(host);
    }

    /// Returns the servers that stay partitioned after healing.
    pub(super) fn isolated(&self) -> &[usize] {
        &self.isolated
    }
}

/// Returns all links between `host` and the other hosts below `among`.
pub(super) fn links_of(host: usize, among: usize) -> Vec<(usize, usize)> {
    all_links_of(host, among).into_iter().map(|(from, to)| (from.into(), to.into())).collect()
}
