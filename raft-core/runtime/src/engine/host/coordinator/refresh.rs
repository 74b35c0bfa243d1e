//! How a server keeps up with the membership: its greeting, its address book and its bootstrap.

use std::collections::BTreeSet;

use raft_core::{
    Bootstrap, Instant, Membership, NodeId,
    client::protocol::{Book, Hello},
    rsm::Adoption,
};

use super::Host;
use crate::{
    Error, Result,
    engine::{
        Decision,
        host::{
            lifecycle::{
                bootstrap::{PendingBootstrap, Step},
                leader_proposals::founding,
                replaced_clusters,
            },
            repair::claimed_roles,
            services::Resources,
        },
        network::{
            Network,
            frame::{Control, Extension, Greeting, LinkLimits, Seat},
        },
    },
    request::command::CommandReply,
    util::earliest,
};

impl Host {
    /// Adds addresses that another server has reported.
    pub(in crate::engine) fn add_reported_addresses(&mut self, book: &Book) {
        self.addresses.add_reported(book);
        self.needs_refresh = true;
    }

    /// Returns the addresses that other servers have stated for themselves.
    pub(in crate::engine) const fn claimed_addresses(&self) -> &Book {
        self.addresses.claimed()
    }

    pub(in crate::engine) const fn is_cut_off(&self) -> bool {
        self.isolation.is_cut_off()
    }

    pub(super) fn next_refresh(&self) -> Option<Instant> {
        earliest([
            self.proposals.deadline(),
            self.bootstrap.as_ref().map(PendingBootstrap::deadline),
            self.damaged.deadline(),
            self.configured.deadline(),
        ])
    }

    /// Brings everything up to date that depends on the configuration or on the peers.
    pub(super) fn refresh(&mut self, now: Instant, network: &mut Network) -> Result<()> {
        self.resources.peers.renew_stale_greetings(network);
        self.advance_bootstrap(now)?;
        // The removals come first, because a repair must not undo one that has just been committed.
        self.exchange_removals(now, network);
        let notices = self.advance_repairs(now, network);
        self.exchange_with_peers(now);

        let members = self.node().configuration_in_force_ref().members();
        self.choose_peers(now, network, &members);
        self.offer_rules(&members);
        self.record.learn_listed_hosts(self.groups.main.node(), &members, &self.resources.peers);
        self.save_record(&members);
        self.replicate_addresses(now);

        let greeting = self.new_greeting(&members, network.limits());
        let services = &mut self.resources.lend(now, network);
        self.greeter.publish(greeting, &self.clients, services);
        // The receiver of a notice looks itself up in the greeting. An outdated one could still list
        // a removed disk, whose seat the receiver would then claim.
        for (peer, notice) in notices {
            services.notify(peer, &notice);
        }

        self.warn_if_replaced(now);
        Ok(())
    }

    /// Takes the next step in the repair of this node and, on the leader, in that of each peer. Returns
    /// the notices for those peers.
    fn advance_repairs(&mut self, now: Instant, network: &mut Network) -> Vec<(NodeId, Control)> {
        self.repair.finish(&self.groups.main, &mut self.record, &mut self.resources.outbox);

        let is_rebuilding = self.is_repairing() && !self.repair.is_stand_in();
        let services = &mut self.resources.lend(now, network);
        self.damaged.advance(self.groups.main.group.as_mut(), &self.record, is_rebuilding, services)
    }

    fn exchange_removals(&mut self, now: Instant, network: &mut Network) {
        let own = self.groups.main.node();
        let peers = &self.resources.peers;

        self.removals.update_pending(own, peers);
        self.record.pending_removals = self.removals.pending().cloned();
        if self.removals.exchange(now, network, own, peers) {
            claimed_roles::record_removals(own, self.removals.known(), peers, &mut self.record);
        }
    }

    /// Learns of replaced clusters from the peers, and compares the configured timeouts with theirs.
    fn exchange_with_peers(&mut self, now: Instant) {
        let Resources { peers, outbox, .. } = &mut self.resources;
        let main = self.groups.main.group.as_mut();

        replaced_clusters::learn_from_peers(
            &mut self.record.replaced,
            main.node().origin().cluster,
            peers,
        );
        self.configured.compare(now, main, peers, &mut self.record.timeouts, outbox);
    }

