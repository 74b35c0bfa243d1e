//! The routes, and the handlers of all requests except watches.

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    extract::{Request, State},
    http::{HeaderValue, Method, StatusCode, Uri, header},
    middleware::{from_fn, from_fn_with_state},
    response::{IntoResponse, Response},
    routing::{get, post},
};
use base64::{
    Engine, alphabet,
    engine::{GeneralPurpose, general_purpose::NO_PAD},
};
use bytes::Bytes;
use raft_json::{Value, json};
use raft_runtime::Error;
use raft_runtime::EventId;

use super::{
    Shared,
    error::{JSON, Problem, line, respond},
    request::{
        Parameters, decode, idempotency_key_of, read_body, reject, reject_ambiguity,
        reject_web_pages,
    },
    watch::watch,
};
use crate::{
    api::{Api, Failure, OutcomeSource, VALUE_BYTES_MAX, parse_limit, parse_ttl, unexpected},
    json::{self, Conditions},
    machine::{Listing, Operation, Outcome, Position, Transaction},
};

type Context = State<Arc<Shared>>;
type Reply = Result<Response, Problem>;

const KEYS_PATH: &str = "/v1/keys/";
const PAGE_TOKENS: GeneralPurpose =
    GeneralPurpose::new(&alphabet::URL_SAFE, NO_PAD.with_decode_allow_trailing_bits(true));
const PROBE_TIME: Duration = Duration::from_secs(5);
const PROBES: [&str; 4] = ["/health", "/livez", "/readyz", "/metrics"];

fn probes() -> Router<Arc<Shared>> {
    PROBES.into_iter().fold(Router::new(), |router, path| router.route(path, get(probe)))
}

