//! JSON objects with a checksum. A flipped bit in a number or a name is still valid JSON.

use serde::Serialize;
use serde_json::Value;

const FIELD: &str = "checksum";

fn checksum(mut value: Value) -> Value {
    value.sort_all_objects();
    cib_xml::digest::md5_hex(value.to_string().as_bytes()).into()
}

pub(super) fn encode(object: &impl Serialize) -> serde_json::Result<String> {
    let mut value = serde_json::to_value(object)?;
    value[FIELD] = checksum(value.clone());
    serde_json::to_string_pretty(&value)
}

/// `None` if the text is damaged. Release 0.1 writes no checksum.
pub(super) fn decode(text: &[u8]) -> Option<Value> {
    let mut value: Value = serde_json::from_slice(text).ok()?;
    let stated = value.as_object_mut()?.remove(FIELD);
    stated.is_none_or(|stated| stated == checksum(value.clone())).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_flipped_bit_changes_a_value() {
        let text = encode(&serde_json::json!({ "offset": 1234 })).unwrap().into_bytes();
        assert_eq!(decode(&text).unwrap()["offset"], 1234);

        for bit in 0..text.len() * 8 {
            let mut damaged = text.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(&damaged).is_none_or(|value| value["offset"] == 1234), "bit {bit}");
        }
    }
}
