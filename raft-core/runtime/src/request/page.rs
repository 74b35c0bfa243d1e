//! The HTTP pages of a server, which its Raft port and its port for probes share.

use super::web::WebFilter;
use crate::Health;

const END_OF_HEAD: &str = "\r\n\r\n";
const HEADERS_MAX: usize = 100;
const HEAD_BYTES_MAX: usize = 64 << 10;

#[derive(Debug, thiserror::Error)]
pub(crate) enum BadRequest {
    #[error("an HTTP request is too long")]
    TooLong,
    #[error("an HTTP request is malformed: {0}")]
    Malformed(#[from] httparse::Error),
}

pub(crate) struct Request {
    /// `None` for an unknown path.
    pub(crate) page: Option<Page>,
    is_head: bool,
    headers: Vec<(String, Vec<u8>)>,
}

impl Request {
    /// Parses the head of a request. Returns `None` until the whole head has arrived, because closing a
    /// socket with unread bytes would reset it and lose the response.
    pub(crate) fn parse(head: &[u8]) -> Result<Option<Self>, BadRequest> {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut request = httparse::Request::new(&mut headers);
        if request.parse(head)?.is_partial() {
            return if head.len() > HEAD_BYTES_MAX { Err(BadRequest::TooLong) } else { Ok(None) };
        }

        let headers = request.headers.iter();
        Ok(Some(Self {
            page: request.path.and_then(|target| Page::at(target.split('?').next()?)),
            is_head: request.method == Some("HEAD"),
            headers: headers.map(|header| (header.name.into(), header.value.into())).collect(),
        }))
    }

    /// Returns the response to a web page that asks for the metrics. Probes are not filtered, because a
    /// load balancer may send any `Host`.
    pub(crate) fn rejection(&self, filter: &WebFilter) -> Option<String> {
        let Some(Page::Metrics) = self.page else { return None };
        let headers = self.headers.iter().map(|(name, value)| (&name[..], &value[..]));
        let reason = filter.check(headers).err()?;
        Some(response("403 Forbidden", &format!("{reason}\n")))
    }

    /// Returns the part of `response` that the request's method asks for.
    pub(crate) fn select<'a>(&self, response: &'a str) -> &'a [u8] {
        if !self.is_head {
            return response.as_bytes();
        }
        response.split_inclusive(END_OF_HEAD).next().unwrap_or(response).as_bytes()
    }
}

#[derive(Clone, Copy)]
pub(crate) enum Page {
    /// A probe, with the test that the server's health must pass.
    Probe(fn(Health) -> bool),
    Metrics,
}

impl Page {
    fn at(path: &str) -> Option<Self> {
        match path {
            "/livez" => Some(Self::Probe(Health::is_live)),
            // A load balancer probes `/` unless it is given a path.
            "/readyz" | "/health" | "/" => Some(Self::Probe(Health::is_ready)),
            "/metrics" => Some(Self::Metrics),
            // A probe with a mistyped path must not pass.
            _ => None,
        }
    }
}

/// Returns the response to a probe. `details` are added if it fails.
pub(crate) fn probe(health: Health, passes: fn(Health) -> bool, details: Option<String>) -> String {
    if passes(health) {
        return response("200 OK", &format!("{health}\n"));
    }

    let details = details.map_or_else(String::new, |details| details + "\n");
    response("503 Service Unavailable", &format!("{health}\n{details}"))
}

pub(crate) fn metrics(text: &str) -> String {
    response("200 OK", text)
}

pub(crate) fn not_found() -> String {
    response("404 Not Found", "this port serves /livez, /readyz and /metrics\n")
}

fn response(status: &str, body: &str) -> String {
    format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\n\
         Content-Length: {}\r\nCache-Control: no-store\r\nConnection: close\r\n\r\n{body}",
        body.len()
    )
}
