//! Runs `examples/jobs.rs` as separate processes.

use std::{
    collections::BTreeMap,
    process::Command,
    sync::{
        atomic::{AtomicUsize, Ordering::Relaxed},
        mpsc,
    },
    thread,
    time::Duration,
};

use serde_json::{Value, json};
use ureq::{Agent, http::Request};

use super::processes::{Server, eventually, executable, free_addresses};

const JOBS: usize = 40;
const WORKERS: usize = 2;
/// The number of a tenant's submissions after which processes are killed again.
const JOBS_PER_KILL: usize = 8;

/// A caller of the HTTP API for one tenant.
struct Caller {
    agent: Agent,
    url: String,
}

impl Caller {
    fn new(front: &str, tenant: &str) -> Self {
        let config = Agent::config_builder().http_status_as_error(false).proxy(None);
        let agent = config.timeout_global(Some(Duration::from_secs(20))).build().into();
        Self { agent, url: format!("http://{front}/tenants/{tenant}") }
    }

    /// Repeats a request until its outcome is known. Returns the body of a success, or else the status.
    fn call(&self, method: &str, path: &str, key: &str, body: &str) -> Result<Value, u16> {
        eventually(path, || {
            let request = Request::builder().method(method).uri(format!("{}{path}", self.url));
            let request =
                request.header("Idempotency-Key", key).header("Content-Type", "application/json");
            let mut response = self.agent.run(request.body(body).unwrap()).ok()?;
            let text = response.body_mut().read_to_string().ok()?;
            match response.status().as_u16() {
                200 => Some(Ok(serde_json::from_str(&text).unwrap())),
                503 => None,
                status => Some(Err(status)),
            }
        })
    }

    fn get(&self, path: &str) -> Value {
        self.call("GET", path, "", "").unwrap()
    }

    /// Claims and acknowledges jobs until the tenant has `JOBS` in `done`. Returns the tasks of this worker.
    fn work(&self, done: &AtomicUsize) -> Vec<String> {
        let mut tasks = Vec::new();
        let mut worker = Value::Null;
        let mut requests = 0;
        while done.load(Relaxed) < JOBS {
            if worker.is_null() {
                worker = self.call("POST", "/workers", "", "").unwrap();
            }
            let mut post = |action: String| {
                requests += 1;
                assert!(requests < 2_000, "a job is lost");
                self.call(
                    "POST",
                    &format!("/workers/{worker}/{action}"),
                    &format!("{worker} {requests}"),
                    "",
                )
            };

            let result = post("claim".into()).and_then(|job| match job["id"].as_u64() {
                Some(id) => post(format!("acknowledge/{id}")).map(Some),
                None => Ok(None),
            });
            match result {
                Ok(Some(job)) => {
                    tasks.push(job["task"].as_str().expect("the claim holds").to_owned());
                    done.fetch_add(1, Relaxed);
                }
                Ok(None) => thread::sleep(Duration::from_millis(20)),
                Err(410) => worker = Value::Null,
                Err(status) => panic!("status {status}"),
            }
        }
        tasks
    }

    /// Follows the feed until `JOBS` jobs have been acknowledged.
    fn follow(&self) -> Vec<Value> {
        let mut events: Vec<Value> = Vec::new();
        let mut after = "0".to_owned();
        eventually("the last event", || {
            for pair in self.get(&format!("/events/{after}")).as_array().unwrap() {
                after = pair[0].as_str().unwrap().to_owned();
                events.push(pair[1].clone());
            }
            let acknowledged = events.iter().filter(|event| event["event"] == "acknowledged");
            (acknowledged.count() >= JOBS).then_some(())
        });
        events
    }
}

/// Submits, works and reads for one tenant, and checks the results. `before_submit` gets each job's number.
fn load(caller: &Caller, before_submit: impl Fn(usize)) {
    let done = AtomicUsize::new(0);
    let due = jiff::Timestamp::now() + Duration::from_secs(2);
    let submit = |number: usize| {
        let at = number.is_multiple_of(4).then(|| due.to_string());
        let body = json!({ "task": number.to_string(), "at": at }).to_string();
        caller.call("POST", "/jobs", &format!("job {number}"), &body).unwrap()["id"]
            .as_u64()
            .unwrap()
    };

    let (ids, tasks, events) = thread::scope(|scope| {
        let workers = [(); WORKERS].map(|()| scope.spawn(|| caller.work(&done)));
        let reader = scope.spawn(|| caller.follow());
        let ids: Vec<_> = (0..JOBS).inspect(|number| before_submit(*number)).map(submit).collect();
        (ids, workers.map(|worker| worker.join().unwrap()).concat(), reader.join().unwrap())
    });

    let mut numbers: Vec<usize> = tasks.iter().map(|task| task.parse().unwrap()).collect();
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(0..JOBS), "each job is acknowledged once");
    assert_eq!(Vec::from_iter((0..JOBS).map(submit)), ids, "a repetition gets the first id");
    assert_eq!(caller.get("")["unfinished"], 0);

    let mut histories = BTreeMap::<u64, Vec<&Value>>::new();
    for event in &events {
        histories.entry(event["job"].as_u64().unwrap()).or_default().push(event);
    }
    assert!(histories.keys().eq(&ids));
    for (number, history) in histories.values().enumerate() {
        let kinds: Vec<_> = history.iter().map(|event| event["event"].as_str().unwrap()).collect();
        let attempts = ["ready", "claimed"].repeat((kinds.len() / 2).saturating_sub(1).max(1));
        assert_eq!(kinds, [&["submitted"], &attempts[..], &["acknowledged"]].concat());
        if number.is_multiple_of(4) {
            assert!(history[1]["unix_ms"].as_i64().unwrap() >= due.as_millisecond(), "{history:?}");
        }
    }
}

#[test]
fn no_job_is_lost_or_acknowledged_twice_although_the_servers_and_the_front_are_killed() {
    let directory = tempfile::tempdir().unwrap();
    let [a, b, c, http] = &free_addresses();
    let start = |process: usize| {
        let line = match process {
            0 => format!("front --servers {a},{b},{c} --http {http}"),
            id => format!("--id {id} --data n{id} --peers 1={a},2={b},3={c}"),
        };
        let mut command = Command::new(executable("jobs"));
        Some(Server::start_with(
            directory.path(),
            &format!("p{process}"),
            command.args(line.split(' ')),
        ))
    };
    let mut processes = [0, 1, 2, 3].map(start);

    let [first, second] = &["acme", "bolt"].map(|tenant| Caller::new(http, tenant));
    for caller in [first, second] {
        caller.call("PUT", "", "", "").unwrap();
    }
    assert_eq!(Caller::new(http, "unknown").call("GET", "", "", ""), Err(404));

    // Each kill begins together with a submission, so that it strikes requests in flight.
    let (progress, submissions) = mpsc::sync_channel(0);
    thread::scope(|scope| {
        scope.spawn(move || load(first, |number| _ = progress.send(number)));
        scope.spawn(move || load(second, |_| thread::sleep(Duration::from_millis(100))));

        let mut kills = submissions.into_iter().filter(|number| number % JOBS_PER_KILL == 5);
        for victims in [&[0, 1][..], &[2], &[0, 3], &[0, 1, 2, 3]] {
            kills.next().unwrap();
            victims.iter().for_each(|process| processes[*process] = None);
            victims.iter().for_each(|process| processes[*process] = start(*process));
        }
    });
}
