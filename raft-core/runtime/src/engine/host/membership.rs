//! How a server keeps up with the membership: its greeting, its address book and its bootstrap.

use std::collections::BTreeSet;

use raft_core::{
    BootstrapError, Instant, NodeId, Role,
    client::protocol::{Book, Hello},
};

use super::{Host, bootstrap::Decision, proposals::Subject};
use crate::{
    Error, Result,
    engine::{
        Level,
        catalogue::Update,
        network::{
            Network,
            frame::{Control, Extension, Greeting, LinkLimits},
        },
    },
};

/// The warning at a bootstrap, which looks the same whether it is the first or follows a loss of data.
const NEW_CLUSTER: &str = "a new, empty cluster has been created, because no initial member has \
                           data. If this is not the cluster's first start, stop the servers and \
                           check their data directories. docs/OPERATIONS.md shows how to prevent \
                           a bootstrap at later starts";

impl Host {
    /// Adds addresses that this process's client has learned from a server.
    pub(in crate::engine) fn hear(&mut self, book: &Book) {
        self.addresses.hear(book);
        self.is_stale = true;
    }

    pub(in crate::engine) const fn is_joining(&self) -> bool {
        self.record.is_joining
    }

    /// Brings everything up to date that depends on the configuration or on the peers.
    pub(super) fn refresh(&mut self, now: Instant, network: &mut Network) -> Result<()> {
        self.advance_bootstrap(now)?;
        self.advance_repairs(now, network);
        self.learn_of_recoveries();
        if self.removals.exchange(now, network, self.group.node(), &self.peers) {
            self.record.removals = self.removals.known().to_vec();
        }
        let timeouts = &mut self.record.timeouts;
        self.configured.compare(now, self.group.as_mut(), &self.peers, timeouts, &mut self.outbox);

        let (me, configuration) =
            (self.node().id(), self.node().configuration_in_force_ref().clone());
        let members: BTreeSet<NodeId> = configuration.members().into_iter().collect();
        let mut needed = members.clone();
        if self.is_repairing() {
            needed.extend(self.record.addresses.keys());
        }
        if !configuration.is_member(me) || self.is_repairing() {
            // The members that this node knows, if any, may all have been replaced.
            needed.extend(self.addresses.rumored_nodes());
        }
        needed.remove(&me);
        self.peers.set_needed(now, network, &needed);
        needed.extend(self.peers.visitors().chain([me]));
        self.addresses.retain(|node| needed.contains(&node));

        // While the node catches up, it passes configurations in which a lost disk had its id.
        let is_this_disk = [0, self.incarnation.0].contains(&configuration.incarnation(me).0);
        // A new leader may still truncate a promotion that is not committed.
        let is_committed = self.node().configuration_index() <= self.node().commit();
        self.record.is_joining &= !(configuration.is_voter(me) && is_this_disk && is_committed);
        if !members.is_empty() {
            self.record.addresses = self.book_of(members.iter().copied());
            self.record.cluster = self.node().origin().cluster;
            self.record.is_voter = configuration.is_voter(me) && is_this_disk;
        }
        if self.record != self.saved_record {
            self.saved_record = self.record.clone();
            self.disk.next_save.set_host_record(self.record.encode());
        }
        self.replicate_addresses(now);
        self.allow_descriptions(&members);
        let listed: Vec<_> = members.into_iter().chain(self.peers.visitors()).chain([me]).collect();
        let greeting = self.new_greeting(self.book_of(listed), network.limits());
        self.publish_greeting(now, network, greeting);
        self.warn_if_replaced();
        Ok(())
    }

    fn book_of(&self, nodes: impl IntoIterator<Item = NodeId>) -> Book {
        let address = |node| match node == self.node().id() {
            true => Some(&self.advertise),
            false => self.addresses.public(node),
        };
        nodes.into_iter().filter_map(|node| Some((node, address(node)?.clone()))).collect()
    }

    /// Lets snapshots describe their state's type, once all `members` run a release that can read that.
    fn allow_descriptions(&mut self, members: &BTreeSet<NodeId>) {
        let states_schema = |node| {
            let extension = self.peers.greeting(node).and_then(|it| it.extension.as_ref());
            node == self.node().id() || extension.is_some_and(|it| !it.schema.is_empty())
        };

        if !members.is_empty() && members.iter().copied().all(states_schema) {
            self.group.allow_descriptions();
            self.named.iter_mut().for_each(|groups| groups.allow_descriptions());
        }
    }

    fn new_greeting(&self, book: Book, limits: LinkLimits) -> Greeting {
        let node = self.node();
        let configuration = node.configuration_in_force_ref();
        let members = configuration.members().into_iter();
        let disks = members.map(|member| (member, configuration.incarnation(member)));
        let hello = Hello {
            cluster: self.greeting.hello.cluster.clone(),
            node: Some(node.id()),
            book,
            disks: disks.chain([(node.id(), self.incarnation)]).collect(),
            term: node.term(),
        };
        let extension = Extension {
            // A node that is being repaired must not be rebuilt by another cluster.
            cluster: if self.is_repairing() { self.record.cluster } else { node.origin().cluster },
            configuration_index: node.configuration_index(),
            proposal: self.bootstrap.as_ref().map(|bootstrap| bootstrap.proposal.clone()),
            replicates_addresses: self.record.replicates_addresses,
            is_disk_low: self.is_disk_low,
            damage: self.damage(),
            replaced: self.record.replaced.clone(),
            schema: self.group.stated_schema(),
            limits: Some(limits),
            handle_of: None,
            timeouts: self.configured.current(self.record.timeouts),
        };
        Greeting { hello, extension: Some(extension) }
    }

