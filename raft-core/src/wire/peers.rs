//! Negotiation of the wire version with each peer.
//!
//! Every frame advertises the highest version that its sender can decode. A node encodes in
//! `min(own version, peer's version)`. Until it has received a frame from a peer, it uses the
//! oldest version that can fully express the message.
//!
//! A wrong guess, for example after a peer was downgraded, only causes frames to be rejected like
//! lost messages until the peer's next frame corrects it. A downgraded peer, such as a learner, may
//! never send unprompted, so every third frame to an unresponsive peer uses the oldest version.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::{
    message::Envelope,
    types::NodeId,
    wire::{
        decode::{Decoded, Limits, decode_as},
        encode::{Batch, EncodeError},
        error::{DecodeError, Refusal},
        version::{VERSION_MAX, VERSION_MIN},
    },
};

/// One in this many frames to an unresponsive peer uses the oldest version.
const DOWNGRADE_INTERVAL: u32 = 3;

/// The version negotiation state for one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Versions {
    own_max: u8,
    theirs: Option<u8>,
}

impl Versions {
    /// Creates the state for a peer whose version is unknown. `own_max` is the highest version that
    /// this node supports, capped at [`VERSION_MAX`].
    #[must_use]
    pub const fn new(own_max: u8) -> Self {
        let own_max = if own_max > VERSION_MAX { VERSION_MAX } else { own_max };
        Self { own_max, theirs: None }
    }

    /// Returns the version to use for the peer: the highest that both support, or the oldest if the
    /// peer's is unknown.
    #[must_use]
    pub const fn speak(self) -> u8 {
        match self.theirs {
            None => VERSION_MIN,
            Some(theirs) if theirs < self.own_max => theirs,
            Some(_) => self.own_max,
        }
    }

    /// Records the highest version that the peer advertised in a frame. The latest value wins, even
    /// if it is lower.
    pub const fn learn(&mut self, speaks: u8) {
        self.theirs = Some(speaks);
    }
}

/// The version state of one peer from which a frame has been received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
struct PeerVersion {
    peer: NodeId,
    /// The highest version that the peer advertised.
    speaks: u8,
    /// The number of frames started for the peer since its last frame arrived.
    unanswered: u32,
}

/// Encodes and decodes frames, negotiating the wire version with each peer.
///
/// A driver keeps one value for all its connections. See the [module documentation](crate::wire)
/// for an example.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Peers {
    own_max: u8,
    limits: Limits,
    /// The known peers, sorted by id.
    known: Vec<PeerVersion>,
    /// The number of rejected frames, indexed by [`Refusal`].
    refused: Vec<u64>,
}

impl Peers {
    /// The maximum number of peers whose version is remembered. Further peers are treated as
    /// unknown.
    pub const MAX: usize = 4_096;
    /// The number of frames sent to a peer without receiving one, after which every third frame
    /// uses [`VERSION_MIN`].
    pub const PATIENCE: u32 = 8;

    /// Creates a codec that supports wire versions up to `own_max`, capped at [`VERSION_MAX`]. Pass
    /// [`crate::Options::level`].
    #[must_use]
    pub fn new(own_max: u8) -> Self {
        let own_max = own_max.min(VERSION_MAX);
        Self { own_max, limits: Limits::default(), known: Vec::new(), refused: Vec::new() }
    }

    /// Sets the size limits for both decoding and encoding. All nodes should use the same limits.
    #[must_use]
    pub const fn with_limits(mut self, limits: Limits) -> Self {
        self.limits = limits;
        self
    }

    /// Returns the version negotiation state for `peer`.
    #[must_use]
    pub fn versions(&self, peer: NodeId) -> Versions {
        let mut versions = Versions::new(self.own_max);
        if let Ok(at) = self.search(peer)
            && let Some(known) = self.known.get(at)
        {
            versions.learn(known.speaks);
        }
        versions
    }

