//! A blocking client of the HTTP API.

use std::{
    io::{BufRead, BufReader},
    thread,
    time::{Duration, Instant},
};

use raft_json::Value;
use raft_kv::machine::Position;
use ureq::{Agent, http::Request};

const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// A client that moves to the next server after each failure.
#[derive(Clone)]
pub struct HttpClient {
    agent: Agent,
    addresses: Vec<String>,
    current: usize,
}

/// One block of a watch's stream.
pub enum Notice {
    /// A key has changed at this position.
    Change(Position, Value),
    /// There have been no other changes up to this position.
    Progress(Position),
    /// The server reports that the watch cannot continue without missing changes.
    Gap,
}

impl HttpClient {
    /// Creates a client that starts at the server with the number `first`, and that gives up a
    /// connection after `silence`.
    pub fn new(addresses: Vec<String>, first: usize, silence: Duration) -> Self {
        let config = Agent::config_builder()
            .proxy(None)
            .http_status_as_error(false)
            .input_buffer_size(16 << 10)
            .output_buffer_size(16 << 10)
            .timeout_connect(Some(silence))
            .timeout_per_read(Some(silence))
            .timeout_per_write(Some(silence));
        Self { agent: config.build().new_agent(), addresses, current: first }
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.addresses[self.current % self.addresses.len()])
    }

    /// Repeats a request until it has a definite result, and returns its status and body. Returns
    /// `None` after `timeout`.
    pub fn call(
        &mut self,
        method: &str,
        path: &str,
        body: &str,
        idempotency_key: &str,
        timeout: Duration,
    ) -> Option<(u16, Value)> {
        let deadline = Instant::now() + timeout;
        while Instant::now() < deadline {
            let request = Request::builder().method(method).uri(self.url(path));
            let request = request.header("Idempotency-Key", idempotency_key).body(body).ok()?;
            if let Ok(mut response) = self.agent.run(request)
                && response.status().as_u16() < 500
                && let Ok(body) =
                    raft_json::from_reader(BufReader::new(response.body_mut().as_reader()))
            {
                return Some((response.status().as_u16(), body));
            }

            self.current += 1;
            thread::sleep(RETRY_PAUSE);
        }
        None
    }

    /// Watches `prefix` over one connection, until that ends or stalls, or `on_notice` returns
    /// `false`. Without a position, the watch starts at the present.
    pub fn watch(
        &mut self,
        prefix: &str,
        after: Option<Position>,
        mut on_notice: impl FnMut(Notice) -> bool,
    ) {
        let mut request = self.agent.get(self.url(&format!("/v1/watch?prefix={prefix}")));
        if let Some(after) = after {
            request = request.header("Last-Event-ID", after.to_string());
        }
        self.current += 1;

        let body = match request.call() {
            Ok(response) if response.status() == 200 => response.into_body().into_reader(),
            Ok(response) if response.status() == 410 => {
                on_notice(Notice::Gap);
                return;
            }
            _ => {
                thread::sleep(RETRY_PAUSE);
                return;
            }
        };

        let mut id = None;
        let mut data = Value::Null;
        for line in BufReader::new(body).lines().map_while(Result::ok) {
            match line.split_once(": ") {
                Some(("id", text)) => id = text.parse().ok(),
                Some(("data", text)) => data = raft_json::from_str(text).unwrap_or_default(),
                _ if line.is_empty() => {
                    let notice = match (id.take(), data.take()) {
                        (_, data) if data["error"] == "stalled" => return,
                        (_, data) if data["error"] == "too_far_behind" => Notice::Gap,
                        (_, data) if data["error"] == "unknown_position" => Notice::Gap,
                        (Some(id), data) if data.get("type").is_some() => Notice::Change(id, data),
                        (Some(id), _) => Notice::Progress(id),
                        (None, _) => continue,
                    };
                    if !on_notice(notice) {
                        return;
                    }
                }
                _ => {}
            }
        }
    }
}
