//! The error responses, which are JSON objects with a code and a message.

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use raft_json::Value;
use raft_runtime::{Error, Never};

use crate::{
    api::Failure,
    json,
    machine::{Gap, Rejection},
};

#[derive(Clone, Debug)]
pub(super) struct Problem {
    status: StatusCode,
    pub(super) body: Value,
}

impl Problem {
    pub(super) fn new(status: StatusCode, code: &str, message: impl AsRef<str>) -> Self {
        Self { status, body: json::error(code, message.as_ref()) }
    }

    pub(super) fn bad_request(message: impl AsRef<str>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "bad_request", message)
    }

    pub(super) fn forbidden(message: impl AsRef<str>) -> Self {
        Self::new(StatusCode::FORBIDDEN, "forbidden", message)
    }

    pub(super) fn overloaded() -> Self {
        let reason = "the server is busy with other requests, so this one had no effect; retry it, or \
                   try another server";
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "overloaded", reason)
    }

    pub(super) fn shutting_down() -> Self {
        let reason = "this server is shutting down; use another server";
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", reason)
    }
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Self {
        use StatusCode as Status;

        let (status, code) = match &failure {
            Failure::Cluster(error) => return error.into(),
            Failure::Invalid(reason) => return Self::bad_request(reason),
            Failure::NeedsUpgrade(_) => (Status::CONFLICT, "needs_upgrade"),
            Failure::Gap(Gap::Behind(_)) => (Status::GONE, json::TOO_FAR_BEHIND),
            Failure::Gap(Gap::UnknownPosition) => (Status::GONE, json::UNKNOWN_POSITION),
            Failure::ListExpired => (Status::GONE, "list_expired"),
            Failure::Rejected(reason) => match reason {
                Rejection::NeedsSession | Rejection::NotALock => (Status::CONFLICT, "locked"),
                Rejection::KeyTooLarge { .. }
                | Rejection::ValueTooLarge { .. }
                | Rejection::TooManyOperations { .. } => (Status::PAYLOAD_TOO_LARGE, "too_large"),
                Rejection::QuotaExceeded { .. } => (Status::INSUFFICIENT_STORAGE, "quota_exceeded"),
                Rejection::IdempotencyKeyReused => {
                    (Status::UNPROCESSABLE_ENTITY, "idempotency_key_reused")
                }
                Rejection::TooManyIdempotencyKeys | Rejection::TooManyWaiters => {
                    (Status::SERVICE_UNAVAILABLE, "overloaded")
                }
            },
        };
        Self::new(status, code, failure.to_string())
    }
}

impl From<&Error> for Problem {
    fn from(error: &Error) -> Self {
        use StatusCode as Status;

        let (status, code, advice) = match error {
            Error::Overloaded => return Self::overloaded(),
            Error::Stopped => return Self::shutting_down(),
            Error::Unknown(_) | Error::ReplyLost => (
                Status::GATEWAY_TIMEOUT,
                "outcome_unknown",
                ". A request with an Idempotency-Key can simply be repeated",
            ),
            Error::Rejected(Never::TooLarge { .. }) => (Status::PAYLOAD_TOO_LARGE, "too_large", ""),
            Error::Rejected(Never::OutOfSpace) => (Status::INSUFFICIENT_STORAGE, "disk_full", ""),
            _ => (
                Status::SERVICE_UNAVAILABLE,
                "unavailable",
                "; retry, or try another server. `kv status` shows the servers that are down",
            ),
        };
        Self::new(status, code, format!("{error}{advice}"))
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut response = respond(self.status, &self.body);
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}

pub(super) const JSON: &str = "application/json";

/// Returns `body` as a line, so that the output of `curl` ends before the next prompt.
pub(super) fn line(body: &Value) -> String {
    format!("{body}\n")
}

pub(super) fn respond(status: StatusCode, body: &Value) -> Response {
    (status, [(header::CONTENT_TYPE, JSON)], line(body)).into_response()
}
