//! Checks a configuration and derives the settings that it leaves open.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use raft_core::NodeId;

use super::{ClientConfig, Config};
use crate::{
    Error, Identity, Result,
    engine::{Settings, Start},
    transport::{Listener, LocalUsers, WebFilter},
};

pub(super) const DEFAULT_ADDRESS: &str = "127.0.0.1:7001";
/// The range of every timeout. Timers have a resolution of one millisecond.
const TIMEOUT_MIN: Duration = Duration::from_millis(1);
const TIMEOUT_MAX: Duration = Duration::from_hours(365 * 24);
const FRAME_BYTES_MIN: u32 = 4 << 10;
const CLUSTER_NAME_BYTES_MAX: usize = 255;
const VOTERS_MAX: usize = 9;
const MACHINE_THREADS_MAX: usize = 1_024;

/// Returns [`Error::Config`] with the given message unless the condition holds.
macro_rules! require {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err(Error::Config(format!($($message)+)));
        }
    };
}

impl ClientConfig {
    pub(crate) fn check(&self) -> Result<()> {
        require!(
            !self.settings.seeds.is_empty(),
            "a client needs the address of at least one server, such as {DEFAULT_ADDRESS}"
        );
        self.check_common()
    }

    fn check_common(&self) -> Result<()> {
        let settings = &self.settings;
        require!(
            (1..=CLUSTER_NAME_BYTES_MAX).contains(&settings.cluster.len()),
            "the cluster name (--cluster) has {} bytes: use 1 to {CLUSTER_NAME_BYTES_MAX}",
            settings.cluster.len()
        );
        require!(
            (FRAME_BYTES_MIN..=Settings::FRAME_BYTES_MAX).contains(&settings.frame_bytes_max),
            "frame_bytes_max is {}: use a value from 4 KiB to 1 GiB",
            settings.frame_bytes_max
        );

        check_timeout("the link timeout", settings.link_timeout)?;
        check_timeout("the call timeout", settings.call_timeout)?;
        check_timeout("the time to live of a session", settings.session_ttl)?;
        settings.seeds.iter().try_for_each(|seed| self.check_address("a server", seed, ""))
    }

    fn check_address(&self, owner: &str, address: &str, advice: &str) -> Result<()> {
        self.transport.check_address(address).map_err(|error| {
            Error::Config(format!("`{address}` cannot be the address of {owner}: {error}{advice}"))
        })
    }
}

fn check_timeout(name: &str, timeout: Duration) -> Result<()> {
    require!(
        (TIMEOUT_MIN..=TIMEOUT_MAX).contains(&timeout),
        "{name} is {timeout:?}: use a value from 1 ms to 365 days"
    );
    Ok(())
}

impl Config {
    /// Fails if a panic would end the process, unless the program has accepted that.
    pub(crate) fn check_panic_strategy(&self, unwinds: bool) -> Result<()> {
        require!(
            unwinds || self.accepts_panic_abort,
            "this program is built with `panic = \"abort\"`, so one query or command that panics \
             would end every server in turn; remove that setting from the Cargo profile, or call \
             `Config::accept_panic_abort`"
        );
        Ok(())
    }

    /// Checks everything that does not depend on the listener, and fills in the settings.
    pub(crate) fn settle(&mut self) -> Result<()> {
        require!(
            self.id.is_some() || self.peers.is_empty() && !self.is_newcomer(),
            "this node needs an id: set --id to a number above 0 that no other node has"
        );
        self.server.id = self.id.unwrap_or(NodeId(1));
        let id = self.server.id;
        require!(id.0 > 0, "0 is not a node id: set --id to a number above 0");

        self.settle_peers()?;
        self.settle_start()?;
        self.settle_limits()?;
        if self.is_service {
            // A member dials a missing peer again after at most a third of the link timeout.
            self.server.bootstrap_delay = self.common.settings.link_timeout / 5 * 2;
        }

        self.common.check_common()?;
        if let Some(address) = &self.advertise {
            self.common.check_address("this node (--advertise)", address, "")?;
        }
        match self.common.transport.identity() {
            Identity::Unverified => {}
            identity => require!(
                identity == Identity::Node(id),
                "the certificate is not that of {id}, so the other nodes would reject this one: \
                 pass the identity file of {id} with --certs"
            ),
        }

        require!(
            self.listen.is_none() || self.listener.is_none(),
            "both an address to listen at and a listener are set: remove one of them"
        );
        require!(
            self.data.is_none() || self.fs.is_none(),
            "both a data directory and a file system (such as `in_memory`) are set: remove one of them"
        );
        require!(
            self.data.as_ref().is_none_or(|data| !data.as_os_str().is_empty()),
            "the data directory (--data) is empty text: give a path, or `.` for this directory"
        );
        Ok(())
    }

