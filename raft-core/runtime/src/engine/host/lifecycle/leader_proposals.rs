//! The entries that the leader of the main group proposes for the hosts themselves.
//!
//! Such proposals are repeated until they are applied. A proposal in the leader's own log is not lost,
//! however, and its copies would flood a slow log faster than that can apply them.

use std::collections::BTreeMap;

use raft_core::{
    GroupId, Instant, LogPosition, Node, NodeId, Role, client::protocol::Book, rsm::Adoption,
};

use super::host_record::HostRecord;
use crate::{
    engine::{
        catalogue::{Batch, Catalogue, Update},
        group::Group,
        host::groups::Groups,
    },
    replicated::CATALOGUE_VERSION,
};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Addresses,
    /// The batch of changes to the catalogue from this host.
    Batch(NodeId),
    Placement(GroupId),
    Preference,
}

#[derive(Default)]
pub(in crate::engine::host) struct Proposals {
    /// The end of the log after the latest proposal of each subject.
    ends: BTreeMap<Subject, LogPosition>,
    /// When to propose the address book again.
    retry_at: Option<Instant>,
    /// Whether this process has taken part in the bootstrap of the cluster.
    has_bootstrapped: bool,
}

impl Proposals {
    pub(in crate::engine::host) const fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    pub(in crate::engine::host) const fn on_bootstrapped(&mut self) {
        self.has_bootstrapped = true;
    }

    pub(in crate::engine::host) const fn on_addresses_applied(&mut self) {
        self.retry_at = None;
    }

    /// Returns whether `node` must propose the addresses in `record` now, in place of `replicated`.
    /// Also sets the time of the next attempt.
    pub(in crate::engine::host) fn take_addresses_due(
        &mut self,
        now: Instant,
        node: &Node,
        record: &HostRecord,
        replicated: &Book,
    ) -> bool {
        if node.role() != Role::Leader || *replicated == record.addresses {
            self.retry_at = None;
            return false;
        } else if self.retry_at.is_some_and(|at| now < at) {
            return false;
        }

        self.retry_at = Some(now.plus(node.options().election_max_ns));
        if self.is_pending(Subject::Addresses, node) {
            return false;
        }

        // A restarted server knows the latest book only when it has applied its log.
        let knows_book = self.has_bootstrapped || node.term_at(node.applied()) == Some(node.term());
        if !knows_book {
            self.retry_at = Some(now.plus(node.options().heartbeat_ns));
        }
        knows_book
    }

    pub(in crate::engine::host) fn propose_addresses(
        &mut self,
        now: Instant,
        main: &mut dyn Group,
        book: Book,
    ) {
        main.propose_addresses(now, book);
        self.record(Subject::Addresses, main.node());
    }

    /// Proposes the entries with which a new cluster of hosts begins. Returns `false` if that must be repeated.
    ///
    /// A repetition skips the entries that have been applied, because their copies could fill the
    /// leader's queue each time.
    pub(in crate::engine::host) fn propose_initial_version(
        &mut self,
        now: Instant,
        groups: &mut Groups,
    ) -> bool {
        let Some(named) = groups.named() else { return true };

        // The hosts of a restored cluster must first reserve the names of their groups.
        let must_begin = named.archive_id().is_none()
            && named.read_catalogue(Catalogue::is_complete) != Some(true);
        let main = &mut groups.main;
        let is_proposed = main.raise_version(now, CATALOGUE_VERSION)
            && (!must_begin || propose_update(now, main.group.as_mut(), &Update::Begin));

        self.record(Subject::Addresses, main.node());
        is_proposed
    }

    /// On the leader, proposes the batch of a host. That host repeats it if it is lost.
    pub(in crate::engine::host) fn propose_batch(
        &mut self,
        now: Instant,
        groups: &mut Groups,
        batch: Batch,
    ) {
        let Some(named) = groups.named() else { return };
        let latest = named.read_catalogue(|catalogue| catalogue.latest_batch(batch.host));
        let main = groups.main.group.as_mut();
        let hosts = main.node().configuration_in_force_ref().members();
        let subject = Subject::Batch(batch.host);

        if latest.is_some_and(|latest| latest != batch.id)
            && hosts.contains(&batch.host)
            && !self.is_pending(subject, main.node())
            && propose_update(now, main, &Update::Batch { batch, hosts })
        {
            self.record(subject, main.node());
        }
    }

    /// On the leader, proposes an `update` that an operator's command needs. The operator repeats the command
    /// until it has taken effect. Returns whether the log has a new entry for it.
    pub(in crate::engine::host) fn propose_order(
        &mut self,
        now: Instant,
        main: &mut dyn Group,
        update: &Update,
    ) -> bool {
        let subject = match update {
            Update::Place { id, .. } => Subject::Placement(*id),
            _ => Subject::Preference,
        };
        let is_proposed =
            !self.is_pending(subject, main.node()) && propose_update(now, main, update);
        if is_proposed {
            self.record(subject, main.node());
        }
        is_proposed
    }

    /// Returns whether `leader` has yet to apply a proposal that it has made in its term.
    fn is_pending(&self, subject: Subject, leader: &Node) -> bool {
        self.ends.get(&subject).is_some_and(|end| is_unapplied(*end, leader))
    }

    fn record(&mut self, subject: Subject, leader: &Node) {
        self.ends.retain(|_, end| is_unapplied(*end, leader));
        self.ends.insert(subject, leader.last());
    }
}

/// Returns the terms for a group whose initial members all have the application `version`. A restored
/// group keeps the encoding of its backup, and also its version unless `raises_restored` is set.
pub(in crate::engine::host) const fn founding(
    version: u32,
    is_restored: bool,
    raises_restored: bool,
) -> Adoption {
    if is_restored && !raises_restored {
        Adoption::EXISTING
    } else {
        Adoption { version, is_new: !is_restored }
    }
}

fn propose_update(now: Instant, main: &mut dyn Group, update: &Update) -> bool {
    let command = postcard::to_vec(update).unwrap_or_default();
    main.propose_command(now, command.into())
}

fn is_unapplied(end: LogPosition, leader: &Node) -> bool {
    end.term == leader.term() && end.index > leader.applied()
}
