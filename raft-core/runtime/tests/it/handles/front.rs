//! Idempotency keys, shared sessions, the feed and calendar time.

use std::{collections::BTreeSet, time::Duration};

use raft_runtime::{
    Applying, Emits, Error, EventId, Feed, Gap, Handle, Machine, Position, Refusal, SessionId,
    engine::VirtualTime,
};
use serde::{Deserialize, Serialize};

use super::{cluster::Cluster, hosts::Hosts};
use crate::harness::{LONG_TIMEOUT, SHORT_TIMEOUT, Task, sleep};

const ALL: [u64; 3] = [1, 2, 3];

#[derive(Default, Serialize, Deserialize)]
struct Diary {
    count: u64,
    owners: BTreeSet<SessionId>,
    unix_ms: u64,
    alarms: BTreeSet<u64>,
}

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    /// Counts, and emits the text. A session becomes an owner.
    Note(String),
    /// Emits this many events of 1 MiB.
    Flood(usize),
    /// Sets an alarm after this many milliseconds, and replies with its time.
    Alarm(u64),
}

impl Emits for Diary {
    type Event = String;
}

impl Machine for Diary {
    type Command = Command;
    type Reply = u64;
    type Query = ();
    /// The count, the number of owners and the time.
    type Answer = (u64, usize, u64);

    fn apply(&mut self, at: &Applying, command: Command) -> u64 {
        match command {
            Command::Note(text) => {
                self.owners.extend(at.session);
                self.count += 1;
                Self::emit(at, &text);
            }
            Command::Flood(count) => (0..count).for_each(|_| Self::emit(at, &"x".repeat(1 << 20))),
            Command::Alarm(after_ms) => {
                self.alarms.insert(self.unix_ms + after_ms);
                return self.unix_ms + after_ms;
            }
        }
        self.count
    }

    fn query(&self, (): ()) -> Self::Answer {
        (self.count, self.owners.len(), self.unix_ms)
    }

    fn session_ended(&mut self, _: &Applying, session: SessionId) {
        self.owners.remove(&session);
    }

    fn calendar_since(&self) -> Option<u32> {
        Some(1)
    }

    fn calendar_tick(&mut self, at: &Applying, unix_ms: u64) {
        self.unix_ms = unix_ms;
        for _ in self.alarms.extract_if(..=unix_ms, |_| true) {
            Self::emit(at, &unix_ms.to_string());
        }
    }

    fn calendar_deadline_ms(&self) -> Option<u64> {
        self.alarms.first().copied()
    }
}

fn note(text: &str) -> Command {
    Command::Note(text.into())
}

fn start() -> Cluster<Diary> {
    Cluster::start(3, raft_runtime::start)
}

/// Sleeps for longer than a single wait in virtual time may take.
fn pass(duration: Duration) {
    (0..100).for_each(|_| sleep(duration / 100));
}

/// Stops all servers, and starts them again after `outage`. Only a snapshot has the earlier entries.
fn restart(cluster: &mut Cluster<Diary>, outage: Duration) {
    cluster[1].admin().backup_to(Vec::new()).wait().unwrap();
    cluster.try_stop(&ALL).unwrap();
    pass(outage);
    ALL.into_iter().for_each(|id| cluster.run(id));
}

fn next(feed: &mut Feed<String>) -> (EventId, String) {
    feed.next().timeout(LONG_TIMEOUT).wait().unwrap()
}

fn unix_ms() -> u64 {
    VirtualTime::current().unwrap().since_1970().as_millis() as u64
}

