//! One group in the catalogue, and the changes that hosts make to it.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use bytes::Bytes;
use raft_core::{ClusterId, Incarnation, LogIndex, NodeId};
use serde::{Deserialize, Serialize};

use super::{Context, History, Placement};
use crate::engine::network::frame::Seat;

/// The most lost replicas that a row remembers for one host.
const PREDECESSORS_MAX: usize = 8;
/// The most retired replicas that a row remembers for one host.
const RETIRED_MAX: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct Row {
    pub(in crate::engine) name: String,
    /// The index of the entry that has created the row or restarted its creation, which tells groups
    /// with the same name apart.
    pub(in crate::engine) generation: LogIndex,
    pub(in crate::engine) phase: Phase,
    /// The replicas that may hold data of the group. A lost one stays here until it is replaced.
    pub(in crate::engine) holders: BTreeMap<NodeId, Holder>,
    /// The members as far as the catalogue knows them. Empty while they are unknown.
    pub(in crate::engine) members: BTreeMap<NodeId, Seat>,
    pub(in crate::engine) configuration_index: LogIndex,
    /// The group's cluster id, or 0 until a replica has reported it.
    pub(in crate::engine) cluster: ClusterId,
    /// Whether a replica has reported another cluster id. Earlier releases could create a name twice.
    pub(in crate::engine) is_split: bool,
    /// The backup from which the group has been created, or for which a restore has reserved the row.
    pub(in crate::engine) backup_id: Option<u64>,
    /// The index that `configuration_index` must reach before `members` is reliable, because a group changes
    /// its members without the catalogue. A departing voter raises this index to that of its newest
    /// configuration, or to `configuration_index + 1` if that configuration is unknown.
    pub(super) departed_index: LogIndex,
    /// The latest replicas on each host that have been drained or replaced. The database of one may still
    /// be there, or may return with an old copy of the volume.
    retired: BTreeMap<NodeId, Vec<Incarnation>>,
    /// Present if the hosts open the group by themselves. A snapshot has this field and the next among its
    /// additions.
    #[serde(skip)]
    pub(in crate::engine) placement: Option<Placement>,
    /// The hosts that are to become voters and have not entered the row, because they were down when the
    /// group was created.
    #[serde(skip)]
    pub(in crate::engine) awaited: BTreeSet<NodeId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) enum Phase {
    /// The plan of each holder that is not doomed. No replica has data yet.
    Creating(BTreeMap<NodeId, Plan>),
    /// Only these replicas may bootstrap the group. There are none if it is older than its row, or
    /// has been recovered.
    Live {
        initial: Vec<(NodeId, Incarnation)>,
        /// The digests of the initial members' schemas, which are compatible with each other.
        schemas: BTreeSet<u64>,
    },
    /// The row remains until its holders have deleted their data, or the next generation takes them over.
    Deleted,
}

impl Phase {
    /// The phase of an existing group that no replica may bootstrap.
    pub(super) const WITHOUT_INITIAL_MEMBERS: Self =
        Self::Live { initial: Vec::new(), schemas: BTreeSet::new() };
}

/// Everything that the initial members of a group must agree on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct Plan {
    /// The initial members, in ascending order.
    pub(in crate::engine) members: Vec<NodeId>,
    pub(in crate::engine) settings: Bytes,
    pub(in crate::engine) backup_id: Option<u64>,
    /// Whether the host's application has listed the members. The hosts need not agree on this.
    pub(in crate::engine) is_explicit: bool,
    /// The digest of the replica's schema.
    pub(in crate::engine) schema: u64,
    /// The digests of other schemas that the replica has found compatible with its own.
    pub(in crate::engine) compatible: BTreeSet<u64>,
}

impl Plan {
    /// Returns whether the replica with this plan is known to read what the `other` one writes.
    pub(in crate::engine) fn accepts_types_of(&self, other: &Self) -> bool {
        self.schema == other.schema || self.compatible.contains(&other.schema)
    }

