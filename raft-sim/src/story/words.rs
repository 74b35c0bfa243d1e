//! Times, names and faults as people say them.

use serde_json::Value;

pub use crate::units::time;
use crate::{
    schedule::{
        Fault, Operation,
        strike::{Hanging, LogBytes, Moment, Oddity, Strike},
    },
    units::Ns,
    workload::kv::Call,
};

/// Text of others: what a terminal or an editor would obey is shown instead, line ends stay.
#[must_use]
pub fn printable(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        // Separators of lines and paragraphs, and what turns the direction of writing.
        let unseen = matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        if (c.is_control() && c != '\n') || unseen {
            shown.extend(c.escape_unicode());
        } else {
            shown.push(c);
        }
    }
    shown
}

/// What an oracle saw: nodes as everywhere else, and a line for each if it describes several.
#[must_use]
pub fn evidence(reason: &str) -> String {
    let mut text = String::with_capacity(reason.len());
    let mut rest = reason;
    while let Some((before, after)) = rest.split_once("NodeId(") {
        let (node, after) = after.split_once(')').unwrap_or((after, ""));
        text.push_str(&format!("{before}n{node}"));
        rest = after;
    }
    text.push_str(rest);
    let text = text.replace(" + []", "").replace(", data members []", "");
    // Its words name findings that were stored, and it is said of every system.
    let text = text.replace("the core did not converge", "the members did not converge");
    let named = |part: &str| {
        let name = part.strip_prefix('n').and_then(|part| part.split_once(": "));
        name.is_some_and(|(node, _)| node.parse::<u64>().is_ok())
    };
    if !text.split("; ").any(named) {
        return text;
    }
    // The first one stands behind a colon.
    let first = text.split("; ").next().and_then(|part| part.rfind(": n")).map_or(0, |at| at + 2);
    let (head, tail) = text.split_at(first);
    format!("{}\n{}", head.trim_end(), tail.replace("; ", "\n"))
}

/// `n1, n2 and n3`.
#[must_use]
pub fn nodes(list: &[u64]) -> String {
    listed(&list.iter().map(|node| format!("n{node}")).collect::<Vec<_>>())
}

