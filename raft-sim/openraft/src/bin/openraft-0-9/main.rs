//! All commands of `raft-sim`, for openraft 0.9.

mod network;
mod runtime;
mod storage;
mod types;

use std::{collections::BTreeSet, process::ExitCode, sync::Arc};

use openraft9::{Config, EmptyNode, Raft, ServerState, SnapshotPolicy};
use raft_sim_openraft::{Metrics, Settings, Store};
use raft_sim_tokio::{
    AsyncRaft, Bytes, Liberties, MessageLabel, Node, NodeId, Outcome, Status, system,
};

use self::{
    network::{Dialer, Reply, Request},
    storage::Disk,
    types::Types,
};

fn main() -> ExitCode {
    raft_sim::cli::main(&[
        system::<Openraft<true>>("openraft-0.9"),
        system::<Openraft<false>>("openraft-0.9-minimal"),
    ])
}

struct Openraft<const HAS_CAREFUL_STORE: bool> {
    raft: Raft<Types>,
    store: Store,
}

impl<const HAS_CAREFUL_STORE: bool> AsyncRaft for Openraft<HAS_CAREFUL_STORE> {
    type Request = Request;
    type Reply = Reply;

    fn declare(liberties: &mut Liberties) {
        liberties.members_only = true;
        liberties.ballots = true;
        liberties.drops_conflicting_log = true;
        liberties.joint_changes = true;
        liberties.resumes_term = true;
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
            ..Config::default()
        };
        let config = config.validate().map_err(|error| error.to_string())?;

        let store = Store::new(&node);
        let dialer = Dialer { network: node.network, store: store.clone() };
        let disk = Disk::new(store.clone(), HAS_CAREFUL_STORE);
        let raft = Raft::new(node.id.0, Arc::new(config), dialer, disk.clone(), disk).await;
        Ok(Self { raft: raft.map_err(|error| error.to_string())?, store })
    }

    async fn serve(&self, from: NodeId, request: Request) -> Option<(MessageLabel, Reply)> {
        request.serve(&self.raft, from).await
    }

    async fn write(&self, command: Bytes) -> Outcome {
        match self.raft.client_write(command).await {
            Ok(_) => Outcome::Applied,
            // `ForwardToLeader` is also the result for a truncated entry, which another node may commit.
            Err(_) => Outcome::Unknown,
        }
    }

    async fn read(&self) -> bool {
        self.raft.ensure_linearizable().await.is_ok()
    }

    async fn reconfigure(&self, voters: Vec<NodeId>) {
        let voters: BTreeSet<u64> = voters.into_iter().map(|voter| voter.0).collect();
        let current = self.raft.metrics().borrow().membership_config.voter_ids().collect();
        for voter in voters.difference(&current) {
            if self.raft.add_learner(*voter, EmptyNode {}, true).await.is_err() {
                return;
            }
        }
        let _may_fail = self.raft.change_membership(voters, false).await;
    }

    fn status(&self) -> Status {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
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
