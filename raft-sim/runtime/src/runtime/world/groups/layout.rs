//! The hosts on which one generation of a named group is to run.

use raft_runtime::GroupConfig;

/// The hosts that the operator may give a replica.
#[derive(Default)]
pub(super) struct Pool {
    /// The initial hosts whose removal the schedule has never asked for. A request may take effect long
    /// after its call has ended, so a host does not return to the pool.
    pub(super) hosts: Vec<usize>,
    is_complete: bool,
}

impl Pool {
    pub(super) fn new(hosts: usize) -> Self {
        Self { hosts: (0..hosts).collect(), is_complete: true }
    }

    /// Takes out the hosts that `is_removed` selects. Returns `false` instead if none would be left.
    pub(super) fn remove(&mut self, is_removed: impl Fn(usize) -> bool) -> bool {
        let rest: Vec<usize> =
            self.hosts.iter().copied().filter(|host| !is_removed(*host)).collect();
        if rest.is_empty() {
            return false;
        }

        self.is_complete &= rest.len() == self.hosts.len();
        self.hosts = rest;
        true
    }
}

pub(super) struct Layout {
    /// The configuration with which the initial members open the group.
    config: GroupConfig,
    initial: Vec<usize>,
    /// The hosts that are to vote.
    pub(super) voters: Vec<usize>,
    pub(super) learners: Vec<usize>,
    /// The hosts that a replica has moved away from. They get no other, because a delayed request for
    /// their removal may still arrive.
    pub(super) former: Vec<usize>,
}

impl Layout {
    /// Places the group `name` on some of the hosts in `pool`, as the random `word` selects.
    pub(super) fn new(name: &str, pool: &Pool, word: u64) -> Self {
        let hosts = pool.hosts.len() as u64;
        let minority = (hosts - 1) / 2;
        let size = [hosts, hosts, 3, 3, 3, 2, 1, minority][word as usize % 8].clamp(1, hosts);
        let positions = (0..size).map(|nth| ((word >> 8) + nth) % hosts);
        let voters: Vec<usize> = positions.map(|at| pool.hosts[at as usize]).collect();
        let ids = voters.iter().map(|host| *host as u64 + 1);

        let is_on_all_hosts = size == hosts && pool.is_complete;
        let omits_members = is_on_all_hosts && (word >> 32) & 1 == 0;
        let config = if omits_members {
            GroupConfig::new(name)
        } else {
            GroupConfig::new(name).members(ids)
        };
        Self { config, initial: voters.clone(), voters, learners: Vec::new(), former: Vec::new() }
    }

    /// Returns the hosts of the voters and then those of the learners.
    pub(super) fn members(&self) -> Vec<usize> {
        [&self.voters[..], &self.learners].concat()
    }

    pub(super) fn has_member(&self, host: usize) -> bool {
        self.voters.contains(&host) || self.learners.contains(&host)
    }

    /// Returns the configuration with which the application on `host` opens its replica.
    pub(super) fn config_of(&self, host: usize) -> GroupConfig {
        let config = self.config.clone();
        if !self.voters.contains(&host) {
            config.wait_until_added()
        } else if self.initial.contains(&host) {
            config
        } else {
            config.join()
        }
    }
}
