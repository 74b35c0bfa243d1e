//! The expected responses of each group, over all connections of a server.
//!
//! A busy group can hold all reservations without using any memory. Other groups must still work.

use std::collections::BTreeMap;

use raft_core::GroupId;

/// The bytes that a group may reserve even if other groups have reserved all memory.
const SHARE_BYTES: usize = 4 << 20;

#[derive(Default)]
pub(super) struct Reservations(BTreeMap<Option<GroupId>, usize>);

impl Reservations {
    pub(super) fn add(&mut self, group: Option<GroupId>, bytes: usize) {
        *self.0.entry(group).or_default() += bytes;
    }

    pub(super) fn remove(&mut self, group: Option<GroupId>, bytes: usize) {
        let Some(reserved) = self.0.get_mut(&group) else { return };
        *reserved -= bytes;
        if *reserved == 0 {
            self.0.remove(&group);
        }
    }

    pub(super) fn is_below_share(&self, group: Option<GroupId>) -> bool {
        self.0.get(&group).is_none_or(|reserved| *reserved < SHARE_BYTES)
    }
}
