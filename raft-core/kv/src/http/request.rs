//! Reads the parts of a request: its origin, its parameters and its body.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use axum::{
    body::{Body, BodyDataStream, HttpBody, to_bytes},
    extract::{Request, State},
    http::{HeaderMap, Method, StatusCode, Uri, Version, header},
    middleware::Next,
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures_util::StreamExt;
use percent_encoding::percent_decode_str;
use tokio::{
    sync::OwnedSemaphorePermit,
    time::{Instant, timeout, timeout_at},
};

use super::{SMALL_BYTES, Shared, error::Problem};
use crate::{commands::text, settings::parse_boolean};

const BODY_TIME: Duration = Duration::from_secs(30);
/// The size up to which a rejected body is read anyway. Many clients cannot receive a response
/// until they have sent the whole request.
const DISCARD_BYTES_MAX: usize = 16 << 20;
const DISCARD_TIME: Duration = Duration::from_secs(2);

pub(super) async fn reject_web_pages(
    State(shared): State<Arc<Shared>>,
    request: Request,
    next: Next,
) -> Response {
    let headers = request.headers().iter().map(|(name, value)| (name.as_str(), value.as_bytes()));
    // A complete URL in the request line overrides `Host` (RFC 9112, 3.2.2).
    let in_url = request.uri().host().map(|host| ("host", host.as_bytes()));

    match shared.web_filter.check(headers.chain(in_url)) {
        Ok(()) => next.run(request).await,
        Err(reason) => Problem::forbidden(reason).into_response(),
    }
}

/// Responds to any request with `problem`.
pub(super) async fn reject(problem: Problem, request: Request) -> Problem {
    if !request.headers().contains_key(header::EXPECT) {
        discard(&mut request.into_body().into_data_stream()).await;
    }
    problem
}

/// Rejects a request that would otherwise succeed with another meaning than its sender's.
pub(super) async fn reject_ambiguity(mut request: Request, next: Next) -> Response {
    let problem = ambiguity_of_target(&request).or_else(|| ambiguity_of_body(&request));
    if let Some(reason) = problem.map(String::from).or_else(|| ambiguity_of_headers(&request)) {
        return reject(Problem::bad_request(reason), request).await.into_response();
    }

    let takes_no_body = matches!(*request.method(), Method::GET | Method::HEAD | Method::DELETE);
    if !takes_no_body {
        return next.run(request).await;
    }

    let body = std::mem::take(request.body_mut());
    if !is_empty(body).await {
        let reason = "this request takes no body; put its parameters into the URL";
        return Problem::bad_request(reason).into_response();
    }
    next.run(request).await
}

/// A body in chunks states no length, so it has to be read.
async fn is_empty(body: Body) -> bool {
    body.is_end_stream() || matches!(timeout(BODY_TIME, to_bytes(body, 0)).await, Ok(Ok(_)))
}

fn ambiguity_of_target(request: &Request) -> Option<&'static str> {
    let uri = request.uri();
    let hosts = request.headers().get_all(header::HOST).iter().count();
    // The health checks of some load balancers send no `Host`.
    let needs_host = request.version() == Version::HTTP_11 && uri.path().starts_with("/v1/");
    let is_escape = |rest: &str| {
        rest.as_bytes()
            .first_chunk::<2>()
            .is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
    };

    if hosts > 1 || hosts == 0 && needs_host {
        Some("the header Host is missing or repeated; send it once")
    } else if !uri.path_and_query()?.as_str().split('%').skip(1).all(is_escape) {
        Some("the URL has a `%` without two hexadecimal digits; write a percent sign as %25")
    } else if uri.path().split('/').any(|segment| matches!(segment, "." | "..")) {
        Some(
            "the path has a segment `.` or `..`, which most clients and proxies resolve; write the \
             slashes and dots of such a key as %2F and %2E",
        )
    } else {
        None
    }
}

fn ambiguity_of_body(request: &Request) -> Option<&'static str> {
    let headers = request.headers();
    let takes_body = matches!(*request.method(), Method::PUT | Method::POST);
    let codings = headers.get_all(header::TRANSFER_ENCODING).iter().count();

    // In HTTP/1.1, such a request has an empty body. HTTP/1.0 requires the length (RFC 1945, 7.2.2).
    if takes_body
        && request.version() == Version::HTTP_10
        && !headers.contains_key(header::CONTENT_LENGTH)
    {
        Some("the request has no Content-Length, which HTTP/1.0 requires; add that header")
    } else if codings > 1 {
        Some("the header Transfer-Encoding is repeated; send it once")
    } else {
        None
    }
}

fn ambiguity_of_headers(request: &Request) -> Option<String> {
    let headers = request.headers();
    let differs =
        |name: &&str| headers.get_all(*name).iter().any(|value| Some(value) != headers.get(*name));
    if let Some(name) = ["Idempotency-Key", "Last-Event-ID"].into_iter().find(differs) {
        return Some(format!("the header {name} has several values; send one"));
    }

    if request.method().is_safe() {
        return None;
    }

    let conditions = [header::IF_MATCH, header::IF_NONE_MATCH, header::IF_UNMODIFIED_SINCE];
    let is_other = |name: header::HeaderName, plain: &[u8]| {
        headers.get_all(name).iter().any(|value| !value.as_bytes().eq_ignore_ascii_case(plain))
    };
    let reason = if conditions.iter().any(|name| headers.contains_key(name)) {
        "the headers If-Match, If-None-Match and If-Unmodified-Since are not supported; use the \
         condition `version_is` or `exists`"
    } else if headers.contains_key(header::CONTENT_RANGE) {
        "the header Content-Range is not supported; send the whole value"
    } else if is_other(header::CONTENT_ENCODING, b"identity")
        || is_other(header::TRANSFER_ENCODING, b"chunked")
    {
        "the server does not decode a body; send it uncompressed, without Content-Encoding"
    } else {
        return None;
    };
    Some(reason.into())
}

