//! Generates the client workload.
//!
//! Every written value is unique within the run, so a read identifies the write that it observed. A
//! compare-and-set usually expects a recently written value, because otherwise it would almost
//! never succeed.

use super::theme::Theme;
use crate::{
    random::stream::Stream,
    schedule::{ClientOp, check::TIME_MAX_NS, plan::Plan},
    units::Ns,
    workload::{
        kv::Call,
        reads::{Level, ReadHow},
        terms::Terms,
    },
};

/// The values most recently written to one key, newest last.
type Recent = [u64; 4];

/// Generates all operations, sorted by client and sequence number.
pub(crate) fn sample_ops(plan: &Plan, random: &mut Stream) -> Vec<ClientOp> {
    let clients = plan.work.clients.max(1);
    let keys = plan.work.keys.max(1);
    let read_weight = match Theme::of(&plan.stratum) {
        Some(Theme::Leases) => 120,
        Some(Theme::Witnesses) => 70,
        _ => 30,
    };

    let mut recent: Vec<Recent> = vec![[0; 4]; keys as usize];
    let mut ops: Vec<ClientOp> = Vec::with_capacity(plan.work.ops as usize);
    for serial in 0..plan.work.ops {
        let client = serial % clients;
        let number = serial / clients;
        let think_ns = sample_think_time(plan, number, random);
        let key = random.below(u64::from(keys)) as u32;
        // Values are numbered from 1 across the whole run, so 0 is never a written value.
        let value = u64::from(serial) + 1;
        let call = sample_call(read_weight, key, value, &mut recent[key as usize], random);
        ops.push(ClientOp {
            client,
            number,
            think_ns,
            call,
            how: ReadHow::default(),
            with: Terms::default(),
        });
    }

    ops.sort_by_key(|op| (op.client, op.number));
    ops
}

/// Samples the consistency level and options of each read. This uses its own stream, so that it
/// does not affect the operations themselves.
pub(crate) fn sample_reads(plan: &Plan, ops: &mut [ClientOp], random: &mut Stream) {
    // Skip the first word, which the plan uses to decide whether leases are enabled.
    random.word();

    let election = plan.knobs.election_ns;
    for op in ops.iter_mut().filter(|op| op.call.is_read()) {
        let level = random.weighted(&[30, 25, 15, 5, 25]);
        let has_min_index = random.one_in(1, 3);
        let ahead = random.weighted(&[80, 12, 8]) as u32;
        let has_max_age = random.one_in(3, 4);
        let age = random.log_uniform(election / 20, 10 * election);

        op.how = ReadHow {
            level: match level {
                1 => Level::Lease,
                3 => Level::ThroughLog,
                4 => Level::Local,
                _ => Level::Linearizable,
            },
            anywhere: matches!(level, 2 | 4),
            ahead: has_min_index.then_some(ahead),
            age_max_ns: if level == 4 && has_max_age { age } else { 0 },
        };
    }
}

/// Samples an exponentially distributed think time. With bursts, there is one long pause before
/// each burst and none within it.
fn sample_think_time(plan: &Plan, number: u32, random: &mut Stream) -> Ns {
    let pause = random.exponential(plan.work.think_mean_ns);
    let pause = match plan.work.burst {
        0 | 1 => pause,
        burst if number.is_multiple_of(burst) => pause.saturating_mul(u64::from(burst)),
        _ => 0,
    };
    pause.min(TIME_MAX_NS)
}

fn sample_call(
    read_weight: u32,
    key: u32,
    value: u64,
    recent: &mut Recent,
    random: &mut Stream,
) -> Call {
    let kind = random.weighted(&[read_weight, 45, 15, 5, 5]);
    let age = random.weighted(&[50, 25, 15, 10]);
    let absent = random.one_in(1, 8);
    if matches!(kind, 1 | 2) {
        recent.rotate_left(1);
    }

    match kind {
        0 => Call::Get { key },
        1 => {
            recent[3] = value;
            Call::Put { key, value }
        }
        2 => {
            // After the rotation, the newest value is at index 2 and the oldest has wrapped to
            // index 3.
            let old = recent[[2, 1, 0, 3][age]];
            recent[3] = value;
            Call::Cas { key, old: (!absent && old != 0).then_some(old), new: value }
        }
        3 => Call::Delete { key },
        _ => Call::Append { key, value },
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::{
        schedule::swarm::{plan, schedule},
        workload::kv::Call,
    };

    #[test]
    fn mix_is_as_planned_and_values_are_unique() {
        let mut counts = [0_u32; 5];
        let mut expecting = 0;
        for seed in 0..50 {
            let schedule = schedule(plan("default", seed).unwrap(), seed, "x");
            assert_eq!(schedule.ops.len(), 400);
            let mut values = BTreeSet::new();
            for op in &schedule.ops {
                assert!(op.client < schedule.plan.work.clients);
                let (kind, key, value) = match op.call {
                    Call::Get { key } => (0, key, None),
                    Call::Put { key, value } => (1, key, Some(value)),
                    Call::Cas { key, old, new } => {
                        expecting += u32::from(old.is_some());
                        (2, key, Some(new))
                    }
                    Call::Delete { key } => (3, key, None),
                    Call::Append { key, value } => (4, key, Some(value)),
                };
                counts[kind] += 1;
                assert!(key < schedule.plan.work.keys);
                assert!(value.is_none_or(|value| values.insert(value)), "value used twice");
            }
        }

        // There are 20,000 operations in total, so 1% is 200.
        for (count, percent) in counts.iter().zip([30, 45, 15, 5, 5]) {
            assert!(count.abs_diff(percent * 200) < 300, "{counts:?}");
        }
        assert!(expecting > counts[2] / 2);
    }

    #[test]
    fn numbers_of_a_client_have_no_gaps() {
        let schedule = schedule(plan("smoke", 5).unwrap(), 5, "x");
        for pair in schedule.ops.windows(2) {
            let next = (pair[0].client, pair[0].number + 1);
            assert!(
                (pair[1].client, pair[1].number) == next
                    || (pair[1].client, pair[1].number) == (next.0 + 1, 0)
            );
        }
    }
}