    /// Decides which nodes to dial, and forgets the learned addresses that are no longer needed.
    fn choose_peers(&mut self, now: Instant, network: &mut Network, members: &[NodeId]) {
        let me = self.node().id();
        let mut needed: BTreeSet<NodeId> = members.iter().copied().collect();
        if self.is_repairing() {
            needed.extend(self.record.addresses.keys());
        }
        let is_outside = !members.contains(&me) || self.node().membership() == Membership::Removed;
        if is_outside || self.is_cut_off() || self.is_repairing() {
            // The members that this node knows, if any, may all have been replaced or moved.
            needed.extend(self.addresses.possible_peers());
        }

        needed.remove(&me);
        self.resources.peers.set_needed(now, network, &needed);

        needed.extend(self.resources.peers.visitors().chain([me]));
        self.addresses.retain(|node| needed.contains(&node));
    }

    fn save_record(&mut self, members: &[NodeId]) {
        let addresses = self.addresses.book_of(members.iter().copied(), self.node().id());
        self.record.findings = self.groups.main.group.comparer().alarm().stored().clone();
        self.record.follow(self.groups.main.node(), self.groups.main.incarnation(), addresses);

        if self.record != self.saved_record {
            self.saved_record = self.record.clone();
            self.resources.disk.next_save.set_host_record(self.record.encode());
        }
    }

    /// Returns the newest application version that all `members` have, if each knows the rules.
    fn version_with_rules(&self, members: &[NodeId]) -> Option<u32> {
        let mut others = members.iter().filter(|member| **member != self.node().id());
        others.try_fold(self.groups.main.group.version(), |version, member| {
            Some(version.min(self.resources.peers.version_with_rules(*member)?))
        })
    }

    /// Lets the leader adopt the rules, once all `members` are known to run a release that has them.
    fn offer_rules(&mut self, members: &[NodeId]) {
        let has_rules = self.groups.main.group.has_rules();
        if has_rules {
            self.resources.disk.allow_upgrade();
            if let Some(groups) = self.groups.named_mut() {
                groups.on_hosts_have_rules();
            }
        }

        if self.groups.named().is_some() {
            let version = self.version_with_rules(members);
            self.groups.set_common_version(version);
        }

        // A member that has not taken part in the bootstrap may become the first leader.
        let cluster = self.node().origin().cluster;
        let mut peers = self.resources.peers.connected().map(|(_, greeting)| greeting);
        self.record.founding = self.record.founding.or_else(|| {
            peers.find_map(|greeting| {
                greeting.extension.founding.filter(|_| greeting.cluster_id() == Some(cluster))
            })
        });

        let terms = self.record.founding.or_else(|| {
            let is_supported =
                !has_rules && !members.is_empty() && self.version_with_rules(members).is_some();
            is_supported.then_some(Adoption::EXISTING)
        });
        self.groups.main.group.offer_rules(terms);
    }

    fn new_greeting(&self, members: &[NodeId], limits: LinkLimits) -> Greeting {
        let node = self.node();
        let me = node.id();
        let configuration = node.configuration_in_force_ref();
        let listed = members.iter().copied().chain(self.resources.peers.visitors()).chain([me]);
        let disks = members.iter().map(|member| (*member, configuration.incarnation(*member)));

        let hello = Hello {
            cluster: self.greeter.current().hello.cluster.clone(),
            node: Some(me),
            book: self.addresses.book_of(listed, me),
            disks: disks.chain([(me, self.incarnation())]).collect(),
            term: node.term(),
        };
        let extension = Extension {
            // A node that is being repaired must not be rebuilt by another cluster.
            cluster: if self.is_repairing() { self.record.cluster } else { node.origin().cluster },
            configuration_index: node.configuration_index(),
            proposal: self.bootstrap.as_ref().map(|bootstrap| bootstrap.proposal.clone()),
            replicates_addresses: self.record.replicates_addresses,
            is_disk_low: self.resources.disk.is_low(),
            damage: self.repair.damage(&self.record),
            replaced: self.record.replaced.clone(),
            schema: self.groups.main.group.stated_schema(),
            limits,
            handle_of: None,
            timeouts: self.configured.current(self.record.timeouts),
            claim: self.record.is_joining.then_some(Seat::VOTER),
            pending_removals: self.removals.pending().cloned(),
            serial: None,
            granted_at: self.record.granted_at,
            may_enter: self.may_enter && self.is_repairing(),
            first_disk: self.record.first_disk.unwrap_or_default(),
            founding: self.record.founding,
            listed_hosts: self.record.listed_hosts.clone().map(Vec::from_iter),
        };
        Greeting { hello, extension }
    }

