//! Runs a command while holding a lock.
//!
//! The lock is an ephemeral key, which the cluster deletes when its session ends. The runtime
//! reports the end of a session before the cluster can expire it, and the command is killed then.
//! If this process is itself killed or stopped, the command outlives the lock, and only the fencing
//! token protects the resource.

mod supervise;

use std::{os::unix::process::ExitStatusExt, process::ExitCode, time::Duration};

use raft_core::{
    LogIndex,
    rsm::machines::{Change, Changed, Expect, Kv, KvAnswer, KvCommand, KvQuery, KvReply},
};
use raft_runtime::{Error, Handle, Session};

use super::{Group, Trouble};

/// The time after which the cluster releases the lock of a holder that has disappeared.
const SESSION_TTL: Duration = Duration::from_secs(10);

impl Group {
    /// Acquires the lock, runs the command and releases the lock. Returns the command's exit code.
    pub fn lock(&self, name: &str, command: &[String]) -> Result<ExitCode, Trouble> {
        let status = self.with_sessions(|kv| {
            let (session, token) = acquire(kv, name)?;
            let status = supervise::run(command, token, |wait| {
                let ended = session.ended().timeout(wait).wait();
                let is_held = matches!(ended, Err(Error::TimedOut(_)));
                (!is_held).then(|| "the session could not be renewed".into())
            });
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
