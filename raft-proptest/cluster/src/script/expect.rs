//! Compares the output of a script with its expected output.
//!
//! A failure message shows the first line that differs, the invariants that the script tests, the
//! command that reruns the script, and the command that accepts the new output.

use std::fmt;

use super::parse::Script;
use crate::Error;

/// The maximum number of preceding output lines that are shown when a command fails.
const SHOWN_MAX: usize = 6;

/// The result of running a script.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The output matched the expected output.
    Passed,
    /// The output differed and the caller asked to accept it. Holds the new text of the script
    /// file.
    Rewrite(String),
    /// The script is invalid or has failed. Holds the complete failure message.
    Failed(String),
}

/// The output and the error, if any, of one run of a script.
#[derive(Debug)]
pub(super) struct Transcript {
    /// The output lines of each block. The output of the last block is incomplete if a command
    /// failed.
    pub(super) outputs: Vec<Vec<String>>,
    pub(super) failure: Option<CommandFailure>,
}

/// The command that ended a run early.
#[derive(Debug)]
pub struct CommandFailure {
    /// The 1-based line number of the command.
    pub line: usize,
    /// The command as it was written.
    pub command: String,
    /// The reason.
    pub error: Error,
}

impl fmt::Display for CommandFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: `{}`: {}", self.line, self.command, self.error)
    }
}

/// A line whose output is not as expected. `None` means that the block has ended before it.
struct Difference<'a> {
    line: usize,
    expected: Option<&'a String>,
    actual: Option<&'a String>,
}

/// Compares `transcript` with the expected output of `script`. If `accept` is set, a difference
/// yields the updated script text instead of a failure.
pub(super) fn compare(
    name: &str,
    script: &Script,
    transcript: &Transcript,
    accept: bool,
) -> Verdict {
    let invariants = invariant_ids(&script.description());
    if let Some(CommandFailure { line, command, error }) = &transcript.failure {
        let printed = transcript.outputs.last().map(Vec::as_slice).unwrap_or_default();
        let recent = printed.iter().rev().take(SHOWN_MAX).rev();
        let recent: String = recent.map(|line| format!(" {line}\n")).collect();
        return Verdict::Failed(format!(
            "{name}.txt:{line}: `{command}`: {error}\n{recent}{}",
            advice(name, &invariants)
        ));
    }

    let differences = find_differences(script, transcript);
    let Some(first) = differences.first() else { return Verdict::Passed };
    if accept {
        return Verdict::Rewrite(script.with_outputs(&transcript.outputs));
    }

    let diff_line = |sign: char, line: Option<&String>| {
        line.map_or(String::new(), |line| format!("{sign}{line}\n"))
    };
    Verdict::Failed(format!(
        "{name}.txt:{}: the output differs from the expected output in {} lines; the first \
         is:\n{}{}{}\naccept: cargo bless -p raft-core --test script {name}",
        first.line,
        differences.len(),
        diff_line('-', first.expected),
        diff_line('+', first.actual),
        advice(name, &invariants)
    ))
}

fn find_differences<'a>(script: &'a Script, transcript: &'a Transcript) -> Vec<Difference<'a>> {
    let mut differences = Vec::new();
    for (block, printed) in script.blocks.iter().zip(&transcript.outputs) {
        for offset in 0..block.expected.len().max(printed.len()) {
            let expected = block.expected.get(offset);
            let actual = printed.get(offset);
            if expected != actual {
                differences.push(Difference { line: block.expected_at + offset, expected, actual });
            }
        }
    }
    differences
}

/// Returns the invariant ids (`inv:...`) that occur in a script's opening comment.
pub(super) fn invariant_ids(description: &str) -> Vec<String> {
    let words = description.split(|c: char| !c.is_ascii_alphanumeric() && c != ':' && c != '-');
    words.filter(|word| word.starts_with("inv:") && *word != "inv:").map(str::to_owned).collect()
}

/// Returns the lines that name the rules which a script tests, and the command that reruns it.
fn advice(name: &str, invariant_ids: &[String]) -> String {
    let rules = invariant_ids.join(", ");
    format!(
        "rule:   {rules}, docs/reference/rules.md\n\
         rerun:  cargo test -p raft-core --test script {name}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn script() -> Script {
        Script::parse("# A story (inv:monotone, thesis §3.3).\na\n----\none\ntwo\n\nb\n----\n")
            .unwrap()
    }

    fn transcript(first: &[&str], second: &[&str]) -> Transcript {
        let lines = |lines: &[&str]| lines.iter().map(|line| (*line).to_owned()).collect();
        Transcript { outputs: vec![lines(first), lines(second)], failure: None }
    }

    fn verdict(transcript: &Transcript) -> Verdict {
        compare("area/name", &script(), transcript, false)
    }

    #[test]
    fn the_expected_output_passes() {
        assert_eq!(verdict(&transcript(&["one", "two"], &[])), Verdict::Passed);
    }

    #[test]
    fn a_difference_is_reported_with_its_line_and_how_to_rerun() {
        let want = "area/name.txt:5: the output differs from the expected output in 2 lines; the \
                    first is:\n-two\n+2\n\
                    rule:   inv:monotone, docs/reference/rules.md\n\
                    rerun:  cargo test -p raft-core --test script area/name\n\
                    accept: cargo bless -p raft-core --test script area/name";
        assert_eq!(
            verdict(&transcript(&["one", "2"], &["more"])),
            Verdict::Failed(want.to_owned())
        );
    }

    #[test]
    fn a_missing_line_is_reported_with_its_line() {
        let Verdict::Failed(text) = verdict(&transcript(&["one"], &[])) else {
            panic!("a missing line must fail the script")
        };
        assert!(text.contains(":5: "), "{text}");
        assert!(text.contains("-two\nrule"), "{text}");
    }

    #[test]
    fn accepting_rewrites_the_script_unless_a_command_failed() {
        let mut printed = transcript(&["1"], &[]);
        let Verdict::Rewrite(text) = compare("a/n", &script(), &printed, true) else {
            panic!("changed output must be accepted")
        };
        assert_eq!(text, "# A story (inv:monotone, thesis §3.3).\na\n----\n1\n\nb\n----\n");

        printed.failure = Some(CommandFailure {
            line: 2,
            command: "a".to_owned(),
            error: Error::broken("monotone", "it fell".to_owned()),
        });
        let Verdict::Failed(text) = compare("a/n", &script(), &printed, true) else {
            panic!("a failed command must not be accepted")
        };
        assert!(text.starts_with("a/n.txt:2: `a`: inv:monotone: it fell\n"), "{text}");
        assert!(!text.contains("accept:"), "{text}");
    }

    #[test]
    fn invariant_ids_are_extracted_from_the_description() {
        assert_eq!(
            invariant_ids("x (inv:log-matching, inv:live)."),
            ["inv:log-matching", "inv:live"]
        );
        assert!(invariant_ids("no rule inv: here").is_empty());
    }
}
