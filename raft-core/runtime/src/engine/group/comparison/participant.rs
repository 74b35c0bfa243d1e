//! How a replica computes its own digest for the leader.

use raft_core::{
    Instant, Lifecycle, LogIndex, NodeId,
    rsm::{ComparisonId, DigestFailure, FinishedDigest, Format, HostFailure, PendingDigest},
};

use super::{Context, ReloadCheck, timeout_ns};
use crate::{
    NotCompared, Replicated,
    boundary::{Panic, contain},
    engine::{
        Decision, Queue, Work,
        group::{GroupOutput, work::Done},
        network::comparison::{Code, ComparisonMessage, Digest, Outcome, Reload},
    },
};

/// The maximum length of a state machine's error message in a response, in characters.
const FAILURE_CHARS_MAX: usize = 200;

#[derive(Default)]
pub(super) struct Participant {
    /// The latest comparison that a leader has requested.
    request: Option<Box<Request>>,
    /// Whether another thread is reading a copy of the state. There is at most one such copy.
    is_hashing: bool,
    /// The size of the state at the latest digest that has hashed its bytes.
    pub(super) state_bytes: u64,
}

struct Request {
    id: ComparisonId,
    leader: NodeId,
    repeated_at: Instant,
    checks_reload: bool,
    reload_check: Option<ReloadCheck>,
    outcome: Option<Outcome>,
}

/// The result of computing a digest.
pub(in crate::engine::group) struct Digested {
    id: ComparisonId,
    outcome: Outcome,
    state_bytes: u64,
}

impl Participant {
    fn is_pending(&self) -> bool {
        self.request.as_ref().is_some_and(|request| request.outcome.is_none())
    }

    fn is_pending_for(&self, id: ComparisonId) -> bool {
        self.is_pending() && self.request.as_ref().is_some_and(|request| request.id == id)
    }

    pub(super) fn checks_reload(&self, id: ComparisonId) -> bool {
        self.is_pending_for(id)
            && self.request.as_ref().is_some_and(|request| request.checks_reload)
    }

    pub(super) fn on_reload_check(&mut self, id: ComparisonId, check: ReloadCheck) {
        if self.is_pending_for(id)
            && let Some(request) = &mut self.request
        {
            request.reload_check = Some(check);
        }
    }

    /// Handles a request of the leader. `index` is that of the comparison's entry, if it is known.
    pub(super) fn on_request(
        &mut self,
        leader: NodeId,
        id: ComparisonId,
        index: Option<LogIndex>,
        checks_reload: bool,
        context: &mut Context<'_>,
    ) {
        let latest = self.request.as_ref().map(|request| request.id);
        if id.term != context.node().term() || latest.is_some_and(|latest| id < latest) {
            return;
        }

        if Some(id) != latest {
            let outcome = self.is_hashing.then_some(Err(NotCompared::Late));
            context.protocol.expect_comparison(outcome.is_none().then_some(id));
            self.request = Some(Box::new(Request {
                id,
                leader,
                repeated_at: context.now,
                checks_reload: checks_reload && !context.protocol.has_canonical_digest(),
                reload_check: None,
                outcome,
            }));
        }
        let Some(request) = &mut self.request else { return };
        request.repeated_at = context.now;

        if let Some(reason) = reason_to_give_up(index, context) {
            context.protocol.expect_comparison(None);
            request.outcome = Some(Err(reason));
        }
        context.send(leader, ComparisonMessage::Response(id, request.outcome.clone()));
    }

    /// Stops looking for the entry of a comparison that its leader has abandoned.
    pub(super) fn advance(&mut self, context: &mut Context<'_>) {
        if context.protocol.expects_comparison()
            && let Some(request) = &mut self.request
            && context.now.since(request.repeated_at) > timeout_ns(context.node())
        {
            context.protocol.expect_comparison(None);
            request.outcome = Some(Err(NotCompared::Missed));
        }
    }

    pub(super) fn on_entry_applied<F: Format + Replicated>(
        &mut self,
        digest: PendingDigest<F>,
        code: Code,
        context: &mut Context<'_>,
    ) {
        if !self.is_pending_for(digest.point.id) {
            return;
        }

        // The check has seen another state if the entry had to wait for a snapshot.
        let check = self.request.as_mut().and_then(|request| request.reload_check.take());
        let check = check.filter(|check| check.index == digest.point.index);
        if !digest.is_slow() && !check.as_ref().is_some_and(ReloadCheck::is_slow) {
            self.on_digested(compute(digest, check, code), context);
            return;
        }

        self.is_hashing = true;
        let group = context.node().origin().group;
        let job = move || Done::<F>::Digest(compute(digest, check, code));
        let work = Work::new(Queue::Files, Some(group), false, job);
        context.outputs.push_back(GroupOutput::Run(work));
    }

    pub(super) fn on_digested(&mut self, done: Digested, context: &mut Context<'_>) {
        let Digested { id, outcome, state_bytes } = done;
        if outcome.is_ok() {
            self.state_bytes = state_bytes;
        }
        self.is_hashing = false;
        if let Err(NotCompared::Failed(reason)) = &outcome {
            context.decide(Decision::DigestFailed { reason: reason.clone() });
        }

        if let Some(request) = self.request.as_mut().filter(|request| request.id == id) {
            request.outcome = Some(outcome.clone());
            context.send(request.leader, ComparisonMessage::Response(id, Some(outcome)));
        }
    }
}

/// Returns the reason why the state machine will not apply the entry that the replica still expects.
fn reason_to_give_up(index: Option<LogIndex>, context: &Context<'_>) -> Option<NotCompared> {
    let node = context.node();
    if !context.protocol.expects_comparison() {
        None
    } else if node.apply_halted().is_some() || node.lifecycle() != Lifecycle::Running {
        Some(NotCompared::Stopped)
    } else if index.is_some_and(|index| index <= node.applied()) {
        Some(NotCompared::Missed)
    } else {
        None
    }
}

fn compute<F: Format>(
    digest: PendingDigest<F>,
    check: Option<ReloadCheck>,
    code: Code,
) -> Digested {
    let point = digest.point;
    let panicked =
        |Panic(reason)| DigestFailure::Failed(HostFailure(format!("it panicked: {reason}")));
    let result = contain(|| digest.finish()).unwrap_or_else(|panic| Err(panicked(panic)));

    let state_bytes = result.as_ref().map_or(0, |digest| digest.bytes);
    let outcome = match result {
        Ok(FinishedDigest { value, unordered, feed, .. }) => {
            let reload = match check {
                Some(check) => check.finish::<F>(value),
                None if F::HAS_CANONICAL_DIGEST => Reload::Survives,
                None => Reload::NotChecked,
            };
            let unordered = unordered.map(|state| state ^ feed);
            Ok(Digest { index: point.index, code, value: value ^ feed, unordered, reload })
        }
        Err(DigestFailure::Missed) => Err(NotCompared::Missed),
        Err(DigestFailure::Stopped) => Err(NotCompared::Stopped),
        Err(DigestFailure::Failed(failure)) => {
            Err(NotCompared::Failed(failure.0.chars().take(FAILURE_CHARS_MAX).collect()))
        }
    };
    Digested { id: point.id, outcome, state_bytes }
}
