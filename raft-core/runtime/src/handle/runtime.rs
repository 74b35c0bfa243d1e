//! The handle of a host or a client with many groups.

use std::{fmt, sync::Arc};

use raft_core::{
    NodeId,
    rsm::{Format, Serde},
};
use serde::{Serialize, de::DeserializeOwned};

use super::{Admin, Handle};
use crate::{
    Call, DiskMachine, Error, GroupConfig, GroupStatus, Health, OnDisk, Replicated, Result,
    engine::{NewChannel, NewReplica, RuntimeRequest},
    replicated::Stateless,
    request::{
        call::{Effect, Pending, Reply},
        group::{Names, check_name},
        mailbox::Mailbox,
    },
};

/// A host that runs any number of named groups, or a client of such hosts.
///
/// The hosts form a cluster with the same [`Config`](crate::Config) as a single group does. Their
/// groups share the connections, the log and a pool of threads, and a group that has nothing to do
/// sends no messages. `docs/build/groups.md` has the details.
///
/// ```
/// use raft_runtime::{Config, GroupMachine, Plain, Runtime, machines::{Counter, CounterCommand}};
///
/// let config = Config::new().listen("127.0.0.1:0").in_memory();
/// let host = Runtime::start(config.group_machines(|_, _| Ok(GroupMachine::new(Plain(Counter::default())))))?;
/// host.create_group("visits").wait()?;
/// let visits = host.handle::<Counter>("visits")?;
/// assert_eq!(visits.write(CounterCommand::Add(2)).wait()?, 2);
///
/// let client = Runtime::connect(host.address())?;
/// let visits = client.handle::<Counter>("visits")?;
/// assert_eq!(visits.write(CounterCommand::Add(3)).wait()?, 5);
/// # Ok::<(), raft_runtime::Error>(())
/// ```
///
/// The host or client shuts down in the background when the last clone of this value and the last
/// handle from it have been dropped.
#[derive(Clone)]
pub struct Runtime {
    pub(crate) hosts: Handle<Stateless>,
    requests: Arc<Mailbox<RuntimeRequest>>,
    open: Names,
}

impl Runtime {
    pub(crate) fn new(hosts: Handle<Stateless>, requests: Arc<Mailbox<RuntimeRequest>>) -> Self {
        Self { hosts, requests, open: Names::default() }
    }

    /// Opens this host's replica of a group, and returns its handle. `machine` is the state before
    /// the first command. Make the same call after each start: a stored replica recovers its state,
    /// and an empty one creates or joins the group as its [`GroupConfig`] specifies.
    ///
    /// This method does not block, and calls through the handle wait until the group is ready. The
    /// replica runs until [`Handle::shutdown`] closes it or the host stops, even if the handle is
    /// dropped. If the replica fails, [`Handle::stopped`] returns the cause.
    ///
    /// # Errors
    /// Returns an error if the configuration is invalid, if the replica is already open, if 65,536
    /// replicas are open, if this host has stopped, or if this is a client.
    pub fn group<M>(&self, group: impl Into<GroupConfig>, machine: M) -> Result<Handle<M>>
    where
        M: Replicated + Serialize + DeserializeOwned + Send,
    {
        self.group_as(group.into(), Serde(machine))
    }

    /// Opens a replica like [`Runtime::group`], for a state machine that implements [`Format`].
    ///
    /// # Errors
    /// Returns an error in the same cases as [`Runtime::group`].
    pub fn group_with_format<M>(
        &self,
        group: impl Into<GroupConfig>,
        machine: M,
    ) -> Result<Handle<M>>
    where
        M: Replicated + Format + Send,
    {
        self.group_as(group.into(), machine)
    }

    /// Opens a replica like [`Runtime::group`], for a state machine that keeps its state in a
    /// database. Each group needs a database of its own, which [`Runtime::delete`] does not delete.
    ///
    /// # Errors
    /// Returns an error in the same cases as [`Runtime::group`]. If the database fails or does not
    /// fit the log, [`Handle::stopped`] returns [`Error::Database`].
    pub fn group_on_disk<M: DiskMachine>(
        &self,
        group: impl Into<GroupConfig>,
        machine: M,
    ) -> Result<Handle<OnDisk<M>>> {
        self.group_as(group.into(), OnDisk::new(machine))
    }

    /// Opens a replica whose handle has another type than its state machine, for the simulator.
    #[doc(hidden)]
    pub fn group_as<M, F>(&self, config: GroupConfig, machine: F) -> Result<Handle<M>>
    where
        M: Replicated,
        F: Format<Command = M::Command, Reply = M::Reply, Query = M::Query, Answer = M::Answer>,
        F: Send + 'static,
    {
        config.check(self.node().ok_or(Error::NotAServer)?)?;
        let guard = self.open.reserve(&config.name)?;
        let (channel, link, loopback) = NewChannel::new(&self.hosts.0, &config.name, true);
        let replica = NewReplica::new::<F>(config, guard, machine, loopback);
        self.requests.push(RuntimeRequest::Open(channel, Some(replica)))?;
        Ok(Handle::new(link))
    }

