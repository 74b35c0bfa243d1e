//! Checks a history file, and describes the result using the file's own names and values.

use std::collections::BTreeMap;

use super::{
    FileOptions, FileReport, Initial, ModelName, PairedFile, ParsedFile,
    codec::format_value,
    datum::Datum,
    decoded::DecodedHistory,
    describe::{Explainer, Violation, is_spelled_alike, spelled},
    events::{Event, Lines, PairedEvents},
    failed::{self, Finding},
    file::{Ambiguities, File, Interpretation},
    initial::initial_flag_value,
    limits::{reported, shorten},
    omitted::{OmittedResult, OmittedZeros},
    order::Order,
    suggest::InitialSearch,
    unused::Unused,
};
use crate::{
    Budget, Contradiction, Illegal, Level, Report, Verdict, check_level, check_model,
    contradiction,
    erased::{Erased, Op, State},
    history::HistoryError,
    initial::{Starting, suspect},
};

/// The most combinations of omitted results that are checked one by one.
const COMBINATIONS_MAX: usize = 16;

/// The advice for a file whose verdict depends on an omitted result.
const RECORD_RESULTS: &str =
    "record every result, with null for an absent key, and do not mark that field `omitempty`";

/// Options for interpreting a history file where its contents are ambiguous.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ReadOptions {
    /// Whether values are `[key value]` pairs, as `jepsen.independent` writes them. With `None`,
    /// this is inferred from the file.
    pub keyed: Option<bool>,
    /// The state of the objects before the first operation.
    pub initial: Initial,
    /// The names of unknown fields that do not matter. Without this, a file is rejected if such a
    /// field may hold a value, a key or an outcome. The names `time` and `delete-result` are
    /// accepted too.
    pub ignored_fields: Vec<String>,
}

impl ReadOptions {
    /// Returns the interpretation that is tried first.
    pub(super) fn interpretation(&self) -> Interpretation<'_> {
        Interpretation {
            keyed: self.keyed,
            order: Order::Lines,
            key_field: None,
            omitted_result: OmittedResult::Nil,
            ignored_fields: &self.ignored_fields,
        }
    }
}

/// The result of checking a history file, with a description of any violation.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FileAnswer {
    /// The detected format and model, and the verdict.
    pub file: FileReport,
    /// The number of operations invoked. This includes those that definitely failed, which are not
    /// checked.
    pub asked: usize,
    /// A description of the violation, if there is one.
    pub violation: Option<Violation>,
    /// Suggestions about possible causes of the verdict and how to address them.
    pub hints: Vec<String>,
    /// The parts of the file that the check did not use.
    pub unused: Unused,
}

impl FileAnswer {
    /// Shortens the texts that quote a huge key or value.
    fn shortened(mut self) -> Self {
        self.hints.iter_mut().for_each(shorten);
        if let Verdict::Illegal(Illegal { key, .. }) | Verdict::Unknown { key, .. } =
            &mut self.file.report.verdict
        {
            shorten(key);
        }
        if let Some(Violation { key, sentence, operations, drawn, .. }) = &mut self.violation {
            let texts = operations.iter_mut().chain(drawn).map(|operation| &mut operation.text);
            texts.chain(key).chain([sentence]).for_each(shorten);
        }
        self
    }
}

/// Parses and checks the history in `content`, and describes any violation.
///
/// `stop` is polled while a large file is read and during the search, and ends either by returning
/// `true`. If `options` does not request an explanation, `enough` is polled instead while a
/// violation is minimized.
///
/// # Errors
/// Fails if the content cannot be parsed as a history, if ignoring a part of it could change the
/// verdict, or if it is ambiguous and its two interpretations give different verdicts. Returns
/// [`HistoryError::Limit`] if reading exceeds the memory budget or is stopped.
pub fn check_file_as(
    content: &[u8],
    options: &FileOptions,
    read: &ReadOptions,
    stop: &mut dyn FnMut() -> bool,
    enough: &mut dyn FnMut() -> bool,
) -> Result<FileAnswer, HistoryError> {
    check_interpretations(content, options, read, stop, enough)
        .map(FileAnswer::shortened)
        .map_err(reported)
}

