//! The data that the engine stores about a named replica, in addition to its journal.

use bytes::Bytes;
use raft_core::{GroupId, Incarnation, LogIndex, rsm::Adoption};
use serde::{Deserialize, Serialize};

use super::{
    learners::KnownLearners,
    recovered::{Progress, Recovered},
};
use crate::{
    Error, Result,
    engine::{
        group::{Conflict, FinalStateJob},
        host::saves::Save,
        network::frame::{ConfiguredTimeouts, Seat},
    },
    store::{MachineType, RecordedTypes, Update},
};

/// The engine's durable record of a named group. New fields may only be appended.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) name: String,
    /// Whether the replica has asked to join, and does not have its role yet.
    is_joining: bool,
    machine: MachineType,
    types: Bytes,
    /// The digests of the state with which the next opening is compared, or nothing.
    pub(super) final_state: Bytes,
    /// 0 if an earlier release has written the record.
    pub(super) incarnation: Incarnation,
    /// The role for which the replica has asked. Earlier releases always asked for a vote.
    seat: Option<Seat>,
    /// Whether the replica is known to have no data.
    pub(super) is_blank: bool,
    /// The lost replicas whose database this one may replace.
    pub(super) predecessors: Vec<Incarnation>,
    pub(super) recovered: Option<Box<Recovered>>,
    /// Whether the replica has found that the catalogue no longer lists it. It then never runs again,
    /// because it could form a quorum with others like it before their hosts reach the catalogue.
    pub(super) is_given_up: bool,
    /// A number that only release 0.2.0 uses.
    unused: u32,
    /// The latest explicitly configured timeouts with which the host has opened the replica.
    pub(super) timeouts: Option<ConfiguredTimeouts>,
    /// The index of the replica's newest configuration, unless it is empty or that is unknown.
    pub(super) configuration_index: Option<LogIndex>,
    pub(super) learners: KnownLearners,
    /// The differences that comparisons of the replicas have found, or nothing.
    pub(super) findings: Bytes,
    /// The terms on which the group adopts the rules, if this replica has created it with them.
    pub(super) founding: Option<Adoption>,
    pub(super) conflict: Option<Conflict>,
    /// Whether the host has opened the replica by itself, and does so again at its next start.
    pub(super) is_placed: bool,
    /// Whether the replica was opened without `GroupConfig::never_idle`.
    pub(super) idles: bool,
}

impl Record {
    /// Returns the recovery after which the replica has not been started yet.
    pub(super) fn pending_recovery(&self) -> Option<&Recovered> {
        self.recovered.as_deref().filter(|recovered| recovered.progress != Progress::Accepted)
    }

    /// Returns the role that the replica is waiting for.
    pub(super) fn claim(&self) -> Option<Seat> {
        self.is_joining.then(|| self.seat.unwrap_or(Seat::VOTER))
    }

    pub(super) const fn set_claim(&mut self, claim: Option<Seat>) {
        self.is_joining = claim.is_some();
        self.seat = claim;
    }

    pub(super) fn recorded_types(&self) -> RecordedTypes {
        RecordedTypes { machine: self.machine, history: self.types.clone() }
    }

    pub(super) fn record_types(&mut self, types: RecordedTypes) {
        self.machine = types.machine;
        self.types = types.history;
    }

    /// Returns the update that saves this record for the group `id`.
    pub(super) fn update(&self, id: GroupId) -> Update {
        Update::of_record(id, postcard::to_vec(self).unwrap_or_default().into())
    }
}

/// A replica in the data directory.
#[derive(Default)]
pub(super) struct Stored {
    /// `None` if a crash has interrupted the replica's creation or deletion.
    pub(super) record: Option<Record>,
    /// The replica's files, unless it has been open since they were listed.
    pub(super) files: Option<Vec<String>>,
}

impl Stored {
    pub(super) fn decode(record: Option<Bytes>, files: Vec<String>) -> Result<Self> {
        // The zeros stand for the fields that were appended after the record was written.
        let decode = |bytes: Bytes| postcard::from_bytes(&[&bytes[..], &[0; 32]].concat());
        let record = record.map(decode).transpose().map_err(|_| {
            Error::Halted("a group's record has an unknown format; start a newer release".into())
        })?;
        Ok(Self { record, files: Some(files) })
    }
}

/// Returns the types that have last run a replica, and the incarnations whose database it may
/// replace, according to its `record`.
#[cfg(feature = "io")]
pub(crate) fn recorded_for_group(record: Bytes) -> Result<(RecordedTypes, Vec<Incarnation>)> {
    let record = Stored::decode(Some(record), Vec::new())?.record.unwrap_or_default();
    Ok((record.recorded_types(), record.predecessors))
}

#[cfg(feature = "io")]
pub(crate) fn name_of_group(record: Bytes) -> Result<String> {
    Ok(Stored::decode(Some(record), Vec::new())?.record.unwrap_or_default().name)
}

/// The record of a replica that has ended with its host, and the job that describes its state.
pub(in crate::engine::host) struct FinalRecord {
    pub(super) id: GroupId,
    pub(super) record: Record,
    pub(super) state: FinalStateJob,
}

impl FinalRecord {
    /// Runs the job, and adds the record to `save` if the replica has a final state.
    pub(in crate::engine::host) fn add_to(self, save: &mut Save) {
        let Some(final_state) = (self.state)() else { return };
        let record = Record { final_state, ..self.record };
        save.update(self.id, [record.update(self.id)]);
    }
}
