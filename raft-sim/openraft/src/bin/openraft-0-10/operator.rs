//! Carries out the requests of an operator. The simulator does not ask whether they have succeeded.

use std::collections::BTreeSet;

use openraft10::{ChangeMembers, EmptyNode, Raft, async_runtime::WatchReceiver};
use raft_sim_openraft::Store;
use raft_sim_tokio::{OperatorRequest, random};
use tokio::sync::Mutex;

use crate::{storage::Disk, types::Types};

pub struct Operator {
    raft: Raft<Types, Disk>,
    store: Store,
    /// Held during a change of the voters.
    changing: Mutex<()>,
}

impl Operator {
    pub fn new(raft: Raft<Types, Disk>, store: Store) -> Self {
        Self { raft, store, changing: Mutex::new(()) }
    }

    pub async fn carry_out(&self, request: OperatorRequest) {
        let trigger = self.raft.trigger();
        match request {
            OperatorRequest::AddLearner(node) => {
                let _may_fail = self.raft.add_learner(node.0, EmptyNode {}, false).await;
            }
            OperatorRequest::RemoveLearner(node) => {
                let removal = ChangeMembers::RemoveNodes([node.0].into());
                let _may_fail = self.raft.change_membership(removal, false).await;
            }
            OperatorRequest::Promote(node) => {
                self.change_voters(&self.voters() | &[node.0].into(), true).await;
            }
            OperatorRequest::Demote(node) => {
                self.change_voters(&self.voters() - &[node.0].into(), true).await;
            }
            OperatorRequest::Transfer(node) => {
                let _may_fail = trigger.transfer_leader(node.0).await;
            }
            OperatorRequest::Campaign => {
                let _may_fail = trigger.elect(random().is_multiple_of(2)).await;
            }
            // The simulator has no snapshot of an empty state machine.
            OperatorRequest::TakeSnapshot if self.store.applied().is_some() => {
                let _may_fail = trigger.snapshot().await;
                let _may_fail = trigger.purge_log(self.store.storage.applied().index.0).await;
            }
            _ => {}
        }
    }

    /// Adds the new ones of `voters` as learners, and then makes exactly `voters` the voters.
    pub async fn replace_voters(&self, voters: BTreeSet<u64>) {
        for voter in &voters - &self.voters() {
            if self.raft.add_learner(voter, EmptyNode {}, true).await.is_err() {
                return;
            }
        }
        self.change_voters(voters, false).await;
    }

    fn voters(&self) -> BTreeSet<u64> {
        self.raft.metrics().borrow_watched().membership_config.voter_ids().collect()
    }

    async fn change_voters(&self, voters: BTreeSet<u64>, keeps_learners: bool) {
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
        let _may_fail = self.raft.change_membership(voters, keeps_learners).await;
    }
}