/// Checks each plausible interpretation of `content`, and returns their common verdict.
fn check_interpretations(
    content: &[u8],
    options: &FileOptions,
    read: &ReadOptions,
    stop: &mut dyn FnMut() -> bool,
    enough: &mut dyn FnMut() -> bool,
) -> Result<FileAnswer, HistoryError> {
    let mut check_as = |interpretation: Interpretation<'_>| {
        check_interpretation(content, options, read, interpretation, stop, enough)
    };
    let mut interpretation = read.interpretation();
    let Attempt { ambiguities, mut answer } = check_as(interpretation);

    if ambiguities.keyed {
        let other = Interpretation { keyed: Some(true), ..interpretation };
        match (check_as(other).answer, answer) {
            (Err(limit @ HistoryError::Limit { .. }), _) => return Err(limit),
            (Err(_), whole) => answer = whole,
            (Ok(keyed), Err(_)) => {
                interpretation = other;
                answer = Ok(keyed);
            }
            (Ok(keyed), Ok(whole)) => {
                answer = require_same_verdict(
                    whole,
                    keyed,
                    "the values could be [key value] pairs or plain lists",
                    "if they are [key value] pairs",
                    "pass --keyed if the values have keys, or --whole if they do not",
                );
            }
        }
    }

    let mut answer = answer?;
    if let Some(line) = ambiguities.decrease {
        let by_time = check_as(Interpretation { order: Order::Times, ..interpretation });
        answer = require_same_verdict(
            answer,
            by_time.answer?,
            &format!("the times decrease on line {line}"),
            "if the lines are sorted by time",
            "sort the lines by time, or pass --ignore-field time if the order of the lines is correct; \
             among equal times, put invocations before the completions of other clients",
        )?;

        // The weaker levels ignore the order between clients.
        if let Some(line) = by_time.ambiguities.tie
            && options.level == Level::Linearizable
            && matches!(answer.file.report.verdict, Verdict::Illegal(_))
        {
            let order = Order::TimesWithOverlappingTies;
            answer = require_same_verdict(
                answer,
                check_as(Interpretation { order, ..interpretation }).answer?,
                &format!("several clients begin their next operation at the time of line {line}"),
                "if all operations at such a time overlap",
                "record finer times, or pass --ignore-field time if the order of the lines is correct",
            )?;
        }
    }

    for (position, name) in ambiguities.key_fields.iter().enumerate() {
        let field_as_key = Interpretation { key_field: Some(position), ..interpretation };
        let keyed = match check_as(field_as_key).answer {
            Ok(keyed) => keyed,
            Err(limit @ HistoryError::Limit { .. }) => return Err(limit),
            // The model accepts no such key.
            Err(_) => continue,
        };
        let name = name.escape_debug();
        answer = require_same_verdict(
            answer,
            keyed,
            &format!("the field `{name}` is unknown"),
            "if it is a key",
            &format!("put it in `key`, or pass --ignore-field {name} if it does not matter"),
        )?;
    }

    if let Some(OmittedZeros { line, combinations }) = ambiguities.omitted_zeros {
        let mut alternatives = vec![(OmittedResult::Zero, "if such reads returned a zero")];
        if matches!(answer.file.report.verdict, Verdict::Illegal(_)) {
            alternatives.extend(mixed_results(combinations));
        }

        for (omitted_result, condition) in alternatives {
            let other = match check_as(Interpretation { omitted_result, ..interpretation }).answer {
                Ok(other) => other,
                Err(limit @ HistoryError::Limit { .. }) => return Err(limit),
                // The level accepts no unknown outcome here, so the violation is not confirmed.
                Err(_) if omitted_result == OmittedResult::Unknown => {
                    let reason = format!(
                        "this read has no result, so it may have returned nil or a zero; {RECORD_RESULTS}"
                    );
                    return Err(HistoryError::Line { line, reason });
                }
                // The model accepts no such result.
                Err(_) => break,
            };
            answer = require_same_verdict(
                answer,
                other,
                &format!("the read on line {line} has no result"),
                condition,
                RECORD_RESULTS,
            )?;
        }
    }

    match ambiguities.unclear_outcome.or(ambiguities.unchecked) {
        Some(error) if matches!(answer.file.report.verdict, Verdict::Ok { .. }) => Err(error),
        _ => Ok(answer),
    }
}

