//! Read-only accessors for a node's state.

use alloc::{sync::Arc, vec::Vec};

use crate::{
    error::HaltReason,
    input::Accepted,
    log::Entry,
    membership::configuration::{ConfigLevel, Configuration},
    node::Node,
    options::Options,
    role::state::RoleState,
    settings::Settings,
    snapshot::meta::SnapshotMeta,
    status::{Counters, Look, PeerStatus, Queues, Status},
    types::{Incarnation, Instant, LogIndex, LogPosition, NodeId, Origin, Priority, Role, Term},
};

impl Node {
    /// Returns a copy of the node's observable state, for monitoring and debugging. This allocates,
    /// and also works after a halt.
    #[must_use]
    pub fn status(&self) -> Status {
        let configuration_index = self.markers.history.newest().index;
        let [writing_since, machine_since] = self.watchdog.open_since(self.workload());
        let is_installing = self.snapshots.installing().is_some();

        Status {
            now: self.now,
            cluster: self.hard.cluster,
            group: self.hard.group,
            node: self.hard.node,
            incarnation: self.hard.incarnation,
            boot: self.boot_id,
            epoch: self.hard.epoch,
            role: if self.halted.is_some() { Role::Follower } else { self.role() },
            role_since: self.role_since,
            membership: self.membership(),
            lifecycle: self.lifecycle(),
            disabled: self.disabled(),
            halted: *self.halted,
            apply_halted: self.machine.failure(),
            term: self.hard.term,
            vote: self.hard.vote,
            leader: self.leader_hint(),
            lease: self.lease(),
            transfer: self.transfer_status(),
            contact: self.contact.map(|(_, at)| at),
            votes: self.votes(),
            snapshot: self.snapshots.newest().map(|meta| meta.position),
            first: self.log.base().index.next(),
            last: self.log.last(),
            durable: self.writes.durable(),
            verified: self.verified,
            commit: self.commit,
            known_commit: self.known_commit(),
            applied: self.machine.applied(),
            configuration: self.configuration.clone(),
            configuration_index,
            configuration_committed: configuration_index <= self.commit,
            settings: self.settings,
            stamp: self.last_stamp,
            label: self.last_label,
            peers: self.peers().collect(),
            queues: self.queues(),
            limits: (*self.options).clone(),
            transferring: self.transferring(),
            quorum_contact: match &self.role {
                RoleState::Leader(leader) if self.halted.is_none() => Some(leader.rounds.contact()),
                _ => None,
            },
            counters: *self.counters,
            rejections: self.diagnostics.rejections().collect(),
            clock_regressions: self.diagnostics.clock_regressions(),
            stall: self.stall(),
            writing_since,
            applying_since: if is_installing { None } else { machine_since },
            installing_since: if is_installing { machine_since } else { None },
        }
    }

    /// Returns how far the state machine lags behind the commits that this node knows of, in
    /// nanoseconds. The result is `u64::MAX` if it lags and no bound is known, as after a boot.
    #[doc(hidden)]
    #[must_use]
    pub fn lag_ns(&self) -> u64 {
        if self.machine.applied() >= self.known_commit() {
            return 0;
        }
        self.heard.age_ns(self.now, self.machine.applied()).unwrap_or(u64::MAX)
    }

    /// Returns the nodes that have granted a vote or pre-vote in the current election, in ascending
    /// order.
    pub(crate) fn votes(&self) -> Vec<NodeId> {
        let is_campaigning =
            matches!(self.role, RoleState::PreCandidate { .. } | RoleState::Candidate(_));
        if !is_campaigning || self.halted.is_some() {
            return Vec::new();
        }

        let granted = self.peers.iter().filter(|peer| peer.granted == Some(true));
        let mut votes: Vec<NodeId> = granted.map(|peer| peer.id).collect();
        if self.role() == Role::PreCandidate || self.own_vote_durable() {
            votes.push(self.hard.node);
        }
        votes.sort_unstable();
        votes
    }

