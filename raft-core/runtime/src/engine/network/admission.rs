//! Decides when the requests of one client connection are passed to their groups.
//!
//! A small request can have a response of a whole frame, and its size is known only when it exists.
//! The memory for responses is therefore bounded by the number of reads and commands in flight. That
//! number is a window, which grows while responses are small and shrinks when one is large.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::{Index, IndexMut},
};

use bytes::BytesMut;
use raft_core::{
    GroupId, Instant,
    client::{Answer, protocol::Operate},
    rsm::Write,
};

use super::{
    SMALL_BYTES,
    frame::{self, UntypedFrame, kind, variant},
    reservations::Reservations,
    routed::Route,
};

/// The bytes of responses that a full window is meant to produce.
const WINDOW_BYTES: usize = 4 << 20;
const WINDOW_MIN: usize = 2;
const WINDOW_FIRST: usize = 16;
/// The largest windows, which bound the memory if responses suddenly become large. Writes need the
/// larger one, because they wait for disks.
const WINDOW_MAX: ByKind<usize> = ByKind([256, 4_096]);
/// The number of windows that all groups of a connection may fill together. One stalled group
/// therefore does not block the others.
const WINDOWS_PER_CONNECTION: usize = 4;
/// The expected size of a response until there has been one.
const FIRST_RESPONSE_BYTES: usize = 1 << 20;
/// The memory that a waiting request needs in addition to its frame.
const OVERHEAD_BYTES: usize = 128;
/// The time after which a request stops counting, so that lost responses cannot block a connection.
const IN_FLIGHT_NS: u64 = 10_000_000_000;
/// The time after which a queue that has not advanced counts as stalled.
const STALL_NS: u64 = 500_000_000;

/// Reads and writes have separate windows, because the size of one's responses says nothing about
/// the other's.
#[derive(Clone, Copy)]
enum Kind {
    Read,
    Write,
}

#[derive(Default)]
struct ByKind<T>([T; 2]);

impl<T> Index<Kind> for ByKind<T> {
    type Output = T;

    fn index(&self, kind: Kind) -> &T {
        &self.0[kind as usize]
    }
}

impl<T> IndexMut<Kind> for ByKind<T> {
    fn index_mut(&mut self, kind: Kind) -> &mut T {
        &mut self.0[kind as usize]
    }
}

/// Matches a response with its request. One response ends all attempts of a call.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    group: Option<GroupId>,
    channel: u64,
    call: u64,
}

#[derive(Clone, Copy)]
struct Request {
    key: Key,
    kind: Kind,
    /// The number of commands in a batch, or else 1.
    weight: usize,
    is_retry: bool,
}

struct InFlight {
    kind: Kind,
    weight: usize,
    reserved_bytes: usize,
    admitted_at: Instant,
}

struct Window {
    size: usize,
    in_flight: usize,
    latest_response_bytes: usize,
}

impl Default for Window {
    fn default() -> Self {
        Self { size: WINDOW_FIRST, in_flight: 0, latest_response_bytes: FIRST_RESPONSE_BYTES }
    }
}

/// The requests for one group, which are admitted in their order of arrival.
#[derive(Default)]
struct Queue {
    in_flight: ByKind<usize>,
    waiting: VecDeque<(Request, BytesMut)>,
    /// The number of requests that have left `waiting`.
    popped: usize,
    /// When a request last left `waiting`, or entered it as the only one.
    advanced_at: Instant,
    /// Whether new requests are [shed](Admission::shed_stalled), until the queue advances.
    is_shedding: bool,
    reserved_bytes: usize,
}

/// The memory that a connection may use for further responses.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Room {
    None,
    /// Only a few small responses fit for each group.
    Small,
    /// Like `One` for the groups that are below their share of the reservations, and otherwise `Small`.
    Share,
    /// A few small responses fit for each group, or a single one of any size.
    One,
    Plenty,
}

