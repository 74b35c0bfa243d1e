//! The task that passes events to an engine and carries out its actions.

use std::{
    future::poll_fn,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use raft_core::{Instant, NodeId};
use tokio::{
    task::{coop::unconstrained, yield_now},
    time::{self, Sleep},
};

use super::{
    acceptor::Acceptor, clock::Clock, facade::Facade, network::Network, supervision::Supervision,
    unready::UnreadyLog, workers::Workers,
};
use crate::{
    engine::{Action, Engine, Event, Level, Work},
    log,
    request::blocking::Runner,
};

/// The interval at which metrics are published. It is also the longest sleep, because tokio's
/// timers stop while the host is suspended and the engine's clock does not.
const TICK_NS: u64 = 1_000_000_000;
/// The most times that the engine is polled until it is idle, before the connections are read again.
const ROUNDS_MAX: usize = 8;
/// The most actions in one round. Handles on other threads could otherwise prolong it forever.
const ACTIONS_MAX: usize = 16_384;
/// The most completions that are passed to the engine before it is polled.
const COMPLETIONS_MAX: usize = 1_024;

/// The parts that a server has and a client does not.
pub(super) struct ServerParts {
    pub(super) id: NodeId,
    pub(super) acceptor: Acceptor,
    pub(super) workers: Workers,
    pub(super) supervision: Supervision,
    pub(super) facade: Facade,
}

pub(super) struct Driver {
    clock: Clock,
    network: Network,
    server: Option<ServerParts>,
    runner: Arc<Runner>,
    quick_work: Vec<Work>,
    unready: UnreadyLog,
    /// Whether the latest turn did nothing but let other tasks run.
    has_let_callers_run: bool,
    next_tick: Instant,
    /// The time for which the timer is set.
    timer_due: Instant,
    /// This field is dropped last, so that the port is free when the handles learn of the stop.
    engine: Engine,
}

/// The reason why a turn has ended without waiting.
enum Turn {
    /// More work is ready, but other tasks and the runtime's poll for I/O must run first.
    Yield,
    Stop,
}

impl Driver {
    pub(super) fn new(
        engine: Engine,
        network: Network,
        server: Option<ServerParts>,
        runner: Arc<Runner>,
    ) -> Self {
        engine.set_runner(Arc::clone(&runner));
        Self {
            clock: Clock::start(),
            network,
            server,
            runner,
            quick_work: Vec::new(),
            unready: UnreadyLog::default(),
            has_let_callers_run: false,
            next_tick: Instant(0),
            timer_due: Instant(0),
            engine,
        }
    }

    /// Runs the engine until it stops.
    pub(super) async fn run(mut self) {
        self.engine.set_certificate_expiry(self.network.certificate_expiry());
        self.clock.supply_wall_clock(&mut self.engine);
        let mut timer = pin!(time::sleep(Duration::ZERO));

        // Each turn bounds its own work. Tokio's budget would end it after 128 reads, before any
        // reply has been written.
        while let Turn::Yield =
            unconstrained(poll_fn(|context| self.turn(context, timer.as_mut()))).await
        {
            yield_now().await;
        }

        self.publish_metrics();
        if let Some(mut server) = self.server.take() {
            server.supervision.stop().await;
        }
        self.network.keep_only_closing();
        poll_fn(|context| self.poll_closing(context)).await;
        log::flush().await;
    }

    /// Passes a batch of events to the engine, and then carries out all that follows from them.
    fn turn(&mut self, context: &mut Context<'_>, timer: Pin<&mut Sleep>) -> Poll<Turn> {
        if self.needs_thread() {
            return Poll::Ready(Turn::Yield);
        }
        let _turn = self.runner.begin_turn();

        // Tokio runs a woken task next, ahead of all other ready tasks. Each call would then form a
        // batch of its own, so this task first moves to the end of the queue.
        self.has_let_callers_run = !self.has_let_callers_run && self.engine.has_requests();
        if self.has_let_callers_run {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }

        let mut is_busy = false;
        let now = self.clock.now();
        let engine = &mut self.engine;
        engine.register(context.waker());

        // A lease must not be checked against a time before the request arrived.
        let report = &mut |event| engine.handle(self.clock.now(), event);
        if let Some(ServerParts { id, acceptor, workers, .. }) = &mut self.server {
            acceptor.poll(context.waker(), now, &mut self.network, report);
            let mut count = 0;
            while !is_busy && let Some(result) = workers.next(context) {
                let Ok(completion) = result else {
                    tracing::error!(node = id.0, "the server stops because its store has panicked");
                    return Poll::Ready(Turn::Stop);
                };
                report(Event::Finished(completion));
                count += 1;
                is_busy = count == COMPLETIONS_MAX;
            }
        }
        self.network.poll(report);

        match self.act() {
            Some(Turn::Stop) => return Poll::Ready(Turn::Stop),
            Some(Turn::Yield) => is_busy = true,
            None => {}
        }

        if now >= self.next_tick {
            self.next_tick = Instant(now.0 + TICK_NS);
            self.publish_metrics();
            if let Some(line) = self.unready.update(now, self.engine.why_not_ready(now)) {
                self.log(Level::Warn, &line);
            }
        }
        if is_busy
            || self.needs_thread()
            || self.network.register(context.waker())
            || self.poll_timer(context, timer).is_ready()
        {
            return Poll::Ready(Turn::Yield);
        }
        Poll::Pending
    }

    fn needs_thread(&self) -> bool {
        self.server.as_ref().is_some_and(|server| server.workers.needs_thread())
    }

    /// Carries out the engine's actions. Returns `None` if the engine has no more.
    fn act(&mut self) -> Option<Turn> {
        for _ in 0..ROUNDS_MAX {
            let now = self.clock.now();
            let mut count = 0;
            while count < ACTIONS_MAX
                && let Some(action) = self.engine.poll(now)
            {
                count += 1;
                match action {
                    Action::Dial { connection, address, node } => {
                        self.network.dial(connection, &address, node);
                    }
                    Action::Send { connection, bytes } => self.network.send(connection, bytes),
                    Action::Pause { connection, is_paused } => {
                        self.network.pause(connection, is_paused)
                    }
                    Action::Close { connection, flush } => self.network.close(connection, flush),
                    Action::Run(work) => match &self.server {
                        Some(server) if !work.is_quick() => server.workers.run(work),
                        _ => self.quick_work.push(work),
                    },
                    Action::Log(level, decided) => self.log(level, &decided),
                    Action::Stop => return Some(Turn::Stop),
                }
            }

            // Writing comes first, so that peers work in parallel with the quick work.
            let mut report = |event| self.engine.handle(self.clock.now(), event);
            let has_written = self.network.write(&mut report);
            if !has_written && self.quick_work.is_empty() && count < ACTIONS_MAX {
                return None;
            }
            for work in self.quick_work.drain(..) {
                report(Event::Finished(work.run()));
            }
        }
        Some(Turn::Yield)
    }

    /// Waits for the engine's deadline. Most events postpone the deadline, so the timer is moved
    /// only to an earlier time, and firing too early costs one idle turn.
    fn poll_timer(&mut self, context: &mut Context<'_>, mut timer: Pin<&mut Sleep>) -> Poll<()> {
        let due = self.engine.deadline().map_or(self.next_tick, |due| due.min(self.next_tick));
        if due < self.timer_due || timer.is_elapsed() {
            self.timer_due = due;
            // A deadline in the past also waits for the next timer tick, which rules out a busy
            // loop.
            let wait = Duration::from_nanos(due.0.saturating_sub(self.clock.now().0).max(1));
            timer.as_mut().reset(time::Instant::now() + wait);
        }
        timer.poll(context)
    }

    fn poll_closing(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.network.poll(&mut drop);
        if self.network.is_empty() {
            return Poll::Ready(());
        }
        if self.network.register(context.waker()) {
            context.waker().wake_by_ref();
        }
        Poll::Pending
    }

    fn log(&self, level: Level, line: &dyn std::fmt::Display) {
        let node = self.server.as_ref().map(|server| server.id.0);
        match level {
            Level::Error => tracing::error!(target: "raft_runtime", node, "{line}"),
            Level::Warn => tracing::warn!(target: "raft_runtime", node, "{line}"),
            Level::Info => tracing::info!(target: "raft_runtime", node, "{line}"),
            Level::Debug => tracing::debug!(target: "raft_runtime", node, "{line}"),
        }
    }

    fn publish_metrics(&mut self) {
        let Some(server) = &mut self.server else { return };
        self.engine.set_certificate_expiry(self.network.certificate_expiry());
        server.facade.publish(self.engine.metrics(self.clock.now()));
    }
}
