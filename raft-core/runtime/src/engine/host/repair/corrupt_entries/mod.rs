//! The repair of single corrupt entries, while their replica keeps running and voting.
//!
//! This is the protocol-aware recovery of Alagappan and others (FAST 2018). Corrupt entries end in one of
//! these ways:
//!
//! | situation | result |
//! |---|---|
//! | The replica's snapshot covers them. | The log is compacted. |
//! | A peer has the same positions. | Its copy replaces them. |
//! | They have been applied. | A new snapshot covers them. |
//! | The peers have them only in snapshots. | The replica installs one of those. |
//! | The leader lacks them. | The leader overwrites them, as in any conflict. |
//! | A quorum lacks them, and this replica leads or campaigns. | They are truncated. |
//!
//! The state machine of a leader stalls while it waits for entries, so a voter that is further takes over.
//! If no peer has a snapshot either, the leader steps down.

mod supplier;

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use raft_core::{
    Entries, GroupId, Incarnation, Input, Instant, LogIndex, LogPosition, Node, NodeId, Role, Term,
    wire::decode_entries,
};

use self::supplier::{Request, Supplier};
use crate::{
    engine::{
        Decision,
        host::{
            connections::peers::Lane, disk::DiskDone, outbox::Outbox, replica::HostedReplica,
            services::Services,
        },
        network::{
            entries::{EntriesFrame, EntriesMessage, EntriesResponse},
            frame::Control,
        },
    },
    store::{CorruptEntries, Storage, StoreError},
};

/// How long a replica waits for a copy before it tries a costlier way, in maximum election timeouts.
const COPY_TIMEOUTS: u64 = 2;
const DOUBLINGS_MAX: u32 = 6;
/// The pause between two looks at a group whose replica does not run.
const STOPPED_PAUSE_NS: u64 = 100_000_000;

/// Identifies a [`Search`] by its group and its last entry, which stays while a prefix is repaired.
pub(in crate::engine::host) type SearchId = (GroupId, LogIndex);

/// The kinds of work on the log. At most one of each is in flight, because saves wait behind them. Each
/// round repeats what was dropped.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Job {
    /// Looks up which entries are still corrupt.
    Survey,
    Replace,
}

/// The result of work that [`EntryRepair`] has started.
pub(in crate::engine::host) struct Done(Outcome);

enum Outcome {
    /// The job has left these entries corrupt.
    Repaired(Job, Vec<CorruptEntries>),
    Read(Option<(NodeId, EntriesFrame)>),
}

pub(in crate::engine::host) struct EntryRepair {
    /// Whether a replica may keep running with corrupt entries that it needs.
    is_enabled: bool,
    searches: BTreeMap<SearchId, Search>,
    jobs: BTreeSet<Job>,
    supplier: Supplier,
}

/// The search for consecutive corrupt entries.
struct Search {
    corrupt: CorruptEntries,
    /// The first entry that the replica has asked for.
    wanted: Option<LogPosition>,
    /// A peer's copy that waits for the replacement in flight.
    copy: Option<Entries>,
    round_at: Instant,
    /// When the replica stops relying on a copy alone.
    overdue_at: Instant,
    /// The node's term when `overdue_at` was set. Each leader gets the same time.
    term: Term,
    /// How often the replica has tried to transfer its leadership of that term.
    handovers: u64,
    /// How often the replica has stepped down. Each time doubles the handovers that it tries first, so that
    /// even a slow successor catches up in the end.
    resignations: u32,
    /// The members that lack `wanted`, each with its durable term.
    lacking: BTreeMap<NodeId, Term>,
    /// The members that have reported a snapshot which covers `wanted`, since one was last asked for it.
    covering: BTreeSet<NodeId>,
    asked_for_snapshot: Option<NodeId>,
}

impl Search {
    const fn new(corrupt: CorruptEntries) -> Self {
        let (round_at, overdue_at) = (Instant(0), Instant(u64::MAX));
        Self {
            corrupt,
            wanted: None,
            copy: None,
            round_at,
            overdue_at,
            term: Term::ZERO,
            handovers: 0,
            resignations: 0,
            lacking: BTreeMap::new(),
            covering: BTreeSet::new(),
            asked_for_snapshot: None,
        }
    }

