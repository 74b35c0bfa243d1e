//! Compares the output of a script with its expected output.
//!
//! A failure message shows the first line that differs, the invariants that the script tests, the
//! command that reruns the script, and the command that accepts the new output.

use super::parse::Script;

/// The result of running a script.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The output matched the expected output.
    Passed,
    /// The output differed and the caller asked to accept it. Holds the new text of the script
    /// file.
    Rewrite(String),
    /// The script failed. Holds the complete failure message, including how to rerun the script.
    Failed(String),
}

/// The output and the error, if any, of one run of a script.
#[derive(Debug)]
pub(super) struct Transcript {
    /// The output lines of each block. The output of the last block is incomplete if a command
    /// failed.
    pub(super) outputs: Vec<Vec<String>>,
    /// The line number, text and error message of the command that failed, if any.
    pub(super) broken: Option<(usize, String, String)>,
}

/// Compares `transcript` with the expected output of `script`. If `accept` is set, a difference
/// yields the updated script text instead of a failure.
pub(super) fn compare(
    name: &str,
    script: &Script,
    transcript: &Transcript,
    accept: bool,
) -> Verdict {
    let rules = rules(&script.story());
    if let Some((line, command, why)) = &transcript.broken {
        let printed = transcript.outputs.last().map(Vec::as_slice).unwrap_or_default();
        let recent = printed.iter().rev().take(SHOWN_MAX).rev();
        let recent: String = recent.map(|line| format!(" {line}\n")).collect();
        return Verdict::Failed(format!(
            "{name}.txt:{line}: `{command}`: {why}\n{recent}{}",
            advice(name, &rules, false)
        ));
    }
    let pairs = script.blocks.iter().zip(&transcript.outputs);
    let changed: Vec<(usize, Option<&String>, Option<&String>)> = pairs
        .flat_map(|(block, printed)| {
            let longest = block.expected.len().max(printed.len());
            (0..longest).filter_map(move |at| {
                let (want, got) = (block.expected.get(at), printed.get(at));
                (want != got).then_some((block.expected_at + at, want, got))
            })
        })
        .collect();
    let Some((line, want, got)) = changed.first() else { return Verdict::Passed };
    if accept {
        return Verdict::Rewrite(script.with_outputs(&transcript.outputs));
    }
    let sign = |sign: &str, line: &Option<&String>| {
        line.map_or(String::new(), |line| format!("{sign}{line}\n"))
    };
    Verdict::Failed(format!(
        "{name}.txt:{line}: the output differs from the expected output in {} lines; the first is:\n{}{}{}",
        changed.len(),
        sign("-", want),
        sign("+", got),
        advice(name, &rules, true)
    ))
}

/// The maximum number of preceding output lines that are shown when a command fails.
const SHOWN_MAX: usize = 6;

/// Returns the invariant ids (`inv:...`) that occur in a script's opening comment.
pub(super) fn rules(story: &str) -> Vec<String> {
    let ids = story.split(|c: char| !c.is_ascii_alphanumeric() && c != ':' && c != '-');
    ids.filter(|id| id.len() > 4 && id.starts_with("inv:")).map(str::to_owned).collect()
}

fn advice(name: &str, rules: &[String], accept: bool) -> String {
    let mut text = format!("rule:   {}, docs/INVARIANTS.md\n", rules.join(", "));
    text += &format!("rerun:  cargo test -p raft-core --test script {name}");
    if accept {
        text += &format!("\naccept: cargo bless -p raft-core --test script {name}");
    }
    text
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
        Transcript { outputs: vec![lines(first), lines(second)], broken: None }
    }

    #[test]
    fn equal_is_passed_and_a_difference_names_its_line_and_what_to_do() {
        let compare = |transcript: &Transcript| compare("area/name", &script(), transcript, false);
        assert_eq!(compare(&transcript(&["one", "two"], &[])), Verdict::Passed);
        let want = "area/name.txt:5: the output differs from the expected output in 2 lines; the \
                    first is:\n-two\n+2\n\
                    rule:   inv:monotone, docs/INVARIANTS.md\n\
                    rerun:  cargo test -p raft-core --test script area/name\n\
                    accept: cargo bless -p raft-core --test script area/name";
        assert_eq!(
            compare(&transcript(&["one", "2"], &["more"])),
            Verdict::Failed(want.to_owned())
        );
        let Verdict::Failed(text) = compare(&transcript(&["one"], &[])) else {
            panic!("two is missing")
        };
        assert!(text.contains(":5: ") && text.contains("-two\nrule"), "{text}");
    }

    #[test]
    fn accepting_rewrites_but_never_a_broken_command() {
        let mut printed = transcript(&["1"], &[]);
        let Verdict::Rewrite(text) = compare("a/n", &script(), &printed, true) else {
            panic!("kept")
        };
        assert_eq!(text, "# A story (inv:monotone, thesis §3.3).\na\n----\n1\n\nb\n----\n");
        printed.broken = Some((2, "a".to_owned(), "inv:monotone: it fell".to_owned()));
        let Verdict::Failed(text) = compare("a/n", &script(), &printed, true) else {
            panic!("taken")
        };
        assert!(text.starts_with("a/n.txt:2: `a`: inv:monotone: it fell\n"), "{text}");
        assert!(!text.contains("accept:"), "{text}");
    }

    #[test]
    fn rules_are_found_in_a_story() {
        assert_eq!(rules("x (inv:log-matching, inv:live)."), ["inv:log-matching", "inv:live"]);
        assert!(rules("no rule inv: here").is_empty());
    }
}
