//! The tokio runtime on which a driver runs.

use std::{io, panic::catch_unwind, sync::mpsc, thread, time::Duration};

use tokio::{
    runtime::{Builder, Handle},
    sync::oneshot,
    task::JoinHandle,
};

use crate::{Error, Result, engine::VirtualTime, stack::STACK_BYTES};

/// The application's runtime, or a runtime on a new thread that ends together with its one task.
pub(super) struct Executor {
    handle: Handle,
    /// Passes the task to the thread. Dropping it unused ends the thread.
    thread: Option<oneshot::Sender<JoinHandle<()>>>,
}

impl Executor {
    pub(super) fn new(given: Option<Handle>) -> Result<Self> {
        if let Some(time) = VirtualTime::current() {
            return Ok(Self { handle: time.executor().clone(), thread: None });
        }

        let Some(handle) = given else { return Self::dedicated("raft") };
        let executor = Self { handle, thread: None };

        executor.enter(check_drivers)?;
        Ok(executor)
    }

    pub(super) fn dedicated(name: &str) -> Result<Self> {
        let (started, startup) = mpsc::sync_channel(1);
        let (sender, task) = oneshot::channel::<JoinHandle<()>>();

        // The runtime is built on its own thread, because dropping it in an async caller panics.
        let run = move || match Builder::new_current_thread().enable_all().build() {
            Err(error) => {
                let _ = started.send(Err(error));
            }
            Ok(runtime) => {
                let _ = started.send(Ok(runtime.handle().clone()));
                runtime.block_on(async {
                    if let Ok(task) = task.await {
                        let _ = task.await;
                    }
                });
            }
        };

        let spawned = thread::Builder::new().name(name.into()).stack_size(STACK_BYTES).spawn(run);
        let result = spawned.and_then(|_| startup.recv().map_err(io::Error::other)?);
        let handle =
            result.map_err(|error| Error::io(format!("start the thread {name}"), error))?;
        Ok(Self { handle, thread: Some(sender) })
    }

    /// Calls `function` in the context of the runtime, where it can create sockets and timers.
    pub(super) fn enter<T>(&self, function: impl FnOnce() -> T) -> T {
        let _guard = self.handle.enter();
        function()
    }

    /// Runs `future` as a task, which its own thread can wake without a system call.
    pub(super) fn spawn(self, future: impl Future<Output = ()> + Send + 'static) {
        let task = self.handle.spawn(future);
        if let Some(thread) = self.thread {
            let _ = thread.send(task);
        }
    }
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
