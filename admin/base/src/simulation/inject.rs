//! Injects events into a simulation.

use admin_base::error::ToolError;
use admin_base::exit;

use super::Session;
use super::state::{Record, State};
use crate::args::ParsedArgs;
use crate::output::Element;
use crate::show::Cluster;

const EVENTS: [&str; 10] = [
    "quorum",
    "watchdog",
    "node-up",
    "node-down",
    "node-fail",
    "ticket-grant",
    "ticket-revoke",
    "ticket-standby",
    "ticket-activate",
    "op-inject",
];

/// Whether the command line injects any events.
pub(super) fn wanted(given: &ParsedArgs) -> bool {
    EVENTS.iter().any(|event| given.has(event))
}

/// The operations that a history can have.
const OPERATIONS: [&str; 10] = [
    "start",
    "stop",
    "monitor",
    "promote",
    "demote",
    "notify",
    "migrate_to",
    "migrate_from",
    "reload",
    "reload-agent",
];

/// An injected result: `RESOURCE_OPERATION_INTERVAL@NODE=CODE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Spec<'a> {
    pub(super) resource: &'a str,
    pub(super) operation: &'a str,
    pub(super) interval_ms: u32,
    pub(super) node: &'a str,
    pub(super) rc: i64,
}

impl<'a> Spec<'a> {
    /// Parses a spec.
    ///
    /// # Errors
    /// If `text` is malformed.
    pub(super) fn parse(text: &'a str) -> Result<Spec<'a>, ToolError> {
        let parts = || {
            let (key, rest) = text.split_once('@')?;
            let (node, rc) = rest.split_once('=')?;
            let (resource, operation, interval_ms) = cib_model::parse_op_key(key)?;
            let rc = rc.trim().parse().ok()?;
            Some(Spec { resource, operation, interval_ms, node, rc })
        };
        let form = "expected RESOURCE_OPERATION_INTERVAL@NODE=CODE with the interval in milliseconds, as \
            in web_monitor_10000@node1=7";
        parts().ok_or_else(|| refused(format!("Invalid operation spec '{text}': {form}")))
    }

    /// Rejects a result that is impossible in this cluster, because it would have no effect or invent a node.
    pub(super) fn check(&self, given: &ParsedArgs, cluster: &Cluster) -> Result<(), ToolError> {
        let Spec { resource, operation, interval_ms, node, .. } = *self;
        check_node(given, cluster, node)?;
        let Some(found) = cluster.find(resource) else {
            return Err(refused(format!("resource '{resource}' does not exist")));
        };
        if !OPERATIONS.contains(&operation) {
            let known = OPERATIONS.join(", ");
            return Err(refused(format!("unknown operation '{operation}'; use one of {known}")));
        }
        let ops = &cluster.rsc(found).def.ops;
        let recurring = ops.iter().filter(|op| op.interval_ms > 0);
        let recurring: Vec<_> = recurring.map(|op| (&*op.name, op.interval_ms)).collect();
        if interval_ms > 0 && !recurring.contains(&(operation, interval_ms)) {
            let known = recurring.iter().map(|(name, ms)| format!("{name}_{ms}"));
            let known = known.collect::<Vec<_>>().join(", ");
            return Err(refused(format!(
                "{resource} has no {operation} with an interval of {interval_ms} ms; its recurring \
                 operations are: {known}"
            )));
        }
        Ok(())
    }
}

fn refused(text: String) -> ToolError {
    ToolError::new(exit::USAGE, text)
}

/// Rejects an unknown node. Only `--node-up` may introduce one.
fn check_node(given: &ParsedArgs, cluster: &Cluster, name: &str) -> Result<(), ToolError> {
    let nodes = || cluster.view.nodes.iter().map(|node| &*node.name);
    if nodes().chain(given.all("node-up")).any(|known| known == name) {
        return Ok(());
    }
    let known = nodes().collect::<Vec<_>>().join(", ");
    Err(refused(format!("node '{name}' does not exist; the nodes are {known}")))
}

impl Session<'_> {
    pub(super) fn inject(&mut self, state: &mut State, before: &Cluster) -> Result<(), ToolError> {
        let given = self.given;
        let (quorum, watchdog) = (given.get("quorum"), given.get("watchdog"));
        let mut xml =
            Element::new("modifications").maybe("quorum", quorum).maybe("watchdog", watchdog);
        if !self.quiet {
            self.out.spacer();
            self.out.open("Performing Requested Modifications");
        }
        if let Some(quorum) = quorum {
            self.item(&format!("Setting quorum: {quorum}"));
            state.step(|doc| {
                let root = doc.root_id();
                doc.set_attr(root, "have-quorum", quorum);
            });
        }
        if let Some(watchdog) = watchdog {
            self.item(&format!("Setting watchdog: {watchdog}"));
            set_option(state, "have-watchdog", watchdog);
        }
        for (option, action) in
            [("node-up", "Online"), ("node-down", "Offline"), ("node-fail", "Failing")]
        {
            for node in given.all(option) {
                check_node(given, before, node)?;
                self.item(&match action {
                    "Online" => format!("Bringing node {node} online"),
                    "Offline" => format!("Taking node {node} offline"),
                    _ => format!("Failing node {node}"),
                });
                xml.push(Element::new("modify_node").attr("action", action).attr("node", node));
                let entry = state.node(node, None);
                state.set_member(entry, action != "Offline");
                match action {
                    "Offline" => state.forget(entry),
                    "Failing" => state.step(|doc| doc.set_attr(entry, "in_ccm", "false")),
                    _ => {}
                }
            }
        }
        for (option, action, attr, value) in [
            ("ticket-grant", "Granting", "granted", "true"),
            ("ticket-revoke", "Revoking", "granted", "false"),
            ("ticket-standby", "Standby", "standby", "true"),
            ("ticket-activate", "Activating", "standby", "false"),
        ] {
            for ticket in given.all(option) {
                self.item(&match action {
                    "Standby" => format!("Making ticket {ticket} standby"),
                    _ => format!("{action} ticket {ticket}"),
                });
                let element = Element::new("modify_ticket").attr("action", action);
                xml.push(element.attr("ticket", ticket));
                set_ticket(state, ticket, attr, value);
            }
        }
        for text in given.all("op-inject") {
            self.inject_result(state, before, text, &mut xml)?;
        }
        if !self.quiet {
            self.out.close();
            self.out.xml(xml);
        }
        Ok(())
    }

