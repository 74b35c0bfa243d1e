//! Efficiency oracles: a node does not waste its network or its disk. Only strict runs check these.

pub(super) mod flow_control;
pub(super) mod retransmission;
pub(super) mod snapshot_supply;
