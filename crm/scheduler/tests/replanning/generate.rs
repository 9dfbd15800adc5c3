//! Random clusters and event sequences.

use std::collections::BTreeMap;
use std::fmt::Write;

use cib_model::write::{Presence, Update};
use cib_xml::Doc;
use membership_base::Rng;

use crate::replanning::cib::{self, Active};
use crate::replanning::cluster::Run;
use crate::support::small;

/// The number of events after the first start.
const EVENTS: usize = 5;

/// The number of kinds of configuration changes.
const CHANGES: u64 = 5;

/// The name of the remote node, in clusters that have one.
pub(crate) const REMOTE: &str = "far";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Primitive,
    Migratable,
    Group,
    Clone,
    ClonedGroup,
    Promotable,
}

struct Resource {
    id: String,
    kind: Kind,
    primitives: Vec<String>,
    meta: String,
    is_disabled: bool,
}

pub(crate) struct Cluster {
    rng: Rng,
    nodes: Vec<String>,
    /// In the order of the XML, which is not that of the constraints.
    resources: Vec<Resource>,
    /// Statements of `small.rs` by what they set, so that an event can replace one.
    statements: BTreeMap<String, String>,
}

/// Takes a cluster through its first start and some events. `check` runs each CIB; it returns `None` after a fault.
pub(crate) fn live(
    seed: u64,
    mut check: impl FnMut(&str, &Doc, &Active) -> Option<Run>,
) -> Result<(), String> {
    let mut cluster = Cluster::new(seed);
    if std::env::var_os("ONLY").is_some() {
        println!("{}", cluster.text());
    }
    let (mut doc, mut active) = (cluster.cib(), Active::new());
    cib::delete(&mut doc, "//lrm");
    let mut event = "first start".to_owned();
    for _ in 0..=EVENTS {
        let name = format!("{seed} ({event})");
        let Some(run) = check(&name, &doc, &active) else { break };
        if !run.converged {
            return Err(format!("{name}: it does not converge"));
        }
        let interrupts = ["stop", "demote", "migrate_to"];
        let interruption = run.steps.iter().find(|step| interrupts.contains(&step.what.as_str()));
        if let Some(step) = interruption.filter(|_| event.starts_with("refresh")) {
            return Err(format!("{name}: it leads to {step}"));
        }
        (doc, active) = (run.cib, run.active);
        event = cluster.event(&mut doc, &mut active);
    }
    Ok(())
}

impl Cluster {
    fn new(seed: u64) -> Cluster {
        let mut rng = Rng::new(seed);
        let nodes = (1..=2 + rng.below(3)).map(|n| format!("n{n}")).collect();
        let mut cluster =
            Cluster { rng, nodes, resources: Vec::new(), statements: BTreeMap::new() };
        (0..2 + cluster.rng.below(4)).for_each(|number| cluster.add_resource(number));
        (0..1 + cluster.rng.below(4)).for_each(|number| cluster.add_constraint(number));
        for at in (1..cluster.resources.len()).rev() {
            let other = cluster.below(at + 1);
            cluster.resources.swap(at, other);
        }
        let nodes: String = cluster.nodes.iter().map(|node| format!("node {node}\n")).collect();
        cluster.set("0 nodes", format!("{nodes}fencing"));
        if cluster.rng.chance(250) {
            let device = "agent disks stonith:fence_scsi\nprimitive disks provides=unfencing";
            cluster.set("unfencing", device.to_owned());
        }
        if cluster.rng.chance(250) {
            let remote = "node far remote\nagent far ocf:pacemaker:remote\nprimitive far";
            cluster.set("remote", remote.to_owned());
            cluster.nodes.push(REMOTE.to_owned());
        }
        if cluster.rng.chance(500) {
            let sticky = "<rsc_defaults><meta_attributes id=\"d\"><nvpair id=\"d1\" \
                name=\"resource-stickiness\" value=\"10\"/></meta_attributes></rsc_defaults>";
            cluster.set("stickiness", sticky.to_owned());
        }
        cluster.draw_promotion_scores();
        cluster
    }

