//! Data that belongs to a session.

use std::time::Duration;

use raft_core::rsm::SessionId;
use raft_runtime::{Applying, Config, Handle, Machine, Replicated};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    automatic_comparison::{await_line, start_here},
    cluster::LONG_TIMEOUT,
    log::Log,
};

const SESSION_TTL: Duration = Duration::from_secs(2);

#[derive(Default, Serialize, Deserialize)]
struct Seats(Vec<SessionId>);

#[derive(Clone, Serialize, Deserialize)]
enum Request {
    Reserve,
    Browse,
}

impl Machine for Seats {
    type Command = Request;
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, at: &Applying, request: Request) {
        if matches!(request, Request::Reserve) {
            self.0.extend(at.session);
        }
    }

    fn query(&self, (): ()) {}

    fn session_ended(&mut self, _: &Applying, session: SessionId) {
        self.0.retain(|owner| *owner != session);
    }

    fn binds_to_session(request: &Request) -> bool {
        matches!(request, Request::Reserve)
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Total(u64);

impl Machine for Total {
    type Command = u64;
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, _: &Applying, amount: u64) {
        self.0 += amount;
    }

    fn query(&self, (): ()) {}
}

/// Counts the warnings of a server after `calls` of a client, whose sessions then end.
async fn warnings_after<M>(calls: impl AsyncFnOnce(&Handle<M>)) -> usize
where
    M: Replicated + Default + Serialize + DeserializeOwned + Send,
{
    let log = Log::capture();
    let config = Config::new().in_memory().listen("127.0.0.1:0");
    let config = config.executor(tokio::runtime::Handle::current());
    let server = raft_runtime::start(config, M::default()).unwrap();
    let client = raft_runtime::connect::<M>(server.address()).unwrap();

    calls(&client).await;
    client.shutdown().await.unwrap();
    server.session(SESSION_TTL).timeout(LONG_TIMEOUT).await.unwrap().close().await.unwrap();
    server.shutdown().await.unwrap();

    log.lines_with("binds_to_session").len()
}

#[tokio::test]
async fn a_plain_write_that_owns_data_causes_a_warning() {
    let reserve = async |seats: &Handle<Seats>| seats.write(Request::Reserve).await.unwrap();
    assert_eq!(warnings_after(reserve).await, 1);
}

#[tokio::test]
async fn the_first_call_of_a_followers_handle_causes_the_warning_too() {
    let log = Log::capture();
    let servers = start_here::<Seats>(|config| config.session_ttl(SESSION_TTL));
    servers[0].read(()).await.unwrap();
    let leader = servers[0].admin().members().await.unwrap()[0];

    let follower = &servers[if leader.0 == 2 { 2 } else { 1 }];
    follower.write(Request::Reserve).await.unwrap();
    await_line(follower, &log, "binds_to_session").await;
}

#[tokio::test]
async fn owners_with_explicit_sessions_cause_no_warning() {
    let reserve = async |seats: &Handle<Seats>| {
        seats.write(Request::Browse).await.unwrap();
        let session = seats.session(LONG_TIMEOUT).await.unwrap();
        session.write(Request::Reserve).await.unwrap();
    };
    assert_eq!(warnings_after(reserve).await, 0);
}

#[tokio::test]
async fn a_state_machine_that_releases_nothing_causes_no_warning() {
    let add = async |total: &Handle<Total>| total.write(1).await.unwrap();
    assert_eq!(warnings_after(add).await, 0);
}
