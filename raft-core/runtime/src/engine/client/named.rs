//! The channels of the handles for named groups.
//!
//! A turn visits only the channels that have a request, a response or an expired timer.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::{Arc, Mutex},
    task::{Wake, Waker},
};

use bytes::BytesMut;
use raft_core::{GroupId, Instant, NodeId, Term};
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::{
    Client, as_response,
    calls::{Calls, TypedCalls},
    channel::Channel,
    links::Links,
    lookup::{Lookup, Lookups},
};
use crate::{
    Error, Replicated, Result,
    engine::{
        Settings,
        loopback::Loopback,
        network::{Failure, Incoming, Network, frame::Control, routed::Route},
    },
    replicated::Stateless,
    request::{
        call::Reply,
        feed::{End, EndSender, feed},
        link::Link,
        mailbox::{Doorbell, Mailbox},
        messages::EngineRequest,
    },
    store::group_id,
    util::lock,
};

type NewCalls = Box<dyn FnOnce(&Links, u64, ChaCha8Rng) -> Box<dyn Calls> + Send>;

/// The engine's end of a new handle for a named group.
pub(crate) struct NewChannel {
    group: GroupId,
    calls: NewCalls,
    shared: Shared,
}

/// The parts of a channel that its handle knows.
struct Shared {
    requests: Arc<Mailbox<EngineRequest>>,
    doorbell: Arc<Doorbell>,
    /// `None` if the handle has a replica.
    lookup: Option<Box<Lookup>>,
    has_replica: bool,
    end: Arc<EndSender>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.requests.close();
    }
}

impl NewChannel {
    /// Creates the link of a handle for the group `name`, and the loopback that its replica would use.
    pub(crate) fn new<M: Replicated>(
        hosts: &Link<Stateless>,
        name: &str,
        has_replica: bool,
    ) -> (Self, Link<M>, Loopback<M>) {
        let doorbell = Arc::new(Doorbell::default());
        let (end, stopped) = feed();
        let requests = Arc::new(Mailbox::new(Arc::clone(&doorbell)));

        // A replica serves other hosts and clients, so it outlives its handle.
        let port = hosts.port.for_group(Arc::clone(&requests), stopped, !has_replica);
        let server = if has_replica { hosts.server.clone() } else { None };
        let link = Link::new(&doorbell, port, server);
        let queues = (Arc::clone(&link.mailbox), Arc::clone(&link.writes));

        let loopback = Loopback::<M>::default();
        let own_loopback = Arc::clone(&loopback);
        let calls: NewCalls = Box::new(move |links, ttl_ns, random| {
            let replica = if has_replica { links.local() } else { None };
            Box::new(TypedCalls::new(queues, own_loopback, replica, links, ttl_ns, random))
        });

        let lookup =
            if has_replica { None } else { Some(Box::new(Lookup::new(&hosts.port, name))) };
        let shared = Shared { requests, doorbell, lookup, has_replica, end: Arc::new(end) };
        (Self { group: group_id(name), calls, shared }, link, loopback)
    }
}

/// Something that a handle needs from its replica.
pub(in crate::engine) enum ReplicaRequest {
    /// The loopback has requests.
    Serve,
    Lead(Reply<(Term, End)>),
    Close,
}

/// Something that a replica reports to its handle.
pub(in crate::engine) enum ReplicaNews {
    /// The loopback has responses.
    Answers,
    /// The replica has recognized a leader. The first field is the previous one.
    Leader(Option<NodeId>, NodeId),
    Closed(Result<()>),
}

/// Marks a channel as ready when its doorbell rings.
struct ChannelWaker {
    channel: u64,
    woken: Arc<Mutex<Vec<u64>>>,
    engine: Arc<Doorbell>,
}

impl Wake for ChannelWaker {
    fn wake(self: Arc<Self>) {
        lock(&self.woken).push(self.channel);
        self.engine.wake_by_ref();
    }
}

struct Entry {
    channel: Channel,
    group: GroupId,
    waker: Waker,
    /// The value of [`Named::servers_changes`] when the channel last learned the servers.
    servers_changes: u64,
    /// The time under which the channel is listed in the timers.
    timer: Option<Instant>,
    shared: Shared,
}

