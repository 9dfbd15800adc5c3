//! The transient attribute in which a member reports that its wall clock differs from those of the others.

use crate::section;

/// The attribute's name is this prefix and [`ID`]. Its value is in seconds, and positive for a clock that is ahead.
pub const PREFIX: &str = "#clock-";
pub const ID: &str = "offset";

/// The offset in an attribute; `None` for any other attribute.
pub fn in_attribute(name: &str, value: &str) -> Option<i64> {
    if name.strip_prefix(PREFIX)? == ID { value.parse().ok() } else { None }
}

/// By how many seconds the clocks of any two members differ at most. Differences of a few seconds are not reported.
pub fn spread_s(cib: cib_xml::Node<'_>) -> i64 {
    let mut most_ahead = 0;
    let mut most_behind = 0;

    let states = section(cib, "status").into_iter().flat_map(|status| status.children());
    for attributes in states.filter_map(|state| state.child("transient_attributes")) {
        for pair in attributes.descendants() {
            if let (Some(name), Some(value)) = (pair.attr("name"), pair.attr("value"))
                && let Some(offset_s) = in_attribute(name, value)
            {
                most_ahead = offset_s.max(most_ahead);
                most_behind = offset_s.min(most_behind);
            }
        }
    }
    most_ahead.saturating_sub(most_behind)
}
