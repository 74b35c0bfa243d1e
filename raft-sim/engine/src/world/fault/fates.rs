//! Decides the injected outcome of each message and disk operation.
//!
//! An outcome is a pure function of the run key and the identity of the message or operation. It
//! depends neither on the time nor on how many random values were generated before. Removing one
//! message or fault therefore changes no other outcome.
//!
//! Ordinary delays and latencies are always derived from the key. Exceptional outcomes (loss,
//! duplication, long holds, disk stalls) are sampled from the plan's distributions in a fresh run.
//! In a *materialised* schedule they are looked up in an explicit list instead. Equal identities
//! have equal outcomes, so that list replays the run exactly.
//!
//! Burst loss follows Gilbert (1960), with the link's progress as the clock. Message number
//! `last + nth` of a term belongs to a block of `loss_burst` messages. Each block is either good or
//! bad, and a bad block loses three out of four messages. This needs no state, so outcomes still
//! depend only on identity.

use std::collections::BTreeMap;

use crate::{
    collections::FixedMap,
    random::{
        prf::{Domain, Prf, RunKey},
        sample,
    },
    schedule::{
        DiskOpId, Exception, MessageId, Schedule,
        plan::{AxisId, DiskPlan, NetPlan},
    },
    units::{Chance, Ns},
};

/// The injected outcome of one message: whether it is lost, delayed or duplicated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MessageFate {
    /// Whether the message is dropped. A dropped message has no duplicates either.
    pub lost: bool,
    /// The delay of the original message, in nanoseconds.
    pub delay_ns: Ns,
    /// The delays of the duplicates, in nanoseconds. Only the first `copies` elements are used.
    pub copies_ns: [Ns; 3],
    /// The number of duplicates, at most 3.
    pub copies: u8,
    /// The fault axes that made this outcome exceptional, as one bit per `AxisId` in declaration
    /// order. This is only for statistics and does not affect the run. A listed exception does not
    /// record whether its delay came from tail latency or a hold.
    pub axes: u32,
}

/// The numbers of the random values used for one message. Changing them would change every seed's
/// run.
mod draw {
    pub(super) const DELAY: u64 = 0;
    pub(super) const LOSS_HOLD: u64 = 1;
    pub(super) const COPY_TAIL: u64 = 2;
    pub(super) const HOLD_LENGTH: u64 = 3;
    pub(super) const TAIL_LENGTH: u64 = 4;
    pub(super) const COPIES: u64 = 5;
    /// Duplicate `c` uses number `COPY + 2c` to decide whether it is late, and the next number for
    /// its delay.
    pub(super) const COPY: u64 = 6;
    /// The first of the numbers used for a disk operation.
    pub(super) const LATENCY: u64 = 0;
    pub(super) const STALL: u64 = 1;
    pub(super) const STALL_LENGTH: u64 = 2;
}

/// A message outcome that the schedule lists explicitly.
#[derive(Clone, Debug)]
struct ListedMessage {
    lost: bool,
    delay_ns: Option<Ns>,
    copies_ns: [Ns; 3],
    copies: u8,
    used: bool,
}

/// A disk latency or count of surviving writes that the schedule lists explicitly, and whether it
/// has been used.
#[derive(Clone, Copy, Debug)]
struct ListedNumber {
    value: u64,
    used: bool,
}

/// The fixed link and disk latencies that apply after all faults are healed.
#[derive(Clone, Copy, Debug)]
struct HealedLatencies {
    link_ns: Ns,
    disk_ns: Ns,
}

/// A switch to a new run key after a given event.
#[derive(Clone, Copy, Debug)]
struct Redraw {
    after: u64,
    key: RunKey,
    drawn: bool,
}

/// The exceptional outcomes that have occurred, by identity.
#[derive(Clone, Debug, Default)]
struct Record {
    messages: BTreeMap<MessageId, Exception>,
    disks: BTreeMap<DiskOpId, Ns>,
    power: BTreeMap<(u64, u64), u64>,
}

