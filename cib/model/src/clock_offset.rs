//! The transient attribute in which a member reports that its wall clock differs from those of the others.
//!
//! A time that one node writes and another compares with its own clock needs a correction from here. An end that a user
//! has chosen is [converted](dc_ahead_s) to the clock of the DC, which acts on it. A limit that must not be reached early
//! on any node is extended by the [spread](spread_s).

use cib_xml::Node;

/// The attribute's name is this prefix and [`ID`]. Its value is in seconds, and positive for a clock that is ahead.
pub const PREFIX: &str = "#clock-";
pub const ID: &str = "offset";

/// The offset in an attribute; `None` for any other attribute.
pub fn in_attribute(name: &str, value: &str) -> Option<i64> {
    if name.strip_prefix(PREFIX)? == ID { value.parse().ok() } else { None }
}

/// The offset that the node with this `node_state` reports.
fn reported_in(state: Node<'_>) -> Option<i64> {
    let mut pairs = state.child("transient_attributes")?.descendants();
    pairs.find_map(|pair| in_attribute(pair.attr("name")?, pair.attr("value")?))
}

fn node_states(cib: Node<'_>) -> impl Iterator<Item = Node<'_>> {
    cib.child("status").into_iter().flat_map(Node::children)
}

/// By how many seconds the clocks of any two members differ at most. Differences of a few seconds are not reported.
pub fn spread_s(cib: Node<'_>) -> i64 {
    let mut most_ahead = 0;
    let mut most_behind = 0;

    for offset_s in node_states(cib).filter_map(reported_in) {
        most_ahead = offset_s.max(most_ahead);
        most_behind = offset_s.min(most_behind);
    }
    most_ahead.saturating_sub(most_behind)
}

/// By how many seconds the clock that the DC uses is ahead of the wall clock of the host `node`.
pub fn dc_ahead_s(cib: Node<'_>, node: &str) -> i64 {
    let mut own_offset_s = 0;
    let mut dc_offset_s = 0;
    let mut members = 0;
    let mut agreeing = 0;

    for state in node_states(cib).filter(|state| state.attr("join") == Some("member")) {
        members += 1;
        let Some(offset_s) = reported_in(state) else {
            agreeing += 1;
            continue;
        };
        if state.attr("uname") == Some(node) {
            own_offset_s = offset_s;
        }
        if state.attr("id") == cib.attr("dc-uuid") {
            dc_offset_s = offset_s;
        }
    }

    // A DC that a majority outvotes uses their time.
    if 2 * agreeing > members {
        dc_offset_s = 0;
    }
    dc_offset_s.saturating_sub(own_offset_s)
}

#[cfg(test)]
mod tests {
    use cib_xml::Doc;

    use super::*;

    /// Members `n1`, `n2`, … with these offsets. The first one is the DC.
    fn cluster(offsets_s: &[i64]) -> Doc {
        let mut states = String::new();
        for (id, offset_s) in (1..).zip(offsets_s) {
            let name = if *offset_s == 0 { "other" } else { "#clock-offset" };
            states += &format!(
                "<node_state id='{id}' uname='n{id}' join='member'><transient_attributes><instance_attributes>\
                 <nvpair name='{name}' value='{offset_s}'/></instance_attributes></transient_attributes></node_state>"
            );
        }
        Doc::parse(&format!("<cib dc-uuid='1'><status>{states}</status></cib>")).unwrap()
    }

    #[test]
    fn a_hosts_time_is_converted_to_that_of_the_dc() {
        for (offsets_s, node, expected_s) in [
            (&[0, 0][..], "n2", 0),
            (&[180, 0], "n2", 180),
            (&[180, 0], "n1", 0),
            (&[0, -180], "n2", 180),
            (&[180, 0, 0], "n2", 0),
            (&[180, 0, 0], "n1", -180),
            (&[180, 0, -60], "n3", 240),
        ] {
            let cib = cluster(offsets_s);
            assert_eq!(dc_ahead_s(cib.root(), node), expected_s, "{node} of {offsets_s:?}");
        }
        assert_eq!(spread_s(cluster(&[180, 0, -60]).root()), 240);
    }
}
