//! Tests the reads of `MemoryLog` and each misuse that it reports.

use std::collections::BTreeSet;

use raft_core::{
    Boot, BootId, ClusterId, Configuration, DiskId, Entries, Entry, EntryKind, FetchFailure,
    GroupId, HardState, Incarnation, Input, Instant, LogIndex, LogPosition, Node, NodeId, Options,
    Output, Persist, SnapshotMeta, Term, driver::DriverError, driver::MemoryLog,
};

fn hard(node: u64, term: u64) -> HardState {
    let mut hard = HardState::new(ClusterId(7), GroupId(1), NodeId(node), Incarnation(1));
    hard.term = Term(term);
    hard
}

fn at(term: u64, index: u64) -> LogPosition {
    LogPosition::new(Term(term), LogIndex(index))
}

fn meta(term: u64, index: u64) -> SnapshotMeta {
    let voters = Configuration::new([NodeId(1)]).unwrap();
    SnapshotMeta::empty(at(term, index), voters, Options::default().settings(), 0)
}

/// Builds entries with the terms and payload sizes in `shape`, starting at index `first`.
fn entries(first: u64, shape: &[(u64, usize)]) -> Vec<(LogPosition, Entry)> {
    let entry = |(index, (term, size)): (u64, &(u64, usize))| {
        let payload = vec![index as u8; *size].into();
        (at(*term, index), Entry { kind: EntryKind::COMMAND, payload, ..Entry::default() })
    };
    (first..).zip(shape).map(entry).collect()
}

fn log(first: u64, shape: &[(u64, usize)]) -> Result<MemoryLog, DriverError> {
    let mut all = Entries::EMPTY;
    for entry in entries(first, shape) {
        all.push(Entries::collect([entry]).unwrap().runs()[0].clone()).unwrap();
    }
    let snapshot = (first > 1).then(|| meta(1, first - 1));
    MemoryLog::restore(hard(1, 9), Configuration::new([NodeId(1)]).unwrap(), snapshot, all)
}

/// Compares reads for every range and byte limit with a reference that takes entries one at a time.
#[test]
fn a_read_returns_as_much_as_fits_and_at_least_one_entry() {
    let shape = [(1, 3), (1, 0), (2, 5), (2, 1), (2, 1), (7, 9)];
    let log = log(4, &shape).unwrap();
    let all = entries(4, &shape);

    for first in 0..12 {
        for last in first..12 {
            for bytes_max in 0..22 {
                let got = log.read(LogIndex(first), LogIndex(last), bytes_max);

                let mut sum = 0;
                let in_range = all.iter().filter(|(at, _)| (first..=last).contains(&at.index.0));
                let fits = in_range.enumerate().take_while(|(nth, (_, entry))| {
                    sum += entry.len_bytes();
                    *nth == 0 || sum <= bytes_max
                });
                let want = Entries::collect(fits.map(|(_, entry)| entry.clone())).unwrap();
                let want = match first {
                    0..4 => Err(FetchFailure::Compacted),
                    4..10 => Ok(want),
                    _ => Err(FetchFailure::Broken),
                };
                assert_eq!(got, want, "{first}..={last}, {bytes_max} bytes");
            }
        }
    }
}

#[test]
fn a_log_that_does_not_connect_with_its_snapshot_is_not_restored() {
    assert!(log(1, &[(1, 0)]).is_ok() && log(5, &[]).is_ok());

    let restore = |snapshot, first, shape: &[(u64, usize)]| {
        let entries = Entries::collect(entries(first, shape)).unwrap();
        MemoryLog::restore(hard(1, 9), Configuration::default(), snapshot, entries).map(drop)
    };
    let shape = [(1, 0), (1, 0), (3, 0)];
    assert_eq!(restore(None, 2, &shape), Err(DriverError::Snapshot { position: at(0, 0) }));
    for (term, index, fits) in [(1, 2, false), (1, 3, true), (1, 5, true), (3, 6, true)] {
        let result = restore(Some(meta(term, index)), 4, &shape);
        let position = at(term, index);
        assert_eq!(result, if fits { Ok(()) } else { Err(DriverError::Snapshot { position }) });
    }
    assert!(restore(Some(meta(2, 5)), 4, &shape).is_err(), "another entry is there");
    assert!(restore(Some(meta(3, 7)), 4, &shape).is_err(), "the log ends below it");
}

