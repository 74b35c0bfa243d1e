//! The time of each ability for services, at a usual size and at ten times that.
//!
//! Three hosts and a client run in one process, with default settings. Each measurement has a new group.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant, SystemTime},
};

use perf_common::{Result, listen};
use raft_runtime::{
    Applying, Call, ClientConfig, Config, Emits, EventId, GroupMachine, Handle, Machine, Runtime,
    Serde,
};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

/// The number of calls that are pending at the same time.
const CALLERS: usize = 64;
const TIMEOUT: Duration = Duration::from_secs(120);
const ALARM_DELAY_MS: u64 = 1_000;

#[derive(Default, Serialize, Deserialize)]
struct Alarms {
    unix_ms: u64,
    /// The times and the numbers of the alarms.
    pending: BTreeSet<(u64, u64)>,
}

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    Nothing,
    /// Emits this many events.
    Emit(u64),
    /// Sets this many alarms for the same time.
    Set(u64),
}

impl Emits for Alarms {
    type Event = u64;
}

impl Machine for Alarms {
    type Command = Command;
    /// The calendar time.
    type Reply = u64;
    type Query = ();
    type Answer = usize;

    fn apply(&mut self, at: &Applying, command: Command) -> u64 {
        let due_ms = self.unix_ms + ALARM_DELAY_MS;
        match command {
            Command::Nothing => {}
            Command::Emit(count) => (0..count).for_each(|number| Self::emit(at, &number)),
            Command::Set(count) => self.pending.extend((0..count).map(|number| (due_ms, number))),
        }
        self.unix_ms
    }

    fn query(&self, (): ()) -> usize {
        self.pending.len()
    }

    fn calendar_since(&self) -> Option<u32> {
        Some(1)
    }

    fn calendar_deadline_ms(&self) -> Option<u64> {
        self.pending.first().map(|(due_ms, _)| *due_ms)
    }

    fn calendar_tick(&mut self, at: &Applying, unix_ms: u64) {
        self.unix_ms = unix_ms;
        for (_, number) in self.pending.extract_if(..=(unix_ms, u64::MAX), |_| true) {
            Self::emit(at, &number);
        }
    }
}

pub(crate) async fn run() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let (listeners, addresses) = listen(3)?;
    let mut hosts = Vec::new();
    for (id, listener) in (1_u64..).zip(listeners) {
        let config = Config::new()
            .id(id)
            .peers((1..).zip(&addresses))
            .data(directory.path().join(format!("n{id}")))
            .listener(listener)
            .group_machines(|_, _| Ok(GroupMachine::new(Serde(Alarms::default()))));
        hosts.push(Runtime::start(config)?);
    }

    let client = Runtime::connect_with(ClientConfig::new(&addresses).call_timeout(TIMEOUT))?;
    compare(&client, "keyed writes", 5_000, write_keyed).await?;
    compare(&client, "resumed sessions", 500, resume).await?;
    compare(&client, "events read", 8_000, read_feed).await?;
    compare(&client, "alarms at one deadline", 1_000, ring).await?;
    compare(&client, "groups created", 50, async |_, count| create(&client, count).await).await?;

    for host in hosts {
        host.shutdown().await?;
    }
    Ok(())
}

/// Prints the results of `measure` for the size `usual` and for ten times that.
async fn compare(
    client: &Runtime,
    what: &str,
    usual: u64,
    measure: impl AsyncFn(&Handle<Alarms>, u64) -> Result<Duration>,
) -> Result<()> {
    let run = async |size: u64| {
        let name = format!("{size}-{}", what.replace(' ', "-"));
        client.create_group(&name).await?;
        let group = client.handle(&name)?;
        group.write(Command::Nothing).await?;
        let time = measure(&group, size).await?;
        client.delete_group(&name).await?;
        Result::Ok(time)
    };

    let (small, large) = (run(usual).await?, run(10 * usual).await?);
    let ratio = large.div_duration_f64(small);
    println!("{what}: {usual} in {small:.1?}, {} in {large:.1?}; ratio {ratio:.1}", 10 * usual);
    Ok(())
}

/// Runs `calls` with up to [`CALLERS`] pending. Returns their results in any order, and the time.
async fn time_all<T: Send + 'static>(
    calls: impl Iterator<Item = Call<T>>,
) -> Result<(Vec<T>, Duration)> {
    let began = Instant::now();
    let (mut pending, mut results) = (JoinSet::new(), Vec::new());
    for call in calls {
        if pending.len() == CALLERS
            && let Some(result) = pending.join_next().await
        {
            results.push(result??);
        }
        pending.spawn(call.into_future());
    }

    for result in pending.join_all().await {
        results.push(result?);
    }
    Ok((results, began.elapsed()))
}

async fn write_keyed(group: &Handle<Alarms>, count: u64) -> Result<Duration> {
    let writes = (0..count).map(|key| group.write_once(key.to_string(), Command::Nothing));
    Ok(time_all(writes).await?.1)
}

/// Measures one write in each of `count` open sessions.
async fn resume(group: &Handle<Alarms>, count: u64) -> Result<Duration> {
    let (sessions, _) = time_all((0..count).map(|_| group.shared_session(TIMEOUT))).await?;
    let ids = sessions.iter().map(|session| session.id());
    let writes = ids.map(|id| group.resume(id).write_once(id.to_string(), Command::Nothing));
    Ok(time_all(writes).await?.1)
}

async fn read_feed(group: &Handle<Alarms>, count: u64) -> Result<Duration> {
    group.write(Command::Emit(count)).await?;
    let began = Instant::now();
    read_events(group, count).await?;
    Ok(began.elapsed())
}

async fn read_events(group: &Handle<Alarms>, count: u64) -> Result<()> {
    let mut feed = group.feed(EventId::default());
    for number in 0..count {
        if feed.next().timeout(TIMEOUT).await?.1 != number {
            return Err(format!("event {number} is missing").into());
        }
    }
    Ok(())
}

/// Measures the time from a deadline until a reader has the events of all its alarms.
async fn ring(group: &Handle<Alarms>, count: u64) -> Result<Duration> {
    let due = Duration::from_millis(group.write(Command::Set(count)).await? + ALARM_DELAY_MS);
    read_events(group, count).await?;
    Ok((SystemTime::UNIX_EPOCH + due).elapsed()?)
}

/// Measures the creation of `count` groups, and a first write to each.
async fn create(client: &Runtime, count: u64) -> Result<Duration> {
    let names = || (0..count).map(|number| format!("{number}-of-{count}"));
    let (_, creation) = time_all(names().map(|name| client.create_group(name))).await?;

    let groups: Vec<Handle<Alarms>> =
        names().map(|name| client.handle(&name)).collect::<raft_runtime::Result<_>>()?;
    let (_, writes) = time_all(groups.iter().map(|group| group.write(Command::Nothing))).await?;
    Ok(creation + writes)
}
