//! Backups, restores and disaster recovery on the files of stopped servers.

mod file;
mod groups;
mod hosts;
mod recover;
mod recover_groups;
mod report;
mod running;

use std::{
    io::{BufWriter, Seek, Write},
    path::Path,
    sync::Arc,
};

use bytes::Bytes;
use file::{BackupFile, Source};
pub use groups::GroupsBackup;
use raft_core::{NodeId, SnapshotMeta, chunk::SnapshotDigest, rsm::Format};
use recover::Plan;
pub use report::{GroupsRecovery, Recovery, Restored, Survivor};
pub(crate) use running::Dialer;
use running::OldCluster;

use crate::{
    Backup, Error, Result,
    engine::{cluster_of_hosts, group_of},
    group_machine::AnyMachine,
    stack::with_large_stack,
    store::{self, BACKUP_MAGIC, BackupData, Fs, OpenStore, OsFs, Part, Stopped, StoreError},
    transport::Transport,
};

/// Operations on backups and on the data directories of stopped servers. All of them block.
/// `docs/operate/backup.md` has the procedures.
///
/// Where a method takes a `machine`, pass the state machine in its initial state, as for
/// [`start_with_format`](crate::start_with_format). If the servers use [`start`](crate::start), wrap
/// it in [`Serde`](raft_core::rsm::Serde). If they use [`start_on_disk`](crate::start_on_disk), open
/// the server's database and wrap it in [`OnDisk`](crate::OnDisk).
///
/// ```no_run
/// use raft_runtime::{Maintenance, machines::Kv};
///
/// // Only n2 and n3 are left of five servers.
/// let recovery = Maintenance::new().cluster("kv").recover(&["n2", "n3"], Kv::default())?;
/// println!("{recovery}");
/// # Ok::<(), raft_runtime::Error>(())
/// ```
#[derive(Debug)]
#[must_use]
pub struct Maintenance {
    /// The name of the cluster, and the transport with which a recovery reaches its servers.
    pub(crate) dialer: Dialer,
    gap: u64,
    pub(crate) group: Option<String>,
    pub(crate) store: Option<Box<dyn OpenStore>>,
}

impl Maintenance {
    pub(crate) const fn with_dialer(dialer: Dialer) -> Self {
        Self { dialer, gap: 0, group: None, store: None }
    }

    /// Creates the default settings.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the name of the cluster that the directories must belong to. The default is `raft`.
    pub fn cluster(mut self, name: impl Into<String>) -> Self {
        self.dialer.settings.cluster = name.into();
        self
    }

    /// Sets the transport over which a recovery asks the old members whether they still run. The
    /// default is [`Tcp`](crate::transport::Tcp).
    pub fn transport(mut self, transport: impl Transport) -> Self {
        self.dialer.transport = Arc::new(transport);
        self
    }

    /// Makes a restore or recovery advance the log index and the term by at least `gap`.
    ///
    /// Both continue at the microseconds since 1970, so that fencing tokens keep increasing. Only a
    /// host whose clock is behind needs a gap.
    pub const fn gap(mut self, gap: u64) -> Self {
        self.gap = gap;
        self
    }

    /// Makes [`Maintenance::backup`], [`Maintenance::recover`] and [`Maintenance::plan_recovery`] work
    /// on the named group `name` in the directories of a [`Runtime`](crate::Runtime).
    pub fn group(mut self, name: impl Into<String>) -> Self {
        self.group = Some(name.into());
        self
    }

    /// Sets the log store. Only a store of your own must be set.
    pub fn store(mut self, store: impl OpenStore + 'static) -> Self {
        self.store = Some(Box::new(store));
        self
    }