    /// Returns whether the members that are `present` all have this plan among `plans`. Of a backup for which
    /// the row is `reserved`, only a majority needs a copy, because a disk may have been replaced since the
    /// restore.
    fn is_agreed(
        &self,
        present: &[NodeId],
        plans: &BTreeMap<NodeId, Self>,
        reserved: Option<u64>,
    ) -> bool {
        let backup_id = reserved.or(self.backup_id);
        let offers = || present.iter().map(|member| plans.get(member));
        let agrees = |other: &Self| {
            other.members == self.members
                && other.settings == self.settings
                && other.backup_id.or(reserved) == backup_id
                && offers().flatten().all(|third| other.accepts_types_of(third))
        };

        let copies = offers().flatten().filter(|other| other.backup_id == backup_id).count();
        offers().all(|other| other.is_some_and(agrees)) && 2 * copies > present.len()
    }
}

/// The replica of a group on one host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct Holder {
    /// 0 if the replica has not been opened since an earlier release stored it, or since its invitation.
    pub(in crate::engine) incarnation: Incarnation,
    /// The role that the replica is to get. It outlasts the loss of the replica, because the group's
    /// configuration forgets a role while it replaces a member.
    pub(in crate::engine) claim: Option<Seat>,
    /// The lost replicas whose place this one takes, until it has its role.
    pub(in crate::engine) predecessors: Vec<Incarnation>,
    /// Whether the host must delete the replica, which may belong to an earlier generation.
    pub(in crate::engine) is_doomed: bool,
    /// Whether the host has lost this incarnation.
    pub(in crate::engine) is_lost: bool,
    /// The member whose place a drain gives to this replica, until that member has been removed.
    pub(in crate::engine) replaces: Option<NodeId>,
    /// Whether a recovery has left the replica out. It must not run, but keeps its data until it is
    /// deleted, because it may have writes that the recovery has lost.
    pub(in crate::engine) is_given_up: bool,
}

/// A change of one row. Its replica is the one on the proposing host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) enum Change {
    /// An empty replica offers to be an initial member.
    Create { name: String, incarnation: Incarnation, plan: Plan },
    /// An empty replica is about to receive data from the group's leader.
    Enter { generation: LogIndex, incarnation: Incarnation, claim: Option<Seat> },
    /// The replica has the role that it has claimed.
    Settle(Incarnation),
    /// The replica may have data that is older than the catalogue. Unknown values are 0.
    Adopt { name: String, incarnation: Incarnation, cluster: ClusterId },
    /// The replica is about to be deleted, even if its host crashes first. The index is that of its
    /// newest configuration, if the host knows it.
    Doom(Option<LogIndex>),
    /// The replica has been deleted.
    Leave,
    /// The group has committed the configuration at `index`.
    Members { cluster: ClusterId, index: LogIndex, members: BTreeMap<NodeId, Seat> },
    /// An operator deletes this generation of the group.
    Delete(LogIndex),
    /// The cluster has been restored, and the group may be created only from this backup.
    Reserve { name: String, backup_id: u64 },
    /// An operator wants the host `to` to get the role of the member `from`.
    Invite { generation: LogIndex, from: NodeId, to: NodeId },
    /// An operator wants this former member to delete its replica.
    Evict { generation: LogIndex, host: NodeId },
    /// The host has lost the replica.
    Lose(Incarnation),
    /// An operator has recovered the replica from a lost majority.
    Recover(History),
    /// The group has removed the replica before it had the role that it has claimed.
    Withdraw(Incarnation),
    /// An empty replica that its host has opened by itself offers to be an initial member. Unlike `Create`,
    /// this cannot bring back a group that has been deleted meanwhile.
    Offer { generation: LogIndex, incarnation: Incarnation, plan: Plan },
    /// The replica has offered to be an initial member, and these other members are down.
    Excuse(Vec<NodeId>),
}

