//! All commands of `raft-sim`, for openraft 0.10.

mod network;
mod storage;
mod types;

use std::{collections::BTreeSet, process::ExitCode, sync::Arc};

use openraft10::{
    Config, EmptyNode, Raft, ReadPolicy, ServerState, SnapshotPolicy,
    async_runtime::WatchReceiver,
    errors::{ClientWriteError, RaftError},
};
use raft_sim_openraft::{Metrics, Settings, Store};
use raft_sim_tokio::{
    AsyncRaft, Bytes, Liberties, MessageLabel, Node, NodeId, Outcome, Status, random, system,
};
use tokio::sync::Mutex;

use self::{
    network::{Dialer, Reply, Request},
    storage::Disk,
    types::{Command, SeededTokio, Types},
};

fn main() -> ExitCode {
    raft_sim::cli::main(&[system::<Openraft>("openraft-0.10")])
}

struct Openraft {
    raft: Raft<Types, Disk>,
    store: Store,
    /// Held during a membership change.
    changing: Mutex<()>,
}

impl AsyncRaft for Openraft {
    type Request = Request;
    type Reply = Reply;

    fn declare(liberties: &mut Liberties) {
        liberties.members_only = true;
        liberties.ballots = true;
        liberties.drops_conflicting_log = true;
        liberties.inherits_commit = true;
    }

    async fn start(node: Node<Request, Reply>) -> Result<Self, String> {
        let settings = Settings::of(&node.plan);
        let config = Config {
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
        let config = config.validate().map_err(|error| error.to_string())?;

        let store = Store::new(&node);
        let dialer = Dialer { network: node.network, store: store.clone() };
        let disk = Disk(store.clone());
        let raft = Raft::new(node.id.0, Arc::new(config), dialer, disk.clone(), disk);
        let raft = SeededTokio::scope(random(), raft).await;
        Ok(Self { raft: raft.map_err(|error| error.to_string())?, store, changing: Mutex::new(()) })
    }

    async fn serve(&self, from: NodeId, request: Request) -> Option<(MessageLabel, Reply)> {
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
        self.raft.ensure_linearizable(ReadPolicy::ReadIndex).await.is_ok()
    }

    async fn reconfigure(&self, voters: Vec<NodeId>) {
        let voters: BTreeSet<u64> = voters.into_iter().map(|voter| voter.0).collect();
        let current = self.raft.metrics().borrow_watched().membership_config.voter_ids().collect();
        for voter in voters.difference(&current) {
            if self.raft.add_learner(*voter, EmptyNode {}, true).await.is_err() {
                return;
            }
        }

        // A change during a joint configuration can add a third set of voters, which the simulator
        // cannot store. Complete the earlier change instead.
        let Ok(_only_change) = self.changing.try_lock() else { return };
        let effective =
            self.raft.with_raft_state(|state| state.membership_state.effective().clone());
        let Ok(effective) = effective.await else { return };
        let voters = match &effective.membership().get_joint_config()[..] {
            [old, new] if voters != *old => new.clone(),
            _ => voters,
        };
        let _may_fail = self.raft.change_membership(voters, false).await;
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
