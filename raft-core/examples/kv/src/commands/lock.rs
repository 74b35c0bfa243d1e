//! Runs a command while holding a lock.
//!
//! The lock is an ephemeral key, which the cluster deletes when its session ends. The runtime
//! reports the end of a session before the cluster can expire it, and the command is killed then.
//! If this process is itself killed or stopped, the command outlives the lock, and only the fencing
//! token protects the resource.

use std::{
    io::{self, IsTerminal},
    os::unix::process::{CommandExt, ExitStatusExt},
    process::{Command, ExitCode, ExitStatus},
    time::Duration,
};

use raft_core::{
    LogIndex,
    rsm::machines::{Change, Changed, Expect, Kv, KvAnswer, KvCommand, KvQuery, KvReply},
};
use raft_runtime::{Error, Handle, Session};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use signal_hook::{consts, iterator::Signals};

use super::{Group, Trouble};

/// The time after which the cluster releases the lock of a holder that has disappeared.
const SESSION_TTL: Duration = Duration::from_secs(10);
/// The interval between checks for signals and for the end of the command.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Group {
    /// Acquires the lock, runs the command and releases the lock. Returns the command's exit code.
    pub fn lock(&self, name: &str, command: &[String]) -> Result<ExitCode, Trouble> {
        let status = self.with_sessions(|kv| {
            let (session, token) = acquire(kv, name)?;
            let status = run(command, token, &session);
            let _expires_otherwise = session.close().timeout(self.patience()).wait();
            status
        })?;
        let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal));
        Ok(ExitCode::from(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1)))
    }
}

/// Waits until the lock is free and acquires it. Returns the owning session and the fencing token.
fn acquire(kv: &Handle<Kv>, name: &str) -> Result<(Session<Kv>, LogIndex), Trouble> {
    let key = format!("lock/{name}");
    let holder = format!("process {}", std::process::id());
    let acquire = KvCommand::cas(Expect::Absent, Change::put_ephemeral(key.clone(), holder));
    let mut session = kv.session(SESSION_TTL).wait()?;
    loop {
        match session.write(acquire.clone()).wait() {
            Ok(KvReply::Done(Changed::Put { modified, .. })) => return Ok((session, modified)),
            Ok(KvReply::Mismatch { .. }) => {
                // An earlier watch would not report a free lock if that was also its last answer.
                let mut watch = kv.watch(KvQuery::get(key.clone()));
                while !matches!(watch.next().wait()?, KvAnswer::Item(None)) {}
            }
            Ok(reply) => return Err(format!("cannot acquire the lock: {reply}").into()),
            // A waiter owns nothing, so it can continue in a new session after an outage.
            Err(Error::SessionEnded(_)) => session = kv.session(SESSION_TTL).wait()?,
            Err(error) => return Err(error.into()),
        }
    }
}

/// Runs the command until it exits, or kills it when `session` ends.
fn run(command: &[String], token: LogIndex, session: &Session<Kv>) -> Result<ExitStatus, Trouble> {
    // Without a terminal, the command gets its own process group, so that its descendants receive
    // the signals too. In a terminal it must stay in the foreground group.
    let has_own_group = !io::stdin().is_terminal();
    let mut signals = Signals::new([consts::SIGTERM, consts::SIGHUP, consts::SIGINT])?;
    let (program, arguments) = command.split_first().ok_or("name a command to run")?;
    let mut command = Command::new(program);
    command.args(arguments).env("KV_LOCK_TOKEN", token.0.to_string());
    if has_own_group {
        command.process_group(0);
    }
    let mut child = command.spawn().map_err(|error| format!("{program}: {error}"))?;
    let process = Pid::from_child(&child);
    let send = if has_own_group { kill_process_group } else { kill_process };
    loop {
        let is_held =
            matches!(session.ended().timeout(POLL_INTERVAL).wait(), Err(Error::TimedOut(_)));
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        for signal in signals.pending().filter_map(Signal::from_named_raw) {
            // A terminal sends SIGINT to the command itself.
            if has_own_group || signal != Signal::INT {
                let _may_have_exited = send(process, signal);
            }
        }
        if !is_held {
            send(process, Signal::KILL)?;
            child.wait()?;
            return Err("the command was ended, because the session could not be renewed and \
                        somebody else may get the lock"
                .into());
        }
    }
}
