// A random search of the model for runs that break an invariant.
//
// Single steps would almost never add up to an election, so the search chooses whole exchanges,
// called moves. A move attempts its steps in order, and skips those that the rules forbid.
// `raft-sim import` turns each move into the commands of a scenario script.
module search {
  import raft.* from "./raft"

  /// The rules that are switched off.
  const OFF: Set[str]

  pure val NODES = Set(1, 2, 3)

  type Move =
    | Begin({ nodes: Set[int] })
    // Both nodes restart, and `n` campaigns. If it wins, it appends the entry at `index`.
    | Elect({ n: int, voter: int, index: int })
    | Replicate({ n: int, to: int, index: int })
    // A client reads from `n`, which exchanges messages with `peer`. A peer of 0 is none.
    | Query({ n: int, peer: int })

  var state: State
  /// The latest move, and the steps that it consisted of.
  var move: Move
  var steps: List[Step]

  type Run = { s: State, steps: List[Step] }

  pure def node(r: Run, n: int): Node = r.s.nodes.get(n)

  pure def attempt(r: Run, step: Step): Run =
    if (r.s.rules(step).broken(OFF) == []) { s: r.s.after(step), steps: r.steps.append(step) } else r

  pure def sync(r: Run, n: int): Run =
    val me = r.node(n)
    r.attempt(Sync({ n: n, term: me.term, vote: me.vote, keep: 0, entries: me.log }))

  /// Sends a message, which arrives immediately.
  pure def tell(r: Run, kind: Kind, sender: int, n: int, index: int): Run =
    val id = r.s.net.keys().size() + 1
    val term = r.node(sender).term
    val sent = r.attempt(Send({ id: id, kind: kind, from: sender, to: n, term: term, index: index }))
    if (sent.steps.length() == r.steps.length()) r
    else sent.attempt(Receive({ n: n, id: id })).attempt(AdoptTerm({ n: n, term: term }))

  pure def reboot(r: Run, n: int): Run =
    r.attempt(Crash({ n: n })).attempt(Restart({ n: n, commit: 0, applied: 0 }))

  pure def elect(r: Run, n: int, voter: int): Run =
    val voted = r.reboot(n).reboot(voter).tell(Notice, voter, n, 0)
      .attempt(Campaign({ n: n })).sync(n).tell(VoteRequest, n, voter, 0)
      .attempt(Grant({ n: voter, candidate: n })).sync(voter).tell(Vote, voter, n, 0)
      .attempt(Lead({ n: n }))
    val me = voted.node(n)
    voted.attempt(Write({ n: n, keep: me.log.length(), entries: [me.term] })).sync(n)

  pure def replicate(r: Run, n: int, peer: int, index: int): Run =
    val log = r.node(n).log
    val keep = 0.to(index).fold(0, (most, count) =>
      if (agree(log, r.node(peer).log, count)) larger(most, count) else most)
    val told = r.tell(Append, n, peer, index)
    val written = if (keep == index) told
      else told.attempt(Write({ n: peer, keep: keep, entries: log.slice(keep, index) }))
    // A peer in a later term rejects the append, which deposes the leader.
    val acked = written.sync(peer).tell(Ack, peer, n, index).tell(Notice, peer, n, 0)
      .attempt(Commit({ n: n, index: index }))
    val me = acked.node(n)
    if (me.commit == me.applied) acked
    else acked.attempt(Apply({ n: n, first: me.applied + 1, last: me.commit }))

  pure def query(r: Run, n: int, peer: int): Run =
    val read = { n: n, op: r.s.readCount }
    val begun = r.attempt(BeginRead(read));
    (if (peer == 0) begun else begun.replicate(n, peer, r.node(n).log.length()))
      .attempt(AnswerRead(read))

  action finish(chosen: Move, r: Run): bool = all { state' = r.s, move' = chosen, steps' = r.steps }

  action init = finish(Begin({ nodes: NODES }),
    { s: EMPTY, steps: [] }.attempt(Start({ nodes: NODES, voters: NODES })))

  // The guards below only leave out moves that would waste the search's time.

  action election(r: Run): bool = {
    nondet n = NODES.oneOf()
    nondet voter = NODES.exclude(Set(n)).oneOf()
    val elected = r.elect(n, voter)
    all {
      elected.node(n).role == Leader,
      finish(Elect({ n: n, voter: voter, index: r.node(n).log.length() + 1 }), elected),
    }
  }

  action replication(r: Run, n: int): bool = {
    nondet peer = NODES.exclude(Set(n)).oneOf()
    nondet index = 1.to(r.node(n).log.length()).oneOf()
    all {
      not(agree(r.node(n).log, r.node(peer).log, index)),
      finish(Replicate({ n: n, to: peer, index: index }), r.replicate(n, peer, index)),
    }
  }

  action reading(r: Run, n: int): bool = {
    nondet peer = NODES.exclude(Set(n)).union(Set(0)).oneOf()
    all { r.node(n).hasOwnCommit(), finish(Query({ n: n, peer: peer }), r.query(n, peer)) }
  }

  action step = {
    val r = { s: state, steps: [] }
    any {
      election(r),
      nondet n = NODES.filter(v => r.node(v).role == Leader).oneOf()
      any { replication(r, n), reading(r, n) },
    }
  }

  val safe = state.invariants().broken(Set()) == []
}

module complete { import search(OFF = Set()).* }

// Each of these models lacks one rule of Raft.
module figure8 { import search(OFF = Set("commit-own-term")).* }
module outdatedLeader { import search(OFF = Set("vote-up-to-date")).* }
module staleRead { import search(OFF = Set("read-confirmed")).* }
