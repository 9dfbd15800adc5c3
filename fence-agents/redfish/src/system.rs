//! Interprets a BMC's Redfish resources.

use fence_agents_power::{Command, Power};
use serde_json::Value;

use crate::error::Error;

/// Maximum number of systems listed in an error or read to find the host.
const NAMED_MAX: usize = 8;
const RESET: &str = "#ComputerSystem.Reset";
pub(crate) const NEXT_PAGE: &str = "Members@odata.nextLink";

/// The URI in a reference to another resource.
pub(crate) fn link<'a>(resource: &'a Value, name: &str) -> Option<&'a str> {
    resource[name]["@odata.id"].as_str()
}

/// The URIs in a collection.
pub(crate) fn members(systems: &Value) -> Vec<&str> {
    let members = systems["Members"].as_array().into_iter().flatten();
    members.filter_map(|member| member["@odata.id"].as_str()).collect()
}

/// Whether the collection is complete, i.e. not paginated.
fn is_complete(systems: &Value) -> bool {
    systems[NEXT_PAGE].is_null()
}

/// The system that is the host, if all others are parts of it: OpenBMC also lists the hypervisor, and GPU servers
/// list boards that cannot be reset. `get` reads a system.
pub(crate) fn only_host(
    systems: &Value,
    mut get: impl FnMut(&str) -> Result<Value, Error>,
) -> Result<Option<String>, Error> {
    let uris = members(systems);
    if !is_complete(systems) || uris.len() > NAMED_MAX {
        return Ok(None);
    }

    let mut candidates = Vec::new();
    for uri in uris {
        let system = get(uri)?;
        // An empty slot may be that of the node, whose neighbour must not be fenced in its place.
        if system["Status"]["State"] == "Absent" {
            return Ok(None);
        }
        if !matches!(system["SystemType"].as_str(), Some("OS" | "DPU")) {
            candidates.push((uri, system["Actions"][RESET].is_object()));
        }
    }

    if candidates.len() > 1 {
        candidates.retain(|(_, is_resettable)| *is_resettable);
    }
    Ok(match candidates[..] {
        [(uri, _)] => Some(uri.to_owned()),
        _ => None,
    })
}

/// The UUID of a system, if it has a well-formed one.
pub(crate) fn uuid(system: &Value) -> Option<String> {
    let is_uuid =
        |text: &&str| text.len() == 36 && text.chars().all(|c| c.is_ascii_hexdigit() || c == '-');
    system["UUID"].as_str().filter(is_uuid).map(str::to_ascii_lowercase)
}

/// The URI of the system to fence: the one that `plug` names, or the only one. A mapped plug must match,
/// because the only remaining system may be the neighbour of a removed blade.
pub(crate) fn choose(
    systems: &Value,
    plug: Option<&str>,
    is_mapped: bool,
) -> Result<String, Error> {
    let uris = members(systems);
    let is_named = |uri: &&&str| {
        let id = uri.trim_end_matches('/').rsplit('/').next();
        plug.is_some_and(|plug| **uri == plug || id == Some(plug))
    };
    let is_complete = is_complete(systems);
    match (uris.iter().find(is_named), &uris[..]) {
        (Some(uri), _) => Ok((*uri).to_owned()),
        (None, [only]) if is_complete && !is_mapped => Ok((*only).to_owned()),
        (None, []) => Err(Error::NoSystem),
        (None, several) => {
            let named = &several[..several.len().min(NAMED_MAX)];
            let more = if named.len() < several.len() || !is_complete { ", …" } else { "" };
            Err(Error::AmbiguousSystem { systems: named.join(", ") + more })
        }
    }
}

/// The power state of a system. Any state but `Off` may have power, such as `Sleeping` or iLO's `Reset`.
pub(crate) fn power(system: &Value) -> Power {
    match system["PowerState"].as_str().map(str::trim) {
        Some("Off") => Power::Off,
        Some("PoweringOff" | "PoweringOn") => Power::Changing,
        Some(_) => Power::On,
        None => Power::Unknown,
    }
}

