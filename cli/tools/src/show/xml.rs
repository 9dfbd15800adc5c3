//! The state as XML.

use cib_model::{ResourceKind, Role, exit_status_text};
use crm_scheduler::overview::{NodeSort, NodeView};

use super::ops::{shown_ops, status_text, task};
use super::{Cluster, Filter, Report, Section, Selection, Show, meta, time_text};
use crate::output::Element;

impl Cluster {
    /// Adds a report to the XML result.
    pub(crate) fn to_xml(&self, report: &Report) -> Vec<Element> {
        let list = |section, element: &dyn Fn() -> Element| {
            report.has(section).then(element).filter(|list| !list.is_empty())
        };
        let show = Show { brief: false, ..report.show };
        let has_history = report.has(Section::Operations) || report.has(Section::FailCounts);
        let sections = [
            Some(self.summary_xml(report)).filter(|summary| !summary.is_empty()),
            report.has(Section::Nodes).then(|| self.nodes_xml(report, show)),
            report
                .has(Section::Resources)
                .then(|| self.resources_xml(report.selection(show)))
                .flatten(),
            list(Section::Attributes, &|| self.attributes_xml(report)),
            has_history.then(|| self.history_xml(report)).flatten(),
            list(Section::Failures, &|| self.failures_xml(report)),
            report.fencing.as_ref().and_then(|fencing| fencing.xml(report)),
            list(Section::Tickets, &|| self.tickets_xml()),
            list(Section::Bans, &|| self.bans_xml(report)),
        ];
        sections.into_iter().flatten().collect()
    }

    fn summary_xml(&self, report: &Report) -> Element {
        let mut out = Element::new("summary");
        let options = &self.model.options;
        if report.has(Section::Stack) {
            let stack = options.raw("cluster-infrastructure").unwrap_or("unknown");
            out.push(Element::new("stack").attr("type", stack));
        }
        if report.has(Section::Dc) || self.view.dc.is_none() {
            out.push(match self.view.dc {
                None => Element::new("current_dc").attr("present", "false"),
                Some(dc) => {
                    let quorum = cib_model::is_true(self.cib_attr("have-quorum"));
                    Element::new("current_dc")
                        .attr("present", "true")
                        .attr("version", options.raw("dc-version").unwrap_or(""))
                        .attr("name", &self.node(dc).name)
                        .attr("id", &self.node(dc).id)
                        .attr("with_quorum", quorum)
                        .attr("mixed_version", self.mixed_version())
                }
            });
        }
        if report.has(Section::Times) {
            let now = time_text(admin_base::dates::Date::now().epoch());
            let update = Element::new("last_update").attr("time", now);
            out.push(update.maybe("origin", admin_base::live::local_name()));
            let get = |name: &str| self.cib_attr(name).unwrap_or("").to_string();
            out.push(
                Element::new("last_change")
                    .attr("time", get("cib-last-written"))
                    .attr("user", get("update-user"))
                    .attr("client", get("update-client"))
                    .attr("origin", get("update-origin")),
            );
        }
        if report.has(Section::Counts) {
            let nodes = Element::new("nodes_configured");
            out.push(nodes.attr("number", self.view.nodes.len()));
            out.push(
                Element::new("resources_configured")
                    .attr("number", self.view.instances)
                    .attr("disabled", self.view.disabled)
                    .attr("blocked", self.view.blocked),
            );
        }
        if report.has(Section::Options) {
            let fencing = options.flag("fencing-enabled");
            let timeout = options.duration_ms("fencing-timeout");
            let policy = match options.get("no-quorum-policy").unwrap_or("stop") {
                "suicide" => "fence",
                other => other,
            };
            out.push(
                Element::new("cluster_options")
                    .attr("fencing-enabled", fencing)
                    .attr("fencing-timeout-ms", timeout)
                    .attr("symmetric-cluster", options.flag("symmetric-cluster"))
                    .attr("no-quorum-policy", policy)
                    .attr("maintenance-mode", self.view.in_maintenance)
                    .attr("stop-all-resources", self.view.stop_all)
                    .attr(
                        "priority-fencing-delay-ms",
                        options.duration_ms("priority-fencing-delay"),
                    )
                    .attr("stonith-enabled", fencing)
                    .attr("stonith-timeout-ms", timeout),
            );
        }
        out
    }

