//! Parses the values of the settings `regions.nodes`, `regions.clients` and `regions.links`.

use raft_json::{Value, json};

use super::items;
use crate::fuzz::recipe::nanoseconds;

/// The bits per second of each unit of bandwidth.
const UNITS: [(&str, u64); 7] = [
    ("kbit/s", 1_000),
    ("Mbit/s", 1_000_000),
    ("Gbit/s", 1_000_000_000),
    ("kB/s", 8_000),
    ("MB/s", 8_000_000),
    ("GB/s", 8_000_000_000),
    ("B/s", 8),
];

/// Parses the value of the list `field`. The error describes the valid values.
pub(super) fn parse(field: &str, value: &str) -> Result<Value, &'static str> {
    if field != "regions.links" {
        return Ok(items(value).collect());
    }
    items(value).map(link).collect::<Option<_>>().ok_or(
        "links such as us:eu:40ms+us:asia:90ms:100Mbit/s, each with two regions, the one-way \
         latency, and optionally the bandwidth",
    )
}

fn link(text: &str) -> Option<Value> {
    let (from, to, latency, bytes_per_second) = match text.split(':').collect::<Vec<_>>()[..] {
        [from, to, latency] => (from, to, latency, 0),
        [from, to, latency, limit] => (from, to, latency, bandwidth(limit)?),
        _ => return None,
    };
    let latency_ns = nanoseconds(latency).filter(|ns| *ns == 0 || latency.ends_with('s'))?;
    let link = json!({
        "from": from, "to": to, "latency_ns": latency_ns, "bytes_per_second": bytes_per_second,
    });
    Some(link)
}

/// Parses a bandwidth such as `100Mbit/s` into bytes per second.
fn bandwidth(text: &str) -> Option<u64> {
    let mut units = UNITS.iter();
    let (number, bits) = units.find_map(|(unit, bits)| Some((text.strip_suffix(unit)?, *bits)))?;
    Some(number.parse::<u64>().ok()?.checked_mul(bits)? / 8).filter(|bytes| *bytes > 0)
}
