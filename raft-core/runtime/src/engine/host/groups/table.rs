//! The rows of the named groups on a host, with the queue and the timers that select them for a turn.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem,
};

use raft_core::{GroupId, Incarnation, Instant, Role};

use super::{Io, lifecycle::Entry, member::Member, record::Stored, registrar::Mode};
use crate::{
    Error, GroupStatus, Result,
    engine::client::{ReplicaNews, ReplicaRequest},
    request::call::{Reply, complete},
    store::{Storage, StoreError},
    util::earliest,
};

/// The most replicas that transfer leadership at the same time.
pub(super) const TRANSFERS_MAX: usize = 256;
/// The most calls that may wait for the groups that are to be opened.
const WAITING_CALLERS_MAX: usize = 64;
/// The time limit for finding successors before a shutdown, in maximum election timeouts.
const RETIRE_ELECTIONS: u64 = 2;
/// The lower bound of that time limit.
const RETIRE_MIN_NS: u64 = 2_000_000_000;

/// The state of each named group on this host. A group can be in several of the collections:
///
/// - `entries` and `stored` are independent. A new replica has only an entry until it is loaded,
///   and a closed one is only stored.
/// - `lost`, `lost_former` and `invited` follow the group's row, and exclude each other. The new
///   replica of such a group may already have an entry.
/// - `faulty` and `behind` describe the latest turn, and exclude each other. Only `faulty` outlasts
///   the entry.
/// - `displaced` and `suspended` record why a replica was closed, and end when it is opened again.
/// - [`Table::update_wanted`] derives `wanted` from the row, `lost`, `invited`, `displaced` and `suspended`.
#[derive(Default)]
pub(super) struct Table {
    /// The replicas that are open, or are being opened, closed or deleted.
    pub(super) entries: BTreeMap<GroupId, Box<Entry>>,
    /// The replicas in the data directory, whether or not they are open.
    pub(super) stored: BTreeMap<GroupId, Stored>,
    /// The names of the groups whose replica this host has lost, until its successor has its role.
    pub(super) lost: BTreeMap<GroupId, String>,
    /// The names of the groups whose replica was failed or diverged after its latest turn.
    pub(super) faulty: BTreeMap<GroupId, String>,
    /// The running replicas for which their group still waits after a restart.
    pub(super) behind: BTreeSet<GroupId>,
    /// The names of the groups that a drain moves to this host, until they enter their rows.
    pub(super) invited: BTreeMap<GroupId, String>,
    /// The groups whose open replica a deletion has closed, while the name may be created again.
    pub(super) displaced: BTreeSet<GroupId>,
    /// The lost replicas that the catalogue takes for former members.
    pub(super) lost_former: BTreeSet<GroupId>,
    /// The groups whose replica has stopped for the removal of this host, until it is opened again.
    pub(super) suspended: BTreeSet<GroupId>,
    /// The groups that the application is to open.
    pub(super) wanted: BTreeMap<GroupId, String>,
    /// The callers that wait until `wanted` has a group.
    pub(super) waiting_callers: Vec<Reply<Vec<String>>>,
    /// The replicas that the host has opened by itself and that have failed, until `reopen_at`.
    pub(super) to_reopen: BTreeSet<GroupId>,
    pub(super) reopen_at: Option<Instant>,
    pub(super) to_load: VecDeque<GroupId>,
    /// The replicas that wait for the catalogue before they are loaded.
    pub(super) to_load_later: BTreeSet<GroupId>,
    /// The number of replicas whose journal or snapshot is being loaded.
    pub(super) loading: usize,
    /// The replicas that get the next turn.
    ready: Vec<GroupId>,
    /// Each replica that has a deadline, under a time that is no later than that deadline.
    timers: BTreeSet<(Instant, GroupId)>,
    retirement: Option<Retirement>,
}

/// The transfer of all leaderships before a shutdown.
struct Retirement {
    /// The leaders that have not been asked to close yet.
    waiting: Vec<GroupId>,
    closing: BTreeSet<GroupId>,
    until: Instant,
    /// Whether [`Table::retire`] has reported the end to the host.
    has_ended: bool,
}

impl Retirement {
    fn deadline(&self) -> Option<Instant> {
        if self.has_ended { None } else { Some(self.until) }
    }

    fn is_complete(&self) -> bool {
        self.waiting.is_empty() && self.closing.is_empty()
    }
}

