//! A client's search for servers whose addresses may have changed.
//!
//! Whenever a server cannot be reached or a request finds no leader, the client dials some other
//! address, in case its knowledge is outdated. The greeting from there brings an address book.

use std::mem;

use raft_core::{Instant, NodeId};

use crate::{
    Error,
    engine::{Settings, network::Failure, spare_addresses::SpareAddresses},
    util::nanos,
};

/// The rate of searches while a server is connected and each seed has been tried.
const SEARCHES_PER_TIMEOUT: u64 = 3;
/// The rate of searches at other times.
const URGENT_SEARCHES_PER_TIMEOUT: u64 = 12;

struct Seed {
    address: String,
    /// The reason why the latest search at this address has failed.
    failure: Option<Failure>,
}

pub(super) struct Search {
    seeds: Vec<Seed>,
    /// The addresses that a book has replaced or omitted. They may still be right, because books are
    /// not ordered by moves, and a repair removes a member for a moment.
    former: SpareAddresses,
    /// The differing addresses from servers with an outdated configuration, such as a new disk, and
    /// from the peers of the local server.
    unconfirmed: SpareAddresses,
    is_requested: bool,
    /// The number of dials so far, which selects the next address.
    dials: usize,
    /// The end of the pause after the latest dial. The callers that still wait then ask again.
    pause_until: Option<Instant>,
    timeout_ns: u64,
}

impl Search {
    pub(super) fn new(settings: &Settings) -> Self {
        let new_seed = |address: &String| Seed { address: address.clone(), failure: None };

        Self {
            seeds: settings.seeds.iter().map(new_seed).collect(),
            former: SpareAddresses::default(),
            unconfirmed: SpareAddresses::default(),
            is_requested: false,
            dials: 0,
            pause_until: None,
            timeout_ns: nanos(settings.link_timeout),
        }
    }

    pub(super) fn add_former(&mut self, node: NodeId, address: String) {
        self.former.insert(node, address);
    }

    pub(super) fn add_unconfirmed(&mut self, node: NodeId, address: String) {
        self.unconfirmed.insert(node, address);
    }

    pub(super) fn former(&self) -> impl Iterator<Item = &String> {
        self.former.iter()
    }

    pub(super) fn seeds(&self) -> Vec<String> {
        self.seeds.iter().map(|seed| seed.address.clone()).collect()
    }

    pub(super) fn is_seed(&self, address: &str) -> bool {
        self.seeds.iter().any(|seed| seed.address == address)
    }

    pub(super) fn is_unconfirmed(&self, address: &str) -> bool {
        self.unconfirmed.iter().any(|known| known == address)
    }

    /// Asks for one dial, which happens as soon as the pause after the previous one has ended.
    pub(super) const fn request(&mut self) {
        self.is_requested = true;
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.pause_until
    }

    /// Returns whether a dial is due, and if so, consumes the request for it.
    pub(super) fn take_due(&mut self, now: Instant) -> bool {
        if self.pause_until.is_some_and(|until| now < until) {
            return false;
        }

        self.pause_until = None;
        mem::take(&mut self.is_requested)
    }

    /// Selects the next address among the seeds, the `known` addresses and the unconfirmed ones, and
    /// starts the pause after its dial.
    pub(super) fn next_address(
        &mut self,
        now: Instant,
        known: &[String],
        is_connected: bool,
    ) -> Option<String> {
        let seeds = self.seeds.iter().map(|seed| &seed.address);
        let addresses: Vec<&String> = seeds.chain(known).chain(self.unconfirmed.iter()).collect();
        let address = addresses[self.dials.checked_rem(addresses.len())?].clone();
        self.dials += 1;

        let is_urgent = self.has_untried_seeds() || !is_connected;
        let rate = if is_urgent { URGENT_SEARCHES_PER_TIMEOUT } else { SEARCHES_PER_TIMEOUT };
        self.pause_until = Some(now.plus((self.timeout_ns / rate).max(1)));

        Some(address)
    }

    fn has_untried_seeds(&self) -> bool {
        self.dials < self.seeds.len()
    }

    pub(super) fn on_failed(&mut self, address: &str, failure: Failure) {
        if let Some(seed) = self.seeds.iter_mut().find(|seed| seed.address == address) {
            seed.failure = Some(failure);
        }

        // Try each seed once without delay.
        if self.has_untried_seeds() {
            self.pause_until = None;
        }
    }

    /// Returns an error if every seed has failed. With `needs_permanent`, only failures that a retry
    /// cannot fix count.
    pub(super) fn failure_of_seeds(&self, needs_permanent: bool) -> Option<Error> {
        let mut reasons = Vec::new();
        for Seed { address, failure } in &self.seeds {
            let failure = failure.as_ref()?;
            if needs_permanent && !failure.is_permanent() {
                return None;
            }
            reasons.push(format!("{address}: {failure}"));
        }

        let reasons = reasons.join("; ");
        Some(Error::Unreachable(format!("no server responds ({reasons})")))
    }
}
