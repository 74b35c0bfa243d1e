//! What one member is in each half of a configuration.

/// What one member is in each half, as bits: counting must not search lists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Seat(u8);

impl Seat {
    const INCOMING: u8 = 1;
    const OUTGOING: u8 = 2;
    const LEARNER: u8 = 4;
    const WITNESS: u8 = 8;

    pub(crate) fn new(incoming: bool, outgoing: bool, learner: bool, witness: bool) -> Self {
        let bit = |set: bool, bit: u8| if set { bit } else { 0 };
        Self(
            bit(incoming, Self::INCOMING)
                | bit(outgoing, Self::OUTGOING)
                | bit(learner, Self::LEARNER)
                | bit(witness, Self::WITNESS),
        )
    }

    /// Whether the node is a member that stores data, as a voter or as a learner.
    pub(crate) const fn holds_data(self) -> bool {
        self.is_member() && !self.is_witness()
    }

    /// Votes in the only, or while joint the new, half.
    pub(crate) const fn is_incoming(self) -> bool {
        self.0 & Self::INCOMING != 0
    }

    /// Votes in the old half while joint.
    pub(crate) const fn is_outgoing(self) -> bool {
        self.0 & Self::OUTGOING != 0
    }

    /// Votes in either half.
    pub(crate) const fn is_voter(self) -> bool {
        self.0 & (Self::INCOMING | Self::OUTGOING) != 0
    }

    pub(crate) const fn is_witness(self) -> bool {
        self.0 & Self::WITNESS != 0
    }

    /// A voter that holds data, and so may lead.
    pub(crate) const fn may_lead(self) -> bool {
        self.is_voter() && !self.is_witness()
    }

    pub(crate) const fn is_member(self) -> bool {
        self.0 & (Self::INCOMING | Self::OUTGOING | Self::LEARNER) != 0
    }

    pub(crate) const fn bits(self) -> u8 {
        self.0
    }
}
