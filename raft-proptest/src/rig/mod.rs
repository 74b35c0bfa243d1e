//! A test harness for a single node, which simulates the node's disk, state machine and peers and
//! checks every output.
//!
//! The harness keeps lists of the pending writes, apply batches and log reads. Each move selects an
//! item from these lists or injects a new event. All inputs and polls are recorded on a tape, from
//! which the run can be replayed exactly.

mod audit;
pub mod tape;

use std::collections::VecDeque;

use bytes::Bytes;
use raft_cluster::{Disk, Image};
use raft_core::{
    Boot, Configuration, Entries, FetchFailure, FetchId, Input, Instant, LogIndex, LogPosition,
    Message, Node, Options, Output, PersistAck, ReadEntries, Role, RoundId, Term,
};

use serde::{Serialize, de::DeserializeOwned};

use crate::strategy::{
    input::{Disk as DiskMove, Fetched, Machine, Move, Pass},
    log::entry_at,
    message::{Damage, Near, Saying, Scene, Sketch},
};
use audit::Audit;
use tape::{Tape, TapeEvent};

/// The number of consecutive outputs after which a node is assumed to be in an endless loop. It is
/// far above the number that a correct node emits without new input.
const OUTPUTS_MAX: usize = 100_000;

/// The number of rounds of votes after which [`Move::Elect`] gives up.
const ELECTION_ROUNDS_MAX: usize = 4;

/// A single node with a simulated disk, state machine and peers. Each move is checked against the
/// node's invariants and the driver contract.
#[derive(Clone, Debug)]
pub struct Rig {
    options: Options,
    voters: Configuration,
    node: Node,
    now: Instant,
    boots: u64,
    disk: Disk,
    audit: Audit,
    /// The acknowledgements delivered in this boot, kept so that they can be repeated.
    acknowledged: Vec<PersistAck>,
    /// An acknowledgement from an earlier boot.
    earlier_boot_ack: Option<PersistAck>,
    /// The last index of each batch or snapshot that has not been reported as applied.
    applies: VecDeque<LogIndex>,
    fetches: Vec<ReadEntries>,
    pre_vote_round: Option<RoundId>,
    read_index_round: Option<RoundId>,
    append_round: u64,
    tape: Tape,
    counts: Counts,
}

/// Counters of what has happened in a [`Rig`], the single-node test harness, summed over all boots
/// of its node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The number of inputs that were passed to the node.
    pub steps: u64,
    /// The number of inputs that the node rejected.
    pub refused: u64,
    /// The number of inputs by the node's role at the time: follower, pre-candidate, candidate and
    /// leader.
    pub by_role: [u64; 4],
    /// The number of batches that the node emitted for apply.
    pub applies: u64,
    /// The number of times that the node requested entries from its log store.
    pub fetches: u64,
    /// The number of restarts, after a crash or after the node halted.
    pub restarts: u64,
    /// The number of snapshots that the node installed.
    pub installs: u64,
}

impl Counts {
    /// Returns the field-wise sum of `self` and `other`.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        let mut by_role = self.by_role;
        for (sum, more) in by_role.iter_mut().zip(other.by_role) {
            *sum += more;
        }
        Self {
            steps: self.steps + other.steps,
            refused: self.refused + other.refused,
            by_role,
            applies: self.applies + other.applies,
            fetches: self.fetches + other.fetches,
            restarts: self.restarts + other.restarts,
            installs: self.installs + other.installs,
        }
    }
}

impl Rig {
    /// Creates a harness around a node that is booted with `options` and `boot`.
    ///
    /// # Errors
    /// Returns the message of the boot error if the node cannot boot.
    pub fn boot(options: Options, boot: Boot) -> Result<Self, String> {
        let now = Instant(1_000_000_000);
        let node = Node::boot(options.clone(), boot.clone(), now).map_err(|e| e.to_string())?;
        let disk = disk_of(&boot);

        Ok(Self {
            voters: boot.configuration.clone(),
            audit: Audit::starting_at(&node),
            tape: Tape::starting(options.clone(), boot.clone(), now),
            options,
            node,
            now,
            boots: boot.boot_id.0,
            disk,
            acknowledged: Vec::new(),
            earlier_boot_ack: None,
            applies: VecDeque::new(),
            fetches: Vec::new(),
            pre_vote_round: None,
            read_index_round: None,
            append_round: 0,
            counts: Counts::default(),
        })
    }