    fn nodes_xml(&self, report: &Report, show: Show) -> Element {
        let mut out = Element::new("nodes");
        for node in self.view.nodes.iter().filter(|n| report.nodes.has_node(&n.name)) {
            let running = if show.by_node { &node.running[..] } else { &[] };
            let selection = report.selection(Show { rsc_only: true, ..show });
            out.push(self.with_resources(self.node_xml(node), running, selection));
        }
        out
    }

    fn node_xml(&self, node: &NodeView) -> Element {
        let health = match node.health {
            ..0 => "red",
            0 => "yellow",
            _ => "green",
        };
        let is_dc = self.view.dc.is_some_and(|dc| self.node(dc).id == node.id);
        let launcher = node.launcher.filter(|_| node.sort == NodeSort::Guest);
        Element::new("node")
            .attr("name", &node.name)
            .attr("id", &node.id)
            .attr("online", node.online)
            .attr("standby", node.standby)
            .attr("standby_onfail", node.fail_standby)
            .attr("maintenance", node.maintenance)
            .attr("pending", node.pending)
            .attr("unclean", node.unclean)
            .attr("health", health)
            .maybe("feature_set", self.feature_set(node))
            .attr("shutdown", node.shutdown)
            .attr("expected_up", node.expected_up)
            .attr("is_dc", is_dc)
            .attr("resources_running", node.running.len())
            .attr("type", if node.sort == NodeSort::Cluster { "member" } else { "remote" })
            .maybe("id_as_resource", launcher.map(|l| self.rsc(l).id.to_string()))
    }

    /// The resources to show; `None` if nothing is to be printed.
    pub(crate) fn resources_xml(&self, selection: Selection<'_>) -> Option<Element> {
        let listed = self.top_level(selection);
        if listed.is_empty() || selection.show.by_node && !selection.show.inactive {
            return None;
        }
        Some(self.with_resources(Element::new("resources"), &listed, selection))
    }

    fn with_resources(&self, parent: Element, list: &[usize], selection: Selection<'_>) -> Element {
        list.iter().filter_map(|ix| self.rsc_xml(*ix, selection)).fold(parent, Element::child)
    }

    /// A resource and its parts.
    pub(crate) fn rsc_xml(&self, ix: usize, selection: Selection<'_>) -> Option<Element> {
        let Selection { show, nodes, only } = selection;
        if self.is_filtered_out(ix, only, true) {
            return None;
        }
        let rsc = self.rsc(ix);
        let note = self.description(ix, show);
        match rsc.def.kind {
            ResourceKind::Primitive => Some(self.primitive_xml(ix, show)),
            ResourceKind::Group => {
                let whole = self.is_selected_as_whole(ix, only);
                let shown = |c: &usize| !self.is_member_omitted(*c, whole, only, show);
                let first = rsc.children.iter().position(shown)?;
                let out = Element::new("group")
                    .attr("id", &rsc.id)
                    .attr("number_resources", rsc.children.len() - first)
                    .attr("maintenance", rsc.maintenance)
                    .attr("managed", rsc.managed)
                    .attr("disabled", rsc.disabled)
                    .maybe("description", note);
                let members: Vec<usize> = rsc.children.iter().copied().filter(shown).collect();
                Some(self.with_resources(out, &members, selection))
            }
            ResourceKind::Clone => {
                let whole = self.is_selected_as_whole(ix, only);
                let target = meta(rsc, "target-role");
                let out = Element::new("clone")
                    .attr("id", &rsc.id)
                    .attr("multi_state", rsc.promotable)
                    .attr("unique", rsc.unique)
                    .attr("maintenance", rsc.maintenance)
                    .attr("managed", rsc.managed)
                    .attr("disabled", rsc.disabled)
                    .attr("failed", rsc.failed)
                    .attr("failure_ignored", rsc.failure_ignored)
                    .maybe("target_role", target)
                    .maybe("description", note);
                let mut instances = rsc.children.clone();
                instances.retain(|c| {
                    !self.runs_only_elsewhere(*c, nodes) && !self.is_filtered_out(*c, only, whole)
                });
                let selection = Selection { only: &Filter::all(), ..selection };
                (!instances.is_empty()).then(|| self.with_resources(out, &instances, selection))
            }
            ResourceKind::Bundle => self.bundle_xml(ix, selection),
        }
    }

