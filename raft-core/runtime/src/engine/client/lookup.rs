//! Finds out whether the group of a handle exists, after a host has reported that it does not know it.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use raft_core::Instant;

use crate::{Error, request::port::Port};

/// The most lookups of one process at a time. The hosts repeat their reports, so the others are only delayed.
const LOOKUPS_MAX: usize = 64;

/// Counts the lookups in progress, each of which holds a clone.
#[derive(Clone, Default)]
pub(super) struct Lookups(Arc<()>);

/// The finding that a group does not exist.
pub(super) struct Absence {
    /// When the lookup began. The group may have been created before a later call.
    since: Instant,
    pub(super) error: Error,
}

impl Absence {
    /// Returns whether the group was absent at some time during a pending call that began at `begun_at`.
    pub(super) fn concerns(&self, begun_at: Instant) -> bool {
        begun_at < self.since
    }
}

pub(super) struct Lookup {
    /// The port of the group of all hosts.
    hosts: Port,
    name: String,
    pending: Option<Pin<Box<dyn Future<Output = Option<Absence>> + Send>>>,
}

impl Lookup {
    pub(super) fn new(hosts: &Port, name: &str) -> Self {
        Self { hosts: hosts.detached(), name: name.into(), pending: None }
    }

    pub(super) fn begin(&mut self, now: Instant, lookups: &Lookups) {
        if self.pending.is_some() || Arc::strong_count(&lookups.0) > LOOKUPS_MAX {
            return;
        }

        let (hosts, name, counted) = (self.hosts.clone(), self.name.clone(), lookups.clone());
        self.pending = Some(Box::pin(async move {
            let is_unknown = hosts.is_unknown_group(&name).await.unwrap_or(false);
            drop(counted);
            is_unknown.then_some(Absence { since: now, error: Error::NoSuchGroup(name) })
        }));
    }

    /// Advances the lookup in progress, and returns its result if the group does not exist.
    pub(super) fn poll(&mut self, waker: &Waker) -> Option<Absence> {
        let polled = self.pending.as_mut()?.as_mut().poll(&mut Context::from_waker(waker));
        let Poll::Ready(absence) = polled else { return None };
        self.pending = None;
        absence
    }
}