    /// Returns the position of `peer` in `known`, or the position at which to insert it.
    #[inline]
    fn search(&self, peer: NodeId) -> Result<usize, usize> {
        self.known.binary_search_by_key(&peer, |known| known.peer)
    }

    /// Counts a new frame to `peer` as unanswered, and returns the version to use for it.
    fn begin_frame(&mut self, peer: NodeId) -> u8 {
        let shared = self.versions(peer).speak();
        let found = self.search(peer);
        let Some(known) = found.ok().and_then(|at| self.known.get_mut(at)) else { return shared };
        known.unanswered = known.unanswered.saturating_add(1);

        // Downgrade only some frames, so that entries that the oldest version cannot express still
        // get through.
        if known.unanswered > Self::PATIENCE && known.unanswered.is_multiple_of(DOWNGRADE_INTERVAL)
        {
            VERSION_MIN
        } else {
            shared
        }
    }

    /// Records the highest version that `peer` supports.
    ///
    /// [`Peers::decode`] does this automatically. Call it after a frame was rejected, if the
    /// connection identifies the sender.
    pub fn learn(&mut self, peer: NodeId, speaks: u8) {
        let advertised = PeerVersion { peer, speaks, unanswered: 0 };
        match self.search(peer) {
            Ok(at) => {
                if let Some(known) = self.known.get_mut(at) {
                    *known = advertised;
                }
            }
            Err(at) if self.known.len() < Self::MAX => self.known.insert(at, advertised),
            Err(_) => {}
        }
    }

    /// Forgets the version of `peer`, for example when it has left the group or its connection has
    /// closed.
    pub fn forget(&mut self, peer: NodeId) {
        self.known.retain(|known| known.peer != peer);
    }

    /// Appends a frame with `envelope` to `out`, in the version negotiated with its recipient.
    ///
    /// # Errors
    /// Returns an [`EncodeError`] if that version cannot express the message or the message is too
    /// large. Nothing is appended; treat the message as lost.
    pub fn encode(&mut self, envelope: &Envelope, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        let mut batch = self.batch(envelope.to, out)?;
        batch.push(envelope)?;
        batch.finish()
    }

    /// Starts a frame for `peer` that can carry several envelopes, including those of different
    /// groups.
    ///
    /// # Errors
    /// Currently never fails, because the negotiated version is always supported.
    pub fn batch<'a>(
        &mut self,
        peer: NodeId,
        out: &'a mut Vec<u8>,
    ) -> Result<Batch<'a>, EncodeError> {
        let version = self.begin_frame(peer);
        let batch = Batch::begin(version, self.own_max, out)?;
        let is_unknown = self.search(peer).is_err();
        Ok(batch.within(self.limits).adapting(is_unknown))
    }

    /// Decodes a frame and records its sender's version. Failures are counted in
    /// [`Peers::refused`].
    ///
    /// # Errors
    /// Returns a [`DecodeError`] if the frame is invalid. Drop the frame, and close the connection
    /// if [`DecodeError::loses_the_stream`] is true.
    pub fn decode(&mut self, frame: Bytes) -> Result<Decoded, DecodeError> {
        match decode_as(frame, self.own_max, &self.limits) {
            Ok(decoded) => {
                self.learn(decoded.envelope.from, decoded.speaks);
                Ok(decoded)
            }
            Err(error) => {
                self.refused.resize(Refusal::ALL.len(), 0);
                if let Some(count) = self.refused.get_mut(error.refusal() as usize) {
                    *count = count.saturating_add(1);
                }
                Err(error)
            }
        }
    }

    /// Iterates over the number of rejected frames for each category that has occurred.
    pub fn refused(&self) -> impl Iterator<Item = (Refusal, u64)> + '_ {
        let counts = Refusal::ALL.into_iter().zip(self.refused.iter().copied());
        counts.filter(|(_, count)| *count > 0)
    }
}
