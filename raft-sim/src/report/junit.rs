//! Generates JUnit XML for a fuzz campaign, with one test case per group of rules and one per finding.
//!
//! This uses `quick-xml` directly, because `quick-junit` would add `chrono`, `uuid` and other
//! otherwise unused dependencies to every clean build.

use std::io;

use quick_xml::{
    Writer,
    events::{BytesDecl, BytesText, Event},
};

use super::{Report, brief, rate::seconds};
use crate::{
    fuzz::{CampaignResult, Stop, finding::Finding, gate, kin::Group, known::Muted},
    oracle::Rule,
};

/// The result of a test case.
enum Outcome {
    Passed,
    Skipped(String),
    Failed {
        kind: &'static str,
        /// A one-line summary.
        message: String,
        details: String,
    },
    /// The runs tested too little to count as a pass, or some of them reached no verdict.
    Error(String),
}

struct Case {
    name: String,
    outcome: Outcome,
}

/// The element inside a test case that has not passed.
struct Child<'a> {
    tag: &'static str,
    /// The value of the `type` attribute.
    kind: Option<&'static str>,
    message: &'a str,
    text: &'a str,
}

impl<'a> Child<'a> {
    fn of(outcome: &'a Outcome) -> Option<Self> {
        Some(match outcome {
            Outcome::Passed => return None,
            Outcome::Skipped(why) => Self { tag: "skipped", kind: None, message: why, text: "" },
            Outcome::Failed { kind, message, details } => {
                Self { tag: "failure", kind: Some(*kind), message, text: details }
            }
            Outcome::Error(why) => {
                Self { tag: "error", kind: Some("insufficient coverage"), message: why, text: "" }
            }
        })
    }
}

/// Returns the JUnit XML document for `report`.
///
/// # Errors
/// The XML writer's errors are passed on, but writing to memory does not fail for any input.
pub fn of(report: &Report) -> io::Result<String> {
    let cases = cases(report);
    let count = |wanted: fn(&Outcome) -> bool| {
        cases.iter().filter(|case| wanted(&case.outcome)).count().to_string()
    };
    let time = seconds(report.wall_ms);
    let tests = cases.len().to_string();
    let skipped = count(|outcome| matches!(outcome, Outcome::Skipped(_)));
    let failures = count(|outcome| matches!(outcome, Outcome::Failed { .. }));
    let errors = count(|outcome| matches!(outcome, Outcome::Error(_)));
    let totals =
        [("tests", &*tests), ("failures", &*failures), ("errors", &*errors), ("time", &*time)];
    let suite = xml_safe(&format!("raft-sim {}", report.subject.system));

    let mut xml = Writer::new_with_indent(Vec::new(), ' ', 2);
    xml.write_event(Event::Decl(BytesDecl::new("1.0", Some("UTF-8"), None)))?;
    let root = xml.create_element("testsuites").with_attribute(("name", "raft-sim"));
    root.with_attributes(totals).write_inner_content(|xml| {
        let element = xml.create_element("testsuite").with_attribute(("name", &*suite));
        let element = element.with_attributes(totals).with_attribute(("skipped", &*skipped));
        element.write_inner_content(|xml| {
            cases.iter().try_for_each(|case| write(xml, &suite, case))
        })?;
        Ok(())
    })?;

    let mut text = String::from_utf8(xml.into_inner()).map_err(io::Error::other)?;
    text.push('\n');
    Ok(text)
}

fn write(xml: &mut Writer<Vec<u8>>, suite: &str, case: &Case) -> io::Result<()> {
    let name = xml_safe(&case.name);
    let element = xml.create_element("testcase").with_attribute(("classname", suite));
    let element = element.with_attribute(("name", &*name));

    let Some(child) = Child::of(&case.outcome) else { return element.write_empty().map(drop) };
    let message = xml_safe(child.message);
    let text = xml_safe(child.text);

    let content = element.write_inner_content(|xml| {
        let part = xml.create_element(child.tag).with_attribute(("message", &*message));
        let part = match child.kind {
            Some(kind) => part.with_attribute(("type", kind)),
            None => part,
        };
        if text.is_empty() {
            part.write_empty().map(drop)
        } else {
            part.write_text_content(BytesText::new(&text)).map(drop)
        }
    });
    content.map(drop)
}