    /// The cluster of a seed, with capacities, colocations without an order, and `promoted-max`.
    pub(crate) fn with_placement_rules(seed: u64) -> Cluster {
        let mut cluster = Cluster::new(seed);
        if cluster.rng.chance(350) {
            cluster.add_capacities();
        }

        // The dependent is a resource of its own, so that this contradicts no other colocation.
        if cluster.rng.chance(500) {
            let dependent = cluster.resources.len();
            let primary = cluster.below(dependent);
            cluster.add_resource(dependent as u64);
            let score = if cluster.rng.chance(600) { "-INFINITY" } else { "INFINITY" };
            if score == "-INFINITY" {
                // As in Pacemaker, an interleaved clone would avoid only one instance, and another one in each plan.
                let meta = &mut cluster.resources[dependent].meta;
                *meta = meta.replace("interleave=true", "");
            }
            cluster.set("placement", format!("colocation c r{dependent} r{primary} {score}"));
        }

        for resource in &mut cluster.resources {
            // A cloned group would inherit this value.
            resource.meta = resource.meta.replace("ordered=false", "");
            if resource.kind == Kind::Promotable && cluster.rng.chance(200) {
                resource.meta.push_str(" promoted-max=2");
            }
        }
        cluster
    }

    fn add_capacities(&mut self) {
        let mut text = "option placement-strategy=utilization\n".to_owned();
        for node in &self.nodes {
            let _ = writeln!(text, "capacity {node} cpu={}", 2 + self.rng.below(4));
        }
        for resource in &self.resources {
            let _ =
                writeln!(text, "needs {} cpu={}", resource.primitives[0], 1 + self.rng.below(2));
        }
        self.set("capacities", text);
    }

    fn below(&mut self, limit: usize) -> usize {
        self.rng.below(limit as u64) as usize
    }

    fn set(&mut self, what: &str, statement: String) {
        self.statements.insert(what.to_owned(), statement);
    }

    fn add_resource(&mut self, number: u64) {
        use Kind::{Clone, ClonedGroup, Group, Migratable, Primitive, Promotable};
        let kinds =
            [Primitive, Primitive, Migratable, Group, Clone, ClonedGroup, Promotable, Promotable];
        let (kind, id) = (kinds[self.below(kinds.len())], format!("r{number}"));
        let primitives = match kind {
            Primitive | Migratable => vec![id.clone()],
            Group | ClonedGroup => vec![format!("{id}a"), format!("{id}b")],
            Clone | Promotable => vec![format!("{id}a")],
        };
        let mut flag = |per_mille| self.rng.chance(per_mille);
        let meta = match kind {
            Primitive | Group => String::new(),
            Migratable => "allow-migrate=true".to_owned(),
            Clone | ClonedGroup | Promotable => format!(
                "promotable={} notify={} interleave={} ordered={}",
                kind == Promotable,
                flag(600),
                flag(400),
                flag(150)
            ),
        };
        self.resources.push(Resource { id, kind, primitives, meta, is_disabled: false });
    }

    /// Constraints lead from lower to higher numbers, so that they form no loop.
    fn add_constraint(&mut self, number: u64) {
        let then = 1 + self.below(self.resources.len() - 1);
        let first = self.below(then);
        let is_promotable = self.resources[first].kind == Kind::Promotable;
        let mut text = String::new();
        if then > 1 && self.rng.chance(200) {
            let reference = |at: usize| format!("<resource_ref id=\"r{at}\"/>");
            let options =
                ["", "sequential=\"false\"", "sequential=\"false\" require-all=\"false\""];
            let (option, firsts) = (options[self.below(3)], (0..then).map(reference));
            let _ = write!(
                text,
                "<rsc_order id=\"o{number}\"><resource_set id=\"o{number}a\" {option}>{}</resource_set>\
                 <resource_set id=\"o{number}b\">{}</resource_set></rsc_order>",
                firsts.collect::<String>(),
                reference(then)
            );
        } else {
            let promoted = is_promotable && self.rng.chance(800);
            let action = if promoted { "promote" } else { "start" };
            let kind = if self.rng.chance(150) { "Optional" } else { "Mandatory" };
            let _ = writeln!(
                text,
                "order o{number} r{first} r{then} first-action={action} then-action=start kind={kind} \
                 symmetrical={}",
                self.rng.chance(800)
            );
            if self.rng.chance(500) {
                let role = if promoted { "with-rsc-role=Promoted" } else { "" };
                let _ = write!(text, "colocation c{number} r{then} r{first} INFINITY {role}");
            }
        }
        self.set(&format!("constraint {number}"), text);
    }

    fn draw_promotion_scores(&mut self) {
        let promotable = self.resources.iter().filter(|resource| resource.kind == Kind::Promotable);
        let mut text = String::new();
        for resource in promotable {
            for node in &self.nodes {
                let score = 1 + 100 * self.rng.below(9);
                let _ = writeln!(text, "always {node} master-{}={score}", resource.primitives[0]);
            }
        }
        self.set("scores", text);
    }

