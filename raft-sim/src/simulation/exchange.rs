//! Sends values between old and new code, and names the change of a type that prevents it.

use super::{
    difference,
    failure::{Cause, Checked},
    value::{Encoded, Role, Types, shortened},
    wire::Wire,
};

/// The types of both versions in an upgrade.
#[derive(Clone, Copy)]
pub(super) struct Exchange {
    pub(super) old: Types,
    pub(super) new: Types,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    OldToNew,
    NewToOld,
}

impl Exchange {
    /// Returns a command or a query of the new code as the old code reads it. Also verifies the
    /// opposite direction, because old clients and old log entries use the old form.
    pub(super) fn request_to_old(&self, role: Role, request: &Encoded) -> Checked<Encoded> {
        let old = self.send(role, request, Direction::NewToOld)?;
        self.send(role, &old, Direction::OldToNew)?;
        Ok(old)
    }

    /// Returns a query as the old code reads it, or `None` if it is new and would be rejected.
    pub(super) fn query_to_old(&self, query: &Encoded) -> Checked<Option<Encoded>> {
        match self.request_to_old(Role::Query, query) {
            Err(failure) if failure.cause.is_unknown_request() => {
                self.check_old_form(Role::Query, query).map(|()| None)
            }
            result => result.map(Some),
        }
    }

    /// Verifies that the new code reads a request without the fields that the old code lacks. The
    /// generators cannot produce that form if a new field has no default.
    pub(super) fn check_old_form(&self, role: Role, request: &Encoded) -> Checked {
        let wire = self.old.wire();
        if wire != Wire::Cbor || request.payload.wire() != Wire::Cbor {
            return Ok(());
        }

        // Bytes that are read as a reply may have unknown fields.
        match (self.old.get(role).read)(Role::Reply, &request.payload, wire) {
            Ok(Ok(old)) => self.send(role, &old, Direction::OldToNew).map(drop),
            _ => Ok(()),
        }
    }

    /// Returns the part of a reply or an answer that old and new code must agree on, which is what
    /// an old client sees.
    pub(super) fn common(&self, role: Role, result: Encoded, is_old: bool) -> Checked<Encoded> {
        if is_old {
            self.send(role, &result, Direction::OldToNew)?;
            return Ok(result);
        }
        Ok(self.send(role, &result, Direction::NewToOld).unwrap_or(result))
    }

    /// Compares the shapes of the types, as servers and clients do when they connect.
    pub(super) fn check_shapes(&self) -> Checked {
        let has_postcard = self.old.has_only_postcard || self.new.has_only_postcard;

        for role in Role::ALL {
            let [old, new] = [&self.old, &self.new].map(|types| (types.get(role).shape)());
            if has_postcard && let Some(conflict) = old.conflict_with(&new) {
                let text = format!("the two {} types are incompatible: {conflict}", role.name());
                return Err(Cause::ChangedShape.shown_by(text));
            }
            if self.old.version == self.new.version
                && let Some(difference) = new.difference_from(&old)
            {
                let text = format!("in the new {} type, {difference}", role.name());
                return Err(Cause::MissingVersion.shown_by(text));
            }
        }
        Ok(())
    }

    /// Returns `value` as the other version reads it, before the group's version is raised.
    fn send(&self, role: Role, value: &Encoded, direction: Direction) -> Checked<Encoded> {
        let is_from_old = direction == Direction::OldToNew;
        let writer = if is_from_old { &self.old } else { &self.new };
        let reader = if is_from_old { &self.new } else { &self.old };
        let subject = if is_from_old { "the new code" } else { "the old code" };
        let object = || format!("the {} {}", role.name(), shortened(&value.json));

        let wire = self.old.wire();
        let new_wire = (self.new.wire_at)(self.old.version);
        if new_wire != wire {
            let text = format!("the old code uses {wire}, but the new code uses {new_wire}");
            return Err(Cause::ChangedEncoding.shown_by(text));
        }

        let unreadable = |cause: Cause, error: &str| {
            cause.shown_by(format!("{subject} cannot decode {}: {error}", object()))
        };
        let sent = writer
            .transcode(role, &value.payload, wire)
            .map_err(|failure| unreadable(self.unknown_request(), &failure.text))?;

        // The JSON shows what the value means, because it has the names of fields and variants.
        let target = reader.get(role);
        let is_moved = || wire == Wire::Postcard && (target.has_value)(&value.json);
        match (target.read)(role, &sent.payload, reader.wire()) {
            Ok(received) => {
                let received = received?;
                if !difference::is_same_in_any_order(&received.json, &value.json) && is_moved() {
                    let text = format!("{subject} reads {} as {}", object(), received.json);
                    return Err(Cause::ChangedPositions.shown_by(text));
                }
                Ok(received)
            }
            Err(error) => {
                let cause = if is_moved() {
                    Cause::ChangedPositions
                } else if error.has_unknown_field() && !is_from_old {
                    self.unknown_request()
                } else if is_from_old || (target.accepts)(&value.json) {
                    Cause::ChangedFields
                } else if error.has_wrong_length() {
                    Cause::ChangedPositions
                } else {
                    self.unknown_request()
                };
                Err(unreadable(cause, &error.to_string()))
            }
        }
    }

    /// Returns the cause for a request with a variant or a field that only the new code has.
    const fn unknown_request(&self) -> Cause {
        if self.new.version > self.old.version {
            Cause::MissingNeeds
        } else {
            Cause::MissingVersion
        }
    }
}
