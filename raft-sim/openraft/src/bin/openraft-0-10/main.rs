//! All commands of `raft-sim`, for openraft 0.10.

mod habits;
mod network;
mod operator;
mod pipeline;
mod storage;
mod types;

use std::{process::ExitCode, sync::Arc, time::Duration};

use openraft10::{
    Config, Raft, ReadPolicy, ServerState, SnapshotPolicy,
    async_runtime::WatchReceiver,
    errors::{ClientWriteError, RaftError},
};
use raft_sim_openraft::{Metrics, Settings, Store};
use raft_sim_tokio::{
    AsyncRaft, Bytes, Liberties, MessageLabel, Node, NodeId, OperatorRequest, Outcome, Status,
    random, system,
};
use tokio::time::timeout;

use self::{
    habits::Habits,
    network::{Dialer, Reply, Request},
    operator::Operator,
    pipeline::Arrivals,
    storage::Disk,
    types::{Command, SeededTokio, Types},
};

fn main() -> ExitCode {
    raft_sim::cli::main(&[
        system::<Openraft<false>>("openraft-0.10"),
        system::<Openraft<true>>("openraft-0.10-varied"),
    ])
}

/// A node. With `IS_VARIED`, each start samples the options that the plan does not set.
struct Openraft<const IS_VARIED: bool> {
    raft: Raft<Types, Disk>,
    store: Store,
    dialer: Dialer,
    operator: Operator,
    arrivals: Arrivals,
    read_timeout: Duration,
}

impl<const IS_VARIED: bool> Openraft<IS_VARIED> {
    async fn read_as_leader(&self) -> Option<()> {
        let uses_lease = self.dialer.habits.reads_by_lease;
        let policy = if uses_lease { ReadPolicy::LeaseRead } else { ReadPolicy::ReadIndex };
        let linearizer = self.raft.get_local_read_linearizer(policy).await.ok()?;
        linearizer.await_ready(&self.raft).await.ok().map(drop)
    }
}

impl<const IS_VARIED: bool> AsyncRaft for Openraft<IS_VARIED> {
    type Request = Request;
    type Reply = Reply;

    const FOLLOWERS_READ: bool = true;
    const HAS_OPERATOR: bool = true;

    fn declare(liberties: &mut Liberties) {
        liberties.members_only = true;
        liberties.ballots = true;
        liberties.drops_conflicting_log = true;
        liberties.inherits_commit = true;
        liberties.reads_by_lease = IS_VARIED;
    }

    async fn start(node: Node<Request, Reply>) -> Result<Self, String> {
        let settings = Settings::of(&node.plan);
        let mut config = Config {
            election_timeout_min: settings.election_min_ms,
            election_timeout_max: settings.election_max_ms,
            heartbeat_interval: settings.heartbeat_ms,
            max_payload_entries: settings.append_entries,
            snapshot_policy: settings
                .snapshot_entries
                .map_or(SnapshotPolicy::Never, SnapshotPolicy::LogsSinceLast),
            max_in_snapshot_log_to_keep: settings.kept_entries,
            enable_pre_vote: Some(node.plan.knobs.pre_vote),
            ..Config::default()
        };
        let habits = if IS_VARIED { Habits::sample(&mut config) } else { Habits::default() };
        let config = config.validate().map_err(|error| error.to_string())?;

        let store = Store::new(&node);
        let dialer = Dialer { network: node.network, store: store.clone(), habits };
        let disk = Disk::new(store.clone(), habits);
        let raft = Raft::new(node.id.0, Arc::new(config), dialer.clone(), disk.clone(), disk);
        let raft = SeededTokio::scope(random(), raft).await.map_err(|error| error.to_string())?;
        Ok(Self {
            operator: Operator::new(raft.clone(), store.clone()),
            arrivals: Arrivals::default(),
            read_timeout: Duration::from_millis(2 * settings.election_max_ms),
            raft,
            store,
            dialer,
        })
    }

    async fn serve(&self, from: NodeId, request: Request) -> Option<(MessageLabel, Reply)> {
        if let Request::Append(_, Some(link)) = request {
            self.arrivals.await_turn(link).await?;
        }
        request.serve(&self.raft, from).await
    }

    async fn write(&self, command: Bytes) -> Outcome {
        match self.raft.client_write(Command(command)).await {
            Ok(_) => Outcome::Applied,
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => Outcome::Rejected,
            Err(_) => Outcome::Unknown,
        }
    }

    async fn read(&self) -> bool {
        let leader = self.raft.metrics().borrow_watched().current_leader;
        let Some(leader) = leader else { return false };
        if leader == *self.raft.node_id() {
            return self.read_as_leader().await.is_some();
        }

        let read = async {
            let linearizer = self.dialer.read_index(NodeId(leader)).await?;
            linearizer.await_ready(&self.raft).await.ok()
        };
        matches!(timeout(self.read_timeout, read).await, Ok(Some(_)))
    }

    async fn reconfigure(&self, voters: Vec<NodeId>) {
        self.operator.replace_voters(voters.into_iter().map(|voter| voter.0).collect()).await;
    }

    async fn operate(&self, request: OperatorRequest) {
        self.operator.carry_out(request).await;
    }

    fn status(&self) -> Status {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        if let Err(error) = &metrics.running_state
            && !self.store.has_failed()
        {
            panic!("openraft has stopped: {error}");
        }

        self.store.status(Metrics {
            vote: types::vote_state(metrics.vote),
            last_index: metrics.last_log_index,
            is_passive: matches!(metrics.state, ServerState::Follower | ServerState::Learner),
            members: types::members(metrics.membership_config.membership()),
        })
    }
}
