//! The state of a cluster, as interpreted by the scheduler, and the parts of it to show.
//!
//! `crm_mon`, `crm_resource` and `crm_simulate` share this code. This file decides what a [`Report`] includes, and the
//! submodules render that as text or XML. Resources and nodes are identified by their index (`ix`) in the [`Overview`].

mod fencing;
mod ops;
mod sections;
mod text;
mod xml;

use std::sync::Arc;

use admin_base::cib::Cib;
use admin_base::dates::Date;
use cib_model::{Model, Role, Time};
use cib_store::StoreError;
use cib_xml::Doc;
use crm_graph::ActionKind;
use crm_scheduler::overview::{
    NodeHistoryView, NodeSort, NodeView, Overview, Present, ReplicaView, RscView, overview_with,
};
use crm_scheduler::{PlanFlags, schedule_model};

pub(crate) use fencing::Fencing;
pub(crate) use ops::status_text;

/// The `op-status` of an operation that has begun but has no result yet.
const OP_STATUS_PENDING: i32 = -1;

/// A snapshot of the cluster.
pub(crate) struct Cluster {
    pub doc: Arc<Doc>,
    /// The CIB in typed form.
    pub model: Arc<Model>,
    /// The state of nodes and resources.
    pub view: Overview,
}

/// Display options for resources and nodes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Show {
    /// Include inactive resources.
    pub inactive: bool,
    /// Group resources by node.
    pub by_node: bool,
    /// Show only resource counts.
    pub brief: bool,
    /// Show every instance, implicit resources, ids and feature sets.
    pub detail: bool,
    /// Show implicit resources.
    pub implicit: bool,
    /// Show descriptions.
    pub description: bool,
    /// Show how long operations took.
    pub timing: bool,
    /// Show resources without their nodes.
    pub rsc_only: bool,
    /// Show pending operations.
    pub pending: bool,
    /// Show all details of failures.
    pub failed_detail: bool,
}

/// Restricts the output to certain names; `None` selects all.
#[derive(Clone, Debug, Default)]
pub(crate) struct Filter(Option<Vec<String>>);

impl Filter {
    pub(crate) fn all() -> Filter {
        Filter(None)
    }

    pub(crate) fn is_all(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.0.as_ref().is_none_or(|names| names.iter().any(|n| n == name))
    }

    pub(crate) fn has_node(&self, name: &str) -> bool {
        self.0.as_ref().is_none_or(|names| names.iter().any(|n| n.eq_ignore_ascii_case(name)))
    }
}

/// Which resources are shown, and how.
#[derive(Clone, Copy)]
pub(crate) struct Selection<'a> {
    show: Show,
    nodes: &'a Filter,
    /// The selected resources.
    only: &'a Filter,
}

impl Selection<'_> {
    pub(crate) fn all(show: Show) -> Self {
        Selection { show, nodes: &Filter(None), only: &Filter(None) }
    }
}

/// The sections of a status report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Section {
    Stack,
    Dc,
    Times,
    Counts,
    Options,
    Maintenance,
    Nodes,
    Resources,
    Attributes,
    Operations,
    FailCounts,
    Failures,
    FencingFailed,
    FencingPending,
    FencingDone,
    Tickets,
    Bans,
}

/// The contents of a report.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    pub sections: Vec<Section>,
    pub show: Show,
    pub nodes: Filter,
    pub resources: Filter,
    /// Only bans whose ids begin with this.
    pub bans: Option<String>,
    /// The fencing history, which only a running cluster has.
    pub fencing: Option<Fencing>,
}

impl Report {
    fn selection(&self, show: Show) -> Selection<'_> {
        Selection { show, nodes: &self.nodes, only: &self.resources }
    }

    pub(crate) fn has(&self, section: Section) -> bool {
        self.sections.contains(&section)
    }
}

/// A time in readable form, in the time zone of this host.
pub(crate) fn time_text(seconds: i64) -> String {
    cib_model::ctime_text(Date::local(seconds).time())
}

impl Cluster {
    /// Reads the CIB and interprets it.
    pub(crate) fn load(cib: &mut dyn Cib) -> Result<Cluster, StoreError> {
        let mut cluster = Cluster::interpret(cib.read()?);
        if cib.is_live() {
            // Show a fenced remote node as offline. Pacemaker shows it as online during each attempt to connect.
            for node in &mut cluster.view.nodes {
                if node.sort == NodeSort::Remote && node.was_fenced {
                    node.online = false;
                }
            }
        }
        Ok(cluster)
    }

