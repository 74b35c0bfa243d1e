//! The comparisons that a leader starts without being asked.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use bytes::Bytes;
use raft_core::rsm::{Codec, FormatError, Reader};
use raft_runtime::{
    Applying, Config, Encoding, Format, Handle, Health, Machine, Plain, Replicated,
    machines::{Kv, KvCommand},
    start, start_with_format,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    cluster::Cluster,
    comparison::{metric, server_metric},
    hosts::Hosts,
};
use crate::{
    harness::{LONG_TIMEOUT, Log, Network, Site, quick_elections, until},
    machines::ledger::{Command, Ledger, Query},
};

/// Longer than the pause before the first comparison of a leader.
const AFTER_FIRST_PAUSE: Duration = Duration::from_millis(1_500);
const STEP: Duration = Duration::from_millis(20);

/// Lists its items in the order of a hash table, which is a mistake.
#[derive(Default, Serialize, Deserialize)]
struct Picker<Extra = Option<Priority>> {
    items: HashMap<u64, u64>,
    route: Vec<u64>,
    extra: Extra,
}

#[derive(Serialize, Deserialize)]
enum Priority {
    Normal,
    Until { hour: u8 },
}

/// The shape of a state does not show the fields of this type.
#[derive(Default, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Tagged {
    #[default]
    Only,
}

impl<Extra> Machine for Picker<Extra> {
    type Command = u64;
    type Reply = ();
    type Query = ();
    type Answer = ();

    const ENCODING: Encoding = Encoding::Cbor;

    fn apply(&mut self, _: &Applying, count: u64) {
        self.items.extend((0..count).map(|item| (item, 1)));
        self.route = self.items.keys().copied().collect();
    }

    fn query(&self, (): ()) {}
}

/// A correct state machine whose equal states serialize in different orders.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(from = "Vec<(u64, u64)>", into = "Vec<(u64, u64)>")]
struct Pairs(HashMap<u64, u64>);

impl From<Vec<(u64, u64)>> for Pairs {
    fn from(pairs: Vec<(u64, u64)>) -> Self {
        Self(pairs.into_iter().collect())
    }
}

impl From<Pairs> for Vec<(u64, u64)> {
    fn from(pairs: Pairs) -> Self {
        pairs.0.into_iter().collect()
    }
}

impl Machine for Pairs {
    type Command = u64;
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, _: &Applying, count: u64) {
        self.0.extend((0..count).map(|item| (item, 1)));
    }

    fn query(&self, (): ()) {}
}

/// Numbers its tickets with a counter that snapshots omit, which is a mistake.
#[derive(Default, Serialize, Deserialize)]
struct Tickets {
    latest: u64,
    #[serde(skip)]
    issued: u64,
}

impl Machine for Tickets {
    /// Whether to issue a ticket.
    type Command = bool;
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, _: &Applying, is_issued: bool) {
        if is_issued {
            self.issued += 1;
            self.latest = self.issued;
        }
    }

    fn query(&self, (): ()) {}
}

/// A custom format that lists a hash set, which a restore clears and so leaves in its order.
#[derive(Default)]
struct Listed {
    /// Whether a snapshot has a checksum of the list, and a restore builds a new set.
    has_checksum: bool,
    items: HashSet<u8>,
    /// The first items in the order of the set, if a command has asked for them. This is a mistake.
    picked: [u8; 8],
}

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Listing {
    Fill,
    Pick,
}

impl Machine for Listed {
    type Command = Listing;
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, _: &Applying, listing: Listing) {
        match listing {
            Listing::Fill => self.items.extend(0..200),
            Listing::Pick => {
                self.picked.iter_mut().zip(&self.items).for_each(|(to, item)| *to = *item)
            }
        }
    }

    fn query(&self, (): ()) {}
}

impl Format for Listed {
    type Capture = std::iter::Once<Bytes>;

    fn write_command(listing: &Listing, out: &mut Vec<u8>) -> Result<(), FormatError> {
        out.push(*listing as u8);
        Ok(())
    }

    fn read_command(from: &mut Reader<'_>) -> Result<Listing, FormatError> {
        Ok(if from.rest()[0] == 0 { Listing::Fill } else { Listing::Pick })
    }

    fn write_reply((): &(), _: &mut Vec<u8>) -> Result<(), FormatError> {
        Ok(())
    }

    fn read_reply(_: &mut Reader<'_>) -> Result<(), FormatError> {
        Ok(())
    }

    fn capture(&self) -> Result<Self::Capture, FormatError> {
        let items: Vec<u8> = self.items.iter().copied().collect();
        let checksum =
            if self.has_checksum { raft_core::chunk::SnapshotDigest::of(&items) } else { 0 };
        Ok(std::iter::once([&checksum.to_le_bytes()[..], &self.picked, &items].concat().into()))
    }

