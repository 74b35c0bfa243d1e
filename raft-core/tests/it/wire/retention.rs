//! Decoded entries do not keep large buffers alive, and a corrupt length is not a torn write.

use bytes::Bytes;
use raft_core::{
    AppendEntries, ClusterId, DiskId, Entries, Entry, EntryKind, Envelope, GroupId, Incarnation,
    LogIndex, LogPosition, Message, NodeId, RecoveryEpoch, Term,
    wire::{self, RecordError},
};

fn entry(index: u64, kind: EntryKind, bytes: usize) -> (LogPosition, Entry) {
    let entry = Entry { kind, payload: vec![7; bytes].into(), ..Entry::default() };
    (LogPosition::new(Term(1), LogIndex(index)), entry)
}

/// For each entry of a decoded message, whether its payload has an allocation of its own.
fn owns_memory(shape: &[(EntryKind, usize)]) -> Vec<bool> {
    let entries = (1..).zip(shape).map(|(index, (kind, bytes))| entry(index, *kind, *bytes));
    let entries = Entries::collect(entries).unwrap();
    let envelope = Envelope {
        cluster: ClusterId(1),
        group: GroupId(1),
        epoch: RecoveryEpoch::default(),
        from: NodeId(1),
        from_incarnation: Incarnation(1),
        from_disk: DiskId::NONE,
        to: NodeId(2),
        to_incarnation: Incarnation(1),
        term: Term(1),
        message: Message::AppendEntries(AppendEntries { entries, ..AppendEntries::default() }),
    };

    let mut frame = Vec::new();
    wire::encode(&envelope, 1, &mut frame).unwrap();
    let frame = Bytes::from(frame);

    let message = wire::decode(frame.clone()).unwrap().envelope.message;
    let Message::AppendEntries(append) = message else { panic!("{message:?}") };
    append.entries.iter().map(|at| at.entry.payload.is_unique()).collect()
}

fn log_of_three() -> Vec<u8> {
    let mut log = Vec::new();
    for (position, entry) in (1..=3).map(|index| entry(index, EntryKind::COMMAND, 50)) {
        wire::encode_entry(position, &entry, &mut log);
    }
    log
}

#[test]
fn small_payloads_and_configurations_get_their_own_memory() {
    let small = (EntryKind::COMMAND, 10);
    let large = (EntryKind::COMMAND, 10_000);
    assert_eq!(owns_memory(&[small, large]), [true, false]);
    assert_eq!(
        owns_memory(&[large, large, large, large, small]),
        [false, false, false, false, true]
    );
    assert_eq!(owns_memory(&[small, small, (EntryKind::CONFIGURATION, 10)]), [false, false, true]);
}

#[test]
fn no_stored_entry_shares_the_buffer_of_its_log() {
    let whole = Bytes::from(log_of_three());
    let mut log = whole.clone();
    while !log.is_empty() {
        let (_, entry) = wire::decode_entry(&mut log).unwrap();
        assert!(!whole.as_ptr_range().contains(&entry.payload.as_ptr()));
    }
}

#[test]
fn a_corrupt_length_is_not_mistaken_for_the_end_of_the_log() {
    let log = log_of_three();
    let decode = |bytes: &[u8]| wire::decode_entry(&mut Bytes::copy_from_slice(bytes)).map(drop);
    for start in [0, log.len() / 3 * 2] {
        for bit in 32..64 {
            let mut corrupt = log[start..].to_vec();
            corrupt[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&corrupt), Err(RecordError::Checksum), "bit {bit}");
        }
    }

    let mut overwritten = log.clone();
    overwritten[4..16].fill(0x55);
    assert_eq!(decode(&overwritten), Err(RecordError::Checksum));
    assert!(matches!(decode(&log[..40]), Err(RecordError::Short { .. })));
}
