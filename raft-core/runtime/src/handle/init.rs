//! The creation of a cluster.

use raft_core::Instant;

use super::Admin;
use crate::{
    Call, Error, Result,
    request::{
        call::{Effect, Timeout},
        command::{Command, CommandReply},
        messages::{EngineRequest, Operation, OperationReply},
        retries::Attempt,
    },
};

impl Admin {
    /// Creates the cluster from its initial members, which must all be running, and waits until it has a
    /// leader. Returns `false`, and changes nothing, if the cluster already exists.
    ///
    /// A cluster needs this call once, unless all its members are on one host. **Never make the call at each
    /// start of your program**, because servers whose volumes are missing would then create an empty cluster.
    pub fn init(&self) -> Call<bool> {
        self.call(|admin, deadline| async move {
            let is_created = admin.port.retry(deadline, || admin.try_init(deadline)).await?;
            if is_created {
                admin.leader(Timeout::At(deadline)).await.map_err(|error| {
                    Error::Unknown(format!("the new cluster has no leader yet: {error}"))
                })?;
            }
            Ok(is_created)
        })
    }

    /// Asks the known servers in turn. One initial member is enough, because it checks the others, and
    /// they follow its bootstrap.
    async fn try_init(&self, deadline: Instant) -> Result<Attempt<bool>> {
        let timeout = Timeout::At(deadline);
        let servers = self.port.servers(timeout, false).await?;
        let mut obstacle = None;
        let mut rejection = None;

        for node in servers.into_keys() {
            if self.port.submit(Effect::None, EngineRequest::ClusterId).await?.is_some() {
                return Ok(Attempt::Done(false));
            }
            match self.port.operate(timeout, node, Operation::Command(Command::Init)).await {
                Ok(OperationReply::Command(CommandReply::Begun)) => return Ok(Attempt::Done(true)),
                Ok(OperationReply::Command(CommandReply::NotYet(reason))) => {
                    obstacle.get_or_insert(Error::Declined(format!("{node} reports: {reason}")));
                }
                Ok(_) => return Err(Error::unexpected_reply()),
                Err(error @ Error::Unreachable(_)) => obstacle = obstacle.or(Some(error)),
                Err(error @ Error::Declined(_)) => rejection = Some(error),
                Err(error) => return Err(error),
            }
        }

        match (obstacle, rejection) {
            (Some(obstacle), _) => Ok(Attempt::Blocked(obstacle)),
            (None, Some(rejection)) => Err(rejection),
            // A server's own handle learns of that server in its first turn.
            (None, None) => Ok(Attempt::Blocked(Error::Unreachable("no server is known".into()))),
        }
    }
}