#[test]
fn a_repetition_gets_the_first_reply_at_any_server_and_after_a_restart() {
    let mut cluster = start();
    assert_eq!(cluster.client(1).write_once("a", note("first")).wait().unwrap(), 1);
    assert_eq!(cluster[2].write_once("b", note("first")).wait().unwrap(), 2);

    restart(&mut cluster, Duration::ZERO);
    for id in ALL {
        assert_eq!(cluster[id].write_once("a", note("first")).wait().unwrap(), 1);
    }
    let reused = cluster.client(3).write_once("a", note("other")).wait();
    assert!(matches!(reused, Err(Error::Refused(Refusal::KeyReused))), "{reused:?}");
    for key in [String::new(), "k".repeat(256)] {
        assert!(matches!(cluster[1].write_once(key, note("")).wait(), Err(Error::Config(_))));
    }
    assert_eq!(cluster[1].read(()).wait().unwrap().0, 2);
}

#[test]
fn a_key_expires_after_ten_minutes() {
    let mut cluster = Cluster::<Diary>::stopped(1, raft_runtime::start);
    cluster.run(1);
    let write = || cluster[1].write_once("a", note("")).wait().unwrap();

    assert_eq!(write(), 1);
    pass(Duration::from_secs(595));
    assert_eq!(write(), 1);
    sleep(Duration::from_secs(16));
    assert_eq!(write(), 2);
}

#[test]
fn a_session_is_resumed_by_its_id_and_lives_only_while_it_is_renewed() {
    let cluster = start();
    let owners = || cluster[1].read(()).wait().unwrap().1;
    let first = cluster.client(1);
    let id = first.shared_session(Duration::from_secs(3)).wait().unwrap().id();
    first.shutdown().wait().unwrap();

    let session = cluster.client(2).resume(id);
    assert_eq!(session.write_once("a", note("")).wait().unwrap(), 1);
    for id in ALL {
        sleep(Duration::from_secs(2));
        cluster[id].resume(session.id()).renew().wait().unwrap();
    }
    assert_eq!(owners(), 1);

    sleep(Duration::from_secs(4));
    assert_eq!(owners(), 0);
    assert!(matches!(session.renew().wait(), Err(Error::SessionEnded(_))));
    assert!(matches!(session.write_once("b", note("")).wait(), Err(Error::SessionEnded(_))));
    assert_eq!(session.write_once("a", note("")).wait().unwrap(), 1);

    let held = cluster[1].session(LONG_TIMEOUT).wait().unwrap();
    held.write(note("")).wait().unwrap();
    cluster[2].resume(held.id()).close().wait().unwrap();
    assert_eq!(owners(), 0);
}

#[test]
fn waiting_readers_do_not_delay_a_renewal() {
    let cluster = start();
    let client = cluster.client(1);
    let session = client.shared_session(LONG_TIMEOUT).wait().unwrap();
    let wait = |_| Task::spawn(client.feed(EventId::default()).next());
    let readers: Vec<_> = (0..2_100).map(wait).collect();
    sleep(Duration::from_millis(100));

    let began = unix_ms();
    session.renew().wait().unwrap();
    assert!(unix_ms() - began < 100, "{} ms", unix_ms() - began);

    client.write(note("a")).wait().unwrap();
    readers.into_iter().for_each(|reader| assert_eq!(reader.join().unwrap().1, "a"));
}

#[test]
fn a_reader_gets_each_event_once_across_a_failover_and_a_restart() {
    let mut cluster = start();
    let client = cluster.client(1);
    let mut feed = client.feed(EventId::default());
    assert!(matches!(feed.next().timeout(SHORT_TIMEOUT).wait(), Err(Error::TimedOut(_))));

    // A reader that waits is woken, and does not find the event at its next poll.
    let waiting = Task::spawn(feed.next());
    sleep(Duration::from_millis(20));
    let began = unix_ms();
    client.write(note("a")).wait().unwrap();
    let (first, text) = waiting.join().unwrap();
    assert_eq!(text, "a");
    assert!(unix_ms() - began < 100, "{} ms", unix_ms() - began);

    let leader = cluster.leader();
    cluster.stop(leader);
    client.write(note("b")).wait().unwrap();
    assert_eq!(next(&mut feed).1, "b");

    cluster.run(leader);
    restart(&mut cluster, Duration::ZERO);
    let mut new_events = cluster[2].feed(cluster[2].feed_end().wait().unwrap());
    cluster[3].write(note("c")).wait().unwrap();
    assert_eq!([next(&mut feed).1, next(&mut new_events).1], ["c", "c"]);

    for id in ALL {
        let mut resumed = cluster[id].feed(first.to_string().parse::<EventId>().unwrap());
        assert_eq!([next(&mut resumed).1, next(&mut resumed).1], ["b", "c"]);
    }
}