/// Returns the writes of a single-node group that elects itself and appends a few commands.
fn writes(boot: Boot) -> Vec<Persist> {
    let mut node = Node::boot(Options::default(), boot, Instant(0)).unwrap();
    let now = node.deadline().unwrap();
    node.step(now, Input::Tick).unwrap();

    let mut writes = Vec::new();
    while writes.len() < 4 {
        while let Some(output) = node.poll() {
            if let Output::Persist(write) = output {
                node.step(now, Input::Persisted(write.ack)).unwrap();
                writes.push(write);
            }
        }
        node.propose(now, "x".into()).unwrap();
    }
    writes
}

#[test]
fn a_write_of_another_node_or_out_of_order_changes_nothing() {
    let empty_log = |node| {
        let voters = Configuration::new([NodeId(node)]).unwrap();
        MemoryLog::new(hard(node, 0), voters)
    };
    let mut log = empty_log(1);
    let mine = writes(log.boot(BootId(1), 1));
    let theirs = writes(empty_log(2).boot(BootId(1), 1));

    let order = |expected, found| Err(DriverError::Order { expected, found });
    assert_eq!(log.write(&mine[1]), order(1, 2));
    assert_eq!(log.write(&theirs[0]), Err(DriverError::OtherNode), "its hard state says so");
    assert_eq!(log, empty_log(1));

    log.write(&mine[0]).unwrap();
    assert_eq!(log.write(&theirs[1]), Err(DriverError::OtherNode));
    assert_eq!(log.write(&mine[0]), order(2, 1));
    assert_eq!(log.write(&mine[2]), order(2, 3));
    mine[1..].iter().for_each(|write| log.write(write).unwrap());
    assert_eq!(log.last().index, LogIndex(3));

    // Replay a later boot's writes on a log that lacks the earlier writes. The first write with
    // entries leaves a gap.
    let after = writes(log.boot(BootId(2), 1));
    let mut old = empty_log(1);
    let gap = DriverError::Gap { after: at(0, 0), found: at(2, 4) };
    old.write(&after[0]).unwrap();
    assert_eq!(old.write(&after[1]), Err(gap));
    assert_eq!(log.write(&after[0]), Ok(()));
}

#[test]
fn only_what_a_snapshot_covers_is_dropped() {
    let mut log = log(1, &[(1, 1), (1, 1), (2, 1), (2, 1)]).unwrap();
    let uncovered = |upto, snapshot| {
        Err(DriverError::NotCovered { upto: LogIndex(upto), snapshot: LogIndex(snapshot) })
    };
    assert_eq!(log.compact_to(LogIndex(1)), uncovered(1, 0));

    let mut unfinished = meta(2, 3);
    unfinished.size_bytes = SnapshotMeta::SIZE_UNKNOWN;
    assert_eq!(log.snapshot_taken(unfinished), Err(DriverError::SizeUnknown));
    let position = at(1, 3);
    assert_eq!(log.snapshot_taken(meta(1, 3)), Err(DriverError::Snapshot { position }));
    assert_eq!(log.snapshot_taken(meta(2, 3)), Ok(()));
    assert_eq!(log.snapshot_taken(meta(1, 1)), Ok(()), "an old one is of no use, and no mistake");
    assert_eq!(log.snapshot().unwrap().index(), LogIndex(3));

    assert_eq!(log.compact_to(LogIndex(4)), uncovered(4, 3));
    for (upto, first) in [(2, 3), (1, 3), (3, 4)] {
        assert_eq!(log.compact_to(LogIndex(upto)), Ok(()));
        assert_eq!((log.first(), log.last()), (LogIndex(first), at(2, 4)));
    }
}

#[test]
fn a_new_disk_gets_an_id_from_whatever_differs_between_boots() {
    let disk_id = |(boot_id, seed, now)| {
        let mut log = MemoryLog::new(hard(1, 0), Configuration::new([NodeId(1)]).unwrap());
        let boot = log.boot(BootId(boot_id), seed);
        let mut node = Node::boot(Options::default(), boot, Instant(now)).unwrap();
        node.step(node.deadline().unwrap(), Input::Tick).unwrap();
        while let Some(output) = node.poll() {
            if let Output::Persist(write) = output {
                log.write(&write).unwrap();
            }
        }
        log.hard_state().disk.0
    };

    let ids = [(1, 1, 0), (2, 1, 0), (1, 2, 0), (1, 1, 1)].map(disk_id);
    assert!(ids.iter().all(|id| *id > DiskId::INHERITED.0));
    assert_eq!(BTreeSet::from(ids).len(), ids.len());
}
