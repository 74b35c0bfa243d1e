//! Partitions: sets of directed links that are cut together and healed together.
//!
//! A partition's shape is resolved to concrete links when it starts. Healing it therefore restores
//! exactly those links, even if the leader has changed in the meantime.

use super::link::Links;

/// The links cut by each partition, indexed by partition number.
#[derive(Debug, Default)]
pub(crate) struct Cuts {
    partitions: Vec<Vec<(u8, u8)>>,
}

impl Cuts {
    /// Cuts the links in `pairs`. Returns the partition number to pass to [`Cuts::end`].
    pub(crate) fn begin(
        &mut self,
        links: &mut Links,
        pairs: Vec<(u8, u8)>,
        drop_below: u64,
    ) -> u32 {
        for &(from, to) in &pairs {
            links.cut(usize::from(from), usize::from(to), drop_below);
        }
        self.partitions.push(pairs);
        (self.partitions.len() - 1) as u32
    }

    /// Heals partition `number`. Does nothing if it has already been healed.
    pub(crate) fn end(&mut self, links: &mut Links, number: u32) {
        if let Some(pairs) = self.partitions.get_mut(number as usize) {
            for (from, to) in core::mem::take(pairs) {
                links.join(usize::from(from), usize::from(to));
            }
        }
    }
}

/// Returns all links to and from `node` in a network of `nodes` nodes.
pub fn all_links_of(node: usize, nodes: usize) -> Vec<(u8, u8)> {
    (0..nodes)
        .filter(|other| *other != node)
        .flat_map(|other| [(node as u8, other as u8), (other as u8, node as u8)])
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn healing_a_partition_is_idempotent() {
        let mut links = Links::new(3);
        let mut cuts = Cuts::default();
        let number = cuts.begin(&mut links, all_links_of(1, 3), 0);
        assert!(links.is_cut(0, 1));
        assert!(links.is_cut(1, 2));
        assert!(!links.is_cut(0, 2));

        cuts.end(&mut links, number);
        cuts.end(&mut links, number);
        assert!(!links.is_cut(0, 1));
    }

    #[test]
    fn healing_an_unknown_partition_does_not_panic() {
        Cuts::default().end(&mut Links::new(3), 99);
    }
}
