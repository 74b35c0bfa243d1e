//! The state of a running script: a [`Cluster`], and the lines printed so far.
//!
//! By default disks wait for the `sync` command, and state machines apply entries immediately.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{
    BootState, ClusterId, Configuration, Entry, LogIndex, LogPosition, Node, Options, PersistAck,
    ReadEntries, Role, SnapshotId,
};

use crate::{Checks, Cluster, Contents, Disk, Error, Server, hard_state};

/// A script's notes on one server, which it needs to print changes and to repeat old reports.
#[derive(Clone, Debug, Default)]
pub(super) struct Memo {
    /// The write that was acknowledged most recently.
    pub(super) last_ack: Option<PersistAck>,
    /// The newest snapshot that the node asked to take, in any boot.
    pub(super) last_take: Option<SnapshotId>,
    /// The newest snapshot that the node asked to send, in any boot.
    pub(super) last_ship: Option<SnapshotId>,
    /// The last fetch that an earlier boot requested, which a script can report after a restart.
    pub(super) older_fetch: Option<ReadEntries>,
    /// The last snapshot that an earlier boot asked to take.
    pub(super) older_take: Option<SnapshotId>,
    /// The last snapshot that an earlier boot asked to send.
    pub(super) older_ship: Option<SnapshotId>,
    /// The newest Pre-Vote round that the node has sent in this boot.
    pub(super) pre_vote_round: u64,
    /// The newest append round that the node has sent in this boot.
    pub(super) append_round: u64,
    pub(super) printed_role: Option<Role>,
    pub(super) printed_commit: LogIndex,
}

/// A line of script output and its category.
#[derive(Debug)]
pub(super) struct Line {
    pub(super) kind: &'static str,
    pub(super) text: String,
}

/// The state of a running script: the cluster, per-node bookkeeping and the output.
#[derive(Debug)]
pub(super) struct World {
    pub(super) cluster: Cluster,
    pub(super) memos: BTreeMap<u64, Memo>,
    /// The categories of output lines that the script has muted.
    pub(super) muted: BTreeSet<&'static str>,
    /// The entries that leaders have appended, so that a script can name them by their terms.
    pub(super) appended: BTreeMap<LogPosition, Entry>,
    lines: Vec<String>,
}

/// Returns an unused disk for `node`. A blank disk belongs to no cluster yet: its node adopts the
/// cluster id of the first leader, or creates one when it bootstraps.
pub(super) fn fresh_disk(node: u64, blank: bool) -> Disk {
    let mut disk = Disk::storing(Contents::NoSnapshotData, hard_state(node));
    if blank {
        disk.hard.cluster = ClusterId(0);
    }
    disk
}

impl World {
    pub(super) fn new() -> Self {
        let cluster = Cluster::new(Checks::All);
        Self {
            cluster,
            memos: BTreeMap::new(),
            muted: BTreeSet::new(),
            appended: BTreeMap::new(),
            lines: Vec::new(),
        }
    }

    /// Removes and returns the lines printed since the previous call.
    pub(super) fn take_lines(&mut self) -> Vec<String> {
        std::mem::take(&mut self.lines)
    }

    /// Prints `line` unless its category is muted.
    pub(super) fn print_line(&mut self, line: Line) {
        if !self.muted.contains(line.kind) {
            self.lines.push(line.text);
        }
    }

    /// Prints a line that cannot be muted, because the script explicitly requested it.
    pub(super) fn print_always(&mut self, text: String) {
        self.lines.push(text);
    }

    pub(super) fn memo(&mut self, id: u64) -> &mut Memo {
        self.memos.entry(id).or_default()
    }

    /// Returns node `id`, or an error if its server is unknown or down.
    pub(super) fn node(&self, id: u64) -> Result<&Node, Error> {
        let server = self.cluster.server(id)?;
        if !server.up {
            return Err(format!("n{id} is down").into());
        }
        Ok(&server.node)
    }

    /// Adds a server with an empty disk and the initial configuration `initial`. The server is not
    /// started.
    pub(super) fn add(
        &mut self,
        id: u64,
        initial: Configuration,
        options: Options,
    ) -> Result<(), Error> {
        let mut server = Server::new(fresh_disk(id, initial.is_blank()), initial, options)?;
        // Boot ids appear in the expected output, where the first boot of n1 is 1001.
        server.next_boot = server.next_boot.saturating_add(1);
        server.slow_disk = true;
        self.cluster.add(server);
        Ok(())
    }

    /// Boots node `id` from its disk and returns whether the boot succeeded. `change` can modify or
    /// corrupt the boot data first. A boot error is printed as output and does not fail the script.
    pub(super) fn boot(
        &mut self,
        id: u64,
        change: impl FnOnce(&mut BootState),
    ) -> Result<bool, Error> {
        let now = self.cluster.now;
        self.cluster.parcels.retain(|parcel| parcel.from != id);
        let server = self.cluster.server_mut(id)?;

        let memo = self.memos.entry(id).or_default();
        if let Some(fetch) = server.fetches.last() {
            memo.older_fetch = Some(*fetch);
        }
        server.fetches.clear();
        memo.older_take = memo.last_take;
        memo.older_ship = memo.last_ship;
        memo.pre_vote_round = 0;
        memo.append_round = 0;

        if let Err(error) = server.boot(now, change) {
            self.print_line(Line {
                kind: "recover",
                text: format!("n{id} does not boot: {error}"),
            });
            return Ok(false);
        }

        memo.printed_role = Some(server.node.role());
        memo.printed_commit = server.node.commit();
        Ok(true)
    }
}
