//! Named groups on hosts whose data is damaged.

use std::{
    fs,
    sync::{Once, mpsc},
    time::Duration,
};

use raft_core::EntryKind;
use raft_runtime::{Config, Error, GroupConfig, Handle, Health, NodeId, ReadLevel, store::Update};

use super::hosts::{Hosts, local_total, stored_entries, with_snapshots, write_and_close};
use crate::{
    harness::{LONG_TIMEOUT, SHORT_TIMEOUT, until},
    machines::{
        Hooked,
        ledger::{Command, Query, add},
    },
};

fn lost_groups(hosts: &Hosts, id: u64) -> Vec<String> {
    hosts.groups(id).into_iter().filter(|group| group.is_lost).map(|group| group.name).collect()
}

#[test]
fn a_repaired_host_lists_its_groups_and_is_ready_when_it_has_them_back() {
    let mut hosts = Hosts::start(3, with_snapshots);
    for ledgers in ["a", "b"].map(|name| hosts.ledgers(name)) {
        for _ in 0..3 {
            write_and_close(&ledgers[0], Command::Add(2));
        }
        until(|| ledgers.iter().all(|ledger| local_total(ledger) == Some(6)));
    }

    hosts.damage(3);
    until(|| lost_groups(&hosts, 3) == ["a", "b"]);
    assert!(hosts.has_health(3, Health::Repairing));
    let status = hosts.host(3).admin().status().wait().unwrap().remove(2).status.unwrap();
    assert!(status.damage.unwrap().contains("`a`"));

    let ledgers = ["a", "b"].map(|name| hosts.ledger(3, name));
    until(|| hosts.has_health(3, Health::Ready));
    for ledger in ledgers {
        until(|| local_total(&ledger) == Some(6));
        until(|| ledger.admin().transfer_to(3).wait().is_ok());
    }
}

#[test]
fn a_rebuilt_replica_gets_its_former_role_however_it_is_opened() {
    let mut hosts = Hosts::start(3, with_snapshots);
    for name in ["learner", "voter"] {
        let [ledger, _] = [1, 2].map(|id| hosts.ledger(id, GroupConfig::new(name).members([1, 2])));
        let added = hosts.ledger(3, GroupConfig::new(name).wait_until_added());
        write_and_close(&ledger, Command::Add(1));
        until(|| ledger.admin().add_learner(3).wait().is_ok());
        until(|| name == "learner" || ledger.admin().promote(3).wait().is_ok());
        until(|| local_total(&added) == Some(1));
    }

    hosts.damage(3);
    until(|| lost_groups(&hosts, 3) == ["learner", "voter"]);
    let learner = hosts.ledger(3, GroupConfig::new("learner").join());
    let voter = hosts.ledger(3, GroupConfig::new("voter").wait_until_added());
    until(|| hosts.has_health(3, Health::Ready));

    until(|| voter.admin().transfer_to(3).wait().is_ok());
    until(|| local_total(&learner) == Some(1));
    until(|| hosts.host(1).all_groups().wait().unwrap()[0].learners == [NodeId(3)]);
}

#[test]
fn a_group_that_has_lost_all_its_data_stays_unavailable_until_it_is_given_up() {
    let mut hosts = Hosts::start(3, |config| config);
    let alone = |name| GroupConfig::new(name).members([3]);
    add(&hosts.ledger(3, alone("lost")), 5);
    until(|| (1..=3).all(|id| hosts.has_health(id, Health::Ready)));

    hosts.damage(3);
    let lost = hosts.ledger(3, alone("lost"));
    assert_eq!(add(&hosts.ledger(3, alone("new")), 1), 1);
    assert!(lost.read(Query::Total).timeout(10 * SHORT_TIMEOUT).wait().is_err());
    assert!(hosts.has_health(3, Health::Repairing));
    until(|| hosts.info("lost").unavailable == [NodeId(3)]);

    hosts.host(3).delete("lost").wait().unwrap();
    until(|| hosts.has_health(3, Health::Ready));
    assert_eq!(add(&hosts.ledger(3, alone("lost")), 1), 1);
}

#[test]
fn a_replica_that_has_gone_back_is_rebuilt() {
    let mut hosts = Hosts::start(3, |config| config.election_timeout(Duration::from_secs(1)));
    let ledgers = hosts.ledgers(GroupConfig::new("a").members([1, 2, 3]));
    until(|| ledgers[0].admin().transfer_to(1).wait().is_ok());
    until(|| local_total(&ledgers[1]) == Some(0));
    hosts.stop(2);
    let paths = hosts.data(2).read_dir().unwrap().map(|file| file.unwrap().path());
    let copy: Vec<_> = paths.map(|path| (fs::read(&path).unwrap(), path)).collect();

    hosts.run(2);
    let replica = hosts.ledger(2, "a");
    ledgers[2].shutdown().wait().unwrap(); // The write now needs the acknowledgement of host 2.
    // Host 1 must lead, because only a leader reminds a follower of its acknowledgements.
    until(|| ledgers[0].admin().transfer_to(1).wait().is_ok());
    add(&ledgers[0], 1);
    hosts.ledger(3, "a");
    until(|| local_total(&replica) == Some(1));
    hosts.stop(2);
    copy.into_iter().for_each(|(bytes, path)| fs::write(path, bytes).unwrap());

    hosts.run(2);
    let replica = hosts.ledger(2, "a");
    until(|| hosts.files(2, "damaged.") > 0 && hosts.has_health(2, Health::Ready));
    until(|| local_total(&replica) == Some(1));
}

