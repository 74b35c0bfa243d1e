//! Decides whether a system can perform every step of a script.

use raft_cluster::script::{Action, Command, Reads, Scenario, Step};
use raft_core::{Capacity, ConfigAction, ConfigChange, ConfigExpect, Input, ReadLevel};

use super::inspect::FIELDS;
use crate::{
    oracle::Rule,
    outcome::RunOutcome,
    process::{Kind, NodeView, erased::ProcessFns},
    schedule::{
        Expectation, Fault, Operation, check::ELECTION_MIN_NS, script_fields, strike::Oddity,
    },
    world::refused,
};

/// The options that a plan has a setting for, and that therefore reach every system.
const PORTABLE_OPTIONS: [&str; 14] = [
    "election-min",
    "election-max",
    "heartbeat",
    "pre-vote",
    "check-quorum",
    "lease",
    "clock-error-ppm",
    "inflight-messages-max",
    "inflight-bytes-max",
    "append-entries-max",
    "append-bytes-max",
    "persist-inflight-max",
    "apply-inflight-entries-max",
    "tail-bytes-max",
];

/// The reason why a system with its own clients cannot run a script.
pub(crate) const NO_BARE_NODES: &str = "scripts drive bare Raft nodes, but this system has its own state machine and clients; use \
     --system core";

/// Returns the outcome of a run whose script the system cannot perform, for the reason `why`.
pub(crate) fn reject(why: &str) -> RunOutcome {
    RunOutcome { verdict: super::not_followed(why), ..refused(why) }
}

/// Returns an error that names the first command which the system cannot perform, and its line.
pub(crate) fn check(scenario: &Scenario, family: ProcessFns, kind: &Kind) -> Result<(), String> {
    for (command, number) in scenario.commands.iter().zip(1..) {
        let is_last = number == scenario.commands.len();
        check_names(command, scenario, is_last, kind).map_err(|why| command.blame(&why))?;
        if !command.is_optional {
            check_command(command, family, kind).map_err(|why| command.blame(&why))?;
        }
    }
    Ok(())
}

/// Returns the rules that `scenario` switches off.
pub(crate) fn ignored_rules(scenario: &Scenario) -> impl Iterator<Item = Rule> {
    scenario.actions().filter_map(|action| match action {
        Action::Ignore(id) => Rule::from_id(id),
        _ => None,
    })
}

/// Finds the mistakes that are wrong on every system, and that `try` therefore does not hide.
fn check_names(
    command: &Command,
    scenario: &Scenario,
    is_last: bool,
    kind: &Kind,
) -> Result<(), String> {
    if let Some(Action::Operate { request, .. }) = command.action()
        && let requested = operation(request, &NodeView::default(), kind)?
        && let Some(id) = requested.nodes().into_iter().find(|id| *id > scenario.setup.nodes)
    {
        return Err(format!("there is no n{id}; add it to `blank=` in `cluster`"));
    }

    match &command.step {
        Step::Cut(links)
            if scenario.setup.nodes > 1 && links.iter().all(|(from, to)| from == to) =>
        {
            return Err("this link leads from a node to itself; name two nodes".to_owned());
        }
        Step::Act(Action::Show { .. }) | Step::Log { .. } if command.is_optional => {
            return Err("the output of this command is expected, so remove `try`".to_owned());
        }
        _ => {}
    }

    match command.action() {
        Some(Action::Ignore(id)) if Rule::from_id(id).is_none() => {
            Err(format!("there is no rule `{id}`; docs/reference/rules.md lists the rules"))
        }
        Some(Action::Converge) if !is_last => Err("this must be the last command".to_owned()),
        Some(Action::Call { kind, fields, .. }) => script_fields::call(kind, fields).map(drop),
        Some(Action::Fault { kind, fields }) => match script_fields::fault(kind, fields)? {
            Fault::Upkeep { .. } if !reaches_upkeep(scenario) => {
                Err("this needs `fault strict` and `converge`".to_owned())
            }
            Fault::Incident { .. } => Err("only the system `runtime` has incidents".to_owned()),
            Fault::Unlike {
                how:
                    Oddity::Smaller { .. }
                    | Oddity::Timeouts { .. }
                    | Oddity::LogBytes(_)
                    | Oddity::Tuned(_),
                ..
            } => Err("give a server its own options with `boot n1 OPTION=VALUE`".to_owned()),
            _ => Ok(()),
        },
        _ => Ok(()),
    }
}

