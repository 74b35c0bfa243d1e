//! The groups of a host. Only `all` and `dispatch` concern the main group; the other modules have the
//! stages, the idling and the catalogue that a named group needs in addition.
//!
//! | module | job |
//! |---|---|
//! | `all`, `dispatch` | the table of all groups, and the entry points for the host |
//! | `table`, `lifecycle` | the named replicas, from their opening to their deletion |
//! | `dormant`, `loading`, `restart` | starting a replica, and starting it again during a repair |
//! | `member` | one running replica |
//! | `record` | the engine's durable data about a replica |
//! | `recovered`, `stopped` | a replica that has been recovered from a lost majority |
//! | `registrar`, `rows` | reading the catalogue, and keeping it in agreement with the replicas |
//! | `catalogue_commands`, `catalogue_orders`, `catalogue_reports` | an operator's requests about all groups |
//! | `entrance`, `joining`, `rounds` | how an empty replica creates its group, or is added to it |
//! | `placed` | the replicas that the host opens by itself |
//! | `types` | comparing the types of an empty replica with those of the others |
//! | `learners` | recognising a replica that was removed while it joined |
//! | `removal` | stopping the replicas of a host that has been removed |
//! | `restore` | the groups of a restored archive, until they have been created |
//! | `idle`, `liveness`, `wakes` | stopping and restarting the timers of groups with nothing to do |
//! | `timekeeping` | waking idle leaders in turn, so that their logs record replicated time |
//! | `leaders` | returning the leadership of a group to the host that is to have it |
//! | `crowding` | sending and expecting fewer heartbeats while many groups are awake |
//! | `comparison` | the host's part in comparing the replicas of a group |
//! | `log` | reading the shared log, and removing files |
//!
//! A turn visits only the named replicas that have an event or an expired timer.

mod all;
pub(super) mod catalogue_commands;
mod catalogue_orders;
mod catalogue_reports;
mod comparison;
mod crowding;
mod dispatch;
mod dormant;
mod entrance;
mod idle;
mod joining;
mod leaders;
mod learners;
mod lifecycle;
mod liveness;
mod loading;
mod log;
mod member;
mod placed;
mod record;
mod recovered;
mod registrar;
mod removal;
mod restart;
mod restore;
mod rounds;
mod rows;
#[cfg(feature = "io")]
mod stopped;
mod table;
mod timekeeping;
mod types;
mod wakes;

use std::{collections::BTreeMap, mem};

use raft_core::{GroupId, Incarnation, Instant, Membership, Node, NodeId, Options, server::Figure};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

pub(crate) use self::dormant::NewReplica;
pub use self::placed::UnopenedMachine;
pub(super) use self::{
    all::Groups,
    dispatch::{Dispatch, HostState, HostTask, decline},
    log::NamedDone,
};
use self::{
    comparison::Comparisons,
    liveness::Liveness,
    log::Clearing,
    record::{FinalRecord, Stored},
    registrar::{Mode, Registrar},
    restore::Restore,
    table::Table,
    timekeeping::Timekeeping,
    wakes::Wakes,
};
#[cfg(feature = "io")]
pub(crate) use self::{
    record::{name_of_group, recorded_for_group},
    stopped::GroupRecord,
};
use super::{
    clocks::Clocks,
    connections::{
        peers::{Lane, Peers},
        raft_messages::Messages,
    },
    disk::Disk,
    groups::catalogue_reports::list_names,
    lifecycle::configured_settings::ConfiguredForGroups,
    outbox::Outbox,
    services::Services,
};
use crate::{
    GroupStatus, Result,
    engine::{
        GroupMachines, GroupObservers, ServerSettings, Settings,
        catalogue::{Catalogue, Change, SharedCatalogue},
        client::{ReplicaNews, ReplicaRequest},
        network::{
            Network,
            routed::{GroupSignal, Signal},
        },
        settings::fit_to_frames,
    },
    request::call::Reply,
    store::{GroupDirectory, Storage, group_id},
    util::earliest,
};

/// The default payload of the entries that a named group keeps below its snapshot, in bytes.
const KEPT_BYTES_MAX: u64 = 512 << 10;
/// The room in a replica's cache in addition to an entry of the largest size. A leader pipelines its
/// appends within this room.
const TAIL_ROOM_BYTES: u64 = 1 << 20;
/// The number of entries that a replica may keep in memory by default, however small its messages are.
const TAIL_ENTRIES_MIN: u64 = 4_096;