    pub(crate) fn text(&self) -> String {
        let mut text: String = self.statements.values().map(|s| format!("{s}\n")).collect();
        for Resource { id, kind, primitives, meta, is_disabled } in &self.resources {
            let meta = format!("{meta} {}", if *is_disabled { "target-role=Stopped" } else { "" });
            for primitive in primitives {
                let _ = writeln!(text, "op {primitive} monitor 10s");
                if *kind == Kind::Promotable {
                    let _ = writeln!(text, "op {primitive} monitor 9s role=Promoted");
                }
                let own = if primitive == id { meta.as_str() } else { "" };
                let _ = writeln!(text, "primitive {primitive} {own}");
            }
            let members = primitives.join(" ");
            let _ = match kind {
                Kind::Primitive | Kind::Migratable => Ok(()),
                Kind::Group => writeln!(text, "group {id} {meta} {members}"),
                Kind::Clone | Kind::Promotable => writeln!(text, "clone {id} {members} {meta}"),
                Kind::ClonedGroup => {
                    writeln!(text, "group {id}g {members}\nclone {id} {id}g {meta}")
                }
            };
        }
        text
    }

    pub(crate) fn cib(&self) -> Doc {
        cib::prepared(&small::cib(&self.text()))
    }

    /// Applies a random event; returns its description.
    fn event(&mut self, doc: &mut Doc, active: &mut Active) -> String {
        let (node, at) = (self.below(self.nodes.len()), self.below(self.resources.len()));
        let node = self.nodes[node].clone();
        let primitive = self.resources[at].primitives[0].clone();
        let event = match self.rng.below(9) {
            kind @ 0..CHANGES => self.edit(kind, &node, at),
            5 if node != REMOTE => {
                let lost = Presence::Lost { known_down: false };
                cib::record(doc, &[Update::Presence(cib::identity(doc, &node), lost)]);
                format!("{node} lost")
            }
            6 => {
                cib::delete(
                    doc,
                    &format!("//node_state[@uname='{node}']//lrm_resource[@id!='far']"),
                );
                format!("refresh of {node}")
            }
            7 => {
                cib::delete(doc, &format!("//lrm_resource[@id='{primitive}']"));
                format!("refresh of {primitive}")
            }
            _ => fail(doc, active, &primitive),
        };
        cib::copy_configuration(&self.cib(), doc);
        event
    }

    /// Applies a random change of the configuration; returns its description.
    pub(crate) fn change(&mut self, doc: &mut Doc) -> String {
        let node = self.below(self.nodes.len());
        let resource = self.below(self.resources.len());
        let kind = self.rng.below(CHANGES);
        let change = self.edit(kind, &self.nodes[node].clone(), resource);
        cib::copy_configuration(&self.cib(), doc);
        change
    }

    fn edit(&mut self, kind: u64, node: &str, at: usize) -> String {
        let id = self.resources[at].id.clone();
        let primitive = self.resources[at].primitives[0].clone();
        match kind {
            0 => {
                let key = format!("standby {node}");
                if self.statements.remove(&key).is_none() {
                    self.set(&key, format!("always {node} standby=on"));
                }
                format!("standby of {node} toggled")
            }
            1 => {
                self.resources[at].is_disabled ^= true;
                format!("target role of {id} toggled")
            }
            2 => {
                self.set(&format!("prefer {id}"), format!("location l-{id} {id} {node} 1000"));
                format!("{id} prefers {node}")
            }
            3 => {
                let value = self.rng.next_u64();
                self.set(&format!("param {primitive}"), format!("param {primitive} at={value}"));
                format!("parameter of {primitive} changed")
            }
            _ => {
                self.draw_promotion_scores();
                "new promotion scores".to_owned()
            }
        }
    }
}

/// Fails a monitor of the resource, if one is running.
fn fail(doc: &mut Doc, active: &Active, resource: &str) -> String {
    let is_monitor = |op: &cib_xml::Node<'_>| {
        let place = (resource.to_owned(), op.attr("on_node").unwrap_or_default().to_owned());
        op.attr("id").is_some_and(|id| id.starts_with(&format!("{resource}_monitor_")))
            && active.contains_key(&place)
    };
    let Some(monitor) = doc.root().descendants().find(is_monitor).map(|op| op.id()) else {
        return "nothing".to_owned();
    };
    doc.set_attr(monitor, "rc-code", "1");
    doc.set_attr(monitor, "id", &format!("{resource}_last_failure_0"));
    format!("{resource} fails")
}
