//! Starting a host from its data directory.

use std::{collections::BTreeSet, sync::Arc};

use raft_core::{
    Bootstrap, ClusterId, Configuration, Instant, Options,
    rsm::{DatabaseError, Format, MachineHalf},
    server::Server,
};
use rand::{Rng, RngExt};

use super::{Host, Phase};
use crate::{
    Error, Replicated, Result,
    boundary::contain,
    engine::{
        Decision, ServerSettings, Settings, Start,
        group::{Group, Replica, Requester, capture_initial, check_loaded},
        host::{
            clocks::Clocks,
            connections::{
                access_control::AccessControl, addresses::Addresses, clients::Clients,
                greeting::Greeter, raft_messages::Messages,
            },
            disk::Disk,
            groups::{Groups, NamedGroups},
            lifecycle::{
                bootstrap::PendingBootstrap, configured_settings::Configured,
                host_record::HostRecord, join_check::JoinCheck, leader_proposals::Proposals,
                removals::Removals, second_cluster,
            },
            monitoring::metrics::Meters,
            outbox::Outbox,
            repair::{
                corrupt_entries::EntryRepair,
                damaged_server::{Repair, blank_disk},
            },
            replica::HostedReplica,
            services::Resources,
        },
        loopback::Loopback,
        settings::Checks,
        settings::group_of,
    },
    error::loading_panicked,
    schema::Schema,
    store::{BlankState, RecordedTypes, Storage, StoreError, StoredData, initial_digest},
    util::nanos,
};

const BACKUP_UNUSED: &str = "the data directory has a restored backup, which only a bootstrap uses: \
    start this node as one of --peers, without --join. To join an existing \
    cluster instead, delete the directory";

/// The way in which a node begins, which follows from its settings and its data directory.
struct Startup {
    /// The host record as it counts as saved.
    saved_record: HostRecord,
    record: HostRecord,
    bootstrap: Option<PendingBootstrap>,
    join_check: Option<JoinCheck>,
    /// The error of a restored backup whose data the other members must supply.
    corrupt_backup: Option<Arc<StoreError>>,
}

impl Host {
    pub(in crate::engine) fn start<F: Format + Replicated + Send>(
        settings: &Settings,
        mut own: ServerSettings,
        mut storage: Storage,
        machine: F,
        loopback: Loopback<F>,
        random: &mut impl Rng,
        unix_ms: u64,
    ) -> Result<Self> {
        let id = group_of(&settings.cluster);
        let blank = blank_disk(id, own.id, unix_ms, random);
        own.options.validate().map_err(|error| Error::Config(error.to_string()))?;

        let may_repair = own.repairs && storage.is_repairable();
        if may_repair {
            storage.allow_corrupt_entries();
        }
        // The start compacts those that a snapshot covers, but they must be reported too.
        let corrupt = storage.corrupt_entries();

        // Corrupt entries must stay out of memory, and their repair matters more than a recording.
        let needs_whole_log =
            own.observer.as_ref().is_some_and(|observer| observer.needs_whole_log());
        let drops_observer = needs_whole_log && !corrupt.is_empty();
        if drops_observer {
            own.observer = None;
        } else if needs_whole_log {
            storage.keep_log_in_memory();
        }

        let schema = Schema::shared::<F>();
        let needs_initial = may_repair || schema.has_serde_state();
        let initial = if needs_initial { capture_initial(&machine) } else { None };
        let for_repair = initial.clone().filter(|_| may_repair);
        let has_seeds = !settings.seeds.is_empty();
        let repair = Repair::new(&own, &storage, for_repair, has_seeds, blank.secret, unix_ms);

        let initial_state_digest = initial_digest(&schema, &machine);
        let started =
            start_server(&mut storage, &blank, &own.options, settings.frame_bytes_max, machine);
        if started.is_err()
            && let Ok(record) = read_record(&storage)
        {
            // Other types explain a snapshot that does not load.
            record.recorded_types().check_version(&schema, &storage.path())?;
        }
        let (mut server, machine) = started?;
        let damage = storage.damage().cloned();
        server.replica_mut().record(own.observer.is_some() && damage.is_none());

        let stored_record = read_record(&storage)?;
        let mut data = StoredData {
            version: server.replica_mut().version(),
            initial: initial_state_digest,
            dir: storage.path(),
            journal: server.journal(),
            snapshot: machine.provenance(),
            read: |group, first| storage.read_intact(group, first),
        };
        let types = stored_record.recorded_types().succeed::<F>(&schema, &mut data)?;
        let has_only_cbor = schema.logs_with_serde && data.has_only_cbor()?;
        check_loaded(&machine, &schema)?;
        let startup = Startup::decide(&own, &storage, &mut server, &machine, stored_record, types)?;

        let mut group = Replica::new(
            server,
            machine,
            &|id| storage.files(id),
            loopback,
            settings.frame_bytes_max,
        );
        if has_only_cbor {
            group.on_cbor_in_log();
        }
        group.set_checks(Checks { has_listener: settings.keeps_decisions, ..own.checks() });
        group.restore_findings(&startup.record.findings);
        group.restore_conflict(startup.record.conflict);
        group.set_initial_state(initial);
        group.expect_state(&startup.record.final_state);

        let greeter = Greeter::new(settings.cluster.clone(), random.random());
        let outbox = Outbox::new(settings.keeps_decisions);
        let mut host =
            Self::assemble(greeter, own, storage, Box::new(group), repair, startup, outbox)?;
        if damage.is_none() {
            host.entry_repair.on_found(corrupt, &mut host.resources.outbox);
        }
        if drops_observer {
            host.decide(Decision::RecordingSuspended);
        }
        Ok(host)
    }

