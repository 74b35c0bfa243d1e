//! Shows, without the simulator, that `noraft` 0.7.1 can acknowledge an entry that it never asks to
//! persist.
//!
//! The documentation of its `Actions` type states: "any unconsumed actions are merged, so users can
//! achieve pipelining simply by calling multiple `Node` methods, and then execute the final
//! actions". This example makes two calls before it executes the actions. In a debug build the
//! library panics instead.

use noraft::*;

/// Executes the pending actions of `node`. `disk` is the node's persisted log, starting at entry 1.
fn execute(node: &mut Node, disk: &mut Vec<LogPosition>) {
    for action in node.actions_mut() {
        match action {
            Action::AppendLogEntries(entries) => {
                println!("write {} entries after {:?}", entries.len(), entries.prev_position());
                disk.truncate(entries.prev_position().index.get() as usize);
                disk.extend(entries.iter_with_positions().map(|(position, _)| position));
            }
            Action::SendMessage(to, message) => println!("send to {to:?}: {message:?}"),
            _ => {}
        }
    }
}

fn main() {
    let n1 = NodeId::new(1);
    let n2 = NodeId::new(2);
    let n3 = NodeId::new(3);

    let mut config = ClusterConfig::new();
    config.voters.extend([n1, n2, n3]);
    let log = Log::new(config, LogEntries::new(LogPosition::ZERO));
    let mut node = Node::restart(n1, Term::ZERO, None, log);
    let mut disk = Vec::new();

    // n1 becomes leader of term 1 and persists two entries: the term's initial entry and a command.
    node.handle_election_timeout();
    let vote = Message::RequestVoteReply { from: n2, term: Term::new(1), vote_granted: true };
    node.handle_message(&vote).unwrap();
    node.propose_command();
    execute(&mut node, &mut disk);

    // The first call proposes another command. The second delivers an append from n2, the leader of
    // term 2, whose log shares only the first entry with n1's.
    node.propose_command();
    let common = LogPosition::new(Term::new(1), LogIndex::new(1));
    let append = Message::AppendEntriesCall {
        from: n2,
        term: Term::new(2),
        commit_index: LogIndex::ZERO,
        entries: LogEntries::from_iter(common, [LogEntry::Term(Term::new(2))]),
    };
    node.handle_message(&append).unwrap();
    execute(&mut node, &mut disk);

    println!("the log in memory ends with {:?}", node.log().last_position());
    println!("the log on disk ends with   {:?}", disk[disk.len() - 1]);
}
