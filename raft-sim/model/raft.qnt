// A model of Raft, written from Ongaro's thesis (cited as §) and docs/embed/protocol.md.
//
// A `Step` is the smallest thing that a node does. `rules` lists the conditions under which a step
// is allowed, `after` gives its effect, and `invariants` lists what the rules are meant to achieve.
// A node may act at any time on any message that it has received, so the model has no timers and
// accepts every policy for batching and retrying. docs/simulate/model.md lists what it leaves out.
module raft {
  // ---- State ----

  /// The terms of the entries. Compacted entries stay in the list, which stands for the snapshot.
  type Log = List[int]

  /// The state that a node persists (§3.8). A vote of 0 is no vote.
  type Stored = { term: int, vote: int, log: Log }

  /// `outgoing` is empty unless the configuration is joint (§4.3).
  type Config = { voters: Set[int], outgoing: Set[int] }

  type Role = Follower | PreCandidate | Candidate | Leader | Down

  /// `Append` is any message that only a leader sends, and `Ack` is any response to an append.
  /// `Notice` conveys only a term, as a rejected vote does.
  type Kind = PreVoteRequest | PreVote | VoteRequest | Vote | Append | Ack | Notice

  /// Ids start at 1. `index` is the last entry that an `Append` carries, or the match index of an `Ack`.
  type Message = { id: int, kind: Kind, from: int, to: int, term: int, index: int }

  /// A message in transit, with what its sender knew. A receiver uses `log` only for the comparisons
  /// that real messages support with a term and an index. `round` is the number of reads that had
  /// begun when the leader sent the append, and an `Ack` echoes it.
  type Packet = {
    kind: Kind, from: int, to: int, term: int, index: int,
    log: Log, commit: int, round: int, confirmed: int,
  }

  type Node = {
    role: Role, term: int, vote: int, log: Log, commit: int, applied: int,
    // The latest term that the node has won since its start.
    wonTerm: int,
    disk: Stored,
    // The states that memory has had since the state on the disk, oldest first.
    unsynced: List[Stored],
    // One packet for each kind, sender and term, which sums up all that were received.
    inbox: List[Packet],
    // The nodes whose pre-vote request was up to date when it arrived, and that await the pre-vote.
    supported: Set[int],
    // The number of the latest read for which leadership has been confirmed.
    confirmed: int,
  }

  /// `floor` is the number of entries that were committed when the read began.
  type Read = { n: int, op: int, number: int, floor: int }

  type State = {
    nodes: int -> Node,
    // Every message ever sent. A message may be received in any order, many times, or never.
    net: int -> Packet,
    initial: Config,
    // The contents of all configuration entries, in the order of their creation.
    configs: List[{ index: int, term: int, config: Config }],
    reads: List[Read],
    readCount: int,
    // The history, for the invariants.
    elected: Set[{ term: int, n: int }],
    committed: Log,
    commitTerm: int,
    hasStaleRead: bool,
  }

  type Step =
    | Start({ nodes: Set[int], voters: Set[int] })
    // An operator gives a node a snapshot of `log` to start from, possibly after its peers (§4.4).
    | Bootstrap({ n: int, log: Log })
    | Send(Message)
    | Receive({ n: int, id: int })
    | AdoptTerm({ n: int, term: int })
    // An operator has asked for the node's next election to be in the term after `term`.
    | SkipTerms({ n: int, term: int })
    | PreCampaign({ n: int })
    | Campaign({ n: int })
    | Grant({ n: int, candidate: int })
    | Lead({ n: int })
    | StepDown({ n: int })
    // The node replaces its log after the first `keep` entries.
    | Write({ n: int, keep: int, entries: Log })
    | Reconfigure({ n: int, config: Config })
    // The node shows which configuration it uses.
    | Use({ n: int, config: Config })
    | Commit({ n: int, index: int })
    | Apply({ n: int, first: int, last: int })
    | Compact({ n: int, index: int })
    // The node accepts a snapshot of `log`, and later its state machine loads the snapshot.
    | Install({ n: int, log: Log })
    | Load({ n: int, index: int })
    | Sync({ n: int, term: int, vote: int, keep: int, entries: Log })
    | Crash({ n: int })
    | Restart({ n: int, commit: int, applied: int })
    // An operator replaces the disk. This is no step of Raft, and it can break the invariants.
    | ReplaceDisk({ n: int, disk: Stored })
    | BeginRead({ n: int, op: int })
    | AnswerRead({ n: int, op: int })

