//! The [`Model`] trait, which specifies how each call changes the state and what it must return.
//!
//! A history is linearizable if some sequential run of the model that respects real-time order
//! gives exactly the replies that clients received. The essence of a model is therefore one
//! function, `apply`. Two further methods make checking fast: `key` says which part of the state a
//! call touches, and `is_read` says which calls change nothing. See Herlihy and Wing 1990 on
//! sequential specifications.

use core::{fmt::Debug, hash::Hash};

use super::{
    history::Operation,
    quick::Quick,
    register::{self, Access},
    space::{Interned, Space},
};

/// A deterministic sequential specification of the object that a history is checked against.
///
/// Only `key`, `initial` and `apply` are required. The other methods have safe defaults, and can be
/// overridden to speed up the check or improve its explanations.
///
/// # Examples
///
/// ```
/// use raft_lin::history::Operation;
/// use raft_lin::model::Model;
/// use raft_lin::{Budget, Verdict, check_model};
///
/// /// Hands out the ticket numbers 1, 2, 3 and so on.
/// struct Tickets;
///
/// impl Model for Tickets {
///     type Call = ();
///     type Reply = u64;
///     type State = u64;
///     type Key = ();
///
///     fn key(&self, _call: &()) {}
///
///     fn initial(&self) -> u64 {
///         0
///     }
///
///     fn apply(&self, last: &mut u64, _call: &(), reply: Option<&u64>) -> bool {
///         *last += 1;
///         reply.is_none_or(|ticket| *ticket == *last)
///     }
/// }
///
/// // Two clients both receive ticket 1.
/// let history = [0, 1].map(|op: u64| Operation {
///     op,
///     client: op,
///     invoked: op,
///     returned: Some(op + 2),
///     call: (),
///     reply: Some(1_u64),
///     index: None,
/// });
/// let report = check_model(&Tickets, &history, &Budget::default(), &mut || false).unwrap();
/// assert!(matches!(report.verdict, Verdict::Illegal(_)));
/// ```
pub trait Model {
    /// A request from a client.
    type Call: Clone + Debug + Eq + Hash;
    /// The reply to a call.
    type Reply: Clone + Debug + Eq + Hash;
    /// The state of one key.
    type State: Clone + Debug + Eq + Hash;
    /// The identifier of an independent part of the state. Calls with different keys must never
    /// affect each other.
    type Key: Clone + Debug + Ord;

    /// Returns the key that `call` operates on.
    fn key(&self, call: &Self::Call) -> Self::Key;

    /// Returns the state of a key before any operation.
    fn initial(&self) -> Self::State;

    /// Returns the initial state of one particular key. Override this if keys do not all begin in
    /// the same state.
    ///
    /// To change the initial state of an existing model, wrap it in
    /// [`Starting`](super::initial::Starting).
    fn initial_of(&self, _key: &Self::Key) -> Self::State {
        self.initial()
    }

    /// Applies `call` to `state`, and returns whether `reply` is the correct reply in that state.
    ///
    /// A `reply` of `None` means that the outcome is unknown, so any reply is acceptable. If the
    /// method returns `false`, it may leave `state` with any value.
    ///
    /// The method must be deterministic, and its effect on `state` must not depend on `reply`.
    fn apply(
        &self,
        state: &mut Self::State,
        call: &Self::Call,
        reply: Option<&Self::Reply>,
    ) -> bool;

    /// Returns whether `call` with this `reply` leaves unchanged every state in which the reply is
    /// correct. Examples are a read and a failed compare-and-set.
    ///
    /// Returning `false`, the default, is always safe but makes the search slower.
    fn is_read(&self, _call: &Self::Call, _reply: Option<&Self::Reply>) -> bool {
        false
    }

    /// Returns whether `reply` is a kind of reply that `call` can produce in some state. If not,
    /// the history is rejected as malformed.
    fn fits(&self, _call: &Self::Call, _reply: &Self::Reply) -> bool {
        true
    }

