//! Errors and panics in the application's code, and calls that must behave alike on every handle.

use std::{
    collections::HashMap,
    sync::atomic::{AtomicU64, Ordering::SeqCst},
    time::Duration,
};

use raft_core::rsm::{HostFailure, Refusal, Serde};
use raft_runtime::{
    Applying, Encoding, Error, Handle, Health, Machine, Maintenance, Never, ReadLevel, Result,
};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use super::cluster::Cluster;
use crate::harness::{Network, SHORT_TIMEOUT};

static SLOW_EVALUATIONS: AtomicU64 = AtomicU64::new(0);

/// A value that goes wrong in the way that its variant names.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Faulty {
    Fine,
    Fails,
    Slow,
    Keep(Box<Self>),
    /// The result is the contained value.
    Echo(Box<Self>),
    /// The result is a text of this length.
    Inflate(usize),
    Text(String),
    Map(HashMap<u8, u8>),
    /// The result is one of the following three variants, which cannot be sent as requests.
    Produce(Unsendable),
    Json(Value),
    PanicsWhenEncoded(#[serde(serialize_with = "panic_in_serialize")] ()),
    PanicsWhenDecoded(#[serde(deserialize_with = "panic_in_deserialize")] bool),
    PanicsWhenCloned(Unique),
}

/// Names a variant of [`Faulty`] that serde cannot carry.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Unsendable {
    Json,
    PanicsWhenEncoded,
    PanicsWhenDecoded,
}

impl Unsendable {
    const ALL: [Self; 3] = [Self::Json, Self::PanicsWhenEncoded, Self::PanicsWhenDecoded];
    const PANICKING: [Self; 2] = [Self::PanicsWhenEncoded, Self::PanicsWhenDecoded];

