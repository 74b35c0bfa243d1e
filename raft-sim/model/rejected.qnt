// Short runs that the model must reject. Quint evaluates them here, and rejected.js repeats them with
// the validator. Each rule and each invariant of raft.qnt needs a row.
module rejected {
  import raft.* from "./raft"

  pure def send(kind, sender, n, term, index) =
    Send({ id: 1, kind: kind, from: sender, to: n, term: term, index: index })
  pure def tell(earlier, kind, sender, n, term, index) =
    earlier.concat([send(kind, sender, n, term, index), Receive({ n: n, id: 1 })])
  pure def sync(n, term, vote, log) = Sync({ n: n, term: term, vote: vote, keep: 0, entries: log })
  pure def write(n, keep, entries) = Write({ n: n, keep: keep, entries: entries })
  pure def commit(n, index) = Commit({ n: n, index: index })
  pure def apply(first, last) = Apply({ n: 1, first: first, last: last })
  pure def change(voters, outgoing) = Reconfigure({ n: 1, config: { voters: voters, outgoing: outgoing } })
  pure val ADOPT = AdoptTerm({ n: 2, term: 1 })
  pure val GRANT = Grant({ n: 2, candidate: 1 })
  pure val GROW = change(Set(1, 2), Set())
  pure val READ = [BeginRead({ n: 1, op: 1 }), AnswerRead({ n: 1, op: 1 })]
  pure val RIVAL = [SkipTerms({ n: 2, term: 1 }), Campaign({ n: 2 }), sync(2, 2, 2, [])]

  // Legal beginnings. Node 1 is the only voter. It writes two entries, and commits the first.
  pure val FRESH = [Start({ nodes: Set(1, 2, 3), voters: Set(1) })]
  pure val CANDIDATE = FRESH.concat([Campaign({ n: 1 }), sync(1, 1, 1, [])])
  pure val ASKED = CANDIDATE.tell(VoteRequest, 1, 2, 1, 0).append(ADOPT)
  pure val LEADER = CANDIDATE.append(Lead({ n: 1 }))
  pure val WRITTEN = LEADER.concat([write(1, 0, [1, 1]), sync(1, 1, 1, [1, 1])])
  pure val COMMITTED = WRITTEN.append(commit(1, 1))
  pure val TOLD = COMMITTED.tell(Append, 1, 2, 1, 2).concat([ADOPT, sync(2, 1, 0, [])])
  pure val COPIED = TOLD.append(write(2, 0, [1, 1]))

