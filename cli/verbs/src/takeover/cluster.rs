//! Reads and changes the cluster with the tools that both stacks have.

use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use admin_base::dates::Date;
use anyhow::Context;
use cib_model::Model;
use cib_xml::{Doc, Node};
use crm_procedures::takeover::Cluster;
use crm_procedures::takeover::plan::Actions;
use crm_procedures::takeover::record::{self, Attribute, BLOCK, NodeState, Nodes, Record, Tickets};
use crm_scheduler::{PlanFlags, schedule};

use super::files;
use super::program::{command, output, run};
use super::stack::Stack;
use crate::compare::pacemaker;

/// The cluster at one moment.
pub(super) struct Live {
    pub(super) cib: Doc,
    /// The output of `crm_mon` for that CIB.
    pub(super) status: Doc,
}

impl Live {
    pub(super) fn query() -> anyhow::Result<Live> {
        let text = run("cibadmin", &["--query"])?;
        let mut file = tempfile::NamedTempFile::new()?;
        file.write_all(text.as_bytes())?;
        let status =
            output(command("crm_mon", &["--output-as=xml"]).env("CIB_file", file.path()), "")?;
        Ok(Live { cib: Doc::parse(&text)?, status: Doc::parse(&status)? })
    }

    /// The online nodes, either the cluster members or the remote and guest nodes.
    pub(super) fn online(&self, remote: bool) -> impl Iterator<Item = &str> {
        let nodes = self.status.root().child("nodes").into_iter().flat_map(Node::children);
        nodes
            .filter(move |node| {
                (node.attr("type") == Some("remote")) == remote && is(*node, "online")
            })
            .filter(|node| !["pending", "unclean", "shutdown"].iter().any(|flag| is(*node, flag)))
            .filter_map(|node| node.attr("name"))
    }

    pub(super) fn is_in_standby(&self, name: &str) -> bool {
        let mut nodes = self.status.root().child("nodes").into_iter().flat_map(Node::children);
        nodes.any(|node| node.attr("name") == Some(name) && is(node, "standby"))
    }

    fn state_of(&self, node: &membership_conf::Node) -> Option<Node<'_>> {
        self.status.root().child("nodes")?.find_id(&node.id.to_string())
    }

    /// The nodes of `corosync.conf` that are not online.
    pub(super) fn absent(&self, config: &membership_conf::Config) -> Vec<String> {
        let is_online = |node: &membership_conf::Node| {
            let name = self.state_of(node).and_then(|state| state.attr("name"));
            self.online(false).any(|online| Some(online) == name)
        };
        let absent = config.nodes.iter().filter(|node| !is_online(node));
        absent.map(|node| admin_bootstrap::host::name(node).to_owned()).collect()
    }

    /// The `resource` elements of the active resources.
    fn active(&self) -> impl Iterator<Item = Node<'_>> {
        let all = self.status.root().child("resources").into_iter().flat_map(Node::descendants);
        all.filter(|element| element.name() == "resource" && is(*element, "active"))
    }

    fn failed(&self) -> Vec<(String, String)> {
        let failed = self.active().filter(|resource| is(*resource, "failed"));
        let places = failed.flat_map(|r| r.children_named("node").map(move |node| (r, node)));
        places.filter_map(|(r, node)| Some((id_of(r)?, node.attr("name")?.to_owned()))).collect()
    }

    pub(super) fn tickets(&self) -> Tickets {
        let all = admin_base::tickets::all(&self.cib).into_iter();
        all.filter(|ticket| !ticket.attributes.is_empty()).map(|t| (t.id, t.attributes)).collect()
    }

    pub(super) fn nodes(&self) -> Nodes {
        let state = |name: &str| {
            let resources = self
                .active()
                .filter(|r| r.children_named("node").any(|node| node.attr("name") == Some(name)))
                .filter(|r| !r.attr("resource_agent").is_some_and(|a| a.starts_with("stonith:")))
                .filter_map(id_of);
            NodeState {
                attributes: record::attributes(&self.cib, name),
                resources: resources.collect(),
            }
        };
        self.online(false).map(|name| (name.to_owned(), state(name))).collect()
    }

    /// The actions that a stack would take outside of maintenance mode.
    pub(super) fn plan(&self, stack: Stack) -> anyhow::Result<Actions> {
        let mut cib = self.cib.clone();
        let options = cib_model::section(self.cib.root(), "crm_config");
        let pairs = options.into_iter().flat_map(Node::descendants);
        for pair in pairs.filter(|pair| pair.attr("name") == Some("maintenance-mode")) {
            cib.set_attr(pair.id(), "value", "false");
        }
        Ok(Actions::of(&match stack {
            Stack::Pacemaker => pacemaker::graph(&pacemaker::program()?, &cib.to_compact_xml())?,
            Stack::Systole => {
                let flags = PlanFlags::for_live_cluster();
                schedule(&Arc::new(cib), Date::now().time(), flags, 0).transition.to_doc()
            }
        }))
    }

    /// Summarizes the cluster, which runs `stack`.
    pub(super) fn observe(&self, stack: Stack) -> anyhow::Result<Cluster> {
        let record = read_record(&self.cib)?;
        let has_joined = |node: &membership_conf::Node| {
            self.state_of(node).is_some_and(|s| is(s, "online") && !is(s, "pending"))
        };
        let mut cluster = Cluster {
            is_complete: files::config()?.nodes.iter().all(has_joined),
            missing_tickets: record
                .iter()
                .flat_map(|r| r.missing_tickets(&self.tickets()))
                .collect(),
            failed: self.failed(),
            in_maintenance: in_maintenance(&self.cib),
            missing_attributes: record.iter().flat_map(|r| r.missing_in(&self.nodes())).collect(),
            record,
            unsettled: self.unsettled(stack)?,
            plan: Vec::new(),
        };
        if cluster.unsettled.is_none() {
            let Actions { probes, disruptive } = self.plan(stack)?;
            // Remote nodes are only connected, and then probed, after maintenance mode.
            let is_due =
                |probe: &&String| self.online(false).any(|n| probe.ends_with(&format!(" {n}")));
            cluster.unsettled =
                probes.iter().find(is_due).map(|probe| format!("the probe {probe}"));
            cluster.plan = disruptive;
        }
        Ok(cluster)
    }

    fn unsettled(&self, stack: Stack) -> anyhow::Result<Option<String>> {
        // It may have begun after the checks. No other can begin once maintenance mode is on.
        let mut procedures = crm_procedures::record::read(workloads_list::ALL, &self.cib)
            .filter_map(|(_, record)| record);
        if stack == Stack::Systole
            && let Some(other) = procedures.next()
        {
            return Ok(Some(format!("the {}", other.progress().title)));
        }

        let absent = self.absent(&files::config()?);
        let dc =
            self.status.root().child("summary").and_then(|summary| summary.child("current_dc"));
        let is_idle = |dc| run("crmadmin", &["--status", dc]).is_ok_and(|s| s.contains("S_IDLE"));
        // The DC is asked later than the CIB, in which an action may still be pending.
        let is_pending = self
            .cib
            .root()
            .descendants()
            .any(|op| op.attr("op-status") == Some("-1") && op.attr("interval") == Some("0"));
        Ok(match dc.filter(|dc| is(*dc, "with_quorum")).and_then(|dc| dc.attr("name")) {
            _ if !absent.is_empty() => {
                Some(format!("{} to be online with {stack}", absent.join(", ")))
            }
            None => Some("quorum and a DC".to_owned()),
            Some(dc) => (is_pending || !is_idle(dc)).then(|| "running actions to end".to_owned()),
        })
    }
}

