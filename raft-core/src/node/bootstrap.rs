//! Bootstrapping of a new group on an empty disk (thesis §4.4).
//!
//! A group starts from a synthetic snapshot that contains a log position, the members, the settings
//! and optionally initial data. One write publishes it, like any other snapshot. The cluster id is
//! a hash of the bootstrap arguments, so nodes that bootstrap with equal arguments form the same
//! group. Bootstrapping records no vote: even a sole member wins a normal election.

use crate::{
    base::identity::{mint, words_of},
    error::Rejected,
    input::{Changed, Input},
    node::{Node, lifecycle::operation},
    requests::group::{Bootstrap, BootstrapError, Leftover, Unfit},
    snapshot::meta::SnapshotMeta,
    types::{
        ClusterId, Incarnation, Instant, Lifecycle, LogIndex, NUMBER_MAX, NodeId, OperationTicket,
        RecoveryEpoch, Term,
    },
};

/// The seed of the hash that yields a cluster id.
const CLUSTER_ID_SEED: u64 = u64::from_be_bytes(*b"cluster\0");

impl Node {
    /// Bootstraps a new group on this node, whose disk must be empty.
    ///
    /// Either bootstrap one node and add the others with [`Node::change`], or bootstrap every
    /// initial voter with identical arguments. Nodes bootstrapped with different arguments get
    /// different cluster ids and reject each other's messages. A disk still counts as empty if it has
    /// only learned a term from the group with these arguments.
    ///
    /// The node is a member as soon as this returns. Once the initial snapshot is durable,
    /// `Output::OperationEnded` reports the returned ticket together with the snapshot's index. The
    /// node also emits `Output::InstallSnapshot`, even for an empty state machine, and applies
    /// nothing until the driver has acknowledged it.
    ///
    /// # Errors
    /// Returns a [`BootstrapError`] if the node is not running, its disk is not empty, the
    /// arguments are invalid, this node is not a data voter in the configuration, or too many
    /// operations are pending. The node is unchanged.
    pub fn bootstrap(
        &mut self,
        now: Instant,
        bootstrap: Bootstrap,
    ) -> Result<OperationTicket, BootstrapError> {
        self.check_bootstrap(&bootstrap)?;
        let result = self.step(now, Input::Bootstrap(alloc::boxed::Box::new(bootstrap)));
        operation(result).ok_or(BootstrapError::Busy)
    }

    fn check_bootstrap(&self, bootstrap: &Bootstrap) -> Result<(), BootstrapError> {
        let lifecycle = self.lifecycle();
        if lifecycle != Lifecycle::Running {
            return Err(BootstrapError::WrongRole(lifecycle));
        }
        if !self.configuration.is_blank() {
            return Err(BootstrapError::AlreadyBootstrapped);
        }
        if let Some(leftover) = self.leftover_state(bootstrap) {
            return Err(BootstrapError::NotEmpty(leftover));
        }

        self.check_bootstrap_arguments(bootstrap).map_err(BootstrapError::InvalidConfig)?;
        if !bootstrap.configuration.seat(self.hard.node).may_lead() {
            return Err(BootstrapError::SelfNotVoter);
        }
        if self.requests.operations.is_full() { Err(BootstrapError::Busy) } else { Ok(()) }
    }

    fn leftover_state(&self, bootstrap: &Bootstrap) -> Option<Leftover> {
        let hard = &self.hard;
        // The group's leader may reach an initial voter first, and then fail before it has sent the
        // snapshot. The group would lack this node's vote.
        let has_only_learned_term =
            hard.cluster == self.cluster_id(bootstrap) && hard.vote.is_none();

        // There is no need to check for a log or snapshot, because either implies a configuration.
        if hard.term > Term::ZERO && !has_only_learned_term {
            return Some(Leftover::Term(hard.term));
        }
        (hard.epoch != RecoveryEpoch::default()).then_some(Leftover::Epoch(hard.epoch))
    }

    fn check_bootstrap_arguments(&self, bootstrap: &Bootstrap) -> Result<(), Unfit> {
        let configuration = &bootstrap.configuration;
        if configuration.is_blank() {
            return Err(Unfit::Blank);
        }
        if configuration.is_joint() {
            return Err(Unfit::Joint);
        }
        if !configuration.parts().recoveries.is_empty() {
            return Err(Unfit::Recoveries);
        }

        let listed = configuration.incarnation(self.hard.node);
        if listed != Incarnation::NONE && listed != self.hard.incarnation {
            return Err(Unfit::Incarnation(listed));
        }
        let voters = configuration.voters();
        let lacks_incarnation =
            |node: &&NodeId| configuration.incarnation(**node) == Incarnation::NONE;
        if voters.len() > 1
            && let Some(node) = voters.iter().find(lacks_incarnation)
        {
            return Err(Unfit::Life(*node));
        }

        let position = bootstrap.position;
        if position.term == Term::ZERO
            || position.index == LogIndex::ZERO
            || position.term.0 >= NUMBER_MAX
            || position.index.0 >= NUMBER_MAX
        {
            return Err(Unfit::Position(position));
        }
        if bootstrap.size_bytes == SnapshotMeta::SIZE_UNKNOWN {
            return Err(Unfit::SizeUnknown);
        }

        let settings = bootstrap.settings.unwrap_or_else(|| self.options.settings());
        settings.validate(&self.options).map_err(Unfit::Settings)
    }

    fn cluster_id(&self, bootstrap: &Bootstrap) -> ClusterId {
        let Bootstrap { position, digest, size_bytes, .. } = *bootstrap;
        let configuration = bootstrap.configuration.encode();
        let settings = bootstrap.settings.unwrap_or_else(|| self.options.settings()).encode();

        let numbers = [self.hard.group.0, position.term.0, position.index.0, digest, size_bytes];
        let words = numbers.into_iter().chain(words_of(&configuration)).chain(words_of(&settings));
        ClusterId(mint(CLUSTER_ID_SEED, words))
    }

    pub(crate) fn on_bootstrap(&mut self, bootstrap: Bootstrap) -> Result<(), Rejected> {
        self.check_bootstrap(&bootstrap).map_err(|_| Rejected::BootstrapRefused)?;
        assert!(self.hard.vote.is_none(), "a node has not voted before bootstrap");

        let cluster = self.cluster_id(&bootstrap);
        let Bootstrap { configuration, position, settings, stage, digest, size_bytes } = bootstrap;
        self.hard.change(&mut self.writes).cluster = cluster;
        if self.hard.term < position.term {
            let hard = self.hard.change(&mut self.writes);
            hard.settle_disk(self.now);
            hard.term = position.term;
            self.changed(Changed::TERM);
        }

        let settings = settings.unwrap_or_else(|| self.options.settings());
        let machine_id = self.options.machine_id;
        let mut meta = SnapshotMeta::empty(position, configuration, settings, machine_id);
        meta.digest = digest;
        meta.size_bytes = size_bytes;

        self.begin_until_durable(position.index);
        self.publish_snapshot(stage, meta);
        self.last_label = Some(0);

        if !self.has_other_voters() {
            // A sole voter need not wait for an election timeout.
            self.election.expire_at(self.now);
        }
        Ok(())
    }
}
