//! The HTTP API of real servers.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
};

use raft_core::NodeId;
use raft_json::{Value, json};
use raft_kv::children::free_addresses;

use crate::{TIMEOUT, group::Group, run_kv, wait_for};

const KEY_BYTES_MAX: usize = 4_096;
const VALUE_BYTES_MAX: usize = 512_000;
const TRANSACTION_CHANGES_MAX: usize = 1_000;

#[derive(Debug, PartialEq)]
struct Response {
    status: u16,
    /// The parsed JSON, or a string if the body is other text.
    body: Value,
}

impl Response {
    #[track_caller]
    fn assert_error(&self, status: u16, code: &str) {
        assert_eq!(self.status, status, "{}", self.body);
        assert_eq!(self.body["error"], code, "{}", self.body);
    }
}

/// Servers with the HTTP API.
struct Cluster {
    group: Group,
    /// The HTTP address of each server. Methods select a server by its position `at` in this list.
    http: Vec<String>,
}

impl Cluster {
    fn start(count: usize, flags: &[&str]) -> Self {
        let group = Group::stopped(count);
        let http = free_addresses(count, group.servers.book.values()).unwrap();
        let mut cluster = Self { group, http };
        (0..count).for_each(|at| cluster.start_server(at, &[&["--new"], flags].concat()));
        cluster.group.leader();
        cluster
    }

    fn start_server(&mut self, at: usize, flags: &[&str]) {
        let flags = [flags, &["--http", &self.http[at]]].concat();
        self.group.run(NodeId(at as u64 + 1), &flags);
        wait_for("the port", || TcpStream::connect(&self.http[at]).is_ok());
    }

    /// Sends a request in HTTP/1.0, whose response ends with its connection.
    fn send(&self, at: usize, request: &str, headers: &str, body: &[u8]) -> BufReader<TcpStream> {
        let mut socket = TcpStream::connect(&self.http[at]).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        let head = format!("{request} HTTP/1.0\r\n{headers}Content-Length: {}\r\n\r\n", body.len());
        socket.write_all(&[head.as_bytes(), body].concat()).unwrap();
        BufReader::new(socket)
    }

    fn call(&self, at: usize, request: &str, headers: &str, body: &[u8]) -> Response {
        let mut response = String::new();
        self.send(at, request, headers, body).read_to_string(&mut response).unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        let status = status_of(head.as_bytes());
        Response { status, body: raft_json::from_str(body).unwrap_or(body.into()) }
    }

    fn ok(&self, at: usize, request: &str, body: &[u8]) -> Value {
        let Response { status, body } = self.call(at, request, "", body);
        assert_eq!(status, 200, "{request}: {body}");
        body
    }

    /// Starts a watch, and waits until it is ready.
    fn watch(&self, at: usize, query: &str, headers: &str) -> impl Iterator<Item = Value> + use<> {
        let lines = self.send(at, &format!("GET /v1/watch?{query}"), headers, b"").lines();
        let data = |line: String| raft_json::from_str::<Value>(line.strip_prefix("data: ")?).ok();
        let mut events = lines.map(Result::unwrap).filter_map(data);
        assert!(events.next().unwrap()["id"].is_string());
        events.filter(|event| event["error"] != "stalled")
    }
}

/// Reads the status from the first line of a response.
fn status_of(response: impl BufRead) -> u16 {
    let line = response.lines().next().unwrap().unwrap();
    line.split(' ').nth(1).unwrap().parse().unwrap()
}

