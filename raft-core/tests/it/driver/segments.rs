//! A scan keeps little in memory, and tells a torn write from corruption.

use raft_core::{
    ClusterId, Configuration, DiskId, Fork, GroupId, HardState, Incarnation, Input, Instant, Node,
    NodeId, Options, Output, Run,
    driver::{DriverError, Journal, JournalError, Scan},
};

use crate::driver::host::Host;

const SECTOR: usize = 512;
const SEGMENT_BYTES: u64 = 2_000;

fn new_journal() -> Journal {
    let hard = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
    Journal::new(hard, Configuration::new([NodeId(1)]).unwrap(), 7)
}

fn payload_bytes_in_memory(journal: &Journal) -> u64 {
    journal.log().runs().map(Run::len_bytes).sum()
}

/// Runs a cluster of one, and calls `check` after each batch with the journal's files and the
/// offset of that batch in the last file. Returns the files.
fn write_segments(mut check: impl FnMut(&[Vec<u8>], usize)) -> Vec<Vec<u8>> {
    let mut journal = open(&[]).unwrap();

    let mut files: Vec<Vec<u8>> = Vec::new();
    let mut sync = |journal: &mut Journal| {
        let Some(batch) = journal.next_batch() else { return Vec::new() };
        if batch.is_new_file() {
            files.push(Vec::new());
        }
        let file = files.last_mut().unwrap();
        let offset = file.len();
        file.extend(batch.pieces().flatten());
        check(&files, offset);
        journal.synced(batch).unwrap()
    };

    sync(&mut journal);
    let mut node = Node::boot(Options::default(), journal.boot().unwrap(), Instant(0)).unwrap();
    let now = node.deadline().unwrap();
    node.step(now, Input::Tick).unwrap();

    for _ in 0..40 {
        let _not_leader_yet = node.propose(now, vec![9; 300].into());
        while let Some(output) = node.poll() {
            if let Output::Persist(write) = output {
                journal.write(&write).unwrap();
            }
        }
        sync(&mut journal).into_iter().for_each(|report| _ = node.step(now, report).unwrap());
    }

    assert!(files.len() > 3);
    assert!(payload_bytes_in_memory(&journal) <= 2 * SEGMENT_BYTES);
    files
}

fn open(files: &[Vec<u8>]) -> Result<Journal, JournalError> {
    let name = |at| if at == 0 { "journal".to_owned() } else { format!("journal-{at}") };
    let scan = Scan::new((0..files.len()).rev().map(name), SEGMENT_BYTES);
    files.iter().try_fold(scan, |scan, file| scan.push(file))?.finish(new_journal())
}

#[test]
fn a_scan_keeps_only_the_payloads_of_the_last_segment() {
    let files = write_segments(|_, _| {});
    let whole = Journal::open(&files.concat()).unwrap();
    let scanned = open(&files).unwrap();

    assert!(payload_bytes_in_memory(&whole) > 5 * SEGMENT_BYTES);
    assert!(payload_bytes_in_memory(&scanned) <= 2 * SEGMENT_BYTES);
    assert_eq!(scanned.log().inspect(), whole.log().inspect());
}

/// A write that a scan reads may exist only in the page cache.
#[test]
fn the_first_batch_of_a_boot_rewrites_the_last_segment() {
    let mut files = write_segments(|_, _| {});
    let mut journal = open(&files).unwrap();
    let batch = journal.next_batch().unwrap();
    assert!(batch.is_new_file());
    assert_eq!(batch.segment().to_string(), format!("journal-{}", files.len() - 1));

    *files.last_mut().unwrap() = batch.pieces().flatten().collect();
    journal.synced(batch).unwrap();
    let mut again = open(&files).unwrap();
    assert_eq!(again.log().inspect(), journal.log().inspect());

    let batch = again.next_batch().unwrap();
    again.synced(batch).unwrap();
    assert!(again.new_stage().unwrap() > journal.new_stage().unwrap());
    assert_ne!(again.boot().unwrap().boot_id, journal.boot().unwrap().boot_id);
}

