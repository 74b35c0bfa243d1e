//! Runs one process: its engine and the tasks that use its handle.

use core::{
    pin::pin,
    task::{Context, Poll, Waker},
};
use std::{collections::BTreeSet, rc::Rc};

use raft_core::{Instant, Node};
use raft_runtime::{
    Handle, Identity, Runtime,
    engine::{Action, Engine, Entropy, Event as EngineEvent},
};

use super::{
    Event, World,
    alarm::Alarm,
    clients::{Caller, Machine, Script},
    decisions::Decisions,
    groups::{GroupClients, Opening},
    jobs::Jobs,
    stalls::Stalls,
    tasks::{Duty, Tasks},
    view::Processes,
};
use crate::{
    oracle::{Phase, hung_leader::PendingWrite, servers},
    random::prf::Prf,
    runtime::{
        Application,
        ledger::{START_MS, SharedLedger},
    },
    schedule::check::TIME_MAX_NS,
    units::Ns,
    world::clock::Clock,
};

/// The number of actions or of immediate timers in a row that counts as a busy loop.
const SPINS_MAX: usize = 10_000;
/// The interval below which a timer counts as immediate.
const IMMEDIATE_NS: Ns = 1_000;

/// An engine with its handle, and with a `Runtime` if the run has named groups.
pub(super) struct Started<A: Application> {
    pub(super) engine: Engine,
    pub(super) handle: Handle<Machine<A>>,
    pub(super) runtime: Option<Runtime>,
}

/// A computer that runs one process at a time.
pub(super) struct Host<'a, A: Application> {
    pub(super) name: String,
    clock: Clock,
    pub(super) process: Option<Process<'a, A>>,
    /// The number of attempts to start a process.
    pub(super) boots: u64,
    /// The clients of the schedule that run here.
    pub(super) scripts: Vec<Script<'a>>,
    /// The addresses on the command line of the process, one for each server.
    pub(super) seeds: Vec<String>,
    /// The time since which the process has had no way to find the cluster.
    pub(super) stranded_at: Option<Ns>,
}

pub(super) struct Process<'a, A: Application> {
    pub(super) engine: Engine,
    pub(super) caller: Rc<Caller<'a, A>>,
    pub(super) groups: Option<GroupClients<'a, A>>,
    /// Declared after the engine, so that it is dropped later.
    _tasks: OwnedTasks<'a>,
    /// The reading of the host's clock at which the engine's clock was 0.
    started_at: Ns,
    timer: Alarm,
    /// The number of turns in a row after which the engine's timer was immediate.
    immediate_timers: usize,
    /// The addresses that the process has tried.
    pub(super) dialed: BTreeSet<String>,
    pub(super) decisions: Decisions,
    pub(super) jobs: Jobs,
    pub(super) stalls: Stalls,
    pub(super) pending_write: Option<PendingWrite>,
}

impl<A: Application> Process<'_, A> {
    /// Runs the engine and the tasks until they wait. Returns `None` if they are in a busy loop.
    fn run_until_idle(&mut self, now: Instant) -> Option<Vec<Action>> {
        let mut actions = Vec::new();
        for _ in 0..SPINS_MAX {
            if let Some(action) = self.engine.poll(now) {
                actions.push(action);
            } else if !self.caller.tasks.run() {
                return Some(actions);
            }
        }
        None
    }

    /// Follows the engine's deadline, and returns its world time if it needs a new timer event.
    fn update_timer(&mut self, clock: &Clock, now: Ns) -> Option<Ns> {
        let Some(deadline) = self.engine.deadline().filter(|at| at.0 < TIME_MAX_NS) else {
            self.immediate_timers = 0;
            return None;
        };

        let at = clock.world(deadline.0.saturating_add(self.started_at));
        if at < now + IMMEDIATE_NS {
            self.immediate_timers += 1;
        } else {
            self.immediate_timers = 0;
        }

        self.timer.arm(at).then_some(at)
    }
}

/// The tasks of a process, which end with it.
struct OwnedTasks<'a>(Tasks<'a>);