/// Returns the interpretations that cover all `combinations` of omitted results, each with the
/// condition that describes it in an error.
fn mixed_results(combinations: usize) -> Vec<(OmittedResult, &'static str)> {
    if combinations > COMBINATIONS_MAX {
        return vec![(OmittedResult::Unknown, "if such reads may have returned any value")];
    }

    // The last combination is `OmittedResult::Zero`, which the caller checks first.
    let condition = "for some choice of nil or a zero in each such read";
    (0..combinations - 1).map(|number| (OmittedResult::Combination(number), condition)).collect()
}

/// The result of checking one interpretation of a file.
struct Attempt {
    /// The other interpretations to try. One of them may succeed even if `answer` is an error.
    ambiguities: Ambiguities,
    answer: Result<FileAnswer, HistoryError>,
}

/// Checks one interpretation of `content`.
fn check_interpretation(
    content: &[u8],
    options: &FileOptions,
    read: &ReadOptions,
    interpretation: Interpretation<'_>,
    stop: &mut dyn FnMut() -> bool,
    enough: &mut dyn FnMut() -> bool,
) -> Attempt {
    let mut file = match File::read(content, options, interpretation, stop) {
        Ok(file) => file,
        Err(error) => return Attempt { ambiguities: Ambiguities::default(), answer: Err(error) },
    };
    let ambiguities = core::mem::take(&mut file.ambiguities);

    let answer = file.select_model(options).and_then(|model| {
        let File { format, events, clients, unused, .. } = file;
        let mut hints: Vec<String> = similar_keys_hint(&events).into_iter().collect();
        let overdrawn = if model == ModelName::Bank { overdraft_hint(&events) } else { None };

        let reread = || {
            let mut file = File::read(content, options, interpretation, &mut || false).ok()?;
            let model = file.select_model(options).ok()?;
            Some(ParsedFile { format, model, events: file.events, clients: file.clients })
        };
        let file = PairedFile::new(ParsedFile { format, model, events, clients })?;
        let mut answer = check(file, &reread, options, read, stop, enough)?;

        hints.append(&mut answer.hints);
        if answer.violation.is_some() {
            if let Some(hint) = overdrawn {
                hints.push(hint);
            }
            if model == ModelName::Queue {
                hints.push("the model `queue` requires first-in, first-out order".to_owned());
            }
        }
        Ok(FileAnswer { hints, unused, ..answer })
    });
    Attempt { ambiguities, answer }
}

/// Returns `first` if both interpretations have the same kind of verdict, an unknown verdict if
/// either has one, and otherwise an error that describes the ambiguity.
fn require_same_verdict(
    first: FileAnswer,
    other: FileAnswer,
    doubt: &str,
    condition: &str,
    advice: &str,
) -> Result<FileAnswer, HistoryError> {
    let (is, is_otherwise) = match (&first.file.report.verdict, &other.file.report.verdict) {
        (Verdict::Ok { .. }, Verdict::Illegal(_)) => ("a violation", "valid"),
        (Verdict::Illegal(_), Verdict::Ok { .. }) => ("valid", "a violation"),
        (Verdict::Ok { .. } | Verdict::Illegal(_), Verdict::Unknown { .. }) => {
            return Ok(FileAnswer { unused: first.unused, ..other });
        }
        _ => return Ok(first),
    };

    let reason = format!(
        "{doubt}: {condition}, the history is {is}, and otherwise it is {is_otherwise}; {advice}"
    );
    Err(HistoryError::Format { reason })
}

