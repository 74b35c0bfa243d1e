//! GitHub Actions output for a fuzz campaign: annotations and a step summary.
//!
//! Failure messages come from the system under test, so they are escaped wherever they appear. A
//! panic message can therefore never act as a workflow command or as markup.

use quick_xml::escape::partial_escape;

use super::{Report, brief};
use crate::{
    escape::neutralised,
    fuzz::{kin::Group, trial::Cause},
};

/// The maximum number of annotations of one kind that GitHub shows for a step.
const ANNOTATIONS_MAX: usize = 10;
/// The maximum number of characters shown from a message of the system under test.
const TEXT_MAX: usize = 1_000;
/// GitHub drops a step summary that is larger than this.
const SUMMARY_BYTES_MAX: u64 = 1 << 20;
/// The end of a summary that was cut short.
const OMISSION: &str = "\nThe rest does not fit into the step summary; see the log.\n\n";

/// Returns the workflow commands that create error annotations, one per line. The result is empty
/// if there is nothing to report.
#[must_use]
pub fn annotations(report: &Report) -> String {
    let result = &report.result;
    let findings = result.findings.ranked_groups();
    let mut errors: Vec<String> = findings.iter().map(|group| annotation(report, group)).collect();
    if let Some((seed, divergence)) = result.divergences.first() {
        let message = format!("two runs of seed {seed} differ at {divergence}");
        errors.push(error("", "not deterministic", &message));
    }
    if let Some(why) = &result.summary.first_internal {
        errors.push(error("", "internal error in the simulator", why));
    }
    errors.extend(report.lacks().map(|shortfall| error("", "insufficient coverage", &shortfall)));

    let more = errors.len().saturating_sub(ANNOTATIONS_MAX);
    if more > 0 {
        errors.truncate(ANNOTATIONS_MAX - 1);
        let message = format!("{} more errors are listed in the report", more + 1);
        errors.push(error("", "more errors", &message));
    }
    errors.join("\n")
}

fn annotation(report: &Report, group: &Group<'_>) -> String {
    let finding = group.first;
    // Attach a panic to its source line if the path is relative to the repository.
    let location = match &finding.cause {
        Cause::Panic(crash) if crash.line > 0 && crash.file.is_relative() => {
            format!("file={},line={},", escape_property(&crash.file.to_string_lossy()), crash.line)
        }
        _ => String::new(),
    };
    let title = format!("{} [{}]", finding.rule_id(), finding.fingerprint);

    let mut message = brief::headline(group, report.result.summary.runs);
    message.push('\n');
    message.push_str(&truncated(&finding.reason));
    if let Some(also) = group.told() {
        message.push_str(&format!("\n{also}"));
    }
    let correlations = report.result.findings.rates().told(finding.fingerprint);
    if !correlations.is_empty() {
        message.push_str(&format!("\noccurs {}", correlations.join("; ")));
    }

    let command = report.result.findings.command(finding, &report.program);
    error(&location, &title, &format!("{message}\nreproduce with: {command}"))
}

fn error(location: &str, title: &str, message: &str) -> String {
    format!(
        "::error {location}title=raft-sim%3A {}::{}",
        escape_property(title),
        escape_data(message)
    )
}

/// Escapes the message of a workflow command, which follows the second `::`.
fn escape_data(text: &str) -> String {
    neutralised(text).replace('%', "%25").replace('\n', "%0A")
}

/// Escapes a property value of a workflow command.
fn escape_property(text: &str) -> String {
    escape_data(text).replace(':', "%3A").replace(',', "%2C")
}

/// Escapes `text` so that GitHub Actions does not interpret any of it as a workflow command.
#[must_use]
pub fn harmless(text: &str) -> String {
    neutralised(text)
}

/// Returns the Markdown for the summary page of a job step, as far as it fits after the `used` bytes
/// that the step has written. `text` is the report as it was printed.
pub(crate) fn summary_after(report: &Report, text: &str, used: u64) -> String {
    fitted(summary_parts(report, text), SUMMARY_BYTES_MAX.saturating_sub(used))
}

