//! The application code of clients: writes, reads, sessions and watches through a handle.

use core::{
    cell::RefCell,
    pin::Pin,
    task::{Context, Waker},
    time::Duration,
};
use std::{collections::VecDeque, rc::Rc};

use raft_core::ReadLevel;
use raft_runtime::{Call, Error, Handle, Health, Result, Session};

use super::{
    settings::Sizes,
    tasks::{Duty, Tasks},
};
use crate::{
    random::prf::Prf,
    runtime::{
        Application,
        application::QueryOf,
        ledger::{CallId, Purpose, SharedLedger, encode},
        probe::Probe,
    },
    schedule::ClientOp,
    units::Ns,
    workload::{kv, reads::Level, terms::Terms},
};

/// The key domain of the random numbers for a client's operations.
const OPERATION_DOMAIN: u64 = 0x41;
/// The time by which a call that polls for its result may exceed its timeout.
const POLL_SLACK_NS: Ns = 25_000_000;

pub(super) type Machine<A> = Probe<<A as Application>::Machine>;
/// The operations that a client has not started. They survive a restart of its process.
pub(super) type Script<'a> = Rc<RefCell<VecDeque<&'a ClientOp>>>;

/// Everything that the tasks of one process share.
pub(super) struct Caller<'a, A: Application> {
    pub(super) application: &'a A,
    pub(super) handle: Handle<Machine<A>>,
    pub(super) ledger: SharedLedger,
    pub(super) tasks: Tasks<'a>,
    pub(super) sizes: Sizes,
    pub(super) random: Prf,
    /// The index of the process, and its name in messages.
    pub(super) process: usize,
    pub(super) name: String,
    /// The maximum drift of the process's clock, in parts per million.
    pub(super) drift_ppm: u64,
    /// The watches that are running, with their queries.
    pub(super) watches: RefCell<Vec<(CallId, QueryOf<A>)>>,
}

/// A session that its client relies on until this value is dropped or `ended` completes.
struct HeldSession<A: Application>(Session<Machine<A>>, SharedLedger);

impl<A: Application> Drop for HeldSession<A> {
    fn drop(&mut self) {
        self.1.lock().distrust(self.0.id());
    }
}

/// Returns an operation that is not in the schedule.
fn extra_operation(client: usize, number: u32, call: kv::Call) -> ClientOp {
    let (how, with) = (Default::default(), Terms::default());
    ClientOp { client: client as u32, number: u32::MAX - number, think_ns: 0, call, how, with }
}

impl<'a, A: Application> Caller<'a, A> {
    /// Records the start of a call that has the default timeout.
    pub(super) fn begin(&self, purpose: &Purpose<'_>) -> CallId {
        let timeout = self.sizes.call_timeout_ns.saturating_add(POLL_SLACK_NS);
        let drift = (timeout / 1_000_000 + 1).saturating_mul(2 * self.drift_ppm);
        self.begin_within(purpose, timeout.saturating_add(drift))
    }

    pub(super) fn begin_within(&self, purpose: &Purpose<'_>, limit: Ns) -> CallId {
        self.ledger.lock().begin((self.process, &self.name), purpose, limit)
    }

    /// Makes a call that has the default timeout and no other checks.
    pub(super) async fn call<T>(&self, phrase: impl Fn() -> String, call: Call<T>) -> Result<T> {
        let id = self.begin(&Purpose::Other(&phrase));
        let result = call.await;
        self.ledger.lock().end(id, result.as_ref().err());
        result
    }

    pub(super) async fn sleep(&self, ns: Ns) -> Result<()> {
        self.handle.sleep(Duration::from_nanos(ns)).await
    }

    fn word(&self, op: &ClientOp, which: u64) -> u64 {
        self.random.hash([OPERATION_DOMAIN, u64::from(op.client), u64::from(op.number), which])
    }

    /// Runs the operations of `script`, some of them concurrently and some in a session.
    pub(super) async fn follow(self: Rc<Self>, script: Script<'a>) -> Result<()> {
        let mut session = None;
        loop {
            let think_ns = script.borrow().front().map(|op| op.think_ns);
            self.sleep(think_ns.ok_or(Error::Stopped)?).await?;
            let op = script.borrow_mut().pop_front().ok_or(Error::Stopped)?;
            let choice = self.word(op, 0);
            match choice % 16 {
                0 => session = None,
                1..=3 if session.is_none() => session = self.open_session().await,
                4 if self.watches.borrow().len() < 2 => self.start_watch(op),
                _ => {}
            }
            let (caller, session) =
                (Rc::clone(&self), session.clone().filter(|_| choice & 16 == 0));
            let perform = async move {
                match op.call {
                    kv::Call::Get { .. } => _ = caller.read_for(op).await,
                    _ => _ = caller.write(op, session.as_deref()).await,
                }
            };
            match (choice >> 8) % 4 {
                0 => self.tasks.spawn(Duty::Calls, perform),
                _ => perform.await,
            }
        }
    }

    async fn write(&self, op: &ClientOp, session: Option<&HeldSession<A>>) -> Result<()> {
        let command = self.application.command(op, self.word(op, 1));
        let id = self.begin(&Purpose::Write(&encode(&command)));
        let call = match session {
            Some(session) => session.0.write((id, command)),
            None => self.handle.write((id, command)),
        };
        let result = call.await.map(|reply| encode(&reply));
        self.ledger.lock().end_write(id, &result);
        result.map(drop)
    }