pub(in crate::engine) struct NamedGroups {
    table: Table,
    shared: Shared,
}

/// The state that all replicas use.
struct Shared {
    registrar: Registrar,
    restore: Option<Restore>,
    /// Whether the host can be repaired while it runs.
    may_restart: bool,
    clearing: Clearing,
    liveness: Liveness,
    wakes: Wakes,
    timekeeping: Timekeeping,
    comparisons: Comparisons,
    /// The news for the replicas' handles, by channel.
    news: Vec<(u64, ReplicaNews)>,
    /// The number of open replicas at the start of the turn.
    open_count: u32,
    idle_count: u64,
    crowded_above: u64,
    /// Whether this host has set corrupt data aside, which may have held the only copy of a group.
    is_repaired: bool,
    /// Whether this host has known at the start of the turn that its cluster has removed it.
    is_removed: bool,
    /// Whether the group of the hosts has adopted the rules, which shows that every host knows them.
    hosts_have_rules: bool,
    /// The application version that the group of the hosts had applied at the start of the turn.
    hosts_version: u32,
    /// The newest version of that group that all hosts can run, if they are all connected.
    common_version: Option<u32>,
    machines: Option<GroupMachines>,
    configured: ConfiguredForGroups,
    observers: Option<GroupObservers>,
    directory: GroupDirectory,
    options: Options,
    frame_bytes_max: u32,
    starts_at_newest_version: bool,
    random: ChaCha8Rng,
    /// The wall clock at the engine's start.
    unix_ms: u64,
}

/// Everything outside itself that a replica can use.
struct Io<'a> {
    now: Instant,
    shared: &'a mut Shared,
    /// This host's node in the group of all hosts, and its incarnation.
    hosts: &'a Node,
    incarnation: Incarnation,
    host: HostState,
    network: &'a mut Network,
    peers: &'a Peers,
    messages: &'a mut Messages,
    disk: &'a mut Disk,
    outbox: &'a mut Outbox,
    clocks: &'a mut Clocks,
}

impl Io<'_> {
    /// Returns whether the cluster lists this host with this disk. A host that only claims the id of
    /// another must not take its place in any group.
    fn is_member_of_hosts(&self) -> bool {
        self.hosts.configuration_in_force_ref().incarnation(self.hosts.id()) == self.incarnation
            && self.hosts.membership() != Membership::Removed
    }

    const fn services(&mut self) -> Services<'_> {
        let Self { now, network, peers, messages, disk, outbox, clocks, .. } = self;
        Services { now: *now, network, peers, messages, disk, outbox, clocks }
    }

    fn signal(&mut self, to: NodeId, group: GroupId, signal: GroupSignal) {
        self.send_signal(to, &Signal::Group(group, signal));
    }

    fn send_signal(&mut self, to: NodeId, signal: &Signal) {
        if to == self.hosts.id() {
            return;
        }

        let frame = signal.encode(self.shared.liveness.own_epoch(to));
        if !self.services().send(to, Lane::Urgent, &frame) {
            self.shared.liveness.change_own_epoch(to);
        }
    }

    /// Sends the pulses that are due, and queues the idle groups that depend on a lost host.
    fn watch_hosts(&mut self) {
        let replicas = u64::from(self.shared.open_count);
        // The timeouts of the named groups apply, because an operator can change those of the hosts.
        let Shared { liveness, wakes, options, idle_count, crowded_above, .. } = self.shared;
        let peers = self.peers;
        liveness.expire(self.now, options.election_min_ns, wakes);

        let has_many_awake = replicas.saturating_sub(*idle_count) > *crowded_above;
        self.messages.is_crowded = has_many_awake || liveness.has_crowded_host();

        if liveness.take_pulse(self.now, options.heartbeat_ns) {
            liveness.forget_unused(|node| peers.greeting(node).is_some());
            // A stand-in ignores all offers, so it would keep the groups of other hosts awake.
            if !self.host.is_stand_in {
                let pulse = if has_many_awake { Signal::CrowdedPulse } else { Signal::Pulse };
                peers.connected().for_each(|(node, _)| self.send_signal(node, &pulse));
            }
        }
    }
}