    /// Interprets a CIB.
    fn interpret(doc: Doc) -> Cluster {
        let now = Date::now().time();
        let doc = Arc::new(doc);
        let model = Arc::new(Model::from_doc(&doc, now));
        let view = overview_with(model.clone(), now, PlanFlags::default());
        Cluster::new(doc, model, view)
    }

    /// Interprets a CIB at a given time, without constraints; also used for planning.
    pub(crate) fn present(doc: Arc<Doc>, now: Time, flags: PlanFlags) -> (Cluster, Present) {
        let model = Arc::new(Model::from_doc(&doc, now));
        let mut present = Present::new(model.clone(), now, flags);
        let view = present.overview();
        (Cluster::new(doc, model, view), present)
    }

    fn new(doc: Arc<Doc>, model: Arc<Model>, view: Overview) -> Cluster {
        for problem in view.problems.iter().filter(|problem| problem.error) {
            admin_base::log::error("unpack", "unpack", &problem.text);
        }
        Cluster { doc, model, view }
    }

    /// Whether a running cluster has in-flight or pending actions.
    pub(crate) fn is_busy(&self) -> bool {
        let is_awaited = |id: &str| !self.view.reconnects_in_background(id);

        let resources = self.view.history.iter().flat_map(|history| &history.resources);
        let resources = resources.filter(|resource| is_awaited(&self.rsc(resource.rsc).id));
        let mut operations = resources.flat_map(|resource| self.view.ops(resource));
        if operations.any(|op| op.status == Some(OP_STATUS_PENDING)) {
            return true;
        }

        // Nothing is in flight, so check whether the scheduler would begin anything.
        let now = Date::now().time();
        let plan = schedule_model(self.model.clone(), now, PlanFlags::for_live_cluster(), 0);
        plan.transition.synapses.iter().map(|synapse| &synapse.action).any(|action| {
            action.kind != ActionKind::Pseudo
                && action.resource.as_ref().is_none_or(|resource| is_awaited(&resource.id))
        })
    }

    pub(crate) fn rsc(&self, ix: usize) -> &RscView {
        &self.view.resources[ix]
    }

    pub(crate) fn node(&self, ix: usize) -> &NodeView {
        &self.view.nodes[ix]
    }

    /// The top-level ancestor of a resource. Without `includes_bundle`, the search stops below a bundle.
    pub(crate) fn top(&self, ix: usize, includes_bundle: bool) -> usize {
        let mut top = ix;
        while let Some(parent) = self.rsc(top).parent {
            let is_bundle = !self.rsc(parent).replicas.is_empty();
            if is_bundle && !includes_bundle {
                break;
            }
            top = parent;
        }
        top
    }

    /// Finds a resource by exact id, history id, or id without the instance number.
    pub(crate) fn find(&self, name: &str) -> Option<usize> {
        admin_base::overview::find_resource(&self.view, name)
    }

    /// The nodes that `--node` selects: the one of this name, or those with this tag.
    pub(crate) fn node_filter(&self, name: Option<&str>) -> Filter {
        let Some(name) = name.filter(|n| *n != "*") else { return Filter::all() };
        if self.view.nodes.iter().any(|n| n.name.eq_ignore_ascii_case(name)) {
            return Filter(Some(vec![name.into()]));
        }

        let nodes = self.tagged(name);
        let by_id = nodes.iter().filter_map(|id| self.view.nodes.iter().find(|n| n.id == *id));
        Filter(Some(by_id.map(|n| n.name.to_string()).collect()))
    }

    /// The resources that `--resource` selects: the one of this name, or those with this tag.
    pub(crate) fn rsc_filter(&self, name: Option<&str>) -> Filter {
        let Some(name) = name.filter(|n| *n != "*") else { return Filter::all() };
        if let Some(found) = self.find(name) {
            let rsc = self.rsc(found);
            let shown = if name.contains(':') { &rsc.id } else { &rsc.shown_id };
            return Filter(Some(vec![shown.to_string()]));
        }

        let ids = self.tagged(name);
        let found = ids.iter().filter_map(|id| self.find(id));
        Filter(Some(found.map(|r| self.rsc(r).shown_id.to_string()).collect()))
    }