impl Holder {
    /// Returns whether the replica may take part in its group.
    pub(in crate::engine) const fn is_wanted(&self) -> bool {
        !self.is_doomed && !self.is_given_up
    }

    /// Returns whether the replica has its data and its role, as far as the catalogue knows.
    pub(in crate::engine) const fn is_intact(&self) -> bool {
        self.is_wanted() && !self.is_lost && self.claim.is_none() && self.predecessors.is_empty()
    }

    /// Returns whether this may be the replica with `incarnation`. One of an earlier release is registered
    /// without its incarnation.
    pub(in crate::engine) fn may_be(&self, incarnation: Incarnation) -> bool {
        self.incarnation == incarnation || self.incarnation == Incarnation(0) && !self.is_invited()
    }

    /// Returns whether the host is to become a member, and has not opened the group yet.
    pub(in crate::engine) fn is_invited(&self) -> bool {
        self.incarnation == Incarnation(0) && self.claim.is_some()
    }
}

impl Change {
    /// Returns the row that results from this change of `row`.
    pub(super) fn apply(self, row: Option<Row>, context: &Context<'_>) -> Option<Row> {
        let mut row = match (row, &self) {
            (Some(mut row), Self::Create { name, .. }) if context.may_create && row.has_ended() => {
                row.begin_again(name, context.index);
                row
            }
            (Some(row), _) => row,
            (None, Self::Create { name, .. }) if context.may_create => {
                Row::new(name, context.index)
            }
            (None, Self::Adopt { name, .. }) if !context.may_create => {
                Row::new(name, context.index)
            }
            (None, Self::Reserve { name, backup_id }) if !context.may_create => {
                Row { backup_id: Some(*backup_id), ..Row::new(name, context.index) }
            }
            (None, _) => return None,
        };

        let host = context.host;
        let is_doomed = row.holders.get(&host).is_some_and(|holder| holder.is_doomed);
        let is_given_up = row.holders.get(&host).is_some_and(|holder| holder.is_given_up);
        match self {
            Self::Doom(newest) => {
                row.note_departure(host, newest);
                row.doom(host);
            }
            Self::Leave => row.leave(host),
            Self::Delete(generation) if generation == row.generation => row.delete(),
            Self::Invite { generation, from, to } if generation == row.generation => {
                row.invite(from, to)
            }
            Self::Evict { generation, host } if generation == row.generation => row.evict(host),
            Self::Create { .. } if !context.may_create => {}
            // The replica may belong to an earlier generation.
            _ if is_doomed => {}
            Self::Members { .. } | Self::Adopt { .. } if is_given_up => {}
            Self::Adopt { incarnation, .. }
                if context.may_create && !row.lists(host, incarnation) => {}
            Self::Create { name, .. } | Self::Adopt { name, .. } if name != row.name => {}
            Self::Create { incarnation, plan, .. } => row.offer(context, incarnation, plan),
            Self::Offer { generation, incarnation, plan }
                if generation == row.generation && row.expects(host) =>
            {
                row.offer(context, incarnation, plan);
            }
            Self::Excuse(absent) => row.start_without(host, &absent),
            Self::Enter { generation, incarnation, claim } if generation == row.generation => {
                row.enter(host, incarnation, claim);
            }
            Self::Settle(incarnation) => row.settle(host, incarnation),
            Self::Withdraw(incarnation) => row.withdraw(host, incarnation),
            Self::Adopt { incarnation, cluster, .. } => row.adopt(host, incarnation, cluster),
            Self::Lose(incarnation) => row.lose(host, incarnation),
            Self::Recover(history) => row.recover(&history),
            Self::Members { cluster, index, members } => row.report(cluster, index, members),
            Self::Enter { .. }
            | Self::Offer { .. }
            | Self::Delete(_)
            | Self::Reserve { .. }
            | Self::Invite { .. }
            | Self::Evict { .. } => {}
        }

        let is_needed = row.forget_removed_hosts(context.hosts);
        is_needed.then_some(row)
    }
}

