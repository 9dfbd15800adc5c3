//! Keeps a single container on the node that has the data in its image's volumes.
//!
//! Those volumes are known only once a node has the image, so the agent maintains the constraint. For a service of an
//! application, the deployment does.

use cib_model::container::BUNDLE;
use cib_model::new_data::{image_volumes_constraint, image_volumes_location};
use cib_xml::quoted;
use resource_agents_agents::ocf::{Context, Failure};

use super::tools;

/// Adds the constraint if the container has such volumes, and deletes it if it has none.
pub(super) fn follow_data(context: &Context, has_volumes: bool) -> Result<(), Failure> {
    // The instances of a clone and the replicas of a bundle each have their own data.
    let is_instance = context.parameter(BUNDLE).is_some()
        || context.variable("OCF_RESKEY_CRM_meta_clone_max").is_some();
    let Some(node) = context.node().filter(|_| !is_instance) else { return Ok(()) };

    let resource = context.instance();
    let id = image_volumes_constraint(resource);
    let xpath = format!("/cib/configuration/constraints/rsc_location[@id={}]", quoted(&id));
    let exists = tools::call("cibadmin", &["--query", "--xpath", &xpath]).map(|xml| xml.is_some());

    if !has_volumes {
        // A constraint that stays by mistake loses no data, and the next start tries again.
        if exists == Ok(true) {
            tools::call("cibadmin", &["--delete", "--xpath", &xpath]).ok();
        }
        return Ok(());
    }

    let failed = |reason: String| {
        Failure::generic(format!("Cannot keep {resource} with its image's volumes: {reason}"))
    };
    if !exists.map_err(failed)? {
        let xml = image_volumes_location(resource, node).to_compact_xml();
        tools::call("cibadmin", &["--create", "--scope=constraints", "--xml-text", &xml])
            .map_err(failed)?;
    }
    Ok(())
}
