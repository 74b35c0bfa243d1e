//! Tests of leader eligibility, elections on request and the leader hint.
//!
//! The tests use the default options, so Pre-Vote and check-quorum are enabled.

use raft_core::{
    CampaignError, Configuration, Input, Instant, Message, NodeId, Options, ProposeError, Role,
    Term,
};

use crate::rig::*;

/// Returns a three-node group with default options in which n1 leads term 1 and all followers have
/// replied. No message is in flight.
fn idle_group() -> Rig {
    let mut rig = Rig::with(3, Options::default());
    rig.elect(1);
    rig.run(60 * MS);
    rig.lose_all();
    rig
}

fn campaign(rig: &mut Rig, id: u64, term: u64) -> Result<(), CampaignError> {
    let now = rig.now;
    let result = rig.at(id).node.campaign(now, Term(term));
    rig.drain(id);
    result
}

fn set_eligibility(rig: &mut Rig, id: u64, priority: u8, can_lead: bool) {
    rig.step(id, Input::SetEligibility { priority, can_lead }).unwrap();
}

#[test]
fn an_ineligible_leader_transfers_leadership() {
    let mut rig = idle_group();
    set_eligibility(&mut rig, 1, 10, false);
    rig.deliver_all();
    assert_eq!(rig.node(1).role(), Role::Follower);
    assert_eq!(rig.node(2).role(), Role::Leader);
    assert_eq!(rig.at(1).operations, [], "an automatic transfer reports no result");
}

#[test]
fn an_ineligible_leader_tries_the_next_target_if_the_first_declines() {
    let mut rig = idle_group();
    set_eligibility(&mut rig, 2, 10, false);
    set_eligibility(&mut rig, 1, 10, false);
    rig.deliver_all();
    rig.run(2_000 * MS);
    assert_eq!(rig.node(3).role(), Role::Leader, "elected without the preferred nodes");
}

#[test]
fn an_ineligible_leader_without_a_successor_leads_until_it_loses_its_quorum() {
    let mut rig = idle_group();
    rig.crash(2, 0);
    rig.crash(3, 0);
    rig.run(250 * MS);
    assert_eq!(rig.node(1).role(), Role::Leader);

    rig.advance_clock(50 * MS);
    set_eligibility(&mut rig, 1, 10, false);
    assert_eq!(rig.node(1).role(), Role::Leader);

    rig.run(100 * MS);
    assert_eq!(rig.node(1).role(), Role::Follower);
}

#[test]
fn an_ineligible_node_votes_but_never_campaigns() {
    // A node is ineligible if its priority is 0 or if `can_lead` is false.
    for (priority, can_lead) in [(0, true), (10, false)] {
        let mut rig = Rig::with(3, Options::default());
        set_eligibility(&mut rig, 1, priority, can_lead);
        for _ in 0..10 {
            rig.tick(1);
        }
        assert_eq!(rig.node(1).role(), Role::Follower);

        // The node sends only Pre-Vote requests, which it uses to find out whether it is still a
        // member.
        assert!(rig.sent_by(1).iter().all(|e| matches!(e.message, Message::PreVote(_))));
        assert_eq!(campaign(&mut rig, 1, 0), Err(CampaignError::Ineligible));

        rig.crash(3, 0);
        rig.elect_among(2, &[1, 2]);
        assert_eq!(rig.election_state(1).vote, Some(2));

        // Make n1 eligible again.
        set_eligibility(&mut rig, 1, 10, true);
        rig.crash(2, 0);
        rig.restart(3);
        rig.run(2_000 * MS);
        assert!(rig.node(1).role() == Role::Leader || rig.node(3).role() == Role::Leader);
    }
}

#[test]
fn a_pre_candidate_that_becomes_ineligible_stops_campaigning() {
    let mut rig = Rig::with(3, Options::default());
    rig.expire(1);
    assert_eq!(rig.node(1).role(), Role::PreCandidate);

    set_eligibility(&mut rig, 1, 10, false);
    assert_eq!(rig.node(1).role(), Role::Follower);
    rig.deliver_all();
    assert_eq!(rig.election_state(1), follower_in_term(0), "late pre-votes are ignored");
}

#[test]
fn a_candidate_that_becomes_ineligible_stops_campaigning() {
    let mut rig = Rig::new(3);
    rig.expire(1);
    set_eligibility(&mut rig, 1, 10, false);
    rig.deliver_all();
    assert_eq!(rig.election_state(1), follower_in_term(1).voted_for(1), "n1 keeps its vote");
}

