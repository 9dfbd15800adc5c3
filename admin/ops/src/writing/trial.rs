//! Tries what a change adds on the nodes, before the cluster is given it.
//!
//! The rules of `admin/base` see a configuration and the local host. This asks all nodes: whether something else
//! starts a new resource at boot, whether a new address is taken, and what the first probe will say. It also repeats
//! what the creation of a database or volume checks, for parameters that change. A node that does not answer causes a warning, never a refusal.

mod databases;
pub mod probes;
pub(crate) mod settings;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use admin_base::rules::{Change, Finding, Input, Review, Surroundings, Unasked, Writer};
use cib_model::container::APPLICATION;
use cib_xml::{Doc, Node};
use crm_api::inquiry::{HostQuestion, Silence};
use crm_health::failover::{PublishedAddress, Survey};
use crm_readiness::Results;
use crm_service::Class;

use crate::Cluster;
use crate::state::inquiry::{self, Hosts};
use crate::state::status::view_of;

/// Adds the nodes' objections to the review of a change. A change that is refused already is not tried.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn add_objections(
    review: &mut Review,
    cluster: &mut Cluster,
    before: &Doc,
    after: &Doc,
) -> anyhow::Result<()> {
    let may_cause_probes =
        !has_same("resources", before, after) || probes::may_discover_more(before, after);
    if !cluster.is_live() || !may_cause_probes || !review.refusals.is_empty() {
        return Ok(());
    }
    if !cib_schema::validate(after).is_empty() {
        return Ok(());
    }

    let mut silent = BTreeMap::new();
    examine_hosts(review, cluster, before, after, &mut silent)?;
    volumes::try_new_addresses(review, cluster, before, after, &mut silent)?;
    databases::try_changed_parameters(review, cluster, before, after, &mut silent)?;
    if review.refusals.is_empty() {
        probes::try_new_resources(review, cluster, before, after, &mut silent)?;
    }

    for (node, silence) in silent {
        let what = format!("the change could not be tried on {node}: {silence}");
        review.warnings.push(Finding::new(Class::Doubtful, what).on(&node));
    }
    Ok(())
}

fn has_same(section: &str, before: &Doc, after: &Doc) -> bool {
    match (cib_model::section(before.root(), section), cib_model::section(after.root(), section)) {
        (Some(old), Some(new)) => old.is_written_as(new),
        (old, new) => old.is_none() && new.is_none(),
    }
}

fn resources_of(cib: &Doc) -> Option<Node<'_>> {
    cib_model::section(cib.root(), "resources")
}

fn examine_hosts(
    review: &mut Review,
    cluster: &mut Cluster,
    before: &Doc,
    after: &Doc,
    silent: &mut BTreeMap<String, Silence>,
) -> anyhow::Result<()> {
    let published = newly_published(before, after);
    let mut question = new_question(before, after);
    question.published = Vec::from_iter(BTreeSet::from_iter(published.iter().map(|one| one.ip)));
    if question.is_empty() {
        return Ok(());
    }

    let hosts = inquiry::hosts(cluster, question)?;
    silent.extend(hosts.silent.iter().cloned());
    add_lacking_addresses(review, after, &published, &hosts);

    let other_hosts = hosts.others(&cluster.info()?.name);
    let surroundings = &Surroundings { other_hosts, ..Surroundings::default() };
    let change = Change { before, after, writer: Writer::Native, agents: &Unasked, surroundings };
    let found = change.review_by(|rule| rule.asks_nodes);

    // The rules repeat what they have found without the nodes.
    let known = review.refusals.iter().chain(&review.warnings);
    let known = BTreeSet::from_iter(known.map(Finding::identity));
    let is_new = |finding: &Finding| !known.contains(&finding.identity());
    review.refusals.extend(found.refusals.into_iter().filter(is_new));
    review.warnings.extend(found.warnings.into_iter().filter(is_new));
    Ok(())
}

/// What the rules want to know about the result of a change, but did not about the present configuration. So a
/// change such as `resource disable` does not wait for the nodes.
fn new_question(before: &Doc, after: &Doc) -> HostQuestion {
    let surroundings = &Surroundings::default();
    let mut question = Input::after_change(before, after, &Unasked, surroundings).host_question();
    if !question.footprints.is_empty() {
        let earlier = Input::after_change(after, before, &Unasked, surroundings).host_question();
        question.footprints.retain(|footprint| !earlier.footprints.contains(footprint));
    }
    question
}

/// The particular addresses on which a change makes containers publish ports.
fn newly_published(before: &Doc, after: &Doc) -> Vec<PublishedAddress> {
    // The scheduler is run only if an option with an address may have changed.
    if container_options(after).is_subset(&container_options(before)) {
        return Vec::new();
    }

    let published =
        |cib: &Doc| Survey::new(&view_of(cib.clone()), &Results::new()).published_addresses();
    let mut found = published(after);
    if !found.is_empty() {
        let earlier = published(before);
        found.retain(|one| !earlier.contains(one));
    }
    found
}

/// The options of bundles, and the parameters of container agents, that can publish a port.
fn container_options(cib: &Doc) -> BTreeSet<&str> {
    let mut found = BTreeSet::new();
    for element in resources_of(cib).into_iter().flat_map(Node::descendants) {
        let options = match element.attr("name") {
            Some("run_opts" | "port") => element.attr("value"),
            _ => element.attr("options"),
        };
        found.extend(options.filter(|text| text.contains(':')));
    }
    found
}

/// An application is complete when it is deployed, so it is refused. A later constraint may keep any other container
/// off the node.
fn add_lacking_addresses(
    review: &mut Review,
    after: &Doc,
    published: &[PublishedAddress],
    hosts: &Hosts,
) {
    let mut lacking: BTreeMap<(&str, IpAddr), Vec<&str>> = BTreeMap::new();
    for PublishedAddress { service, node, ip } in published {
        if hosts.answers.iter().any(|(own, answer)| own == node && answer.lacking.contains(ip)) {
            lacking.entry((service, *ip)).or_default().push(node);
        }
    }

    for ((service, ip), nodes) in lacking {
        let element = crm_procedures::edit::resource(after, service);
        let is_application =
            element.is_some_and(|one| cib_model::parameter(one, APPLICATION).is_some());
        let class = if is_application { Class::Impossible } else { Class::Doubtful };

        let what =
            format!("it publishes a port on {ip}, so it cannot start on {}", nodes.join(", "));
        let remedy =
            "publish the port on all addresses, or on a virtual address that moves with it";
        let finding = Finding::new(class, what).with_repair(remedy).in_resource(service);
        if is_application {
            review.refusals.push(finding);
        } else {
            review.warnings.push(finding);
        }
    }
}
