//! Generates examples of a type with a deserializer that synthesizes every requested value.
//!
//! The first example has the first variant of every enum. Then each variant of each enum gets an example in
//! which its sibling enums have their first variant. So examples are independent of other variants, and stay
//! the same when a variant is added.

use std::fmt;

use serde::de::value::U32Deserializer;
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Error as _, IntoDeserializer,
    MapAccess, SeqAccess, VariantAccess, Visitor,
};
use serde::forward_to_deserialize_any;

/// The example of every string, except for those that must name a fence action.
pub(crate) const TEXT: &str = "text";
pub(crate) const FENCE_ACTION: &str = "reboot";

/// An example of each variant of `T` and of its nested types, named after the variants that it contains.
pub(crate) fn all<T: DeserializeOwned>() -> Vec<(String, T)> {
    let (mut open, mut found) = (vec![Vec::new()], Vec::new());
    while let Some(chosen) = open.pop() {
        let fixed = chosen.len();
        let mut maker = Maker { chosen, enums: Vec::new(), inside: None };
        let value = T::deserialize(&mut maker).expect("an example can be made up");
        for at in (fixed..maker.enums.len()).filter(|at| maker.is_first_beside(*at)) {
            let others = 1..maker.enums[at].variants.len();
            open.extend(others.map(|other| [&maker.chosen[..at], &[other]].concat()));
        }
        let names = maker.enums.iter().zip(&maker.chosen).map(|(found, nth)| found.variants[*nth]);
        let name = names.collect::<Vec<_>>().join(" ");
        found.push((maker.chosen, name, value));
    }
    found.sort_by(|a, b| a.0.cmp(&b.0));
    found.into_iter().map(|(_, name, value)| (name, value)).collect()
}

/// An enum in an example.
struct Found {
    variants: &'static [&'static str],
    /// The index of the enclosing enum.
    inside: Option<usize>,
}

struct Maker {
    /// The variant of each enum, in deserialization order; defaults to the first variant.
    chosen: Vec<usize>,
    enums: Vec<Found>,
    /// The enum that is being deserialized.
    inside: Option<usize>,
}

impl Maker {
    /// Whether all preceding enums have their first variant, except for the enclosing ones.
    fn is_first_beside(&self, at: usize) -> bool {
        let mut around = vec![at];
        while let Some(next) = around.last().and_then(|last| self.enums[*last].inside) {
            around.push(next);
        }
        (0..at).all(|before| self.chosen[before] == 0 || around.contains(&before))
    }
}

#[derive(Debug)]
struct Error(String);

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Error {}

impl serde::de::Error for Error {
    fn custom<T: fmt::Display>(text: T) -> Error {
        Error(text.to_string())
    }
}

macro_rules! made_up {
    ($($method:ident => $visit:ident($($value:expr)?),)*) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            visitor.$visit($($value)?)
        })*
    };
}

impl<'de> Deserializer<'de> for &mut Maker {
    type Error = Error;

    made_up! {
        deserialize_bool => visit_bool(true),
        deserialize_i8 => visit_i8(-3),
        deserialize_i16 => visit_i16(-300),
        deserialize_i32 => visit_i32(-70_000),
        deserialize_i64 => visit_i64(-5_000_000_000),
        deserialize_u8 => visit_u8(7),
        deserialize_u16 => visit_u16(300),
        deserialize_u32 => visit_u32(70_000),
        deserialize_u64 => visit_u64(5_000_000_000),
        deserialize_f32 => visit_f32(0.5),
        deserialize_f64 => visit_f64(0.5),
        deserialize_char => visit_char('c'),
        deserialize_str => visit_str(TEXT),
        deserialize_string => visit_str(TEXT),
        // Postcard encodes bytes like a sequence of `u8`. 7 is also a valid encoded CIB operation.
        deserialize_bytes => visit_bytes(&[7]),
        deserialize_byte_buf => visit_bytes(&[7]),
        deserialize_unit => visit_unit(),
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("postcard needs to know the type"))
    }

    /// As postcard, so that an IP address is an enum of bytes.
    fn is_human_readable(&self) -> bool {
        false
    }

    forward_to_deserialize_any! { identifier ignored_any }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        if name == "FenceActionName" {
            return visitor.visit_newtype_struct(FENCE_ACTION.into_deserializer());
        }
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(Items(self, 1))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(Items(self, len))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_seq(Items(self, len))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_map(Items(self, 1))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_seq(Items(self, fields.len()))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let at = self.enums.len();
        let inside = self.inside.replace(at);
        self.enums.push(Found { variants, inside });
        if at == self.chosen.len() {
            self.chosen.push(0);
        }
        let value = visitor.visit_enum(Choice(&mut *self, at));
        self.inside = inside;
        value
    }
}

/// A sequence of this length.
struct Items<'a>(&'a mut Maker, usize);

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        if self.1 == 0 {
            return Ok(None);
        }
        self.1 -= 1;
        seed.deserialize(&mut *self.0).map(Some)
    }
}

impl<'de> MapAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        seed.deserialize(&mut *self.0)
    }
}

/// The variant of the enum with this index.
struct Choice<'a>(&'a mut Maker, usize);

impl<'de> EnumAccess<'de> for Choice<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), Error> {
        let index = u32::try_from(self.0.chosen[self.1]).expect("an enum has fewer variants");
        let index: U32Deserializer<Error> = index.into_deserializer();
        Ok((seed.deserialize(index)?, self))
    }
}

impl<'de> VariantAccess<'de> for Choice<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(self.0)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(Items(self.0, len))
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_seq(Items(self.0, fields.len()))
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, PartialEq, Deserialize)]
    enum Inner {
        First,
        Second(bool),
    }

    #[derive(Debug, PartialEq, Deserialize)]
    enum Outer {
        Nothing,
        Both { one: Option<Inner>, two: Vec<Inner> },
    }

    #[test]
    fn each_variant_has_an_example() {
        let both = |one, two| Outer::Both { one: Some(one), two: vec![two] };
        let expected = [
            ("Nothing", Outer::Nothing),
            ("Both First First", both(Inner::First, Inner::First)),
            ("Both First Second", both(Inner::First, Inner::Second(true))),
            ("Both Second First", both(Inner::Second(true), Inner::First)),
        ];
        assert_eq!(all::<Outer>(), expected.map(|(name, value)| (name.to_owned(), value)));
    }
}