  pure def booted(disk: Stored): Node = {
    role: Follower, term: disk.term, vote: disk.vote, log: disk.log, commit: 0, applied: 0,
    wonTerm: 0, disk: disk, unsynced: [], inbox: [], supported: Set(), confirmed: 0,
  }

  pure val EMPTY: State = {
    nodes: Map(), net: Map(), initial: { voters: Set(), outgoing: Set() }, configs: [],
    reads: [], readCount: 0, elected: Set(), committed: [], commitTerm: 0, hasStaleRead: false,
  }

  // ---- Logs, quorums and messages ----

  pure def larger(a: int, b: int): int = if (a > b) a else b
  pure def some(list: List[a], test: a => bool): bool = list.select(test).length() > 0

  /// Indexes start at 1. The term is 0 where the log has no entry.
  pure def termAt(log: Log, index: int): int =
    if (index >= 1 and index <= log.length()) log[index - 1] else 0
  pure def lastTerm(log: Log): int = log.termAt(log.length())

  /// Whether both logs have the same first `count` entries.
  pure def agree(a: Log, b: Log, count: int): bool =
    count <= a.length() and count <= b.length() and a.slice(0, count) == b.slice(0, count)
  pure def isPrefix(a: Log, b: Log): bool = agree(a, b, a.length())
  pure def spliced(log: Log, keep: int, entries: Log): Log = log.slice(0, keep).concat(entries)

  /// §3.6.1
  pure def isUpToDate(a: Log, b: Log): bool =
    a.lastTerm() > b.lastTerm() or (a.lastTerm() == b.lastTerm() and a.length() >= b.length())

  /// A node uses the latest configuration in its log, committed or not (§4.1).
  pure def latestConfig(s: State, log: Log): { index: int, term: int, config: Config } =
    s.configs.foldl({ index: 0, term: 0, config: s.initial }, (latest, entry) =>
      if (log.termAt(entry.index) == entry.term) entry else latest)

  pure def halves(c: Config): Set[Set[int]] = Set(c.voters, c.outgoing).exclude(Set(Set()))

  /// Whether the nodes that pass `test` include a majority of each half of the configuration.
  pure def isQuorum(s: State, me: Node, test: int => bool): bool =
    val c = s.latestConfig(me.log).config
    2 * c.voters.filter(test).size() > c.voters.size()
      and (c.outgoing.size() == 0 or 2 * c.outgoing.filter(test).size() > c.outgoing.size())

  /// Whether the node has received a packet of this kind and term that passes `test`.
  pure def got(me: Node, kind: Kind, term: int, test: Packet => bool): bool =
    me.inbox.some(p => p.term == term and p.kind == kind and test(p))

  pure def isPreVoting(kind: Kind): bool = kind == PreVoteRequest or kind == PreVote
  pure def hasOwnCommit(me: Node): bool = me.log.termAt(me.commit) == me.term
  pure def hasDurableVote(me: Node, term: int, candidate: int): bool =
    me.disk.term == term and me.disk.vote == candidate
  pure def stored(me: Node): Stored = { term: me.term, vote: me.vote, log: me.log }

  /// Whether writing `target` can take the disk from `old` to `new`. A write may carry only some of
  /// the new entries, and a term before its vote, but it drops no entry that `target` has.
  pure def isWriteOf(target: Stored, old: Stored, new: Stored): bool = and {
    new.term == target.term,
    new.vote == target.vote or (new.vote == 0 and (old.term < new.term or old.vote == 0)),
    new.log.isPrefix(target.log),
    not(agree(old.log, target.log, new.log.length() + 1)),
  }

  // ---- The rules ----

  type Rules = List[(str, bool)]

