//! Automatic bootstrap of a group once all its initial nodes have exchanged their disk
//! incarnations.

use alloc::{
    collections::BTreeMap,
    string::{String, ToString},
    vec::Vec,
};

use super::{Halted, Server};
use crate::{
    Bootstrap, BootstrapError, Configuration, Incarnation, Instant, NodeId, Term, Unfit,
    rsm::Format,
};

/// The interval between log messages about the nodes that a bootstrap is still waiting for, in
/// nanoseconds.
const REPORT_INTERVAL_NS: u64 = 2_000_000_000;

/// A bootstrap that is waiting to learn the disk incarnation of every initial node.
pub(super) struct PendingBootstrap {
    initial: Bootstrap,
    disks: BTreeMap<NodeId, Option<Incarnation>>,
    /// When to next log which nodes have not responded.
    pub(super) report_at: Instant,
}

impl PendingBootstrap {
    /// Returns the nodes that have not responded, if it is time to log them again, and schedules the
    /// next report.
    fn poll_missing(&mut self, now: Instant) -> Option<String> {
        if now < self.report_at {
            return None;
        }
        self.report_at = now.plus(REPORT_INTERVAL_NS);

        let missing = self.disks.iter().filter(|(_, disk)| disk.is_none());
        let missing: Vec<String> = missing.map(|(node, _)| node.to_string()).collect();
        (!missing.is_empty()).then(|| missing.join(", "))
    }

    fn is_ready(&self) -> bool {
        self.disks.values().all(Option::is_some)
    }

    /// Returns the arguments of the bootstrap, whose members are the nodes that have responded.
    fn finish(self) -> Result<Bootstrap, Halted> {
        let Self { mut initial, disks, .. } = self;
        let disks = disks.into_iter().filter_map(|(node, disk)| Some((node, disk?)));
        let members = Configuration::with_lives(disks);
        initial.configuration =
            members.map_err(|_| Halted::Founding(BootstrapError::InvalidConfig(Unfit::Blank)))?;
        Ok(initial)
    }
}

impl<M: Format, C: Clone> Server<M, C> {
    /// Bootstraps a group whose voters are all the nodes in the address book. Call this on each of
    /// those nodes.
    ///
    /// `initial` is the initial state; its configuration is replaced. The bootstrap happens once
    /// every node has reported its disk incarnation, and is abandoned if a node turns out to be in
    /// a running group already. A node that later loses its data returns with a different
    /// incarnation, so it cannot vote as if it had never acknowledged anything.
    pub fn found(&mut self, initial: Bootstrap) {
        let mut disks: BTreeMap<_, _> = self.hello.book.keys().map(|node| (*node, None)).collect();
        let own = self.journal.log().hard_state();
        disks.insert(own.node, Some(own.incarnation));
        self.bootstrap =
            Some(PendingBootstrap { initial, disks, report_at: Instant(REPORT_INTERVAL_NS) });
    }

    /// Returns the term of the group being bootstrapped before its first election, or 0 if no
    /// bootstrap is pending.
    pub(super) fn bootstrap_term(&self) -> Term {
        self.bootstrap.as_ref().map(|bootstrap| bootstrap.initial.position.term).unwrap_or_default()
    }

    /// Processes the disk incarnations that node `from` reported, while this node belongs to no
    /// group. `is_running` is whether that node's group is already running.
    pub(super) fn learn_incarnations(
        &mut self,
        from: NodeId,
        disks: &BTreeMap<NodeId, Incarnation>,
        is_running: bool,
    ) {
        let me = self.node().id();
        let disk = |node| disks.get(&node).copied().filter(|disk| *disk != Incarnation::NONE);
        let is_other_incarnation = disk(me).is_some_and(|known| known != self.disk_of(me));
        if is_other_incarnation {
            self.log(super::Remark::OtherDisk(me));
        }

        if is_other_incarnation || is_running {
            self.bootstrap = None; // The leader will send this node the data.
        } else if let Some(bootstrap) = &mut self.bootstrap
            && let Some(known) = bootstrap.disks.get_mut(&from)
        {
            *known = disk(from).or(*known);
        }
    }

    /// Returns the nodes that the bootstrap still waits for, if it is time to log them again.
    pub(super) fn poll_missing_members(&mut self, now: Instant) -> Option<String> {
        self.bootstrap.as_mut()?.poll_missing(now)
    }

    /// Bootstraps the group once all incarnations are known. Returns whether the wait has ended.
    pub(super) fn bootstrap_if_ready(&mut self, now: Instant) -> Result<bool, Halted> {
        let Some(pending) = self.bootstrap.take_if(|pending| pending.is_ready()) else {
            return Ok(false);
        };

        match self.replica.bootstrap(now, pending.finish()?) {
            // The other nodes may have bootstrapped first and contacted this one, in which case it
            // joins through them.
            Ok(_) | Err(BootstrapError::NotEmpty(_) | BootstrapError::AlreadyBootstrapped) => {
                Ok(true)
            }
            Err(error) => Err(Halted::Founding(error)),
        }
    }
}
