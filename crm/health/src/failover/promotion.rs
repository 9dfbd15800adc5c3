//! The instances that the cluster would not promote, although their agent offers them.

use std::collections::BTreeMap;
use std::sync::Arc;

use cib_model::{INFINITY, Model, Role, add_scores, base_name, parse_score};
use cib_xml::{Doc, Node};
use common_text::command;
use crm_scheduler::overview::{LocationView, Overview};
use crm_scheduler::{PlanFlags, schedule_model};
use crm_service::{BID_SCORE, Service};

use crate::services::{is_up, lineage};
use crate::state::ClusterState;

/// Why another instance is to be promoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// The promoted instance is gone, and the others have their present scores.
    Failover,
    /// The promoted instance keeps running, and another one outbids it.
    Switchover,
}

/// The nodes whose unpromoted instance of the primitive `id` could not take over, each with the reason.
pub fn barred(view: &Overview, id: &str, occasion: Occasion) -> BTreeMap<String, String> {
    let (promoted, others): (Vec<_>, Vec<_>) = instances(view, id).partition(Instance::is_promoted);

    let mut found = BTreeMap::new();
    for instance in &others {
        let reason = instance.unavailable().or_else(|| instance.banned(occasion));
        if let Some(reason) = reason.or_else(|| promoted.first()?.keeps_role(occasion)) {
            found.insert(instance.node_name().to_owned(), reason);
        }
    }
    found
}

/// As [`barred`] for a switchover, and with the standbys that the scheduler would not promote for the sake of other
/// resources, or would demote again for the sake of a preferred node.
pub fn barred_from_switchover(cluster: &ClusterState, id: &str) -> BTreeMap<String, String> {
    let view = &cluster.view;
    let mut found = barred(view, id, Occasion::Switchover);

    // A plan for a part of the CIB would differ from the DC's.
    if cluster.has_partial_cib() {
        return found;
    }
    let Some(primary) = instances(view, id).find(Instance::is_promoted) else { return found };

    let depends_on_others = may_depend_on_others(cluster, id);
    for standby in instances(view, id).filter(|instance| !instance.is_promoted()) {
        let node = standby.node_name();
        let is_running = cluster.host(&view.resources[standby.ix]).is_some();
        if !is_running || found.contains_key(node) {
            continue;
        }

        if depends_on_others && ignores_bid(cluster, id, node) {
            let reason = format!(
                "a colocation or a lack of capacity bars {node} from promotion (see {})",
                command!("systole explain {}", id)
            );
            found.insert(node.to_owned(), reason);
        } else if let Some(location) = primary.preference_over(&standby)
            && would_return(cluster, &primary, &standby)
        {
            let reason = format!(
                "the constraint {} would move the primary from {node} back to {}",
                location.id,
                primary.node_name()
            );
            found.insert(node.to_owned(), reason);
        }
    }
    found
}

fn instances<'a>(view: &'a Overview, id: &str) -> impl Iterator<Item = Instance<'a>> {
    let own = view.resources.iter().enumerate().filter(move |(_, rsc)| *rsc.def.id == *id);
    own.flat_map(move |(ix, rsc)| rsc.nodes.iter().map(move |&node| Instance { view, ix, node }))
}

/// Whether the place of other resources can decide a promotion. If not, a plan for each standby can be saved: the
/// resources that only follow the promoted instance are judged by their location constraints.
fn may_depend_on_others(cluster: &ClusterState, id: &str) -> bool {
    let view = &cluster.view;
    let is_own = |resource: usize| {
        let mut instances =
            (0..view.resources.len()).filter(|ix| *view.resources[*ix].def.id == *id);
        instances.any(|instance| lineage(view, instance).any(|ix| ix == resource))
    };

    let strategy = cluster.model.options.get("placement-strategy");
    strategy.is_some_and(|name| name != "default")
        || view.colocations.iter().any(|one| one.score < 0 || is_own(one.dependent))
}

