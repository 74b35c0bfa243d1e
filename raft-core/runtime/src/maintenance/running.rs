//! Asking the members of the old cluster whether they still run, before a recovery replaces it.

use std::{cell::OnceCell, collections::BTreeMap, fmt, sync::Arc, time::Duration};

use raft_core::{ClusterId, NodeId, Role, Term, client::protocol::Book};

use crate::{
    Admin, Error, GroupInfo, Health, Result, Runtime,
    engine::{Settings, recorded_addresses},
    replicated::Stateless,
    request::status::Probed,
    store::Stopped,
    transport::Transport,
};

/// How long a server may be silent before it counts as lost.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The means of reaching the servers of a cluster. The shell supplies the functions, which need threads.
#[derive(Clone)]
pub(crate) struct Dialer {
    pub(crate) settings: Settings,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) connect: fn(Settings, Arc<dyn Transport>) -> Result<Admin>,
    pub(crate) connect_to_hosts: fn(Settings, Arc<dyn Transport>) -> Result<Runtime>,
}

impl fmt::Debug for Dialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dialer").field("cluster", &self.settings.cluster).finish_non_exhaustive()
    }
}

/// The members of one group that are not lost.
#[derive(Default)]
pub(super) struct Running {
    /// The addresses of the members that run with their data.
    pub(super) intact: Book,
    /// One of them that is in contact with a leader.
    pub(super) serving: Option<NodeId>,
    /// The reason why each of the other servers has not admitted this process.
    pub(super) denied: BTreeMap<NodeId, String>,
}

/// The servers at the addresses that the survivors have recorded. They are dialed once, when needed.
pub(super) struct OldCluster {
    dialer: Dialer,
    addresses: Book,
    cluster: Option<ClusterId>,
    has_named_groups: bool,
    contact: OnceCell<Result<Contact>>,
}

struct Contact {
    /// `None` if no server of the cluster has responded.
    client: Option<Client>,
    denied: BTreeMap<NodeId, String>,
}

enum Client {
    Single(Admin),
    Hosts(Runtime, Vec<GroupInfo>),
}

impl OldCluster {
    pub(super) fn new(
        mut dialer: Dialer,
        survivors: &[Stopped<'_>],
        has_named_groups: bool,
    ) -> Self {
        let best = survivors.iter().max_by_key(|survivor| survivor.disk.last);
        // The addresses of the best survivor come last, and so replace outdated ones.
        let books = survivors.iter().chain(best);
        let mut addresses: Book =
            books.flat_map(|node| recorded_addresses(node.host_record.as_deref())).collect();
        addresses.retain(|_, address| dialer.transport.check_address(address).is_ok());
        dialer.settings.call_timeout = TIMEOUT;

        Self {
            dialer,
            addresses,
            cluster: best.map(|best| best.main_cluster),
            has_named_groups,
            contact: OnceCell::new(),
        }
    }

    /// Returns the running members of the named `group`, or of the cluster itself.
    pub(super) fn running(&self, group: Option<&str>) -> Result<Running> {
        if self.addresses.is_empty() {
            return Ok(Running::default());
        }
        let contact = self.contact.get_or_init(|| self.dial()).as_ref().map_err(Clone::clone)?;
        let mut running = Running { denied: contact.denied.clone(), ..Running::default() };

        let (admin, row) = match (&contact.client, group) {
            (None, _) => return Ok(running),
            (Some(Client::Single(admin)), _) => (admin.clone(), None),
            (Some(Client::Hosts(hosts, _)), None) => (hosts.admin(), None),
            (Some(Client::Hosts(hosts, rows)), Some(name)) => {
                (hosts.handle::<Stateless>(name)?.admin(), rows.iter().find(|row| row.name == name))
            }
        };

        for server in admin.status().wait()? {
            let id = server.id;
            let is_intact = match &server.status {
                // A server that only waits for some entries keeps its term and its vote.
                Ok(status) if status.health == Some(Health::Damaged) => status.term > Term::ZERO,
                Ok(status) => !matches!(
                    status.health,
                    Some(Health::NotMember | Health::Failed | Health::Repairing)
                ),
                // A host may have the replica, and open it only on demand.
                Err(_) => row.is_some_and(|row| {
                    row.is_member(id)
                        && !row.unavailable.contains(&id)
                        && !row.joining.contains(&id)
                }),
            };
            if !is_intact {
                continue;
            }

            let serves = server.status.is_ok_and(|status| {
                status.role == Role::Leader || status.health == Some(Health::Ready)
            });
            if serves {
                running.serving.get_or_insert(id);
            }
            running.intact.insert(id, server.address);
        }
        Ok(running)
    }

    fn dial(&self) -> Result<Contact> {
        let prober = self.connect(self.addresses.values().cloned().collect())?;
        let probes = prober.admin().probe_seeds(Vec::new()).wait()?;

        let mut reachable = Vec::new();
        let mut denied = BTreeMap::new();
        for (&id, (address, probed)) in self.addresses.keys().zip(probes) {
            match probed {
                Probed::Server { cluster, .. } if cluster == self.cluster => {
                    reachable.push(address)
                }
                Probed::Server { id, replaced, .. }
                    if self.cluster.is_some_and(|own| replaced.contains(&own)) =>
                {
                    return Err(Error::Config(format!(
                        "this cluster has already been recovered, and {id} at {address} belongs to the new \
                         one; start this server with --join in an empty directory"
                    )));
                }
                Probed::Denied(reason) => drop(denied.insert(id, format!("{address}: {reason}"))),
                Probed::Server { .. } | Probed::Absent(_) => {}
            }
        }
        if reachable.is_empty() {
            return Ok(Contact { client: None, denied });
        }

        let mut client = self.connect(reachable)?;
        if let Client::Hosts(hosts, rows) = &mut client {
            // Without a quorum of the hosts there is no catalogue, and only open replicas count.
            *rows = hosts.all_groups().wait().unwrap_or_default();
        }
        Ok(Contact { client: Some(client), denied })
    }

    fn connect(&self, addresses: Vec<String>) -> Result<Client> {
        let Dialer { mut settings, transport, connect, connect_to_hosts } = self.dialer.clone();
        settings.seeds = addresses;
        Ok(if self.has_named_groups {
            Client::Hosts(connect_to_hosts(settings, transport)?, Vec::new())
        } else {
            Client::Single(connect(settings, transport)?)
        })
    }
}

impl Client {
    fn admin(&self) -> Admin {
        match self {
            Self::Single(admin) => admin.clone(),
            Self::Hosts(hosts, _) => hosts.admin(),
        }
    }
}
