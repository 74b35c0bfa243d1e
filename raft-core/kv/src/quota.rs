//! A server's part in the cluster's quota: the flag `--quota`, and the default that fits its memory.
//!
//! Neither may undo `kv quota`. The replicated state has only a number, so the default value stands for a
//! quota that has never been set.

use std::{thread, time::Duration};

use pollster::block_on;
use raft_core::NodeId;
use raft_runtime::Error;
use rustix::process::{Resource, getrlimit};
use sysinfo::{ProcessRefreshKind, ProcessesToUpdate, System};

use crate::{
    api::{Api, Failure, awaits_upgrade},
    machine::{DEFAULT_QUOTA_BYTES, Request},
};

/// The memory that a server needs, as a multiple of its quota. A snapshot in progress keeps replaced
/// values alive, and the history, the log's cache and the connections need memory too.
const MEMORY_PER_QUOTA: u64 = 4;
/// The stacks of the runtime's threads, which count towards `ulimit -d` and `ulimit -v` even if unused.
const STACKS_BYTES: u64 = if cfg!(debug_assertions) { 384 << 20 } else { 96 << 20 };
/// The address space that the allocator of glibc reserves for a dozen threads.
const ARENAS_BYTES: u64 = 768 << 20;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The time between two checks, which notice an upgrade and a change of the members or the memory.
const CHECK_PAUSE: Duration = Duration::from_secs(30);

/// Returns the value to store for an operator's quota, which has to differ from the default.
pub(crate) const fn as_chosen(bytes: u64) -> u64 {
    if bytes == DEFAULT_QUOTA_BYTES { bytes + 1 } else { bytes }
}

/// Returns the quota that the operator has asked for.
pub(crate) const fn as_shown(stored: u64) -> u64 {
    if stored == as_chosen(DEFAULT_QUOTA_BYTES) { DEFAULT_QUOTA_BYTES } else { stored }
}

/// Keeps the cluster's quota in line with the `flag` and the memory of `node`, until one has been set.
pub(crate) fn follow(api: &Api, node: NodeId, flag: Option<u64>) {
    loop {
        let pause = match block_on(adjust(api, node, flag)) {
            Ok(true) | Err(Failure::Cluster(Error::Stopped)) => return,
            Ok(false) => CHECK_PAUSE,
            Err(Failure::Cluster(error)) if !awaits_upgrade(&error) => RETRY_PAUSE,
            Err(failure) => {
                if flag.is_some() {
                    tracing::warn!("--quota has no effect yet: {failure}");
                }
                CHECK_PAUSE
            }
        };
        thread::sleep(pause);
    }
}

/// Returns whether an operator's quota is in effect.
async fn adjust(api: &Api, node: NodeId, flag: Option<u64>) -> Result<bool, Failure> {
    let quota = api.quota().await?;
    if quota.is_chosen() {
        let current = as_shown(quota.bytes());
        if let Some(bytes) = flag.filter(|bytes| as_shown(*bytes) != current) {
            tracing::warn!(
                "--quota is {bytes} bytes, but the cluster keeps its quota of {current}; change that \
                 with `kv quota SIZE`"
            );
        }
        return Ok(true);
    }
    if let Some(bytes) = flag {
        api.change_quota(Request::SetQuota(as_chosen(bytes))).await?;
        tracing::info!("the quota of the cluster is now {bytes} bytes, as in --quota");
        return Ok(true);
    }

    let bytes = memory_limit() / MEMORY_PER_QUOTA;
    if bytes.min(quota.bytes()) >= DEFAULT_QUOTA_BYTES {
        return Ok(false);
    }
    let members = api.handle.admin().members().await?;
    let mut fitted = quota.clone();
    fitted.fit(node, bytes, &members);
    if fitted != quota {
        api.change_quota(Request::FitQuota { node, bytes, members }).await?;
        tracing::info!(
            "the quota of the cluster is now {} bytes, to fit the memory of its smallest member; \
             `kv quota SIZE` sets another",
            fitted.bytes()
        );
    }
    Ok(false)
}

/// Returns the memory that this process may use, in bytes.
fn memory_limit() -> u64 {
    let usable = |resource, reserved| {
        let limit = getrlimit(resource).current?;
        // The allocator reserves less under a low limit, and some of its reserve is usable.
        Some(limit.saturating_sub(reserved).max(limit / 8))
    };
    let limits =
        [usable(Resource::Data, STACKS_BYTES), usable(Resource::As, STACKS_BYTES + ARENAS_BYTES)];
    limits.into_iter().chain([host_memory()]).flatten().min().unwrap_or(u64::MAX)
}

/// Returns the memory of the host, or the limit of this process's control group if that is lower.
fn host_memory() -> Option<u64> {
    let mut system = System::new().ok()?;
    let pid = sysinfo::get_current_pid().ok()?;
    let nothing = ProcessRefreshKind::nothing().without_tasks();
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[pid]), false, nothing);
    system.refresh_memory();

    let group = system.process(pid).and_then(|process| process.cgroup_limits());
    let bytes = group.map_or(system.total_memory(), |limits| limits.total_memory);
    Some(bytes).filter(|bytes| *bytes > 0)
}
