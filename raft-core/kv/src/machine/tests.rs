use raft_core::{
    LogIndex,
    rsm::{
        Format, Reader,
        machines::{Change, Changed, Expect, Guard},
    },
};

use super::{format::encode, *};

/// The session of the commands for which a test does not choose one.
const ANY_SESSION: u64 = 0;

/// The holder of the lock.
#[derive(Debug, PartialEq, Eq)]
struct Holder {
    session: u64,
    token: u64,
}

/// A replica that applies each step at the next index.
#[derive(Default)]
struct Replica {
    state: Keyspace,
    index: u64,
    now_ns: u64,
}

fn put(key: &str, value: impl Into<Bytes>, ttl_ms: Option<u64>) -> Operation {
    Operation::Put { key: key.to_owned().into(), value: value.into(), ttl_ms }
}

fn all() -> Keys {
    Keys::Prefix(Bytes::new())
}

fn snapshot(state: &Keyspace) -> Bytes {
    state.capture().unwrap().collect::<Vec<_>>().concat().into()
}

impl Replica {
    fn next(&mut self) -> Applying {
        self.index += 1;
        let mut at = Applying::at(LogIndex(self.index), self.now_ns);
        at.version = 2;
        at
    }

    fn apply(&mut self, session: u64, command: Command) -> Reply {
        let at = self.next().by(SessionId(session));
        self.state.apply(&at, command)
    }

    fn transact(&mut self, transaction: Transaction) -> Result<Outcome, Rejection> {
        match self.apply(ANY_SESSION, Added(Request::Transact(transaction))) {
            Added(Response::Transacted(outcome)) => Ok(outcome),
            Added(Response::Rejected(reason)) => Err(reason),
            other => panic!("{other:?}"),
        }
    }

    fn write(&mut self, then: impl Into<Vec<Operation>>) -> Result<Outcome, Rejection> {
        self.transact(Transaction { then: then.into(), ..Transaction::default() })
    }

    fn wait(&mut self, seconds: u64) {
        self.now_ns += seconds * SECOND_NS;
        let at = self.next();
        if self.state.replicated_deadline_ns().is_some_and(|deadline| deadline <= at.now_ns) {
            self.state.replicated_tick(&at);
        }
    }

    fn lock(&mut self, session: u64) {
        self.apply(session, Added(Request::Lock { key: "lock/a".into(), holder: "x".into() }));
    }

    fn end_session(&mut self, session: u64) {
        let at = self.next();
        self.state.session_ended(&at, SessionId(session));
    }

    fn holder(&self) -> Option<Holder> {
        let item = self.state.kv.get(&"lock/a".into())?;
        Some(Holder { session: item.owner?.0, token: item.modified.0 })
    }

    fn changes(&self, keys: Keys, after: Position) -> Result<Changes, Gap> {
        self.state.history.as_ref().unwrap().changes(&keys, after)
    }

    /// Replaces the state by its own snapshot.
    fn reload(&mut self) {
        let bytes = snapshot(&self.state);
        let used = self.state.used_bytes();
        self.state.restore(2, bytes.clone()).unwrap();
        assert_eq!((snapshot(&self.state), self.state.used_bytes()), (bytes, used));
    }
}

#[test]
fn version_1_has_the_encodings_and_the_snapshots_of_kv() {
    let mut old = Kv::default();
    let mut new = Keyspace::default();
    let at = Applying::at(LogIndex(3), 9);

    for command in [KvCommand::put("a", "b"), KvCommand::cas(Expect::Absent, Change::put("a", "c"))]
    {
        let wrapped = Command::Base(command.clone());
        let mut logged = Vec::new();
        Kv::write_command(&command, &mut logged).unwrap();
        assert_eq!(Keyspace::read_command(&mut Reader::new(&logged.into())), Ok(wrapped.clone()));
        assert_eq!(encode(&wrapped), encode(&command));
        assert_eq!(postcard::from_bytes(&encode(&command)), Ok(wrapped.clone()));
        assert_eq!(encode(&new.apply(&at, wrapped)), encode(&old.apply(&at, command)));
    }

    let pieces: Vec<Bytes> = old.capture().unwrap().collect();
    assert_eq!(new.capture_as(1).unwrap().collect::<Vec<_>>(), pieces);
    new.restore(1, pieces.concat().into()).unwrap();
    assert_eq!(new.used_bytes(), 202);
    assert_eq!(new.revision(), None);
    assert_eq!(old.query(usage_query()), KvAnswer::Items { items: Vec::new(), more: false });
}

