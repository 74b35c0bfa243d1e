//! Serde's attributes and common idioms, and random values that nest them in each other.

#![allow(clippy::disallowed_types, reason = "an application may use hash tables")]

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque},
    fmt,
    net::IpAddr,
    time::Duration,
};

use bytes::Bytes;
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{Error, Visitor},
    ser::{SerializeMap, SerializeStruct},
};
use serde_json::{Value, json};

/// Defines types that derive everything.
macro_rules! types {
    ($($item:item)*) => {
        $(#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)] $item)*
    };
}

types! {
    /// The places in which serde may read a value, several of which pass through its own buffer.
    pub(crate) enum Tree {
        Leaf(Leaf),
        List(Vec<Self>),
        Optional(Option<Box<Self>>),
        Pair(Box<Self>, u8),
        Tagged(Box<Tagged>),
        TaggedStruct(Box<TaggedStruct>),
        Adjacent(Box<Adjacent>),
        Untagged(Box<Untagged>),
        Flattened(Box<Flattened>),
        ThroughValue(#[serde(with = "through_value")] Box<Self>),
    }

    #[serde(tag = "op", rename_all = "kebab-case")]
    pub(crate) enum Tagged { NoContent, Fields { tree: Tree, count: u8 }, Newtype(Inner) }

    #[serde(tag = "kind")]
    pub(crate) struct TaggedStruct { tree: Tree }

    #[serde(tag = "t", content = "c")]
    pub(crate) enum Adjacent { Unit, One(Tree), Two(i8, Tree) }

    #[serde(untagged)]
    pub(crate) enum Untagged { Number(i64), Inner(Inner), List(Vec<Tree>), Nothing }

    pub(crate) struct Inner { tree: Tree }

    pub(crate) struct Flattened {
        id: u32,
        #[serde(flatten)]
        inner: Inner,
        #[serde(flatten)]
        rest: BTreeMap<String, Value>,
    }

    pub(crate) enum Leaf {
        Unit,
        Scalars(bool, i8, u16, i64, u64, char, String),
        Wide(u128, i128),
        Floats(f32, f64),
        Standard(IpAddr, Duration, Result<u8, String>, std::ops::Range<u8>),
        Empty((), Marker, [u8; 0]),
        Bytes(Bytes),
        Octets(Vec<u8>, VecDeque<u8>, [u8; 12], Vec<Id>, Vec<Option<u8>>),
        Sets(BTreeSet<u8>, HashSet<String>),
        NumberKeys(HashMap<i32, u8>, BTreeMap<Id, bool>),
        OtherKeys(BTreeMap<Colour, u8>, BTreeMap<char, u8>, BTreeMap<bool, u8>),
        CompoundKeys(BTreeMap<(u8, u8), u8>),
        ParsedKeys(#[serde(deserialize_with = "parsed_keys")] BTreeMap<u32, u8>),
        FlattenedKeys(FlattenedKeys),
        Options(Option<u8>, Option<String>, Option<Vec<u8>>, Option<bool>),
        NestedOptions(Option<Option<u8>>, Option<()>),
        Patch(Patch),
        Document(Value),
        Cell(Cell),
        Mixed(Vec<ByteOrText>),
        Attributes(Attributes),
        Converted(Even, Celsius, Transparent),
        Computed(Computed),
        Point(Point),
        Command(Command),
        Price(#[serde(serialize_with = "whole_as_integer")] f64),
        Ratio(#[serde(serialize_with = "as_f32")] f64),
        Limit(#[serde(deserialize_with = "zero_or_more")] Option<u64>),
    }

    pub(crate) struct Marker;

    #[derive(Eq, PartialOrd, Ord)]
    pub(crate) struct Id(u8);

    #[derive(Eq, PartialOrd, Ord)]
    pub(crate) enum Colour { Red, #[serde(rename = "verde", alias = "Green")] Green, #[serde(other)] Other }

    pub(crate) struct FlattenedKeys { #[serde(flatten)] by_id: BTreeMap<u16, u8> }

    /// Tells an absent field from a null.
    pub(crate) struct Patch {
        #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
        limit: Option<Option<u32>>,
        #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
        document: Option<Option<Value>>,
    }

    #[serde(untagged)]
    pub(crate) enum Cell { Integer(i64), Real(f64), Text(String), Blob(Bytes) }

    #[serde(untagged)]
    pub(crate) enum ByteOrText { Byte(u8), Text(String) }

    #[serde(rename_all = "camelCase", deny_unknown_fields)]
    pub(crate) struct Attributes {
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        all_tags: Vec<String>,
        #[serde(default = "yes")]
        is_public: bool,
        #[serde(rename = "n", alias = "number")]
        count: u32,
        #[serde(skip)]
        cache: (),
        colour: Colour,
    }

    #[serde(try_from = "u32", into = "u32")]
    pub(crate) struct Even(u32);

    #[serde(from = "(i16,)", into = "(i16,)")]
    pub(crate) struct Celsius { degrees: i16 }

    #[serde(transparent)]
    pub(crate) struct Transparent { text: Option<String> }
}

const fn yes() -> bool {
    true
}

impl TryFrom<u32> for Even {
    type Error = &'static str;

    fn try_from(number: u32) -> Result<Self, Self::Error> {
        number.is_multiple_of(2).then_some(Self(number)).ok_or("odd")
    }
}

impl From<Even> for u32 {
    fn from(even: Even) -> Self {
        even.0
    }
}

impl From<(i16,)> for Celsius {
    fn from((degrees,): (i16,)) -> Self {
        Self { degrees }
    }
}

impl From<Celsius> for (i16,) {
    fn from(celsius: Celsius) -> Self {
        (celsius.degrees,)
    }
}

/// Writes fields that it does not read, and states a wrong number of them.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub(crate) struct Computed {
    items: Vec<u16>,
}

impl Serialize for Computed {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let mut fields = out.serialize_struct("Computed", 1)?;
        fields.serialize_field("items", &self.items)?;
        fields.serialize_field("count", &self.items.len())?;
        fields.serialize_field("summary", &json!({ "highest": self.items.iter().max() }))?;
        fields.end()
    }
}

/// A struct that is written as a tuple.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub(crate) struct Point {
    x: u8,
    y: i8,
}

impl Serialize for Point {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        (self.x, self.y).serialize(out)
    }
}

/// An enum that is written as a map.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub(crate) enum Command {
    Stop,
    Go(u8),
}

impl Serialize for Command {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let mut map = out.serialize_map(None)?;
        match self {
            Self::Stop => map.serialize_entry("Stop", &())?,
            Self::Go(speed) => map.serialize_entry("Go", speed)?,
        }
        map.end()
    }
}

mod through_value {
    use super::*;

    pub(super) fn serialize<S: Serializer>(tree: &Tree, out: S) -> Result<S::Ok, S::Error> {
        serde_json::to_value(tree).map_err(serde::ser::Error::custom)?.serialize(out)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Box<Tree>, D::Error> {
        serde_json::from_value(Value::deserialize(from)?).map_err(Error::custom)
    }
}

fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<Option<T>, D::Error> {
    T::deserialize(from).map(Some)
}

/// The usual remedy for numeric keys inside a tagged enum, which JSON has as texts.
fn parsed_keys<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<u32, u8>, D::Error> {
    let entries = BTreeMap::<String, u8>::deserialize(from)?.into_iter();
    entries.map(|(key, value)| Ok((key.parse().map_err(Error::custom)?, value))).collect()
}

fn whole_as_integer<S: Serializer>(number: &f64, out: S) -> Result<S::Ok, S::Error> {
    if number.fract() == 0.0 {
        out.serialize_i64(*number as i64)
    } else {
        out.serialize_f64(*number)
    }
}

fn as_f32<S: Serializer>(number: &f64, out: S) -> Result<S::Ok, S::Error> {
    out.serialize_f32(*number as f32)
}

/// Has a visitor with only the methods that JSON calls.
fn zero_or_more<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
    struct Limit;

    impl Visitor<'_> for Limit {
        type Value = Option<u64>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a number or null")
        }

        fn visit_u64<E>(self, number: u64) -> Result<Self::Value, E> {
            Ok(Some(number))
        }

        fn visit_unit<E>(self) -> Result<Self::Value, E> {
            Ok(None)
        }
    }
    from.deserialize_any(Limit)
}

