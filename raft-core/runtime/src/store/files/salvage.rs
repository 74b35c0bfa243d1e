//! Reads a state record from a log that is corrupt elsewhere. Nothing is written.

use bytes::Bytes;
use raft_core::GroupId;

use super::{
    record::{Change, Trust},
    recover::recover,
    segment::{RECORDS_START, Segment, Series},
};
use crate::store::{
    Opening, StoreError,
    manifest::{Extent, Manifest},
};

/// Returns the newest state record of `group`. Fails unless the effect of every record from the start of
/// its segment to the end of the log is known, because a corrupt one may be newer.
pub(in crate::store) fn salvage_state(
    opening: &Opening,
    group: GroupId,
) -> Result<Option<Bytes>, StoreError> {
    let series = Series::of(opening);
    let extent = Manifest::open(&series.dir, series.id)?.extent();
    let mut end = recover(&series, Extent { first: extent.last, ..extent })?.end;

    for number in (extent.first..=extent.last).rev() {
        // The checksums of the records do not depend on the header, which only leads further back.
        let file = series.dir.open(&series.name(number))?;
        let segment = Segment { file, number, key: series.key(number), previous_end: 0 };
        if let Some(state) = last_state(&segment, end, group)? {
            return Ok(Some(state));
        }
        end = series.open(number)?.previous_end;
    }
    Ok(None)
}

/// Returns the last state record of `group` in `segment`, whose records extend to `end`.
fn last_state(segment: &Segment, end: u64, group: GroupId) -> Result<Option<Bytes>, StoreError> {
    let bytes = segment.file.read(RECORDS_START, end.saturating_sub(RECORDS_START))?;

    let mut state = None;
    for item in segment.records(RECORDS_START, &bytes) {
        let (_, record, data) = item?;
        if record.group == group && record.change == Change::State {
            state = Some((record, data));
        }
    }

    match state {
        Some((record, _)) if record.trust != Trust::Everything => {
            Err(segment.corrupt_record(record.start))
        }
        state => Ok(state.map(|(_, data)| Bytes::copy_from_slice(data))),
    }
}
