//! Makes a member catch up on many writes at once, so that frames are large even if commands are tiny.
//!
//! This follows the last goal of a run, and so leaves the faults before it as they are.

use super::{Phase, World, choose, server_of};
use crate::{embed::Activity, fs::choices};

/// One in this many runs ends with a backlog.
const RUNS_PER_BACKLOG: u64 = 4;

/// The sizes of a backlog, in writes.
const WRITES: [u64; 5] = [64, 128, 256, 512, 1_024];

/// The number of voters that still have a quorum while one of them is down.
const VOTERS_MIN: usize = 3;

/// The writes that one member misses.
#[derive(Clone, Copy)]
pub(super) struct Backlog {
    server: usize,
    writes: u64,
    /// The number of entries between snapshots, if the member is to catch up from one.
    pub(super) snapshot_entries: Option<u64>,
}

impl World<'_> {
    /// Stops one member, and restarts the others with the driver's own limits on the size of a
    /// message. Returns `false` if the run has no backlog.
    pub(super) fn begin_backlog(&mut self) -> bool {
        let mut random = choices(self.fates.choose(choose::BACKLOG, 0, u64::MAX));
        if !self.has(Activity::Backlogs) || !random.one_in(1, RUNS_PER_BACKLOG) {
            return false;
        }
        let Some(leader) = self.settled_leader() else { return false };
        let (voters, members) = (leader.configuration.voters(), leader.configuration.members());
        if voters.len() < VOTERS_MIN {
            return false;
        }

        let node = voters[random.below(voters.len() as u64) as usize];
        let writes = WRITES[random.below(WRITES.len() as u64) as usize];
        let has_snapshots = random.one_in(1, 3) && self.has(Activity::Snapshots);
        let snapshot_entries = if has_snapshots { Some(writes / 2) } else { None };
        let server = server_of(node.0);
        self.backlog = Some(Backlog { server, writes, snapshot_entries });

        self.begin_event("driver", node);
        self.note(node, || {
            format!("{node} stops for {writes} writes, and the other members restart")
        });
        self.servers[server].is_held = true;
        for member in members {
            self.crash(server_of(member.0), false, 0);
        }
        self.healed_at = self.now();
        self.phase = Phase::Backlog { is_sent: false };
        true
    }

    /// Sends the writes once there is a leader, and starts the member once all are answered.
    pub(super) fn pursue_backlog(&mut self, is_sent: bool) {
        let Some(Backlog { server, writes, .. }) = self.backlog else { return };

        if is_sent && self.ledger.check_answered().is_ok() {
            self.stats.driver.backlogs += 1;
            self.healed_at = self.now();
            self.phase = Phase::Converge;
            self.servers[server].is_held = false;
            self.start(server);
        } else if !is_sent && let Some(leader) = self.settled_leader().map(|it| server_of(it.id.0))
        {
            for _ in 0..writes {
                self.write(leader);
            }
            self.phase = Phase::Backlog { is_sent: true };
        }
    }

    /// Returns a clause that continues the description of a stall, if a backlog may have caused it.
    pub(super) fn describe_backlog(&self) -> String {
        let Some(Backlog { server, writes, .. }) = self.backlog else { return String::new() };
        format!(
            " after a burst of {writes} writes while {} was down, so check that the driver carries \
             large frames",
            self.servers[server].id
        )
    }
}
