//! Tests of the stores of `raft-runtime`, on a disk that can crash, and of the kit that tests them.

mod damage;
mod directory;
mod disk_machine;
mod journal;
mod kit;
mod migration;
mod recovery;
mod repair;
mod space;

use std::{collections::BTreeMap, sync::Arc};

use raft_core::{
    ClusterId, Entries, Entry, EntryKind, GroupId, HardState, Incarnation, LogIndex, LogPosition,
    NodeId, Options, Term,
    rsm::{Plain, machines::Counter},
    server::Server,
};
use raft_proptest::conform::Disk;
use raft_runtime::store::{Fs, OpenStore, Storage, StorageOptions, StoreError, Update};

const GROUP: GroupId = GroupId(7);
const SEGMENT_BYTES: u64 = 4 << 10;

type Contents = BTreeMap<String, Vec<u8>>;
type CounterServer = Server<Plain<Counter>, ()>;

fn contents(disk: &Disk) -> Contents {
    let read = |name: String| (name.clone(), disk.read(&name).unwrap().unwrap());
    disk.names().unwrap().into_iter().map(read).collect()
}

/// Returns a disk on which `files` are durable.
fn disk_with(files: &Contents) -> Disk {
    let disk = Disk::default();
    for (name, bytes) in files {
        disk.append(name, bytes).unwrap();
        disk.sync(name).unwrap();
    }
    disk.sync_names().unwrap();
    disk
}

fn entries(first: u64, count: u64, bytes: usize) -> Entries {
    let entry = |index: u64| {
        let payload = vec![(index % 3) as u8; bytes].into();
        let entry = Entry { kind: EntryKind::COMMAND, payload, ..Entry::default() };
        (LogPosition::new(Term(1), LogIndex(index)), entry)
    };
    Entries::collect((first..first + count).map(entry)).unwrap()
}

/// Returns an update of `group` that sets a state record and appends entries.
fn append(group: GroupId, first: u64, count: u64, bytes: usize) -> Update {
    let mut update = Update::new(group);
    update.state = Some(format!("state {first}").into());
    update.entries = entries(first, count, bytes);
    update
}

fn blank(node: u64) -> HardState {
    HardState::new(ClusterId(0), GROUP, NodeId(node), Incarnation(1))
}

fn open(
    fs: &(impl Fs + Clone + 'static),
    kind: Option<&dyn OpenStore>,
    may_create: bool,
) -> Result<Storage, StoreError> {
    let mut options = StorageOptions::default();
    options.may_create = may_create;
    options.segment_bytes = SEGMENT_BYTES;
    options.cache_bytes = 1 << 10;
    Storage::open(Arc::new(fs.clone()), kind, options)
}

fn start(storage: &mut Storage, node: u64) -> Result<CounterServer, StoreError> {
    let machine = Plain(Counter::default());
    Ok(storage.start_server((blank(node), 1), Options::default(), 1 << 20, machine)?.0)
}
