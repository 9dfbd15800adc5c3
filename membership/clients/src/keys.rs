//! The key-value map behind `libcmap`: ring state, configuration, and keys added by local clients.

use std::collections::BTreeMap;

use membership_api::{CS, Value};
use membership_conf::CmapValue;
use membership_transport::Status;

/// Allowed key name lengths (`CMAP_KEYNAME_MINLEN`, `CMAP_KEYNAME_MAXLEN`).
const NAME: std::ops::RangeInclusive<usize> = 3..=255;
/// Maximum number of client-defined keys.
const CLIENT_KEYS_MAX: usize = 10_000;
/// Maximum value size of a client-defined key.
const VALUE_MAX: usize = 64 << 10;

/// Read-only key prefixes. The daemon owns these keys, and writing them would have no effect.
const READ_ONLY_PREFIXES: [&str; 14] = [
    "config.",
    "logging.",
    "nodelist.",
    "quorum.",
    "resources.",
    "runtime.blackbox.",
    "runtime.config.",
    "runtime.force_gather",
    "runtime.members.",
    "runtime.votequorum.",
    "stats.",
    "system.",
    "totem.",
    "uidgid.",
];

pub(crate) type Map = BTreeMap<String, Value>;
/// Key, old value and new value.
pub(crate) type Change = (String, Option<Value>, Option<Value>);

#[derive(Default)]
pub(crate) struct Keys {
    /// Client-defined keys.
    client_keys: Map,
    /// The snapshot last reported to subscribers.
    last_reported: Map,
}

impl Keys {
    pub(crate) fn all(&self, status: &Status) -> Map {
        let value = |value: &CmapValue| match value {
            CmapValue::U8(n) => Value::unsigned(1, u64::from(*n)),
            CmapValue::U16(n) => Value::unsigned(2, u64::from(*n)),
            CmapValue::U32(n) => Value::unsigned(4, u64::from(*n)),
            CmapValue::U64(n) => Value::unsigned(8, *n),
            CmapValue::Text(text) => Value::text(text),
        };
        let all = status.cmap.iter().map(|entry| (entry.key.clone(), value(&entry.value)));
        self.client_keys.clone().into_iter().chain(all).collect()
    }

    /// Returns the changes since the last call.
    pub(crate) fn changes(&mut self, now: Map) -> Vec<Change> {
        let before = std::mem::replace(&mut self.last_reported, now);
        let gone = before.iter().filter(|(key, _)| !self.last_reported.contains_key(*key));
        let gone = gone.map(|(key, value)| (key.clone(), Some(value.clone()), None));
        let new = self.last_reported.iter().filter(|(key, value)| before.get(*key) != Some(*value));
        let new =
            new.map(|(key, value)| (key.clone(), before.get(key).cloned(), Some(value.clone())));
        gone.chain(new).collect()
    }

    /// Sets a key, or removes it.
    pub(crate) fn set(&mut self, key: String, value: Option<Value>) -> Result<(), CS> {
        if !NAME.contains(&key.len()) {
            return Err(if key.len() > *NAME.end() { CS::NameTooLong } else { CS::InvalidParam });
        }
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-/:".contains(c);
        if !key.chars().all(is_plain) || value.as_ref().is_some_and(|value| !value.is_valid()) {
            return Err(CS::InvalidParam);
        }
        if READ_ONLY_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
            return Err(CS::Access);
        }
        match value {
            None => self.client_keys.remove(&key).map(drop).ok_or(CS::NotExist),
            Some(value) if value.bytes.len() > VALUE_MAX => Err(CS::TooBig),
            Some(_)
                if self.client_keys.len() >= CLIENT_KEYS_MAX
                    && !self.client_keys.contains_key(&key) =>
            {
                Err(CS::NoSpace)
            }
            Some(value) => {
                self.client_keys.insert(key, value);
                Ok(())
            }
        }
    }

    /// Adds `by` to an integer key.
    pub(crate) fn adjust(&mut self, key: String, by: i64) -> Result<(), CS> {
        let Some(old) = self.client_keys.get(&key) else {
            let is_fixed = READ_ONLY_PREFIXES.iter().any(|prefix| key.starts_with(prefix));
            return Err(if is_fixed { CS::Access } else { CS::NotExist });
        };
        let new = old.adjusted(by).ok_or(CS::InvalidParam)?;
        self.set(key, Some(new))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_can_set_keys_except_daemon_owned_ones() {
        let mut keys = Keys::default();
        let number = Value::unsigned(4, 1);
        assert_eq!(keys.set("totem.token".into(), Some(number.clone())), Err(CS::Access));
        assert_eq!(keys.set("x".into(), Some(number.clone())), Err(CS::InvalidParam));
        assert_eq!(keys.set("a b c".into(), Some(number.clone())), Err(CS::InvalidParam));
        assert_eq!(keys.set("my.counter".into(), Some(number)), Ok(()));
        assert_eq!(keys.adjust("my.counter".into(), 2), Ok(()));
        assert_eq!(keys.client_keys["my.counter"], Value::unsigned(4, 3));
        let changes = keys.changes(keys.client_keys.clone());
        assert_eq!(changes, [("my.counter".into(), None, Some(Value::unsigned(4, 3)))]);
        assert_eq!(keys.set("my.counter".into(), None), Ok(()));
        assert_eq!(keys.set("my.counter".into(), None), Err(CS::NotExist));
        let changes = keys.changes(keys.client_keys.clone());
        assert_eq!(changes, [("my.counter".into(), Some(Value::unsigned(4, 3)), None)]);
    }
}
