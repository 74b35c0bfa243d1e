//! Adds variants to an enum of another crate, without changing the encoding of its own variants.

use std::{fmt, marker::PhantomData};

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{
        DeserializeSeed, EnumAccess, IntoDeserializer, VariantAccess, Visitor,
        value::EnumAccessDeserializer,
    },
};

/// The variant number of [`Extended::Added`], which the base enum must not use.
pub(super) const ADDED_TAG: u8 = 64;

/// A value of the enum `B`, which older programs understand, or an addition `A`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Extended<B, A> {
    /// Is encoded exactly as `B` is.
    Base(B),
    /// Is encoded as a further variant of `B`.
    Added(A),
}

impl<B: Serialize, A: Serialize> Serialize for Extended<B, A> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Base(base) => base.serialize(to),
            Self::Added(added) => {
                to.serialize_newtype_variant("Extended", ADDED_TAG.into(), "Added", added)
            }
        }
    }
}

impl<'de, B: Deserialize<'de>, A: Deserialize<'de>> Deserialize<'de> for Extended<B, A> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_enum("Extended", &[], ByTag(PhantomData))
    }
}

struct ByTag<B, A>(PhantomData<(B, A)>);

impl<'de, B: Deserialize<'de>, A: Deserialize<'de>> Visitor<'de> for ByTag<B, A> {
    type Value = Extended<B, A>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an enum with numbered variants")
    }

    fn visit_enum<E: EnumAccess<'de>>(self, data: E) -> Result<Self::Value, E::Error> {
        let (tag, fields) = data.variant::<u32>()?;
        if tag == u32::from(ADDED_TAG) {
            return fields.newtype_variant().map(Extended::Added);
        }
        B::deserialize(EnumAccessDeserializer::new(Variant { tag, fields })).map(Extended::Base)
    }
}

/// A variant whose number has already been read.
struct Variant<V> {
    tag: u32,
    fields: V,
}

impl<'de, V: VariantAccess<'de>> EnumAccess<'de> for Variant<V> {
    type Error = V::Error;
    type Variant = V;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, V), V::Error> {
        let tag = IntoDeserializer::<V::Error>::into_deserializer(self.tag);
        Ok((seed.deserialize(tag)?, self.fields))
    }
}
