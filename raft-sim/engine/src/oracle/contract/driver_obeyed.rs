//! `driver-obeyed` and `poll-terminates`: the driver stays in control of its node.

use crate::{
    oracle::{About, Check, Cluster, Defect},
    process::MessageLabel,
};

/// Checks that node `n` sends no message while it is disabled.
pub(crate) fn on_sending(cluster: &impl Cluster, n: usize, label: &MessageLabel) -> Check {
    let node = cluster.node(n);
    let disabled_on_disk = node.disk.hard.disabled.is_some() && !node.faults.reenabled;
    if !node.faults.disabled && !disabled_on_disk {
        return Ok(());
    }

    let id = node.id;
    let kind = label.kind.name();
    let term = label.term;
    Defect::SentWhileDisabled
        .at(id, format!("{id} is disabled, but sent {kind} in term {term}").about(&[&id, &term]))
}

/// Checks that node `n` does not accept a write, or append a deferred one, while its store is full.
pub(crate) fn on_write_accepted(cluster: &impl Cluster, n: usize) -> Check {
    let node = cluster.node(n);
    if !node.faults.store_full {
        return Ok(());
    }

    let id = node.id;
    let last = node.view.last.index;
    Defect::AcceptedWhileFull.at(
        id,
        format!(
            "{id} accepted a write after its driver reported a full store; its log ends at {last}"
        )
        .about(&[&id, &last]),
    )
}

/// Reports that node `n` keeps running after a failed write or a shutdown request.
pub(crate) fn survived_halt(cluster: &impl Cluster, n: usize, write_failed: bool) -> Check {
    let node = cluster.node(n);
    let defect = if write_failed { Defect::WriteFailureIgnored } else { Defect::ShutdownIgnored };

    let id = node.id;
    let role = node.view.role;
    let term = node.view.term;
    defect.at(
        id,
        format!("{id} must halt, but is still running as {role} in term {term}")
            .about(&[&id, &term]),
    )
}

/// Reports that node `n` still had outputs after `count` of them were polled.
pub(crate) fn endless_output(cluster: &impl Cluster, n: usize, count: usize) -> Check {
    let id = cluster.node(n).id;
    Defect::EndlessOutput.at(
        id,
        format!("{id} emitted {count} outputs for one input, and `poll` still returns more")
            .about(&[&id]),
    )
}