/// Whether the scheduler would leave all roles of the primitive `id` as they are, although its instance on `node` bids.
fn ignores_bid(cluster: &ClusterState, id: &str, node: &str) -> bool {
    let mut cib = Doc::clone(&cluster.cib);
    let has_score = set_score(&mut cib, id, node, BID_SCORE.into()).is_some();
    has_score && !changes_primary(cluster, cib, id)
}

/// Whether the scheduler would undo a switchover, once the two instances have their ordinary scores again.
fn would_return(cluster: &ClusterState, primary: &Instance<'_>, standby: &Instance<'_>) -> bool {
    // A standby that bids does not show its ordinary score.
    if standby.score() >= primary.score() {
        return false;
    }
    after_switchover(&cluster.cib, primary, standby)
        .is_some_and(|cib| changes_primary(cluster, cib, primary.id()))
}

/// The CIB once two nodes have exchanged their resources and promotion scores. What follows the primary is then on
/// the standby's node, and its stickiness counts there.
fn after_switchover(cib: &Doc, primary: &Instance<'_>, standby: &Instance<'_>) -> Option<Doc> {
    let state_of = |instance: &Instance<'_>| {
        let mut states = cib.root().child("status")?.children_named("node_state");
        states.find(|state| state.attr("uname") == Some(instance.node_name()))
    };

    let mut changed = cib.clone();
    for (from, to) in [(primary, standby), (standby, primary)] {
        for name in ["id", "uname"] {
            changed.set_attr(state_of(from)?.id(), name, state_of(to)?.attr(name)?);
        }
    }
    for (from, to) in [(primary, standby), (standby, primary)] {
        set_score(&mut changed, from.id(), to.node_name(), from.score().into())?;
    }
    Some(changed)
}

/// Whether the plan for this CIB promotes or demotes an instance of the primitive `id`.
fn changes_primary(cluster: &ClusterState, cib: Doc, id: &str) -> bool {
    let model = Arc::new(Model::from_doc(&Arc::new(cib), cluster.now));
    let plan = schedule_model(model, cluster.now, PlanFlags::for_live_cluster(), 0);

    // A blocked change counts too: it may only wait for a probe or a fence.
    plan.summary().iter().any(|change| {
        let (before, after) = change.roles;
        change.resource.as_deref().map(base_name) == Some(id)
            && (before == Role::Promoted || after == Role::Promoted)
    })
}

/// Changes the promotion score of the instance on `node`; `None` if it has no score.
fn set_score(cib: &mut Doc, id: &str, node: &str, score: i64) -> Option<()> {
    let name = format!("master-{id}");
    let permanent = cib_model::section(cib.root(), "nodes")?.children();
    let transient = cib.root().child("status")?.children_named("node_state");
    let holders = transient.chain(permanent).filter(|holder| holder.attr("uname") == Some(node));
    let pair =
        holders.flat_map(Node::descendants).find(|pair| pair.attr("name") == Some(&name))?.id();

    cib.set_attr(pair, "value", &score.to_string());
    Some(())
}

/// The standbys that have the data to replace a service's primary, and that the cluster would promote.
///
/// # Errors
/// The reason why there is none.
pub fn successors<'a>(
    cluster: &ClusterState,
    service: &'a Service,
) -> Result<Vec<&'a str>, String> {
    service.successors(&barred(&cluster.view, &service.id, Occasion::Failover))
}

struct Instance<'a> {
    view: &'a Overview,
    ix: usize,
    node: usize,
}

