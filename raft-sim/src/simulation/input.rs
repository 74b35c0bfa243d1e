//! The generators of commands and queries.

use std::sync::Arc;

use proptest::{
    strategy::{Strategy, ValueTree},
    test_runner::{Config, RngAlgorithm, TestRng, TestRunner},
};
use raft_runtime::Message;

use super::{Random, value::Encoded, wire::Wire};
use crate::random::stream::{Purpose, Stream};

/// The maximum number of simpler values that are tried for one command or query.
const SIMPLIFICATIONS_MAX: usize = 100;

/// Encodes the value that a generator has produced from `word`.
fn generated<T: Message>(value: &T, wire: Wire, word: u64) -> Result<Encoded, String> {
    let encoded = Encoded::of(value, wire).map_err(|failure| failure.with_advice())?;
    Ok(Encoded { word: Some(word), ..encoded })
}

/// A source of commands or queries. The same word always gives the same value.
pub(super) trait Generator {
    fn generate(&self, word: u64) -> Result<Encoded, String>;

    /// Offers ever simpler forms of the value of `word` to `fails`, which returns whether it has
    /// adopted one.
    fn simplify(&self, _word: u64, _fails: &mut dyn FnMut(Encoded) -> bool) {}

    /// Returns the source of commands for a running cluster, if they depend on its replies.
    fn follower(&self) -> Option<NewFollower> {
        None
    }
}

/// Generates the commands of one run from the replies that its clients have received so far.
pub(super) trait Follower {
    fn on_reply(&mut self, reply: &Encoded);
    fn generate(&self, word: u64) -> Result<Encoded, String>;
}

pub(super) type NewFollower = Arc<dyn Fn() -> Box<dyn Follower> + Send + Sync>;

pub(super) struct FromReplies<G, R> {
    pub(super) closure: Arc<G>,
    pub(super) wire: Wire,
    pub(super) replies: Vec<R>,
}

impl<C, R, G> Generator for FromReplies<G, R>
where
    C: Message,
    R: Message,
    G: Fn(&mut Random, &[R]) -> C + Send + Sync + 'static,
{
    fn generate(&self, word: u64) -> Result<Encoded, String> {
        let value =
            (self.closure)(&mut Random(Stream::new(word, Purpose::WORKLOAD)), &self.replies);
        generated(&value, self.wire, word)
    }

    fn follower(&self) -> Option<NewFollower> {
        let (closure, wire) = (Arc::clone(&self.closure), self.wire);
        Some(Arc::new(move || {
            Box::new(Self { closure: Arc::clone(&closure), wire, replies: Vec::new() })
        }))
    }
}

impl<G, R: Message> Follower for FromReplies<G, R>
where
    Self: Generator,
{
    fn on_reply(&mut self, reply: &Encoded) {
        self.replies.extend(reply.payload.decode().ok());
    }

    fn generate(&self, word: u64) -> Result<Encoded, String> {
        Generator::generate(self, word)
    }
}

#[derive(Clone, Copy)]
pub(super) struct Generators<'a> {
    pub(super) commands: &'a dyn Generator,
    pub(super) queries: Option<&'a dyn Generator>,
}

pub(super) struct FromClosure<G> {
    pub(super) closure: G,
    pub(super) wire: Wire,
}

impl<T: Message, G: Fn(&mut Random) -> T> Generator for FromClosure<G> {
    fn generate(&self, word: u64) -> Result<Encoded, String> {
        let value = (self.closure)(&mut Random(Stream::new(word, Purpose::WORKLOAD)));
        generated(&value, self.wire, word)
    }
}

pub(super) struct FromStrategy<S> {
    pub(super) strategy: S,
    pub(super) wire: Wire,
}

impl<S: Strategy> FromStrategy<S> {
    fn tree(&self, word: u64) -> Result<S::Tree, String> {
        let mut random = Stream::new(word, Purpose::WORKLOAD);
        let seed = [(); 4].map(|()| random.word().to_le_bytes());
        let random = TestRng::from_seed(RngAlgorithm::ChaCha, seed.as_flattened());
        let config = Config { failure_persistence: None, ..Config::default() };
        let tree = self.strategy.new_tree(&mut TestRunner::new_with_rng(config, random));
        tree.map_err(|reason| format!("the strategy produces no value: {reason}"))
    }
}

impl<S: Strategy<Value: Message>> Generator for FromStrategy<S> {
    fn generate(&self, word: u64) -> Result<Encoded, String> {
        generated(&self.tree(word)?.current(), self.wire, word)
    }

    fn simplify(&self, word: u64, fails: &mut dyn FnMut(Encoded) -> bool) {
        let Ok(mut tree) = self.tree(word) else { return };
        let mut has_failed = true;
        for _ in 0..SIMPLIFICATIONS_MAX {
            let has_candidate = if has_failed { tree.simplify() } else { tree.complicate() };
            if !has_candidate {
                return;
            }
            has_failed = generated(&tree.current(), self.wire, word).is_ok_and(&mut *fails);
        }
    }
}