pub(super) fn all(shared: &Arc<Shared>) -> Router {
    let description = || async { ([(header::CONTENT_TYPE, JSON)], include_str!("openapi.json")) };
    probes()
        .route("/v1/keys", get(list))
        .route("/v1/keys/{*key}", get(read).put(put).delete(delete))
        .route(KEYS_PATH, get(no_key).put(no_key).delete(no_key))
        .route("/v1/txn", post(transact))
        .route("/v1/watch", get(watch))
        .route("/v1/usage", get(usage))
        .route("/openapi.json", get(description))
        // The fallbacks come later, so that a wrong method or path is reported first.
        .route_layer(from_fn(reject_ambiguity))
        .method_not_allowed_fallback(|method: Method| async move {
            let reason =
                format!("this path does not accept {method}; the header Allow lists the methods");
            Problem::new(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", reason)
        })
        .fallback(|| async {
            let reason = "there is no such path; use /v1/keys/KEY, /v1/keys, /v1/txn, /v1/watch or \
                       /v1/usage, which /openapi.json describes";
            Problem::new(StatusCode::NOT_FOUND, "unknown_path", reason)
        })
        .layer(from_fn_with_state(Arc::clone(shared), reject_web_pages))
        .with_state(Arc::clone(shared))
}

/// Returns routes that serve the probes, and respond to everything else with `problem`.
pub(super) fn only_probes(shared: &Arc<Shared>, problem: Problem) -> Router {
    probes()
        .fallback(move |request| reject(problem, request))
        .layer(from_fn_with_state(Arc::clone(shared), reject_web_pages))
        .with_state(Arc::clone(shared))
}

impl Shared {
    async fn outcome_of(&self, transaction: Transaction) -> Result<Outcome, Problem> {
        // A transaction with a key needs version 2 anyway, and may have a result without a leader.
        if transaction.idempotency_key.is_none() {
            self.require_upgrade().await?;
        } else if self.is_unready()
            && let Some(outcome) =
                self.api.stored_outcome(transaction.clone(), OutcomeSource::Local).await?
        {
            return Ok(outcome);
        }
        Ok(self.api.transact(transaction).await?)
    }

    async fn require_upgrade(&self) -> Result<(), Failure> {
        self.api.require("the HTTP API").await
    }

    /// Runs a read as soon as fewer than the maximum number are in progress.
    pub(super) async fn read<'a, T, F>(
        &'a self,
        read: impl FnOnce(&'a Api) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let permit = tokio::time::timeout(self.timeout, self.reads.acquire()).await;
        let _permit = permit.map_err(|_| Error::Overloaded)?;
        self.require_upgrade().await?;
        read(&self.api).await
    }

    /// Responds with the result of a read, which may be large.
    fn send(&self, content_type: &'static str, body: impl Into<Bytes>) -> Reply {
        let body = self.reserve(body.into()).ok_or_else(Problem::overloaded)?;
        let headers = [
            (header::CONTENT_TYPE, content_type),
            // A browser must not run a stored value as a page.
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        ];
        Ok((headers, body).into_response())
    }

    /// Applies a transaction, and responds with the result of `describe`.
    async fn write(
        &self,
        transaction: Transaction,
        describe: fn(&Outcome) -> (StatusCode, Value),
    ) -> Reply {
        let outcome = self.outcome_of(transaction).await?;
        let (status, body) = describe(&outcome);
        let mut response = respond(status, &body);
        if outcome.is_replayed {
            response.headers_mut().insert("idempotent-replayed", HeaderValue::from_static("true"));
        }
        Ok(response)
    }
}

/// Rejects a path without a key, whose usual cause is an empty variable in a script.
async fn no_key() -> Problem {
    Problem::bad_request(
        "the path has no key; add one, or use /v1/keys to list keys and /v1/txn to delete the \
         empty key",
    )
}

fn key_of(uri: &Uri) -> Bytes {
    decode(uri.path().strip_prefix(KEYS_PATH).unwrap_or_default())
}

async fn read(State(shared): Context, uri: Uri) -> Reply {
    let is_raw = Parameters::parse(&uri, &["raw"])?.flag("raw")?;
    let page = shared.read(|api| api.get(key_of(&uri))).await?;
    match page.entries.first() {
        None => Ok(respond(StatusCode::NOT_FOUND, &json::not_found(page.revision))),
        Some(entry) if is_raw => shared.send("application/octet-stream", entry.item.value.clone()),
        Some(entry) => {
            shared.send(JSON, line(&json::with_revision(json::entry(entry, false), page.revision)))
        }
    }
}

/// The place at which a list continues.
struct PageToken {
    /// The revision of the first page, with its cluster.
    start: EventId,
    key: Bytes,
}

impl PageToken {
    fn encode(&self) -> String {
        PAGE_TOKENS.encode([format!("{} ", self.start).as_bytes(), &self.key].concat())
    }

    fn parse(bytes: Bytes) -> Option<Self> {
        let space = bytes.iter().position(|byte| *byte == b' ')?;
        let start = str::from_utf8(&bytes[..space]).ok()?.parse().ok()?;
        Some(Self { start, key: bytes.slice(space + 1..) })
    }
}

async fn list(State(shared): Context, uri: Uri) -> Reply {
    let parameters =
        Parameters::parse(&uri, &["prefix", "from", "to", "limit", "keys_only", "page"])?;
    let token = parameters.parsed("page", |token| {
        PAGE_TOKENS.decode(token).map_err(|_| "use the field `next_page` of the previous response")
    })?;
    let token = token.filter(|bytes| !bytes.is_empty()).map(|bytes| PageToken::parse(bytes.into()));
    let token = token.map(|token| token.ok_or(Failure::ListExpired)).transpose()?;
    let (start, page_start) = token.map(|token| (token.start, token.key)).unzip();
    let limit = parameters.parsed("limit", parse_limit)?;
    let keys_only = parameters.flag("keys_only")?;

    let from = parameters.bytes("from").into_iter().chain(page_start).max();
    let range =
        Listing::new(parameters.bytes("prefix").unwrap_or_default(), from, parameters.bytes("to"));
    let listing = Listing { limit: limit.unwrap_or(u64::MAX), keys_only, ..range };
    let revision = start.map(|start| start.position.revision);
    let page = shared.read(|api| api.list(listing, revision)).await?;
    let start = start.or(page.revision.map(|revision| Position::end_of(revision).into()));
    let start = match shared.api.own_id(start.ok_or_else(unexpected)?).await {
        Err(Failure::Gap(_)) => return Err(Failure::ListExpired.into()),
        result => result?,
    };

    let items: Vec<Value> =
        page.entries.iter().map(|entry| json::entry(entry, keys_only)).collect();
    let mut body = json::with_revision(json!({ "items": items }), page.revision);
    if let Some(key) = page.next {
        body["next_page"] = PageToken { start, key }.encode().into();
    }
    shared.send(JSON, line(&body))
}

const PUT_PARAMETERS: &[&str] = &["ttl", "exists", "version_is", "modified_is", "value_is"];
const DELETE_PARAMETERS: &[&str] = &["exists", "version_is", "modified_is", "value_is"];

/// Returns a transaction with the conditions and the idempotency key of a put or delete.
fn conditional(request: &Request, parameters: &Parameters) -> Result<Transaction, Problem> {
    let conditions = Conditions {
        exists: parameters.boolean("exists")?,
        version_is: parameters.number("version_is")?,
        modified_is: parameters.number("modified_is")?,
        value_is: parameters.bytes("value_is"),
    };
    let guards = conditions.on(&key_of(request.uri()));
    let idempotency_key = idempotency_key_of(request.headers());
    Ok(Transaction { guards, idempotency_key, ..Transaction::default() })
}

fn describe_write(outcome: &Outcome) -> (StatusCode, Value) {
    let status = if outcome.succeeded { StatusCode::OK } else { StatusCode::PRECONDITION_FAILED };
    (status, json::write_outcome(outcome))
}

async fn put(State(shared): Context, request: Request) -> Reply {
    let parameters = Parameters::parse(request.uri(), PUT_PARAMETERS)?;
    let key = key_of(request.uri());
    let ttl_ms = parameters.parsed("ttl", parse_ttl)?;
    let mut transaction = conditional(&request, &parameters)?;

    let (value, _memory) = read_body(&shared, request, VALUE_BYTES_MAX).await?;
    transaction.then.push(Operation::Put { key, value, ttl_ms });
    shared.write(transaction, describe_write).await
}

async fn delete(State(shared): Context, request: Request) -> Reply {
    let parameters = Parameters::parse(request.uri(), DELETE_PARAMETERS)?;
    let mut transaction = conditional(&request, &parameters)?;
    transaction.then.push(Operation::Delete(key_of(request.uri())));
    shared.write(transaction, describe_write).await
}

async fn transact(State(shared): Context, request: Request) -> Reply {
    Parameters::parse(request.uri(), &[])?;
    let idempotency_key = idempotency_key_of(request.headers());
    let (text, _memory) = read_body(&shared, request, json::TEXT_BYTES_MAX).await?;
    let transaction = json::parse_transaction(&text).map_err(Problem::bad_request)?;
    drop(text);

    let describe = |outcome: &Outcome| (StatusCode::OK, json::transaction_outcome(outcome));
    shared.write(Transaction { idempotency_key, ..transaction }, describe).await
}

async fn usage(State(shared): Context, uri: Uri) -> Reply {
    Parameters::parse(&uri, &[])?;
    shared.send(JSON, line(&json::usage(&shared.read(Api::usage).await?)))
}

/// Serves a probe or the metrics, as the native port does.
async fn probe(State(shared): Context, uri: Uri) -> Response {
    let handle = &shared.api.handle;
    let check = async {
        if uri.path() == "/metrics" {
            return Ok((true, handle.metrics().await? + &shared.metrics().await));
        }
        let health = handle.health().await?;
        let passes = if uri.path() == "/livez" { health.is_live() } else { health.is_ready() };
        Ok::<_, Error>((passes, format!("{health}\n")))
    };

    let (passes, body) = match tokio::time::timeout(PROBE_TIME, check).await {
        Ok(result) => result.unwrap_or_else(|error| (false, format!("{error}\n"))),
        Err(_) => (false, "the server does not respond\n".into()),
    };
    let status = if passes { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, [(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], body)
        .into_response()
}
