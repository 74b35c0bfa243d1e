//! A Raft library with fixed voters and without snapshots. It knows nothing of the simulator.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::{
    sync::{Mutex, Notify, watch},
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

const HEARTBEATS_PER_ELECTION_TIMEOUT: u32 = 3;

/// An entry of the log. It has no command if it opens a term or orders a read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Record {
    pub(crate) term: u64,
    pub(crate) index: u64,
    pub(crate) command: Option<Vec<u8>>,
}

#[derive(Clone, Debug)]
pub(crate) enum Request {
    Vote { term: u64, last_term: u64, last: u64 },
    Append { term: u64, previous_term: u64, previous: u64, records: Vec<Record>, commit: u64 },
}

#[derive(Clone, Debug)]
pub(crate) enum Reply {
    Vote { term: u64, is_granted: bool },
    Append { term: u64, matched: Option<u64> },
}

/// The contents of the disk.
pub(crate) struct Stored {
    pub(crate) term: u64,
    pub(crate) vote: Option<u64>,
    pub(crate) log: Vec<Record>,
}

/// The disk, the state machine and the network that an application provides.
pub(crate) trait Environment: Send + Sync + 'static {
    fn load(&self) -> Stored;
    fn save_vote(&self, term: u64, vote: Option<u64>) -> impl Future<Output = ()> + Send;
    fn save_log(&self, after: u64, records: &[Record]) -> impl Future<Output = ()> + Send;
    fn apply(&self, records: &[Record]) -> impl Future<Output = ()> + Send;
    fn call(&self, to: u64, request: Request) -> impl Future<Output = Reply> + Send;
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Metrics {
    pub(crate) term: u64,
    pub(crate) is_leader: bool,
    pub(crate) commit: u64,
    applied: u64,
}

struct State {
    vote: Option<u64>,
    /// Starts with a placeholder for index 0.
    log: Vec<Record>,
    /// On a leader, the last index that each voter has acknowledged.
    matched: BTreeMap<u64, u64>,
    /// When this node last received an append from its leader or granted a vote.
    last_contact: Instant,
}

impl State {
    fn last(&self) -> &Record {
        &self.log[self.log.len() - 1]
    }

    fn has(&self, term: u64, index: u64) -> bool {
        self.log.get(index as usize).is_some_and(|record| record.term == term)
    }
}

pub(crate) struct Raft<E> {
    id: u64,
    voters: Vec<u64>,
    election_timeout: Duration,
    environment: E,
    /// Held during each write, so that no task acts on a state that is not durable.
    state: Mutex<State>,
    metrics: watch::Sender<Metrics>,
    appended: Notify,
    applied: Notify,
}

impl<E: Environment> Raft<E> {
    pub(crate) fn start(
        id: u64,
        voters: Vec<u64>,
        election_timeout: Duration,
        random: fn() -> u64,
        environment: E,
    ) -> Arc<Self> {
        let Stored { term, vote, mut log } = environment.load();
        log.insert(0, Record::default());
        let state = State { vote, log, matched: BTreeMap::new(), last_contact: Instant::now() };

        let raft = Arc::new(Self {
            id,
            voters,
            election_timeout,
            environment,
            state: Mutex::new(state),
            metrics: watch::Sender::new(Metrics { term, ..Metrics::default() }),
            appended: Notify::new(),
            applied: Notify::new(),
        });
        tokio::spawn(Arc::clone(&raft).run_election_timer(random));
        tokio::spawn(Arc::clone(&raft).apply_commits());
        raft
    }

    pub(crate) fn metrics(&self) -> Metrics {
        *self.metrics.borrow()
    }

    /// Returns whether `command` has been applied. If not, it never will be.
    pub(crate) async fn propose(&self, command: Option<Vec<u8>>) -> bool {
        let mut state = self.state.lock().await;
        let Metrics { term, is_leader: true, .. } = self.metrics() else { return false };
        let index = self.append(&mut state, command).await;
        drop(state);

        loop {
            let applied = self.applied.notified();
            if self.metrics().applied >= index {
                return self.state.lock().await.has(term, index);
            }
            applied.await;
        }
    }

    pub(crate) async fn handle(&self, from: u64, request: Request) -> Reply {
        let state = &mut *self.state.lock().await;
        let (Request::Vote { term, .. } | Request::Append { term, .. }) = request;
        let is_current = self.observe_term(state, term).await;
        let term = self.metrics().term;

        match request {
            Request::Vote { last_term, last, .. } => {
                let is_up_to_date = (last_term, last) >= (state.last().term, state.last().index);
                let can_vote = state.vote.is_none_or(|candidate| candidate == from);
                let is_granted = is_current && is_up_to_date && can_vote;

                if is_granted {
                    self.vote(state, term, Some(from)).await;
                    state.last_contact = Instant::now();
                }
                Reply::Vote { term, is_granted }
            }
            Request::Append { previous_term, previous, records, commit, .. } => {
                if is_current {
                    state.last_contact = Instant::now();
                }
                if !is_current || !state.has(previous_term, previous) {
                    return Reply::Append { term, matched: None };
                }

                // Skip the records that the log has, so that a delayed append truncates nothing.
                let known = records
                    .iter()
                    .take_while(|record| state.has(record.term, record.index))
                    .count();
                self.store(state, &records[known..]).await;

                let matched = previous + records.len() as u64;
                self.commit(commit.min(matched));
                Reply::Append { term, matched: Some(matched) }
            }
        }
    }

