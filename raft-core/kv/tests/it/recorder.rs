//! Recordings of real servers, read by the simulator and checked by its oracles.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    slice,
};

use raft_core::{NodeId, driver::recording::Part, rsm::machines::KvCommand};
use raft_kv::{children::Children, client::retry};
use raft_sim::{
    oracle::{OracleLevel, Rule},
    outcome::Verdict,
    recording::{Imported, import},
    story::{Detail, explain},
    trace::{read::read_trace, write::write_trace},
};
use rustix::process::Signal;

use crate::{KV, TIMEOUT, client_of, run_kv};

/// Imports the recordings of [`record`].
fn recorded(tamper: impl Fn(u32, &Path)) -> Imported {
    let dir = tempfile::tempdir().unwrap();
    import(&[record(dir.path(), tamper)], &[], OracleLevel::Safety).unwrap()
}

/// Runs three recording servers in `dir`, kills them twice, and returns the directory of their recordings.
/// While the servers are down, `tamper` is called with the number of the round and with each data directory.
fn record(dir: &Path, tamper: impl Fn(u32, &Path)) -> PathBuf {
    let recordings: PathBuf = dir.join("recordings");
    let mut servers = Children::new(KV.into(), dir, 3).unwrap();
    let book = servers.book.clone();
    let record = ["--record", recordings.to_str().unwrap()];
    for id in book.keys() {
        servers.start(*id, &book, &[&record[..], &["--new"]].concat()).unwrap();
    }

    for round in 0..2 {
        let client = client_of(&servers);
        for number in 0..100 {
            client.write(KvCommand::put("x", format!("{round} {number}"))).wait().unwrap();
        }
        await_recorders(&recordings);

        // Pause them all first, so that none can repair another.
        book.keys().for_each(|id| servers.signal(*id, Signal::STOP).unwrap());
        book.keys().for_each(|id| servers.kill(*id).unwrap());
        for id in book.keys() {
            tamper(round, &servers.data(*id));
            servers.start(*id, &book, &record).unwrap();
        }
    }

    let client = client_of(&servers);
    for number in 0..20 {
        client.write(KvCommand::put("y", format!("{number}"))).wait().unwrap();
    }
    await_recorders(&recordings);
    recordings
}

/// Moves the wall clock in all recordings of `node` by `ms` milliseconds.
fn shift_clock(recordings: &Path, node: NodeId, ms: i64) {
    for path in fs::read_dir(recordings).unwrap().map(|file| file.unwrap().path()) {
        let bytes = fs::read(&path).unwrap();
        let (mut checkpoint, _) = Part::open(bytes.clone().into()).unwrap().unwrap();
        if checkpoint.state.id != node {
            continue;
        }

        let steps = &bytes[checkpoint.encode().len()..];
        checkpoint.unix_ns = checkpoint.unix_ns.checked_add_signed(ms * 1_000_000).unwrap();
        fs::write(path, [&checkpoint.encode(), steps].concat()).unwrap();
    }
}

/// Waits until the recorder of each of three servers has written several times, as heartbeats cause
/// it to. A kill loses what a recorder has not written.
fn await_recorders(recordings: &Path) {
    let sizes = || -> BTreeMap<PathBuf, u64> {
        let files = fs::read_dir(recordings).unwrap().map(Result::unwrap);
        files.map(|file| (file.path(), file.metadata().unwrap().len())).collect()
    };
    for _ in 0..3 {
        let before = sizes();
        retry(TIMEOUT, || {
            let grown = sizes().into_iter().filter(|(path, size)| before.get(path) != Some(size));
            if grown.count() >= 3 { Ok(()) } else { Err("a recorder has stalled".into()) }
        })
        .unwrap();
    }
}

