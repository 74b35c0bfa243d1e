//! Distinguishes the histories in a directory from aborted runs and from unrelated files.

use super::{
    FileOptions, ReadOptions, file::File, jepsen_log, limits::Meter, order::Order, recognise, text,
};
use crate::history::HistoryError;

/// Pieces of text, in lowercase, that even a malformed history is likely to contain.
const SIGNS: [&str; 8] = [
    ":invoke",
    "\"invoke\"",
    "'invoke'",
    ",invoke,",
    "\"return\":",
    "\"f\":\"",
    "\"f\": \"",
    ":f :",
];
/// The number of characters at the start of a file in which an operation is expected.
const START_CHARS: usize = 4_096;

/// The kind of content that a file has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// Operations of clients, which may be malformed.
    Operations,
    /// A history or a Jepsen log without any operation of a client.
    NoOperations,
    /// Text that does not resemble a history.
    Unrelated,
}

/// Classifies the bytes of a file. A doubtful file counts as [`Content::Operations`], so that the
/// checker reports its defects.
#[must_use]
pub fn survey(content: &[u8], options: &FileOptions) -> Content {
    let mut never = || false;
    let mut meter = Meter::new(&options.budget, content.len(), &mut never);
    let Ok(decoded) = text::decode(content, &mut meter) else { return Content::Operations };
    let text = &*decoded.text;

    // Avoid parsing an ordinary history twice.
    let start: String = text.chars().take(START_CHARS).collect();
    let starts_like_history = recognise::is_history(&start);
    let is_of_client = |line: &str| has_sign(line) && !line.contains("nemesis");
    if starts_like_history && start.lines().any(is_of_client) {
        return Content::Operations;
    }

    match File::read(content, options, &ReadOptions::default(), Order::Lines, &mut || false) {
        Ok(file) if file.events.is_empty() => Content::NoOperations,
        Err(HistoryError::Empty) => Content::NoOperations,
        Ok(_) | Err(HistoryError::Limit { .. }) => Content::Operations,
        Err(_) if recognise::is_history(text) => Content::Operations,
        Err(_) if text.lines().any(jepsen_log::has_stray_event) => Content::Operations,
        // Jepsen logs the definition of a test, which may mention invocations.
        Err(_) if text.lines().next().is_some_and(is_jepsen_remark) => Content::NoOperations,
        Err(_) if text.lines().any(has_sign) => Content::Operations,
        Err(_) => Content::Unrelated,
    }
}

fn is_jepsen_remark(line: &str) -> bool {
    line.contains("INFO") && line.contains(" jepsen.")
}

fn has_sign(line: &str) -> bool {
    let line = line.to_ascii_lowercase();
    SIGNS.iter().any(|sign| line.contains(sign))
}
