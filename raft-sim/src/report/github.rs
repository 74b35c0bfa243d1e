//! GitHub Actions output for a fuzz campaign: annotations and a step summary.
//!
//! Failure messages come from the system under test, so they are escaped wherever they appear. A
//! panic message can therefore never act as a workflow command or as markup.

use core::fmt::Write;

use super::{account::Account, brief};
use crate::fuzz::{kin::Group, trial::Cause};

/// The maximum number of annotations of one kind that GitHub shows for a step.
const ANNOTATIONS_MAX: usize = 10;
/// The maximum number of characters shown from a message of the system under test.
const TEXT_MAX: usize = 1_000;

/// Returns the workflow commands that create error annotations, one per line. The result is empty
/// if there is nothing to report.
#[must_use]
pub fn annotations(account: &Account<'_>) -> String {
    let result = account.result;
    let findings = result.findings.groups();
    let mut errors: Vec<String> = findings.iter().map(|one| annotation(account, one)).collect();
    for (seed, place) in result.divergences.iter().take(1) {
        errors.push(error(
            "",
            "not deterministic",
            &format!("two runs of seed {seed} differ at {place}"),
        ));
    }
    if let Some(why) = &result.summary.first_internal {
        errors.push(error("", "internal error in the simulator", why));
    }
    errors.extend(account.lacks().map(|lack| error("", "insufficient coverage", &lack)));
    let more = errors.len().saturating_sub(ANNOTATIONS_MAX);
    if more > 0 {
        errors.truncate(ANNOTATIONS_MAX - 1);
        errors.push(error(
            "",
            "more errors",
            &format!("{} more errors are listed in the report", more + 1),
        ));
    }
    errors.join("\n")
}

fn annotation(account: &Account<'_>, group: &Group<'_>) -> String {
    let finding = group.first;
    // Attach a panic to its source line if the path is relative to the repository.
    let place = match &finding.cause {
        Cause::Panic(crash) if crash.line > 0 && crash.file.is_relative() => {
            format!("file={},line={},", escape_property(&crash.file.to_string_lossy()), crash.line)
        }
        _ => String::new(),
    };
    let title = format!("{} [{}]", finding.rule_id(), finding.fingerprint);
    let mut message = brief::headline(group, account.result.summary.runs);
    message.push('\n');
    message.push_str(&truncated(&finding.reason));
    if let Some(also) = group.told() {
        message.push_str(&format!("\n{also}"));
    }
    let when = account.result.findings.rates().told(finding.fingerprint);
    if !when.is_empty() {
        message.push_str(&format!("\noccurs {}", when.join("; ")));
    }
    let command = account.result.findings.command(finding, account.program);
    error(&place, &title, &format!("{message}\nreproduce with: {command}"))
}

fn error(place: &str, title: &str, message: &str) -> String {
    format!("::error {place}title=raft-sim%3A {}::{}", escape_property(title), escape_data(message))
}

/// Escapes the message of a workflow command, which follows the second `::`.
fn escape_data(text: &str) -> String {
    text.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A")
}

/// Escapes a property value of a workflow command.
fn escape_property(text: &str) -> String {
    escape_data(text).replace(':', "%3A").replace(',', "%2C")
}

/// Inserts zero-width spaces into `text` so that GitHub Actions does not interpret any of it as a
/// workflow command. The text looks unchanged.
#[must_use]
pub fn harmless(text: &str) -> String {
    let text = text.replace("##[", "##\u{200b}[");
    let line = |line: &str| {
        let start = line.len() - line.trim_start().len();
        let (blank, rest) = line.split_at(start);
        let guard = if rest.starts_with("::") { "\u{200b}" } else { "" };
        format!("{blank}{guard}{rest}")
    };
    // A carriage return also ends a line.
    text.split_inclusive(['\n', '\r']).map(line).collect()
}

/// Returns the step summary in Markdown. `text` is the terminal summary, which is included in a
/// collapsed section.
#[must_use]
pub fn summary(account: &Account<'_>, text: &str) -> String {
    let (result, subject) = (account.result, account.subject);
    let runs = result.summary.runs;
    let mut page = format!(
        "### {}: {}\n\nSimulated {} runs of {} {}{}\n",
        escape_markdown(&subject.system),
        account.exit().name(),
        brief::grouped(runs),
        escape_markdown(&subject.system),
        escape_markdown(&subject.system_version),
        account.ending(),
    );
    let mut line = |text: core::fmt::Arguments<'_>| {
        let written = page.write_fmt(text);
        debug_assert!(written.is_ok(), "a string takes everything");
    };
    if !result.findings.list().is_empty() {
        line(format_args!("\n| broken rule | runs | seed | occurs | reproduce with |\n"));
        line(format_args!("|---|---|---|---|---|\n"));
    }
    for group in result.findings.groups() {
        let finding = group.first;
        let seed = match (&finding.token, finding.seeds.first()) {
            (Some(token), _) => token.to_string(),
            (None, seed) => seed.map(u64::to_string).unwrap_or_default(),
        };
        line(format_args!(
            "| {} [{}]: {} | {} | {} | {} | <code>{}</code> |\n",
            escape_markdown(finding.rule_id()),
            finding.fingerprint,
            escape_markdown(&truncated(&finding.reason)),
            brief::grouped(group.count_of_rule()),
            escape_markdown(&seed),
            escape_markdown(&result.findings.rates().told(finding.fingerprint).join("; ")),
            escape_markdown(&result.findings.command(finding, account.program)),
        ));
    }
    for lack in account.lacks() {
        line(format_args!("\nInsufficient coverage: {}\n", escape_markdown(&truncated(&lack))));
    }
    line(format_args!(
        "\n<details><summary>Faults and coverage</summary>\n\n<pre>{}</pre>\n",
        escape_html(text)
    ));
    line(format_args!("</details>\n\n"));
    page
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

fn escape_html(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::{escape_html, escape_markdown, escape_property, harmless};

    #[test]
    fn text_of_others_is_no_command() {
        assert_eq!(escape_property("a:b,c%\nd"), "a%3Ab%2Cc%25%0Ad");
        let sly = "fine\n  ::error::no\r::add-mask::x\n##[group]y\na::b";
        let escaped = harmless(sly);
        assert!(escaped.split(['\n', '\r']).all(|line| !line.trim_start().starts_with("::")));
        assert!(!escaped.contains("##["));
        assert_eq!(escaped.replace('\u{200b}', ""), sly);
        assert_eq!(harmless("a: b\n"), "a: b\n");
    }

    #[test]
    fn text_of_others_is_no_markup() {
        assert_eq!(escape_markdown("a|b *c* <d>\n"), "a&#124;b &#42;c&#42; &#60;d&#62; ");
        assert_eq!(escape_html("</pre>&"), "&lt;/pre&gt;&amp;");
    }
}
