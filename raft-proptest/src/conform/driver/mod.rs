//! Conformance tests for a driver, the loop that feeds inputs to a node and executes its outputs.
//!
//! The kit runs three instances of the driver under the simulator, with message loss, partitions,
//! crashes, disk errors, snapshots, reads and membership changes. To test the replies to clients as
//! well, use `raft_sim::embed`. `docs/embed/testing.md` describes both.

mod process;

use core::{cell::RefCell, marker::PhantomData};
use std::collections::BTreeMap;

use proptest::test_runner::RngSeed;
use raft_core::{
    Configuration, Envelope, HardState, Input, Instant, Node, NodeId, ReceivedSnapshot,
};
pub use raft_sim::embed::Activity;
use raft_sim::{
    embed::{BorrowedTest, Failure, Host, MainTask},
    oracle::{Defect, Rule},
    schedule::plan::Plan,
};

use self::process::{Process, Text};
use super::{Broken, Disk, Kit, Promise, Result, Verdict, broken::Reproduction};
use crate::strategy::ids::{blank, voters};

/// A simulated run has as many operations and faults as several cases of the other tests.
const CASES_PER_RUN: u32 = 4;
/// The number of runs below which some activity may not occur by chance.
const RUNS_MIN: u32 = 32;

/// A driver under test, together with its node and its state machine. One value represents one
/// process lifetime, from start to crash.
///
/// The state machine must be a string to which each applied command appends its payload.
pub trait Driver {
    /// Passes `input` to the node as an input at time `now`, and executes all resulting outputs.
    ///
    /// # Errors
    /// Return an error if the node cannot continue.
    fn step(&mut self, now: Instant, input: Input) -> Result;

    /// Returns the node that this driver runs.
    fn node(&self) -> &Node;

    /// Returns the contents of the state machine: the concatenated payloads of all applied
    /// commands.
    fn machine(&self) -> String;

    /// Removes and returns the messages and snapshots that the driver has sent since the previous
    /// call.
    fn sent(&mut self) -> Vec<Letter>;

    /// Removes and returns the data that the driver has sent in its own wire format since the
    /// previous call, as pairs of recipient and bytes. Raft messages may also be sent this way. The
    /// default returns nothing.
    fn sent_bytes(&mut self) -> Vec<(NodeId, Vec<u8>)> {
        Vec::new()
    }

    /// Handles `bytes` that node `from` returned from [`Driver::sent_bytes`]. The default discards
    /// them.
    ///
    /// # Errors
    /// Return an error if the node cannot continue.
    fn receive_bytes(&mut self, now: Instant, from: NodeId, bytes: Vec<u8>) -> Result {
        let _ = (now, from, bytes);
        Ok(())
    }

    /// Handles a snapshot from another node. Store `data`, set the stage id in `snapshot`, and
    /// report the snapshot to the node, as you would for a snapshot from your own transport. The
    /// kit never calls this method if the driver never sends a [`Letter::Snapshot`].
    ///
    /// # Errors
    /// Return an error if the node cannot continue.
    fn receive_snapshot(
        &mut self,
        now: Instant,
        snapshot: ReceivedSnapshot,
        data: Vec<u8>,
    ) -> Result {
        let _ = (now, snapshot, data);
        Ok(())
    }

    /// Called when the process ends, just before the driver is dropped. See
    /// [`Store::crash`](super::store::Store::crash).
    fn crash(&mut self) {}
}

/// A message or snapshot that a driver sends over the kit's network.
#[derive(Clone, Debug)]
pub enum Letter {
    /// A Raft message that the node emitted.
    Message(Box<Envelope>),
    /// A snapshot that the node requested to send with `SendSnapshot`.
    Snapshot {
        /// The recipient of the snapshot.
        to: NodeId,
        /// The snapshot metadata, from
        /// [`SendSnapshot::received`](raft_core::SendSnapshot::received).
        snapshot: Box<ReceivedSnapshot>,
        /// The snapshot data: the contents of the state machine.
        data: Vec<u8>,
    },
}

/// Returns the hard state and the three-voter configuration with which a driver must initialise the
/// empty disk of node `id`.
#[must_use]
pub fn new_disk(id: NodeId) -> (HardState, Configuration) {
    let mut hard = blank();
    hard.node = id;
    (hard, voters(3))
}