/// Joins the leading `parts` that fit into `room` bytes.
fn fitted(parts: Vec<String>, room: u64) -> String {
    let Some(room) = room.checked_sub(OMISSION.len() as u64) else { return String::new() };
    let mut page = String::new();
    for part in parts {
        if (page.len() + part.len()) as u64 > room {
            return page + OMISSION;
        }
        page += &part;
    }
    page
}

/// Returns the summary in parts, after each of which it may end.
fn summary_parts(report: &Report, text: &str) -> Vec<String> {
    let Report { result, subject, .. } = report;
    let runs = result.summary.runs;
    let mut parts = vec![format!(
        "### {}: {}\n\nSimulated {} runs of {} {}{}\n",
        escape_markdown(&subject.system),
        report.exit().name(),
        brief::grouped(runs),
        escape_markdown(&subject.system),
        escape_markdown(&subject.system_version),
        report.ending(),
    )];

    if !result.findings.list().is_empty() {
        let head =
            "\n| broken rule | runs | seed | occurs | reproduce with |\n|---|---|---|---|---|\n";
        parts.push(head.to_owned());
    }
    for group in result.findings.ranked_groups() {
        let finding = group.first;
        let seed = match (&finding.token, finding.seeds.first()) {
            (Some(token), _) => token.to_string(),
            (None, seed) => seed.map(u64::to_string).unwrap_or_default(),
        };
        parts.push(format!(
            "| {} [{}]: {} | {} | {} | {} | <code>{}</code> |\n",
            escape_markdown(finding.rule_id()),
            finding.fingerprint,
            escape_markdown(&truncated(&finding.reason)),
            brief::grouped(group.count_of_rule()),
            escape_markdown(&seed),
            escape_markdown(&result.findings.rates().told(finding.fingerprint).join("; ")),
            escape_markdown(&result.findings.command(finding, &report.program)),
        ));
    }
    for shortfall in report.lacks() {
        parts.push(format!(
            "\nInsufficient coverage: {}\n",
            escape_markdown(&truncated(&shortfall))
        ));
    }

    let lines: Vec<String> = neutralised(text).lines().map(truncated).collect();
    parts.push(format!(
        "\n<details><summary>Faults and coverage</summary>\n\n<pre>{}</pre>\n</details>\n\n",
        partial_escape(lines.join("\n"))
    ));
    parts
}

fn truncated(text: &str) -> String {
    match text.char_indices().nth(TEXT_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// Escapes `text` for a Markdown paragraph or table cell by replacing punctuation with character
/// references.
fn escape_markdown(text: &str) -> String {
    let mut page = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            ' ' | '-' | ',' => page.push(c),
            c if c.is_ascii_punctuation() => page.push_str(&format!("&#{};", u32::from(c))),
            c if c.is_control() => page.push(' '),
            c => page.push(c),
        }
    }
    page
}

#[cfg(test)]
mod tests {
    use super::{OMISSION, escape_markdown, escape_property, fitted};

    #[test]
    fn untrusted_text_cannot_form_a_command() {
        assert_eq!(escape_property("a:b,c%\nd"), "a%3Ab%2Cc%25%0Ad");
        assert_eq!(escape_property("##[a]\r\x1b"), "##\\u005ba]\\u000d\\u001b");
    }

    #[test]
    fn a_summary_ends_early_instead_of_outgrowing_its_room() {
        let parts = || vec!["heading".to_owned(), "x".repeat(500), "end".to_owned()];
        assert_eq!(fitted(parts(), 1_000), parts().concat());
        assert_eq!(fitted(parts(), 500), format!("heading{OMISSION}"));
        assert_eq!(fitted(parts(), 5), "");
    }

    #[test]
    fn untrusted_text_cannot_form_markup() {
        assert_eq!(escape_markdown("a|b *c* <d>\n"), "a&#124;b &#42;c&#42; &#60;d&#62; ");
    }
}
