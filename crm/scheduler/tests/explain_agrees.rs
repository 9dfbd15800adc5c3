//! Explanations agree with the cluster, and every -INFINITY has a reason: for each name and node of
//! all rule files and of random clusters. The state comes from the overview that `status` shows, and
//! the outcome from the transition graph.

#![allow(clippy::disallowed_methods, clippy::unwrap_used, reason = "a test that reads files")]

use crate::support::random;
use crate::support::small;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use cib_model::{Model, Role, Time, base_name};
use crm_graph::Transition;
use crm_scheduler::explain::{Explanation, explain};
use crm_scheduler::overview::{Overview, RscView, overview};
use crm_scheduler::{PlanFlags, schedule_model};
use proptest::prelude::*;

type Nodes = BTreeSet<String>;

/// The nodes that the verdict lists after one of these phrases.
fn listed(verdict: &str, phrases: &[&str]) -> Option<Nodes> {
    let (_, rest) = phrases.iter().find_map(|phrase| verdict.split_once(phrase))?;
    let end = [".", " and will", " and cannot"].iter().filter_map(|end| rest.find(end)).min()?;
    Some(rest[..end].replace(" and ", ", ").split(", ").map(str::to_owned).collect())
}

/// The graph without the actions that wait for something that is not in it.
fn feasible(mut graph: Transition) -> Transition {
    loop {
        let ids: BTreeSet<u32> = graph.synapses.iter().map(|synapse| synapse.action.id).collect();
        graph.synapses.retain(|synapse| synapse.inputs.iter().all(|input| ids.contains(input)));
        if graph.synapses.len() == ids.len() {
            return graph;
        }
    }
}

/// The graph's operations on these primitives, with their nodes.
fn planned(graph: &Transition, ids: &[&str], operations: &[&str]) -> Vec<(String, String)> {
    let on = graph.synapses.iter().filter_map(|synapse| {
        let action = &synapse.action;
        let id = base_name(action.key.strip_suffix(&format!("_{}_0", action.operation))?);
        let is_meant = ids.contains(&id) && operations.contains(&&*action.operation);
        is_meant.then(|| Some((id.to_owned(), action.on_node.as_deref()?.to_owned())))?
    });
    on.collect()
}

fn leaves<'a>(view: &'a Overview, rsc: &'a RscView) -> Vec<&'a RscView> {
    match (&rsc.replicas[..], &rsc.children[..]) {
        ([], []) => vec![rsc],
        ([], parts) => parts.iter().flat_map(|ix| leaves(view, &view.resources[*ix])).collect(),
        (replicas, _) => replicas.iter().map(|one| &view.resources[one.container]).collect(),
    }
}

fn check_verdict(view: &Overview, graph: &Transition, name: &str, verdict: &str) -> Vec<String> {
    let named = view.resources.iter().filter(|rsc| *rsc.def.id == *name);
    let parts: Vec<&RscView> = named.flat_map(|rsc| leaves(view, rsc)).collect();
    let ids: Vec<&str> = parts.iter().map(|rsc| &*rsc.def.id).collect();
    let current = |role: Role| -> Vec<(String, String)> {
        let place =
            |rsc: &RscView, at: usize| (rsc.def.id.to_string(), view.nodes[at].name.to_string());
        let parts = parts.iter().filter(|rsc| rsc.role >= role);
        parts.flat_map(|rsc| rsc.nodes.iter().map(|at| place(rsc, *at))).collect()
    };
    let nodes = |places: Vec<(String, String)>| places.into_iter().map(|(_, node)| node).collect();
    let after = |role: Role, ending: &[&str], beginning: &[&str]| -> Nodes {
        let mut places = current(role);
        for ended in planned(graph, &ids, ending) {
            places.iter().position(|place| *place == ended).map(|at| places.remove(at));
        }
        let fences = graph.synapses.iter().filter(|s| &*s.action.operation == "stonith");
        let fences = fences.filter(|s| s.action.attribute("CRM_meta_stonith_action") != Some("on"));
        let fenced: Vec<_> = fences.filter_map(|s| s.action.on_node.as_deref()).collect();
        places.retain(|(_, node)| !fenced.contains(&&**node));
        places.extend(planned(graph, &ids, beginning));
        nodes(places)
    };
    let mut wrong = Vec::new();
    let mut compare = |what: &str, said: &Nodes, is: Nodes| {
        if *said != is {
            wrong.push(format!("{what} on {is:?}"));
        }
    };
    let now = listed(verdict, &[" is on ", " runs on "]).unwrap_or_default();
    let stays = if verdict.contains("will stop.") { Nodes::new() } else { now.clone() };
    let then = listed(
        verdict,
        &["will start on ", "will move to ", "will remain only on ", "will run on "],
    )
    .unwrap_or(stays);
    compare("it is", &now, nodes(current(Role::Unknown)));
    compare("it will be", &then, after(Role::Unknown, &["stop"], &["start", "migrate_from"]));
    if parts.iter().all(|rsc| rsc.promotable) && !parts.is_empty() {
        let now = listed(verdict, &["Promoted: "]).unwrap_or_default();
        let stays = if verdict.contains("No instance will") { Nodes::new() } else { now.clone() };
        let then = listed(verdict, &["will be promoted on "]).unwrap_or(stays);
        compare("it is promoted", &now, nodes(current(Role::Promoted)));
        let promoted = after(Role::Promoted, &["demote", "stop"], &["promote"]);
        compare("it will be promoted", &then, promoted);
    }
    wrong
}

