use bytes::Bytes;
use raft_core::{ClusterId, Incarnation};

use super::*;
use crate::engine::network::frame::Seat;

const GROUP: GroupId = GroupId(7);

/// A catalogue with the log position and the hosts of its cluster.
struct Log {
    catalogue: Catalogue,
    index: LogIndex,
    hosts: Vec<NodeId>,
}

impl Log {
    fn upgraded() -> Self {
        let hosts = (1..=3).map(NodeId).collect();
        Self { catalogue: Catalogue::default(), index: LogIndex::ZERO, hosts }
    }

    fn new() -> Self {
        let mut log = Self::upgraded();
        log.apply(Update::Begin);
        log
    }

    /// Returns a log in which the replicas 10 and 20 have created the group on the hosts 1 and 2.
    fn with_group() -> Self {
        let mut log = Self::new();
        log.change(1, create(10, &[1, 2]));
        log.change(2, create(20, &[1, 2]));
        log
    }

    /// Returns a log whose group has reported all three hosts as its voters at index 9.
    fn with_three_voters() -> Self {
        let mut log = Self::new();
        (1..=3).for_each(|host| log.change(host, create(10 * host, &[1, 2, 3])));
        log.report(9, &[1, 2, 3]);
        log
    }

    fn report(&mut self, index: u64, voters: &[u64]) {
        let members = voters.iter().map(|host| (NodeId(*host), Seat::VOTER)).collect();
        self.change(
            voters[0],
            Change::Members { cluster: ClusterId(5), index: LogIndex(index), members },
        );
    }

    /// Deletes the replica on `host`, whose `newest` configuration has this index.
    fn depart(&mut self, host: u64, newest: Option<u64>) {
        self.change(host, Change::Doom(newest.map(LogIndex)));
        self.change(host, Change::Leave);
    }

    fn apply(&mut self, update: Update) {
        self.index = self.index.next();
        self.catalogue.apply(self.index, update, &mut BTreeSet::new());
    }

    fn batch(&self, host: u64, change: Change) -> Update {
        let host = NodeId(host);
        let previous = self.catalogue.latest_batch(host);
        let changes = vec![(GROUP, change)];
        let batch = Batch { host, previous, id: previous + 1, registers: true, changes };
        Update::Batch { batch, hosts: self.hosts.clone() }
    }

    fn change(&mut self, host: u64, change: Change) {
        self.apply(self.batch(host, change));
    }

    fn row(&self) -> &Row {
        self.catalogue.row(GROUP).unwrap()
    }

    fn initial(&self) -> Option<Vec<u64>> {
        let Phase::Live { initial, .. } = &self.catalogue.row(GROUP)?.phase else { return None };
        Some(initial.iter().map(|(_, incarnation)| incarnation.0).collect())
    }
}

fn create(incarnation: u64, members: &[u64]) -> Change {
    create_with_types(incarnation, members, 0, &[])
}

fn create_with_types(incarnation: u64, members: &[u64], schema: u64, compatible: &[u64]) -> Change {
    let plan = Plan {
        members: members.iter().copied().map(NodeId).collect(),
        settings: Bytes::new(),
        backup_id: None,
        is_explicit: true,
        schema,
        compatible: compatible.iter().copied().collect(),
    };
    Change::Create { name: "g".into(), incarnation: Incarnation(incarnation), plan }
}

fn adopt(incarnation: u64, cluster: u64) -> Change {
    let incarnation = Incarnation(incarnation);
    Change::Adopt { name: "g".into(), incarnation, cluster: ClusterId(cluster) }
}

#[test]
fn a_group_is_created_once_its_members_agree() {
    let mut log = Log::new();
    log.change(1, create(10, &[1, 2]));
    log.change(2, create(20, &[2, 3]));
    assert_eq!(log.initial(), None);

    log.change(2, create(21, &[1, 2]));
    assert_eq!(log.initial(), Some(vec![10, 21]));
}

#[test]
fn a_group_is_created_once_each_member_accepts_the_types_of_all_others() {
    let mut log = Log::new();
    log.change(1, create_with_types(10, &[1, 2, 3], 71, &[72]));
    log.change(2, create_with_types(20, &[1, 2, 3], 72, &[71]));
    log.change(3, create_with_types(30, &[1, 2, 3], 73, &[71, 72]));
    log.change(1, create_with_types(10, &[1, 2, 3], 71, &[72, 73]));
    assert_eq!(log.initial(), None, "the second member has not seen the types of the third");

    log.change(2, create_with_types(20, &[1, 2, 3], 72, &[71, 73]));
    assert_eq!(log.initial(), Some(vec![10, 20, 30]));
}

