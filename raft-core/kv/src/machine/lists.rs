//! The pages of a list.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Entry, Keyspace, Listing, PAGE_BYTES, Page, writes::footprint};

impl Keyspace {
    /// Returns the first page of `listing` at the current revision.
    pub(super) fn list(&self, listing: &Listing) -> Page {
        self.first_page(listing, self.entries(listing))
    }

    /// Returns the first page of `listing` as it was at `revision`, if this replica still knows that.
    pub(super) fn list_at(&self, listing: &Listing, revision: u64) -> Option<Page> {
        if revision > self.revision()? {
            return None;
        }
        let replaced = self.replaced.since(revision)?;
        let unchanged = self.entries(listing).filter(|entry| entry.item.modified.0 <= revision);
        let unchanged = self.first_page(listing, unchanged);

        let end = unchanged.next.as_ref().or(listing.to.as_ref());
        let is_inside = |key: &Bytes| listing.from <= key && end.is_none_or(|end| key < end);
        let entries = replaced.filter(|entry| is_inside(&entry.key)).chain(&unchanged.entries);
        let by_key: BTreeMap<_, _> = entries.map(|entry| (&entry.key, entry)).collect();

        let Page { entries, next, .. } = self.first_page(listing, by_key.into_values().cloned());
        Some(Page { entries, next: next.or(unchanged.next), revision: Some(revision) })
    }

    fn entries(&self, listing: &Listing) -> impl Iterator<Item = Entry> {
        let items = self.kv.iter_from(&listing.from);
        let inside = items.take_while(|(key, _)| listing.to.as_ref().is_none_or(|to| *key < to));
        inside.map(|(key, item)| self.entry(key, item))
    }

    fn first_page(&self, listing: &Listing, entries: impl Iterator<Item = Entry>) -> Page {
        let limit = listing.limit.min(self.kv.limits().items_max).max(1);

        let mut page = Page { revision: self.revision(), ..Page::default() };
        let mut bytes = 0;
        for mut entry in entries {
            if listing.keys_only {
                entry.item.value = Bytes::new();
                entry.item.meta.clear();
            }
            bytes += footprint(&entry.key, &entry.item.value, &entry.item.meta);

            // The first entry is included whatever its size, so that a listing always advances.
            let is_too_large = bytes > PAGE_BYTES && !page.entries.is_empty();
            if page.entries.len() as u64 == limit || is_too_large {
                page.next = Some(entry.key);
                break;
            }
            page.entries.push(entry);
        }
        page
    }
}
