//! `wait` ends with an error where it would block its own server, and works everywhere else.

use std::{
    pin::Pin,
    sync::{Arc, OnceLock, mpsc},
    task::{Context, Waker},
    thread,
    time::Duration,
};

use raft_runtime::{Config, Error, Handle, start};
use tokio::runtime::{Builder, Runtime};

use super::{Queue, enqueue};
use crate::{
    harness::{LONG_TIMEOUT, single},
    machines::Hooked,
};

const SHORT_TIMEOUT: Duration = Duration::from_millis(100);

fn queue_on(runtime: &Runtime) -> Handle<Queue> {
    let config = single().executor(runtime.handle().clone());
    start(config, Queue::default()).unwrap()
}

fn single_threaded() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

#[test]
fn waiting_on_the_only_thread_of_the_executor_fails() {
    let runtime = single_threaded();
    let queue = queue_on(&runtime);

    let error = runtime.block_on(async { queue.write(enqueue("a")).timeout(SHORT_TIMEOUT).wait() });
    let error = error.unwrap_err();
    assert!(error.is_unknown() && error.to_string().contains("`.await`"), "{error}");
}

#[test]
fn waiting_for_a_call_that_has_started_fails_too() {
    let runtime = single_threaded();
    let queue = queue_on(&runtime);
    let mut call = queue.write(enqueue("a")).timeout(SHORT_TIMEOUT);
    assert!(Pin::new(&mut call).poll(&mut Context::from_waker(Waker::noop())).is_pending());

    let error = runtime.block_on(async { call.wait() }).unwrap_err();
    assert!(error.is_unknown() && error.to_string().contains("`.await`"), "{error}");
}

#[test]
fn waiting_for_an_event_on_the_only_worker_fails() {
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let config = single().executor(runtime.handle().clone()).call_timeout(SHORT_TIMEOUT);
    let queue = start(config, Queue::default()).unwrap();

    let result = runtime.block_on(runtime.spawn(async move { queue.stopped().wait() })).unwrap();
    assert!(matches!(result, Err(Error::Config(_))), "{result:?}");
}

#[test]
fn waiting_on_a_thread_that_the_executor_does_not_need_works() {
    let runtime = single_threaded();
    let queue = queue_on(&runtime);
    let blocking = runtime.spawn_blocking(move || queue.write(enqueue("a")).wait());
    runtime.block_on(blocking).unwrap().unwrap();

    let elsewhere = start(single(), Queue::default()).unwrap();
    runtime.block_on(async { elsewhere.write(enqueue("a")).wait() }).unwrap();

    let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let queue = queue_on(&runtime);
    runtime.block_on(async { queue.write(enqueue("a")).wait() }).unwrap();
}

#[test]
fn waiting_on_another_thread_outlasts_a_pause_of_the_executor() {
    let runtime = single_threaded();
    let config = single().executor(runtime.handle().clone()).call_timeout(SHORT_TIMEOUT);
    let queue = start(config, Queue::default()).unwrap();
    runtime.block_on(queue.write(enqueue("a")).timeout(LONG_TIMEOUT)).unwrap();

    let calls = [queue.stopped(), queue.stopped().timeout(LONG_TIMEOUT)];
    let waiters = calls.map(|call| thread::spawn(move || call.wait()));
    thread::sleep(Duration::from_secs(4));
    runtime.block_on(queue.shutdown().timeout(LONG_TIMEOUT)).unwrap();
    for waiter in waiters {
        waiter.join().unwrap().unwrap();
    }
}

/// Returns the error of a state machine that waits inside `apply` until its own server has stopped.
fn error_inside_apply(config: Config) -> String {
    let own = Arc::new(OnceLock::<Handle<Hooked>>::new());
    let (sender, errors) = mpsc::channel();
    let shared = Arc::clone(&own);
    let machine = Hooked::in_apply(move || {
        sender.send(shared.get().unwrap().stopped().wait().unwrap_err().to_string()).unwrap();
    });
    let server = start(config.call_timeout(SHORT_TIMEOUT), machine).unwrap();
    own.get_or_init(|| server.clone());

    server.write(()).timeout(LONG_TIMEOUT).wait().unwrap();
    server.shutdown().timeout(LONG_TIMEOUT).wait().unwrap();
    errors.try_recv().unwrap()
}

#[test]
fn waiting_inside_apply_fails() {
    let error = error_inside_apply(single());
    assert!(error.contains("inside the state machine"), "{error}");
}

static OWN_SERVER: OnceLock<Handle<WaitsInNeeds>> = OnceLock::new();
static ERROR_IN_NEEDS: OnceLock<String> = OnceLock::new();

#[derive(serde::Serialize, serde::Deserialize)]
struct WaitsInNeeds;

impl raft_runtime::Machine for WaitsInNeeds {
    type Command = ();
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, _: &raft_runtime::Applying, (): ()) {}

    fn query(&self, (): ()) {}

    fn needs((): &()) -> u32 {
        ERROR_IN_NEEDS.get_or_init(|| OWN_SERVER.wait().read(()).wait().unwrap_err().to_string());
        1
    }
}

#[test]
fn waiting_inside_the_engine_fails_immediately() {
    let server = OWN_SERVER.get_or_init(|| start(single(), WaitsInNeeds).unwrap());
    server.write(()).timeout(LONG_TIMEOUT).wait().unwrap();
    server.shutdown().timeout(LONG_TIMEOUT).wait().unwrap();

    let error = ERROR_IN_NEEDS.get().unwrap();
    assert!(error.contains("the thread that runs this handle's server"), "{error}");
}
