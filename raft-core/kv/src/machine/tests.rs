use raft_core::{
    LogIndex, NodeId,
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
struct Replica {
    state: Keyspace,
    version: u32,
    index: u64,
    now_ns: u64,
}

impl Default for Replica {
    fn default() -> Self {
        Self { state: Keyspace::default(), version: Keyspace::VERSION, index: 0, now_ns: 0 }
    }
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
        at.version = self.version;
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

    /// Returns the version of `key`.
    fn version_of(&self, key: &'static str) -> u64 {
        self.state.kv.get(&key.into()).unwrap().version
    }

    /// Replaces the state by its own snapshot.
    fn reload(&mut self) {
        let bytes = snapshot(&self.state);
        let used = self.state.used_bytes();
        self.state.restore(Keyspace::VERSION, bytes.clone()).unwrap();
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
    replica.wait(190);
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
    assert_eq!(replica.state.outcomes.bytes(), 0);
    assert_eq!(replica.transact(request("2")).unwrap().current, Some((1, LogIndex(1))));

    replica.wait(700);
    replica.state.outcomes.remember(u64::MAX / 2, 0, 0, vec![0; 128 << 20].into());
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
    let length = |replica: &Replica| replica.state.history.as_ref().unwrap().log.iter().len();

    for _ in 0..70 {
        replica.write([put("a", value.clone(), None)]).unwrap();
    }
    assert_eq!(length(&replica), 64);

    replica.wait(10);
    replica.write([put("a", value, None)]).unwrap();
    replica.reload();
    assert_eq!(length(&replica), 16);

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

#[test]
fn a_key_never_repeats_a_version_however_it_was_deleted() {
    let mut replica = Replica::default();
    let delete = || Operation::Delete("a".into());
    replica.write([put("a", "", None), delete()]).unwrap();
    replica.reload();

    let changed =
        replica.write([put("a", "", None), put("a", "", None), delete(), put("a", "", Some(1))]);
    let modified = LogIndex(replica.index);
    let written = |previous, version| Changed::Put { previous, version, modified };
    let deleted = Changed::Deleted { previous: Some(3) };
    assert_eq!(
        changed.unwrap().changed,
        [written(None, 2), written(Some(2), 3), deleted, written(None, 4)]
    );

    replica.wait(1);
    replica.apply(7, Base(KvCommand::Set(Change::put_ephemeral("a", ""))));
    replica.end_session(7);
    replica.write([put("a", "", None), put("b", "", None)]).unwrap();
    assert_eq!([replica.version_of("a"), replica.version_of("b")], [6, 1]);

    let events = replica.changes(Keys::One("a".into()), Position::default()).unwrap().events;
    let versions = events.iter().filter_map(|event| Some(event.written.as_ref()?.0));
    assert!(versions.eq(1..=6));
}

#[test]
fn entries_of_version_2_keep_their_effects_and_their_snapshots() {
    let mut replica = Replica { version: 2, ..Replica::default() };
    replica.write([put("a", "", None), Operation::Delete("a".into()), put("a", "", None)]).unwrap();
    replica.lock(1);
    replica.write([put("lock/a", "", None)]).unwrap();
    replica.lock(2);

    let before = snapshot(&replica.state);
    let older = replica.state.capture_as(2).unwrap().collect::<Vec<_>>().concat();
    replica.state.restore(2, older.into()).unwrap();
    assert_eq!(snapshot(&replica.state), before);
    assert_eq!((replica.version_of("a"), replica.holder()), (1, None));
    assert_eq!(replica.state.lock_state(&"lock/a".into(), SessionId(2)), LockState::Waiting);
    assert_eq!(replica.state.replicated_deadline_ns(), None);
}

#[test]
fn no_plain_write_takes_over_a_lock_or_blocks_its_queue() {
    let mut replica = Replica::default();
    let delete = || Operation::Delete("lock/a".into());
    replica.lock(1);
    for then in [vec![put("lock/a", "", Some(1))], vec![delete(), put("lock/a", "", None)]] {
        assert_eq!(replica.write(then), Err(Rejection::NeedsSession));
    }
    let reply = replica.apply(1, Base(KvCommand::put("lock/a", "")));
    assert_eq!(reply, Base(KvReply::Refused(KvRefusal::NeedsSession)));
    replica.end_session(1);

    replica.write([put("lock/a", "", None)]).unwrap();
    let reply = replica.apply(2, Added(Request::Lock { key: "lock/a".into(), holder: "".into() }));
    assert_eq!(reply, Added(Response::Rejected(Rejection::NotALock)));

    replica.write([put("lock/a", "", Some(1_000))]).unwrap();
    replica.lock(2);
    assert_eq!(replica.write([put("lock/a", "", None)]), Err(Rejection::NeedsSession));
    replica.write([put("lock/a", "", Some(1_000))]).unwrap();
    replica.wait(1);
    assert_eq!(replica.holder(), Some(Holder { session: 2, token: replica.index }));
}

#[test]
fn a_deleted_value_leaves_the_history_and_the_snapshots_of_a_quiet_cluster() {
    let mut replica = Replica::default();
    let has_secret =
        |replica: &Replica| snapshot(&replica.state).windows(6).any(|it| it == b"secret");
    replica.write([put("a", "secret", None), Operation::Delete("a".into())]).unwrap();
    replica.wait(180);
    replica.reload();
    assert!(has_secret(&replica));

    replica.wait(10);
    assert!(!has_secret(&replica));
    assert!(matches!(replica.changes(all(), Position::default()), Err(Gap::Behind(_))));
    assert_eq!(replica.changes(all(), Position::end_of(1)).unwrap().events, []);
}

#[test]
fn all_pages_of_a_list_show_the_revision_of_the_first() {
    let mut replica = Replica::default();
    let key = |number: u64| format!("{:02}", number % 50);
    replica
        .write((0..40).map(|number| put(&key(number), "old", None)).collect::<Vec<_>>())
        .unwrap();
    replica.apply(7, Base(KvCommand::Set(Change::put_ephemeral("30+", ""))));
    let whole = Listing::new(Bytes::new(), Some("02".into()), Some("38".into()));
    let Page { entries: expected, revision, .. } = replica.state.list(&whole);
    replica.end_session(7);

    let mut entries = Vec::new();
    let mut next = Some(whole.from.clone());
    while let Some(from) = next {
        let step = replica.index;
        let rewritten = || put(&key(step * 7), "new", None);
        let deletes = (0..3).map(|offset| Operation::Delete(key(step * 11 + offset).into()));
        replica.write(deletes.chain([rewritten(), rewritten()]).collect::<Vec<_>>()).unwrap();

        let listing = Listing { from, limit: 4, ..whole.clone() };
        let page = replica.state.list_at(&listing, revision.unwrap()).unwrap();
        assert!(page.revision == revision && (page.entries.len() == 4 || page.next.is_none()));
        entries.extend(page.entries);
        next = page.next;
    }
    assert_eq!(entries, expected);
}

#[test]
fn a_list_is_rejected_at_a_revision_whose_items_are_gone() {
    let mut replica = Replica::default();
    let whole = Listing::new(Bytes::new(), None, None);
    let value = Bytes::from(vec![0; 1 << 20]);
    let overwrite = |replica: &mut Replica| drop(replica.write([put("a", value.clone(), None)]));
    let fill =
        |replica: &mut Replica| (0..replaced::BYTES_MAX >> 20).for_each(|_| overwrite(replica));
    let causes: [&dyn Fn(&mut Replica); 3] =
        [&Replica::reload, &|replica| replica.wait(190), &fill];

    for cause in causes {
        overwrite(&mut replica);
        let revision = replica.index;
        overwrite(&mut replica);
        assert!(replica.state.list_at(&whole, revision).is_some());
        cause(&mut replica);
        assert_eq!(replica.state.list_at(&whole, revision), None);
    }
    assert_eq!(replica.state.list_at(&whole, replica.index + 1), None);
}

#[test]
fn the_default_quota_fits_the_smallest_member_until_one_is_chosen() {
    let mut replica = Replica::default();
    let fit = |replica: &mut Replica, node, bytes, members: &[u64]| {
        let members = members.iter().copied().map(NodeId).collect();
        replica.apply(ANY_SESSION, Added(Request::FitQuota { node: NodeId(node), bytes, members }));
        replica.reload();
        replica.state.quota.bytes()
    };

    assert_eq!(fit(&mut replica, 1, 500, &[1, 2]), 500);
    assert_eq!(fit(&mut replica, 2, 700, &[1, 2]), 500);
    assert_eq!(fit(&mut replica, 1, u64::MAX, &[1, 2]), 700);
    assert_eq!(fit(&mut replica, 1, u64::MAX, &[1]), DEFAULT_QUOTA_BYTES);
    replica.apply(ANY_SESSION, Added(Request::SetQuota(900)));
    assert_eq!(fit(&mut replica, 1, 500, &[1]), 900);
}