  pure def rulesOfSend(me: Node, m: Message): Rules = [
    // The term of a pre-vote may be one that its sender has not adopted (§9.6).
    ("term-durable", m.term <= me.disk.term or m.kind.isPreVoting()),
  ].concat(match m.kind {
    | PreVoteRequest => []
    // The node decides on arrival or later, and its log may grow while the reply waits for the disk.
    | PreVote => [("pre-vote-up-to-date", me.supported.contains(m.to) or me.inbox.some(p =>
        p.kind == PreVoteRequest and p.from == m.to and p.log.isUpToDate(me.log)))]
    | VoteRequest => [("vote-durable", me.hasDurableVote(m.term, m.from))]
    | Vote => [("vote-durable", me.hasDurableVote(m.term, m.to))]
    // A leader may send entries while it is still writing them (§10.2.1), or wait for its disk and
    // step down in the meantime.
    | Append => [
        ("only-leader-appends", m.term == me.term and m.term == me.wonTerm and m.term > 0),
        ("sends-own-entries", m.index <= me.log.length()),
      ]
    // The current leader has all committed entries, even if only an old append has arrived (§3.6).
    | Ack => [("ack-durable", m.index == 0 or me.got(Append, m.term, p => p.from == m.to and or {
        agree(me.disk.log, p.log, m.index),
        m.term == me.term and m.index <= me.commit and agree(me.disk.log, me.log, m.index),
      }))]
    | Notice => []
  })