    /// On the leader, proposes the members' addresses if the replicated book differs from them.
    fn replicate_addresses(&mut self, now: Instant) {
        let replicated = self.addresses.replicated();
        let node = self.groups.main.node();
        if !self.proposals.take_addresses_due(now, node, &self.record, replicated) {
            return;
        }

        // The raise precedes the first book in the log, so only a new cluster has no book.
        let is_new = replicated.is_empty();
        if !is_new || self.proposals.propose_initial_version(now, &mut self.groups) {
            self.proposals.propose_addresses(
                now,
                self.groups.main.group.as_mut(),
                self.record.addresses.clone(),
            );
        }
    }

    fn advance_bootstrap(&mut self, now: Instant) -> Result<()> {
        if !self.groups.main.is_blank() {
            self.bootstrap = None;
        }
        let Some(pending) = &mut self.bootstrap else { return Ok(()) };

        let decision = match pending.decide(now, &self.resources.peers, false) {
            // Joining would discard the backup.
            Step::Abandon(node) if self.may_enter && pending.has_backup() => Step::Wait(format!(
                "this node has a restored backup, but {node} belongs to an existing cluster; stop the \
                     servers of that cluster, or delete this node's directory to join it"
            )),
            decision => decision,
        };

        match decision {
            Step::Wait(reason) => {
                if pending.wait(now, &reason) {
                    self.decide(Decision::BootstrapDelayed { reason });
                }
                return Ok(());
            }
            Step::Restage(file, start) => {
                pending.begin_restaging();
                self.resources.outbox.run(self.resources.disk.restage_backup(file, start));
                return Ok(());
            }
            Step::Abandon(node) if self.may_enter => {
                self.decide(Decision::JoinBegun { member: node });
                self.record.is_joining = true;
            }
            Step::Abandon(node) => {
                self.decide(Decision::BootstrapAbandoned { member: node });
            }
            Step::Bootstrap(arguments) => {
                self.create_cluster(now, arguments)?;
            }
        }

        self.bootstrap = None;
        Ok(())
    }

    /// Handles an operator's request to create the cluster.
    pub(super) fn on_init(&mut self, now: Instant) -> CommandReply {
        let me = self.node().id();
        let peers = &self.resources.peers;
        let is_new = self.groups.main.is_blank() && !self.is_repairing() && !self.has_ended();
        let decision = match &mut self.bootstrap {
            Some(pending) if is_new => Some(pending.decide(now, peers, true)),
            _ => None,
        };

        match decision {
            Some(Step::Bootstrap(arguments)) => {
                let created = self.create_cluster(now, arguments);
                self.bootstrap = None;
                self.needs_refresh = true;
                if let Err(error) = created {
                    return CommandReply::Declined(self.failure.insert(error).to_string());
                }
                self.decide(Decision::ClusterInitialised);
                CommandReply::Begun
            }
            Some(Step::Restage(..)) => {
                self.needs_refresh = true;
                CommandReply::NotYet("the restored backup is being copied".into())
            }
            Some(Step::Wait(reason)) => CommandReply::NotYet(reason),
            None if is_new && peers.connected().all(|(_, peer)| peer.cluster_id().is_none()) => {
                CommandReply::Declined(format!(
                    "{me} waits to enter an existing cluster; send `init` to an initial member"
                ))
            }
            // The client learns the cluster's id from a greeting, and then stops asking.
            _ => CommandReply::NotYet("this node or one of its peers already has a cluster".into()),
        }
    }

    fn create_cluster(&mut self, now: Instant, arguments: Bootstrap) -> Result<()> {
        let is_restored = arguments.digest != 0;
        let is_automatic = self.bootstrap.as_ref().is_some_and(|pending| !pending.needs_init);
        let failed = |error| Error::Halted(format!("cannot bootstrap the cluster: {error}"));
        let version = self.version_with_rules(&arguments.configuration.members());
        self.proposals.on_bootstrapped();

        if self.groups.main.bootstrap(now, arguments).map_err(failed)? {
            self.record.replicates_addresses = true;
            self.record.founding =
                version.map(|version| founding(version, is_restored, self.raises_restored));
            if is_automatic && !is_restored {
                self.record.may_be_accident = true;
                self.decide(Decision::ClusterCreated);
            }
        }
        Ok(())
    }

    /// Explains once why a node with a member's id gets no data.
    fn warn_if_replaced(&mut self, now: Instant) {
        let replaces_itself = self.may_enter && self.groups.main.is_blank();
        if !self.has_warned_of_disk
            && !self.is_repairing()
            && !replaces_itself
            && self.report(now).is_other_disk_member()
        {
            self.has_warned_of_disk = true;
            self.decide(Decision::OtherDiskIsMember { node: self.node().id() });
        }
    }
}
