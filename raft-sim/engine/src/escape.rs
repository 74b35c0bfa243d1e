//! Neutralises text from users and other systems before it reaches a terminal or a CI log.

use core::fmt::Write;

/// The markers that GitHub Actions, Azure Pipelines and TeamCity obey anywhere in a line, without
/// their final `[`.
const COMMAND_MARKERS: [&str; 3] = ["##", "##vso", "##teamcity"];

/// Replaces each character of `text` that a terminal or a CI runner would act on by an escape such
/// as `\u001b`. Newlines and tabs are kept.
///
/// JSON and EDN have the same escape, and can contain these characters only in strings. A document
/// in either format therefore keeps its value.
pub fn neutralised(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    let mut is_indentation = true;
    for (at, c) in text.char_indices() {
        let is_active = match c {
            '\n' | '\t' => false,
            // GitHub Actions also obeys a line that starts with `::`.
            ':' => is_indentation && text[at..].starts_with("::"),
            '[' => COMMAND_MARKERS.iter().any(|marker| text[..at].ends_with(marker)),
            // These are the line and paragraph separators and the bidirectional controls.
            '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => true,
            _ => c.is_control(),
        };

        if is_active {
            write!(shown, "\\u{:04x}", u32::from(c)).expect("a string accepts any text");
        } else {
            shown.push(c);
        }
        is_indentation = c == '\n' || (is_indentation && c.is_whitespace());
    }
    shown
}

#[cfg(test)]
mod tests {
    use raft_json::{Value, json};

    use super::neutralised;

    const HOSTILE: &str = "\x1b[31ma\n \t::error::b\r::c ##[error] ##vso[task] \u{9b}\u{202e}";

    #[test]
    fn commands_and_terminal_escapes_are_shown_as_text() {
        let shown = "\\u001b[31ma\n \t\\u003a:error::b\\u000d::c ##\\u005berror] ##vso\\u005btask] \
                     \\u009b\\u202e";
        assert_eq!(neutralised(HOSTILE), shown);
        assert_eq!(neutralised(shown), shown);

        let ordinary = "a::b: [1] # é\n\t:x\n";
        assert_eq!(neutralised(ordinary), ordinary);
    }

    #[test]
    fn json_keeps_its_value() {
        let value = json!({ HOSTILE: [HOSTILE, "\\##["] });
        let shown = neutralised(&format!("{value:#}"));
        assert!(!shown.contains("##["));
        assert_eq!(raft_json::from_str::<Value>(&shown).unwrap(), value);
    }
}