fn cases(report: &Report) -> Vec<Case> {
    let CampaignResult { summary, findings, .. } = &report.result;
    let mut cases: Vec<Case> =
        findings.ranked_groups().iter().map(|group| finding_case(report, group)).collect();
    let mut add = |name: String, outcome| cases.push(Case { name, outcome });

    for muted in findings.known().occurred() {
        let corpus = brief::known_in_corpus(muted);
        let why = format!("known finding, seen in {} runs{corpus}: {}", muted.count, muted.why);
        add(format!("known [{}]", muted.fingerprint), Outcome::Skipped(why));
    }

    for (oracle, checks) in Rule::GROUPS.iter().zip(&summary.checks) {
        let name = oracle.id().to_owned();
        if findings.list().iter().any(|finding| finding.cause.group_id() == name) {
            continue;
        }

        let has_broken = |muted: &Muted| muted.oracles.contains(&name);
        let outcome = if findings.known().list().iter().any(has_broken) {
            Outcome::Skipped("broken by a known finding".to_owned())
        } else if report.subject.is_off(*oracle) {
            Outcome::Skipped("disabled with --without-oracle".to_owned())
        } else if *checks == 0 {
            Outcome::Skipped("no event occurred to which this rule applies".to_owned())
        } else if let Some(twin) = findings.list().iter().find(|found| is_twin(found, *oracle)) {
            Outcome::Skipped(format!(
                "its violations may be counted in the finding {}",
                twin.fingerprint
            ))
        } else {
            Outcome::Passed
        };
        add(name, outcome);
    }
    for rule in report.subject.disabled_rules().filter(|rule| !rule.is_group()) {
        add(rule.id().to_owned(), Outcome::Skipped("disabled with --without-oracle".to_owned()));
    }

    add("determinism".to_owned(), determinism(&report.result));
    add("sufficient coverage".to_owned(), coverage(report));
    cases
}

/// Returns whether `finding` can also stand for failures of `oracle`.
fn is_twin(finding: &Finding, oracle: Rule) -> bool {
    let twin = Rule::from_id(finding.rule_id()).and_then(Rule::twin);
    twin.is_some_and(|twin| twin.group() == oracle)
}

fn finding_case(report: &Report, group: &Group<'_>) -> Case {
    let CampaignResult { summary, findings, .. } = &report.result;
    let finding = group.first;

    let announcement = finding.announcement(&report.program);
    let mut details = format!("\n{announcement}\n");
    if let Some(also) = group.told() {
        details.push_str(&format!("{also}\n"));
    }
    let correlations = findings.rates().told(finding.fingerprint);
    if !correlations.is_empty() {
        details.push_str(&format!("occurs {}\n", correlations.join("; ")));
    }
    if findings.unwritten(finding).is_some() {
        let command = findings.command(finding, &report.program);
        details.push_str(&format!(
            "the files of this finding could not be saved; reproduce with: {command}\n"
        ));
    }

    let message = format!("{}: {}", brief::headline(group, summary.runs), finding.reason);
    Case {
        name: format!("{} [{}]", finding.rule_id(), finding.fingerprint),
        outcome: Outcome::Failed { kind: finding.rule_id(), message, details },
    }
}

fn determinism(result: &CampaignResult) -> Outcome {
    match result.divergences.first() {
        Some((seed, divergence)) => Outcome::Failed {
            kind: "nondeterminism",
            message: format!("two runs of seed {seed} differ at {divergence}"),
            details: String::new(),
        },
        None if result.summary.rechecked == 0 => {
            Outcome::Skipped("no seed was run twice".to_owned())
        }
        None => Outcome::Passed,
    }
}

fn coverage(report: &Report) -> Outcome {
    let summary = &report.result.summary;
    let mut problems: Vec<String> = report.lacks().collect();
    if let Some(why) = &summary.first_internal {
        problems.push(format!("the simulator failed: {why}"));
    }
    if summary.inconclusive > 0 {
        problems.push(format!("{} runs were inconclusive", summary.inconclusive));
    }
    if let Some(Stop::Sigint | Stop::Sigterm) = report.result.stopped {
        problems.push(format!("a signal stopped the fuzz campaign after {} runs", summary.runs));
    }

    let is_single_shard = report.asked.parts.as_ref().is_some_and(|parts| parts.numbers.len() == 1);
    if !problems.is_empty() {
        Outcome::Error(problems.join("; "))
    } else if !report.asked.gate {
        Outcome::Skipped("coverage was not checked".to_owned())
    } else if is_single_shard {
        Outcome::Skipped("coverage is checked when the shards are merged".to_owned())
    } else if summary.runs < gate::RUNS_MIN {
        Outcome::Skipped(format!("coverage is checked from {} runs on", gate::RUNS_MIN))
    } else {
        Outcome::Passed
    }
}

/// Replaces the characters that XML 1.0 cannot represent, even when escaped.
fn xml_safe(text: &str) -> String {
    let fits = |c: char| !matches!(c, '\0'..='\u{8}' | '\u{b}' | '\u{c}' | '\u{e}'..='\u{1f}' | '\u{fffe}' | '\u{ffff}');
    text.chars().map(|c| if fits(c) { c } else { char::REPLACEMENT_CHARACTER }).collect()
}
