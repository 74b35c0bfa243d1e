//! The little of gRPC and protobuf that a client of etcd needs.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use h2::client::SendRequest;
use raft_kv::commands::Trouble;
use tokio::{net::TcpStream, task::spawn_local};

/// The size of the compression flag and the length that precede a gRPC message.
const HEADER_BYTES: usize = 5;
const UNCOMPRESSED: u8 = 0;
const STATUS_OK: &str = "0";

/// A protobuf tag holds the wire type in its lowest bits, and the field number above them.
const WIRE_TYPE_BITS: u32 = 3;
const WIRE_TYPE_MASK: u64 = (1 << WIRE_TYPE_BITS) - 1;
/// The wire type of bytes and nested messages.
const LENGTH_DELIMITED: u8 = 2;

/// The payload bits in each byte of a varint. The least significant group is first.
const VARINT_BITS: usize = 7;
const VARINT_CONTINUES: u8 = 0x80;

/// An HTTP/2 connection to etcd. Clones share the connection.
#[derive(Clone)]
pub(crate) struct Channel(SendRequest<Bytes>);

impl Channel {
    pub(crate) async fn connect(address: &str) -> Result<Self, Trouble> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;

        let (sender, connection) = h2::client::handshake(socket).await?;
        spawn_local(connection);
        Ok(Self(sender))
    }

    /// Makes a unary call, and returns the response message without its header.
    pub(crate) async fn call(&self, method: &str, message: &[u8]) -> Result<Bytes, Trouble> {
        let mut sender = self.0.clone().ready().await?;
        let request = http::Request::post(format!("http://etcd/etcdserverpb.{method}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(())?;
        let (response, mut stream) = sender.send_request(request, false)?;

        let mut body = BytesMut::new();
        body.put_u8(UNCOMPRESSED);
        body.put_u32(message.len() as u32);
        body.put_slice(message);
        stream.send_data(body.freeze(), true)?;

        let mut response = response.await?.into_body();
        let mut reply = BytesMut::new();
        while let Some(chunk) = response.data().await {
            let chunk = chunk?;
            response.flow_control().release_capacity(chunk.len())?;
            reply.extend_from_slice(&chunk);
        }
        reply.advance(HEADER_BYTES.min(reply.len()));

        let trailers = response.trailers().await?.unwrap_or_default();
        match trailers.get("grpc-status") {
            Some(status) if status == STATUS_OK => Ok(reply.freeze()),
            status => Err(format!("{method}: {status:?}").into()),
        }
    }
}

/// Appends a field of bytes. Its length is always a varint of two bytes, so it must be below 16 KiB.
pub(crate) fn put_field(message: &mut BytesMut, number: u8, bytes: &[u8]) {
    message.put_u8((number << WIRE_TYPE_BITS) | LENGTH_DELIMITED);
    message.put_u8(bytes.len() as u8 | VARINT_CONTINUES);
    message.put_u8((bytes.len() >> VARINT_BITS) as u8);
    message.put_slice(bytes);
}

/// The value of a protobuf field. Fixed-width types are not supported.
#[derive(PartialEq, Eq)]
pub(crate) enum Field<'a> {
    Varint(u64),
    Bytes(&'a [u8]),
}

/// Returns the first field of `message` with this number.
pub(crate) fn find_field(mut message: &[u8], number: u8) -> Option<Field<'_>> {
    loop {
        let tag = take_varint(&mut message)?;
        let field = if (tag & WIRE_TYPE_MASK) == u64::from(LENGTH_DELIMITED) {
            let length = take_varint(&mut message)? as usize;
            let (bytes, rest) = message.split_at(length.min(message.len()));
            message = rest;
            Field::Bytes(bytes)
        } else {
            Field::Varint(take_varint(&mut message)?)
        };

        if (tag >> WIRE_TYPE_BITS) == u64::from(number) {
            return Some(field);
        }
    }
}

fn take_varint(input: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..u64::BITS).step_by(VARINT_BITS) {
        let (byte, rest) = input.split_first()?;
        *input = rest;

        value |= u64::from(byte & !VARINT_CONTINUES) << shift;
        if byte & VARINT_CONTINUES == 0 {
            return Some(value);
        }
    }
    None
}