impl Row {
    pub(super) fn new(name: &str, generation: LogIndex) -> Self {
        Self {
            name: name.into(),
            generation,
            phase: Phase::Creating(BTreeMap::new()),
            holders: BTreeMap::new(),
            members: BTreeMap::new(),
            configuration_index: LogIndex::ZERO,
            cluster: ClusterId(0),
            is_split: false,
            backup_id: None,
            departed_index: LogIndex::ZERO,
            retired: BTreeMap::new(),
            placement: None,
            awaited: BTreeSet::new(),
        }
    }

    /// Replaces a group that has ended with a new one, which inherits the replicas that are to be deleted.
    pub(super) fn begin_again(&mut self, name: &str, generation: LogIndex) {
        *self = Self { holders: mem::take(&mut self.holders), ..Self::new(name, generation) };
    }

    /// Starts a new generation unless a creation is in progress, because an earlier one may have been deleted.
    pub(super) fn begin_attempt(&mut self, generation: LogIndex) {
        if self.is_being_deleted() {
            self.generation = generation;
        }
    }

    /// Returns whether the row remains only until its hosts have deleted their replicas.
    pub(in crate::engine) fn is_being_deleted(&self) -> bool {
        match &self.phase {
            Phase::Creating(plans) => plans.is_empty() && !self.is_ordered(),
            Phase::Live { .. } => false,
            Phase::Deleted => true,
        }
    }

    /// Returns whether a restore or an operator has asked for a group that has not been created yet.
    const fn is_ordered(&self) -> bool {
        self.is_reserved() || matches!(self.phase, Phase::Creating(_)) && self.placement.is_some()
    }

    pub(in crate::engine) const fn is_live(&self) -> bool {
        matches!(self.phase, Phase::Live { .. })
    }

    /// Returns whether the group has been deleted, and its remaining replicas cannot form a quorum.
    ///
    /// A majority of the voters must have left without knowing a newer configuration. Half is not
    /// enough, because the other half can remove one of them on its own.
    pub(in crate::engine) fn has_ended(&self) -> bool {
        let voters = || self.members.iter().filter(|(_, seat)| seat.is_voter);
        let remaining = voters().filter(|(host, _)| self.holders.contains_key(host));
        self.phase == Phase::Deleted
            && self.knows_members()
            && 2 * remaining.count() < voters().count()
    }

    fn knows_members(&self) -> bool {
        !self.members.is_empty() && self.departed_index <= self.configuration_index
    }

    /// Returns whether the replica with this `incarnation` on `host` may hold data of this group, and
    /// has not been given up.
    pub(in crate::engine) fn lists(&self, host: NodeId, incarnation: Incarnation) -> bool {
        let holder =
            self.holders.get(&host).filter(|holder| !holder.is_invited() && !holder.is_given_up);
        holder.is_some_and(|holder| {
            holder.incarnation == Incarnation(0) || holder.incarnation >= incarnation
        })
    }

    /// Returns whether the request of a `candidate` of this `cluster` shows who the voters are, because the
    /// row does not. A group that is older than its row may have been bootstrapped by only a minority.
    pub(in crate::engine) fn may_elect_without_initial(
        &self,
        candidate: NodeId,
        cluster: ClusterId,
    ) -> bool {
        self.phase == Phase::WITHOUT_INITIAL_MEMBERS
            && self.holders.get(&candidate).is_some_and(Holder::is_intact)
            && self.may_have_cluster(cluster)
    }

    /// Returns the plans of other hosts that have `host` among their initial members.
    pub(in crate::engine) fn plans_with(&self, host: NodeId) -> impl Iterator<Item = &Plan> {
        let plans = if let Phase::Creating(plans) = &self.phase { Some(plans) } else { None };
        let others = plans.into_iter().flatten().filter(move |(other, _)| **other != host);
        others.map(|(_, plan)| plan).filter(move |plan| plan.members.contains(&host))
    }