  pure def rulesOfStep(s: State, step: Step): Rules = match step {
    | Start(_) => [("starts-once", s.nodes == Map())]
    | Bootstrap(a) => [
        ("bootstraps-empty-log", s.nodes.get(a.n).log == []),
        ("bootstraps-alike", s.committed == [] or a.log.isPrefix(s.committed)),
      ]
    | Send(m) => rulesOfSend(s.nodes.get(m.from), m)
    | Receive(a) => [("was-sent", a.id > 0 and s.net.get(a.id).to == a.n)]

    // Elections (§3.3, §3.4, §3.6, §9.6)
    | AdoptTerm(a) =>
      val me = s.nodes.get(a.n);
      [
        ("term-grows", a.term > me.term),
        ("term-was-received", me.inbox.some(p => p.term == a.term and not(p.kind.isPreVoting()))),
      ]
    | SkipTerms(a) => [("term-grows", a.term > s.nodes.get(a.n).term)]
    | PreCampaign(_) => []
    | Campaign(a) =>
      val me = s.nodes.get(a.n);
      [("pre-vote-quorum", or {
        me.role != PreCandidate,
        s.isQuorum(me, v => v == a.n or me.inbox.some(p => p.kind == PreVote and p.from == v)),
        // The leader may have transferred its leadership (§3.10).
        me.got(Append, me.term, _ => true),
      })]
    | Grant(a) =>
      val me = s.nodes.get(a.n);
      [
        ("one-vote", me.vote == 0),
        ("vote-requested", me.got(VoteRequest, me.term, p => p.from == a.candidate)),
        ("vote-up-to-date", not(me.got(VoteRequest, me.term, p =>
          p.from == a.candidate and not(p.log.isUpToDate(me.log))))),
      ]
    | Lead(a) =>
      val me = s.nodes.get(a.n);
      [
        ("candidate-leads", me.role == Candidate),
        ("vote-quorum", s.isQuorum(me, v =>
          if (v == a.n) me.hasDurableVote(me.term, v) else me.got(Vote, me.term, p => p.from == v))),
      ]
    | StepDown(_) => []

    // Replication (§3.5, §3.6.2)
    | Write(a) =>
      val me = s.nodes.get(a.n)
      val log = me.log.spliced(a.keep, a.entries)
      if (me.role == Leader) [
        ("leader-append-only", a.keep == me.log.length()),
        ("entry-of-own-term", not(a.entries.some(term => term != me.term))),
      ] else [
        ("only-follower-accepts", me.role == Follower),
        ("entries-from-leader", me.got(Append, me.term, p =>
          a.entries == [] or log.length() <= p.index)),
        ("log-matches-leader", a.entries == [] or me.got(Append, me.term, p => log.isPrefix(p.log))),
        ("truncates-only-conflicts", not(me.got(Append, me.term, p =>
          agree(me.log, p.log, a.keep + 1)))),
      ]
    | Commit(a) =>
      val me = s.nodes.get(a.n);
      [("commit-grows", a.index > me.commit)].concat(if (me.role == Leader) [
        ("commit-own-term", me.log.termAt(a.index) == me.term),
        ("commit-quorum", s.isQuorum(me, v =>
          if (v == a.n) agree(me.disk.log, me.log, a.index)
          else me.got(Ack, me.term, p => p.from == v and p.index >= a.index))),
      ] else [
        ("commit-from-leader", me.got(Append, me.term, p =>
          a.index <= p.commit and agree(me.log, p.log, a.index))),
      ])
    | Apply(a) =>
      val me = s.nodes.get(a.n);
      [
        ("apply-in-order", a.first == me.applied + 1 and a.first <= a.last),
        ("apply-committed", a.last <= me.commit),
      ]

    // Membership (§4.1, §4.3, and the correction of 2015 that requires a commit in the term)
    | Reconfigure(a) =>
      val me = s.nodes.get(a.n)
      val current = s.latestConfig(me.log);
      [
        ("only-leader-reconfigures", me.role == Leader),
        // An entry that keeps the voters, such as one that reverts `ToWitness`, changes no quorum.
        ("one-change-at-a-time", current.index <= me.commit or a.config == current.config),
        ("change-after-own-commit", me.hasOwnCommit()),
        // Two sets that differ in at most one node have no disjoint majorities.
        ("quorums-overlap", tuples(current.config.halves(), a.config.halves()).exists(((x, y)) =>
          x.union(y).size() - x.intersect(y).size() <= 1)),
      ]
    | Use(a) => [("uses-latest-config", s.latestConfig(s.nodes.get(a.n).log).config == a.config)]

    // Snapshots (§5.1)
    | Compact(a) => [("snapshot-committed", a.index <= s.nodes.get(a.n).commit)]
    | Load(a) =>
      val me = s.nodes.get(a.n);
      [("snapshot-committed", a.index <= me.commit), ("load-keeps-applied", a.index >= me.applied)]
    | Install(a) =>
      val me = s.nodes.get(a.n);
      [("snapshot-from-leader", me.got(Append, me.term, p =>
        a.log.length() <= p.commit and a.log.isPrefix(p.log)))]

    // Disks and crashes (§3.8)
    | Sync(a) =>
      val me = s.nodes.get(a.n)
      val disk = { term: a.term, vote: a.vote, log: me.disk.log.spliced(a.keep, a.entries) };
      [("writes-in-order", me.unsynced.append(me.stored()).some(m => m.isWriteOf(me.disk, disk)))]
    | Crash(_) => []
    | Restart(a) => [
        ("restart-commits-nothing", agree(s.nodes.get(a.n).disk.log, s.committed, a.commit)),
        ("apply-committed", a.applied <= a.commit),
      ]
    | ReplaceDisk(_) => []

    // Linearizable reads (§6.4)
    | BeginRead(_) => []
    | AnswerRead(a) =>
      val me = s.nodes.get(a.n)
      val reads = s.reads.select(r => r.n == a.n and r.op == a.op);
      [
        ("read-confirmed", reads.some(r => r.number <= me.confirmed)),
        // The node waits for the read index, which covers the commits of all terms up to its own.
        ("read-index", reads.some(r =>
          r.floor <= me.applied or s.committed.termAt(me.applied + 1) > me.term)),
      ]
  }

  /// The node that takes the step, or 0 for what an operator, a client or a disk does to a node.
  pure def actor(step: Step): int = match step {
    | Start(_) => 0 | Sync(_) => 0 | Crash(_) => 0 | Restart(_) => 0 | ReplaceDisk(_) => 0
    | BeginRead(_) => 0
    | Send(m) => m.from | Receive(a) => a.n | Bootstrap(a) => a.n | AdoptTerm(a) => a.n
    | SkipTerms(a) => a.n | PreCampaign(a) => a.n | Campaign(a) => a.n | Grant(a) => a.n
    | Lead(a) => a.n | StepDown(a) => a.n | Write(a) => a.n | Reconfigure(a) => a.n | Use(a) => a.n
    | Commit(a) => a.n | Apply(a) => a.n | Compact(a) => a.n | Install(a) => a.n | Load(a) => a.n
    | AnswerRead(a) => a.n
  }

