//! Writing a backup of all named groups from the directories of stopped hosts, and checking it.

use std::{collections::BTreeMap, io::Write, path::Path};

use raft_core::{GroupId, Inspection, NodeId};

use super::{
    Maintenance, check_outside, distinct,
    file::{BackupFile, Source},
    hosts::{check_one_cluster, read_catalogue},
};
use crate::{
    Backup, Error, GroupMachine, Result,
    engine::{SharedCatalogue, name_of_group},
    store::{self, ARCHIVE_END, ARCHIVE_MAGIC, BackupData, Part, Stopped, archive_label},
};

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
    /// replica with the most up-to-date log.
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
        let mut hosts = self.open_all(distinct(dirs)?, Part::Hosts)?;
        check_one_cluster(&hosts)?;
        let catalogue = read_catalogue(&mut hosts)?;
        let replicas = choose_replicas(&mut hosts, &catalogue)?;

        let mut out = BackupFile::create(path)?;
        out.label = store::backup_label(hosts[0].main_cluster, None);
        let cannot_write = |error| BackupFile::cannot_write(path, error);
        out.file.write_all(ARCHIVE_MAGIC).map_err(cannot_write)?;
        for (id, Best { name, host, disk }) in &replicas {
            let machine = machine(name, disk.node)?.for_maintenance();
            hosts[*host].select(*id)?;
            out.file.write_all(&archive_label(name)).map_err(cannot_write)?;
            super::write_replica(machine, &mut hosts[*host], &mut out)?;
        }

        let archive = hosts.iter().find_map(|host| host.archive().transpose()).transpose()?;
        let mut missing = Vec::new();
        for (id, name) in catalogue.groups_with_data() {
            if replicas.contains_key(&id) {
                continue;
            }
            let archived = match &archive {
                Some(archive) if catalogue.awaits_restore(id) => archive.copy(id, out.label)?,
                _ => None,
            };
            let Some(pieces) = archived else {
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
        out.commit(Source::Stopped)?;
        Ok(GroupsBackup { backup, missing })
    }

    /// Checks a backup of all groups like [`Maintenance::verify_with`]. `machine` returns the state
    /// machine for the name of each group. With [`Maintenance::group`], the file must have that
    /// group, and may also be its backup alone.
    ///
    /// # Errors
    /// Returns an error in the same cases as `verify_with`, or if `machine` fails.
    pub fn verify_groups(
        &self,
        backup: impl AsRef<Path>,
        mut machine: impl FnMut(&str) -> Result<GroupMachine>,
    ) -> Result<Backup> {
        let path = backup.as_ref();
        let backup = self.verify(path)?;

        if store::is_archive(path)? {
            let mut missing = self.group.as_deref();
            store::try_archive(path, |name, data| {
                if missing.is_some_and(|wanted| wanted == name) {
                    missing = None;
                }
                machine(name)?.for_maintenance().try_load(data)
            })?;
            if let Some(name) = missing {
                let reason = format!("{} has no group `{name}`; check the name", path.display());
                return Err(Error::Config(reason));
            }
        } else if let Some(name) = &self.group {
            machine(name)?.for_maintenance().try_load(BackupData::open(path)?)?;
        } else {
            return Err(Error::Config(format!(
                "{} is the backup of a single group; verify it with --group, and restore it with \
                 `GroupConfig::restore`",
                path.display()
            )));
        }
        Ok(backup)
    }
}

fn choose_replicas(
    hosts: &mut [Stopped<'_>],
    catalogue: &SharedCatalogue,
) -> Result<BTreeMap<GroupId, Best>> {
    let mut replicas = BTreeMap::<GroupId, Best>::new();
    for (host, node) in hosts.iter_mut().enumerate() {
        for id in node.named_groups()? {
            let has_data = node.select(id)? && !node.disk.lacks_data;
            if !has_data || catalogue.has_dropped(id, node.disk.node) {
                continue;
            }
            let Some(record) = node.group_record.clone() else { continue };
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
                _ => {
                    replicas.insert(id, candidate);
                }
            }
        }
    }
    Ok(replicas)
}
