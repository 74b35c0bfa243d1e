//! The profiles of the system `runtime`, which extend `harsh` by the faults of a whole server.

use crate::{
    point::Point,
    random::stream::{Purpose, Stream},
    schedule::{
        Fault, Incident,
        generate::{injection::Injection, theme::Theme, timed::times},
        plan::{AxisId, Plan},
        strike::{Moment, Strike},
    },
    units::Ns,
};

/// The kinds of fault that a byte stream or a server hides, or for which the runtime has no
/// interface.
const INAPPLICABLE: [AxisId; 7] = [
    AxisId::Loss,
    AxisId::Duplicate,
    AxisId::Hold,
    AxisId::DiskReorder,
    AxisId::Unreachable,
    AxisId::Recovery,
    AxisId::Founding,
];

/// Each incident, the percentage of runs that have it, and its shortest mean interval in election
/// timeouts.
const INCIDENTS: [(Incident, u64, u64); 13] = [
    (Incident::Reset, 40, 3),
    (Incident::Silence, 40, 6),
    (Incident::HalfOpen, 30, 6),
    (Incident::Throttle, 20, 10),
    (Incident::KillClient, 30, 6),
    (Incident::IsolateClient, 40, 8),
    (Incident::Restart, 30, 6),
    (Incident::Move, 30, 8),
    (Incident::Backup, 50, 4),
    (Incident::Restore, 25, 12),
    (Incident::RaiseVersion, 60, 4),
    (Incident::Corrupt, 70, 5),
    (Incident::CorruptStopped, 70, 5),
];

/// The incidents that only focused plans have, in the same form.
const FOCUSED_INCIDENTS: [(Incident, u64, u64); 13] = [
    (Incident::RollBack, 50, 3),
    (Incident::LoseVolume, 20, 8),
    (Incident::Compare, 30, 4),
    (Incident::FailQuery, 30, 4),
    (Incident::FailCapture, 20, 6),
    (Incident::StrayConnection, 20, 4),
    (Incident::SwapAddresses, 15, 10),
    (Incident::ChangeFrameLimit, 15, 10),
    (Incident::DeleteDirectory, 15, 10),
    (Incident::LoseReplies, 40, 6),
    (Incident::WrongCertificate, 15, 10),
    (Incident::LimitClients, 15, 10),
    (Incident::ForbiddenRequest, 20, 8),
];

/// The incidents that every plan can have, and whose random streams follow those of the focused ones.
const LATER_INCIDENTS: [(Incident, u64, u64); 2] =
    [(Incident::CorruptEntries, 40, 3), (Incident::LongBatch, 30, 12)];

/// Drops the kinds of fault that do not apply to the runtime, and makes snapshots, full stores and
/// mixed versions more frequent.
pub(super) fn adjust_axes(axes: &mut Vec<AxisId>, has_named_groups: bool, seed: u64) {
    let mut random = Stream::new(seed, Purpose::RUNTIME_AXES);
    let frequent = [(AxisId::Snapshots, 6), (AxisId::StorePressure, 1), (AxisId::MixedVersions, 1)];
    for (axis, eighths) in frequent {
        if random.one_in(eighths, 8) {
            axes.push(axis);
        }
    }

    axes.retain(|axis| !INAPPLICABLE.contains(axis));
    if has_named_groups {
        // The named groups need all hosts, and have only one version of their state machine.
        let fixed = [AxisId::Membership, AxisId::ConditionalChanges, AxisId::MixedVersions];
        axes.retain(|axis| !fixed.contains(axis));
    }
}

/// Generates the incidents whose axes are on and, for a profile of the runtime, its triggered faults.
pub(super) fn faults(plan: &Plan, seed: u64) -> Vec<Injection> {
    let election_ns = plan.knobs.election_ns;
    let nodes = u64::from(plan.nodes());
    let mut faults = Vec::new();
    let theme = Theme::of(&plan.stratum);
    let incidents = INCIDENTS.iter().chain(&FOCUSED_INCIDENTS).chain(&LATER_INCIDENTS);

    for (number, &(what, percent, gap)) in (Purpose::INCIDENTS.0..).zip(incidents) {
        let is_focused = FOCUSED_INCIDENTS.iter().any(|(focused, ..)| *focused == what);
        if !plan.has(what.axis()) || is_focused && theme.is_none() {
            continue;
        }

        let percent = match (theme, what.axis()) {
            (None, _) | (_, AxisId::Corruption) => percent,
            (Some(Theme::Sessions), AxisId::Connections | AxisId::ClientFaults) => percent * 3 / 2,
            _ => percent * 2 / 3,
        };
        let random = &mut Stream::new(seed, Purpose(number));
        let gap_ns = if random.one_in(percent, 100) {
            random.log_uniform(gap * election_ns, 5 * gap * election_ns)
        } else {
            0
        };

        for at in times(plan, gap_ns, random) {
            let node = random.between(1, nodes);
            let for_ns = random.log_uniform(election_ns / 10, 25 * election_ns);
            let (node, for_ns) = match what {
                Incident::Backup | Incident::Restore | Incident::RaiseVersion => (0, 0),
                Incident::KillClient | Incident::IsolateClient => (0, for_ns),
                Incident::Compare | Incident::FailQuery | Incident::FailCapture => (0, 0),
                Incident::LoseReplies | Incident::ForbiddenRequest | Incident::LongBatch => (0, 0),
                Incident::WrongCertificate | Incident::LimitClients => (node, for_ns),
                Incident::CorruptEntries => (0, for_ns / 4),
                Incident::Throttle | Incident::RollBack => (node, for_ns),
                Incident::Restart | Incident::Move | Incident::CorruptStopped => (node, for_ns / 4),
                _ => (node, 0),
            };
            faults.push(Injection::new(at, Fault::Incident { node, what, for_ns }));
            if what == Incident::LongBatch && plan.has(AxisId::Crash) {
                faults.push(Injection::new(at, crash_within_batch(election_ns, random)));
            }
        }
    }

    if plan.is_for_runtime() && plan.timed.crash_gap_ns > 0 {
        faults.extend(triggered_crashes(plan, &mut Stream::new(seed, Purpose::RUNTIME_MOMENTS)));
    }
    faults
}

/// Returns a crash that leaves the rest of a batch to the next leader.
fn crash_within_batch(election_ns: Ns, random: &mut Stream) -> Fault {
    Fault::AtMoment {
        moment: Moment::Point(Point::BatchBegun),
        node: Fault::ANY_NODE,
        after_outputs: 0,
        strike: Strike::Kill,
        for_ns: random.log_uniform(election_ns, 4 * election_ns),
    }
}

fn triggered_crashes(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let election_ns = plan.knobs.election_ns;
    let gap_ns = random.log_uniform(4 * election_ns, 40 * election_ns);
    let moments = [Moment::Recovering, Moment::FileCreated, Moment::DiskRead];

    let mut faults = Vec::new();
    for at in times(plan, gap_ns, random) {
        let moment = moments[random.weighted(&[3, 5, 2])];
        let strike = [Strike::Kill, Strike::PowerLoss][random.weighted(&[1, 2])];
        let after_outputs = random.below(10);
        let for_ns = random.log_uniform(election_ns / 100, 4 * election_ns);
        let node = Fault::ANY_NODE;
        let crash = Fault::AtMoment { moment, node, after_outputs, strike, for_ns };
        faults.push(Injection::new(at, crash));
    }
    faults
}
