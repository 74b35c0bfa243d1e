//! A deserializer that leads a type to one of its parts, and records which form that part asks for.

use alloc::collections::BTreeSet;
use core::{
    any::type_name,
    cell::{Cell, RefCell},
    fmt,
    hash::{Hash, Hasher},
    mem::discriminant,
};

use serde::de::{
    self, DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, MapAccess,
    SeqAccess, VariantAccess, Visitor,
};

use super::{Kind, skipped::Space};
use crate::rsm::nesting::is_set;

/// The texts with which the attempts satisfy the parts before the wanted one. They are valid for the
/// usual types that validate their input: numbers, times, dates, URLs, versions and UUIDs.
const TEXTS: [&str; 6] = [
    "1",
    "2000-01-01T00:00:00Z",
    "2000-01-01",
    "http://a/",
    "1.0.0",
    "00000000-0000-4000-8000-000000000000",
];
/// The nesting limit of a made-up value, which ends the attempt to make up an infinite one.
const LEVELS_MAX: u32 = 32;

pub(super) type Name = &'static str;
pub(super) type Names = &'static [&'static str];

/// Identifies a type within this process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TypeKey {
    kind: Kind,
    visitor: Name,
    members: usize,
    names: Names,
}

/// The form that a part of a type has asked for.
#[derive(Clone, Copy)]
pub(super) struct Form {
    pub(super) kind: Kind,
    pub(super) members: usize,
    pub(super) names: Names,
    /// `None` for the content of a tuple or struct variant, whose visitor has no unique name.
    pub(super) key: Option<TypeKey>,
    /// The memory that the part occupies in its parent, in bytes.
    pub(super) size_bytes: usize,
    /// `None` unless the part is a struct that derives its decoding.
    pub(super) space: Option<Space>,
}

#[derive(Clone, Copy)]
pub(super) enum Finding {
    Form(Form),
    /// The position of the member with the wanted name.
    Position(usize),
    /// The type has no such member.
    Absent,
    /// The type has rejected the input before it reached the member.
    Unreachable,
}

/// Returns the form of the part of `T` to which `path` leads. With a `name`, returns the position of
/// that part's sibling of this name instead.
pub(super) fn find<T: DeserializeOwned>(path: &[usize], name: Option<Name>) -> Finding {
    let search = Search {
        name,
        finding: Cell::new(Finding::Unreachable),
        in_order: RefCell::default(),
        size_bytes: Cell::new(0),
        space: Cell::new(None),
    };
    let mut attempt = 0;

    while attempt < TEXTS.len() && matches!(search.finding.get(), Finding::Unreachable) {
        let learned = search.in_order.borrow().len();
        let path = Some(path);
        let probe = Probe { path, attempt, levels: LEVELS_MAX, is_variant: false, search: &search };
        let _always_interrupted = T::deserialize(probe);

        if search.in_order.borrow().len() == learned {
            attempt = attempt.saturating_add(1);
        }
    }
    search.finding.get()
}

/// The state that the attempts to reach one part share.
struct Search {
    name: Option<Name>,
    finding: Cell<Finding>,
    /// The parts of the wanted [`Form`] that are known before it is reported.
    size_bytes: Cell<usize>,
    space: Cell<Option<Space>>,
    /// The visitors and fields of the structs that need all their fields in order. The others let a
    /// probe select one field by its number, which needs no values for the earlier fields.
    in_order: RefCell<BTreeSet<(Name, Names)>>,
}

/// Ends an attempt. The result is in [`Search::finding`], because a type may replace the error.
#[derive(Debug)]
struct Interrupted;

impl fmt::Display for Interrupted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the probe of a type's shape has ended")
    }
}

impl core::error::Error for Interrupted {}

impl de::Error for Interrupted {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self
    }
}

type Probed<T> = Result<T, Interrupted>;

#[derive(Clone, Copy)]
struct Probe<'a> {
    /// The members that lead to the wanted part, or `None` to make up a value.
    path: Option<&'a [usize]>,
    /// Selects the values that are made up.
    attempt: usize,
    levels: u32,
    is_variant: bool,
    search: &'a Search,
}

