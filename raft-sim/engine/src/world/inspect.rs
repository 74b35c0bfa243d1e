//! Gives the invariant checks read-only access to the simulated cluster, and notifies them of what
//! happens in it.

use raft_core::{LogIndex, NodeId, PeerStatus};

use super::{Event, World, event::tie, node::host::ClientRequest, queue::Class};
use crate::{
    oracle::{Cluster, Fact, NodeFaults, NodeState, PendingRequest, Progress, Rule, Strictness},
    process::Standing,
    schedule::{Fault, Schedule, driver::ROOMY},
    units::Ns,
    workload::reads::Level,
};

/// The interval between periodic progress checks, in election timeouts.
const SURVEY_EVERY: u64 = 4;

impl World<'_> {
    /// Passes `fact`, something that just happened on node `n`, to the invariant checks, and
    /// records any violations.
    pub(super) fn report(&mut self, n: usize, fact: Fact<'_>) {
        let violations = self.monitors.borrow_mut().observe(self, n, fact);
        violations.0.iter().for_each(|broken| self.watch.report(broken));
    }

    /// Tells the monitors that a fault has started or ended.
    pub(super) fn note_faults(&self) {
        self.monitors.borrow_mut().progress.on_faults_changed(self);
    }

    /// Schedules the next periodic check of the whole cluster, while faults last.
    pub(super) fn schedule_survey(&mut self) {
        if Progress::applies(self) && self.phases.in_chaos() {
            let at = self.watch.now.saturating_add(self.election().saturating_mul(SURVEY_EVERY));
            self.push(at, Class::World, tie::SURVEY, 0, Event::Survey);
        }
    }

    pub(super) fn on_survey(&mut self) {
        // These checks assume that timers fire and messages arrive by themselves.
        if !self.phases.in_chaos() || self.manual.was_used() {
            return;
        }

        self.note_faults();
        let violations = self.monitors.borrow_mut().survey(self);
        violations.0.iter().for_each(|broken| self.watch.report(broken));

        let progress = self.monitors.borrow_mut().progress.survey(self);
        if let Some(check) = progress {
            self.watch.record(Rule::Healthy, check);
        }

        self.schedule_survey();
    }
}

fn pending(ticket: u64, request: &ClientRequest) -> PendingRequest {
    let local_read_at = (request.how.level == Level::Local).then_some(request.least);
    PendingRequest { ticket, since: request.at, local_read_at }
}

impl Cluster for World<'_> {
    fn schedule(&self) -> &Schedule {
        self.schedule
    }

    fn strictness(&self) -> &Strictness {
        &self.strict
    }

    fn now(&self) -> Ns {
        self.watch.now
    }

    fn size(&self) -> usize {
        self.hosts.len()
    }

    // Each caller reads only a few fields, and inlining removes the work for the others.
    #[inline(always)]
    fn node(&self, n: usize) -> NodeState<'_> {
        let host = &self.hosts[n];
        NodeState {
            id: host.id,
            up: host.process.is_some(),
            boot: host.boot,
            incarnation: host.incarnation,
            level: self.level(n),
            view: &host.view,
            before: &host.before,
            disk: &host.disk.image,
            durable_ids: &host.disk.ids,
            machine: &host.machine,
            plan: host.overrides.plan(&self.schedule.plan),
            tuning: &host.overrides.tuning,
            log_bytes: host.overrides.log_bytes,
            omits_marks: host.overrides.no_marks,
            faults: NodeFaults {
                paused_until: host.paused_until,
                total_hang: host.condition.total_hang,
                io_impaired: host.write_fails || host.condition.hangs(self.watch.now),
                store_full: host.capacity < ROOMY,
                machine_failed: host.machine_failed,
                machine_broken: host.condition.broken,
                machine_lacks_data: host.condition.machine_lacks_data,
                disabled: host.disabled,
                reenabled: host.condition.reenabled,
                passive: host.condition.passive,
                barred: host.condition.barred,
                wiped: host.condition.emptied,
                unannounced: host.condition.unannounced,
                disguised: host.is_disguised(),
                excluded: host.excluded,
                unrepaired: host.condition.unrepaired,
            },
        }
    }

    fn local_time(&self, n: usize) -> Ns {
        self.hosts[n].clock.local(self.watch.now)
    }

    fn status(&self, n: usize) -> Option<Standing> {
        self.hosts[n].process.as_ref()?.standing()
    }

    fn peers(&self, n: usize) -> Vec<PeerStatus> {
        self.hosts[n].peers()
    }

    fn can_vote(&self, n: usize) -> bool {
        !self.hosts[n].cannot_vote()
    }

    fn reports_lagging(&self, n: usize, peer: NodeId) -> bool {
        self.hosts[n].process.as_ref().is_some_and(|process| process.calls_lagging(peer))
    }

    fn next_timer(&self, n: usize) -> Option<Ns> {
        self.hosts[n].process.as_ref()?.deadline()
    }

    fn pending_proposals(&self, n: usize) -> impl Iterator<Item = PendingRequest> {
        self.hosts[n].tickets.iter().map(|(ticket, request)| pending(*ticket, request))
    }

    fn pending_reads(&self, n: usize) -> impl Iterator<Item = PendingRequest> {
        self.hosts[n].reads.iter().map(|(ticket, request)| pending(*ticket, request))
    }

    fn pending_operations(&self, n: usize) -> usize {
        self.hosts[n].operations.len()
    }

    fn leader(&self) -> Option<usize> {
        self.operator_target(Fault::TO_LEADER)
    }

    fn terms(&self) -> u64 {
        self.watch.oracles.terms()
    }

    fn connected(&self, a: usize, b: usize) -> bool {
        let links = self.net.links();
        let now = self.watch.now;
        links.carries(a, b, now) && links.carries(b, a, now)
    }

    fn write_pending(&self) -> bool {
        self.clients.has_pending_write()
    }

    fn command_bytes_max(&self) -> u64 {
        self.start_of(0).command_bytes_max
    }

    fn all_upgraded(&self) -> bool {
        self.hosts.all_at_newest_level()
    }

    fn majority_lost(&self) -> bool {
        self.recovery.has_begun()
    }

    fn under_repair(&self) -> bool {
        self.replacement.is_in_progress() || self.has_stuck_machine()
    }

    fn skip_requested(&self) -> bool {
        self.poison.is_skip_requested()
    }

    fn poisoned(&self) -> &[LogIndex] {
        self.poison.indexes()
    }

    fn ignores(&self, rule: Rule) -> bool {
        self.watch.oracles.ignores(rule)
    }
}
