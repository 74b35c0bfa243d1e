//! A failure that only a whole cluster shows. Shrinking it runs hundreds of clusters.

use std::cell::Cell;

use super::*;

/// A counter of queries. Replicas diverge, because a query runs on only one of them.
#[derive(Default)]
struct Queries(Cell<u64>);

impl Machine for Queries {
    type Command = ();
    type Reply = ();
    type Query = ();
    type Answer = u64;

    fn apply(&mut self, _: &Applying, (): ()) {}

    fn query(&self, (): ()) -> u64 {
        self.0.replace(self.0.get() + 1)
    }
}

impl Format for Queries {
    type Capture = std::iter::Once<Bytes>;

    fn write_command((): &(), _: &mut Vec<u8>) -> Result<(), FormatError> {
        Ok(())
    }

    fn read_command(_: &mut Reader<'_>) -> Result<(), FormatError> {
        Ok(())
    }

    fn write_reply((): &(), _: &mut Vec<u8>) -> Result<(), FormatError> {
        Ok(())
    }

    fn read_reply(_: &mut Reader<'_>) -> Result<(), FormatError> {
        Ok(())
    }

    fn capture(&self) -> Result<Self::Capture, FormatError> {
        Ok(std::iter::once(Bytes::copy_from_slice(&self.0.get().to_le_bytes())))
    }

    fn restore(&mut self, _: u32, state: Bytes) -> Result<(), FormatError> {
        self.0.set(u64::from_le_bytes(*state.first_chunk().ok_or(FormatError::Corrupt)?));
        Ok(())
    }
}

#[test]
fn a_failure_that_needs_a_cluster_is_shrunk_and_can_be_replayed() {
    let simulation = Simulation::with_format(Queries::default).commands(Just(())).queries(Just(()));
    let text = panic_of(|| simulation.check(0..1));
    assert_has(&text, &["the cluster fails", "shrunk to", "`query` changes"]);

    let again = panic_of(|| simulation.replay(file_in(&text)));
    for text in [text, again] {
        assert_has(&text, &["the cluster fails", "apply-once-in-order", "a replay of the log"]);
    }
}
