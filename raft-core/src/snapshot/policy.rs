//! The thresholds at which a node takes a snapshot (thesis §5.1.2).

use crate::options::Options;

/// The minimum snapshot size assumed when comparing log growth with the snapshot, so that a nearly
/// empty state machine is not snapshotted after every entry.
const GROWTH_FLOOR_BYTES: u64 = 64 << 10;

/// The approximate disk overhead of an entry in bytes, excluding its payload.
const ENTRY_BYTES: u64 = 32;

/// Returns how many payload bytes may be applied after a snapshot of `size` bytes before the next
/// is due, or `None` if there is no byte limit.
pub(super) fn bytes_limit(options: &Options, size: u64) -> Option<u64> {
    let factor = u64::from(options.snapshot_growth);
    let by_growth = size.max(GROWTH_FLOOR_BYTES).saturating_mul(factor);
    match (factor, options.snapshot_bytes) {
        (0, 0) => None,
        (0, bytes_max) => Some(bytes_max),
        (_, 0) => Some(by_growth),
        (_, bytes_max) => Some(by_growth.min(bytes_max)),
    }
}

/// Returns whether the options call for a snapshot after applying `entries` entries with `bytes` of
/// payload since a snapshot of `size` bytes.
pub(super) fn policy_wants_snapshot(
    options: &Options,
    entries: u64,
    bytes: u64,
    size: u64,
) -> bool {
    let by_count = options.snapshot_entries > 0 && entries >= options.snapshot_entries;
    let by_bytes = bytes_limit(options, size).is_some_and(|limit| bytes > limit);
    entries > 0 && (by_count || by_bytes)
}

/// Returns whether a nearly full store should take a snapshot, which is when that would free more
/// space than it uses. If `expects_more` entries can still arrive, small gains are postponed.
pub(super) fn full_store_wants_snapshot(
    entries: u64,
    bytes: u64,
    size: u64,
    expects_more: bool,
) -> bool {
    let freed = bytes.saturating_add(entries.saturating_mul(ENTRY_BYTES));
    freed > if expects_more { size.max(GROWTH_FLOOR_BYTES) } else { size }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks each snapshot threshold separately and in combination.
    #[test]
    fn the_policy_counts_entries_and_bytes_and_requires_a_new_entry() {
        let limits = [(0, 0, 0), (3, 0, 0), (0, 2, 0), (3, 2, 0), (0, 0, 100_000), (3, 2, 100_000)];
        for (every, factor, bytes_max) in limits {
            let options = Options {
                snapshot_entries: every,
                snapshot_growth: factor,
                snapshot_bytes: bytes_max,
                ..Options::default()
            };
            for entries in 0..6 {
                for bytes in [0, 100_000, 131_072, 131_073, 200_000, 200_001] {
                    for size in [0_u64, 65_536, 100_000] {
                        let counted = every != 0 && entries >= every;
                        let measured = if size < 65_536 { 65_536 } else { size };
                        let grown = factor != 0 && bytes > measured * u64::from(factor);
                        let many = bytes_max != 0 && bytes > bytes_max;
                        let want = entries != 0 && (counted || grown || many);
                        let got = policy_wants_snapshot(&options, entries, bytes, size);
                        assert_eq!(got, want, "{options:?}: {entries} {bytes} {size}");
                    }
                }
            }
        }
    }
}
