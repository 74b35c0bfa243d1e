//! Reading the segments at a start, and telling a torn write from corruption. Nothing is written.

use std::collections::BTreeMap;

use super::{
    index::Index,
    record::{ALIGNMENT, HEADER_BYTES, Header, Trust},
    segment::{RECORDS_START, Segment, SegmentName, Series},
};
use crate::store::{
    StoreError,
    manifest::{Extent, MANIFEST_FILE},
};

/// The log as it was found.
pub(super) struct Recovered {
    pub(super) index: Index,
    /// The end of the records of each segment before the newest.
    pub(super) sealed: BTreeMap<u64, u64>,
    pub(super) newest: Segment,
    /// The end of the last complete save in the newest segment.
    pub(super) end: u64,
    /// The usable size of the newest segment.
    pub(super) len: u64,
    /// The segments that an interrupted rollover or cleanup has left.
    pub(super) leftovers: Vec<u64>,
}

/// The offsets up to which a segment could be replayed.
struct Replayed {
    /// The end of the last complete save.
    end: u64,
    /// The end of the valid records, which may include some of an incomplete save.
    valid_end: u64,
}

/// Rebuilds the index from the segments that the manifest lists in `extent`.
pub(super) fn recover(series: &Series, extent: Extent) -> Result<Recovered, StoreError> {
    let leftovers = find_leftovers(series, extent)?;

    let mut index = Index::default();
    let mut sealed = BTreeMap::new();
    let mut segment = series.open(extent.first)?;
    // With a buffer for each segment, the allocator would keep their memory after the start.
    let mut bytes = Vec::new();
    while segment.number < extent.last {
        let next = series.open(segment.number + 1)?;
        segment.file.read_into(0, next.previous_end, &mut bytes)?;
        let Replayed { end, valid_end } = replay(&segment, &bytes, u64::MAX, &mut index);
        if end != next.previous_end {
            return Err(segment.corrupt_record(valid_end));
        }
        sealed.insert(segment.number, end);
        segment = next;
    }

    let size = segment.file.size()?;
    if size < extent.len {
        let expected = extent.len;
        return Err(segment.file.corrupt(format!("it has {size} bytes instead of {expected}")));
    }

    let len = if extent.is_clean { extent.len } else { size - size % ALIGNMENT as u64 };
    segment.file.read_into(0, len, &mut bytes)?;
    let durable_end = if extent.is_clean { u64::MAX } else { extent.end };
    let Replayed { end, valid_end } = replay(&segment, &bytes, durable_end, &mut index);
    if extent.is_clean && end > extent.end {
        return Err(older_manifest(series, segment.number));
    }

    let is_tail_valid = if extent.is_clean {
        segment.is_unwritten_from(&bytes, end)
    } else {
        is_torn(&segment, &bytes, end, valid_end)
    };
    if end < extent.end || !is_tail_valid {
        return Err(segment.corrupt_record(valid_end));
    }

    Ok(Recovered { index, sealed, newest: segment, end, len, leftovers })
}

fn older_manifest(series: &Series, number: u64) -> StoreError {
    let cause = format!("it is older than {}, or that file is foreign", series.name(number));
    series.dir.corrupt(MANIFEST_FILE, cause)
}

/// Returns the segments that the manifest does not list, after checking that none is needed.
fn find_leftovers(series: &Series, extent: Extent) -> Result<Vec<u64>, StoreError> {
    let names = series.dir.list()?;
    let names = names.iter().filter_map(|name| SegmentName::parse(name));
    let mut numbers: Vec<u64> =
        names.filter(|name| name.series == series.series).map(|name| name.number).collect();
    numbers.retain(|number| !(extent.first..=extent.last).contains(number));

    for &number in numbers.iter().filter(|number| **number > extent.last) {
        // A new segment gets its first record only after the manifest lists it.
        let file = series.dir.open(&series.name(number))?;
        let has_records = file.size()? >= RECORDS_START + HEADER_BYTES as u64 && {
            let header = file.read(RECORDS_START, HEADER_BYTES as u64)?;
            Header::read(series.key(number), RECORDS_START, &header).is_some()
        };
        if has_records || number - extent.last > 1 {
            return Err(older_manifest(series, number));
        }
    }
    Ok(numbers)
}

/// Applies the complete saves in `bytes`, the contents of `segment`. A save from `durable_end` on may be
/// torn.
fn replay(segment: &Segment, bytes: &[u8], durable_end: u64, index: &mut Index) -> Replayed {
    let mut end = RECORDS_START;
    let mut valid_end = RECORDS_START;
    let mut save = Vec::new();

    let records = bytes.get(RECORDS_START as usize..).unwrap_or_default();
    for (header, record, _) in segment.records(RECORDS_START, records).map_while(Result::ok) {
        let may_be_torn = record.trust != Trust::Everything && end >= durable_end;
        if may_be_torn && is_torn(segment, bytes, end, record.start) {
            break;
        }
        if !index.is_plausible(&record, &save) {
            break;
        }

        valid_end = record.end;
        save.push(record);
        if header.is_last {
            save.drain(..).for_each(|record| index.apply(segment.number, &record));
            end = valid_end;
        }
    }

    Replayed { end, valid_end }
}

/// Returns whether the invalid record at `invalid` shows that the save at `save_start` was never
/// completely written: part of the record is still filler, and no later save follows.
fn is_torn(segment: &Segment, bytes: &[u8], save_start: u64, invalid: u64) -> bool {
    let header_at = |offset: u64| Header::read(segment.key, offset, &bytes[offset as usize..]);
    let len = header_at(invalid).map_or(HEADER_BYTES as u64, |header| header.record_bytes());
    let record = invalid..invalid + len;
    // Space is durable before it is used, so a record beyond the end means a shortened file.
    if record.end > bytes.len() as u64 {
        return false;
    }

    let mut later = (invalid..bytes.len() as u64).step_by(ALIGNMENT).filter_map(header_at);
    segment.is_partly_unwritten(bytes, record)
        && later.all(|header| header.save_start == save_start)
}
