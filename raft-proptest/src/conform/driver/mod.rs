//! Driving loops: three nodes on one network, with lost messages, cuts and crashes.

mod world;

use proptest::prelude::*;
use raft_core::{
    Configuration, Envelope, HardState, Input, Instant, Node, NodeId, ReceivedSnapshot,
};

use super::{Checked, Disk, Kit, Result, Verdict, disk::unsynced_write_survival, once};
use crate::strategy::ids::{blank, voters};
use world::World;

/// A driving loop with its node and its machine, from one start of the process to its end.
///
/// Its machine is a text, to which each command appends its payload.
pub trait Driver {
    /// Takes a fact, and does all that follows from it.
    ///
    /// # Errors
    /// The node cannot go on.
    fn step(&mut self, now: Instant, fact: Input) -> Result;

    /// The node.
    fn node(&self) -> &Node;

    /// The machine's text.
    fn machine(&self) -> String;

    /// What is to be carried to other nodes since the last call.
    fn sent(&mut self) -> Vec<Letter>;

    /// The same for what travels in your own format: to whom, and the bytes. Messages may go this way too.
    fn sent_bytes(&mut self) -> Vec<(NodeId, Vec<u8>)> {
        Vec::new()
    }

    /// Bytes have come that this node sent.
    ///
    /// # Errors
    /// The node cannot go on.
    fn receive_bytes(&mut self, now: Instant, from: NodeId, bytes: Vec<u8>) -> Result {
        let _lost = (now, from, bytes);
        Ok(())
    }

    /// A snapshot has come. Keep its data, give `snapshot` its stage and tell the node, as with what your
    /// own transport brings. Who never sends one never gets one.
    ///
    /// # Errors
    /// The node cannot go on.
    fn receive_snapshot(
        &mut self,
        now: Instant,
        snapshot: ReceivedSnapshot,
        data: Vec<u8>,
    ) -> Result {
        let _lost = (now, snapshot, data);
        Ok(())
    }

    /// Power fails: as [`Store::crash`](super::store::Store::crash).
    fn crash(&mut self) {}
}

/// What goes over the network.
#[derive(Clone, Debug)]
pub enum Letter {
    /// A message of the node.
    Message(Box<Envelope>),
    /// A snapshot, as `SendSnapshot` asks.
    Snapshot {
        /// For whom.
        to: NodeId,
        /// Its description, from [`SendSnapshot::received`](raft_core::SendSnapshot::received).
        snapshot: Box<ReceivedSnapshot>,
        /// The machine's text.
        data: Vec<u8>,
    },
}

/// What the disk of a member of the kit's groups begins with.
#[must_use]
pub fn new_disk(id: NodeId) -> (HardState, Configuration) {
    let mut hard = blank();
    hard.node = id;
    (hard, voters(3))
}

/// What happens to three nodes. Any list of steps can be played; it begins when one of them leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Whoever leads is given a command.
    Propose,
    /// So many messages arrive. While there are none, time passes.
    Run(u8),
    /// The next so many messages are lost.
    Lose(u8),
    /// The next message arrives after all others.
    Late,
    /// The next message comes twice.
    Double,
    /// Nothing reaches this node, and nothing that it says reaches others.
    Cut(u64),
    /// Everybody is heard again.
    Heal,
    /// Power fails at this node after so many more operations of its disk, and comes back. The last number
    /// says what is left of that which was not synced, as for [`Disk::crash`].
    Crash(u64, u8, u64),
    /// Power fails at this node now, and again after so many operations of its disk: most often while it
    /// starts.
    CrashTwice(u64, u8, u64),
}

fn step() -> impl Strategy<Value = Step> {
    let after = prop_oneof![2 => Just(0_u8), 1 => 1..16_u8];
    prop_oneof![
        8 => Just(Step::Propose),
        8 => (1..30_u8).prop_map(Step::Run),
        1 => (1..5_u8).prop_map(Step::Lose),
        1 => Just(Step::Late),
        1 => Just(Step::Double),
        1 => (1..4_u64).prop_map(Step::Cut),
        2 => Just(Step::Heal),
        3 => (1..4_u64, after, unsynced_write_survival()).prop_map(|(id, after, survival)| Step::Crash(id, after, survival)),
        1 => (1..4_u64, 1..16_u8, unsynced_write_survival())
            .prop_map(|(id, after, survival)| Step::CrashTwice(id, after, survival)),
    ]
}

/// Starts a node on its disk.
type Open<'a> = &'a dyn Fn(NodeId, Disk, Instant) -> Result<Box<dyn Driver>>;

impl Kit {
    /// Tests a driving loop. `open` starts it for one of the nodes 1 to 3, the first time on an empty disk,
    /// which begins with [`new_disk`].
    ///
    /// # Errors
    /// [`Broken`](super::Broken): a promise that it breaks.
    pub fn driver<D: Driver + 'static>(
        self,
        open: impl Fn(NodeId, Disk, Instant) -> Result<D>,
    ) -> Verdict {
        let open: Open<'_> = &|id, disk, now| boxed(open(id, disk, now));
        self.search("driver", (step(), 40), &|steps| run(open, steps))
    }
}

fn boxed<D: Driver + 'static>(driver: Result<D>) -> Result<Box<dyn Driver>> {
    driver.map(|driver| Box::new(driver) as Box<dyn Driver>)
}

/// Plays these steps with a driving loop.
///
/// # Errors
/// [`Broken`](super::Broken): a promise that it breaks.
pub fn play<D: Driver + 'static>(
    open: impl Fn(NodeId, Disk, Instant) -> Result<D>,
    steps: &[Step],
) -> Verdict {
    once("driver", steps, &|steps| run(&|id, disk, now| boxed(open(id, disk, now)), steps))
}

fn run(open: Open<'_>, steps: &[Step]) -> Checked {
    let mut world = World::start(open)?;
    steps.iter().try_for_each(|step| world.step(*step))?;
    world.heal()
}
