//! The changes of an operator: single edits, and whole files.

use cib_model::section;
use cib_store::Operation;
use cib_xml::{Doc, Node, NodeId};
use crm_procedures::{edit, references};
use membership_base::Rng;

/// The outermost resources. Constraints only point backwards in this list, so that they form no loop.
const TOPS: [&str; 9] =
    ["net-clone", "mnt-clone", "pg-clone", "db", "web", "shop", "shop-vip", "vip", "temp"];
const SCORES: [&str; 5] = ["INFINITY", "-INFINITY", "50", "-50", "500"];
/// The ids of added constraints begin with this.
const ADDED: &str = "added-";

pub(super) struct Operator {
    rng: Rng,
    /// The CIBs so far, as files that have been saved.
    saved: Vec<Doc>,
}

impl Operator {
    pub(super) fn new(rng: Rng) -> Operator {
        Operator { rng, saved: Vec::new() }
    }

    /// A description of a random change, and the CIB after it.
    pub(super) fn change(&mut self, cib: &Doc) -> (String, Doc) {
        self.saved.push(cib.clone());
        let mut after = cib.clone();
        let mut steps = Vec::new();

        let is_file = self.rng.chance(350);
        if is_file && self.rng.chance(600) {
            let number = pick(&mut self.rng, self.saved.len());
            after = with_configuration(cib, &self.saved[number]);
            steps.push(format!("the file of change {number}"));
        }
        for _ in 0..1 + self.rng.below(if is_file { 3 } else { 2 }) {
            steps.push(self.edit(&mut after));
        }
        if is_file {
            steps.push(self.omit(&mut after));
        }
        (steps.join(", "), after)
    }

    fn one_of<T: Copy>(&mut self, all: &[T]) -> T {
        all[pick(&mut self.rng, all.len())]
    }

    fn edit(&mut self, cib: &mut Doc) -> String {
        let tops = Vec::from_iter(TOPS.into_iter().filter(|id| edit::resource(cib, id).is_some()));
        if tops.is_empty() {
            return "nothing".to_owned();
        }
        let place = pick(&mut self.rng, tops.len());
        let (id, earlier) = (tops[place], &tops[..place]);
        let names =
            Vec::from_iter(crm_health::preview::members(cib).into_iter().map(|(_, name)| name));
        let node = &names[pick(&mut self.rng, names.len())];

        match self.rng.below(12) {
            0 | 1 => self.set_meta(cib, id),
            2 => self.set_parameter(cib, id),
            3 | 4 => self.locate(cib, id, node),
            5 | 6 if !earlier.is_empty() => {
                let other = self.one_of(earlier);
                self.relate(cib, id, other)
            }
            7 => {
                let is_on = self.rng.chance(400);
                apply(cib, &edit::standby(cib, node, is_on));
                format!("standby of {node}: {is_on}")
            }
            8 => self.set_default(cib),
            9 if id == "shop" => reverse_group(cib, id),
            _ => self.delete_constraint(cib),
        }
    }

    fn set_meta(&mut self, cib: &mut Doc, id: &str) -> String {
        let general = [
            ("target-role", "Stopped"),
            ("target-role", "Started"),
            ("resource-stickiness", "0"),
            ("resource-stickiness", "100"),
            ("priority", "10"),
        ];
        let own: &[_] = match id {
            "db" => &[("allow-migrate", "true"), ("allow-migrate", "false")],
            "pg-clone" => &[("target-role", "Unpromoted"), ("clone-max", "2"), ("clone-max", "")],
            "net-clone" | "mnt-clone" => {
                &[("interleave", "false"), ("clone-max", "1"), ("clone-max", "")]
            }
            _ => &[],
        };
        let (name, value) = self.one_of(&[&general, own].concat());
        let resource = edit::resource(cib, id).expect("it exists");
        apply(cib, &edit::set_in_resource(resource, "meta_attributes", name, value));
        format!("{name}={value} for {id}")
    }

    fn set_parameter(&mut self, cib: &mut Doc, id: &str) -> String {
        let elements = edit::resource(cib, id).into_iter().flat_map(Node::descendants);
        let primitives = Vec::from_iter(elements.filter(|element| element.name() == "primitive"));
        let primitive = self.one_of(&primitives);
        let value = self.rng.below(3).to_string();

        let description = format!("at={value} for {}", primitive.attr("id").unwrap_or_default());
        apply(cib, &edit::set_in_resource(primitive, "instance_attributes", "at", &value));
        description
    }

    fn locate(&mut self, cib: &mut Doc, id: &str, node: &str) -> String {
        let mut attributes = vec![("rsc", id), ("node", node), ("score", self.one_of(&SCORES))];
        if id == "pg-clone" && self.rng.chance(600) {
            attributes.push(("role", "Promoted"));
        }
        add_constraint(cib, "rsc_location", &attributes)
    }

    fn relate(&mut self, cib: &mut Doc, id: &str, other: &str) -> String {
        let is_promoted = other == "pg-clone" && self.rng.chance(700);
        if self.rng.chance(600) {
            let mut attributes =
                vec![("rsc", id), ("with-rsc", other), ("score", self.one_of(&SCORES))];
            attributes.extend(is_promoted.then_some(("with-rsc-role", "Promoted")));
            return add_constraint(cib, "rsc_colocation", &attributes);
        }

        let action = if is_promoted { "promote" } else { "start" };
        let kind = self.one_of(&["Mandatory", "Optional"]);
        let attributes = [
            ("first", other),
            ("first-action", action),
            ("then", id),
            ("then-action", "start"),
            ("kind", kind),
        ];
        add_constraint(cib, "rsc_order", &attributes)
    }