    fn restore(&mut self, _: u32, state: Bytes) -> Result<(), FormatError> {
        if self.has_checksum {
            self.items = HashSet::new();
        }
        self.items.clear();
        self.items.extend(&state[16..]);
        self.picked.copy_from_slice(&state[8..16]);
        Ok(())
    }
}

/// Keeps a list in the order of a hash set, which is a mistake.
#[derive(Default)]
struct Shuffled(Bytes);

impl Codec for Shuffled {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, raft_core::wire::CursorError> {
        Bytes::read(from).map(Self)
    }
}

impl Machine for Shuffled {
    type Command = u64;
    type Reply = u64;
    type Query = ();
    type Answer = ();

    fn apply(&mut self, _: &Applying, count: u64) -> u64 {
        self.0 = (0..count as u8).collect::<HashSet<_>>().into_iter().collect();
        count
    }

    fn query(&self, (): ()) {}
}

/// Starts three servers on the thread of the test, so that [`Log`] captures their lines.
pub(crate) fn start_here<M>(configure: fn(Config) -> Config) -> [Handle<M>; 3]
where
    M: Replicated + Default + Serialize + DeserializeOwned + Send,
{
    let site = Site::new(3, Network::InProcess).with(quick_elections);
    [1, 2, 3].map(|id| {
        let config = site.config_without_directory(id).in_memory();
        let config = config.executor(tokio::runtime::Handle::current());
        start(configure(config), M::default()).unwrap()
    })
}

pub(crate) async fn await_line<M: Replicated>(server: &Handle<M>, log: &Log, text: &str) -> String {
    for _ in 0..LONG_TIMEOUT.div_duration_f64(STEP) as u64 {
        if let Some(line) = log.lines_with(text).pop() {
            return line;
        }
        server.sleep(STEP).await.unwrap();
    }
    panic!("no line has `{text}`: {:#?}", log.lines_with(""));
}

async fn assert_no_alarm<M: Replicated>(servers: &[Handle<M>]) {
    for server in servers {
        assert!(server.metrics().await.unwrap().contains("\nraft_replicas_differ 0"));
    }
}

/// Writes a command that gives each replica another state, and waits until all know that.
fn await_split<M: Replicated + Default>(cluster: &Cluster<M>, command: M::Command) {
    (1..=3).for_each(|id| cluster.await_health(id, Health::Ready));
    cluster.server(1).write(command).wait().unwrap();
    (1..=3).for_each(|id| cluster.await_health(id, Health::Diverged));
}

fn compared_index<M: Replicated>(server: &Handle<M>) -> u64 {
    server_metric(server, "compared_index")
}

#[test]
fn one_command_that_depends_on_the_order_of_a_hash_table_is_noticed_by_default() {
    let cluster = Cluster::<Picker>::start(3, start);
    await_split(&cluster, 50);
}

#[tokio::test]
async fn a_hash_table_that_is_written_as_a_list_raises_no_alarm() {
    let log = Log::capture();
    let servers = start_here::<Pairs>(|config| config);
    servers[0].write(50).await.unwrap();

    await_line(&servers[0], &log, "no longer compares the replicas automatically").await;
    assert_no_alarm(&servers).await;
    assert_eq!(log.lines_with("replicas differ"), [""; 0]);
}

#[test]
fn a_state_whose_types_are_not_completely_known_is_compared() {
    let cluster = Cluster::<Picker<Tagged>>::start(3, start);
    await_split(&cluster, 50);
}

#[test]
fn the_order_within_a_plain_state_is_compared() {
    let cluster = Cluster::<Plain<Shuffled>>::start(3, start_with_format);
    await_split(&cluster, 50);
}

#[test]
fn a_custom_format_is_blamed_for_other_bytes_but_not_for_their_order() {
    let cluster = Cluster::<Listed>::start(3, start_with_format);
    (1..=3).for_each(|id| cluster.await_health(id, Health::Ready));
    cluster.server(1).write(Listing::Fill).wait().unwrap();
    let filled = server_metric(&cluster.server(1), "applied_index");
    until(|| compared_index(&cluster.server(1)) > filled);
    assert_eq!(server_metric(&cluster.server(1), "replicas_differ"), 0);

    await_split(&cluster, Listing::Pick);
}

#[test]
fn not_even_an_operator_blames_a_format_whose_digest_changes_in_a_reload() {
    let cluster = Cluster::<Listed>::start(3, |config, listed| {
        start_with_format(config, Listed { has_checksum: true, ..listed })
    });
    (1..=3).for_each(|id| cluster.await_health(id, Health::Ready));
    cluster.server(1).write(Listing::Fill).wait().unwrap();

    until(|| {
        let comparison = cluster.server(1).admin().compare().wait().unwrap();
        assert!(!comparison.has_difference(), "{comparison}");
        comparison.to_string().contains("equal states have different digests")
    });
    cluster.server(1).write(Listing::Fill).wait().unwrap();
    (1..=3).for_each(|id| cluster.await_health(id, Health::Ready));
}

