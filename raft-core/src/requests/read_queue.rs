//! Open reads, and what each of them waits for.

use alloc::{boxed::Box, collections::VecDeque, vec::Vec};

use crate::{
    base::lazy::Empty,
    error::ReadFailure,
    requests::{
        follower_reads::{FollowerReads, ForwardedRead},
        read::ReadLevel,
    },
    types::{Instant, LogIndex, ReadTicket},
};

/// A read at a leader that waits for its round.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct PendingRead {
    pub(crate) ticket: ReadTicket,
    pub(crate) index: LogIndex,
    /// The round that must be answered; 0 while none was begun after the read.
    pub(crate) round: u64,
    pub(crate) deadline: Option<Instant>,
}

/// A read that only waits for the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Waiting {
    pub(crate) index: LogIndex,
    pub(crate) ticket: ReadTicket,
    pub(crate) level: ReadLevel,
    pub(crate) deadline: Option<Instant>,
    /// Its freshness was judged by this node as leader, and ends with the lead.
    pub(crate) led: bool,
}

/// Open reads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct ReadQueue {
    /// In order of arrival: rounds rise along it.
    pub(crate) open: VecDeque<PendingRead>,
    /// By the index they wait for, ascending.
    pub(crate) waiting: VecDeque<Waiting>,
    /// To be handed out at the next settle.
    pub(crate) ready: Vec<(ReadTicket, LogIndex, ReadLevel)>,
    pub(crate) failed: Vec<(ReadTicket, ReadFailure)>,
    /// Once a follower here or a follower of ours has asked; rare, so it costs a word until then.
    pub(crate) follower: Option<Box<FollowerReads>>,
    /// No open read's deadline is before this.
    pub(crate) deadline: Option<Instant>,
    minted: u64,
}

impl Empty for ReadQueue {
    const EMPTY: &'static Self = &Self {
        open: VecDeque::new(),
        waiting: VecDeque::new(),
        ready: Vec::new(),
        failed: Vec::new(),
        follower: None,
        deadline: None,
        minted: 0,
    };
}

impl ReadQueue {
    pub(crate) fn len(&self) -> u64 {
        let parts = [
            self.open.len(),
            self.waiting.len(),
            self.ready.len(),
            self.failed.len(),
            self.follower.as_ref().map_or(0, |follower| follower.len()),
        ];
        parts.iter().fold(0, |sum, part| sum.saturating_add(*part as u64))
    }

    /// Whether no read is open, here or for a follower, and no time is awaited.
    pub(crate) fn is_idle(&self) -> bool {
        let asked = self.follower.as_ref().is_some_and(|follower| !follower.is_idle());
        !asked && self.len() == 0 && self.deadline.is_none()
    }

    /// Nobody waits for a time any more if no read is open.
    pub(crate) fn forget_deadline(&mut self) {
        if self.len() == 0 {
            self.deadline = None;
        }
    }

    pub(crate) fn mint(&mut self) -> ReadTicket {
        self.minted = self.minted.saturating_add(1);
        ReadTicket(self.minted)
    }

    /// Remembers that somebody wants to hear by `deadline`.
    pub(crate) fn watch(&mut self, deadline: Option<Instant>) {
        self.deadline = self.deadline.into_iter().chain(deadline).min();
    }

    /// Ends every read.
    pub(crate) fn fail_all(&mut self, reason: ReadFailure) {
        self.fail_waiting(reason);
        self.failed.extend(self.ready.drain(..).map(|(ticket, ..)| (ticket, reason)));
    }

    /// Ends every read that waits for a confirmation or for the machine.
    pub(crate) fn fail_waiting(&mut self, reason: ReadFailure) {
        self.fail_led(reason, |_| true);
        self.failed.extend(self.waiting.drain(..).map(|read| (read.ticket, reason)));
        if let Some(follower) = &mut self.follower {
            follower.fail(reason, &mut self.failed);
        }
    }

    /// Ends the reads that a leader was to confirm, and of those that it has confirmed and that
    /// wait for the machine the ones for which `also` holds.
    pub(crate) fn fail_led(&mut self, reason: ReadFailure, also: impl Fn(ReadLevel) -> bool) {
        self.failed.extend(self.open.drain(..).map(|read| (read.ticket, reason)));
        let failed = &mut self.failed;
        self.waiting.retain(|read| {
            let fails = read.led && also(read.level);
            if fails {
                failed.push((read.ticket, reason));
            }
            !fails
        });
    }

    /// Whether some read waits for a round to begin.
    pub(crate) fn wants_round(&self) -> bool {
        self.open.back().is_some_and(|read| read.round == 0)
            || self.follower.as_ref().is_some_and(|follower| follower.wants_round())
    }

    /// What each open read waits for: an index and, if it is not confirmed, a round.
    pub(crate) fn fold(&self, mut read: impl FnMut(LogIndex, u64)) {
        for open in &self.open {
            read(open.index, open.round);
        }
        for waiting in &self.waiting {
            read(waiting.index, u64::MAX);
        }
        if let Some(follower) = &self.follower {
            follower.fold(read);
        }
    }

    pub(crate) fn assign(&mut self, round: u64) {
        for read in self.open.iter_mut().rev().take_while(|read| read.round == 0) {
            read.round = round;
        }
        if let Some(follower) = &mut self.follower {
            follower.assign(round);
        }
    }

    /// The read is as fresh as its level asks; it waits for the machine to reach its index.
    pub(crate) fn confirmed(&mut self, read: Waiting) {
        let at = self.waiting.partition_point(|other| other.index <= read.index);
        self.waiting.insert(at, read);
        self.watch(read.deadline);
    }

    /// Fails what is too late at `now`, and finds the next deadline.
    pub(crate) fn expire(&mut self, now: Instant) {
        if self.deadline.is_none_or(|at| now < at) {
            return;
        }
        let late = |deadline: Option<Instant>| deadline.is_some_and(|at| now >= at);
        let reason = ReadFailure::DeadlinePassed;
        let (failed, mut next) = (&mut self.failed, None::<Instant>);
        let mut keep = |ticket, deadline: Option<Instant>| {
            if late(deadline) {
                failed.push((ticket, reason));
            } else {
                next = next.into_iter().chain(deadline).min();
            }
            !late(deadline)
        };
        self.open.retain(|read| keep(read.ticket, read.deadline));
        self.waiting.retain(|read| keep(read.ticket, read.deadline));
        if let Some(follower) = &mut self.follower {
            follower.retain(keep);
        }
        self.deadline = next;
    }
}

impl ReadQueue {
    /// The read waits for the leader's word.
    pub(crate) fn ask(&mut self, ticket: ReadTicket, min_index: LogIndex, deadline: Instant) {
        let follower = self.follower.get_or_insert_default();
        follower.asking.push_back(ForwardedRead { ticket, min_index, context: 0, deadline });
        self.watch(Some(deadline));
    }
}
