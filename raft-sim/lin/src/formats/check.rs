//! Checking a file: read it, judge it, and tell people what was found in their own words.

use std::collections::BTreeMap;

use super::{
    FileOptions, FileReport, Initial, ModelName, Read, Subject,
    codec::format_value,
    datum::Datum,
    events::{Event, Lines, PairedEvents},
    file::{File, Interpretation},
    initial::initial_flag_value,
    tell::{Explainer, Violation, is_spelled_alike, spelled},
};
use crate::{
    Budget, Contradiction, Illegal, Level, Report, Verdict, check_level, check_model,
    contradiction,
    erased::{Erased, Op, State},
    history::HistoryError,
    initial::{Starting, suspect},
};

/// How a file is to be read where it does not say so itself.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ReadOptions {
    /// Whether values are `[key value]`, as `jepsen.independent` writes them. `None`: if the file
    /// proves it.
    pub keyed: Option<bool>,
    /// What was there before the first operation.
    pub initial: Initial,
}

/// What is known of a file that was checked.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FileAnswer {
    /// The outcome.
    pub file: FileReport,
    /// Operations that clients asked for. The ones that had no effect for certain are not among
    /// those that were checked.
    pub asked: usize,
    /// Why it is illegal, if it is.
    pub violation: Option<Violation>,
    /// What may be behind the verdict, and what to do about it.
    pub hints: Vec<String>,
}

/// Checks one file and tells what was found. `stop` is polled during a search; `enough` while the
/// few operations behind a violation are looked for although nobody asked for an explanation.
///
/// # Errors
/// When the file cannot be read as a history, or can be read in two ways that lead to different
/// verdicts; nothing is guessed.
pub fn check_file_as(
    content: &[u8],
    options: &FileOptions,
    read: &ReadOptions,
    stop: &mut dyn FnMut() -> bool,
    enough: &mut dyn FnMut() -> bool,
) -> Result<FileAnswer, HistoryError> {
    let mut judge = |reading: Interpretation| -> (Ambiguities, Result<FileAnswer, HistoryError>) {
        let mut file = match File::read(content, options, reading) {
            Ok(file) => file,
            Err(error) => return (Ambiguities::default(), Err(error)),
        };
        let doubts = Ambiguities { keyed: file.maybe_keyed, order: file.joined };
        let answer = file.model(options).and_then(|model| {
            let mut hints: Vec<String> = similar_keys_hint(&file.events).into_iter().collect();
            let overdrawn = overdraft_hint(&file.events).filter(|_| model == ModelName::Bank);
            let File { format, events, clients, .. } = file;
            let subject = Subject { format, model, events, clients };
            let mut answer = check(Read::new(subject)?, options, read, &mut *stop, &mut *enough)?;
            hints.append(&mut answer.hints);
            if answer.violation.is_some() {
                hints.extend(overdrawn);
                if model == ModelName::Queue {
                    hints.push("the model `queue` requires first-in, first-out order".to_owned());
                }
            }
            Ok(FileAnswer { hints, ..answer })
        });
        (doubts, answer)
    };
    let reading = Interpretation { keyed: read.keyed, by_time: false };
    let (doubts, mut answer) = judge(reading);
    if doubts.keyed
        && let (_, Ok(keyed)) = judge(Interpretation { keyed: Some(true), ..reading })
    {
        answer = match answer {
            Ok(whole) => require_same_verdict(
                whole,
                &keyed,
                "the values could be [key value] pairs or plain lists",
                "if they are [key value] pairs",
                "pass --keyed if the values have keys, or --whole if they do not",
            ),
            Err(_) => Ok(keyed),
        };
    }
    if doubts.order
        && let (_, Ok(sorted)) = judge(Interpretation { by_time: true, ..reading })
    {
        answer = require_same_verdict(
            answer?,
            &sorted,
            "the file looks like the concatenated logs of several clients",
            "if the lines are sorted by time",
            "sort the lines by time, or remove the times if the order of the lines is correct",
        );
    }
    answer
}

