//! Transports: messages may be lost, doubled and late, and never altered or given to others.

use proptest::prelude::*;
use raft_core::{
    AppendEntries, Entries, Entry, EntryKind, Envelope, LogIndex, LogPosition, Message, NodeId,
    Term, wire,
};

use super::{Checked, Kit, Promise, Result, Verdict, Violation, once, require_ok};
use crate::bytes::{
    arbitrary::{Around, envelope},
    source::Source,
};

/// A network between the nodes 1, 2 and 3.
pub trait Transport {
    /// The node `message.from` sends to the node `message.to`.
    ///
    /// # Errors
    /// The transport is of no use any more. A message that cannot be sent is no error: drop it.
    fn send(&mut self, message: &Envelope) -> Result;

    /// What has arrived since the last call, and at which node. It may wait a little.
    ///
    /// # Errors
    /// The transport is of no use any more.
    fn receive(&mut self) -> Result<Vec<(NodeId, Envelope)>>;

    /// All connections break, and are made anew.
    fn disconnect(&mut self) {}
}

/// What happens on a network. Any list of steps can be played.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// A node sends a message to another. Its content follows from the numbers.
    Send(u64, u64, [u8; 24]),
    /// A node sends an entry of so many KiB.
    SendLarge(u64, u64, u16),
    /// The nodes take what has arrived.
    Receive,
    /// All connections break.
    Disconnect,
}

fn step(kib_max: u16) -> impl Strategy<Value = Step> {
    let ends = || (1..=3_u64, 1..=2_u64).prop_map(|(from, on)| (from, (from + on - 1) % 3 + 1));
    let content = prop_oneof![Just([0; 24]), any::<[u8; 24]>()];
    prop_oneof![
        12 => (ends(), content).prop_map(|((from, to), content)| Step::Send(from, to, content)),
        1 => (ends(), 1..=kib_max).prop_map(|((from, to), kib)| Step::SendLarge(from, to, kib)),
        3 => Just(Step::Receive),
        1 => Just(Step::Disconnect),
    ]
}

impl Step {
    fn message(self) -> Option<Envelope> {
        let last = LogPosition::new(Term(3), LogIndex(9));
        let around = Around { term: 4, last, round: 5, boot: 1 };
        let (from, to, message) = match self {
            Self::Send(from, to, content) => {
                (from, to, envelope(&mut Source::new(&content), &around))
            }
            Self::SendLarge(from, to, kib) => {
                let payload = vec![kib as u8; usize::from(kib) << 10].into();
                let entry = Entry { kind: EntryKind::COMMAND, payload, ..Entry::default() };
                let at = LogPosition::new(Term(4), last.index.next());
                let entries = Entries::collect([(at, entry)]).unwrap_or_default();
                let append = AppendEntries { previous: last, entries, ..Default::default() };
                let message = Message::AppendEntries(append);
                (from, to, Envelope { message, ..envelope(&mut Source::new(&[]), &around) })
            }
            Self::Receive | Self::Disconnect => return None,
        };
        Some(Envelope { from: NodeId(from), to: NodeId(to), ..message })
    }
}

impl Kit {
    /// Tests a transport with messages whose largest entry has so many KiB. `open` makes one that lost
    /// nothing yet.
    ///
    /// # Errors
    /// [`Broken`](super::Broken): a promise that it breaks.
    pub fn transport<T: Transport + 'static>(
        self,
        open: impl Fn() -> T,
        largest_kib: u16,
    ) -> Verdict {
        let steps = (step(largest_kib.max(1)), 24);
        self.search("transport", steps, &|steps| run(&mut open(), steps))
    }
}

/// Plays these steps with a transport.
///
/// # Errors
/// [`Broken`](super::Broken): a promise that it breaks.
pub fn play<T: Transport + 'static>(open: impl Fn() -> T, steps: &[Step]) -> Verdict {
    once("transport", steps, &|steps| run(&mut open(), steps))
}

/// How often a message is sent that must arrive in the end.
const TRIES: usize = 50;

fn run(transport: &mut dyn Transport, steps: &[Step]) -> Checked {
    let mut sent = Vec::new();
    for step in steps {
        match step {
            Step::Receive => _ = receive_checked(transport, &sent)?,
            Step::Disconnect => transport.disconnect(),
            Step::Send(..) | Step::SendLarge(..) => {
                sent.extend(step.message());
                if let Some(message) = sent.last() {
                    require_ok("Transport::send", transport.send(message))?;
                }
            }
        }
    }
    let Some(last) = sent.last() else { return Ok(()) };
    for _ in 0..TRIES {
        if receive_checked(transport, &sent)?.iter().any(|message| arrived_as(last, message)) {
            return Ok(());
        }
        require_ok("Transport::send", transport.send(last))?;
    }
    let seen =
        format!("this {} was sent {TRIES} times and never arrived: {last:?}", last.message.name());
    Err(Violation::new(Promise::ArrivesSometimes, seen))
}

fn receive_checked(transport: &mut dyn Transport, sent: &[Envelope]) -> Checked<Vec<Envelope>> {
    let mut taken = Vec::new();
    for (at, message) in require_ok("Transport::receive", transport.receive())? {
        if !sent.iter().any(|sent| arrived_as(sent, &message)) {
            let seen = format!("{at} received a message that was never sent: {message:?}");
            return Err(Violation::new(Promise::Unaltered, seen));
        }
        if message.to != at {
            let seen = format!("{at} received a message addressed to {}: {message:?}", message.to);
            return Err(Violation::new(Promise::RightReceiver, seen));
        }
        taken.push(message);
    }
    Ok(taken)
}

/// Whether `sent` arrived as `message`: as it is, or as an older release of the wire format says it.
fn arrived_as(sent: &Envelope, message: &Envelope) -> bool {
    let mut frame = Vec::new();
    sent == message
        || (wire::encode(sent, wire::VERSION_MIN, &mut frame).is_ok()
            && wire::decode(frame.into()).is_ok_and(|older| older.envelope == *message))
}
