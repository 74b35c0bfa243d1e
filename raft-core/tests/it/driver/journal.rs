//! Tests recovery of the journal file after crashes and corruption.

use std::collections::BTreeSet;

use raft_core::{
    BootId, ChooseError, ClusterId, Configuration, Fork, ForkError, GroupId, HaltReason, HardState,
    Incarnation, Input, Instant, Node, NodeId, Options, Origin, Output, ReceivedSnapshot, Rejected,
    Role, SnapshotMeta, SnapshotTaken, StageId,
    chunk::SnapshotDigest,
    driver::{Batch, DriverError, Journal, JournalError, MemoryLog, SnapshotFile},
    wire::RecordError,
};

use crate::{
    driver::{
        host::{Host, save},
        world::{Files, World, tear},
    },
    rig::with,
    wire::format::checksum,
};

const SECTOR: usize = 512;

/// Runs a random workload with elections, truncations, snapshots and compactions. Returns each journal
/// batch, except the first of a boot, with the contents of the file before that batch.
fn batches(seed: u64) -> (World, Vec<(Vec<u8>, Batch)>) {
    let mut world = World::new(seed);
    for _ in 0..1_500 {
        world.one_event();
    }
    let batches = std::mem::take(&mut world.batches);
    (world, batches)
}

/// Recovers the log from the bytes of a journal file.
fn log_of(file: &[u8]) -> MemoryLog {
    Journal::open(file).unwrap().log().clone()
}

/// A segmented journal must recover the same log as a single file would, across crashes,
/// truncations and snapshots. Segments must be deleted once compaction makes them obsolete.
#[test]
fn a_journal_in_segments_loses_nothing_and_stays_small() {
    let mut most_segments = 0;
    let mut detected = 0;
    let mut segment_reads = 0;
    for seed in 0..25 {
        let mut world = World::in_segments(seed, Some(150 * (seed % 5)));
        for _ in 0..3_000 {
            world.one_event();
        }
        world.settle();
        world.write_all();
        segment_reads += world.segment_reads;

        for host in &world.hosts {
            let log = host.journal.log();
            // The entries that a snapshot covers are optional.
            let covered = log.snapshot().map(SnapshotMeta::index).unwrap_or_default();
            let needed = |log: &MemoryLog| {
                let mut log = log.clone();
                log.compact_to(covered).unwrap();
                log.boot(BootId(1), 1)
            };
            let open = |files: &Files| files.open(host.journal.clone());
            assert_eq!(needed(open(&host.files).unwrap().log()), needed(log), "seed {seed}");

            let live = log.last().index.0 + 1 - log.first().0;
            let size = host.files.whole().len() as u64;
            assert!(size < 4_000 + 1_000 * live, "seed {seed}: {size} bytes for {live} entries");
            most_segments = most_segments.max(host.files.older.len());

            // A missing or truncated segment must be detected if its contents are needed.
            for (segment, bytes) in &host.files.older {
                let mut files = host.files.clone();
                for kept in [bytes.len() - 8, bytes.len() / 16 * 8, 0] {
                    files.older.insert(*segment, bytes[..kept].to_vec());
                    assert!(open(&files).is_err(), "seed {seed}: {kept} bytes of {segment}");
                }

                files.older.remove(segment);
                match open(&files) {
                    Ok(journal) => assert_eq!(needed(journal.log()), needed(log), "seed {seed}"),
                    Err(_) => detected += 1,
                }
            }
        }
    }

    assert!(most_segments > 1, "no journal had more than {most_segments} older segments");
    assert!(detected > 20, "only {detected} missing segments were detected");
    assert!(segment_reads > 20, "only {segment_reads} segments were read");
}