    pub(super) fn publish_greeting(
        &mut self,
        now: Instant,
        network: &mut Network,
        greeting: Greeting,
    ) {
        if greeting == self.greeting {
            return;
        }
        for (node, _) in self.peers.connected() {
            self.peers.update(now, network, node, &greeting);
        }
        // A client ranks books by their configuration index, so it needs a new index even if the book
        // is unchanged. For example, a server is already listed as a visitor before it is added.
        let index = |it: &Greeting| it.extension.as_ref().map(|it| it.configuration_index);
        if greeting.hello.book != self.greeting.hello.book
            || index(&greeting) != index(&self.greeting)
            || greeting.cluster_id() != self.greeting.cluster_id()
        {
            let frame = Control::Greeting(greeting.clone().into()).encode();
            for client in self.clients.served().filter(|it| self.clients.is_extended(*it)) {
                network.respond(now, client, &frame);
            }
        }
        self.greeting = greeting;
        self.has_new_greeting = true;
    }

    /// On the leader, proposes the members' addresses if the replicated book differs from them.
    fn replicate_addresses(&mut self, now: Instant) {
        let replicated = self.addresses.replicated();
        let is_enabled = self.record.replicates_addresses || !replicated.is_empty();
        if !is_enabled || self.node().role() != Role::Leader || *replicated == self.record.addresses
        {
            self.refresh_at = None;
        } else if self.refresh_at.is_none_or(|at| at <= now) {
            // The next refresh repeats the proposal if it was lost.
            self.refresh_at = Some(now.plus(self.node().options().election_max_ns));
            let node = self.group.node();
            if self.proposals.is_pending(Subject::Addresses, node) {
                return;
            }
            // The raise precedes the first book in the log, so only a new cluster has no book. A
            // restarted server knows the latest book only when it has applied its log.
            let is_new = replicated.is_empty();
            let has_applied_log = node.term_at(node.applied()) == Some(node.term());
            if !self.has_bootstrapped && !has_applied_log {
                self.refresh_at = Some(now.plus(node.options().heartbeat_ns));
            } else if !is_new || self.propose_initial_version(now) {
                self.group.propose_addresses(now, self.record.addresses.clone());
                self.proposals.record(Subject::Addresses, self.group.node());
            }
        }
    }

    /// Proposes the entries with which a new cluster begins. Returns `false` if that must be repeated.
    fn propose_initial_version(&mut self, now: Instant) -> bool {
        if self.can_begin_catalogue() {
            // The hosts of a restored cluster must first reserve the names of their groups.
            let is_restored = self.groups().is_some_and(|groups| groups.archive_id().is_some());
            return self.group.propose_version(now)
                && (is_restored || self.propose_update(now, &Update::Begin));
        }
        let has_catalogue = self.groups().is_some_and(|groups| groups.supports_catalogue());
        !self.starts_at_newest_version || has_catalogue || self.group.propose_version(now)
    }

    fn advance_bootstrap(&mut self, now: Instant) -> Result<()> {
        let is_blank = self.node().configuration_in_force_ref().is_blank();
        self.bootstrap.take_if(|_| !is_blank);
        let Some(pending) = &mut self.bootstrap else { return Ok(()) };
        match pending.decide(&self.peers) {
            Decision::Wait(why) => {
                if pending.take_report(now) {
                    self.log(Level::Warn, why);
                }
                return Ok(());
            }
            Decision::Abandon(node) => self.log(
                Level::Warn,
                format!(
                    "{node} already belongs to a cluster, so this node waits to be added to it"
                ),
            ),
            Decision::Bootstrap(arguments, are_all_extended) => {
                self.has_bootstrapped = true;
                let is_restored = arguments.digest != 0;
                match self.group.bootstrap(now, arguments) {
                    Ok(()) => {
                        self.record.replicates_addresses |= are_all_extended;
                        if !is_restored {
                            self.log(Level::Warn, NEW_CLUSTER.into());
                        }
                    }
                    // A leader has contacted this node first, and will send it the initial state.
                    Err(BootstrapError::NotEmpty(_) | BootstrapError::AlreadyBootstrapped) => {}
                    Err(error) => {
                        return Err(Error::Halted(format!(
                            "cannot bootstrap the cluster: {error}"
                        )));
                    }
                }
            }
        }
        self.bootstrap = None;
        Ok(())
    }

    /// Returns whether a peer's configuration lists another disk for this node, and is newer than
    /// any configuration that lists this disk.
    pub(super) fn is_other_disk_member(&self) -> bool {
        let (node, me) = (self.node(), self.node().id());
        let own = node.configuration_in_force_ref();
        let lists_other = |greeting: &Greeting| {
            let disk = greeting.hello.disks.get(&me);
            disk.is_some_and(|disk| disk.0 != 0 && *disk != self.incarnation)
        };
        let is_newer = |greeting: &Greeting| {
            let index = greeting.extension.as_ref().map(|it| it.configuration_index);
            own.incarnation(me) == self.incarnation
                && greeting.hello.term >= node.term()
                && index > Some(node.configuration_index())
        };
        self.peers.connected().any(|(_, it)| lists_other(it) && (own.is_blank() || is_newer(it)))
    }

    /// Explains once why a node with a member's id gets no data.
    fn warn_if_replaced(&mut self) {
        if !self.has_warned_of_disk && !self.is_repairing() && self.is_other_disk_member() {
            self.has_warned_of_disk = true;
            let me = self.node().id();
            let line = format!(
                "the cluster knows another disk of {me}, so this node cannot vote; check --data. If \
                 that disk is lost, remove the node from the cluster and add it again"
            );
            self.log(Level::Error, line);
        }
    }
}
