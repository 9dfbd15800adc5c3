//! The checks of `systole database create`, repeated when a general command changes a database's parameters.
//!
//! Every instance gets the change at once, so a wrong value stops the whole database. A change is blamed only for what
//! works without it, so that a damaged database can be repaired step by step.

use std::collections::BTreeMap;
use std::sync::Arc;

use admin_base::rules::{Finding, Review};
use cib_xml::{Doc, Node};
use crm_api::inquiry::Silence;
use crm_api::secret::MARK;
use crm_scheduler::overview;
use crm_service::Class;
use database_replication::Survey;
use database_workload::parameters::{self, get};
use database_workload::{database, databases, needs};

use super::settings::{self, TRIED};
use crate::state::{facts, inquiry};
use crate::{Cluster, model_of};

/// The parameters that name programs, files, users or ports of the hosts, or that only the server can judge.
const DEPEND_ON_HOST: [&str; 10] = [
    "bin_dir",
    "config_file",
    "data_dir",
    "hba",
    "initdb_options",
    "port",
    "settings",
    "socket_dir",
    "user",
    "version",
];

const DEFAULT_PORT: u16 = 5432;

type Parameters = Vec<(String, String)>;

/// The parameters of a database on one node, before and after a change.
struct Instance {
    node: String,
    old: Parameters,
    new: Parameters,
}

impl Instance {
    fn changes(&self, name: &str) -> bool {
        get(&self.old, name) != get(&self.new, name)
    }
}

pub(super) fn try_changed_parameters(
    review: &mut Review,
    cluster: &mut Cluster,
    before: &Doc,
    after: &Doc,
    silent: &mut BTreeMap<String, Silence>,
) -> anyhow::Result<()> {
    for (id, _) in databases(after) {
        if !databases(before).any(|(known, _)| known == id) {
            continue;
        }

        let nodes = match needs::listed_nodes(after, id) {
            Some(listed) => listed,
            None => cluster.info()?.nodes.into_iter().map(|(_, name, _)| name).collect(),
        };
        let mut instances = changed_instances(before, after, id, &nodes);

        let primary = database::record(after, id).map(|record| record.primary);
        if let Some(what) =
            instances.iter().find_map(|one| mistake(one, &nodes, primary.as_deref()))
        {
            review.refusals.push(Finding::new(Class::Impossible, what).in_resource(id));
            continue;
        }

        instances.retain(|instance| DEPEND_ON_HOST.iter().any(|name| instance.changes(name)));
        try_on_hosts(review, cluster, id, &instances, silent)?;

        let with_new_settings =
            instances.iter().find(|one| TRIED.iter().any(|name| one.changes(name)));
        if review.refusals.is_empty()
            && let Some(instance) = with_new_settings
        {
            try_settings(review, cluster, id, instance)?;
        }
    }
    Ok(())
}

/// A survey does not start a server on existing data, so it would accept a value such as `work_mem=lots`.
fn try_settings(
    review: &mut Review,
    cluster: &mut Cluster,
    id: &str,
    instance: &Instance,
) -> anyhow::Result<()> {
    let state = facts::state(cluster)?;
    let database = database::read(&state.cib, &state.replicated(id));
    let Some(refusal) = settings::try_on_nodes(cluster, id, &database, &instance.new)?.refusal
    else {
        return Ok(());
    };

    if settings::try_on_nodes(cluster, id, &database, &instance.old)?.refusal.is_none() {
        review.refusals.push(Finding::new(Class::Impossible, refusal).in_resource(id));
    } else {
        review.warnings.push(Finding::new(Class::Doubtful, refusal).in_resource(id));
    }
    Ok(())
}

/// The scheduler resolves the parameters, which may be inherited, or differ between the nodes.
fn changed_instances(before: &Doc, after: &Doc, id: &str, nodes: &[String]) -> Vec<Instance> {
    if parameter_blocks(before, id) == parameter_blocks(after, id) {
        return Vec::new();
    }

    let on_each_node = |cib: &Doc| {
        let (model, now) = model_of(cib.clone());
        let view = overview::overview(Arc::clone(&model), now);
        let instance = view.resources.iter().find(|rsc| *rsc.def.id == *id);
        let instance_id = instance.map_or(id, |rsc| &*rsc.id);

        let mut all: Vec<Parameters> = Vec::new();
        for node in nodes {
            let found = overview::parameters(Arc::clone(&model), now, instance_id, Some(node));
            all.push(
                found.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect(),
            );
        }
        all
    };

    let mut instances = Vec::new();
    for ((node, old), new) in nodes.iter().zip(on_each_node(before)).zip(on_each_node(after)) {
        if old != new {
            instances.push(Instance { node: node.clone(), old, new });
        }
    }
    instances
}

