//! The port for probes and metrics, which needs no certificate.

use std::{collections::VecDeque, io, net, time::Duration};

use raft_core::NodeId;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    task::AbortHandle,
    time::{sleep, timeout},
};

use crate::{
    Admin, Error, Result,
    request::{
        call::{Effect, Timeout},
        messages::EngineRequest,
        page::{self, Page, Request},
        port::Port,
        web::WebFilter,
    },
};

/// The most open connections. A further one closes the oldest, so idle ones cannot lock a probe out.
const CONNECTIONS_MAX: usize = 16;
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The bound port.
pub(super) struct Listener {
    socket: TcpListener,
    filter: WebFilter,
}

/// Must be called in the context of a tokio runtime.
pub(super) fn bind(address: &str) -> Result<Listener> {
    let bind = || {
        let listener = net::TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        let bound = listener.local_addr()?;
        tracing::info!("the probes are at http://{bound}");

        let filter = if bound.ip().to_canonical().is_loopback() {
            WebFilter::for_loopback([address])
        } else {
            WebFilter::default()
        };
        Ok(Listener { socket: TcpListener::from_std(listener)?, filter })
    };
    bind().map_err(|error| Error::io(format!("listen at {address} (--probes)"), error))
}

pub(super) async fn serve(listener: Listener, port: Port, node: NodeId) {
    let mut open = VecDeque::<AbortHandle>::new();
    loop {
        let Ok((socket, _)) = listener.socket.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };

        open.retain(|task| !task.is_finished());
        if open.len() == CONNECTIONS_MAX
            && let Some(oldest) = open.pop_front()
        {
            oldest.abort();
        }

        let exchange = respond(socket, listener.filter.clone(), port.clone(), node);
        open.push_back(tokio::spawn(timeout(CONNECTION_TIMEOUT, exchange)).abort_handle());
        // This gives the new task a chance to run before a burst of connections displaces it.
        tokio::task::yield_now().await;
    }
}

async fn respond(
    mut socket: TcpStream,
    filter: WebFilter,
    port: Port,
    node: NodeId,
) -> io::Result<()> {
    let request = read_request(&mut socket).await?;
    if let Some(response) = request.rejection(&filter) {
        return socket.write_all(request.select(&response)).await;
    }

    let response = match request.page {
        Some(Page::Probe(passes)) => {
            let health = Admin::new(port, 0).health_of(node, Timeout::Default).await;
            health.map(|health| page::probe(health, passes, None))
        }
        Some(Page::Metrics) => {
            let text = port.submit(Effect::None, EngineRequest::Metrics).await;
            text.map(|text| page::metrics(&text))
        }
        None => Ok(page::not_found()),
    };

    let response = response.map_err(io::Error::other)?;
    socket.write_all(request.select(&response)).await
}

async fn read_request(socket: &mut TcpStream) -> io::Result<Request> {
    let mut head = Vec::new();
    while socket.read_buf(&mut head).await? > 0 {
        if let Some(request) = Request::parse(&head).map_err(io::Error::other)? {
            return Ok(request);
        }
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}
