//! Parses a script file into blocks, and a command into its arguments.
//!
//! A block consists of command lines, a `----` line, and the expected output up to the next blank
//! line. The text before `----` is preserved verbatim, so that updating the expected output changes
//! nothing else in the file, not even its byte-order mark or its line endings. An argument that a
//! command does not use is an error.

use raft_core::{LogIndex, LogPosition, NodeId, Term};

use super::verb;

const BYTE_ORDER_MARK: char = '\u{feff}';

/// The line that separates the commands of a block from their expected output.
pub(super) const SEPARATOR: &str = "----";

/// A parsed script file.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Script {
    pub(super) blocks: Vec<Block>,
    /// The comments and blank lines after the last block.
    tail: Vec<String>,
    has_byte_order_mark: bool,
    /// Whether the first line ends in CRLF. All lines are written back with that line's ending.
    has_crlf: bool,
}

/// A sequence of commands and their expected output.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Block {
    /// The comments, blank lines and commands before the separator, verbatim.
    source_lines: Vec<String>,
    /// The commands, each with its 1-based line number in the file.
    pub(super) commands: Vec<(usize, String)>,
    /// The text of each comment line, with its line number.
    pub(super) comments: Vec<(usize, String)>,
    pub(super) expected: Vec<String>,
    /// The 1-based line number of the first line of expected output.
    pub(super) expected_at: usize,
}

impl Block {
    /// Adds a line that precedes the separator.
    fn push_source_line(&mut self, number: usize, line: &str) {
        let content = line.trim();
        if let Some(comment) = content.strip_prefix('#') {
            self.comments.push((number, comment.trim().to_owned()));
        } else {
            let commands = content.split(';').map(str::trim).filter(|part| !part.is_empty());
            self.commands.extend(commands.map(|command| (number, command.to_owned())));
        }
        self.source_lines.push(line.to_owned());
    }

    /// Adds a line that follows the separator.
    fn push_expected_line(&mut self, number: usize, line: &str) -> Result<(), String> {
        if is_input(line) {
            return Err(format!(
                "{number}: {line:?} is in the expected output of the block above; put a blank \
                 line before the next block"
            ));
        }

        self.expected.push(line.trim_end().to_owned());
        Ok(())
    }
}

impl Script {
    /// Parses `text` into blocks. An error message starts with the line number.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut script = Self {
            has_byte_order_mark: text.starts_with(BYTE_ORDER_MARK),
            has_crlf: text.split('\n').next().is_some_and(|first| first.ends_with('\r')),
            ..Self::default()
        };
        let text = text.trim_start_matches(BYTE_ORDER_MARK);

        let mut block = Block::default();
        let mut lines = text.lines().zip(1_usize..);
        while let Some((line, number)) = lines.next() {
            if line.trim() != SEPARATOR {
                block.push_source_line(number, line);
                continue;
            }
            if block.commands.is_empty() {
                return Err(format!("{number}: this block has no command before {SEPARATOR}"));
            }

            block.expected_at = number + 1;
            for (line, number) in lines.by_ref().take_while(|(line, _)| !line.trim().is_empty()) {
                block.push_expected_line(number, line)?;
            }
            script.blocks.push(std::mem::take(&mut block));
        }

        if let Some((number, _)) = block.commands.first() {
            return Err(format!("{number}: these commands are not followed by a {SEPARATOR} line"));
        }
        script.tail = block.source_lines;
        if script.blocks.is_empty() {
            return Err("1: the script has no commands".to_owned());
        }
        Ok(script)
    }

    /// Returns the comment at the top of the file, which describes the scenario and names the
    /// invariants that it tests.
    pub(super) fn description(&self) -> String {
        let source_lines =
            self.blocks.first().map(|block| block.source_lines.as_slice()).unwrap_or_default();
        let lines = source_lines.iter().map_while(|line| line.strip_prefix('#')).map(str::trim);
        lines.collect::<Vec<_>>().join(" ")
    }

    /// Returns the text of the script with the expected output of each block replaced by `outputs`.
    pub(super) fn with_outputs(&self, outputs: &[Vec<String>]) -> String {
        let mut text = String::new();
        if self.has_byte_order_mark {
            text.push(BYTE_ORDER_MARK);
        }
        let mut push_line = |line: &str| {
            text.push_str(line);
            text.push_str(if self.has_crlf { "\r\n" } else { "\n" });
        };

        for (at, block) in self.blocks.iter().enumerate() {
            if at > 0 {
                push_line("");
            }
            for line in &block.source_lines {
                push_line(line);
            }
            push_line(SEPARATOR);
            for line in outputs.get(at).unwrap_or(&block.expected) {
                push_line(line);
            }
        }

        if !self.tail.is_empty() {
            push_line("");
            for line in &self.tail {
                push_line(line);
            }
        }
        text
    }
}

