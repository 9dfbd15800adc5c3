//! The private node attribute in which a member lists what its fences are waiting for. Safety does not depend on it.

use crm_fencer::FenceWait;

pub const ATTRIBUTE: &str = "#fence-waits";

/// Keeps the value short when many remote nodes are lost at once.
const WAITS_MAX: usize = 64;

/// The attribute's value; `None` if it is to be deleted.
pub fn encode(waits: &[FenceWait]) -> Option<String> {
    if waits.is_empty() {
        return None;
    }
    serde_json::to_string(&waits[..waits.len().min(WAITS_MAX)]).ok()
}

/// The waits in the members' values. Several members may list the same one. Those of a later release may be unreadable,
/// and are then not shown.
pub fn decode<'a>(values: impl Iterator<Item = &'a str>) -> Vec<FenceWait> {
    let mut waits = Vec::new();
    for value in values {
        for wait in serde_json::from_str::<Vec<FenceWait>>(value).unwrap_or_default() {
            if !waits.contains(&wait) {
                waits.push(wait);
            }
        }
    }
    waits
}
