//! Names the secrets that hold a service's environment and files. A new content gets a new name, so the cluster
//! sees a changed parameter, and an earlier revision keeps its own.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::container::{PAYLOAD, SECRET_PREFIX};
use cib_model::redaction;
use crm_api::secret::{Change, MARK, Place, Secret};
use resource_agents_agents::container_spec::Payload;

use crate::masked;
use crate::model::project::Project;
use crate::model::service::Service;
use crate::output::Source;

/// The most values of a service that logs mask.
const MASKS_MAX: usize = 32;

/// The bundle's parameters for its payload. New secrets are added to `source`.
pub(crate) fn parameters(
    project: &Project<'_>,
    service: &Service,
    source: &mut Source,
) -> anyhow::Result<Vec<(String, String)>> {
    let earlier = project.previous.get(&service.id);
    let earlier_name = earlier.and_then(|earlier| earlier.parameter(PAYLOAD));
    let value_of = |name: &str| project.stored_parameter(&service.id, name);
    let stored = project.stored_payload(&service.id);

    if let Some(stored) = &stored {
        let lines = differences(&service.id, stored, &service.payload);
        if !lines.is_empty() {
            source.described.insert(service.id.clone());
        }
        source.changes.extend(lines);
    }
    if service.payload.is_empty() {
        return Ok(Vec::new());
    }

    let kept_name = earlier_name.filter(|_| stored.as_ref() == Some(&service.payload));
    let name = kept_name
        .clone()
        .unwrap_or_else(|| (project.cluster.payload_name)(project.cluster.local_node.is_some()));
    let mut parameters = vec![(PAYLOAD.to_owned(), name.clone())];

    for (parameter, value) in
        service.payload.to_secrets(&name).into_iter().chain(masks(service, &name))
    {
        let kept = kept_name.as_ref().and_then(|_| earlier?.parameter(&parameter));
        if kept.is_none() || value_of(&parameter).is_none() {
            let place = Place::new(&service.id, &parameter).map_err(anyhow::Error::msg)?;
            source.secrets.push(Change {
                place,
                value: Some(Secret::new(value).map_err(anyhow::Error::msg)?),
            });
        }
        parameters.push((parameter, kept.unwrap_or_else(|| MARK.to_owned())));
    }
    Ok(parameters)
}

/// The passwords in a payload, as further secrets. The agent does not read them, but logs then mask them.
fn masks(service: &Service, payload: &str) -> Vec<(String, String)> {
    let environment = &service.payload.environment;
    let variables = environment.iter().flat_map(|(name, value)| redaction::secrets_in(name, value));
    let files =
        service.secrets.iter().flat_map(|text| redaction::secrets_in("secret", text.trim()));
    let passwords = BTreeSet::from_iter(variables.chain(files));

    // Keys and salts come last, so that a payload which was stored without them keeps its numbers.
    let all = environment.iter().flat_map(|(name, value)| masked::in_variable(name, value));
    let keys = &BTreeSet::from_iter(all) - &passwords;
    let mut values = Vec::from_iter(passwords.into_iter().chain(keys));
    values.retain(|value| Secret::new(value.clone()).is_ok());

    let numbered = values.into_iter().take(MASKS_MAX).enumerate();
    numbered
        .map(|(number, value)| (format!("{SECRET_PREFIX}{payload}.mask{number}"), value))
        .collect()
}

/// Names what changes, but no value.
fn differences(id: &str, old: &Payload, new: &Payload) -> Vec<String> {
    let mut lines = changed_keys(&old.environment, &new.environment, &format!("{id}: variable"));
    lines.extend(changed_keys(&old.mounts, &new.mounts, &format!("{id}: file")));
    if old.command != new.command {
        lines.push(format!("~ {id}: command"));
    }
    if old.health_command != new.health_command {
        lines.push(format!("~ {id}: health check"));
    }
    if old.options != new.options {
        lines.push(format!("~ {id}: labels or logging options"));
    }
    lines
}

fn changed_keys<T: PartialEq>(
    old: &BTreeMap<String, T>,
    new: &BTreeMap<String, T>,
    label: &str,
) -> Vec<String> {
    let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let line = |key: &String| match (old.get(key), new.get(key)) {
        (None, _) => Some(format!("+ {label} {key}")),
        (_, None) => Some(format!("- {label} {key}")),
        (old, new) => (old != new).then(|| format!("~ {label} {key}")),
    };
    keys.into_iter().filter_map(line).collect()
}
