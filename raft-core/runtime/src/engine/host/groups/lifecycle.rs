//! The stages of a named replica, from its opening to its closing or deletion.

use std::{collections::BTreeMap, mem};

use bytes::Bytes;
use raft_core::{GroupId, Instant, LogIndex};

use super::{
    Io,
    dormant::{Dormant, NewReplica, Release, SeedResult},
    log::Done,
    member::Member,
    record::{Record, Stored},
    registrar::Mode,
    removal::removed_host,
    table::Table,
};
use crate::{
    Error, GroupConfig, Result,
    boundary::contain,
    engine::{
        Decision, Queue,
        catalogue::Change,
        client::ReplicaNews,
        group::{Conflict, FinalStateJob, Group},
        host::lifecycle::leadership_events::LeadershipEvents,
    },
    request::{
        call::{Reply, complete},
        group::NameGuard,
    },
    store::{Update, group_id},
};

/// The most callers that may wait for one deletion.
const DELETIONS_MAX: usize = 64;

/// Each stage after `Loading`, except `Running`, ends only when the replica has no work in flight.
pub(super) enum Stage {
    Queued(Box<dyn Dormant>),
    /// The replica waits for its journal and then, without its state machine, for its snapshot.
    Loading(Option<Box<dyn Dormant>>),
    Booting(Box<dyn Group>, Box<SeedResult>),
    Running(Box<Member>),
    Ended(Result<()>),
    /// The catalogue records the deletion first, so that a restart completes it.
    Dooming,
    DeletingLog,
    DeletingFiles,
    /// The data is gone, and the catalogue still lists the replica.
    Leaving,
}

pub(super) struct Entry {
    pub(super) config: GroupConfig,
    /// The channel of the replica's handle. `None` if the host has opened the replica by itself, or if the
    /// entry exists only for a deletion.
    pub(super) channel: Option<u64>,
    guard: Option<NameGuard>,
    pub(super) stage: Stage,
    /// `None` unless the replica has been started, and can start again during a repair.
    pub(super) release: Option<Release>,
    /// The number of unfinished saves and other jobs of this replica, except those that load it.
    pub(super) in_flight: usize,
    pub(super) is_ready: bool,
    pub(super) timer: Option<Instant>,
    /// Whether the handle has put requests into the loopback.
    pub(super) has_requests: bool,
    pub(super) leadership: LeadershipEvents,
    pub(super) must_close: bool,
    /// Whether the replica has stopped for the removal of its host.
    pub(super) is_suspended: bool,
    /// The index of the replica's configuration at the end of its last turn, unless it had no data.
    configuration_index: Option<LogIndex>,
    pub(super) must_delete: bool,
    /// The callers that wait for the deletion.
    deletions: Vec<Reply<()>>,
}

impl Entry {
    pub(super) fn new(
        config: GroupConfig,
        handle: Option<(u64, NameGuard)>,
        stage: Stage,
    ) -> Box<Self> {
        let (channel, guard) = handle.unzip();
        Box::new(Self {
            config,
            channel,
            guard,
            stage,
            release: None,
            in_flight: 0,
            is_ready: false,
            timer: None,
            has_requests: false,
            leadership: LeadershipEvents::default(),
            must_close: false,
            is_suspended: false,
            configuration_index: None,
            must_delete: false,
            deletions: Vec::new(),
        })
    }

    /// Returns the entry with which the same handle continues on an empty store.
    pub(super) fn restarted(self, machine: Box<dyn Dormant>) -> Box<Self> {
        let mut entry =
            Self::new(self.config, self.channel.zip(self.guard), Stage::Queued(machine));
        entry.has_requests = true;
        entry.leadership = self.leadership;
        entry
    }

    pub(super) fn name(&self) -> &str {
        &self.config.name
    }

    pub(super) fn member(&self) -> Option<&Member> {
        match &self.stage {
            Stage::Running(member) => Some(member),
            _ => None,
        }
    }

    pub(super) fn member_mut(&mut self) -> Option<&mut Member> {
        match &mut self.stage {
            Stage::Running(member) => Some(member),
            _ => None,
        }
    }