    /// Returns the members that `host` is to propose if its application lists none. Hosts that copied
    /// each other's default could swap their plans forever.
    pub(in crate::engine) fn members_listed_with(&self, host: NodeId) -> Option<&[NodeId]> {
        Some(&self.plans_with(host).find(|plan| plan.is_explicit)?.members)
    }

    /// Returns the holder on `host` if it has this incarnation, and is neither doomed nor given up.
    pub(in crate::engine) fn holder(
        &self,
        host: NodeId,
        incarnation: Incarnation,
    ) -> Option<&Holder> {
        self.holders
            .get(&host)
            .filter(|holder| holder.incarnation == incarnation && holder.is_wanted())
    }

    /// Returns whether the group may count on the replica that `host` has or has lost.
    pub(in crate::engine) fn needs(&self, host: NodeId) -> bool {
        let Some(holder) = self.holders.get(&host) else { return false };
        let may_be_member = !self.knows_members() || self.members.contains_key(&host);
        self.is_live() && holder.is_wanted() && (may_be_member || holder.claim.is_some())
    }

    /// Returns whether `host` has lost a replica that is no member, as far as the catalogue knows. The
    /// holder stays, because it counts again if the members turn out to be in doubt.
    pub(in crate::engine) fn has_lost_former_member(&self, host: NodeId) -> bool {
        self.holders.get(&host).is_some_and(|holder| holder.is_lost && holder.is_wanted())
            && !self.needs(host)
    }

    /// Drops the holders that are not among `hosts`, unless they may have data of a group that lives
    /// on. A host is also missing there for a moment while it is repaired, and then needs its holder
    /// and its retired replicas to recognise its database. Returns whether the row is still needed.
    pub(super) fn forget_removed_hosts(&mut self, hosts: &[NodeId]) -> bool {
        let is_present = |host: &NodeId| hosts.contains(host) || self.needs(*host);
        let has_data = |holder: &Holder| !holder.is_doomed && !holder.is_invited();
        let mut holders = self.holders.iter();
        let lives_on =
            self.is_live() && holders.any(|(host, holder)| is_present(host) && has_data(holder));

        let mut removed = Vec::new();
        for (host, holder) in &self.holders {
            if !(is_present(host) || lives_on && has_data(holder)) {
                removed.push(*host);
            }
        }

        for host in removed {
            self.note_departure(host, None);
            self.leave(host);
        }
        self.retired.retain(|host, _| hosts.contains(host) || self.holders.contains_key(host));
        self.is_ordered() || !self.holders.is_empty()
    }

    pub(in crate::engine) const fn is_reserved(&self) -> bool {
        matches!(self.phase, Phase::Creating(_)) && self.backup_id.is_some()
    }

    fn invite(&mut self, from: NodeId, to: NodeId) {
        if !self.is_live() || self.holders.contains_key(&to) && !self.has_lost_former_member(to) {
            return;
        }
        let Some(seat) = self.members.get(&from).copied() else {
            if self.awaited.remove(&from) {
                self.holders.insert(to, Holder { claim: Some(Seat::VOTER), ..Holder::default() });
            }
            return;
        };

        // An earlier invitation has gone to a host that no longer runs.
        self.holders.retain(|_, holder| holder.replaces != Some(from) || !holder.is_invited());
        for holder in self.holders.values_mut() {
            if holder.replaces == Some(from) {
                holder.replaces = None;
            }
        }
        self.holders
            .insert(to, Holder { claim: Some(seat), replaces: Some(from), ..Holder::default() });
    }

    fn evict(&mut self, host: NodeId) {
        self.awaited.remove(&host);
        if self.is_live() && self.knows_members() && !self.members.contains_key(&host) {
            if let Some(holder) = self.holders.get(&host)
                && !holder.is_invited()
            {
                self.retire(host, holder.incarnation);
            }
            self.doom(host);
        }
    }