#[test]
fn a_key_expires_unless_any_write_replaces_it() {
    let mut replica = Replica::default();
    replica.write(["a", "b", "c"].map(|key| put(key, "1", Some(5_000)))).unwrap();
    replica.wait(3);
    replica.apply(ANY_SESSION, Base(KvCommand::put("a", "2")));
    replica.write([put("b", "2", Some(5_000))]).unwrap();
    replica.reload();

    let before = Position::end_of(replica.index);
    replica.wait(2);
    let page = replica.state.list(&Listing::new(Bytes::new(), None, None));
    let left: Vec<_> =
        page.entries.iter().map(|entry| (&entry.key[..], entry.ttl_seconds)).collect();
    assert_eq!(left, [(&b"a"[..], None), (b"b", Some(3))]);
    let events = replica.changes(all(), before).unwrap().events;
    assert!(matches!(&events[..], [event] if event.key == "c" && event.written.is_none()));

    replica.wait(3);
    assert_eq!(replica.state.used_bytes(), 202);
    assert_eq!(replica.state.replicated_deadline_ns(), None);
}

#[test]
fn an_idempotency_key_is_remembered_for_its_retention_time() {
    let mut replica = Replica::default();
    let request = |value: &'static str| Transaction {
        idempotency_key: Some("once".into()),
        ..Transaction::of(
            vec![Guard { key: "a".into(), expect: Expect::Absent }],
            put("a", value, None),
        )
    };

    let first = replica.transact(request("1")).unwrap();
    replica.wait(600);
    replica.reload();
    assert_eq!(replica.transact(request("1")), Ok(Outcome { is_replayed: true, ..first }));
    assert_eq!(replica.transact(request("2")), Err(Rejection::IdempotencyKeyReused));

    replica.wait(10);
    assert_eq!(replica.state.outcomes.bytes, 0);
    assert_eq!(replica.transact(request("2")).unwrap().current, Some((1, LogIndex(1))));

    replica.wait(700);
    replica.state.outcomes.bytes = idempotency::BYTES_MAX;
    assert_eq!(replica.transact(request("3")), Err(Rejection::TooManyIdempotencyKeys));
}

#[test]
fn the_quota_rejects_only_growth() {
    let mut replica = Replica::default();
    replica.write([put("a", "1234", None), put("b", "1234", None)]).unwrap();
    replica.apply(ANY_SESSION, Added(Request::SetQuota(100)));

    let full = Err(Rejection::QuotaExceeded { used_bytes: 410, quota_bytes: 100 });
    let delete = || Operation::Delete("a".into());
    assert_eq!(replica.write([put("a", "12345", None)]), full);
    assert_eq!(replica.write([put("a", "1234", Some(1))]), full);
    assert_eq!(replica.write([delete(), delete(), put("c", "12345", None)]), full);
    assert_eq!(
        replica.apply(ANY_SESSION, Base(KvCommand::put("c", ""))),
        Base(KvReply::Refused(KvRefusal::TooLarge))
    );

    assert!(replica.write([put("b", "4321", None)]).is_ok());
    let deleted = replica.write([delete()]).unwrap().changed;
    assert_eq!(deleted, [Changed::Deleted { previous: Some(1) }]);
    assert_eq!(replica.state.used_bytes(), 205);

    replica.lock(1);
    assert!(replica.holder().is_some());
}

#[test]
fn a_lock_passes_on_in_order_in_the_entry_that_frees_it() {
    let mut replica = Replica::default();
    let as_version_1 = || Base(KvCommand::cas(Expect::Absent, Change::put_ephemeral("lock/a", "")));
    replica.apply(9, as_version_1());
    for session in [5, 3, 5, 4, 2] {
        replica.lock(session);
    }
    replica.reload();
    assert_eq!(replica.holder(), Some(Holder { session: 9, token: 1 }));

    replica.end_session(9);
    assert_eq!(replica.holder(), Some(Holder { session: 5, token: replica.index }));
    assert!(matches!(replica.apply(8, as_version_1()), Base(KvReply::Mismatch { .. })));

    replica.end_session(3);
    replica.apply(ANY_SESSION, Base(KvCommand::delete("lock/a")));
    assert_eq!(replica.holder(), Some(Holder { session: 4, token: replica.index }));

    replica.end_session(5);
    assert_eq!(replica.state.lock_state(&"lock/a".into(), SessionId(2)), LockState::Waiting);
    replica.end_session(4);
    replica.end_session(2);
    assert_eq!(replica.state.used_bytes(), 0);
}