/// The source of injected outcomes for the messages, disk operations and power losses of one run.
#[derive(Clone, Debug)]
pub struct Fates {
    prf: Prf,
    drawn: bool,
    net: NetPlan,
    disk: DiskPlan,
    /// The probability that a block of messages on a link is bad, or `None` if losses are
    /// independent.
    bad_block: Option<Chance>,
    healed: Option<HealedLatencies>,
    listed_messages: FixedMap<MessageId, ListedMessage>,
    listed_disks: FixedMap<DiskOpId, ListedNumber>,
    listed_power: BTreeMap<(u64, u64), ListedNumber>,
    /// Pending key changes in reverse order, so that the next one is last.
    redraws: Vec<Redraw>,
    redrawn: Vec<Redraw>,
    listed: u64,
    applied: u64,
    record: Option<Box<Record>>,
}

/// A hold lasts at least the longest hold divided by this number.
const HOLD_RANGE: u64 = 40;
/// The probability that a message in a bad block is lost, which is three quarters.
const BAD_BLOCK_LOSS: Chance = Chance(3 << 30);

impl Fates {
    /// Creates the source of outcomes for `schedule`. If `record` is set, exceptional outcomes are
    /// recorded so that the schedule can be materialised.
    ///
    /// Listed exceptions do not depend on the schedule's `drawn` flag. If that flag is set, further
    /// exceptions are sampled at random.
    #[must_use]
    pub fn new(schedule: &Schedule, record: bool) -> Self {
        let net = schedule.plan.net.clone();
        // A bad block loses 3/4 of its messages, so `4/3 * loss` of all blocks must be bad.
        let bad = (u64::from(net.loss.0) * 4).div_ceil(3);
        let mut fates = Self {
            prf: Prf::new(schedule.key),
            drawn: schedule.drawn,
            bad_block: (net.loss_burst > 1)
                .then_some(Chance(u32::try_from(bad).unwrap_or(u32::MAX))),
            net,
            disk: schedule.plan.disk.clone(),
            healed: None,
            listed_messages: FixedMap::default(),
            listed_disks: FixedMap::default(),
            listed_power: BTreeMap::new(),
            redraws: Vec::new(),
            redrawn: Vec::new(),
            listed: schedule.exceptions.len() as u64,
            applied: 0,
            record: record.then(Box::default),
        };

        for exception in &schedule.exceptions {
            fates.add_listed(exception);
        }
        fates.redraws.sort_by_key(|redraw| core::cmp::Reverse(redraw.after));
        fates
    }

    fn add_listed(&mut self, exception: &Exception) {
        match exception {
            Exception::Message { id, lost, delay_ns, copies_ns } => {
                let mut listed = ListedMessage {
                    lost: *lost,
                    delay_ns: *delay_ns,
                    copies_ns: [0; 3],
                    copies: copies_ns.len().min(3) as u8,
                    used: false,
                };
                for (slot, copy) in listed.copies_ns.iter_mut().zip(copies_ns) {
                    *slot = *copy;
                }
                self.listed_messages.insert(*id, listed);
            }
            Exception::Disk { id, latency_ns } => {
                self.listed_disks.insert(*id, ListedNumber { value: *latency_ns, used: false });
            }
            Exception::PowerLoss { node, boot, keep } => {
                self.listed_power
                    .insert((*node, *boot), ListedNumber { value: *keep, used: false });
            }
            Exception::Redraw { after, key, drawn } => {
                self.redraws.push(Redraw { after: *after, key: *key, drawn: *drawn });
            }
            // The world performs explicit steps itself.
            _ => {}
        }
    }

    /// Records that event number `event` has finished, and switches to a new run key if the
    /// schedule requests one at this point.
    #[inline]
    pub fn pass(&mut self, event: u64) {
        while self.redraws.last().is_some_and(|redraw| redraw.after == event) {
            self.redraw();
        }
    }

    /// Returns whether the run has switched to a new run key.
    pub(crate) const fn has_redrawn(&self) -> bool {
        !self.redrawn.is_empty()
    }

    #[cold]
    fn redraw(&mut self) {
        let Some(redraw) = self.redraws.pop() else { return };
        self.applied += 1;
        self.redrawn.push(redraw);
        self.prf = Prf::new(redraw.key);

        if redraw.drawn {
            self.drawn = true;
            self.listed_messages.clear();
            self.listed_disks.clear();
            self.listed_power = BTreeMap::new();
        }
    }

    /// Heals the network and the disks for the rest of the run.
    ///
    /// Messages then take `link_ns` and are never lost, disk operations take `disk_ns`, and
    /// applying takes at most `disk_ns` per entry. A power loss keeps no unfinished writes unless
    /// the schedule lists them. The plan's slow node remains slower by its factor.
    pub fn heal(&mut self, link_ns: Ns, disk_ns: Ns) {
        self.healed = Some(HealedLatencies { link_ns, disk_ns });
    }

