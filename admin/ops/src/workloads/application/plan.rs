//! Turns a Compose file, an earlier revision or a removal into the order for the DC.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use application_workload::application::history::History;
use application_workload::application::relocation::Relocation;
use application_workload::application::{self, Definition, LOCAL_IMAGE, Service, address_id};
use application_workload::deployment::{self, Order, Purpose};
use application_workload::deployment::{CLUSTER_ADDRESSES, DEPLOYED_BUILD, KEPT_IMAGE};
use cib_model::INFINITY;
use cib_model::container::{START_TIMEOUT, bundle_of};
use cib_xml::Doc;
use common_text::command;
use crm_procedures::update::Policy;
use crm_procedures::update::image::{Image, without_digest};
use crm_scheduler::overview::{NodeSort, Overview};

use super::{Source, find, preview, stored_secret};
use crate::judge::faults;
use crate::operate::update;
use crate::shared::edit::no_such;
use crate::state::status;
use crate::writing::needs::Authority;
use crate::{Cluster, ErrorKind};

/// The operator's settings for a deployment.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    pub rolling: update::Settings,
    /// Ignore holds and limits, and accept that a service leaves its data behind.
    pub force: bool,
}

pub struct Plan {
    pub(super) order: Order,
    pub(super) source: Source,
    /// The cluster's record of the project's files is outdated, as after a change of a comment.
    has_new_files: bool,
    /// The CIB after a successful deployment.
    pub after: Doc,
    pub changes: Vec<String>,
    pub effects: Vec<String>,
    pub warnings: Vec<String>,
}

impl Plan {
    /// The right to change what this application needs.
    pub fn authority(&self) -> Authority {
        Authority::OfApplication(self.order.application.clone())
    }

    /// `imported` is the CIB with the file's services.
    ///
    /// # Errors
    /// If a setting is invalid, or a service would leave its data behind.
    pub fn deployment(
        before: &Doc,
        imported: &Doc,
        source: Source,
        settings: &Settings,
    ) -> anyhow::Result<Plan> {
        let previous = Definition::of(before, &source.name, &source.services);
        let mut wanted = Definition::of(imported, &source.name, &[]);
        wanted.services.retain(|service| source.services.contains(&service.id));
        Plan::new(before, previous, wanted, Purpose::Deploy, source, settings)
    }

    /// By default, to the latest revision that differs from what is configured.
    ///
    /// # Errors
    /// As [`Plan::deployment`], and if there is no such revision.
    pub fn rollback(
        before: &Doc,
        name: &str,
        number: Option<u64>,
        settings: &Settings,
    ) -> anyhow::Result<Plan> {
        let present = find(before, name)?;
        let revisions = History::read(before, name).revisions;
        let found = match number {
            Some(number) => revisions.iter().find(|revision| revision.number == number),
            None => revisions
                .iter()
                .rfind(|revision| running(&revision.definition) != running(&present)),
        };
        let Some(revision) = found else {
            let which =
                number.map_or("earlier revision".to_owned(), |number| format!("revision {number}"));
            return Err(no_such(format!(
                "{name} has no {which}; see {}",
                command!("systole app status {}", name)
            )));
        };

        let mut secrets = revision.definition.services.iter().flat_map(Service::secrets);
        // Only root can tell, and a missing value also fails the start.
        let can_read = admin_base::secrets::names().is_ok();
        if let Some(place) = secrets
            .find(|place| can_read && stored_secret(place.resource(), place.parameter()).is_none())
        {
            let number = revision.number;
            return Err(ErrorKind::Refused.error(format!(
                "revision {number} needs the secret {place}, which this node does not have; deploy its Compose file instead"
            )));
        }

        let previous = Definition::of(before, name, &revision.definition.ids());
        let source =
            Source { name: name.to_owned(), file: revision.file.clone(), ..Source::default() };
        let wanted = revision.definition.staying_with_data_of(&previous).fitting(before);
        Plan::new(before, previous, wanted, Purpose::RollBack(revision.number), source, settings)
    }

    /// # Errors
    /// If there is no such application.
    pub fn removal(before: &Doc, name: &str, settings: &Settings) -> anyhow::Result<Plan> {
        let previous = find(before, name)?;
        let source = Source { name: name.to_owned(), ..Source::default() };
        Plan::new(before, previous, Definition::default(), Purpose::Remove, source, settings)
    }