#[test]
fn mistakes_get_an_error_with_a_code_and_change_nothing() {
    let cluster = Cluster::start(1, &["--quota", "1MB"]);
    wait_for("the quota", || cluster.ok(0, "GET /v1/usage", b"")["quota_bytes"] == 1_000_000);
    let plain = |request: &str| cluster.call(0, request, "", b"");
    let with_header = |request, header| cluster.call(0, request, &format!("{header}\r\n"), b"");
    let with_body = |request, body: &[u8]| cluster.call(0, request, "", body);

    // This value takes more than half of the quota.
    let largest = vec![0; VALUE_BYTES_MAX];
    assert_eq!(cluster.call(0, "PUT /v1/keys/big", "Idempotency-Key: 1\r\n", &largest).status, 200);

    plain("GET /v1/keys/a").assert_error(404, "not_found");
    plain("GET /v2").assert_error(404, "unknown_path");
    plain("PUT /v1/keys/").assert_error(400, "bad_request");
    plain("POST /v1/keys/a").assert_error(405, "method_not_allowed");
    with_body("GET /v1/txn", b"{}").assert_error(405, "method_not_allowed");
    with_body("GET /v2", b"{}").assert_error(404, "unknown_path");

    plain("PUT /v1/keys/a?version=1").assert_error(400, "bad_request");
    plain("PUT /v1/keys/a?ttl=0").assert_error(400, "bad_request");
    plain("PUT /v1/keys/a?exists=true").assert_error(412, "condition_failed");
    with_header("PUT /v1/keys/a", "Idempotency-Key: 1").assert_error(422, "idempotency_key_reused");
    with_header("PUT /v1/keys/a", "Origin: http://page.test").assert_error(403, "forbidden");
    with_header("GET /v1/keys/big", "Host: page.test:80").assert_error(403, "forbidden");

    let long_key = "k".repeat(KEY_BYTES_MAX + 1);
    plain(&format!("PUT /v1/keys/{long_key}")).assert_error(413, "too_large");
    with_body("PUT /v1/keys/a", &vec![0; VALUE_BYTES_MAX + 1]).assert_error(413, "too_large");
    with_body("PUT /v1/keys/a", &largest).assert_error(507, "quota_exceeded");

    let deletes = vec![json!({ "op": "delete", "key": "a" }); TRANSACTION_CHANGES_MAX + 1];
    let too_many = json!({ "then": deletes }).to_string();
    let empty_key = br#"{"then": [{"op": "put", "key": "", "value": ""}]}"#;
    with_body("POST /v1/txn", too_many.as_bytes()).assert_error(413, "too_large");
    with_body("POST /v1/txn", br#"{"iff": []}"#).assert_error(400, "bad_request");
    with_body("POST /v1/txn", empty_key).assert_error(400, "bad_request");

    plain("GET /v1/watch?after=99999").assert_error(410, "unknown_position");
    with_header("GET /v1/watch", "Last-Event-ID: x").assert_error(400, "bad_request");

    assert_eq!(cluster.ok(0, "DELETE /v1/keys/big", b"")["deleted"], true);
    assert_eq!(cluster.ok(0, "GET /v1/usage", b"")["keys"], 0);
}

#[test]
fn pages_of_large_values_cover_the_prefix_at_one_revision() {
    let cluster = Cluster::start(1, &[]);
    for key in ["a", "p/1", "p/2", "p/%FF", "q"] {
        cluster.ok(0, &format!("PUT /v1/keys/{key}"), &[b'x'; 400_000]);
    }

    let mut keys = Vec::new();
    let mut token = Some(String::new());
    while let Some(page) = token {
        let page = cluster.ok(0, &format!("GET /v1/keys?prefix=p/&page={page}"), b"");
        let items = page["items"].as_array().unwrap().iter();
        keys.extend(items.map(|item| item.get("key").unwrap_or(&item["key_base64"]).clone()));
        token = page["next_page"].as_str().map(String::from);
        cluster.ok(0, "DELETE /v1/keys/p/2", b"");
        cluster.ok(0, "PUT /v1/keys/p/3", b"");
    }
    assert_eq!(keys, ["p/1", "p/2", "cC//"]);

    let token = cluster.ok(0, "GET /v1/keys", b"")["next_page"].as_str().unwrap().to_owned();
    let other = Cluster::start(1, &[]);
    other.call(0, &format!("GET /v1/keys?page={token}"), "", b"").assert_error(410, "list_expired");
}

#[test]
fn a_watch_resumes_inside_a_transaction_after_its_leader_is_killed() {
    let cluster = &mut Cluster::start(3, &[]);
    let leader = cluster.group.leader();
    let first = leader.0 as usize - 1;
    let other = (first + 1) % 3;
    let mut at_leader = cluster.watch(first, "prefix=a", "");
    let at_follower = cluster.watch(other, "key=a2", "Last-Event-ID:\r\n");

    let puts = ["a1", "b", "a2"].map(|key| json!({ "op": "put", "key": key, "value": "" }));
    cluster.ok(other, "POST /v1/txn", json!({ "then": puts }).to_string().as_bytes());
    let id = format!("Last-Event-ID: {}\r\n", at_leader.next().unwrap()["id"].as_str().unwrap());

    cluster.group.servers.kill(leader).unwrap();
    wait_for("a write", || {
        cluster.call(other, "PUT /v1/keys/a2?ttl=1", "Idempotency-Key: 1\r\n", b"").status == 200
    });
    cluster.start_server(first, &[]);

    let summary = |event: Value| json!([event["type"], event["key"], event["version"]]);
    let expected =
        [json!(["put", "a2", 1]), json!(["put", "a2", 2]), json!(["delete", "a2", null])];
    assert_eq!(
        cluster.watch(first, "prefix=a", &id).take(3).map(summary).collect::<Vec<_>>(),
        expected
    );
    assert_eq!(at_follower.take(3).map(summary).collect::<Vec<_>>(), expected);
}

#[test]
fn a_watcher_that_does_not_read_gets_the_error_too_far_behind() {
    let cluster = Cluster::start(1, &[]);
    let stalled = cluster.watch(0, "key=a", "");
    let mut idle = cluster.watch(0, "key=b", "");
    for _ in 0..150 {
        cluster.ok(0, "PUT /v1/keys/a", &[b'x'; VALUE_BYTES_MAX]);
    }

    let events: Vec<Value> = stalled.collect();
    let (last, changes) = events.split_last().unwrap();
    assert!(changes.iter().zip(1..).all(|(change, version)| change["version"] == version));
    assert_eq!(last["error"], "too_far_behind");

    cluster.ok(0, "PUT /v1/keys/b", b"");
    assert_eq!(idle.next().unwrap()["key"], "b");
}

#[test]
fn watchers_and_connections_are_limited_and_the_probes_go_on() {
    let cluster = Cluster::start(1, &["--http-connections", "8"]);
    let code = |request| cluster.call(0, request, "", b"").body["error"].clone();
    let watchers = [(); 6].map(|()| cluster.watch(0, "", ""));
    wait_for("the limit on watchers", || code("GET /v1/watch") == "too_many_watchers");

    let mut silent = Vec::new();
    wait_for("the limit on connections", || {
        silent.push(TcpStream::connect(&cluster.http[0]).unwrap());
        code("GET /v1/keys/a") == "too_many_connections"
    });
    assert_eq!(cluster.ok(0, "GET /livez", b""), "ready\n");
    assert!(
        cluster.ok(0, "GET /metrics", b"").as_str().unwrap().contains("\nkv_http_watchers 6\n")
    );

    drop((watchers, silent));
    wait_for("a free connection", || code("GET /v1/keys/a") == "not_found");
}

#[test]
fn ambiguous_requests_are_rejected() {
    let cluster = Cluster::start(1, &[]);
    let ambiguous = [
        ("POST /v1/txn", "", r#"{"if": [{"key": "a", "exists": true}], "if": []}"#),
        ("POST /v1/txn", "", r#"{"then": [{"op": "delete", "key": "a", "k\u0065y": "b"}]}"#),
        ("POST /v1/txn", "", r#"{"if": [{"key": "a", "version_is": null}]}"#),
        ("POST /v1/txn", "If-Match: 3\r\n", "{}"),
        ("PUT /v1/keys/a", "Idempotency-Key: 1\r\nIdempotency-Key: 2\r\n", "x"),
        ("PUT /v1/keys/a", "Content-Encoding: gzip\r\n", "x"),
        ("DELETE /v1/keys/a", "", "version_is=3"),
    ];
    for (request, headers, body) in ambiguous {
        assert_eq!(
            cluster.call(0, request, headers, body.as_bytes()).status,
            400,
            "{headers}{body}"
        );
    }
}

#[test]
fn an_unexpected_chunked_body_is_rejected_unless_it_is_empty() {
    let cluster = Cluster::start(1, &[]);
    for (chunks, status) in [("3\r\na=1\r\n", 400), ("", 200)] {
        let mut socket = TcpStream::connect(&cluster.http[0]).unwrap();
        let head = "GET /livez HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked";
        socket.write_all(format!("{head}\r\n\r\n{chunks}0\r\n\r\n").as_bytes()).unwrap();

        assert_eq!(status_of(BufReader::new(socket)), status, "{chunks}");
    }
}

#[test]
fn capitalised_booleans_and_null_fields_are_accepted() {
    let cluster = Cluster::start(1, &[]);
    cluster.ok(0, "PUT /v1/keys/a?exists=False", b"x");
    let nulls =
        br#"{"if": null, "then": [{"op": "delete", "key": "a", "value": null, "ttl": null}]}"#;
    assert_eq!(cluster.ok(0, "POST /v1/txn", nulls)["results"], json!([{ "deleted": true }]));
}

#[test]
fn a_repeated_request_gets_its_first_result_from_a_server_that_cannot_write() {
    let mut cluster = Cluster::start(2, &["--faults", "lossy", "--timeout", "3s"]);
    let repeat =
        |cluster: &Cluster| cluster.call(0, "PUT /v1/keys/a", "Idempotency-Key: 1\r\n", b"x");
    wait_for("the first write", || repeat(&cluster).status == 200);
    let first = repeat(&cluster);

    for id in [NodeId(1), NodeId(2)] {
        std::fs::write(cluster.group.servers.data(id).join("disk-low"), "").unwrap();
    }
    wait_for("full disks", || cluster.call(0, "PUT /v1/keys/b", "", b"x").status == 507);
    assert_eq!(repeat(&cluster), first);
    wait_for("readiness", || cluster.call(0, "GET /readyz", "", b"").status == 200);

    cluster.group.servers.kill(NodeId(2)).unwrap();
    wait_for("the outage", || cluster.call(0, "GET /readyz", "", b"").status == 503);
    assert_eq!(repeat(&cluster), first);
}

#[test]
fn a_watch_ends_on_a_removed_server_and_resumes_only_in_its_own_cluster() {
    let cluster = Cluster::start(2, &[]);
    let mut stream = cluster.send(1, "GET /v1/watch", "", b"");
    let mut text = String::new();
    while !text.contains("event: ready") {
        assert_ne!(stream.read_line(&mut text).unwrap(), 0, "{text}");
    }

    cluster.group.client().admin().remove(2).wait().unwrap();
    stream.take(1_000).read_to_string(&mut text).unwrap();
    assert!(text.contains("charset=utf-8") && text.contains("event: error"), "{text}");

    let id = text.lines().find_map(|line| line.strip_prefix("id: ")).unwrap();
    let resume = |cluster: &Cluster| {
        status_of(cluster.send(0, &format!("GET /v1/watch?after={id}"), "", b""))
    };
    assert_eq!(resume(&cluster), 200);

    // The other log grows beyond the index in `id`, so that only the cluster differs.
    let other = Cluster::start(1, &[]);
    for _ in 0..20 {
        other.ok(0, "PUT /v1/keys/a", b"x");
    }
    assert_eq!(resume(&other), 410);
    let watch = ["watch", "a", "--count", "1", "--after", id];
    assert_eq!(run_kv(&other.group.servers.addresses()[0], &watch).code, 2);
}

/// Sends `request` unchanged, and returns the whole response.
fn exchange(cluster: &Cluster, request: &str) -> String {
    let mut socket = TcpStream::connect(&cluster.http[0]).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket.write_all(request.as_bytes()).unwrap();
    std::io::read_to_string(socket).unwrap()
}

#[test]
fn ambiguous_urls_and_bodies_change_nothing_and_no_response_is_cached() {
    let cluster = Cluster::start(1, &[]);
    let host = "Host: localhost\r\n";
    let chunked = "Transfer-Encoding: chunked\r\n";
    for (line, headers, body, status) in [
        ("PUT /v1/keys/a HTTP/1.0", String::new(), "x", 400),
        ("PUT /v1/keys/a HTTP/1.1", String::new(), "", 400),
        ("PUT /v1/keys/a HTTP/1.1", host.repeat(2), "", 400),
        ("PUT /v1/keys/a HTTP/1.1", [host, chunked, chunked].concat(), "0\r\n\r\n", 400),
        ("PUT /v1/keys/100% HTTP/1.1", host.into(), "", 400),
        ("PUT /v1/keys/a?value_is=%zz HTTP/1.1", host.into(), "", 400),
        ("PUT /v1/keys/b/../a HTTP/1.1", host.into(), "", 400),
        ("PUT http://page.test/v1/keys/a HTTP/1.1", host.into(), "", 403),
        ("GET /v1/keys/b%2F..%2F100%25 HTTP/1.1", host.into(), "", 404),
        ("GET /v1/watch?after=99999 HTTP/1.1", host.into(), "", 410),
        ("GET /livez HTTP/1.1", String::new(), "", 200),
    ] {
        let request = format!("{line}\r\n{headers}Connection: close\r\n\r\n{body}");
        let response = exchange(&cluster, &request);
        assert_eq!(status_of(response.as_bytes()), status, "{request}{response}");
        assert!(response.contains("cache-control: no-store"), "{response}");
    }
    assert_eq!(cluster.ok(0, "GET /v1/usage", b"")["keys"], 0);
}

#[test]
fn an_event_source_gets_a_temporary_failure_as_an_event_with_its_id() {
    let mut cluster = Cluster::start(2, &["--timeout", "1s"]);
    let accept = "Accept: text/event-stream\r\n";
    wait_for("a write", || cluster.call(0, "PUT /v1/keys/a", "", b"").status == 200);
    cluster.call(0, "GET /v1/watch?after=99999", accept, b"").assert_error(410, "unknown_position");

    cluster.group.servers.kill(NodeId(2)).unwrap();
    wait_for("the outage", || cluster.call(0, "GET /readyz", "", b"").status == 503);
    cluster.call(0, "GET /v1/watch", "", b"").assert_error(503, "unavailable");

    let response = cluster.call(0, "GET /v1/watch", &format!("{accept}Last-Event-ID: 3\r\n"), b"");
    let text = response.body.as_str().unwrap();
    assert_eq!(response.status, 200);
    assert!(text.contains("\nid: 3\nevent: error\ndata: {\"error\":\"unavailable\""), "{text}");
    assert!(text.ends_with("}\n\n"), "{text}");
}

#[test]
fn watchers_that_do_not_read_delay_neither_reads_nor_other_watchers() {
    let cluster = Cluster::start(1, &[]);
    // A copy of one value for each of them would exceed all memory for responses.
    let _stalled: Vec<_> = (0..300).map(|_| cluster.watch(0, "", "")).collect();
    let live = cluster.watch(0, "", "");
    let sizes = [VALUE_BYTES_MAX, 1, VALUE_BYTES_MAX, 5_000, 5_000, 9_000, VALUE_BYTES_MAX];
    for size in sizes {
        cluster.ok(0, "PUT /v1/keys/a", &vec![b'x'; size]);
    }

    let size = |object: Value| object["value"].as_str().unwrap().len();
    for watcher in [live, cluster.watch(0, "after=0", "")] {
        assert_eq!(watcher.take(sizes.len()).map(size).collect::<Vec<_>>(), sizes);
    }
    assert_eq!(size(cluster.ok(0, "GET /v1/keys/a", b"")), VALUE_BYTES_MAX);
}