#[test]
fn the_successors_of_lost_replicas_cannot_create_the_group() {
    let mut log = Log::with_group();
    log.change(1, create(11, &[1, 2]));
    log.change(2, create(21, &[1, 2]));
    log.change(3, create(30, &[3]));
    assert_eq!(log.initial(), Some(vec![10, 20]));
}

#[test]
fn a_name_is_free_when_the_deleted_group_has_no_quorum_left() {
    let mut log = Log::with_three_voters();
    log.change(3, Change::Delete(log.row().generation));
    log.depart(3, Some(9));
    log.change(3, create(30, &[3]));
    assert_eq!(log.row().phase, Phase::Deleted);

    log.depart(1, Some(8));
    log.change(3, create(30, &[3]));
    assert_eq!(log.initial(), Some(vec![30]));

    log.change(2, adopt(20, 5));
    assert!(log.row().holders[&NodeId(2)].is_doomed);
    assert_eq!(log.row().cluster, ClusterId(0));
}

#[test]
fn a_removed_host_keeps_its_seat_until_the_group_is_deleted() {
    let mut log = Log::with_group();
    log.hosts.retain(|host| host.0 != 2);
    log.change(1, Change::Leave);
    log.change(3, create(30, &[3]));
    assert_eq!(log.initial(), Some(vec![10, 20]));

    log.change(3, Change::Delete(log.row().generation));
    assert_eq!(log.catalogue.row(GROUP), None);
}

#[test]
fn a_host_that_is_missing_during_its_repair_keeps_its_retired_replicas() {
    let mut log = Log::with_group();
    let generation = log.row().generation;
    log.change(2, Change::Enter { generation, incarnation: Incarnation(21), claim: None });
    log.change(2, Change::Settle(Incarnation(21)));

    log.hosts.retain(|host| *host != NodeId(2));
    log.change(1, Change::Settle(Incarnation(10)));
    assert_eq!(log.row().earlier_replicas(NodeId(2)), [Incarnation(20), Incarnation(21)]);
}

#[test]
fn a_delayed_batch_has_no_effect() {
    let mut log = Log::new();
    let creation = log.batch(1, create(10, &[1]));
    log.apply(creation.clone());
    log.change(1, Change::Leave);

    log.apply(creation);
    assert_eq!(log.catalogue.row(GROUP), None);
}

#[test]
fn a_deletion_spares_the_next_generation() {
    let mut log = Log::with_group();
    let deletion = Change::Delete(log.row().generation);
    log.change(1, Change::Leave);
    log.change(2, Change::Leave);
    log.change(1, create(11, &[1]));

    log.change(3, deletion);
    assert_eq!(log.initial(), Some(vec![11]));
}

#[test]
fn a_claim_survives_a_second_loss() {
    let mut log = Log::with_group();
    let generation = log.row().generation;
    let learner = Seat { is_voter: false, is_witness: false };
    for (incarnation, seat) in [(21, Seat::VOTER), (22, learner), (21, learner)] {
        let incarnation = Incarnation(incarnation);
        log.change(2, Change::Enter { generation, incarnation, claim: Some(seat) });
    }

    let holder = log.row().holder(NodeId(2), Incarnation(22)).unwrap();
    assert_eq!(holder.claim, Some(Seat::VOTER));
    assert_eq!(holder.predecessors, [20, 21].map(Incarnation));
}

#[test]
fn the_databases_of_the_latest_replaced_replicas_stay_known() {
    let mut log = Log::with_group();
    let generation = log.row().generation;
    for incarnation in (21..=29).map(Incarnation) {
        log.change(2, Change::Enter { generation, incarnation, claim: Some(Seat::VOTER) });
        log.change(2, Change::Settle(incarnation));
    }

    let expected: Vec<_> = (21..=29).map(Incarnation).collect();
    assert_eq!(log.row().earlier_replicas(NodeId(2)), expected);
    assert_eq!(log.row().earlier_replicas(NodeId(1)), [Incarnation(10)]);
}

#[test]
fn an_upgraded_cluster_creates_nothing_until_all_hosts_have_registered() {
    let mut log = Log::upgraded();
    log.change(1, create(10, &[1]));
    log.change(2, create(20, &[2]));
    assert_eq!(log.catalogue.row(GROUP), None);

    log.change(3, adopt(30, 5));
    log.change(1, create(10, &[1]));
    assert_eq!(log.initial(), Some(Vec::new()));
    assert!(log.catalogue.is_complete);
}

#[test]
fn two_cluster_ids_for_one_name_are_reported() {
    let mut log = Log::upgraded();
    log.change(1, adopt(10, 5));
    log.change(2, adopt(0, 0));
    assert!(!log.row().is_split);

    log.change(2, adopt(20, 6));
    assert!(log.row().is_split);
}

