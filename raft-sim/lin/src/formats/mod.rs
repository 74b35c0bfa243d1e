//! Histories in files: recognise, read strictly, check.
//!
//! Every format is a spelling of the same events; every model gives names and values their meaning.
//! So a file is decoded, recognised from its content, read to events, paired, and checked.
//!
//! | file | job |
//! | --- | --- |
//! | `text` | bytes to text: gzip, UTF-16, marks |
//! | `edn`, `json` | text to values, in any layout |
//! | `fields` | the map of one event |
//! | `jsonl`, `elle_json`, `jepsen_log` | formats |
//! | `recognise`, `keyed` | what a file is, and whether its values have keys in them |
//! | `events` | pairing questions and answers |
//! | `codec`, `codecs/` | what names and values mean to a model |
//! | `meaning` | the same for code that knows no model |
//! | `initial` | what was there before the first operation |
//! | `check`, `tell` | the verdict, in the words of the file |
//! | `write` | the same history in another format |

mod check;
pub mod codec;
mod codecs;
pub mod datum;
pub mod edn;
pub mod elle_json;
pub mod events;
mod fields;
mod file;
mod initial;
pub mod jepsen_log;
mod json;
pub mod jsonl;
mod keyed;
mod meaning;
mod names;
mod recognise;
mod tell;
#[doc(hidden)]
pub mod text;
mod write;

#[cfg(test)]
mod tests;

use codec::{Codec, KvCodec, RegisterCodec, StringsCodec};
use codecs::lists::ListsCodec;
use events::{Event, History, PairedEvents, in_time, pair, pair_all};
use fields::Clients;
use file::{File, Interpretation};
use meaning::{DecodedHistory, Record, Recorder, TypedHistory};
use objects::{
    BankCodec, CounterCodec, ListAppendCodec, LockCodec, QueueCodec, RwRegisterCodec, SetCodec,
};

pub use check::{FileAnswer, ReadOptions, check_file_as};
pub use initial::Initial;
pub use names::{Format, ModelName};
pub use tell::{ToldOperation, Violation};

use super::{
    Budget, Explanation, Level, Report,
    history::{HistoryError, Operation},
    model::Model,
    models::{
        bank::Bank, counter::Counter, kv::Kv, lock::Lock, queue::Queue, rw_register::RwRegister,
        set::Set, strings::Strings, txn::ListAppend,
    },
};

/// Codecs of objects that are no registers.
pub mod objects {
    pub use super::codecs::{
        bank::BankCodec, counter::CounterCodec, list_append::ListAppendCodec, lock::LockCodec,
        queue::QueueCodec, rw_register::RwRegisterCodec, set::SetCodec,
    };
}

/// What to check a file against.
#[derive(Clone, Copy, Debug, Default)]
pub struct FileOptions {
    /// The format; recognised from the content if not given.
    pub format: Option<Format>,
    /// The model; recognised from the operations' names if not given.
    pub model: Option<ModelName>,
    /// What is asked of it.
    pub level: Level,
    /// Budget per key.
    pub budget: Budget,
    /// Whether to explain an illegal verdict; only linearizability is explained.
    pub explain: bool,
}

/// The outcome of checking a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileReport {
    /// The format it was read as.
    pub format: Format,
    /// The model it was checked against.
    pub model: ModelName,
    /// The outcome.
    pub report: Report,
    /// Why it is illegal, if it is and that was asked for and found within its own budget.
    pub explanation: Option<Explanation>,
}

/// A file that was read as far as its events, with the model for them.
struct Subject {
    format: Format,
    model: ModelName,
    events: Vec<Event>,
    clients: Clients,
}

impl Subject {
    fn read(content: &[u8], options: &FileOptions) -> Result<Self, HistoryError> {
        let reading = Interpretation { keyed: None, by_time: false };
        let mut file = File::read(content, options, reading)?;
        let model = file.model(options)?;
        let File { format, events, clients, .. } = file;
        Ok(Self { format, model, events, clients })
    }
}

/// A file that was understood: its operations, in the terms of its model.
struct Read {
    format: Format,
    model: ModelName,
    clients: Clients,
    paired: PairedEvents,
    meaning: Box<dyn DecodedHistory>,
}

/// Takes the operations of a file down.
type Reader<'a> = dyn FnMut(&mut dyn Record) -> Result<PairedEvents, HistoryError> + 'a;

impl Read {
    fn new(subject: Subject) -> Result<Self, HistoryError> {
        let Subject { format, model, events, .. } = &subject;
        let ours = *format == Format::Jsonl && *model == ModelName::Kv;
        let numbered = ours && recognise::numbered(events);
        Self::with(subject, numbered)
    }

