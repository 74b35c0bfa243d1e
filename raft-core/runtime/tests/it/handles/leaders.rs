//! The distribution of the leaders of named groups over their hosts.

use raft_runtime::{GroupConfig, Role};

use super::hosts::Hosts;
use crate::{
    harness::{Network, SHORT_TIMEOUT, sleep, until},
    machines::ledger::{Ledger, Query},
};

const GROUPS: u64 = 12;

fn open(hosts: &Hosts, id: u64) {
    for number in 0..GROUPS {
        let members = [0, 1, 2].map(|nth| (number + nth) % 3 + 1);
        hosts.ledger(id, GroupConfig::new(format!("g{number}")).members(members));
    }
}

fn started() -> Hosts {
    let hosts = Hosts::start_in(Network::Virtual, 3, |config| config);
    (1..=3).for_each(|id| open(&hosts, id));
    await_leaders(&hosts, [4, 4, 4]);
    hosts
}

fn restart(hosts: &mut Hosts, id: u64) {
    hosts.stop(id);
    hosts.run(id);
    open(hosts, id);
    hosts.await_ready();
}

fn leaders(hosts: &Hosts) -> [usize; 3] {
    [1, 2, 3].map(|id| hosts.groups(id).iter().filter(|it| it.role == Some(Role::Leader)).count())
}

#[track_caller]
fn await_leaders(hosts: &Hosts, expected: [usize; 3]) {
    until(|| leaders(hosts) == expected && hosts.is_idle());
}

#[test]
fn leaders_spread_out_again_after_a_rolling_restart() {
    let mut hosts = started();
    (1..=3).for_each(|id| restart(&mut hosts, id));
    await_leaders(&hosts, [4, 4, 4]);
}

#[test]
fn a_preferred_host_leads_all_groups_until_the_preference_is_cleared() {
    let mut hosts = started();
    hosts.client().prefer_hosts([2]).wait().unwrap();
    await_leaders(&hosts, [0, 12, 0]);

    (1..=3).for_each(|id| restart(&mut hosts, id));
    await_leaders(&hosts, [0, 12, 0]);

    hosts.client().prefer_hosts([0_u64; 0]).wait().unwrap();
    await_leaders(&hosts, [4, 4, 4]);
}

#[test]
fn the_transfer_of_an_operator_is_not_undone() {
    let hosts = started();
    let group = hosts.client().handle::<Ledger>("g0").unwrap();
    group.admin().transfer_to(2).wait().unwrap();

    sleep(20 * SHORT_TIMEOUT);
    group.read(Query::Total).wait().unwrap();
    await_leaders(&hosts, [3, 5, 4]);
}