    fn bundle_xml(&self, ix: usize, selection: Selection<'_>) -> Option<Element> {
        let rsc = self.rsc(ix);
        let note = self.description(ix, selection.show);
        let whole = selection.only.has(&rsc.id);
        let bundle = rsc.def.bundle.as_ref();
        let mut out = Element::new("bundle")
            .attr("id", &rsc.id)
            .attr("type", bundle.map_or("", |b| b.agent))
            .maybe("image", bundle.and_then(|b| b.image.as_ref()))
            .attr("unique", rsc.unique)
            .attr("maintenance", rsc.maintenance)
            .attr("managed", rsc.managed)
            .attr("failed", rsc.failed)
            .maybe("description", note);
        for (replica, parts) in self.replicas(ix, selection) {
            if whole || !parts.is_empty() {
                let element = Element::new("replica").attr("id", replica.offset);
                out.push(self.with_resources(element, &parts, selection));
            }
        }
        Some(out).filter(|out| !out.is_empty())
    }

    fn primitive_xml(&self, ix: usize, show: Show) -> Element {
        let rsc = self.rsc(ix);
        let note = self.description(ix, show);
        let pending = show.pending && rsc.pending.as_deref() == Some("monitor");
        let locked = rsc.locked_to.map(|n| self.node(n).name.to_string());
        let mut out = Element::new("resource")
            .attr("id", &rsc.shown_id)
            .attr("resource_agent", self.agent(ix, false))
            .attr("role", self.state(ix, show.pending))
            .maybe("target_role", meta(rsc, "target-role"))
            .attr("active", rsc.active)
            .attr("orphaned", rsc.removed)
            .attr("removed", rsc.removed)
            .attr("blocked", rsc.blocked)
            .attr("maintenance", rsc.maintenance)
            .attr("managed", rsc.managed)
            .attr("failed", rsc.failed)
            .attr("failure_ignored", rsc.failure_ignored)
            .attr("nodes_running_on", rsc.nodes.len())
            .maybe("pending", pending.then_some("Monitoring"))
            .maybe("locked_to", locked)
            .maybe("description", note);
        for node in rsc.nodes.iter().map(|n| self.node(*n)) {
            out.push(
                Element::new("node")
                    .attr("name", &node.name)
                    .attr("id", &node.id)
                    .attr("cached", node.online),
            );
        }
        out
    }

    fn attributes_xml(&self, report: &Report) -> Element {
        let mut out = Element::new("node_attributes");
        for node in self.view.nodes.iter().filter(|n| n.online) {
            let attrs = self.attributes(node);
            if attrs.is_empty() || !report.nodes.has_node(&node.name) {
                continue;
            }
            let mut element = Element::new("node").attr("name", &node.name);
            for (name, value, expected) in attrs {
                let attr = Element::new("attribute").attr("name", name).attr("value", value);
                element.push(attr.maybe("expected", expected));
            }
            out.push(element);
        }
        out
    }

