//! The trace reader.
//!
//! A truncated, edited or foreign file must not be mistaken for the record of a run. The reader
//! therefore validates everything that it can without running the trace: the header, version,
//! checksums, event numbers, digest syntax and footer. Unknown fields are preserved.

use raft_json::{Map, Value};
use serde::de::DeserializeOwned;

use crate::{
    digest::unhex,
    files,
    outcome::Line,
    trace::{
        document::{check_header, schedule_of_value, typed, value_hash},
        error::{Problem, ReadError, beginning},
        record::{Footer, Header, Scope, SystemName, TRACE_VERSION, Trace},
        write::checksum,
    },
};

/// The reader's position in the file.
#[derive(Clone, Copy)]
struct Position {
    line: u64,
    byte: u64,
}

impl Position {
    fn error_at(self, problem: Problem) -> ReadError {
        ReadError { artefact: "trace", line: self.line, byte: self.byte, problem }
    }

    fn invalid(self, field: &str, message: impl Into<String>) -> ReadError {
        self.error_at(Problem::Value { field: field.to_owned(), message: message.into() })
    }
}

/// Parses and validates the contents of a `trace.jsonl` file.
///
/// # Errors
/// Returns a [`ReadError`] with the line and byte offset if the file is truncated, corrupt or
/// malformed, or has another format or version.
pub fn read_trace(bytes: &[u8]) -> Result<Trace, ReadError> {
    // A shell or Git may have changed the encoding or the line endings. Invalid UTF-8 is corruption,
    // and is reported with its position below.
    let decoded = files::decode(bytes);
    let bytes = decoded.as_deref().map_or(bytes, str::as_bytes);

    let start = Position { line: 1, byte: 0 };
    if bytes.is_empty() {
        return Err(start.error_at(Problem::Empty));
    }
    if bytes.first() != Some(&b'{') {
        return Err(start.error_at(Problem::Foreign { found: beginning(bytes) }));
    }

    let mut header: Option<Header> = None;
    let mut lines: Vec<Line> = Vec::new();
    let mut footer: Option<Footer> = None;
    let mut header_has_checksum = false;
    let mut is_first_version = false;
    let mut position = start;
    for raw in bytes.split_inclusive(|b| *b == b'\n') {
        if footer.is_some() {
            return Err(position.invalid("end", "the footer is not the last line"));
        }
        let text = core::str::from_utf8(raw).map_err(|error| {
            let byte = position.byte + error.valid_up_to() as u64;
            Position { byte, ..position }
                .error_at(Problem::Syntax { message: "not UTF-8".to_owned() })
        })?;
        let Some(text) = text.strip_suffix('\n') else {
            // A line without a newline means truncation, but report a foreign header first.
            if header.is_none() {
                read_header(text, position, bytes)?;
            }
            let byte = position.byte + text.len() as u64;
            let missing = "the last line does not end with a newline".to_owned();
            return Err(Position { byte, ..position }.error_at(Problem::Truncated { missing }));
        };

        let has_checksum = split_checksum(text).is_some();
        match &header {
            None => {
                header = Some(read_header(text, position, bytes)?);
                header_has_checksum = has_checksum;
                is_first_version = json::<Value>(text, position)?["version"] == 1;
            }
            Some(_) if is_footer(text) => footer = Some(read_footer(text, position, &lines)?),
            Some(header) => lines.push(read_line(text, position, header.scope, lines.last())?),
        }

        // Either all lines have a checksum or none do. Otherwise, corrupting the `c` field would
        // disable that line's check.
        if has_checksum != header_has_checksum {
            let bare = if has_checksum { start } else { position };
            return Err(bare.invalid("c", "this line has no checksum, although other lines do"));
        }
        position = Position { line: position.line + 1, byte: position.byte + raw.len() as u64 };
    }

    match (header, footer) {
        (Some(header), Some(footer)) => {
            let mut trace = Trace { header, lines, footer };
            if is_first_version {
                super::migrate::convert(&mut trace);
            }
            Ok(trace)
        }
        _ => {
            let missing = match lines.last() {
                Some(line) => format!("no footer after event {}", line.i),
                None => "no events and no footer".to_owned(),
            };
            Err(position.error_at(Problem::Truncated { missing }))
        }
    }
}

/// Parses the header at the start of a trace, without reading any event.
///
/// # Errors
/// Returns a [`ReadError`] if `line` is not the first line of a trace.
pub fn read_first_line(line: &str) -> Result<Header, ReadError> {
    let line = line.trim_start_matches('\u{feff}').trim_end();
    read_header(line, Position { line: 1, byte: 0 }, line.as_bytes())
}

/// Returns whether `text` is the footer, which is the only line that starts with the `end` field.
fn is_footer(text: &str) -> bool {
    text.starts_with("{\"end\":")
}

