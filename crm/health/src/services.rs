//! The cluster's services, their parameters, and where they run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cib_model::{Attrs, Role, RuleInput};
use crm_scheduler::overview::{NodeView, Overview, RscView};

/// The services within these resources, as name and primitive index. A bundle is one service. Fence devices
/// are excluded, as they are usable wherever they are placed.
fn within<'a>(view: &'a Overview, resources: &[usize], into: &mut Vec<(&'a str, usize)>) {
    for ix in resources {
        let rsc = &view.resources[*ix];
        let name: &str = &rsc.def.id;
        if rsc.removed || rsc.def.class.as_deref() == Some("stonith") {
            continue;
        }
        if !rsc.replicas.is_empty() {
            let parts = rsc.replicas.iter();
            into.extend(parts.map(|part| (name, part.child.unwrap_or(part.container))));
        } else if rsc.children.is_empty() {
            into.push((name, *ix));
        } else {
            within(view, &rsc.children, into);
        }
    }
}

/// All services, as name and primitive index. A clone yields several with the same name.
pub fn all(view: &Overview) -> Vec<(&str, usize)> {
    let mut all = Vec::new();
    within(view, &view.top, &mut all);
    all
}

/// Whether a node can run resources.
pub fn is_up(node: &NodeView) -> bool {
    node.online && !node.unclean
}

/// A node where a resource runs.
pub fn host<'a>(view: &'a Overview, rsc: &RscView) -> Option<&'a NodeView> {
    rsc.nodes.iter().map(|ix| &view.nodes[*ix]).find(|node| is_up(node))
}

/// The interval of the monitor for the role that a resource has.
pub fn monitor_interval(rsc: &RscView) -> Option<Duration> {
    let is_promoted = rsc.role == Role::Promoted;
    let mut monitors = rsc.def.ops.iter().filter(|op| &*op.name == "monitor" && op.interval_ms > 0);
    let own = monitors.find(|op| {
        let role = op.role.as_deref().and_then(Role::parse);
        !op.disabled()
            && role != Some(Role::Stopped)
            && (role == Some(Role::Promoted)) == is_promoted
    });
    own.map(|op| Duration::from_millis(op.interval_ms.into()))
}

/// Names of the services with an instance that satisfies the predicate.
pub fn services_where(view: &Overview, is_such: impl Fn(&RscView) -> bool) -> BTreeSet<&str> {
    let all = all(view).into_iter();
    all.filter(|(_, ix)| is_such(&view.resources[*ix])).map(|(name, _)| name).collect()
}

/// Names of the running services.
pub fn running(view: &Overview) -> BTreeSet<&str> {
    services_where(view, |rsc| host(view, rsc).is_some())
}

/// Names of the services with a promoted instance.
pub fn promoted(view: &Overview) -> BTreeSet<&str> {
    services_where(view, |rsc| rsc.role == Role::Promoted && host(view, rsc).is_some())
}

/// The outermost resource that consists only of `these` services: a group is down if all its members are.
pub fn outermost<'a>(
    view: &'a Overview,
    (name, ix): (&'a str, usize),
    these: &BTreeSet<&str>,
) -> &'a str {
    let mut rsc = &view.resources[ix];
    if *rsc.def.id != *name {
        return name; // a bundle
    }
    while let Some(parent) = rsc.parent {
        let mut inside = Vec::new();
        within(view, &[parent], &mut inside);
        if !inside.iter().all(|(name, _)| these.contains(name)) {
            break;
        }
        rsc = &view.resources[parent];
    }
    &rsc.def.id
}

/// A resource and the resources that contain it, innermost first.
pub fn lineage(view: &Overview, ix: usize) -> impl Iterator<Item = usize> {
    std::iter::successors(Some(ix), |ix| view.resources[*ix].parent)
}

/// A service with all its instances. Numbers are indices of [`Overview::resources`].
pub(crate) struct Service<'a> {
    pub(crate) name: &'a str,
    /// The top-level resource.
    pub(crate) top: usize,
    /// The instances that have the service's roles.
    pub(crate) instances: Vec<usize>,
    /// The instances that are placed on nodes: for a bundle, its containers.
    pub(crate) placed: Vec<usize>,
    /// The nodes on which the service is active.
    pub(crate) nodes: BTreeSet<usize>,
}

/// Like [`all`], with one entry per service.
pub(crate) fn distinct(view: &Overview) -> Vec<Service<'_>> {
    let (mut found, mut positions) = (Vec::new(), BTreeMap::new());
    for (name, ix) in all(view) {
        let top = lineage(view, ix).last().unwrap_or(ix);
        let at = *positions.entry(name).or_insert(found.len());
        if at == found.len() {
            let (instances, placed, nodes) = Default::default();
            found.push(Service { name, top, instances, placed, nodes });
        }
        let service = &mut found[at];
        let replica = view.resources[top].replicas.get(service.instances.len());
        let placed = replica.map_or(ix, |replica| replica.container);
        service.instances.push(ix);
        service.placed.push(placed);
        service
            .nodes
            .extend(view.resources[placed].nodes.iter().filter(|n| is_up(&view.nodes[**n])));
    }
    found
}

/// The parameters of a resource, with templates and rules applied. Without a node, no rule on a node attribute
/// finds one.
pub fn parameters(view: &Overview, ix: usize, node: Option<usize>) -> Attrs {
    let blocks = || lineage(view, ix).map(|ix| &view.resources[ix].def.params);
    let (mut attrs, mut params) = (Attrs::new(), Attrs::new());
    if let Some(node) = node
        && blocks().any(|blocks| blocks.have_rules())
    {
        view.nodes[node].attrs.iter().for_each(|(name, value)| attrs.set_str(name, value));
    }
    let now = Some(view.model().now);
    let input = RuleInput { now, node_attrs: Some(&attrs), ..RuleInput::default() };
    blocks().for_each(|blocks| blocks.unpack(&input, &mut params, &mut None));
    params
}