    /// Classifies `call` with `reply` as a register read or write, which enables the fast algorithm
    /// for registers. Returning `None`, the default, is always safe and means that it is neither.
    ///
    /// Two writes of the same value must be reported with the same value. A read of the initial
    /// state must be reported as a read of `None`.
    fn access(&self, _call: &Self::Call, _reply: Option<&Self::Reply>) -> Option<Access> {
        None
    }

    /// Tries to decide one key's `history`, given in order of invocation, without a search. The
    /// default runs the register algorithm, based on [`Model::access`].
    fn decide(&self, history: &[&Operation<Self::Call, Self::Reply>]) -> Quick {
        register::decide(self, history)
    }

    /// Looks for operations in one key's `history`, given in order of invocation, that break an
    /// invariant of the model. Returns their positions in ascending order.
    ///
    /// The checker calls this method when its search is stalled, and trusts the result. The
    /// operations must therefore prove that the history is not linearizable. Returning `None`, the
    /// default, is always safe.
    fn refute(&self, _history: &[&Operation<Self::Call, Self::Reply>]) -> Option<Vec<u32>> {
        None
    }

    /// Returns the approximate number of heap bytes that `state` owns, which count against the
    /// memory budget.
    fn heap_bytes(&self, _state: &Self::State) -> usize {
        64
    }

    /// Returns whether the reply of `other` may depend on `write`, so that removing `write` from a
    /// history could make `other` impossible.
    ///
    /// This is used to narrow down violations. Returning `true`, the default, is always safe but
    /// makes explanations larger.
    fn may_see(
        &self,
        _other: &Operation<Self::Call, Self::Reply>,
        _write: &Operation<Self::Call, Self::Reply>,
    ) -> bool {
        true
    }

    /// Returns whether `write` can change a part of the state on which the reply to `other`
    /// depends. For example, an append to one list does not affect a read of another.
    ///
    /// This keeps unrelated writes out of explanations. Returning `true`, the default, is always
    /// safe.
    fn may_affect(&self, _write: &Self::Call, _other: &Self::Call) -> bool {
        true
    }

    /// Builds the state space, with numbered states and transitions, that the search uses for one
    /// key's `history`.
    ///
    /// The default interns every state that `apply` produces. A model can override it with a
    /// smaller space that accepts the same replies.
    fn space<'a>(
        &'a self,
        history: &[&'a Operation<Self::Call, Self::Reply>],
    ) -> Box<dyn Space + 'a> {
        Box::new(Interned::new(self, history))
    }

    /// Builds the state space for one key's `history`, starting in the state `first`. A model that
    /// overrides `space` should override this method too.
    fn space_from<'a>(
        &'a self,
        history: &[&'a Operation<Self::Call, Self::Reply>],
        first: Self::State,
    ) -> Box<dyn Space + 'a> {
        Box::new(Interned::starting(self, history, first))
    }

    /// Builds a state space for `window`, some operations of a key whose initial state was `first`.
    ///
    /// The space only needs to distinguish states that the replies in `window` can tell apart. The
    /// other operations in `before` contribute only their operation classes, at the positions after
    /// those of `window`. The default builds the full space for both sets of operations.
    fn space_behind<'a>(
        &'a self,
        window: &[&'a Operation<Self::Call, Self::Reply>],
        before: &[&'a Operation<Self::Call, Self::Reply>],
        first: Self::State,
    ) -> Box<dyn Space + 'a> {
        let all: Vec<&'a Operation<_, _>> = window.iter().chain(before).copied().collect();
        self.space_from(&all, first)
    }

    /// Returns the state after `call` if `reply` reveals all of it regardless of earlier
    /// operations, as the sum of a counter does.
    ///
    /// This is used for explanations. Returning `None`, the default, is always safe.
    fn shows(&self, _call: &Self::Call, _reply: &Self::Reply) -> Option<Self::State> {
        None
    }

    /// Guesses whether one key's `history`, given in order of invocation, began in a different
    /// initial state.
    ///
    /// Returns the position of a reply showing a value that none of the operations can have
    /// produced, and an initial state in which that reply could be correct.
    /// [`suspect`](super::initial::suspect) verifies the guess.
    fn seems_to_begin(
        &self,
        _history: &[&Operation<Self::Call, Self::Reply>],
    ) -> Option<(u32, Self::State)> {
        None
    }
}
