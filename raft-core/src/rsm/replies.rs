//! The cached replies of one session.

use alloc::{collections::VecDeque, vec::Vec};

use bytes::Bytes;

use super::{
    boundary::Boundary,
    codec::{Codec, Reader, codec},
    encoding::Syntax,
    format::Format,
    response::{Refusal, Response},
    state::FIRST_VERSION,
};
use crate::{snapshot::chunk::SnapshotDigest, wire::CursorError};

/// The capacity that a buffer for replies may keep after a large reply has left it.
const IDLE_BYTES_MAX: usize = 4 << 10;

/// The cached result of a session's write.
#[derive(Clone, Copy, Debug)]
pub(super) enum CachedReply {
    /// The command was executed. Contains the length of its encoded reply.
    Reply(u64),
    /// The reply could not be cached. Contains its digest, or 0 if it could not be encoded.
    Lost(u64),
    /// The group skipped the write.
    Skipped,
    /// The command could not be decoded.
    Malformed,
    /// The command needed a higher application version than the group's, or the write was a
    /// tombstone.
    NeedsVersion { needs: u32, version: u32 },
    /// Like `Reply`, but in CBOR, even if the program declares another encoding for version 1.
    CborReply(u64),
}

codec!(enum CachedReply {
    0 Reply(len),
    1 Lost(digest),
    2 Skipped {},
    3 Malformed {},
    4 NeedsVersion { needs, version },
    5 CborReply(len),
});

impl CachedReply {
    /// Returns the cached result for a command that was rejected before it reached the state
    /// machine.
    pub(super) const fn refused(refusal: Refusal) -> Self {
        match refusal {
            Refusal::NeedsVersion { needs, version } => Self::NeedsVersion { needs, version },
            _ => Self::Malformed,
        }
    }

    /// Returns the function that describes a reply in `syntax` by its length.
    #[inline(always)]
    fn in_syntax<M: Format>(syntax: Syntax) -> fn(u64) -> Self {
        if syntax == M::ENCODING.syntax_at(FIRST_VERSION) { Self::Reply } else { Self::CborReply }
    }

    /// Returns the response to a retry. `bytes` is the encoded reply, if this result has one.
    fn response<M: Format>(self, bytes: &[u8], boundary: Boundary) -> Response<M::Reply> {
        let decode = |syntax| {
            let bytes = Bytes::copy_from_slice(bytes);
            let reply = boundary.call(|| M::read_reply_in(syntax, &mut Reader::new(&bytes)).ok());
            reply.flatten().map_or(Response::ReplyLost { digest: 0 }, Response::Replayed)
        };

        match self {
            Self::Reply(_) => decode(M::ENCODING.syntax_at(FIRST_VERSION)),
            Self::CborReply(_) => decode(Syntax::Cbor),
            Self::Lost(digest) => Response::ReplyLost { digest },
            Self::Skipped => Response::Skipped,
            Self::Malformed => Response::Refused(Refusal::Malformed),
            Self::NeedsVersion { needs, version } => {
                Response::Refused(Refusal::NeedsVersion { needs, version })
            }
        }
    }

    /// Returns the response to a retry whose result [`ReplyEncoder::store`] has encoded.
    pub(super) fn replay<M: Format>(stored: &Bytes, boundary: Boundary) -> Response<M::Reply> {
        let mut from = Reader::new(stored);
        let cached = from.read().unwrap_or(Self::Lost(0));
        cached.response::<M>(from.as_slice(), boundary)
    }

    #[inline]
    fn len(self) -> usize {
        let (Self::Reply(len) | Self::CborReply(len)) = self else { return 0 };
        usize::try_from(len).unwrap_or(usize::MAX)
    }
}

/// Encodes replies for the sessions that store them.
#[derive(Clone, Debug)]
pub(super) struct ReplyEncoder {
    /// A reusable buffer.
    scratch: Vec<u8>,
    /// The command has been applied, so a panic in its reply's codec only loses the reply.
    pub(super) boundary: Boundary,
}

impl ReplyEncoder {
    pub(super) const fn new() -> Self {
        Self { scratch: Vec::new(), boundary: Boundary::OPEN }
    }

