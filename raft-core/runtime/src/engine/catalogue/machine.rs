//! The catalogue as a state machine that its host can read.

use std::{
    collections::BTreeSet,
    iter::{Once, once},
    mem,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use raft_core::{
    GroupId,
    rsm::{Applying, Encoding, Format, FormatError, Machine, Reader},
};

use super::{Catalogue, Update, placement::Additions};
use crate::{
    replicated::{CATALOGUE_VERSION, HOSTS_VERSION},
    util::lock,
};

/// The state machine of the group of all hosts. Its clones share one catalogue.
#[derive(Clone, Default)]
pub(crate) struct SharedCatalogue(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    catalogue: Catalogue,
    /// The groups whose rows have changed since the host last asked.
    changed: BTreeSet<GroupId>,
}

impl SharedCatalogue {
    pub(in crate::engine) fn read<T>(&self, read: impl FnOnce(&Catalogue) -> T) -> T {
        read(&lock(&self.0).catalogue)
    }

    pub(in crate::engine) fn take_changed(&self) -> BTreeSet<GroupId> {
        mem::take(&mut lock(&self.0).changed)
    }
}

#[cfg(feature = "io")]
impl SharedCatalogue {
    /// Returns the ids and names of the groups that exist, or are to be restored.
    pub(crate) fn groups_with_data(&self) -> Vec<(GroupId, String)> {
        self.read(|catalogue| {
            let rows = catalogue.rows.iter().filter(|(_, row)| row.is_live() || row.is_reserved());
            rows.map(|(id, row)| (*id, row.name.clone())).collect()
        })
    }

    pub(crate) fn awaits_restore(&self, id: GroupId) -> bool {
        self.read(|catalogue| catalogue.row(id).is_some_and(super::Row::is_reserved))
    }

    /// Returns whether a replica of the group `id` on `host` has been deleted, removed from its group
    /// or given up.
    pub(crate) fn has_dropped(&self, id: GroupId, host: raft_core::NodeId) -> bool {
        self.read(|catalogue| {
            let listed = catalogue.row(id).and_then(|row| Some((row, row.holders.get(&host)?)));
            match listed {
                Some((row, holder)) => !row.needs(host) || holder.is_invited(),
                None => catalogue.has_registered(host),
            }
        })
    }
}

impl Machine for SharedCatalogue {
    type Command = Update;
    type Reply = ();
    type Query = ();
    type Answer = ();

    const VERSION: u32 = HOSTS_VERSION;
    const ENCODING: Encoding = Encoding::Postcard;

    fn apply(&mut self, at: &Applying, update: Update) {
        let State { catalogue, changed } = &mut *lock(&self.0);
        catalogue.apply(at.index, update, changed);
    }

    fn query(&self, (): ()) {}
}

/// At version 1, the group of all hosts had no commands, and its state had no bytes.
impl Format for SharedCatalogue {
    type Capture = Once<Bytes>;

    const HAS_CANONICAL_DIGEST: bool = true;

    fn write_command(update: &Update, out: &mut Vec<u8>) -> Result<(), FormatError> {
        out.extend(postcard::to_vec(update).map_err(|_| FormatError::Unsupported)?);
        Ok(())
    }

    fn read_command(from: &mut Reader<'_>) -> Result<Update, FormatError> {
        postcard::from_bytes(&from.rest()).map_err(|_| FormatError::OtherTypes)
    }

    fn write_reply((): &(), _: &mut Vec<u8>) -> Result<(), FormatError> {
        Ok(())
    }

    fn read_reply(_: &mut Reader<'_>) -> Result<(), FormatError> {
        Ok(())
    }

    fn capture(&self) -> Result<Self::Capture, FormatError> {
        let bytes = self.read(|catalogue| postcard::to_vec(&(catalogue, catalogue.additions())));
        Ok(once(bytes.map_err(|_| FormatError::Unsupported)?.into()))
    }

    fn capture_as(&self, version: u32) -> Option<Self::Capture> {
        if version == CATALOGUE_VERSION {
            return Some(once(self.read(postcard::to_vec).ok()?.into()));
        }
        self.read(|catalogue| *catalogue == Catalogue::default()).then(|| once(Bytes::new()))
    }

    fn restore(&mut self, version: u32, bytes: Bytes) -> Result<(), FormatError> {
        let decoded = match version {
            ..CATALOGUE_VERSION => Ok(Default::default()),
            CATALOGUE_VERSION => {
                postcard::from_bytes(&bytes).map(|old| (old, Additions::default()))
            }
            _ => postcard::from_bytes(&bytes),
        };
        let (mut restored, additions): (Catalogue, Additions) =
            decoded.map_err(|_| FormatError::Corrupt)?;
        restored.restore_additions(additions);

        let State { catalogue, changed } = &mut *lock(&self.0);
        changed.extend(catalogue.rows.keys().chain(restored.rows.keys()));
        *catalogue = restored;
        Ok(())
    }
}