impl Instance<'_> {
    fn id(&self) -> &str {
        &self.view.resources[self.ix].def.id
    }

    fn node_name(&self) -> &str {
        &self.view.nodes[self.node].name
    }

    fn is_promoted(&self) -> bool {
        self.view.resources[self.ix].role == Role::Promoted
    }

    fn unmanaged(&self) -> Option<String> {
        if self.view.resources[self.ix].managed {
            return None;
        }
        Some(format!("{} is not managed on {}", self.id(), self.node_name()))
    }

    fn unavailable(&self) -> Option<String> {
        let node = &self.view.nodes[self.node];
        if self.view.in_maintenance {
            Some("the cluster is in maintenance mode".to_owned())
        } else if !is_up(node) || node.shutdown {
            Some(format!("{} is lost or leaving", node.name))
        } else if node.standby {
            Some(format!("{} is in standby", node.name))
        } else {
            self.unmanaged()
        }
    }

    fn banned(&self, occasion: Occasion) -> Option<String> {
        let node = self.node_name();

        // A finite penalty counts only against the ordinary score, because a bid outweighs it.
        let own = self.locations(self.ix);
        let for_promotion = own.iter().filter(|(location, _)| location.role == Role::Promoted);
        let priority = for_promotion.map(|(_, score)| *score).fold(self.score(), add_scores);
        let is_outweighed = occasion == Occasion::Failover && priority < 0;
        if let Some((location, score)) = own.iter().min_by_key(|(_, score)| *score)
            && (*score <= -INFINITY || is_outweighed)
        {
            return Some(format!("the constraint {} bars {node} from promotion", location.id));
        }

        for partner in self.partners() {
            let locations = self.locations(partner);
            if let Some((location, _)) = locations.iter().find(|(_, score)| *score <= -INFINITY) {
                let id = &self.view.resources[partner].def.id;
                return Some(format!("the constraint {} keeps {id} off {node}", location.id));
            }
        }
        None
    }

    /// Why this promoted instance would not be replaced.
    fn keeps_role(&self, occasion: Occasion) -> Option<String> {
        if occasion == Occasion::Switchover {
            let resources = self.partners().into_iter().chain([self.ix]);
            let mut locations = resources.flat_map(|ix| self.locations(ix));
            if let Some((location, _)) = locations.find(|(_, score)| *score >= INFINITY) {
                let node = self.node_name();
                return Some(format!("the constraint {} keeps the primary on {node}", location.id));
            }
        }
        self.unmanaged()
    }

    /// The location constraint that favours the node of this promoted instance most, compared with that of `other`.
    fn preference_over(&self, other: &Instance<'_>) -> Option<&LocationView> {
        let view = self.view;
        let advantage = |location: &LocationView| {
            let score_of = |wanted: usize| {
                let here = location.nodes.iter().filter(|(node, _)| *node == wanted);
                here.map(|(_, score)| *score).fold(0, add_scores)
            };
            score_of(self.node) - score_of(other.node)
        };

        let resources = self.partners().into_iter().chain([self.ix]);
        let with_containers = resources.flat_map(|ix| lineage(view, ix));
        let locations = with_containers.flat_map(|ix| &view.resources[ix].locations);
        let strongest = locations.map(|ix| &view.locations[*ix]).max_by_key(|one| advantage(one));
        strongest.filter(|location| advantage(location) > 0)
    }

    /// The agent's promotion score, or 0.
    fn score(&self) -> i32 {
        let mut attributes = self.view.nodes[self.node].attrs.iter();
        let own = attributes.find(|(name, _)| name.strip_prefix("master-") == Some(self.id()));
        own.and_then(|(_, value)| parse_score(value)).unwrap_or(0).max(0)
    }

    /// The location constraints on a resource or its containers, with their scores for this instance's node.
    fn locations(&self, resource: usize) -> Vec<(&LocationView, i32)> {
        let view = self.view;
        let mut found = Vec::new();
        for ix in lineage(view, resource).flat_map(|ix| &view.resources[ix].locations) {
            let location = &view.locations[*ix];
            let here = location.nodes.iter().filter(|(node, _)| *node == self.node);
            found.extend(here.map(|(_, score)| (location, *score)));
        }
        found
    }

    /// The active resources that must share a node with the promoted instance, such as its address.
    fn partners(&self) -> Vec<usize> {
        let is_own = |resource: usize| lineage(self.view, self.ix).any(|ix| ix == resource);
        let mut found = Vec::new();
        for colocation in &self.view.colocations {
            if colocation.score < INFINITY || &*colocation.attr != "#uname" {
                continue;
            }
            if colocation.primary_role == Role::Promoted && is_own(colocation.primary) {
                found.push(colocation.dependent);
            } else if colocation.dependent_role == Role::Promoted && is_own(colocation.dependent) {
                found.push(colocation.primary);
            }
        }
        found.retain(|ix| self.view.resources[*ix].partly_active);
        found
    }
}
