//! A compact representation of one member's role in a configuration.

/// A member's role among the old and the new voters of a configuration, as bit flags, so that
/// counting a quorum need not search the member lists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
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

    /// Returns whether the member is a voter or, in a joint configuration, one of the new voters.
    pub(crate) const fn is_incoming(self) -> bool {
        self.0 & Self::INCOMING != 0
    }

    /// Returns whether the member is one of the old voters of a joint configuration.
    pub(crate) const fn is_outgoing(self) -> bool {
        self.0 & Self::OUTGOING != 0
    }

    /// Returns whether the member is a voter. In a joint configuration, both old and new voters
    /// count.
    pub(crate) const fn is_voter(self) -> bool {
        self.0 & (Self::INCOMING | Self::OUTGOING) != 0
    }

    pub(crate) const fn is_learner(self) -> bool {
        self.is_member() && !self.is_voter()
    }

    pub(crate) const fn is_witness(self) -> bool {
        self.0 & Self::WITNESS != 0
    }

    /// Returns whether the member is a voter with data, and can therefore become leader.
    pub(crate) const fn may_lead(self) -> bool {
        self.is_voter() && !self.is_witness()
    }

    pub(crate) const fn is_member(self) -> bool {
        self.0 & (Self::INCOMING | Self::OUTGOING | Self::LEARNER) != 0
    }
}