    fn tagged(&self, tag: &str) -> Vec<cib_model::Str> {
        let found = self.model.tags.iter().find(|(name, _)| name.as_ref() == tag);
        found.map(|(_, members)| members.clone()).unwrap_or_default()
    }

    /// Whether the filter `only` excludes the resource.
    ///
    /// A resource is shown if it or one of its descendants is selected. With `check_parent`, a primitive or a group is
    /// also shown because of its top-level ancestor.
    pub(crate) fn is_filtered_out(&self, ix: usize, only: &Filter, check_parent: bool) -> bool {
        use cib_model::ResourceKind::{Bundle, Clone, Group, Primitive};
        let rsc = self.rsc(ix);
        if only.has(&rsc.shown_id) {
            return false;
        }

        let are_children_hidden =
            || rsc.children.iter().all(|c| self.is_filtered_out(*c, only, false));
        match rsc.def.kind {
            Primitive => {
                if only.has(&rsc.id) {
                    return false;
                }
                if check_parent && rsc.parent.is_some() {
                    return self.is_filtered_out(self.top(ix, true), only, false);
                }
                true
            }
            Group => {
                if check_parent && only.has(&self.rsc(self.top(ix, false)).shown_id) {
                    return false;
                }
                let is_selected_instance = rsc.id.contains(':') && only.has(&rsc.id);
                !is_selected_instance && are_children_hidden()
            }
            Clone => {
                let is_child_selected = rsc.def.children.first().is_some_and(|c| only.has(&c.id));
                !is_child_selected && are_children_hidden()
            }
            Bundle => {
                rsc.replicas.iter().flat_map(parts).all(|p| self.is_filtered_out(p, only, false))
            }
        }
    }

    /// The top-level resources in the list of resources.
    fn top_level(&self, Selection { show, nodes, .. }: Selection<'_>) -> Vec<usize> {
        let is_listed = |ix: &usize| {
            let rsc = self.rsc(*ix);
            if rsc.removed && !rsc.active {
                false
            } else if show.by_node {
                // Active resources are listed below their nodes.
                !rsc.active
            } else if !rsc.partly_active {
                show.inactive
            } else {
                self.runs_on(*ix, nodes)
            }
        };
        self.view.top.iter().copied().filter(is_listed).collect()
    }

    /// The replicas of a bundle that do not run elsewhere, each with its selected parts.
    fn replicas(&self, ix: usize, selection: Selection<'_>) -> Vec<(&ReplicaView, Vec<usize>)> {
        let bundle = self.rsc(ix);
        let is_bundle_selected = selection.only.has(&bundle.id);
        let is_shown =
            |part: &usize| !self.is_filtered_out(*part, selection.only, is_bundle_selected);

        bundle
            .replicas
            .iter()
            .filter(|replica| !self.runs_only_elsewhere(replica.container, selection.nodes))
            .map(|replica| (replica, parts(replica).filter(is_shown).collect()))
            .collect()
    }

    /// The histories of the selected nodes.
    fn histories<'a>(&'a self, report: &'a Report) -> impl Iterator<Item = &'a NodeHistoryView> {
        self.view.history.iter().filter(|one| report.nodes.has_node(&self.node(one.node).name))
    }

    /// Whether the resource is active on any of these nodes.
    pub(crate) fn runs_on(&self, ix: usize, only: &Filter) -> bool {
        self.rsc(ix).nodes.iter().any(|n| only.has_node(&self.node(*n).name))
    }

    /// Whether the resource is active, but only on other nodes.
    pub(crate) fn runs_only_elsewhere(&self, ix: usize, only: &Filter) -> bool {
        self.rsc(ix).partly_active && !self.runs_on(ix, only)
    }

    /// Whether the resource itself was selected, so that all its members are shown.
    pub(crate) fn is_selected_as_whole(&self, ix: usize, only: &Filter) -> bool {
        let rsc = self.rsc(ix);
        only.has(&rsc.shown_id) || (rsc.id.contains(':') && only.has(&rsc.id))
    }

    /// Whether a member of a group is omitted.
    pub(crate) fn is_member_omitted(
        &self,
        child: usize,
        is_group_selected: bool,
        only: &Filter,
        show: Show,
    ) -> bool {
        let is_selected = !self.is_filtered_out(child, only, false);
        // A member that the user has named is shown even if it is inactive.
        if is_selected && !only.is_all() {
            return false;
        }
        if !is_selected && !is_group_selected {
            return true;
        }
        !self.rsc(child).partly_active && !show.inactive
    }

