//! A job scheduler with a group for each tenant, and an HTTP front that keeps no state.
//!
//! ```sh
//! peers=1=127.0.0.1:7001,2=127.0.0.1:7002,3=127.0.0.1:7003
//! for n in 1 2 3; do jobs --id $n --data n$n --peers $peers & done
//! jobs front --servers 127.0.0.1:7001 --http 127.0.0.1:8000 &
//!
//! acme=127.0.0.1:8000/tenants/acme
//! curl -X PUT $acme
//! curl $acme/jobs -H 'Idempotency-Key: 1' --json '{"task": "wash", "at": "2026-01-01T09:00:00Z"}'
//! worker=$acme/workers/$(curl -X POST $acme/workers)
//! curl -X POST $worker/claim -H 'Idempotency-Key: 2'
//! curl -X POST $worker/acknowledge/JOB -H 'Idempotency-Key: 3'
//! curl $acme/events/0
//! ```
//!
//! Repeat a request with the same key after the status 503 or a lost connection. A job returns to the
//! queue if its worker has been silent for 10 seconds. It may therefore start twice, but is acknowledged
//! once. The front does not authenticate its callers, so keep it on a loopback address.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use axum::{
    Json, Router,
    extract::{Path, State},
    http::{HeaderMap, StatusCode},
    response::{IntoResponse, Response},
    routing::{get, post},
};
use clap::{Parser, Subcommand};
use raft_runtime::{
    Applying, Config, Emits, Error, EventId, GroupMachine, Handle, Machine, Runtime, Serde,
    SessionId, raft_core::rsm::Refusal,
};
use serde::{Deserialize, Serialize};

const WORKER_TTL: Duration = Duration::from_secs(10);
/// The time for which a request for events waits for the first one.
const EVENTS_WAIT: Duration = Duration::from_secs(5);
const EVENTS_MAX: usize = 100;

/// The jobs of one tenant. The id of a job is the index of its submission.
#[derive(Default, Serialize, Deserialize)]
struct Jobs {
    unix_ms: u64,
    tasks: BTreeMap<u64, String>,
    /// The jobs that wait for their time, by that time.
    scheduled: BTreeSet<(u64, u64)>,
    ready: BTreeSet<u64>,
    claimed: BTreeSet<(SessionId, u64)>,
}

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    Submit { task: String, due_ms: u64 },
    Claim,
    Acknowledge(u64),
}

#[derive(Serialize, Deserialize)]
struct Job {
    id: u64,
    task: String,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "lowercase")]
enum Event {
    Submitted { job: u64, task: String },
    Ready { job: u64, unix_ms: u64 },
    Claimed { job: u64, worker: SessionId },
    Acknowledged { job: u64 },
}

#[derive(Serialize, Deserialize)]
struct Counts {
    unix_ms: u64,
    unfinished: usize,
    ready: usize,
}

impl Emits for Jobs {
    type Event = Event;
}

impl Jobs {
    fn release(&mut self, at: &Applying, job: u64) {
        self.ready.insert(job);
        Self::emit(at, &Event::Ready { job, unix_ms: self.unix_ms });
    }
}

impl Machine for Jobs {
    type Command = Command;
    /// `None` if no job is ready, or if the job to acknowledge is not claimed by this worker.
    type Reply = Option<Job>;
    type Query = ();
    type Answer = Counts;

    fn apply(&mut self, at: &Applying, command: Command) -> Option<Job> {
        match command {
            Command::Submit { task, due_ms } => {
                let id = at.index.0;
                self.tasks.insert(id, task.clone());
                Self::emit(at, &Event::Submitted { job: id, task: task.clone() });
                if due_ms <= self.unix_ms {
                    self.release(at, id);
                } else {
                    self.scheduled.insert((due_ms, id));
                }
                Some(Job { id, task })
            }
            Command::Claim => {
                let worker = at.session?;
                let id = self.ready.pop_first()?;
                self.claimed.insert((worker, id));
                Self::emit(at, &Event::Claimed { job: id, worker });
                Some(Job { id, task: self.tasks.get(&id)?.clone() })
            }
            Command::Acknowledge(id) => {
                self.claimed.take(&(at.session?, id))?;
                Self::emit(at, &Event::Acknowledged { job: id });
                Some(Job { id, task: self.tasks.remove(&id)? })
            }
        }
    }