    /// Adopts `term` if it is newer, and returns whether it is the current one.
    async fn observe_term(&self, state: &mut State, term: u64) -> bool {
        if term > self.metrics().term {
            self.vote(state, term, None).await;
        }
        term == self.metrics().term
    }

    /// Steps down if this node is the leader, and persists `term` and `vote`.
    async fn vote(&self, state: &mut State, term: u64, vote: Option<u64>) {
        state.vote = vote;
        self.metrics.send_modify(|metrics| {
            metrics.term = term;
            metrics.is_leader = false;
        });
        self.environment.save_vote(term, vote).await;
    }

    /// Persists `records`, which replace the log from their first index on.
    async fn store(&self, state: &mut State, records: &[Record]) {
        let Some(first) = records.first() else { return };
        state.log.truncate(first.index as usize);
        state.log.extend_from_slice(records);
        self.environment.save_log(first.index - 1, records).await;
    }

    fn commit(&self, index: u64) {
        self.metrics.send_modify(|metrics| metrics.commit = metrics.commit.max(index));
    }

    async fn apply_commits(self: Arc<Self>) {
        let mut updates = self.metrics.subscribe();
        while updates.wait_for(|metrics| metrics.applied < metrics.commit).await.is_ok() {
            let Metrics { applied, commit, .. } = self.metrics();
            let records =
                self.state.lock().await.log[applied as usize + 1..=commit as usize].to_vec();
            self.environment.apply(&records).await;

            self.metrics.send_modify(|metrics| metrics.applied = commit);
            self.applied.notify_waiters();
        }
    }

    async fn run_election_timer(self: Arc<Self>, random: fn() -> u64) {
        loop {
            // Wait for one to two election timeouts at random, so that split votes are rare.
            let started_at = Instant::now();
            let percent = 100 + (random() % 100) as u32;
            sleep(self.election_timeout * percent / 100).await;

            let mut state = self.state.lock().await;
            if state.last_contact <= started_at && !self.metrics().is_leader {
                let term = self.metrics().term + 1;
                self.vote(&mut state, term, Some(self.id)).await;

                let request =
                    Request::Vote { term, last_term: state.last().term, last: state.last().index };
                tokio::spawn(Arc::clone(&self).campaign(term, request));
            }
        }
    }

    fn peers(&self) -> impl Iterator<Item = u64> {
        self.voters.iter().copied().filter(|voter| *voter != self.id)
    }

    async fn call(self: Arc<Self>, peer: u64, request: Request) -> Option<Reply> {
        let reply =
            timeout(self.election_timeout, self.environment.call(peer, request)).await.ok()?;
        let (Reply::Vote { term, .. } | Reply::Append { term, .. }) = reply;
        self.observe_term(&mut *self.state.lock().await, term).await;
        Some(reply)
    }

    async fn campaign(self: Arc<Self>, term: u64, request: Request) {
        let mut replies: JoinSet<_> =
            self.peers().map(|peer| Arc::clone(&self).call(peer, request.clone())).collect();
        let mut votes = 1; // The candidate's own vote.
        while 2 * votes <= self.voters.len() {
            let Some(reply) = replies.join_next().await else { return };
            votes += usize::from(matches!(reply, Ok(Some(Reply::Vote { is_granted: true, .. }))));
        }
        replies.detach_all(); // Aborting a call could interrupt its write of a newer term.

        let mut state = self.state.lock().await;
        if self.metrics().term == term {
            self.metrics.send_modify(|metrics| metrics.is_leader = true);
            state.matched.clear();

            let first = self.append(&mut state, None).await;
            for peer in self.peers() {
                tokio::spawn(Arc::clone(&self).replicate(peer, term, first - 1));
            }
        }
    }

    async fn append(&self, state: &mut State, command: Option<Vec<u8>>) -> u64 {
        let index = state.last().index + 1;
        self.store(state, &[Record { term: self.metrics().term, index, command }]).await;
        self.acknowledge(state, self.id, index);
        self.appended.notify_waiters();
        index
    }

    fn acknowledge(&self, state: &mut State, voter: u64, index: u64) {
        state.matched.insert(voter, index);
        let mut indexes: Vec<u64> = state.matched.values().copied().collect();
        indexes.sort_unstable();

        // Counting replicas commits only entries of the current term (Raft paper, section 5.4.2).
        let quorum_index = indexes.into_iter().nth_back(self.voters.len() / 2);
        if let Some(index) = quorum_index.filter(|index| state.has(self.metrics().term, *index)) {
            self.commit(index);
        }
    }

    async fn replicate(self: Arc<Self>, peer: u64, term: u64, mut previous: u64) {
        let mut state = self.state.lock().await;
        while self.metrics().term == term {
            let previous_term = state.log[previous as usize].term;
            let records = state.log[previous as usize + 1..].to_vec();
            let request = Request::Append {
                term,
                previous_term,
                previous,
                records,
                commit: self.metrics().commit,
            };
            // Subscribe under the lock, so that no append during the call is missed.
            let appended = self.appended.notified();
            drop(state);

            match Arc::clone(&self).call(peer, request).await {
                Some(Reply::Append { matched: Some(matched), .. }) => {
                    previous = matched;
                    let mut state = self.state.lock().await;
                    if self.metrics().term == term {
                        self.acknowledge(&mut state, peer, matched);
                    }
                    drop(state);

                    let interval = self.election_timeout / HEARTBEATS_PER_ELECTION_TIMEOUT;
                    let _is_heartbeat = timeout(interval, appended).await;
                }
                // The peer rejected the append. Retry from an earlier index.
                Some(_) => previous /= 2,
                None => {}
            }
            state = self.state.lock().await;
        }
    }
}