impl Table {
    pub(super) fn new(storage: &mut Storage) -> Result<Self> {
        let groups = match storage.named_groups() {
            Err(corruption @ StoreError::Corrupt { .. }) => {
                storage.stand_in(corruption.into())?;
                return Ok(Self::default());
            }
            result => result?,
        };

        let mut stored = BTreeMap::new();
        for (id, group) in groups {
            let has_files = !group.files.is_empty();
            let mut replica = Stored::decode(group.record, group.files)?;
            // A record of 0.1.2 does not show this. If the host registered an empty replica, its group
            // would count as created.
            if let Some(record) = &mut replica.record
                && record.incarnation == Incarnation(0)
                && !has_files
            {
                record.is_blank = storage.has_blank_journal(id);
            }
            stored.insert(id, replica);
        }
        Ok(Self { stored, ..Self::default() })
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns a replica for a change, and arranges for its turn.
    pub(super) fn touch(&mut self, id: GroupId) -> Option<&mut Entry> {
        let entry = self.entries.get_mut(&id)?;
        if !entry.is_ready {
            entry.is_ready = true;
            self.ready.push(id);
        }
        Some(entry)
    }

    /// Returns a running replica like [`Table::touch`].
    pub(super) fn touch_member(&mut self, id: GroupId) -> Option<&mut Member> {
        self.touch(id)?.member_mut()
    }

    pub(super) fn member(&self, id: GroupId) -> Option<&Member> {
        self.entries.get(&id)?.member()
    }

    /// Returns whether the replica `id` is open or is being opened, and is not being deleted.
    pub(super) fn has_opened(&self, id: GroupId) -> bool {
        self.entries.get(&id).is_some_and(|entry| !entry.must_delete)
    }

    pub(super) const fn is_retiring(&self) -> bool {
        self.retirement.is_some()
    }

    pub(super) fn list(&self) -> Vec<GroupStatus> {
        let stored =
            self.stored.iter().filter_map(|(id, stored)| Some((id, &stored.record.as_ref()?.name)));
        let names: BTreeMap<_, _> = stored.chain(&self.lost).chain(&self.invited).collect();

        let status = |(id, name): (&GroupId, &String)| {
            let member = self.member(*id);
            GroupStatus {
                name: name.clone(),
                role: member.map(|member| member.replica.node().role()),
                is_idle: member.is_some_and(Member::is_idle),
                is_diverged: member.is_some_and(Member::is_diverged),
                is_lost: self.lost.contains_key(id),
            }
        };
        let mut list: Vec<_> = names.into_iter().map(status).collect();
        list.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        list
    }

    pub(super) fn wait_for_wanted(&mut self, reply: Reply<Vec<String>>) {
        self.waiting_callers.retain(|reply| !reply.is_canceled());
        if self.waiting_callers.len() < WAITING_CALLERS_MAX {
            self.waiting_callers.push(reply);
        } else {
            complete(reply, Err(Error::Overloaded));
        }
    }

    fn report_wanted(&mut self) {
        if !self.wanted.is_empty() {
            for reply in self.waiting_callers.drain(..) {
                complete(reply, Ok(self.wanted.values().cloned().collect()));
            }
        }
    }

    pub(super) fn on_request(&mut self, id: GroupId, request: ReplicaRequest) {
        let Some(entry) = self.touch(id) else {
            if let ReplicaRequest::Lead(reply) = request {
                complete(reply, Err(Error::NotAServer));
            }
            return;
        };
        match request {
            ReplicaRequest::Serve => entry.has_requests = true,
            ReplicaRequest::Lead(reply) => entry.leadership.wait(reply),
            ReplicaRequest::Close => entry.must_close = true,
        }
    }

    pub(super) fn has_ready(&self) -> bool {
        let can_proceed =
            |retirement: &Retirement| !retirement.has_ended && retirement.closing.is_empty();
        !self.ready.is_empty() || self.retirement.as_ref().is_some_and(can_proceed)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let retire_by = self.retirement.as_ref().and_then(Retirement::deadline);
        earliest([self.timers.first().map(|(at, _)| *at), retire_by])
    }

    pub(super) fn turn(&mut self, io: &mut Io<'_>) {
        io.shared.open_count = u32::try_from(self.len()).unwrap_or(u32::MAX);
        io.watch_hosts();
        if let Some((due, _)) = self.timers.first() {
            io.shared.wakes.on_timer(io.now, *due, &io.shared.options);
        }

        // Until the hosts have formed their cluster, no group can reach its members.
        let may_wake = !io.hosts.configuration_in_force_ref().is_blank();
        for id in io.shared.wakes.step(io.now, &io.shared.options, may_wake) {
            if let Some(member) = self.touch_member(id) {
                member.examine(io);
            }
        }
        for id in io.shared.timekeeping.take_round(io.now) {
            if let Some(member) = self.touch_member(id) {
                member.on_activity(io);
            }
        }
        while let Some(&(at, id)) = self.timers.first()
            && at <= io.now
        {
            self.timers.remove(&(at, id));
            if let Some(entry) = self.touch(id) {
                entry.timer = None;
            }
        }

        for id in mem::take(&mut self.ready) {
            self.run_entry(id, io);
        }
        self.reopen_failed(io);
        self.start_loading(io);
        io.start_clearing();
        self.report_wanted();
    }

    fn run_entry(&mut self, id: GroupId, io: &mut Io<'_>) {
        let Some(entry) = self.entries.get_mut(&id) else { return };
        entry.is_ready = false;
        let outcome = entry.advance(id, &mut self.stored, io);

        let has_failed = outcome.as_ref().is_some_and(Result::is_err);
        if has_failed || entry.member().is_some_and(Member::is_faulty) {
            self.faulty.entry(id).or_insert_with(|| entry.name().into());
        } else {
            self.faulty.remove(&id);
        }
        if entry.member().is_some_and(Member::is_behind) {
            self.behind.insert(id);
        } else {
            self.behind.remove(&id);
        }

        let deadline = entry.member().and_then(|member| member.deadline(io));
        let must_move_timer = match (entry.timer, deadline) {
            // A timer that fires too early is harmless, so ordinary traffic rarely moves it.
            (Some(timer), Some(deadline)) => deadline < timer,
            _ => true,
        };
        if must_move_timer {
            if let Some(timer) = entry.timer {
                self.timers.remove(&(timer, id));
            }
            entry.timer = deadline;
            if let Some(deadline) = deadline {
                self.timers.insert((deadline, id));
            }
        }

        if let Some(result) = outcome {
            self.remove_entry(id, result, io);
        }
    }

    /// Forgets a replica that has ended, and reports its `result` to its handle.
    fn remove_entry(&mut self, id: GroupId, result: Result<()>, io: &mut Io<'_>) {
        let Some(entry) = self.entries.remove(&id) else { return };
        assert!(entry.in_flight == 0, "no job outlives its replica");

        if let Some(retirement) = &mut self.retirement {
            retirement.closing.remove(&id);
        }
        if entry.config.is_placed && result.is_err() {
            self.plan_reopening(id, io);
        }
        if let Some(channel) = entry.channel {
            io.shared.news.push((channel, ReplicaNews::Closed(result)));
        }

        if entry.is_suspended && !entry.must_delete {
            self.suspended.insert(id);
        }
        if (entry.must_delete || entry.is_suspended) && io.shared.registrar.mode == Mode::Current {
            self.update_wanted(id, io.shared.registrar.row(id).as_ref(), io);
        }
        entry.finish(&Ok(()));
    }

    /// Closes the next leaders. Returns whether all are closed, or the time for that is over.
    pub(super) fn retire(&mut self, now: Instant, election_ns: u64) -> bool {
        let mut retirement = match self.retirement.take() {
            Some(retirement) => retirement,
            None => self.plan_retirement(now, election_ns),
        };

        while retirement.closing.len() < TRANSFERS_MAX
            && let Some(id) = retirement.waiting.pop()
        {
            if let Some(entry) = self.touch(id) {
                entry.must_close = true;
                retirement.closing.insert(id);
            }
        }

        let has_ended = retirement.has_ended || retirement.is_complete() || retirement.until <= now;
        retirement.has_ended = has_ended;
        self.retirement = Some(retirement);
        has_ended
    }

    fn plan_retirement(&self, now: Instant, election_ns: u64) -> Retirement {
        let leads = |id: &GroupId| {
            self.member(*id).is_some_and(|member| member.replica.node().role() == Role::Leader)
        };
        Retirement {
            waiting: self.entries.keys().copied().filter(leads).collect(),
            closing: BTreeSet::new(),
            until: now.plus(election_ns.saturating_mul(RETIRE_ELECTIONS).max(RETIRE_MIN_NS)),
            has_ended: false,
        }
    }

    /// Responds to the callers that still wait, before the host stops.
    pub(super) fn end(&mut self, io: &mut Io<'_>) {
        self.ready = Vec::new();
        self.retirement = None;

        for entry in self.entries.values_mut() {
            match entry.member_mut() {
                Some(member) if member.is_idle() => member.replica.save_commit(io.disk),
                Some(member) => member.end(io),
                None => {}
            }
        }
        for entry in self.entries.values_mut() {
            entry.leadership.end_term();
        }
    }
}