/// Changes the options whose defaults assume that a group has a host to itself.
fn options_for_many_groups(mut options: Options, frame_bytes_max: u32) -> Options {
    let default = Options::default();
    let has_default_tail = options.tail_bytes_max == default.tail_bytes_max;
    fit_to_frames(&mut options, frame_bytes_max); // The host logs the warning.
    options.unique_incarnations = true;

    if options.tail_entries_max == default.tail_entries_max {
        options.tail_entries_max = options.append_entries_max.max(TAIL_ENTRIES_MIN);
    }
    if has_default_tail {
        let frame_bytes = u64::from(frame_bytes_max).min(options.entry_bytes_max.saturating_mul(2));
        let room_bytes = frame_bytes.saturating_sub(options.entry_bytes_max).min(TAIL_ROOM_BYTES);
        options.tail_bytes_max =
            options.entry_bytes_max.saturating_add(room_bytes).max(TAIL_ROOM_BYTES);
    }
    if options.snapshot_keep_bytes == default.snapshot_keep_bytes {
        options.snapshot_keep_bytes = KEPT_BYTES_MAX;
    }
    // In a group with few writes, a message for each commit would double the traffic.
    if options.commit_notice_ns == default.commit_notice_ns {
        options.commit_notice_ns = options.heartbeat_ns;
    }
    options
}

impl NamedGroups {
    pub(in crate::engine) fn new(
        settings: &Settings,
        server: &ServerSettings,
        storage: &mut Storage,
        catalogue: SharedCatalogue,
        mut random: ChaCha8Rng,
        unix_ms: u64,
    ) -> Result<Self> {
        let shared = Shared {
            may_restart: server.repairs && storage.is_repairable(),
            registrar: Registrar::new(catalogue),
            restore: storage.open_archive()?.map(Restore::new),
            clearing: Clearing::default(),
            liveness: Liveness::new(random.random()),
            wakes: Wakes::new(),
            timekeeping: Timekeeping::default(),
            comparisons: Comparisons::new(server.checks()),
            news: Vec::new(),
            open_count: 0,
            idle_count: 0,
            crowded_above: server.crowded_above,
            is_removed: false,
            hosts_have_rules: false,
            hosts_version: 0,
            common_version: None,
            machines: server.group_machines.clone(),
            is_repaired: storage.has_damaged_files()?,
            configured: ConfiguredForGroups::new(server),
            observers: server.group_observers.clone(),
            directory: storage.group_directory(),
            options: options_for_many_groups(server.options.clone(), settings.frame_bytes_max),
            frame_bytes_max: settings.frame_bytes_max,
            starts_at_newest_version: server.starts_at_newest_version,
            random,
            unix_ms,
        };

        let mut table = Table::new(storage)?;
        if let Some(machines) = &shared.machines {
            table.open_stored(machines, server.id);
        }
        Ok(Self { table, shared })
    }

    /// Forgets the stored replicas, because the host has found its directory corrupt at its start.
    pub(super) fn forget_stored(&mut self) {
        self.table.stored.clear();
        self.shared.is_repaired = true;
    }

    pub(super) const fn on_hosts_have_rules(&mut self) {
        self.shared.hosts_have_rules = true;
    }

    /// Opens a replica whose handle has the given channel.
    pub(in crate::engine) fn open(&mut self, replica: NewReplica, channel: u64) {
        if let Err(error) = self.table.open(replica, channel) {
            self.shared.news.push((channel, ReplicaNews::Closed(Err(error))));
        }
    }

    pub(in crate::engine) fn delete(&mut self, name: &str, reply: Reply<()>) {
        self.table.delete(name, reply, self.shared.registrar.mode);
    }

    /// Calls `read` if this host has applied the start of the catalogue.
    pub(super) fn read_catalogue<T>(&self, read: impl FnOnce(&Catalogue) -> T) -> Option<T> {
        let registrar = &self.shared.registrar;
        registrar.has_catalogue().then(|| registrar.read(read))
    }

    /// Returns whether the catalogue is known to list all replicas of this host, which has the id `me`.
    pub(super) fn has_registered(&self, me: NodeId) -> bool {
        self.shared.registrar.knows_rows_of(me)
    }

    /// Returns whether the catalogue is known to wait for the registration of a host.
    pub(super) fn awaits_registrations(&self) -> bool {
        let registrar = &self.shared.registrar;
        registrar.mode == Mode::Current && !registrar.read(Catalogue::is_complete)
    }

    pub(super) const fn is_repaired(&self) -> bool {
        self.shared.is_repaired
    }

    fn submit(&mut self, id: GroupId, change: Change) {
        self.shared.registrar.submit(id, change);
    }