/// Returns whether the run reaches the operator's upkeep, which follows only the convergence of a
/// strict run.
fn reaches_upkeep(scenario: &Scenario) -> bool {
    let is_strict =
        |action: &Action| matches!(action, Action::Fault { kind, .. } if kind == "strict");
    scenario.converges() && scenario.actions().any(is_strict)
}

/// Returns why the system cannot perform `command`.
pub(super) fn check_command(
    command: &Command,
    family: ProcessFns,
    kind: &Kind,
) -> Result<(), String> {
    let operable = kind.promises.operable;
    let liberties = kind.liberties;
    let is_core = family.is_core;
    let needs_operator = |fault: Fault| match fault {
        Fault::Operate { .. } | Fault::Upkeep { .. } => !liberties.members_only,
        Fault::Relevel { .. }
        | Fault::LoseDisk { .. }
        | Fault::LoseMajority { .. }
        | Fault::Poison {}
        | Fault::BreakMachine { .. }
        | Fault::WipeRemoved { .. }
        | Fault::Unlike { .. } => true,
        _ => false,
    };

    let core_only = |category: &str, known: &[&str], given: &[String]| {
        let other = given.iter().find(|name| !is_core && !known.contains(&name.as_str()));
        other.map_or(Ok(()), |name| {
            let known = known.join(", ");
            Err(format!("only raft-core has the {category} `{name}`; this system has {known}"))
        })
    };
    let lacks = |feature: &str| Err(format!("this system does not support {feature}"));

    let Some(action) = command.action() else { return Ok(()) };
    match action {
        Action::Start(setup) if !is_core && !setup.has_only_voters() => {
            lacks("initial learners or witnesses; list them in `blank=`")
        }
        Action::Start(setup)
            if setup.nodes > setup.voters && !operable && !liberties.members_only =>
        {
            lacks("membership changes, so it has no `blank=` servers")
        }
        Action::Start(setup) if setup.options.lease && liberties.no_leases => lacks("leases"),
        Action::Start(setup) if !is_core && setup.options.election_min_ns < ELECTION_MIN_NS => {
            lacks("an election timeout below 1us")
        }
        Action::Start(setup) => core_only("option", &PORTABLE_OPTIONS, &setup.named_options),
        Action::Boot { changes, .. } if !is_core && !changes.options.is_empty() => {
            lacks("options for a single server")
        }
        Action::Restart { options, .. } if !is_core && !options.is_empty() => {
            lacks("options for a single server")
        }
        Action::Boot { changes, .. } if !operable && changes.life.is_some() => {
            lacks("incarnations")
        }
        Action::FailWrite { .. } if !operable && !kind.is_adapter() => lacks("failed writes"),
        Action::Take { fails: true, .. } if liberties.runs_tasks => lacks("failed snapshots"),
        Action::Fault { kind, fields }
            if !operable && script_fields::fault(kind, fields).is_ok_and(needs_operator) =>
        {
            lacks("this kind of fault")
        }
        Action::Show { fields, .. } => core_only("field", &FIELDS, fields),
        Action::Read { reads: Reads { level: Some(ReadLevel::Lease), .. }, .. }
            if liberties.no_leases =>
        {
            lacks("leases")
        }
        Action::Operate { request, .. } => {
            let requested = operation(request, &NodeView::default(), kind)?;
            let changes_voters = matches!(
                requested,
                Operation::AddVoter { witness: false, .. }
                    | Operation::Remove { .. }
                    | Operation::ReplaceVoters { explicit_leave: false, .. }
            );
            if operable || (liberties.members_only && changes_voters) {
                Ok(())
            } else if liberties.members_only {
                lacks("requests other than a plain add-voter, remove or replace-voters")
            } else {
                lacks("requests of an operator, such as membership changes and transfers")
            }
        }
        _ => Ok(()),
    }
}