impl Kit {
    /// Makes [`Kit::driver`] leave out an `activity` that the driver does not support, such as
    /// [`Activity::Snapshots`].
    #[must_use]
    pub const fn without(self, activity: Activity) -> Self {
        Self { excluded: self.excluded | (1 << activity as u8), ..self }
    }

    /// Tests a driver in simulated runs, one for every four cases and at least 32. `open` is called at
    /// every start of one of the nodes 1 to 3. At the first start the disk is empty, and `open` must
    /// initialise it with [`new_disk`].
    ///
    /// # Errors
    /// Returns [`Broken`] if the driver violates a guarantee.
    pub fn driver<D: Driver + 'static>(
        self,
        open: impl Fn(NodeId, Disk, Instant) -> Result<D>,
    ) -> Verdict {
        let disks = RefCell::new(BTreeMap::<NodeId, Disk>::new());
        let letters = RefCell::new(Vec::new());
        let run = async |host: Host| {
            let disk = disks.borrow_mut().entry(host.id()).or_default().on(host.mount().clone());
            let driver = open(host.id(), disk, host.now())?;
            Process::new(host, Box::new(driver), &letters).run().await
        };
        let run = &run;
        let start = move |host| -> MainTask<'_> {
            Box::pin(async move { run(host).await.map_err(|error| error.to_string()) })
        };

        // `new_disk` gives every disk the same incarnation.
        let kit = self.without(Activity::WipedDisks);
        // The kit does not ask a driver to survive these.
        let left_out = kit.without(Activity::DamagedFrames).without(Activity::Backlogs).excluded;
        let mut excluded = Activity::ALL.to_vec();
        excluded.retain(|activity| left_out & (1 << *activity as u8) != 0);

        let test = BorrowedTest {
            name: "driver",
            model: PhantomData::<Text>,
            driver: &start,
            reset: &|| drop((disks.take(), letters.take())),
            excluded: &excluded,
            // A `Letter` has no receipt from which a driver could learn the end of a transfer.
            ignored: &[Rule::SnapshotSupply],
        };

        let config = self.config();
        let first = if let RngSeed::Fixed(seed) = config.rng_seed { seed } else { self.seed };
        let runs = (config.cases / CASES_PER_RUN).max(RUNS_MIN);
        let first = first.min(u64::MAX - u64::from(runs));
        test.run(first..first + u64::from(runs), three_nodes).map_err(|failure| broken(&failure))
    }
}

/// Fits a plan to [`new_disk`]. No node joins then, so only a short log makes members need snapshots.
fn three_nodes(plan: &mut Plan) {
    (plan.voters, plan.operate.spares) = (3, 0);
    plan.snapshots.every_entries = plan.snapshots.every_entries.min(6);
    plan.snapshots.keep_entries = plan.snapshots.keep_entries.min(3);
}

fn broken(failure: &Failure) -> Broken {
    let promise = match (failure.defect(), failure.rule().map(Rule::group)) {
        (Some(Defect::RecoveryFails), _) => Promise::OpensAgain,
        (Some(Defect::EntriesAltered | Defect::BootDiffers), _) => Promise::AsWritten,
        (Some(Defect::WriteTorn), _) => Promise::WritesInOrder,
        (Some(Defect::ReportedWriteLost | Defect::ReportedSnapshotLost), _) => {
            Promise::ReportedIsDurable
        }
        (Some(Defect::MessageAltered), _) => Promise::Unaltered,
        (Some(Defect::MessagesWithheld | Defect::OutputIgnored), _)
        | (_, Some(Rule::Live | Rule::Converges)) => Promise::GoesOn,
        (_, Some(Rule::SnapshotAgrees)) => Promise::SnapshotIsReplay,
        (_, Some(Rule::ApplyOnceInOrder | Rule::Linearizable | Rule::NothingLost)) => {
            Promise::SameHistory
        }
        _ => Promise::Works,
    };

    let reproduction = Reproduction::Run(failure.details().to_owned());
    Broken { promise, seen: failure.reason().to_owned(), steps: Vec::new(), reproduction }
}
