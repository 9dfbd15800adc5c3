//! Interprets a BMC's Redfish resources.

use fence_agents_power::{Command, Power};
use serde_json::Value;

use crate::error::Error;

/// Maximum number of systems listed in an error or read to find the host.
const NAMED_MAX: usize = 8;

/// The URI in a reference to another resource.
pub(crate) fn link<'a>(resource: &'a Value, name: &str) -> Option<&'a str> {
    resource[name]["@odata.id"].as_str()
}

/// The URIs in a collection.
fn members(systems: &Value) -> Vec<&str> {
    let members = systems["Members"].as_array().into_iter().flatten();
    members.filter_map(|member| member["@odata.id"].as_str()).collect()
}

/// Whether the collection is complete, i.e. not paginated.
fn is_complete(systems: &Value) -> bool {
    systems["Members@odata.nextLink"].is_null()
}

/// The only physical system, if all others are parts of it; OpenBMC also lists the hypervisor. `get` reads a
/// system.
pub(crate) fn only_physical(
    systems: &Value,
    mut get: impl FnMut(&str) -> Result<Value, Error>,
) -> Result<Option<String>, Error> {
    let uris = members(systems);
    if !is_complete(systems) || uris.len() > NAMED_MAX {
        return Ok(None);
    }
    let mut host = None;
    for uri in uris {
        match get(uri)?["SystemType"].as_str() {
            Some("OS" | "DPU") => {}
            Some("Physical") if host.is_none() => host = Some(uri.to_owned()),
            _ => return Ok(None),
        }
    }
    Ok(host)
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

/// The power state of a system.
pub(crate) fn power(system: &Value) -> Result<Power, Error> {
    match system["PowerState"].as_str().map(str::trim) {
        Some("On") => Ok(Power::On),
        Some("Off") => Ok(Power::Off),
        Some("PoweringOn" | "PoweringOff" | "Paused") => Ok(Power::Changing),
        state => Err(Error::UnknownState { state: state.unwrap_or("unknown").to_owned() }),
    }
}

/// The reset action's URI and reset type for a command.
pub(crate) fn reset<'a>(
    uri: &str,
    system: &'a Value,
    command: Command,
) -> Result<(String, &'static str), Error> {
    let names: &[&str] = match command {
        // Not `GracefulShutdown`: the host may hang.
        Command::Off => &["ForceOff"],
        Command::On => &["On", "ForceOn"],
        Command::Cycle => &["PowerCycle"],
        Command::Diagnostic => &["Nmi"],
    };
    let action = &system["Actions"]["#ComputerSystem.Reset"];
    let allowed: Option<Vec<&'a str>> = action["ResetType@Redfish.AllowableValues"]
        .as_array()
        .map(|values| values.iter().filter_map(Value::as_str).collect());
    let name = match &allowed {
        // Without a list, the BMC decides.
        None => names.first(),
        Some(allowed) => names.iter().find(|name| allowed.contains(name)),
    };
    let Some(name) = name else {
        let allowed = allowed.unwrap_or_default().join(", ");
        return Err(Error::NotAllowed { wanted: names[0], allowed });
    };
    let target = action["target"].as_str().map(str::to_owned);
    let usual = || format!("{}/Actions/ComputerSystem.Reset", uri.trim_end_matches('/'));
    Ok((target.unwrap_or_else(usual), name))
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
        assert_eq!(state(json!("Off")).unwrap(), Power::Off);
        assert_eq!(state(json!("PoweringOff")).unwrap(), Power::Changing);
        for unknown in [json!("off"), json!(null), json!(0), json!("Unknown")] {
            assert!(state(unknown).is_err());
        }
    }

    #[test]
    fn never_uses_graceful_shutdown() {
        let system = |allowed: Value| {
            json!({"Actions": {"#ComputerSystem.Reset": {
                "target": "/reset", "ResetType@Redfish.AllowableValues": allowed}}})
        };
        let soft = system(json!(["GracefulShutdown", "ForceOn"]));
        let error = reset("/1", &soft, Command::Off).unwrap_err().to_string();
        assert!(error.contains("only allows GracefulShutdown, ForceOn"), "{error}");
        assert_eq!(reset("/1", &soft, Command::On).unwrap(), ("/reset".to_owned(), "ForceOn"));
        let silent = reset("/1/", &json!({}), Command::Off).unwrap();
        assert_eq!(silent, ("/1/Actions/ComputerSystem.Reset".to_owned(), "ForceOff"));
    }
}