/// The id of a `resource` element, without an instance number.
fn id_of(resource: Node<'_>) -> Option<String> {
    resource.attr("id")?.split(':').next().map(str::to_owned)
}

fn is(element: Node<'_>, flag: &str) -> bool {
    element.attr(flag) == Some("true")
}

pub(super) fn model(cib: &Doc) -> Model {
    Model::from_doc(&Arc::new(cib.clone()), Date::now().time())
}

pub(super) fn in_maintenance(cib: &Doc) -> bool {
    model(cib).options.flag("maintenance-mode")
}

fn read_record(cib: &Doc) -> anyhow::Result<Option<Record>> {
    Record::read(cib).with_context(|| format!("the CIB's element {BLOCK} is damaged; delete it"))
}

/// Whether a node with this CIB may switch.
pub(super) fn is_ready(cib: &Doc) -> bool {
    record::is_unfinished(cib, Date::now().time())
}

pub(super) fn disk_is_ready() -> bool {
    let path = Path::new(files::CIB);
    crate::cib::read(path).is_ok_and(|text| Doc::parse(&text).is_ok_and(|cib| is_ready(&cib)))
}

pub(super) fn is_unfinished() -> bool {
    Live::query().map_or_else(|_| disk_is_ready(), |live| is_ready(&live.cib))
}

pub(super) fn set_maintenance(is_on: bool) -> anyhow::Result<()> {
    let value = format!("--update={is_on}");
    run("crm_attribute", &["--type=crm_config", "--name=maintenance-mode", &value]).map(drop)
}

/// `verb` is an option of `cibadmin`.
pub(super) fn change_record(verb: &str, record: &Record) -> anyhow::Result<()> {
    let mut cibadmin = command("cibadmin", &[verb, "--scope=crm_config", "--xml-pipe"]);
    output(&mut cibadmin, &record.to_doc().to_compact_xml()).map(drop)
}

/// Writes the timeouts that come from the services into the configuration, because Pacemaker would allow each of
/// them 20 s. Returns how many there were.
pub(super) fn write_timeouts(cib: &Doc) -> anyhow::Result<usize> {
    let edits = admin_base::timeouts::for_pacemaker(&model(cib));
    for edit in &edits {
        let mut cibadmin = command("cibadmin", &["--modify", "--scope=resources", "--xml-pipe"]);
        output(&mut cibadmin, &edit.to_compact_xml())?;
    }
    Ok(edits.len())
}

pub(super) fn restore(Attribute { node, name, value }: &Attribute) -> anyhow::Result<()> {
    let args = [format!("--node={node}"), format!("--name={name}"), format!("--update={value}")];
    output(command("attrd_updater", &[]).args(args), "").map(drop)
}

pub(super) fn restore_tickets(tickets: &Tickets) -> anyhow::Result<()> {
    let mut status = Doc::new("status");
    let parent = status.append_with(status.root_id(), "tickets", &[]);
    for (id, attributes) in tickets {
        let state = status.append_with(parent, "ticket_state", &[("id", id)]);
        attributes.iter().for_each(|(name, value)| status.set_attr(state, name, value));
    }
    let mut cibadmin = command("cibadmin", &["--modify", "--scope=status", "--xml-pipe"]);
    output(&mut cibadmin, &status.to_compact_xml()).map(drop)
}

/// Unlike a refresh, a cleanup probes nothing if another node's command has already cleared the failure.
pub(super) fn probe_again((resource, node): &(String, String)) -> anyhow::Result<()> {
    run("crm_resource", &["--cleanup", "--resource", resource, "--node", node]).map(drop)
}