    /// The history of the selected nodes; `None` if none of them exists.
    fn history_xml(&self, report: &Report) -> Option<Element> {
        let operations = report.has(Section::Operations);
        let mut histories = self.histories(report).peekable();
        if histories.peek().is_none() && !report.nodes.is_all() {
            return None;
        }
        let mut out = Element::new("node_history");
        for history in histories {
            let name = &self.node(history.node).name;
            let mut element = Element::new("node").attr("name", name);
            for entry in &history.resources {
                let ops = shown_ops(&self.view, entry);
                let empty = if operations { ops.is_empty() } else { entry.fail_count <= 0 };
                if empty || self.history_hidden(entry.rsc, &report.resources) {
                    continue;
                }
                let rsc = self.rsc(entry.rsc);
                let id = if operations { &rsc.shown_id } else { &entry.id };
                let failures = Some(entry.fail_count).filter(|n| *n > 0);
                let last = Some(entry.last_failure).filter(|t| *t > 0).map(time_text);
                let mut resource = Element::new("resource_history")
                    .attr("id", id)
                    .attr("orphan", "false")
                    .attr("removed", "false")
                    .attr("migration-threshold", rsc.ban_after)
                    .maybe("fail-count", failures)
                    .maybe("last-failure", last);
                for op in ops.into_iter().filter(|_| operations) {
                    let rc = op.rc.unwrap_or(0);
                    let interval = (op.interval_ms != 0).then(|| format!("{}ms", op.interval_ms));
                    let mut each = Element::new("operation_history")
                        .attr("call", op.call_id)
                        .attr("task", task(op))
                        .attr("rc", rc)
                        .attr("rc_text", exit_status_text(rc))
                        .maybe("interval", interval);
                    if report.show.timing {
                        let ms = |t: Option<&str>| t.map(|t| format!("{t}ms"));
                        each = each
                            .maybe(
                                "last-rc-change",
                                op.last_rc_change().filter(|t| *t > 0).map(time_text),
                            )
                            .maybe("exec-time", ms(op.exec_time()))
                            .maybe("queue-time", ms(op.queue_time()));
                    }
                    resource.push(each);
                }
                element.push(resource);
            }
            if !element.is_empty() {
                out.push(element);
            }
        }
        Some(out)
    }

    fn failures_xml(&self, report: &Report) -> Element {
        let mut out = Element::new("failures");
        for failure in self.failures(report) {
            let op = &failure.op;
            let rc = op.rc.unwrap_or(0);
            let named = if op.key() == op.id() { "id" } else { "op_key" };
            let mut element = Element::new("failure")
                .maybe(named, op.key().as_ref())
                .attr("node", &self.node(failure.node).name)
                .attr("exitstatus", exit_status_text(rc))
                .attr("exitreason", op.exit_reason().unwrap_or("none"))
                .attr("exitcode", rc)
                .attr("call", op.call_id)
                .attr("status", status_text(op.status));
            if let Some(at) = op.last_rc_change().filter(|t| *t > 0) {
                element = element
                    .attr("last-rc-change", admin_base::dates::Date::local(at).text(true))
                    .maybe("queued", op.queue_time())
                    .maybe("exec", op.exec_time())
                    .attr("interval", op.interval_ms)
                    .maybe("task", op.operation().as_ref());
            }
            out.push(element);
        }
        out
    }

    fn tickets_xml(&self) -> Element {
        let mut out = Element::new("tickets");
        for (id, attrs) in self.tickets() {
            let get = |name: &str| attrs.iter().find(|(n, _)| n == name).map(|(_, v)| v.as_str());
            let granted = cib_model::is_true(get("granted"));
            let last = get("last-granted").and_then(|t| t.parse().ok()).map(time_text);
            let mut element = Element::new("ticket")
                .attr("id", id)
                .attr("status", if granted { "granted" } else { "revoked" })
                .attr("standby", cib_model::is_true(get("standby")))
                .maybe("last-granted", last);
            for (name, value) in &attrs {
                if !matches!(name.as_str(), "last-granted" | "expires" | "standby") {
                    element = element.attr(name, value);
                }
            }
            out.push(element);
        }
        out
    }

    fn bans_xml(&self, report: &Report) -> Element {
        let mut out = Element::new("bans");
        for ban in self.bans(report) {
            let promoted = ban.role == Role::Promoted;
            out.push(
                Element::new("ban")
                    .attr("id", &ban.id)
                    .attr("resource", &self.rsc(ban.rsc).id)
                    .attr("node", &self.node(ban.node).name)
                    .attr("weight", ban.score)
                    .attr("promoted-only", promoted)
                    .attr("master_only", promoted),
            );
        }
        out
    }
}