#[test]
fn a_reader_learns_that_its_position_has_been_compacted() {
    let mut cluster = Cluster::<Diary>::stopped(1, raft_runtime::start);
    cluster.run(1);
    let diary = &cluster[1];
    diary.write(Command::Flood(17)).wait().unwrap();
    sleep(Duration::from_secs(11));
    diary.write(note("last")).wait().unwrap();

    let result = diary.feed(EventId::default()).next().wait();
    let Err(Error::Gap(Gap::Behind(floor))) = result else { panic!("no gap was reported") };
    assert_eq!(floor.number, 1);
    assert_eq!(next(&mut diary.feed(Position::end_of(floor.revision))).1, "last");
}

#[test]
fn a_group_that_is_created_again_rejects_the_ids_of_its_predecessor() {
    let hosts = Hosts::start_virtual(1, |config| config);
    let first_event = |diary: &Handle<Diary>| {
        diary.write_once("a", note("a")).wait().unwrap();
        next(&mut diary.feed(EventId::default())).0
    };
    let old = first_event(&hosts[1].group("diary", Diary::default()).unwrap());
    hosts[1].delete_group("diary").wait().unwrap();
    sleep(Duration::from_secs(1));

    let diary = hosts[1].group("diary", Diary::default()).unwrap();
    first_event(&diary);
    let result = diary.feed(old).next().wait();
    assert!(matches!(result, Err(Error::Gap(Gap::UnknownPosition))), "{result:?}");
}

#[test]
fn the_calendar_is_current_for_commands_and_deadlines_and_passes_during_an_outage() {
    let mut cluster = start();
    let set_alarm = |cluster: &Cluster<Diary>, after_ms| {
        let began = unix_ms();
        let due_ms = cluster.client(2).write(Command::Alarm(after_ms)).wait().unwrap();
        assert!((began - 20..=unix_ms()).contains(&(due_ms - after_ms)), "{due_ms} at {began}");
        due_ms
    };
    let rung_at = |feed: &mut Feed<String>| next(feed).1.parse::<u64>().unwrap();
    let mut feed = cluster.client(1).feed(EventId::default());

    let due_ms = set_alarm(&cluster, 2_500);
    assert!((due_ms..due_ms + 20).contains(&rung_at(&mut feed)));

    sleep(Duration::from_secs(25));
    let age_ms = unix_ms() - cluster[1].read(()).wait().unwrap().2;
    assert!(age_ms <= 10_100, "a query saw a time of {age_ms} ms ago");

    let due_ms = set_alarm(&cluster, 3_600_000);
    drop(feed);
    restart(&mut cluster, Duration::from_hours(2));
    set_alarm(&cluster, 1_000_000);
    let mut feed = cluster[3].feed(EventId::default());
    rung_at(&mut feed);
    assert!(rung_at(&mut feed) >= due_ms + 3_599_000);
}

#[test]
fn an_idle_named_group_has_the_current_time_for_its_next_command() {
    let hosts = Hosts::start_virtual(3, |config| config);
    let diaries = ALL.map(|id| hosts[id].group("diary", Diary::default()).unwrap());
    for diary in &diaries {
        sleep(Duration::from_secs(7));
        let began = unix_ms();
        let now_ms = diary.write_once(began.to_string(), Command::Alarm(0)).wait().unwrap();
        assert!((began - 20..began + 50).contains(&now_ms), "{now_ms} at {began}");
    }
}
