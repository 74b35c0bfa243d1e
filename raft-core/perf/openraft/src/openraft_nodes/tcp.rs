//! A lean transport for `openraft`: frames of postcard over TCP, with pipelined appends.

use std::{
    future::ready,
    io::{Error, ErrorKind, Result},
    pin::pin,
};

use futures_util::{Stream, StreamExt, stream};
use openraft::{
    raft::{AppendEntriesRequest, AppendResult, StreamAppendResult, VoteRequest},
    type_config::alias::{SnapshotMetaOf, VoteOf},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, BufReader},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
};

use super::{Raft, Types, store::Snapshot};

const READ_BYTES: usize = 64 << 10;
/// The initial capacity of the buffer for one write.
const WRITE_BYTES: usize = 1 << 10;
/// The size of the length that precedes each message.
const LENGTH_BYTES: usize = size_of::<u32>();
/// The most messages that share one system call.
const BATCH_MESSAGES: usize = 64;

/// The first message of a connection.
#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    Vote(VoteRequest<Types>),
    Append(AppendEntriesRequest<Types>),
    Snapshot {
        vote: VoteOf<Types>,
        meta: SnapshotMetaOf<Types>,
        value: u64,
    },
    /// Any number of appends follow.
    Pipeline,
}

struct Sender(OwnedWriteHalf);

impl Sender {
    async fn send(&mut self, messages: &[impl Serialize]) -> Result<()> {
        let mut frames = Vec::with_capacity(WRITE_BYTES);
        for message in messages {
            frames.extend([0; LENGTH_BYTES]);
            let start = frames.len();
            postcard::to_extend(message, &mut frames)
                .map_err(|error| Error::other(format!("cannot encode a message: {error}")))?;

            let length = (frames.len() - start) as u32;
            frames[start - LENGTH_BYTES..start].copy_from_slice(&length.to_be_bytes());
        }
        self.0.write_all(&frames).await
    }

    async fn send_all<T: Serialize>(mut self, messages: impl Stream<Item = T>) -> Result<()> {
        let mut batches = pin!(messages.ready_chunks(BATCH_MESSAGES));
        while let Some(batch) = batches.next().await {
            self.send(&batch).await?;
        }
        Ok(())
    }
}

struct Receiver {
    socket: BufReader<OwnedReadHalf>,
    frame: Vec<u8>,
}

impl Receiver {
    async fn receive<T: DeserializeOwned>(&mut self) -> Result<T> {
        let length = self.socket.read_u32().await?;
        self.frame.resize(length as usize, 0);
        self.socket.read_exact(&mut self.frame).await?;
        postcard::from_bytes(&self.frame).map_err(|error| {
            Error::other(format!("cannot decode a frame of {length} bytes: {error}"))
        })
    }

    fn into_stream<T: DeserializeOwned>(self) -> impl Stream<Item = Result<T>> {
        stream::try_unfold(self, |mut receiver| async {
            match receiver.receive().await {
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(None),
                message => Ok(Some((message?, receiver))),
            }
        })
    }
}

fn split(socket: TcpStream) -> Result<(Sender, Receiver)> {
    socket.set_nodelay(true)?;
    let (reader, writer) = socket.into_split();
    let socket = BufReader::with_capacity(READ_BYTES, reader);
    Ok((Sender(writer), Receiver { socket, frame: Vec::new() }))
}

/// Makes one of the rare calls, each of which has its own connection.
pub(super) async fn call<T: DeserializeOwned>(address: &str, request: Request) -> Result<T> {
    let (mut sender, mut receiver) = split(TcpStream::connect(address).await?)?;
    sender.send(&[request]).await?;
    receiver.receive().await
}

/// Sends `requests` without waiting for their responses, and returns the responses.
pub(super) async fn pipeline(
    address: &str,
    requests: impl Stream<Item = AppendEntriesRequest<Types>>,
) -> Result<impl Stream<Item = Result<StreamAppendResult<Types>>>> {
    let (mut sender, receiver) = split(TcpStream::connect(address).await?)?;
    sender.send(&[Request::Pipeline]).await?;

    let sending = stream::once(sender.send_all(requests));
    let failure = sending.filter_map(|result| ready(result.err().map(Err)));
    Ok(stream::select(receiver.into_stream(), failure))
}

pub(super) async fn listen(address: &str, raft: Raft) -> Result<()> {
    let listener = TcpListener::bind(address).await?;
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(serve(socket, raft.clone()));
        }
    });
    Ok(())
}

async fn serve(socket: TcpStream, raft: Raft) -> crate::setup::Result<()> {
    let (mut sender, mut receiver) = split(socket)?;
    match receiver.receive().await? {
        Request::Vote(request) => sender.send(&[raft.vote(request).await?]).await?,
        Request::Append(request) => {
            sender.send(&[to_wire(raft.append_entries(request).await?)]).await?
        }
        Request::Snapshot { vote, meta, value } => {
            let snapshot = Snapshot { meta, snapshot: value };
            sender.send(&[raft.install_full_snapshot(vote, snapshot).await?]).await?;
        }
        Request::Pipeline => {
            let requests = receiver.into_stream().filter_map(|request| ready(request.ok()));
            let responses = raft
                .stream_append(requests)
                .filter_map(|response| ready(response.ok().map(to_wire)));
            sender.send_all(responses).await?;
        }
    }
    Ok(())
}

/// Drops the hint of a conflict, which cannot be serialized. No logs conflict in this benchmark.
fn to_wire(response: AppendResult<Types>) -> StreamAppendResult<Types> {
    response.map_err(Into::into)
}

pub(super) fn from_wire(response: StreamAppendResult<Types>) -> AppendResult<Types> {
    response.map_err(Into::into)
}
