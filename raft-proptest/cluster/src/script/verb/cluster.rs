//! Script commands that create a cluster, stop and start servers, and edit the contents of their
//! disks.
//!
//! Option names are taken from the serialised form of `Options`, so scripts can set a new option
//! without any change to this module.

use raft_core::{
    Boot, ClusterId, Configuration, HardState, Incarnation, Input, LogIndex, LogPosition, Options,
    Output, SnapshotMeta, Term, TermRun,
};
use raft_json::Value;
use serde::{Serialize, de::DeserializeOwned};

use super::{Verb, inspect::selected_nodes};
use crate::script::{
    parse::{
        Args, duration, list, node, node_id, number, option, position, strip_parentheses, switch,
    },
    words::{self, entries_after, read_configuration},
    world::{Line, World, fresh_disk},
};
use crate::{Image, Server};

pub(super) const VERBS: &[Verb] = &[
    Verb {
        name: "cluster",
        usage: "nodes=CONFIG [blank=(4,5)] [disk=slow|auto] [apply=auto|slow] [fetch=auto|slow] \
                [snapshot=auto|slow] [OPTION=VALUE]…",
        about: "Boots the members of the configuration on empty disks. The `blank` servers know \
                no group yet. Pre-Vote and check-quorum are off and commits are announced \
                immediately, unless options such as `pre-vote=on` change that.",
        run: cluster,
    },
    Verb {
        name: "drive",
        usage: "n1|all [disk=…] [apply=…] [fetch=…] [snapshot=…]",
        about: "Sets whether the driver completes this kind of work by itself (`auto`) or only \
                on a command (`slow`).",
        run: drive,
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
        run: boot,
    },
    Verb {
        name: "power-loss",
        usage: "n1 [keep=0|N|all]",
        about: "Stops n1. The first N writes after the acknowledged prefix survive.",
        run: power_loss,
    },
    Verb {
        name: "restart",
        usage: "n1 [OPTION=VALUE]…",
        about: "Boots n1 from its disk. The options apply to n1 only.",
        run: restart,
    },
];

/// Sets the field of `record` (options or settings) named by `key`. For example,
/// `election-min=100ms` sets `election_min_ns`.
pub(in crate::script) fn set_field<T: Serialize + DeserializeOwned>(
    record: &mut T,
    key: &str,
    text: &str,
) -> Result<(), String> {
    let mut json = raft_json::to_value(&*record).map_err(|error| error.to_string())?;
    let fields = json.as_object_mut().ok_or("the options do not serialise as an object")?;
    let name = key.replace('-', "_");
    let duration_name = format!("{name}_ns");

    // The value decides which field is meant: `check-quorum=on` sets `check_quorum`, and
    // `check-quorum=300ms` sets `check_quorum_ns`.
    let has_duration_field = fields.contains_key(&duration_name);
    let value = if has_duration_field && (!fields.contains_key(&name) || duration(text).is_ok()) {
        Some((duration_name, Value::from(duration(text)?)))
    } else {
        match fields.get(&name) {
            Some(Value::Bool(_)) => Some((name, Value::from(switch(text)?))),
            Some(Value::Number(_)) => Some((name, Value::from(number(text)?))),
            Some(Value::String(_)) => Some((name, Value::from(text))),
            _ => None,
        }
    };
    let Some((name, value)) = value else {
        let known = fields.keys().map(|key| key.trim_end_matches("_ns").replace('_', "-"));
        let known = known.collect::<Vec<_>>().join(", ");
        return Err(format!("unknown option {key}; expected one of {known}"));
    };

    fields.insert(name, value);
    *record = raft_json::from_value(json).map_err(|error| error.to_string())?;
    Ok(())
}

fn set_options(options: &mut Options, args: &mut Args<'_>) -> Result<(), String> {
    args.rest().into_iter().try_for_each(|(key, text)| set_field(options, key, text))
}

/// Returns the default options for scripts: basic Raft without Pre-Vote or check-quorum, with
/// immediate commit notices and with diagnostic notes enabled.
pub(in crate::script) fn default_options() -> Options {
    let mut options = Options::default();
    options.pre_vote = false;
    options.check_quorum = false;
    options.commit_notice_ns = 0;
    options.notes = true;
    options
}

pub(in crate::script) fn auto(text: &str) -> Result<bool, String> {
    match text {
        "auto" => Ok(true),
        "slow" => Ok(false),
        other => Err(format!("expected auto or slow, found {other:?}")),
    }
}

/// Reads `disk=`, `apply=`, `fetch=` and `snapshot=`, and returns a function that applies them to a
/// server.
fn read_speeds(args: &mut Args<'_>) -> Result<impl Fn(&mut Server) + use<>, String> {
    let mut is_slow = |key| args.optional(key, |text| auto(text).map(|is_auto| !is_auto));
    let disk = is_slow("disk")?;
    let apply = is_slow("apply")?;
    let fetch = is_slow("fetch")?;
    let snapshot = is_slow("snapshot")?;

    Ok(move |server: &mut Server| {
        server.slow_disk = disk.unwrap_or(server.slow_disk);
        server.slow_apply = apply.unwrap_or(server.slow_apply);
        server.slow_reads = fetch.unwrap_or(server.slow_reads);
        server.slow_takes = snapshot.unwrap_or(server.slow_takes);
    })
}

