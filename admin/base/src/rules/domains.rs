//! Definitions of libvirt domains that lose data once the cluster starts and stops them.

use cib_model::is_true;
use cib_model::known_agents::{self, AgentKind};
use cib_xml::{Doc, Node};
use crm_service::Class;

use super::resources::Resources;
use super::{Finding, Input};

/// The agent's domain is transient, and libvirt deletes the emulated TPM of such a domain at each stop.
pub(super) fn transient_tpms(input: &Input<'_>) -> Vec<Finding> {
    let Some(root) = &input.surroundings.host else { return Vec::new() };

    let mut found = Vec::new();
    for resource in Resources::of(input.model()).primitives() {
        let agent = known_agents::of(resource.def);
        if agent.kind != AgentKind::VirtualMachine || !input.is_in_scope(resource) {
            continue;
        }

        // The readiness checks report a file that is missing or invalid.
        if let Some(file) = agent.file.and_then(|parameter| resource.parameter(parameter))
            && let Ok(text) = common_fs::read(root.join(file.trim_start_matches('/')))
            && let Ok(domain) = Doc::parse(&text)
            && domain.root().descendants().any(is_transient_tpm)
        {
            let what = "libvirt deletes the keys in its emulated TPM at each stop";
            let repair = format!("set persistent_state='yes' on the TPM's <backend> in {file}");
            found.push(
                Finding::new(Class::Unsafe, what).with_repair(repair).in_resource(&resource.def.id),
            );
        }
    }
    found
}

fn is_transient_tpm(element: Node<'_>) -> bool {
    element.name() == "tpm"
        && element.child("backend").is_some_and(|backend| {
            backend.attr("type") == Some("emulator") && !is_true(backend.attr("persistent_state"))
        })
}