/// The reset action's URI and reset type for a command.
pub(crate) fn reset(uri: &str, system: &Value, command: Command) -> (String, &'static str) {
    let names: &[&str] = match command {
        // Not `GracefulShutdown`: the host may hang.
        Command::Off => &["ForceOff"],
        Command::On => &["On", "ForceOn"],
        Command::Cycle => &["PowerCycle"],
        Command::Diagnostic => &["Nmi"],
    };
    let action = &system["Actions"][RESET];

    // The list may be missing or incomplete, so the BMC decides.
    let allowed = action["ResetType@Redfish.AllowableValues"].as_array();
    let is_listed = |name: &&&str| allowed.is_some_and(|all| all.iter().any(|one| one == **name));
    let name = names.iter().find(is_listed).unwrap_or(&names[0]);

    let target = action["target"].as_str().map(str::to_owned);
    let usual = || format!("{}/Actions/ComputerSystem.Reset", uri.trim_end_matches('/'));
    (target.unwrap_or_else(usual), name)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn chooses_sole_system_or_the_one_named_by_plug() {
        let systems = |ids: &[&str]| {
            let members = ids.iter().map(|id| json!({"@odata.id": format!("/Systems/{id}")}));
            json!({"Members": members.collect::<Vec<_>>()})
        };
        let choose = |systems: &Value, plug| super::choose(systems, plug, false);
        let one = systems(&["1"]);
        assert_eq!(choose(&one, None).unwrap(), "/Systems/1");
        assert_eq!(choose(&one, Some("node1")).unwrap(), "/Systems/1");
        let error = super::choose(&one, Some("2"), true).unwrap_err().to_string();
        assert!(error.ends_with("Available systems: /Systems/1"), "a blade is gone: {error}");
        let two = systems(&["1", "2"]);
        assert_eq!(choose(&two, Some("2")).unwrap(), "/Systems/2");
        assert_eq!(choose(&two, Some("/Systems/2")).unwrap(), "/Systems/2");
        for plug in [None, Some("node1"), Some("Systems")] {
            let error = choose(&two, plug).unwrap_err().to_string();
            assert!(error.ends_with("Available systems: /Systems/1, /Systems/2"), "{error}");
        }
        let mut part = one;
        part["Members@odata.nextLink"] = json!("/Systems?skip=1");
        assert!(choose(&part, None).is_err(), "there are more");
        assert!(choose(&json!({"Members": 7}), None).is_err());
    }

    #[test]
    fn only_off_state_counts_as_off() {
        let state = |state: Value| power(&json!({"PowerState": state}));
        assert_eq!(state(json!("Off")), Power::Off);
        assert_eq!(state(json!("PoweringOff")), Power::Changing);
        assert_eq!(state(json!("PoweringOn")), Power::Changing);
        for other in ["On", "off", "Unknown", "Reset", "Sleeping", "Paused", ""] {
            assert_eq!(state(json!(other)), Power::On, "{other}");
        }
        assert_eq!([json!(null), json!(0)].map(state), [Power::Unknown; 2]);
    }

    #[test]
    fn the_host_is_the_only_system_that_can_be_reset() {
        let host = json!({"SystemType": "Physical", "Actions": {RESET: {}}});
        let collection = json!({"Members": [{"@odata.id": "/host"}, {"@odata.id": "/other"}]});
        for (other, is_chosen) in [
            (json!({"SystemType": "Physical"}), true),
            (json!({"SystemType": "DPU", "Actions": {RESET: {}}}), true),
            (json!({"Status": {"State": "Absent"}}), false),
            (host.clone(), false),
        ] {
            let get = |uri: &str| Ok(if uri == "/host" { host.clone() } else { other.clone() });
            let chosen = only_host(&collection, get).unwrap();
            assert_eq!(chosen.as_deref(), is_chosen.then_some("/host"), "{other}");
        }
    }

    #[test]
    fn never_uses_graceful_shutdown() {
        let system = |allowed: Value| {
            json!({"Actions": {"#ComputerSystem.Reset": {
                "target": "/reset", "ResetType@Redfish.AllowableValues": allowed}}})
        };
        let soft = system(json!(["GracefulShutdown", "ForceOn"]));
        assert_eq!(reset("/1", &soft, Command::On), ("/reset".to_owned(), "ForceOn"));
        for odd in [soft, system(json!([])), system(json!("ForceOff")), system(json!([7]))] {
            assert_eq!(reset("/1", &odd, Command::Off), ("/reset".to_owned(), "ForceOff"));
        }
        let silent = reset("/1/", &json!({}), Command::Off);
        assert_eq!(silent, ("/1/Actions/ComputerSystem.Reset".to_owned(), "ForceOff"));
    }
}