    /// Returns a handle for the group `name` without opening a replica, like `connect` does for a
    /// single group. `M` must be the group's state machine type. This method does not check that, but
    /// calls fail if the types are known to conflict.
    ///
    /// While the group does not exist and no running host has opened it, calls fail with
    /// [`Error::NoSuchGroup`], provided that the hosts have a quorum. The handle stays valid.
    ///
    /// # Errors
    /// Returns an error if the name is invalid, or if this host or client has stopped.
    pub fn handle<M: Replicated>(&self, name: &str) -> Result<Handle<M>> {
        check_name(name)?;
        let (channel, link, _) = NewChannel::new(&self.hosts.0, name, false);
        self.requests.push(RuntimeRequest::Open(channel, None))?;
        Ok(Handle::new(link))
    }

    /// Lists this host's replicas by name, including those that are stored and have not been opened
    /// since the start. A new replica is listed shortly after it has been opened. A replica that the
    /// host has lost is listed once the host is a member of its cluster again.
    pub fn groups(&self) -> Call<Vec<GroupStatus>> {
        self.call(Effect::None, RuntimeRequest::List)
    }

    /// Waits until the cluster needs this host to open groups, and returns their names. These are the
    /// replicas that the host has lost, that [`Runtime::drain`] moves here, that it has stopped while it
    /// was removed from the cluster, and that it has closed for a deletion although the group is being
    /// created again with this host. A host with `Config::group_machines` opens the groups of
    /// [`Runtime::create_group`] by itself, and any other host gets their names here.
    ///
    /// Call this in a loop, and open each group. A name is returned until it has been opened once. The
    /// call has no timeout unless you set one.
    pub fn wanted_groups(&self) -> Call<Vec<String>> {
        let requests = Arc::clone(&self.requests);
        let port = self.hosts.0.port.clone();
        Call::steps(move |timeout| async move {
            let request = |mailbox: &Mailbox<_>, reply| mailbox.push(RuntimeRequest::Wanted(reply));
            port.within(timeout.if_set(), Pending::submit(requests, Effect::None, request)).await?
        })
    }

    /// Closes this host's replica of the group `name`, if it has one, and deletes its data.
    ///
    /// To move a replica away, first remove the host from the group with [`Admin::remove`], because
    /// the group otherwise counts it as a member that is down. A group ends with its last replica, or
    /// with [`Runtime::delete_group`]. The call needs a quorum of the hosts.
    ///
    /// A host that is not in the cluster deletes only its data. Its group keeps the seat, so the replica
    /// counts as lost if the host is added.
    pub fn delete(&self, name: &str) -> Call<()> {
        let name = name.to_owned();
        self.call(Effect::Possible, |reply| RuntimeRequest::Delete(name, reply))
    }

    fn call<T: Send + 'static>(
        &self,
        effect: Effect,
        request: impl FnOnce(Reply<T>) -> RuntimeRequest + Send + 'static,
    ) -> Call<T> {
        let requests = Arc::clone(&self.requests);
        let port = self.hosts.0.port.clone();

        Call::steps(move |timeout| async move {
            let pending =
                Pending::submit(requests, effect, |mailbox, reply| mailbox.push(request(reply)));
            port.within(Some(timeout), pending).await.map_err(|error| match effect {
                Effect::None => error,
                Effect::Possible => Error::Unknown("the request has not completed in time".into()),
            })?
        })
    }

    /// Returns the interface for adding and removing hosts, and for a backup of all groups. Each
    /// group's handle has its own [`Handle::admin`] for the members of that group.
    #[must_use]
    pub fn admin(&self) -> Admin {
        Admin::of_hosts(self)
    }

    /// Returns the id of this host, or `None` for a client.
    #[must_use]
    pub fn node(&self) -> Option<NodeId> {
        self.hosts.node()
    }

    /// Returns the address that this host advertises, or `None` for a client.
    #[must_use]
    pub fn address(&self) -> Option<&str> {
        self.hosts.address()
    }

    /// Returns the health of this host in the cluster of hosts, like [`Handle::health`].
    pub fn health(&self) -> Call<Health> {
        self.hosts.health()
    }

    /// Returns the metrics of this host, like [`Handle::metrics`].
    pub fn metrics(&self) -> Call<String> {
        self.hosts.metrics()
    }

    /// Returns whether a certificate belongs to a removed host, like [`Handle::is_revoked`].
    pub fn is_revoked(&self, identity: crate::Identity, access: crate::Access) -> Call<bool> {
        self.hosts.is_revoked(identity, access)
    }

    /// Shuts down the host or client with all its groups, like [`Handle::shutdown`].
    pub fn shutdown(&self) -> Call<()> {
        self.hosts.shutdown()
    }

    /// Waits until the host or client has stopped, like [`Handle::stopped`].
    pub fn stopped(&self) -> Call<()> {
        self.hosts.stopped()
    }
}

impl fmt::Debug for Runtime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Runtime").field("node", &self.node()).finish_non_exhaustive()
    }
}
