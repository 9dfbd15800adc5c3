//! Colours and words for the health of a cluster and its resources.

use admin_ops::state::status::health::{Health, State};
use admin_ops::state::status::{Instances, Note, Resource, ResourceState};

use super::severity::Severity;

/// The number of active and total members of a resource.
pub(super) fn active(resource: &Resource) -> (usize, usize) {
    if resource.members.is_empty() {
        return (usize::from(!resource.nodes.is_empty() && !resource.has_note(Note::Lost)), 1);
    }
    let parts = resource.members.iter().map(active);
    parts.fold((0, 0), |sum, part| (sum.0 + part.0, sum.1 + part.1))
}

/// Whether nothing of a resource is known to run, but something may.
fn is_unknown(resource: &Resource) -> bool {
    let leaves = resource.leaves();
    active(resource).0 == 0 && leaves.iter().any(|leaf| leaf.state == ResourceState::Unknown)
}

/// Whether the members that were running are on a node that is lost, and may still run there.
fn has_only_lost_members(resource: &Resource) -> bool {
    let has_lost_member = resource.leaves().iter().any(|leaf| leaf.has_note(Note::Lost));
    !resource.members.is_empty() && active(resource).0 == 0 && has_lost_member
}

/// The severity of a resource's state, including its members.
pub(super) fn tone(resource: &Resource) -> Severity {
    let instances = resource.instances.as_ref();
    if resource.has_note(Note::Blocked) {
        Severity::Bad
    } else if resource.is_transitioning() {
        Severity::Busy
    } else if is_unknown(resource) {
        Severity::Warning
    } else if !resource.down().is_empty() {
        Severity::Bad
    } else if active(resource).0 == 0 {
        Severity::Off
    } else if resource.is_wanted() && instances.is_some_and(|all| all.lacks_promoted) {
        Severity::Bad
    } else if resource.has_note(Note::Failed) || instances.is_some_and(Instances::is_degraded) {
        Severity::Warning
    } else {
        Severity::Good
    }
}

/// A resource's state and notes.
pub(super) fn words(resource: &Resource) -> String {
    let state = match (&resource.instances, active(resource)) {
        _ if is_unknown(resource) || has_only_lost_members(resource) => "Unknown".to_owned(),
        (Some(instances), _) if instances.expected == 0 => "Stopped".to_owned(),
        (Some(instances), _) => instances.to_string(),
        _ if resource.members.is_empty() => resource.state.to_string(),
        (None, (active, all)) => format!("{active} of {all} running"),
    };
    [vec![state], resource.notes.iter().map(ToString::to_string).collect()].concat().join(", ")
}

/// The severity of the headline.
pub(super) fn overall(health: &Health) -> Severity {
    match health.state {
        State::Ok => Severity::Good,
        State::Warning | State::Unknown => Severity::Warning,
        State::Critical => Severity::Bad,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A collective resource with one running member.
    fn collective(agent: &str) -> Resource {
        let member = json!({
            "id": "one", "agent": "x", "state": "Started", "nodes": ["a"], "notes": [], "members": []
        });
        let all = json!({
            "id": "all", "agent": agent, "state": "", "nodes": [], "notes": [], "members": [member]
        });
        serde_json::from_value(all).unwrap()
    }

    #[test]
    fn a_clone_with_a_dead_replica_or_no_primary_is_not_green() {
        let rate = |running, lacks_promoted| {
            let mut clone = collective("(clone)");
            clone.members[0].nodes.truncate(running);
            clone.instances =
                Some(Instances { running, expected: 3, lacks_promoted, ..Instances::default() });
            tone(&clone)
        };
        assert_eq!(rate(3, false), Severity::Good);
        assert_eq!(rate(2, false), Severity::Warning);
        assert_eq!(rate(3, true), Severity::Bad);
        assert_eq!(rate(0, false), Severity::Bad);
    }

    #[test]
    fn a_group_is_as_bad_as_its_worst_member() {
        let mut group = collective("(group)");
        group.members[0].notes.push(Note::Blocked);
        assert_eq!(tone(&group), Severity::Bad);
    }
}
