//! Starting a host from its data directory.

use std::collections::BTreeSet;

use raft_core::{
    Bootstrap, ClusterId, Configuration, GroupId, HardState, Incarnation, Instant,
    chunk::SnapshotDigest, client::protocol::Hello, driver::Server, rsm::Format,
};
use rand::{Rng, RngExt};

use super::{Addresses, Disk, Host, HostRecord, Messages, PendingBootstrap, Phase};
use crate::{
    Error, Replicated, Result,
    engine::{
        ServerSettings, Settings, Start,
        group::{Caller, Group, Replica},
        loopback::Loopback,
        network::frame::Greeting,
    },
    store::Storage,
};

/// The number of random bits in an incarnation, below those of its creation time.
const RANDOM_BITS: u32 = 20;

impl Host {
    pub(in crate::engine) fn start<F: Format + Replicated + Send>(
        (settings, mut own): (&Settings, ServerSettings),
        mut storage: Storage,
        (machine, loopback): (F, Loopback<F>),
        (random, unix_ms): (&mut impl Rng, u64),
    ) -> Result<Self> {
        let id = GroupId(SnapshotDigest::of(settings.cluster.as_bytes()) >> 2);
        let incarnation = new_incarnation(random, unix_ms);
        let blank = (HardState::new(ClusterId(0), id, own.id, incarnation), random.random());
        if own.observer.as_ref().is_some_and(|observer| observer.needs_whole_log()) {
            storage.keep_log_in_memory();
        }
        own.options.validate().map_err(|error| Error::Config(error.to_string()))?;
        let (mut server, machine) =
            storage.start_server(blank, own.options.clone(), settings.frame_bytes_max, machine)?;
        server.replica_mut().record(own.observer.is_some());

        let incarnation = server.journal().log().hard_state().incarnation;
        let is_blank = server.node().configuration_in_force_ref().is_blank();
        let saved_record = read_record(&storage)?;
        let is_joining = own.start == Start::Join && (is_blank || saved_record.is_joining);
        let mut bootstrap = None;
        if !is_blank {
            let _retried_at_the_next_start = storage.files(id).remove_backup();
        } else if own.start == Start::Bootstrap {
            let members: BTreeSet<_> = own.peers.keys().copied().chain([own.id]).collect();
            let (arguments, me) = (initial_state(&mut server, &storage)?, (own.id, incarnation));
            let members = members.into_iter().collect();
            bootstrap =
                Some(PendingBootstrap::new(arguments, members, &own.options.settings(), me));
        }

        let mut group = Replica::new(
            (server, machine),
            |id| storage.files(id),
            loopback,
            settings.frame_bytes_max,
            own.apply_inline,
        );
        if let Some(observer) = &mut own.observer {
            group.report_to(Instant(0), observer.as_mut());
        }
        let hello = Hello { cluster: settings.cluster.clone(), ..Hello::default() };
        Ok(Self {
            group: Box::new(group),
            named: None,
            incarnation,
            advertise: own.advertise,
            greeting: Greeting { hello, extension: None },
            has_new_greeting: false,
            is_stale: true,
            refresh_at: None,
            addresses: Addresses::new(own.peers, saved_record.addresses.clone()),
            record: HostRecord { is_joining, ..saved_record.clone() },
            saved_record,
            bootstrap,
            has_warned_of_disk: false,
            peers: Default::default(),
            messages: Messages::new(own.options.level, settings.frame_bytes_max),
            handshakes: Default::default(),
            clients: Default::default(),
            clients_max: own.clients_max,
            local_responses: Vec::new(),
            disk: Disk::new(storage, id),
            is_disk_low: false,
            leadership: Default::default(),
            observer: own.observer,
            counters: Default::default(),
            metrics_prefix: own.metrics_prefix,
            phase: Phase::Running,
            failure: None,
            work_in_flight: 0,
            actions: Default::default(),
        })
    }
}

/// Returns an incarnation that is higher than those that were created before `unix_ms`.
pub(super) fn new_incarnation(random: &mut impl Rng, unix_ms: u64) -> Incarnation {
    let created = (unix_ms % (1 << (62 - RANDOM_BITS))) << RANDOM_BITS;
    Incarnation(created | random.random_range(1..1 << RANDOM_BITS))
}

fn read_record(storage: &Storage) -> Result<HostRecord> {
    let Some(bytes) = storage.host_record() else { return Ok(HostRecord::default()) };
    postcard::from_bytes(&bytes).map_err(|_| {
        Error::Halted("the stored address book has an unknown format; start a newer release".into())
    })
}

/// Returns the arguments for a bootstrap, with the backup that a restore has left, if any.
fn initial_state<F: Format>(
    server: &mut Server<F, Caller>,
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
