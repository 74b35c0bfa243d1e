//! A key space that is partitioned over many groups, like a table of WARaft.

use std::collections::BTreeMap;

use raft_core::chunk::SnapshotDigest;
use raft_runtime::{Applying, Call, GroupConfig, Handle, Machine, Read, Result, Runtime};
use serde::{Deserialize, Serialize};

/// The number of hosts that store each partition.
const REPLICAS: u64 = 3;

/// The keys of one partition.
#[derive(Default, Serialize, Deserialize)]
pub struct Partition(BTreeMap<String, String>);

impl Machine for Partition {
    type Command = (String, String);
    type Reply = ();
    type Query = String;
    type Answer = Option<String>;

    fn apply(&mut self, _: &Applying, (key, value): (String, String)) {
        self.0.insert(key, value);
    }

    fn query(&self, key: String) -> Option<String> {
        self.0.get(&key).cloned()
    }
}

/// The placement of a table's partitions on the hosts with the ids 1 to `hosts`.
#[derive(Clone, Copy)]
pub struct Layout {
    pub partitions: u64,
    pub hosts: u64,
}

impl Layout {
    fn name(self, partition: u64) -> String {
        format!("table-{}/{partition}", self.partitions)
    }

    /// Returns the hosts of `partition`, starting with its preferred leader. The lists rotate, so
    /// each host stores and leads an equal share.
    fn members(self, partition: u64) -> impl Iterator<Item = u64> {
        (0..REPLICAS.min(self.hosts)).map(move |nth| (partition + nth) % self.hosts + 1)
    }

    /// Opens the partitions that `host` stores. Call this after each start.
    pub fn serve(self, host: &Runtime) -> Result<()> {
        let own_id = host.node().map(|node| node.0);
        for partition in 0..self.partitions {
            if !self.members(partition).any(|id| Some(id) == own_id) {
                continue;
            }

            let group = GroupConfig::new(self.name(partition)).members(self.members(partition));
            host.group(group, Partition::default())?;
        }
        Ok(())
    }
}

/// A client of all partitions.
pub struct Table {
    layout: Layout,
    pub partitions: Vec<Handle<Partition>>,
}

impl Table {
    pub fn new(runtime: &Runtime, layout: Layout) -> Result<Self> {
        let partitions = (0..layout.partitions).map(|number| runtime.handle(&layout.name(number)));
        Ok(Self { layout, partitions: partitions.collect::<Result<_>>()? })
    }

    /// Selects a partition with a hash that is the same in all processes and releases.
    fn partition_of(&self, key: &str) -> &Handle<Partition> {
        &self.partitions[(SnapshotDigest::of(key.as_bytes()) % self.layout.partitions) as usize]
    }

    pub fn put(&self, key: String, value: String) -> Call<()> {
        self.partition_of(&key).write((key, value))
    }

    pub fn get(&self, key: String) -> Call<Option<String>, Read> {
        self.partition_of(&key).read(key)
    }

    /// Returns the leadership of `partition` to its preferred host, for example after a restart.
    pub fn rebalance(&self, partition: u64) -> Call<()> {
        let preferred = self.layout.members(partition).next().unwrap_or(1);
        self.partitions[partition as usize].admin().transfer_to(preferred)
    }
}