/// Returns a hint to use `bank-overdrawn` if some read shows a negative balance.
fn overdraft_hint(events: &[Event]) -> Option<String> {
    let negative =
        |(_, balance): &(Datum, Datum)| matches!(balance, Datum::Int(balance) if *balance < 0);
    let shows = |event: &&Event| matches!(&event.ret, Datum::Map(all) if all.iter().any(negative));
    events.iter().find(shows).map(|event| {
        format!(
            "line {}: an account has a negative balance; if overdrafts are allowed, pass \
             --model bank-overdrawn",
            event.line
        )
    })
}

/// Returns a hint if two keys differ only in type, such as `1` and `"1"`, which is probably
/// unintended.
fn similar_keys_hint(events: &[Event]) -> Option<String> {
    // Most files use keys of only one type, so rule that out before spelling every key.
    let type_bit = |event: &Event| match event.key {
        Datum::Int(_) => 1,
        Datum::Text(_) => 2,
        Datum::Keyword(_) => 4,
        _ => 0_u8,
    };
    let key_types = events.iter().fold(0, |types, event| types | type_bit(event));
    if key_types.count_ones() < 2 {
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

/// Checks a parsed file and builds the description of the result. `reread` parses the file again.
fn check(
    file: PairedFile,
    reread: &dyn Fn() -> Option<ParsedFile>,
    options: &FileOptions,
    read: &ReadOptions,
    stop: &mut dyn FnMut() -> bool,
    enough: &mut dyn FnMut() -> bool,
) -> Result<FileAnswer, HistoryError> {
    let PairedFile { format, model: name, clients, paired, mut decoded } = file;
    let PairedEvents { lines, invocations, failures } = paired;
    if invocations == 0 {
        return Err(HistoryError::Empty);
    }

    let initial = read.initial.for_model(name);
    let initial_states = initial.states(&mut *decoded)?;
    let history = decoded.operations();
    let model = initial_states.of(decoded.model(), &history);
    let CheckResult { report, found, guess, wants_hints } =
        check_and_explain(decoded.model(), &model, &history, options, read, stop, enough)
            .map_err(|error| with_line(error, &history, &lines))?;

    let explainer = Explainer::new(&*decoded, &model, &history, &lines, &clients);
    let file = FileReport { format, model: name, report, explanation: None };
    let mut answer = FileAnswer {
        file,
        asked: invocations,
        violation: None,
        hints: Vec::new(),
        unused: Unused::default(),
    };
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
                // A session guarantee violation has no single state to describe.
                let count = illegal.ops.len();
                violation.sentence =
                    format!("these {count} operations together violate the consistency model");
            }

            let failed = if options.level == Level::Linearizable
                && !failures.is_empty()
                && let Some(parsed) = reread()
            {
                failed::examine(parsed, &failures, &initial, &mut violation, stop)
            } else {
                None
            };

            if let Some(name) = &violation.key {
                illegal.key.clone_from(name);
            }
            if options.explain {
                answer.file.explanation = found.map(|found| explainer.reword(found));
            }
            answer.violation = Some(violation);

            // An initial value would hide the effect of a failed write, so suggest one only if
            // failed operations cannot be the cause.
            let hint = match failed {
                Some(Finding::Observed(hint)) => Some(hint),
                Some(Finding::Unrelated) | None if hint.is_none() && wants_hints => {
                    let search = InitialSearch {
                        model: name,
                        level: options.level,
                        stated: &read.initial,
                        history: &history,
                        stop,
                    };
                    initial_hint(&mut *decoded, search, illegal.stuck, guess)
                }
                _ => hint,
            };
            if let Some(hint) = hint {
                answer.hints.push(hint);
            }
        }
    }
    Ok(answer)
}

