//! The tokio runtime on which a driver runs.

use std::{
    io,
    panic::catch_unwind,
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

use tokio::runtime::{Builder, Handle, Runtime};

use super::seat::Seat;
use crate::{Error, Result, engine::VirtualTime, request::blocking::Runner, stack::STACK_BYTES};

/// The application's runtime, or a runtime on new threads that end together with its one task.
pub(super) struct Executor {
    handle: Handle,
    threads: Option<OwnThreads>,
}

/// The threads of a runtime. They end when this value is dropped.
struct OwnThreads {
    seat: Arc<Seat>,
    has_standby: bool,
}

impl Drop for OwnThreads {
    fn drop(&mut self) {
        self.seat.end();
    }
}

impl Executor {
    /// Returns the `given` runtime, or a new one. With `runs_work_of`, a new one has a [`Seat`] for the state
    /// machines of that engine.
    pub(super) fn new(given: Option<Handle>, runs_work_of: Option<&Arc<Runner>>) -> Result<Self> {
        if let Some(time) = VirtualTime::current() {
            return Ok(Self { handle: time.executor().clone(), threads: None });
        }

        let Some(handle) = given else { return Self::start("raft", runs_work_of.cloned()) };
        let executor = Self { handle, threads: None };

        executor.enter(check_drivers)?;
        Ok(executor)
    }

    pub(super) fn dedicated(name: &'static str) -> Result<Self> {
        Self::start(name, None)
    }

    fn start(name: &'static str, runs_work_of: Option<Arc<Runner>>) -> Result<Self> {
        let threads = OwnThreads { seat: Arc::default(), has_standby: runs_work_of.is_some() };
        let seat = Arc::clone(&threads.seat);
        let (started, startup) = mpsc::sync_channel(1);

        // The runtime is built on its own thread, because dropping it in an async caller panics.
        let run = move || match build_runtime(name, &seat, runs_work_of) {
            Err(error) => {
                let _ = started.send(Err(error));
            }
            Ok(runtime) => {
                let _ = started.send(Ok(runtime.handle().clone()));
                seat.serve(&runtime, true);
            }
        };

        let result =
            spawn_thread(name, run).and_then(|()| startup.recv().map_err(io::Error::other)?);
        let handle =
            result.map_err(|error| Error::io(format!("start the thread {name}"), error))?;
        Ok(Self { handle, threads: Some(threads) })
    }

    /// Returns the seat, if the runtime's threads may run state machines.
    pub(super) fn seat(&self) -> Option<Arc<Seat>> {
        let threads = self.threads.as_ref().filter(|threads| threads.has_standby)?;
        Some(Arc::clone(&threads.seat))
    }

    /// Calls `function` in the context of the runtime, where it can create sockets and timers.
    pub(super) fn enter<T>(&self, function: impl FnOnce() -> T) -> T {
        let _guard = self.handle.enter();
        function()
    }

    /// Runs `future` as a task, which its own thread can wake without a system call.
    pub(super) fn spawn(self, future: impl Future<Output = ()> + Send + 'static) {
        let Self { handle, threads } = self;
        handle.spawn(async move {
            let _threads = threads;
            future.await;
        });
    }
}

/// Builds a runtime for the current thread. With `runs_work_of`, also starts its standby thread.
fn build_runtime(
    name: &str,
    seat: &Arc<Seat>,
    runs_work_of: Option<Arc<Runner>>,
) -> io::Result<Arc<Runtime>> {
    let runtime = Arc::new(Builder::new_current_thread().enable_all().build()?);
    if let Some(runner) = runs_work_of {
        Arc::clone(&runner).adopt_worker();
        let (seat, runtime) = (Arc::clone(seat), Arc::clone(&runtime));
        spawn_thread(name, move || {
            runner.adopt_worker();
            seat.serve(&runtime, false);
        })?;
    }
    Ok(runtime)
}

fn spawn_thread(name: &str, run: impl FnOnce() + Send + 'static) -> io::Result<()> {
    thread::Builder::new().name(name.into()).stack_size(STACK_BYTES).spawn(run).map(drop)
}

/// Fails unless the current runtime has timers and I/O. Tokio reports a missing driver only by
/// panicking, which would otherwise end a task later and leave its callers waiting.
fn check_drivers() -> Result<()> {
    let lacks = |driver| {
        Error::Config(format!(
            "the executor has no {driver}: build the tokio runtime with `enable_all()`"
        ))
    };

    catch_unwind(|| drop(tokio::time::sleep(Duration::ZERO))).map_err(|_| lacks("timers"))?;
    let registered = catch_unwind(register_socket).map_err(|_| lacks("I/O"))?;
    registered.map_err(|error| Error::io("use the I/O of the executor", error))
}

#[cfg(unix)]
fn register_socket() -> io::Result<()> {
    tokio::net::UnixDatagram::unbound().map(drop)
}

#[cfg(not(unix))]
fn register_socket() -> io::Result<()> {
    let socket = std::net::UdpSocket::bind((std::net::Ipv4Addr::LOCALHOST, 0))?;
    socket.set_nonblocking(true)?;
    tokio::net::UdpSocket::from_std(socket).map(drop)
}
