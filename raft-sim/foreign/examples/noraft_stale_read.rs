//! Shows, without the simulator, that a read that follows the documented procedure of `noraft`
//! 0.7.1 can miss an acknowledged write.
//!
//! The procedure is documented on `Node::heartbeat`: send a heartbeat, wait for a majority to
//! respond, and "execute the consistent query". It fails because a newly elected leader does not
//! yet know which entries are committed.

use noraft::*;

fn main() {
    let n1 = NodeId::new(1);
    let n2 = NodeId::new(2);
    let n3 = NodeId::new(3);

    let mut config = ClusterConfig::new();
    config.voters.extend([n1, n2, n3]);
    let log = Log::new(config, LogEntries::new(LogPosition::ZERO));
    let mut node = Node::restart(n2, Term::ZERO, None, log);

    // n1, the leader of term 1, sends a command to n2. Once n2 responds, the command is on a
    // majority, so n1 commits it and replies to its client.
    let term = Term::new(1);
    let entries = [LogEntry::Term(term), LogEntry::Command];
    let append = Message::AppendEntriesCall {
        from: n1,
        term,
        commit_index: LogIndex::ZERO,
        entries: LogEntries::from_iter(LogPosition::ZERO, entries),
    };
    node.handle_message(&append).unwrap();
    let written = node.log().last_position();

    // n1 fails. n2 becomes leader of term 2 with n3's vote.
    node.handle_election_timeout();
    let term = node.current_term();
    node.handle_message(&Message::RequestVoteReply { from: n3, term, vote_granted: true }).unwrap();
    assert!(node.role().is_leader());

    // Read at n2 as documented. n3 responds to the heartbeat while its log is still empty.
    node.actions_mut().for_each(drop);
    assert!(node.heartbeat());
    let last_position = LogPosition::ZERO;
    node.handle_message(&Message::AppendEntriesReply { from: n3, term, last_position }).unwrap();

    println!("acknowledged to a client: entries up to {:?}", written.index);
    println!("read at the new leader:   entries up to {:?}", node.commit_index());
}
