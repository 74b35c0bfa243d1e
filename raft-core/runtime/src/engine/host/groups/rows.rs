//! Keeping the replicas of a host and their rows in the catalogue in agreement.

use std::collections::BTreeSet;

use raft_core::{ClusterId, GroupId, Incarnation, NodeId, Role};

use super::{
    Io,
    entrance::Entrance,
    leaders::Ambition,
    member::Member,
    record::Record,
    recovered::unconverted,
    registrar::{Mode, News},
    table::Table,
};
use crate::{
    Error, GroupConfig, Result,
    engine::{
        Decision,
        catalogue::{Change, Holder, Row},
        network::frame::Seat,
    },
};

impl Io<'_> {
    /// Returns whether this host is a member of the cluster, or is about to be one. While it catches up,
    /// it passes configurations that lack it.
    fn belongs_to_hosts(&self) -> bool {
        let has_data = !self.hosts.configuration_in_force_ref().is_blank();
        !self.shared.is_removed && (has_data || self.host.is_repairing || self.host.awaits_addition)
    }

    /// Returns whether the deletion of the replica `id` needs the catalogue for its next step.
    pub(super) fn must_wait_for_catalogue(&self, id: GroupId) -> bool {
        let registrar = &self.shared.registrar;
        self.belongs_to_hosts() && (registrar.mode == Mode::Unknown || registrar.is_departing(id))
    }

    /// Submits a step of a deletion. A host that is not a member cannot change the catalogue.
    pub(super) fn record_departure(&mut self, id: GroupId, change: Change) {
        if self.shared.registrar.has_catalogue() && self.belongs_to_hosts() {
            self.shared.registrar.submit(id, change);
        }
    }
}

impl Table {
    pub(super) fn on_catalogue_news(&mut self, news: News, io: &mut Io<'_>) {
        let mut groups = news.groups;
        if news.concerns_all {
            groups.extend(self.entries.keys().chain(self.stored.keys()));
            groups.extend(held_by(io.hosts.id(), io));
            groups
                .extend(io.shared.restore.iter().flat_map(|restore| restore.archive.groups.keys()));
        }

        for id in groups {
            if let Some(member) = self.touch_member(id) {
                member.must_check_row = true;
                member.restart_application(io);
                if news.has_preference {
                    member.ambition = Ambition::Undecided;
                }
            }
            if io.shared.registrar.mode == Mode::Current {
                let row = io.shared.registrar.row(id);
                io.follow_restore(id, row.as_ref());
                self.follow_row(id, row.as_ref(), io);
                self.update_wanted(id, row.as_ref(), io);
            }
            self.follow_recovery(id, io);
        }
    }

    /// Asks the catalogue to accept a recovered replica, and lets the replica check the result.
    fn follow_recovery(&mut self, id: GroupId, io: &mut Io<'_>) {
        let record = self.stored.get(&id).and_then(|stored| stored.record.as_ref());
        let Some(recovered) = record.and_then(Record::pending_recovery) else { return };
        self.to_load_later.insert(id);

        let registrar = &mut io.shared.registrar;
        if registrar.knows_rows_of(io.hosts.id())
            && !registrar.is_departing(id)
            && let Some(change) = registrar.row(id).and_then(|row| recovered.change_for(&row))
        {
            registrar.submit(id, change);
        }
    }

    /// Acts on the row of the group `id`, as far as that does not need a running replica.
    fn follow_row(&mut self, id: GroupId, row: Option<&Row>, io: &mut Io<'_>) {
        let me = io.hosts.id();
        let record = self.stored.get(&id).and_then(|stored| stored.record.as_ref());
        self.lost.remove(&id);
        self.lost_former.remove(&id);
        self.invited.remove(&id);
        if io.shared.registrar.is_departing(id) {
            return; // The row describes a replica that is about to be deleted, or has been.
        }

        let Some((row, holder)) = row.and_then(|row| Some((row, row.holders.get(&me)?))) else {
            let is_registering =
                !io.shared.registrar.read(|catalogue| catalogue.has_registered(me));
            if let Some(record) = record
                && is_registering
                && !record.is_blank
            {
                let name = record.name.clone();
                let incarnation = record.incarnation;
                let change = Change::Adopt { name, incarnation, cluster: ClusterId(0) };
                io.shared.registrar.submit(id, change);
            }
            return;
        };

        let is_missing = record.is_none() && !self.entries.contains_key(&id);
        if holder.is_doomed {
            self.obey_deletion(id, &row.name, io);
        } else if holder.is_invited() {
            self.invited.insert(id, row.name.clone());
        } else if row.needs(me) && is_being_replaced(holder, record) {
            self.lost.insert(id, row.name.clone());
            if !holder.is_lost
                && record.is_none_or(|record| record.incarnation != holder.incarnation)
            {
                io.outbox.decide_in(&row.name, Decision::ReplicaLost);
                io.shared.registrar.submit(id, Change::Lose(holder.incarnation));
            }
        } else if is_missing && row.is_live() && holder.is_wanted() {
            self.lost_former.insert(id);
            if !holder.is_lost {
                io.shared.registrar.submit(id, Change::Lose(holder.incarnation));
            }
        } else if is_missing {
            io.shared.registrar.submit(id, Change::Leave);
        }
    }

