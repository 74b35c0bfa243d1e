//! Watches as server-sent events.
//!
//! A watcher normally gets its changes from the local replica. When it starts, and whenever it has
//! missed some of those, it reads the history linearizably until it has caught up.

use std::{
    collections::VecDeque,
    fmt::Display,
    sync::{Arc, Weak},
    time::Duration,
};

use axum::{
    body::{Body, to_bytes},
    extract::State,
    http::{HeaderMap, Request, StatusCode, Uri, header},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use raft_json::json;
use raft_runtime::EventId;
use tokio::{
    sync::OwnedSemaphorePermit,
    time::{Instant, sleep, timeout},
};

use super::{
    SMALL_BYTES, Shared,
    error::Problem,
    request::Parameters,
    texts::{NoRoom, Room},
    watchers_max,
};
use crate::{
    api::{Api, Failure, PROGRESS_INTERVAL, check_key},
    json,
    machine::{
        Event, Keys, Position,
        subscribers::{Delivery, Subscription},
    },
};

/// The interval between comments on a silent stream, which reveal a dead connection to both sides.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The size from which a chunk gets no further change, and from which a change is a chunk of its own.
const CHUNK_BYTES: usize = SMALL_BYTES / 2;
/// The memory of an event apart from its key and value.
const EVENT_BYTES: usize = 160;
const EVENT_STREAM: &str = "text/event-stream";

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
        backlog_end: cursor,
        page: None,
        room: None,
        is_behind: after.is_some(),
        last_sent: cursor,
        last_sent_at: Instant::now(),
        has_reported_stall: false,
        _permit,
    };

    let rest = watcher.into_stream();
    let chunks = stream::iter([Bytes::from(ready)]).chain(rest).map(Ok::<_, !>);
    Ok(event_stream(Body::from_stream(chunks)))
}

fn event_stream(body: Body) -> Response {
    ([(header::CONTENT_TYPE, format!("{EVENT_STREAM}; charset=utf-8"))], body).into_response()
}

/// A standard client of server-sent events, which stops for good at any status other than 200.
pub(super) struct EventSource {
    last_id: String,
}

impl EventSource {
    /// Recognizes such a client by its header `Accept`. Other clients keep the status of a failure.
    pub(super) fn of<B>(request: &Request<B>) -> Option<Self> {
        let texts =
            |name| request.headers().get_all(name).into_iter().flat_map(|value| value.to_str());
        let is_standard = request.uri().path() == "/v1/watch"
            && texts("accept").any(|types| types.to_ascii_lowercase().contains(EVENT_STREAM));
        if !is_standard {
            return None;
        }
        Some(Self { last_id: texts("last-event-id").next().unwrap_or_default().into() })
    }

    /// Turns a temporary failure into a stream that has only the event `error`.
    pub(super) async fn keep_reconnecting(self, response: Response) -> Response {
        if !response.status().is_server_error() {
            return response;
        }

        let problem = to_bytes(response.into_body(), SMALL_BYTES).await.unwrap_or_default();
        let event = notice("error", &String::from_utf8_lossy(problem.trim_ascii_end()));
        // According to the standard, a first event without an id makes the client forget its position.
        event_stream(format!("retry: 1000\nid: {}\n{event}", self.last_id).into())
    }
}

fn notice(name: &str, data: &impl Display) -> String {
    format!("event: {name}\ndata: {data}\n\n")
}

fn size_of(event: &Event) -> usize {
    event.key.len() + event.written.as_ref().map_or(0, |(_, value)| value.len()) + EVENT_BYTES
}