    /// Creates the parts around the main replica. Fails if its data is corrupt beyond repair.
    fn assemble(
        greeter: Greeter,
        own: ServerSettings,
        storage: Storage,
        group: Box<dyn Group>,
        repair: Repair,
        startup: Startup,
        outbox: Outbox,
    ) -> Result<Self> {
        let unix_ms = repair.unix_ms(Instant(0));
        let Startup { saved_record, record, bootstrap, join_check, corrupt_backup } = startup;
        let id = group_of(&greeter.current().hello.cluster);
        let damage = storage.damage().cloned();
        let log_end = group.node().last().index;

        let entry_repair = EntryRepair::new(own.repairs && storage.is_repairable());
        let configured = Configured::new(&own);
        let removals = Removals::new(&record, own.has_certificate.then_some(unix_ms));
        let stored_addresses = saved_record.addresses.clone();
        let resumes_join = saved_record.is_joining && record.is_joining && !own.joins_automatically;
        let mut host = Self {
            groups: Groups::new(HostedReplica::new(group, Instant(0), own.observer)),
            resources: Resources {
                peers: Default::default(),
                messages: Messages::new(own.options.level),
                disk: Disk::new(storage, id),
                outbox,
                clocks: Clocks::new(unix_ms),
            },
            clients: Clients::new(own.clients_max),
            access: AccessControl::new(own.is_administrative),
            greeter,
            addresses: Addresses::new(own.advertise, own.peers, stored_addresses, log_end),
            removals,
            record,
            saved_record,
            bootstrap,
            join_check,
            may_enter: own.joins_automatically,
            resumes_join,
            proposals: Proposals::default(),
            raises_restored: own.starts_at_newest_version,
            configured,
            repair,
            entry_repair,
            damaged: Default::default(),
            isolation: Default::default(),
            leadership: Default::default(),
            meters: Meters::new(own.metrics_prefix),
            web_filter: own.web_filter,
            needs_refresh: true,
            has_warned_of_disk: false,
            phase: Phase::Running,
            failure: None,
        };

        match damage {
            Some(damage) if host.can_repair() => host.begin_waiting(&damage),
            Some(damage) => return Err(Error::Store(damage)),
            None => host.groups.main.report_steps(Instant(0)),
        }

        let has_joined = !host.groups.main.is_blank() && !host.record.is_joining;
        if own.start == Start::Join && !own.joins_automatically && has_joined && !host.is_held() {
            host.decide(Decision::JoinUnneeded);
        }
        if resumes_join {
            host.decide(Decision::JoinResumed);
        }
        if let Some(error) = corrupt_backup {
            host.decide(Decision::BackupCorrupt { error });
        }
        Ok(host)
    }