    /// Returns the current sizes of the node's internal queues.
    #[must_use]
    #[inline]
    pub fn queues(&self) -> Queues {
        let (unapplied, unapplied_bytes) = self.machine.backlog(self.commit);
        let applying_from = self.machine.applied().max(self.snapshots.installing_index());

        Queues {
            tail_entries: self.log.tail().entries(),
            tail_bytes: self.log.tail().bytes(),
            persists: self.writes.open(),
            reads: self.requests.reads.len(),
            proposals: self.requests.tickets.pending_count(),
            buffered: self.requests.deferred.count(Priority::High),
            deferred: self.requests.deferred.count(Priority::Low),
            deferred_bytes: self.requests.deferred.waiting_bytes(),
            operations: self.requests.operations.open_count(),
            applying: self.machine.emitted().since(applying_from),
            unapplied,
            unapplied_bytes,
            outbox: self.outbox.len() as u64,
        }
    }

    /// Looks up the log entry at `index` without any I/O. The result contains the entry itself only
    /// if it is cached in memory.
    #[must_use]
    pub fn get_entry(&self, index: LogIndex) -> Look {
        let base = self.log.base().index;
        if index <= base {
            return Look::Compacted { first: base.next() };
        }
        let Some(term) = self.log.term_at(index) else {
            return Look::NotYet { last: self.log.last_index() };
        };

        let position = LogPosition::new(term, index);
        let committed = index <= self.commit;
        match self.log.tail().get(index) {
            Some(entry) => Look::Entry { position, entry: entry.clone(), committed },
            None => Look::OnDisk { position, committed },
        }
    }

    /// Returns the event counters accumulated since boot.
    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Returns and clears the changes that `poll` has made since the last step. If this is not
    /// called, the next accepted step reports them.
    pub fn take_settled(&mut self) -> Accepted {
        core::mem::take(&mut self.accepted)
    }

    /// Returns whether the next poll may emit an output or change the node's visible state.
    pub(crate) fn has_work(&self) -> bool {
        self.unsettled || !self.outbox.is_empty()
    }

    /// Returns the latest time that the driver has passed to this node.
    pub(crate) const fn latest_time(&self) -> Instant {
        self.now
    }

    pub(crate) const fn own_incarnation(&self) -> Incarnation {
        self.hard.get().incarnation
    }

    /// Returns the highest commit index that this node knows of, which may be beyond its log.
    pub(crate) fn known_commit(&self) -> LogIndex {
        self.commit.max(self.heard.reported())
    }

    pub(crate) fn shared_options(&self) -> Arc<Options> {
        Arc::clone(&self.options)
    }

    /// Returns this node's id.
    #[must_use]
    pub const fn id(&self) -> NodeId {
        self.hard.get().node
    }

    /// Returns this node's cluster, group and recovery epoch (which identifies the latest forced
    /// recovery from a lost majority). Snapshots that it sends carry these values, and snapshots
    /// that it receives must match them.
    #[must_use]
    pub const fn origin(&self) -> Origin {
        self.hard.get().origin()
    }

    /// Returns the current term.
    #[must_use]
    pub const fn term(&self) -> Term {
        self.hard.get().term
    }

    /// Returns the term below which this node will accept no message, even after a crash.
    #[must_use]
    pub fn durable_term(&self) -> Term {
        self.writes.durable_hard(&self.hard).term
    }

    /// Returns the candidate that this node voted for in the current term, if any.
    #[must_use]
    pub const fn vote(&self) -> Option<NodeId> {
        self.hard.get().vote
    }

    /// Returns the current leader as far as this node knows, for redirecting clients.
    ///
    /// The hint may be out of date. It is cleared when the term changes. It never names a node
    /// outside the active configuration, or this node after a halt.
    #[must_use]
    #[inline]
    pub fn leader_hint(&self) -> Option<NodeId> {
        let is_halted_self = |leader: NodeId| self.halted.is_some() && leader == self.hard.node;
        self.leader
            .filter(|leader| self.configuration.is_member(*leader) && !is_halted_self(*leader))
    }