  pure def rules(s: State, step: Step): Rules =
    val n = step.actor();
    [("is-up", n == 0 or s.nodes.get(n).role != Down)].concat(s.rulesOfStep(step))

  // ---- The effects ----

  pure def update(s: State, n: int, change: Node => Node): State =
    { ...s, nodes: s.nodes.setBy(n, change) }

  /// Changes state that must be persisted, and keeps the former state for a write in flight.
  pure def modify(s: State, n: int, change: Node => Node): State =
    s.update(n, me => change({ ...me, unsynced: me.unsynced.append(me.stored()) }))

  pure def packet(s: State, m: Message): Packet =
    val me = s.nodes.get(m.from)
    val echo = me.inbox.foldl(0, (round, p) =>
      if (p.term == m.term and p.kind == Append) p.round else round)
    {
      kind: m.kind, from: m.from, to: m.to, term: m.term, index: m.index, log: me.log,
      commit: me.commit, round: if (m.kind == Ack) echo else s.readCount, confirmed: me.confirmed,
    }

  pure def receive(me: Node, new: Packet): Node =
    def isSame(p) = p.from == new.from and p.term == new.term and p.kind == new.kind
    val merged = me.inbox.select(isSame).foldl(new, (p, old) => {
      ...p, log: if (p.log.isUpToDate(old.log)) p.log else old.log, index: larger(p.index, old.index),
      commit: larger(p.commit, old.commit), round: larger(p.round, old.round),
    })
    {
      ...me, inbox: me.inbox.select(p => not(isSame(p))).append(merged),
      supported: if (new.kind == PreVoteRequest and new.log.isUpToDate(me.log))
        me.supported.union(Set(new.from)) else me.supported,
      confirmed: if (new.kind == Append) larger(me.confirmed, new.confirmed) else me.confirmed,
    }

  /// A leader that has committed in its term confirms the reads that began before a round of appends
  /// to which a quorum has responded.
  pure def confirm(s: State, n: int): State =
    val me = s.nodes.get(n)
    if (me.confirmed == s.readCount or me.role != Leader or not(me.hasOwnCommit())) s
    else s.update(n, _ => { ...me, confirmed:
      me.inbox.foldl(Set(s.readCount), (rounds, p) => rounds.union(Set(p.round)))
        .fold(me.confirmed, (best, round) =>
          if (round > best and s.isQuorum(me, v =>
            v == n or me.got(Ack, me.term, p => p.from == v and p.round >= round))) round else best)
    })

  pure def withCommit(s: State, n: int, index: int): State =
    val me = s.nodes.get(n)
    val advanced = s.update(n, _ => { ...me, commit: index })
    if (index <= s.committed.length() or index > me.log.length()) advanced
    else { ...advanced, committed: me.log.slice(0, index), commitTerm: larger(s.commitTerm, me.term) }