    /// Encodes `reply` as a [`CachedReply`] followed by its bytes.
    pub(super) fn store<M: Format>(&self, reply: &M::Reply, syntax: Syntax) -> Bytes {
        let mut bytes = Vec::new();
        if self.boundary.call(|| M::write_reply_in(syntax, reply, &mut bytes)) != Some(Ok(())) {
            return CachedReply::Lost(0).to_bytes().into();
        }
        let cached = CachedReply::in_syntax::<M>(syntax)(bytes.len() as u64);
        [cached.to_bytes(), bytes].concat().into()
    }
}

/// The results of a session's writes that its client has not acknowledged. The replies share one
/// buffer, so that caching one rarely allocates.
#[derive(Clone, Debug, Default)]
pub(super) struct Replies {
    /// The serial up to which the client has acknowledged the replies.
    acknowledged: u64,
    /// The results in ascending order of serial, all above `acknowledged`.
    cached: VecDeque<(u64, CachedReply)>,
    /// From offset `start` on, the encoded replies in the order of `cached`.
    bytes: Vec<u8>,
    start: usize,
}

impl Replies {
    pub(super) const fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// Drops the replies up to serial `upto`.
    #[inline]
    pub(super) fn acknowledge(&mut self, upto: u64) {
        if upto > self.acknowledged {
            self.acknowledged = upto;
            self.drop_acknowledged();
        }
    }

    fn drop_acknowledged(&mut self) {
        while let Some(&(serial, cached)) = self.cached.front()
            && serial <= self.acknowledged
        {
            self.start = self.start.saturating_add(cached.len());
            self.cached.pop_front();
        }

        if self.start > self.bytes.len() / 2 {
            self.bytes.drain(..self.start);
            self.start = 0;
            self.bytes.shrink_to(self.bytes.len().saturating_mul(4).max(IDLE_BYTES_MAX));
        }
    }

    /// Whether `serial` is above that of every cached result, as it is unless writes are retried or
    /// reordered.
    #[inline]
    fn is_newest(&self, serial: u64) -> bool {
        self.cached.back().is_none_or(|(last, _)| *last < serial)
    }

    #[inline]
    pub(super) fn contains(&self, serial: u64) -> bool {
        !self.is_newest(serial) && self.position(serial).is_some()
    }

    #[cold]
    fn position(&self, serial: u64) -> Option<usize> {
        self.cached.binary_search_by_key(&serial, |(other, _)| *other).ok()
    }

    /// Returns the offset in `bytes` of the reply at position `at`. Retries concern recent writes, so
    /// this counts from the end.
    fn offset(&self, at: usize) -> usize {
        let later = self.cached.range(at..).map(|(_, cached)| cached.len());
        later.fold(self.bytes.len(), usize::saturating_sub)
    }

    /// Iterates over the serials, each with its result and its encoded reply, if any.
    fn iter(&self) -> impl Iterator<Item = (u64, CachedReply, &[u8])> {
        let mut rest = self.bytes.get(self.start..).unwrap_or_default();
        self.cached.iter().map(move |&(serial, cached)| {
            (serial, cached, rest.split_off(..cached.len()).unwrap_or_default())
        })
    }

    #[cold]
    fn get(&self, serial: u64) -> Option<(CachedReply, &[u8])> {
        let at = self.position(serial)?;
        let (_, cached) = *self.cached.get(at)?;
        Some((cached, self.bytes.get(self.offset(at)..)?.get(..cached.len())?))
    }

    /// Returns the response to a retry of the write `serial`, or `None` if the write is new.
    pub(super) fn replay<M: Format>(
        &self,
        serial: u64,
        boundary: Boundary,
    ) -> Option<Response<M::Reply>> {
        if self.is_newest(serial) {
            return None;
        }

        let (cached, bytes) = self.get(serial)?;
        Some(cached.response::<M>(bytes, boundary))
    }

    /// Caches the reply to a new write, or only its digest if the session's replies would exceed
    /// `bytes_max`.
    #[inline(always)]
    pub(super) fn insert_reply<M: Format>(
        &mut self,
        serial: u64,
        reply: &M::Reply,
        syntax: Syntax,
        bytes_max: u64,
        encoder: &mut ReplyEncoder,
    ) {
        let ReplyEncoder { scratch, boundary } = encoder;
        let used = self.bytes.len().saturating_sub(self.start);
        let cached = CachedReply::in_syntax::<M>(syntax);

        let encoded = boundary.call(|| M::write_reply_in(syntax, reply, scratch));
        if encoded != Some(Ok(())) {
            self.insert(serial, CachedReply::Lost(0), &[]);
        } else if used.saturating_add(scratch.len()) as u64 > bytes_max {
            self.insert(serial, CachedReply::Lost(SnapshotDigest::of(scratch)), &[]);
        } else if self.is_newest(serial) {
            self.bytes.extend_from_slice(scratch);
            self.cached.push_back((serial, cached(scratch.len() as u64)));
        } else {
            self.insert(serial, cached(scratch.len() as u64), scratch);
        }

        scratch.clear();
        scratch.shrink_to(IDLE_BYTES_MAX);
    }

