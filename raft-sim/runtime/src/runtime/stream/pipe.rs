//! One direction of a connection.

use std::collections::VecDeque;

use bytes::Bytes;

use super::Link;
use crate::random::stream::Stream;

const SECOND_NS: u64 = 1_000_000_000;

/// On a link with limited bandwidth, a large write arrives in this many packets a second.
const PACKETS_PER_SECOND: u64 = 50;

#[derive(Debug)]
pub(super) enum Packet {
    /// The request for a connection to this address.
    Open(String),
    Accept,
    Data(Bytes),
    /// The orderly end of the stream.
    End,
    Reset,
}

#[derive(Debug, Default)]
pub(super) struct Pipe {
    /// The bytes that wait for room in the buffer.
    pub(super) unsent: VecDeque<Bytes>,
    /// The packets with their times of arrival. A packet never overtakes an earlier one.
    in_flight: VecDeque<(u64, Packet)>,
    buffered_bytes: usize,
    /// The time at which the link has carried all earlier packets.
    busy_until: u64,
    /// Whether the network has a timer for the first packet.
    pub(super) is_scheduled: bool,
}

impl Pipe {
    pub(super) fn push(&mut self, now: u64, packet: Packet, link: &Link, random: &mut Stream) {
        self.busy_until = self.busy_until.max(now);
        if let Packet::Data(bytes) = &packet {
            self.buffered_bytes += bytes.len();
            if let Some(rate) = link.bytes_per_second {
                self.busy_until += bytes.len() as u64 * SECOND_NS / rate.max(1);
            }
        }

        let (min, max) = link.latency_ns;
        self.in_flight.push_back((self.busy_until + random.between(min, max.max(min)), packet));
    }

    /// Sends as many unsent bytes as the buffer has room for, and returns their number.
    pub(super) fn fill(&mut self, now: u64, link: &Link, random: &mut Stream) -> usize {
        let before = self.buffered_bytes;
        let capacity = link.buffer_bytes.max(1);
        let packet_max = link.bytes_per_second.map_or(u64::MAX, |rate| rate / PACKETS_PER_SECOND);

        while self.buffered_bytes < capacity
            && let Some(mut bytes) = self.unsent.pop_front()
        {
            let mut len = packet_max.min(bytes.len().min(capacity - self.buffered_bytes) as u64);
            if link.split_one_in > 0 && random.one_in(1, link.split_one_in) {
                len = random.below(len);
            }
            if len.max(1) < bytes.len() as u64 {
                self.unsent.push_front(bytes.split_off(len.max(1) as usize));
            }
            self.push(now, Packet::Data(bytes), link, random);
        }

        self.buffered_bytes - before
    }

    /// Marks the first packet as scheduled and returns its time, unless it has a timer already.
    pub(super) fn schedule(&mut self) -> Option<u64> {
        if self.is_scheduled {
            return None;
        }

        let (at, _) = self.in_flight.front()?;
        self.is_scheduled = true;
        Some(*at)
    }

    /// Removes the first packet if it has arrived.
    pub(super) fn pop(&mut self, now: u64) -> Option<Packet> {
        let (at, _) = self.in_flight.front()?;
        if *at > now {
            return None;
        }

        let (_, packet) = self.in_flight.pop_front()?;
        if let Packet::Data(bytes) = &packet {
            self.buffered_bytes -= bytes.len();
        }
        Some(packet)
    }

    /// Loses everything that has not arrived.
    pub(super) fn clear(&mut self) {
        *self = Self { is_scheduled: self.is_scheduled, ..Self::default() };
    }
}