    /// Asks for a snapshot in place of the entry `wanted`, and lets another voter lead.
    fn do_without_copy(
        &mut self,
        wanted: LogPosition,
        replica: &mut HostedReplica,
        services: &mut Services<'_>,
    ) {
        let now = services.now;
        let supplier = self.next_snapshot_supplier();
        if let Some(supplier) = supplier
            && !replica.is_receiving_snapshot()
        {
            let (origin, message) = (replica.node().origin(), EntriesMessage::SnapshotRequest);
            send(supplier, EntriesFrame { origin, first: wanted, message }, services);
            services.outbox.decide(Decision::EntriesFromSnapshot { supplier });
        }

        if replica.node().role() != Role::Leader {
            return;
        }
        if supplier.is_some() || self.handovers < 1 << self.resignations.min(DOUBLINGS_MAX) {
            self.handovers += 1;
            replica.hand_over_to_further(now, services.peers);
        } else {
            // No successor could catch up, but the others may elect one without this log.
            replica.step(now, Input::StepDown);
            self.resignations += 1;
        }
    }

    /// Returns the member to ask for its snapshot. They take turns, because a snapshot may be corrupt too.
    fn next_snapshot_supplier(&mut self) -> Option<NodeId> {
        let covering = mem::take(&mut self.covering);
        let next = covering.iter().find(|member| Some(**member) > self.asked_for_snapshot);
        self.asked_for_snapshot = Some(*next.or(covering.first())?);
        self.asked_for_snapshot
    }

    /// Returns whether `node` may truncate the wanted entry, because no leader can have committed it.
    fn is_lacked_by_quorum(&self, node: &Node) -> bool {
        let lacks =
            |member: &NodeId| self.lacking.get(member).is_some_and(|term| *term >= node.term());
        let is_majority = |voters: &[NodeId]| {
            2 * voters.iter().filter(|voter| lacks(voter)).count() > voters.len()
        };

        let configuration = node.configuration_in_force_ref();
        let has_majority = is_majority(configuration.voters())
            && (!configuration.is_joint() || is_majority(configuration.outgoing()));
        // Two voters have no majority without this node, but an entry on one disk is not committed.
        let is_only_copy = configuration.voters().len() > 1
            && configuration.members().iter().all(|member| *member == node.id() || lacks(member));
        has_majority || is_only_copy
    }
}

impl EntryRepair {
    pub(in crate::engine::host) fn new(is_enabled: bool) -> Self {
        Self {
            is_enabled,
            searches: BTreeMap::new(),
            jobs: BTreeSet::new(),
            supplier: Supplier::default(),
        }
    }

    /// Forgets everything, because the store has been replaced.
    pub(in crate::engine::host) fn clear(&mut self) {
        *self = Self::new(self.is_enabled);
    }

    pub(in crate::engine::host) fn corrupt(&self) -> impl Iterator<Item = &CorruptEntries> {
        self.searches.values().map(|search| &search.corrupt)
    }

    pub(in crate::engine::host) fn deadline(&self) -> Option<Instant> {
        self.searches.values().map(|search| search.round_at).min()
    }

    /// Takes the store's list of all its `corrupt` entries.
    pub(in crate::engine::host) fn on_found(
        &mut self,
        corrupt: Vec<CorruptEntries>,
        outbox: &mut Outbox,
    ) {
        let mut earlier = mem::take(&mut self.searches);
        let had_any = !earlier.is_empty();

        for corrupt in corrupt {
            let id = (corrupt.group, corrupt.last);
            let search = match earlier.remove(&id) {
                Some(search) if search.corrupt == corrupt => search,
                Some(_) => Search::new(corrupt),
                None => {
                    let error = corrupt.to_error().into();
                    outbox.decide(Decision::EntriesCorrupt { first: corrupt.first, error });
                    Search::new(corrupt)
                }
            };
            self.searches.insert(id, search);
        }

        if had_any && self.searches.is_empty() {
            outbox.decide(Decision::EntriesRepaired);
        }
    }