/// What a file leaves open.
#[derive(Clone, Copy, Debug, Default)]
struct Ambiguities {
    keyed: bool,
    order: bool,
}

/// The answer, if both readings lead to the same.
fn require_same_verdict(
    one: FileAnswer,
    other: &FileAnswer,
    doubt: &str,
    how: &str,
    advice: &str,
) -> Result<FileAnswer, HistoryError> {
    let is = |answer: &FileAnswer| match answer.file.report.verdict {
        Verdict::Ok { .. } => "valid",
        Verdict::Illegal(_) => "a violation",
        Verdict::Unknown { .. } => "undecided",
    };
    if is(&one) == is(other) {
        return Ok(one);
    }
    let reason = format!(
        "{doubt}: {how}, the history is {}, and otherwise it is {}; {advice}",
        is(other),
        is(&one)
    );
    Err(HistoryError::Format { reason })
}

/// Whether accounts may be overdrawn is for people to say.
fn overdraft_hint(events: &[Event]) -> Option<String> {
    let negative = |(_, held): &(Datum, Datum)| matches!(held, Datum::Int(held) if *held < 0);
    let shows = |event: &&Event| matches!(&event.ret, Datum::Map(all) if all.iter().any(negative));
    events.iter().find(shows).map(|event| {
        format!(
            "line {}: an account has a negative balance; if overdrafts are allowed, pass \
             --model bank-overdrawn",
            event.line
        )
    })
}

/// Two keys that differ only in kind are hardly meant to be two.
fn similar_keys_hint(events: &[Event]) -> Option<String> {
    let kind = |event: &Event| match event.key {
        Datum::Int(_) => 1,
        Datum::Text(_) => 2,
        Datum::Keyword(_) => 4,
        _ => 0_u8,
    };
    let kinds = events.iter().fold(0, |kinds, event| kinds | kind(event));
    if kinds.count_ones() < 2 {
        return None;
    }
    let mut seen: BTreeMap<String, &Datum> = BTreeMap::new();
    events.iter().find_map(|event| {
        let first = *seen.entry(spelled(&event.key)?).or_insert(&event.key);
        is_spelled_alike(first, &event.key).then(|| {
            format!(
                "line {}: the keys {} and {first} count as different keys; if they are the same \
                 key, write them the same way",
                event.line, event.key
            )
        })
    })
}

/// Judges what was read and tells of it.
fn check(
    file: Read,
    options: &FileOptions,
    read: &ReadOptions,
    stop: &mut dyn FnMut() -> bool,
    enough: &mut dyn FnMut() -> bool,
) -> Result<FileAnswer, HistoryError> {
    let Read { format, model: name, clients, paired: PairedEvents { lines, asked }, mut meaning } =
        file;
    if asked == 0 {
        return Err(HistoryError::Empty);
    }
    let begin = read.initial.states(&mut *meaning, lines.len())?;
    let history = meaning.operations();
    let model = begin.of(meaning.model(), &history);
    let CheckResult { report, found, begun } =
        judge(meaning.model(), &model, &history, options, read, stop, enough)
            .map_err(|error| with_line(error, &history, &lines))?;
    let in_order = history.is_sorted_by_key(|operation| operation.op);
    let explainer = Explainer {
        meaning: &*meaning,
        model: &model,
        history: &history,
        lines: &lines,
        clients: &clients,
        in_order,
    };
    let file = FileReport { format, model: name, report, explanation: None };
    let mut answer = FileAnswer { file, asked, violation: None, hints: Vec::new() };
    match &mut answer.file.report.verdict {
        Verdict::Ok { .. } => {}
        Verdict::Unknown { key, .. } => {
            if let Some(name) = explainer.key_named(key) {
                *key = name;
            }
        }
        Verdict::Illegal(illegal) => {
            let (mut violation, hint) = explainer.violation(illegal, found.as_ref());
            if !matches!(options.level, Level::Linearizable | Level::Sequential) {
                // Promises to one client: there is no state that an answer could contradict.
                let many = illegal.ops.len();
                violation.sentence =
                    format!("these {many} operations together violate the consistency model");
            }
            let hint = hint.or_else(|| {
                let InitialValueGuess { state, by, all, key } = begun?;
                let value = meaning.begun(&state)?;
                // Other keys may have begun with nothing.
                let name = Some(meaning.key_of(by));
                let name = name.filter(|name| !all && *name != Datum::Nil);
                let more =
                    if all || key { "" } else { " (this alone does not make the history valid)" };
                Some(format!(
                    "no operation wrote {}; if that is the initial value, pass --initial {}{more}",
                    format_value(&value),
                    initial_flag_value(name.as_ref(), &value)
                ))
            });
            if let Some(name) = &violation.key {
                illegal.key.clone_from(name);
            }
            if options.explain {
                answer.file.explanation = found.map(|found| explainer.reword(found));
            }
            answer.violation = Some(violation);
            answer.hints.extend(hint);
        }
    }
    Ok(answer)
}

