//! The traits of a state machine that the runtime can replicate.

use raft_core::rsm::{Applying, Machine};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// A value that can be sent between threads and over the network.
pub trait Message: Serialize + DeserializeOwned + Send + 'static {}

impl<T: Serialize + DeserializeOwned + Send + 'static> Message for T {}

/// A state machine whose commands, queries and results can be sent over the network.
///
/// Every [`Machine`] implements this trait if these four types implement serde's traits, and if its
/// commands and queries implement `Clone`, which is needed to retry them.
pub trait Replicated:
    Machine<Command: Message + Clone, Query: Message + Clone, Reply: Message, Answer: Message> + 'static
{
}

impl<M> Replicated for M where
    M: Machine<Command: Message + Clone, Query: Message + Clone, Reply: Message, Answer: Message>
        + 'static
{
}

/// The application version from which the group of all hosts replicates the catalogue of groups.
pub(crate) const CATALOGUE_VERSION: u32 = 2;
/// The newest application version of the group of all hosts. From this version, the catalogue places groups,
/// creates a group without the hosts that are down, and records the preferred hosts.
pub(crate) const HOSTS_VERSION: u32 = 3;

/// Stands in for any state machine in requests that carry none of its values.
#[derive(Serialize, Deserialize)]
pub(crate) struct Stateless;

impl Machine for Stateless {
    type Command = ();
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, _: &Applying, (): ()) {}

    fn query(&self, (): ()) {}
}
