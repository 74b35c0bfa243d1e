//! The table that binds each incarnation of a peer to the one disk that was first seen under it.
//!
//! A driver chooses incarnations, and may reuse one after a wipe. The id of a disk is random, so a
//! second id under one incarnation reveals the wipe. Bindings only accumulate, and two different
//! ones merge into a binding that admits neither disk, so members may exchange them in any order.

use alloc::{sync::Arc, vec::Vec};
use core::{fmt, ops::Deref};

use crate::{
    base::{identity::mint, rng::mix},
    membership::configuration::Configuration,
    message::DiskBinding,
    types::{BootId, DiskId, Incarnation, Instant, NodeId},
};

/// The salt of the hash that yields a disk id.
const DISK_ID_SALT: u64 = u64::from_be_bytes(*b"disk id\0");

/// The number of bindings that a full table has to spare for former members and incarnations.
const FORMER_MIN: usize = 8;

/// The maximum number of bindings in a table or a message.
pub(crate) const BINDINGS_MAX: usize =
    2 * Configuration::VOTERS_MAX + Configuration::LEARNERS_MAX + FORMER_MIN;

impl DiskId {
    /// Derives the id of a new disk from its first boot.
    pub(crate) fn of_boot(boot_id: BootId, seed: u64, now: Instant) -> Self {
        Self::derive([seed, boot_id.0, now.0])
    }

    /// Returns the id that a new disk stores with its first term, at the time `now`.
    ///
    /// A driver may count its boots, have a fixed seed and start its clock at 0. Only this later
    /// time then tells its disks apart.
    pub(crate) fn at_first_term(self, now: Instant) -> Self {
        if self.0 > Self::CONTESTED.0 { Self::derive([u64::from(self.0), now.0]) } else { self }
    }

    /// The id has only half of the hash, so it does not reveal the seed.
    fn derive(words: impl IntoIterator<Item = u64>) -> Self {
        let id = (mint(DISK_ID_SALT, words) >> 32) as u32;
        Self(id.max(Self::CONTESTED.0.saturating_add(1)))
    }

    /// Returns whether `disk` may act under an incarnation that is bound to this id.
    ///
    /// Only a new disk has a random id. Any other may be the bound disk at protocol level 0, which
    /// cannot state an id, or after a move to a store that did not keep the id.
    pub(crate) fn admits(self, disk: Self) -> bool {
        [self, Self::NONE, Self::INHERITED].contains(&disk)
    }

    /// Returns what a binding to this id becomes once a binding to `other` is known too.
    fn merged(self, other: Self) -> Self {
        if self == Self::INHERITED || self.admits(other) { self } else { Self::CONTESTED }
    }
}

/// The bindings that a node knows, oldest first. Allocated lazily, because a group whose disks have
/// no ids needs none.
///
/// Clones share the list, because each write of the hard state clones it.
#[derive(Clone, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(from = "Vec<DiskBinding>", into = "Vec<DiskBinding>"))]
pub(crate) struct Bindings(Option<Arc<Vec<DiskBinding>>>);

impl Deref for Bindings {
    type Target = [DiskBinding];

    fn deref(&self) -> &[DiskBinding] {
        self.0.as_deref().map_or(&[], Vec::as_slice)
    }
}

impl From<Vec<DiskBinding>> for Bindings {
    fn from(list: Vec<DiskBinding>) -> Self {
        Self((!list.is_empty()).then(|| Arc::new(list)))
    }
}

impl From<Bindings> for Vec<DiskBinding> {
    fn from(bindings: Bindings) -> Self {
        bindings.to_vec()
    }
}

impl fmt::Debug for Bindings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Bindings").field(&&**self).finish()
    }
}

impl Bindings {
    pub(crate) const fn new() -> Self {
        Self(None)
    }

    pub(crate) fn get(&self, node: NodeId, incarnation: Incarnation) -> Option<DiskId> {
        find(self, node, incarnation)
    }

    /// Returns whether [`Bindings::add`] would change nothing.
    pub(crate) fn contains(&self, binding: DiskBinding) -> bool {
        covers(self, binding)
    }

    /// Merges `binding` into the table. A full table drops its oldest binding that `configuration`
    /// does not need.
    pub(crate) fn add(&mut self, binding: DiskBinding, configuration: &Configuration) {
        let DiskBinding { node, incarnation, disk } = binding;
        let mut list = self.to_vec();
        if let Some(known) = list.iter_mut().find(|known| known.is_of(node, incarnation)) {
            known.disk = known.disk.merged(disk);
        } else {
            if list.len() >= BINDINGS_MAX
                && let Some(at) = list.iter().position(|old| !self.is_current(*old, configuration))
            {
                list.remove(at);
            }
            list.push(binding);
        }
        *self = list.into();
    }