/// What was found out about a history, whatever its model.
struct CheckResult {
    report: Report,
    /// The operations that contradict each other, if there are some.
    found: Option<Contradiction<State>>,
    begun: Option<InitialValueGuess>,
}

/// An answer shows something that may have been there from the beginning.
struct InitialValueGuess {
    state: State,
    /// The place of that answer's operation.
    by: usize,
    /// Whether the history is linearizable if every key began with it.
    all: bool,
    /// Whether that key is.
    key: bool,
}

/// `model` is `plain`, begun as the user says.
fn judge(
    plain: Erased<'_>,
    model: &Starting<Erased<'_>>,
    history: &[Op],
    options: &FileOptions,
    read: &ReadOptions,
    stop: &mut dyn FnMut() -> bool,
    enough: &mut dyn FnMut() -> bool,
) -> Result<CheckResult, HistoryError> {
    let report = check_level(model, history, options.level, &options.budget, stop)?;
    let (mut found, mut begun) = (None, None);
    if let Verdict::Illegal(illegal) = &report.verdict
        && options.level == Level::Linearizable
    {
        let mut until = || if options.explain { stop() } else { enough() };
        found = contradiction(model, history, illegal, &mut until);
        if read.initial == Initial::Empty {
            begun = infer_initial_state(plain, history, illegal, &mut until);
        }
    }
    Ok(CheckResult { report, found, begun })
}

fn infer_initial_state(
    model: Erased<'_>,
    history: &[Op],
    illegal: &Illegal,
    stop: &mut dyn FnMut() -> bool,
) -> Option<InitialValueGuess> {
    // A hint is worth about as much as a legal history takes.
    let budget = &Budget { configurations: 2 * history.len() as u64 + 5_000, ..Budget::default() };
    let found = suspect(&model, history, illegal, budget, stop)?;
    let by = history.iter().position(|operation| operation.op == found.op)?;
    let everywhere = Starting::every(model, found.first.clone());
    let report = check_model(&everywhere, history, budget, stop).ok()?;
    let all = matches!(report.verdict, Verdict::Ok { .. });
    Some(InitialValueGuess { state: found.first, by, all, key: found.settles })
}

/// The checker names operations by number; people look for lines.
fn with_line(error: HistoryError, history: &[Op], lines: &[Lines]) -> HistoryError {
    let line = |op: u64| {
        let at = history.iter().position(|operation| operation.op == op);
        at.map_or(0, |at| lines[at].asked as usize)
    };
    match error {
        HistoryError::NotARegister { op } => HistoryError::Line {
            line: line(op),
            reason: "this consistency model supports only reads and writes of unique values, and \
                 this operation is neither; use --level linearizable or --level sequential"
                .into(),
        },
        HistoryError::ClientOverlaps { op, other, .. } => HistoryError::Line {
            line: line(other),
            reason: format!(
                "the client's operation from line {} is still pending, so the order of its \
                 operations is unknown; give each concurrent caller its own client id",
                line(op)
            ),
        },
        other => other,
    }
}