#[test]
fn a_name_that_is_deleted_during_its_creation_gets_a_new_generation() {
    let mut log = Log::new();
    log.change(1, create(10, &[1, 2]));
    let deletion = Change::Delete(log.row().generation);
    log.change(3, deletion.clone());
    log.change(2, create(20, &[2]));

    log.change(3, deletion);
    assert_eq!(log.initial(), Some(vec![20]));
}

/// Returns the recovery of the cluster 5 as `cluster`, with one voter.
fn recover(host: u64, incarnation: u64, cluster: u64) -> Change {
    let voters = [(NodeId(host), Incarnation(incarnation))].into();
    Change::Recover(History { cluster: ClusterId(cluster), ancestors: vec![ClusterId(5)], voters })
}

#[test]
fn a_row_accepts_one_recovery_and_gives_up_the_other_replicas() {
    let mut log = Log::with_group();
    log.change(1, recover(1, 11, 6));
    log.change(2, recover(2, 21, 7));
    log.change(1, recover(1, 11, 8));

    assert_eq!(log.row().cluster, ClusterId(6));
    assert!(log.row().holder(NodeId(1), Incarnation(11)).is_some());
    assert!(log.row().holders[&NodeId(2)].is_given_up);

    let generation = log.row().generation;
    log.change(3, Change::Invite { generation, from: NodeId(1), to: NodeId(2) });
    assert!(!log.row().needs(NodeId(2)));
    log.change(3, Change::Delete(generation));
    assert!(log.row().holders[&NodeId(2)].is_doomed);
}

#[test]
fn a_row_rejects_the_recovery_of_a_former_member() {
    let mut log = Log::with_group();
    let members = [(NodeId(2), Seat::VOTER)].into();
    log.change(2, Change::Members { cluster: ClusterId(5), index: LogIndex(9), members });
    log.change(1, recover(1, 11, 6));
    assert_eq!(log.row().cluster, ClusterId(5));
}

#[test]
fn a_row_rejects_the_recovery_of_a_replica_that_it_does_not_list() {
    let mut log = Log::with_group();
    let before = log.row().clone();
    log.change(1, recover(1, 4, 6));
    log.change(3, recover(3, 31, 6));
    assert_eq!(*log.row(), before);
}

#[test]
fn a_replica_that_is_older_than_the_catalogue_is_recovered_after_its_adoption() {
    let mut log = Log::upgraded();
    log.change(1, adopt(0, 0));
    log.change(1, recover(1, 11, 6));
    assert!(log.row().holder(NodeId(1), Incarnation(11)).is_some());
}

#[test]
fn a_former_member_on_a_removed_host_stays_listed_but_does_not_keep_its_group_alive() {
    let mut log = Log::with_group();
    let members = [(NodeId(1), Seat::VOTER)].into();
    log.hosts.retain(|host| *host != NodeId(2));
    log.change(1, Change::Members { cluster: ClusterId(5), index: LogIndex(9), members });
    assert!(log.row().holder(NodeId(2), Incarnation(20)).is_some());

    log.change(1, Change::Leave);
    assert_eq!(log.catalogue.row(GROUP), None);
}

#[test]
fn a_name_stays_taken_while_an_unreported_configuration_may_have_a_quorum() {
    for newest in [Some(10), None] {
        let mut log = Log::with_three_voters();
        log.change(3, Change::Delete(log.row().generation));
        log.depart(1, Some(9));
        log.depart(3, newest);
        assert!(!log.row().has_ended());
    }
}

#[test]
fn a_name_stays_taken_while_half_of_the_voters_remain() {
    let mut log = Log::with_group();
    log.report(9, &[1, 2]);
    log.change(3, Change::Delete(log.row().generation));
    log.depart(1, Some(9));
    assert!(!log.row().has_ended());
}

#[test]
fn a_former_member_is_needed_while_an_unreported_configuration_may_list_it() {
    let mut log = Log::with_group();
    log.report(9, &[1]);
    log.depart(1, Some(12));

    log.hosts.retain(|host| *host != NodeId(2));
    log.change(1, create(11, &[1]));
    assert_eq!(log.initial(), Some(vec![10, 20]));
    assert!(log.row().needs(NodeId(2)));
}

#[test]
fn a_host_adopts_only_members_that_an_application_has_listed() {
    let by_default = |mut change| {
        if let Change::Create { plan, .. } = &mut change {
            plan.is_explicit = false;
        }
        change
    };

    let mut log = Log::new();
    log.change(1, by_default(create(10, &[1, 2, 3])));
    assert_eq!(log.row().members_listed_with(NodeId(2)), None);

    log.change(2, create(20, &[1, 2]));
    assert_eq!(log.row().members_listed_with(NodeId(1)), Some(&[NodeId(1), NodeId(2)][..]));
    log.change(1, by_default(create(10, &[1, 2])));
    assert!(log.row().is_live());
}

