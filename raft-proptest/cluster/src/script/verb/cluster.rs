//! Script commands that create a cluster, stop and start servers, and edit the contents of their
//! disks.

use raft_core::{ClusterId, EntryKind, LogIndex, Options, Term, TermRun};

use super::{Reader, Verb};
use crate::script::{
    parse::{Args, duration, index, list, node, number, position, strip_parentheses},
    step::{Action, BootChanges, EntryList, Fields, OptionChanges, Setup, Speeds, Step},
    words::{read_configuration, set_field},
};

pub(super) const VERBS: &[Verb] = &[
    Verb {
        name: "cluster",
        usage: "nodes=CONFIG [blank=(4,5)] [disk=slow|auto] [apply=auto|slow] [fetch=auto|slow] \
                [snapshot=auto|slow] [OPTION=VALUE]…",
        about: "Boots the members of the configuration on empty disks. The `blank` servers know \
                no group yet. Pre-Vote and check-quorum are off and commits are announced \
                immediately, unless options such as `pre-vote=on` change that.",
        read: cluster,
    },
    Verb {
        name: "drive",
        usage: "n1|all [disk=…] [apply=…] [fetch=…] [snapshot=…]",
        about: "Sets whether the driver completes this kind of work by itself (`auto`) or only \
                on a command (`slow`).",
        read: drive,
    },
    Verb {
        name: "boot",
        usage: "n1 [wiped] [term=T] [vote=n2|none] [promise=150ms] [log=TERM[:CONTENT],…] [applied=I] \
                [life=L] [cluster=C] [mark=T/I] [snapshot=T/I config=CONFIG] [first=I] [last=I] \
                [runs=INDEX@TERM,…] \
                [OPTION=VALUE]…",
        about: "Stops n1, writes these values to its disk, and boots it. `wiped` starts from an \
                empty disk that knows no group. With a snapshot, the log starts after it. An \
                entry that a leader has appended keeps its content. \
                `first`, `last` and `runs` make the driver describe the log incorrectly.",
        read: boot,
    },
    Verb {
        name: "power-loss",
        usage: "n1 [keep=0|N|all]",
        about: "Stops n1. The first N writes after the acknowledged prefix survive.",
        read: power_loss,
    },
    Verb {
        name: "restart",
        usage: "n1 [OPTION=VALUE]…",
        about: "Boots n1 from its disk. The options apply to n1 only.",
        read: restart,
    },
];

/// Returns the default options for scripts: basic Raft without Pre-Vote or check-quorum, with
/// immediate commit notices and with diagnostic notes enabled.
fn default_options() -> Options {
    let mut options = Options::default();
    options.pre_vote = false;
    options.check_quorum = false;
    options.commit_notice_ns = 0;
    options.notes = true;
    options
}

fn is_slow(text: &str) -> Result<bool, String> {
    match text {
        "auto" => Ok(false),
        "slow" => Ok(true),
        other => Err(format!("expected auto or slow, found {other:?}")),
    }
}

fn speeds(args: &mut Args<'_>) -> Result<Speeds, String> {
    Ok(Speeds {
        slow_disk: args.optional("disk", is_slow)?,
        slow_apply: args.optional("apply", is_slow)?,
        slow_fetch: args.optional("fetch", is_slow)?,
        slow_snapshot: args.optional("snapshot", is_slow)?,
    })
}

fn cluster(reader: &mut Reader<'_>) -> Result<Step, String> {
    if !reader.all.is_empty() {
        return Err("use `cluster` only once".to_owned());
    }

    let args = &mut reader.args;
    let configuration = read_configuration(args.required("nodes")?)?;
    let blank = args.get("blank", Vec::new(), list(node))?;
    let mut setup = Setup {
        voters: configuration.voters().len() as u64,
        nodes: (configuration.members().len() + blank.len()) as u64,
        configuration,
        blank,
        speeds: speeds(args)?,
        options: default_options(),
        named_options: Vec::new(),
        seed: None,
        plan: Fields::new(),
    };

    for (key, text) in args.rest() {
        if key == "seed" {
            setup.seed = Some(number(text)?);
        } else if key.contains('.') || key == "drift_ppb" {
            setup.plan.push((key.to_owned(), text.to_owned()));
        } else {
            set_field(&mut setup.options, key, text)?;
            setup.named_options.push(key.replace('_', "-"));
        }
    }

    reader.needs.simulator = setup.seed.is_some() || !setup.plan.is_empty();
    if let Some(members) = unusual_members(&setup) {
        reader.needs_test_runner(members);
    }
    if let Err(why) = setup.options.validate() {
        reader.beyond_limits(why.to_string());
    }
    Ok(Action::Start(Box::new(setup)).into())
}

