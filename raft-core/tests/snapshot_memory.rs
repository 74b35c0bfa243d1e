//! The memory that the key-value state machine needs to write and to load a snapshot.

use allocation_counter::measure;
use bytes::Bytes;
use raft_core::{
    BootId, ClusterId, Configuration, GroupId, HardState, Incarnation, Input, Instant, NodeId,
    Options, Output,
    driver::MemoryLog,
    rsm::{
        Event, Replica,
        machines::{Kv, KvCommand},
    },
};

/// Returns a log whose snapshot has `keys` values of `len` bytes, and the pieces of that snapshot.
fn snapshot(keys: u32, len: usize) -> (MemoryLog, Vec<Bytes>) {
    let hard_state = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
    let mut log = MemoryLog::new(hard_state, Configuration::new([NodeId(1)]).unwrap());
    let mut options = Options::default();
    options.snapshot_entries = 0;
    let mut now = Instant(0);
    let mut replica =
        Replica::boot(options, log.boot(BootId(1), 1), Kv::default(), None, now).unwrap();

    let mut written = 0_u32;
    loop {
        let put = KvCommand::put(written.to_be_bytes().to_vec(), vec![7; len]);
        if written == keys {
            replica.take_snapshot(now).unwrap();
        } else if replica.propose(now, put).is_ok() {
            written += 1;
        } else {
            now = replica.deadline().unwrap();
            replica.step(now, Input::Tick).unwrap();
        }

        while let Some(event) = replica.poll() {
            match event {
                Event::Output(Output::Persist(write)) => {
                    log.write(&write).unwrap();
                    replica.step(now, Input::Persisted(write.ack)).unwrap();
                }
                Event::Save(save) => {
                    log.snapshot_taken(save.finish().1).unwrap();
                    return (log, replica.machine_half().image().unwrap().collect());
                }
                _ => {}
            }
        }
    }
}

#[test]
fn a_snapshot_is_written_in_small_pieces_and_loaded_without_a_second_copy() {
    for (keys, len) in [(8_000, 1_000), (200, 40_000)] {
        let (mut log, pieces) = snapshot(keys, len);
        assert!(pieces.iter().all(|piece| piece.len() < (64 << 10) + len + 100));

        let boot = log.boot(BootId(2), 2);
        let data = pieces.concat();
        let heap = measure(|| {
            let pieces = Some(data.chunks(64 << 10).map(Bytes::copy_from_slice));
            Replica::boot_from_pieces(Options::default(), boot, Kv::default(), pieces, Instant(0))
                .unwrap();
        });

        let size = data.len() as u64;
        assert!((size..size * 5 / 4).contains(&heap.bytes_max), "{} for {size}", heap.bytes_max);
    }
}