    /// Returns the injected outcome of message `id`. The send time is currently ignored.
    #[inline]
    pub fn message(&mut self, id: &MessageId, _now: Ns) -> MessageFate {
        if let Some(healed) = self.healed {
            return MessageFate { delay_ns: healed.link_ns, ..MessageFate::default() };
        }

        let identity = self.identity(id);
        let mut fate = MessageFate {
            delay_ns: self.ordinary_delay(identity, draw::DELAY),
            ..MessageFate::default()
        };

        if !self.listed_messages.is_empty() && self.apply_listed(id, &mut fate) {
            self.record_message(id, &fate, true);
        } else if self.drawn {
            self.draw_message(id, identity, &mut fate);
            if fate.axes != 0 {
                self.record_message(id, &fate, false);
            }
        }
        fate
    }

    fn identity(&self, id: &MessageId) -> u64 {
        let head = packed(Domain::MESSAGE, u64::from(id.kind), id.from, id.to);
        self.prf.hash([head, id.term, id.first, id.last, id.nth])
    }

    fn ordinary_delay(&self, identity: u64, number: u64) -> Ns {
        let word = self.prf.draw(identity, number);
        self.net.delay_min_ns.saturating_add(sample::exponential(word, self.net.delay_mean_ns))
    }

    fn draw_message(&self, id: &MessageId, identity: u64, fate: &mut MessageFate) {
        // Each random word decides two faults, one with each of its halves.
        if self.net.loss.0 != 0 || self.net.hold.0 != 0 {
            let word = self.prf.draw(identity, draw::LOSS_HOLD);
            if self.is_lost(id, word as u32) {
                fate.lost = true;
                fate.axes |= bit(AxisId::Loss);
                return;
            }
            if sample::comes_true((word >> 32) as u32, self.net.hold) {
                let word = self.prf.draw(identity, draw::HOLD_LENGTH);
                let shortest = self.net.hold_max_ns / HOLD_RANGE;
                let held = sample::between(word, shortest, self.net.hold_max_ns);
                fate.delay_ns = fate.delay_ns.saturating_add(held);
                fate.axes |= bit(AxisId::Hold);
            }
        }

        if self.net.duplicate.0 != 0 || self.net.tail.0 != 0 {
            let word = self.prf.draw(identity, draw::COPY_TAIL);
            if sample::comes_true((word >> 32) as u32, self.net.tail) {
                let word = self.prf.draw(identity, draw::TAIL_LENGTH);
                let tail = sample::log_uniform(word, self.net.tail_min_ns, self.net.tail_max_ns);
                fate.delay_ns = fate.delay_ns.saturating_add(tail);
                fate.axes |= bit(AxisId::Delay);
            }
            if sample::comes_true(word as u32, self.net.duplicate) {
                self.draw_copies(identity, fate);
            }
        }
    }

    fn is_lost(&self, id: &MessageId, word: u32) -> bool {
        let Some(bad_block) = self.bad_block else {
            return sample::comes_true(word, self.net.loss);
        };

        let block = id.last.saturating_add(id.nth) / u64::from(self.net.loss_burst);
        let block_word =
            self.prf.hash([packed(Domain::LOSS_BURST, 0, id.from, id.to), id.term, block]) as u32;
        sample::comes_true(block_word, bad_block) && sample::comes_true(word, BAD_BLOCK_LOSS)
    }

    fn draw_copies(&self, identity: u64, fate: &mut MessageFate) {
        let copies_max = u64::from(self.net.duplicate_max.clamp(1, 3));
        let copies = 1 + sample::below(self.prf.draw(identity, draw::COPIES), copies_max);
        for copy in 0..copies {
            let number = draw::COPY + 2 * copy;
            let late = self.prf.draw(identity, number) & 1 == 1;
            fate.copies_ns[copy as usize] = if late {
                let word = self.prf.draw(identity, number + 1);
                let late = sample::below(word, self.net.duplicate_late_ns);
                self.net.delay_min_ns.saturating_add(late)
            } else {
                self.ordinary_delay(identity, number + 1)
            };
        }

        fate.copies = copies as u8;
        fate.axes |= bit(AxisId::Duplicate);
    }