    fn query(&self, (): ()) -> Counts {
        Counts { unix_ms: self.unix_ms, unfinished: self.tasks.len(), ready: self.ready.len() }
    }

    fn session_ended(&mut self, at: &Applying, worker: SessionId) {
        let lost = self.claimed.extract_if((worker, 0)..=(worker, u64::MAX), |_| true);
        Vec::from_iter(lost).into_iter().for_each(|(_, job)| self.release(at, job));
    }

    fn calendar_since(&self) -> Option<u32> {
        Some(1)
    }

    fn calendar_deadline_ms(&self) -> Option<u64> {
        self.scheduled.first().map(|(due_ms, _)| *due_ms)
    }

    fn calendar_tick(&mut self, at: &Applying, unix_ms: u64) {
        self.unix_ms = unix_ms;
        let due = self.scheduled.extract_if(..=(unix_ms, u64::MAX), |_| true);
        Vec::from_iter(due).into_iter().for_each(|(_, job)| self.release(at, job));
    }
}

/// The response to a request that has failed.
struct Problem(StatusCode, String);

fn invalid(reason: impl ToString) -> Problem {
    Problem(StatusCode::BAD_REQUEST, reason.to_string())
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let status = match error {
            Error::NoSuchGroup(_) => StatusCode::NOT_FOUND,
            Error::SessionEnded(_) | Error::Gap(_) => StatusCode::GONE,
            Error::Refused(Refusal::KeyReused) => StatusCode::UNPROCESSABLE_ENTITY,
            Error::Config(_) => StatusCode::BAD_REQUEST,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self(status, error.to_string())
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        (self.0, self.1).into_response()
    }
}

type Reply<T> = Result<Json<T>, Problem>;
type Shared = State<Arc<Front>>;

struct Front {
    cluster: Runtime,
    /// A cache of the handles of existing tenants.
    tenants: Mutex<BTreeMap<String, Handle<Jobs>>>,
}

impl Front {
    async fn tenant(&self, name: String) -> Result<Handle<Jobs>, Error> {
        let tenants = || self.tenants.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(jobs) = tenants().get(&name) {
            return Ok(jobs.clone());
        }

        let jobs = self.cluster.handle::<Jobs>(&name)?;
        jobs.read(()).await?; // fails for an unknown name
        Ok(tenants().entry(name).or_insert(jobs).clone())
    }
}

fn key_of(headers: &HeaderMap) -> Result<&[u8], Problem> {
    let key = headers.get("idempotency-key").map(|key| key.as_bytes());
    key.ok_or_else(|| invalid("add the header Idempotency-Key with a unique text"))
}

async fn list_tenants(front: Shared) -> Reply<Vec<String>> {
    Ok(Json(front.cluster.all_groups().await?.into_iter().map(|group| group.name).collect()))
}

async fn create_tenant(front: Shared, Path(tenant): Path<String>) -> Reply<String> {
    Ok(Json(front.cluster.create_group(&tenant).await?.name))
}