    /// Returns the bindings to send to `peer`: those of the members, and all of its own, from which
    /// it can tell that it was wiped.
    pub(crate) fn for_peer(&self, peer: NodeId, configuration: &Configuration) -> Vec<DiskBinding> {
        let is_wanted = |binding: &DiskBinding| {
            binding.node == peer || self.is_current(*binding, configuration)
        };
        self.iter().copied().filter(is_wanted).collect()
    }

    /// Returns whether the list `theirs` of `peer` has all that this table knows of other members.
    pub(crate) fn is_known_to(
        &self,
        peer: NodeId,
        theirs: &[DiskBinding],
        configuration: &Configuration,
    ) -> bool {
        self.iter().all(|binding| {
            binding.node == peer
                || !self.is_current(*binding, configuration)
                || covers(theirs, *binding)
        })
    }

    /// Returns whether `binding` is of a member's incarnation. If the configuration lists none for
    /// that member, the highest one counts.
    fn is_current(&self, binding: DiskBinding, configuration: &Configuration) -> bool {
        let DiskBinding { node, incarnation, .. } = binding;
        let is_newer = |other: &DiskBinding| other.node == node && other.incarnation > incarnation;
        match configuration.incarnation(node) {
            Incarnation::NONE => configuration.is_member(node) && !self.iter().any(is_newer),
            listed => listed == incarnation,
        }
    }

    /// Returns a hash by which the write queue notices a change without copying the table.
    pub(crate) fn digest(&self) -> u64 {
        let words = |it: &DiskBinding| [it.node.0, it.incarnation.0, u64::from(it.disk.0)];
        self.iter().flat_map(words).fold(0, mix)
    }
}

/// Returns the disk to which `bindings` bind an incarnation of `node`.
pub(crate) fn find(
    bindings: &[DiskBinding],
    node: NodeId,
    incarnation: Incarnation,
) -> Option<DiskId> {
    bindings.iter().find(|binding| binding.is_of(node, incarnation)).map(|binding| binding.disk)
}

fn covers(bindings: &[DiskBinding], binding: DiskBinding) -> bool {
    find(bindings, binding.node, binding.incarnation)
        .is_some_and(|known| known.merged(binding.disk) == known)
}

impl DiskBinding {
    /// Returns whether this names both an incarnation and a disk.
    pub(crate) fn is_complete(&self) -> bool {
        self.incarnation != Incarnation::NONE && self.disk != DiskId::NONE
    }

    fn is_of(&self, node: NodeId, incarnation: Incarnation) -> bool {
        (self.node, self.incarnation) == (node, incarnation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn binding(node: u64, incarnation: u64, disk: u32) -> DiskBinding {
        DiskBinding {
            node: NodeId(node),
            incarnation: Incarnation(incarnation),
            disk: DiskId(disk),
        }
    }

    #[test]
    fn two_disks_under_one_incarnation_are_both_refused() {
        let members = Configuration::new([NodeId(1), NodeId(2)]).unwrap();
        let mut table = Bindings::new();
        table.add(binding(2, 1, 70), &members);
        table.add(binding(2, 1, DiskId::INHERITED.0), &members);
        assert_eq!(table.get(NodeId(2), Incarnation(1)), Some(DiskId(70)));

        table.add(binding(2, 1, 71), &members);
        let bound = table.get(NodeId(2), Incarnation(1)).unwrap();
        assert!(!bound.admits(DiskId(70)) && !bound.admits(DiskId(71)));
        assert!(table.contains(binding(2, 1, 70)) && table.contains(binding(2, 1, 71)));
    }

    #[test]
    fn a_full_table_keeps_its_members() {
        let members = Configuration::new([NodeId(1), NodeId(2), NodeId(3)]).unwrap();
        let mut table = Bindings::new();
        table.add(binding(2, 1, 70), &members);
        for number in 1..=BINDINGS_MAX as u64 {
            table.add(binding(3, number, 80), &members);
            table.add(binding(100 + number, 1, 90), &members);
        }

        assert_eq!(table.len(), BINDINGS_MAX);
        let current = [binding(2, 1, 70), binding(3, BINDINGS_MAX as u64, 80)];
        assert_eq!(table.for_peer(NodeId(1), &members), current);
    }
}