    fn retire(&mut self, host: NodeId, incarnation: Incarnation) {
        let retired = self.retired.entry(host).or_default();
        if retired.contains(&incarnation) {
            return;
        }

        if retired.len() == RETIRED_MAX {
            retired.remove(0);
        }
        retired.push(incarnation);
    }

    /// Returns the replicas on `host` whose database a new replica may overwrite.
    pub(in crate::engine) fn earlier_replicas(&self, host: NodeId) -> Vec<Incarnation> {
        let mut replicas = self.retired.get(&host).cloned().unwrap_or_default();
        if let Some(holder) = self.holders.get(&host).filter(|holder| !holder.is_doomed) {
            replicas.extend(&holder.predecessors);
            replicas.push(holder.incarnation);
        }
        replicas
    }

    fn lose(&mut self, host: NodeId, incarnation: Incarnation) {
        if let Some(holder) = self.holders.get_mut(&host)
            && holder.incarnation == incarnation
        {
            holder.is_lost = true;
        }
    }

    fn offer(&mut self, context: &Context<'_>, incarnation: Incarnation, plan: Plan) {
        if !matches!(self.phase, Phase::Creating(_)) {
            return;
        }
        self.begin_attempt(context.index);

        let host = context.host;
        self.holders.insert(host, Holder { incarnation, ..Holder::default() });
        if let Phase::Creating(plans) = &mut self.phase {
            plans.insert(host, plan);
        }
        self.start_without(host, &[]);
    }

    /// Returns the members in the plan of `host` other than the `absent` ones, if they are a majority and
    /// agree with that plan.
    pub(in crate::engine) fn initial_members(
        &self,
        host: NodeId,
        absent: &[NodeId],
    ) -> Option<Vec<NodeId>> {
        let Phase::Creating(plans) = &self.phase else { return None };
        let plan = plans.get(&host)?;
        let mut present = plan.members.clone();
        present.retain(|member| !absent.contains(member));

        let is_majority = 2 * present.len() > plan.members.len();
        (is_majority && plan.is_agreed(&present, plans, self.backup_id)).then_some(present)
    }

    /// Makes the group live with the plan of `host`, if its members other than the `absent` ones agree.
    fn start_without(&mut self, host: NodeId, absent: &[NodeId]) {
        let Some(present) = self.initial_members(host, absent) else { return };
        let Phase::Creating(plans) = &self.phase else { return };
        let plan = &plans[&host];
        let schemas = present.iter().map(|member| plans[member].schema).collect();

        self.backup_id = self.backup_id.or(plan.backup_id);
        self.awaited = plan.members.iter().copied().filter(|host| absent.contains(host)).collect();
        self.holders.retain(|host, holder| present.contains(host) || holder.is_doomed);
        self.members = present.iter().map(|host| (*host, Seat::VOTER)).collect();
        let holders = self.holders.iter().filter(|(_, holder)| !holder.is_doomed);
        let initial = holders.map(|(host, holder)| (*host, holder.incarnation)).collect();
        self.phase = Phase::Live { initial, schemas };
    }

    fn enter(&mut self, host: NodeId, incarnation: Incarnation, claim: Option<Seat>) {
        if !self.is_live() {
            return;
        }
        self.awaited.remove(&host);
        let Some(holder) = self.holders.get_mut(&host) else {
            self.holders.insert(host, Holder { incarnation, claim, ..Holder::default() });
            return;
        };

        // Incarnations grow, so an old copy of a directory cannot displace the successor of its replica.
        if incarnation <= holder.incarnation {
            return;
        }

        if holder.predecessors.len() == PREDECESSORS_MAX {
            holder.predecessors.remove(1); // A database most likely belongs to the first.
        }
        if !holder.is_invited() {
            holder.predecessors.push(holder.incarnation);
        }

        holder.incarnation = incarnation;
        holder.is_lost = false;
        holder.is_given_up = false;
        holder.claim = holder.claim.or(claim);
    }