    /// Returns the searches that need a call of [`EntryRepair::run_round`].
    pub(in crate::engine::host) fn take_due(&mut self, now: Instant) -> Vec<SearchId> {
        let mut due = Vec::new();
        for (id, search) in self.searches.iter_mut().filter(|(_, search)| search.round_at <= now) {
            search.round_at = now.plus(STOPPED_PAUSE_NS);
            due.push(*id);
        }
        due
    }

    /// Takes the next step in the search `id`, which belongs to `replica`.
    ///
    /// # Errors
    /// Returns the corruption if the replica needs the entries, and has no way to get them.
    pub(in crate::engine::host) fn run_round(
        &mut self,
        id: SearchId,
        replica: &mut HostedReplica,
        services: &mut Services<'_>,
    ) -> Result<(), StoreError> {
        let now = services.now;
        let Some(search) = self.searches.get_mut(&id) else { return Ok(()) };
        let CorruptEntries { first, last, .. } = search.corrupt;
        let options = replica.node().options();
        let timeout_ns = options.election_max_ns.saturating_mul(COPY_TIMEOUTS);
        search.round_at = now.plus(options.heartbeat_ns);

        let covered = covered_index(replica.node());
        if first <= covered {
            replica.step(now, Input::EntriesLost(last.min(covered)));
        }

        let node = replica.node();
        let first = first.max(covered.next());
        let is_stored = first <= last && last <= node.durable();
        let Some(wanted) = position_at(node, first).filter(|_| is_stored) else {
            // A pending write compacts or truncates the entries.
            self.start(Job::Survey, services, |_| Ok(()));
            return Ok(());
        };
        if !self.is_enabled {
            return Err(search.corrupt.to_error());
        }

        let is_new = search.wanted.replace(wanted) != Some(wanted);
        if is_new {
            search.lacking.clear();
            search.covering.clear();
        }
        if is_new || node.role() == Role::Leader && search.term != node.term() {
            search.term = node.term();
            search.overdue_at = now.plus(timeout_ns);
            search.handovers = 0;
        }

        let bytes_max = u64::from(services.network.limits().frame_bytes_max / 2);
        let mut peers = node.configuration_in_force_ref().members();
        peers.retain(|peer| *peer != node.id());
        for peer in &peers {
            let message = EntriesMessage::Request { last, bytes_max };
            send(*peer, EntriesFrame { origin: node.origin(), first: wanted, message }, services);
        }

        let is_applied = wanted.index <= node.applied();
        if !is_applied {
            replica.step(now, Input::EntriesLost(wanted.index));
        }
        if now < search.overdue_at {
            return Ok(());
        }

        search.overdue_at = now.plus(timeout_ns);
        if is_applied {
            replica.step(now, Input::TakeSnapshot);
        } else if peers.is_empty() || has_older_leader(replica.node(), services) {
            return Err(search.corrupt.to_error());
        } else {
            search.do_without_copy(wanted, replica, services);
        }
        Ok(())
    }

    pub(in crate::engine::host) fn on_frame(
        &mut self,
        from: NodeId,
        frame: EntriesFrame,
        replica: &mut HostedReplica,
        services: &mut Services<'_>,
    ) {
        let EntriesFrame { origin, first, message } = frame;
        if origin != replica.node().origin() {
            return;
        }

        match message {
            EntriesMessage::Request { last, bytes_max } => {
                let request = Request { from, origin, first, last, bytes_max };
                self.supplier.on_request(request, replica, services);
            }
            EntriesMessage::SnapshotRequest => replica.send_snapshot(services.now, from),
            EntriesMessage::Response(response) => {
                self.on_response(from, first, response, replica, services);
            }
        }
    }