impl Probe<'_> {
    fn report<T>(self, finding: Finding) -> Probed<T> {
        if matches!(self.search.finding.get(), Finding::Unreachable) {
            self.search.finding.set(finding);
        }
        Err(Interrupted)
    }

    /// Reports the form if this part is the wanted one. Otherwise returns the way into its members.
    fn enter(self, kind: Kind, visitor: Name, members: usize, names: Names) -> Probed<Self> {
        if self.is_wanted() {
            let key = (!self.is_variant).then_some(TypeKey { kind, visitor, members, names });
            let size_bytes = self.search.size_bytes.get();
            let space = self.search.space.get();
            return self.report(Finding::Form(Form {
                kind,
                members,
                names,
                key,
                size_bytes,
                space,
            }));
        }
        Ok(Self { is_variant: false, ..self })
    }

    fn enter_product<'de, V: Visitor<'de>>(self, members: usize, names: Names) -> Probed<Self> {
        if self.is_wanted() && !self.is_variant {
            self.search.space.set(Space::of::<V>());
        }
        self.enter(Kind::Product, type_name::<V>(), members, names)
    }

    fn is_wanted(self) -> bool {
        self.path.is_some_and(<[usize]>::is_empty)
    }

    /// Lets `seed` read this part, which is a field or an element.
    fn feed<'de, S: DeserializeSeed<'de>>(self, seed: S) -> Probed<S::Value> {
        if self.is_wanted() {
            self.search.size_bytes.set(Space::explained_by::<S::Value>());
        }
        seed.deserialize(self)
    }

    fn enter_scalar(self, kind: Kind) -> Probed<Self> {
        self.enter(kind, "", 0, &[])
    }

    /// Returns the position of the member through which the path leads.
    fn wanted(self) -> Option<usize> {
        self.path?.first().copied()
    }

    fn member(self, position: usize) -> Probed<Self> {
        match self.path.and_then(<[usize]>::split_first) {
            Some((wanted, rest)) if *wanted == position => {
                Ok(Self { path: Some(rest), levels: LEVELS_MAX, ..self })
            }
            _ => Ok(Self { path: None, ..self.deeper()? }),
        }
    }

    fn deeper(self) -> Probed<Self> {
        Ok(Self { levels: self.levels.checked_sub(1).ok_or(Interrupted)?, ..self })
    }

    /// Returns whether the path ends at a member of this part.
    fn is_parent(self) -> bool {
        self.path.is_some_and(|path| path.len() == 1)
    }

    fn visit_product<'de, V: Visitor<'de>>(self, len: usize, visitor: V) -> Probed<V::Value> {
        let value = visitor.visit_seq(Members { parent: self, next: 0, len })?;
        if self.is_parent() { self.report(Finding::Absent) } else { Ok(value) }
    }
}

