//! Checks each primitive against the metadata of its agent: the agent must be installed, its parameters known and
//! valid, the required ones set, and its operations known. If all that holds, the agent itself may still object.

use std::cell::LazyCell;

use cib_model::{
    AgentMetadata, AgentParameter, FENCE_DEVICE, SUPPLIED_FENCE_PARAMETERS, parse_bool,
};
use cib_xml::{Doc, Node};
use crm_api::secret::MARK as SECRET_MARK;

use super::agents::Description;
use super::{Finding, Input, hint, impossible, pairs, settings};
use crate::agents::Agent;

/// Actions that the operation history can contain.
pub(crate) const RECORDED_ACTIONS: [&str; 10] = [
    "start",
    "stop",
    "monitor",
    "promote",
    "demote",
    "notify",
    "migrate_to",
    "migrate_from",
    "reload",
    "reload-agent",
];

/// The primitive, and its template if it has one.
pub(super) fn sources<'a>(doc: &'a Doc, primitive: Node<'a>) -> Vec<Node<'a>> {
    let template = primitive.attr("template").and_then(|id| {
        let resources = cib_model::section(doc.root(), "resources");
        let mut named = doc.elements_with_id(id).filter(|n| n.attr("id") == Some(id));
        named.find(|n| n.name() == "template" && n.parent() == resources)
    });
    [primitive].into_iter().chain(template).collect()
}

pub(super) fn check(input: &Input<'_>) -> Vec<Finding> {
    let started = LazyCell::new(|| input.started_resources());

    let mut found = Vec::new();
    for primitive in input.resources_in_scope().filter(|element| element.name() == "primitive") {
        let id = primitive.attr("id").unwrap_or_default();
        let sources = sources(input.cib, primitive);
        // Schema validation reports a primitive that names no agent.
        let Some(agent) = agent_in(&sources) else { continue };

        let mut findings = Vec::new();
        match &*input.answers.description(&agent) {
            // The resource has started, so another node has the agent. The readiness checks show whether enough nodes
            // do.
            Description::Missing(_) if started.contains(&(id, agent.name.as_str())) => continue,
            Description::Missing(remedy) => {
                let what = format!("the agent {agent} is not installed on this node");
                findings.push(impossible(what).with_remedy(remedy.clone()));
            }
            Description::Known { metadata, .. } => {
                findings.extend(invalid_parameters(&agent, &sources, &metadata.parameters));
                findings.extend(missing_parameters(&agent, &sources, &metadata.parameters));
                findings.extend(unknown_operations(&sources, metadata).into_iter().map(impossible));
            }
            // Without metadata, there is nothing to check against.
            Description::Mute => {}
        }

        // Ask the agent only about parameters that have passed the checks above.
        if findings.is_empty() {
            let params =
                inherited(primitive).into_iter().chain(pairs(primitive, "instance_attributes"));
            let params = params.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
            findings.extend(input.answers.objection(&agent, params).map(impossible));
        }
        found.extend(findings.into_iter().map(|finding| finding.in_resource(id)));
    }
    found
}

fn agent_in(sources: &[Node<'_>]) -> Option<Agent> {
    let attribute = |name| sources.iter().find_map(|source| source.attr(name)).map(str::to_owned);
    Some(Agent {
        class: attribute("class")?,
        provider: attribute("provider"),
        name: attribute("type")?,
    })
}

/// The parameters that a primitive gets from its parents and its template. Later ones take precedence.
pub(super) fn inherited(primitive: Node<'_>) -> Vec<(&str, &str)> {
    // Collect them from the nearest to the farthest, beginning with the template.
    let mut ancestors = sources(primitive.doc(), primitive).split_off(1);
    let parents = std::iter::successors(primitive.parent(), |parent| parent.parent());
    ancestors.extend(parents.take_while(|parent| super::KINDS.contains(&parent.name())));
    ancestors
        .into_iter()
        .rev()
        .flat_map(|ancestor| pairs(ancestor, "instance_attributes"))
        .collect()
}

/// Parameters of fence devices that the cluster reads.
fn is_for_fencer(name: &str) -> bool {
    FENCE_DEVICE.iter().any(|o| o.name == name)
}

/// Whether this is a secret of the container agent. The user chooses the names of those, so the metadata cannot list
/// them.
fn is_container_secret(agent: &Agent, name: &str) -> bool {
    *agent == super::bundles::native_agent()
        && name.starts_with(cib_model::container::SECRET_PREFIX)
}

/// The parameters that are set in a primitive or its template.
fn own_parameters<'a>(sources: &[Node<'a>]) -> Vec<(&'a str, &'a str)> {
    sources.iter().flat_map(|source| pairs(*source, "instance_attributes")).collect()
}