    fn set_default(&mut self, cib: &mut Doc) -> String {
        let value = self.one_of(&["0", "1", "100", "1000"]);
        set_stickiness(cib, value);
        format!("a default stickiness of {value}")
    }

    fn delete_constraint(&mut self, cib: &mut Doc) -> String {
        let all = Vec::from_iter(entries(cib, "constraints"));
        if all.is_empty() {
            return "nothing".to_owned();
        }
        let constraint = self.one_of(&all);
        let description =
            format!("without {}", cib.node(constraint).attr("id").unwrap_or_default());
        cib.detach(constraint);
        description
    }

    /// Leaves out what the author of a file does not think of.
    fn omit(&mut self, cib: &mut Doc) -> String {
        let mut omitted = Vec::new();
        if self.rng.chance(500) {
            let keeps_some = self.rng.chance(300);
            for node in entries(cib, "nodes") {
                if !keeps_some || self.rng.chance(500) {
                    omitted.push(cib.node(node).attr("uname").unwrap_or_default().to_owned());
                    cib.detach(node);
                }
            }
        }
        if self.rng.chance(200) {
            omitted.push("the constraints".to_owned());
            for constraint in entries(cib, "constraints") {
                cib.detach(constraint);
            }
        }
        for id in TOPS {
            if self.rng.chance(60)
                && let Some(resource) = edit::resource(cib, id).map(Node::id)
            {
                omitted.push(id.to_owned());
                references::delete(cib, resource);
            }
        }
        format!("omitting {omitted:?}")
    }
}

/// A change that makes `db` leave the node `home`, and one that sends it back or elsewhere.
pub(super) fn migration(cib: &Doc, home: &str, rng: &mut Rng) -> (String, Doc, Doc) {
    let mut rest = cib.clone();
    for constraint in entries(cib, "constraints") {
        if cib.node(constraint).attr("id").is_some_and(|id| id.starts_with(ADDED)) {
            rest.detach(constraint);
        }
    }
    set_stickiness(&mut rest, "1");

    let others = Vec::from_iter(
        crm_health::preview::members(cib).into_iter().filter(|(_, name)| name != home),
    );
    let mut other = || others[pick(rng, others.len())].1.clone();
    let (target, third) = (other(), other());
    let located = |node: &str, score: &str| {
        let mut cib = rest.clone();
        add_constraint(
            &mut cib,
            "rsc_location",
            &[("rsc", "db"), ("node", node), ("score", score)],
        );
        cib
    };

    let (begin, away) = match rng.below(3) {
        0 => ("move", located(&target, "INFINITY")),
        1 => ("ban", located(home, "-INFINITY")),
        _ => {
            let mut drained = rest.clone();
            apply(&mut drained, &edit::standby(&rest, home, true));
            ("standby", drained)
        }
    };
    let (end, back) = match rng.below(3) {
        0 => ("clear", rest.clone()),
        1 => ("move back", located(home, "INFINITY")),
        _ => ("move on", located(&third, "INFINITY")),
    };
    (format!("{begin}, {end}"), away, back)
}

/// `cib` with the configuration of `file`.
pub(super) fn with_configuration(cib: &Doc, file: &Doc) -> Doc {
    let mut after = cib.clone();
    let old = cib.root().child("configuration").expect("it has one").id();
    let new = after.copy_detached(file.root().child("configuration").expect("it has one"));
    after.attach(after.root_id(), new, Some(old));
    after.detach(old);
    after
}

fn pick(rng: &mut Rng, count: usize) -> usize {
    rng.below(count as u64) as usize
}

fn entries(cib: &Doc, name: &str) -> Vec<NodeId> {
    section(cib.root(), name).into_iter().flat_map(Node::children).map(Node::id).collect()
}

fn apply(cib: &mut Doc, operation: &Operation) {
    *cib = edit::after(cib, operation).expect("the edit is valid");
}

fn add_constraint(cib: &mut Doc, kind: &str, attributes: &[(&str, &str)]) -> String {
    let id = edit::free_id(cib, &format!("{ADDED}{kind}"));
    let constraints = section(cib.root(), "constraints").expect("it has one").id();
    cib.append_with(constraints, kind, &[&[("id", id.as_str())], attributes].concat());
    format!("{id} {attributes:?}")
}

fn set_stickiness(cib: &mut Doc, value: &str) {
    let mut defaults = Doc::new("rsc_defaults");
    let block = defaults.append_with(defaults.root_id(), "meta_attributes", &[("id", "defaults")]);
    defaults.append_with(
        block,
        "nvpair",
        &[("id", "sticky"), ("name", "resource-stickiness"), ("value", value)],
    );

    let configuration = cib.root().child("configuration").expect("it has one").id();
    if let Some(old) = section(cib.root(), "rsc_defaults").map(Node::id) {
        cib.detach(old);
    }
    cib.append_copy(configuration, defaults.root());
}

fn reverse_group(cib: &mut Doc, id: &str) -> String {
    let group = edit::resource(cib, id).expect("it exists");
    let (group, first) = (group.id(), group.child("primitive").expect("it has members").id());
    cib.detach(first);
    cib.attach(group, first, None);
    format!("another order in {id}")
}