/// Truncates the file at every byte of a batch. Recovery must return everything that was durable
/// before the batch, plus at most a prefix of the batch's writes, and the node must boot.
#[test]
fn a_crash_at_every_byte_loses_nothing_that_was_durable() {
    let (crashes, torn) = crash_at_every_byte(1, 12);
    assert!(torn > 0, "none of {crashes} crashes tore a write");
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn a_crash_at_every_byte_of_many_batches_loses_nothing_that_was_durable() {
    let (crashes, torn) = crash_at_every_byte(4, 3);
    assert!(crashes > 5_000, "only {crashes} crashes were tested");
    assert!(torn > 4_000, "only {torn} crashes tore a write");
}

/// Crashes in every `stride`-th batch of `seeds` workloads. Returns the number of crashes, and how
/// many of them tore a write.
fn crash_at_every_byte(seeds: u64, stride: usize) -> (u32, u32) {
    let mut crashes = 0;
    let mut torn = 0;
    for seed in 0..seeds {
        let (world, batches) = batches(seed);
        for (before, batch) in
            batches.iter().filter(|(_, batch)| !batch.is_new_file()).step_by(stride)
        {
            let new: Vec<u8> = batch.pieces().flatten().collect();
            let old = log_of(before);
            let whole = [&before[..], &new].concat();
            let mut last = old.clone();

            for written in 0..=new.len() {
                let file = &whole[..before.len() + written];
                let mut journal = Journal::open(file).unwrap();
                if *journal.log() != last {
                    // The recovered log changed, so one more write of the batch is complete.
                    assert_eq!(journal.torn_bytes(), 0);
                    last = journal.log().clone();
                }
                torn += u32::from(journal.torn_bytes() > 0);

                let first = journal.next_batch().unwrap();
                journal.synced(first).unwrap();
                let boot = journal.boot().unwrap();
                Node::boot(Options::default(), boot, world.now).unwrap();
                crashes += 1;
            }
            assert_eq!(last, log_of(&whole));
        }
    }

    (crashes, torn)
}

/// Whichever sectors of the last batch are missing, recovery must treat the batch as a torn write
/// and not as corruption.
#[test]
fn sectors_that_were_never_written_are_the_end_of_the_log() {
    let mut times = 0;
    for seed in 0..6 {
        let (mut world, batches) = batches(seed);
        for (before, batch) in batches.iter().filter(|(_, batch)| !batch.is_new_file()) {
            let new: Vec<u8> = batch.pieces().flatten().collect();
            let old = log_of(before);
            for _ in 0..8 {
                let file = tear(&mut world.random, before, &new);
                let found = log_of(&file);
                assert!(found.hard_state().term >= old.hard_state().term);
                times += 1;
            }
        }
    }
    assert!(times > 1_000, "{times}");
}

#[test]
fn a_corrupt_byte_is_reported_or_harmless() {
    // An odd stride reaches every position within a word.
    assert!(corrupt_bytes(1, 7) > 0);
    assert_eq!(Journal::open(&[]).unwrap_err(), JournalError::Empty);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn corruption_of_any_byte_is_reported_or_harmless() {
    let detected = corrupt_bytes(3, 1);
    assert!(detected > 5_000, "{detected}");
}

/// Corrupts every `stride`-th byte of the intact files of `seeds` workloads in turn. Recovery must
/// either report an error or lose nothing. Returns the number of errors.
fn corrupt_bytes(seeds: u64, stride: usize) -> u32 {
    let mut detected = 0;
    for seed in 0..seeds {
        let (world, _) = batches(seed);
        for host in &world.hosts {
            let mut file = host.files.journal.clone();
            let whole = log_of(&file);
            for at in (0..file.len()).step_by(stride) {
                for change in [0x01, 0x80, 0xff] {
                    file[at] ^= change;
                    match Journal::open(&file) {
                        Ok(journal) => assert_eq!(*journal.log(), whole, "byte {at} ^ {change:#x}"),
                        Err(_) => detected += 1,
                    }
                    file[at] ^= change;
                }
            }
        }
    }

    detected
}

/// Returns a single-node group that compacts its entire log at every snapshot.
fn new_solo() -> Host {
    solo_on(new_journal(1), 0)
}

/// Returns the leader of a single-node group that retains `keep` log entries before each snapshot.
fn solo_on(journal: Journal, keep: u64) -> Host {
    let options = with(|o| {
        o.snapshot_keep_entries = keep;
        o.entry_bytes_max = 4 << 20;
    });
    let mut solo = Host::start(journal, options, Instant(0));
    solo.now = solo.node.deadline().unwrap();
    solo.node.step(solo.now, Input::Tick).unwrap();
    solo.settle();
    solo
}

fn new_journal(secret: u64) -> Journal {
    let hard = HardState::new(ClusterId(7), GroupId(1), NodeId(1), Incarnation(1));
    Journal::new(hard, Configuration::new([NodeId(1)]).unwrap(), secret)
}

/// Returns a payload of `len` non-zero bytes.
fn noise(len: usize) -> Vec<u8> {
    (0..len).map(|at| (at % 251) as u8 + 1).collect()
}

/// The loss of a sector that was durable must be reported as corruption, whether the sector reads
/// as zeros or as garbage.
#[test]
fn a_lost_sector_in_the_middle_is_reported_as_corruption() {
    for size in [20, 300, 900] {
        let mut solo = new_solo();
        let mut last = 0;
        while solo.file.len() < 12_000 {
            last = solo.file.len();
            solo.propose(noise(size));
            solo.settle();
        }

        for sector in 0..last / SECTOR {
            for fill in [0, 0xff] {
                let mut file = solo.file.clone();
                file[sector * SECTOR..(sector + 1) * SECTOR].fill(fill);
                let result = Journal::open(&file).map(|journal| journal.log().last());
                let damaged = matches!(result, Err(JournalError::Damaged { .. }));
                assert!(damaged, "sector {sector} of {size}: {result:?}");
            }
        }
    }
}

/// Encodes a valid, framed journal record with the given tag, format and body.
fn record(tag: u8, format: u8, body: &[u8]) -> Vec<u8> {
    let mut head = vec![tag, format, 0, 0];
    head.extend((body.len() as u32).to_le_bytes());
    let sum = checksum(&[&head[..], &[0; 8]].concat(), body);
    let length = 16 + body.len() as u32;
    let frame = [length.to_le_bytes(), (!length).to_le_bytes()].concat();
    [&frame[..], &head, &sum.to_le_bytes(), body].concat()
}

#[test]
fn records_of_a_later_release_are_reported_as_unreadable() {
    let solo = new_solo();
    let at = solo.file.len() as u64;
    let open = |more: &[u8]| Journal::open(&[&solo.file[..], more].concat()).unwrap_err();
    for (tag, format, why) in [
        (b'w', 2, RecordError::Format { found: 2 }),
        (b'x', 1, RecordError::Tag { found: b'x' }),
        (b's', 1, RecordError::Tag { found: b's' }),
    ] {
        let result = open(&record(tag, format, b"something new"));
        assert_eq!(result, JournalError::Unreadable { at, why });
    }

    assert!(matches!(open(&record(b'w', 1, &[7])), JournalError::Unreadable { .. }), "no field");
    let result = Journal::open(&record(b'j', 2, b"new")).unwrap_err();
    assert_eq!(result, JournalError::Unreadable { at: 0, why: RecordError::Format { found: 2 } });
}

#[test]
fn records_that_are_out_of_order_are_rejected() {
    let mut solo = new_solo();
    let before = solo.file.len();
    solo.propose(noise(9));
    solo.settle();

    let (head, tail) = solo.file.split_at(before);
    let at = solo.file.len() as u64;
    let twice = [head, tail, tail].concat();
    assert_eq!(Journal::open(&twice).unwrap_err(), JournalError::OutOfOrder { at });
    assert_eq!(Journal::open(tail).unwrap_err(), JournalError::OutOfOrder { at: 0 });
    let repeated_head = [head, tail, head].concat();
    assert_eq!(Journal::open(&repeated_head).unwrap_err(), JournalError::OutOfOrder { at });
}

/// The payload of a torn write contains valid journal records that appear to follow that write.
/// Recovery must not mistake them for real records.
#[test]
fn a_payload_that_looks_like_a_journal_does_not_pass_for_one() {
    let mut other = new_solo();
    for _ in 0..20 {
        other.propose(noise(30));
        other.settle();
    }

    let mut solo = new_solo();
    let before = solo.file.clone();
    solo.propose([noise(300), other.file].concat());
    solo.settle();

    for len in before.len()..solo.file.len() - 8 {
        let journal = Journal::open(&solo.file[..len]).unwrap();
        assert_eq!(journal.torn_bytes(), (len - before.len()) as u64);
    }
}

/// The payload of the in-flight write is another journal, and a power failure loses only the
/// write's first sector. The embedded records must not count as proof that the write was durable.
#[test]
fn a_journal_in_a_payload_does_not_prove_that_a_write_was_durable() {
    let mut other = solo_on(new_journal(2), 0);
    for _ in 0..100 {
        other.propose(noise(1));
        other.settle();
    }

    for pad in 0..8 {
        let mut solo = new_solo();
        solo.propose(noise(9));
        solo.settle();
        let before = solo.file.len();
        let last = solo.journal.log().last();
        solo.propose([noise(pad), other.file.clone()].concat());
        solo.settle();

        solo.file[before..(before / SECTOR + 1) * SECTOR].fill(0);
        let journal = Journal::open(&solo.file).unwrap();
        assert_eq!(journal.log().last(), last);
    }
}

/// A payload that contains very many frame headers must hide neither corruption before it nor the
/// fact that its own write was torn.
#[test]
fn a_payload_of_frames_does_not_end_the_search_for_damage() {
    let frame = [700_000_u32.to_le_bytes(), (!700_000_u32).to_le_bytes()].concat();
    for pad in 0..8 {
        let mut solo = new_solo();
        let before = solo.file.len();
        // Write two records in one batch. A later record then proves that they were durable.
        solo.propose(vec![0; 700_000]);
        solo.propose([noise(pad), frame.repeat(120_000)].concat());
        solo.settle();

        let whole = solo.file.len();
        let mut torn = solo.file.clone();
        torn[before..(before / SECTOR + 1) * SECTOR].fill(0);
        assert!(Journal::open(&torn).unwrap().torn_bytes() > 0);

        solo.propose(noise(9));
        solo.settle();
        assert!(solo.file.len() > whole);
        solo.file[300_000] ^= 1;
        let result = Journal::open(&solo.file).unwrap_err();
        assert_eq!(result, JournalError::Damaged { at: before as u64 });
    }
}

/// A writer reports a batch from an earlier `Journal` value that was opened from the same file. The
/// new journal must reject the batch.
#[test]
fn a_batch_of_an_earlier_journal_is_refused() {
    let file = new_solo().file;
    let late = Journal::open(&file).unwrap().next_batch().unwrap();
    let mut journal = Journal::open(&file).unwrap();
    let own = journal.next_batch().unwrap();
    assert_eq!(journal.synced(late), Err(DriverError::OtherBatch));
    assert_eq!(journal.boot(), Err(DriverError::BootNotDurable));
    assert_eq!(journal.synced(own), Ok(Vec::new()));
}

/// The snapshot of an empty state machine must be valid even if its digest comes from the streaming
/// digest, which is non-zero for empty input.
#[test]
fn an_empty_snapshot_is_valid_with_either_digest_of_empty_data() {
    let mut solo = new_solo();
    solo.node.take_snapshot(solo.now).unwrap();
    while let Some(output) = solo.node.poll() {
        let Output::TakeSnapshot { id, meta } = output else { continue };
        let taken = SnapshotTaken { id, digest: SnapshotDigest::new().finish(), size_bytes: 0 };
        assert_ne!(taken.digest, 0);
        let stage = solo.journal.new_stage().unwrap();
        solo.journal.snapshot_taken(stage, *meta, taken).unwrap();
    }
    solo.settle();

    let mut snapshot = Journal::open(&solo.file).unwrap().snapshot().unwrap().clone();
    assert_eq!((snapshot.meta.digest, snapshot.file()), (0, None));
    assert!(snapshot.is_whole(b"") && !snapshot.is_whole(b"x"));

    // A leader may send this digest for an empty snapshot.
    snapshot.meta.digest = SnapshotDigest::of(b"");
    assert!(snapshot.is_whole(b""));
    snapshot.meta.digest = SnapshotMeta::WITHOUT_DATA;
    assert!(!snapshot.is_whole(b""));
}

/// A large write spans several records. Recovery must ignore all of them if the last one is
/// missing.
#[test]
fn a_write_of_many_records_is_atomic() {
    let mut solo = new_solo();
    let before = solo.file.len();
    let last = solo.journal.log().last();
    for size in [700_000, 700_000, 3_000_000, 5, 900_000] {
        solo.propose(noise(size));
    }
    solo.drain();

    let batch = solo.journal.next_batch().unwrap();
    let pieces: Vec<_> = batch.pieces().collect();
    assert_eq!(pieces.len(), 3);
    assert!(pieces.iter().all(|piece| piece.len() < 4_000_000));
    assert_eq!(solo.journal.next_batch(), None, "only one batch is in flight at a time");

    solo.file.extend(pieces.concat());
    for len in (before..solo.file.len()).step_by(99_991).chain([solo.file.len() - 8]) {
        let journal = Journal::open(&solo.file[..len]).unwrap();
        assert_eq!(journal.log().last(), last);
        assert_eq!(journal.torn_bytes(), (len - before) as u64);
    }
    assert_eq!(Journal::open(&solo.file).unwrap().log(), solo.journal.log());
}

/// Writes that arrive while a batch is being written go into the next batch, and are acknowledged
/// only when that batch is durable.
#[test]
fn nothing_is_acknowledged_before_its_batch_is_durable() {
    let mut solo = new_solo();
    solo.propose(noise(5));
    solo.drain();
    let first = solo.journal.next_batch().unwrap();
    for _ in 0..3 {
        solo.propose(noise(5));
        solo.drain();
    }
    assert_eq!(solo.journal.next_batch(), None);
    assert!(matches!(first.clone().failed(), Input::PersistFailed(_)));

    let duplicate = first.clone();
    assert_eq!(solo.journal.synced(first).unwrap().len(), 1);
    assert_eq!(solo.journal.synced(duplicate), Err(DriverError::OtherBatch));

    let second = solo.journal.next_batch().unwrap();
    let halt = second.clone().failed();
    assert_eq!(solo.journal.synced(second).unwrap().len(), 3);
    solo.node.step(solo.now, halt).unwrap();
    assert_eq!(solo.node.halted(), Some(HaltReason::PersistFailed));

    // The failure of a batch that contains no node write also halts the node.
    let mut reopened = Journal::open(&solo.file).unwrap();
    assert_eq!(reopened.next_batch().unwrap().failed(), Input::Shutdown);
}

#[test]
fn a_file_is_rewritten_when_most_of_it_is_obsolete() {
    let mut solo = new_solo();
    let mut longest = 0;
    for round in 0..40 {
        solo.propose(noise(10_000));
        solo.settle();
        if round % 4 == 3 {
            solo.node.take_snapshot(solo.now).unwrap();
            solo.settle();
        }

        longest = longest.max(solo.file.len());
        let reopened = Journal::open(&solo.file).unwrap();
        assert_eq!(reopened.log().last(), solo.journal.log().last());
    }

    assert!((70_000..200_000).contains(&longest), "{longest}");
    assert_eq!(solo.journal.take_garbage().len(), 9, "all snapshots but the newest");
}

/// If the newest snapshot is corrupt, the journal falls back to an older snapshot only if the log
/// continues from it.
#[test]
fn a_corrupt_snapshot_falls_back_to_the_previous_one() {
    let mut solo = solo_on(new_journal(1), 1_000);
    assert_eq!(solo.journal.snapshot(), None);
    for payload in [5, 6] {
        solo.propose(noise(payload));
        solo.settle();
        solo.node.take_snapshot(solo.now).unwrap();
        solo.settle();
    }

    let mut journal = Journal::open(&solo.file).unwrap();
    let newest = journal.snapshot().unwrap().clone();
    assert!(newest.is_whole(b"data") && !newest.is_whole(b"date") && !newest.is_whole(b""));

    let known = [newest.file().unwrap().to_string(), "snapshot-68719476736".into()];
    for file in known.iter().map(String::as_str).chain(["snapshot-9", "snapshot-09", "journal"]) {
        journal.found(file);
    }
    let garbage: Vec<_> = journal.take_garbage().iter().map(ToString::to_string).collect();
    assert_eq!(garbage, ["snapshot-9"]);

    journal.snapshot_is_damaged().unwrap();
    let older = journal.snapshot().unwrap().clone();
    assert!(older.meta.index() < newest.meta.index());
    assert_eq!(journal.take_garbage(), [newest.file().unwrap()]);

    journal.snapshot_is_damaged().unwrap();
    assert_eq!(journal.snapshot(), None, "the log begins at 1");
    let reopened = solo_on(journal, 0);
    assert!(reopened.node.applied() >= newest.meta.index());
}

#[test]
fn a_corrupt_snapshot_has_no_fallback_after_the_log_is_compacted() {
    let mut solo = new_solo();
    solo.propose(noise(200_000));
    solo.settle();
    solo.node.take_snapshot(solo.now).unwrap();
    solo.settle();
    let mut journal = Journal::open(&solo.file).unwrap();
    assert!(matches!(journal.snapshot_is_damaged(), Err(ChooseError::Gap { .. })));
    assert!(journal.snapshot().is_some(), "nothing changed");
}

/// Each disk and each boot must get its own random seed, because groups whose members have the same
/// ids would otherwise time out and campaign in lockstep.
#[test]
fn each_disk_and_each_boot_has_a_seed_of_its_own() {
    let mut seeds = BTreeSet::new();
    for secret in 0..3 {
        let mut file = Vec::new();
        let mut journal = new_journal(secret);
        for _ in 0..3 {
            save(&mut journal, &mut file);
            seeds.insert(journal.boot().unwrap().seed);
            journal = Journal::open(&file).unwrap();
        }
    }
    assert_eq!(seeds.len(), 9);
}

#[test]
fn stage_ids_are_unique_across_boots() {
    let mut journal = new_journal(1);
    let mut file = Vec::new();
    let mut seen = BTreeSet::new();
    for _ in 0..3 {
        assert_eq!(journal.new_stage(), Err(DriverError::BootNotDurable));
        assert_eq!(journal.new_stages(), Err(DriverError::BootNotDurable));
        save(&mut journal, &mut file);
        for _ in 0..3 {
            let first = journal.new_stages().unwrap();
            assert!((first..first + 1_000).all(|stage| seen.insert(stage)));
            assert!(seen.insert(journal.new_stage().unwrap().0));
        }
        journal = Journal::open(&file).unwrap();
    }
}

#[test]
fn the_file_of_a_resumed_transfer_is_not_garbage() {
    let mut journal = Journal::open(&new_solo().file).unwrap();
    let part = StageId(7);
    journal.found("snapshot-7");
    journal.found("snapshot-8");
    journal.keep(part);
    journal.found("snapshot-7");
    assert_eq!(journal.take_garbage(), [SnapshotFile(StageId(8))]);

    journal.discard(part);
    journal.discard(part);
    assert_eq!(journal.take_garbage(), [SnapshotFile(part)]);
}

#[test]
fn the_file_of_a_rejected_snapshot_is_garbage() {
    let Host { mut journal, mut node, now, .. } = new_solo();
    let stage = journal.new_stage().unwrap();
    let members = Configuration::new([NodeId(1)]).unwrap();
    let meta = SnapshotMeta::empty(node.last(), members, Options::default().settings(), 0);
    let origin = Origin { cluster: ClusterId(999), ..node.origin() };
    let received = ReceivedSnapshot {
        stage,
        meta,
        from: NodeId(2),
        term: node.term(),
        origin,
        from_disk: None,
    };

    let result = journal.step(&mut node, now, Input::SnapshotReceived(Box::new(received)));
    assert_eq!(result, Err(Rejected::WrongCluster));
    assert_eq!(journal.take_garbage(), [SnapshotFile(stage)]);
}

/// The power fails after a snapshot file is durable but before the journal refers to it. The next
/// snapshot must use a new file name, because the orphaned file may be deleted at any time.
#[test]
fn a_snapshot_taken_again_after_a_crash_is_another_file() {
    let mut solo = new_solo();
    let before = solo.file.clone();
    solo.node.take_snapshot(solo.now).unwrap();
    solo.settle();
    let orphan = solo.journal.snapshot().unwrap().file().unwrap();

    let mut journal = Journal::open(&before).unwrap();
    journal.found(&orphan.to_string());
    let mut solo = solo_on(journal, 0);
    solo.node.take_snapshot(solo.now).unwrap();
    solo.settle();
    assert_eq!(solo.journal.take_garbage(), [orphan]);

    let live = solo.journal.snapshot().unwrap().stage.unwrap();
    assert_ne!(SnapshotFile(live), orphan);
    solo.journal.discard(live);
    assert_eq!(solo.journal.take_garbage(), [], "the journal still refers to the snapshot");
}

/// A copy of a disk can be forked into an independent single-node group that keeps all of the old
/// group's data.
#[test]
fn a_copy_is_forked_into_a_group_of_one() {
    let mut solo = new_solo();
    for size in [5, 6, 7] {
        solo.propose(noise(size));
        solo.settle();
    }
    solo.node.take_snapshot(solo.now).unwrap();
    solo.settle();
    solo.propose(noise(8));
    solo.settle();

    let copy = Journal::open(&solo.file).unwrap();
    let before = copy.log().inspect().unwrap();
    assert_eq!((before.node, before.last), (NodeId(1), solo.journal.log().last()));

    let to = Fork { group: GroupId(9), node: NodeId(4), incarnation: Incarnation(1), plan_id: 3 };
    let same = Fork { group: GroupId(1), node: NodeId(1), ..to };
    let refused = copy.clone().fork(&Options::default(), same);
    assert_eq!(refused, Err(ForkError::Incarnation));

    let forked = solo_on(copy.fork(&Options::default(), to).unwrap(), 0);
    let after = Journal::open(&forked.file).unwrap().log().inspect().unwrap();
    assert_eq!(after.node, to.node);
    assert_eq!(after.group, to.group);
    assert_eq!(after.incarnation, to.incarnation);
    assert_eq!(after.configuration.voters(), [NodeId(4)]);
    assert_eq!(forked.node.role(), Role::Leader);
    // The two extra entries are the fork's configuration entry and the new leader's first entry.
    assert_eq!(forked.node.applied(), before.last.index.plus(2));
}
