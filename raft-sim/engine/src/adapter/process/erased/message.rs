//! Type-erased messages.

use core::{any::Any, fmt};

use crate::{
    digest::Digest,
    process::{MessageLabel, Process, Wording},
};

/// The object-safe form of the message functions of [`Process`].
trait DynMessage: Any + fmt::Debug {
    fn clone_boxed(&self) -> AnyMessage;
    fn label(&self) -> MessageLabel;
    fn wording(&self) -> Option<Wording>;
    fn digest(&self, digest: &mut Digest);
    fn is_same(&self, other: &dyn Any) -> bool;
}

struct MessageOf<P: Process>(P::Message);

impl<P: Process> fmt::Debug for MessageOf<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<P: Process> DynMessage for MessageOf<P> {
    fn clone_boxed(&self) -> AnyMessage {
        AnyMessage::of::<P>(self.0.clone())
    }

    fn label(&self) -> MessageLabel {
        P::label(&self.0)
    }

    fn wording(&self) -> Option<Wording> {
        P::wording(&self.0)
    }

    fn digest(&self, digest: &mut Digest) {
        P::digest_message(&self.0, digest);
    }

    fn is_same(&self, other: &dyn Any) -> bool {
        other.downcast_ref::<Self>().is_some_and(|other| P::is_same_message(&self.0, &other.0))
    }
}

/// A boxed message of any process type.
pub(crate) struct AnyMessage(Box<dyn DynMessage>);

impl AnyMessage {
    #[inline]
    pub(super) fn of<P: Process>(message: P::Message) -> Self {
        Self(Box::new(MessageOf::<P>(message)))
    }

    /// Returns the concrete message, or `None` if it does not belong to process type `P`.
    #[inline]
    pub(super) fn downcast<P: Process>(self) -> Option<P::Message> {
        let any: Box<dyn Any> = self.0;
        any.downcast::<MessageOf<P>>().ok().map(|message| message.0)
    }

    /// Returns a reference to the message, if it is a message of `P`.
    pub(crate) fn peek<P: Process>(&self) -> Option<&P::Message> {
        let any: &dyn Any = &*self.0;
        any.downcast_ref::<MessageOf<P>>().map(|message| &message.0)
    }

    pub(crate) fn label(&self) -> MessageLabel {
        self.0.label()
    }

    pub(crate) fn wording(&self) -> Option<Wording> {
        self.0.wording()
    }

    pub(crate) fn digest(&self, digest: &mut Digest) {
        self.0.digest(digest);
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.0.is_same(&*other.0)
    }
}

impl Clone for AnyMessage {
    fn clone(&self) -> Self {
        self.0.clone_boxed()
    }
}

impl fmt::Debug for AnyMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
