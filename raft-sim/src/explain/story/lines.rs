//! Word wrapping for explanations.

use textwrap::{Options, WordSeparator, WordSplitter, WrapAlgorithm};

/// The line width in characters when the output is not a terminal.
pub const WIDTH: usize = 100;
/// The maximum width of a line's prefix, such as a timestamp.
const PREFIX_WIDTH_MAX: usize = 24;
/// The width of the longest labels of a conclusion, which are followed by only one space.
const LABEL_WIDTH: usize = "  Cause: ".len();

/// Wraps `text` to `width` characters. Continuation lines are indented to align with the start of
/// their sentence.
#[must_use]
pub fn wrapped(text: &str, width: usize) -> String {
    let lines: Vec<String> = text.split('\n').map(|line| wrap_line(line, width)).collect();
    lines.join("\n")
}

fn wrap_line(line: &str, width: usize) -> String {
    if line.chars().count() <= width {
        return line.to_owned();
    }

    let indent = hanging_indent(line).min(width / 2);
    let (prefix, sentence) = line.split_at(line.chars().take(indent).map(char::len_utf8).sum());
    let padding = " ".repeat(indent);

    // A path or a command must stay in one piece, so that it can be copied.
    let options = Options::new(width)
        .initial_indent(prefix)
        .subsequent_indent(&padding)
        .break_words(false)
        .word_separator(WordSeparator::AsciiSpace)
        .word_splitter(WordSplitter::NoHyphenation)
        .wrap_algorithm(WrapAlgorithm::FirstFit);
    textwrap::fill(sentence, options)
}

/// Returns the column at which the sentence starts: after a label, a bullet, or the last run of two
/// or more spaces in the line's prefix.
fn hanging_indent(line: &str) -> usize {
    let label = line.get(..LABEL_WIDTH).and_then(|start| start.strip_prefix("  "));
    if label.is_some_and(|label| !label.starts_with(' ') && label.ends_with(": ")) {
        return LABEL_WIDTH;
    }
    if line.trim_start().starts_with("- ") {
        return line.len() - line.trim_start().len() + 2;
    }

    let letters: Vec<char> = line.chars().take(PREFIX_WIDTH_MAX).collect();
    let after_gap = |at: &usize| letters[*at] != ' ' && letters[..*at].ends_with(&[' ', ' ']);
    (0..letters.len()).rev().find(after_gap).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::wrapped;

    #[test]
    fn continuation_lines_align_with_their_sentence() {
        let text = wrapped("     1.5 s  n1 wins term 2 with the votes of n2\n  Rule:  a b c", 31);
        let lines =
            ["     1.5 s  n1 wins term 2 with", "            the votes of n2", "  Rule:  a b c"];
        assert_eq!(text, lines.join("\n"));
        assert_eq!(
            wrapped("no place to break this_very_long_word", 12),
            "no place to\nbreak\nthis_very_long_word"
        );
        assert_eq!(wrapped("short\n\n", 12), "short\n\n");
    }
}