fn check_bans(explanation: &Explanation) -> Vec<String> {
    let mut wrong = Vec::new();
    for node in &explanation.nodes {
        let is_ban = |score: &Option<String>| score.as_deref() == Some("-INFINITY");
        let is_state = |text: &str| text.starts_with("the node ");
        let mut reasons = node.reasons.iter().filter(|line| !line.text.starts_with("the sum of"));
        if is_ban(&node.score) && !reasons.any(|line| is_ban(&line.score) || is_state(&line.text)) {
            wrong.push(format!("no reason for {}", node.name));
        }
        if !is_ban(&node.score) && node.reasons.iter().any(|line| is_ban(&line.score)) {
            wrong.push(format!("a ban from {}, whose score says otherwise", node.name));
        }
    }
    wrong
}

/// Returns all incorrect explanations for a cluster.
fn check(cluster: &str) -> Vec<String> {
    let now = Time::from_epoch(small::NOW);
    let model = Arc::new(Model::from_doc(&small::cib(cluster).into(), now));
    let view = overview(model.clone(), now);
    let graph = schedule_model(model.clone(), now, PlanFlags::for_live_cluster(), 1).transition;
    let graph = feasible(graph);
    let names: BTreeSet<&str> = view.resources.iter().map(|rsc| &*rsc.def.id).collect();
    let (mut report, _) = crate::explain_causes::check(small::cib(cluster));
    for name in names {
        let explanation = explain(&model, now, name, None).unwrap();
        let mut wrong = check_verdict(&view, &graph, name, &explanation.verdict);
        wrong.extend(check_bans(&explanation));
        if !wrong.is_empty() {
            report.push(format!("{}, but:\n{explanation}", wrong.join("; ")));
        }
    }
    report
}

#[test]
fn explanations_agree_with_the_rule_files() {
    let areas =
        std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/rules")).unwrap();
    let files = areas.flat_map(|area| std::fs::read_dir(area.unwrap().path()).unwrap());
    let (mut count, mut wrong) = (0, Vec::new());
    for path in files.map(|file| file.unwrap().path()) {
        let text = std::fs::read_to_string(&path).unwrap();
        let lines = text.lines().take_while(|line| *line != "----");
        let lines = lines.filter(|line| !line.starts_with('#') && !line.starts_with("expect "));
        let found = check(&lines.collect::<Vec<_>>().join("\n"));
        wrong.extend(found.into_iter().map(|text| format!("{}: {text}", path.display())));
        count += 1;
    }
    assert!(count >= 250, "only {count} rules");
    assert!(wrong.is_empty(), "{} wrong\n{}", wrong.len(), wrong.join("\n"));
}

/// Promotion scores, and colocations and bans that concern the promoted role.
fn with_roles(mut cluster: String, choices: &[(usize, u8)]) -> String {
    let second = |prefix: &str| -> Vec<String> {
        let lines = cluster.lines().filter(|line| line.starts_with(prefix));
        let lines = lines.filter(|line| !line.ends_with("promotable=false"));
        lines.map(|line| line.split(' ').nth(1).unwrap().to_owned()).collect()
    };
    let (clones, nodes, primitives) = (second("clone "), second("node "), second("primitive "));
    for (at, ((pick, kind), clone)) in choices.iter().zip(clones.iter().cycle()).enumerate() {
        let (node, other) = (&nodes[pick % nodes.len()], &primitives[pick % primitives.len()]);
        let own = clone.replace('c', "r");
        cluster += &match kind {
            0 if *other != own => {
                format!("colocation p{at} {other} {clone} INFINITY with-rsc-role=Promoted\n")
            }
            1 => format!(
                "<rsc_location id=\"p{at}\" rsc=\"{clone}\" node=\"{node}\" role=\"Promoted\" \
                 score=\"-INFINITY\"/>\n"
            ),
            2 => {
                let running = format!("running {own} {node} ");
                cluster =
                    cluster.replace(&format!("{running}Unpromoted"), &format!("{running}Promoted"));
                continue;
            }
            _ if cluster.contains(&format!("attr {node} master-{own}=")) => continue,
            _ => format!("attr {node} master-{own}={}\n", 10 + at),
        };
    }
    cluster
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(tests_effort::share(200)) })]

    #[test]
    fn explanations_agree_with_random_clusters(
        cluster in random::cluster(),
        choices in prop::collection::vec((0..40usize, 0..5u8), 0..8),
    ) {
        let cluster = with_roles(cluster, &choices);
        let wrong = check(&cluster);
        prop_assert!(wrong.is_empty(), "{}\n{}", cluster, wrong.join("\n"));
    }
}