    /// The resource's role. In a promotable clone, a started instance is unpromoted.
    pub(crate) fn role(&self, ix: usize) -> Role {
        let rsc = self.rsc(ix);
        if rsc.role == Role::Started && self.rsc(self.top(ix, false)).promotable {
            Role::Unpromoted
        } else {
            rsc.role
        }
    }

    /// The resource's state, as one word. With `shows_pending`, an operation in progress takes precedence.
    pub(crate) fn state(&self, ix: usize, shows_pending: bool) -> &'static str {
        let pending = if shows_pending { self.rsc(ix).pending.as_deref() } else { None };
        match pending {
            Some("start") => "Starting",
            Some("stop") => "Stopping",
            Some("migrate_to" | "migrate_from") => "Migrating",
            Some("promote") => "Promoting",
            Some("demote") => "Demoting",
            _ => self.role(ix).text(),
        }
    }

    /// Class, provider and name of the resource's agent. With `provider_by_class`, a configured provider is omitted if
    /// the class has no providers.
    pub(crate) fn agent(&self, ix: usize, provider_by_class: bool) -> String {
        let def = &self.rsc(ix).def;
        let class = def.class.as_deref().unwrap_or("unknown");
        let kind = def.agent.as_deref().unwrap_or("unknown");
        let shows_provider = !provider_by_class || cib_model::capabilities(Some(class)).provider;
        match def.provider.as_deref() {
            Some(provider) if shows_provider => format!("{class}:{provider}:{kind}"),
            _ => format!("{class}:{kind}"),
        }
    }

    /// The feature set of a cluster node.
    pub(crate) fn feature_set(&self, node: &NodeView) -> Option<String> {
        if !node.online || !node.expected_up || node.sort != NodeSort::Cluster {
            return None;
        }
        // Nodes report this attribute only since feature set 3.15.1.
        let attr = node.attrs.iter().find(|(name, _)| name.as_ref() == "#feature-set");
        Some(attr.map_or("<3.15.1".into(), |(_, value)| value.to_string()))
    }

    /// Whether nodes have different feature sets.
    pub(crate) fn mixed_version(&self) -> bool {
        let mut sets = self.view.nodes.iter().filter_map(|n| self.feature_set(n));
        let first = sets.next();
        sets.any(|s| Some(s) != first)
    }

    /// An attribute of the CIB.
    pub(crate) fn cib_attr(&self, name: &str) -> Option<&str> {
        self.doc.root().attr(name)
    }

    /// The raw value of a cluster option, such as the fencing timeout.
    pub(crate) fn option(&self, name: &str) -> Option<&str> {
        self.model.options.get(name)
    }

    /// A node's attributes to display, sorted by name: the name, the value, and the value that a ping resource expects.
    pub(crate) fn attributes<'a>(
        &'a self,
        node: &'a NodeView,
    ) -> Vec<(&'a str, &'a str, Option<i32>)> {
        const HIDDEN: [&str; 6] =
            ["shutdown", "fail-count", "last-failure", "terminate", "standby", "#"];
        let shown = |name: &str| !HIDDEN.iter().any(|h| name.starts_with(h));
        let mut out: Vec<_> = node
            .attrs
            .iter()
            .filter(|(name, _)| shown(name))
            .map(|(name, value)| {
                let expected = node.expected.iter().find(|(n, _)| n.eq_ignore_ascii_case(name));
                (name.as_ref(), value.as_ref(), expected.map(|(_, score)| *score))
            })
            .collect();
        out.sort_unstable();
        out
    }

    /// Tickets that have a state or appear in constraints, with their attributes.
    pub(crate) fn tickets(&self) -> Vec<(String, Vec<(String, String)>)> {
        let mut out: Vec<(String, Vec<(String, String)>)> = Vec::new();
        for ticket in &self.model.tickets {
            let attrs = ticket.attrs.iter().filter(|(n, _)| n.as_ref() != "id");
            let attrs = attrs.map(|(n, v)| (n.to_string(), v.to_string())).collect();
            out.push((ticket.id.to_string(), attrs));
        }

        let root = self.doc.root();
        let constraints = cib_model::section(root, "constraints");
        for constraint in constraints.iter().flat_map(|c| c.children_named("rsc_ticket")) {
            let Some(id) = constraint.attr("ticket") else { continue };
            if !out.iter().any(|(name, _)| name == id) {
                out.push((id.into(), Vec::new()));
            }
        }
        out.sort();
        out
    }
}