    /// Makes this a host of named groups.
    pub(in crate::engine) fn run_groups(&mut self, mut groups: NamedGroups) {
        if self.repair.is_stand_in() {
            groups.forget_stored();
        }
        if let Some((bootstrap, archive_id)) = self.bootstrap.as_mut().zip(groups.archive_id()) {
            bootstrap.require_archive(archive_id);
        }

        self.groups.add_named(groups);
    }
}

impl Startup {
    /// `types` are those of the state machine, which replace the ones in `saved_record`.
    fn decide<F: Format>(
        own: &ServerSettings,
        storage: &Storage,
        server: &mut Server<F, Requester>,
        machine: &MachineHalf<F>,
        mut saved_record: HostRecord,
        types: RecordedTypes,
    ) -> Result<Self> {
        let incarnation = server.journal().log().hard_state().incarnation;
        let is_blank = server.node().configuration_in_force_ref().is_blank();
        let is_intact = storage.damage().is_none();
        if is_blank {
            // The record is saved with the first membership.
            saved_record.record_types(types.clone());
            if is_intact {
                saved_record.add_incarnation(incarnation);
            }
        }

        let is_repairing = saved_record.repair.is_some();
        let is_new = is_blank && is_intact && !saved_record.was_granted_seat();
        let mut record = apply_settings(saved_record.clone(), own, is_new);
        record.record_types(types);

        let has_no_cluster = is_blank && record.cluster == ClusterId(0);
        let join_check = JoinCheck::new(own, &mut record, has_no_cluster);
        if has_no_cluster {
            saved_record.join_addresses.clone_from(&record.join_addresses);
        }

        let mut files = storage.files(server.node().origin().group);
        if own.joins_automatically && record.is_joining && is_new && files.has_backup()? {
            return Err(Error::Config(BACKUP_UNUSED.into()));
        }
        if !is_blank {
            // After a failure, the next start tries again.
            let _ = files.remove_backup();

            if !machine.is_stale() {
                record.incarnations.clear();
            }
            record.add_incarnation(incarnation);
        }

        let mut startup =
            Self { saved_record, record, bootstrap: None, join_check, corrupt_backup: None };
        if own.start == Start::Bootstrap && is_new && !is_repairing {
            startup.prepare_bootstrap(own, storage, server)?;
        }

        match startup.record.rival.take() {
            Some(rival) if startup.record.may_be_accident => {
                Err(second_cluster::reason_to_stop(own.id, rival))
            }
            _ => Ok(startup),
        }
    }

    fn prepare_bootstrap<F: Format>(
        &mut self,
        own: &ServerSettings,
        storage: &Storage,
        server: &mut Server<F, Requester>,
    ) -> Result<()> {
        let incarnation = server.journal().log().hard_state().incarnation;
        let members: BTreeSet<_> = own.peers.keys().copied().chain([own.id]).collect();
        let members = Vec::from_iter(members);
        let settings = own.options.settings();

        let mut bootstrap = match initial_state(server, storage) {
            // The others can bootstrap from their copies, and then send this node a snapshot.
            Err(Error::Store(error))
                if matches!(*error, StoreError::Backup { .. }) && members.len() > 1 =>
            {
                self.corrupt_backup = Some(error);
                PendingBootstrap::with_corrupt_backup(members, &settings, own.id, incarnation)
            }
            arguments => PendingBootstrap::new(arguments?, members, &settings, own.id, incarnation),
        };

        if bootstrap.has_backup()
            && let Some(earliest) = storage.files(server.node().origin().group).earliest_start()?
        {
            bootstrap.follow_clock(earliest);
        }

        bootstrap.listens_until = Some(Instant(nanos(own.bootstrap_delay)));
        bootstrap.needs_init = own.needs_init;
        self.bootstrap = Some(bootstrap);
        Ok(())
    }
}

