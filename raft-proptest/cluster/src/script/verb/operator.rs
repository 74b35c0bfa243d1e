//! Script commands for operator requests: membership changes, leadership, node lifecycle and
//! recovery.
//!
//! Each command passes one request to a node. The node, not the script runner, decides whether the
//! request is allowed.

use raft_core::{
    Bootstrap, Capacity, ConfigAction, ConfigChange, ConfigExpect, DisableReason, Incarnation,
    Input, LogIndex, LogPosition, NodeId, Options, RecoveryEpoch, RecoveryPlan, Term,
    TransferRequest,
};

use super::{Reader, Verb};
use crate::script::{
    parse::{Args, index, list, node_id, number, position, switch},
    step::{Action, Fields, Step, TestAction},
    words::{read_configuration, set_fields},
};

pub(super) const VERBS: &[Verb] = &[
    Verb {
        name: "change",
        usage: "n1 add-learner n4 [witness] [life=L] | promote n4 [if-ready] | \
                add-voter n4 [witness] [life=L] | demote n2 | remove n2 | to-witness n2 | \
                replace-voters 1,2,4 [explicit-leave] | leave-joint | refresh | \
                set-settings [NAME=VALUE]… — each with [force] [expect-index=I] \
                [expect-voters=1,2,3]",
        about: "Asks n1 to change the configuration or the settings.",
        read: change,
    },
    Verb {
        name: "transfer",
        usage: "n1 [to=n2] [replace]",
        about: "Asks n1 to transfer leadership. Without `to`, n1 picks the target.",
        read: transfer,
    },
    Verb {
        name: "cancel-transfer",
        usage: "n1",
        about: "Cancels the leadership transfer in progress.",
        read: |reader| Ok(operate(reader.server()?, Input::CancelTransfer)),
    },
    Verb {
        name: "campaign",
        usage: "n1 [min-term=T]",
        about: "Asks n1 to start an election now, in at least this term.",
        read: campaign,
    },
    Verb {
        name: "step-down",
        usage: "n1",
        about: "Asks a leader to step down.",
        read: |reader| Ok(operate(reader.server()?, Input::StepDown)),
    },
    Verb {
        name: "forget-leader",
        usage: "n1",
        about: "Makes n1 forget its leader until it receives a message from a leader again.",
        read: |reader| Ok(operate(reader.server()?, Input::ForgetLeader)),
    },
    Verb {
        name: "eligibility",
        usage: "n1 priority=0..10 [lead=on|off]",
        about: "Sets the election priority of n1 and whether it may lead.",
        read: eligibility,
    },
    Verb {
        name: "bootstrap",
        usage: "n4 config=CONFIG [at=1/1] [digest=D]",
        about: "Bootstraps a group on an empty disk.",
        read: bootstrap,
    },
    Verb {
        name: "capacity",
        usage: "n1 all|config-only|none",
        about: "Reports which writes the store of n1 still has room for.",
        read: capacity,
    },
    Verb {
        name: "unreachable",
        usage: "n1 n2",
        about: "Reports to n1 that the transport cannot reach n2.",
        read: unreachable,
    },
    Verb {
        name: "disable",
        usage: "n1 [number=N]",
        about: "Disables n1. The setting survives restarts.",
        read: disable,
    },
    Verb {
        name: "enable",
        usage: "n1",
        about: "Undoes `disable`.",
        read: |reader| Ok(operate(reader.server()?, Input::Enable)),
    },
    Verb {
        name: "skip",
        usage: "n1 INDEX [digest=D]",
        about: "Asks n1 to make the whole group skip this entry. The default digest is that of \
                the entry on n1's disk.",
        read: skip,
    },
    Verb {
        name: "unsafe-recover",
        usage: "n1 survivors=1,2 keep=n1 last=T/I term=T epoch=E [plan=P] [data-may-be-lost]",
        about: "Continues the group with the survivors, accepting that data may be lost.",
        read: unsafe_recover,
    },
    Verb {
        name: "accept-recovery",
        usage: "n2 survivors=1,2 keep=n1 last=T/I term=T epoch=E [plan=P] [data-may-be-lost]",
        about: "Makes a survivor join a recovery that was started on another node.",
        read: accept_recovery,
    },
    Verb {
        name: "shutdown",
        usage: "n1",
        about: "Announces that the process will exit, which ends all pending requests.",
        read: |reader| Ok(operate(reader.server()?, Input::Shutdown)),
    },
];

/// Returns the step that passes `request` to `node`.
pub(super) const fn operate(node: u64, request: Input) -> Step {
    Step::Act(Action::Operate { node, request, settings: Fields::new() })
}

fn change(reader: &mut Reader<'_>) -> Result<Step, String> {
    let node = reader.server()?;
    let mut change = read_change(&mut reader.args)?;

    let mut settings = Fields::new();
    match &mut change.action {
        ConfigAction::SetSettings(values) => {
            settings = reader.fields();
            set_fields(values, &settings)?;
            let is_lease = matches!(&settings[..], [(name, _)] if name == "lease");
            if !is_lease || change.expect.is_some() {
                reader.needs_test_runner("`set-settings` with anything but `lease=`");
            }
        }
        ConfigAction::AddLearner { incarnation, .. } if incarnation.0 != 0 => {
            reader.needs_test_runner("`life=` for a learner");
        }
        _ => {}
    }
    Ok(Action::Operate { node, request: Input::ChangeConfig(Box::new(change)), settings }.into())
}