    /// Returns whether this host has lost replicas, or has been repaired and does not know that yet.
    pub(super) fn has_lost_replicas(&self) -> bool {
        !self.table.lost.is_empty()
            || self.shared.is_repaired && self.shared.registrar.mode == Mode::Stale
    }

    /// Returns whether a stored replica has yet to catch up after it was opened.
    pub(super) fn is_catching_up(&self) -> bool {
        !self.table.behind.is_empty()
    }

    pub(super) fn has_faulty_replicas(&self) -> bool {
        !self.table.faulty.is_empty()
    }

    /// Describes the replicas that are lost or faulty.
    pub(super) fn problems(&self) -> impl Iterator<Item = String> {
        let describe = |groups: &BTreeMap<GroupId, String>, problem: &str| {
            let names = list_names(groups.values().map(String::as_str));
            (!groups.is_empty()).then(|| format!("the replicas of the groups {names} {problem}"))
        };
        let lost = "are lost; open them to rebuild them, or give them up with `Runtime::delete`";
        let faulty = "have failed or diverged; the host's log has the cause";
        describe(&self.table.lost, lost).into_iter().chain(describe(&self.table.faulty, faulty))
    }

    /// Returns whether this host has a replica of the group `name` that is open and is not being deleted.
    pub(super) fn has_opened(&self, name: &str) -> bool {
        self.table.has_opened(group_id(name))
    }

    /// Returns whether an operator prefers the host `me` as a leader.
    pub(super) fn is_preferred(&self, me: NodeId) -> bool {
        self.read_catalogue(|catalogue| catalogue.preference().hosts.contains(&me)) == Some(true)
    }

    pub(in crate::engine) fn list(&self) -> Vec<GroupStatus> {
        self.table.list()
    }

    pub(in crate::engine) fn wait_for_wanted(&mut self, reply: Reply<Vec<String>>) {
        self.table.wait_for_wanted(reply);
    }

    /// Returns the id of the restored archive, while some of its groups have not been created.
    pub(super) fn archive_id(&self) -> Option<u64> {
        self.shared.restore.as_ref().map(|restore| restore.archive.id())
    }

    /// Returns the node of a running replica, and whether it is idle.
    pub(in crate::engine) fn node(&self, name: &str) -> Option<(&Node, bool)> {
        self.table.member(group_id(name)).map(|member| (member.replica.node(), member.is_idle()))
    }

    pub(in crate::engine) fn is_alive(&self, node: NodeId) -> bool {
        self.shared.liveness.epoch(node).is_some()
    }

    pub(in crate::engine) fn on_request(&mut self, group: GroupId, request: ReplicaRequest) {
        self.table.on_request(group, request);
    }

    pub(in crate::engine) fn take_news(&mut self) -> Vec<(u64, ReplicaNews)> {
        mem::take(&mut self.shared.news)
    }

    /// Returns whether another turn is needed immediately.
    pub(in crate::engine) fn has_ready(&self) -> bool {
        self.table.has_ready()
    }

    /// Transfers leadership before a shutdown. Returns whether that has ended.
    pub(super) fn retire(&mut self, now: Instant) -> bool {
        self.table.retire(now, self.shared.options.election_max_ns)
    }

    /// Returns the records of the running replicas, for a clean stop of the host.
    pub(super) fn final_records(&self) -> Vec<FinalRecord> {
        let final_record = |(id, stored): (&GroupId, &Stored)| {
            let state = self.table.member(*id)?.replica.group.final_state()?;
            Some(FinalRecord { id: *id, record: stored.record.clone()?, state })
        };
        self.table.stored.iter().filter_map(final_record).collect()
    }

    fn deadline(&self) -> Option<Instant> {
        let Shared { liveness, wakes, timekeeping, .. } = &self.shared;
        earliest([
            self.table.deadline(),
            Some(liveness.deadline()),
            wakes.deadline(),
            timekeeping.deadline(),
        ])
    }

    pub(super) fn figures(&self) -> [Figure; 2] {
        let gauge = |name, help, value| Figure { name, help, grows: false, value };
        [
            gauge("groups", "Open replicas of named groups.", self.table.len() as u64),
            gauge("idle_groups", "Replicas whose timer is stopped.", self.shared.idle_count),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_messages_do_not_shrink_the_log_in_memory() {
        let mut options = Options::default();
        options.append_entries_max = 3;

        assert_eq!(options_for_many_groups(options, 1 << 20).tail_entries_max, 4_096);
    }
}
