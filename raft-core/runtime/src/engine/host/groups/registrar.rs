//! How a host reads the catalogue, and gets its changes committed.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{GroupId, Instant, LogIndex, Node, NodeId, Role};
use rand::{Rng, RngExt};

use crate::engine::catalogue::{Batch, Catalogue, Change, Row, SharedCatalogue};

/// The size at which a batch takes no further changes, unless the cluster's limits are lower.
const BATCH_BYTES_MAX: u64 = 64 << 10;

/// The state of this host's copy of the catalogue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// This host has not applied the entry that starts the catalogue.
    Unknown,
    /// The catalogue is in use, but this host's copy may be older than the host's start.
    Stale,
    /// This host's copy includes all changes that were committed before the host's start.
    Current,
}

/// The kinds of change. A host queues one of each kind for a group, and proposes them in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Topic {
    Discovery,
    Departure,
    Holder,
    Members,
    Move,
    Deletion,
}

impl Topic {
    const fn of(change: &Change) -> Self {
        match change {
            Change::Doom(_) | Change::Leave => Self::Departure,
            Change::Members { .. } => Self::Members,
            Change::Invite { .. } | Change::Evict { .. } => Self::Move,
            Change::Delete(_) => Self::Deletion,
            Change::Reserve { .. } | Change::Lose(_) => Self::Discovery,
            Change::Create { .. }
            | Change::Offer { .. }
            | Change::Excuse(_)
            | Change::Enter { .. }
            | Change::Settle(_)
            | Change::Withdraw(_)
            | Change::Recover(_)
            | Change::Adopt { .. } => Self::Holder,
        }
    }
}

/// The batch that this host repeats until it has been applied.
struct PendingBatch {
    batch: Batch,
    /// The leader that has last been sent the batch.
    leader: Option<NodeId>,
    retry_at: Instant,
}

/// The progress of the hosts in registering their replicas.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Registration {
    has_this_host: bool,
    has_all_hosts: bool,
}

pub(super) struct Registrar {
    catalogue: SharedCatalogue,
    pub(super) mode: Mode,
    queued: BTreeMap<(GroupId, Topic), Change>,
    pending: Option<PendingBatch>,
    /// The state when this host last read the catalogue.
    registration: Registration,
    /// The index of the preference when this host last read the catalogue.
    preferred_at: LogIndex,
}

/// The changes of the catalogue since the host last read it.
#[derive(Default)]
pub(super) struct News {
    /// The groups whose rows have changed, or whose departure has been applied.
    pub(super) groups: BTreeSet<GroupId>,
    /// Whether something has changed that concerns every replica.
    pub(super) concerns_all: bool,
    /// Whether an operator has stated the preferred hosts.
    pub(super) has_preference: bool,
}

impl Registrar {
    pub(super) fn new(catalogue: SharedCatalogue) -> Self {
        Self {
            catalogue,
            mode: Mode::Unknown,
            queued: BTreeMap::new(),
            pending: None,
            registration: Registration::default(),
            preferred_at: LogIndex::ZERO,
        }
    }

    /// Forgets everything, because the host is about to replay the log of the hosts from its start.
    pub(super) fn start_over(&mut self) {
        *self = Self::new(self.catalogue.clone());
    }

    pub(super) const fn has_catalogue(&self) -> bool {
        matches!(self.mode, Mode::Stale | Mode::Current)
    }