    /// Reads a whole backup and checks its checksums. To check that your code can also decode the
    /// state in it, use [`Maintenance::verify_with`].
    ///
    /// # Errors
    /// Returns an error if the file cannot be read, is not a backup, or is corrupt or truncated.
    pub fn verify(&self, backup: impl AsRef<Path>) -> Result<Backup> {
        let path = backup.as_ref();
        if store::is_archive(path)? {
            return Ok(Backup::of_all(&store::verify_archive(path)?));
        }
        Ok(Backup::of(&store::verify(path)?))
    }

    /// Checks a backup like [`Maintenance::verify`], and then loads it into `machine` as a restored
    /// server would. That needs as much memory as the state. A state machine on disk loads nothing,
    /// because that would overwrite its database.
    ///
    /// # Errors
    /// Returns an error in the same cases as `verify`, or if `machine` cannot load the state.
    pub fn verify_with<F: Format + Send>(
        &self,
        backup: impl AsRef<Path>,
        machine: F,
    ) -> Result<Backup> {
        self.verify_and_load(backup.as_ref(), Box::new(machine))
    }

    pub(crate) fn verify_and_load(
        &self,
        path: &Path,
        machine: Box<dyn AnyMachine + '_>,
    ) -> Result<Backup> {
        let backup = self.verify(path)?;
        machine.try_load(BackupData::open(path)?)?;
        Ok(backup)
    }

    /// Prepares the empty directory `dir`, so that its server bootstraps a cluster from `backup`.
    /// Do this for every initial member, with the same backup. The backup may be that of
    /// all groups of a [`Runtime`](crate::Runtime).
    ///
    /// # Errors
    /// Returns an error if the backup is invalid, or if `dir` is not empty or cannot be written.
    pub fn restore(&self, backup: impl AsRef<Path>, dir: impl AsRef<Path>) -> Result<Restored> {
        let path = backup.as_ref();
        let backup = if store::is_archive(path)? {
            Backup::of_all(&store::restore_archive(path, dir.as_ref(), self.gap)?)
        } else {
            Backup::of(&store::restore_file(path, dir.as_ref(), self.gap)?)
        };
        Ok(Restored { backup, gap: self.gap })
    }

    /// Writes the state of the stopped server in `dir` to the file `backup`, and leaves `dir` as it
    /// is. The backup is verified and synced before it replaces an earlier file.
    ///
    /// The backup has the server's whole log applied. It lacks the writes that had not reached that
    /// server, and may contain writes that were never acknowledged.
    ///
    /// A state machine on disk commits the end of the log for the export, and then imports its
    /// former state again, from a temporary file in `dir`. If that is interrupted, the server's next
    /// start completes it.
    ///
    /// # Errors
    /// Returns an error if the server is running, if its data is corrupt or belongs to a cluster of
    /// another name, if the file cannot be written, or if it holds anything but an older backup of the
    /// same cluster.
    pub fn backup<F: Format + Send>(
        &self,
        dir: impl AsRef<Path>,
        backup: impl AsRef<Path>,
        machine: F,
    ) -> Result<Backup> {
        self.write_file(dir.as_ref(), backup.as_ref(), for_any_node(Box::new(machine)))
    }