#[derive(Default)]
pub(super) struct Admission {
    windows: ByKind<Window>,
    in_flight: BTreeMap<Key, InFlight>,
    queues: BTreeMap<Option<GroupId>, Queue>,
    /// The groups with waiting requests, which take turns.
    turns: VecDeque<Option<GroupId>>,
    /// For each waiting request, the number of earlier ones in the history of its queue.
    positions: BTreeMap<Key, usize>,
    waiting_bytes: usize,
    reserved_bytes: usize,
}

impl Admission {
    pub(super) fn has_waiting(&self) -> bool {
        !self.turns.is_empty()
    }

    pub(super) const fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    /// Returns the expected size of the responses to all requests in flight.
    pub(super) const fn reserved_bytes(&self) -> usize {
        self.reserved_bytes
    }

    /// Returns `frame` if it may be handled now. Otherwise queues the request for [`Admission::pop`].
    pub(super) fn offer(
        &mut self,
        now: Instant,
        frame: BytesMut,
        room: Room,
        reservations: &mut Reservations,
    ) -> Option<BytesMut> {
        let Some(request) = parse_request(&frame) else { return Some(frame) };
        // The group recognises the retry of a request that it has, and may send no second response.
        if request.is_retry && self.in_flight.contains_key(&request.key) {
            return Some(frame);
        }

        let queue = self.queues.get(&request.key.group);
        if queue.is_none_or(|queue| queue.waiting.is_empty())
            && self.fits(request, room, reservations)
        {
            self.admit(now, request, reservations);
            return Some(frame);
        }

        // A slice would keep the whole receive buffer alive.
        let frame = if frame.len() <= SMALL_BYTES { BytesMut::from(&frame[..]) } else { frame };
        self.enqueue(now, request, frame);
        None
    }

    fn enqueue(&mut self, now: Instant, request: Request, mut frame: BytesMut) {
        let queue = self.queues.entry(request.key.group).or_default();
        if queue.is_shedding {
            shed(&mut frame);
        }
        self.waiting_bytes += frame.len() + OVERHEAD_BYTES;

        // A client follows a redirect only for its latest attempt, so the retry takes the place.
        if request.is_retry
            && let Some(position) = self.positions.get(&request.key)
            && let Some((_, earlier)) = queue.waiting.get_mut(position - queue.popped)
        {
            self.waiting_bytes -= earlier.len() + OVERHEAD_BYTES;
            *earlier = frame;
            return;
        }

        if queue.waiting.is_empty() {
            queue.advanced_at = now;
            self.turns.push_back(request.key.group);
        }
        self.positions.insert(request.key, queue.popped + queue.waiting.len());
        queue.waiting.push_back((request, frame));
    }

    /// Frees the memory of the requests that wait for stalled named groups, so that the connection can
    /// be read again for other groups. When its turn comes, the client is asked to repeat each one.
    pub(super) fn shed_stalled(&mut self, now: Instant) {
        for (group, queue) in &mut self.queues {
            let is_stalled = !queue.waiting.is_empty() && now.since(queue.advanced_at) >= STALL_NS;
            if group.is_none() || !is_stalled {
                continue;
            }

            queue.is_shedding = true;
            for (_, frame) in &mut queue.waiting {
                self.waiting_bytes -= frame.len();
                shed(frame);
                self.waiting_bytes += frame.len();
            }
        }
    }

    /// Returns a waiting request that may be handled now, or the response to one that was shed.
    pub(super) fn pop(
        &mut self,
        now: Instant,
        room: Room,
        reservations: &mut Reservations,
    ) -> Option<BytesMut> {
        let first = |group| self.queues.get(group)?.waiting.front();
        let is_ready = |group| {
            first(group).is_some_and(|(request, _)| self.fits(*request, room, reservations))
        };
        let turn = self.turns.iter().position(is_ready)?;
        let group = self.turns.remove(turn)?;

        let queue = self.queues.get_mut(&group)?;
        let (request, frame) = queue.waiting.pop_front()?;
        queue.popped += 1;
        queue.advanced_at = now;
        queue.is_shedding = false;
        if queue.waiting.is_empty() {
            queue.waiting.shrink_to_fit();
        } else {
            self.turns.push_back(group);
        }
        self.positions.remove(&request.key);
        self.waiting_bytes -= frame.len() + OVERHEAD_BYTES;

        self.admit(now, request, reservations);
        Some(frame)
    }