    /// Changes `fate` to the outcome that the schedule lists for `id`. Returns whether there is
    /// one.
    fn apply_listed(&mut self, id: &MessageId, fate: &mut MessageFate) -> bool {
        let Some(listed) = self.listed_messages.get_mut(id) else { return false };
        if !listed.used {
            listed.used = true;
            self.applied += 1;
        }

        fate.lost = listed.lost;
        if listed.lost {
            fate.axes = bit(AxisId::Loss);
            return true;
        }

        if let Some(delay_ns) = listed.delay_ns {
            fate.delay_ns = delay_ns;
            fate.axes |= bit(AxisId::Delay);
        }
        if listed.copies > 0 {
            fate.copies = listed.copies;
            fate.copies_ns = listed.copies_ns;
            fate.axes |= bit(AxisId::Duplicate);
        }
        true
    }

    fn record_message(&mut self, id: &MessageId, fate: &MessageFate, listed: bool) {
        let Some(record) = &mut self.record else { return };
        let is_delayed = fate.axes & (bit(AxisId::Delay) | bit(AxisId::Hold)) != 0;
        // A listed exception may specify the ordinary delay. Record it as it was listed.
        let lists_only_delay = listed && !fate.lost && fate.copies == 0;
        record.messages.entry(*id).or_insert_with(|| Exception::Message {
            id: *id,
            lost: fate.lost,
            delay_ns: (is_delayed || lists_only_delay).then_some(fate.delay_ns),
            copies_ns: fate.copies_ns[..usize::from(fate.copies)].to_vec(),
        });
    }

    /// Returns the duration of disk operation `id` in nanoseconds. For an apply operation, this
    /// covers all of its entries.
    #[inline]
    pub fn disk(&mut self, id: &DiskOpId) -> Ns {
        self.disk_with_axes(id).0
    }

    /// Returns the duration of disk operation `id` like [`Fates::disk`], and the kinds of fault
    /// that affected it, as one bit per `AxisId`.
    pub fn disk_with_axes(&mut self, id: &DiskOpId) -> (Ns, u32) {
        let apply = id.kind == DiskOpId::APPLY;
        let entries = if apply { id.last.saturating_sub(id.first).saturating_add(1) } else { 1 };
        let slow = id.node != 0 && id.node == self.disk.slow_node;
        let factor = if slow { u64::from(self.disk.slow_factor.max(1)) } else { 1 };

        if let Some(healed) = self.healed {
            let each =
                if apply { healed.disk_ns.min(self.disk.apply_mean_ns) } else { healed.disk_ns };
            return (each.saturating_mul(entries).saturating_mul(factor), 0);
        }

        if !self.listed_disks.is_empty()
            && let Some(listed) = self.listed_disks.get_mut(id)
        {
            if !listed.used {
                listed.used = true;
                self.applied += 1;
            }
            let latency = listed.value;
            self.record_disk(id, latency);
            return (latency, bit(AxisId::DiskLatency));
        }

        let head = packed(Domain::DISK, u64::from(id.kind), id.node, id.boot);
        let identity = self.prf.hash([head, id.first, id.last, id.nth]);
        let word = self.prf.draw(identity, draw::LATENCY);
        let ordinary = if apply {
            sample::exponential(word, self.disk.apply_mean_ns).saturating_mul(entries)
        } else {
            self.disk
                .latency_min_ns
                .saturating_add(sample::exponential(word, self.disk.latency_mean_ns))
        };
        let ordinary = ordinary.saturating_mul(factor);
        let slow_axis = if slow { bit(AxisId::SlowNode) } else { 0 };

        if !apply && let Some(stall) = self.draw_stall(identity) {
            let latency = ordinary.saturating_add(stall);
            self.record_disk(id, latency);
            return (latency, slow_axis | bit(AxisId::DiskLatency));
        }
        (ordinary, slow_axis)
    }

    /// Returns for how long the disk operation with this `identity` stalls, if it does.
    fn draw_stall(&self, identity: u64) -> Option<Ns> {
        if !self.drawn || self.disk.stall.0 == 0 {
            return None;
        }
        if !sample::comes_true(self.prf.draw(identity, draw::STALL) as u32, self.disk.stall) {
            return None;
        }

        let word = self.prf.draw(identity, draw::STALL_LENGTH);
        Some(sample::log_uniform(word, self.disk.stall_min_ns, self.disk.stall_max_ns))
    }

