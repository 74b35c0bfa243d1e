//! Clients for a replicated state machine, and the request handler that serves them. None of these
//! types performs I/O or reads a clock itself.
//!
//! | Type | Purpose |
//! |---|---|
//! | [`SessionlessClient`] | A client without a session, for reads and for writes that are idempotent or may have an unknown outcome. |
//! | [`SessionClient`] | A client with a session, for exactly-once writes from many concurrent callers. |
//! | [`BlockingClient`] | A session client for a single caller, which blocks until each answer arrives. |
//! | [`RequestHandler`] | The server's request handler, which matches a replica's results to the waiting callers. |
//! | [`Peers`] | A client's view of the servers, which selects the one to try next. |
//!
//! A client outputs each request together with a [`Tag`], and the server returns that tag with its
//! [`Answer`]. The transport may lose, delay or duplicate messages, with one exception: it must not
//! duplicate a non-idempotent write that has no session, because both copies would be executed.

mod answer;
mod batches;
mod blocking;
mod call;
mod commands;
mod handler;
mod peers;
pub mod protocol;
mod session;
mod session_action;
mod sessionless;
mod watches;
mod writes;

pub use answer::{Answer, Never, Request};
pub use blocking::{BlockingClient, NoAnswer, Wires};
pub use call::{CallId, Failure, Repeat, Tag};
pub use handler::RequestHandler;
pub use peers::{NoPeers, Peers, Target, Trouble};
pub use session::SessionClient;
pub use session_action::{SessionAction, SessionEnd};
pub use sessionless::{Action, SessionlessClient};