#[test]
fn a_lost_former_member_keeps_its_group_only_while_the_members_are_in_doubt() {
    for (newest, is_live) in [(9, false), (12, true)] {
        let mut log = Log::with_group();
        log.report(9, &[1]);
        log.change(2, Change::Lose(Incarnation(20)));
        log.depart(1, Some(newest));
        assert_eq!(log.row().is_live(), is_live);
    }
}

#[test]
fn the_catalogue_becomes_complete_without_a_host_that_is_being_repaired() {
    let mut log = Log::upgraded();
    log.change(1, adopt(10, 5));
    log.change(2, adopt(0, 0));
    assert!(!log.catalogue.is_complete());

    log.hosts.pop(); // The repair removes the host for a moment.
    log.report(9, &[1, 2]);
    assert!(log.catalogue.is_complete());
}

#[test]
fn only_a_holder_of_a_group_without_initial_members_brings_an_empty_voter_in() {
    let may_elect =
        |log: &Log, host, id| log.row().may_elect_without_initial(NodeId(host), ClusterId(id));
    let mut log = Log::upgraded();
    log.change(1, adopt(10, 5));

    assert!(may_elect(&log, 1, 5));
    assert!(!may_elect(&log, 2, 5), "the row does not list this candidate");
    assert!(!may_elect(&log, 1, 6), "this candidate has another history");
    assert!(!may_elect(&Log::with_three_voters(), 1, 5), "the row lists the initial members");

    let generation = log.row().generation;
    log.change(2, Change::Enter { generation, incarnation: Incarnation(20), claim: None });
    assert!(log.row().holder(NodeId(2), Incarnation(20)).is_some_and(Holder::is_intact));
}

fn place(members: &[u64]) -> Update {
    let members = members.iter().copied().map(NodeId).collect();
    let placement = Placement { members, first: None, idles: true };
    Update::Place { id: GROUP, name: "g".into(), placement }
}

fn offer(generation: LogIndex, incarnation: u64, members: &[u64]) -> Change {
    let Change::Create { incarnation, plan, .. } = create(incarnation, members) else { panic!() };
    Change::Offer { generation, incarnation, plan }
}

#[test]
fn only_a_majority_creates_a_group_without_the_others() {
    let mut log = Log::new();
    log.change(1, create(10, &[1, 2, 3]));
    log.change(1, Change::Excuse(vec![NodeId(2), NodeId(3)]));
    log.change(1, Change::Excuse(vec![NodeId(3)]));
    assert_eq!(log.initial(), None);

    log.change(2, create(20, &[1, 2, 3]));
    log.change(1, Change::Excuse(vec![NodeId(3)]));
    log.change(3, create(30, &[1, 2, 3]));
    log.change(3, Change::Excuse(vec![NodeId(1)]));
    assert_eq!(log.initial(), Some(vec![10, 20]));
    assert_eq!(log.row().awaited, [NodeId(3)].into());
}

#[test]
fn a_late_offer_does_not_bring_back_a_deleted_group() {
    let mut log = Log::new();
    log.apply(place(&[1]));
    let generation = log.row().generation;
    log.change(2, Change::Delete(generation));
    log.change(1, offer(generation, 10, &[1]));
    assert_eq!(log.catalogue.row(GROUP), None);

    log.apply(place(&[1]));
    log.change(1, offer(generation, 10, &[1]));
    assert_eq!(log.initial(), None);
    log.change(1, offer(log.row().generation, 10, &[1]));
    log.apply(place(&[2]));
    assert_eq!(log.initial(), Some(vec![10]));
}

#[test]
fn the_additions_follow_the_snapshot_of_the_first_version() {
    use raft_core::rsm::Format;

    let mut log = Log::with_group();
    let first = postcard::to_vec(&log.catalogue).unwrap();
    log.apply(place(&[1, 2]));
    log.apply(Update::Prefer(vec![NodeId(2)]));
    let second = postcard::to_vec(&(&log.catalogue, log.catalogue.additions())).unwrap();
    assert!(second.starts_with(&first));

    let mut shared = SharedCatalogue::default();
    shared.restore(3, second.clone().into()).unwrap();
    assert!(shared.read(|restored| *restored == log.catalogue));
    assert_eq!(shared.capture().unwrap().next().unwrap(), second);

    shared.restore(2, first.clone().into()).unwrap();
    assert!(shared.read(|restored| *restored == Log::with_group().catalogue));
    assert_eq!(shared.capture_as(2).unwrap().next().unwrap(), first);
}
