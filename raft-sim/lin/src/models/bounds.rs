//! Checks that a sum, such as a counter or a balance, changes only as its additions allow.
//!
//! Between two reads, the sum changes by every addition that lies between them in real time, and by
//! some of those that overlap them or have an unknown outcome. Taking only the negative ones of the
//! latter gives a lower bound, and taking only the positive ones gives an upper bound.

use crate::history::Operation;

/// The maximum number of earlier reads with which each read is compared.
const READS_COMPARED: usize = 8;

/// The positive and the negative additions that have reached some point in time.
#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    positive: i128,
    negative: i128,
}

/// Returns the positions of two reads, and of the additions between them, that contradict each
/// other. `added` gives the amount that an operation adds, and `seen` the sum that it returned.
pub(super) fn conflict<C, R>(
    history: &[&Operation<C, R>],
    added: impl Fn(&Operation<C, R>) -> i128,
    seen: impl Fn(&Operation<C, R>) -> Option<i128>,
) -> Option<Vec<u32>> {
    let end = |at: usize| history[at].returned.unwrap_or(u64::MAX);
    let mut by_return: Vec<usize> = (0..history.len()).collect();
    by_return.sort_by_key(|&at| end(at));

    let running_totals = |order: &mut dyn Iterator<Item = usize>| {
        let mut totals = vec![Totals::default()];
        for at in order {
            let Totals { positive, negative } = totals[totals.len() - 1];
            let amount = added(history[at]);
            totals.push(Totals {
                positive: positive + amount.max(0),
                negative: negative + amount.min(0),
            });
        }
        totals
    };
    let invoked = running_totals(&mut (0..history.len()));
    let returned = running_totals(&mut by_return.iter().copied());

    let invoked_by = |time: u64| history.partition_point(|op| op.invoked < time);
    let reads: Vec<(usize, i128)> =
        by_return.iter().filter_map(|&at| Some((at, seen(history[at])?))).collect();

    for &(second, second_sum) in &reads {
        let start = history[second].invoked;
        let earlier = &reads[..reads.partition_point(|&(at, _)| end(at) < start)];
        for &(first, first_sum) in earlier.iter().rev().take(READS_COMPARED) {
            let finished =
                returned[by_return.partition_point(|&at| end(at) < history[first].invoked)];
            let begun = invoked[invoked_by(end(second))];
            let between = (invoked_by(end(first))..second)
                .filter(|&at| end(at) < start && added(history[at]) != 0);

            let mut low = begun.negative - finished.negative;
            let mut high = begun.positive - finished.positive;
            for amount in between.clone().map(|at| added(history[at])) {
                low += amount.max(0);
                high += amount.min(0);
            }

            if !(low..=high).contains(&second_sum.saturating_sub(first_sum)) {
                let all = [first].into_iter().chain(between).chain([second]);
                return Some(all.map(|at| at as u32).collect());
            }
        }
    }
    None
}
