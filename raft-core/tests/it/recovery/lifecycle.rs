//! Tests of the node lifecycle states: blank, bootstrapped, disabled and quarantined.
//!
//! A node that may not participate must send no messages, and an operator's decision must be
//! durable before it is reported.

use raft_core::{
    Bootstrap, BootstrapError, ClusterId, Configuration, ConfigurationParts, DisableReason,
    Incarnation, Input, Leftover, Lifecycle, LifecycleError, LogIndex, Membership, NodeId,
    OperationTicket, Options, OptionsError, RecoveryEpoch, Rejected, Role, StageId, Term, Unfit,
};

use crate::rig::*;

// Blank nodes and bootstrap.

/// Returns `n` nodes with empty disks that belong to no cluster.
pub(crate) fn blanks(n: u64) -> Rig {
    let mut rig = Rig::with(0, basic_options());
    for _ in 0..n {
        let id = rig.add_blank();
        rig.at(id).disk.hard.cluster = ClusterId(0);
        rig.restart(id);
    }
    rig
}

pub(crate) fn bootstrap_request(voters: &[u64]) -> Bootstrap {
    let incarnations = voters.iter().map(|id| (NodeId(*id), hard_state(*id).incarnation));
    Bootstrap {
        configuration: Configuration::with_lives(incarnations).unwrap(),
        position: at(1, 1),
        settings: None,
        stage: None,
        digest: 0,
        size_bytes: 0,
    }
}

pub(crate) fn try_bootstrap(
    rig: &mut Rig,
    id: u64,
    bootstrap: Bootstrap,
) -> Result<OperationTicket, BootstrapError> {
    let now = rig.now;
    let result = rig.at(id).node.bootstrap(now, bootstrap);
    rig.drain(id);
    result
}

#[test]
fn a_blank_node_neither_campaigns_nor_votes() {
    let mut rig = blanks(2);
    assert_eq!(rig.node(1).membership(), Membership::Blank);
    for _ in 0..20 {
        rig.tick(1);
    }
    assert_eq!(rig.election_state(1), follower_in_term(0));
    assert_eq!(rig.net.len(), 0);

    for message in [request_vote(1, 1), pre_vote(1, 1, 4, (1, 1)), vote(true)] {
        let mut request = envelope(2, 1, 5, message);
        request.cluster = ClusterId(0);
        assert_eq!(rig.receive(request), Err(Rejected::NotInGroup));
    }
    assert_eq!(rig.election_state(1), follower_in_term(0));
    assert_eq!(rig.net.len(), 0);
    assert!(!rig.node(1).status().health().live);
}