    fn fits(&self, request: Request, room: Room, reservations: &Reservations) -> bool {
        let window = &self.windows[request.kind];
        let queue = self.queues.get(&request.key.group);
        let reserved_bytes = queue.map_or(0, |queue| queue.reserved_bytes);

        let is_small = reserved_bytes + window.latest_response_bytes <= SMALL_BYTES;
        let is_alone = reserved_bytes == 0;
        let has_memory = match room {
            Room::None => false,
            Room::Small => is_small,
            Room::Share => is_small || is_alone && reservations.is_below_share(request.key.group),
            Room::One => is_small || is_alone,
            Room::Plenty => true,
        };

        has_memory
            && window.in_flight < WINDOWS_PER_CONNECTION * window.size
            && queue.is_none_or(|queue| queue.in_flight[request.kind] < window.size)
            && !self.in_flight.contains_key(&request.key)
    }

    fn admit(&mut self, now: Instant, request: Request, reservations: &mut Reservations) {
        let Request { key, kind, weight, .. } = request;
        let window = &mut self.windows[kind];
        let reserved_bytes = window.latest_response_bytes;

        window.in_flight += weight;
        let queue = self.queues.entry(key.group).or_default();
        queue.in_flight[kind] += weight;
        queue.reserved_bytes += reserved_bytes;
        reservations.add(key.group, reserved_bytes);
        self.reserved_bytes += reserved_bytes;
        self.in_flight.insert(key, InFlight { kind, weight, reserved_bytes, admitted_at: now });
    }

    /// Records that the response `frame` is being sent.
    pub(super) fn on_response(&mut self, frame: &[u8], reservations: &mut Reservations) {
        let (route, inner) = Route::split(frame);
        let (key, results) = if let Some((tag, results)) = frame::response_head(inner) {
            (key(route, tag.call.0), results)
        } else if let (Some(kind::OPERATED), body) = frame::split(inner)
            && let Ok(number) = postcard::from_bytes(body)
        {
            (key(route, number), 1)
        } else {
            return;
        };

        let Some(kind) = self.release(key, reservations) else { return };
        // A redirect, for example, says nothing about the size of the results.
        if results == 0 {
            return;
        }

        let mut wanted = self.windows[kind].size;
        if self.has_waiting() {
            wanted += results;
        }
        let window = &mut self.windows[kind];
        let fitting = WINDOW_BYTES / frame.len().div_ceil(results);
        window.size = wanted.min(fitting).clamp(WINDOW_MIN, WINDOW_MAX[kind]);
        window.latest_response_bytes = frame.len();
    }

    fn release(&mut self, key: Key, reservations: &mut Reservations) -> Option<Kind> {
        let InFlight { kind, weight, reserved_bytes, .. } = self.in_flight.remove(&key)?;
        self.windows[kind].in_flight -= weight;
        self.reserved_bytes -= reserved_bytes;
        reservations.remove(key.group, reserved_bytes);

        let queue = self.queues.get_mut(&key.group)?;
        queue.in_flight[kind] -= weight;
        queue.reserved_bytes -= reserved_bytes;
        if queue.in_flight.0 == [0, 0] && queue.waiting.is_empty() {
            self.queues.remove(&key.group);
        }
        Some(kind)
    }

    /// Stops counting the requests that have been in flight for too long.
    pub(super) fn expire(&mut self, now: Instant, reservations: &mut Reservations) {
        let old = self
            .in_flight
            .iter()
            .filter(|(_, request)| now.since(request.admitted_at) >= IN_FLIGHT_NS);
        let old: Vec<Key> = old.map(|(key, _)| *key).collect();
        for key in old {
            self.release(key, reservations);
        }
    }