/// Findings about parameters that the agent does not know, or whose values have the wrong type.
fn invalid_parameters(
    agent: &Agent,
    sources: &[Node<'_>],
    known: &[AgentParameter],
) -> Vec<Finding> {
    let is_fencing = agent.class == "stonith";

    let mut found = Vec::new();
    for (name, value) in own_parameters(sources) {
        if let Some(parameter) = known.iter().find(|parameter| parameter.name == name) {
            found.extend(value_error(parameter, value).map(impossible));
            continue;
        }

        // `trace_ra` and similar parameters are read by the shell library of the OCF agents.
        let may_be_unlisted = (is_fencing && is_for_fencer(name))
            || is_container_secret(agent, name)
            || name == cib_model::STORED_REVISION
            || known.is_empty()
            || name.starts_with("trace_");
        if may_be_unlisted {
            continue;
        }
        if let Some(finding) = settings::in_wrong_place(name) {
            found.push(finding);
            continue;
        }

        let mut candidates: Vec<&str> = known.iter().map(|p| p.name.as_str()).collect();
        if is_fencing {
            candidates.extend(FENCE_DEVICE.iter().map(|option| option.name));
        }
        let hint = hint(name, candidates.into_iter());
        found.push(impossible(format!("{agent} has no parameter '{name}'{hint}")));
    }
    found
}

/// Findings about required parameters that are not set.
fn missing_parameters(
    agent: &Agent,
    sources: &[Node<'_>],
    known: &[AgentParameter],
) -> Vec<Finding> {
    let mut given = own_parameters(sources);
    given.extend(inherited(sources[0]));
    let is_given = |name: &str| given.iter().any(|(given_name, _)| *given_name == name);

    let mut found = Vec::new();
    for parameter in known.iter().filter(|p| p.must_be_set()) {
        let name = parameter.name.as_str();
        let is_set = is_given(name) || parameter.obsoletes.as_deref().is_some_and(is_given);
        // The metadata may mark an old name only on the parameter that replaces it.
        let is_obsolete = known.iter().any(|p| p.obsoletes.as_deref() == Some(name));
        let is_supplied_by_fencer =
            agent.class == "stonith" && SUPPLIED_FENCE_PARAMETERS.contains(&name);

        if !(is_set || is_obsolete || is_supplied_by_fencer) {
            let what = format!("the parameter '{name}' is required by {agent} but is not set");
            found.push(impossible(what));
        }
    }
    found
}

fn is_quoted_in(description: &str, word: &str) -> bool {
    !word.is_empty()
        && ['"', '\''].iter().any(|quote| description.contains(&format!("{quote}{word}{quote}")))
}

fn value_error(parameter: &AgentParameter, value: &str) -> Option<String> {
    let name = &parameter.name;
    let text = value.trim();
    // The value of a secret is stored elsewhere.
    if text.starts_with(SECRET_MARK) {
        return None;
    }

    let values = &parameter.values;
    match parameter.r#type.as_str() {
        "integer" if !is_number(text) => Some(format!("{name}={value} is not an integer")),
        // Some agents declare a boolean that takes further words, such as `force_unmount=safe` of `Filesystem`.
        "boolean" if parse_bool(text).is_none() && !is_quoted_in(&parameter.description, text) => {
            Some(format!("{name}={value} is not a boolean (true or false)"))
        }
        "select" if !values.is_empty() && !values.iter().any(|known| known == text) => {
            Some(format!("{name}={value} is not one of {}", values.join(", ")))
        }
        _ => None,
    }
}

/// Whether this is an integer with an optional unit. Agents declare those as integers too: `dampen` of
/// `ocf:pacemaker:ping` is `5s`.
fn is_number(text: &str) -> bool {
    let unit = text.trim_start_matches(['+', '-']).trim_start_matches(|c: char| c.is_ascii_digit());
    let has_digits = text.chars().any(|c| c.is_ascii_digit());
    has_digits && unit.len() <= 3 && unit.chars().all(|c| c.is_ascii_alphabetic() || c == '%')
}

fn unknown_operations(sources: &[Node<'_>], metadata: &AgentMetadata) -> Vec<String> {
    let standard = RECORDED_ACTIONS.into_iter().chain(["validate-all", "status"]);
    let known: Vec<&str> = metadata.actions.iter().map(|a| &*a.name).chain(standard).collect();
    let ops = sources.iter().flat_map(|s| s.children_named("operations"));
    let names = ops.flat_map(|o| o.children_named("op")).filter_map(|op| op.attr("name"));
    names
        .filter(|name| !known.contains(name))
        .map(|name| format!("unknown operation '{name}'{}", hint(name, known.iter().copied())))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::is_number;

    #[test]
    fn a_number_may_have_a_unit() {
        for text in ["5", "-1", "+3", "5s", "100ms", "2min", "50%"] {
            assert!(is_number(text), "{text}");
        }
        for text in ["", "s", "five", "5 apples", "10.0.0.1", "5seconds"] {
            assert!(!is_number(text), "{text}");
        }
    }
}