#[test]
fn a_running_host_is_repaired_and_its_handles_continue() {
    let hosts = Hosts::start(3, with_snapshots);
    let all = ["a", "b"].map(|name| hosts.ledgers(name));
    for ledgers in &all {
        write_and_close(&ledgers[2], Command::Add(5));
        until(|| ledgers.iter().all(|ledger| local_total(ledger) == Some(5)));
    }
    all[1][2].shutdown().wait().unwrap();

    fs::remove_file(hosts.data(3).join("FORMAT")).unwrap();
    assert_eq!(hosts.host(3).wanted_groups().timeout(LONG_TIMEOUT).wait().unwrap(), ["b"]);
    let reopened = hosts.ledger(3, "b");
    until(|| hosts.has_health(3, Health::Ready));

    for ledger in [&all[0][2], &reopened] {
        until(|| ledger.admin().transfer_to(3).wait().is_ok());
        assert_eq!(add(ledger, 1), 6);
    }
}

#[test]
fn a_replica_that_is_being_opened_when_its_host_finds_damage_is_rebuilt() {
    let hosts = Hosts::start(3, |config| config);
    let open = |id, machine| hosts.host(id).group("a", machine).unwrap();
    let replicas = [1, 2, 3].map(|id| open(id, Hooked::default()));
    replicas[2].write(()).wait().unwrap();
    replicas[2].read(()).level(ReadLevel::Local).wait().unwrap();
    replicas[2].shutdown().wait().unwrap();

    let (report, is_opening) = mpsc::channel();
    let (resume, paused) = mpsc::channel::<()>();
    let pause = move || {
        let _ = report.send(());
        let _ = paused.recv();
    };
    let replica = open(3, Hooked::in_serialize(pause));
    is_opening.recv_timeout(LONG_TIMEOUT).unwrap();
    fs::remove_file(hosts.data(3).join("FORMAT")).unwrap();
    until(|| hosts.data(3).join("DAMAGED").exists());
    drop(resume);

    until(|| replica.admin().transfer_to(3).wait().is_ok());
}

/// Opens a stored replica on host 3, whose log rots after the replica has loaded its journal and before
/// it checks its first command. `rot` gets the segment, and the offset of that command's last byte.
fn open_while_log_rots(
    configure: fn(Config) -> Config,
    rot: fn(&mut [u8], usize),
) -> (Hosts, Handle<Hooked>) {
    let mut hosts = Hosts::start_virtual(3, configure);
    let replicas = [1, 2, 3].map(|id| hosts.host(id).group("a", Hooked::default()).unwrap());
    replicas[2].write(()).wait().unwrap();
    replicas[2].read(()).wait().unwrap();
    hosts.stop(3);

    let mut store = hosts.open_store(3);
    let mut keys = store.groups().unwrap();
    keys.sort_unstable();
    let mut log = stored_entries(store.as_mut(), keys[1]).into_iter().map(|(_, entry)| entry);
    let command = log.find(|entry| entry.kind == EntryKind::COMMAND).unwrap().payload;

    // A record that ends after the name has no types, so the next opening checks every command.
    let mut record = Update::new(keys[2]);
    record.state = Some(b"\x01a"[..].into());
    store.save(&[record]).unwrap();
    store.close().unwrap();
    drop(store);

    let mut paths = hosts.data(3).read_dir().unwrap().map(|file| file.unwrap().path());
    let segment = paths.find(|path| path.to_string_lossy().contains("/journal-")).unwrap();
    let once = Once::new();
    let machine = Hooked::in_serialize(move || {
        once.call_once(|| {
            let mut bytes = fs::read(&segment).unwrap();
            let at = bytes.windows(command.len()).position(|found| found == command).unwrap();
            rot(&mut bytes, at + command.len() - 1);
            fs::write(&segment, bytes).unwrap();
        });
    });

    hosts.run(3);
    hosts.await_ready();
    let replica = hosts.host(3).group("a", machine).unwrap();
    (hosts, replica)
}

#[test]
fn a_replica_that_finds_the_log_corrupt_while_it_opens_is_rebuilt_with_its_host() {
    let (hosts, replica) = open_while_log_rots(|config| config, |bytes, at| bytes[..at].fill(1));

    until(|| hosts.was_rebuilt(3) && hosts.has_health(3, Health::Ready));
    until(|| replica.admin().transfer_to(3).wait().is_ok());
}

#[test]
fn a_replica_that_finds_the_log_corrupt_while_it_opens_stops_a_host_without_repair() {
    let (hosts, _replica) = open_while_log_rots(Config::no_repair, |bytes, at| bytes[..at].fill(1));

    // The scrub would find the damage only later.
    let result = hosts.host(3).stopped().timeout(SHORT_TIMEOUT).wait();
    assert!(matches!(&result, Err(Error::Store(error)) if error.is_corruption()), "{result:?}");
}

#[test]
fn a_replica_that_finds_an_entry_corrupt_while_it_opens_fetches_only_that_entry() {
    let (hosts, replica) = open_while_log_rots(|config| config, |bytes, at| bytes[at] ^= 1);

    until(|| replica.admin().transfer_to(3).wait().is_ok());
    replica.write(()).wait().unwrap();
    assert!(!hosts.was_rebuilt(3));
}

#[test]
fn the_scrub_replaces_the_corrupt_snapshot_of_a_named_group() {
    let hosts = Hosts::start(3, with_snapshots);
    let ledgers = hosts.ledgers("a");
    for _ in 0..4 {
        write_and_close(&ledgers[0], Command::Add(1));
    }
    until(|| hosts.is_idle() && hosts.files(2, "group-") == 1);

    let mut paths = hosts.data(2).read_dir().unwrap().map(|file| file.unwrap().path());
    let snapshot = paths.find(|path| path.to_string_lossy().contains("/group-")).unwrap();
    fs::write(&snapshot, "corrupt").unwrap();
    until(|| !snapshot.exists() && hosts.files(2, "group-") == 1);
}