#[test]
fn an_invalid_bootstrap_request_is_rejected_with_the_reason() {
    // The scenario comes from toniq Raft.
    let mut rig = blanks(3);
    let refused = |rig: &mut Rig, change: &dyn Fn(&mut Bootstrap)| {
        let mut bootstrap = bootstrap_request(&[1, 2, 3]);
        change(&mut bootstrap);
        let before = rig.node(1).clone();
        let error = try_bootstrap(rig, 1, bootstrap.clone()).unwrap_err();
        let coarse = rig.step(1, Input::Bootstrap(Box::new(bootstrap)));
        assert_eq!(coarse, Err(Rejected::BootstrapRefused));
        assert_eq!(before.status().term, rig.node(1).status().term);
        error
    };

    let unfit = BootstrapError::InvalidConfig;
    assert_eq!(
        refused(&mut rig, &|b| b.configuration = Configuration::default()),
        unfit(Unfit::Blank)
    );

    let parts = |change: fn(&mut ConfigurationParts)| {
        let mut parts = bootstrap_request(&[1, 2, 3]).configuration.parts().clone();
        change(&mut parts);
        Configuration::from_parts(parts).unwrap()
    };
    let joint = parts(|p| p.outgoing = vec![NodeId(1)]);
    assert_eq!(refused(&mut rig, &|b| b.configuration = joint.clone()), unfit(Unfit::Joint));

    let other_incarnation = parts(|p| p.incarnations = vec![(NodeId(1), Incarnation(5))]);
    let error = unfit(Unfit::Incarnation(Incarnation(5)));
    assert_eq!(refused(&mut rig, &|b| b.configuration = other_incarnation.clone()), error);

    let unknown = parts(|p| p.incarnations.truncate(2));
    let error = unfit(Unfit::Life(NodeId(3)));
    assert_eq!(refused(&mut rig, &|b| b.configuration = unknown.clone()), error);

    let old = parts(|p| p.recoveries = vec![(RecoveryEpoch::default(), LogIndex(1))]);
    assert_eq!(refused(&mut rig, &|b| b.configuration = old.clone()), unfit(Unfit::Recoveries));

    for position in [at(0, 0), at(0, 1), at(1, 0), at(u64::MAX, 1)] {
        let error = unfit(Unfit::Position(position));
        assert_eq!(refused(&mut rig, &|b| b.position = position), error);
    }

    let unknown = raft_core::SnapshotMeta::SIZE_UNKNOWN;
    assert_eq!(refused(&mut rig, &|b| b.size_bytes = unknown), unfit(Unfit::SizeUnknown));
    let mut bad = Options::default().settings();
    bad.heartbeat_ns = bad.election_min_ns;
    let error = unfit(Unfit::Settings(OptionsError::Heartbeat));
    assert_eq!(refused(&mut rig, &|b| b.settings = Some(bad)), error);

    assert_eq!(
        refused(&mut rig, &|b| b.configuration = bootstrap_request(&[2, 3]).configuration),
        BootstrapError::SelfNotVoter
    );
    let witness = parts(|p| p.witnesses = vec![NodeId(1)]);
    assert_eq!(
        refused(&mut rig, &|b| b.configuration = witness.clone()),
        BootstrapError::SelfNotVoter
    );
}

#[test]
fn a_bootstrap_is_rejected_unless_the_node_is_blank_and_enabled() {
    let mut rig = blanks(3);
    let mut from_leader = envelope(2, 3, 4, append((0, 0), &[], 0, 1));
    from_leader.cluster = ClusterId(0);
    rig.receive(from_leader).unwrap();
    let error = BootstrapError::NotEmpty(Leftover::Term(Term(4)));
    assert_eq!(try_bootstrap(&mut rig, 3, bootstrap_request(&[3])), Err(error));

    try_bootstrap(&mut rig, 1, bootstrap_request(&[1])).unwrap();
    assert_eq!(
        try_bootstrap(&mut rig, 1, bootstrap_request(&[1])),
        Err(BootstrapError::AlreadyBootstrapped)
    );

    let now = rig.now;
    rig.at(2).node.disable(now, 1).unwrap();
    rig.drain(2);
    let error = BootstrapError::WrongRole(Lifecycle::Disabled);
    assert_eq!(try_bootstrap(&mut rig, 2, bootstrap_request(&[2])), Err(error));
}

#[test]
fn a_sole_member_bootstraps_leads_and_commits() {
    let mut rig = blanks(1);
    let ticket = try_bootstrap(&mut rig, 1, bootstrap_request(&[1])).unwrap();
    assert_eq!(rig.at(1).operations, [(ticket, Ok(LogIndex(1)))]);
    assert_eq!(rig.election_state(1), follower_in_term(1), "no vote is recorded");
    assert_eq!(rig.at(1).machine.applied, 1, "the state machine starts at the bootstrap position");
    assert_eq!(rig.node(1).deadline(), Some(rig.now), "a sole voter campaigns immediately");

    rig.tick(1);
    assert_eq!(rig.election_state(1), leader_in_term(2).voted_for(1));
    rig.propose(1, "x");
    assert_eq!(rig.commit(1), 3);
    assert_eq!(rig.at(1).machine.applied, 3);

    rig.crash(1, 0);
    rig.restart(1);
    rig.expire(1);
    assert_eq!(rig.node(1).role(), Role::Leader);
    assert_eq!(rig.commit(1), 4);
}

