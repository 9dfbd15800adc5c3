//! Values that the schema accepts, but that cannot be what the user meant.

use cib_model::{HIDDEN, Ignored, redaction};
use cib_xml::Node;
use common_text::{Lookalike, command};
use crm_scheduler::disruption::{HOLD, unreadable};
use crm_scheduler::overview::overview;
use crm_service::{Class, Remedy};

use super::{Finding, Input, KINDS, configuration, doubtful, impossible};

/// Pacemaker accepts invalid values of its own meta-attributes, so the compatible tools refuse only this one.
pub(super) fn invalid_retries(input: &Input<'_>) -> Vec<Finding> {
    let ignored = input.ignored_settings().iter();
    let invalid = ignored.filter(|(_, why)| **why == Ignored::InvalidValue("monitor-retries"));
    invalid.map(|(text, _)| Finding::new(Class::Invalid, text)).collect()
}

/// Secrets that were copied from masked output.
pub(super) fn masked_secrets(input: &Input<'_>) -> Vec<Finding> {
    let masked = |name: &str, verb: &str, owner: Node<'_>| {
        let show = command!("systole config show --show-secrets");
        let what = format!(
            "{name} of {} {verb} {HIDDEN}, the placeholder for a hidden secret",
            name_of(owner)
        );
        let remedy = Remedy::repair(format!("{show} prints the real value")).naming(&show);
        about(owner, impossible(what).with_remedy(remedy))
    };

    let mut found = Vec::new();
    for element in configuration(input.cib) {
        if element.name() == "nvpair" {
            let name = element.attr("name").unwrap_or_default();
            let value = element.attr("value").unwrap_or_default();
            if redaction::has_placeholder(name, value) && !is_hidden_by_acls(owner_of(element)) {
                found.push(masked(
                    name,
                    if value == HIDDEN { "is" } else { "contains" },
                    owner_of(element),
                ));
            }
            continue;
        }

        for (key, _) in
            element.attrs().filter(|(key, value)| redaction::has_placeholder(key, value))
        {
            let parent = element.parent().filter(|_| element.attr("id").is_none());
            found.push(masked(key, "contains", parent.unwrap_or(element)));
        }
    }
    found
}

/// Whether the daemon has masked the passwords of a resource for this user. It then masks its digests too.
fn is_hidden_by_acls(resource: Node<'_>) -> bool {
    let histories = resource.doc().elements_with_id(resource.attr("id").unwrap_or_default());
    histories.flat_map(Node::children).any(|operation| operation.attr("op-digest") == Some(HIDDEN))
}

/// Names and values with characters that are probably not intended.
pub(super) fn pasted_characters(input: &Input<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for pair in configuration(input.cib).filter(|element| element.name() == "nvpair") {
        let Some(name) = pair.attr("name") else { continue };
        let value = pair.attr("value").unwrap_or_default();

        // Omit the value, which may be a secret.
        let owner = owner_of(pair);
        let contains =
            |what: &str| doubtful(format!("{name} of {} contains {what}", name_of(owner)));
        if let Some(odd) = Lookalike::in_name(name).or_else(|| Lookalike::in_value(value)) {
            found.push(about(owner, contains(&odd.to_string()).with_repair(odd.remedy())));
        } else if value.contains(char::REPLACEMENT_CHARACTER) {
            let what = "U+FFFD in place of a character that XML cannot store, such as ESC";
            found.push(about(owner, contains(what)));
        }
    }
    found
}

pub(super) fn unreadable_holds(input: &Input<'_>) -> Vec<Finding> {
    let model = input.model();
    let permanent = model.nodes.iter().map(|node| &node.attrs);
    let transient = model.node_states.iter().filter_map(|state| state.transient.as_ref());
    let mut attributes = permanent.chain(transient).flat_map(super::resources::pairs);
    if !attributes.any(|pair| pair.name.starts_with(HOLD)) {
        return Vec::new();
    }

    let texts = unreadable(&overview(model.clone(), model.now), model.now);
    texts.into_iter().map(|text| Finding::new(Class::Ignored, text)).collect()
}

pub(super) fn idle_in_host_files(input: &Input<'_>) -> Vec<Finding> {
    input.surroundings.idle_settings.iter().map(|text| Finding::new(Class::Ignored, text)).collect()
}

fn owner_of(pair: Node<'_>) -> Node<'_> {
    pair.parent().and_then(Node::parent).unwrap_or(pair)
}

fn name_of(owner: Node<'_>) -> &str {
    owner.attr("uname").or(owner.attr("id")).unwrap_or(owner.name())
}

/// Makes the owner of a setting the subject, if it is a resource or a node.
fn about(owner: Node<'_>, finding: Finding) -> Finding {
    match owner.name() {
        "node" => finding.on(name_of(owner)),
        kind if KINDS.contains(&kind) => finding.of(name_of(owner)),
        _ => finding,
    }
}