fn cluster(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    if !world.cluster.servers.is_empty() {
        return Err(
            "the script has already created its cluster; use `cluster` only once".to_owned()
        );
    }

    let initial = read_configuration(args.value("nodes").ok_or("nodes= is missing")?)?;
    let blank = args.get("blank", Vec::new(), list(node))?;
    let set_speeds = read_speeds(args)?;
    let mut options = default_options();
    set_options(&mut options, args)?;

    for id in initial.members() {
        world.add(id.0, initial.clone(), options.clone())?;
    }
    for id in blank {
        world.add(id, Configuration::default(), options.clone())?;
    }

    for server in &mut world.cluster.servers {
        set_speeds(server);
    }
    for id in world.cluster.ids() {
        world.boot(id, |_| ())?;
    }
    Ok(())
}

fn drive(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let ids = selected_nodes(world, args)?;
    let set_speeds = read_speeds(args)?;

    for id in ids {
        set_speeds(world.cluster.server_mut(id)?);
        resume_applying(world, id)?;
    }
    Ok(())
}

/// Completes the work that has waited for the state machine of `id`, unless that state machine is still
/// slow or has failed.
fn resume_applying(world: &mut World, id: u64) -> Result<(), String> {
    let server = world.cluster.server(id)?;
    let last = match server.lane.back() {
        Some(Output::Apply(apply)) => apply.last(),
        Some(Output::InstallSnapshot(meta)) => meta.index(),
        _ => return Ok(()),
    };

    if server.slow_apply || server.node.apply_halted().is_some() || last <= server.node.applied() {
        return Ok(());
    }
    world.step(id, Input::Applied(last))
}

fn boot(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let id = args.node()?;
    world.cluster.forget_disk(id);
    let wiped = args.take_word("wiped");
    if wiped {
        world.memo(id).last_ack = None;
    }

    let server = world.cluster.server_mut(id)?;
    server.crash(0)?;
    if wiped {
        server.disk = fresh_disk(id, true);
        server.blank = true;
    }

    override_hard_state(&mut server.disk.hard, args)?;
    if let Some(at) = args.value("snapshot") {
        let members = read_configuration(args.value("config").ok_or("config= is missing")?)?;
        let settings = server.options.settings();
        let machine = server.options.machine_id;
        let meta = SnapshotMeta::empty(position(at)?, members, settings, machine);
        server.disk.snapshot = Some(Image::without_data(meta));
        server.disk.log.clear();
    }
    if let Some(log) = args.value("log") {
        let entries = entries_after(server.disk.base().index, strip_parentheses(log))?;
        server.disk.log.clear();
        for at in entries.iter() {
            let entry = world.appended.get(&at.position).unwrap_or(at.entry);
            server.disk.log.push((at.position, entry.clone()));
        }

        // The script has replaced the log, so the log positions recorded in the hard state no
        // longer apply.
        server.disk.hard.committed = LogPosition::ZERO;
        server.disk.hard.marker = LogPosition::ZERO;
    }

    let applied = args.optional("applied", number)?.map(LogIndex);
    let first = args.optional("first", number)?.map(LogIndex);
    let last = args.optional("last", number)?.map(LogIndex);
    let runs = args.optional("runs", list(term_run))?;
    set_options(&mut server.options, args)?;

    start(world, id, |boot| {
        boot.applied = applied.unwrap_or(boot.applied);
        boot.first = first.unwrap_or(boot.first);
        boot.last = last.unwrap_or(boot.last);
        if let Some(runs) = runs {
            boot.terms = runs;
        }
    })
}

fn override_hard_state(hard: &mut HardState, args: &mut Args<'_>) -> Result<(), String> {
    hard.term = Term(args.get("term", hard.term.0, number)?);
    hard.vote = args.get("vote", hard.vote, option(node_id))?;
    hard.promise_ns = args.get("promise", hard.promise_ns, duration)?;
    hard.incarnation = Incarnation(args.get("life", hard.incarnation.0, number)?);
    hard.mark = args.get("mark", hard.mark, position)?;
    hard.cluster = ClusterId(args.get("cluster", hard.cluster.0, number)?);
    Ok(())
}

fn term_run(text: &str) -> Result<TermRun, String> {
    let (first, term) =
        text.split_once('@').ok_or(format!("expected INDEX@TERM, found {text:?}"))?;
    Ok(TermRun { first: LogIndex(number(first)?), term: Term(number(term)?) })
}

fn start(world: &mut World, id: u64, change: impl FnOnce(&mut Boot)) -> Result<(), String> {
    if world.boot(id, change)? {
        let disk = &world.cluster.server(id)?.disk;
        let text = format!("n{id} recover{} last={}", words::hard_state(&disk.hard), disk.last());
        world.print(Line { kind: "recover", text });
        world.drain(id)?;
    }
    Ok(())
}

/// Reads `keep=`, the number of pending writes that survive a power loss.
pub(in crate::script) fn kept_writes(args: &mut Args<'_>) -> Result<u64, String> {
    args.get("keep", 0, |text| if text == "all" { Ok(u64::MAX) } else { number(text) })
}

fn power_loss(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let id = args.node()?;
    let kept = usize::try_from(kept_writes(args)?).unwrap_or(usize::MAX);
    world.node(id)?;

    let lost = world.cluster.server_mut(id)?.crash(kept)?;
    if lost > 0 {
        let writes = if lost == 1 { "write" } else { "writes" };
        world.print(Line { kind: "recover", text: format!("n{id} loses {lost} {writes}") });
    }
    Ok(())
}

fn restart(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let id = args.node()?;
    let server = world.cluster.server_mut(id)?;
    if server.up {
        return Err(format!("n{id} is running; stop it with `power-loss n{id}` first"));
    }

    set_options(&mut server.options, args)?;
    start(world, id, |_| ())
}