    fn value(self) -> Faulty {
        match self {
            Self::Json => Faulty::Json(1.into()),
            Self::PanicsWhenEncoded => Faulty::PanicsWhenEncoded(()),
            Self::PanicsWhenDecoded => Faulty::PanicsWhenDecoded(true),
        }
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Unique;

impl Clone for Unique {
    fn clone(&self) -> Self {
        panic!("this panic is part of the test")
    }
}

fn panic_in_serialize<S: Serializer>((): &(), _: S) -> Result<S::Ok, S::Error> {
    panic!("this panic is part of the test")
}

fn panic_in_deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<bool, D::Error> {
    let must_panic = bool::deserialize(from)?;
    assert!(!must_panic, "this panic is part of the test");
    Ok(must_panic)
}

#[derive(Default, Serialize, Deserialize)]
struct Mirror {
    applied: u64,
    kept: Vec<Faulty>,
}

fn result_of(request: Faulty) -> Faulty {
    match request {
        Faulty::Echo(value) => *value,
        Faulty::Inflate(length) => Faulty::Text("x".repeat(length)),
        Faulty::Produce(unsendable) => unsendable.value(),
        _ => Faulty::Fine,
    }
}

impl Machine for Mirror {
    type Command = Faulty;
    type Reply = Faulty;
    type Query = Faulty;
    type Answer = Faulty;
    /// Postcard cannot read [`Faulty::Json`].
    const ENCODING: Encoding = Encoding::Postcard;

    fn apply(&mut self, _: &Applying, command: Faulty) -> Faulty {
        self.applied += 1;
        if let Faulty::Keep(value) = &command {
            self.kept.push(result_of(Faulty::clone(value)));
        }
        result_of(command)
    }

    fn try_apply(&mut self, at: &Applying, command: Faulty) -> Result<Faulty, HostFailure> {
        match command {
            Faulty::Fails => Err(HostFailure("a constraint is violated".into())),
            command => Ok(self.apply(at, command)),
        }
    }

    fn query(&self, query: Faulty) -> Faulty {
        if query == Faulty::Slow {
            SLOW_EVALUATIONS.fetch_add(1, SeqCst);
            std::thread::sleep(Duration::from_secs(2));
        }
        result_of(query)
    }
}

fn mirrors(size: u64) -> Cluster<Mirror> {
    Cluster::start(size, raft_runtime::start)
}

/// Runs `check` on the handles of the leader, of a follower and of a client.
fn on_every_handle(check: impl Fn(&Handle<Mirror>)) {
    let cluster = mirrors(3);
    let leader = cluster.leader();
    for handle in [cluster.server(leader), cluster.server(leader % 3 + 1), cluster.client(1)] {
        check(&handle);
        assert_eq!(handle.write(Faulty::Fine).wait().unwrap(), Faulty::Fine);
    }
    (1..=3).for_each(|id| cluster.await_health(id, Health::Ready));
}

#[track_caller]
fn assert_machine_failed(result: Result<Faulty>, cause: &str) {
    let Err(Error::Rejected(Never::MachineFailed(message))) = result else { panic!("{result:?}") };
    assert!(message.contains(cause), "{message}");
}

#[test]
fn a_request_that_cannot_be_cloned_is_rejected() {
    on_every_handle(|handle| {
        let request = || Faulty::PanicsWhenCloned(Unique);
        assert_machine_failed(handle.read(request()).wait(), "panicked");
        assert_machine_failed(handle.write(request()).wait(), "panicked");
        assert_machine_failed(handle.watch(request()).next().wait(), "panicked");
    });
}

#[test]
fn a_request_that_serde_cannot_carry_is_rejected() {
    on_every_handle(|handle| {
        for request in Unsendable::PANICKING.map(Unsendable::value) {
            assert_machine_failed(handle.read(request.clone()).wait(), "panicked");
            assert_machine_failed(handle.write(request).wait(), "panicked");
        }

        let read = handle.read(Unsendable::Json.value()).wait();
        assert!(matches!(read, Err(Error::Rejected(Never::Unreadable))), "{read:?}");
        let write = handle.write(Unsendable::Json.value()).wait();
        assert!(matches!(write, Err(Error::Refused(Refusal::Malformed))), "{write:?}");
    });
}

#[test]
fn a_result_that_cannot_be_delivered_fails_alike_on_every_handle() {
    on_every_handle(|handle| {
        let read = |query| handle.read(query).wait();
        let too_large = Faulty::Inflate(17 << 20);
        assert!(matches!(read(too_large.clone()), Err(Error::Rejected(Never::TooLarge { .. }))));
        let json = read(Faulty::Produce(Unsendable::Json));
        assert!(matches!(json, Err(Error::Rejected(Never::Unreadable))));
        for unsendable in Unsendable::PANICKING {
            assert_machine_failed(read(Faulty::Produce(unsendable)), "panicked");
        }

        for command in Unsendable::ALL.into_iter().map(Faulty::Produce).chain([too_large]) {
            assert!(matches!(handle.write(command).wait(), Err(Error::ReplyLost)));
        }
    });
}

#[test]
fn a_local_read_has_no_limit() {
    let cluster = mirrors(1);
    cluster.await_health(1, Health::Ready);
    let read = cluster.server(1).read(Faulty::Inflate(17 << 20)).level(ReadLevel::Local);
    assert!(matches!(read.wait(), Ok(Faulty::Text(text)) if text.len() == 17 << 20));
}

#[test]
fn a_slow_query_is_evaluated_once() {
    let cluster = Cluster::<Mirror>::start_in(Network::Sockets, 1, raft_runtime::start);
    cluster.await_health(1, Health::Ready);
    for handle in [cluster.server(1), cluster.client(1)] {
        handle.read(Faulty::Slow).wait().unwrap();
        handle.write(Faulty::Fine).wait().unwrap();
        assert_eq!(SLOW_EVALUATIONS.swap(0, SeqCst), 1);
    }
}

#[test]
fn a_watch_does_not_report_another_order_of_a_hash_map() {
    let cluster = mirrors(1);
    let client = cluster.client(1);
    let map = Faulty::Map((0..30).map(|key| (key, key)).collect());
    let mut watch = client.watch(Faulty::Echo(map.into()));
    watch.next().wait().unwrap();

    client.write(Faulty::Fine).wait().unwrap();
    assert!(matches!(watch.next().timeout(SHORT_TIMEOUT).wait(), Err(Error::TimedOut(_))));
}

#[test]
fn a_command_that_fails_on_every_server_can_be_skipped() {
    let mut cluster = mirrors(3);
    let client = cluster.client(1);
    client.write(Faulty::Fine).wait().unwrap();
    assert!(client.write(Faulty::Fails).timeout(3 * SHORT_TIMEOUT).wait().is_err());
    (1..=3).for_each(|id| cluster.await_health(id, Health::Failed));
    let error = client.read(Faulty::Fine).timeout(6 * SHORT_TIMEOUT).wait().unwrap_err();
    assert!(error.to_string().contains("the servers respond"), "{error}");

    let status = client.admin().status().wait().unwrap().remove(0).status.unwrap();
    let entry = status.failed_entry.unwrap();
    client.admin().skip(entry.index, entry.digest).wait().unwrap();
    for id in 1..=3 {
        let _ends_with_the_skip = cluster.try_stop(&[id]);
        cluster.run(id);
    }
    assert_eq!(cluster.client(1).write(Faulty::Fine).wait().unwrap(), Faulty::Fine);
}

#[test]
fn a_state_that_cannot_be_read_back_keeps_its_log_and_gives_no_backup() {
    let mut cluster = Cluster::<Mirror>::stopped(1, raft_runtime::start);
    let run = |cluster: &mut Cluster<Mirror>| {
        cluster.run_with(1, |config| config.options(|options| options.snapshot_entries = 4));
    };
    run(&mut cluster);
    let server = cluster.server(1);
    for _ in 0..20 {
        server.write(Faulty::Keep(Faulty::Produce(Unsendable::Json).into())).wait().unwrap();
    }

    let error = server.admin().backup_to(Vec::new()).wait().unwrap_err();
    assert!(error.to_string().contains("cannot be read back"), "{error}");
    cluster.stop(1);
    let backup = cluster.path("backup");
    let error = Maintenance::new().backup(cluster.data(1), backup, Serde(Mirror::default()));
    assert!(error.unwrap_err().to_string().contains("cannot be read back"));

    run(&mut cluster);
    assert_eq!(cluster.server(1).write(Faulty::Fine).wait().unwrap(), Faulty::Fine);
}
