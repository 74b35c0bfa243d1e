//! Shadow instances, which check that a node is deterministic.
//!
//! Some nodes have a second instance that receives the same inputs, and the outputs and states of
//! the two are compared after every step. A node that depends on anything other than its inputs
//! soon diverges from its shadow.

use crate::{
    oracle::Observation,
    process::{Effect, Kind, NodeView, erased::Erased},
    world::{
        node::host::Host,
        observe::{Watch, first_difference},
    },
};

const CAUSES_IN_TASKS: &str = "; look for a clock of `std::time`, an unseeded random number, the \
    order of a hash map, a `static` or `futures::select!`, and build with `--cfg tokio_unstable`, \
    which seeds tokio's `select!` and `watch`";

/// Reusable buffers for the determinism check, which compares a node with a second instance that
/// receives the same inputs.
#[derive(Debug, Default)]
pub(crate) struct ShadowBuffers {
    shadow_effects: Vec<Effect<Erased>>,
    node_view: NodeView,
    shadow_view: NodeView,
}

/// Returns whether two outputs are equal. Frequent outputs are compared field by field, and the
/// others by their `Debug` text.
fn is_same(a: &Effect<Erased>, b: &Effect<Erased>) -> bool {
    match (a, b) {
        (Effect::Send { to, message }, Effect::Send { to: other_to, message: other }) => {
            to == other_to && message.is_same(other)
        }
        (
            Effect::Apply { entries: a, first_ticket: a_ticket, skipped: a_skipped },
            Effect::Apply { entries: b, first_ticket: b_ticket, skipped: b_skipped },
        ) => a == b && a_ticket == b_ticket && a_skipped == b_skipped,
        (
            Effect::Persist {
                ack: a_ack,
                hard: a_hard,
                truncate_from: a_from,
                entries: a,
                snapshot: None,
            },
            Effect::Persist {
                ack: b_ack,
                hard: b_hard,
                truncate_from: b_from,
                entries: b,
                snapshot: None,
            },
        ) => a_ack == b_ack && a_hard == b_hard && a_from == b_from && a == b,
        _ => format!("{a:?}") == format!("{b:?}"),
    }
}

impl ShadowBuffers {
    /// Checks determinism by comparing the outputs `effects` and the state of the node on `host`
    /// with those of a second instance that received the same input.
    pub(super) fn compare(
        &mut self,
        host: &mut Host,
        effects: &[Effect<Erased>],
        kind: &Kind,
        watch: &mut Watch,
    ) {
        let (Some(process), Some(shadow)) = (&host.process, &mut host.shadow) else { return };
        let Self { shadow_effects, node_view, shadow_view } = self;

        shadow.poll_into(shadow_effects, effects.len() + 1);
        let differs = |at: &usize| {
            !shadow_effects.get(*at).is_some_and(|effect| is_same(&effects[*at], effect))
        };
        let mut difference = (0..effects.len()).find(differs).map(|at| {
            format!("an output: {:?} instead of {:?}", effects[at], shadow_effects.get(at))
        });
        if let Some(extra) = shadow_effects.get(effects.len()) {
            difference.get_or_insert(format!("an additional output: {extra:?}"));
        }
        shadow_effects.clear();

        if !process.has_same_acks(&**shadow) {
            difference.get_or_insert("the id of a write".to_owned());
        }
        process.view(node_view);
        shadow.view(shadow_view);
        if let Some(field) = first_difference(node_view, shadow_view) {
            difference.get_or_insert(format!("view: {field}"));
        }
        if process.deadline() != shadow.deadline() {
            difference.get_or_insert("deadline".to_owned());
        }

        host.shadow_steps += 1;
        if let Some(mut difference) = difference {
            if kind.liberties.runs_tasks {
                difference.push_str(CAUSES_IN_TASKS);
            }
            watch.see(Observation::ShadowDiffered { node: host.id, what: &difference });
        }
    }
}