    /// Does all that the replica can do now. Returns its result once the entry is no longer needed.
    pub(super) fn advance(
        &mut self,
        id: GroupId,
        stored: &mut BTreeMap<GroupId, Stored>,
        io: &mut Io<'_>,
    ) -> Option<Result<()>> {
        let waiting_stage = loop {
            self.stage = match mem::replace(&mut self.stage, Stage::Loading(None)) {
                Stage::Running(mut member) => match self.run(&mut member, stored, io) {
                    None => break Stage::Running(member),
                    Some(result) => self.end_member(*member, result, stored, io),
                },
                Stage::Queued(_) if self.must_close => Stage::Ended(Ok(())),
                stage @ (Stage::Queued(_) | Stage::Loading(_)) => break stage,
                stage if self.in_flight > 0 => break stage,
                Stage::Booting(group, seed) => {
                    io.outbox.decide_in(&self.config.name, Decision::ReplicaStarted);
                    let record = stored.get(&id).and_then(|stored| stored.record.as_ref());
                    let config = self.config.clone();
                    let channel = self.channel.unwrap_or_default();
                    Stage::Running(Box::new(Member::new(group, config, channel, record, seed, io)))
                }
                Stage::Ended(result) if !self.must_delete => return Some(result),
                stage if io.must_wait_for_catalogue(id) => break stage,
                Stage::Ended(_) => {
                    let newest = stored
                        .get(&id)
                        .and_then(|stored| stored.record.as_ref()?.configuration_index);
                    io.record_departure(id, Change::Doom(newest));
                    Stage::Dooming
                }
                Stage::Dooming => {
                    self.update(id, Update::removing(id), io);
                    Stage::DeletingLog
                }
                Stage::DeletingLog => {
                    self.in_flight += 1;
                    io.shared.clearing.waiting.push(id);
                    Stage::DeletingFiles
                }
                Stage::DeletingFiles => {
                    stored.remove(&id);
                    self.release_name(io);
                    io.record_departure(id, Change::Leave);
                    Stage::Leaving
                }
                Stage::Leaving => return Some(Ok(())),
            };
        };

        self.stage = waiting_stage;
        None
    }

    /// Shuts `member` down, and returns the next stage.
    fn end_member(
        &mut self,
        mut member: Member,
        result: Result<()>,
        stored: &mut BTreeMap<GroupId, Stored>,
        io: &mut Io<'_>,
    ) -> Stage {
        if let Some(conflict) = Conflict::of(member.replica.node()) {
            self.change_record(member.id, stored, io, |record| record.conflict = Some(conflict));
        }
        member.end(io);

        let final_state =
            if self.records_state(&result, io) { member.replica.group.final_state() } else { None };
        self.drop_in_pool(member.id, member.replica.group, final_state, io);

        self.leadership = LeadershipEvents::default();
        self.ended(result, io)
    }

    /// Runs a turn of `member`. Returns its result if it must end.
    fn run(
        &mut self,
        member: &mut Member,
        stored: &mut BTreeMap<GroupId, Stored>,
        io: &mut Io<'_>,
    ) -> Option<Result<()>> {
        if io.shared.is_removed {
            io.outbox.decide_in(&self.config.name, Decision::ReplicaSuspended);
            self.is_suspended = true;
            return Some(Err(removed_host(self.name())));
        }

        if mem::take(&mut self.has_requests) {
            member.on_activity(io);
        }
        if self.must_close {
            member.retire(io);
        }

        let earlier_claim = member.claimed_seat();
        if let Err(error) = member.turn(io, &mut self.in_flight) {
            self.change_record(member.id, stored, io, |record| {
                record.is_given_up = member.is_given_up
            });
            return Some(Err(error));
        }

        if member.is_unwanted {
            self.must_close = true;
            self.must_delete = true;
        }
        if let Some(state) = member.unsaved_state.take() {
            self.change_record(member.id, stored, io, |record| record.final_state = state);
        }

        if mem::take(&mut member.has_unsaved_findings) {
            let findings = member.replica.group.comparer().alarm().stored().clone();
            self.change_record(member.id, stored, io, |record| record.findings = findings);
        }

        self.leadership.update(member.replica.node());
        let claim = member.claimed_seat();
        let is_blank = member.replica.is_blank();
        let index = (!is_blank).then(|| member.replica.node().configuration_index());
        let has_new_learner = member.learners.follow(member.replica.node());
        if claim != earlier_claim || index != self.configuration_index || has_new_learner {
            self.configuration_index = index;
            self.change_record(member.id, stored, io, |record| {
                record.set_claim(claim);
                record.learners.clone_from(&member.learners);
                record.is_blank = is_blank;
                record.configuration_index = index;
                record.founding = member.founding;
            });
        }
        (self.must_close && member.has_retired(io.now)).then_some(Ok(()))
    }

