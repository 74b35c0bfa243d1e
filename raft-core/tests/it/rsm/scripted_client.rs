//! Functions for tests that play the servers of one `SessionClient`.

use raft_core::{
    Instant, NodeId,
    client::{Answer, Failure, Peers, SessionAction, SessionClient, Tag},
    rsm::{Fired, Plain, Response, SessionId},
};

use crate::{
    rig::{MS, SECOND},
    rsm::replica::Sum,
};

/// Returns a client of three servers whose session has been opened by the first server.
pub(crate) fn opened() -> SessionClient<Plain<Sum>, u64> {
    opened_for(60 * SECOND)
}

/// Returns a client of three servers with an open session whose time to live is `ttl_ns`.
pub(crate) fn opened_for(ttl_ns: u64) -> SessionClient<Plain<Sum>, u64> {
    let peers = Peers::new((1..=3).map(NodeId), 300 * MS).unwrap();
    let now = Instant(0);
    let mut client = SessionClient::open(peers, SECOND, (7, ttl_ns), (now, now.plus(SECOND)));
    let (_, open) = sent_to(&mut client, now);

    let session = SessionId(9);
    let opened = Response::Opened { session, ttl_ns, window: 8 };
    client.answer(now, open, Answer::Written(opened));
    assert!(matches!(client.poll(now), Some(SessionAction::Opened(_))));
    client
}

/// Polls the client for its next request, and returns the server and the tag of that request.
pub(crate) fn sent_to(client: &mut SessionClient<Plain<Sum>, u64>, now: Instant) -> (u64, Tag) {
    match client.poll(now) {
        Some(SessionAction::Send { to, tag, .. }) => (to.0, tag),
        _ => panic!("the client sent no request"),
    }
}

/// Polls the client for the end of the request of `caller`, and returns its result.
#[track_caller]
pub(crate) fn result_for(
    client: &mut SessionClient<Plain<Sum>, u64>,
    caller: u64,
    now: Instant,
) -> Result<Answer<u64, u64>, Failure> {
    match client.poll(now) {
        Some(SessionAction::Done { caller: done, result }) if done == caller => result,
        _ => panic!("the request of caller {caller} did not complete"),
    }
}

/// Polls the client until it has no more actions, and returns the watches that fired.
pub(crate) fn fired(
    client: &mut SessionClient<Plain<Sum>, u64>,
    now: Instant,
) -> Vec<(u64, Fired)> {
    let actions = std::iter::from_fn(|| client.poll(now)).filter_map(|action| match action {
        SessionAction::Fired { watch, fired } => Some((watch, fired)),
        _ => None,
    });
    actions.collect()
}
