//! `same-after-restart`: restarting an idle member from its disk does not change its state.

use raft_core::NodeId;

use crate::oracle::{About, Check, Defect, Details, Rule, broken};

/// The named values of a node that follow from its disk alone.
type DurableState = [(&'static str, String)];

/// Compares a running node with a copy that was started from its disk, or that failed to start.
/// `omitted` names the values that the driver does not pass to a starting node.
pub(crate) fn compare(
    node: NodeId,
    running: &DurableState,
    restarted: Result<&DurableState, &str>,
    omitted: &[&str],
) -> Check {
    let restarted = match restarted {
        Ok(restarted) => restarted,
        Err(why) => {
            return Defect::RestartFails
                .at(node, Details::quote(why).within(|why| format!("{why}: {node} must start")));
        }
    };

    for ((name, before), (restarted_name, after)) in running.iter().zip(restarted) {
        let differs = name != restarted_name || before != after;
        if differs && !omitted.contains(name) {
            let reason =
                format!("{node}: a restart would change its {name} from {before} to {after}");
            return broken(Rule::SameAfterRestart, name, node, reason.about(&[]));
        }
    }
    Ok(())
}
