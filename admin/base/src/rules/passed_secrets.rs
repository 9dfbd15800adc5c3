//! Secrets that a container is to receive, and that its agent would only miss or reject after stopping it.

use cib_model::container::{Engine, REGISTRY_CREDENTIALS, SECRET_PREFIX};
use cib_xml::{Doc, Node};
use common_text::command;
use crm_api::secret::{MARK, Place};
use crm_service::Remedy;

use super::{Finding, Input, impossible, pairs, params};

pub(super) fn unusable(input: &Input<'_>) -> Vec<Finding> {
    of(input.cib)
}

fn of(cib: &Doc) -> Vec<Finding> {
    let mut found = Vec::new();
    for element in
        cib_model::section(cib.root(), "resources").into_iter().flat_map(Node::descendants)
    {
        if element.name() == "bundle" || element.attr("type") == Some("container") {
            check(element, &mut found);
        }
    }
    found
}

fn check(resource: Node<'_>, found: &mut Vec<Finding>) {
    let id = resource.attr("id").unwrap_or_default();
    let mut params = params::inherited(resource);
    params.extend(pairs(resource, "instance_attributes"));
    let value_of =
        |wanted: &str| params.iter().rfind(|(name, _)| *name == wanted).map(|pair| pair.1);

    let set = |lead: &str, parameter: &str| {
        Remedy::run(lead, command!("systole secret set {} {}", id, parameter).into())
    };

    if value_of(REGISTRY_CREDENTIALS).is_some_and(|value| value != MARK) {
        let finding = impossible(format!("{REGISTRY_CREDENTIALS} must be a secret"));
        found.push(finding.with_remedy(set("run", REGISTRY_CREDENTIALS)).in_resource(id));
    }

    for list in ["pass_env", "pass_files"] {
        let names = value_of(list).unwrap_or_default().split([',', ' ']);
        for name in names.filter(|name| !name.is_empty()) {
            let parameter = format!("{SECRET_PREFIX}{name}");
            // The agent reports invalid names, without showing them.
            let Ok(place) = Place::new(id, &parameter) else { continue };

            match value_of(&parameter) {
                // A secret can only be set once its resource exists.
                None if is_started(resource.doc(), id) => {
                    let finding = impossible(format!("{name} in {list} has no value"));
                    found.push(finding.with_remedy(set("first run", &parameter)).in_resource(id));
                }
                Some(value) if list == "pass_env" && is_multiline(&place, value) => {
                    let finding = impossible(format!("{parameter} has several lines"));
                    found.push(finding.with_repair("use pass_files").in_resource(id));
                }
                _ => {}
            }
        }
    }
}

/// Only root can tell for a stored secret.
fn is_multiline(place: &Place, value: &str) -> bool {
    if value == MARK {
        return crate::secrets::read(place).is_ok_and(|secret| secret.is_multiline());
    }
    value.contains('\n')
}

/// Whether the last operation on the resource, or on one of its replicas, left it running.
fn is_started(cib: &Doc, id: &str) -> bool {
    let replicas = Engine::ALL.map(|engine| format!("{id}-{}-", engine.name()));
    let is_own = |name: &str| {
        cib_model::base_name(name) == id || replicas.iter().any(|prefix| name.starts_with(prefix))
    };

    let status = cib.root().child("status").into_iter().flat_map(Node::descendants);
    let mut histories =
        status.filter(|n| n.name() == "lrm_resource" && n.attr("id").is_some_and(is_own));
    histories.any(|history| {
        let last = history.children().max_by_key(|op| op.attr("call-id")?.parse::<i64>().ok());
        last.is_some_and(|op| {
            op.attr("operation") != Some("stop") && op.attr("rc-code") == Some("0")
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_running_container_needs_the_value_first() {
        let xml = "<cib><configuration><resources><bundle id='web'><instance_attributes>\
            <nvpair name='pass_env' value='A'/></instance_attributes></bundle></resources></configuration>\
            <status><lrm_resource id='web-podman-0'><lrm_rsc_op operation='start' rc-code='0'/>\
            </lrm_resource></status></cib>";
        let found = |xml: &str| {
            String::from_iter(of(&Doc::parse(xml).unwrap()).iter().map(Finding::to_string))
        };
        assert!(found(xml).contains("secret set web secret_A"));
        assert_eq!(found(&xml.replace("start", "stop")), "");
    }
}