impl Drop for OwnedTasks<'_> {
    /// Lets the tasks see the results that the end of the engine has given to their pending calls.
    fn drop(&mut self) {
        while !std::thread::panicking() && self.0.run() {}
        self.0.cancel();
    }
}

impl<A: Application> Host<'_, A> {
    pub(super) const fn new(name: String, clock: Clock) -> Self {
        Self {
            name,
            clock,
            process: None,
            boots: 0,
            scripts: Vec::new(),
            seeds: Vec::new(),
            stranded_at: None,
        }
    }

    /// Passes an event to the engine, if there is one.
    pub(super) fn handle(&mut self, now: Ns, event: EngineEvent) {
        self.handle_from(None, now, event);
    }

    fn handle_from(&mut self, peer: Option<u64>, now: Ns, event: EngineEvent) {
        if let Some(process) = &mut self.process {
            process.decisions.on_event(&event, peer);
            process.engine.handle(Instant(self.clock.local(now) - process.started_at), event);
            process.decisions.collect(&mut process.engine);
        }
    }

    /// Returns the node of the main group, if it is running.
    pub(super) fn node(&self) -> Option<&Node> {
        self.process.as_ref()?.engine.node()
    }
}

impl<A: Application> Processes for Vec<Host<'_, A>> {
    fn engine(&self, host: usize) -> Option<&Engine> {
        Some(&self[host].process.as_ref()?.engine)
    }

    fn opening(&self, group: usize, host: usize) -> Option<Opening> {
        self[host].process.as_ref()?.groups.as_ref()?.opening(group)
    }
}

