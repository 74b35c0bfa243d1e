//! Reads the native history format: one JSON object per event, usually one per line.
//!
//! For example, this invocation is completed by the second line:
//!
//! ```json
//! {"i":0,"t":12,"client":1,"op":7,"type":"invoke","f":"put","key":3,"arg":9}
//! {"i":1,"t":30,"client":1,"op":7,"type":"ok","f":"put","key":3,"ret":null,"idx":2}
//! ```
//!
//! The order of the lines defines the order of the events. `t` is the recorder's clock, which only
//! has to be consistent with that order. See docs/reference/files.md.

use super::{
    codec::start_of,
    datum::Datum,
    edn::{Maps, Syntax},
    events::{Event, Kind},
    fields::{Fields, field},
};
use crate::history::HistoryError;

/// Parses `text` into events of at most `elements_max` elements, without the fields that `ignored`
/// names. The caller must stop at an error.
pub(super) fn events(
    text: &str,
    elements_max: usize,
    ignored: &[String],
) -> impl Iterator<Item = Result<Event, HistoryError>> {
    (0..).zip(Maps::new(text, Syntax::Json, elements_max)).map(|(next, map)| {
        let (line, mut map) = map?;
        map.split_off(ignored);
        event(line, map, next).map_err(|reason| HistoryError::Line { line, reason })
    })
}

/// Converts one JSON object into an event, whose sequence number must be `next`. Unknown fields are
/// rejected, so that a misspelled field is not silently ignored.
fn event(line: usize, mut map: Fields<'_>, next: u64) -> Result<Event, String> {
    let mut required = |name| {
        take_number(&mut map, name)?
            .ok_or_else(|| format!("missing field `{name}`; every event needs it"))
    };
    let i = required("i")?;
    if i != next {
        return Err(format!("`i` is {i}, expected {next}; number the events consecutively from 0"));
    }

    let event = Event {
        line,
        time: Some(required("t")?),
        client: required("client")?,
        op: Some(required("op")?),
        kind: map.take_kind()?,
        f: map.take_operation()?.ok_or("missing field `f`; add the name of the operation")?,
        key: map.take_or_nil("key"),
        arg: map.take_or_nil("arg"),
        ret: map.take_or_nil("ret"),
        index: take_number(&mut map, "idx")?,
    };
    if let Some((name, _)) = map.into_iter().next() {
        return Err(format!(
            "{} is unknown; rename it to one of i, t, client, op, type, f, key, arg, ret and idx, \
             or pass --ignore-field",
            field(&name)
        ));
    }

    if event.kind != Kind::Ok && event.ret != Datum::Nil {
        return Err("this event has a `ret` but its type is not ok; remove `ret`".into());
    }
    [&event.key, &event.arg, &event.ret].into_iter().try_for_each(Datum::validate)?;
    Ok(event)
}

fn take_number(map: &mut Fields<'_>, name: &str) -> Result<Option<u64>, String> {
    match map.take_or_nil(name) {
        Datum::Nil => Ok(None),
        value => value.as_count().map(Some).ok_or_else(|| {
            format!("`{name}` must be a non-negative integer, found {}", start_of(&value))
        }),
    }
}
