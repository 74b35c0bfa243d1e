//! Records the calls that a driver makes on its node, and lowers the node's thresholds.

use core::cell::RefCell;
use std::sync::Arc;

use raft_core::{
    Accepted, Boot, BootError, Input, Instant, LogIndex, Node, Options, Output, Rejected,
    driver::{LogChange, Step, Tape},
    tap::Tap,
};

use super::{
    Host, padding,
    state::{Call, Deed, State},
};
use crate::{
    schedule::{plan::Plan, strike::Moment},
    tape::{is_moment, moment_of_input},
    units::Ns,
};

/// The limits that make rare outputs frequent in a short run. None of them is a setting of the group.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tuning {
    /// The number of entries between snapshots and the number kept below one, if the run has any.
    snapshots: Option<(u64, u64)>,
    append_entries: u64,
    apply_entries: u64,
    election_max_ns: Ns,
}

impl Tuning {
    pub(super) fn of(plan: &Plan, has_snapshots: bool) -> Self {
        let snapshots = (plan.snapshots.every_entries.into(), plan.snapshots.keep_entries.into());
        Self {
            snapshots: (has_snapshots && snapshots.0 > 0).then_some(snapshots),
            append_entries: plan.knobs.append_entries.into(),
            apply_entries: plan.knobs.apply_inflight.into(),
            election_max_ns: plan.knobs.election_ns + plan.knobs.election_jitter_ns,
        }
    }

    /// Leaves the driver's own limits in force, except that the node takes a snapshot every
    /// `snapshot_entries`, if that is set.
    pub(super) fn for_backlog(self, snapshot_entries: Option<u64>) -> Self {
        let snapshots = snapshot_entries.map(|every| (every, 0));
        Self { snapshots, append_entries: u64::MAX, apply_entries: u64::MAX, ..self }
    }

    fn apply(self, options: &mut Options) {
        let lower = |limit: &mut u64, to: u64| *limit = to.min(*limit);
        lower(&mut options.append_entries_max, self.append_entries);
        lower(&mut options.tail_entries_max, self.append_entries.saturating_add(4));
        lower(&mut options.apply_inflight_entries_max, self.apply_entries);

        if let Some((every, keep)) = self.snapshots {
            options.snapshot_entries = every;
            lower(&mut options.snapshot_keep_entries, keep);
            lower(&mut options.retained_entries_max, every);
        }
    }
}

/// The tap of one process.
pub(super) struct Recorder {
    host: Host,
    tuning: Tuning,
    /// The drift of the clock, unless the node's options rule out that much.
    drift_ppb: i64,
    tape: RefCell<Option<Tape>>,
}

impl Recorder {
    pub(super) const fn new(host: Host, tuning: Tuning, drift_ppb: i64) -> Self {
        Self { host, tuning, drift_ppb, tape: RefCell::new(None) }
    }

    /// Makes `call` through the tape. Returns its result, and its step unless nothing happened.
    fn call<T>(
        &self,
        node: &mut Node,
        call: impl FnOnce(&mut Tape, &mut Node) -> T,
    ) -> (T, Option<Step>) {
        let mut tape = self.tape.borrow_mut();
        let tape = tape.get_or_insert_with(|| Tape::new(node));
        // The step ends after each call, because the process can crash before the next one.
        (call(tape, node), tape.take(node).pop())
    }
}

impl Tap for Recorder {
    fn boot(&self, options: Arc<Options>, boot: Boot, now: Instant) -> Result<Node, BootError> {
        let mut options = Arc::unwrap_or_clone(options);
        options.validate().map_err(BootError::Options)?;
        self.tuning.apply(&mut options);

        let election_max_ns = options.election_max_ns;
        let error_ppb = i64::from(options.clock_error_ppm) * 1_000;
        let drift_ppb = self.drift_ppb.clamp(-error_ppb, error_ppb);
        let result = Node::boot(options, boot.clone(), now);
        let mut state = self.host.state();
        if let Ok(node) = &result {
            self.tape.replace(Some(Tape::new(node)));
            let now = state.now;
            state.clock.pace(now, election_max_ns, self.tuning.election_max_ns, drift_ppb);
            state.deadline = node.deadline();
        }

        let node = result.clone().map(Box::new);
        let has_log = boot.last > LogIndex::ZERO;
        state.record(Deed::Booted { boot: Box::new(boot), now, node });
        state.trigger(|armed| armed == Moment::Booted && has_log);
        result
    }

    fn step(&self, node: &mut Node, now: Instant, mut input: Input) -> Result<Accepted, Rejected> {
        if let Input::Receive(envelope) = &mut input
            && padding::remove(envelope)
        {
            self.host.state().record(Deed::PaddingArrived);
        }

        let moment = moment_of_input(&input);
        let (result, step) = self.call(node, |tape, node| tape.step(node, now, input));

        let mut state = self.host.state();
        state.deadline = node.deadline();
        if let Some(step) = step {
            state.record(Deed::Called(Box::new(Call { step, result: Some(result) })));
        }
        if result.is_ok() {
            state.unpolled_since = state.unpolled_since.or(Some(state.now));
            state.trigger(|armed| Some(armed) == moment);
        }
        result
    }

    fn poll(&self, node: &mut Node) -> Option<Output> {
        let (mut output, step) = self.call(node, Tape::poll);

        let mut state = self.host.state();
        if let Some(step) = step.filter(|_| state.is_alive()) {
            continue_step(&mut state, node, step);
        }
        match &output {
            Some(output) => state.trigger(|armed| is_moment(armed, node.id(), output)),
            None => (state.deadline, state.unpolled_since) = (node.deadline(), None),
        }

        if let Some(Output::Send(envelope)) = &mut output
            && state.pads_for == Some(envelope.to)
            && let Some(bytes) = padding::add(envelope, node.options())
        {
            state.pads_for = None;
            state.record(Deed::PaddingSent(bytes));
        }
        output
    }
}

/// Adds `polled`, a step without an input, to the latest step that the world has not taken yet.
fn continue_step(state: &mut State, node: &Node, polled: Step) {
    let mut steps = state.deeds.iter_mut().rev();
    let latest = steps.find(|deed| matches!(deed, Deed::Called(_) | Deed::Booted { .. }));
    let Some(Deed::Called(call)) = latest else {
        return state.record(Deed::Called(Box::new(Call { step: polled, result: None })));
    };

    let step = &mut call.step;
    step.outputs.extend(polled.outputs);
    step.state = polled.state;
    step.log = match (step.log.take(), polled.log) {
        (Some(first), Some(second)) => Some(LogChange::of(node, first.from.min(second.from))),
        (first, second) => first.or(second),
    };
}