#[test]
fn a_bootstrap_takes_effect_only_once_it_is_durable() {
    let mut rig = blanks(1);
    rig.at(1).slow_disk = true;
    let ticket = try_bootstrap(&mut rig, 1, bootstrap_request(&[1])).unwrap();
    assert!(rig.at(1).operations.is_empty() && rig.at(1).installs.is_empty());
    for _ in 0..3 {
        rig.tick(1);
    }
    assert_ne!(rig.node(1).role(), Role::Leader);

    rig.crash(1, 0);
    rig.restart(1);
    assert_eq!(rig.node(1).membership(), Membership::Blank);
    assert!(rig.at(1).operations.is_empty(), "{ticket} does not survive the restart");

    try_bootstrap(&mut rig, 1, bootstrap_request(&[1])).unwrap();
    rig.crash(1, 1);
    rig.restart(1);
    assert_eq!(rig.node(1).membership(), Membership::Voter, "the write happened to be on disk");
}

#[test]
fn only_equal_bootstrap_arguments_produce_the_same_cluster_id() {
    let mut rig = blanks(4);
    for id in 1..=3 {
        try_bootstrap(&mut rig, id, bootstrap_request(&[1, 2, 3])).unwrap();
    }
    let cluster = rig.node(1).status().cluster;
    assert!(cluster != ClusterId(0) && (2..=3).all(|id| rig.node(id).status().cluster == cluster));

    rig.elect(1);
    rig.propose(1, "x");
    rig.deliver_all();
    assert_eq!((1..=3).map(|id| rig.commit(id)).collect::<Vec<_>>(), [3, 3, 3]);

    // Every bootstrap argument except `stage` affects the cluster id.
    let others: [fn(&mut Bootstrap); 6] = [
        |b| b.configuration = bootstrap_request(&[1, 2]).configuration,
        |b| b.position = at(2, 1),
        |b| b.position = at(1, 2),
        |b| b.digest = 1,
        |b| b.size_bytes = 1,
        |b| {
            b.settings = Some({
                let mut settings = basic_options().settings();
                settings.election_max_ns += 1;
                settings
            })
        },
    ];

    let mut seen = vec![cluster];
    for change in others {
        let mut rig = blanks(1);
        let mut bootstrap = bootstrap_request(&[1, 2, 3]);
        change(&mut bootstrap);
        try_bootstrap(&mut rig, 1, bootstrap).unwrap();
        assert!(!seen.contains(&rig.node(1).status().cluster));
        seen.push(rig.node(1).status().cluster);
    }

    // Nodes that were bootstrapped with different arguments reject each other's messages.
    let mut other = bootstrap_request(&[1, 2, 3, 4]);
    other.digest = 9;
    try_bootstrap(&mut rig, 4, other).unwrap();
    let mut foreign = envelope(1, 4, 9, append((0, 0), &[], 0, 1));
    foreign.cluster = cluster;
    assert_eq!(rig.receive(foreign), Err(Rejected::WrongCluster));
    assert_eq!(rig.node(4).status().rejections, [(Rejected::WrongCluster, 1)]);
}

#[test]
fn a_blank_node_adopts_the_cluster_and_epoch_of_its_first_leader() {
    let mut rig = blanks(1);
    let mut from_leader = envelope(2, 1, 4, append((3, 9), &[], 9, 1));
    from_leader.cluster = ClusterId(77);
    from_leader.epoch = RecoveryEpoch { number: 2, plan_id: 5 };
    rig.at(1).slow_disk = true;
    rig.receive(from_leader.clone()).unwrap();
    assert!(rig.net.is_empty(), "no reply until the cluster id and epoch are durable");

    rig.ack(1);
    let reply = &rig.sent_by(1)[0];
    assert_eq!(reply.cluster, from_leader.cluster);
    assert_eq!(reply.epoch, from_leader.epoch);
    assert_eq!(as_reply(&reply.message).result, raft_core::AppendResult::NeedSnapshot);
    assert_eq!(rig.at(1).disk.hard.cluster, ClusterId(77));

    from_leader.cluster = ClusterId(78);
    assert_eq!(rig.receive(from_leader), Err(Rejected::WrongCluster));
}

#[test]
fn a_blank_disk_with_a_cluster_id_rejects_other_clusters() {
    let mut rig = Rig::with(0, basic_options());
    rig.add_blank();
    let mut foreign = envelope(2, 1, 4, append((3, 9), &[], 9, 1));
    foreign.cluster = ClusterId(77);
    assert_eq!(rig.receive(foreign), Err(Rejected::WrongCluster));
}