    fn is_newcomer(&self) -> bool {
        self.waits_until_added || !self.join.is_empty() || self.server.joins_automatically
    }

    fn settle_peers(&mut self) -> Result<()> {
        let own = self.server.id;
        for (id, address) in &self.peers {
            let book = &mut self.server.peers;
            require!(id.0 > 0, "--peers has the id 0: use numbers above 0");
            require!(!book.contains_key(id), "--peers lists {id} twice: give each node its own id");
            require!(
                !book.values().any(|other| other == address),
                "--peers lists {address} twice: give each node its own address"
            );

            let advice = ". To listen at another address, use --listen";
            let advice = if *id == own { advice } else { "" };
            self.common.check_address(&format!("{id} (--peers)"), address, advice)?;
            book.insert(*id, address.clone());
        }

        let listed = self.server.peers.get(&own);
        require!(
            listed.is_some() || self.peers.is_empty() || self.is_newcomer(),
            "--peers does not list this node, {own}: add `{}=ADDRESS`, or use --join to enter an \
             existing cluster",
            own.0
        );
        if let (Some(listed), Some(advertised)) = (listed, &self.advertise) {
            require!(
                listed == advertised,
                "--peers lists this node at {listed}, but --advertise is {advertised}: make them \
                 equal, or use --listen for the local address"
            );
        }

        self.advertise = self.advertise.take().or(listed.cloned());
        Ok(())
    }

    fn settle_start(&mut self) -> Result<()> {
        require!(
            self.join.is_empty() || !self.waits_until_added,
            "a node cannot both join and wait until it is added: remove --join or --wait-until-added"
        );
        require!(
            !self.is_newcomer()
                || self.listen.is_some()
                || self.listener.is_some()
                || self.advertise.is_some(),
            "a node that enters an existing cluster needs an address of its own: set --listen"
        );

        let joins_automatically = self.server.joins_automatically;
        require!(
            !joins_automatically || !self.waits_until_added,
            "a node cannot both join and wait until it is added: remove --auto-join"
        );
        require!(
            !joins_automatically || !self.peers.is_empty() || !self.join.is_empty(),
            "--auto-join needs the addresses of the initial members: set --peers"
        );

        let is_initial = self.server.peers.contains_key(&self.server.id);
        self.server.start = match (self.join.is_empty(), self.waits_until_added) {
            (false, _) => Start::Join,
            (true, false) if joins_automatically && !is_initial => Start::Join,
            (true, false) => Start::Bootstrap,
            (true, true) => Start::Wait,
        };

        let others = self.peers.iter().filter(|(id, _)| *id != self.server.id);
        let others = others.map(|(_, address)| address);
        let all: Vec<String> = self.join.iter().chain(others).cloned().collect();
        let addresses = |uses_peers| if uses_peers { all.clone() } else { self.join.clone() };
        self.common.settings.seeds = addresses(joins_automatically);
        self.server.join_addresses = addresses(joins_automatically || self.waits_until_added);
        self.storage.may_create = true;

        require!(
            self.server.start != Start::Bootstrap
                || self.server.needs_init
                || self.peers.len() <= VOTERS_MAX,
            "--peers lists {} nodes, and a cluster has at most {VOTERS_MAX} voters: add the others \
             as learners later",
            self.peers.len()
        );
        Ok(())
    }