    pub(crate) fn write_file<'m>(
        &self,
        dir: &Path,
        path: &Path,
        machine: impl FnOnce(NodeId) -> Result<Box<dyn AnyMachine + 'm>>,
    ) -> Result<Backup> {
        let mut node = self.open(existing(dir)?)?;
        check_outside(path, dir)?;

        let mut out = BackupFile::create(path)?;
        let group = self.group.is_some().then_some(node.disk.group);
        out.label = store::backup_label(node.main_cluster, group);
        let meta = write_replica(machine(node.disk.node)?, &mut node, &mut out)?;
        store::verify(out.file.path())?;
        out.commit(Source::Stopped)?;
        Ok(Backup::of(&meta))
    }

    /// Returns what [`Maintenance::recover`] would do with these directories, and changes nothing.
    ///
    /// # Errors
    /// Returns an error in the same cases as `recover`, except that no state is loaded.
    pub fn plan_recovery(&self, dirs: &[impl AsRef<Path>]) -> Result<Recovery> {
        let mut nodes = self.open_survivors(distinct(dirs)?)?;
        Ok(self.plan(&mut nodes)?.report())
    }

    /// Turns the directories of the stopped survivors of a lost majority into those of a new
    /// cluster, which has the data of the survivor with the most up-to-date log. **Writes that only
    /// the lost members had stored are lost.**
    ///
    /// Afterwards, start the survivors with their usual configuration. If the call fails or is
    /// interrupted, repeat it with the same arguments. Never call it for other survivors of the same
    /// cluster as well, because each call creates a separate cluster.
    ///
    /// A state machine on disk must have the database of [`Recovery::source`], which
    /// [`Maintenance::plan_recovery`] returns. Each survivor imports the data at its next start.
    ///
    /// A [named group](Maintenance::group) serves again once a quorum of the hosts has accepted the
    /// recovery, and all its other replicas then stop for good. If the hosts have lost their majority
    /// too, use [`Maintenance::recover_groups`].
    ///
    /// # Errors
    /// Returns an error if a server is running, if a directory is corrupt, if the directories do not
    /// belong to one cluster, or if they and the old members that still run are a majority of its voters.
    /// The call asks those members at their recorded addresses, over the [transport](Self::transport).
    pub fn recover<F: Format + Send>(
        &self,
        dirs: &[impl AsRef<Path>],
        machine: F,
    ) -> Result<Recovery> {
        self.recover_in(distinct(dirs)?, machine)
    }

    /// Does the same as [`Maintenance::recover`] on any file system.
    ///
    /// # Errors
    /// Returns an error in the same cases as `recover`.
    pub fn recover_in<F: Format + Send>(
        &self,
        dirs: Vec<Arc<dyn Fs>>,
        machine: F,
    ) -> Result<Recovery> {
        self.run_recovery(dirs, for_any_node(Box::new(machine)))
    }

    /// Does the same as [`Maintenance::recover`] with the state machine for the best survivor.
    pub(crate) fn recover_with(
        &self,
        dirs: &[impl AsRef<Path>],
        machine: impl FnOnce(NodeId) -> Result<Box<dyn AnyMachine>>,
    ) -> Result<Recovery> {
        self.run_recovery(distinct(dirs)?, machine)
    }

    fn run_recovery<'m>(
        &self,
        dirs: Vec<Arc<dyn Fs>>,
        machine: impl FnOnce(NodeId) -> Result<Box<dyn AnyMachine + 'm>>,
    ) -> Result<Recovery> {
        let mut nodes = self.open_survivors(dirs)?;
        let recovery = self.plan(&mut nodes)?.run(machine)?;
        nodes.into_iter().try_for_each(Stopped::close)?;
        Ok(recovery)
    }

    fn plan<'n, 'a>(&self, nodes: &'n mut [Stopped<'a>]) -> Result<Plan<'n, 'a>> {
        let old = OldCluster::new(self.dialer.clone(), nodes, self.group.is_some());
        let plan = Plan::new(nodes, self.gap)?;
        plan.check_majority_is_lost(&old)?;
        Ok(plan)
    }

    fn open_survivors(&self, dirs: Vec<Arc<dyn Fs>>) -> Result<Vec<Stopped<'_>>> {
        let Some(name) = &self.group else { return self.open_all(dirs, Part::Whole) };
        let mut hosts = self.open_all(dirs, Part::Hosts)?;
        hosts::select_group(&mut hosts, name)?;
        Ok(hosts)
    }

    fn open_all(&self, dirs: Vec<Arc<dyn Fs>>, part: Part<'_>) -> Result<Vec<Stopped<'_>>> {
        dirs.into_iter().map(|dir| self.open_part(dir, part)).collect()
    }

    fn open(&self, fs: Arc<dyn Fs>) -> Result<Stopped<'_>> {
        self.open_part(fs, self.group.as_deref().map_or(Part::Whole, Part::Group))
    }

    fn open_part(&self, fs: Arc<dyn Fs>, part: Part<'_>) -> Result<Stopped<'_>> {
        let node = Stopped::open(fs, self.store.as_deref(), part)?;
        // The name also keeps one application from rewriting the data of another.
        let cluster = &self.dialer.settings.cluster;
        let expected = match part {
            Part::Whole => group_of(cluster),
            Part::Hosts | Part::Group(_) => group_of(&cluster_of_hosts(cluster)),
        };
        if node.main_group != expected {
            return Err(Error::Config(format!(
                "{} does not belong to a cluster named {cluster}; set the name with --cluster",
                node.path()
            )));
        }
        Ok(node)
    }
}

