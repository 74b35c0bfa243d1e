//! Durations in flags and settings.

use std::time::Duration;

use jiff::{civil::date, fmt::friendly::SpanParser};

/// Parses a duration with a unit, such as `500ms`, `1h30m` or `90d`. A day has 24 hours.
///
/// # Errors
/// Returns advice if `text` is no such duration or could be misread. For example, `5M` may mean
/// minutes or months, and `1,500s` has either a decimal comma or a separator of thousands.
pub fn parse_duration(text: &str) -> Result<Duration, &'static str> {
    const ADVICE: &str = "time unit needed: use ms, s, m (minutes), h or d, as in 90s";

    let span = SpanParser::new().parse_span(text.trim()).or(Err(ADVICE))?;
    if span.get_months() != 0 || text.contains(',') {
        return Err(ADVICE);
    }
    // The date only fixes the lengths of days and years.
    span.to_duration(date(2001, 1, 1)).and_then(Duration::try_from).or(Err(ADVICE))
}

/// Parses a duration like [`parse_duration`], or a whole number of seconds without a unit.
///
/// # Errors
/// Returns advice in the same cases as `parse_duration`.
pub fn parse_duration_or_seconds(text: &str) -> Result<Duration, &'static str> {
    text.parse().map(Duration::from_secs).or_else(|_| parse_duration(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_spellings_are_accepted() {
        let times =
            [("30", 30), ("5m", 300), ("1h 30min", 5_400), ("1.5h", 5_400), ("2d", 172_800)];
        for (text, seconds) in times.into_iter().chain([("1y", 365 * 86_400)]) {
            assert_eq!(parse_duration_or_seconds(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        assert_eq!(parse_duration("500ms"), Ok(Duration::from_millis(500)));
    }

    #[test]
    fn a_duration_that_can_be_misread_is_rejected() {
        for text in
            ["5M", "1h5M", "5mo", "P5M", "1,500s", "1:30", "-5s", "5s ago", "500", "", "99999y"]
        {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }
}