    fn new(
        before: &Doc,
        previous: Definition,
        wanted: Definition,
        purpose: Purpose,
        source: Source,
        settings: &Settings,
    ) -> anyhow::Result<Plan> {
        if before.root().attr("epoch").is_none() {
            return Err(ErrorKind::Denied.error("users with ACLs cannot change applications"));
        }
        let wanted = running(&wanted);
        let after = with_definition(before, &source.name, &previous, &wanted);

        let mut warnings = preview::data_left_behind(before, &source, &previous, &wanted);
        if !warnings.is_empty() && !settings.force {
            let reasons = warnings.join("; ");
            return Err(ErrorKind::Refused.error(format!(
                "nothing was changed: {reasons}. Once the data is there, use --force"
            )));
        }

        if !settings.force {
            ensure_nothing_is_left_behind(&source)?;
        }
        warnings.extend_from_slice(&source.left_behind);

        if !source.second_writers.is_empty() && !settings.force {
            return Err(ErrorKind::Refused.error(format!(
                "nothing was changed: {}. Or let --replicated take the containers over",
                source.second_writers.join("; ")
            )));
        }
        warnings.extend_from_slice(&source.second_writers);
        ensure_data_can_be_copied(before, &source)?;

        let tasks = deployment::plan(&previous, &wanted, purpose);
        warnings.extend(preview::interruptions(&previous, &wanted, &tasks));
        warnings.extend(preview::newly_exposed(&previous, &wanted));
        // The reader reports these for a file.
        if purpose != Purpose::Deploy {
            warnings.extend(preview::port_conflicts(before, &source.name, &wanted));
        }
        let order = Order {
            application: source.name.clone(),
            purpose,
            images: images(&after, &previous, &wanted, purpose, &source),
            policy: policy(&wanted, settings)?,
            relocation: source.relocation.clone(),
            file: source.file.clone(),
            project_files: source.node.clone().map(|node| (node, source.files.clone())),
            previous,
            wanted,
        };

        warnings.extend(preview::migrations(&order, &source));

        let mut changes = preview::changes(&order.previous, &order.wanted, &source);
        changes.extend_from_slice(&source.changes);
        Ok(Plan {
            has_new_files: has_new_files(before, &order),
            effects: preview::effects(&order, &source, &tasks),
            changes,
            warnings,
            after,
            order,
            source,
        })
    }

    /// Whether there is anything to do. An unchanged application may still have a tag to look up.
    pub fn has_work(&self) -> bool {
        !self.changes.is_empty() || !self.order.images.is_empty() || self.has_new_files
    }

    /// Says whether the application would survive the loss of a node.
    pub fn forecast(&self, cluster: &mut Cluster) -> Vec<String> {
        self.forecast_for(cluster, None, &self.after)
    }

    /// The same once the plan has been carried out. Only now is it known whether an image ties a service to its node.
    pub fn closing_forecast(&self, cluster: &mut Cluster, before: &Doc) -> Vec<String> {
        let Ok(cib) = cluster.cib() else { return Vec::new() };
        self.forecast_for(cluster, Some(before), &cib)
    }

    fn forecast_for(&self, cluster: &mut Cluster, before: Option<&Doc>, cib: &Doc) -> Vec<String> {
        let Order { application, wanted, .. } = &self.order;
        let services = wanted.services.iter().filter(|service| !service.is_job());
        let ids = Vec::from_iter(services.map(|service| service.id.clone()));
        if ids.is_empty() {
            return Vec::new();
        }

        let mut lines = faults::survival::of_change(cluster, before, cib, application, &ids);
        lines.extend_from_slice(&self.source.outsiders);
        lines.extend(preview::without_address(wanted, &floating_addresses(cib)));
        lines
    }

    pub(super) fn longest_step(&self) -> Duration {
        let longest_ms = self.order.wanted.services.iter().map(start_timeout_ms).max().unwrap_or(0);
        let copy_s = if self.order.copy().is_some() { deployment::COPY_S } else { 0 };
        let longest_ms = u64::from(longest_ms) + u64::from(self.order.policy.deadline_ms) * 2;
        Duration::from_millis(longest_ms).max(Duration::from_secs(copy_s))
    }
}

