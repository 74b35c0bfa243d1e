//! Uninhabited placeholder types for builds without the feature `layer`.

use bytes::Bytes;
use raft_core::{Accepted, Boot, Input, Instant, LogIndex, Node, NodeId, Options, Rejected};

use super::{Out, Rule, Sight};
use crate::{subject::Details, units::Ns};

/// A placeholder for a node's events, which need the feature `layer`.
#[derive(Clone, Debug)]
pub enum News {}

/// A placeholder for messages between clients and servers, which need the feature `layer`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Talk {}

impl Talk {
    pub(crate) const fn is_call(&self) -> bool {
        match *self {}
    }
}

/// A placeholder for the checker.
#[derive(Debug)]
pub(crate) enum Judge {}

impl Judge {
    pub(crate) const fn of(_has_layer: bool) -> Option<Self> {
        None
    }

    pub(crate) fn record_entry(&mut self, _index: LogIndex, _stamp: u64, _payload: &Bytes) -> bool {
        match *self {}
    }

    pub(crate) fn installed(&self, _from: LogIndex, _index: LogIndex) -> Vec<Sight> {
        match *self {}
    }

    pub(crate) fn crashed(&mut self, _node: NodeId) {
        match *self {}
    }

    pub(crate) fn unmet_obligation(
        &self,
        _is_checked: impl Fn(NodeId) -> bool,
    ) -> Option<(Rule, Details)> {
        match *self {}
    }
}

/// A placeholder for the server. Booting it always fails.
#[derive(Debug)]
pub(crate) enum Server {}

impl Server {
    pub(crate) fn boot(
        _options: Options,
        _boot: Boot,
        _image: Bytes,
        _nodes: &[NodeId],
        _write_ns: Ns,
        _now: Instant,
    ) -> Result<Self, String> {
        Err("this program was built without the feature `layer`".to_owned())
    }

    pub(crate) fn node(&self) -> &Node {
        match *self {}
    }

    pub(crate) fn step(&mut self, _now: Instant, _input: Input) -> Result<Accepted, Rejected> {
        match *self {}
    }

    pub(crate) fn take_log_from(&mut self) -> LogIndex {
        match *self {}
    }

    pub(crate) fn submit(&mut self, _now: Instant, _payload: Bytes) -> u64 {
        match *self {}
    }

    pub(crate) fn applied(&mut self, _now: Instant, _upto: LogIndex) {
        match *self {}
    }

    pub(crate) fn fail(&mut self, _now: Instant, _index: LogIndex) {
        match *self {}
    }

    pub(crate) fn image(&mut self, _id: u64) -> Bytes {
        match *self {}
    }

    pub(crate) fn install(&mut self, _index: LogIndex, _image: Bytes) {
        match *self {}
    }

    pub(crate) fn receive(&mut self, _now: Instant, _from: NodeId, _talk: Talk) {
        match *self {}
    }

    pub(crate) fn poll(&mut self) -> Option<Out> {
        match *self {}
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        match *self {}
    }
}