    /// Returns whether the next opening is to be compared with the state of a replica that has ended.
    const fn records_state(&self, result: &Result<()>, io: &Io<'_>) -> bool {
        result.is_ok() && !self.must_delete && !io.disk.is_low()
    }

    /// Drops a replica outside the engine, because freeing a large state or closing a database can
    /// take seconds.
    fn drop_in_pool(
        &mut self,
        id: GroupId,
        replica: Box<dyn Group>,
        final_state: Option<FinalStateJob>,
        io: &mut Io<'_>,
    ) {
        self.in_flight += 1;
        io.run_shared(Queue::Machine(id), false, move || {
            let drop_group = || {
                let final_state = final_state.and_then(|job| job());
                drop(replica);
                final_state
            };
            Ok(Done::Dropped(id, contain(drop_group).unwrap_or_default()))
        });
    }

    pub(super) fn ended(&self, result: Result<()>, io: &mut Io<'_>) -> Stage {
        if let Err(error) = &result {
            io.outbox
                .decide_in(&self.config.name, Decision::ReplicaStopped { error: error.clone() });
        }
        Stage::Ended(result)
    }

    pub(super) fn update(
        &mut self,
        id: GroupId,
        updates: impl IntoIterator<Item = Update>,
        io: &mut Io<'_>,
    ) {
        self.in_flight += 1;
        io.disk.next_save.update(id, updates);
    }

    /// Applies `change` to the replica's record, and saves the record if it is new or has changed.
    pub(super) fn change_record(
        &mut self,
        id: GroupId,
        stored: &mut BTreeMap<GroupId, Stored>,
        io: &mut Io<'_>,
        change: impl FnOnce(&mut Record),
    ) {
        let saved = &mut stored.entry(id).or_default().record;
        let mut record = saved.clone().unwrap_or_default();
        record.name.clone_from(&self.config.name);
        change(&mut record);

        if saved.as_ref() != Some(&record) {
            self.update(id, [record.update(id)], io);
            *saved = Some(record);
        }
    }

    /// Ends the handle of a deleted replica. Another host may learn of the departure before this one,
    /// and the application may then open the name again.
    fn release_name(&mut self, io: &mut Io<'_>) {
        self.guard = None;
        if let Some(channel) = self.channel.take() {
            io.shared.news.push((channel, ReplicaNews::Closed(Ok(()))));
        }
    }

    /// Releases the name before the deletions complete, so that their callers can open it again.
    pub(super) fn finish(self, deletion: &Result<()>) {
        drop(self.guard);
        for reply in self.deletions {
            complete(reply, deletion.clone());
        }
    }
}

impl Table {
    /// Returns the name of another group on this host that has the same id as `name`.
    fn colliding_name(&self, name: &str) -> Option<&String> {
        let id = group_id(name);
        let record = self.stored.get(&id).and_then(|stored| stored.record.as_ref());
        let stored = record.map(|record| &record.name);
        let open = self.entries.get(&id).map(|entry| &entry.config.name);
        stored.or(open).filter(|other| *other != name)
    }