    /// Returns the commit index.
    #[must_use]
    pub const fn commit(&self) -> LogIndex {
        self.commit
    }

    /// Returns the highest index that the state machine has applied.
    #[must_use]
    pub const fn applied(&self) -> LogIndex {
        self.machine.applied()
    }

    /// Returns the highest log index that is durable on this node.
    #[must_use]
    pub const fn durable(&self) -> LogIndex {
        self.writes.durable()
    }

    /// Returns the position of the last log entry, whether or not it is durable.
    #[must_use]
    #[inline]
    pub fn last(&self) -> LogPosition {
        self.log.last()
    }

    /// Returns the term of the entry at `index`, or `None` if `index` is beyond the end of the log
    /// or below [`Node::log_base`].
    #[must_use]
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.log.term_at(index)
    }

    /// Returns the reason why the node halted, or `None` if it has not.
    #[must_use]
    pub const fn halted(&self) -> Option<HaltReason> {
        self.halted.copied()
    }

    /// Returns the position before the first entry of the log: the compaction point, or term 0 and
    /// index 0 if the log was never compacted.
    #[must_use]
    pub const fn log_base(&self) -> LogPosition {
        self.log.base()
    }

    /// Returns the log index of the active configuration, or 0 if it is the disk's initial
    /// configuration.
    #[must_use]
    pub fn configuration_index(&self) -> LogIndex {
        self.markers.history.newest().index
    }

    /// Returns the active configuration, which is the newest one in the log, committed or not.
    #[must_use]
    pub const fn configuration_in_force_ref(&self) -> &Configuration {
        &self.configuration
    }

    /// Returns the node's effective options, including the values adopted from the group's
    /// settings.
    #[must_use]
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Iterates over the replication progress of each peer in ascending order of id, without
    /// allocating. The iterator is empty unless this node is the leader.
    pub fn peers(&self) -> impl Iterator<Item = PeerStatus> + '_ {
        let is_leader = self.role() == Role::Leader && self.halted.is_none();
        self.peers.iter().filter(move |peer| is_leader && peer.is_replicated_to()).map(|peer| {
            PeerStatus {
                peer: peer.id,
                incarnation: peer.incarnation,
                state: peer.progress.state,
                silent: peer.silence.is_silent(),
                matched: peer.progress.matched,
                next: peer.progress.next,
                applied: peer.applied,
                answered_at: peer.replied_at.get(),
                inflight: peer.progress.inflight_messages(),
                inflight_bytes: peer.progress.inflight_bytes(),
                replaced_by: peer.replaced_by(),
                wiped: peer.is_wiped(),
            }
        })
    }

    /// Iterates over the entries cached in memory from index `from` onwards. The cache contains all
    /// entries that are not yet durable, and some that are.
    pub fn entries_from(&self, from: LogIndex) -> impl Iterator<Item = (LogPosition, &Entry)> + '_ {
        self.log.tail().iter_from(from)
    }

    /// Returns the active or the committed configuration, as selected by `level`, with its log
    /// index and whether it is committed. Other nodes may know a newer one.
    #[must_use]
    pub fn configuration(&self, level: ConfigLevel) -> (&Configuration, LogIndex, bool) {
        let history = &self.markers.history;
        let entry = match level {
            ConfigLevel::InForce => history.newest(),
            ConfigLevel::Committed => history.at(self.commit),
        };
        (&entry.configuration, entry.index, entry.index <= self.commit)
    }

    /// Returns the group's settings as of this node's commit index.
    #[must_use]
    pub const fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Returns the metadata of the newest durable snapshot, if there is one.
    #[must_use]
    pub fn snapshot(&self) -> Option<&SnapshotMeta> {
        self.snapshots.newest()
    }

    /// Returns the label of the last log entry, from which a proposer can compute the next label.
    ///
    /// Returns `None` if that entry has not been read from disk yet, after a truncation or a boot
    /// without `Boot::last_label`. In that case, read the entry from storage.
    #[must_use]
    pub const fn last_label(&self) -> Option<u64> {
        self.last_label
    }
}