#[test]
fn a_bootstrap_installs_its_initial_data() {
    let mut rig = blanks(1);
    let mut bootstrap = bootstrap_request(&[1]);
    bootstrap.stage = Some(StageId(900));
    bootstrap.digest = 5;
    bootstrap.size_bytes = 16;

    let settings = rig.options.settings();
    let mut meta =
        raft_core::SnapshotMeta::empty(at(1, 1), bootstrap.configuration.clone(), settings, 0);
    meta.digest = 5;
    meta.size_bytes = 16;
    let image = Image { meta, machine: Machine { applied: 1, hash: 5 } };
    rig.at(1).disk.stages.insert(900, image);

    try_bootstrap(&mut rig, 1, bootstrap).unwrap();
    assert_eq!(rig.at(1).machine, Machine { applied: 1, hash: 5 });
    assert_eq!(rig.node(1).status().snapshot, Some(at(1, 1)));
}

// Disabled nodes.

pub(crate) fn disable(
    rig: &mut Rig,
    id: u64,
    number: u64,
) -> Result<OperationTicket, LifecycleError> {
    let now = rig.now;
    let result = rig.at(id).node.disable(now, number);
    rig.drain(id);
    result
}

fn enable(rig: &mut Rig, id: u64) -> Result<OperationTicket, LifecycleError> {
    let now = rig.now;
    let result = rig.at(id).node.enable(now);
    rig.drain(id);
    result
}

/// Asserts that node `id` rejects messages with `refusal`, and that neither messages nor timeouts
/// change its state.
fn assert_inert(rig: &mut Rig, id: u64, refusal: Rejected) {
    let state = rig.election_state(id);
    let log = rig.log(id);
    rig.lose_all();

    let term = state.term + 5;
    for message in [
        request_vote(term - 1, 99),
        pre_vote(1, 1, term, (term, 99)),
        append((0, 0), &[term], 1, 1),
        matched(1, 1),
    ] {
        assert_eq!(rig.forge(1, id, term, message), Err(refusal));
    }
    for _ in 0..10 {
        rig.tick(id);
    }

    assert_eq!(rig.election_state(id), state);
    assert_eq!(rig.log(id), log);
    assert_eq!(rig.net.len(), 0);
    assert_eq!(rig.step(id, Input::Propose("x".into())), Err(refusal));
    assert_eq!(rig.step(id, Input::Read), Err(refusal));
    assert!(!rig.node(id).status().health().live);
}

#[test]
fn a_disabled_node_does_not_participate_until_it_is_enabled() {
    let mut rig = led();
    let ticket = disable(&mut rig, 2, 7).unwrap();
    let reason = DisableReason::Operator(7);
    assert_eq!(rig.at(2).operations, [(ticket, Ok(LogIndex(0)))]);
    assert_eq!(rig.at(2).lifecycles, [(Lifecycle::Disabled, Some(reason))]);
    assert_inert(&mut rig, 2, Rejected::Disabled);

    let error = LifecycleError::AlreadyDisabled { reason };
    assert_eq!(disable(&mut rig, 2, 8), Err(error));

    // The node stays disabled, with the same reason, after a restart.
    rig.crash(2, 0);
    rig.restart(2);
    assert_eq!(rig.node(2).status().disabled, Some(reason));
    assert_inert(&mut rig, 2, Rejected::Disabled);

    rig.at(2).slow_disk = true;
    enable(&mut rig, 2).unwrap();
    assert_eq!(rig.node(2).lifecycle(), Lifecycle::Disabled, "durable before it takes effect");
    assert_eq!(rig.forge(1, 2, 9, request_vote(8, 99)), Err(Rejected::Disabled));

    rig.ack(2);
    rig.at(2).slow_disk = false;
    assert_eq!(rig.at(2).lifecycles.last(), Some(&(Lifecycle::Running, None)));
    assert_eq!(enable(&mut rig, 2), Err(LifecycleError::AlreadyEnabled));

    rig.forge(1, 2, 9, request_vote(8, 99)).unwrap();
    assert_eq!(rig.only_reply(2), vote(true));
}

