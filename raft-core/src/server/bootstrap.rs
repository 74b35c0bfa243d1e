//! Founding: a group begins once all its nodes have told each other the numbers of their disks.

use alloc::{
    collections::BTreeMap,
    format,
    string::{String, ToString},
    vec::Vec,
};

use super::{Halted, Server};
use crate::{
    Bootstrap, BootstrapError, Configuration, Incarnation, Instant, NodeId, Term, Unfit,
    rsm::Format,
};

/// How often a founder says for whom it waits.
const REPORT_INTERVAL_NS: u64 = 2_000_000_000;

/// A group that is founded once all its nodes have told each other the numbers of their disks.
pub(super) struct PendingBootstrap {
    begin: Bootstrap,
    disks: BTreeMap<NodeId, Option<Incarnation>>,
    /// When to say who is missing.
    pub(super) report_at: Instant,
}

impl<M: Format, C: Clone> Server<M, C> {
    /// Founds a group of all nodes in the book, each of which is told to. `begin` is what it begins with;
    /// its members are filled in here. It is founded once all have said which disks they have, and not at
    /// all if one of them is at work already. One whose data is lost comes back with another disk: the
    /// group goes on without its vote, and nothing that it had acknowledged can be forgotten by it.
    pub fn found(&mut self, begin: Bootstrap) {
        let mut disks: BTreeMap<_, _> = self.hello.book.keys().map(|node| (*node, None)).collect();
        let own = self.journal.log().hard_state();
        disks.insert(own.node, Some(own.incarnation));
        self.bootstrap =
            Some(PendingBootstrap { begin, disks, report_at: Instant(REPORT_INTERVAL_NS) });
    }

    /// In which term a group stands that was founded and never led.
    pub(super) fn bootstrap_term(&self) -> Term {
        self.bootstrap.as_ref().map(|bootstrap| bootstrap.begin.position.term).unwrap_or_default()
    }

    /// Takes in which disks another node knows, while this one belongs to no group.
    pub(super) fn learn_incarnations(
        &mut self,
        from: NodeId,
        disks: &BTreeMap<NodeId, Incarnation>,
        is_running: bool,
    ) {
        let me = self.node().id();
        let disk = |node| disks.get(&node).copied().filter(|disk| *disk != Incarnation(0));
        let is_other_incarnation = disk(me).is_some_and(|known| known != self.disk_of(me));
        if is_other_incarnation {
            let how = "if that disk is lost, remove the node from the cluster and add it again";
            self.log(format!(
                "the cluster knows another disk of {me}, so this node cannot vote; {how}"
            ));
        }
        if is_other_incarnation || is_running {
            self.bootstrap = None; // the leader brings the data
        } else if let Some(bootstrap) = &mut self.bootstrap
            && let Some(known) = bootstrap.disks.get_mut(&from)
        {
            *known = disk(from).or(*known);
        }
    }

    pub(super) fn missing_members(&mut self, now: Instant) -> Option<String> {
        let bootstrap = self.bootstrap.as_mut().filter(|bootstrap| bootstrap.report_at <= now)?;
        bootstrap.report_at = now.plus(REPORT_INTERVAL_NS);
        let missing = bootstrap.disks.iter().filter(|(_, disk)| disk.is_none());
        let missing: Vec<String> = missing.map(|(node, _)| node.to_string()).collect();
        (!missing.is_empty()).then(|| missing.join(", "))
    }

    pub(super) fn bootstrap_if_ready(&mut self, now: Instant) -> Result<bool, Halted> {
        let is_ready = |it: &mut PendingBootstrap| it.disks.values().all(Option::is_some);
        let Some(PendingBootstrap { mut begin, disks, .. }) = self.bootstrap.take_if(is_ready)
        else {
            return Ok(false);
        };
        let disks = disks.into_iter().filter_map(|(node, disk)| Some((node, disk?)));
        let members = Configuration::with_lives(disks);
        begin.configuration =
            members.map_err(|_| Halted::Founding(BootstrapError::InvalidConfig(Unfit::Blank)))?;
        match self.replica.bootstrap(now, begin) {
            // The others may have been faster and have called already: they take it in.
            Ok(_) | Err(BootstrapError::NotEmpty(_) | BootstrapError::AlreadyBootstrapped) => {
                Ok(true)
            }
            Err(error) => Err(Halted::Founding(error)),
        }
    }
}