pub(super) struct Named {
    entries: BTreeMap<u64, Box<Entry>>,
    /// The channels that have stopped, and whose replica has not been closed yet.
    closing: BTreeMap<u64, Arc<EndSender>>,
    last_channel: u64,
    woken: Arc<Mutex<Vec<u64>>>,
    ready: BTreeSet<u64>,
    /// Each channel with calls or sessions, under a time that is no later than its deadline.
    timers: BTreeSet<(Instant, u64)>,
    servers_changes: u64,
    for_replicas: Vec<(GroupId, ReplicaRequest)>,
    lookups: Lookups,
    needs_fresh_time: bool,
    settings: Settings,
    random: ChaCha8Rng,
}

impl Named {
    pub(super) fn new(settings: &Settings, random: ChaCha8Rng) -> Self {
        Self {
            entries: BTreeMap::new(),
            closing: BTreeMap::new(),
            last_channel: 0,
            woken: Arc::default(),
            ready: BTreeSet::new(),
            timers: BTreeSet::new(),
            servers_changes: 0,
            for_replicas: Vec::new(),
            lookups: Lookups::default(),
            needs_fresh_time: false,
            settings: settings.clone(),
            random,
        }
    }

    /// Returns a channel for a change, and arranges for its turn.
    pub(super) fn touch(&mut self, channel: u64) -> Option<&mut Channel> {
        let entry = self.entries.get_mut(&channel)?;
        self.ready.insert(channel);
        Some(&mut entry.channel)
    }

    /// Changes the channels that have calls or sessions, and arranges for their turns.
    pub(super) fn touch_busy(&mut self, mut change: impl FnMut(&mut Channel)) {
        for (_, channel) in &self.timers {
            if let Some(entry) = self.entries.get_mut(channel) {
                change(&mut entry.channel);
            }
            self.ready.insert(*channel);
        }
    }

    pub(super) fn on_servers_changed(&mut self) {
        self.servers_changes += 1;
        self.touch_busy(|_| {});
    }

    pub(super) fn is_busy(&self) -> bool {
        !self.timers.is_empty() || !self.ready.is_empty()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.timers.first().map(|(at, _)| *at)
    }

    pub(super) const fn needs_fresh_time(&self) -> bool {
        self.needs_fresh_time
    }

    /// Runs the channels that are ready. `is_stopping` shuts each of them down.
    pub(super) fn turn(
        &mut self,
        now: Instant,
        links: &mut Links,
        network: &mut Network,
        is_stopping: bool,
    ) {
        if self.entries.is_empty() && self.ready.is_empty() {
            return;
        }

        self.ready.extend(mem::take(&mut *lock(&self.woken)));
        self.ready.extend(self.timers.range(..=(now, u64::MAX)).map(|(_, channel)| *channel));
        self.needs_fresh_time = false;

        while let Some(channel) = self.ready.pop_first() {
            let Some(entry) = self.entries.get_mut(&channel) else { continue };
            if entry.servers_changes != self.servers_changes {
                entry.servers_changes = self.servers_changes;
                entry.channel.on_servers_changed(&links.servers());
            }
            if is_stopping {
                entry.channel.shut_down(now);
            }

            let group = entry.group;
            entry.turn(now, links, network, |request| self.for_replicas.push((group, request)));
            self.needs_fresh_time |= entry.channel.calls.needs_fresh_time();

            let has_stopped = entry.channel.has_stopped();
            let deadline = if has_stopped { None } else { entry.channel.deadline() };
            // A timer that fires too early is harmless, so ordinary traffic rarely moves it.
            if !entry.timer.zip(deadline).is_some_and(|(timer, due)| now < timer && timer <= due) {
                if let Some(timer) = entry.timer {
                    self.timers.remove(&(timer, channel));
                }
                entry.timer = deadline;
                if let Some(deadline) = deadline {
                    self.timers.insert((deadline, channel));
                }
            }
            if has_stopped {
                self.close(channel, is_stopping);
            }
        }
    }

    /// Ends the remaining calls of a stopped channel. They must not wait for its replica, which
    /// closes only when its state machine has returned.
    fn close(&mut self, channel: u64, is_stopping: bool) {
        let Some(entry) = self.entries.remove(&channel) else { return };
        if !entry.shared.has_replica {
            return;
        }

        self.closing.insert(channel, Arc::clone(&entry.shared.end));
        if !is_stopping {
            self.for_replicas.push((entry.group, ReplicaRequest::Close));
        }
    }

    /// Makes `error` the result of all handles.
    pub(super) fn end_all(&self, error: &Error) {
        let open = self.entries.values().map(|entry| &entry.shared.end);
        open.chain(self.closing.values()).for_each(|end| end.end(error.clone()));
    }
}