    /// Opens the group `id` if the cluster needs a replica here, or asks the application to do so.
    pub(super) fn update_wanted(&mut self, id: GroupId, row: Option<&Row>, io: &Io<'_>) {
        let me = io.hosts.id();
        let is_planned =
            row.is_some_and(|row| row.plans_with(me).next().is_some() || row.awaited.contains(&me));
        if !is_planned && row.is_none_or(|row| row.is_live() && !row.holders.contains_key(&me)) {
            self.displaced.remove(&id);
        }

        let is_expected = row.is_some_and(|row| row.expects(me))
            && !(io.shared.is_removed || self.is_retiring())
            && !self.entries.contains_key(&id);
        if is_expected
            && let Some(machines) = &io.shared.machines
            && let Some(Row { name, placement: Some(placement), .. }) = row
        {
            self.open_placed(id, GroupConfig::placed(name, placement.idles), machines, me);
            return;
        }

        let is_needed = is_expected
            || self.lost.contains_key(&id)
            || self.invited.contains_key(&id)
            || !io.shared.is_removed && self.suspended.contains(&id)
            || is_planned && self.displaced.contains(&id);
        if let Some(row) = row
            && is_needed
            && !self.entries.contains_key(&id)
        {
            self.wanted.insert(id, row.name.clone());
        } else {
            self.wanted.remove(&id);
        }
    }

    fn obey_deletion(&mut self, id: GroupId, name: &str, io: &mut Io<'_>) {
        let entry = self.entry_for_deletion(id, name);
        if entry.must_delete {
            return;
        }

        entry.must_delete = true;
        if entry.channel.is_some() {
            self.displaced.insert(id);
        }
        io.outbox.decide_in(name, Decision::ReplicaDoomed);
    }
}

/// Returns the error of a replica of the group `name` that the catalogue no longer lists.
pub(super) fn given_up(name: &str) -> Error {
    Error::Declined(format!(
        "the cluster has given up this replica of the group `{name}`, because its host was removed \
         or the group was recovered without it. Back it up from the stopped host if you need its \
         data, and call `Runtime::delete` before you open the group here again"
    ))
}

/// Returns the groups of which `host` has a replica, or is to open one.
fn held_by(host: NodeId, io: &Io<'_>) -> BTreeSet<GroupId> {
    io.shared.registrar.read(|catalogue| {
        let rows = catalogue.rows().iter();
        rows.filter(|(_, row)| row.holders.contains_key(&host) || row.expects(host))
            .map(|(id, _)| *id)
            .collect()
    })
}

/// Returns whether the host has lost a replica whose successor does not have its role yet.
fn is_being_replaced(holder: &Holder, record: Option<&Record>) -> bool {
    let is_known = holder.incarnation != Incarnation(0);
    let is_lost = record.is_none_or(|record| is_known && record.incarnation > holder.incarnation);
    is_lost || !holder.predecessors.is_empty()
}

impl Member {
    /// Tells the catalogue what only a running replica knows. Fails if the replica is a leftover.
    pub(super) fn update_row(&mut self, io: &mut Io<'_>) -> Result<()> {
        let node = self.replica.node();
        if !self.must_check_row
            || io.shared.registrar.mode != Mode::Current
            || self.replica.is_blank()
        {
            return Ok(());
        }

        let row = io.shared.registrar.row(self.id);
        let is_listed =
            row.as_ref().is_some_and(|row| row.lists(node.id(), self.replica.incarnation()));
        let holder = row.as_ref().and_then(|row| row.holders.get(&node.id()));
        let is_complete = io.shared.registrar.read(|catalogue| catalogue.is_complete());

        if holder.is_some_and(|holder| holder.is_given_up) || !is_listed && is_complete {
            io.outbox.decide_in(&self.config.name, Decision::ReplicaGivenUp);
            self.is_given_up = true;
            return Err(given_up(&self.config.name));
        } else if row.as_ref().is_some_and(|row| self.has_missed_recovery(row)) {
            return Err(unconverted(&self.config.name));
        } else if node.configuration_index() > node.commit() {
            return Ok(());
        }

        self.must_check_row = false;
        let changes =
            [self.holder_change(row.as_ref()), row.and_then(|row| self.members_change(&row))];
        for change in changes.into_iter().flatten() {
            io.shared.registrar.submit(self.id, change);
        }
        Ok(())
    }

    /// Returns whether `row` expects the replica into which a recovery would have converted this one.
    fn has_missed_recovery(&self, row: &Row) -> bool {
        let node = self.replica.node();
        let converted = Incarnation(self.replica.incarnation().0.saturating_add(1));
        !row.may_have_cluster(node.origin().cluster) && row.holder(node.id(), converted).is_some()
    }

    fn holder_change(&self, row: Option<&Row>) -> Option<Change> {
        let node = self.replica.node();
        let incarnation = self.replica.incarnation();
        let cluster = node.origin().cluster;
        let holder = row.and_then(|row| row.holders.get(&node.id()));

        let is_unlisted = holder.is_none_or(|holder| holder.incarnation < incarnation);
        let is_new_split =
            |row: &Row| ![ClusterId(0), cluster].contains(&row.cluster) && !row.is_split;
        if is_unlisted || row.is_some_and(is_new_split) {
            return Some(Change::Adopt { name: self.config.name.clone(), incarnation, cluster });
        }

        let is_unsettled =
            holder.is_some_and(|holder| holder.claim.is_some() || !holder.predecessors.is_empty());
        let has_role = matches!(self.entrance, Entrance::Done);
        (is_unsettled && has_role).then_some(Change::Settle(incarnation))
    }

    /// Returns the report of the committed configuration if `row` does not have it.
    fn members_change(&self, row: &Row) -> Option<Change> {
        let node = self.replica.node();
        let index = node.configuration_index();
        if index <= row.configuration_index {
            return None;
        }

        let configuration = node.configuration_in_force_ref();
        let seat = |member| Some((member, Seat::of(member, configuration)?));
        let members = configuration.members().into_iter().filter_map(seat).collect();

        // The leader may fail before the hosts have a quorum, so the others report real changes too.
        let is_due = node.role() == Role::Leader || members != row.members;
        is_due.then(|| Change::Members { cluster: node.origin().cluster, index, members })
    }
}