    /// Returns the node under test.
    #[must_use]
    pub const fn node(&self) -> &Node {
        &self.node
    }

    /// Returns the recording of the node's inputs and outputs since its last boot.
    #[must_use]
    pub const fn tape(&self) -> &Tape {
        &self.tape
    }

    /// Returns the counters of what has happened so far.
    #[must_use]
    pub const fn counts(&self) -> Counts {
        self.counts
    }

    /// Executes one move. A move that does not apply, such as completing a write when none is
    /// pending, does nothing. If the node halts, it is restarted from its disk.
    ///
    /// # Errors
    /// Returns a description of the first invariant that the node violated.
    pub fn play(&mut self, next: &Move) -> Result<(), String> {
        match next {
            Move::Tick(pass) => self.tick(*pass),
            Move::Receive(sketch) => self.receive(sketch),
            Move::Propose(size) => self.step(Input::Propose(Bytes::from(vec![b'a'; *size]))),
            Move::Read => self.step(Input::Read),
            Move::Disk(report) => self.report_write(*report),
            Move::Machine(report) => self.report_applied(*report),
            Move::Fetched(which, report) => self.report_fetch(*which, *report),
            Move::StepDown => self.step(Input::StepDown),
            Move::Settle => self.settle(),
            Move::Pop(count) => {
                for _ in 0..*count {
                    self.poll()?;
                }
                Ok(())
            }
            Move::Elect => self.elect(),
            Move::Restart(kept) => self.restart(usize::from(*kept)),
            Move::Shutdown => self.step(Input::Shutdown),
        }?;

        if self.node.halted().is_some() {
            // A halted node reports the halt once and must then stay silent until it is restarted
            // from its disk.
            self.settle()?;
            if self.node.poll().is_some() || self.node.deadline().is_some() {
                return Err("the node has halted, but still has an output or a deadline".to_owned());
            }
            return self.restart(0);
        }
        Ok(())
    }

    /// Polls the node until it has no more outputs, and checks each output.
    ///
    /// # Errors
    /// Returns a description of the first invariant that the node violated.
    pub fn settle(&mut self) -> Result<(), String> {
        for _ in 0..OUTPUTS_MAX {
            if !self.poll()? {
                return Ok(());
            }
        }
        Err("the node still emits outputs after 100,000 polls (inv:bounded)".to_owned())
    }

    fn poll(&mut self) -> Result<bool, String> {
        if self.node.queues().outbox == 0 {
            self.tape.push(TapeEvent::Settle);
        }
        let Some(output) = self.node.poll() else { return Ok(false) };
        self.tape.record_output(&output);
        self.audit.check_output(&output, &self.disk)?;

        match output {
            Output::Persist(write) => {
                self.disk.submit(write);
                self.disk.check_pending()?;
            }
            Output::Apply(apply) => {
                self.counts.applies += 1;
                if let Some(last) = apply.entries.last() {
                    self.applies.push_back(last.index);
                }
            }
            Output::InstallSnapshot(meta) => {
                self.counts.installs += 1;
                self.applies.push_back(meta.index());
            }
            Output::CompactTo(upto) => self.disk.compact_to(upto)?,
            Output::ReadEntries(read) => {
                self.counts.fetches += 1;
                self.fetches.push(read);
            }
            Output::Send(envelope) => match envelope.message {
                Message::PreVote(request) => self.pre_vote_round = Some(request.round),
                Message::ReadIndex(request) => self.read_index_round = Some(request.context),
                Message::AppendEntries(append) => self.append_round = append.round,
                _ => {}
            },
            _ => {}
        }

        self.node
            .check()
            .map_err(|violation| format!("Node::check failed after an output: {violation}"))?;
        Ok(true)
    }