  pure def after(s: State, step: Step): State = match step {
    | Start(a) => {
        ...s, nodes: a.nodes.mapBy(_ => booted({ term: 0, vote: 0, log: [] })),
        initial: { voters: a.voters, outgoing: Set() },
      }
    | Bootstrap(a) =>
      s.modify(a.n, me => { ...me, term: larger(me.term, a.log.lastTerm()), log: a.log })
        .withCommit(a.n, a.log.length())
    | Send(m) =>
      val sent = { ...s, net: s.net.put(m.id, s.packet(m)) }
      if (m.kind != PreVote) sent
      else sent.update(m.from, me => { ...me, supported: me.supported.exclude(Set(m.to)) })
    | Receive(a) => s.update(a.n, me => me.receive(s.net.get(a.id))).confirm(a.n)
    | AdoptTerm(a) => s.modify(a.n, me => { ...me, role: Follower, term: a.term, vote: 0 })
    | SkipTerms(a) => s.modify(a.n, me => { ...me, term: a.term, vote: 0 })
    | PreCampaign(a) => s.update(a.n, me =>
        { ...me, role: PreCandidate, inbox: me.inbox.select(p => p.kind != PreVote) })
    | Campaign(a) => s.modify(a.n, me => { ...me, role: Candidate, term: me.term + 1, vote: a.n })
    | Grant(a) => s.modify(a.n, me => { ...me, vote: a.candidate })
    | Lead(a) => {
        ...s.update(a.n, me => { ...me, role: Leader, wonTerm: me.term }),
        elected: s.elected.union(Set({ term: s.nodes.get(a.n).term, n: a.n })),
      }
    | StepDown(a) => s.update(a.n, me => { ...me, role: Follower })
    | Write(a) => s.modify(a.n, me => { ...me, log: me.log.spliced(a.keep, a.entries) })
    | Reconfigure(a) =>
      val me = s.nodes.get(a.n)
      val entry = { index: me.log.length() + 1, term: me.term, config: a.config }
      { ...s, configs: s.configs.append(entry) }
        .modify(a.n, old => { ...old, log: old.log.append(old.term) }).confirm(a.n)
    | Use(_) => s
    | Commit(a) => s.withCommit(a.n, a.index).confirm(a.n)
    | Apply(a) => s.update(a.n, me => { ...me, applied: a.last })
    | Compact(_) => s
    // A log that already contains the snapshot keeps its later entries.
    | Install(a) => s.modify(a.n, me => {
        ...me, log: if (a.log.isPrefix(me.log)) me.log else a.log,
        commit: larger(me.commit, a.log.length()),
      })
    | Load(a) => s.update(a.n, me => { ...me, applied: a.index })
    | Sync(a) => s.update(a.n, me =>
        val disk = { term: a.term, vote: a.vote, log: me.disk.log.spliced(a.keep, a.entries) }
        {
          ...me, disk: disk,
          unsynced: me.unsynced.foldl([], (rest, m) =>
            if (rest.length() > 0 or m.isWriteOf(me.disk, disk)) rest.append(m) else rest),
          // No response of a term before the previous write can still be waiting for the disk.
          inbox: me.inbox.select(p => p.term >= me.disk.term or p.kind.isPreVoting()),
        })
    // The writes in flight may still reach the disk.
    | Crash(a) => {
        ...s.update(a.n, me => { ...me, role: Down, commit: 0, inbox: [] }),
        reads: s.reads.select(r => r.n != a.n),
      }
    | Restart(a) => s.update(a.n, me => { ...booted(me.disk), commit: a.commit, applied: a.applied })
    | ReplaceDisk(a) => s.update(a.n, _ => { ...booted(a.disk), role: Down })
    | BeginRead(a) =>
      val read = { n: a.n, op: a.op, number: s.readCount + 1, floor: s.committed.length() }
      { ...s, reads: s.reads.append(read), readCount: read.number }.confirm(a.n)
    | AnswerRead(a) =>
      def isIt(r) = r.n == a.n and r.op == a.op
      val isFresh = s.reads.some(r => isIt(r) and r.floor <= s.nodes.get(a.n).applied)
      { ...s, reads: s.reads.select(r => not(isIt(r))), hasStaleRead: s.hasStaleRead or not(isFresh) }
  }

  // ---- What the rules achieve (Figure 3.2 of the thesis, and §6.4) ----

  pure def invariants(s: State): Rules =
    def everyNode(test) = s.nodes.keys().forall(n => test(s.nodes.get(n)));
    [
      ("election-safety", s.elected.map(e => e.term).size() == s.elected.size()),
      ("leader-completeness", everyNode(me =>
        me.role != Leader or me.term < s.commitTerm or s.committed.isPrefix(me.log))),
      ("state-machine-safety", everyNode(me => agree(me.log, s.committed, me.commit))),
      ("read-freshness", not(s.hasStaleRead)),
    ]

  /// The names of the rules that do not hold, other than those that are switched `off`.
  pure def broken(list: Rules, off: Set[str]): List[str] =
    list.foldl([], (names, rule) => if (rule._2 or off.contains(rule._1)) names else names.append(rule._1))
}
