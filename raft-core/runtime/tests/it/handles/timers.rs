//! A client's engine in virtual time, against a scripted server.

use std::{
    pin::pin,
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::BytesMut;
use raft_core::{
    Instant, NodeId,
    client::{
        Answer, Request,
        protocol::{Frame, FrameOf, Hello},
    },
    rsm::{Response, Write},
};
use raft_runtime::{
    Error, Handle, Identity, SessionId,
    engine::{Action, Engine, Entropy, Event, Settings, handshake},
};

use crate::machines::ledger::{Command, Ledger, Query};

const PREFACE: &[u8] = b"raft-kv1";
const SECOND_NS: u64 = 1_000_000_000;

/// A client whose server opens sessions, and responds to nothing else.
struct Client {
    engine: Engine,
    now: Instant,
    is_server_up: bool,
    wakeups: usize,
}

impl Client {
    fn new() -> (Self, Handle<Ledger>) {
        let mut settings = Settings::default();
        settings.seeds = vec!["server".into()];
        let (engine, handle) = Engine::client(settings, Entropy { seed: [1; 32], unix_ms: 0 });
        (Self { engine, now: Instant(0), is_server_up: true, wakeups: 0 }, handle)
    }

    fn run_until(&mut self, seconds: u64) {
        let end = Instant(seconds * SECOND_NS);
        loop {
            while let Some(action) = self.engine.poll(self.now) {
                self.carry_out(action);
            }
            if self.now == end {
                return;
            }

            self.now = self.engine.deadline().map_or(end, |deadline| deadline.min(end));
            self.wakeups += 1;
            assert!(self.wakeups < 5_000, "the engine is in a busy loop at {:?}", self.now);
        }
    }

    fn carry_out(&mut self, action: Action) {
        let event = match action {
            Action::Dial { connection, .. } if self.is_server_up => {
                Event::Connected { connection, identity: Identity::Unverified }
            }
            Action::Send { connection, bytes } if self.is_server_up => {
                Event::Received { connection, bytes: respond(&bytes).into() }
            }
            Action::Dial { connection, .. } | Action::Send { connection, .. } => {
                Event::Closed { connection, error: None }
            }
            _ => return,
        };
        self.engine.handle(self.now, event);
    }
}

fn respond(bytes: &[u8]) -> Vec<u8> {
    let encode = |frame: FrameOf<Ledger>| frame.encode(usize::MAX).unwrap();
    if bytes.starts_with(PREFACE) {
        let node = Some(NodeId(1));
        let book = [(NodeId(1), "server".into())].into();
        let hello = Hello { cluster: "raft".into(), node, book, ..Hello::default() };
        return handshake(hello);
    }

    let frame = FrameOf::<Ledger>::cut(&mut BytesMut::from(bytes), usize::MAX);
    let Ok(Some(Frame::Ask(tag, request))) = frame else { return Vec::new() };
    let Request::Write(Write::Open { ttl_ns, .. }) = *request else { return Vec::new() };
    let opened = Response::Opened { session: SessionId(1), ttl_ns, window: 64 };
    encode(Frame::Answer(tag, Answer::Written(opened).into()))
}

fn poll<F: Future + Unpin>(future: &mut F) -> Poll<F::Output> {
    pin!(future).poll(&mut Context::from_waker(Waker::noop()))
}

#[test]
fn a_watch_and_a_write_wait_for_a_server_without_a_busy_loop() {
    let (mut client, handle) = Client::new();
    let mut watch = handle.watch(Query::Total);
    let mut answer = watch.next();
    assert!(poll(&mut answer).is_pending());
    client.run_until(1);

    client.is_server_up = false;
    client.run_until(5);
    let mut write = handle.write(Command::Add(1));
    assert!(poll(&mut write).is_pending());

    client.run_until(16);
    assert!(matches!(poll(&mut write), Poll::Ready(Err(Error::TimedOut(_)))));
    assert!(poll(&mut answer).is_pending());
}

#[test]
fn a_write_does_not_end_with_a_session_that_is_about_to_expire() {
    let (mut client, handle) = Client::new();
    let mut keeps_the_session_open = handle.watch(Query::Total);
    assert!(poll(&mut keeps_the_session_open.next()).is_pending());

    // No keep-alive is confirmed, so the session expires after 15/16 of its 30 seconds.
    client.run_until(27);
    let mut write = handle.write(Command::Add(1)).timeout(Duration::from_secs(20));
    assert!(poll(&mut write).is_pending());

    client.run_until(46);
    assert!(poll(&mut write).is_pending());
    client.run_until(48);
    assert!(matches!(poll(&mut write), Poll::Ready(Err(Error::Unknown(_)))));
}
