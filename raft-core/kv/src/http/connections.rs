//! Accepts connections, and limits their number, their memory and their silence.

use std::{pin::pin, sync::Arc, time::Duration};

use axum::{
    Router,
    http::{HeaderValue, Request, StatusCode, header},
    response::Response,
};
use hyper::{
    body::Incoming,
    server::conn::http1,
    service::{Service, service_fn},
};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use raft_runtime::{
    Error,
    transport::{Access, Connection, Identity, LocalUsers, Stream, Tls, Transport},
};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    time::{sleep, timeout},
};

use super::{
    Shared, error::Problem, request::reject, routes, stall::WriteTimeout, watch::EventSource,
};

/// The time for which a client may send no complete request, or read nothing of a response.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// The time for the handshake of TLS, for a check of its certificate, and for the whole life of a
/// connection beyond the limit.
const HANDSHAKE_TIME: Duration = Duration::from_secs(5);
/// How often an open connection is checked for the certificate of a removed node.
const REVOCATION_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum size of a request's line and headers, and of a connection's buffers.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// The size of the kernel's buffer for a client that reads slowly.
const SEND_BUFFER_BYTES: usize = 256 << 10;
/// The connections beyond the limit or of other users, which get the probes or the reason for their
/// rejection.
const SPARE_CONNECTIONS: usize = 16;
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(50);

pub(super) async fn accept(
    listener: TcpListener,
    tls: Option<Tls>,
    users: LocalUsers,
    shared: Arc<Shared>,
) {
    let routes = routes::all(&shared);
    let spare = Arc::new(Semaphore::new(SPARE_CONNECTIONS));
    let reason = format!(
        "this server has its maximum of {} HTTP connections; reuse connections, or try another \
         server",
        shared.connections_max
    );
    let problem = Problem::new(StatusCode::SERVICE_UNAVAILABLE, "too_many_connections", reason);
    let rejection = routes::only_probes(&shared, problem);

    loop {
        let Ok((socket, _)) = listener.accept().await else {
            // For example, the process has no free file descriptor.
            sleep(ACCEPT_RETRY_PAUSE).await;
            continue;
        };

        let access = if tls.is_some() { Ok(Access::Full) } else { users.access_of(&socket) };
        // The failure is temporary, so the client should connect again.
        let Ok(access) = access else { continue };

        // Other users take no regular connections, so they cannot lock the trusted ones out.
        let (regular, routes) = match access.rejection() {
            Some(reason) => (None, routes::only_probes(&shared, Problem::forbidden(reason))),
            None => match Arc::clone(&shared.connections).try_acquire_owned() {
                Ok(permit) => (Some(permit), routes.clone()),
                Err(_) => (None, rejection.clone()),
            },
        };
        let is_regular = regular.is_some();
        let Some(permit) = regular.or_else(|| Arc::clone(&spare).try_acquire_owned().ok()) else {
            continue;
        };

        let tls = tls.clone();
        let shared = Arc::clone(&shared);
        tokio::spawn(async move {
            let lifetime = if is_regular { Duration::MAX } else { HANDSHAKE_TIME };
            let _timed_out =
                timeout(lifetime, open(socket, tls, routes, is_regular, &shared)).await;
            drop(permit);
        });
    }
}

async fn open(
    socket: TcpStream,
    tls: Option<Tls>,
    routes: Router,
    keep_alive: bool,
    shared: &Shared,
) {
    let _optional = socket.set_nodelay(true);
    let _optional = rustix::net::sockopt::set_socket_send_buffer_size(&socket, SEND_BUFFER_BYTES);
    let socket = WriteTimeout::new(socket, SILENCE_MAX);
    let Some(tls) = tls else {
        serve(Box::new(socket), routes, keep_alive, shared).await;
        return;
    };

    let handshake = tls.handshake(Connection::new(socket, Identity::Unverified));
    let Connection { stream, identity, access, .. } = match timeout(HANDSHAKE_TIME, handshake).await
    {
        Ok(Ok(connection)) => connection,
        Ok(Err(error)) => {
            tracing::debug!("rejected an HTTPS connection: {error}");
            return;
        }
        Err(_) => return,
    };

    let check = || check_certificate(shared.api.handle.is_revoked(identity, access));
    if let Err(problem) = check().await {
        let routes = Router::new().fallback(move |request| reject(problem, request));
        serve(stream, routes, false, shared).await;
        return;
    }

    let revocation = async {
        while check().await.is_ok() {
            sleep(REVOCATION_INTERVAL).await;
        }
    };
    tokio::select! {
        () = serve(stream, routes, keep_alive, shared) => {}
        () = revocation => {}
    }
}

/// Admits a certificate only if the server confirms that no removal has revoked it.
async fn check_certificate(
    is_revoked: impl IntoFuture<Output = Result<bool, Error>>,
) -> Result<(), Problem> {
    let reason =
        "the certificate belongs to a node that has been removed; use a client certificate";
    match timeout(HANDSHAKE_TIME, is_revoked).await {
        Ok(Ok(false)) => Ok(()),
        Ok(Ok(true)) => Err(Problem::forbidden(reason)),
        Ok(Err(error)) => Err((&error).into()),
        Err(_) => Err(Problem::overloaded()),
    }
}

/// Routes a request, and applies the rules that hold for every response.
async fn respond(routes: Router, request: Request<Incoming>) -> Result<Response, !> {
    let event_source = EventSource::of(&request);
    let Ok(mut response) = TowerToHyperService::new(routes).call(request).await;
    if let Some(event_source) = event_source {
        response = event_source.keep_reconnecting(response).await;
    }

    // A cache may otherwise store even an error such as 404 or 410 (RFC 9111, 4.2.2).
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

async fn serve(stream: Box<dyn Stream>, routes: Router, keep_alive: bool, shared: &Shared) {
    let service = service_fn(move |request| respond(routes.clone(), request));
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(SILENCE_MAX)
        .max_buf_size(HEAD_BYTES_MAX)
        .keep_alive(keep_alive)
        // Otherwise hyper copies a body, which would end its reservation before it is sent.
        .writev(true)
        .serve_connection(TokioIo::new(stream), service);

    let mut connection = pin!(connection);
    tokio::select! {
        _ = connection.as_mut() => return,
        () = shared.closing() => connection.as_mut().graceful_shutdown(),
    }
    let _client_has_failed = connection.await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_certificate_that_cannot_be_checked_is_not_admitted() {
        let problem = check_certificate(async { Err(Error::Overloaded) }).await.unwrap_err();
        assert_eq!(problem.body["error"], "overloaded");
    }
}