/// Describes the initial members, if the simulator cannot start with them.
fn unusual_members(setup: &Setup) -> Option<&'static str> {
    let initial = &setup.configuration;
    if initial.is_joint() {
        return Some("an initial configuration that is joint");
    }

    let mut others = setup.blank.clone();
    others.extend(initial.learners().iter().map(|id| id.0));
    others.sort_unstable();

    let ids = initial.voters().iter().map(|id| id.0).chain(others);
    let has_gap = initial.voters().is_empty() || ids.zip(1..).any(|(id, place)| id != place);
    has_gap.then_some("servers that are not numbered from 1 without gaps, voters first")
}

fn drive(reader: &mut Reader<'_>) -> Result<Step, String> {
    Ok(Action::Drive { nodes: reader.servers()?, speeds: speeds(&mut reader.args)? }.into())
}

fn boot(reader: &mut Reader<'_>) -> Result<Step, String> {
    let node = reader.server()?;
    let made_up = ["applied", "cluster", "mark", "snapshot", "first", "last", "runs"];
    reader.needs_test_runner_for(&made_up);

    let snapshot = match reader.args.optional("snapshot", position)? {
        Some(at) => Some((at, read_configuration(reader.args.required("config")?)?)),
        None => None,
    };
    let changes = BootChanges {
        is_wiped: reader.args.take_word("wiped"),
        term: reader.optional("term", Reader::term)?,
        vote: reader.optional("vote", Reader::server_or_none)?,
        promise: reader.args.optional("promise", duration)?,
        life: reader.args.optional("life", number)?,
        log: reader.optional("log", log)?,
        cluster: reader.args.optional("cluster", number)?.map(ClusterId),
        mark: reader.args.optional("mark", position)?,
        snapshot,
        applied: reader.args.optional("applied", index)?,
        first: reader.args.optional("first", index)?,
        last: reader.args.optional("last", index)?,
        runs: reader.args.optional("runs", list(term_run))?,
        // The options are all other arguments, so they must be read last.
        options: option_changes(reader)?,
    };
    Ok(Action::Boot { node, changes: Box::new(changes) }.into())
}

fn log(reader: &mut Reader<'_>, text: &str) -> Result<EntryList, String> {
    let log = EntryList::read(strip_parentheses(text))?;
    let portable = [EntryKind::COMMAND, EntryKind::NOOP];
    if log.after(LogIndex::ZERO)?.iter().any(|at| !portable.contains(&at.entry.kind)) {
        reader.needs_test_runner("an entry in `log=` that is neither a command nor `noop`");
    }
    Ok(log)
}

fn term_run(text: &str) -> Result<TermRun, String> {
    let (first, term) =
        text.split_once('@').ok_or(format!("expected INDEX@TERM, found {text:?}"))?;
    Ok(TermRun { first: LogIndex(number(first)?), term: Term(number(term)?) })
}

fn option_changes(reader: &mut Reader<'_>) -> Result<OptionChanges, String> {
    let changes = OptionChanges(reader.fields());
    changes.apply(&mut default_options())?;
    Ok(changes)
}

fn power_loss(reader: &mut Reader<'_>) -> Result<Step, String> {
    let count = |text: &str| if text == "all" { Ok(u64::MAX) } else { number(text) };
    Ok(Action::PowerLoss { node: reader.server()?, keep: reader.args.get("keep", 0, count)? }
        .into())
}

fn restart(reader: &mut Reader<'_>) -> Result<Step, String> {
    Ok(Action::Restart { node: reader.server()?, options: option_changes(reader)? }.into())
}