#[test]
fn pages_of_changes_are_complete_with_and_without_the_index() {
    let mut replica = Replica::default();
    let key = |number: u64| format!("{}/{}", number % 7, number % 3);
    for first in (0..3_000).step_by(500) {
        let puts = (first..first + 500).map(|number| put(&key(number), number.to_string(), None));
        replica.write(puts.collect::<Vec<_>>()).unwrap();
    }

    for keys in [all(), Keys::Prefix("3/".into()), Keys::One("3/1".into()), Keys::One("3/".into())]
    {
        for start in [0, 4, 6] {
            let mut cursor = Position::end_of(start);
            let mut seen = Vec::new();
            while cursor < (Position { revision: 6, number: 499 }) {
                let page = replica.changes(keys.clone(), cursor).unwrap();
                seen.extend(page.events.iter().map(|event| event.written.clone().unwrap().1));
                cursor = page.until;
            }
            let expected =
                (start * 500..3_000).filter(|number| keys.contains(key(*number).as_bytes()));
            assert_eq!(
                seen,
                expected.map(|number| number.to_string()).collect::<Vec<_>>(),
                "{keys:?}"
            );
        }
    }
}

#[test]
fn a_snapshot_holds_a_large_current_value_once_and_keeps_the_earlier_ones() {
    let mut replica = Replica::default();
    for (key, byte) in [("a", 1), ("a", 2), ("b", 3)] {
        replica.write([put(key, vec![byte; 10_000], None)]).unwrap();
    }
    replica.write([Operation::Delete("b".into())]).unwrap();

    let before = replica.changes(all(), Position::default());
    assert_eq!(snapshot(&replica.state).len() / 10_000, 3);
    replica.reload();
    assert_eq!(replica.changes(all(), Position::default()), before);
}

#[test]
fn the_history_is_bounded_and_reports_what_it_lacks() {
    let mut replica = Replica::default();
    // With its key of 1 byte and its overhead of 160, each change has exactly 1 MiB.
    let value = Bytes::from(vec![0; (1 << 20) - 161]);
    let length = |replica: &Replica| replica.state.history.as_ref().unwrap().events.len() as u64;

    for _ in 0..70 {
        replica.write([put("a", value.clone(), None)]).unwrap();
    }
    assert_eq!(length(&replica), history::BYTES_MAX >> 20);

    replica.wait(10);
    replica.write([put("a", value, None)]).unwrap();
    replica.reload();
    assert_eq!(length(&replica), history::BYTES_MIN >> 20);

    let floor = Position { revision: 55, number: 0 };
    assert_eq!(replica.changes(all(), Position::end_of(54)), Err(Gap::Behind(floor)));
    assert_eq!(replica.changes(all(), floor).unwrap().events[0].position.revision, 56);
}

#[test]
fn a_watch_from_a_revision_lost_in_a_restore_reports_a_gap() {
    let mut replica = Replica::default();
    replica.write([put("a", "backed up", None)]).unwrap();
    let lost = Position::end_of(50);
    assert_eq!(replica.changes(all(), lost), Err(Gap::UnknownPosition));

    // An earlier restore of the same backup has used the revisions after the default gap.
    let gap = raft_runtime::store::DEFAULT_GAP;
    replica.index += 2 * gap;
    replica.write([put("a", "after the restore", None)]).unwrap();

    for lost in [lost, Position::end_of(gap + 50)] {
        assert_eq!(replica.changes(all(), lost), Err(Gap::UnknownPosition));
    }
    for kept in [1, replica.index - 1] {
        assert_eq!(replica.changes(all(), Position::end_of(kept)).unwrap().events.len(), 1);
    }
}

#[test]
fn a_subscriber_gets_only_its_keys_and_learns_of_missed_changes() {
    let mut replica = Replica::default();
    let subscribers = replica.state.subscribers();
    let [one, prefix] =
        [Keys::One("a".into()), Keys::Prefix("a".into())].map(|keys| subscribers.subscribe(keys));
    let take = |watcher: &subscribers::Subscription| {
        let (delivery, _head) = watcher.take();
        delivery
    };

    replica.write(["", "a", "ab", "b"].map(|key| put(key, "", None))).unwrap();
    assert_eq!([&one, &prefix].map(|watcher| take(watcher).events.len()), [1, 2]);

    for _ in 0..2 {
        replica.write(vec![put("ab", "", None); 600]).unwrap();
    }
    assert_eq!([&one, &prefix].map(|watcher| take(watcher).has_missed), [false, true]);

    replica.reload();
    assert!(take(&one).has_missed);
}

#[test]
fn a_prefix_may_end_in_the_highest_byte() {
    assert_eq!(prefix_end(b"a\xff"), Some("b".into()));
    assert_eq!(prefix_end(b"\xff\xff"), None);
}