impl Entry {
    fn turn(
        &mut self,
        now: Instant,
        links: &mut Links,
        network: &mut Network,
        mut ask_replica: impl FnMut(ReplicaRequest),
    ) {
        let Shared { requests: mailbox, doorbell, lookup, has_replica, .. } = &mut self.shared;
        doorbell.register(&self.waker);
        if let Some(absence) = lookup.as_mut().and_then(|lookup| lookup.poll(&self.waker)) {
            self.channel.calls.on_absence(&absence);
            self.channel.operator.queues().for_each(|queue| queue.on_absence(&absence));
        }

        let mut requests = Vec::new();
        mailbox.take(&mut requests);
        for request in requests {
            match request {
                // The host may have opened a replica by itself.
                EngineRequest::Lead(reply) if links.local().is_some() => {
                    ask_replica(ReplicaRequest::Lead(reply));
                }
                request => self.channel.on_request(now, links, network, request),
            }
        }

        self.channel.turn(now, links, network);
        if *has_replica && self.channel.calls.has_local_requests() {
            ask_replica(ReplicaRequest::Serve);
        }
    }
}

impl Client {
    /// Adds the channel of a new handle, and returns its number.
    pub(in crate::engine) fn add_channel(
        &mut self,
        new: NewChannel,
        engine: &Arc<Doorbell>,
    ) -> u64 {
        let NewChannel { group, calls, shared } = new;
        let named = &mut self.named;
        named.last_channel += 1;
        let number = named.last_channel;

        let random = ChaCha8Rng::from_rng(&mut named.random);
        let route = Some(Route { group, channel: number });
        let waker = ChannelWaker {
            channel: number,
            woken: Arc::clone(&named.woken),
            engine: engine.clone(),
        };
        let entry = Entry {
            channel: Channel::new(&named.settings, &self.links, route, calls, random),
            group,
            waker: Arc::new(waker).into(),
            servers_changes: named.servers_changes,
            timer: None,
            shared,
        };

        named.entries.insert(number, Box::new(entry));
        named.ready.insert(number);
        number
    }

    pub(in crate::engine) fn has_ready_channels(&self) -> bool {
        !self.named.ready.is_empty()
    }

    pub(in crate::engine) fn take_replica_requests(&mut self) -> Vec<(GroupId, ReplicaRequest)> {
        mem::take(&mut self.named.for_replicas)
    }

    pub(in crate::engine) fn on_replica_news(
        &mut self,
        now: Instant,
        number: u64,
        news: ReplicaNews,
    ) {
        let named = &mut self.named;
        if let ReplicaNews::Closed(result) = &news
            && let Some(end) = named.closing.remove(&number)
        {
            end.end(result.clone().err().unwrap_or(Error::Stopped));
            return;
        }

        let Some(entry) = named.entries.get_mut(&number) else { return };
        named.ready.insert(number);
        match news {
            ReplicaNews::Answers => {}
            ReplicaNews::Leader(old, new) => {
                entry.channel.on_local_leader(now, self.links.local(), old, new);
            }
            ReplicaNews::Closed(result) => {
                if let Some(timer) = entry.timer {
                    named.timers.remove(&(timer, number));
                }
                let error = result.err().unwrap_or(Error::Stopped);
                entry.channel.calls.fail_backlog(&error);
                entry.shared.end.end(error);
                named.entries.remove(&number);
            }
        }
    }

    /// Handles a response for a named group, from which `route` was removed.
    pub(super) fn on_routed_response(
        &mut self,
        now: Instant,
        from: Option<NodeId>,
        route: Route,
        frame: BytesMut,
    ) -> Result<(), Failure> {
        match self.named.touch(route.channel).zip(as_response(frame)) {
            Some((_, Incoming::Control(Control::Busy))) => {
                if let Some(from) = from {
                    self.links.on_server_busy(now, from, Some(route));
                }
                Ok(())
            }
            Some((_, Incoming::Control(Control::Unlisted))) => {
                let Named { entries, lookups, .. } = &mut self.named;
                let entry = entries.get_mut(&route.channel);
                if let Some(lookup) = entry.and_then(|entry| entry.shared.lookup.as_mut()) {
                    lookup.begin(now, lookups);
                }
                Ok(())
            }
            Some((channel, response)) => channel.on_response(now, from, response),
            None => Ok(()),
        }
    }
}
