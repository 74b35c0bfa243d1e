//! A stream with several appends in flight, which the follower handles in order.

use std::{collections::BTreeSet, time::Duration};

use futures_util::{Stream, StreamExt, stream};
use openraft10::{
    base::BoxStream,
    raft::{AppendEntriesRequest, AppendResult},
};
use raft_sim_tokio::random;
use tokio::{sync::watch, time::timeout};

use crate::{
    network::{Connection, Result},
    types::Types,
};

/// The most appends that are in flight in one stream.
const WINDOW: usize = 8;
/// The time for which an append waits for its predecessor. The leader has given up by then.
const GAP_TIMEOUT: Duration = Duration::from_secs(1);

/// The place of an append in its stream.
#[derive(Clone, Copy, Debug)]
pub struct Link {
    id: u64,
    previous: Option<u64>,
}

/// Sends `appends` without waiting for replies. Returns the replies in order, up to the first failure.
pub fn send<'a>(
    connection: &'a Connection,
    appends: impl Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'a,
    ttl: Duration,
) -> BoxStream<'a, Result<AppendResult<Types>>> {
    let mut previous = None;
    let calls = appends.map(move |append| {
        let id = random();
        connection.append(append, Some(Link { id, previous: previous.replace(id) }), ttl)
    });

    Box::pin(stream::unfold(Some(calls.buffered(WINDOW)), |replies| async move {
        let mut replies = replies?;
        let reply = replies.next().await?;
        let rest = matches!(reply, Ok(Ok(_))).then_some(replies);
        Some((reply, rest))
    }))
}

/// The appends that a follower has passed to openraft since it started.
#[derive(Default)]
pub struct Arrivals(watch::Sender<BTreeSet<u64>>);

impl Arrivals {
    /// Waits until the append with this `link` is the next of its stream. Returns `None` if its
    /// predecessor is lost.
    pub async fn await_turn(&self, link: Link) -> Option<()> {
        if let Some(previous) = link.previous {
            let mut arrivals = self.0.subscribe();
            let turn = arrivals.wait_for(|arrived| arrived.contains(&previous));
            timeout(GAP_TIMEOUT, turn).await.ok()?.ok()?;
        }
        self.0.send_if_modified(|arrived| arrived.insert(link.id));
        Some(())
    }
}
