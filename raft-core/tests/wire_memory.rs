//! Tests the memory bounds of decoding.
//!
//! `docs/reference/wire.md` specifies the bounds: at most 32 times the frame size plus 1 KiB, one
//! allocation for payloads of similar size, and none before the checksum is verified.

use bytes::Bytes;
use raft_core::{
    AppendEntries, ClusterId, DiskId, Entries, Entry, EntryKind, Envelope, GroupId, Incarnation,
    LogIndex, LogPosition, Message, NodeId, RecoveryEpoch, Term, wire,
};

const FRAME_FACTOR: u64 = 32;
const OVERHEAD_BYTES: u64 = 1 << 10;

fn frame(term_of: impl Fn(u64) -> u64, count: u64, payload: usize) -> Bytes {
    let entries = Entries::collect((1..=count).map(|index| {
        let payload = Bytes::from(vec![7; payload]);
        let entry = Entry { kind: EntryKind::COMMAND, stamp: index, label: 0, payload };
        (LogPosition::new(Term(term_of(index)), LogIndex(index)), entry)
    }))
    .unwrap();

    let envelope = Envelope {
        cluster: ClusterId(1),
        group: GroupId(1),
        epoch: RecoveryEpoch::default(),
        from: NodeId(1),
        from_incarnation: Incarnation(1),
        from_disk: DiskId::NONE,
        to: NodeId(2),
        to_incarnation: Incarnation(1),
        term: Term(u64::from(u32::MAX)),
        message: Message::AppendEntries(AppendEntries { entries, ..AppendEntries::default() }),
    };

    let mut out = Vec::new();
    wire::encode(&envelope, 1, &mut out).unwrap();
    out.into()
}

/// Returns the allocations of decoding `frame`, and whether it is valid.
fn decode(frame: &Bytes) -> (allocation_counter::AllocationInfo, bool) {
    let mut is_valid = false;
    let frame = frame.clone();
    let info = allocation_counter::measure(|| {
        let decoded = wire::decode(frame);
        is_valid = decoded.is_ok();
    });
    (info, is_valid)
}

#[test]
fn a_frame_costs_a_small_multiple_of_its_length() {
    for count in [0, 1, 2, 64, 1_024] {
        for payload in [0, 16, 256] {
            for term_max in [1, u64::MAX] {
                // Either all entries have one term, or each has its own term, which is the worst
                // case.
                let frame = frame(|index| index.min(term_max), count, payload);
                let (info, is_valid) = decode(&frame);
                assert!(is_valid);

                let bound = frame.len() as u64 * FRAME_FACTOR + OVERHEAD_BYTES;
                assert!(
                    info.bytes_max <= bound,
                    "{count} of {payload}: {} bytes for a frame of {}",
                    info.bytes_max,
                    frame.len()
                );
            }
        }
    }
}

#[test]
fn payloads_are_copied_in_one_allocation() {
    for (count, payload) in [(64, 16), (1_024, 16), (1_024, 256)] {
        let (info, is_valid) = decode(&frame(|_| 3, count, payload));
        assert!(is_valid);

        // The allocations are the entries, their chunk, the payload buffer and its reference count.
        assert!(info.count_total <= 6, "{count} of {payload}: {} allocations", info.count_total);
        let needed = count * (56 + payload as u64);
        assert!(info.bytes_max <= needed + 512, "{count} of {payload}: {} bytes", info.bytes_max);
    }
}

#[test]
fn a_false_length_or_count_causes_no_large_allocation() {
    let good = frame(|_| 3, 64, 16);
    let headers_end = good.len() - 64 * 16 - 8;
    for at in wire::HEADER_BYTES..good.len() {
        for byte in [0x7f, 0xff] {
            let mut bytes = good.to_vec();
            bytes[at] = byte;
            if at < headers_end {
                bytes[at + 1] = byte;
            }
            wire::reseal(&mut bytes);
            let bytes = Bytes::from(bytes);

            let (info, _) = decode(&bytes);
            let bound = bytes.len() as u64 * 6 + OVERHEAD_BYTES;
            assert!(info.bytes_max <= bound, "byte {at}: {} bytes held", info.bytes_max);
        }
    }

    for cut in 0..good.len() {
        let (info, is_valid) = decode(&good.slice(..cut));
        assert!(!is_valid);
        assert_eq!(info.count_total, 0, "cut at {cut}: refused before anything is allocated");
    }
}