/// The resources that make up one replica of a bundle.
fn parts(replica: &ReplicaView) -> impl Iterator<Item = usize> {
    [replica.ip, replica.child, Some(replica.container), replica.remote].into_iter().flatten()
}

/// A meta-attribute.
pub(crate) fn meta<'a>(rsc: &'a RscView, name: &str) -> Option<&'a str> {
    rsc.meta.iter().find(|(n, _)| n.as_ref() == name).map(|(_, value)| value.as_ref())
}

#[cfg(test)]
mod tests {
    use cib_xml::Doc;

    use super::{Cluster, Filter, Report, Section, Show};
    use crate::args::ParsedArgs;
    use crate::output::Out;

    const CIB: &str = r#"<cib validate-with="pacemaker-4.0" have-quorum="1" dc-uuid="1">
<configuration><crm_config><cluster_property_set id="p">
<nvpair id="p-f" name="fencing-enabled" value="false"/></cluster_property_set></crm_config>
<nodes><node id="1" uname="a"/><node id="2" uname="b"/></nodes>
<resources>
<group id="g"><primitive id="g1" class="ocf" provider="pacemaker" type="Dummy"/>
<primitive id="g2" class="ocf" provider="pacemaker" type="Dummy"/></group>
<clone id="c"><primitive id="x" class="systemd" type="web"/></clone>
</resources><constraints>
<rsc_location id="not-b" rsc="g" node="b" score="-INFINITY"/></constraints></configuration>
<status>
<node_state id="1" uname="a" in_ccm="true" crmd="online" join="member" expected="member">
<lrm id="1"><lrm_resources>
<lrm_resource id="g1" class="ocf" provider="pacemaker" type="Dummy">
<lrm_rsc_op id="g1_last_0" operation_key="g1_start_0" operation="start" call-id="3" rc-code="0"
 op-status="0" interval="0" transition-magic="0:0;1:1:0:u" transition-key="1:1:0:u"/>
</lrm_resource>
<lrm_resource id="x" class="systemd" type="web">
<lrm_rsc_op id="x_last_0" operation_key="x_start_0" operation="start" call-id="4" rc-code="0"
 op-status="0" interval="0" transition-magic="0:0;2:1:0:u" transition-key="2:1:0:u"/>
</lrm_resource>
</lrm_resources></lrm></node_state>
</status></cib>"#;

    fn show(sections: &[Section], show: Show, node: Option<&str>) -> String {
        let cluster = Cluster::interpret(Doc::parse(CIB).expect("the test is XML"));
        let report = Report {
            sections: sections.to_vec(),
            show,
            nodes: cluster.node_filter(node),
            resources: Filter::all(),
            bans: None,
            fencing: None,
        };
        let mut out = Out::new("crm_mon", &[], &ParsedArgs::default()).expect("text");
        cluster.print(&report, &mut out);
        out.take()
    }

    #[test]
    fn resources_are_shown_with_their_parts() {
        let usual = Show { pending: true, ..Show::default() };
        let text = show(&[Section::Nodes, Section::Resources], usual, None);
        assert_eq!(
            text,
            "Node List:\n  * Online: [ a ]\n  * OFFLINE: [ b ]\n\nActive Resources:\n  * Resource \
             Group: g (1 member inactive):\n    * g1\t(ocf:pacemaker:Dummy):\t Started a\n  * \
             Clone Set: c [x]:\n    * Started: [ a ]\n"
        );
        let all = Show { inactive: true, ..usual };
        let text = show(&[Section::Resources], all, None);
        assert!(text.contains("    * g2\t(ocf:pacemaker:Dummy):\t Stopped\n"), "{text}");
        assert!(text.contains("    * Stopped: [ b ]\n"), "{text}");
    }

    #[test]
    fn nothing_runs_on_the_other_node() {
        let usual = Show { pending: true, ..Show::default() };
        let text = show(&[Section::Resources], usual, Some("b"));
        assert_eq!(text, "Active Resources:\n  * No active resources\n");
        let text = show(&[Section::Bans], usual, None);
        assert_eq!(
            text,
            "Negative Location Constraints:\n  * not-b\tprevents g from running on b\n"
        );
    }
}