/// Returns a hint to pass `--initial`. The hint names the value of `guess`, unless `search` finds
/// values that explain more of the history.
fn initial_hint(
    decoded: &mut dyn DecodedHistory,
    mut search: InitialSearch<'_>,
    stuck: u64,
    guess: Option<InitialValueGuess>,
) -> Option<String> {
    let explains_all = guess.as_ref().is_some_and(|guess| guess.explains_all);
    let explains_key = guess.as_ref().is_some_and(|guess| guess.explains_key);
    if !explains_all
        && let Some(flags) = search.flags(decoded, stuck)
        && (flags.len() > 1 || !explains_key || search.model.has_transactions())
    {
        return Some(format!(
            "the history is valid with another initial state; if the test started in that state, \
             pass --initial {}",
            flags.join(" --initial ")
        ));
    }

    let InitialValueGuess { state, reader, explains_all, explains_key } = guess?;
    let value = decoded.begun(&state)?;
    // Name the key unless the initial value works for all keys, because the others may start empty.
    let name = Some(decoded.key_of(reader)).filter(|name| !explains_all && *name != Datum::Nil);
    let more = if explains_all || explains_key {
        ""
    } else {
        " (this alone does not make the history valid)"
    };
    Some(format!(
        "no operation wrote {}; if that is the initial value, pass --initial {}{more}",
        format_value(&value),
        initial_flag_value(name.as_ref(), &value)
    ))
}

/// The model-independent result of checking a history.
struct CheckResult {
    report: Report,
    /// The minimized conflict, if one was found.
    found: Option<Contradiction<State>>,
    guess: Option<InitialValueGuess>,
    /// Whether there is a violation, and the caller allows any time for describing it.
    wants_hints: bool,
}

/// A value that was read but never written, and so may have been the initial state.
struct InitialValueGuess {
    state: State,
    /// The index of the operation that read the value.
    reader: usize,
    /// Whether the history is linearizable if every key starts with this state.
    explains_all: bool,
    /// Whether this key's operations are linearizable if it starts with this state.
    explains_key: bool,
}

/// Checks `history` and explains any violation. `model` is `plain` with the user's initial states.
fn check_and_explain(
    plain: Erased<'_>,
    model: &Starting<Erased<'_>>,
    history: &[Op],
    options: &FileOptions,
    read: &ReadOptions,
    stop: &mut dyn FnMut() -> bool,
    enough: &mut dyn FnMut() -> bool,
) -> Result<CheckResult, HistoryError> {
    let report = check_level(model, history, options.level, &options.budget, stop)?;
    let is_illegal = matches!(report.verdict, Verdict::Illegal(_));
    let wants_hints = is_illegal && (options.explain || !enough());

    let mut found = None;
    let mut guess = None;
    if let Verdict::Illegal(illegal) = &report.verdict
        && options.level == Level::Linearizable
    {
        let mut until = || if options.explain { stop() } else { enough() };
        found = contradiction(model, history, illegal, &mut until);
        if read.initial == Initial::Empty {
            guess = infer_initial_state(plain, history, illegal, &mut until);
        }
    }
    Ok(CheckResult { report, found, wants_hints: wants_hints || guess.is_some(), guess })
}

fn infer_initial_state(
    model: Erased<'_>,
    history: &[Op],
    illegal: &Illegal,
    stop: &mut dyn FnMut() -> bool,
) -> Option<InitialValueGuess> {
    // Limit the cost of a hint to about that of checking a linearizable history.
    let budget = &Budget { configurations: 2 * history.len() as u64 + 5_000, ..Budget::default() };
    let found = suspect(&model, history, illegal, budget, stop)?;
    let reader = history.iter().position(|operation| operation.op == found.op)?;

    let everywhere = Starting::every(model, found.first.clone());
    let report = check_model(&everywhere, history, budget, stop).ok()?;
    let explains_all = matches!(report.verdict, Verdict::Ok { .. });
    Some(InitialValueGuess {
        state: found.first,
        reader,
        explains_all,
        explains_key: found.settles,
    })
}

/// Converts an error that refers to operation ids into one that refers to line numbers.
fn with_line(error: HistoryError, history: &[Op], lines: &[Lines]) -> HistoryError {
    let line = |op: u64| {
        let at = history.iter().position(|operation| operation.op == op);
        at.map_or(0, |at| lines[at].invocation as usize)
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