#[test]
fn a_disabled_leader_steps_down_and_sends_nothing_more() {
    // A leader that resigns must leave no work behind (see WARaft 1d0ebd5).
    let mut rig = led();
    rig.at(1).slow_disk = true;
    rig.propose(1, "x");
    let read = rig.read(1);
    rig.lose_all();

    disable(&mut rig, 1, 1).unwrap();
    assert_eq!(rig.node(1).role(), Role::Follower);
    assert_eq!(rig.at(1).failed_reads.len(), 1, "{read}");
    assert!(rig.at(1).lifecycles.is_empty(), "reported only once durable");

    rig.ack(1);
    assert_eq!(rig.net.len(), 0);
    assert_eq!(rig.at(1).lifecycles.len(), 1);
    rig.elect_among(2, &[2, 3]);
}

#[test]
fn a_node_stays_disabled_after_a_crash_only_if_the_write_survived() {
    // See WARaft fb4f876.
    for written in [0, 1] {
        let mut rig = led();
        rig.at(2).slow_disk = true;
        disable(&mut rig, 2, 7).unwrap();
        assert!(rig.at(2).operations.is_empty());
        assert_eq!(rig.forge(1, 2, 9, request_vote(8, 99)), Err(Rejected::Disabled));

        rig.crash(2, written);
        rig.restart(2);
        let lifecycle = [Lifecycle::Running, Lifecycle::Disabled][written];
        assert_eq!(rig.node(2).lifecycle(), lifecycle);
    }
}

#[test]
fn the_disable_input_accepts_only_an_operators_reason() {
    let mut rig = led();
    for reason in [DisableReason::MustRejoin, DisableReason::SkipAfterApply { index: LogIndex(1) }]
    {
        assert_eq!(rig.step(2, Input::Disable(reason)), Err(Rejected::LifecycleRefused));
    }
    assert_eq!(rig.step(2, Input::Enable), Err(Rejected::LifecycleRefused));
}

#[test]
fn operations_that_wait_for_the_disk_are_bounded() {
    let mut rig = led();
    rig.at(2).slow_disk = true;
    let mut accepted = 0;
    for round in 0..40 {
        let result = if round % 2 == 0 { disable(&mut rig, 2, round) } else { enable(&mut rig, 2) };
        match result {
            Ok(_) => accepted += 1,
            // The first `Busy` error leaves the node enabled, so later `enable` calls fail with
            // `AlreadyEnabled`.
            Err(LifecycleError::Busy) => assert_eq!(accepted, 16),
            Err(error) => {
                assert_eq!(error, LifecycleError::AlreadyEnabled);
                assert_eq!(accepted, 16);
            }
        }
    }
    assert_eq!(accepted, 16);

    rig.ack(2);
    assert_eq!(rig.at(2).operations.len(), accepted);
}

/// Returns a skip entry for index `target`. Only nodes at protocol level 1 or higher understand
/// this entry kind.
fn skip_entry_of(target: u64) -> raft_core::Entry {
    let payload = vec![target as u8, 0].into();
    raft_core::Entry { kind: raft_core::EntryKind::SKIP, payload, ..Default::default() }
}

#[test]
fn an_entry_that_is_not_understood_disables_durably_until_a_newer_version_runs() {
    // The node ignores the entire append, including the truncation that it would cause.
    let mut options = basic_options();
    options.level = 0;
    let mut rig = Rig::with(3, options);
    rig.boot_with_log(2, 2, None, &[1, 1, 2]);
    let unsupported = [(at(1, 2), entry_at(1, 2)), (at(3, 3), skip_entry_of(1))];
    let message = raft_core::Message::AppendEntries(raft_core::AppendEntries {
        previous: at(1, 1),
        entries: raft_core::Entries::collect(unsupported).unwrap(),
        commit: LogIndex(3),
        round: 1,
        void_transfer: 0,
    });

    rig.forge(1, 2, 3, message.clone()).unwrap();
    let reason = DisableReason::UnsupportedEntry { index: LogIndex(3), kind: 5 };
    assert_eq!(rig.node(2).disabled(), Some(reason));
    assert_eq!(rig.log(2), [1, 1, 2]);
    assert_eq!(rig.net.len(), 0, "the append is not acknowledged");

    rig.crash(2, 0);
    rig.restart(2);
    assert_inert(&mut rig, 2, Rejected::Disabled);
    let error = LifecycleError::StillUnsupported { index: LogIndex(3), kind: 5 };
    assert_eq!(enable(&mut rig, 2), Err(error));

    rig.options.level = 1;
    rig.restart(2);
    assert_eq!(rig.node(2).lifecycle(), Lifecycle::Disabled, "an upgrade does not enable n2");
    enable(&mut rig, 2).unwrap();
    rig.forge(1, 2, 3, message).unwrap();
    assert_eq!(rig.log(2), [1, 1, 3]);
    assert_eq!(rig.node(2).lifecycle(), Lifecycle::Running);
}