/// Returns a function that returns `machine` for any node. Unlike a closure in a generic method, it has
/// the same type for all state machines.
fn for_any_node<'m>(
    machine: Box<dyn AnyMachine + 'm>,
) -> impl FnOnce(NodeId) -> Result<Box<dyn AnyMachine + 'm>> {
    |_| Ok(machine)
}

/// Opens a directory without creating it.
fn existing(dir: &Path) -> Result<Arc<dyn Fs>> {
    dir.read_dir().map_err(|error| StoreError::io("open the directory", dir.display(), error))?;
    Ok(Arc::new(OsFs::new(dir)?))
}

/// Opens existing directories, and rejects one that is listed twice.
fn distinct(dirs: &[impl AsRef<Path>]) -> Result<Vec<Arc<dyn Fs>>> {
    let dirs: Vec<&Path> = dirs.iter().map(AsRef::as_ref).collect();
    for (at, dir) in dirs.iter().enumerate() {
        if let Some(earlier) = dirs[..at].iter().find(|earlier| is_same(earlier, dir)) {
            return Err(Error::Config(format!(
                "{} and {} are the same directory; list each survivor once",
                earlier.display(),
                dir.display()
            )));
        }
    }
    dirs.into_iter().map(existing).collect()
}

fn is_same(left: &Path, right: &Path) -> bool {
    matches!((left.canonicalize(), right.canonicalize()), (Ok(left), Ok(right)) if left == right)
}

fn check_outside(backup: &Path, dir: &Path) -> Result<()> {
    if is_same(BackupFile::directory(backup), dir) {
        return Err(Error::Config(format!(
            "{} is inside the data directory {}; write the backup to another directory",
            backup.display(),
            dir.display()
        )));
    }
    Ok(())
}

/// Appends a backup of `node` with its whole log applied to `out`.
fn write_replica(
    machine: Box<dyn AnyMachine + '_>,
    node: &mut Stopped<'_>,
    out: &mut BackupFile<'_>,
) -> Result<SnapshotMeta> {
    let last = node.disk.last.index;
    with_large_stack(|| {
        machine.capture(node, last, &mut |_, meta, image| write_backup(meta, image, out))
    })?
}

/// Writes `image` as a backup, and returns `meta` with the digest and size of the data.
fn write_backup(
    mut meta: SnapshotMeta,
    image: impl Iterator<Item = Bytes>,
    out: &mut BackupFile<'_>,
) -> Result<SnapshotMeta> {
    // The header precedes the data but contains its digest, so the data is written twice.
    let write = || {
        let mut data = BufWriter::new(tempfile::tempfile_in(BackupFile::directory(out.path))?);
        let mut digest = SnapshotDigest::new();
        for piece in image {
            digest.update(&piece);
            data.write_all(&piece)?;
        }

        meta.label = out.label;
        meta.digest = digest.finish();
        meta.size_bytes = digest.len_bytes();
        out.file.write_all(&meta.backup_head(BACKUP_MAGIC))?;

        let mut data = data.into_inner()?;
        data.rewind()?;
        std::io::copy(&mut data, out.file.as_file_mut())?;
        Ok(meta)
    };
    write().map_err(|error| BackupFile::cannot_write(out.path, error))
}