/// Returns whether `line` is a comment, a command or a separator. No output looks like these, and
/// blessing would delete such a line if it counted as expected output.
fn is_input(line: &str) -> bool {
    let line = line.trim();
    let first = line.split([' ', '\t', ';']).next().unwrap_or_default();
    line == SEPARATOR || line.starts_with('#') || verb::find(first).is_ok()
}

/// The arguments of a command that have not been consumed yet, both positional and `key=value`.
#[derive(Debug)]
pub(super) struct Args<'a> {
    positional: Vec<&'a str>,
    named: Vec<(&'a str, &'a str)>,
}

impl<'a> Args<'a> {
    /// Splits `command` into its name and its arguments.
    pub(super) fn of(command: &'a str) -> (&'a str, Self) {
        let mut words = command.split_whitespace();
        let name = words.next().unwrap_or_default();
        let mut args = Self { positional: Vec::new(), named: Vec::new() };
        for word in words {
            match word.split_once('=') {
                Some(pair) => args.named.push(pair),
                None => args.positional.push(word),
            }
        }

        args.positional.reverse();
        (name, args)
    }

    /// Consumes the next positional argument, if any.
    pub(super) fn next(&mut self) -> Option<&'a str> {
        self.positional.pop()
    }

    /// Consumes the next positional argument. If none is left, returns an error that names `expected`
    /// as the expected argument.
    pub(super) fn word(&mut self, expected: &str) -> Result<&'a str, String> {
        self.next().ok_or_else(|| format!("missing argument: expected {expected}"))
    }

    /// Consumes the positional argument equal to `word`, and returns whether it was present.
    pub(super) fn take_word(&mut self, word: &str) -> bool {
        let Some(at) = self.positional.iter().position(|argument| *argument == word) else {
            return false;
        };
        self.positional.remove(at);
        true
    }

    /// Consumes the next positional argument and parses it as a node id.
    pub(super) fn node(&mut self) -> Result<u64, String> {
        node(self.word("a node")?)
    }

    /// Consumes the argument `key=value`, if present, and returns its value.
    pub(super) fn value(&mut self, key: &str) -> Option<&'a str> {
        let at = self.named.iter().position(|(name, _)| *name == key)?;
        Some(self.named.remove(at).1)
    }

    /// Consumes the argument `key=value`, which must be present, and returns its value.
    pub(super) fn required(&mut self, key: &str) -> Result<&'a str, String> {
        self.value(key).ok_or_else(|| format!("{key}= is missing"))
    }

    /// Consumes the argument named `key` and parses its value with `read`. Returns `default` if the
    /// argument is absent.
    pub(super) fn get<T>(
        &mut self,
        key: &str,
        default: T,
        read: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<T, String> {
        self.value(key).map_or(Ok(default), |value| read(value).map_err(|e| format!("{key}: {e}")))
    }

    /// Like [`Args::get`], for an argument without a default.
    pub(super) fn optional<T>(
        &mut self,
        key: &str,
        read: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<Option<T>, String> {
        self.get(key, None, |text| read(text).map(Some))
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.named.iter().any(|(name, _)| *name == key)
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.positional.is_empty() && self.named.is_empty()
    }

    /// Consumes and returns all remaining `key=value` arguments.
    pub(super) fn rest(&mut self) -> Vec<(&'a str, &'a str)> {
        std::mem::take(&mut self.named)
    }

    /// Returns an error if any argument has not been consumed.
    pub(super) fn finish(mut self) -> Result<(), String> {
        let first_named = self.named.first().map(|(key, _)| *key);
        match self.positional.pop().or(first_named) {
            Some(word) => Err(format!("unexpected argument {word:?}")),
            None => Ok(()),
        }
    }
}

/// Parses a decimal number, or `max` for `u64::MAX`.
pub(super) fn number(text: &str) -> Result<u64, String> {
    if text == "max" {
        return Ok(u64::MAX);
    }
    text.parse().map_err(|_| format!("expected a number, found {text:?}"))
}

/// Parses a log index.
pub(super) fn index(text: &str) -> Result<LogIndex, String> {
    number(text).map(LogIndex)
}

/// Parses a node id such as `n7`. The `n` is optional.
pub(super) fn node(text: &str) -> Result<u64, String> {
    number(text.strip_prefix('n').unwrap_or(text))
        .map_err(|_| format!("expected a node such as n1, found {text:?}"))
}

/// Returns a parser that maps the text `none` to `None` and parses any other text with `read`.
pub(super) fn option<T>(
    read: impl FnOnce(&str) -> Result<T, String>,
) -> impl FnOnce(&str) -> Result<Option<T>, String> {
    move |text| if text == "none" { Ok(None) } else { read(text).map(Some) }
}

/// Parses `on` as `true` and `off` as `false`.
pub(super) fn switch(text: &str) -> Result<bool, String> {
    match text {
        "on" => Ok(true),
        "off" => Ok(false),
        other => Err(format!("expected on or off, found {other:?}")),
    }
}

/// Returns a parser for a comma-separated list such as `1,2,3`, optionally in parentheses. Each
/// element is parsed with `read`.
pub(super) fn list<T>(
    read: impl Fn(&str) -> Result<T, String>,
) -> impl FnOnce(&str) -> Result<Vec<T>, String> {
    move |text| {
        let inner = strip_parentheses(text);
        inner.split(',').filter(|part| !part.is_empty()).map(read).collect()
    }
}

/// Removes the parentheses around `text`, if it has any.
pub(super) fn strip_parentheses(text: &str) -> &str {
    text.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')).unwrap_or(text)
}

/// Parses a log position written as `term/index`.
pub(super) fn position(text: &str) -> Result<LogPosition, String> {
    let (term, index) = text
        .split_once('/')
        .ok_or(format!("expected a log position such as 2/7 (term/index), found {text:?}"))?;
    Ok(LogPosition::new(Term(number(term)?), LogIndex(number(index)?)))
}

/// Parses a duration such as `150ms`, `20us`, `3s` or `7ns` into nanoseconds.
///
/// # Errors
/// Fails unless `text` is a number and one of these units, and the nanoseconds fit into a `u64`.
pub fn duration(text: &str) -> Result<u64, String> {
    // The library also accepts `0`, which is a number in a script, and `1M30s`, which has a month.
    let unit = text.trim_start_matches(|c: char| c.is_ascii_digit());
    let parsed = match unit {
        "ns" | "us" | "ms" | "s" => humantime::parse_duration(text).ok(),
        _ => None,
    };
    let parsed = parsed.ok_or(format!("expected a duration such as 150ms, found {text:?}"))?;
    u64::try_from(parsed.as_nanos())
        .map_err(|_| format!("the duration {text} does not fit into 64 bits of nanoseconds"))
}

/// Parses text such as `n7` into a `NodeId`.
pub(super) fn node_id(text: &str) -> Result<NodeId, String> {
    node(text).map(NodeId)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# Story.\n# More.\nfoo a=1; bar\n\n# Why.\nbaz\n----\nout\n\nlast\n----\n";

    #[test]
    fn rewriting_changes_only_the_expected_output() {
        let script = Script::parse(TEXT).unwrap();
        assert_eq!(script.description(), "Story. More.");
        let commands: Vec<_> = script.blocks.iter().flat_map(|b| b.commands.clone()).collect();
        let want = [(3, "foo a=1"), (3, "bar"), (6, "baz"), (10, "last")];
        assert_eq!(commands, want.map(|(line, text)| (line, text.to_owned())));
        assert_eq!(script.blocks[0].expected, ["out"]);
        assert_eq!((script.blocks[0].expected_at, script.blocks[1].expected_at), (8, 12));

        assert_eq!(script.with_outputs(&[vec!["out".to_owned()], Vec::new()]), TEXT);
        let changed = script.with_outputs(&[Vec::new(), vec!["new".to_owned()]]);
        assert_eq!(changed, TEXT.replace("out\n", "") + "new\n");
    }

    #[test]
    fn a_line_of_spaces_ends_a_block() {
        for blank in ["  ", "\t", "\u{a0}"] {
            let script = Script::parse(&format!("a\n---- \nold \n{blank}\nb\n----\n")).unwrap();
            assert_eq!(script.blocks[0].expected, ["old"]);
            assert_eq!(script.with_outputs(&[vec!["new".to_owned()]]), "a\n----\nnew\n\nb\n----\n");
        }
    }

    #[test]
    fn a_block_without_a_blank_line_before_it_is_never_taken_for_output() {
        for (next, line) in [("sync n1", 4), ("# Why.", 4), ("heal; net", 4), ("snyc\n----", 5)] {
            let why = Script::parse(&format!("a\n----\nout\n{next}\n")).unwrap_err();
            assert!(why.starts_with(&format!("{line}: ")) && why.contains("blank line"), "{why}");
        }
    }

    #[test]
    fn crlf_and_a_byte_order_mark_read_the_same_and_are_written_back() {
        let windows = format!("{BYTE_ORDER_MARK}{}", TEXT.replace('\n', "\r\n"));
        let script = Script::parse(&windows).unwrap();
        assert_eq!(script.blocks, Script::parse(TEXT).unwrap().blocks);
        assert_eq!(script.with_outputs(&[]), windows);
    }

    #[test]
    fn malformed_scripts_are_rejected() {
        assert!(Script::parse("").is_err());
        assert!(Script::parse("# only words\n").is_err());
        assert!(Script::parse("foo\n").unwrap_err().starts_with("1: "));
        assert!(Script::parse("----\n").unwrap_err().starts_with("1: "));
        assert!(Script::parse("a\n----\n\n# end\n").is_ok());
    }

    #[test]
    fn an_unused_argument_is_an_error() {
        let (name, mut args) = Args::of("propose n1 x size=3");
        assert_eq!((name, args.node()), ("propose", Ok(1)));
        assert_eq!(args.get("size", 0, number), Ok(3));
        assert!(args.finish().unwrap_err().contains("\"x\""));

        let (_, args) = Args::of("read lev=1");
        assert!(args.finish().is_err());
        assert!(Args::of("read").1.finish().is_ok());
        assert!(Args::of("read").1.node().is_err());
    }

    #[test]
    fn valid_values_parse_and_invalid_ones_are_rejected() {
        assert_eq!(node("n3"), Ok(3));
        assert!(node("nx").is_err());
        assert_eq!(position("2/7"), Ok(LogPosition::new(Term(2), LogIndex(7))));
        assert!(position("7").is_err());
        assert_eq!(duration("20us"), Ok(20_000));
        assert_eq!(duration("3s"), Ok(3_000_000_000));
        assert_eq!(duration("18446744073709551615ns"), Ok(u64::MAX));
        for text in
            ["3", "0", "5M", "1M30s", "18446744073709551615s500ms500ms", "s", "18446744074s"]
        {
            assert!(duration(text).is_err(), "{text}");
        }
        assert_eq!(list(number)("(1,2)"), Ok(vec![1, 2]));
        assert_eq!(list(number)("()"), Ok(Vec::new()));
        assert!(list(number)("1,x").is_err());
        assert_eq!(switch("on"), Ok(true));
        assert!(switch("yes").is_err());
        assert_eq!(option(number)("none"), Ok(None));
        assert_eq!(number("max"), Ok(u64::MAX));
    }
}
