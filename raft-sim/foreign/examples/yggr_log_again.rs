//! Shows, without the simulator, that one delayed rejection makes a `yggr-core` 0.1.0 leader resend
//! its whole log with every heartbeat, even though the follower has acknowledged every entry.

use yggr_core::{
    Action, AppendEntriesResponse, AppendEntriesResult, Engine, EngineConfig, Event, Incoming,
    LogIndex, Message, NodeId, StaticEnv, VoteResponse, VoteResult,
};

const ELECTION_TICKS: u64 = 10;
const HEARTBEAT_TICKS: u64 = 1;
const ENTRIES: u64 = 100;

fn id(node: u64) -> NodeId {
    NodeId::new(node).expect("nodes count from 1")
}

fn main() {
    let config = EngineConfig::default().with_pre_vote(false);
    let env = Box::new(StaticEnv(ELECTION_TICKS));
    let mut n1 = Engine::with_config(id(1), [id(2)], env, HEARTBEAT_TICKS, config);
    let from_n2 = |message| Event::Incoming(Incoming { from: id(2), message });

    // n1 times out and wins the election.
    while n1.step(Event::Tick).is_empty() {}
    let term = n1.current_term();
    n1.step(from_n2(Message::VoteResponse(VoteResponse { term, result: VoteResult::Granted })));

    // The leader has already appended entry 1 itself.
    for _ in 1..ENTRIES {
        n1.step(Event::ClientProposal("write"));
    }

    let response =
        |result| from_n2(Message::AppendEntriesResponse(AppendEntriesResponse { term, result }));
    let success = AppendEntriesResult::Success { last_appended: Some(LogIndex::new(ENTRIES)) };
    let rejection = AppendEntriesResult::Conflict { next_index_hint: LogIndex::new(1) };
    n1.step(response(success));
    println!("n2 has acknowledged {ENTRIES} entries; a delayed rejection from before that arrives");
    n1.step(response(rejection));

    for heartbeat in 1..=5 {
        n1.step(response(success));
        for action in n1.step(Event::Tick) {
            if let Action::Send { message: Message::AppendEntriesRequest(request), .. } = action {
                println!("heartbeat {heartbeat} carries {} entries", request.entries.len());
            }
        }
    }
}