#[test]
fn a_group_that_is_killed_keeps_every_rule() {
    let imported = recorded(|_, _| {});
    assert_eq!(imported.outcome.verdict, Verdict::Clean);
    for node in &imported.nodes {
        assert_eq!(node.starts, 3, "{node}");
        assert!(node.inputs > 200 && node.outputs > 200, "{node}");
    }

    let trace = read_trace(write_trace(&imported.trace()).as_bytes()).unwrap();
    let explanation = explain(&trace, Detail::Short).unwrap();
    assert!(
        explanation.contains("wins term") && explanation.contains("No rule was broken"),
        "{explanation}"
    );
}

#[test]
fn times_that_put_a_receipt_before_its_sending_break_no_rule() {
    check_clock_shifts([(1, -1_000), (2, 90), (3, -10), (3, 1_000)]);
}

#[test]
#[ignore = "imports the recordings 24 times; .ci/nightly/runtime runs it"]
fn no_shift_of_one_clock_breaks_a_rule() {
    let shifts = [-1_000, -300, -90, -10, 10, 90, 300, 1_000];
    check_clock_shifts((1..=3).flat_map(|id| shifts.map(|ms| (id, ms))));
}

/// Imports recordings once for each node id and shift in milliseconds. The largest shifts stand for a
/// process that is paused after it has read its clock.
fn check_clock_shifts(shifts: impl IntoIterator<Item = (u64, i64)>) {
    let dir = tempfile::tempdir().unwrap();
    let recordings = record(dir.path(), |_, _| {});

    for (id, ms) in shifts {
        let node = NodeId(id);
        shift_clock(&recordings, node, ms);
        let imported = import(slice::from_ref(&recordings), &[], OracleLevel::Safety).unwrap();
        assert_eq!(imported.outcome.verdict, Verdict::Clean, "{node} is shifted by {ms} ms");
        shift_clock(&recordings, node, -ms);
    }
}

/// All disks lose the whole second round, so neither a store nor a peer can notice the loss.
#[test]
fn disks_that_lose_synced_writes_are_named() {
    let imported = recorded(|round, data| {
        let saved = data.with_extension("saved");
        if round == 0 {
            fs::create_dir(&saved).unwrap();
            for file in fs::read_dir(data).unwrap().map(Result::unwrap) {
                fs::copy(file.path(), saved.join(file.file_name())).unwrap();
            }
        } else {
            fs::remove_dir_all(data).unwrap();
            fs::rename(saved, data).unwrap();
        }
    });

    let Verdict::Violation(violation) = &imported.outcome.verdict else {
        panic!("{:?}", imported.outcome.verdict);
    };
    assert_eq!(violation.rule, Rule::PersistBeforeSend, "{}", violation.reason);
    assert!(violation.reason.contains("its disk acknowledged"), "{}", violation.reason);

    let explanation = explain(&imported.trace(), Detail::Short).unwrap();
    assert!(explanation.contains("BROKEN"), "{explanation}");
}

/// Each of three imports has one complete recording and two that end early. In one import, only the
/// leader's recording therefore has the last write.
#[test]
fn a_commit_is_not_blamed_for_copies_that_a_kill_has_kept_out_of_the_recordings() {
    let dir = tempfile::tempdir().unwrap();
    let recordings = dir.path().join("recordings");
    let mut servers = Children::new(KV.into(), dir.path(), 3).unwrap();
    let book = servers.book.clone();
    for id in book.keys() {
        servers.start(*id, &book, &["--record", recordings.to_str().unwrap(), "--new"]).unwrap();
    }

    let client = client_of(&servers);
    let write_and_copy = || -> BTreeMap<PathBuf, Vec<u8>> {
        client.write(KvCommand::put("x", "1")).wait().unwrap();
        await_recorders(&recordings);
        let paths = fs::read_dir(&recordings).unwrap().map(|file| file.unwrap().path());
        paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
    };
    let early = write_and_copy();
    let late = write_and_copy();
    drop(servers);

    let mut verdicts = Vec::new();
    for (longest, bytes) in &late {
        early.iter().for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
        fs::write(longest, bytes).unwrap();

        let imported = import(slice::from_ref(&recordings), &[], OracleLevel::Safety).unwrap();
        verdicts.push(imported.outcome.verdict);
    }
    assert_eq!(verdicts, [Verdict::Clean, Verdict::Clean, Verdict::Clean]);
}

