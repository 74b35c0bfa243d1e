//! What can be seen of a node: everything at once, or one thing.

use alloc::vec::Vec;

use crate::{
    error::{HaltReason, Rejected},
    input::Accepted,
    log::Entry,
    membership::configuration::{ConfigLevel, Configuration},
    node::Node,
    options::Options,
    role::state::RoleState,
    settings::Settings,
    snapshot::meta::SnapshotMeta,
    status::{Counters, Look, PeerStatus, Queues, Status},
    types::{LogIndex, LogPosition, NodeId, Origin, Role, Term},
};

impl Node {
    /// Everything worth seeing.
    #[must_use]
    pub fn status(&self) -> Status {
        let rejections = Rejected::ALL.iter().copied().zip(self.rejections.iter().copied());
        let (configuration_index, _) = self.markers.history.newest();
        let [writing_since, machine_since] = self.open_since();
        let installs = self.snapshots.installing.is_some();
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
            apply_halted: *self.machine.failed,
            term: self.hard.term,
            vote: self.hard.vote,
            leader: self.leader_hint(),
            lease: self.lease(),
            transfer: self.transfer_status(),
            contact: self.contact.map(|(_, at)| at),
            votes: self.votes(),
            snapshot: self.snapshots.newest.as_ref().map(|meta| meta.position),
            first: self.log.base().index.next(),
            last: self.log.last(),
            durable: self.writes.durable(),
            verified: self.verified,
            commit: self.commit,
            known_commit: self.commit.max(self.heard.commit),
            applied: self.machine.applied,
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
                RoleState::Leader(leader) if self.halted.is_none() => Some(leader.contact),
                _ => None,
            },
            counters: *self.counters,
            rejections: rejections.filter(|(_, count)| *count > 0).collect(),
            clock_regressions: self.clock_regressions,
            stall: self.stall(),
            writing_since,
            applying_since: machine_since.filter(|_| !installs),
            installing_since: machine_since.filter(|_| installs),
        }
    }

    /// Who granted so far.
    fn votes(&self) -> Vec<NodeId> {
        let asking = matches!(self.role, RoleState::PreCandidate { .. } | RoleState::Candidate);
        if !asking || self.halted.is_some() {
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

    /// What the queues hold now.
    #[must_use]
    #[inline]
    pub fn queues(&self) -> Queues {
        let (buffered, deferred) = self.requests.deferred.waiting();
        let (unapplied, unapplied_bytes) = self.apply_backlog();
        Queues {
            tail_entries: self.log.tail().entries(),
            tail_bytes: self.log.tail().bytes(),
            persists: self.writes.open(),
            reads: self.requests.reads.len(),
            proposals: self.requests.tickets.open_count(),
            buffered,
            deferred,
            deferred_bytes: self.requests.deferred.waiting_bytes(),
            operations: self.requests.operations.open_count(),
            applying: self
                .machine
                .handed
                .since(self.machine.applied.max(self.snapshots.installing_index())),
            unapplied,
            unapplied_bytes,
            outbox: self.outbox.len() as u64,
        }
    }

    /// What is known of the entry at `index`, without waiting for anything.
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

    /// What was counted since boot.
    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// What settling has changed since the last step, for observers that look right after polling;
    /// whoever does not ask is told with the next step.
    pub fn take_settled(&mut self) -> Accepted {
        core::mem::take(&mut self.accepted)
    }

    /// This node.
    #[must_use]
    pub const fn id(&self) -> NodeId {
        self.hard.get().node
    }

    /// What this node's snapshots say of their sender, and what others' must say to be taken.
    #[must_use]
    pub const fn origin(&self) -> Origin {
        self.hard.get().origin()
    }

    /// Current term.
    #[must_use]
    pub const fn term(&self) -> Term {
        self.hard.get().term
    }

    /// Vote in the current term.
    #[must_use]
    pub const fn vote(&self) -> Option<NodeId> {
        self.hard.get().vote
    }

    /// Who leads, as this node believes. Advisory only; cleared when the term changes, and never
    /// somebody outside the configuration in force, nor itself once it has halted.
    #[must_use]
    #[inline]
    pub fn leader_hint(&self) -> Option<NodeId> {
        let over = |leader: NodeId| self.halted.is_some() && leader == self.hard.node;
        self.leader.filter(|leader| self.configuration.is_member(*leader) && !over(*leader))
    }

    /// Commit index.
    #[must_use]
    pub const fn commit(&self) -> LogIndex {
        self.commit
    }

    /// Highest applied index.
    #[must_use]
    pub const fn applied(&self) -> LogIndex {
        self.machine.applied
    }

    /// Highest durable index.
    #[must_use]
    pub const fn durable(&self) -> LogIndex {
        self.writes.durable()
    }

    /// Last position of the log, durable or not.
    #[must_use]
    #[inline]
    pub fn last(&self) -> LogPosition {
        self.log.last()
    }

    /// The term of `index`; `None` above the end of the log.
    #[must_use]
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.log.term_at(index)
    }

    /// Why the node halted, if it did.
    #[must_use]
    pub const fn halted(&self) -> Option<HaltReason> {
        self.halted.copied()
    }

    /// The position before the first entry whose term is known here: 0/0, or where the log was
    /// compacted.
    #[must_use]
    pub const fn log_base(&self) -> LogPosition {
        self.log.base()
    }

    /// The index of the entry that put the configuration in force; 0 if it came with the disk.
    #[must_use]
    pub fn configuration_index(&self) -> LogIndex {
        self.markers.history.newest().0
    }

    /// The configuration in force: the newest of the log, committed or not.
    #[must_use]
    pub const fn configuration_in_force_ref(&self) -> &Configuration {
        &self.configuration
    }

    /// The tunables it runs with.
    #[must_use]
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Progress of every peer without allocating, while leading; else nothing. Ascending.
    pub fn peers(&self) -> impl Iterator<Item = PeerStatus> + '_ {
        let leading = self.role() == Role::Leader && self.halted.is_none();
        self.peers.iter().filter(move |peer| leading && peer.is_replicated_to()).map(|peer| {
            let (inflight, inflight_bytes) = peer.progress.inflight();
            PeerStatus {
                peer: peer.id,
                incarnation: peer.incarnation,
                state: peer.progress.state,
                silent: peer.silence.is_silent(),
                matched: peer.progress.matched,
                next: peer.progress.next,
                applied: peer.applied,
                answered_at: peer.heard_at.get(),
                inflight,
                inflight_bytes,
                replaced_by: peer.replaced_by(),
            }
        })
    }

    /// The entries held in memory from `from` on: all that are not durable, and some that are.
    pub fn entries_from(&self, from: LogIndex) -> impl Iterator<Item = (LogPosition, &Entry)> + '_ {
        self.log.tail().iter_from(from)
    }

    /// The configuration at `level`, the index of its entry, and whether it is committed. It is
    /// what this node knows; other nodes may be further.
    #[must_use]
    pub fn configuration(&self, level: ConfigLevel) -> (&Configuration, LogIndex, bool) {
        let history = &self.markers.history;
        let (index, configuration) = match level {
            ConfigLevel::InForce => history.newest(),
            ConfigLevel::Committed => history.at(self.commit),
        };
        (configuration, index, index <= self.commit)
    }

    /// The group's settings as committed here.
    #[must_use]
    pub const fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The newest durable snapshot, if there is one.
    #[must_use]
    pub fn snapshot(&self) -> Option<&SnapshotMeta> {
        self.snapshots.newest.as_deref()
    }

    /// The label of the last entry, from which a proposer computes the next one. `None` if that
    /// entry left memory and the driver did not tell it at boot: then read it from the store.
    #[must_use]
    pub const fn last_label(&self) -> Option<u64> {
        self.last_label
    }
}
