//! The commands that only the simulator performs.

use super::{Reader, Verb};
use crate::script::{
    parse::index,
    step::{Action, Step},
};

pub(super) const VERBS: &[Verb] = &[
    Verb {
        name: "probe",
        usage: "DURATION",
        about: "Runs the cluster and proposes a write at every leader, until one is acknowledged \
                or the time has passed. Prints `committed=yes` or `committed=no`.",
        read: |reader| Ok(Action::Probe(reader.nanos()?).into()),
    },
    Verb {
        name: "leaders",
        usage: "",
        about: "Prints the winners of all elections since the last `leaders`, as `elected=n2,n1` \
                or `elected=none`.",
        read: |_| Ok(Action::Leaders.into()),
    },
    Verb {
        name: "replicate",
        usage: "n1->n3 upto=INDEX",
        about: "Lets the leader n1 bring the log of n3 up to this index, and drops the appends \
                that would take it further.",
        read: replicate,
    },
    Verb {
        name: "fault",
        usage: "KIND [FIELD=VALUE]…",
        about: "Injects a fault of a schedule, as in `fault hang node=n1 what=disk for=2s`.",
        read: fault,
    },
    Verb {
        name: "call",
        usage: "n1 get|put|delete|cas|append [FIELD=VALUE]…",
        about: "Sends a client operation of a schedule to n1, as in `call n1 cas key=1 old=5 \
                new=6`.",
        read: call,
    },
    Verb {
        name: "converge",
        usage: "",
        about: "Heals all faults and checks that the cluster recovers, as at the end of a seeded \
                run. It must be the last command.",
        read: |_| Ok(Action::Converge.into()),
    },
    Verb {
        name: "try",
        usage: "COMMAND",
        about: "Skips the command if the system lacks it or cannot perform it.",
        read: |_| Err("expected another command after `try`".to_owned()),
    },
];

fn replicate(reader: &mut Reader<'_>) -> Result<Step, String> {
    let (from, to) = reader.single_link()?;
    Ok(Action::Replicate { from, to, upto: index(reader.args.required("upto")?)? }.into())
}

fn fault(reader: &mut Reader<'_>) -> Result<Step, String> {
    let kind = reader.args.word("a kind of fault, such as pause")?.to_owned();
    Ok(Action::Fault { kind, fields: reader.fields() }.into())
}

fn call(reader: &mut Reader<'_>) -> Result<Step, String> {
    let node = reader.server()?;
    let kind = reader.args.word("get, put, delete, cas or append")?.to_owned();
    Ok(Action::Call { node, kind, fields: reader.fields() }.into())
}
