//! Clusters of real servers in the process of the tests.
//!
//! A [`Site`] has the addresses and directories of a cluster, and [`Servers`] are the servers that
//! run on a site. The site's [`Network`] decides whether the test runs in real or in virtual time.

mod local;
mod log;
mod servers;
mod site;
mod time;

use std::{collections::BTreeMap, fs, net::TcpListener, path::Path, time::Duration};

use raft_runtime::Config;

pub(crate) use self::{
    log::Log,
    servers::{Replica, Server, Servers},
    site::{Network, Site},
    time::{Task, block_on, sleep, together, until, wait_until},
};

/// The timeout of a call that is expected to succeed, even on a busy host.
pub(crate) const LONG_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout of a call that is expected to fail.
pub(crate) const SHORT_TIMEOUT: Duration = Duration::from_millis(300);

const LINK_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the configuration of a cluster of one, in memory and at a free port.
pub(crate) fn single() -> Config {
    Config::new().in_memory().listen("127.0.0.1:0").call_timeout(LONG_TIMEOUT)
}

/// Shortens the time in which a cluster elects a leader.
pub(crate) fn quick_elections(config: Config) -> Config {
    config.election_timeout(Duration::from_millis(200))
}

/// Shortens the time in which a server notices that a peer is silent.
pub(crate) fn quick_links(config: Config) -> Config {
    config.link_timeout(LINK_TIMEOUT)
}

/// Returns a socket at a free port, and its address.
pub(crate) fn bind() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

/// Returns the names and contents of the files in a directory that is not being written.
pub(crate) fn contents(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let files = dir.read_dir().unwrap().map(Result::unwrap);
    files
        .map(|file| (file.file_name().into_string().unwrap(), fs::read(file.path()).unwrap()))
        .collect()
}
