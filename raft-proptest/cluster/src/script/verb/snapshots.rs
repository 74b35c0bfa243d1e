//! Script commands that take, send and receive snapshots.
//!
//! The driver takes snapshots on request and sends them over its own transport. A script can make
//! each of the driver's reports late, duplicated, incorrect or missing.

use raft_core::{Input, NodeId, Term};

use super::{Reader, Verb, operator::operate};
use crate::script::{
    forge::snapshot_meta,
    parse::{node_id, number},
    step::{Action, Shipping, Step, TestAction},
};

pub(super) const VERBS: &[Verb] = &[
    Verb {
        name: "snapshot",
        usage: "n1",
        about: "Asks n1 to take a snapshot now, regardless of the policy.",
        read: |reader| Ok(operate(reader.server()?, Input::TakeSnapshot)),
    },
    Verb {
        name: "take",
        usage: "n1 [failed|again|older]",
        about: "Reports that the requested snapshot is durable or has failed. `again` and \
                `older` repeat the last report of this boot or of an earlier boot.",
        read: take,
    },
    Verb {
        name: "ship",
        usage: "n1->n3 [lost|unreported|overloaded|failed|again|older]",
        about: "Stages the newest snapshot that n1 wants to send on n3, and reports success to \
                n1. `lost` does neither, `unreported` only stages it, `overloaded` and `failed` \
                report a failure, and `again` and `older` repeat a report.",
        read: ship,
    },
    Verb {
        name: "stage",
        usage: "n3 from=n1 term=T at=T/I config=CONFIG [config-index=I] [machine=0] [size=0]",
        about: "Reports to n3 that this made-up snapshot is staged.",
        read: stage,
    },
];

fn take(reader: &mut Reader<'_>) -> Result<Step, String> {
    let node = reader.server()?;
    let fails = match reader.args.next() {
        None => false,
        Some("failed") => true,
        Some(which @ ("again" | "older")) => {
            reader.needs_test_runner("a repeated report");
            return Ok(TestAction::RepeatTake { node, is_older: which == "older" }.into());
        }
        Some(other) => return Err(format!("expected failed, again or older, found {other:?}")),
    };
    Ok(Action::Take { node, fails }.into())
}

fn ship(reader: &mut Reader<'_>) -> Result<Step, String> {
    let (from, to) = reader.single_link()?;
    let outcome = match reader.args.next() {
        None => Shipping::Delivered,
        Some("lost") => Shipping::Lost,
        Some("unreported") => Shipping::Unreported,
        Some("overloaded") => Shipping::Overloaded,
        Some("failed") => Shipping::Failed,
        Some(which @ ("again" | "older")) => {
            reader.needs_test_runner("a repeated report");
            return Ok(TestAction::RepeatShip { node: from, is_older: which == "older" }.into());
        }
        Some(other) => {
            return Err(format!(
                "expected lost, unreported, overloaded, failed, again or older, found {other:?}"
            ));
        }
    };
    Ok(Action::Ship { from, to, outcome }.into())
}

fn stage(reader: &mut Reader<'_>) -> Result<Step, String> {
    reader.needs_test_runner("`stage`");
    let node = reader.server()?;
    let from = reader.args.get("from", NodeId(0), node_id)?;
    let term = Term(reader.args.get("term", 0, number)?);
    let meta = Box::new(snapshot_meta(&mut reader.args)?);
    Ok(TestAction::Stage { node, from, term, meta }.into())
}