    /// Gives up the reservations of a connection that has ended.
    pub(super) fn end(self, reservations: &mut Reservations) {
        for (group, queue) in self.queues {
            reservations.remove(group, queue.reserved_bytes);
        }
    }
}

/// Returns `None` for a frame that never waits. Such a frame has a small response, and may be urgent,
/// like a session's keep-alive.
fn parse_request(frame: &[u8]) -> Option<Request> {
    let (route, inner) = Route::split(frame);
    if let (Some(kind::OPERATE), body) = frame::split(inner) {
        let (number, operation) = postcard::from_bytes(body).ok()?;
        let request =
            Request { key: key(route, number), kind: Kind::Read, weight: 1, is_retry: false };
        return matches!(operation, Operate::Piece(..)).then_some(request);
    }

    let (tag, request, rest) = frame::request_head(inner)?;
    let (kind, weight) = match request {
        variant::WRITE => match postcard::from_bytes(rest).ok()? {
            variant::BATCH => {
                let Ok(Write::<()>::Batch { commands, .. }) = postcard::from_bytes(rest) else {
                    return None;
                };
                (Kind::Write, commands.len().max(1))
            }
            write if variant::COMMANDS.contains(&write) => (Kind::Write, 1),
            _ => return None,
        },
        variant::CHANGE | variant::MEMBERS | variant::AWAIT_EVENTS => return None,
        _ => (Kind::Read, 1),
    };
    Some(Request { key: key(route, tag.call.0), kind, weight, is_retry: tag.attempt > 1 })
}

/// Replaces a large request for a named group with the response that makes the client repeat it.
fn shed(request: &mut BytesMut) {
    if request.len() > OVERHEAD_BYTES
        && let (Some(route), inner) = Route::split(request)
        && let Some(tag) = frame::tag(inner, kind::ASK)
        && let Ok(response) = UntypedFrame::Answer(tag, Answer::Busy.into()).encode(usize::MAX)
    {
        *request = route.wrap(&response)[..].into();
    }
}

fn key(route: Option<Route>, call: u64) -> Key {
    let channel = route.map_or(0, |route| route.channel);
    Key { group: route.map(|route| route.group), channel, call }
}

#[cfg(test)]
mod tests {
    use raft_core::{
        LogIndex, ReadRequest,
        client::{self, CallId, Tag, protocol::Frame},
        rsm::{Response, SessionId},
    };

    use super::*;

    type TestFrame = Frame<(), (), (), String>;

    const START: Instant = Instant(0);

    fn routed(group: u64, frame: &TestFrame) -> Vec<u8> {
        Route { group: GroupId(group), channel: 1 }.wrap(&frame.encode(usize::MAX).unwrap())
    }

    fn read(group: u64, call: u64, attempt: u32) -> BytesMut {
        let request = client::Request::Read(ReadRequest::default(), ());
        routed(group, &Frame::Ask(Tag { call: CallId(call), attempt }, request.into()))[..].into()
    }

    fn answer(call: u64, bytes: usize) -> Vec<u8> {
        let answer = Answer::Read { answer: "x".repeat(bytes), index: LogIndex(1) };
        routed(1, &Frame::Answer(Tag { call: CallId(call), attempt: 1 }, answer.into()))
    }

    /// Returns a connection that has received `count` reads for group 1.
    fn with_reads(count: u64, reservations: &mut Reservations) -> Admission {
        let mut admission = Admission::default();
        for call in 0..count {
            let admitted = admission.offer(START, read(1, call, 1), Room::Plenty, reservations);
            assert_eq!(admitted.is_some(), call < WINDOW_FIRST as u64);
        }
        admission
    }