    fn settle_limits(&mut self) -> Result<()> {
        let options = &self.server.options;
        let heartbeat = Duration::from_nanos(options.heartbeat_ns);
        let election = Duration::from_nanos(options.election_min_ns);
        check_timeout("the election timeout (--election-timeout)", election)?;
        check_timeout("the handshake timeout", self.handshake_timeout)?;
        require!(
            !heartbeat.is_zero() && heartbeat < election,
            "the heartbeat interval (--heartbeat) is {heartbeat:?}: use a value above zero and below the \
             election timeout of {election:?}"
        );

        let threads = self.machine_threads.unwrap_or(1);
        require!(
            (1..=MACHINE_THREADS_MAX).contains(&threads),
            "machine_threads is {threads}: use 1 to 1,024"
        );
        let invalid =
            |error| Error::Config(format!("the options of the node are invalid: {error}"));
        options.validate().map_err(invalid)?;

        let link_timeout = &mut self.common.settings.link_timeout;
        let derived = (3 * Duration::from_nanos(options.election_max_ns)).min(TIMEOUT_MAX);
        *link_timeout = self.link_timeout.unwrap_or(derived.max(*link_timeout));
        require!(
            *link_timeout > heartbeat,
            "the link timeout (--link-timeout) is {link_timeout:?}, so healthy connections would be \
             closed: use several times the heartbeat interval of {heartbeat:?}"
        );

        require!(
            self.server.clients_max > 0,
            "--clients-max is 0, so not even an operator could connect: use a number above 0"
        );
        let prefix = &self.server.metrics_prefix;
        require!(
            prefix.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
                && prefix.chars().all(|c| c.is_ascii_alphanumeric() || c == '_'),
            "`{prefix}` cannot start the name of a metric: use letters, digits and `_`, and no \
             digit at the start"
        );
        Ok(())
    }

    pub(crate) fn directory(&self) -> PathBuf {
        self.data.clone().unwrap_or_else(|| format!("raft-n{}", self.server.id.0).into())
    }

    /// Returns the listener, and sets the address that this node advertises.
    pub(crate) fn bind(&mut self) -> Result<Box<dyn Listener>> {
        let wanted = self.listen.as_deref().or(self.advertise.as_deref());
        let listener = match self.listener.take() {
            Some(listener) => listener,
            None => {
                let address = wanted.unwrap_or(DEFAULT_ADDRESS);
                let action = format!("listen at {address} (--listen sets another address)");
                self.common.transport.listen(address).map_err(|error| Error::io(action, error))?
            }
        };

        let bound = listener.address();
        let is_plain = self.common.transport.identity() == Identity::Unverified;
        require!(
            !listener.is_exposed() || self.is_insecure || !is_plain,
            "other hosts can reach {bound}, and nothing authenticates them: listen at 127.0.0.1, \
             use TLS with --certs, or accept the risk with --insecure"
        );

        if self.is_insecure {
            self.users = LocalUsers::All;
        }
        if is_plain
            && let Ok(address) = bound.parse::<SocketAddr>()
            && address.ip().to_canonical().is_loopback()
        {
            self.users.check_support(address.ip())?;
            let names = self.listen.iter().chain(&self.advertise);
            self.server.web_filter = WebFilter::for_loopback(names.map(String::as_str));
        }

        // A host name is kept, because it may later resolve to another address.
        let named = self.listen.clone().filter(|address| !address.ends_with(":0"));
        let own = self.advertise.clone().or(named).unwrap_or(bound);
        let advice = " with --advertise";
        self.common.check_address("this node for other processes", &own, advice)?;
        require!(
            self.join.is_empty() || self.join.iter().any(|seed| *seed != own),
            "--join has only this node's own address, {own}: give the address of a member"
        );

        let mut others = self.peers.iter().filter(|(id, _)| *id != self.server.id);
        let is_one_host =
            listener.is_local_network() || others.all(|(_, address)| is_loopback(address));
        self.server.needs_init |= !is_one_host;

        self.server.advertise = own;
        Ok(listener)
    }
}

/// Names other than `localhost` are not resolved, because their addresses can change.
fn is_loopback(address: &str) -> bool {
    match address.parse::<SocketAddr>() {
        Ok(address) => address.ip().to_canonical().is_loopback(),
        Err(_) => {
            address.rsplit_once(':').is_some_and(|(host, _)| host.eq_ignore_ascii_case("localhost"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_loopback_address_counts_as_this_host() {
        for address in ["127.0.0.2:1", "[::1]:1", "[::ffff:127.0.0.1]:1", "LocalHost:1"] {
            assert!(is_loopback(address), "{address}");
        }
        for address in ["192.0.2.1:1", "[2001:db8::1]:1", "localhost.example.com:1", "db1:1"] {
            assert!(!is_loopback(address), "{address}");
        }
    }

    #[test]
    fn a_program_that_aborts_must_accept_the_consequences() {
        let error = Config::new().check_panic_strategy(false).unwrap_err().to_string();
        assert!(error.contains(r#"panic = "abort""#) && error.contains("accept_panic_abort"));

        Config::new().accept_panic_abort().check_panic_strategy(false).unwrap();
        Config::new().check_panic_strategy(true).unwrap();
    }
}