#[test]
fn a_low_priority_waits_longer() {
    let shortest_timeout = |priority: u8| {
        let mut rig = Rig::with(3, with(|o| o.priority = priority));
        let mut shortest = u64::MAX;
        for _ in 0..50 {
            rig.restart(1);
            let timeout = rig.node(1).deadline().unwrap().since(rig.now);
            shortest = shortest.min(timeout);
        }
        shortest
    };

    let high = shortest_timeout(10);
    assert!(high < 200 * MS, "priority 10 waits at least {high} ns");
    let low = shortest_timeout(2);
    assert!(low >= 750 * MS, "priority 2 waits only {low} ns");
}

#[test]
fn a_raised_priority_shortens_the_running_timer() {
    let mut rig = Rig::with(3, with(|o| o.priority = 1));
    set_eligibility(&mut rig, 1, 10, true);

    let wait = rig.node(1).deadline().unwrap().since(rig.now);
    assert_eq!(wait, Options::default().election_max_ns);
}

#[test]
fn a_campaign_on_request_is_an_ordinary_election() {
    // A requested campaign still needs a quorum of votes.
    let mut rig = Rig::with(3, Options::default());
    campaign(&mut rig, 1, 0).unwrap();
    assert_eq!(rig.node(1).role(), Role::PreCandidate);
    let role = Role::PreCandidate;
    assert_eq!(campaign(&mut rig, 1, 0), Err(CampaignError::WrongRole { role }));

    rig.deliver_all();
    assert_eq!(rig.election_state(1), leader_in_term(1).voted_for(1));
    let role = Role::Leader;
    assert_eq!(campaign(&mut rig, 1, 0), Err(CampaignError::WrongRole { role }));

    // Voters that are in contact with the leader reject the campaign.
    campaign(&mut rig, 2, 0).unwrap();
    rig.deliver_all();
    assert_eq!(rig.node(1).role(), Role::Leader);
    assert_eq!(rig.election_state(2).term, 1);
}

#[test]
fn a_requested_campaign_uses_the_minimum_term_or_is_rejected() {
    // The campaign uses at least the requested term, but the term does not change before Pre-Vote
    // succeeds.
    let mut rig = Rig::with(3, Options::default());
    campaign(&mut rig, 1, 7).unwrap();
    assert_eq!(rig.election_state(1).term, 0);
    rig.deliver_all();
    assert_eq!(rig.election_state(1), leader_in_term(7).voted_for(1));

    rig.crash(1, 0);
    rig.run(400 * MS);
    rig.restart(1);
    let term = rig.node(1).term();
    assert_eq!(campaign(&mut rig, 1, 7), Err(CampaignError::StaleTerm { term }));
    for too_high in [u64::MAX, 1 << 62, (1 << 62) - 1] {
        assert_eq!(campaign(&mut rig, 1, too_high), Err(CampaignError::StaleTerm { term }));
    }

    rig.voters = Configuration::new([2, 3].map(NodeId)).unwrap();
    rig.restart(1);
    assert_eq!(campaign(&mut rig, 1, 0), Err(CampaignError::NotVoter));

    rig.step(1, Input::Shutdown).unwrap();
    assert_eq!(campaign(&mut rig, 1, 0), Err(CampaignError::Halted));
    assert_eq!(rig.at(1).node.forget_leader(Instant(0)), Err(CampaignError::Halted));
}

#[test]
fn a_heartbeat_restores_a_forgotten_leader() {
    let mut rig = idle_group();
    rig.step(3, Input::ForgetLeader).unwrap();
    rig.tick(1);
    rig.deliver_all();
    assert_eq!(rig.node(3).leader_hint(), Some(NodeId(1)));
}

#[test]
fn a_hint_never_names_a_node_outside_the_configuration() {
    // n3 acts as leader but is not in n1's configuration.
    let mut rig = Rig::with(3, Options::default());
    rig.voters = Configuration::new([1, 2].map(NodeId)).unwrap();
    rig.restart(1);

    rig.forge(3, 1, 1, append((0, 0), &[], 0, 1)).unwrap();
    assert_eq!(rig.node(1).leader_hint(), None);
    assert_eq!(rig.node(1).status().leader, None);
    let now = rig.now;
    let none = Err(ProposeError::NotLeader { hint: None });
    assert_eq!(rig.at(1).node.propose(now, "x".into()), none);

    rig.lose_all();
    rig.forge(2, 1, 2, append((0, 0), &[], 0, 1)).unwrap();
    assert_eq!(rig.node(1).leader_hint(), Some(NodeId(2)));

    rig.forge(2, 1, 3, vote(false)).unwrap();
    assert_eq!(rig.node(1).leader_hint(), None, "cleared by a change of term");
}