/// Adjusts a stored `record` to the settings of this start. The node `is_new` if it is blank and
/// intact, and no repair has granted it a role.
fn apply_settings(mut record: HostRecord, own: &ServerSettings, is_new: bool) -> HostRecord {
    record.is_joining = match own.start {
        // The leader gives such a node its role.
        _ if own.joins_automatically && record.repair.is_some() => record.is_joining,
        Start::Join => is_new || record.is_joining,
        // The earlier start may have found no cluster, so this one may still bootstrap.
        _ if is_new => false,
        _ => own.joins_automatically && record.is_joining,
    };
    record.is_returning &= own.joins_automatically;
    record.may_be_accident &= own.start == Start::Bootstrap && !own.needs_init;

    if own.joins_automatically {
        // An earlier removal does not keep such a node out.
        record.added_disk = None;
        record.was_added &= !is_new;
    }
    record
}

/// Starts the server from `storage`, or from a stand-in if that turns out to be corrupt.
fn start_server<F: Format>(
    storage: &mut Storage,
    blank: &BlankState,
    options: &Options,
    frame_bytes_max: u32,
    machine: F,
) -> Result<(Server<F, Requester>, MachineHalf<F>)> {
    let mut machine = Some(machine);
    loop {
        let predecessors = read_record(storage)?.incarnations;
        let start = || {
            let options = options.clone();
            storage.start_server_after(
                &predecessors,
                blank.clone(),
                options,
                frame_bytes_max,
                &mut machine,
            )
        };
        let started = contain(start).map_err(|panic| loading_panicked(&panic))?;

        match (started, storage.damage()) {
            (Err(damage @ StoreError::Corrupt { .. }), None) if machine.is_some() => {
                storage.stand_in(Arc::new(damage))?;
            }
            // The record is lost too, so nothing shows whether the database is this node's.
            (Err(StoreError::Database(DatabaseError::OtherIncarnation)), Some(damage))
                if predecessors.is_empty() =>
            {
                return Err(Error::Store(Arc::clone(damage)));
            }
            (started, _) => return Ok(started?),
        }
    }
}

fn read_record(storage: &Storage) -> Result<HostRecord> {
    let Some(bytes) = storage.host_record() else { return Ok(HostRecord::default()) };
    let record = HostRecord::decode(&bytes).ok_or_else(|| {
        Error::Halted("the stored address book has an unknown format; start a newer release".into())
    })?;
    Ok(repairable_alternative(storage, &record).unwrap_or(record))
}

/// Returns the record in the log of a damaged directory, if only the `copy` in `MEMBERS` says that every
/// quorum needs this node.
///
/// Damage can return either file to an older version. To wait for a repair is safe in both cases,
/// because a repair begins only once the other members have shown that they have a quorum.
fn repairable_alternative(storage: &Storage, copy: &HostRecord) -> Option<HostRecord> {
    if !copy.is_in_every_quorum() || copy.has_sole_voter {
        return None;
    }

    let logged = HostRecord::decode(&storage.salvage_host_record()?)?;
    let knows_members = logged.cluster == copy.cluster && !logged.addresses.is_empty();
    (knows_members && !logged.is_in_every_quorum()).then_some(logged)
}

/// Returns the arguments for a bootstrap, with the backup that a restore has left, if any.
fn initial_state<F: Format>(
    server: &mut Server<F, Requester>,
    storage: &Storage,
) -> Result<Bootstrap> {
    let empty = Bootstrap::new(Configuration::default());
    let file = server.new_file().map_err(|error| Error::Halted(error.to_string()))?;
    let backup = storage.files(server.node().origin().group).stage_backup(file)?;
    Ok(match backup {
        Some(meta) => empty.with_data(file.0, &meta),
        None => empty,
    })
}
