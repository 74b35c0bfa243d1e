//! The application code of clients: writes, reads, sessions and watches through a handle.

use core::{
    cell::{Cell, RefCell},
    pin::Pin,
    task::{Context, Waker},
    time::Duration,
};
use std::{collections::VecDeque, rc::Rc};

use raft_core::{LogPosition, NodeId, ReadLevel, Term, client::SessionEnd, rsm::SessionId};
use raft_runtime::{Admin, Call, Error, Handle, Health, Result, Runtime, Session};

use super::{
    operator_notes::BackupFile,
    settings::Sizes,
    tasks::{Duty, Tasks},
};
use crate::{
    oracle::About,
    random::prf::Prf,
    runtime::{
        Application,
        application::{QueryOf, ReplyOf},
        ledger::{CallId, LONG_BATCH, Purpose, SharedLedger, encode},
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
/// The most watches that a process has at a time.
const WATCHES_MAX: usize = 2;

/// The independent random numbers of one operation. Renumbering them changes the run of every seed.
#[derive(Clone, Copy)]
pub(super) enum Choice {
    /// Sessions, watches and concurrency, or the level of a final read.
    Manner = 0,
    /// The command or the query.
    Request = 1,
    WatchedQuery = 2,
    Burst = 3,
    /// The timeout, and whether the caller drops the call.
    Timeout = 4,
    /// Idempotency keys and the feed.
    Front = 5,
    /// The pause before a sporadic call to a named group, and the kind of that call.
    Sporadic = 7,
}

pub(super) type Machine<A> = Probe<<A as Application>::Machine>;
/// The operations that a client has not started. They survive a restart of its process.
pub(super) type Script<'a> = Rc<RefCell<VecDeque<&'a ClientOp>>>;

/// Everything that the tasks of one process share.
pub(super) struct Caller<'a, A: Application> {
    pub(super) application: &'a A,
    pub(super) handle: Handle<Machine<A>>,
    /// The hosts, if this caller administers a cluster with named groups. It then uses `handle` only to
    /// sleep, because a `Runtime` has no timer.
    pub(super) hosts: Option<Runtime>,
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
    /// A session that is kept for [`Caller::watch_and_write`].
    pub(super) spare_session: Cell<Option<HeldSession<A>>>,
    /// The term for which the process holds a `Leadership` that is not lost.
    pub(super) leadership: Cell<Option<Term>>,
}

/// A session that its client relies on until this value is dropped or `ended` completes.
pub(super) struct HeldSession<A: Application> {
    /// Declared first, so that the client stops relying on the session before it is closed.
    reliance: Reliance,
    session: Session<Machine<A>>,
}

impl<A: Application> HeldSession<A> {
    pub(super) const fn id(&self) -> SessionId {
        self.session.id()
    }
}

/// A session, and the ledger of the generation that has opened it.
struct Reliance {
    session: SessionId,
    ledger: SharedLedger,
}

impl Drop for Reliance {
    fn drop(&mut self) {
        self.ledger.lock().distrust(self.session);
    }
}

/// Polls `call` once, which starts it, and returns whether it has completed.
fn poll_once<T>(call: &mut Call<T>) -> bool {
    Pin::new(call).poll(&mut Context::from_waker(Waker::noop())).is_ready()
}

/// Returns an operation that is not in the schedule.
pub(super) fn extra_operation(client: usize, number: u32, call: kv::Call) -> ClientOp {
    ClientOp {
        client: client as u32,
        number: u32::MAX - number,
        think_ns: 0,
        call,
        how: Default::default(),
        with: Terms::default(),
    }
}

impl<'a, A: Application> Caller<'a, A> {
    pub(super) fn admin(&self) -> Admin {
        self.hosts.as_ref().map_or_else(|| self.handle.admin(), Runtime::admin)
    }

    pub(super) fn health(&self) -> Call<Health> {
        self.hosts.as_ref().map_or_else(|| self.handle.health(), Runtime::health)
    }

    pub(super) fn shutdown(&self) -> Call<()> {
        self.hosts.as_ref().map_or_else(|| self.handle.shutdown(), Runtime::shutdown)
    }

    pub(super) fn stopped(&self) -> Call<()> {
        self.hosts.as_ref().map_or_else(|| self.handle.stopped(), Runtime::stopped)
    }

    /// Records the start of a call that has `timeout_ns`, or else the default timeout.
    pub(super) fn begin(&self, purpose: &Purpose<'_>, timeout_ns: Option<Ns>) -> CallId {
        let timeout =
            timeout_ns.unwrap_or(self.sizes.call_timeout_ns).saturating_add(POLL_SLACK_NS);
        let drift = (timeout / 1_000_000 + 1).saturating_mul(2 * self.drift_ppm);
        self.begin_within(purpose, timeout.saturating_add(drift))
    }

    pub(super) fn begin_within(&self, purpose: &Purpose<'_>, limit: Ns) -> CallId {
        self.ledger.lock().begin(self.process, &self.name, purpose, limit)
    }

    /// Makes a call that has the default timeout and no other checks.
    pub(super) async fn call<T>(&self, phrase: impl Fn() -> String, call: Call<T>) -> Result<T> {
        let id = self.begin(&Purpose::Other(&phrase), None);
        let result = call.await;
        self.ledger.lock().end_without_result(id, result.as_ref().err());
        result
    }

    pub(super) async fn sleep(&self, ns: Ns) -> Result<()> {
        self.handle.sleep(Duration::from_nanos(ns)).await
    }

    /// Returns the random number that decides `choice` for `op`.
    pub(super) fn word(&self, op: &ClientOp, choice: Choice) -> u64 {
        self.random.hash([
            OPERATION_DOMAIN,
            u64::from(op.client),
            u64::from(op.number),
            choice as u64,
        ])
    }

    /// Runs the operations of `script`, some of them concurrently and some in a session.
    pub(super) async fn follow(self: Rc<Self>, script: Script<'a>) -> Result<()> {
        let mut session: Option<Rc<HeldSession<A>>> = None;
        loop {
            let think_ns = script.borrow().front().map(|op| op.think_ns);
            self.sleep(think_ns.ok_or(Error::Stopped)?).await?;
            let op = script.borrow_mut().pop_front().ok_or(Error::Stopped)?;

            let choice = self.word(op, Choice::Manner);
            match choice % 16 {
                0 => session = None,
                1..=3 if session.is_none() => session = self.open_session().await.map(Rc::new),
                4 if self.watches.borrow().len() < WATCHES_MAX => self.start_watch(op),
                5 => {
                    if let Some(unused) = session.take().and_then(Rc::into_inner) {
                        self.close_session(unused).await;
                    }
                }
                6..=8 if self.ledger.lock().front.abilities.feed => {
                    let count_max = 1 + self.word(op, Choice::Front) % 32;
                    self.tasks.spawn(Duty::Background, Rc::clone(&self).read_feed(count_max));
                }
                _ => {}
            }

            let uses_session = choice & 16 == 0;
            let session = if uses_session { session.clone() } else { None };
            for _ in 0..self.burst(op) {
                let repetition = Rc::clone(&self).perform(op, session.clone());
                self.tasks.spawn(Duty::Calls, repetition);
            }
            let perform = Rc::clone(&self).perform(op, session);
            match (choice >> 8) % 4 {
                0 => self.tasks.spawn(Duty::Calls, perform),
                _ => perform.await,
            }
        }
    }

    /// Returns how many more calls like `op` start together with it.
    fn burst(&self, op: &ClientOp) -> u64 {
        let word = self.word(op, Choice::Burst);
        match word % 512 {
            _ if self.sizes.write_ns > 0 => 0,
            0 if !self.sizes.is_calm => LONG_BATCH as u64,
            1..=24 => 1 + (word >> 16) % 4,
            _ => 0,
        }
    }

    pub(super) async fn perform(
        self: Rc<Self>,
        op: &ClientOp,
        session: Option<Rc<HeldSession<A>>>,
    ) {
        let Sizes { round_ns, session_ttl_ns, .. } = self.sizes;
        let word = self.word(op, Choice::Timeout);
        let timeout_ns = match word % 16 {
            _ if self.sizes.is_calm => None,
            0 => Some((word >> 8) % round_ns),
            1 | 2 => Some(session_ttl_ns.saturating_mul(2)),
            _ => None,
        };

        let has_key =
            self.ledger.lock().front.abilities.keys && self.word(op, Choice::Front) & 1 == 0;
        if matches!(op.call, kv::Call::Get { .. }) {
            drop(self.read_for(op).await);
        } else if has_key {
            self.write_and_repeat(op, session).await;
        } else if word % 16 == 3 {
            let (id, mut call) = self.start_write(op, session.as_deref(), None);
            poll_once(&mut call);
            self.ledger.lock().abandon(id);
        } else {
            drop(self.write(op, session, timeout_ns).await);
        }
    }

    fn start_write(
        &self,
        op: &ClientOp,
        session: Option<&HeldSession<A>>,
        timeout_ns: Option<Ns>,
    ) -> (CallId, Call<ReplyOf<A>>) {
        let command = self.application.command(op, self.word(op, Choice::Request));
        let id = self.begin(&Purpose::Write(&encode(&command)), timeout_ns);

        let mut call = match session {
            Some(held) => held.session.write((id, command)),
            None => self.handle.write((id, command)),
        };
        if let Some(timeout_ns) = timeout_ns {
            call = call.timeout(Duration::from_nanos(timeout_ns));
        }
        (id, call)
    }

    pub(super) async fn write(
        &self,
        op: &ClientOp,
        session: Option<Rc<HeldSession<A>>>,
        timeout_ns: Option<Ns>,
    ) -> Result<()> {
        let (id, call) = self.start_write(op, session.as_deref(), timeout_ns);
        if !self.sizes.is_calm {
            // This lets the client close the session while the write is pending.
            drop(session);
        }

        let result = call.await.inspect(|reply| self.application.on_reply(reply));
        let result = result.map(|reply| encode(&reply));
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
        let query = self.application.query(op, self.word(op, Choice::Request))?;
        Some(self.read(query, level).await)
    }

    pub(super) async fn read(&self, query: QueryOf<A>, level: ReadLevel) -> Result<Vec<u8>> {
        let encoded = encode(&query);
        let is_ordered = level != ReadLevel::Local;
        let purpose = if is_ordered { Purpose::Read } else { Purpose::LocalRead };
        let id = self.begin(&purpose(&encoded), None);
        self.ledger.lock().record_level(id, level);

        let result = self.handle.read((id, query)).level(level).await.map(|answer| encode(&answer));
        self.ledger.lock().end_read(id, &result, is_ordered);
        result
    }

    pub(super) async fn open_session(&self) -> Option<HeldSession<A>> {
        let generation = self.ledger.lock().generation();
        let opener = self.ledger.of_generation(generation);
        let open = self.handle.session(Duration::from_nanos(self.sizes.session_ttl_ns));
        let session = self.call(|| "opens a session".to_owned(), open).await.ok()?;
        let id = session.id();
        let mut ended = session.ended();
        if poll_once(&mut ended) || !opener.is_current() {
            return None;
        }

        let ledger = self.ledger.clone();
        let name = self.name.clone();
        ledger.lock().note(|_| format!("{name} holds {id}").about(&[&id]));
        ledger.lock().trust(self.process, id);

        self.tasks.spawn(Duty::Background, async move {
            if ended.await.is_ok_and(|reason| reason != SessionEnd::Closed) {
                ledger.lock().on_failure(|| format!("{id} of {name} expired").about(&[&id]));
            }
            ledger.lock().note(|_| format!("{name} is notified of the end of {id}").about(&[&id]));
            ledger.lock().distrust(id);
        });
        Some(HeldSession { reliance: Reliance { session: id, ledger: opener }, session })
    }

    /// Closes a session, and returns whether the cluster has confirmed that.
    pub(super) async fn close_session(
        &self,
        HeldSession { reliance, session }: HeldSession<A>,
    ) -> bool {
        let id = session.id();
        let opener = reliance.ledger.clone();
        drop(reliance);

        let is_closed = self.call(|| format!("closes {id}"), session.close()).await.is_ok();
        if is_closed && opener.is_current() {
            self.ledger.lock().on_closed(id);
        }
        is_closed
    }

    fn start_watch(self: &Rc<Self>, op: &ClientOp) {
        let Some(query) = self.application.query(op, self.word(op, Choice::WatchedQuery)) else {
            return;
        };
        let id = self.begin_within(&Purpose::Watch(&encode(&query)), Ns::MAX);
        self.watches.borrow_mut().push((id, query.clone()));

        let caller = Rc::clone(self);
        let mut watch = self.handle.watch((id, query));
        // Some readers give up and ask again, which must lose no change.
        let timeout = self.sizes.round_ns.saturating_mul([3, 1_000][id % 2]);
        // Some readers drop the watch after a few calls.
        let calls = [2, 5, u64::MAX, u64::MAX][id / 2 % 4];

        self.tasks.spawn(Duty::Background, async move {
            for _ in 0..calls {
                match watch.next().timeout(Duration::from_nanos(timeout)).await {
                    Ok(answer) => caller.ledger.lock().on_watch_answer(id, encode(&answer)),
                    Err(_) if caller.sleep(caller.sizes.round_ns / 8).await.is_ok() => {}
                    Err(_) => break,
                }
            }
            caller.watches.borrow_mut().retain(|(other, _)| *other != id);
        });
    }

    /// Starts a watch if there is room for one, and makes a write that is not in the schedule. A spare
    /// session is closed while that write is in flight.
    pub(super) async fn watch_and_write(self: Rc<Self>, word: u64, timeout_ns: Ns) -> Result<()> {
        let call = kv::Call::Append { key: 0, value: word };
        let op = extra_operation(self.process, u32::from(word as u16), call);
        if self.watches.borrow().len() < WATCHES_MAX {
            self.start_watch(&op);
        }
        self.write(&op, self.spare_session.take().map(Rc::new), Some(timeout_ns)).await
    }

    /// Starts a long batch of writes that are not in the schedule.
    pub(super) fn start_long_batch(self: &Rc<Self>, word: u64) {
        for number in 0..LONG_BATCH as u32 {
            let call = kv::Call::Append { key: 0, value: word.wrapping_add(number.into()) };
            let op = extra_operation(self.process, number, call);
            let caller = Rc::clone(self);
            self.tasks.spawn(Duty::Calls, async move { drop(caller.write(&op, None, None).await) });
        }
    }

    pub(super) async fn open_spare_session(self: Rc<Self>) {
        self.spare_session.set(self.open_session().await);
    }

    /// Starts a lease read in the background.
    pub(super) fn start_lease_read(self: &Rc<Self>) {
        let mut op = extra_operation(self.process, 0, kv::Call::Get { key: 0 });
        op.how.level = Level::Lease;
        let caller = Rc::clone(self);
        self.tasks.spawn(Duty::Calls, async move { drop(caller.read_for(&op).await) });
    }

    pub(super) async fn take_backup(&self) -> Option<BackupFile> {
        // The timeout applies to each step, so the whole call has no deadline.
        let id = self.begin_within(&Purpose::Other(&|| "takes a backup".to_owned()), Ns::MAX);
        let result = self.handle.admin().backup_to(Vec::new()).await;
        self.ledger.lock().end(id, result.as_ref().err());
        let (bytes, backup) = result.ok()?;
        self.ledger.lock().check_backup(id, backup.index);
        Some(BackupFile { bytes, index: backup.index })
    }

    /// Follows the commands that this server applies as the leader. Its log ends at `log_end`.
    pub(super) fn subscribe(self: &Rc<Self>, node: NodeId, log_end: LogPosition) {
        self.ledger.lock().on_subscription(node, log_end);

        let caller = Rc::clone(self);
        let mut commands = self.handle.applied();
        self.tasks.spawn(Duty::Background, async move {
            while let Ok(applied) = commands.next().await {
                let reply = encode(&applied.reply);
                caller.ledger.lock().on_reported(node, applied.command.0, applied.index, &reply);
            }
        });
    }

    pub(super) fn watch_leadership(self: &Rc<Self>) {
        let Some(node) = self.handle.node() else { return };
        let caller = Rc::clone(self);
        self.tasks.spawn(Duty::Background, async move {
            while let Ok(leadership) = caller.handle.leadership().await {
                if caller.ledger.is_current() {
                    caller.ledger.lock().on_leadership(node, leadership.term());
                }
                caller.leadership.set(Some(leadership.term()));
                let _stopped = leadership.lost().await;
                caller.leadership.set(None);
            }
        });
    }
}