impl<'a, A: Application> World<'a, A> {
    pub(super) fn caller(&self, host: usize) -> Option<Rc<Caller<'a, A>>> {
        Some(Rc::clone(&self.hosts[host].process.as_ref()?.caller))
    }

    /// Runs `task` in the process on `host`. Returns `false` if there is none.
    pub(super) fn spawn<F: Future + 'a>(
        &mut self,
        host: usize,
        duty: Duty,
        task: impl FnOnce(Rc<Caller<'a, A>>) -> F,
    ) -> bool {
        let Some(caller) = self.caller(host) else { return false };
        let task = task(Rc::clone(&caller));
        caller.tasks.spawn(duty, async move { drop(task.await) });
        self.drive(host);
        true
    }

    /// Runs `task` like [`World::spawn`], with the handle that takes the schedule's operations.
    pub(super) fn spawn_client<F: Future + 'a>(
        &mut self,
        host: usize,
        duty: Duty,
        task: impl FnOnce(Rc<Caller<'a, A>>) -> F,
    ) -> bool {
        self.client(host).is_some_and(|client| self.spawn(host, duty, |_| task(client)))
    }

    /// Returns the randomness for the next process on `host`.
    pub(super) fn entropy(&self, host: usize) -> Entropy {
        let mut seed = [0; 32];
        let word = self.fates.boot_seed(host as u64 + 1, self.hosts[host].boots);
        seed[..8].copy_from_slice(&word.to_le_bytes());
        Entropy { seed, unix_ms: START_MS + self.now() / 1_000_000 }
    }

    /// Returns whether the certificate of `host` excludes administration. The clients of named groups
    /// need that right, because they create and delete groups.
    pub(super) fn is_restricted(&self, host: usize) -> bool {
        self.sizes.is_authenticated && self.groups.is_empty() && host > self.operator()
    }

    /// Tries to start a process on `host`, unless one is running or the operator keeps it down.
    pub(super) fn start(&mut self, host: usize) {
        if self.hosts[host].process.is_some() {
            return;
        }

        self.hosts[host].boots += 1;
        if host < self.servers.len() {
            self.start_server(host);
            return;
        }
        if self.is_restricted(host) {
            self.net.authenticate(host as u64, Identity::Client);
        }

        let settings = self.sizes.engine(self.hosts[host].seeds.clone());
        if self.groups.is_empty() {
            let (engine, handle) = Engine::client(settings, self.entropy(host));
            self.launch(host, Started { engine, handle, runtime: None });
        } else {
            let (engine, handle, runtime) =
                Engine::client_with_groups(settings, self.entropy(host));
            self.launch(host, Started { engine, handle, runtime: Some(runtime) });
        }

        if host == self.operator() {
            self.limit_sessions();
        }
    }

    pub(super) fn new_caller(
        &self,
        host: usize,
        handle: Handle<Machine<A>>,
        hosts: Option<Runtime>,
        ledger: SharedLedger,
        tasks: Tasks<'a>,
    ) -> Rc<Caller<'a, A>> {
        Rc::new(Caller {
            application: self.application,
            handle,
            hosts,
            ledger,
            tasks,
            sizes: self.sizes,
            random: Prf::new(self.schedule.key),
            process: host,
            name: self.hosts[host].name.clone(),
            drift_ppm: self.schedule.plan.knobs.clock_error().into(),
            watches: Default::default(),
            spare_session: Default::default(),
            leadership: Default::default(),
        })
    }

    /// Makes `engine` the process on `host`, and starts its clients.
    pub(super) fn launch(
        &mut self,
        host: usize,
        Started { mut engine, handle, runtime }: Started<A>,
    ) {
        engine.set_wall_clock(self.wall_clock(host));
        let hosts = runtime.clone();
        let caller = self.new_caller(host, handle, hosts, self.ledger.clone(), Tasks::default());
        if runtime.is_none() {
            self.start_clients(host, &engine, &caller);
        }

        let clock = &self.hosts[host].clock;
        self.hosts[host].process = Some(Process {
            engine,
            _tasks: OwnedTasks(caller.tasks.clone()),
            caller,
            groups: None,
            started_at: clock.local(self.watch.now),
            timer: Alarm::default(),
            immediate_timers: 0,
            dialed: BTreeSet::new(),
            decisions: Decisions::default(),
            jobs: Jobs::default(),
            stalls: Stalls::default(),
            pending_write: None,
        });

        if let Some(runtime) = runtime {
            self.open_groups(host, runtime);
        }
        self.drive(host);
    }

    fn start_clients(&self, host: usize, engine: &Engine, caller: &Rc<Caller<'a, A>>) {
        for script in &self.hosts[host].scripts {
            let client = Rc::clone(caller).follow(Rc::clone(script));
            caller.tasks.spawn(Duty::Background, async move { drop(client.await) });
        }
        caller.watch_leadership();

        if let Some(node) = engine.node()
            && self.has_subscriber(host)
        {
            caller.subscribe(node.id(), node.last());
        }
    }

    /// Returns whether the server on `host` gets a subscriber. One bit of the schedule's key decides,
    /// because a server without one applies commands on a faster path.
    fn has_subscriber(&self, host: usize) -> bool {
        const FIRST_BIT: usize = 8;
        self.schedule.key.k1 & (1 << (FIRST_BIT + host)) == 0
    }

    /// Drops the process on `host` without notifying the network or the disk.
    pub(super) fn drop_process(&mut self, host: usize) {
        self.ledger.lock().excuse(host);
        self.groups.forget(host);
        self.hosts[host].process = None;
        self.check_group_steps(host);
    }

    pub(super) fn on_network(&mut self) {
        let now = self.now();
        self.net_timer.fire(now);

        let mut receivers = Vec::new();
        while let Some((host, event)) = self.net.poll(now) {
            let sender = self.watch.tracing().then(|| self.net.sender(host, &event)).flatten();
            let peer = sender.and_then(|sender| Some(self.servers.get(sender as usize)?.id.0));
            self.hosts[host as usize].handle_from(peer, now, event);
            if !receivers.contains(&host) {
                receivers.push(host);
            }
        }

        for host in receivers {
            self.drive(host as usize);
        }
    }

    /// Notifies the engines of the bytes that the network has just taken. That causes no action, so
    /// it needs no event of its own.
    pub(super) fn confirm_sends(&mut self) {
        while let Some((host, event)) = self.net.poll_sent() {
            self.hosts[host as usize].handle(self.watch.now, event);
        }
    }

    pub(super) fn on_timer(&mut self, host: usize) {
        let now = self.now();
        let Some(process) = &mut self.hosts[host].process else { return };
        if process.timer.fire(now) {
            self.drive(host);
        }
    }

    /// Runs the engine and the tasks on `host` until they wait, and carries out their actions.
    pub(super) fn drive(&mut self, host: usize) {
        self.drive_as_of(host, self.now());
    }

    /// Drives an engine whose thread has read its clock at the time `read_at`.
    fn drive_as_of(&mut self, host: usize, read_at: Ns) {
        let now = self.now();
        let Host { clock, process: Some(process), .. } = &mut self.hosts[host] else { return };
        if process.stalls.is_paused(now) {
            return;
        }

        let local = Instant(clock.local(read_at) - process.started_at);
        process.stalls.end_pause();
        let actions = process.run_until_idle(local);

        let new_timer = process.update_timer(clock, now);
        let timer_spins = process.immediate_timers >= SPINS_MAX;
        if let Some(at) = new_timer {
            self.push_at(at.max(now), Event::Timer { host });
        }

        match actions {
            Some(actions) if !timer_spins => self.finish_turn(host, actions),
            _ => self.record(servers::report_spinning(&self.hosts[host].name)),
        }
    }

    /// Checks the turn of the engine on `host`, and carries out its actions until a fault strikes.
    fn finish_turn(&mut self, host: usize, actions: Vec<Action>) {
        let decisions = self.count_decisions(host);
        let trigger = self.report_steps(host);
        self.check_group_steps(host);
        self.trace_decisions(host, decisions);
        self.sync_ledger();
        self.check_leadership(host);
        self.check_hung_leader(host);
        self.note_wrong_majority(host);
        self.observe_groups(host);

        let trigger = trigger.or_else(|| {
            self.triggers.take_reached(self.servers.get(host)?.id, self.watch.oracles.hits())
        });
        let carried_out = trigger.map_or(usize::MAX, |trigger| trigger.outputs_left());
        for action in actions.into_iter().take(carried_out) {
            self.carry_out(host, action);
        }
        if let Some(trigger) = trigger {
            self.strike(host, trigger);
        }
    }

    fn carry_out(&mut self, host: usize, action: Action) {
        if let Action::Dial { address, .. } = &action
            && let Some(process) = &mut self.hosts[host].process
        {
            process.dialed.insert(address.clone());
        }

        match self.net.act(self.watch.now, host as u64, action) {
            Some(Action::Run(work)) => self.queue_work(host, work),
            Some(Action::Log(level, decided)) => self.on_log(host, level, &decided),
            Some(Action::Stop) => self.on_stop(host),
            _ => {}
        }
    }

    fn on_stop(&mut self, host: usize) {
        let Some(caller) = self.caller(host) else { return };
        self.drop_process(host);
        self.net.kill(self.watch.now, host as u64);

        let stopped = pin!(caller.stopped()).poll(&mut Context::from_waker(Waker::noop()));
        if let Poll::Ready(result) = stopped
            && host < self.servers.len()
        {
            self.on_server_stopped(host, result);
        } else if !self.phases.is_in(Phase::Quiesce) {
            self.push_after(0, Event::Start { host });
        }
    }

    /// Continues whatever no longer waits for a pause or a hang on `host`.
    pub(super) fn resume(&mut self, host: usize) {
        let now = self.now();
        let boot = self.hosts[host].boots;
        let Some(process) = &mut self.hosts[host].process else { return };
        if !self.phases.is_in(Phase::Chaos) {
            process.stalls.heal();
        }
        if process.stalls.is_paused(now) {
            return;
        }

        let paused_at = process.stalls.end_pause();
        for queue in process.stalls.take_waiting() {
            self.push_at(now, Event::WorkDone { host, boot, queue });
        }
        if let Some((paused_at, caller)) = paused_at.zip(self.client(host)) {
            // The pause may have begun between the engine's reading of the clock and its turn,
            // and another thread may wake up first.
            caller.start_lease_read();
            caller.tasks.run();
            self.drive_as_of(host, paused_at);
        }

        self.net.resume(now, host as u64);
        self.drive(host);
    }
}
