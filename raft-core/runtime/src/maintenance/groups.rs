//! A backup of all named groups from the directories of stopped hosts.

use std::{collections::BTreeMap, fmt, io::Write, path::Path};

use raft_core::{GroupId, Inspection, NodeId, SnapshotMeta, rsm::Format};

use super::{Maintenance, check_outside, distinct, file::BackupFile, write_replica};
use crate::{
    Backup, Error, Result,
    engine::{SharedCatalogue, name_of_group, recorded_types},
    store::{self, ARCHIVE_END, ARCHIVE_MAGIC, Part, Stopped, archive_label},
};

type WriteReplica = dyn FnOnce(&mut Stopped<'_>, &mut BackupFile<'_>) -> Result<SnapshotMeta>;

/// The state machine of one group for [`Maintenance::backup_groups`], whatever its type.
pub struct GroupMachine(Box<WriteReplica>);

impl GroupMachine {
    /// Wraps a state machine like the one that [`Maintenance::backup`] takes.
    pub fn new<F: Format + Send + 'static>(machine: F) -> Self {
        Self(Box::new(|node, out| write_replica(node, machine, out)))
    }
}

impl fmt::Debug for GroupMachine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupMachine").finish_non_exhaustive()
    }
}

/// The result of [`Maintenance::backup_groups`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[must_use = "the backup may lack some groups"]
pub struct GroupsBackup {
    /// The description of the file.
    pub backup: Backup,
    /// The groups of which no directory has any data. A restored cluster would create them empty.
    pub missing: Vec<String>,
}

/// The most up-to-date replica of a group.
struct Best {
    name: String,
    /// The position of its directory among the arguments.
    host: usize,
    disk: Inspection,
}

impl Maintenance {
    /// Writes all named groups in the directories of stopped hosts to the file `backup`, each from the
    /// replica with the most up-to-date log. To recover from a lost majority of hosts, pass the
    /// directories of all survivors, and [restore](Maintenance::restore) the file.
    ///
    /// `machine` is called with the name of each group and the host whose replica is used. It returns
    /// the group's state machine in its initial state, or with that host's database. Like
    /// [`Maintenance::backup`], the file lacks the writes that had reached none of these hosts.
    ///
    /// # Errors
    /// Returns an error in the same cases as `backup`, if the directories belong to different clusters,
    /// or if `machine` fails.
    pub fn backup_groups(
        &self,
        dirs: &[impl AsRef<Path>],
        backup: impl AsRef<Path>,
        mut machine: impl FnMut(&str, NodeId) -> Result<GroupMachine>,
    ) -> Result<GroupsBackup> {
        let path = backup.as_ref();
        dirs.iter().try_for_each(|dir| check_outside(path, dir.as_ref()))?;
        let hosts = distinct(dirs)?.into_iter().map(|dir| self.open_part(dir, Part::Hosts));
        let mut hosts = hosts.collect::<Result<Vec<_>>>()?;
        let catalogue = read_catalogue(&mut hosts)?;
        let replicas = choose_replicas(&mut hosts, &catalogue)?;

        let mut out = BackupFile::create(path)?;
        let cannot_write = |error| BackupFile::cannot_write(path, error);
        out.file.write_all(ARCHIVE_MAGIC).map_err(cannot_write)?;
        for (id, Best { name, host, disk }) in &replicas {
            let GroupMachine(write) = machine(name, disk.node)?;
            hosts[*host].select(*id)?;
            out.file.write_all(&archive_label(name)).map_err(cannot_write)?;
            write(&mut hosts[*host], &mut out)?;
        }

        let archive = hosts.iter().find_map(|host| host.archive().transpose()).transpose()?;
        let mut missing = Vec::new();
        for (id, name) in catalogue.groups_with_data() {
            if replicas.contains_key(&id) {
                continue;
            }
            let archive = archive.as_ref().filter(|_| catalogue.awaits_restore(id));
            let Some(pieces) = archive.map(|archive| archive.copy(id)).transpose()?.flatten()
            else {
                missing.push(name);
                continue;
            };

            out.file.write_all(&archive_label(&name)).map_err(cannot_write)?;
            for piece in pieces {
                out.file.write_all(&piece?).map_err(cannot_write)?;
            }
        }
        out.file.write_all(ARCHIVE_END).map_err(cannot_write)?;

        let backup = Backup::of_all(&store::verify_archive(out.file.path())?);
        out.commit()?;
        Ok(GroupsBackup { backup, missing })
    }
}

/// Returns the catalogue after the most up-to-date log of the hosts.
fn read_catalogue(hosts: &mut [Stopped<'_>]) -> Result<SharedCatalogue> {
    if let Some(other) = hosts.iter().find(|it| it.disk.cluster != hosts[0].disk.cluster) {
        let why = format!("{} and {} belong to different clusters", hosts[0].path(), other.path());
        return Err(Error::Config(why));
    }
    let with_data = hosts.iter_mut().filter(|host| !host.disk.lacks_data);
    let Some(best) = with_data.max_by_key(|host| (host.disk.last.term, host.disk.last.index))
    else {
        return Err(Error::Config(
            "give the directory of at least one host that is not a witness".into(),
        ));
    };

    let catalogue = SharedCatalogue::default();
    let types = recorded_types(best.host_record.as_deref());
    best.replay(catalogue.clone(), &types, &[])?;
    Ok(catalogue)
}

fn choose_replicas(
    hosts: &mut [Stopped<'_>],
    catalogue: &SharedCatalogue,
) -> Result<BTreeMap<GroupId, Best>> {
    let mut replicas = BTreeMap::<GroupId, Best>::new();
    for (host, node) in hosts.iter_mut().enumerate() {
        for id in node.named_groups()? {
            let has_data = node.select(id)? && !node.disk.lacks_data;
            let is_wanted = has_data && !catalogue.has_dropped(id, node.disk.node);
            let Some(record) = node.group_record.clone().filter(|_| is_wanted) else { continue };
            let candidate = Best { name: name_of_group(record)?, host, disk: node.disk.clone() };

            let end = |best: &Best| (best.disk.last.term, best.disk.last.index);
            match replicas.get(&id) {
                Some(best) if best.disk.cluster != candidate.disk.cluster => {
                    return Err(Error::Config(format!(
                        "{} and {} have different groups with the name `{}`; leave one of them out",
                        best.disk.node, candidate.disk.node, best.name
                    )));
                }
                Some(best) if end(best) >= end(&candidate) => {}
                _ => _ = replicas.insert(id, candidate),
            }
        }
    }
    Ok(replicas)
}