/// The text of all blocks from which a database may get parameters. Comparing it saves running the scheduler for a
/// change of other resources.
fn parameter_blocks(cib: &Doc, id: &str) -> Vec<String> {
    let Some(primitive) = crm_procedures::edit::resource(cib, id) else { return Vec::new() };
    let template = primitive.attr("template").and_then(|template| cib.root().find_id(template));
    let owners = std::iter::successors(Some(primitive), |inner| inner.parent()).chain(template);

    let mut found = Vec::new();
    for block in owners.flat_map(|owner| owner.children_named("instance_attributes")) {
        let referenced =
            block.descendants().filter_map(|part| cib.root().find_id(part.attr("id-ref")?));
        found.extend(
            referenced.chain([block]).map(|part: Node<'_>| part.to_xml(cib_xml::Style::Compact)),
        );
    }
    found
}

/// What is wrong with the new parameters on any host.
fn mistake(instance: &Instance, nodes: &[String], primary: Option<&str>) -> Option<String> {
    for (name, value) in &instance.new {
        if instance.changes(name)
            && value != MARK
            && let Err(reason) = parameters::check_value(name, value)
        {
            return Some(reason);
        }
    }

    let check = |params: &Parameters| {
        parameters::check_together(params, nodes, primary.or(get(params, "initial_primary")))
    };
    let reason = check(&instance.new).err()?;
    if check(&instance.old).is_err_and(|known| known == reason) { None } else { Some(reason) }
}

fn try_on_hosts(
    review: &mut Review,
    cluster: &mut Cluster,
    id: &str,
    instances: &[Instance],
    silent: &mut BTreeMap<String, Silence>,
) -> anyhow::Result<()> {
    let mut nodes_by_problem: BTreeMap<(bool, String), Vec<&str>> = BTreeMap::new();

    let asked = Vec::from_iter(instances.iter().map(|one| (one.node.as_str(), &one.new)));
    let surveys = survey(cluster, id, &asked, silent)?;
    for instance in instances {
        let node = instance.node.as_str();
        let Some(new) = surveys.get(node) else { continue };
        let found = problems(new, &instance.new);
        if found.is_empty() {
            continue;
        }

        let former = survey(cluster, id, &[(node, &instance.old)], silent)?;
        let old = former.get(node);
        let is_failing = old.is_some_and(|old| old.error.is_some());
        let known = old.map(|old| problems(old, &instance.old)).unwrap_or_default();

        // A reason may name a scratch directory, so only a further problem shows that the change causes one.
        let is_refused = !is_failing && (new.error.is_some() || found.len() > known.len());
        for problem in found.into_iter().filter(|problem| !known.contains(problem)) {
            nodes_by_problem.entry((is_refused, problem)).or_default().push(node);
        }
    }

    for ((is_refused, problem), nodes) in nodes_by_problem {
        let what =
            format!("with these parameters, it could not run on {}: {problem}", nodes.join(", "));
        if is_refused {
            review.refusals.push(Finding::new(Class::Impossible, what).in_resource(id));
        } else {
            review.warnings.push(Finding::new(Class::Doubtful, what).in_resource(id));
        }
    }
    Ok(())
}

/// The surveys of the nodes that have answered, each for its own parameters.
fn survey(
    cluster: &mut Cluster,
    id: &str,
    asked: &[(&str, &Parameters)],
    silent: &mut BTreeMap<String, Silence>,
) -> anyhow::Result<BTreeMap<String, Survey>> {
    let mut surveys = BTreeMap::new();
    if asked.is_empty() {
        return Ok(surveys);
    }

    let mut calls = Vec::new();
    for (node, params) in asked {
        let mut params = parameters::without_secrets(params);
        params.push((cib_model::container::BUNDLE.to_owned(), id.to_owned()));
        calls.push(inquiry::survey(node, "postgresql", id, params));
    }

    let results = inquiry::calls(cluster, &calls)?.unwrap_or_default();
    for (call, result) in calls.into_iter().zip(results) {
        // An agent that fails or takes too long has said nothing about the parameters.
        let output =
            result.and_then(|outcome| inquiry::output_of(outcome).map_err(|_| Silence::Late));
        match output.and_then(|text| Survey::decode(&text).ok_or(Silence::EarlierRelease)) {
            Ok(survey) => _ = surveys.insert(call.node, survey),
            Err(silence) => _ = silent.insert(call.node, silence),
        }
    }
    Ok(surveys)
}

fn problems(survey: &Survey, params: &Parameters) -> Vec<String> {
    if let Some(error) = &survey.error {
        return vec![error.clone()];
    }

    let mut found = survey.obstacles.clone();
    let port = get(params, "port").and_then(|text| text.parse().ok()).unwrap_or(DEFAULT_PORT);
    if !survey.free_ports.contains(&port) {
        found.push(format!("port {port} is in use"));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judge::readiness::tests::cluster;

    fn with(own: &str, inherited: &str) -> Doc {
        let lines = format!(
            "primitive pg ocf:systole:postgresql password=x {own}\nclone pg-clone pg {inherited} meta promotable=true"
        );
        cluster(2, &lines)
    }

    fn nodes() -> Vec<String> {
        vec!["n1".to_owned(), "n2".to_owned()]
    }

    #[test]
    fn an_inherited_parameter_counts_as_a_change() {
        let before = with("", "");
        assert!(changed_instances(&before, &before, "pg", &nodes()).is_empty());

        for after in [with("bin_dir=/opt", ""), with("", "params bin_dir=/opt")] {
            let instances = changed_instances(&before, &after, "pg", &nodes());
            assert_eq!(instances.iter().filter(|one| one.changes("bin_dir")).count(), 2);
        }
    }

    #[test]
    fn a_change_is_blamed_only_for_its_own_mistakes() {
        for (old, new, expected) in [
            ("", "keep_diverged=3", None),
            ("", "never_promote=n1", Some("n1 is the primary")),
            ("", "delay=n9:1h", Some("n9 is not one of")),
            ("", "follow_slot=Site-B", Some("is not a name")),
            ("delay=n9:1h", "delay=n9:1h keep_diverged=3", None),
        ] {
            let instances = changed_instances(&with(old, ""), &with(new, ""), "pg", &nodes());
            match (mistake(&instances[0], &nodes(), Some("n1")), expected) {
                (Some(found), Some(expected)) => {
                    assert!(found.contains(expected), "{new}: {found}")
                }
                (found, expected) => assert_eq!(found.as_deref(), expected, "{new}"),
            }
        }
    }
}
