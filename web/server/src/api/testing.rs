//! Compares served values with their descriptions.

/// Reads a served value as the type `T` that describes it, and asserts that both have the same JSON.
pub(super) fn described<T>(served: &impl serde::Serialize) -> T
where
    T: serde::Serialize + serde::de::DeserializeOwned,
{
    let json = serde_json::to_value(served).unwrap();
    let described: T = serde_json::from_value(json.clone()).unwrap();
    assert_eq!(serde_json::to_value(&described).unwrap(), json);
    described
}
