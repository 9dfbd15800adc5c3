//! Keeps a service from starting on an empty directory or volume in place of its data.
//!
//! Data that exists only once is created only on an [order](cib_model::new_data). That is the data on one node's
//! disk, and on storage that the cluster mounts. A host cannot tell new data from lost data by itself: it may have
//! been reinstalled.

use std::path::Path;

use cib_model::agent_log::WARNING;
use cib_model::container::{APPLICATION, BUNDLE};
use cib_model::new_data::{PREFIX, image_volumes_constraint, order_id, order_id_for_image};
use cib_model::not_ready::Lack;
use cib_xml::{Doc, quoted};
use common_text::CommandLine;
use resource_agents_agents::container_spec::Volume;
use resource_agents_agents::ocf::{Context, Failure};

use super::command::Command;
use super::config::Config;
use super::tools;

const BLOCKS: &str = "/cib/configuration/crm_config/cluster_property_set";

/// A service of an application, on a node of a cluster.
struct Service<'a> {
    application: &'a str,
    id: &'a str,
    node: &'a str,
}

/// What the configuration says about a service's data.
#[derive(Default)]
struct Expectations {
    orders: Vec<String>,
    /// Where the cluster mounts file systems.
    storage: Vec<String>,
    /// The service is kept with the data in its image's volumes.
    has_image_data: bool,
}

