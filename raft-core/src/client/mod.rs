//! Clients of a group, and the desk at which its servers answer them. Values without clock or socket.
//!
//! | value | for |
//! |---|---|
//! | [`LightSession`] | requests that stand alone: reads, and writes that may happen twice or whose end may stay unknown |
//! | [`SessionClient`] | writes that happen once, of many callers |
//! | [`BlockingClient`] | the same for one caller, who waits for each answer |
//! | [`Desk`] | a server: who waits for which answer of its replica |
//! | [`Peers`] | whom to ask next |
//! | [`GroupCreator`] | a tool: creates a group over several servers |
//!
//! A client says what to send, with a [`Tag`]; the server gives the tag back with its [`Answer`].
//! Anything in between may be lost, late or come twice; a write that has no session and may not run
//! twice must not.

mod answer;
mod blocking;
mod create;
mod desk;
mod light;
mod peers;
pub mod protocol;
mod session;
mod session_action;
mod watches;
mod writes;

pub use answer::{Answer, Never, Request};
pub use blocking::{BlockingClient, NoAnswer, Wires};
pub use create::{CreateStep, Created, Found, GroupCreator};
pub use desk::Desk;
/// Another name for [`Desk`], which handles the requests of clients at a server.
pub use desk::Desk as RequestHandler;
/// Another name for [`LightSession`], which is a client without a session.
pub use light::LightSession as SessionlessClient;
pub use light::{Action, CallId, Failure, LightSession, Repeat, Tag};
pub use peers::{NoPeers, Peers, Target, Trouble};
pub use session::SessionClient;
pub use session_action::{SessionAction, SessionEnd};