    /// Passes one input to the node and checks the resulting state.
    fn step(&mut self, input: Input) -> Result<(), String> {
        let before = self.node.clone();
        self.tape.push(TapeEvent::Step(self.now, input.clone()));
        self.counts.steps += 1;
        self.counts.by_role[before.role() as usize] += 1;

        match self.node.step(self.now, input.clone()) {
            Ok(accepted) => self.audit.track(&accepted)?,
            Err(rejected) => {
                self.counts.refused += 1;
                audit::nothing_changed(&before, &self.node, self.now, rejected, &input)?;
            }
        }

        self.node
            .check()
            .map_err(|violation| format!("Node::check failed after {input:?}: {violation}"))?;
        audit::check_step(&before, &self.node)
    }

    fn tick(&mut self, pass: Pass) -> Result<(), String> {
        let now = match pass {
            Pass::Micros(micros) => self.now.plus(micros * 1_000),
            Pass::ToDeadline => self.node.deadline().map_or(self.now, |at| at.max(self.now)),
            Pass::Back(micros) => {
                let behind = Instant(self.now.0.saturating_sub(micros * 1_000));
                let real = core::mem::replace(&mut self.now, behind);
                let result = self.step(Input::Tick);
                self.now = real;
                return result;
            }
        };
        self.now = now;
        self.step(Input::Tick)
    }

    fn receive(&mut self, sketch: &Sketch) -> Result<(), String> {
        let scene = Scene {
            node: &self.node,
            voters: self.voters.voters().len() as u64,
            asked: self.pre_vote_round,
            reading: self.read_index_round,
            round: self.append_round,
        };
        let envelope = sketch.envelope(&scene);
        self.step(Input::Receive(Box::new(envelope)))
    }

    fn acknowledge(&mut self, at: usize) -> Result<(), String> {
        let Some(ack) = self.disk.complete(at)? else { return Ok(()) };
        self.acknowledged.push(ack);
        self.step(Input::Persisted(ack))
    }

    fn report_write(&mut self, report: DiskMove) -> Result<(), String> {
        match report {
            DiskMove::Oldest => self.acknowledge(0),
            DiskMove::Any(which) => match self.disk.in_flight().count() {
                0 => Ok(()),
                pending => self.acknowledge(which.index(pending)),
            },
            DiskMove::All => {
                while self.disk.in_flight().count() > 0 {
                    self.acknowledge(0)?;
                }
                Ok(())
            }
            DiskMove::Again(which) => match self.acknowledged.as_slice() {
                [] => Ok(()),
                acks => self.step(Input::Persisted(*which.get(acks))),
            },
            DiskMove::Foreign => match self.earlier_boot_ack {
                Some(ack) => self.step(Input::Persisted(ack)),
                None => Ok(()),
            },
            DiskMove::NeverIssued => match self.acknowledged.last() {
                Some(ack) => self.step(Input::Persisted(never_issued(*ack)?)),
                None => Ok(()),
            },
            DiskMove::Failed => {
                let Some(oldest) = self.disk.in_flight().next() else { return Ok(()) };
                self.step(Input::PersistFailed(oldest))
            }
        }
    }

    fn report_applied(&mut self, report: Machine) -> Result<(), String> {
        let upto = match report {
            Machine::Next => self.applies.pop_front(),
            Machine::All => self.applies.drain(..).next_back(),
            Machine::TooFar => Some(self.audit.emitted().plus(1)),
            Machine::Again => Some(self.node.applied().prev()),
        };
        let Some(upto) = upto else { return Ok(()) };
        self.step(Input::Applied(upto))
    }

    fn report_fetch(
        &mut self,
        which: proptest::sample::Index,
        report: Fetched,
    ) -> Result<(), String> {
        if self.fetches.is_empty() {
            return Ok(());
        }

        let at = which.index(self.fetches.len());
        let read = self.fetches[at];
        if report != Fetched::UnknownId {
            self.fetches.swap_remove(at);
        }

        let stored = self.disk.read(read.first, read.last, u64::MAX);
        let failed = |failure| Input::EntriesReadFailed { id: read.id, failure };
        let succeeded = |entries| Input::EntriesRead { id: read.id, entries };
        self.step(match report {
            Fetched::Right => succeeded(stored),
            Fetched::First => succeeded(self.disk.read(read.first, read.first, u64::MAX)),
            Fetched::Busy => failed(FetchFailure::Busy),
            Fetched::UnknownId => {
                Input::EntriesRead { id: unknown_fetch_id(read.id)?, entries: stored }
            }
            Fetched::Nothing => succeeded(Entries::EMPTY),
            Fetched::WrongTerm => {
                let position = LogPosition::new(Term(999_999), read.first);
                succeeded(Entries::collect([(position, entry_at(position))]).unwrap_or_default())
            }
            Fetched::Broken => failed(FetchFailure::Broken),
        })
    }