    fn inject_result(
        &mut self,
        state: &mut State,
        before: &Cluster,
        text: &str,
        xml: &mut Element,
    ) -> Result<(), ToolError> {
        self.item(&format!("Injecting {text} into the configuration"));
        xml.push(Element::new("inject_spec").attr("spec", text));
        let spec = Spec::parse(text)?;
        spec.check(self.given, before)?;
        let Spec { resource, operation: task, interval_ms, .. } = spec;
        let Some(def) = before.find(resource).map(|r| before.rsc(r).def.clone()) else {
            return Ok(());
        };
        let (Some(class), Some(agent)) = (def.class.as_deref(), def.agent.as_deref()) else {
            return Err(ToolError::new(
                exit::USAGE,
                format!("{resource} is not a primitive: {text}"),
            ));
        };
        let entry = state.node(spec.node, None);
        let fatal = task == "stop"
            || (task == "start" && before.model.options.flag("start-failure-is-fatal"));
        self.failure(state, entry, (resource, task, interval_ms), (spec.rc, fatal), xml);
        let record = Record {
            resource,
            operation: task,
            interval_ms,
            rc: spec.rc,
            target_rc: 0,
            reason: "Simulated action result",
            node: spec.node,
            notify: ("", ""),
            migration: (None, None),
            params: None,
        };
        state.step(|doc| {
            let provider = def.provider.as_deref();
            let history = State::history(doc, entry, &[resource], (class, provider, agent));
            State::record(doc, history, &record);
        });
        Ok(())
    }