    fn settle(&mut self, host: NodeId, incarnation: Incarnation) {
        let holder = self.holders.get_mut(&host).filter(|holder| holder.incarnation == incarnation);
        let Some(holder) = holder else { return };
        let predecessors = mem::take(&mut holder.predecessors);

        // The leader's report may arrive later, and the group counts on the replica from now on.
        if let Some(seat) = holder.claim.take()
            && !self.members.is_empty()
        {
            self.members.entry(host).or_insert(seat);
        }

        for predecessor in predecessors {
            self.retire(host, predecessor);
        }
    }

    fn withdraw(&mut self, host: NodeId, incarnation: Incarnation) {
        if let Some(holder) = self.holders.get_mut(&host)
            && holder.incarnation == incarnation
        {
            holder.claim = None;
            holder.replaces = None;
        }
    }

    fn adopt(&mut self, host: NodeId, incarnation: Incarnation, cluster: ClusterId) {
        match self.phase {
            Phase::Creating(_) => {
                self.holders.retain(|_, holder| holder.is_doomed);
                self.phase = Phase::WITHOUT_INITIAL_MEMBERS;
            }
            Phase::Live { .. } => {}
            Phase::Deleted => return,
        }

        let holder = self.holders.entry(host).or_default();
        holder.incarnation = holder.incarnation.max(incarnation);
        self.note_cluster(cluster);
    }

    /// Records the `newest` configuration of a voter on `host`, which is about to leave the row.
    fn note_departure(&mut self, host: NodeId, newest: Option<LogIndex>) {
        let is_voter = self.members.get(&host).is_some_and(|seat| seat.is_voter);
        if !is_voter {
            return;
        }
        let Some(holder) = self.holders.get(&host) else { return };

        // A lost replica may have stored more than its successor.
        let is_original = !holder.is_lost && holder.predecessors.is_empty();
        let index = match newest {
            Some(index) if is_original => index,
            _ => self.configuration_index.next(),
        };
        self.departed_index = self.departed_index.max(index);
    }

    fn doom(&mut self, host: NodeId) {
        if let Phase::Creating(plans) = &mut self.phase {
            plans.remove(&host);
        }
        if let Some(holder) = self.holders.get_mut(&host) {
            holder.is_doomed = true;
        }
    }

    fn leave(&mut self, host: NodeId) {
        self.doom(host);
        self.holders.remove(&host);

        let is_empty = |(host, holder): (&NodeId, &Holder)| {
            holder.is_doomed || holder.is_invited() || self.has_lost_former_member(*host)
        };
        if self.is_live() && self.holders.iter().all(is_empty) {
            self.delete();
        }
    }

    fn report(&mut self, cluster: ClusterId, index: LogIndex, members: BTreeMap<NodeId, Seat>) {
        if !self.is_live() {
            return;
        }

        self.note_cluster(cluster);
        if cluster == self.cluster && index > self.configuration_index {
            self.configuration_index = index;
            for holder in self.holders.values_mut() {
                if holder.replaces.is_some_and(|old| !members.contains_key(&old)) {
                    holder.replaces = None;
                }
            }
            self.members = members;
        }
    }

    fn note_cluster(&mut self, cluster: ClusterId) {
        if self.cluster == ClusterId(0) {
            self.cluster = cluster;
        }
        self.is_split |= cluster != self.cluster && cluster != ClusterId(0);
    }

    fn delete(&mut self) {
        self.phase = match self.phase {
            Phase::Creating(_) => Phase::Creating(BTreeMap::new()),
            Phase::Live { .. } | Phase::Deleted => Phase::Deleted,
        };
        self.backup_id = None;
        self.placement = None;
        self.awaited.clear();
        self.holders.values_mut().for_each(|holder| holder.is_doomed = true);
    }
}