/// Translates an operator's request to a node with this `view`. A campaign gets its minimum term as
/// `ahead`, from which the caller must subtract the node's term.
pub(super) fn operation(
    request: &Input,
    view: &NodeView,
    kind: &Kind,
) -> Result<Operation, String> {
    Ok(match *request {
        Input::ChangeConfig(ref change) => return membership_change(change, view, kind),
        Input::TransferLeader(ref transfer) => {
            Operation::Transfer { to: transfer.to.map_or(0, |id| id.0), replace: transfer.replace }
        }
        Input::CancelTransfer => Operation::CancelTransfer,
        Input::Campaign { min_term } => Operation::Campaign { ahead: min_term.0 },
        Input::StepDown => Operation::StepDown,
        Input::ForgetLeader => Operation::ForgetLeader,
        Input::SetEligibility { priority, can_lead } => {
            Operation::Eligibility { priority, can_lead }
        }
        Input::TakeSnapshot => Operation::TakeSnapshot,
        Input::Capacity(Capacity::None) => Operation::Capacity { level: 0 },
        Input::Capacity(Capacity::ConfigOnly) => Operation::Capacity { level: 1 },
        Input::Capacity(_) => Operation::Capacity { level: 2 },
        Input::Unreachable(peer) => Operation::Unreachable { peer: peer.0 },
        Input::Disable(_) => Operation::Disable { off: true },
        Input::Enable => Operation::Disable { off: false },
        Input::Shutdown => Operation::Shutdown,
        _ => return Err("the simulator does not support this request".to_owned()),
    })
}

fn membership_change(
    change: &ConfigChange,
    view: &NodeView,
    kind: &Kind,
) -> Result<Operation, String> {
    let what = match change.action {
        ConfigAction::AddLearner { node, witness, .. } => {
            Operation::AddLearner { member: node.0, witness }
        }
        ConfigAction::AddVoter { node, witness, incarnation } => {
            Operation::AddVoter { member: node.0, witness, life: incarnation.0 }
        }
        ConfigAction::Promote { node, if_ready: true } => Operation::Promote { member: node.0 },
        ConfigAction::Promote { node, .. } => Operation::PromoteNow { member: node.0 },
        ConfigAction::Demote { node } => Operation::Demote { member: node.0 },
        ConfigAction::Remove { node } => Operation::Remove { member: node.0 },
        ConfigAction::ToWitness { node } => Operation::ToWitness { member: node.0 },
        ConfigAction::ReplaceVoters { ref voters, explicit_leave } => {
            let voters = voters.iter().map(|id| id.0).collect();
            Operation::ReplaceVoters { voters, explicit_leave }
        }
        ConfigAction::SetSettings(settings) => Operation::Lease { on: settings.lease },
        ConfigAction::LeaveJoint => Operation::LeaveJoint,
        ConfigAction::Refresh => Operation::Refresh,
        _ => return Err("the simulator does not support this change".to_owned()),
    };

    let expect = match &change.expect {
        None => Expectation::Nothing,
        Some(ConfigExpect::Index(index)) if *index == view.configuration => Expectation::Index,
        Some(ConfigExpect::Voters(voters)) if *voters == view.voters => Expectation::Voters,
        Some(ConfigExpect::Index(_)) => Expectation::OtherIndex,
        Some(ConfigExpect::Voters(_)) => Expectation::OtherVoters,
    };
    // Other systems have no check that `force` could switch off.
    let force = change.force && kind.promises.operable;
    if expect == Expectation::Nothing && !force {
        return Ok(what);
    }
    Ok(Operation::Conditional { expect, force, what: Box::new(what) })
}