    /// `numbered`: keys and values are numbers of ours, and no names like any others.
    fn with(subject: Subject, numbered: bool) -> Result<Self, HistoryError> {
        let Subject { format, model, events, clients } = subject;
        let ours = format == Format::Jsonl;
        let expected = events.len() / 2 + 1;
        let mut events = in_time(events.into_iter().map(Ok), ours);
        let mut read =
            |record: &mut dyn Record| pair_all(record, &mut events, &|client| clients.name(client));
        let read: (usize, &mut Reader<'_>) = (expected, &mut read);
        let (paired, meaning) = match model {
            ModelName::Kv if numbered => understand(KvCodec, |_| Kv, read),
            ModelName::Kv => understand(ListsCodec::default(), |_| Kv, read),
            ModelName::Register | ModelName::CasRegister => {
                let answers = format == Format::JepsenLog;
                let codec = RegisterCodec::new(model == ModelName::CasRegister, answers);
                understand(codec, |_| Kv, read)
            }
            ModelName::KvString => understand(StringsCodec, |_| Strings, read),
            ModelName::Counter => understand(CounterCodec::new(ours), |_| Counter, read),
            ModelName::Set => understand(SetCodec::new(!ours), |all| Set::of(all), read),
            ModelName::Queue => understand(QueueCodec::default(), |_| Queue, read),
            ModelName::Lock => understand(LockCodec::default(), |_| Lock, read),
            ModelName::ListAppend => understand(ListAppendCodec::default(), |_| ListAppend, read),
            ModelName::RwRegister => {
                understand(RwRegisterCodec::default(), |all| RwRegister::of(all), read)
            }
            ModelName::Bank | ModelName::BankOverdrawn => {
                let overdrawn = model == ModelName::BankOverdrawn;
                let bank = |all: &History<Bank>| match Bank::of(all) {
                    bank if overdrawn => bank.with_negative_balances(),
                    bank => bank,
                };
                understand(BankCodec::default(), bank, read)
            }
        }?;
        Ok(Self { format, model, clients, paired, meaning })
    }
}

fn understand<C: Codec<Model: Model<State: 'static> + 'static> + 'static>(
    mut codec: C,
    model: impl FnOnce(&History<C::Model>) -> C::Model,
    (expected, read): (usize, &mut Reader<'_>),
) -> Result<(PairedEvents, Box<dyn DecodedHistory>), HistoryError> {
    let mut record = Recorder::new(&mut codec, expected);
    let paired = read(&mut record)?;
    let history = record.history;
    let model = model(&history);
    Ok((paired, Box::new(TypedHistory::new(codec, model, history))))
}

/// Checks one file. `stop` is polled during a search; the command line ends a search by time
/// with it.
///
/// # Errors
/// When the file cannot be read as a history; nothing is guessed.
pub fn check_file(
    content: &[u8],
    options: &FileOptions,
    stop: &mut dyn FnMut() -> bool,
) -> Result<FileReport, HistoryError> {
    let read = ReadOptions::default();
    check_file_as(content, options, &read, stop, &mut || true).map(|answer| answer.file)
}

/// Reads a history of the simulator's key-value machine in our own format.
///
/// # Errors
/// The first bad line; nothing is guessed.
pub fn read_jsonl(text: &str) -> Result<Vec<Operation>, HistoryError> {
    pair(&mut KvCodec, jsonl::events(text))
}

/// Writes one file in another format. What was written is read back and compared: it is the same
/// history or an error.
///
/// # Errors
/// When the file cannot be read as a history, or the history cannot be said in `to`.
pub fn convert(content: &[u8], options: &FileOptions, to: Format) -> Result<String, HistoryError> {
    let mut subject = Subject::read(content, options)?;
    fields::number_from_zero(&mut subject.events);
    let Subject { format: from, model, ref events, .. } = subject;
    let answers = from == Format::JepsenLog && model == ModelName::CasRegister;
    let text = write::write(to, events, from != Format::Jsonl, &|f| answers && f == "cas");
    let was = plain(subject)?;
    let options = FileOptions { format: Some(to), model: Some(model), ..Default::default() };
    let cannot = |why: &str| {
        Err(HistoryError::Format {
            reason: format!(
                "the format {to} cannot represent this history: {why}; choose another format"
            ),
        })
    };
    match Subject::read(text.as_bytes(), &options).and_then(plain) {
        Ok(is) => match write::difference(&was, &is) {
            None => Ok(text),
            Some(why) => cannot(&why),
        },
        Err(why) => cannot(&format!("reading the converted history fails with \"{why}\"")),
    }
}

/// A history as plain text, to compare two readings of it.
fn plain(subject: Subject) -> Result<Vec<write::OperationSummary>, HistoryError> {
    // Readings of two formats are compared.
    let Read { meaning, .. } = Read::with(subject, false)?;
    Ok(write::plain(&meaning.operations(), &|at| meaning.plain(at)))
}