/// # Errors
/// If the application would lack data or settings that it has under Compose.
pub fn ensure_nothing_is_left_behind(source: &Source) -> anyhow::Result<()> {
    if source.left_behind.is_empty() {
        return Ok(());
    }
    Err(ErrorKind::Refused.error(format!(
        "nothing was changed: {}. To go on without that, use --force",
        source.left_behind.join("; ")
    )))
}

fn has_new_files(before: &Doc, order: &Order) -> bool {
    let history = History::read(before, &order.application);
    let (Some(latest), Some((node, files))) = (history.revisions.last(), &order.project_files)
    else {
        return false;
    };
    history.project_files.get(node) != Some(files)
        || (!order.file.is_null() && latest.file != order.file)
}

/// The deployment would refuse this too, but a dry run must say so.
fn ensure_data_can_be_copied(before: &Doc, source: &Source) -> anyhow::Result<()> {
    let Some(Relocation { node, storage, transfers, .. }) = &source.relocation else {
        return Ok(());
    };
    let Some(transfer) = transfers.first() else { return Ok(()) };

    let view = status::view_of(before.clone());
    let mounted = view.resources.iter().find(|rsc| *rsc.id == *storage.id);
    let Some([holder]) = mounted.map(|rsc| &rsc.nodes[..]) else { return Ok(()) };
    let holder = &view.nodes[*holder].name;
    if **holder == **node {
        return Ok(());
    }

    Err(ErrorKind::Refused.error(format!(
        "nothing was changed: {node} has {}, but {} does not run there. Move that data to {holder}, and deploy on \
         that node; {} prints the Compose file of a deployed application. Or run {}, deploy, and then run {}",
        transfer.origin.source(),
        storage.id,
        command!("systole app config {}", source.name),
        command!("systole resource move {} {}", storage.id, node),
        command!("systole resource clear {}", storage.id)
    )))
}

/// The addresses that resources bring to their node.
fn floating_addresses(cib: &Doc) -> Vec<IpAddr> {
    let resources = cib_model::section(cib.root(), "resources").into_iter();
    let pairs = resources.flat_map(|all| all.descendants());
    let addresses = pairs.filter(|pair| pair.attr("name") == Some("ip"));
    addresses.filter_map(|pair| pair.attr("value")?.split('/').next()?.parse().ok()).collect()
}

/// A definition as a deployment leaves it: jobs are stopped, and all other services run.
fn running(definition: &Definition) -> Definition {
    let services = definition.services.iter().map(|service| service.enabled(!service.is_job()));
    Definition { services: services.collect() }
}

fn with_definition(before: &Doc, name: &str, previous: &Definition, wanted: &Definition) -> Doc {
    let mut after = before.clone();
    let removed = previous.services.iter().filter(|service| wanted.get(&service.id).is_none());
    let removed = Vec::from_iter(removed);
    application::ties::hand_over(&mut after, name, &removed);
    for service in removed {
        if service.address().is_some() {
            application::delete(&mut after, &address_id(&service.id));
        }
        application::delete(&mut after, &service.id);
    }
    for service in &wanted.services {
        service.put(&mut after, &Vec::from_iter(previous.get(&service.id)));
        application::image_volumes::release_if_placed(&mut after, service);
    }
    after
}

fn start_timeout_ms(service: &Service) -> u32 {
    let ms = service.parameter(START_TIMEOUT).and_then(|text| cib_model::parse_ms(&text));
    ms.and_then(|ms| u32::try_from(ms).ok()).unwrap_or(0)
}

/// The default deadline leaves each service the time that its health check allows.
fn policy(wanted: &Definition, settings: &Settings) -> anyhow::Result<Policy> {
    let mut policy = settings.rolling.policy(settings.force)?;
    if settings.rolling.deadline.is_none() {
        let starts =
            wanted.services.iter().filter(|service| !service.is_job()).map(start_timeout_ms);
        policy.deadline_ms = policy
            .deadline_ms
            .max(starts.max().unwrap_or(0).saturating_add(policy.healthy_ms + 60_000));
    }
    Ok(policy)
}

