//! Shows, without the simulator, that one delayed rejection makes a `yggr-core` 0.1.0 leader resend
//! its whole log with every heartbeat, even though the follower has acknowledged every entry.

use yggr_core::{
    Action, AppendEntriesResponse, AppendEntriesResult, Engine, EngineConfig, Event, Incoming,
    LogIndex, Message, NodeId, StaticEnv, VoteResponse, VoteResult,
};

fn id(node: u64) -> NodeId {
    NodeId::new(node).expect("nodes count from 1")
}

fn main() {
    let config = EngineConfig::default().with_pre_vote(false);
    let mut n1 = Engine::with_config(id(1), [id(2)], Box::new(StaticEnv(10)), 1, config);
    while n1.step(Event::Tick).is_empty() {}
    let term = n1.current_term();
    let from_n2 = |message| Event::Incoming(Incoming { from: id(2), message });
    let heard =
        |result| from_n2(Message::AppendEntriesResponse(AppendEntriesResponse { term, result }));
    let all_held = AppendEntriesResult::Success { last_appended: Some(LogIndex::new(100)) };
    let refusal = AppendEntriesResult::Conflict { next_index_hint: LogIndex::new(1) };

    n1.step(from_n2(Message::VoteResponse(VoteResponse { term, result: VoteResult::Granted })));
    // The leader has already appended entry 1 itself.
    for _ in 1..100 {
        n1.step(Event::ClientProposal("write"));
    }
    n1.step(heard(all_held));
    println!("n2 has acknowledged 100 entries; a delayed rejection from before that arrives");
    n1.step(heard(refusal));
    for heartbeat in 1..=5 {
        n1.step(heard(all_held));
        for action in n1.step(Event::Tick) {
            if let Action::Send { message: Message::AppendEntriesRequest(it), .. } = action {
                println!("heartbeat {heartbeat} carries {} entries", it.entries.len());
            }
        }
    }
}