/// Implements the methods for scalars, each with its kind and a value to make up.
macro_rules! scalars {
    ($($method:ident: $kind:ident, $visit:ident($($value:expr)?);)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Probed<V::Value> {
            self.enter_scalar(Kind::$kind)?;
            visitor.$visit($($value)?)
        }
    )*};
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Interrupted;

    scalars! {
        deserialize_unit: Product, visit_unit();
        deserialize_any: Untyped, visit_unit();
        deserialize_identifier: Untyped, visit_u64(0);
        deserialize_bool: Bool, visit_bool(false);
        deserialize_char: Text, visit_char('1');
        deserialize_u8: U8, visit_u8(1);
        deserialize_u16: Unsigned, visit_u16(1);
        deserialize_u32: Unsigned, visit_u32(1);
        deserialize_u64: Unsigned, visit_u64(1);
        deserialize_u128: Unsigned, visit_u128(1);
        deserialize_i8: I8, visit_i8(1);
        deserialize_i16: Signed, visit_i16(1);
        deserialize_i32: Signed, visit_i32(1);
        deserialize_i64: Signed, visit_i64(1);
        deserialize_i128: Signed, visit_i128(1);
        deserialize_f32: F32, visit_f32(1.0);
        deserialize_f64: F64, visit_f64(1.0);
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Probed<V::Value> {
        self.enter_scalar(Kind::Text)?;
        visitor.visit_str(TEXTS.get(self.attempt).copied().unwrap_or_default())
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Probed<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Probed<V::Value> {
        self.enter_scalar(Kind::Text)?;
        // These are the lengths of a UUID and of a digest.
        visitor.visit_bytes(if self.attempt.is_multiple_of(2) { &[1; 16] } else { &[1; 32] })
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Probed<V::Value> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Probed<V::Value> {
        match self.path {
            Some([]) => self.report(Finding::Absent),
            _ => visitor.visit_unit(),
        }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: Name, visitor: V) -> Probed<V::Value> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: Name, visitor: V) -> Probed<V::Value> {
        visitor.visit_newtype_struct(self.deeper()?)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Probed<V::Value> {
        let option = self.enter(Kind::Option, type_name::<V>(), 1, &[])?;
        match option.wanted() {
            Some(position) => visitor.visit_some(option.member(position)?),
            None => visitor.visit_none(),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Probed<V::Value> {
        let kind = if is_set::<V::Value>() { Kind::Keyed } else { Kind::Sequence };
        let parent = self.enter(kind, type_name::<V>(), 1, &[])?;
        let len = if parent.wanted().is_some() { 1 } else { 0 };
        visitor.visit_seq(Members { parent, next: 0, len })
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Probed<V::Value> {
        let parent = self.enter(Kind::Keyed, type_name::<V>(), 2, &[])?;
        let len = if parent.wanted().is_some() { 2 } else { 0 };
        visitor.visit_map(Members { parent, next: 0, len })
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Probed<V::Value> {
        self.enter_product::<V>(len, &[])?.visit_product(len, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: Name,
        len: usize,
        visitor: V,
    ) -> Probed<V::Value> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: Name,
        fields: Names,
        visitor: V,
    ) -> Probed<V::Value> {
        let parent = self.enter_product::<V>(fields.len(), fields)?;
        let key = (type_name::<V>(), fields);
        let needs_order = self.search.in_order.borrow().contains(&key);
        let position = match parent.wanted() {
            Some(position) if !needs_order => position,
            _ => return parent.visit_product(fields.len(), visitor),
        };

        let mut field = Selected { parent, position, is_taken: false };
        let result = visitor.visit_map(&mut field);
        if !field.is_taken && matches!(self.search.finding.get(), Finding::Unreachable) {
            self.search.in_order.borrow_mut().insert(key);
        }
        result
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: Name,
        variants: Names,
        visitor: V,
    ) -> Probed<V::Value> {
        let parent = self.enter(Kind::Enum, type_name::<V>(), variants.len(), variants)?;
        // The first variant may be recursive, so each attempt makes up another.
        let any = self.attempt.checked_rem(variants.len()).unwrap_or_default();
        let position = parent.wanted().unwrap_or(any);
        visitor.visit_enum(Selected { parent, position, is_taken: false })
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// All members of a part, in order.
struct Members<'a> {
    parent: Probe<'a>,
    next: usize,
    len: usize,
}

impl<'de> SeqAccess<'de> for Members<'_> {
    type Error = Interrupted;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Probed<Option<S::Value>> {
        if self.next == self.len {
            return Ok(None);
        }
        let member = self.parent.member(self.next)?;
        self.next = self.next.saturating_add(1);
        member.feed(seed).map(Some)
    }
}

impl<'de> MapAccess<'de> for Members<'_> {
    type Error = Interrupted;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Probed<Option<S::Value>> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Probed<S::Value> {
        self.next_element_seed(seed)?.ok_or(Interrupted)
    }
}

/// Extracts the number from a discriminant, which reveals it only to a hasher.
struct Position(usize);

impl Hasher for Position {
    fn write(&mut self, _: &[u8]) {}

    fn write_isize(&mut self, number: isize) {
        self.0 = number.cast_unsigned();
    }

    fn finish(&self) -> u64 {
        self.0 as u64
    }
}

/// One field or variant, which is identified by its position.
struct Selected<'a> {
    parent: Probe<'a>,
    position: usize,
    is_taken: bool,
}

impl Selected<'_> {
    fn identify<'de, S: DeserializeSeed<'de>>(&self, seed: S) -> Probed<S::Value> {
        if let Some(name) = self.parent.search.name
            && self.parent.is_parent()
        {
            // The identifier that serde derives is an enum with one variant for each member.
            let identifier = seed.deserialize(name.into_deserializer())?;
            let mut position = Position(usize::MAX);
            discriminant(&identifier).hash(&mut position);
            return self.parent.report(Finding::Position(position.0));
        }

        let position = u32::try_from(self.position).map_err(|_| Interrupted)?;
        seed.deserialize(position.into_deserializer())
    }
}

impl<'de> MapAccess<'de> for Selected<'_> {
    type Error = Interrupted;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Probed<Option<S::Value>> {
        if self.is_taken {
            return Ok(None);
        }
        let key = self.identify(seed)?;
        self.is_taken = true;
        Ok(Some(key))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Probed<S::Value> {
        self.parent.member(self.position)?.feed(seed)
    }
}

impl<'de, 'a> EnumAccess<'de> for Selected<'a> {
    type Error = Interrupted;
    type Variant = Probe<'a>;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Probed<(S::Value, Probe<'a>)> {
        match self.identify(seed) {
            Ok(variant) => Ok((variant, self.parent.member(self.position)?)),
            Err(_) if self.parent.is_parent() => self.parent.report(Finding::Absent),
            Err(error) => Err(error),
        }
    }
}

impl<'de> VariantAccess<'de> for Probe<'_> {
    type Error = Interrupted;

    fn unit_variant(self) -> Probed<()> {
        self.enter_scalar(Kind::Product).map(drop)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Probed<S::Value> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Probed<V::Value> {
        Self { is_variant: true, ..self }.deserialize_tuple(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Probed<V::Value> {
        Self { is_variant: true, ..self }.deserialize_struct("", fields, visitor)
    }
}