impl<'a> Service<'a> {
    fn of(context: &'a Context) -> Option<Service<'a>> {
        Some(Service {
            application: context.parameter(APPLICATION)?,
            id: context.parameter(BUNDLE).unwrap_or_default(),
            node: context.node()?,
        })
    }

    fn order_for(&self, volume: &Volume) -> String {
        let (Volume::Host { path: source, node, .. } | Volume::Runtime { name: source, node, .. }) =
            volume;
        order_id(self.application, source, node.as_deref())
    }

    fn ask_cluster(&self) -> Result<Expectations, Failure> {
        let xpath = format!(
            "{BLOCKS}[starts-with(@id,'{PREFIX}')] | /cib/configuration/constraints/rsc_location[@id={}] | \
             /cib/configuration/resources//primitive[@type='Filesystem']//nvpair[@name='directory']",
            quoted(&image_volumes_constraint(self.id))
        );
        let failed = |reason: String| {
            Failure::generic(format!("Cannot ask the cluster which data is new: {reason}"))
        };

        let Some(xml) = tools::call("cibadmin", &["--query", "--xpath", &xpath]).map_err(failed)?
        else {
            return Ok(Expectations::default());
        };
        let answer = Doc::parse(&xml).map_err(|error| failed(error.to_string()))?;
        Ok(Expectations::read(&answer))
    }

    /// Whether a volume that is missing here has held data.
    fn expects(&self, volume: &Volume, cluster: &Expectations) -> bool {
        let exists_once = match volume {
            Volume::Host { node: Some(node), .. } | Volume::Runtime { node: Some(node), .. } => {
                node == self.node
            }
            Volume::Host { path, .. } => {
                cluster.storage.iter().any(|directory| Path::new(path).starts_with(directory))
            }
            Volume::Runtime { .. } => false,
        };
        exists_once && !cluster.orders.contains(&self.order_for(volume))
    }
}

impl Expectations {
    fn read(answer: &Doc) -> Expectations {
        let mut found = Expectations::default();
        for element in answer.root().descendants() {
            match element.name() {
                "cluster_property_set" => found.orders.extend(element.attr("id").map(Into::into)),
                "nvpair" => found.storage.extend(element.attr("value").map(Into::into)),
                "rsc_location" => found.has_image_data = true,
                _ => {}
            }
        }
        found
    }
}

/// Fails if a volume that has held data is missing.
pub(super) fn ensure_none(context: &Context, config: &Config) -> Result<(), Failure> {
    ensure_none_among(context, config, |_| true)
}

/// As [`ensure_none`], on a host where the service's storage need not be mounted.
pub(super) fn ensure_none_on_own_disk(context: &Context, config: &Config) -> Result<(), Failure> {
    ensure_none_among(context, config, |volume| !matches!(volume, Volume::Host { node: None, .. }))
}

fn ensure_none_among(
    context: &Context,
    config: &Config,
    is_meant: impl Fn(&Volume) -> bool,
) -> Result<(), Failure> {
    let Some(service) = Service::of(context) else { return Ok(()) };

    let mut missing = Vec::new();
    for volume in config.volumes.iter().filter(|volume| is_meant(volume)) {
        match volume {
            Volume::Host { path, shared: false, .. } if !Path::new(path).exists() => {
                missing.push((volume, lost_directory(path)));
            }
            Volume::Runtime { name, options, external: false, node: Some(_) } => {
                let command = config.command()?;
                if !exists(&command, name) {
                    missing.push((volume, lost_volume(&command, name, options)));
                }
            }
            // The agent never creates the others, or each node has its own.
            _ => {}
        }
    }
    if missing.is_empty() {
        return Ok(());
    }

    let cluster = service.ask_cluster()?;
    match missing.into_iter().find(|(volume, _)| service.expects(volume, &cluster)) {
        Some((_, failure)) => Err(failure.for_lack_of(Lack::Path)),
        None => Ok(()),
    }
}

/// Fails if the service is kept with its image's volumes, which have these names, and all of them are missing. One
/// that is missing beside others comes from a new version of the image.
pub(super) fn ensure_none_in_image(
    context: &Context,
    command: &Command,
    names: &[String],
) -> Result<(), Failure> {
    let (Some(service), Some(first)) = (Service::of(context), names.first()) else { return Ok(()) };
    if names.iter().any(|name| exists(command, name)) {
        return Ok(());
    }

    let cluster = service.ask_cluster()?;
    let order = order_id_for_image(service.application, service.id);
    if cluster.has_image_data && !cluster.orders.contains(&order) {
        return Err(lost_volume(command, first, &[]));
    }
    Ok(())
}

/// Deletes the orders for the service's data. Call once that exists. After a failure, the next start tries again.
pub(super) fn close_orders(context: &Context, config: &Config) {
    let Some(service) = Service::of(context) else { return };
    let mut ids = Vec::from_iter(config.volumes.iter().map(|volume| service.order_for(volume)));
    ids.push(order_id_for_image(service.application, service.id));

    let tests = Vec::from_iter(ids.iter().map(|id| format!("@id={}", quoted(id))));
    let xpath = format!("{BLOCKS}[{}]", tests.join(" or "));
    let close = || {
        // Unlike a query, a write waits for the disks of other nodes.
        if tools::call("cibadmin", &["--query", "--xpath", &xpath])?.is_some() {
            tools::call("cibadmin", &["--delete-all", "--force", "--xpath", &xpath])?;
        }
        Ok::<(), String>(())
    };
    if let Err(reason) = close() {
        eprintln!("{WARNING}Cannot tell the cluster that the service's data exists: {reason}");
    }
}

fn exists(command: &Command, volume: &str) -> bool {
    command.call_successfully(&["volume", "inspect", volume]).is_ok()
}

fn lost_directory(path: &str) -> Failure {
    Failure::generic(format!(
        "{path} does not exist, and is not created again: move a restored copy of its data there, or begin \
         afresh with {}",
        common_text::command!("mkdir -p {}", path)
    ))
}

fn lost_volume(command: &Command, name: &str, options: &[String]) -> Failure {
    let mut words = vec![command.name(), "volume".into(), "create".into()];
    words.extend(options.iter().cloned().chain([name.to_owned()]));
    Failure::generic(format!(
        "The volume {name} does not exist, and is not created again: stop the service and restore the volume, \
         or begin afresh with {}",
        CommandLine::new(words)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVICE: Service<'_> = Service { application: "shop", id: "shop-db", node: "alpha" };

    fn directory(path: &str, node: Option<&str>) -> Volume {
        let node = node.map(str::to_owned);
        Volume::Host { path: path.to_owned(), shared: false, seed: None, node, since: None }
    }

    #[test]
    fn data_that_exists_once_is_expected_unless_it_is_ordered() {
        let answer = format!(
            "<xpath-query><cluster_property_set id='{}'/><nvpair name='directory' value='/srv/disk'/>\
             </xpath-query>",
            order_id("shop", "/srv/new", Some("alpha"))
        );
        let cluster = Expectations::read(&Doc::parse(&answer).unwrap());
        let is_expected = |path, node| SERVICE.expects(&directory(path, node), &cluster);

        assert!(is_expected("/srv/old", Some("alpha")));
        assert!(is_expected("/srv/disk/shop/data", None));

        assert!(!is_expected("/srv/new", Some("alpha")));
        assert!(!is_expected("/srv/old", Some("beta")), "the data is on another node");
        assert!(!is_expected("/srv/diskless/cache", None), "each node has its own");
    }

    #[test]
    fn an_answer_with_one_element_has_no_wrapper() {
        let answer = Doc::parse("<rsc_location id='shop-db.image-volumes'/>").unwrap();
        assert!(Expectations::read(&answer).has_image_data);
    }
}
