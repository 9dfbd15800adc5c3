//! The meta-attributes `check` and `files`.

use std::path::Path;

use cib_model::known_agents::{self, AgentKind};
use cib_model::server_check::Check;
use cib_model::server_settings::{self, value_of};
use cib_xml::Node;

use super::{Finding, Input, configuration, impossible, pairs};

pub(super) fn check(input: &Input<'_>) -> Vec<Finding> {
    let root = input.cib.root();
    let mut found = Vec::from_iter(server_settings::unread(root).into_iter().map(misplaced));

    for (id, written) in server_settings::written(root) {
        let invalid = |name: &str, why: String| {
            impossible(format!("the meta-attribute {name} of {id} is not valid"))
                .because(why)
                .of(id)
        };
        if let Some(Err(why)) = value_of(written.check).map(Check::parse) {
            found.push(invalid(server_settings::CHECK, why));
        }

        let paths = value_of(written.files).map(server_settings::parse_files);
        let usable = paths.map(|paths| paths.and_then(|paths| ensure_unmounted(input, &paths)));
        if let Some(Err(why)) = usable {
            found.push(invalid(server_settings::FILES, why));
        }
    }
    found
}

fn misplaced(pair: Node<'_>) -> Finding {
    let name = pair.attr("name").unwrap_or_default();
    let owner = pair.parent().and_then(Node::parent);
    let place = owner.and_then(|owner| owner.attr("id")).unwrap_or("the resource defaults");

    impossible(format!("the meta-attribute {name} of {place} has no effect there"))
        .with_repair("set it on the primitive of the server itself, without a rule or a bundle")
}

/// A standby would see an empty directory there, and fill it.
fn ensure_unmounted(input: &Input<'_>, paths: &[String]) -> Result<(), String> {
    let is_mount = |element: &Node<'_>| {
        element.name() == "primitive" && known_agents::of_element(*element).kind == AgentKind::Mount
    };
    let parameters =
        configuration(input.cib).filter(is_mount).flat_map(|one| pairs(one, "instance_attributes"));

    for (_, mount) in
        parameters.filter(|(name, value)| *name == "directory" && value.starts_with('/'))
    {
        let overlaps = |path: &&String| {
            Path::new(path).starts_with(mount) || Path::new(mount).starts_with(path)
        };
        if let Some(path) = paths.iter().find(overlaps) {
            return Err(format!(
                "{path} overlaps {mount}, which the cluster mounts where it is needed"
            ));
        }
    }
    Ok(())
}
