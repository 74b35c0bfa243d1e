//! A state machine that does not run, and how it becomes a replica.

use std::{
    any::Any,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use raft_core::{Incarnation, Options, driver::Journal, rsm::Format};

use crate::{
    Error, GroupConfig, Replicated, Result,
    engine::{
        Start,
        group::{Group, Replica, capture_initial, check_loaded, reset},
        loopback::Loopback,
    },
    request::group::NameGuard,
    schema::Schema,
    store::{
        Archive, GroupDirectory, RecordedTypes, Seed, Storage, StoredData, Update, initial_digest,
    },
    util::lock,
};

/// A replica to open, without the types of its state machine.
pub(crate) struct NewReplica {
    pub(super) config: GroupConfig,
    pub(super) guard: NameGuard,
    pub(super) machine: Box<dyn Dormant>,
}

impl NewReplica {
    pub(crate) fn new<F: Format + Replicated + Send>(
        config: GroupConfig,
        guard: NameGuard,
        machine: F,
        loopback: Loopback<F>,
    ) -> Self {
        Self { config, guard, machine: Box::new(Typed { machine, loopback, initial: None }) }
    }
}

/// Wraps the state machine of a replica that no handle in this process uses directly.
pub(super) fn without_handle<F: Format + Replicated + Send>(machine: F) -> Box<dyn Dormant> {
    Box::new(Typed { machine, loopback: Loopback::<F>::default(), initial: None })
}

pub(super) trait Dormant: Send {
    fn is_on_disk(&self) -> bool;

    /// Loads the snapshot. This calls the state machine, so it may block or panic.
    fn start(self: Box<Self>, starting: Starting) -> StartResult;
}

/// The arguments for starting a replica.
pub(super) struct Starting {
    pub(super) journal: Journal,
    /// The replica's files, if they are known.
    pub(super) files: Option<Vec<String>>,
    /// The types that have last opened the replica.
    pub(super) previous: RecordedTypes,
    /// The lost replicas whose database this one may replace.
    pub(super) predecessors: Vec<Incarnation>,
    /// The log, which other types must be able to read.
    pub(super) storage: Arc<Mutex<Storage>>,
    pub(super) directory: GroupDirectory,
    pub(super) archive: Option<Archive>,
    pub(super) config: GroupConfig,
    pub(super) options: Options,
    pub(super) frame_bytes_max: u32,
    /// Whether the host can be repaired while it runs.
    pub(super) may_restart: bool,
}

/// A replica that has loaded its snapshot.
pub(super) struct Started {
    pub(super) group: Box<dyn Group>,
    /// The update that records the replica's boot.
    pub(super) boot: Update,
    pub(super) types: RecordedTypes,
    /// The lost replicas whose database the next start may still find.
    pub(super) predecessors: Vec<Incarnation>,
    pub(super) seed: SeedResult,
    pub(super) release: Option<Release>,
}

pub(super) type StartResult = Result<Started, NotStarted>;

pub(super) enum NotStarted {
    /// The failure concerns only this replica.
    Replica(Error),
    /// The log, which all groups share, has failed. The state machine is there if a repair of the host
    /// could start it again.
    Log(Error, Option<Box<dyn Dormant>>),
}

impl<E: Into<Error>> From<E> for NotStarted {
    fn from(error: E) -> Self {
        Self::Replica(error.into())
    }
}

/// The backup from which a replica would create its group. A failure matters only if it does so.
pub(super) type SeedResult = Result<Option<Seed>>;

/// Takes the state machine out of a replica that has ended and has no work in flight.
pub(super) type Release = Box<dyn FnOnce(Box<dyn Group>) -> Option<Box<dyn Dormant>> + Send>;

struct Typed<F: Format> {
    machine: F,
    loopback: Loopback<F>,
    /// The state before the first command, or `None` if the state machine still has that state.
    initial: Option<Bytes>,
}

impl<F: Format + Replicated + Send> Dormant for Typed<F> {
    fn is_on_disk(&self) -> bool {
        F::IS_ON_DISK
    }

    fn start(self: Box<Self>, starting: Starting) -> StartResult {
        let Self { mut machine, loopback, mut initial } = *self;
        let Starting { directory, frame_bytes_max, mut predecessors, .. } = starting;
        let schema = Schema::shared::<F>();
        if let Some(initial) = &initial {
            reset(&mut machine, initial.clone())?;
        } else if starting.may_restart || schema.has_serde_state() {
            initial = capture_initial(&machine);
        }

        let initial_state_digest = initial_digest(&schema, &machine);

        let started = directory.start_server(
            starting.journal,
            starting.files,
            starting.options,
            frame_bytes_max,
            machine,
            &predecessors,
        );
        if started.is_err() {
            // Other types explain a snapshot that does not load.
            starting.previous.check_version(&schema, &directory.path())?;
        }
        let (mut server, machine, boot) = started?;
        let mut has_log_failed = false;
        let mut data = StoredData {
            version: server.replica_mut().version(),
            initial: initial_state_digest,
            dir: directory.path(),
            journal: server.journal(),
            snapshot: machine.provenance(),
            read: |group, first| {
                let entries = lock(&starting.storage).read_intact(group, first);
                has_log_failed |= entries.is_err();
                entries
            },
        };
        let checked = starting
            .previous
            .succeed::<F>(&schema, &mut data)
            .and_then(|types| Ok((types, schema.logs_with_serde && data.has_only_cbor()?)));
        let (types, has_only_cbor) = match checked {
            Ok(checked) => checked,
            Err(error) if has_log_failed && starting.may_restart && initial.is_some() => {
                let typed = Self { machine: machine.into_machine(), loopback, initial };
                return Err(NotStarted::Log(error.into(), Some(Box::new(typed))));
            }
            Err(error) if has_log_failed => return Err(NotStarted::Log(error.into(), None)),
            Err(error) => return Err(error.into()),
        };
        check_loaded(&machine, &schema)?;

        let id = server.node().origin().group;
        let is_blank = server.node().configuration_in_force_ref().is_blank();
        if !is_blank && !machine.is_stale() {
            predecessors.clear();
        }

        let archive = starting.archive.as_ref();
        let backup = starting.config.backup.as_ref();
        let may_create = is_blank && starting.config.start == Start::Bootstrap;
        let mut seed = Ok(None);
        if may_create && (archive.is_some() || backup.is_some()) {
            let file = server.new_file().map_err(|error| Error::Halted(error.to_string()))?;
            seed = directory.stage_seed(id, file, archive, backup, None).map_err(Error::from);
        }

        let files = |id| directory.files(id);
        let mut replica = Replica::new(server, machine, &files, loopback, frame_bytes_max);
        if has_only_cbor {
            replica.on_cbor_in_log();
        }
        replica.set_initial_state(initial.clone());
        let release = initial.filter(|_| starting.may_restart).map(release::<F>);
        Ok(Started { group: Box::new(replica), boot, types, predecessors, seed, release })
    }
}

fn release<F: Format + Replicated + Send>(initial: Bytes) -> Release {
    Box::new(|group| {
        let mut replica = (group as Box<dyn Any>).downcast::<Replica<F>>().ok()?;
        let (machine, loopback) = replica.take_machine()?;
        Some(Box::new(Typed { machine, loopback, initial: Some(initial) }))
    })
}