/// Nodes 1 to 3 each take the leadership by a transfer, and node 3 takes a snapshot. Node 4 joins by
/// that snapshot and becomes the leader.
#[test]
fn transfers_and_snapshots_from_an_unrecorded_leader_break_no_rule() {
    let dir = tempfile::tempdir().unwrap();
    let recordings = |id: u64| dir.path().join(format!("recording-{id}"));
    let mut servers = Children::new(KV.into(), dir.path(), 4).unwrap();
    let all = servers.book.clone();
    servers.book.remove(&NodeId(4));
    let initial = servers.book.clone();
    for id in initial.keys() {
        let recording = recordings(id.0);
        servers.start(*id, &initial, &["--record", recording.to_str().unwrap(), "--new"]).unwrap();
    }

    let client = client_of(&servers);
    let lead = |id: u64| {
        retry(TIMEOUT, || Ok(client.admin().transfer_to(id).wait()?)).unwrap();
        client.write(KvCommand::put("x", id.to_string())).wait().unwrap();
    };
    (1..=3).for_each(lead);
    let backup = dir.path().join("backup");
    run_kv(&initial[&NodeId(3)], &["backup", backup.to_str().unwrap()]).assert_success();

    let recording = recordings(4);
    servers.start(NodeId(4), &all, &["--record", recording.to_str().unwrap(), "--join"]).unwrap();
    for change in ["add", "promote"] {
        run_kv(&initial[&NodeId(3)], &["member", change, "4"]).assert_success();
    }
    lead(4);
    drop(servers);

    for ids in [&[3][..], &[4], &[3, 4]] {
        let paths: Vec<PathBuf> = ids.iter().copied().map(recordings).collect();
        let imported = import(&paths, &[], OracleLevel::Safety).unwrap();
        assert!(imported.missing.contains(&NodeId(1)), "{ids:?}: {:?}", imported.missing);
        assert_eq!(imported.outcome.verdict, Verdict::Clean, "{ids:?}");
    }
}

/// Each file of a recording can be read without the earlier ones.
#[test]
fn any_part_can_be_read_alone() {
    let dir = tempfile::tempdir().unwrap();
    let recordings = dir.path().join("recordings");
    let mut servers = Children::new(KV.into(), dir.path(), 1).unwrap();
    let id = NodeId(1);
    let book = servers.book.clone();
    let record = ["--record", recordings.to_str().unwrap(), "--record-limit", "8", "--new"];
    servers.start(id, &book, &record).unwrap();

    let client = client_of(&servers);
    let files = || fs::read_dir(&recordings).unwrap().count();
    for number in 0..2_000 {
        client.write(KvCommand::put("x", vec![b'x'; 20_000 + number])).wait().unwrap();
        if files() > 2 {
            break;
        }
    }
    servers.signal(id, Signal::TERM).unwrap();
    let (_, server) = &mut servers.running[0];
    server.wait().unwrap();

    let parts: Vec<PathBuf> =
        fs::read_dir(&recordings).unwrap().map(|file| file.unwrap().path()).collect();
    let size: u64 = parts.iter().map(|part| part.metadata().unwrap().len()).sum();
    // A part that has just begun may be larger than the limit by itself.
    assert!(parts.len() > 1 && size < 24 << 20, "{} parts, {size} bytes", parts.len());

    let mut inputs = 0;
    for part in &parts {
        let alone = import(slice::from_ref(part), &[], OracleLevel::None).unwrap();
        assert_eq!(alone.nodes[0].starts, 1, "{}", alone.nodes[0]);
        inputs += alone.nodes[0].inputs;
    }
    let all = import(&[recordings], &[], OracleLevel::Safety).unwrap();
    assert_eq!(all.outcome.verdict, Verdict::Clean);
    assert_eq!(all.nodes[0].inputs, inputs);
}
