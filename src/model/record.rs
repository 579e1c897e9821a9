//! Tolerant (de)serialization for stored records.
//!
//! A record may have been written by a later version of tasklock, or edited by hand. The lock has
//! to remain usable in both cases. `docs/formats.md` specifies the rules.

use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::model::limits::NEVER_MS;

/// The newest version of the stored format that this build can read. A lock whose `minimum_reader`
/// is higher requires a later version of tasklock. The Lua scripts have a copy of this number.
pub const READER: u64 = 1;

/// A longer string counts as missing. The limit is that for a whole record in `lib/records.lua`.
const TEXT_MAX_BYTES: usize = 4_000_000;

/// The largest number in a valid record, which is a fencing token with 16 digits.
pub(crate) const NUMBER_MAX: u64 = 9_999_999_999_999_999;

/// Defines a struct that is stored as a JSON object.
///
/// A field that is missing, or that has the wrong type, gets its default value. Unrecognized fields
/// are kept in `unknown`, and are written back unchanged.
macro_rules! record {
    ($(#[$meta:meta])* pub struct $name:ident {
        $($(#[$field_meta:meta])* pub $field:ident: $type:ty,)*
    }) => {
        $(#[$meta])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
        #[serde(default)]
        pub struct $name {
            $(
                $(#[$field_meta])*
                #[serde(deserialize_with = "crate::model::record::default_on_error")]
                pub $field: $type,
            )*
            #[serde(flatten)]
            pub unknown: serde_json::Map<String, serde_json::Value>,
        }
    };
}
pub(crate) use record;

/// Deserializes a field, and falls back to the default if the value has the wrong type or is too long. An
/// absurd number is capped as in the Lua scripts, so that adding up stored times can't overflow.
///
/// This borrows the field's raw JSON, so it needs `serde_json::from_str` or `from_slice`. It doesn't
/// work with `from_reader` or `from_value`.
pub fn default_on_error<'de, T, D>(deserializer: D) -> Result<T, D::Error>
where
    T: Default + Deserialize<'de>,
    D: Deserializer<'de>,
{
    let json = <&RawValue>::deserialize(deserializer)?.get();
    if json.starts_with('"') && json.len() > TEXT_MAX_BYTES {
        return Ok(T::default());
    }

    let value = if json.parse().is_ok_and(|number: u64| number > NUMBER_MAX) {
        T::deserialize(Value::from(NEVER_MS))
    } else {
        serde_json::from_str(json)
    };
    Ok(value.unwrap_or_default())
}

/// The condition for `skip_serializing_if` on optional fields.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