struct Watcher {
    shared: Arc<Shared>,
    keys: Keys,
    subscription: Subscription,
    start: EventId,
    /// All changes up to this position have been sent.
    cursor: Position,
    /// The changes that have not been sent yet. The local history or `page` owns them.
    backlog: VecDeque<Weak<Event>>,
    /// The position up to which the backlog is complete.
    backlog_end: Position,
    /// The changes that were read from the history, if there is memory to keep them.
    page: Option<(Vec<Arc<Event>>, OwnedSemaphorePermit)>,
    /// The memory for the next change, if the watcher has had to wait for it.
    room: Option<Room>,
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
    ///
    /// The connection asks for a chunk only when it can send, so a client that does not read causes no work.
    async fn next(&mut self) -> Result<Bytes, Problem> {
        loop {
            self.shared.check_delivery().await?;
            let chunk = if !self.backlog.is_empty() {
                self.drain_backlog()
            } else if self.is_behind {
                self.catch_up().await?
            } else {
                self.await_delivery().await
            };

            match chunk {
                Err(no_room) => self.room = self.shared.texts.wait_for(no_room).await,
                Ok(chunk) if !chunk.is_empty() => {
                    self.record_sent();
                    return Ok(chunk);
                }
                Ok(_) => {
                    if let Some(chunk) = self.idle_chunk() {
                        return Ok(chunk.into());
                    }
                }
            }
        }
    }

    fn record_sent(&mut self) {
        self.last_sent = self.cursor;
        self.last_sent_at = Instant::now();
        self.room = None;
    }

    fn encode(start: EventId, event: &Event) -> String {
        let id = start.at(event.position);
        format!("id: {id}\ndata: {}\n\n", json::event(event, id))
    }

    /// Returns the text of the next changes, which may be empty, and moves the cursor past them.
    fn drain_backlog(&mut self) -> Result<Bytes, NoRoom> {
        let mut text = String::new();
        let mut large = None;

        while text.len() < CHUNK_BYTES
            && large.is_none()
            && let Some(event) = self.backlog.front()
        {
            let Some(event) = event.upgrade() else {
                self.backlog.clear();
                self.backlog_end = self.cursor;
                self.is_behind = true;
                break;
            };

            let encode = || Self::encode(self.start, &event);
            if event.position <= self.cursor {
                // A page of the history has already delivered this change.
            } else if size_of(&event) < CHUNK_BYTES {
                text += &encode();
            } else if text.is_empty() {
                large = Some(self.shared.texts.get(event.position, self.room.take(), encode)?);
            } else {
                break;
            }
            self.cursor = self.cursor.max(event.position);
            self.backlog.pop_front();
        }

        if self.backlog.is_empty() {
            self.backlog = VecDeque::new();
            self.page = None;
            self.cursor = self.cursor.max(self.backlog_end);
        }
        Ok(large.unwrap_or_else(|| text.into()))
    }

    /// Reads a page of the history, and returns its first chunk.
    async fn catch_up(&mut self) -> Result<Result<Bytes, NoRoom>, Problem> {
        // The read will cover everything that the local replica has published so far.
        self.subscription.take();

        let changes = match self.shared.read(|api| api.changes(&self.keys, self.cursor)).await {
            Err(Failure::Cluster(_)) => {
                sleep(RETRY_PAUSE).await;
                return Ok(Ok(Bytes::new()));
            }
            result => result?,
        };
        self.backlog = changes.events.iter().map(Arc::downgrade).collect();
        self.backlog_end = changes.until;
        self.is_behind = changes.has_more;
        let chunk = self.drain_backlog();

        // Without memory for the page, its rest is read again once the client has taken the chunk.
        let bytes: usize = changes.events.iter().map(|event| size_of(event)).sum();
        if !self.backlog.is_empty()
            && let Ok(permit) =
                Arc::clone(&self.shared.history_bytes).try_acquire_many_owned(bytes as u32)
        {
            self.page = Some((changes.events, permit));
        }
        Ok(chunk)
    }

    /// Waits briefly for changes from the local replica, and returns their first chunk.
    async fn await_delivery(&mut self) -> Result<Bytes, NoRoom> {
        let _idle = timeout(PROGRESS_INTERVAL, self.subscription.arrival()).await;
        let (Delivery { events, has_missed }, head) = self.subscription.take();
        self.backlog = events;
        self.backlog_end = if has_missed { self.cursor } else { head };
        self.is_behind = has_missed;
        self.drain_backlog()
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