    /// Handles the `response` of the peer `from` to a request for the entries that start at `first`.
    fn on_response(
        &mut self,
        from: NodeId,
        first: LogPosition,
        response: EntriesResponse,
        replica: &mut HostedReplica,
        services: &mut Services<'_>,
    ) {
        let now = services.now;
        let node = replica.node();
        let origin = node.origin();
        let search = self.searches.range_mut((origin.group, first.index)..).next();
        let Some((_, search)) = search.filter(|((group, _), _)| *group == origin.group) else {
            return;
        };
        // After a truncation, the node has other entries than the store until they are durable.
        let is_stored = search.corrupt.last <= node.durable() && has_entry(node, first);
        if search.wanted != Some(first) || !is_stored {
            return;
        }

        match response {
            EntriesResponse::Copy(entries) => {
                search.copy = decode_entries(entries).ok();
                self.store_copies(node, services);
            }
            EntriesResponse::Covered => {
                search.covering.insert(from);
            }
            EntriesResponse::Lacking { incarnation, term } => {
                // Another disk of the voter may have had the entry.
                let listed = node.configuration_in_force_ref().incarnation(from);
                if listed == incarnation || listed == Incarnation(0) {
                    search.lacking.insert(from, term);
                }

                if search.is_lacked_by_quorum(node)
                    && replica.step(now, Input::DiscardEntries(first))
                {
                    services.outbox.decide(Decision::EntriesDiscarded { first: first.index });
                }
            }
        }
    }

    /// Stores all copies that have arrived for `node` with one sync, unless a replacement is in flight.
    fn store_copies(&mut self, node: &Node, services: &mut Services<'_>) {
        if self.jobs.contains(&Job::Replace) {
            return;
        }

        let group = node.origin().group;
        let searches = self.searches.range_mut((group, LogIndex::ZERO)..=(group, node.durable()));
        let copies: Vec<Entries> = searches
            .filter_map(|((_, last), search)| {
                Some(matching_prefix(&search.copy.take()?, node, *last))
            })
            .collect();
        self.start(Job::Replace, services, move |storage| storage.repair_entries(group, &copies));
    }

    /// Runs `work` on the log and then looks up the corrupt entries, unless such a `job` is in flight.
    fn start(
        &mut self,
        job: Job,
        services: &mut Services<'_>,
        work: impl FnOnce(&mut Storage) -> Result<(), StoreError> + Send + 'static,
    ) {
        if !self.jobs.insert(job) {
            return;
        }

        services.outbox.run(services.disk.on_storage(move |storage| {
            work(storage)?;
            Ok(DiskDone::Entries(Done(Outcome::Repaired(job, storage.corrupt_entries()))))
        }));
    }

    pub(in crate::engine::host) fn on_done(
        &mut self,
        Done(outcome): Done,
        services: &mut Services<'_>,
    ) {
        match outcome {
            Outcome::Repaired(job, corrupt) => {
                self.jobs.remove(&job);
                self.on_found(corrupt, services.outbox);
            }
            Outcome::Read(response) => self.supplier.on_read(response, services),
        }
    }
}

fn send(to: NodeId, frame: EntriesFrame, services: &mut Services<'_>) {
    services.send(to, Lane::Bulk, &Control::Entries(frame).encode());
}

fn covered_index(node: &Node) -> LogIndex {
    node.snapshot().map_or_default(|snapshot| snapshot.index())
}

fn position_at(node: &Node, index: LogIndex) -> Option<LogPosition> {
    node.term_at(index).map(|term| LogPosition::new(term, index))
}

fn has_entry(node: &Node, position: LogPosition) -> bool {
    position_at(node, position.index) == Some(position)
}

/// Returns whether the leader runs 0.2.0, which ignores requests for entries.
fn has_older_leader(node: &Node, services: &Services<'_>) -> bool {
    let peers = services.peers;
    let leader = node.leader_hint().filter(|leader| peers.greeting(*leader).is_some());
    leader.is_some_and(|leader| peers.version_with_rules(leader).is_none())
}

/// Returns the first of a peer's `entries` up to `last` that `node` has too. Equal positions imply equal
/// entries (thesis §3.5).
fn matching_prefix(entries: &Entries, node: &Node, last: LogIndex) -> Entries {
    let prefix = entries.iter().take_while(|stored| {
        stored.position.index <= last
            && has_entry(node, stored.position)
            && !stored.entry.kind.is_stub()
    });
    Entries::collect(prefix.map(|stored| (stored.position, stored.entry.clone())))
        .unwrap_or_default()
}