#[test]
fn a_scan_continues_a_journal_in_a_single_file() {
    let mut host = Host::start(new_journal(), Options::default(), Instant(0));
    host.node.step(host.now, Input::Tick).unwrap();
    host.settle();
    host.propose(b"kept".to_vec());
    host.settle();

    assert_eq!(open(&[host.file]).unwrap().log(), host.journal.log());
}

#[test]
fn several_segments_under_one_name_are_rejected() {
    let files = write_segments(|_, _| {});
    assert!(matches!(open(&[files.concat()]), Err(JournalError::OutOfOrder { .. })));
}

#[test]
fn a_store_with_data_never_gets_a_new_journal() {
    let finish = |name| Scan::new([name], 0).finish(new_journal()).err();

    assert_eq!(finish("journal-3"), Some(JournalError::Unread));
    assert_eq!(finish("snapshot-68719476736"), Some(JournalError::Empty));
    for foreign in ["journal.new", "journal-0", "journal-03", "journal-+3", "journal-1-1"] {
        assert_eq!(finish(foreign), None, "{foreign}");
    }
}

#[test]
fn a_sector_that_was_never_written_is_a_torn_write_in_every_segment() {
    write_segments(|files, offset| {
        let len = files.last().unwrap().len();
        // A new file gets its name only when it is complete, so its first batch is never torn.
        for sector in (offset / SECTOR..len.div_ceil(SECTOR)).filter(|_| offset > 0) {
            let mut torn = files.to_vec();
            let range = offset.max(sector * SECTOR)..len.min((sector + 1) * SECTOR);
            torn.last_mut().unwrap()[range].fill(0);
            assert_eq!(open(&torn).err(), None, "sector {sector} of segment {}", files.len());
        }
    });
}

#[test]
fn a_truncated_segment_is_corruption() {
    let files = write_segments(|_, _| {});
    open(&files).unwrap();

    for segment in 0..files.len() - 1 {
        for len in (8..files[segment].len()).step_by(8) {
            let mut truncated = files.clone();
            truncated[segment].truncate(len);
            for result in [open(&truncated), Journal::open(&truncated.concat())] {
                let result = result.map(drop);
                assert!(
                    matches!(result, Err(JournalError::Damaged { .. })),
                    "{segment}, {len}: {result:?}"
                );
            }
        }
    }

    let mut truncated = files;
    truncated.last_mut().unwrap().truncate(40);
    assert!(matches!(open(&truncated), Err(JournalError::Damaged { .. })), "within its header");
}

#[test]
fn a_fork_is_recovered_whenever_it_was_made() {
    let to = Fork { group: GroupId(9), node: NodeId(4), incarnation: Incarnation(1), plan_id: 3 };
    let fork = |journal: Journal| journal.fork(&Options::default(), to).unwrap();

    for moment in ["before", "during", "after"] {
        let mut files = write_segments(|_, _| {});
        let mut journal = open(&files).unwrap();
        assert_ne!(journal.log().hard_state().disk, DiskId::NONE);
        if moment == "before" {
            journal = fork(journal);
        }
        let first = journal.next_batch().unwrap();
        *files.last_mut().unwrap() = first.pieces().flatten().collect();
        if moment == "during" {
            journal = fork(journal);
        }
        journal.synced(first).unwrap();
        if moment == "after" {
            journal = fork(journal);
        }

        if moment != "before" {
            assert_eq!(journal.boot(), Err(DriverError::BootNotDurable), "{moment}");
            let second = journal.next_batch().unwrap();
            files.push(second.pieces().flatten().collect());
            journal.synced(second).unwrap();
        }
        let boot = journal.boot().unwrap();
        assert_eq!((boot.hard_state.node, boot.hard_state.disk), (to.node, DiskId::NONE));
        assert_eq!(open(&files).unwrap().log().inspect(), journal.log().inspect(), "{moment}");
    }
}
