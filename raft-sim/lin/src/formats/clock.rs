//! Parses timestamps without rounding them.
//!
//! A 64-bit float cannot tell nanoseconds of the current year apart, so a decimal number is parsed
//! from its digits.

use jiff::{fmt::temporal::Pieces, tz::Offset};

use super::{codec::format_value, datum::Datum};

/// The number of decimal places that a timestamp keeps.
const PLACES: u32 = 18;
const ONE: i128 = 10_i128.pow(PLACES);

/// A timestamp, in units of 10^-18 of the unit that the file uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Time {
    pub(super) scaled: i128,
    /// Whether the file gives a date. Its unit is then the second.
    pub(super) is_date: bool,
}

impl Time {
    pub(super) const fn whole(number: i64) -> Self {
        Self { scaled: number as i128 * ONE, is_date: false }
    }

    /// Parses a number, or a date with a time.
    pub(super) fn parse(value: &Datum) -> Result<Self, String> {
        let number = |scaled| Self { scaled, is_date: false };
        let parsed = match value {
            Datum::Int(whole) => whole.checked_mul(ONE).map(number),
            _ => value.as_atom().or(value.word()).and_then(|text| {
                let text = text.trim_start_matches("#inst").trim().trim_matches('"');
                let date = || date(text).map(|scaled| Self { scaled, is_date: true });
                decimal(text).map(number).or_else(date)
            }),
        };

        parsed.ok_or_else(|| {
            format!(
                "cannot read the time {}; write a number, or a date such as \
                 \"2026-01-31T10:00:00.5Z\"",
                format_value(value)
            )
        })
    }

    /// Returns the timestamp as an integer, if the file gives a non-negative one.
    pub(super) fn as_count(self) -> Option<u64> {
        if self.is_date || self.scaled % ONE != 0 {
            return None;
        }
        u64::try_from(self.scaled / ONE).ok()
    }
}

/// Checks that all timestamps of a file can be compared with each other.
#[derive(Debug, Default)]
pub(super) struct Clock {
    has_dates: Option<bool>,
}

impl Clock {
    pub(super) fn admit(&mut self, time: Time) -> Result<Time, String> {
        if *self.has_dates.get_or_insert(time.is_date) == time.is_date {
            return Ok(time);
        }
        Err("some times are dates and others are numbers; write all of them the same way".into())
    }
}

/// Parses a decimal number such as `-1.5e9`.
fn decimal(text: &str) -> Option<i128> {
    let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let fraction = fraction.trim_end_matches('0');

    let shift =
        i64::from(PLACES) + i64::from(exponent.parse::<i32>().ok()?) - fraction.len() as i64;
    let number: i128 = format!("{whole}{fraction}").parse().ok()?;
    let factor = 10_i128.checked_pow(u32::try_from(shift.abs()).ok()?)?;
    if shift < 0 { Some(number / factor) } else { number.checked_mul(factor) }
}

/// Parses RFC 3339. A date without an offset counts as UTC, which keeps the order of such dates.
fn date(text: &str) -> Option<i128> {
    const NANOSECOND: i128 = ONE / 1_000_000_000;

    let pieces = Pieces::parse(text).ok()?;
    let offset = pieces.to_numeric_offset().unwrap_or(Offset::UTC);
    let instant = offset.to_timestamp(pieces.date().to_datetime(pieces.time()?)).ok()?;
    Some(instant.as_nanosecond() * NANOSECOND)
}

#[test]
fn every_spelling_of_a_time_keeps_its_nanoseconds() {
    let scaled = |text: &str| Time::parse(&Datum::Text(text.into())).map(|time| time.scaled);
    for text in [
        "1767261600.000000001",
        "1.767261600000000001e9",
        "2026-01-01T10:00:00.000000001Z",
        "2026-01-01t04:30:00.000000001-05:30",
        "2026-01-01 10:00:00,000000001",
        "#inst \"2026-01-01T10:00:00.000000001-00:00\"",
    ] {
        assert_eq!(scaled(text), Ok(1_767_261_600 * ONE + 1_000_000_000), "{text}");
    }

    assert_eq!(scaled("-0.5"), Ok(-ONE / 2));
    for text in ["", "noon", "1e99", "10:00:00", "01/02/2026 10:00:00", "2026-01-01T10:00:00 CET"] {
        assert!(scaled(text).is_err(), "{text}");
    }
}
