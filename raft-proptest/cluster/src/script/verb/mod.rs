//! The commands of the script language.
//!
//! Each command has a name, a usage string, a description and a function that reads its arguments
//! into a step. The tables in the submodules define the whole language, and a test compares them
//! with the language reference in the manual.

mod client;
mod cluster;
mod inspect;
mod messages;
mod operator;
mod reader;
mod shortcuts;
mod simulator;
mod snapshots;
mod storage;
mod time;

pub(super) use self::reader::Needs;
use self::reader::Reader;
use super::{forge, parse::Args, print, step::Step};

/// The definition of one script command.
pub(super) struct Verb {
    name: &'static str,
    /// The synopsis of the command's arguments.
    usage: &'static str,
    about: &'static str,
    read: fn(&mut Reader<'_>) -> Result<Step, String>,
}

/// A group of commands: its title in the reference and its definitions.
type Table = (&'static str, &'static [Verb]);

const TABLES: &[Table] = &[
    ("Servers", cluster::VERBS),
    ("Time", time::VERBS),
    ("Messages", messages::VERBS),
    ("Disks and state machines", storage::VERBS),
    ("Snapshots", snapshots::VERBS),
    ("Clients", client::VERBS),
    ("Operators", operator::VERBS),
    ("Shortcuts", shortcuts::VERBS),
    ("Inspection", inspect::VERBS),
];

const SIMULATOR: Table = ("Only in the simulator", simulator::VERBS);

/// Returns the command that follows `try`, if `command` starts with that.
pub(super) fn after_try(command: &str) -> Option<&str> {
    command.strip_prefix("try").filter(|rest| rest.starts_with(char::is_whitespace))
}

/// Reads one command for a cluster of these `servers`. Fails if the command is unknown, or an
/// argument is invalid or unused.
pub(super) fn read(command: &str, servers: &[u64]) -> Result<(Step, Needs), String> {
    let (name, args) = Args::of(command);
    let verb = find(name)?;
    let simulator = simulator::VERBS.iter().any(|verb| verb.name == name);
    let mut reader = Reader { args, all: servers, needs: Needs { simulator, ..Needs::default() } };

    let step = (verb.read)(&mut reader)?;
    reader.args.finish().map_err(|why| verb.with_usage(&why))?;
    Ok((step, reader.needs))
}

/// Returns the command called `name`, or an error that lists all commands.
pub(super) fn find(name: &str) -> Result<&'static Verb, String> {
    let verbs = || TABLES.iter().chain([&SIMULATOR]).flat_map(|(_, verbs)| verbs.iter());
    verbs().find(|verb| verb.name == name).ok_or_else(|| {
        let names: Vec<_> = verbs().map(|verb| verb.name).collect();
        format!("unknown command {name:?}; expected one of {}", names.join(", "))
    })
}

impl Verb {
    /// Appends the command's synopsis to the error message `why`.
    fn with_usage(&self, why: &str) -> String {
        format!("{why}; usage: {} {}", self.name, self.usage).trim_end().to_owned()
    }
}

/// Returns the reference of the script language as Markdown tables. The manual contains exactly
/// this text.
#[must_use]
pub fn reference() -> String {
    let mut text = String::new();
    for (title, verbs) in TABLES.iter().chain([&SIMULATOR]) {
        text += &format!("### {title}\n\n| command | effect |\n|---|---|\n");
        for Verb { name, usage, about, .. } in *verbs {
            let usage = format!("{name} {usage}").trim_end().replace('|', "\\|");
            text += &format!("| `{usage}` | {about} |\n");
        }
        text.push('\n');
    }

    text += "### Messages to forge\n\n| message | arguments |\n|---|---|\n";
    for kind in forge::KINDS {
        text += &format!("| `{}` | `{}` |\n", kind.name, kind.usage.replace('|', "\\|"));
    }

    let kinds = print::KINDS.iter().map(|kind| format!("`{kind}`")).collect::<Vec<_>>();
    text += &format!("\n### Kinds of lines\n\n{}.\n", kinds.join(", "));
    text
}

/// Returns the names of the commands that [`run`](super::run()) performs.
#[must_use]
pub fn commands() -> Vec<&'static str> {
    TABLES.iter().flat_map(|(_, verbs)| verbs.iter().map(|verb| verb.name)).collect()
}
