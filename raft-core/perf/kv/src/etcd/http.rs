//! A client of the HTTP API of `kv`.

use std::rc::Rc;

use bytes::Bytes;
use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use raft_kv::commands::Trouble;
use tokio::{net::TcpStream, sync::Mutex, task::spawn_local};

/// A connection of HTTP/1.1. Clones share the connection.
#[derive(Clone)]
pub(crate) struct HttpClient(Rc<Mutex<SendRequest<Full<Bytes>>>>);

impl HttpClient {
    pub(crate) async fn connect(address: &str) -> Result<Self, Trouble> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;

        let (sender, connection) = handshake(TokioIo::new(socket)).await?;
        spawn_local(connection);
        Ok(Self(Rc::new(Mutex::new(sender))))
    }

    pub(crate) async fn put(&self, key: &str, value: Bytes) -> Result<(), Trouble> {
        match self.call(Method::PUT, key, value).await? {
            status if status.is_success() => Ok(()),
            status => Err(format!("put: {status}").into()),
        }
    }

    /// Reads `key` linearizably, and discards the value.
    pub(crate) async fn read(&self, key: &str) -> Result<(), Trouble> {
        match self.call(Method::GET, key, Bytes::new()).await? {
            StatusCode::OK | StatusCode::NOT_FOUND => Ok(()),
            status => Err(format!("read: {status}").into()),
        }
    }

    async fn call(&self, method: Method, key: &str, body: Bytes) -> Result<StatusCode, Trouble> {
        let request = Request::builder()
            .method(method)
            .uri(format!("/v1/keys/{key}"))
            .header(header::HOST, "localhost")
            .body(Full::new(body))?;

        let mut sender = self.0.lock().await;
        sender.ready().await?;
        let response = sender.send_request(request).await?;
        let status = response.status();
        response.into_body().collect().await?;
        Ok(status)
    }
}
