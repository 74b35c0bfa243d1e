//! One server under a supervisor.

use std::{
    fs::{self, File},
    os::unix::net::UnixDatagram,
    process::{Child, Command},
};

use raft_kv::children::free_addresses;
use rustix::process::{Pid, Signal, kill_process};

use crate::{KV, TIMEOUT, run_kv, wait_for};

/// Returns the body of a page if its status is 200.
pub(crate) fn get(address: &str, path: &str) -> Option<String> {
    let config = ureq::Agent::config_builder().proxy(None).timeout_global(Some(TIMEOUT)).build();
    let response = config.new_agent().get(format!("http://{address}{path}")).call().ok()?;
    response.into_body().read_to_string().ok()
}

struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _may_have_exited = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
fn a_server_follows_the_conventions_of_a_service() {
    let dir = tempfile::tempdir().unwrap();
    let address = free_addresses(1, []).unwrap().remove(0);
    let log = dir.path().join("log");
    let socket = dir.path().join("notify");
    let manager = UnixDatagram::bind(&socket).unwrap();
    manager.set_read_timeout(Some(TIMEOUT)).unwrap();

    let mut command = Command::new(KV);
    command.args(["serve", "--listen", &address, "--http-connections", "9"]).current_dir(&dir);
    command.envs([
        ("KV_CERTS", ""),
        ("KV_PEERS", ""),
        ("KV_JOIN", "False"),
        ("KV_NO_REPAIR", "False"),
    ]);
    command.envs([("KV_QUOTA", "8Gi"), ("KV_TIMEOUT", "10s")]).env("NOTIFY_SOCKET", socket);
    let server = Server(command.stderr(File::create(&log).unwrap()).spawn().unwrap());

    wait_for("the notification", || {
        let mut message = [0; 256];
        manager.recv(&mut message).unwrap();
        message.starts_with(b"READY=1\n")
    });
    assert_eq!(get(&address, "/readyz").as_deref(), Some("ready\n"));

    kill_process(Pid::from_child(&server.0), Signal::HUP).unwrap();
    wait_for("the reload", || fs::read_to_string(&log).unwrap().contains("SIGHUP"));
    wait_for("the quota", || run_kv(&address, &["quota"]).text.contains("8589934592"));
    assert!(fs::read_to_string(&log).unwrap().contains("--http-connections has no effect"));
}
