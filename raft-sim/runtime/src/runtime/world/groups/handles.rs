//! The application in each process, which keeps a handle open for each named group.

use core::{
    cell::Cell,
    pin::pin,
    task::{Context, Poll, Waker},
};
use std::rc::Rc;

use raft_runtime::{DatabaseError, Error, GroupConfig, Handle, Result, Runtime};

use super::{
    super::{
        World,
        clients::{Caller, Choice, Machine, extra_operation},
        tasks::Duty,
    },
    Group, GroupView,
    changes::{Deletion, Stage},
};
use crate::{
    oracle::{About, InGroup, Phase, groups},
    runtime::{
        Application,
        fs::{DATABASE_PREFIX, directory},
        ledger::SharedLedger,
        probe::Probe,
        stored::Stored,
    },
    workload::{kv, reads::Level},
};

/// The handles of one process.
pub(in crate::runtime::world) struct GroupClients<'a, A: Application> {
    pub(super) runtime: Runtime,
    /// `None` for a group that is closed.
    handles: Vec<Option<Opened<'a, A>>>,
}

struct Opened<'a, A: Application> {
    caller: Rc<Caller<'a, A>>,
    opening: Opening,
    is_closing: bool,
}

impl<A: Application> GroupClients<'_, A> {
    /// Returns how the process has opened `group`, unless the group is closed.
    pub(in crate::runtime::world) fn opening(&self, group: usize) -> Option<Opening> {
        Some(self.handles[group].as_ref()?.opening)
    }
}

/// The way in which a process opens a group.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::runtime::world) enum Opening {
    /// Without a replica.
    Client,
    /// With a replica of this generation.
    Member(usize),
    /// With whatever remains of this generation, which the operator deletes. An empty replica only
    /// waits, because it would otherwise create or join the next generation.
    Leftover(usize),
}

impl Opening {
    pub(super) const fn generation(self) -> Option<usize> {
        match self {
            Self::Client => None,
            Self::Member(generation) | Self::Leftover(generation) => Some(generation),
        }
    }
}

impl<A: Application> Caller<'_, A> {
    /// Makes calls, with pauses of up to about 40 rounds of an election, until the faults end.
    async fn call_sporadically(
        self: Rc<Self>,
        client: usize,
        has_healed: Rc<Cell<bool>>,
    ) -> Result<()> {
        for number in 0.. {
            let mut op = extra_operation(client, number, kv::Call::Get { key: 0 });
            let word = self.word(&op, Choice::Sporadic);
            let quarters = [0, 1, 8, 24, 60, 100, 160, 160][word as usize % 8];
            self.sleep(self.sizes.round_ns / 4 * quarters + (word >> 32) % self.sizes.round_ns)
                .await?;
            if has_healed.get() {
                break;
            }

            match (word >> 8) % 8 {
                0 => op.how.level = Level::Linearizable,
                1 | 2 => op.how.level = Level::Lease,
                3 => op.how.level = Level::Local,
                _ => op.call = kv::Call::Append { key: 0, value: word >> 16 },
            }
            Rc::clone(&self).perform(&op, None).await;
        }
        Ok(())
    }
}

impl GroupView<'_> {
    /// Returns how the process on `host` is to open the group, or `None` if it is to stay closed.
    fn planned_opening(&self, host: usize) -> Option<Opening> {
        let group = self.group;
        let Some(place) = group.places.get(host) else { return Some(Opening::Client) };
        let is_resting = self.phases.is_in(Phase::Chaos) && self.now < place.closed_until;
        let is_leaving = group.stage == Stage::Removing(host) && place.replica.is_some();

        if is_resting || place.is_broken || place.deletion.is_some() {
            None
        } else if let Some(generation) = place.leftover {
            Some(Opening::Leftover(generation))
        } else if group.layout.has_member(host) || is_leaving {
            Some(Opening::Member(group.generation()))
        } else {
            Some(Opening::Client)
        }
    }

    fn must_close(&self, host: usize) -> bool {
        // A state machine stops at an error of its database, until it is opened again.
        if self.any_replica(host).is_some_and(|replica| replica.node.apply_halted().is_some()) {
            return true;
        }

        match self.opening(host).zip(self.planned_opening(host)) {
            Some((Opening::Member(_), Opening::Leftover(_))) => self.may_start_empty(host),
            // The replica stops when it is deleted.
            Some((Opening::Member(_), Opening::Client)) | None => false,
            Some((opening, planned)) => opening != planned,
        }
    }
}