/// Generates values from a seed. Blank values are frequent, because encodings treat them specially.
pub(crate) struct Dice(pub(crate) u64);

impl Dice {
    fn word(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed ^ (mixed >> 29)
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.word() % bound
    }

    fn flag(&mut self) -> bool {
        self.below(2) == 0
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize].clone()
    }

    fn number(&mut self) -> u64 {
        let word = self.word();
        self.pick(&[0, 0, 1, 23, 24, 97, 255, word >> 40, word, u64::MAX])
    }

    fn byte(&mut self) -> u8 {
        self.number() as u8
    }

    fn text(&mut self) -> String {
        self.pick(&["", "", "a", "7", "kind", "tree", "grüße", "a text of more than 23 bytes"])
            .into()
    }

    fn maybe<T>(&mut self, value: impl FnOnce(&mut Self) -> T) -> Option<T> {
        (self.below(3) > 0).then(|| value(self))
    }

    fn many<T, C: FromIterator<T>>(&mut self, mut element: impl FnMut(&mut Self) -> T) -> C {
        (0..self.pick(&[0, 1, 2, 9])).map(|_| element(self)).collect()
    }

    fn colour(&mut self) -> Colour {
        self.pick(&[Colour::Red, Colour::Green, Colour::Other])
    }

    fn document(&mut self) -> Value {
        match self.below(6) {
            0 => Value::Null,
            1 => json!(self.number()),
            2 => json!(self.text()),
            3 => json!([self.flag(), -0.5, self.number() as i64, {}, []]),
            4 => json!({ self.text(): self.document() }),
            _ => json!([self.document(), self.document()]),
        }
    }

    pub(crate) fn tree(&mut self, depth: u32) -> Tree {
        let Some(depth) = depth.checked_sub(1) else { return Tree::Leaf(self.leaf()) };
        let tree = self.tree(depth);

        match self.below(16) {
            0 | 1 => Tree::List(vec![tree, self.tree(depth)]),
            2 => Tree::Optional(self.maybe(|_| tree.into())),
            3 => Tree::Pair(tree.into(), self.byte()),
            4 => Tree::Tagged(Tagged::Fields { tree, count: self.byte() }.into()),
            5 => Tree::Tagged(
                self.pick(&[Tagged::Newtype(Inner { tree }), Tagged::NoContent]).into(),
            ),
            6 => Tree::TaggedStruct(TaggedStruct { tree }.into()),
            7 => Tree::Adjacent(self.pick(&[Adjacent::One(tree), Adjacent::Unit]).into()),
            8 => Tree::Adjacent(Adjacent::Two(self.byte() as i8, tree).into()),
            9 => Tree::Untagged(Untagged::Inner(Inner { tree }).into()),
            10 => Tree::Untagged(Untagged::List(vec![tree.clone(), tree]).into()),
            11 => Tree::Untagged(self.pick(&[Untagged::Number(-3), Untagged::Nothing]).into()),
            12 => {
                let rest =
                    self.maybe(|dice| ("extra".into(), dice.document())).into_iter().collect();
                Tree::Flattened(Flattened { id: 0, inner: Inner { tree }, rest }.into())
            }
            13 => Tree::ThroughValue(tree.into()),
            _ => tree,
        }
    }

    fn leaf(&mut self) -> Leaf {
        let (number, byte, flag, text) = (self.number(), self.byte(), self.flag(), self.text());
        let real = self.pick(&[0.0, 0.1, -2.5, 3.0, 1e15]);
        let bytes: Vec<u8> = self.many(Self::byte);

        match self.below(28) {
            0 => Leaf::Scalars(
                flag,
                byte as i8,
                byte.into(),
                number as i64,
                number,
                byte.into(),
                text,
            ),
            1 => Leaf::Wide(
                u128::from(number) << (byte % 65),
                i128::from(number as i64) << (byte % 65),
            ),
            2 => Leaf::Floats(real as f32, real),
            3 => {
                let result = if flag { Ok(byte) } else { Err(text) };
                Leaf::Standard(
                    [10, 0, 0, byte].into(),
                    Duration::from_nanos(number),
                    result,
                    0..byte,
                )
            }
            4 => Leaf::Empty((), Marker, []),
            5 => Leaf::Bytes(bytes.into()),
            6 => {
                let ids = bytes.iter().copied().map(Id).collect();
                let optional = self.many(|dice| dice.maybe(Self::byte));
                Leaf::Octets(bytes.clone(), bytes.into(), [byte; 12], ids, optional)
            }
            7 => Leaf::Sets((0..byte % 12).collect(), self.many(Self::text)),
            8 => Leaf::NumberKeys(
                self.many(|dice| (dice.number() as i32, byte)),
                self.many(|dice| (Id(dice.byte()), flag)),
            ),
            9 => Leaf::OtherKeys(
                self.many(|dice| (dice.colour(), byte)),
                self.many(|dice| (dice.byte().into(), byte)),
                self.many(|dice| (dice.flag(), byte)),
            ),
            10 => Leaf::CompoundKeys(self.many(|dice| ((dice.byte(), 1), byte))),
            11 => Leaf::ParsedKeys(self.many(|dice| (dice.number() as u32, byte))),
            12 => {
                let by_id = self.many(|dice| (dice.number() as u16, byte));
                Leaf::FlattenedKeys(FlattenedKeys { by_id })
            }
            13 => Leaf::Options(
                self.maybe(Self::byte),
                self.maybe(Self::text),
                self.maybe(|_| bytes),
                self.maybe(Self::flag),
            ),
            14 => {
                Leaf::NestedOptions(self.maybe(|dice| dice.maybe(Self::byte)), flag.then_some(()))
            }
            15 => Leaf::Patch(Patch {
                limit: self.maybe(|dice| dice.maybe(|_| number as u32)),
                document: self.maybe(|dice| dice.maybe(|_| json!(text))),
            }),
            16 => Leaf::Document(self.document()),
            17 => Leaf::Cell(self.pick(&[
                Cell::Integer(number as i64),
                Cell::Real(real),
                Cell::Text(text.clone()),
                Cell::Blob(text.into()),
            ])),
            18 => {
                let bytes = bytes.into_iter().map(ByteOrText::Byte);
                Leaf::Mixed(bytes.chain(flag.then_some(ByteOrText::Text(text))).collect())
            }
            19 => Leaf::Attributes(Attributes {
                all_tags: self.many(Self::text),
                is_public: flag,
                count: number as u32,
                cache: (),
                colour: self.colour(),
            }),
            20 => Leaf::Converted(
                Even(2 * u32::from(byte)),
                Celsius { degrees: number as i16 },
                Transparent { text: self.maybe(|_| text) },
            ),
            21 => Leaf::Computed(Computed { items: self.many(|dice| dice.number() as u16) }),
            22 => Leaf::Point(Point { x: byte, y: number as i8 }),
            23 => Leaf::Command(if flag { Command::Stop } else { Command::Go(byte) }),
            24 => Leaf::Price(real),
            25 => Leaf::Ratio(real),
            26 => Leaf::Limit(self.maybe(Self::number)),
            _ => Leaf::Unit,
        }
    }
}
