//! The part of an engine that serves a `Runtime`: its requests, and the exchange between the
//! handles of named groups and their replicas.

use std::sync::Arc;

use raft_core::{Instant, NodeId};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{
    Engine, Entropy, ServerSettings, Settings,
    catalogue::{SharedCatalogue, VersionRaise},
    client::NewChannel,
    host::{NamedGroups, NewReplica},
};
use crate::{
    Error, GroupStatus, Replicated, Result,
    request::{
        call::{Reply, complete},
        link::Link,
        mailbox::Mailbox,
    },
    store::Storage,
};

/// A request of a `Runtime`.
pub(crate) enum RuntimeRequest {
    /// Creates a handle for a group, with or without a replica on this host.
    Open(NewChannel, Option<NewReplica>),
    List(Reply<Vec<GroupStatus>>),
    Wanted(Reply<Vec<String>>),
    Delete(String, Reply<()>),
}

/// Renames the cluster, so that the connections and data directories of a `Runtime` are never
/// confused with those of a single group.
fn with_groups(settings: Settings) -> Settings {
    Settings { cluster: super::settings::cluster_of_hosts(&settings.cluster), ..settings }
}

impl Engine {
    /// Creates a host for named groups, whose group of all hosts replicates their catalogue.
    pub(crate) fn new_host(
        settings: Settings,
        server: ServerSettings,
        mut storage: Storage,
        entropy: Entropy,
    ) -> Result<(Self, Link<SharedCatalogue>)> {
        let mut random = ChaCha8Rng::from_seed(entropy.seed);
        let entropy = Entropy { seed: random.random(), ..entropy };
        let catalogue = SharedCatalogue::default();
        let groups = NamedGroups::new(
            &settings,
            &server,
            &mut storage,
            catalogue.clone(),
            random,
            entropy.unix_ms,
        )?;

        let settings = with_groups(settings);
        let (mut engine, hosts) = Self::new_server(settings, server, storage, catalogue, entropy)?;
        engine.version_raise = Some(VersionRaise::new(hosts.port.detached()));
        if let Some(host) = &mut engine.host {
            host.run_groups(groups);
        }
        Ok((engine, hosts))
    }

    /// Creates a client of hosts with named groups.
    pub(crate) fn new_client_of_hosts<M: Replicated>(
        settings: Settings,
        entropy: Entropy,
    ) -> (Self, Link<M>) {
        Self::new_client(&with_groups(settings), entropy)
    }

    /// Creates the mailbox for the requests about named groups.
    pub(crate) fn accept_runtime_requests(&mut self) -> Arc<Mailbox<RuntimeRequest>> {
        let requests = Arc::new(Mailbox::new(Arc::clone(&self.doorbell)));
        self.runtime = Some(Arc::clone(&requests));
        requests
    }

    /// Returns whether the named groups of this host count the host `node` as running.
    #[must_use]
    pub fn is_host_alive(&self, node: NodeId) -> bool {
        self.host
            .as_ref()
            .and_then(|host| host.named_groups())
            .is_some_and(|groups| groups.is_alive(node))
    }

    /// Returns the Raft node of the running replica of the group `name`, and whether it is idle.
    #[must_use]
    pub fn group_node(&self, name: &str) -> Option<(&raft_core::Node, bool)> {
        self.host.as_ref()?.named_groups()?.node(name)
    }

    pub(super) fn take_runtime_requests(&mut self) {
        let Some(mailbox) = &self.runtime else { return };

        // A host that has ended may continue as a stand-in or on an empty directory, so its requests
        // wait. A new handle cannot, because its calls must time out even if the disk hangs.
        let has_ended = self.host.as_ref().is_some_and(|host| host.has_ended());
        for request in
            mailbox.take_if(|request| !has_ended || matches!(request, RuntimeRequest::Open(..)))
        {
            match (request, self.host.as_mut().and_then(|host| host.named_groups_in_any_phase())) {
                (RuntimeRequest::Open(channel, replica), groups) => {
                    let channel = self.client.add_channel(channel, &self.doorbell);
                    if let Some((groups, replica)) = groups.zip(replica) {
                        groups.open(replica, channel);
                    }
                }
                (RuntimeRequest::List(reply), Some(groups)) => complete(reply, Ok(groups.list())),
                (RuntimeRequest::Delete(name, reply), Some(groups)) => groups.delete(&name, reply),
                (RuntimeRequest::Wanted(reply), Some(groups)) => groups.wait_for_wanted(reply),
                (RuntimeRequest::Wanted(reply), None) => complete(reply, Err(Error::NotAServer)),
                (RuntimeRequest::List(reply), None) => complete(reply, Err(Error::NotAServer)),
                (RuntimeRequest::Delete(_, reply), None) => complete(reply, Err(Error::NotAServer)),
            }
        }
    }

    /// Fails the calls of all handles for named groups, including those that no turn has seen.
    pub(super) fn end_runtime(&mut self) {
        let Some(mailbox) = self.runtime.take() else { return };
        for request in mailbox.close() {
            if let RuntimeRequest::Open(channel, _) = request {
                self.client.add_channel(channel, &self.doorbell);
            }
        }

        self.host = None; // A caller may open the directory as soon as it learns of the end.
        self.client.end_named(&self.end.error);
    }

    /// Passes the requests of the handles to their replicas.
    pub(super) fn notify_replicas(&mut self) {
        let Some(groups) = self.host.as_mut().and_then(|host| host.named_groups_mut()) else {
            return;
        };
        for (group, request) in self.client.take_replica_requests() {
            groups.on_request(group, request);
        }
    }

    /// Passes the news of the replicas to their handles.
    pub(super) fn notify_handles(&mut self, now: Instant) {
        // The groups of a held host get no turn, so their work must not ask for one.
        let host = self.host.as_mut().filter(|host| !host.is_held());
        let Some(groups) = host.and_then(|host| host.named_groups_mut()) else { return };
        for (channel, news) in groups.take_news() {
            self.client.on_replica_news(now, channel, news);
        }
        self.needs_turn |= self.client.has_ready_channels() || groups.has_ready();
    }
}
