//! The protocol of the clients: one line for each request, and one for its reply.

use std::io;

use bytes::Bytes;
use raft_core::{ConfigAction, ConfigChange, Incarnation, NodeId};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
    sync::{mpsc, oneshot},
};

use crate::{Event, Reply, Request};

const LINE_BYTES_MAX: u64 = 64 << 10;

/// Responds to each line with one line. A line that is too long closes the connection.
pub(crate) async fn serve(stream: TcpStream, events: mpsc::Sender<Event>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let mut line = String::new();
        (&mut stream).take(LINE_BYTES_MAX).read_line(&mut line).await?;
        let Some(line) = line.strip_suffix('\n') else { return Ok(()) };

        let reply = match parse(line.trim_end()) {
            None => Reply::NoEffect(
                "expected set KEY=VALUE, get KEY, peek KEY, add ID or remove ID".into(),
            ),
            Some(request) => {
                let (sender, reply) = oneshot::channel();
                let respond = Box::new(|reply| drop(sender.send(reply)));
                let _stopped = events.send(Event::Request(request, respond)).await;
                reply.await.unwrap_or_else(|_| Reply::Unknown("the node has stopped".into()))
            }
        };
        let line = match reply {
            Reply::Done(result) => format!("ok {}\n", String::from_utf8_lossy(&result)),
            Reply::NoEffect(why) => format!("failed {why}\n"),
            Reply::Unknown(why) => format!("unknown {why}\n"),
        };
        stream.write_all(line.as_bytes()).await?;
    }
}

fn parse(line: &str) -> Option<Request> {
    let (verb, argument) = line.split_once(' ')?;
    let bytes = Bytes::copy_from_slice(argument.as_bytes());
    let node = argument.parse().map(NodeId).ok();
    let action = match verb {
        "set" => return Some(Request::Write(bytes)),
        "get" => return Some(Request::Read(bytes)),
        "peek" => return Some(Request::StaleRead(bytes)),
        // With incarnation 0, the leader learns the incarnation from the node.
        "add" => {
            ConfigAction::AddVoter { node: node?, incarnation: Incarnation(0), witness: false }
        }
        "remove" => ConfigAction::Remove { node: node? },
        _ => return None,
    };
    Some(Request::Change(ConfigChange { expect: None, action, force: false }))
}