fn read_header(text: &str, position: Position, bytes: &[u8]) -> Result<Header, ReadError> {
    // Check the format and version before the checksum, because another version may use a different
    // checksum.
    let raw: Value = json(text, position)?;
    check_header(&raw, "trace", TRACE_VERSION, bytes)
        .map_err(|problem| position.error_at(problem))?;
    verify(text, position)?;

    let Value::Object(mut fields) = raw else {
        return Err(position.error_at(Problem::Foreign { found: beginning(bytes) }));
    };
    for known in ["format", "version", "c"] {
        fields.shift_remove(known);
    }
    let scope: Scope = field(&mut fields, "scope", position)?;
    let system: SystemName = field(&mut fields, "system", position)?;
    let token = optional(&mut fields, "token", position)?;
    let flags = optional(&mut fields, "flags", position)?.unwrap_or_default();
    let start = fields.shift_remove("start");
    let stated: Option<String> = optional(&mut fields, "schedule_hash", position)?;

    let schedule = match fields.shift_remove("schedule") {
        None if scope == Scope::Cluster => {
            return Err(
                position.invalid("schedule", "missing, but required in a trace of a cluster")
            );
        }
        None => None,
        Some(raw) => {
            let computed = crate::digest::hex(value_hash(&raw));
            if stated.as_ref() != Some(&computed) {
                let stated = stated.as_deref().unwrap_or("no hash");
                let message =
                    format!("the schedule's hash is {computed}, but the header has {stated}");
                return Err(position.invalid("schedule_hash", message));
            }
            Some(schedule_of_value(&raw).map_err(|message| position.invalid("schedule", message))?)
        }
    };

    if scope == Scope::Node && start.is_none() {
        return Err(position.invalid("start", "missing, but required in a trace of a node"));
    }
    Ok(Header { scope, system, token, flags, schedule, start, unknown: fields })
}

fn read_line(
    text: &str,
    position: Position,
    scope: Scope,
    before: Option<&Line>,
) -> Result<Line, ReadError> {
    verify(text, position)?;
    let mut line: Line = json(text, position)?;
    line.rest.shift_remove("c");

    if unhex(&line.d).is_none() {
        return Err(position.invalid("d", format!("{:?} is not 16 lower-case hex digits", line.d)));
    }
    if let Some(before) = before {
        if line.i <= before.i {
            return Err(
                position.invalid("i", format!("event {} follows event {}", line.i, before.i))
            );
        }
        if scope == Scope::Cluster && line.t < before.t {
            let message = format!("time goes backwards from {} to {} ns", before.t, line.t);
            return Err(position.invalid("t", message));
        }
    }
    Ok(line)
}

fn read_footer(text: &str, position: Position, lines: &[Line]) -> Result<Footer, ReadError> {
    verify(text, position)?;
    let mut footer: Footer = json(text, position)?;
    footer.unknown.shift_remove("c");

    if footer.end != "trace" {
        return Err(position.invalid("end", format!("found {:?}, expected \"trace\"", footer.end)));
    }
    for digest in footer.checkpoints.iter().chain([&footer.digest]) {
        if unhex(digest).is_none() {
            let message = format!("{digest:?} is not 16 lower-case hex digits");
            return Err(position.invalid("digest", message));
        }
    }

    if footer.lines != lines.len() as u64 {
        let message =
            format!("the footer counts {} lines, but the file has {}", footer.lines, lines.len());
        return Err(position.invalid("lines", message));
    }
    if let Some(last) = lines.last()
        && last.i >= footer.events
    {
        let message = format!(
            "the footer counts {} events, but the last line is event {}",
            footer.events, last.i
        );
        return Err(position.invalid("events", message));
    }
    Ok(footer)
}

/// Splits a line into the text before its `c` field and the stored checksum. Returns `None` if it
/// has no checksum.
fn split_checksum(text: &str) -> Option<(&str, &str)> {
    text.strip_suffix("\"}")
        .and_then(|rest| rest.rsplit_once(",\"c\":\""))
        .filter(|(_, stated)| stated.len() == 8)
}

/// Verifies a line's checksum. A line without one is accepted, because other writers may omit
/// checksums.
fn verify(text: &str, position: Position) -> Result<(), ReadError> {
    let Some((body, stated)) = split_checksum(text) else { return Ok(()) };
    let computed = checksum(&format!("{body}}}"));
    if computed == stated {
        return Ok(());
    }

    // Prefer a JSON syntax error, which gives a more precise location.
    json::<Value>(text, position)?;
    Err(position.error_at(Problem::Checksum { stated: stated.to_owned(), computed }))
}

fn json<T: DeserializeOwned>(text: &str, position: Position) -> Result<T, ReadError> {
    raft_json::from_slice(text.as_bytes()).map_err(|error| {
        let byte = position.byte + error.column().saturating_sub(1) as u64;
        Position { byte, ..position }.error_at(Problem::Syntax { message: error.to_string() })
    })
}

fn field<T: DeserializeOwned>(
    fields: &mut Map<String, Value>,
    name: &str,
    position: Position,
) -> Result<T, ReadError> {
    optional(fields, name, position)?
        .ok_or_else(|| position.invalid(name, "missing from the header"))
}

fn optional<T: DeserializeOwned>(
    fields: &mut Map<String, Value>,
    name: &str,
    position: Position,
) -> Result<Option<T>, ReadError> {
    fields
        .shift_remove(name)
        .map(|value| typed(&value).map_err(|why| position.invalid(name, why)))
        .transpose()
}