    /// Increments the fail count if the result is a failure; a `fatal` one bans the node.
    pub(super) fn failure(
        &mut self,
        state: &mut State,
        entry: cib_xml::NodeId,
        (resource, task, interval_ms): (&str, &str, u32),
        (rc, fatal): (i64, bool),
        xml: &mut Element,
    ) {
        if rc == 0 || (rc == 7 && interval_ms == 0) {
            return;
        }
        let now = admin_base::dates::Date::now().epoch().to_string();
        let id = state.doc.node(entry).attr("id").unwrap_or_default().to_string();
        let of = format!("{resource}#{task}_{interval_ms}");
        let count = format!("fail-count-{of}");
        let before = State::attribute(&state.doc, entry, &count);
        let before = before.as_deref().and_then(cib_model::scan_int).unwrap_or(0);
        let after = if fatal { "INFINITY".into() } else { before.saturating_add(1).to_string() };
        for (name, value) in [(count, after), (format!("last-failure-{of}"), now)] {
            self.item(&format!("Injecting attribute {name}={value} into /node_state '{id}'"));
            let element = Element::new("inject_attr").attr("name", &name).attr("value", &value);
            xml.push(element.attr("node_path", "/node_state").attr("cib_node", &id));
            state.step(|doc| State::set_attribute(doc, entry, &name, &value));
        }
    }
}

/// Sets a cluster option where it is already set, or else in the default block.
fn set_option(state: &mut State, name: &str, value: &str) {
    state.step(|doc| {
        let options = cib_model::section(doc.root(), "crm_config");
        let is = |n: &cib_xml::Node<'_>| n.name() == "nvpair" && n.attr("name") == Some(name);
        let found = options.and_then(|o| o.descendants().find(is)).map(cib_xml::Node::id);
        let pair = found.unwrap_or_else(|| {
            let mut at = doc.root_id();
            for (tag, id) in [
                ("configuration", None),
                ("crm_config", None),
                ("cluster_property_set", Some("cib-bootstrap-options")),
            ] {
                let named =
                    |c: &cib_xml::Node<'_>| c.name() == tag && (id.is_none() || c.attr("id") == id);
                let next = doc.node(at).children().find(named).map(cib_xml::Node::id);
                at = next.unwrap_or_else(|| {
                    let made = doc.append_element(at, tag);
                    id.into_iter().for_each(|id| doc.set_attr(made, "id", id));
                    made
                });
            }
            let pair = doc.append_element(at, "nvpair");
            doc.set_attr(pair, "id", &format!("cib-bootstrap-options-{name}"));
            doc.set_attr(pair, "name", name);
            pair
        });
        doc.set_attr(pair, "value", value);
    });
}

fn set_ticket(state: &mut State, ticket: &str, attr: &str, value: &str) {
    state.step(|doc| {
        let mut at = doc.root_id();
        for tag in ["status", "tickets"] {
            let next = doc.node(at).child(tag).map(cib_xml::Node::id);
            at = next.unwrap_or_else(|| doc.append_element(at, tag));
        }
        let is = |c: &cib_xml::Node<'_>| c.attr("id") == Some(ticket);
        let found = doc.node(at).children_named("ticket_state").find(is).map(cib_xml::Node::id);
        let entry = found.unwrap_or_else(|| {
            let made = doc.append_element(at, "ticket_state");
            doc.set_attr(made, "id", ticket);
            made
        });
        doc.set_attr(entry, attr, value);
    });
}

#[cfg(test)]
mod tests {
    use super::Spec;

    #[test]
    fn parses_injected_results() {
        let (resource, operation, node) = ("my_ip", "monitor", "node-a");
        let spec = Spec { resource, operation, interval_ms: 10_000, node, rc: 1 };
        assert_eq!(Spec::parse("my_ip_monitor_10000@node-a=1"), Ok(spec));
        for wrong in ["ip_monitor_10000@node-a=x", "ip_monitor_10000@node-a", "ip_monitor@a=1"] {
            assert!(Spec::parse(wrong).is_err(), "{wrong}");
        }
    }
}
