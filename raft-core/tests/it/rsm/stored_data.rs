//! Snapshots and records that must stay readable, and corruption that must be noticed.

use bytes::Bytes;
use raft_core::{
    Entry, EntryKind, LogIndex, LogPosition, StageId, Term,
    client::{Request, protocol::Operate},
    rsm::{
        Applying, Codec, Format, Machine, Plain, Reader, Write,
        machines::{Counter, CounterCommand},
    },
    wire::{CursorError, RecordError, decode_entry, encode_entry},
};

use crate::rsm::{servers::Cluster, stack::with_large_stack};

/// A linked list that grows by one node with each command.
#[derive(Default)]
struct List(Option<Box<Self>>);

impl Codec for List {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.is_some().write(out);
        self.0.iter().for_each(|next| next.write(out));
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        Ok(Self(from.read::<Option<Self>>()?.map(Box::new)))
    }
}

impl Machine for List {
    type Command = ();
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, _: &Applying, (): ()) {
        self.0 = Some(Box::new(Self(self.0.take())));
    }

    fn query(&self, (): ()) {}
}

#[test]
fn a_deeply_nested_state_that_was_written_can_be_restored() {
    with_large_stack(|| {
        let mut list = Plain(List::default());
        (0..1_100).for_each(|_| list.apply(&Applying::default(), ()));
        let state = list.capture().unwrap().next().unwrap();

        let mut restored = Plain(List::default());
        assert_eq!(restored.restore(1, state.clone()), Ok(()));
        assert_eq!(restored.0.to_bytes(), state);
    });
}

fn record(payload: &[u8]) -> Vec<u8> {
    let payload = Bytes::copy_from_slice(payload);
    let entry = Entry { kind: EntryKind::COMMAND, stamp: 0, label: 0, payload };
    let mut out = Vec::new();
    encode_entry(LogPosition::new(Term(1), LogIndex(1)), &entry, &mut out);
    out
}

fn is_torn(log: &[u8]) -> bool {
    matches!(decode_entry(&mut Bytes::copy_from_slice(log)), Err(RecordError::Short { .. }))
}

#[test]
fn a_torn_record_is_torn_even_if_its_payload_holds_records() {
    let whole = record(&record(b"inner").repeat(3));
    assert_eq!((0..whole.len()).find(|cut| !is_torn(&whole[..*cut])), None);
}

#[test]
fn a_corrupt_length_is_not_taken_for_a_torn_write() {
    let whole = record(b"payload");
    // The record is followed by nothing, by a torn record, or by a whole record.
    for following in [0, 2, 20, whole.len()] {
        for at in 4..8 {
            let mut log = [&whole, &whole[..following]].concat();
            log[at] ^= 0xff;
            assert!(!is_torn(&log), "byte {at}, followed by {following} bytes");
        }
    }

    let mut log = whole.repeat(2);
    log[4..12].fill(0xa5);
    assert!(!is_torn(&log), "the checksum is corrupt too");
}

type CounterCluster = Cluster<Plain<Counter>>;

/// Takes newer snapshots, and returns whether the file `name` still exists.
fn survives_snapshots(cluster: &mut CounterCluster, name: &str) -> bool {
    for _ in 0..3 {
        cluster.ask(Request::Write(Write::Run(CounterCommand::Add(1))));
        cluster.snapshot();
    }
    cluster.host(1).files.0.contains_key(name)
}

/// A cluster from which an operator has begun to download a snapshot.
fn downloading() -> (CounterCluster, StageId, String) {
    let mut cluster = CounterCluster::new();
    let (meta, name) = cluster.snapshot();
    let stage = cluster.host(1).server.journal().snapshot().unwrap().file().unwrap().0;

    cluster.operate(1, Operate::Snapshot(meta.index()));
    assert!(survives_snapshots(&mut cluster, &name));
    cluster.operate(1, Operate::Piece(stage, 0, 1));
    assert!(survives_snapshots(&mut cluster, &name));
    (cluster, stage, name)
}

#[test]
fn a_backup_outlasts_newer_snapshots() {
    let (mut cluster, stage, name) = downloading();
    cluster.operate(1, Operate::Piece(stage, 1, u32::MAX));
    assert!(!survives_snapshots(&mut cluster, &name), "the download is complete");
}

#[test]
fn an_abandoned_backup_frees_its_snapshot() {
    let (mut cluster, _, name) = downloading();
    cluster.run(3_100);
    assert!(!survives_snapshots(&mut cluster, &name));
}
