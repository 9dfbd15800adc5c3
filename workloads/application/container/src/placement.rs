//! Keeps a single container on the node that has the data in its image's volumes.
//!
//! Those volumes are known only once a node has the image, so the agent maintains the constraint. For a service of an
//! application, the deployment does, and the agent only adds one that an earlier deployment has omitted.
//!
//! Several instances of a clone or replicas of a bundle cannot all stay on one node. Each has its own data on each.

use application_workload::application::CONSTRAINT_PREFIX;
use cib_model::container::{APPLICATION, BUNDLE, Engine};
use cib_model::new_data::{image_volumes_constraint, image_volumes_location};
use cib_xml::{Doc, quoted};
use resource_agents_agents::ocf::{Context, Failure};

use super::tools;

const LOCATIONS: &str = "/cib/configuration/constraints/rsc_location";

/// The resource that the constraint names.
fn owner(context: &Context) -> &str {
    context.parameter(BUNDLE).unwrap_or(cib_model::base_name(context.instance()))
}

fn path_of_constraint(context: &Context) -> String {
    format!("{LOCATIONS}[@id={}]", quoted(&image_volumes_constraint(owner(context))))
}

/// `None` if the CIB has no such element.
fn query(xpath: &str) -> Result<Option<Doc>, String> {
    match tools::call("cibadmin", &["--query", "--xpath", xpath])? {
        Some(xml) => Doc::parse(&xml).map(Some).map_err(|error| error.to_string()),
        None => Ok(None),
    }
}

/// Call before a container is created. Adds the constraint if it has such volumes, and deletes it otherwise.
pub(super) fn follow_data(context: &Context, has_volumes: bool) -> Result<(), Failure> {
    if context.parameter(APPLICATION).is_some() || context.node().is_none() {
        return Ok(());
    }
    if has_volumes {
        return pin(context);
    }

    release(context);
    Ok(())
}

/// Keeps a container that has such volumes on this node, unless it is one of several.
pub(super) fn pin(context: &Context) -> Result<(), Failure> {
    let Some(node) = context.node() else { return Ok(()) };
    try_to_pin(context, node).map_err(|reason| {
        let resource = owner(context);
        Failure::generic(format!("Cannot keep {resource} with its image's volumes: {reason}"))
    })
}

fn try_to_pin(context: &Context, node: &str) -> Result<(), String> {
    if !is_single(context)? {
        // It may have been the only one so far.
        release(context);
        return Ok(());
    }
    if query(&path_of_constraint(context))?.is_some() || has_one_node(context)? {
        return Ok(());
    }

    let xml = image_volumes_location(owner(context), node).to_compact_xml();
    tools::call("cibadmin", &["--create", "--scope=constraints", "--xml-text", &xml])?;
    Ok(())
}

/// A constraint that stays by mistake loses no data, and the next start tries again.
fn release(context: &Context) {
    let xpath = path_of_constraint(context);
    // Unlike a query, a write waits for the disks of other nodes.
    if let Ok(Some(_)) = query(&xpath) {
        tools::call("cibadmin", &["--delete", "--xpath", &xpath]).ok();
    }
}

fn is_single(context: &Context) -> Result<bool, String> {
    let Some(bundle) = context.parameter(BUNDLE) else {
        let instances = context.variable("OCF_RESKEY_CRM_meta_clone_max");
        return Ok(instances.is_none_or(|count| count == "1"));
    };

    let xpath = format!("/cib/configuration/resources/bundle[@id={}]", quoted(bundle));
    let Some(definition) = query(&xpath)? else { return Ok(false) };
    let Some((_, engine)) = Engine::of_bundle(definition.root()) else { return Ok(false) };

    // Without a number of replicas, a bundle has one for each promoted instance.
    let replicas = engine.attr("replicas").or(engine.attr("promoted-max"));
    Ok(replicas.is_none_or(|count| count == "1"))
}

/// Whether its application limits the service to one node anyway.
fn has_one_node(context: &Context) -> Result<bool, String> {
    let id = format!("{CONSTRAINT_PREFIX}{}.nodes", owner(context));
    let Some(location) = query(&format!("{LOCATIONS}[@id={}]", quoted(&id)))? else {
        return Ok(false);
    };

    let nodes = location.root().descendants().filter(|element| element.name() == "expression");
    Ok(nodes.count() == 1)
}
