//! The handle of a host or a client with many groups.

use std::{
    collections::BTreeSet,
    fmt,
    sync::{Arc, Mutex},
};

use raft_core::{
    NodeId, Role,
    rsm::{Applying, Format, Machine, Serde},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    Admin, Call, Handle, Health, Replicated,
    call::{Effect, Pending, Reply},
    mailbox::Mailbox,
};
use crate::{
    DiskMachine, Error, OnDisk, Result,
    engine::{NewChannel, NewReplica, RuntimeRequest, Start},
    util::lock,
};

/// The maximum length of a group's name, in bytes.
const NAME_BYTES_MAX: usize = 255;
/// The maximum number of open replicas on one host.
const GROUPS_MAX: usize = 65_536;
/// The maximum number of initial members of a group.
const MEMBERS_MAX: usize = 9;

/// The state machine of the group that all hosts form, which only has a membership. It also stands in
/// for any state machine in requests that carry none of its values.
#[derive(Serialize, Deserialize)]
pub(crate) struct Stateless;

impl Machine for Stateless {
    type Command = ();
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, _: &Applying, (): ()) {}

    fn query(&self, (): ()) {}
}

/// The name of a group, and the way in which an empty replica becomes a member.
///
/// A name converts into the default: all voting hosts create the group together, and a host that
/// finds that the group already exists joins it as a voter.
#[derive(Clone, Debug)]
#[must_use]
pub struct GroupConfig {
    pub(crate) name: String,
    pub(crate) members: Option<Vec<NodeId>>,
    pub(crate) start: Start,
    pub(crate) idles: bool,
}

impl GroupConfig {
    /// Creates the default configuration for the group `name`, which has 1 to 255 bytes.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), members: None, start: Start::Bootstrap, idles: true }
    }

    /// Sets the ids of the hosts that create the group, including this one. The group is created
    /// once all of them have opened it with the same members. The first one starts the first
    /// election, so it usually becomes the leader.
    pub fn members(mut self, members: impl IntoIterator<Item = impl Into<NodeId>>) -> Self {
        self.members = Some(members.into_iter().map(Into::into).collect());
        self
    }

    /// Makes an empty replica ask the group to add it as a voter. It never creates the group.
    pub const fn join(mut self) -> Self {
        self.start = Start::Join;
        self
    }

    /// Makes an empty replica wait until it is added with [`Admin::add`] or [`Admin::add_learner`].
    pub const fn wait_until_added(mut self) -> Self {
        self.start = Start::Wait;
        self
    }

    /// Keeps the group's heartbeats running while this replica is open, even if the group has
    /// nothing to do.
    pub const fn never_idle(mut self) -> Self {
        self.idles = false;
        self
    }

    fn check(&self, me: NodeId) -> Result<()> {
        check_name(&self.name)?;
        let Some(members) = self.members.as_ref().filter(|_| self.start == Start::Bootstrap) else {
            return Ok(());
        };
        let distinct: BTreeSet<_> = members.iter().filter(|node| node.0 > 0).collect();
        let problem = if distinct.len() != members.len() || members.len() > MEMBERS_MAX {
            format!("list at most {MEMBERS_MAX} different ids above 0")
        } else if !members.contains(&me) {
            format!(
                "{me} is not among them; use `GroupConfig::join` to become a member, or \
                 `Runtime::handle` to use the group as a client"
            )
        } else {
            return Ok(());
        };
        Err(Error::Config(format!("invalid members of the group `{}`: {problem}", self.name)))
    }
}

impl<T: Into<String>> From<T> for GroupConfig {
    fn from(name: T) -> Self {
        Self::new(name)
    }
}

fn check_name(name: &str) -> Result<()> {
    if (1..=NAME_BYTES_MAX).contains(&name.len()) {
        return Ok(());
    }
    let length = name.len();
    Err(Error::Config(format!("a group's name has {length} bytes: use 1 to {NAME_BYTES_MAX}")))
}

/// One replica in the result of [`Runtime::groups`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupStatus {
    /// The name of the group.
    pub name: String,
    /// The replica's role, or `None` if the replica is stored but not running.
    pub role: Option<Role>,
    /// Whether the replica has stopped its timer, because the group has nothing to do.
    pub is_idle: bool,
    /// Whether a [comparison](crate::Admin::compare) has found that the replica's state differs from
    /// the majority's.
    pub is_diverged: bool,
}

