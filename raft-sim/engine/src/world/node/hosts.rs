//! The hosts of a run, and the questions that concern several of them.

use core::ops::{Deref, DerefMut};

use raft_core::{EntryKind, LogIndex, NodeId, Options};

use crate::{
    fault::fates::Fates,
    process::{Entry, Kind, NodeView},
    schedule::{Operation, Schedule},
    units::Ns,
    world::{
        clock::{Clock, origin},
        node::{host::Host, overrides::NodeOverrides},
    },
};

/// Identifies the random choice of whether a node is run twice in parallel, on the same inputs, to
/// check determinism.
const CHOOSE_SHADOW: u64 = 0x10;

/// All hosts, which dereference to a slice in which node `n + 1` has the index `n`.
#[derive(Debug)]
pub(crate) struct Hosts {
    all: Vec<Host>,
    /// The initial voters, which have the first hosts.
    voters: Vec<NodeId>,
    last_pause_end: Ns,
}

impl Deref for Hosts {
    type Target = [Host];

    fn deref(&self) -> &[Host] {
        &self.all
    }
}

impl DerefMut for Hosts {
    fn deref_mut(&mut self) -> &mut [Host] {
        &mut self.all
    }
}

impl<'a> IntoIterator for &'a Hosts {
    type Item = &'a Host;
    type IntoIter = core::slice::Iter<'a, Host>;

    fn into_iter(self) -> Self::IntoIter {
        self.all.iter()
    }
}

impl Hosts {
    /// Creates the hosts for `schedule`, whose nodes have not booted yet. One in `shadow_one_in` nodes
    /// gets a second instance, or none if that is 0.
    pub(crate) fn new(schedule: &Schedule, kind: &Kind, fates: &Fates, shadow_one_in: u64) -> Self {
        let plan = &schedule.plan;
        let has_spares = kind.promises.operable || kind.liberties.members_only;
        let nodes = if has_spares { plan.nodes() } else { plan.voters } as usize;
        let is_shadowed = |n: usize| {
            shadow_one_in > 0 && fates.choose(CHOOSE_SHADOW, n as u64, shadow_one_in) == 0
        };

        Self {
            all: (0..nodes).map(|n| host_of(schedule, kind, n, is_shadowed(n))).collect(),
            voters: (1..=u64::from(plan.voters)).map(NodeId).collect(),
            last_pause_end: 0,
        }
    }

    pub(crate) fn initial_voters(&self) -> &[NodeId] {
        &self.voters
    }

    /// Returns the voters in `view`, or the initial voters for a node that reports none.
    pub(crate) fn voters_in<'a>(&'a self, view: &'a NodeView) -> &'a [NodeId] {
        if view.voters.is_empty() { &self.voters } else { &view.voters }
    }

    /// Returns the host index of the node `id`, if it exists.
    pub(crate) fn at(&self, id: u64) -> Option<usize> {
        let at = usize::try_from(id.checked_sub(1)?).ok()?;
        (at < self.all.len()).then_some(at)
    }

    /// Returns the host index of `node` in the form that events contain, if the node exists.
    pub(crate) fn index_of(&self, node: NodeId) -> Option<u8> {
        self.at(node.0).map(|at| at as u8)
    }

    /// Returns the host index of the node `id`, if it is running.
    pub(crate) fn running(&self, id: u64) -> Option<usize> {
        self.at(id).filter(|n| self.all[*n].process.is_some())
    }

    /// Returns the nodes that healing has not excluded from the cluster.
    pub(crate) fn healed(&self) -> impl Iterator<Item = &Host> {
        self.all.iter().filter(|host| !host.excluded)
    }

    /// Pauses node `n` at least until `until`.
    pub(crate) fn pause(&mut self, n: usize, until: Ns) {
        let host = &mut self.all[n];
        host.paused_until = host.paused_until.max(until);
        self.last_pause_end = self.last_pause_end.max(host.paused_until);
    }

    /// Returns the latest time to which a pause may have postponed an event.
    pub(crate) const fn last_pause_end(&self) -> Ns {
        self.last_pause_end
    }

    /// Returns the voters in the configuration of the node with the most up-to-date log.
    pub(crate) fn newest_voters(&self) -> &[NodeId] {
        let newest = self.all.iter().max_by_key(|host| host.view.last);
        newest.map_or(&[], |host| &host.view.voters)
    }

    /// Returns whether the other nodes form a quorum that has all committed data without node `n`,
    /// in the configuration of every usable node.
    pub(crate) fn is_dispensable(&self, n: usize) -> bool {
        let is_usable = |host: &Host| {
            !host.excluded && !host.boot_failed && !host.is_lost() && !host.condition.unrepaired
        };
        let id = self.all[n].id;
        // A joining node cannot vote until it has caught up. An initial member can vote with an
        // empty log.
        let can_vote = |host: &Host| {
            let has_log = host.disk.image.last() > LogIndex::ZERO;
            (has_log || self.voters.contains(&host.id)) && !host.cannot_vote()
        };
        let is_other_voter = |node: NodeId| {
            let at = self.at(node.0);
            let counts = |host: &Host| is_usable(host) && can_vote(host);
            node != id && at.is_some_and(|at| counts(&self.all[at]))
        };

        self.all.iter().filter(|host| is_usable(host)).all(|host| {
            let view = &host.view;
            let voters = self.voters_in(view);
            [voters, view.outgoing.as_slice()].into_iter().all(|half| {
                // In a configuration with witnesses, the faulty node may hold the only copy of some
                // data.
                let all_store_data =
                    half.iter().all(|node| view.members.is_empty() || view.members.contains(node));
                let remaining = half.iter().filter(|node| is_other_voter(**node)).count();
                half.is_empty() || (all_store_data && remaining * 2 > half.len())
            })
        })
    }

