//! Options and groups that the tests of snapshots share.

use crate::rig::*;

/// Returns options that take a snapshot every three entries and retain no entries before it.
pub(crate) fn eager() -> raft_core::Options {
    let mut options = basic_options();
    options.snapshot_entries = 3;
    options.snapshot_keep_entries = 0;
    options.retained_entries_max = 0;
    options
}

/// Returns a three-node group with `options` in which n1 leads and its first entry is on all nodes.
pub(crate) fn led_with(options: raft_core::Options) -> Rig {
    let mut rig = Rig::with(3, options);
    rig.elect(1);
    rig
}

/// Returns a group in which n1 and n2 have committed and compacted up to index 9, while n3 is still
/// at index 1.
pub(crate) fn one_behind() -> Rig {
    let mut rig = led_with(eager());
    rig.slow_parcels = true;
    for _ in 0..8 {
        rig.propose(1, "x");
        rig.deliver_among(&[1, 2]);
    }
    assert_eq!(rig.node(1).last().index.0, 9);
    assert_eq!(rig.commit(1), 9);
    assert_eq!(rig.commit(3), 1);
    assert_eq!(rig.node(1).log_base().index.0, 9);
    rig
}