    /// Caches the result of a new write. `bytes` is the encoded reply, if the result has one.
    #[cold]
    pub(super) fn insert(&mut self, serial: u64, cached: CachedReply, bytes: &[u8]) {
        let at = self.cached.partition_point(|(other, _)| *other < serial);
        let offset = self.offset(at);
        self.bytes.splice(offset..offset, bytes.iter().copied());
        self.cached.insert(at, (serial, cached));
    }
}

impl Codec for Replies {
    fn write(&self, out: &mut Vec<u8>) {
        self.acknowledged.write(out);
        (self.cached.len() as u64).write(out);
        for (serial, cached, bytes) in self.iter() {
            serial.write(out);
            cached.write(out);
            out.extend_from_slice(bytes);
        }
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        let mut replies = Self { acknowledged: from.read()?, ..Self::default() };
        for _ in 0..from.read::<u64>()? {
            let (serial, cached): (u64, CachedReply) = from.read()?;
            if serial <= replies.acknowledged || !replies.is_newest(serial) {
                return Err(CursorError::Value);
            }
            replies.bytes.extend_from_slice(&from.take(cached.len())?);
            replies.cached.push_back((serial, cached));
        }
        Ok(replies)
    }
}

#[cfg(test)]
mod tests {
    use alloc::{collections::BTreeMap, vec};

    use super::*;
    use crate::{
        base::rng::mix,
        rsm::{Applying, Machine, Plain},
    };

    struct Echo;

    impl Machine for Echo {
        type Command = Bytes;
        type Reply = Bytes;
        type Query = ();
        type Answer = ();
        fn apply(&mut self, _: &Applying, command: Bytes) -> Bytes {
            command
        }
        fn query(&self, (): ()) {}
    }

    impl Codec for Echo {
        fn write(&self, out: &mut Vec<u8>) {
            ().write(out);
        }
        fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
            from.read().map(|()| Self)
        }
    }

    #[test]
    fn each_retry_gets_its_own_reply_in_any_order_and_after_a_snapshot() {
        const BYTES_MAX: usize = 300;
        let mut replies = Replies::default();
        let mut model = BTreeMap::new();
        let mut encoder = ReplyEncoder::new();
        let mut lost = 0;

        for step in 0..5_000_u64 {
            let serial = replies.acknowledged() + 1 + mix(1, step) % 16;
            assert_eq!(
                replies.replay::<Plain<Echo>>(serial, Boundary::OPEN).as_ref(),
                model.get(&serial)
            );

            if !replies.contains(serial) {
                let reply = Bytes::from(vec![step as u8; mix(2, step) as usize % 90]);
                replies.insert_reply::<Plain<Echo>>(
                    serial,
                    &reply,
                    Syntax::Postcard,
                    BYTES_MAX as u64,
                    &mut encoder,
                );
                let kept = model.values().cloned().filter_map(Response::reply);
                let used: usize =
                    kept.chain([reply.clone()]).map(|reply| reply.to_bytes().len()).sum();
                let digest = SnapshotDigest::of(&reply.to_bytes());
                let fits = used <= BYTES_MAX;
                if !fits {
                    lost += 1;
                }
                let retry =
                    if fits { Response::Replayed(reply) } else { Response::ReplyLost { digest } };
                model.insert(serial, retry);
            }

            replies.acknowledge(replies.acknowledged() + mix(3, step) % 2);
            model.retain(|serial, _| *serial > replies.acknowledged());
            assert!(replies.bytes.len() <= 3 * BYTES_MAX);
            if step % 100 == 0 {
                replies = Replies::from_bytes(&replies.to_bytes().into()).unwrap();
            }
        }

        assert!(lost > 100, "{lost}");
    }
}