/// Reads the arguments of `change` that follow the node, except the values of `set-settings`.
fn read_change(args: &mut Args<'_>) -> Result<ConfigChange, String> {
    let kind = args.word("a change such as add-voter")?;
    let incarnation = Incarnation(args.get("life", 0, number)?);
    let force = args.take_word("force");
    let witness = args.take_word("witness");
    let index = args.optional("expect-index", index)?;
    let voters = args.optional("expect-voters", list(node_id))?;

    let mut next_node = || args.node().map(NodeId);
    let action = match kind {
        "add-learner" => ConfigAction::AddLearner { node: next_node()?, incarnation, witness },
        "add-voter" => ConfigAction::AddVoter { node: next_node()?, incarnation, witness },
        "promote" => {
            let node = next_node()?;
            ConfigAction::Promote { node, if_ready: args.take_word("if-ready") }
        }
        "demote" => ConfigAction::Demote { node: next_node()? },
        "remove" => ConfigAction::Remove { node: next_node()? },
        "to-witness" => ConfigAction::ToWitness { node: next_node()? },
        "replace-voters" => {
            let voters = list(node_id)(args.word("voters such as 1,2,4")?)?;
            ConfigAction::ReplaceVoters { voters, explicit_leave: args.take_word("explicit-leave") }
        }
        "leave-joint" => ConfigAction::LeaveJoint,
        "refresh" => ConfigAction::Refresh,
        "set-settings" => ConfigAction::SetSettings(Options::default().settings()),
        other => {
            return Err(format!(
                "unknown change {other:?}; docs/reference/scripts.md lists the changes"
            ));
        }
    };

    let expect = index.map(ConfigExpect::Index).or(voters.map(ConfigExpect::Voters));
    Ok(ConfigChange { expect, action, force })
}

fn transfer(reader: &mut Reader<'_>) -> Result<Step, String> {
    let node = reader.server()?;
    let to = reader.optional("to", Reader::server_or_none)?.flatten();
    let replace = reader.args.take_word("replace");
    Ok(operate(node, Input::TransferLeader(TransferRequest { to, replace })))
}

fn campaign(reader: &mut Reader<'_>) -> Result<Step, String> {
    let node = reader.server()?;
    let min_term = reader.optional("min-term", Reader::term)?.unwrap_or(Term::ZERO);
    Ok(operate(node, Input::Campaign { min_term }))
}

fn eligibility(reader: &mut Reader<'_>) -> Result<Step, String> {
    let node = reader.server()?;
    let priority = number(reader.args.required("priority")?)?;
    let priority =
        u8::try_from(priority).map_err(|_| format!("expected at most 255, found {priority}"))?;
    let can_lead = reader.args.get("lead", true, switch)?;
    Ok(operate(node, Input::SetEligibility { priority, can_lead }))
}

fn bootstrap(reader: &mut Reader<'_>) -> Result<Step, String> {
    reader.needs_test_runner("`bootstrap`");
    let node = reader.server()?;

    let args = &mut reader.args;
    let bootstrap = Box::new(Bootstrap {
        configuration: read_configuration(args.required("config")?)?,
        position: args.get("at", LogPosition::new(Term(1), LogIndex(1)), position)?,
        settings: None,
        stage: None,
        digest: args.get("digest", 0, number)?,
        size_bytes: 0,
    });
    let lists_lives = args.get("lives", true, switch)?;
    Ok(TestAction::Bootstrap { node, bootstrap, lists_lives }.into())
}

fn capacity(reader: &mut Reader<'_>) -> Result<Step, String> {
    let node = reader.server()?;
    let capacity = match reader.args.word("all, config-only or none")? {
        "all" => Capacity::All,
        "config-only" => Capacity::ConfigOnly,
        "none" => Capacity::None,
        other => return Err(format!("expected all, config-only or none, found {other:?}")),
    };
    Ok(operate(node, Input::Capacity(capacity)))
}

fn unreachable(reader: &mut Reader<'_>) -> Result<Step, String> {
    Ok(operate(reader.server()?, Input::Unreachable(NodeId(reader.server()?))))
}

fn disable(reader: &mut Reader<'_>) -> Result<Step, String> {
    reader.needs_test_runner_for(&["number"]);
    let reason = DisableReason::Operator(reader.args.get("number", 0, number)?);
    Ok(operate(reader.server()?, Input::Disable(reason)))
}

fn skip(reader: &mut Reader<'_>) -> Result<Step, String> {
    reader.needs_test_runner("`skip`");
    let digest = reader.args.optional("digest", number)?;
    Ok(TestAction::Skip { node: reader.server()?, index: reader.index()?, digest }.into())
}

fn read_plan(args: &mut Args<'_>) -> Result<Box<RecoveryPlan>, String> {
    Ok(Box::new(RecoveryPlan {
        survivors: list(node_id)(args.required("survivors")?)?,
        keep: node_id(args.required("keep")?)?,
        last: position(args.required("last")?)?,
        term: Term(number(args.required("term")?)?),
        epoch: RecoveryEpoch {
            number: number(args.required("epoch")?)?,
            plan_id: args.get("plan", 0, number)?,
        },
        data_may_be_lost: args.take_word("data-may-be-lost"),
    }))
}

fn unsafe_recover(reader: &mut Reader<'_>) -> Result<Step, String> {
    reader.needs_test_runner("`unsafe-recover`");
    Ok(operate(reader.server()?, Input::UnsafeRecover(read_plan(&mut reader.args)?)))
}

fn accept_recovery(reader: &mut Reader<'_>) -> Result<Step, String> {
    reader.needs_test_runner("`accept-recovery`");
    Ok(operate(reader.server()?, Input::AcceptRecovery(read_plan(&mut reader.args)?)))
}
