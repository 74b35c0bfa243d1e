//! Reading and changing the record of a replica while its host is stopped.

use bytes::Bytes;
use raft_core::{ClusterId, Configuration, GroupId, Incarnation};

use super::{
    record::{Record, Stored},
    recovered::{Progress, Recovered},
};
use crate::{
    Result,
    engine::{catalogue::History, host::lifecycle::replaced_clusters::Replaced},
    store::{RecordedTypes, Update},
};

/// The record of a named replica on a stopped host.
pub(crate) struct GroupRecord(Record);

impl GroupRecord {
    pub(crate) fn decode(bytes: Bytes) -> Result<Self> {
        Ok(Self(Stored::decode(Some(bytes), Vec::new())?.record.unwrap_or_default()))
    }

    /// Returns the recovery that has created the cluster `own`.
    pub(crate) fn replaced(self, own: ClusterId) -> Option<Replaced> {
        let recovered = self.0.recovered?;
        (recovered.history.cluster == own).then_some(recovered.replaced)
    }

    /// Returns the update that must be durable before the incarnation `former` of the group `id`
    /// becomes one of the `members` of the new `cluster`.
    pub(crate) fn begin_recovery(
        self,
        id: GroupId,
        former: Incarnation,
        replaced: Replaced,
        cluster: ClusterId,
        members: &Configuration,
    ) -> Update {
        let Self(mut record) = self;
        let pending = record.pending_recovery();
        let mut ancestors =
            pending.map(|recovered| recovered.history.ancestors.clone()).unwrap_or_default();
        if !ancestors.contains(&replaced.cluster) {
            ancestors.push(replaced.cluster);
        }
        if !record.predecessors.contains(&former) {
            record.predecessors.push(former);
        }

        let voters = members.voters().iter().map(|id| (*id, members.incarnation(*id))).collect();
        let history = History { cluster, ancestors, voters };
        record.recovered =
            Some(Box::new(Recovered { progress: Progress::Begun, history, replaced }));
        record.update(id)
    }

    /// Returns the update that follows the conversion of the journal, unless it has been saved.
    pub(crate) fn complete_recovery(self, id: GroupId) -> Option<Update> {
        let Self(mut record) = self;
        let recovered =
            record.recovered.as_mut().filter(|recovered| recovered.progress == Progress::Begun)?;
        recovered.progress = Progress::Converted;

        // These fields describe the old log.
        record.set_claim(None);
        record.record_types(RecordedTypes::default());
        record.final_state = Bytes::new();
        record.is_blank = false;
        Some(record.update(id))
    }
}
