//! Watches as server-sent events.
//!
//! A watcher normally gets its changes from the local replica. When it starts, and whenever it has
//! missed some of those, it reads the history linearizably until it has caught up.

use std::{collections::VecDeque, fmt::Write, sync::Arc, time::Duration};

use axum::{
    body::Body,
    extract::State,
    http::{HeaderMap, StatusCode, Uri, header},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use raft_json::{Value, json};
use tokio::{
    sync::OwnedSemaphorePermit,
    time::{Instant, sleep, timeout},
};

use super::{SMALL_BYTES, Shared, error::Problem, request::Parameters, watchers_max};
use crate::{
    api::{Api, Failure, PROGRESS_INTERVAL, check_key},
    event_id::EventId,
    json,
    machine::{
        Event, Keys, Position,
        subscribers::{Delivery, Subscription},
    },
};

/// The interval between comments on a silent stream, which reveal a dead connection to both sides.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Returns the keys to watch, and the id after which the watch resumes.
fn parse_request(uri: &Uri, headers: &HeaderMap) -> Result<(Keys, Option<EventId>), Problem> {
    let parameters = Parameters::parse(uri, &["key", "prefix", "after"])?;
    let keys = match (parameters.bytes("key"), parameters.bytes("prefix")) {
        (Some(_), Some(_)) => return Err(Problem::bad_request("pass `key` or `prefix`, not both")),
        (Some(key), None) => Keys::One(key),
        (None, prefix) => Keys::Prefix(prefix.unwrap_or_default()),
    };
    check_key(keys.start())?;

    // A client that reconnects repeats its URL, so the header takes precedence. In server-sent
    // events, an empty id stands for none.
    let last_id = headers.get("last-event-id").filter(|id| !id.is_empty());
    let parsed = last_id.map(|id| id.to_str().unwrap_or_default().parse());
    let resumed = parsed.transpose().map_err(|advice| {
        Problem::bad_request(format!("the header Last-Event-ID is invalid; {advice}"))
    })?;
    let after = resumed.or(parameters.parsed("after", str::parse::<EventId>)?);
    Ok((keys, after))
}

pub(super) async fn watch(
    State(shared): State<Arc<Shared>>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let (keys, after) = parse_request(&uri, &headers)?;
    shared.check_delivery().await?;
    let _permit = Arc::clone(&shared.watchers).try_acquire_owned().map_err(|_| {
        let most = watchers_max(shared.connections_max);
        let reason = format!(
            "this server has its maximum of {most} watchers; watch a common prefix, or try another \
             server"
        );
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, "too_many_watchers", reason)
    })?;

    // Subscribe before the read, so that no change falls between the two.
    let subscription = shared.subscribers.subscribe(keys.clone());
    let start = match after {
        Some(after) => {
            shared.read(|api| api.changes(&keys, after.position)).await?;
            after
        }
        None => shared.read(Api::head).await?.into(),
    };
    let start = shared.api.own_id(start).await?;
    let cursor = start.position;

    let ready = format!("id: {start}\n{}", notice("ready", &json!({ "id": start.to_string() })));
    let watcher = Watcher {
        shared,
        keys,
        subscription,
        start,
        cursor,
        backlog: VecDeque::new(),
        is_behind: after.is_some(),
        last_sent: cursor,
        last_sent_at: Instant::now(),
        has_reported_stall: false,
        _permit,
    };

    let rest = watcher.into_stream();
    let chunks = stream::iter([Bytes::from(ready)]).chain(rest).map(Ok::<_, !>);
    let headers = [
        (header::CONTENT_TYPE, "text/event-stream; charset=utf-8"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    Ok((headers, Body::from_stream(chunks)).into_response())
}

fn notice(name: &str, data: &Value) -> String {
    format!("event: {name}\ndata: {data}\n\n")
}

struct Watcher {
    shared: Arc<Shared>,
    keys: Keys,
    subscription: Subscription,
    start: EventId,
    /// All changes up to this position have been sent.
    cursor: Position,
    /// The changes from the local replica that have not been sent yet.
    backlog: VecDeque<std::sync::Weak<Event>>,
    /// Whether the changes after the backlog must be read from the history.
    is_behind: bool,
    /// The cursor at the time of the latest chunk, which the client may not have received yet.
    last_sent: Position,
    /// The time of the latest chunk.
    last_sent_at: Instant,
    has_reported_stall: bool,
    _permit: OwnedSemaphorePermit,
}

impl Watcher {
    /// Returns the chunks of the response. An error or a shutdown becomes the last chunk.
    fn into_stream(self) -> impl Stream<Item = Bytes> {
        stream::unfold(Some(self), |watcher| async {
            let mut watcher = watcher?;
            let shared = Arc::clone(&watcher.shared);
            let next = tokio::select! {
                next = watcher.next() => next,
                () = shared.closing() => Err(Problem::shutting_down()),
            };
            Some(match next {
                Ok(chunk) => (chunk, Some(watcher)),
                Err(problem) => (notice("error", &problem.body).into(), None),
            })
        })
    }

    /// Waits for the next chunk of the stream. An error ends the stream.
    async fn next(&mut self) -> Result<Bytes, Problem> {
        loop {
            self.shared.check_delivery().await?;
            let (text, until) = if !self.backlog.is_empty() {
                self.drain_backlog()
            } else if self.is_behind {
                self.catch_up().await?
            } else {
                self.await_delivery().await
            };

            if text.is_empty() {
                self.cursor = until;
                match self.idle_chunk() {
                    Some(chunk) => return Ok(chunk.into()),
                    None => continue,
                }
            }
            if let Some(chunk) = self.shared.reserve(text.into()) {
                self.cursor = until;
                self.record_sent();
                return Ok(chunk);
            }

            // There is no memory for the chunk now, so its changes are read again later.
            self.fall_back_to_history();
            sleep(RETRY_PAUSE).await;
        }
    }

    fn record_sent(&mut self) {
        self.last_sent = self.cursor;
        self.last_sent_at = Instant::now();
    }

    fn fall_back_to_history(&mut self) {
        self.backlog = VecDeque::new();
        self.is_behind = true;
    }

    fn write_event(&self, event: &Event, out: &mut String) {
        let id = self.start.at(event.position);
        let _infallible = write!(out, "id: {id}\ndata: {}\n\n", json::event(event, id));
    }

    /// Returns the text of the next changes, and the position up to which it is complete.
    fn drain_backlog(&mut self) -> (String, Position) {
        let mut text = String::new();
        let mut until = self.cursor;

        while text.len() < SMALL_BYTES / 2
            && let Some(event) = self.backlog.pop_front()
        {
            match event.upgrade() {
                Some(event) if event.position <= until => {}
                Some(event) => {
                    self.write_event(&event, &mut text);
                    until = event.position;
                }
                None => self.fall_back_to_history(),
            }
        }
        (text, until)
    }

    async fn catch_up(&mut self) -> Result<(String, Position), Problem> {
        // The read will cover everything that the local replica has published so far.
        self.subscription.take();

        let mut text = String::new();
        match self.shared.read(|api| api.changes(&self.keys, self.cursor)).await {
            Ok(changes) => {
                for event in &changes.events {
                    self.write_event(event, &mut text);
                }
                self.is_behind = changes.has_more;
                Ok((text, changes.until))
            }
            Err(Failure::Cluster(_)) => {
                sleep(RETRY_PAUSE).await;
                Ok((text, self.cursor))
            }
            Err(failure) => Err(failure.into()),
        }
    }

    async fn await_delivery(&mut self) -> (String, Position) {
        let _idle = timeout(PROGRESS_INTERVAL, self.subscription.arrival()).await;
        let (Delivery { events, has_missed }, head) = self.subscription.take();
        self.backlog = events;
        self.is_behind = has_missed;

        let is_idle = self.backlog.is_empty() && !has_missed;
        (String::new(), if is_idle { self.cursor.max(head) } else { self.cursor })
    }

    /// Returns the chunk that is due on an idle stream: a newer id, a warning or a keep-alive.
    fn idle_chunk(&mut self) -> Option<String> {
        let is_stalled = self.shared.is_stalled();
        let silence = self.last_sent_at.elapsed();
        let was_stalled = std::mem::replace(&mut self.has_reported_stall, is_stalled);
        let id = self.start.at(self.cursor);

        let chunk = if is_stalled && !was_stalled {
            let reason = "this server has no contact with a leader, so changes are delayed; wait, or \
                       resume at another server with Last-Event-ID";
            format!("id: {id}\n{}", notice("stalled", &json::error(json::STALLED, reason)))
        } else if !self.backlog.is_empty() {
            return None;
        } else if self.cursor > self.last_sent && silence >= PROGRESS_INTERVAL {
            format!("id: {id}\n\n")
        } else if silence >= KEEP_ALIVE_INTERVAL {
            ":\n\n".into()
        } else {
            return None;
        };

        self.record_sent();
        Some(chunk)
    }
}