  /// Everything that a run breaks, in order, followed by the two parts of the run.
  pure val TABLE: List[(List[str], List[Step], List[Step])] = [
    (["starts-once"], FRESH, FRESH),
    (["is-up"], COMMITTED, [Crash({ n: 1 }), send(Append, 1, 2, 1, 2)]),
    (["bootstraps-empty-log"], WRITTEN, [Bootstrap({ n: 1, log: [1] })]),
    (["bootstraps-alike", "state-machine-safety"], COMMITTED, [Bootstrap({ n: 2, log: [2] })]),

    (["term-durable"], FRESH, [Campaign({ n: 1 }), send(Notice, 1, 2, 1, 0)]),
    (["pre-vote-up-to-date"], WRITTEN.tell(PreVoteRequest, 2, 1, 1, 0), [send(PreVote, 1, 2, 1, 0)]),
    (["vote-durable"], TOLD, [send(VoteRequest, 2, 1, 1, 0)]),
    (["vote-durable"], ASKED, [sync(2, 1, 0, []), GRANT, send(Vote, 2, 1, 1, 0)]),
    (["only-leader-appends"], CANDIDATE, [send(Append, 1, 2, 1, 0)]),
    (["sends-own-entries"], LEADER, [send(Append, 1, 2, 1, 1)]),
    (["ack-durable"], COPIED, [send(Ack, 2, 1, 1, 2)]),
    (["was-sent"], TOLD, [Receive({ n: 3, id: 1 })]),

    (["term-grows"], TOLD, [ADOPT]),
    (["term-grows"], TOLD, [SkipTerms({ n: 2, term: 1 })]),
    (["term-was-received"], FRESH, [ADOPT]),
    (["pre-vote-quorum"], FRESH, [PreCampaign({ n: 2 }), Campaign({ n: 2 })]),
    (["one-vote"], ASKED, [GRANT, GRANT]),
    (["vote-requested"], FRESH, [GRANT]),
    (["vote-up-to-date"], WRITTEN.concat(RIVAL).tell(VoteRequest, 2, 1, 2, 0),
      [AdoptTerm({ n: 1, term: 2 }), Grant({ n: 1, candidate: 2 })]),
    (["candidate-leads"], LEADER, [Lead({ n: 1 })]),
    (["vote-quorum", "election-safety"], LEADER, [Campaign({ n: 2 }), Lead({ n: 2 })]),
    (["vote-quorum", "leader-completeness"], COMMITTED.concat(RIVAL), [Lead({ n: 2 })]),

    (["leader-append-only"], WRITTEN, [write(1, 1, [])]),
    (["entry-of-own-term"], LEADER, [write(1, 0, [2])]),
    (["only-follower-accepts"], TOLD, [PreCampaign({ n: 2 }), write(2, 0, [1])]),
    (["entries-from-leader"], WRITTEN.tell(Append, 1, 2, 1, 1), [ADOPT, write(2, 0, [1, 1])]),
    (["log-matches-leader"], TOLD, [write(2, 0, [2])]),
    (["truncates-only-conflicts"], COPIED, [write(2, 1, [])]),
    (["commit-grows"], COMMITTED, [commit(1, 1)]),
    (["commit-own-term"], WRITTEN,
      [Campaign({ n: 1 }), sync(1, 2, 1, [1, 1]), Lead({ n: 1 }), commit(1, 2)]),
    (["commit-quorum"], COMMITTED, [change(Set(2), Set(1)), commit(1, 2)]),
    (["commit-quorum"], COMMITTED, [change(Set(1), Set(1, 2)), commit(1, 2)]),
    (["commit-from-leader"], COPIED, [commit(2, 2)]),
    (["apply-in-order"], COMMITTED, [apply(1, 1), apply(1, 1)]),
    (["apply-in-order"], COMMITTED, [apply(1, 1), apply(2, 0)]),
    (["apply-committed"], COMMITTED, [apply(1, 2)]),

    (["only-leader-reconfigures"], COMMITTED, [StepDown({ n: 1 }), GROW]),
    (["one-change-at-a-time"], COMMITTED, [GROW, change(Set(1, 2, 3), Set())]),
    (["change-after-own-commit"], LEADER, [GROW]),
    (["quorums-overlap"], COMMITTED, [change(Set(1, 2, 3), Set())]),
    (["uses-latest-config"], COMMITTED, [GROW, Use({ n: 1, config: { voters: Set(1), outgoing: Set() } })]),

    (["snapshot-committed"], COMMITTED, [Compact({ n: 1, index: 2 })]),
    (["snapshot-committed"], COMMITTED, [Load({ n: 1, index: 2 })]),
    (["load-keeps-applied"], COMMITTED, [commit(1, 2), apply(1, 2), Load({ n: 1, index: 1 })]),
    (["snapshot-from-leader"], TOLD, [commit(1, 2), Install({ n: 2, log: [1, 1] })]),

    (["writes-in-order"], WRITTEN, [sync(1, 1, 1, [1])]),
    (["restart-commits-nothing", "state-machine-safety"], WRITTEN,
      [Crash({ n: 1 }), Restart({ n: 1, commit: 1, applied: 0 })]),
    (["apply-committed"], COMMITTED, [Crash({ n: 1 }), Restart({ n: 1, commit: 1, applied: 2 })]),

    (["read-confirmed"], LEADER, READ),
    (["read-index", "read-freshness"], COMMITTED, READ),
  ]

  /// Takes all steps, allowed or not, and notes what each one breaks.
  pure def outcome(steps: List[Step]): { state: State, found: List[str] } =
    steps.foldl({ state: EMPTY, found: [] }, (past, taken) =>
      val s = past.state.after(taken)
      { state: s, found: past.found.concat(past.state.rules(taken).concat(s.invariants()).broken(Set())) })

  var rows: List[{ expected: List[str], steps: List[Step], outcome: { state: State, found: List[str] } }]

  action init = rows' = TABLE.foldl([], (done, row) =>
    val steps = row._2.concat(row._3)
    done.append({ expected: row._1, steps: steps, outcome: outcome(steps) }))
  action step = rows' = rows
}