fn images(
    after: &Doc,
    previous: &Definition,
    wanted: &Definition,
    purpose: Purpose,
    source: &Source,
) -> Vec<Image> {
    let view = status::view_of(after.clone());
    let addresses = serde_json::json!(floating_addresses(after)).to_string();
    let mut images = Vec::new();

    // A command pulls the image of a service without replicas when it needs it.
    for service in wanted.services.iter().filter(|service| !service.is_on_demand()) {
        let earlier = previous.get(&service.id);
        let name = service.image();
        let is_local = service.parameter("allow_pull").as_deref() == Some("false");
        let is_refreshed = !is_local && source.refreshed.contains(&service.id);
        let has_new_secret =
            source.secrets.iter().any(|secret| secret.place.resource() == service.id);
        // A name without a digest may stand for a new build. A rollback returns to the build of its revision.
        let may_be_rebuilt = purpose == Purpose::Deploy && !name.contains('@');
        if earlier == Some(service) && !is_refreshed && !has_new_secret && !may_be_rebuilt {
            continue;
        }

        // A container that is not started needs no payload.
        let mut params = container_params(&view, &service.id);
        params.retain(|(name, _)| !name.starts_with(cib_model::container::SECRET_PREFIX));
        if purpose == Purpose::Deploy {
            params.retain(|(name, _)| name != LOCAL_IMAGE);
            if !is_refreshed {
                params.extend(image_in_use(service, previous, source));
            }
        }
        params.push((CLUSTER_ADDRESSES.to_owned(), addresses.clone()));

        images.push(Image {
            target: service.id.clone(),
            name: if is_refreshed { without_digest(&name).to_owned() } else { name.clone() },
            runtime: service.runtime(),
            nodes: eligible_nodes(&view, &service.id),
            is_repeated: is_refreshed
                && earlier.is_some_and(|earlier| earlier.image() == name && name.contains('@')),
            is_local,
            params,
            ..Image::default()
        });
    }
    images
}

/// The parameter that tells the nodes which image a name without a digest has stood for so far.
fn image_in_use(
    service: &Service,
    previous: &Definition,
    source: &Source,
) -> Option<(String, String)> {
    if let Some(kept) = source.kept.get(&service.id) {
        return Some((KEPT_IMAGE.to_owned(), kept.clone()));
    }

    let prefix = format!("{}=", service.image());
    let earlier = previous.get(&service.id).into_iter().chain(&previous.services);
    let mut builds = earlier.filter_map(|earlier| earlier.parameter(LOCAL_IMAGE));
    let deployed = builds.find_map(|build| build.strip_prefix(&prefix).map(str::to_owned));
    let id = source.removed_builds.get(&service.id).cloned().or(deployed)?;
    Some((DEPLOYED_BUILD.to_owned(), id))
}

/// The cluster nodes that the location constraints allow. Remote nodes pull once the service is configured.
pub(super) fn eligible_nodes(view: &Overview, id: &str) -> Vec<String> {
    let Some(bundle) = view.resources.iter().find(|rsc| *rsc.id == *id) else { return Vec::new() };
    let is_symmetric = view.model().options.flag("symmetric-cluster");

    let is_allowed = |node: usize| {
        let scores = bundle.locations.iter().flat_map(|at| &view.locations[*at].nodes);
        let lowest = scores.filter(|(own, _)| *own == node).map(|(_, score)| *score).min();
        lowest.map_or(is_symmetric, |score| score > -INFINITY)
    };
    let nodes = view
        .nodes
        .iter()
        .enumerate()
        .filter(|(at, node)| node.sort == NodeSort::Cluster && is_allowed(*at));
    nodes.map(|(_, node)| node.name.to_string()).collect()
}

/// The parameters that the agent gets for a bundle's first replica.
pub(super) fn container_params(view: &Overview, id: &str) -> Vec<(String, String)> {
    let Some(container) =
        view.resources.iter().find(|rsc| bundle_of(&rsc.id) == Some(id) && !rsc.removed)
    else {
        return Vec::new();
    };

    let mut params = BTreeMap::new();
    for owner in [container].into_iter().chain(container.parent.map(|at| &view.resources[at])) {
        for pair in owner.def.params.0.iter().flat_map(|block| &block.pairs) {
            params.entry(pair.name.to_string()).or_insert_with(|| pair.value.to_string());
        }
    }
    params.into_iter().collect()
}
