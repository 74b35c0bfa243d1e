//! The [`Instance`] of a state machine whose state is in memory.

use std::sync::Arc;

use raft_core::rsm::{Serde, StateDigest, serde_format::value_digest};
use raft_json::Value;
use raft_runtime::{Applying, Format, Replicated, SessionId};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    failure::{Cause, Checked, call},
    instance::{self, Code, Inspection, Instance, Snapshot, try_call},
    value::{Encoded, Payload, json_of, opaque},
    wire::Wire,
};

/// The access to a state that is serialized with serde.
struct SerdeState<F> {
    digest: fn(&F) -> Option<u64>,
    json: fn(&F) -> Option<Value>,
    has_from_older: fn(&Snapshot) -> bool,
}

/// The state machine `M` with its format `F`.
pub(super) struct InMemory<M, F> {
    create: Box<dyn Fn() -> F + Send + Sync>,
    state: fn(&F) -> &M,
    serde: Option<SerdeState<F>>,
}

impl<M: Replicated + Serialize + DeserializeOwned + Send> InMemory<M, Serde<M>> {
    pub(super) fn with_serde(create: impl Fn() -> M + Send + Sync + 'static) -> Arc<Self> {
        let serde = SerdeState::<Serde<M>> {
            digest: |machine| value_digest(&machine.0).ok(),
            json: |machine| json_of(&machine.0),
            has_from_older: |snapshot| M::from_older(snapshot.version, &snapshot.bytes).is_some(),
        };
        let create = Box::new(move || Serde(create()));
        Arc::new(Self { create, state: |machine| &machine.0, serde: Some(serde) })
    }
}

impl<M> InMemory<M, M> {
    pub(super) fn with_format(create: impl Fn() -> M + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self { create: Box::new(create), state: |machine| machine, serde: None })
    }
}

impl<M: 'static, F: Format + Replicated + Send> InMemory<M, F> {
    pub(super) fn code(self: &Arc<Self>, inspection: Inspection<M>) -> Code {
        let kind = Arc::clone(self);
        Code::new::<F>(Arc::new(move |_| {
            let machine = call("creating the state machine", &kind.create)?;
            let inspection = inspection.clone();
            Ok(Box::new(Running { machine, kind: Arc::clone(&kind), inspection }))
        }))
    }
}

struct Running<M, F> {
    machine: F,
    kind: Arc<InMemory<M, F>>,
    inspection: Inspection<M>,
}

impl<M, F: Format> Running<M, F> {
    fn unreadable(&self) -> Cause {
        if self.kind.serde.is_some() { Wire::newest::<F>().unreadable() } else { Cause::Unreadable }
    }
}

fn concatenated(capture: impl Iterator<Item = bytes::Bytes>) -> Vec<u8> {
    capture.collect::<Vec<_>>().concat()
}

impl<M, F: Format + Replicated + Send> Instance for Running<M, F> {
    fn apply(&mut self, at: &Applying, command: &Encoded) -> Checked<Encoded> {
        let command = instance::admit::<F>(at.version, command)?;
        let reply = try_call("`apply`", || self.machine.try_apply(at, command))?;
        instance::encode_reply::<F>(at.version, &reply)
    }

    fn end_session(&mut self, at: &Applying, session: SessionId) -> Checked {
        call("`session_ended`", || self.machine.session_ended(at, session))
    }

    fn deadline(&self) -> Checked<Option<u64>> {
        call("`replicated_deadline_ns`", || self.machine.replicated_deadline_ns())
    }

    fn tick(&mut self, at: &Applying) -> Checked {
        call("`replicated_tick`", || self.machine.replicated_tick(at))
    }

    fn calendar_since(&self) -> Checked<Option<u32>> {
        call("`calendar_since`", || self.machine.calendar_since())
    }

    fn calendar_deadline(&self) -> Checked<Option<u64>> {
        call("`calendar_deadline_ms`", || self.machine.calendar_deadline_ms())
    }

    fn calendar_tick(&mut self, at: &Applying, unix_ms: u64) -> Checked {
        call("`calendar_tick`", || self.machine.calendar_tick(at, unix_ms))
    }

    fn answer(&self, query: &Encoded) -> Checked<Encoded> {
        let query = instance::watch::<F>(query)?;
        let answer = try_call("`query`", || self.machine.try_query(query))?;
        Encoded::of(&answer, Wire::newest::<F>())
    }

    fn capture(&mut self, version: u32) -> Checked<Snapshot> {
        if version < F::VERSION {
            let name = if self.kind.serde.is_some() { "`to_older`" } else { "`capture_as`" };
            let older = call(name, || self.machine.capture_as(version).map(concatenated));
            if let Some(bytes) = older.map_err(|panic| panic.caused_by(Cause::Conversion))? {
                return Ok(Snapshot { version, bytes: bytes.into() });
            }
        }

        let capture = || self.machine.capture().map(concatenated);
        let bytes = call("the serialization of the state", capture)?.map_err(|error| {
            self.unreadable().shown_by(format!("no snapshot can be taken: {error}"))
        })?;
        Ok(Snapshot { version: F::VERSION, bytes: bytes.into() })
    }

    fn restore(&mut self, snapshot: &Snapshot) -> Checked {
        let restore = || self.machine.restore(snapshot.version, snapshot.bytes.clone());
        let restored = call("restoring the snapshot", restore);
        restored.map_err(|panic| panic.caused_by(Cause::Unreadable))?.map_err(|error| {
            self.unreadable().shown_by(format!("the snapshot cannot be decoded: {error}"))
        })
    }

    fn conversion(&self, snapshot: &Snapshot) -> Cause {
        let lacks_from_older = |serde: &SerdeState<F>| {
            matches!(call("`from_older`", || (serde.has_from_older)(snapshot)), Ok(false))
        };
        if self.kind.serde.as_ref().is_some_and(lacks_from_older) {
            Cause::MissingFromOlder
        } else {
            Cause::Conversion
        }
    }

    fn state(&mut self) -> Checked<Encoded> {
        let bytes = self.capture(F::VERSION)?.bytes;
        let Some(serde) = &self.kind.serde else {
            let state = Encoded::of_opaque(bytes.into());
            return call("`state_digest`", || match self.machine.state_digest() {
                Ok(StateDigest::Value(digest)) => Encoded { digest, ..state },
                Ok(StateDigest::Pieces(pieces)) => Encoded::of_opaque(pieces.flatten().collect()),
                _ => state,
            });
        };

        call("the serialization of the state", || Encoded {
            json: (serde.json)(&self.machine).unwrap_or_else(|| opaque(&bytes)),
            // Only the bytes of an unknown format are ever compared.
            payload: Payload::Postcard(Vec::new()),
            digest: (serde.digest)(&self.machine).unwrap_or_default(),
            word: None,
        })
    }

    fn debug(&self) -> Option<String> {
        self.inspection.debug((self.kind.state)(&self.machine))
    }

    fn check_invariants(&self) -> Checked {
        self.inspection.check_invariants((self.kind.state)(&self.machine))
    }
}