fn entry_at(term: u64, index: u64) -> raft_core::Entry {
    entries(index - 1, &[term]).iter().next().unwrap().entry.clone()
}

#[test]
fn a_node_enabled_before_it_was_durably_disabled_waits_for_both_writes() {
    // Regression test: the node resumed participating, and the first write then recorded on disk
    // that it was disabled.
    let mut rig = led();
    rig.at(3).slow_disk = true;
    disable(&mut rig, 3, 7).unwrap();
    enable(&mut rig, 3).unwrap();
    assert_eq!(rig.at(3).disk.pending.len(), 2);

    for _ in 0..2 {
        assert_eq!(rig.node(3).lifecycle(), Lifecycle::Disabled);
        assert_eq!(rig.forge(2, 3, 2, request_vote(1, 9)), Err(Rejected::Disabled));
        rig.ack_nth(3, 0).unwrap();
    }

    assert_eq!(rig.node(3).lifecycle(), Lifecycle::Running);
    rig.forge(2, 3, 2, request_vote(1, 9)).unwrap();
}

#[test]
fn a_late_log_read_does_not_replace_the_reason_for_being_disabled() {
    let mut rig = Rig::new(3);
    rig.boot_with_log(3, 1, None, &[1, 1, 1]);
    rig.at(3).disk.log[2].1.kind = raft_core::EntryKind(99);
    rig.at(3).slow_reads = true;
    rig.forge(1, 3, 1, append((1, 3), &[], 3, 1)).unwrap();
    let request = rig.at(3).fetches[0];

    disable(&mut rig, 3, 7).unwrap();
    rig.complete_read(3, request);
    assert_eq!(rig.node(3).disabled(), Some(DisableReason::Operator(7)));
}

#[test]
fn a_configuration_of_a_newer_format_disables_too() {
    let mut rig = led();
    let entry = raft_core::Entry {
        kind: raft_core::EntryKind::CONFIGURATION,
        payload: vec![200].into(),
        ..Default::default()
    };
    let message = raft_core::Message::AppendEntries(raft_core::AppendEntries {
        previous: at(1, 1),
        entries: raft_core::Entries::collect([(at(1, 2), entry)]).unwrap(),
        commit: LogIndex(2),
        round: 9,
        void_transfer: 0,
    });

    rig.forge(1, 2, 1, message).unwrap();
    let reason = DisableReason::UnsupportedEntry { index: LogIndex(2), kind: 2 };
    assert_eq!(rig.node(2).disabled(), Some(reason));
    assert_eq!(rig.log(2), [1]);
}

/// The scenario comes from another Raft implementation: WARaft.
#[test]
fn a_node_that_must_rejoin_stays_quarantined() {
    let mut rig = led();
    rig.run(100 * MS);
    rig.at(2).disk.hard.disabled = Some(DisableReason::MustRejoin);
    rig.restart(2);

    assert_eq!(rig.node(2).lifecycle(), Lifecycle::Quarantined);
    assert_inert(&mut rig, 2, Rejected::Quarantined);
    assert_eq!(enable(&mut rig, 2), Err(LifecycleError::MustRejoin));
    let now = rig.now;
    let refused = rig.at(2).node.propose(now, "x".into());
    assert_eq!(refused, Err(raft_core::ProposeError::Quarantined));
}
