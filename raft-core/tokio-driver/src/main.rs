//! Runs one of the nodes 1 to 9 on this host. Node N accepts peers on port 7000 + N, and clients on
//! port 8000 + N.

use std::{net::SocketAddr, path::PathBuf, process::ExitCode};

use raft_core::{Incarnation, NodeId, Options};
use raft_tokio_driver::{Result, TokioIo, run};
use tokio::net::TcpListener;

const USAGE: &str = "usage: raft-tokio-driver DIRECTORY ID INCARNATION [VOTER]...; ids are 1 to 9";

fn parse_id(text: String) -> Result<NodeId> {
    Ok(NodeId(text.parse().ok().filter(|id| (1..=9).contains(id)).ok_or(USAGE)?))
}

fn address(base: u16, node: NodeId) -> SocketAddr {
    ([127, 0, 0, 1], base + node.0 as u16).into()
}

async fn serve() -> Result {
    let mut arguments = std::env::args().skip(1);
    let directory = PathBuf::from(arguments.next().ok_or(USAGE)?);
    let id = parse_id(arguments.next().ok_or(USAGE)?)?;
    let incarnation = arguments.next().and_then(|text| text.parse().ok()).ok_or(USAGE)?;
    let voters = arguments.map(parse_id).collect::<Result<Vec<_>>>()?;
    if !directory.is_dir() {
        return Err(format!("{} is not a directory; create it first", directory.display()).into());
    }

    let peers = TcpListener::bind(address(7000, id)).await?;
    let clients = TcpListener::bind(address(8000, id)).await?;
    let addresses = (1..=9).map(NodeId).map(|node| (node, address(7000, node))).collect();
    let io = TokioIo::new(id, directory, peers, clients, &addresses);
    run(&io, id, Incarnation(incarnation), &voters, Options::default()).await
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    if let Err(error) = serve().await {
        eprintln!("error: {error}");
    }
    ExitCode::FAILURE
}
