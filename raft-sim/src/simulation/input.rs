//! Commands and queries, and the generators that produce them.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use proptest::{
    strategy::{Strategy, ValueTree},
    test_runner::{Config, RngAlgorithm, TestRng, TestRunner},
};
use raft_runtime::Message;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};
use serde_json::Value;

use super::Random;
use crate::random::stream::{Purpose, Stream};

/// The maximum number of simpler values that are tried for one command or query.
const SIMPLIFICATIONS_MAX: usize = 100;

/// A value of one of the application's types.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Encoded {
    /// The value for people to read.
    pub(super) json: Value,
    #[serde(serialize_with = "write_base64", deserialize_with = "read_base64")]
    pub(super) postcard: Vec<u8>,
    /// The word from which a generator produced the value.
    #[serde(skip)]
    pub(super) word: Option<u64>,
}

fn write_base64<S: Serializer>(bytes: &[u8], out: S) -> Result<S::Ok, S::Error> {
    out.serialize_str(&STANDARD.encode(bytes))
}

fn read_base64<'a, D: Deserializer<'a>>(input: D) -> Result<Vec<u8>, D::Error> {
    STANDARD.decode(String::deserialize(input)?).map_err(D::Error::custom)
}

/// Describes bytes that have no JSON form.
pub(super) fn opaque(bytes: &[u8]) -> Value {
    Value::String(format!("{} bytes: {}", bytes.len(), bytes.escape_ascii()))
}

impl Encoded {
    pub(super) fn of<T: Serialize>(value: &T) -> Result<Self, String> {
        let name = std::any::type_name::<T>();
        let postcard = postcard::to_allocvec(value).map_err(|error| unsupported(name, error))?;
        let json = serde_json::to_value(value).unwrap_or_else(|_| opaque(&postcard));
        Ok(Self { json, postcard, word: None })
    }

    pub(super) fn decode<T: Message>(&self) -> Result<T, String> {
        let problem = match postcard::take_from_bytes(&self.postcard) {
            Ok((value, [])) => return Ok(value),
            Ok(_) => "bytes are left over".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(format!("{} does not decode as `{}`: {problem}", self.json, std::any::type_name::<T>()))
    }

    /// Encodes a generated value, and verifies that it survives the network.
    fn generated<T: Message>(value: &T, word: u64) -> Result<Self, String> {
        let encoded = Self { word: Some(word), ..Self::of(value)? };
        encoded.verify::<T>().map_err(|why| unsupported(std::any::type_name::<T>(), why))?;
        Ok(encoded)
    }

    /// Verifies that the bytes decode to the value that the JSON shows.
    pub(super) fn verify<T: Message>(&self) -> Result<(), String> {
        match serde_json::to_value(self.decode::<T>()?) {
            Ok(json) if !super::difference::is_same_in_any_order(&json, &self.json) => {
                Err(format!("{} decodes as {json}", self.json))
            }
            _ => Ok(()),
        }
    }
}

fn unsupported(name: &str, why: impl std::fmt::Display) -> String {
    format!(
        "`{name}` cannot be sent in the postcard format ({why}); remove serde attributes such as \
         `flatten`, `untagged`, `tag` and `skip`"
    )
}

/// A source of commands or queries. The same word always gives the same value.
pub(super) trait Generator {
    fn generate(&self, word: u64) -> Result<Encoded, String>;

    /// Offers ever simpler forms of the value of `word` to `fails`, which returns whether it has
    /// adopted one.
    fn simplify(&self, _word: u64, _fails: &mut dyn FnMut(Encoded) -> bool) {}
}

pub(super) struct FromClosure<G>(pub(super) G);

impl<T: Message, G: Fn(&mut Random) -> T> Generator for FromClosure<G> {
    fn generate(&self, word: u64) -> Result<Encoded, String> {
        Encoded::generated(&self.0(&mut Random(Stream::new(word, Purpose::WORKLOAD))), word)
    }
}

pub(super) struct FromStrategy<S>(pub(super) S);

impl<S: Strategy> FromStrategy<S> {
    fn tree(&self, word: u64) -> Result<S::Tree, String> {
        let mut random = Stream::new(word, Purpose::WORKLOAD);
        let seed = [(); 4].map(|()| random.word().to_le_bytes());
        let random = TestRng::from_seed(RngAlgorithm::ChaCha, seed.as_flattened());
        let config = Config { failure_persistence: None, ..Config::default() };
        let tree = self.0.new_tree(&mut TestRunner::new_with_rng(config, random));
        tree.map_err(|why| format!("the strategy produces no value: {why}"))
    }
}

impl<S: Strategy<Value: Message>> Generator for FromStrategy<S> {
    fn generate(&self, word: u64) -> Result<Encoded, String> {
        Encoded::generated(&self.tree(word)?.current(), word)
    }

    fn simplify(&self, word: u64, fails: &mut dyn FnMut(Encoded) -> bool) {
        let Ok(mut tree) = self.tree(word) else { return };
        let mut has_failed = true;
        for _ in 0..SIMPLIFICATIONS_MAX {
            if !(if has_failed { tree.simplify() } else { tree.complicate() }) {
                return;
            }
            has_failed = Encoded::generated(&tree.current(), word).is_ok_and(&mut *fails);
        }
    }
}