pub(super) fn decode(encoded: &str) -> Bytes {
    percent_decode_str(encoded).collect()
}

/// The parameters in a URL. Their values are bytes, because keys need not be text.
pub(super) struct Parameters(BTreeMap<&'static str, Bytes>);

impl Parameters {
    /// Rejects an unknown name, because a misspelt condition must not become an unconditional write.
    pub(super) fn parse(uri: &Uri, names: &[&'static str]) -> Result<Self, Problem> {
        let query = uri.query().unwrap_or_default().replace('+', " ");
        let mut found = BTreeMap::new();

        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = decode(name);
            let Some(name) = names.iter().find(|known| name == **known) else {
                let known = if names.is_empty() { "none".into() } else { names.join(", ") };
                return Err(Problem::bad_request(format!(
                    "the parameter `{:.100}` is unknown; this request accepts {known}",
                    text(&name)
                )));
            };
            if found.insert(*name, decode(value)).is_some() {
                let reason = format!("the parameter `{name}` is repeated; pass it once");
                return Err(Problem::bad_request(reason));
            }
        }
        Ok(Self(found))
    }

    pub(super) fn bytes(&self, name: &str) -> Option<Bytes> {
        self.0.get(name).cloned()
    }

    /// Converts a parameter. The error of `parse` is the advice in the response.
    pub(super) fn parsed<T, E: AsRef<str>>(
        &self,
        name: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Option<T>, Problem> {
        let Some(value) = self.0.get(name) else { return Ok(None) };
        parse(&String::from_utf8_lossy(value)).map(Some).map_err(|advice| {
            let value = text(value);
            let advice = advice.as_ref();
            Problem::bad_request(format!("the parameter `{name}` is `{value:.100}`; {advice}"))
        })
    }

    pub(super) fn number(&self, name: &str) -> Result<Option<u64>, Problem> {
        self.parsed(name, |text| text.parse().map_err(|_| "use a whole number"))
    }

    pub(super) fn boolean(&self, name: &str) -> Result<Option<bool>, Problem> {
        self.parsed(name, |text| parse_boolean(text).ok_or("use true or false"))
    }

    /// Returns whether an option is on, for which its name alone is enough.
    pub(super) fn flag(&self, name: &str) -> Result<bool, Problem> {
        Ok(self.0.get(name).is_some_and(Bytes::is_empty) || self.boolean(name)? == Some(true))
    }
}

pub(super) fn idempotency_key_of(headers: &HeaderMap) -> Option<Bytes> {
    headers.get("idempotency-key").map(|key| Bytes::copy_from_slice(key.as_bytes()))
}

/// Reads a body of at most `bytes_max` bytes. A large body counts against the memory for requests until
/// the permit is dropped.
pub(super) async fn read_body(
    shared: &Shared,
    request: Request,
    bytes_max: usize,
) -> Result<(Bytes, Option<OwnedSemaphorePermit>), Problem> {
    let too_large = || {
        let reason = format!("the body is larger than the limit of {bytes_max} bytes; split it");
        Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", reason)
    };

    let length = request.headers().get(header::CONTENT_LENGTH);
    let length = length.and_then(|value| value.to_str().ok()?.parse::<usize>().ok()).unwrap_or(0);
    let waits_for_consent = request.headers().contains_key(header::EXPECT);
    let length_max = if waits_for_consent { bytes_max } else { DISCARD_BYTES_MAX };
    if length > length_max {
        return Err(too_large());
    }

    let mut chunks = request.into_body().into_data_stream();
    let read = async {
        let mut body = Vec::new();
        let mut permit: Option<OwnedSemaphorePermit> = None;
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|error| {
                Problem::bad_request(format!("cannot read the body: {error}; send it again"))
            })?;
            if length.max(body.len() + chunk.len()) > bytes_max {
                return Err(too_large());
            }
            body.extend_from_slice(&chunk);

            // Only bytes that have arrived count, so a client cannot reserve memory by announcing it.
            if body.len() > SMALL_BYTES {
                let more =
                    Arc::clone(&shared.request_bytes).try_acquire_many_owned(chunk.len() as u32);
                let more = more.map_err(|_| Problem::overloaded())?;
                match &mut permit {
                    Some(permit) => permit.merge(more),
                    None => permit = Some(more),
                }
            }
        }
        Ok((body.into(), permit))
    };

    let result = timeout(BODY_TIME, read).await.map_err(|_| {
        let reason = format!("the body did not arrive in {} s; send it again", BODY_TIME.as_secs());
        Problem::new(StatusCode::REQUEST_TIMEOUT, "request_timeout", reason)
    })?;
    if result.is_err() {
        discard(&mut chunks).await;
    }
    result
}

/// Reads the rest of a rejected body, up to [`DISCARD_BYTES_MAX`] and [`DISCARD_TIME`].
async fn discard(chunks: &mut BodyDataStream) {
    let deadline = Instant::now() + DISCARD_TIME;
    let mut bytes = 0;
    while bytes < DISCARD_BYTES_MAX
        && let Ok(Some(Ok(chunk))) = timeout_at(deadline, chunks.next()).await
    {
        bytes += chunk.len();
    }
}