    #[test]
    fn the_window_grows_with_small_responses_and_shrinks_with_large_ones() {
        let reservations = &mut Reservations::default();
        let mut admission = with_reads(1_000, reservations);
        let mut respond = |calls: std::ops::Range<u64>, bytes| {
            calls.for_each(|call| admission.on_response(&answer(call, bytes), reservations));
            std::iter::from_fn(|| admission.pop(START, Room::Plenty, reservations)).count()
        };

        assert_eq!(respond(0..16, 10), 32);
        assert_eq!(respond(16..48, 10), 64);
        assert_eq!(respond(48..112, 1_000_000), 4);
    }

    #[test]
    fn each_command_of_a_batch_counts() {
        let reservations = &mut Reservations::default();
        let mut admission = Admission::default();
        let tag = |call| Tag { call: CallId(call), attempt: 1 };
        for call in 0..10 {
            let commands = vec![(); 8];
            let write =
                Write::Batch { session: SessionId(1), serial: 1, acknowledged: 0, commands };
            let frame = routed(1, &Frame::Ask(tag(call), client::Request::Write(write).into()));
            let admitted = admission.offer(START, frame[..].into(), Room::Plenty, reservations);
            assert_eq!(admitted.is_some(), call < 2);
        }

        let responses = vec![Response::Reply(()); 8];
        let answer = Answer::Batch { responses, window: 64, is_rest_unknown: false };
        admission.on_response(&routed(1, &Frame::Answer(tag(0), answer.into())), reservations);
        let admitted = std::iter::from_fn(|| admission.pop(START, Room::Plenty, reservations));
        assert_eq!(admitted.count(), 2);
    }

    #[test]
    fn a_stalled_group_does_not_block_another() {
        let reservations = &mut Reservations::default();
        let mut admission = with_reads(100, reservations);
        for (group, room) in [(2, Room::Plenty), (3, Room::One), (4, Room::Share)] {
            assert!(admission.offer(START, read(group, 0, 1), room, reservations).is_some());
        }

        let mut other = Admission::default();
        assert!(other.offer(START, read(1, 0, 1), Room::Share, reservations).is_none());
        admission.end(reservations);
        assert!(other.pop(START, Room::Share, reservations).is_some());
    }

    #[test]
    fn a_retry_replaces_the_waiting_attempt() {
        let reservations = &mut Reservations::default();
        let mut admission = with_reads(17, reservations);
        assert!(admission.offer(START, read(1, 16, 2), Room::Plenty, reservations).is_none());

        (0..16).for_each(|call| admission.on_response(&answer(call, 10), reservations));
        assert_eq!(admission.pop(START, Room::None, reservations), None);
        assert_eq!(admission.pop(START, Room::Plenty, reservations), Some(read(1, 16, 2)));
        assert_eq!(admission.pop(START, Room::Plenty, reservations), None);
        assert_eq!(admission.waiting_bytes(), 0);
    }

    #[test]
    fn a_statement_of_the_interface_ends_a_request() {
        let reservations = &mut Reservations::default();
        let mut admission = with_reads(17, reservations);
        let tag = Tag { call: CallId(0), attempt: 1 };
        let response = frame::Control::Interface(tag, bytes::Bytes::new()).encode();

        admission
            .on_response(&Route { group: GroupId(1), channel: 1 }.wrap(&response), reservations);
        assert_eq!(admission.pop(START, Room::Plenty, reservations), Some(read(1, 16, 1)));
    }

    #[test]
    fn lost_responses_do_not_block_a_connection_forever() {
        let reservations = &mut Reservations::default();
        let mut admission = with_reads(17, reservations);
        admission.expire(START.plus(IN_FLIGHT_NS - 1), reservations);
        assert_eq!(admission.pop(START, Room::Plenty, reservations), None);

        admission.expire(START.plus(IN_FLIGHT_NS), reservations);
        assert_eq!(admission.reserved_bytes(), 0);
        assert_eq!(admission.pop(START, Room::Plenty, reservations), Some(read(1, 16, 1)));
    }
}