#[test]
fn a_replica_that_has_lost_a_field_in_a_restart_is_named_without_another_command() {
    let mut cluster = Cluster::<Tickets>::start(3, start);
    (1..=3).for_each(|id| cluster.await_health(id, Health::Ready));
    let leader = cluster.server(1);
    leader.admin().transfer_to(1).wait().unwrap();

    // Only the third server takes a snapshot. No ticket follows it, because a replay that reaches other
    // values would stop that server before any comparison.
    leader.write(true).wait().unwrap();
    cluster.stop(3);
    let peers = cluster.peers();
    cluster
        .run_with(3, |config| config.peers(peers).options(|options| options.snapshot_entries = 4));
    let snapshots = || server_metric(&cluster.server(3), "snapshots_total");
    until(|| leader.write(false).wait().is_ok() && snapshots() > 2);

    // It misses a command, after which the others are compared.
    cluster.stop(3);
    leader.write(true).wait().unwrap();
    let applied = server_metric(&leader, "applied_index");
    until(|| compared_index(&leader) >= applied);
    assert_eq!(server_metric(&leader, "replicas_differ"), 0);

    cluster.run(3);
    cluster.await_health(3, Health::Diverged);
}

#[test]
fn a_custom_format_is_compared_unless_its_server_opts_out() {
    let custom = Cluster::<Kv>::start(3, start_with_format);
    let opted_out = Cluster::<Picker>::start(3, |config, picker| {
        start(config.no_automatic_comparison(), picker)
    });

    for _ in 0..2 {
        custom.server(1).write(KvCommand::put("a", "b")).wait().unwrap();
        opted_out.server(1).write(50).wait().unwrap();
        custom.server(1).sleep(AFTER_FIRST_PAUSE).wait().unwrap();
    }
    until(|| compared_index(&custom.server(1)) > 0);
    assert_eq!(compared_index(&opted_out.server(1)), 0);
}

#[test]
fn a_cluster_without_new_commands_is_not_compared_again() {
    let cluster = Cluster::ledger(3);
    let server = cluster.server(1);
    server.write(Command::Add(1)).wait().unwrap();
    until(|| compared_index(&server) > 0);

    let compared = compared_index(&server);
    server.sleep(2 * AFTER_FIRST_PAUSE).wait().unwrap();
    server.read(Query::Total).wait().unwrap();
    assert_eq!(compared_index(&server), compared);
}

#[test]
fn a_named_group_is_compared_while_it_is_awake_and_is_not_woken_for_that() {
    let hosts = Hosts::start_virtual(3, |config| config);
    let pickers = [1, 2, 3].map(|id| hosts.host(id).group("a", <Picker>::default()).unwrap());
    let ledgers = [1, 2, 3].map(|id| hosts.host(id).group("b", Ledger::default()).unwrap());
    let differing = || {
        let page = hosts.host(1).metrics().wait().unwrap();
        metric(&page, "differing_groups")
    };

    let session = ledgers[0].session(LONG_TIMEOUT).wait().unwrap();
    session.write(Command::Add(1)).wait().unwrap();
    session.close().wait().unwrap();
    let session = pickers[0].session(LONG_TIMEOUT).wait().unwrap();
    session.write(50).wait().unwrap();
    session.close().wait().unwrap();

    // An election on a busy host wakes a group, so the check may need another attempt.
    let stays_idle = |_| {
        until(|| hosts.is_idle());
        (0..100).all(|_| pickers[0].sleep(STEP).wait().is_ok() && hosts.is_idle())
    };
    assert!((0..8).any(stays_idle));

    until(|| pickers[0].write(50).wait().is_err() && differing() == 1);
}

#[tokio::test]
async fn the_only_server_notices_after_a_crash_that_apply_is_not_deterministic() {
    let [original, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let start_in = |directory: &std::path::Path| {
        let config = Config::new().data(directory).listen("127.0.0.1:0").call_timeout(LONG_TIMEOUT);
        start(config.executor(tokio::runtime::Handle::current()), <Picker>::default()).unwrap()
    };

    let server = start_in(original.path());
    server.write(50).await.unwrap();
    server.sleep(Duration::from_secs(4)).await.unwrap();
    for file in original.path().read_dir().unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
    }

    let error = start_in(copy.path()).stopped().timeout(LONG_TIMEOUT).await.unwrap_err();
    assert!(error.to_string().contains("that version 1 has recorded"), "{error}");
}
