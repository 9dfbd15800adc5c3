//! Filters responses by the user's ACLs.

use cib_store::acl::AclView;
use crm_api::{Response, exit};
use crm_fencer::{Record, State};
use crm_procedures::workload::Access;

/// Removes the parts of a response that the user may not see.
pub(crate) fn readable_part(
    view: &AclView,
    rules: &[Box<dyn Access + '_>],
    response: Response,
) -> Response {
    if matches!(view, AclView::All) {
        return response;
    }
    match response {
        Response::Attributes(all) => {
            let mut visible = Vec::new();
            for (name, node, value) in all {
                if view.sees_attribute(&node, &name) {
                    visible.push((name, node, value));
                } else if let Some(value) =
                    rules.iter().find_map(|access| access.visible(&name, &value))
                {
                    visible.push((name, node, value));
                }
            }
            Response::Attributes(visible)
        }
        Response::Fencing(mut all) => {
            all.retain(|(record, _)| view.sees_node(&record.target));
            all.iter_mut().for_each(|(record, _)| hide_in(view, record));
            Response::Fencing(all)
        }
        Response::Devices(mut ids) => {
            ids.retain(|id| view.sees_resource(id));
            Response::Devices(ids)
        }
        Response::Readiness(mut all) => {
            all.retain(|readiness| view.sees_node(&readiness.node));
            // Problems name devices and nodes, and quote agent output.
            all.iter_mut().for_each(|readiness| readiness.problems.clear());
            Response::Readiness(all)
        }
        Response::Info(mut info) => {
            // A node's own name is not secret from its users.
            let seen = |name: &String| *name == info.name || view.sees_node(name);
            let (dc, mut nodes) = (info.dc.clone().filter(seen), info.nodes.clone());
            nodes.retain(|(_, name, _)| seen(name));
            (info.dc, info.nodes) = (dc, nodes);
            // The reasons name resources and nodes, and only the lock manager needs the list of fenced nodes.
            info.detained.clear();
            info.waits_for = None;
            info.fenced.clear();
            Response::Info(info)
        }
        Response::Pong(pong) if !view.sees_node(&pong.node) => Response::Failed {
            code: exit::NOSUCH,
            reason: format!("node {} is not known", pong.node),
        },
        other => other,
    }
}

/// Redacts a fencing history entry for a user who may see its target.
fn hide_in(view: &AclView, record: &mut Record) {
    record.device = record.device.take().filter(|id| view.sees_resource(id));
    record.executor = record.executor.take().filter(|name| view.sees_node(name));
    // The reason names devices and nodes, and quotes their output.
    if let State::Failed(reason) = &mut record.state {
        *reason = "the reason is hidden by ACLs".to_owned();
    }
    for name in [&mut record.id.owner, &mut record.id.asked_by] {
        if !view.sees_node(name) {
            name.clear();
        }
    }
}