    /// Returns whether `operation`, sent to node `n`, would give a vote to a node that has not
    /// caught up, or leave the group dependent on one. Such a node is a former witness, has an
    /// empty disk, or cannot vote yet.
    pub(crate) fn relies_on_lagging_node(&self, n: usize, operation: &Operation) -> bool {
        let view = &self.all[n].view;
        let named: &[u64] = match operation {
            Operation::AddVoter { member, witness: false, .. }
            | Operation::Promote { member }
            | Operation::PromoteNow { member } => std::slice::from_ref(member),
            Operation::ReplaceVoters { voters, .. } => voters,
            Operation::Demote { .. }
            | Operation::Remove { .. }
            | Operation::ToWitness { .. }
            | Operation::LeaveJoint => &[],
            _ => return false,
        };
        let is_affected = |host: &&Host| match named {
            [] => view.members.contains(&host.id) || view.voters.contains(&host.id),
            named => named.contains(&host.id.0),
        };

        self.healed().filter(is_affected).any(|host| {
            let image = &host.disk.image;
            let is_voter = view.voters.contains(&host.id);
            let is_witness = view.is_witness(host.id);
            // A removed witness (a voter that keeps no commands) still stores incoming entries
            // without their commands until it learns of its removal.
            let takes_stubs = host.view.is_witness(host.id);
            // An initial voter with an empty log is not behind, because the group started empty.
            let is_initial_voter =
                is_voter && self.voters.contains(&host.id) && host.incarnation == 1;
            let empty = image.last() == LogIndex::ZERO && !is_initial_voter;
            let lacks_data = image.is_hollow() || takes_stubs || host.skipped_as_witness();
            (lacks_data && !is_witness) || empty || host.cannot_vote()
        })
    }

    /// Returns whether `member` is receiving data and only lacks a vote. Such a node may be promoted
    /// immediately.
    pub(crate) fn is_catching_up(&self, member: u64) -> bool {
        let takes_data = |host: &Host| {
            let image = &host.disk.image;
            let has_stubs = image.is_hollow() || host.skipped_as_witness();
            image.last() > LogIndex::ZERO && !has_stubs && !host.view.voters.contains(&host.id)
        };
        let host = self.at(member).map(|at| &self.all[at]);
        host.is_some_and(takes_data)
    }

    /// Returns whether all nodes run the newest level, except those that healing has excluded.
    pub(crate) fn all_at_newest_level(&self) -> bool {
        self.all.iter().all(|host| host.excluded || host.level == Options::LEVEL_MAX)
    }

    /// Returns whether any log or pending write contains an entry that `level` does not support.
    pub(crate) fn has_entry_unknown_to(&self, level: u8) -> bool {
        let unknown = |entry: &Entry| !EntryKind(entry.kind).is_known(level);
        self.all.iter().any(|host| {
            let pending = host.disk.pending.iter().flat_map(|write| &write.entries);
            host.disk.image.entries.iter().chain(pending).any(unknown)
        })
    }

    /// Returns whether some node knows of a committed configuration after the one at `index`.
    pub(crate) fn is_superseded(&self, index: LogIndex) -> bool {
        let mut views = self.all.iter().filter(|host| !host.excluded).map(|host| &host.view);
        views.any(|view| index < view.configuration && view.configuration <= view.commit)
    }

    /// Returns whether node `n` is an initial voter whose disk belongs to no group. A wiped or
    /// replaced disk is never bootstrapped, because a group is bootstrapped only once.
    pub(crate) fn needs_bootstrap(&self, n: usize) -> bool {
        let host = &self.all[n];
        !host.condition.emptied
            && n < self.voters.len()
            && host.incarnation == 1
            && host.disk.image.last() == LogIndex::ZERO
    }

    /// Returns whether the voters of `leader` after `request` would still form a quorum without the
    /// nodes that are faulty or lost.
    pub(crate) fn keep_quorum_after(&self, request: &Operation, leader: usize) -> bool {
        let request = request.unconditional();
        let leaving = match request {
            Operation::Remove { member }
            | Operation::Demote { member }
            | Operation::ToWitness { member } => Some(*member),
            _ => None,
        };
        let voters = match request {
            Operation::ReplaceVoters { voters, .. } => voters.clone(),
            _ => self.all[leader].view.voters.iter().map(|node| node.0).collect(),
        };

        let remaining = voters.iter().filter(|voter| Some(**voter) != leaving);
        let cannot_work = |n: usize| self.all[n].condition.unrepaired || self.all[n].is_lost();
        let unrepaired = |id: &&u64| self.at(**id).is_some_and(cannot_work);
        let lost = remaining.clone().filter(unrepaired).count();
        let total = remaining.count();
        lost == 0 || 2 * (total - lost) > total
    }
}

/// Creates the host at index `n`, whose node has not booted yet.
fn host_of(schedule: &Schedule, kind: &Kind, n: usize, shadowed: bool) -> Host {
    let id = NodeId(n as u64 + 1);
    let drift_ppb = schedule.drift_ppb.get(n).copied().unwrap_or(0);
    let clock = Clock::new(origin(n), drift_ppb);
    let is_old = schedule.plan.versions.old.contains(&id.0);
    let level = if is_old { Options::LEVEL_MAX - 1 } else { Options::LEVEL_MAX };

    let mut host = Host::new(id, clock, shadowed, level);
    host.overrides = NodeOverrides::of(schedule, id.0, kind.promises.operable);
    host
}
