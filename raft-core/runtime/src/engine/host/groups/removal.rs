//! A host that has been removed from its cluster runs no replica. It no longer follows the catalogue, so
//! it would keep serving a group that has been deleted or recovered without it.

use raft_core::{Membership, NodeId};

use super::Io;
use crate::Error;

impl Io<'_> {
    pub(super) fn is_removed_from_hosts(&self) -> bool {
        // A repair removes the host for a moment. A joining host may see its predecessor's removal, or
        // a new leader may discard its uncommitted addition. In each case the host asks for its role.
        if self.host.is_repairing || self.host.awaits_addition {
            return false;
        }

        // A disk that an operator has added also passes that removal while it catches up.
        let knows_removal = self.hosts.membership() == Membership::Removed && self.hosts.can_vote();
        knows_removal || self.has_missed_removal()
    }

    /// Returns whether most voters greet this host with a newer configuration that lacks its disk. The
    /// core's notice may never come, because a leader does not dial a former member.
    fn has_missed_removal(&self) -> bool {
        let omits_this_disk = |voter: &&NodeId| {
            let Some(greeting) = self.peers.greeting(**voter) else { return false };
            greeting.has_configuration_after(self.hosts.configuration_index())
                && greeting.hello.disks.get(&self.hosts.id()) != Some(&self.incarnation)
        };

        let voters = self.hosts.configuration_in_force_ref().voters();
        self.is_member_of_hosts()
            && 2 * voters.iter().filter(omits_this_disk).count() > voters.len()
    }
}

/// Returns the error with which the replica of the group `name` stops.
pub(super) fn removed_host(name: &str) -> Error {
    Error::Declined(format!(
        "this host has been removed from its cluster, so it does not run the group `{name}`. The data is \
         kept; to use it, add the host with `Admin::add`, and open the group again"
    ))
}
