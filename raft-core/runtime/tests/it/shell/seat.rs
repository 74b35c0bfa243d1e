//! The threads on which commands run.

use std::{
    sync::{
        Arc, Barrier,
        atomic::{AtomicBool, Ordering::SeqCst},
        mpsc,
    },
    thread,
    time::Duration,
};

use raft_runtime::{Config, Handle, Runtime, start};

use crate::{
    harness::{LONG_TIMEOUT, Task, single, together, until},
    machines::Hooked,
};

const ENGINE: &str = "raft";
const WORKER: &str = "raft-machine";

/// Starts a server whose commands call `hook`, and returns the names of the threads on which they do.
fn start_reporting(
    config: Config,
    hook: impl Fn() + Send + 'static,
) -> (Handle<Hooked>, mpsc::Receiver<String>) {
    let (sender, threads) = mpsc::channel();
    let machine = Hooked::in_apply(move || {
        sender.send(thread::current().name().unwrap().to_owned()).unwrap();
        hook();
    });
    (start(config.call_timeout(LONG_TIMEOUT), machine).unwrap(), threads)
}

#[test]
fn the_engine_runs_on_while_a_command_blocks_its_thread() {
    let release = Arc::new(Barrier::new(2));
    let blocked = Arc::clone(&release);
    let (server, threads) = start_reporting(single(), move || {
        if thread::current().name() == Some(ENGINE) {
            blocked.wait();
        }
    });

    // The two threads swap their roles each time. In between, the workers run the commands.
    for _ in 0..3 {
        until(|| {
            let write = Task::spawn(server.write(()));
            let is_blocked = threads.recv().unwrap() == ENGINE;
            if is_blocked {
                server.sleep(Duration::from_millis(10)).wait().unwrap();
                release.wait();
            }
            write.join().unwrap();
            is_blocked
        });

        server.write(()).wait().unwrap();
        assert_eq!(threads.recv().unwrap(), WORKER, "the previous command was slow");
    }
    server.shutdown().wait().unwrap();
}

#[test]
fn a_command_that_blocks_the_engines_thread_holds_up_no_other_group() {
    const GROUPS: usize = 4;
    let host = Runtime::start(single().machine_threads(GROUPS)).unwrap();
    let all_run = Arc::new(Barrier::new(GROUPS));
    let groups: Vec<_> = (0..GROUPS)
        .map(|number| {
            let all_run = Arc::clone(&all_run);
            let has_session = AtomicBool::new(false);
            // The first command opens a session, after which the groups proceed in the same turns.
            let machine = Hooked::in_apply(move || {
                if has_session.swap(true, SeqCst) {
                    all_run.wait();
                }
            });
            host.group(number.to_string(), machine).unwrap()
        })
        .collect();

    for _ in 0..2 {
        together(groups.iter().map(|group| group.write(()))).for_each(|reply| reply.unwrap());
    }
}

#[test]
fn workers_run_all_commands_if_the_engine_must_not_pause() {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let on_executor = single().executor(runtime.handle().clone());

    for config in [on_executor, single().heartbeat(Duration::from_millis(20))] {
        let (server, threads) = start_reporting(config, || {});
        for _ in 0..20 {
            server.write(()).wait().unwrap();
            assert_eq!(threads.recv().unwrap(), WORKER);
        }
        server.shutdown().wait().unwrap();
    }
}
