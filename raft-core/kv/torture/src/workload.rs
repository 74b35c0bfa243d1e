//! Runs all clients of the torture, and checks what they have seen.

use std::{
    fs, io,
    sync::{OnceLock, atomic::Ordering::Relaxed},
    thread::{self, ScopedJoinHandle},
    time::{Duration, Instant},
};

use pollster::block_on;
use raft_kv::{
    api::Api,
    client,
    commands::Trouble,
    machine::{Entry, Listing, Operation, Transaction},
};

use super::{
    CALL_TIMEOUT, Nemesis, Plan, Rng, TIMEOUT,
    actors::{self, End, Watcher},
    checks::{Grant, Mirror, check_count, check_grants, check_history},
    history::{Client, History},
    http_client::HttpClient,
};

const COUNTERS: [&str; 2] = ["count/a", "count/b"];
const LOCKERS: u64 = 3;
/// Keeps the seeds of the lockers apart from those of the other clients, which count from 0.
const FIRST_LOCKER_SEED: u64 = 1_000;
/// The time after which an HTTP client tries another server.
const HTTP_SILENCE: Duration = Duration::from_secs(2);

fn join<T>(client: ScopedJoinHandle<'_, T>) -> T {
    client.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Returns all entries, and their revision.
fn list_all(api: &Api) -> Result<(Vec<Entry>, Option<u64>), Trouble> {
    let mut entries = Vec::new();
    let mut from = None;
    let mut revision = None;
    loop {
        let page = block_on(api.list(Listing::new(Default::default(), from, None), revision))?;
        entries.extend(page.entries);
        from = page.next;
        revision = page.revision;
        if from.is_none() {
            return Ok((entries, revision));
        }
    }
}

/// Runs the clients while `nemesis` injects faults. Returns the violations that were found.
pub(super) fn run(plan: &Plan, nemesis: &mut Nemesis) -> Result<Vec<String>, Trouble> {
    let (history, observations) = run_clients(plan, nemesis)?;

    let mut violations = Vec::new();
    let outcome = observations.check(&mut violations).map(|totals| {
        nemesis.print_tally(plan);
        totals.print(plan, &history);
    });
    history.flush()?;
    if let Err(violation) = check_history(&fs::read(&plan.history)?) {
        violations.push(violation);
    }

    match outcome {
        Err(error) if violations.is_empty() => return Err(error),
        Err(error) => violations.push(error.to_string()),
        Ok(()) => {}
    }
    Ok(violations)
}

fn run_clients(plan: &Plan, nemesis: &mut Nemesis) -> Result<(History, Observations), Trouble> {
    let seeds: Vec<String> = nemesis.proxy.book().values().cloned().collect();
    let open = || client::open_as("kv", &seeds, None, CALL_TIMEOUT).map(Api::new);
    let addresses = nemesis.http_proxies.clone();
    let http = |first: u64| HttpClient::new(addresses.clone(), first as usize, HTTP_SILENCE);
    let rng = |number: u64| Rng((plan.seed << 32) | number);

    let mut clients = Vec::new();
    for number in 0..plan.clients {
        clients.push(match number % 2 {
            0 => Client::Native(client::open("kv", &seeds, None, CALL_TIMEOUT)?),
            _ => Client::Http(http(number)),
        });
    }
    let lockers: Vec<Api> = (0..LOCKERS).map(|_| open()).collect::<Result<_, _>>()?;
    let watching = &open()?;
    let history = History::create(&plan.history)?;
    let start = block_on(watching.head())?;
    // Before any deletion, a key starts at version 1, so the version of a counter counts its writes.
    let create =
        |key: &'static str| Operation::Put { key: key.into(), value: "x".into(), ttl_ms: None };
    let then = COUNTERS.map(create).into();
    block_on(watching.transact(Transaction { then, ..Transaction::default() }))?;
    let end = &OnceLock::new();
    let is_over = &history.over;

    let observations = thread::scope(|scope| {
        let client_threads: Vec<_> = clients
            .into_iter()
            .zip((0..).map(rng))
            .map(|(client, rng)| scope.spawn(|| history.run(client, rng)))
            .collect();
        let locker_threads: Vec<_> = lockers
            .iter()
            .zip((FIRST_LOCKER_SEED..).map(rng))
            .map(|(api, rng)| scope.spawn(move || actors::lock(api, rng, is_over)))
            .collect();
        let counters =
            COUNTERS.map(|key| scope.spawn(move || actors::count(http(0), key, is_over)));
        let watchers = [
            scope.spawn(move || Watcher::new(start, end).run_native(watching)),
            scope.spawn(move || Watcher::new(start, end).run_http(http(1))),
            scope.spawn(move || Watcher::new(start, end).run_http(http(2))),
        ];

        let faults = nemesis.inject_faults(Duration::from_secs(plan.seconds));
        is_over.store(true, Relaxed);
        let recorded: Vec<_> = client_threads.into_iter().map(join).collect();
        let grants = locker_threads.into_iter().flat_map(join).collect();
        let counts = counters.map(join);

        // After a failure too, because the remaining servers show what was lost.
        let last = nemesis.servers.connect(TIMEOUT).and_then(|(_, kv)| {
            history.finish(kv)?;
            list_all(&open()?)
        });
        let revision = last.as_ref().ok().and_then(|(_, revision)| *revision);
        end.get_or_init(|| End { revision, at: Instant::now() });
        let mirrors = watchers.map(join);
        let entries = last.map(|(entries, _)| entries);
        Observations { faults, recorded, grants, counts, mirrors, entries }
    });
    Ok((history, observations))
}

/// The results of the nemesis and of all clients.
struct Observations {
    faults: Result<(), Trouble>,
    /// Whether each client could write its part of the history.
    recorded: Vec<io::Result<()>>,
    grants: Vec<Grant>,
    counts: [Result<u64, String>; COUNTERS.len()],
    mirrors: [Result<Mirror, String>; 3],
    /// The final contents of the store.
    entries: Result<Vec<Entry>, Trouble>,
}

impl Observations {
    /// Adds to `violations`. Fails if the run was cut short, after the checks that are still valid.
    fn check(self, violations: &mut Vec<String>) -> Result<Totals, Trouble> {
        let Self { faults, recorded, mut grants, counts, mirrors, entries } = self;
        if let Err(violation) = check_grants(&mut grants) {
            violations.push(violation);
        }
        violations.extend(counts.iter().filter_map(|count| count.clone().err()));

        faults?;
        recorded.into_iter().collect::<io::Result<()>>()?;
        let entries = entries?;
        violations.extend(mirrors.iter().filter_map(|mirror| mirror.as_ref().err().cloned()));

        let mut totals = Totals { grants: grants.len(), ..Totals::default() };
        for (key, count) in COUNTERS.iter().zip(counts) {
            let Ok(count) = count else { continue };
            let entry = entries.iter().find(|entry| entry.key == key);
            let version = entry.map_or(0, |entry| entry.item.version);
            if let Err(violation) = check_count(key, count, version) {
                violations.push(violation);
            }
            totals.counted += count;
        }

        let is_permanent =
            |entry: &&Entry| entry.item.owner.is_none() && entry.ttl_seconds.is_none();
        for mirror in mirrors.iter().flatten() {
            let reached = entries
                .iter()
                .filter(is_permanent)
                .try_for_each(|entry| mirror.check_reached(&entry.key, entry.item.version));
            if let Err(violation) = reached {
                violations.push(violation);
            }
            totals.changes += mirror.changes;
            totals.gaps += mirror.gaps;
        }

        let is_vacuous = totals.grants == 0 || totals.counted == 0 || totals.changes == 0;
        if violations.is_empty() && is_vacuous {
            return Err("the clients have done too little to check anything; run for longer".into());
        }
        Ok(totals)
    }
}

/// The amount of work that the checks have covered.
#[derive(Default)]
struct Totals {
    counted: u64,
    grants: usize,
    changes: u64,
    gaps: u64,
}

impl Totals {
    fn print(&self, plan: &Plan, history: &History) {
        let Self { counted, grants, changes, gaps } = self;
        let acknowledged = history.acknowledged.load(Relaxed);
        let refused = history.refused.load(Relaxed);
        let unknown = history.unknown.load(Relaxed);

        println!(
            "{} clients: {acknowledged} operations acknowledged, {refused} refused, {unknown} \
             unknown\n\
             {counted} counted writes over HTTP, {grants} grants of a lock, {changes} changes \
             watched, {gaps} gaps announced",
            plan.clients
        );
    }
}
