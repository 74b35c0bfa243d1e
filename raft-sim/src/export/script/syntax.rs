//! Formats node options, read consistency levels and operator requests in the syntax of test
//! scripts.

use crate::{
    process::core::options::options as core_options,
    schedule::{Operation, plan::Plan},
    workload::reads::Level,
};

/// Returns the arguments of the `cluster` command for the timeouts of `plan`, and for the main
/// options in which it differs from a script's defaults.
pub(super) fn options(plan: &Plan) -> String {
    let own = core_options(plan, u64::from(plan.work.padding));
    let defaults = raft_core::Options::default();

    let mut text = String::new();
    let mut time = |name: &str, ns: u64| text.push_str(&format!(" {name}={ns}ns"));
    time("election-min", own.election_min_ns);
    time("election-max", own.election_max_ns);
    time("heartbeat", own.heartbeat_ns);
    if own.check_quorum {
        time("check-quorum", own.check_quorum_ns);
    }
    time("commit-notice", own.commit_notice_ns);

    for (name, on) in
        [("pre-vote", own.pre_vote), ("check-quorum", own.check_quorum), ("lease", own.lease)]
    {
        if on {
            text.push_str(&format!(" {name}=on"));
        }
    }

    let mut number = |name: &str, value: u64, default: u64| {
        if value != default {
            text.push_str(&format!(" {name}={value}"));
        }
    };
    number(
        "inflight-messages-max",
        own.inflight_messages_max.into(),
        defaults.inflight_messages_max.into(),
    );
    number("append-entries-max", own.append_entries_max, defaults.append_entries_max);
    number(
        "persist-inflight-max",
        own.persist_inflight_max.into(),
        defaults.persist_inflight_max.into(),
    );
    number("snapshot-entries", own.snapshot_entries, defaults.snapshot_entries);
    number("snapshot-keep-entries", own.snapshot_keep_entries, defaults.snapshot_keep_entries);
    text
}

/// Returns the `level=` argument that selects a read's consistency in a test script. It is empty
/// for linearizable reads, the default.
pub(super) const fn level(level: Level) -> &'static str {
    match level {
        Level::Linearizable => "",
        Level::Lease => " level=lease",
        Level::ThroughLog => " level=through-log",
        Level::Local => " level=local",
    }
}

/// Returns the script command for an operator request to `node`, whose current term is `term`.
/// Returns `None` if the language has no such command.
pub(super) fn operation(node: u64, request: &Operation, term: u64) -> Option<String> {
    let data = |witness: bool| if witness { " witness" } else { "" };
    Some(match request {
        Operation::AddLearner { member, witness } => {
            format!("change n{node} add-learner n{member}{}", data(*witness))
        }
        Operation::AddVoter { member, witness, life: 0 } => {
            format!("change n{node} add-voter n{member}{}", data(*witness))
        }
        Operation::Promote { member } => format!("change n{node} promote n{member} if-ready"),
        Operation::PromoteNow { member } => format!("change n{node} promote n{member}"),
        Operation::Demote { member } => format!("change n{node} demote n{member}"),
        Operation::Remove { member } => format!("change n{node} remove n{member}"),
        Operation::ToWitness { member } => format!("change n{node} to-witness n{member}"),
        Operation::ReplaceVoters { voters, explicit_leave } => {
            let voters: Vec<String> = voters.iter().map(ToString::to_string).collect();
            let leave = if *explicit_leave { " explicit-leave" } else { "" };
            format!("change n{node} replace-voters {}{leave}", voters.join(","))
        }
        Operation::LeaveJoint => format!("change n{node} leave-joint"),
        Operation::Refresh => format!("change n{node} refresh"),
        Operation::Transfer { to, replace } => {
            let to =
                if *to == Operation::ANY_TARGET { String::new() } else { format!(" to=n{to}") };
            let replace = if *replace { " replace" } else { "" };
            format!("transfer n{node}{to}{replace}")
        }
        Operation::CancelTransfer => format!("cancel-transfer n{node}"),
        Operation::Campaign { ahead: 0 } => format!("campaign n{node}"),
        Operation::Campaign { ahead } => {
            format!("campaign n{node} min-term={}", term.saturating_add(*ahead))
        }
        Operation::StepDown => format!("step-down n{node}"),
        Operation::ForgetLeader => format!("forget-leader n{node}"),
        Operation::Eligibility { priority, can_lead } => {
            let lead = if *can_lead { "on" } else { "off" };
            format!("eligibility n{node} priority={priority} lead={lead}")
        }
        Operation::TakeSnapshot => format!("snapshot n{node}"),
        Operation::Capacity { level } => {
            let room = ["none", "config-only"].get(usize::from(*level)).unwrap_or(&"all");
            format!("capacity n{node} {room}")
        }
        Operation::Unreachable { peer } if *peer > 0 => format!("unreachable n{node} n{peer}"),
        Operation::Disable { off: true } => format!("disable n{node}"),
        Operation::Disable { off: false } => format!("enable n{node}"),
        Operation::Shutdown => format!("shutdown n{node}"),
        _ => return None,
    })
}
