//! The hosts on which one generation of a named group is to run.

use raft_runtime::GroupConfig;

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
    /// Places the group `name` on some of the first `hosts` hosts, as the random `word` selects.
    pub(super) fn new(name: &str, hosts: u64, has_catalogue: bool, word: u64) -> Self {
        let last = if has_catalogue { (hosts - 1) / 2 } else { hosts };
        let size = [hosts, hosts, 3, 3, 3, 2, 1, last][word as usize % 8].clamp(1, hosts);
        let ids: Vec<u64> = (0..size).map(|nth| ((word >> 8) + nth) % hosts + 1).collect();
        let voters: Vec<usize> = ids.iter().map(|id| *id as usize - 1).collect();

        let config = match size == hosts && word >> 32 & 1 == 0 {
            true => GroupConfig::new(name),
            false => GroupConfig::new(name).members(ids),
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
