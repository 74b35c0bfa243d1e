//! A further group, which the operator creates with one call, uses and deletes, over and over. Its hosts
//! open it by themselves, so the world sees it only through those calls.

use core::cell::Cell;
use std::rc::Rc;

use raft_core::NodeId;
use raft_runtime::{
    Error, GroupMachine, Plain, Result, Runtime,
    engine::GroupMachines,
    machines::{Counter, CounterCommand},
};

use super::{super::World, operator_call::OperatorCall};
use crate::{
    oracle::{About, Details, InGroup, groups},
    runtime::Application,
};

pub(super) const TENANT: &str = "tenant";
/// The number of additions in one generation while faults are injected.
const ADDITIONS: u32 = 6;
/// The calls to the deleted group that may time out. Every running host must confirm the absence, and the
/// caller may first try an address that a host has left.
const LATE_PROBES_MAX: u32 = 2;

/// Returns the state machines with which the hosts open the group.
pub(in crate::runtime::world) fn tenant_machines() -> GroupMachines {
    GroupMachine::for_engine(|_: &str, _: NodeId| Ok(GroupMachine::new(Plain(Counter::default()))))
}

/// A call of the operator.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Errand {
    /// Creates the group, which must change nothing if it exists, and adds 1.
    Add,
    Delete,
    /// Adds 1 to the deleted group.
    Probe,
    Prefer(NodeId),
}

impl Errand {
    fn describe(self) -> Details {
        let deed = match self {
            Self::Add => format!("creates group {TENANT} unless it exists, and uses it"),
            Self::Delete => format!("deletes group {TENANT}"),
            Self::Probe => format!("uses the deleted group {TENANT}"),
            Self::Prefer(host) => {
                return format!("the operator prefers {host} as the leader of all groups")
                    .about(&[&host]);
            }
        };
        format!("the operator {deed}").about(&[&InGroup(TENANT)])
    }
}

#[derive(Default)]
pub(super) struct Tenant {
    pending: Option<(Errand, OperatorCall)>,
    /// The result of the pending errand's addition.
    result: Rc<Cell<Option<Result<i64>>>>,
    /// The additions that have been tried since the latest deletion. The group may exist unless that is 0.
    attempts: u32,
    /// The latest sum of this generation.
    sum: i64,
    late_probes: u32,
    /// Whether a disk may have gone back without a trace, which can lose a write or the whole group.
    is_excused: bool,
}

impl Tenant {
    pub(super) const fn is_busy(&self) -> bool {
        self.pending.is_some()
    }

    pub(super) const fn is_gone(&self) -> bool {
        self.pending.is_none() && self.attempts == 0
    }
}

async fn run(errand: Errand, hosts: Runtime, result: Rc<Cell<Option<Result<i64>>>>) -> Result<()> {
    match errand {
        Errand::Delete => return hosts.delete_group(TENANT).await,
        Errand::Prefer(host) => return hosts.prefer_hosts([host]).await,
        Errand::Add => _ = hosts.create_group(TENANT).await?,
        Errand::Probe => {}
    }

    let sum = hosts.handle::<Counter>(TENANT)?.write(CounterCommand::Add(1)).await;
    result.set(Some(sum.clone()));
    if errand == Errand::Probe { Ok(()) } else { sum.map(drop) }
}

impl<A: Application> World<'_, A> {
    /// Checks the result of the errand that has ended, if one has. Returns that errand if it has succeeded.
    pub(super) fn finish_errand(&mut self) -> Option<Errand> {
        let may_be_rolled_back = self.servers.iter().any(|server| server.may_be_rolled_back());
        let has_moved = self.servers.iter().any(|server| server.moves > 0);
        let tenant = &mut self.groups.tenant;
        tenant.is_excused |= may_be_rolled_back;

        let (errand, call) = tenant.pending.take()?;
        let mut call = Some(call);
        let has_succeeded = OperatorCall::take_success(&mut call);
        if let Some(call) = call {
            tenant.pending = Some((errand, call));
            return None;
        }

        if errand == Errand::Delete && has_succeeded {
            tenant.attempts = 0;
            tenant.sum = 0;
        }
        if let Some(result) = tenant.result.take().filter(|_| !tenant.is_excused) {
            let is_late = errand == Errand::Probe && matches!(result, Err(Error::TimedOut(_)));
            if is_late && tenant.late_probes < LATE_PROBES_MAX && has_moved {
                tenant.late_probes += 1;
                return None;
            }
            self.check_addition(errand, &result);
        }
        has_succeeded.then_some(errand)
    }

    fn check_addition(&mut self, errand: Errand, result: &Result<i64>) {
        // The repair of a host may delay the report beyond the timeout.
        let is_deleted = errand == Errand::Probe;
        if !is_deleted || !self.may_be_disturbed(None) {
            let is_unknown = matches!(result, Err(Error::NoSuchGroup(_)));
            self.record(groups::check_existence(TENANT, is_deleted, is_unknown));
        }

        if let Ok(sum) = *result {
            let earlier = core::mem::replace(&mut self.groups.tenant.sum, sum);
            self.record(groups::check_sum(TENANT, earlier, sum));
        }
    }

    /// Starts `errand`, unless another one is pending.
    pub(super) fn start_errand(&mut self, errand: Errand) {
        let operator = self.operator();
        let Some(clients) = self.group_clients(operator).filter(|_| !self.groups.tenant.is_busy())
        else {
            return;
        };

        let task = run(errand, clients.runtime.clone(), Rc::clone(&self.groups.tenant.result));
        let call = self.start_operator_task(operator, |_| task);
        self.note(|| errand.describe());

        let tenant = &mut self.groups.tenant;
        tenant.pending = Some((errand, call));
        match errand {
            Errand::Add => tenant.attempts += 1,
            // A deletion that has failed may still take effect, so it must be repeated.
            Errand::Delete => tenant.attempts = ADDITIONS,
            Errand::Probe | Errand::Prefer(_) => {}
        }
    }

    /// Takes the operator's next step before the finale. The last generation is deleted once the faults have ended.
    pub(super) fn advance_tenant(&mut self, may_use: bool, is_healed: bool) {
        self.finish_errand();
        let attempts = self.groups.tenant.attempts;
        if attempts >= ADDITIONS || is_healed && attempts > 0 {
            self.start_errand(Errand::Delete);
        } else if may_use {
            self.start_errand(Errand::Add);
        }
    }
}