async fn count(front: Shared, Path(tenant): Path<String>) -> Reply<Counts> {
    Ok(Json(front.tenant(tenant).await?.read(()).await?))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Submission {
    task: String,
    /// The earliest time for the job, such as `2030-01-01T09:00:00+01:00`.
    at: Option<String>,
}

async fn submit(
    front: Shared,
    Path(tenant): Path<String>,
    headers: HeaderMap,
    Json(Submission { task, at }): Json<Submission>,
) -> Reply<Option<Job>> {
    let due = at.map(|at| at.parse::<jiff::Timestamp>()).transpose().map_err(invalid)?;
    let due_ms = due.map_or(0, |due| due.as_millisecond().try_into().unwrap_or(0));
    let jobs = front.tenant(tenant).await?;
    Ok(Json(jobs.write_once(key_of(&headers)?, Command::Submit { task, due_ms }).await?))
}

async fn add_worker(front: Shared, Path(tenant): Path<String>) -> Reply<SessionId> {
    Ok(Json(front.tenant(tenant).await?.shared_session(WORKER_TTL).await?.id()))
}

async fn renew(front: Shared, Path((tenant, worker)): Path<(String, u64)>) -> Reply<()> {
    front.tenant(tenant).await?.resume(SessionId(worker)).renew().await?;
    Ok(Json(()))
}

async fn claim(
    front: Shared,
    Path((tenant, worker)): Path<(String, u64)>,
    headers: HeaderMap,
) -> Reply<Option<Job>> {
    let session = front.tenant(tenant).await?.resume(SessionId(worker));
    Ok(Json(session.write_once(key_of(&headers)?, Command::Claim).await?))
}

async fn acknowledge(
    front: Shared,
    Path((tenant, worker, job)): Path<(String, u64, u64)>,
    headers: HeaderMap,
) -> Reply<Option<Job>> {
    let session = front.tenant(tenant).await?.resume(SessionId(worker));
    Ok(Json(session.write_once(key_of(&headers)?, Command::Acknowledge(job)).await?))
}

/// Responds with the next events and their ids. The id 0 precedes all events.
async fn events(
    front: Shared,
    Path((tenant, after)): Path<(String, String)>,
) -> Reply<Vec<(String, Event)>> {
    let after: EventId = after.parse().map_err(invalid)?;
    let mut feed = front.tenant(tenant).await?.feed(after);

    let mut events = Vec::new();
    while events.len() < EVENTS_MAX {
        let wait = if events.is_empty() { EVENTS_WAIT } else { Duration::ZERO };
        match feed.next().timeout(wait).await {
            Ok((id, event)) => events.push((id.to_string(), event)),
            Err(Error::TimedOut(_)) => break,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(Json(events))
}

async fn serve_front(cluster: Runtime, address: SocketAddr) -> std::io::Result<()> {
    let routes = Router::new()
        .route("/tenants", get(list_tenants))
        .route("/tenants/{tenant}", get(count).put(create_tenant))
        .route("/tenants/{tenant}/jobs", post(submit))
        .route("/tenants/{tenant}/events/{after}", get(events))
        .route("/tenants/{tenant}/workers", post(add_worker))
        .route("/tenants/{tenant}/workers/{worker}/renew", post(renew))
        .route("/tenants/{tenant}/workers/{worker}/claim", post(claim))
        .route("/tenants/{tenant}/workers/{worker}/acknowledge/{job}", post(acknowledge))
        .with_state(Arc::new(Front { cluster, tenants: Mutex::default() }));
    axum::serve(tokio::net::TcpListener::bind(address).await?, routes).await
}

/// A job scheduler. Without a command, it runs a server
#[derive(Parser)]
#[command(name = "jobs")]
struct Flags {
    #[command(subcommand)]
    role: Option<Role>,
}

#[derive(Subcommand)]
enum Role {
    /// Serves the HTTP API
    Front {
        /// The address of the API
        #[arg(long, default_value = "127.0.0.1:8000")]
        http: SocketAddr,
    },
}

#[tokio::main]
async fn main() -> raft_runtime::Result<()> {
    let (config, Flags { role }) = Config::from_args_with()?;
    if let Some(Role::Front { http }) = role {
        let served = serve_front(Runtime::connect_with(config.client())?, http).await;
        return served.map_err(|error| Error::io(format!("serve HTTP at {http}"), error));
    }

    let config = config.group_machines(|_, _| Ok(GroupMachine::new(Serde(Jobs::default()))));
    Runtime::start(config)?.run_until_signal().await
}