    async fn read_for(&self, op: &ClientOp) -> Option<Result<Vec<u8>>> {
        let level = match op.how.level {
            Level::Linearizable => ReadLevel::Linearizable,
            Level::Lease => ReadLevel::Lease,
            Level::ThroughLog => ReadLevel::ThroughLog,
            Level::Local => ReadLevel::Local,
        };
        Some(self.read(self.application.query(op, self.word(op, 1))?, level).await)
    }

    async fn read(&self, query: QueryOf<A>, level: ReadLevel) -> Result<Vec<u8>> {
        let (encoded, is_ordered) = (encode(&query), level != ReadLevel::Local);
        let purpose = if is_ordered { Purpose::Read } else { Purpose::LocalRead };
        let id = self.begin(&purpose(&encoded));
        let result = self.handle.read((id, query)).level(level).await.map(|it| encode(&it));
        self.ledger.lock().end_read(id, &result, is_ordered);
        result
    }

    async fn open_session(&self) -> Option<Rc<HeldSession<A>>> {
        let open = self.handle.session(Duration::from_nanos(self.sizes.session_ttl_ns));
        let session = self.call(|| "opens a session".to_owned(), open).await.ok()?;
        let (id, mut ended) = (session.id(), session.ended());
        let has_ended = Pin::new(&mut ended).poll(&mut Context::from_waker(Waker::noop()));
        if has_ended.is_ready() {
            return None;
        }
        let (ledger, name) = (self.ledger.clone(), self.name.clone());
        ledger.lock().note(|_| format!("runtime: {name} holds {id}"));
        ledger.lock().trust(self.process, id);
        self.tasks.spawn(Duty::Background, async move {
            let _reason = ended.await;
            ledger.lock().note(|_| format!("runtime: {name} is notified of the end of {id}"));
            ledger.lock().distrust(id);
        });
        Some(Rc::new(HeldSession(session, self.ledger.clone())))
    }

    fn start_watch(self: &Rc<Self>, op: &ClientOp) {
        let Some(query) = self.application.query(op, self.word(op, 2)) else { return };
        let id = self.begin_within(&Purpose::Watch(&encode(&query)), Ns::MAX);
        self.watches.borrow_mut().push((id, query.clone()));
        let (caller, mut watch) = (Rc::clone(self), self.handle.watch((id, query)));
        // Some readers give up and ask again, which must lose no change.
        let timeout = self.sizes.round_ns.saturating_mul([3, 1_000][id % 2]);
        self.tasks.spawn(Duty::Background, async move {
            loop {
                match watch.next().timeout(Duration::from_nanos(timeout)).await {
                    Ok(answer) => caller.ledger.lock().on_watch_answer(id, encode(&answer)),
                    Err(_) if caller.sleep(caller.sizes.round_ns / 8).await.is_ok() => {}
                    Err(_) => break,
                }
            }
        });
    }

    /// Writes until the cluster has processed a command.
    pub(super) async fn write_once(&self) -> Result<()> {
        for attempt in 0.. {
            let call = kv::Call::Append { key: 0, value: (self.process as u64) << 32 | 1 << 62 };
            match self.write(&extra_operation(self.process, attempt, call), None).await {
                Ok(()) | Err(Error::Refused(_) | Error::ReplyLost) => break,
                Err(_) => self.sleep(self.sizes.round_ns).await?,
            }
        }
        Ok(())
    }

    /// Waits until each watch has returned the answer that a read returns.
    pub(super) async fn catch_up_watches(&self) -> Result<()> {
        let watches = self.watches.borrow().clone();
        for (id, query) in watches {
            loop {
                let answer = self.read(query.clone(), ReadLevel::Linearizable).await;
                if answer.is_ok_and(|answer| self.ledger.lock().watch_has(id, &answer)) {
                    break;
                }
                self.sleep(self.sizes.round_ns).await?;
            }
        }
        Ok(())
    }

    /// Waits until this server reports that it is ready, and then reads its own state.
    pub(super) async fn await_ready(&self) -> Result<()> {
        while !matches!(self.handle.health().await, Ok(Health::Ready)) {
            self.sleep(self.sizes.round_ns / 2).await?;
        }
        let mut op = extra_operation(self.process, 0, kv::Call::Get { key: 0 });
        op.how.level = Level::Local;
        self.read_for(&op).await.transpose().map(drop)
    }

    /// Follows the leadership of this server and the commands that it applies as the leader.
    pub(super) fn watch_leadership(self: &Rc<Self>) {
        let Some(node) = self.handle.node() else { return };
        let (caller, mut commands) = (Rc::clone(self), self.handle.applied());
        self.tasks.spawn(Duty::Background, async move {
            while let Ok(applied) = commands.next().await {
                let reply = encode(&applied.reply);
                caller.ledger.lock().on_reported(node, applied.command.0, applied.index, &reply);
            }
        });
        let caller = Rc::clone(self);
        self.tasks.spawn(Duty::Background, async move {
            while let Ok(leadership) = caller.handle.leadership().await {
                caller.ledger.lock().on_leadership(node, leadership.term());
                let _stopped = leadership.lost().await;
            }
        });
    }
}