impl<'a, A: Application> World<'a, A> {
    pub(super) fn group_clients(&self, host: usize) -> Option<&GroupClients<'a, A>> {
        self.hosts[host].process.as_ref()?.groups.as_ref()
    }

    fn opened(&self, group: usize, host: usize) -> Option<&Opened<'a, A>> {
        self.group_clients(host)?.handles[group].as_ref()
    }

    fn handle_slot(&mut self, group: usize, host: usize) -> Option<&mut Option<Opened<'a, A>>> {
        Some(&mut self.hosts[host].process.as_mut()?.groups.as_mut()?.handles[group])
    }

    pub(super) fn group_caller(&self, group: usize, host: usize) -> Option<Rc<Caller<'a, A>>> {
        Some(Rc::clone(&self.opened(group, host)?.caller))
    }

    /// Gives the new process on `host` a handle for each group that is not to stay closed.
    pub(in crate::runtime::world) fn open_groups(&mut self, host: usize, runtime: Runtime) {
        let groups = 0..self.groups.all.len();
        let handles = groups.map(|group| self.open_group(group, host, &runtime)).collect();
        if let Some(process) = &mut self.hosts[host].process {
            process.groups = Some(GroupClients { runtime, handles });
        }
    }

    /// Opens a replica, or only a handle if `host` is not a member, and starts its clients.
    fn open_group(&self, index: usize, host: usize, runtime: &Runtime) -> Option<Opened<'a, A>> {
        let group = &self.groups.all[index];
        let opening = self.group(index).planned_opening(host)?;
        let ledger = group.ledger.of_generation(opening.generation().unwrap_or_default());

        let handle = match opening {
            Opening::Client => runtime.handle(&group.name),
            Opening::Member(_) => {
                self.open_replica(group, host, runtime, group.layout.config_of(host), &ledger)
            }
            Opening::Leftover(_) => {
                let config = GroupConfig::new(&group.name).wait_until_added();
                self.open_replica(group, host, runtime, config, &ledger)
            }
        };

        let tasks = self.caller(host)?.tasks.clone();
        let caller = self.new_caller(host, handle.ok()?, None, ledger, tasks);
        self.start_group_clients(index, host, opening, &caller);
        Some(Opened { caller, opening, is_closing: false })
    }

    fn open_replica(
        &self,
        group: &Group,
        host: usize,
        runtime: &Runtime,
        config: GroupConfig,
        ledger: &SharedLedger,
    ) -> Result<Handle<Machine<A>>> {
        let server = &self.servers[host];
        let machine = Probe::new(self.application.machine(), server.id, ledger.clone());
        if !group.is_on_disk {
            return runtime.group_with_format(config, machine);
        }

        let number = group.places[host].discarded_databases;
        let file = format!("{DATABASE_PREFIX}{}-{number}", group.name);
        runtime.group_as(config, Stored::open(machine, directory(&server.disk), &file)?)
    }

    fn start_group_clients(
        &self,
        group: usize,
        host: usize,
        opening: Opening,
        caller: &Rc<Caller<'a, A>>,
    ) {
        if opening != Opening::Client {
            caller.watch_leadership();
        }

        // With many clients, a group would hardly ever be without a session.
        let is_first = self.groups.all[group].layout.voters.first() == Some(&host);
        if is_first || host == self.operator() || matches!(opening, Opening::Leftover(_)) {
            let client = ((self.hosts[host].boots as usize) << 16) | (host << 8) | group;
            let calls =
                Rc::clone(caller).call_sporadically(client, Rc::clone(&self.groups.has_healed));
            caller.tasks.spawn(Duty::Background, async move { drop(calls.await) });
        }

        // The first group gets the schedule's operations, with their sessions and watches.
        if group != 0 {
            return;
        }
        for script in &self.hosts[host].scripts {
            let client = Rc::clone(caller).follow(Rc::clone(script));
            caller.tasks.spawn(Duty::Background, async move { drop(client.await) });
        }
    }

    pub(super) fn close_group(&mut self, group: usize, host: usize) {
        let Some(Some(opened)) = self.handle_slot(group, host) else { return };
        opened.is_closing = true;
        let shutdown = opened.caller.handle.shutdown();
        self.spawn(host, Duty::Background, |_| shutdown);
    }

    /// Closes the handle on `host` if it is of no use, and opens it again once it has stopped.
    pub(super) fn maintain_handle(&mut self, group: usize, host: usize) {
        if self.group(group).must_close(host) {
            self.close_group(group, host);
        }

        self.collect_if_stopped(group, host);
        if self.opened(group, host).is_none() {
            self.reopen(group, host);
        }
    }

    /// Checks why handles on `host` have stopped, while the damage that may explain it is still known.
    pub(in crate::runtime::world) fn collect_stopped_handles(&mut self, host: usize) {
        for group in 0..self.groups.all.len() {
            self.collect_if_stopped(group, host);
        }
    }

    fn collect_if_stopped(&mut self, group: usize, host: usize) {
        let Some(opened) = self.opened(group, host) else { return };
        let stopped = pin!(opened.caller.handle.stopped());
        if let Poll::Ready(result) = stopped.poll(&mut Context::from_waker(Waker::noop())) {
            self.on_handle_stopped(group, host, result);
        }
    }

    fn on_handle_stopped(&mut self, index: usize, host: usize, result: Result<()>) {
        let Some(opened) = self.handle_slot(index, host).and_then(Option::take) else { return };
        let server = &self.servers[host];
        let id = server.id;
        let is_misplaced = server.disk.is_deleted() || self.servers[host].may_be_rolled_back();
        let group = &mut self.groups.all[index];
        let place = &mut group.places[host];

        // A replica also stops without an error if a shutdown or a repair interrupts its deletion.
        let is_interrupted = server.restart.is_some() || server.is_being_repaired;
        let has_obeyed_deletion = place.leftover.is_some()
            && group.stage != Stage::Deleting(Deletion::OneByOne)
            && !opened.is_closing
            && !is_interrupted;

        let problem = match result {
            Ok(()) if has_obeyed_deletion => {
                place.clear();
                None
            }
            Ok(()) => None,
            // A removed host stops its replicas and keeps their data, so the operator must delete
            // what is left of a deleted group.
            Err(Error::Declined(_)) if !self.groups.pool.hosts.contains(&host) => {
                place.is_broken |= place.leftover.is_some();
                None
            }
            Err(Error::Store(error)) if error.is_corruption() && server.damage.is_some() => {
                place.is_broken = true;
                None
            }
            // A disk error, or an opening that has come too early after a deletion.
            Err(Error::Store(error)) if !error.is_corruption() => None,
            Err(Error::Database(DatabaseError::Failed(_)) | Error::Config(_)) => None,
            // The log has been deleted with its group, and the database has not.
            Err(Error::Database(DatabaseError::OtherIncarnation)) if place.leftover.is_some() => {
                place.discarded_databases += 1;
                None
            }
            // The operator has deleted the database, or has put back a log that belongs to another.
            Err(Error::Database(error)) if is_misplaced && is_mismatch(&error) => None,
            Err(error) => Some(error.to_string()),
        };

        let checked = groups::check_stop(&group.name, id, problem);
        self.record(checked);
    }

    fn reopen(&mut self, group: usize, host: usize) {
        let Some(runtime) = self.group_clients(host).map(|clients| clients.runtime.clone()) else {
            return;
        };
        let Some(opening) = self.group(group).planned_opening(host) else { return };

        let id = self.servers[host].id;
        let name = self.groups.all[group].name.clone();
        self.begin_event("operator", host);
        self.note(|| {
            let text = match opening {
                Opening::Client => format!("{id} opens group {name} without a replica"),
                Opening::Member(_) => format!("{id} opens group {name} again"),
                Opening::Leftover(_) => format!("{id} opens what it has left of group {name}"),
            };
            text.about(&[&id, &InGroup(&name)])
        });

        let opened = self.open_group(group, host, &runtime);
        if let Some(slot) = self.handle_slot(group, host) {
            *slot = opened;
        }
        self.drive(host);
    }
}

/// Returns whether `error` reports an intact database that does not belong to the log.
const fn is_mismatch(error: &DatabaseError) -> bool {
    matches!(
        error,
        DatabaseError::Missing { .. }
            | DatabaseError::Outdated { .. }
            | DatabaseError::AheadOfLog { .. }
            | DatabaseError::OtherIncarnation
    )
}
