//! A job queue with leases. Start the servers, and then any number of the other commands:
//!
//! ```sh
//! peers=1=127.0.0.1:7001,2=127.0.0.1:7002,3=127.0.0.1:7003
//! for n in 1 2 3; do jobs serve --id $n --data n$n --peers $peers & done
//! jobs work &
//! jobs submit wash dry fold
//! jobs status
//! ```
//!
//! A job returns to the queue if its worker disappears or exceeds the lease. A job may therefore be
//! started more than once, but the queue accepts only one result.

use std::{collections::BTreeMap, time::Duration};

use clap::{Parser, Subcommand};
use raft_runtime::{Applying, Config, Error, Handle, Machine, Result, SessionId};
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
struct Jobs {
    /// The jobs by id, which is the log index of their submission.
    waiting: BTreeMap<u64, String>,
    leased: BTreeMap<u64, Lease>,
    finished: u64,
}

#[derive(Serialize, Deserialize)]
struct Lease {
    job: String,
    worker: Option<SessionId>,
    until_ns: u64,
}

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    Submit(String),
    Take { lease_ns: u64 },
    Finish(u64),
}

#[derive(Serialize, Deserialize)]
enum Reply {
    Accepted,
    Job(u64, String),
    /// No job is waiting, or the job to finish is not leased to this worker.
    Declined,
}

#[derive(Debug, Serialize, Deserialize)]
struct Counts {
    waiting: usize,
    leased: usize,
    finished: u64,
}

impl Jobs {
    fn requeue(&mut self, is_over: impl Fn(&Lease) -> bool) {
        let over = self.leased.iter().filter(|(_, lease)| is_over(lease));
        self.waiting.extend(over.map(|(id, lease)| (*id, lease.job.clone())));
        self.leased.retain(|_, lease| !is_over(lease));
    }
}

impl Machine for Jobs {
    type Command = Command;
    type Reply = Reply;
    type Query = ();
    type Answer = Counts;

    fn apply(&mut self, at: &Applying, command: Command) -> Reply {
        match command {
            Command::Submit(job) => _ = self.waiting.insert(at.index.0, job),
            Command::Take { lease_ns } => {
                let Some((id, job)) = self.waiting.pop_first() else { return Reply::Declined };
                let until_ns = at.now_ns.saturating_add(lease_ns);
                self.leased.insert(id, Lease { job: job.clone(), worker: at.session, until_ns });
                return Reply::Job(id, job);
            }
            Command::Finish(id) => {
                if self.leased.get(&id).is_none_or(|lease| lease.worker != at.session) {
                    return Reply::Declined;
                }
                self.leased.remove(&id);
                self.finished += 1;
            }
        }
        Reply::Accepted
    }

    fn query(&self, (): ()) -> Counts {
        Counts { waiting: self.waiting.len(), leased: self.leased.len(), finished: self.finished }
    }

    fn session_ended(&mut self, _: &Applying, session: SessionId) {
        self.requeue(|lease| lease.worker == Some(session));
    }

    fn binds_to_session(command: &Command) -> bool {
        matches!(command, Command::Take { .. })
    }

    fn replicated_deadline_ns(&self) -> Option<u64> {
        self.leased.values().map(|lease| lease.until_ns).min()
    }

    fn replicated_tick(&mut self, at: &Applying) {
        self.requeue(|lease| lease.until_ns <= at.now_ns);
    }
}

#[derive(Parser)]
struct Arguments {
    /// The addresses of some of the servers, for every command except `serve`
    #[arg(long, global = true, value_delimiter = ',', default_value = "127.0.0.1:7001")]
    servers: Vec<String>,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    /// Runs a server
    Serve(Box<Config>),
    /// Adds jobs to the queue
    Submit { jobs: Vec<String> },
    /// Takes and finishes jobs, one at a time
    Work {
        /// The time that each job takes, in milliseconds
        #[arg(long, default_value_t = 1_000)]
        job_ms: u64,
        /// The time after which a job is given to another worker, in milliseconds
        #[arg(long, default_value_t = 60_000)]
        lease_ms: u64,
    },
    /// Prints the number of jobs in each state
    Status,
}

/// Works in one session, until a call fails.
fn work(queue: &Handle<Jobs>, job_ms: u64, lease_ms: u64) -> Result<()> {
    let session = queue.session(Duration::from_secs(5)).wait()?;
    let take = Command::Take { lease_ns: lease_ms.saturating_mul(1_000_000) };
    loop {
        queue.read_when((), |counts| counts.waiting > 0).wait()?;
        let Reply::Job(id, job) = session.write(take.clone()).wait()? else { continue };
        println!("started {job}");
        queue.sleep(Duration::from_millis(job_ms)).wait()?;
        match session.write(Command::Finish(id)).wait()? {
            Reply::Accepted => println!("finished {job}"),
            _ => println!("lost {job}"),
        }
    }
}

fn main() -> Result<()> {
    let Arguments { servers, action } = Arguments::parse();
    if let Action::Serve(config) = action {
        raft_runtime::log_to_stderr()?;
        return raft_runtime::start(*config, Jobs::default())?.run_until_signal().wait();
    }
    let queue = raft_runtime::connect::<Jobs>(servers)?;
    match action {
        Action::Submit { jobs } => {
            for job in jobs {
                queue.write(Command::Submit(job)).wait()?;
            }
        }
        // Dropping the session returns its job, even if the outcome of a call is unknown.
        Action::Work { job_ms, lease_ms } => loop {
            match work(&queue, job_ms, lease_ms) {
                Err(error @ (Error::SessionEnded(_) | Error::TimedOut(_) | Error::Unknown(_))) => {
                    eprintln!("opening a new session: {error}");
                    queue.sleep(Duration::from_secs(1)).wait()?;
                }
                result => return result,
            }
        },
        _ => println!("{:?}", queue.read(()).wait()?),
    }
    queue.shutdown().wait()
}
