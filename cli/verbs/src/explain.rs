//! `systole explain`: reasons for the placement of a resource, and for each planned action.

use admin_ops::Cluster;
use admin_ops::state::status::ClusterState;
use admin_ops::state::status::health::{Code, Problem};
use admin_ops::state::{explain, facts};
use cib_xml::Doc;
use crm_scheduler::explain::{action_lines, explain_plan};

use crate::session::Session;
use crate::{health, print_json};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The resource to explain (default: all planned actions)
    resource: Option<String>,
    /// Explain why the resource is, or is not, on this node
    #[arg(long, requires = "resource")]
    node: Option<String>,
}

/// Prints the explanation, and the problems and absent nodes that may be why a resource is misplaced or nothing
/// happens.
pub(crate) fn run(session: &mut Session, args: &Args) -> anyhow::Result<()> {
    let cluster = facts::state(session)?;
    let node = args.node.as_deref();
    match (&args.resource, session.json) {
        (Some(resource), true) => print_json(&resource_json(&cluster, resource, node)?),
        (Some(name), false) => {
            let mut texts = Vec::new();
            for resource in
                admin_ops::configure::resource::untagged(&cluster.cib, std::slice::from_ref(name))
            {
                texts.push(resource_text(&cluster, &resource, node)?);
            }
            out!("{}", texts.join("\n"));
        }
        (None, true) => print_json(&explain_plan(&cluster.model, cluster.now)),
        (None, false) => out!("{}", plan_text(&cluster)),
    }
    Ok(())
}

/// Explains a resource's placement, or why it is stopped, as text.
pub(crate) fn text(cluster: &mut Cluster, resource: &str) -> anyhow::Result<String> {
    resource_text(&facts::state(cluster)?, resource, None)
}

fn resource_text(
    cluster: &ClusterState,
    resource: &str,
    node: Option<&str>,
) -> anyhow::Result<String> {
    let explanation = explain::of(Doc::clone(&cluster.cib), resource, node)?;
    let problems = explain::problems(cluster, Some(resource));
    Ok(format!("{explanation}{}{}", paragraph(&problems), missing(cluster)))
}

fn resource_json(
    cluster: &ClusterState,
    resource: &str,
    node: Option<&str>,
) -> anyhow::Result<serde_json::Value> {
    let mut all = serde_json::to_value(explain::of(Doc::clone(&cluster.cib), resource, node)?)?;
    all["problems"] = serde_json::to_value(explain::problems(cluster, Some(resource)))?;
    if !cluster.outages.is_empty() {
        all["absences"] = serde_json::to_value(&cluster.outages)?;
    }

    let down = explain::down(cluster);
    if !down.is_empty() {
        all["down"] = serde_json::to_value(down)?;
    }
    Ok(all)
}

fn plan_text(cluster: &ClusterState) -> String {
    let actions = explain_plan(&cluster.model, cluster.now);
    let mut problems = explain::problems(cluster, None);

    // The actions and the absent nodes are listed anyway.
    problems.retain(|problem| match problem.code {
        Code::ResourceUnchecked => false,
        Code::NodeOffline => !cluster.outages.iter().any(|away| problem.is_on(&away.timeline.node)),
        _ => true,
    });

    let plan = match (actions.is_empty(), problems.is_empty()) {
        (false, _) => action_lines(&actions),
        (true, true) => "Nothing to do.\n".to_owned(),
        (true, false) => "No action is planned.\n".to_owned(),
    };
    format!("{plan}{}{}", paragraph(&problems), missing(cluster))
}

fn paragraph(problems: &[Problem]) -> String {
    if problems.is_empty() {
        return String::new();
    }
    let lines: String = health::lines(problems).lines().map(|line| format!("  {line}\n")).collect();
    format!("\nProblems:\n{lines}")
}

fn missing(cluster: &ClusterState) -> String {
    let mut text = String::new();
    for away in &cluster.outages {
        text += &format!("Node {} is not a member: {}\n", away.timeline.node, away.since());
    }
    for down in explain::down(cluster) {
        text += &format!("Node {down}\n");
    }
    text
}