    /// Tries to make the node leader: expires its election timeout, completes its writes and grants
    /// all of its vote requests.
    fn elect(&mut self) -> Result<(), String> {
        for _ in 0..ELECTION_ROUNDS_MAX {
            if self.node.role() == Role::Leader || self.node.halted().is_some() {
                return Ok(());
            }

            if self.node.role() == Role::Follower {
                self.tick(Pass::ToDeadline)?;
            }
            self.settle()?;
            self.report_write(DiskMove::All)?;
            self.settle()?;

            for from in 0..self.voters.voters().len() as u64 {
                let saying = match self.node.role() {
                    Role::PreCandidate => {
                        Saying::PreVoteReply { granted: true, round: Near::At, foreign: false }
                    }
                    Role::Candidate => Saying::VoteReply { granted: true },
                    Role::Follower | Role::Leader => break,
                };
                self.receive(&Sketch { from, term: Near::At, saying, damage: Damage::None })?;
            }
        }
        self.settle()
    }

    /// Crashes the node so that only `kept` of its pending writes survive, and boots it from its
    /// disk.
    fn restart(&mut self, kept: usize) -> Result<(), String> {
        self.earlier_boot_ack = self.acknowledged.last().copied().or(self.earlier_boot_ack);
        self.boots += 1;
        self.counts.restarts += 1;
        self.disk.crash(kept)?;

        let mut boot = self.disk.boot(self.boots, &self.voters);
        if self.boots.is_multiple_of(4) && !self.disk.log.is_empty() {
            // A driver need not supply the last entry's application-defined label, so some boots
            // leave it out.
            boot.tamper().last_label = None;
        }
        self.node = Node::boot(self.options.clone(), boot.clone(), self.now).map_err(|error| {
            format!("the node cannot boot from its disk after a crash: {error}")
        })?;

        self.tape = Tape::starting(self.options.clone(), boot, self.now);
        self.audit = Audit::starting_at(&self.node);
        self.acknowledged.clear();
        self.applies.clear();
        self.fetches.clear();
        self.pre_vote_round = None;
        self.read_index_round = None;
        self.append_round = 0;
        Ok(())
    }
}

/// Builds the disk that `boot` describes, filling the log with the standard test entry for each
/// position.
fn disk_of(boot: &Boot) -> Disk {
    let mut disk = Disk::empty(boot.hard_state.clone());
    for (at, run) in boot.terms.iter().enumerate() {
        let end = boot.terms.get(at + 1).map_or(boot.last, |next| next.first.prev());
        for index in run.first.0..=end.0 {
            let position = LogPosition::new(run.term, LogIndex(index));
            disk.log.push((position, entry_at(position)));
        }
    }
    disk.snapshot = boot.snapshot.as_deref().cloned().map(Image::without_data);
    disk
}

/// Returns an acknowledgement from the same boot as `like`, for a write that was never issued.
fn never_issued(like: PersistAck) -> Result<PersistAck, String> {
    forged(like, "sequence")
}

/// Returns a fetch id from the same boot as `like` that was never issued.
fn unknown_fetch_id(like: FetchId) -> Result<FetchId, String> {
    forged(like, "number")
}

/// Returns `like` with `field` set to 2^40. Ids are opaque, so the change is made on the serialised
/// form.
fn forged<T: Serialize + DeserializeOwned>(like: T, field: &str) -> Result<T, String> {
    let mut value = serde_json::to_value(like).map_err(|error| error.to_string())?;
    value[field] = serde_json::Value::from(1_u64 << 40);
    serde_json::from_value(value).map_err(|error| error.to_string())
}
