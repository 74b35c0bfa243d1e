//! The HTTP API. `openapi.json` describes it.

mod connections;
mod error;
mod request;
mod routes;
mod stall;
mod texts;
mod watch;

use std::{
    io,
    net::TcpListener,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use axum::http::StatusCode;
use bytes::Bytes;
use raft_runtime::{
    Health, ReadLevel,
    engine::Metric,
    transport::{LocalUsers, Tls, WebFilter},
};
use tokio::{
    runtime::Runtime,
    sync::{OwnedSemaphorePermit, Semaphore},
};

use self::{error::Problem, texts::Texts};
use crate::{
    api::Api,
    error::Trouble,
    machine::{Extended, Found, subscribers::Subscribers, usage_query},
};

/// The start of the names of all metrics.
pub(crate) const METRICS_PREFIX: &str = "kv";
/// The memory for all request bodies together, and likewise for all unsent results of reads.
const BUFFER_BYTES: usize = 128 << 20;
/// The memory for the large changes that watchers have not read yet.
const TEXT_BYTES: usize = 64 << 20;
/// The memory for the pages of the history that watchers keep while they catch up.
const HISTORY_BYTES: usize = 16 << 20;
/// The size up to which a body is covered by the limit on connections instead.
const SMALL_BYTES: usize = 16 << 10;
/// The number of reads that wait for the cluster at a time, each of which may return a full page.
const READS_MAX: usize = 256;
/// The time that responses in progress get at a shutdown.
const SHUTDOWN_TIME: Duration = Duration::from_secs(1);
/// The time after which the metrics leave out the size of the data.
const METRICS_TIME: Duration = Duration::from_millis(250);
/// The number of seconds for which the server must be unready before watchers are notified.
const STALL_SECONDS: u32 = 5;
/// The number of seconds after which watches end on a server that is disabled.
const DISABLED_SECONDS: u32 = 3;
/// The number of seconds after which watches end on any server that is not ready, because it may be
/// the only one that is partitioned.
const OUTAGE_SECONDS: u32 = 30;

/// A bound port that does not serve yet.
pub(crate) struct Port {
    listener: TcpListener,
    web_filter: WebFilter,
    tls: Option<Tls>,
    /// The users that may connect without TLS.
    users: LocalUsers,
    connections_max: u32,
}

/// The state that all requests share.
struct Shared {
    api: Api,
    subscribers: Arc<Subscribers>,
    web_filter: WebFilter,
    timeout: Duration,
    connections_max: u32,
    connections: Arc<Semaphore>,
    watchers: Arc<Semaphore>,
    reads: Semaphore,
    request_bytes: Arc<Semaphore>,
    response_bytes: Arc<Semaphore>,
    history_bytes: Arc<Semaphore>,
    texts: Arc<Texts>,
    seconds_unready: AtomicU32,
    /// The time for which this server has been unready for a reason other than having no leader or
    /// catching up, for example because it is removed, corrupt or stalled.
    seconds_disabled: AtomicU32,
    is_closing: tokio::sync::watch::Sender<bool>,
}

/// A port that serves.
pub(crate) struct Server(Arc<Shared>);

impl Port {
    pub(crate) fn bind(
        address: &str,
        tls: Option<Tls>,
        users: LocalUsers,
        connections_max: u32,
    ) -> Result<Self, Trouble> {
        let listener = TcpListener::bind(address).map_err(|error| {
            format!("cannot listen at {address}: {error}; set another HOST:PORT with --http")
        })?;

        let bound = listener.local_addr()?;
        if !bound.ip().to_canonical().is_loopback() && tls.is_none() {
            return Err(format!(
                "{bound} (--http) can be reached from other hosts, and nothing authenticates them: \
                 listen at 127.0.0.1, or create certificates with `kv certs` and pass them with \
                 --certs"
            )
            .into());
        }

        let web_filter = match tls {
            Some(_) => WebFilter::default(),
            None => WebFilter::for_loopback([address]),
        };
        Ok(Self { listener, web_filter, tls, users, connections_max })
    }

    /// Starts to serve. `timeout` limits the wait of a request for the cluster.
    pub(crate) fn serve(
        self,
        runtime: &Runtime,
        api: Api,
        subscribers: Arc<Subscribers>,
        timeout: Duration,
    ) -> io::Result<Server> {
        let Self { listener, web_filter, tls, users, connections_max } = self;
        let permits = |count: usize| Arc::new(Semaphore::new(count));
        let shared = Arc::new(Shared {
            api,
            subscribers,
            web_filter,
            timeout,
            connections_max,
            connections: permits(connections_max as usize),
            watchers: permits(watchers_max(connections_max)),
            reads: Semaphore::new(READS_MAX),
            request_bytes: permits(BUFFER_BYTES),
            response_bytes: permits(BUFFER_BYTES),
            history_bytes: permits(HISTORY_BYTES),
            texts: Texts::new(TEXT_BYTES),
            seconds_unready: AtomicU32::new(0),
            seconds_disabled: AtomicU32::new(0),
            is_closing: tokio::sync::watch::Sender::new(false),
        });

        let scheme = if tls.is_some() { "https" } else { "http" };
        tracing::info!("the HTTP API is at {scheme}://{}", listener.local_addr()?);

        let _context = runtime.enter();
        listener.set_nonblocking(true)?;
        runtime.spawn(connections::accept(listener.try_into()?, tls, users, Arc::clone(&shared)));
        runtime.spawn(Arc::clone(&shared).follow_health());
        Ok(Server(shared))
    }
}

/// Watchers may take three quarters of the connections, so that they cannot lock other clients out.
const fn watchers_max(connections_max: u32) -> usize {
    connections_max as usize * 3 / 4
}

impl Server {
    /// Ends all watches, and waits briefly for the responses in progress.
    pub(crate) async fn close(self) {
        self.0.is_closing.send_replace(true);
        let all_closed = self.0.connections.acquire_many(self.0.connections_max);
        let _closed_by_force = tokio::time::timeout(SHUTDOWN_TIME, all_closed).await;
    }
}

impl Shared {
    async fn closing(&self) {
        let mut is_closing = self.is_closing.subscribe();
        let _sender_is_in_self = is_closing.wait_for(|closing| *closing).await.is_ok();
    }

    async fn follow_health(self: Arc<Self>) {
        loop {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let health = self.api.handle.health().await.unwrap_or(Health::NoLeader);
            let is_ready = health.is_ready();
            let may_recover = matches!(health, Health::NoLeader | Health::CatchingUp);

            count_while(&self.seconds_unready, !is_ready);
            count_while(&self.seconds_disabled, !is_ready && !may_recover);
            // The watchers would otherwise keep getting the changes of a wrong state.
            if health == Health::Diverged {
                self.seconds_disabled.fetch_max(DISABLED_SECONDS, Relaxed);
            }
        }
    }

    /// Returns the metrics that the runtime does not know, in the text format of Prometheus.
    async fn metrics(&self) -> String {
        let connections = self.connections_max as usize - self.connections.available_permits();
        let watchers = watchers_max(self.connections_max) - self.watchers.available_permits();
        let mut gauges = vec![
            ("http_connections", "Open HTTP connections.", connections as u64),
            ("http_watchers", "Open watches over HTTP.", watchers as u64),
        ];

        let local = self.api.handle.read(Extended::Base(usage_query())).level(ReadLevel::Local);
        if let Ok(Extended::Added(Found::Usage(usage))) = local.timeout(METRICS_TIME).await {
            gauges.extend([
                ("keys", "Keys on this server.", usage.keys),
                ("quota_used_bytes", "Bytes that count towards the quota.", usage.used_bytes),
                ("quota_bytes", "The quota.", crate::quota::as_shown(usage.quota_bytes)),
            ]);
        }

        let gauges = gauges.into_iter().map(|(name, help, value)| Metric::gauge(name, help, value));
        gauges.map(|gauge| gauge.to_text(METRICS_PREFIX)).collect()
    }

    fn is_stalled(&self) -> bool {
        self.seconds_unready.load(Relaxed) >= STALL_SECONDS
    }

    fn is_unready(&self) -> bool {
        self.seconds_unready.load(Relaxed) > 0
    }

    /// Fails if the local replica delivers no changes, although other servers may.
    async fn check_delivery(&self) -> Result<(), Problem> {
        if self.seconds_disabled.load(Relaxed) < DISABLED_SECONDS
            && self.seconds_unready.load(Relaxed) < OUTAGE_SECONDS
        {
            return Ok(());
        }
        // The counts may be a second old.
        if self.api.handle.health().await.is_ok_and(Health::is_ready) {
            return Ok(());
        }

        let reason = "this server receives no changes, and /readyz has the reason; resume at another \
                   server with Last-Event-ID";
        Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", reason))
    }

    /// Counts a large `body` against the memory for responses until it has been sent. Returns `None` if
    /// that memory is used up, which happens when many clients do not read.
    fn reserve(&self, body: Bytes) -> Option<Bytes> {
        if body.len() <= SMALL_BYTES {
            return Some(body);
        }

        let bytes = u32::try_from(body.len()).ok()?;
        let _permit = Arc::clone(&self.response_bytes).try_acquire_many_owned(bytes).ok()?;
        Some(Bytes::from_owner(Reserved { body, _permit }))
    }
}

/// Adds a second while a condition `holds`, and resets the count otherwise.
fn count_while(seconds: &AtomicU32, holds: bool) {
    seconds.store(if holds { seconds.load(Relaxed).saturating_add(1) } else { 0 }, Relaxed);
}

/// The body of a response, which returns its share of the memory when it is dropped.
struct Reserved {
    body: Bytes,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Reserved {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}
