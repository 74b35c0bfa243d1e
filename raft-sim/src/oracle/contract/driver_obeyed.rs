//! `driver-obeyed` and `poll-terminates`: the driver stays in control of its node.

use crate::{
    oracle::{About, Check, Cluster, Defect},
    process::MessageLabel,
};

pub(crate) fn on_sending(c: &impl Cluster, n: usize, label: &MessageLabel) -> Check {
    let node = c.node(n);
    let stored = node.disk.hard.disabled.is_some() && !node.faults.reenabled;
    if !node.faults.disabled && !stored {
        return Ok(());
    }
    let (id, kind, term) = (node.id, label.kind.name(), label.term);
    Defect::SentWhileDisabled
        .at(id, format!("{id} is disabled, but sent {kind} in term {term}").about(&[&id, &term]))
}

/// Checks that node `n` does not accept a write, or append a deferred one, while its store is full.
pub(crate) fn on_write_accepted(c: &impl Cluster, n: usize) -> Check {
    let node = c.node(n);
    // The state machine layer is exempt, because it buffers client requests and retries them.
    if !node.faults.store_full || c.has_layer() {
        return Ok(());
    }
    let (id, last) = (node.id, node.view.last.index);
    Defect::AcceptedWhileFull.at(
        id,
        format!(
            "{id} accepted a write after its driver reported a full store; its log ends at {last}"
        )
        .about(&[&id, &last]),
    )
}

pub(crate) fn survived_halt(c: &impl Cluster, n: usize, write_failed: bool) -> Check {
    let node = c.node(n);
    let defect = if write_failed { Defect::WriteFailureIgnored } else { Defect::ShutdownIgnored };
    let (id, role, term) = (node.id, node.view.role, node.view.term);
    defect.at(
        id,
        format!("{id} must halt, but is still running as {role} in term {term}")
            .about(&[&id, &term]),
    )
}

pub(crate) fn endless_output(c: &impl Cluster, n: usize, count: usize) -> Check {
    let id = c.node(n).id;
    Defect::EndlessOutput.at(
        id,
        format!("{id} emitted {count} outputs for one input, and `poll` still returns more")
            .about(&[&id]),
    )
}