type Names = Arc<Mutex<BTreeSet<String>>>;

/// Reserves the name of an open replica until it is dropped.
pub(crate) struct NameGuard(Names, String);

impl Drop for NameGuard {
    fn drop(&mut self) {
        lock(&self.0).remove(&self.1);
    }
}

/// A host that runs any number of named groups, or a client of such hosts.
///
/// The hosts form a cluster with the same [`Config`](crate::Config) as a single group does. Their
/// groups share the connections, the log and a pool of threads, and a group that has nothing to do
/// sends no messages. `docs/GROUPS.md` has the details.
///
/// ```
/// use raft_runtime::{Config, Plain, Runtime, machines::{Counter, CounterCommand}};
///
/// let host = Runtime::start(Config::new().listen("127.0.0.1:0").in_memory())?;
/// let visits = host.group_with_format("visits", Plain(Counter::default()))?;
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
    /// replicas are open, or if this is a client.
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
        let guard = self.reserve(&config.name)?;
        let (channel, handle, loopback) = NewChannel::new(&self.hosts, &config.name, true);
        let replica = NewReplica::new::<F>(config, guard, machine, loopback);
        self.requests.push(RuntimeRequest::Open(channel, Some(replica)))?;
        Ok(handle)
    }

    fn reserve(&self, name: &str) -> Result<NameGuard> {
        let mut open = lock(&self.open);
        if open.len() >= GROUPS_MAX {
            let why = format!("this host has {GROUPS_MAX} open groups, which is the limit");
            return Err(Error::Config(why));
        } else if !open.insert(name.into()) {
            let why = format!("the group `{name}` is already open on this host; clone its handle");
            return Err(Error::Config(why));
        }
        Ok(NameGuard(Arc::clone(&self.open), name.into()))
    }

    /// Returns a handle for the group `name` without opening a replica, like `connect` does for a
    /// single group. Calls time out if no host has such a group. `M` must be the group's state
    /// machine type, which is not checked.
    ///
    /// # Errors
    /// Returns an error if the name is invalid, or if this host or client has stopped.
    pub fn handle<M: Replicated>(&self, name: &str) -> Result<Handle<M>> {
        check_name(name)?;
        let (channel, handle, _) = NewChannel::new(&self.hosts, name, false);
        self.requests.push(RuntimeRequest::Open(channel, None))?;
        Ok(handle)
    }

    /// Lists this host's replicas by name, including those that are stored and have not been opened
    /// since the start. A new replica is listed shortly after it has been opened.
    pub fn groups(&self) -> Call<Vec<GroupStatus>> {
        self.call(Effect::None, RuntimeRequest::List)
    }

    /// Closes this host's replica of the group `name`, if it has one, and deletes its data.
    ///
    /// To move a replica away, first remove the host from the group with [`Admin::remove`], because
    /// the group otherwise counts it as a member that is down. To delete a whole group, call this
    /// method on all of its members. Open the name again only when all those calls have completed,
    /// because a new replica would otherwise join the old group.
    pub fn delete(&self, name: &str) -> Call<()> {
        let name = name.to_owned();
        self.call(Effect::Possible, |reply| RuntimeRequest::Delete(name, reply))
    }

    fn call<T: Send + 'static>(
        &self,
        effect: Effect,
        request: impl FnOnce(Reply<T>) -> RuntimeRequest + Send + 'static,
    ) -> Call<T> {
        let (requests, port) = (Arc::clone(&self.requests), self.hosts.0.port.clone());
        Call::steps(move |timeout| async move {
            let pending = Pending::submit(requests, effect, |it, reply| it.push(request(reply)));
            port.within(Some(timeout), pending).await.map_err(|error| match effect {
                Effect::None => error,
                Effect::Possible => Error::Unknown("the request has not completed in time".into()),
            })?
        })
    }

    /// Returns the interface for adding and removing hosts. Each group's handle has its own
    /// [`Handle::admin`] for the members of that group.
    #[must_use]
    pub fn admin(&self) -> Admin {
        self.hosts.admin()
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