    /// Returns whether this host's copy is current, and lists all replicas of `host`.
    pub(super) fn knows_rows_of(&self, host: NodeId) -> bool {
        self.mode == Mode::Current && self.read(|catalogue| catalogue.has_registered(host))
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&Catalogue) -> T) -> T {
        self.catalogue.read(read)
    }

    pub(super) fn row(&self, id: GroupId) -> Option<Row> {
        self.read(|catalogue| catalogue.row(id).cloned())
    }

    /// Queues `change` in place of any earlier one of its kind. It may turn out to have no effect.
    pub(super) fn submit(&mut self, id: GroupId, change: Change) {
        let topic = Topic::of(&change);
        if topic == Topic::Departure {
            self.queued.remove(&(id, Topic::Holder));
        }

        if self.in_flight(id).any(|other| *other == change) {
            self.queued.remove(&(id, topic));
        } else {
            self.queued.insert((id, topic), change);
        }
    }

    fn in_flight(&self, id: GroupId) -> impl Iterator<Item = &Change> {
        let changes = self.pending.as_ref().map_or(&[][..], |pending| &pending.batch.changes);
        let first = changes.partition_point(|(group, _)| *group < id);
        changes[first..].iter().take_while(move |(group, _)| *group == id).map(|(_, change)| change)
    }

    /// Returns whether a `Doom` or a `Leave` for the group has not been applied yet.
    pub(super) fn is_departing(&self, id: GroupId) -> bool {
        self.queued.contains_key(&(id, Topic::Departure))
            || self.in_flight(id).any(|change| Topic::of(change) == Topic::Departure)
    }

    /// Takes in the entries that have been applied, which may show that the cluster `has_catalogue`.
    pub(super) fn catch_up(&mut self, me: NodeId, has_catalogue: bool) -> News {
        let earlier = self.mode;
        let mut news = News::default();
        match earlier {
            Mode::Unknown if has_catalogue => self.mode = Mode::Stale,
            Mode::Unknown => return news,
            Mode::Stale | Mode::Current => {}
        }

        let latest = self.read(|catalogue| catalogue.latest_batch(me));
        if let Some(pending) = self.pending.take_if(|pending| pending.batch.id == latest) {
            self.mode = Mode::Current;
            let changes = pending.batch.changes.into_iter();
            let departures = changes.filter(|(_, change)| Topic::of(change) == Topic::Departure);
            news.groups.extend(departures.map(|(id, _)| id));
        }
        news.groups.append(&mut self.catalogue.take_changed());

        let (registration, preferred_at) = self.read(|catalogue| {
            let has_this_host = catalogue.has_registered(me);
            let has_all_hosts = catalogue.is_complete();
            (Registration { has_this_host, has_all_hosts }, catalogue.preference().index)
        });
        news.has_preference = preferred_at != self.preferred_at;
        news.concerns_all =
            self.mode != earlier || registration != self.registration || news.has_preference;
        self.preferred_at = preferred_at;
        self.registration = registration;
        news
    }

    /// Returns the batch that is to be sent to `leader` now, if any.
    pub(super) fn poll(
        &mut self,
        now: Instant,
        hosts: &Node,
        leader: NodeId,
        random: &mut impl Rng,
    ) -> Option<&Batch> {
        if self.pending.is_none() {
            let batch = self.next_batch(hosts, random)?;
            self.pending = Some(PendingBatch { batch, leader: None, retry_at: now });
        }
        let previous = self.read(|catalogue| catalogue.latest_batch(hosts.id()));
        let pending = self.pending.as_mut()?;

        // A stale copy learns of the batches from before the start. It can also be ahead of this turn.
        let has_other_previous = previous != pending.batch.previous && previous != pending.batch.id;
        if has_other_previous {
            pending.batch.previous = previous;
        }
        if !has_other_previous && pending.leader == Some(leader) && now < pending.retry_at {
            return None;
        }

        pending.leader = Some(leader);
        pending.retry_at = now.plus(hosts.options().election_min_ns);
        Some(&pending.batch)
    }

    /// The first batch after a start is empty. Once it has been applied, the host's copy is current.
    fn next_batch(&mut self, hosts: &Node, random: &mut impl Rng) -> Option<Batch> {
        let host = hosts.id();
        let is_current = self.mode == Mode::Current;
        // Even an empty batch tells the catalogue who the hosts are.
        let knows_hosts = |catalogue: &Catalogue| {
            hosts.role() != Role::Leader
                || catalogue.hosts() == hosts.configuration_in_force_ref().members()
        };
        let is_done = is_current && self.queued.is_empty();
        if !self.has_catalogue()
            || is_done
                && self.read(|catalogue| catalogue.has_registered(host) && knows_hosts(catalogue))
        {
            return None;
        }

        let bytes_max = BATCH_BYTES_MAX.min(hosts.options().entry_bytes_max / 4);
        let mut bytes = 0;
        let mut changes = Vec::new();
        while is_current
            && bytes < bytes_max
            && let Some(((id, _), change)) = self.queued.pop_first()
        {
            bytes += postcard::to_vec(&(id, &change)).map_or(0, |encoded| encoded.len() as u64);
            changes.push((id, change));
        }

        Some(Batch {
            host,
            previous: self.read(|catalogue| catalogue.latest_batch(host)),
            id: random.random_range(1..=u64::MAX),
            registers: is_current && self.queued.is_empty(),
            changes,
        })
    }
}