    fn record_disk(&mut self, id: &DiskOpId, latency: Ns) {
        if let Some(record) = &mut self.record {
            record.disks.insert(*id, latency);
        }
    }

    /// Returns how many of the `unfinished` in-flight writes survive a power loss. The survivors
    /// are always a prefix. Call this at most once per start of a node. Without an exceptional
    /// outcome, the result is 0.
    ///
    /// When outcomes are sampled, the distribution is:
    ///
    /// - 40%: a random prefix survives.
    /// - 25%: a random subset survives, of which only the prefix before the first gap counts.
    /// - 20%: nothing survives.
    /// - 15%: everything survives except a torn last write.
    pub fn power_loss(&mut self, node: u64, boot: u64, unfinished: u64) -> u64 {
        let keep = match self.listed_power.get_mut(&(node, boot)) {
            Some(listed) => {
                if !listed.used {
                    listed.used = true;
                    self.applied += 1;
                }
                listed.value.min(unfinished)
            }
            None if self.drawn && self.healed.is_none() => {
                let identity = self.prf.hash([packed(Domain::POWER_LOSS, 0, node, boot)]);
                let word = self.prf.draw(identity, 1);
                match sample::weighted(self.prf.draw(identity, 0), &[40, 25, 20, 15]) {
                    0 => sample::below(word, unfinished.saturating_add(1)),
                    1 => u64::from(word.trailing_ones()).min(unfinished),
                    2 => 0,
                    _ => unfinished.saturating_sub(1),
                }
            }
            None => 0,
        };

        if keep > 0
            && let Some(record) = &mut self.record
        {
            record.power.insert((node, boot), keep);
        }
        keep
    }

    /// Returns a pseudorandom key that orders simultaneous events of the same class.
    #[must_use]
    #[inline]
    pub fn tie(&self, domain: u64, a: u64, b: u64) -> u64 {
        self.prf.hash([packed(Domain::TIE, domain, 0, 0), a, b])
    }

    /// Returns the seed for the private randomness of `node` during the given boot.
    #[must_use]
    pub fn boot_seed(&self, node: u64, boot: u64) -> u64 {
        self.prf.hash([packed(Domain::BOOT, 0, node, boot)])
    }

    /// Returns a pseudorandom number below `n`, determined by `domain` and `id`. The simulator uses
    /// it to choose targets. `n` must be positive.
    #[must_use]
    pub fn choose(&self, domain: u64, id: u64, n: u64) -> u64 {
        sample::below(self.prf.hash([packed(Domain::TARGET, domain, 0, 0), id]), n)
    }

    /// Returns the exceptional outcomes that have occurred, sorted by identity. The list is empty
    /// unless recording was enabled.
    #[must_use]
    pub fn exceptions(&self) -> Vec<Exception> {
        let Some(record) = &self.record else { return Vec::new() };
        let messages = record.messages.values().cloned();
        let disks = record
            .disks
            .iter()
            .map(|(id, latency_ns)| Exception::Disk { id: *id, latency_ns: *latency_ns });
        let power = record.power.iter().map(|((node, boot), keep)| Exception::PowerLoss {
            node: *node,
            boot: *boot,
            keep: *keep,
        });

        // The outcomes sampled under each new key are now listed, so a replay must not sample them
        // again.
        let redrawn = self.redrawn.iter();
        let redrawn = redrawn.map(|&Redraw { after, key, .. }| Exception::Redraw {
            after,
            key,
            drawn: false,
        });

        messages.chain(disks).chain(power).chain(redrawn).collect()
    }

    /// Returns the number of listed exceptions that have been applied, and the total number listed.
    #[must_use]
    pub fn applied(&self) -> (u64, u64) {
        (self.applied, self.listed)
    }
}

/// Packs the first word of an identity: 8 bits of domain, 8 bits of kind, and 24 bits each for `a`
/// and `b`. Larger values overlap, which is harmless because it only gives some identities the same
/// outcome.
#[inline]
const fn packed(domain: Domain, kind: u64, a: u64, b: u64) -> u64 {
    domain.0 ^ (kind << 8) ^ (a << 16) ^ (b << 40)
}

const fn bit(axis: AxisId) -> u32 {
    1 << axis as u32
}

#[cfg(test)]
mod tests;