    pub(super) fn open(&mut self, replica: NewReplica, channel: u64) -> Result<()> {
        let NewReplica { config, guard, machine } = replica;
        let name = &config.name;
        let id = group_id(name);
        if let Some(other) = self.colliding_name(name) {
            let reason = format!("the groups `{name}` and `{other}` have the same id; rename one");
            return Err(Error::Config(reason));
        }

        // The catalogue applies this host's departure before anything that the new replica proposes.
        let has_left =
            |entry: &Entry| matches!(entry.stage, Stage::Leaving) && entry.deletions.is_empty();
        if self.has_opened(id) {
            return Err(Error::Config(format!(
                "this host opens the group `{name}` by itself, because `Runtime::create_group` was \
                 called for it; use `Runtime::handle`"
            )));
        } else if self.entries.get(&id).is_some_and(|entry| !has_left(entry)) {
            let reason =
                format!("the group `{name}` is being deleted; open it when that has ended");
            return Err(Error::Config(reason));
        }

        self.enqueue(id, Entry::new(config, Some((channel, guard)), Stage::Queued(machine)));
        Ok(())
    }

    pub(super) fn enqueue(&mut self, id: GroupId, entry: Box<Entry>) {
        self.entries.insert(id, entry);
        self.to_load.push_back(id);
        self.wanted.remove(&id);
        self.displaced.remove(&id);
        self.suspended.remove(&id);
    }

    pub(super) fn delete(&mut self, name: &str, reply: Reply<()>, mode: Mode) {
        let id = group_id(name);
        let is_here = self.entries.contains_key(&id)
            || self.stored.contains_key(&id)
            || self.faulty.contains_key(&id);
        let may_be_lost = self.lost.contains_key(&id)
            || self.lost_former.contains(&id)
            || self.invited.contains_key(&id)
            || mode != Mode::Current;
        if !(is_here || may_be_lost) || self.colliding_name(name).is_some() {
            complete(reply, Ok(()));
            return;
        }

        let entry = self.entry_for_deletion(id, name);
        entry.must_delete = true;
        if entry.deletions.len() < DELETIONS_MAX {
            entry.deletions.push(reply);
        } else {
            complete(reply, Err(Error::Overloaded));
        }
    }

    /// Marks the replica `id` for closing, and returns its entry, which is created if necessary.
    pub(super) fn entry_for_deletion(&mut self, id: GroupId, name: &str) -> &mut Entry {
        self.suspended.remove(&id);
        let unopened = || Entry::new(GroupConfig::new(name), None, Stage::Ended(Ok(())));
        self.entries.entry(id).or_insert_with(unopened).must_close = true;
        self.touch(id).expect("the entry has just been inserted")
    }

    pub(super) fn on_done(&mut self, done: Done, io: &mut Io<'_>) -> Result<()> {
        match done {
            Done::Loaded(journals) => {
                for (id, journal) in journals {
                    self.on_loaded(id, journal, io);
                }
            }
            Done::Started(id, started) => self.on_started(id, *started, io)?,
            Done::Dropped(id, final_state) => self.on_dropped(id, final_state, io),
            Done::Restaged(id, seed) => {
                if let Some(member) = self.on_finished(id) {
                    member.on_restaged(seed, io);
                }
            }
            Done::Finished(id) => {
                self.on_finished(id);
            }
            Done::Other => {}
            Done::Cleared(groups) => {
                io.shared.clearing.is_in_flight = false;
                for id in groups {
                    self.on_finished(id);
                }
            }
        }
        Ok(())
    }

    /// Records that a job of the replica `id` has finished, and returns the replica if it runs.
    pub(super) fn on_finished(&mut self, id: GroupId) -> Option<&mut Member> {
        let entry = self.touch(id)?;
        assert!(entry.in_flight > 0, "only a job that has been started can finish");
        entry.in_flight -= 1;
        entry.member_mut()
    }

    fn on_dropped(&mut self, id: GroupId, final_state: Option<Bytes>, io: &mut Io<'_>) {
        self.on_finished(id);
        if let Some((entry, state)) = self.entries.get_mut(&id).zip(final_state) {
            entry.change_record(id, &mut self.stored, io, |record| record.final_state = state);
        }
    }
}