/// `a, b and c`.
#[must_use]
pub fn listed(words: &[String]) -> String {
    match words {
        [] => "nobody".to_owned(),
        [one] => one.clone(),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}

/// `1 run`, `3 runs`.
#[must_use]
pub fn count(n: u64, one: &str) -> String {
    format!("{n} {one}{}", if n == 1 { "" } else { "s" })
}

/// `entry 3`, `entries 3 to 7`.
#[must_use]
pub fn entries(first: u64, last: u64) -> String {
    if first == last { format!("entry {first}") } else { format!("entries {first} to {last}") }
}

/// A message by its kind as traces name it.
#[must_use]
pub fn message(kind: &str, first: u64, last: u64) -> String {
    match kind {
        "pre-vote" => "question whether it could win an election".to_owned(),
        "pre-vote-reply" => "answer whether it could win an election".to_owned(),
        "request-vote" => "request for a vote".to_owned(),
        "vote-reply" => "answer to its request for a vote".to_owned(),
        "append" if first > 0 => entries(first, last),
        "append" => "empty append".to_owned(),
        "append-reply" if last > 0 => format!("acknowledgement up to entry {last}"),
        "append-reply" => "answer to an append".to_owned(),
        "timeout-now" => "request to take over".to_owned(),
        other => other.replace('-', " "),
    }
}

/// What a client does.
#[must_use]
pub fn call(call: &Call) -> String {
    match call {
        Call::Get { key } => format!("reads key {key}"),
        Call::Put { key, value } => format!("writes {value} to key {key}"),
        Call::Delete { key } => format!("deletes key {key}"),
        Call::Cas { key, .. } => format!("compares and sets key {key}"),
        Call::Append { key, value } => format!("appends {value} to key {key}"),
    }
}

/// An answer to a client, as traces print it, behind what was asked.
#[must_use]
pub fn reply(printed: &str) -> String {
    match printed {
        "Value { value: None }" => ", where the key holds nothing".to_owned(),
        "Swapped { ok: true }" => ", and set".to_owned(),
        "Swapped { ok: false }" => ", which held another value".to_owned(),
        other => {
            match other.strip_prefix("Value { value: Some(").and_then(|v| v.strip_suffix(") }")) {
                Some(value) => format!(", where the key holds {value}"),
                None => String::new(),
            }
        }
    }
}

fn who(node: u64) -> String {
    if node == 0 { "the leader".to_owned() } else { format!("n{node}") }
}

/// A fault as traces and schedules write it.
#[must_use]
pub fn fault(value: &Value) -> String {
    match Fault::deserialize(value) {
        Ok(fault) => fault_in_words(&fault),
        Err(_) => format!("something happens that this version does not know: {value}"),
    }
}

fn fault_in_words(fault: &Fault) -> String {
    match fault {
        Fault::Cut { links, for_ns, .. } if links.is_empty() => {
            format!("whoever leads is cut off from all others for {}", time(*for_ns))
        }
        Fault::Cut { links, for_ns, .. } => format!("{} for {}", cut(links), time(*for_ns)),
        Fault::Clog { from, to, for_ns, .. } => {
            format!("messages from n{from} to n{to} are held back for {}", time(*for_ns))
        }
        Fault::Kill { node, down_ns, again_after_ns } => {
            let again = if *again_after_ns > 0 { ", and once more after its start" } else { "" };
            format!("n{node} is killed{}{again}", down(*down_ns))
        }
        Fault::PowerLoss { nodes: all, down_ns } => {
            let longest = down_ns.iter().max().copied().unwrap_or(0);
            let verb = if all.len() == 1 { "loses" } else { "lose" };
            format!("{} {verb} power{}", nodes(all), down(longest))
        }
        Fault::Pause { node, for_ns } => format!("n{node} stands still for {}", time(*for_ns)),
        Fault::Operate { node, what } => {
            format!("an operator asks {} to {}", who(*node), operation(what))
        }
        Fault::Relevel { node, level, .. } => {
            format!("n{node} is restarted with protocol level {level}")
        }
        Fault::LoseDisk { node } => format!("the disk of n{node} is lost for good"),
        Fault::WipeRemoved { node } => {
            format!(
                "if n{node} was removed, its disk is emptied, and it goes on under its old name"
            )
        }
        Fault::LoseMajority { nodes: all, .. } => {
            format!("{} are lost, and an operator has the others go on without them", nodes(all))
        }
        Fault::Poison {} => "the next command makes every machine fail".to_owned(),
        Fault::AtMoment { moment, node, strike, for_ns, .. } => {
            let node = if *node == 0 { "a node".to_owned() } else { format!("n{node}") };
            format!("from now on, {}", armed(&node, *moment, *strike, *for_ns))
        }
        Fault::Hang { node, what, for_ns } => {
            let what = match what {
                Hanging::Disk => "disk",
                Hanging::Machine => "state machine",
            };
            let how_long =
                if *for_ns == 0 { "for good".to_owned() } else { format!("for {}", time(*for_ns)) };
            format!("the {what} of n{node} hangs without an error {how_long}")
        }
        Fault::BreakMachine { node, .. } => {
            format!("the state machine of n{node} will fail at the next command")
        }
        Fault::Unlike { node, how } => format!("n{node} is unlike the others: {}", oddity(how)),
        Fault::Upkeep { node, what } => {
            format!("once all is mended, an operator asks {} to {}", who(*node), operation(what))
        }
        Fault::SlowDisks { write_ns } => format!("every write takes {} or more", time(*write_ns)),
        Fault::Chunks { bytes, .. } => format!("snapshots travel in chunks of {bytes} bytes"),
        Fault::Strict { .. } => {
            "once all is mended, the group is held to all it promises".to_owned()
        }
        Fault::Unknown(value) => format!("something that this version does not know: {value}"),
    }
}

fn down(for_ns: Ns) -> String {
    if for_ns == 0 { " and is back at once".to_owned() } else { format!(" for {}", time(for_ns)) }
}

/// Which links are cut; whole nodes are named if nothing passes between them.
fn cut(links: &[(u64, u64)]) -> String {
    let one_way = |(from, to): &(u64, u64)| !links.contains(&(*to, *from));
    if links.len() > 8 {
        return format!("the network is split ({} links are cut)", links.len());
    }
    let link = |&(from, to): &(u64, u64)| {
        if one_way(&(from, to)) {
            Some(format!("from n{from} to n{to}"))
        } else {
            (from < to).then(|| format!("between n{from} and n{to}"))
        }
    };
    format!("nothing passes {}", listed(&links.iter().filter_map(link).collect::<Vec<_>>()))
}

fn armed(node: &str, moment: Moment, strike: Strike, for_ns: Ns) -> String {
    let moment = match moment {
        Moment::Elected => "is elected",
        Moment::ChangeWritten => "writes a change of members",
        Moment::OperationAccepted => "accepts an operator's request",
        Moment::ProposalAccepted => "accepts a command",
        Moment::VoteWritten => "writes its vote for another",
        Moment::TailCut => "cuts its log",
        Moment::SnapshotWritten => "writes a snapshot in place of its log",
        Moment::InstallBegun => "hands a snapshot to its machine",
    };
    let strike = match strike {
        Strike::Kill => "it is killed",
        Strike::PowerLoss => "it loses power",
        Strike::PowerLossOfAll => "all nodes lose power",
        Strike::CutOff => "it is cut off",
        Strike::OldMessages => "it hears old messages again",
        Strike::Rush => "clients rush to it",
    };
    format!("the first time {node} {moment} {strike}{}", down(for_ns))
}

fn oddity(how: &Oddity) -> String {
    match how {
        Oddity::Smaller { by } => format!("its limits are {by} times smaller"),
        Oddity::Timeouts { percent } => format!("its own options name timeouts of {percent} %"),
        Oddity::DurableMachine => "its state machine outlives its process".to_owned(),
        Oddity::KeepsAll => "its store never drops anything".to_owned(),
        Oddity::SmallStore { bytes } => format!("its store has room for {bytes} bytes"),
        Oddity::LogBytes(LogBytes { keep, retained, .. }) => format!(
            "it keeps {keep} bytes of log below a snapshot, and {retained} for members that lag"
        ),
        Oddity::TellsNoLabel => "its driver does not tell the last entry's label".to_owned(),
        Oddity::ForgetsMarks => "its driver forgets to look up the log markers".to_owned(),
        Oddity::FailsInstalls => "it installs each snapshot at the second attempt".to_owned(),
        Oddity::Tuned(_) => "it has options of its own".to_owned(),
        Oddity::ComesUnannounced => "it starts with a new disk before anybody is told".to_owned(),
    }
}

/// What an operator asks for, behind "asks n1 to".
#[must_use]
pub fn operation(what: &Operation) -> String {
    let on = |on: bool| if on { "on" } else { "off" };
    let data = |witness: &bool| if *witness { " without data" } else { "" };
    match what {
        Operation::AddLearner { member, witness } => {
            format!("add n{member} as a member without a vote{}", data(witness))
        }
        Operation::AddVoter { member, witness, .. } => {
            format!("add n{member} as a voter{}", data(witness))
        }
        Operation::Promote { member } => format!("let n{member} vote once it has caught up"),
        Operation::PromoteNow { member } => format!("let n{member} vote at once"),
        Operation::Demote { member } => format!("take the vote of n{member} away"),
        Operation::Remove { member } => format!("remove n{member}"),
        Operation::ToWitness { member } => format!("make n{member} a voter without data"),
        Operation::ReplaceVoters { voters, .. } => format!("make {} the voters", nodes(voters)),
        Operation::LeaveJoint => "leave the joint configuration".to_owned(),
        Operation::Refresh => "write the configuration once more".to_owned(),
        Operation::Settings { election_percent, lease } => {
            format!("set election timeouts to {election_percent} %, and leases {}", on(*lease))
        }
        Operation::Transfer { to: 0, .. } => "hand the lead to anybody".to_owned(),
        Operation::Transfer { to, .. } => format!("hand the lead to n{to}"),
        Operation::CancelTransfer => "keep the lead after all".to_owned(),
        Operation::Campaign { .. } => "stand for election now".to_owned(),
        Operation::StepDown => "step down".to_owned(),
        Operation::ForgetLeader => "follow nobody".to_owned(),
        Operation::Eligibility { priority, can_lead } => {
            let may = if *can_lead { "may" } else { "may not" };
            format!("take election priority {priority}; it {may} lead")
        }
        Operation::Lease { on: lease } => format!("switch leases {}", on(*lease)),
        Operation::Conditional { what, .. } => format!("{}, on a condition", operation(what)),
        Operation::TakeSnapshot => "take a snapshot".to_owned(),
        Operation::SkipEntry => "pass over the entry at which machines fail".to_owned(),
        Operation::Capacity { level: 0 } => "take nothing more: its store is full".to_owned(),
        Operation::Capacity { level: 1 } => {
            "take changes of members only: its store is nearly full".to_owned()
        }
        Operation::Capacity { .. } => "take everything again: its store has room".to_owned(),
        Operation::Unreachable { peer: 0 } => "give up peers that cannot be reached".to_owned(),
        Operation::Unreachable { peer } => format!("take n{peer} for unreachable"),
        Operation::FailWrite => "bear that its next write fails".to_owned(),
        Operation::Disable { off: true } => "go out of service".to_owned(),
        Operation::Disable { off: false } => "come back into service".to_owned(),
        Operation::Shutdown => "shut down in good order".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_short_and_have_units() {
        assert_eq!([7, 40_900].map(time), ["7 ns", "40 µs"]);
        let told = [0, 400_000, 3_786_541, 312_150_000, 20_803_838_680, 125_000_000_000].map(time);
        assert_eq!(told, ["0 ms", "0.4 ms", "3.7 ms", "312 ms", "20.8 s", "2 min 5 s"]);
    }

    #[test]
    fn a_cut_says_which_way() {
        assert_eq!(
            cut(&[(1, 2), (2, 1), (1, 3)]),
            "nothing passes between n1 and n2 and from n1 to n3"
        );
    }
}
