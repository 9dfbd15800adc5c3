//! `systole explain`: reasons for the placement of a resource, and for each planned action.

use admin_ops::outage::{self, Outage};
use admin_ops::{Cluster, explain, model_of};
use cib_xml::Doc;
use crm_scheduler::explain::{action_lines, explain_plan};

use crate::print_json;
use crate::session::Session;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The resource to explain (default: all planned actions)
    resource: Option<String>,
    /// Explain why the resource is, or is not, on this node
    #[arg(long, requires = "resource")]
    node: Option<String>,
}

/// Prints the explanation and any absent nodes, which may be why a resource is misplaced or nothing happens.
pub(crate) fn run(session: &mut Session, args: &Args) -> anyhow::Result<()> {
    let (doc, away) = read_state(session)?;
    tell(args, doc, session.json, &away)?;
    if !session.json {
        out!("{}", missing(&away));
    }
    Ok(())
}

/// Explains a resource's placement, or why it is stopped, as text.
pub(crate) fn text(cluster: &mut Cluster, resource: &str) -> anyhow::Result<String> {
    let (doc, away) = read_state(cluster)?;
    Ok(format!("{}{}", explain::of(doc, resource, None)?, missing(&away)))
}

fn read_state(cluster: &mut Cluster) -> anyhow::Result<(Doc, Vec<Outage>)> {
    let doc = cluster.cib()?;
    let info = cluster.info()?;
    let outages = outage::with_disk_faults(outage::present(cluster, &info)?, &doc);
    Ok((doc, outages))
}

fn missing(away: &[Outage]) -> String {
    let line =
        |away: &Outage| format!("Node {} is not a member: {}\n", away.timeline.node, away.since());
    away.iter().map(line).collect()
}

fn tell(args: &Args, doc: Doc, json: bool, away: &[Outage]) -> anyhow::Result<()> {
    match &args.resource {
        Some(resource) => {
            let explanation = explain::of(doc, resource, args.node.as_deref())?;
            if json {
                let mut all = serde_json::to_value(&explanation)?;
                if !away.is_empty() {
                    all["absences"] = serde_json::to_value(away)?;
                }
                print_json(&all);
            } else {
                out!("{explanation}");
            }
        }
        None => {
            let (model, now) = model_of(doc);
            let actions = explain_plan(&model, now);
            if json {
                print_json(&actions);
            } else if actions.is_empty() {
                outln!("Nothing to do.");
            } else {
                out!("{}", action_lines(&actions));
            }
        }
    }
    Ok(())
}
