//! Names in the wrong section, and values that are not read as they are written.

use std::collections::BTreeMap;

use cib_model::{
    ALERT_META, CLONE_META, FENCE_DEVICE, META, OPERATION, OPTIONS, OptionDef, Options, parse_bool,
    scan_int,
};
use cib_schema::similar;
use cib_xml::{Doc, Node};

use super::Mistakes;
use crate::checks::KINDS;

/// Node attributes that the cluster reads as true or false.
const NODE_FLAGS: [&str; 3] = ["standby", "maintenance", "resource-discovery-enabled"];

/// A block of name-value pairs, by its meaning.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Section<'a> {
    /// With the class of the agent, if the element names one.
    Parameters(Option<&'a str>),
    AfterOp,
    AlertParameters,
    Meta,
    Utilization,
    NodeAttributes,
    ResourceDefaults,
    OperationDefaults,
    ClusterOptions,
    Other,
}

pub(super) fn check_quorum_policy(options: &Options, found: &mut Mistakes) {
    if options.effective_no_quorum_policy() != options.no_quorum_policy() {
        let text = "no-quorum-policy=ignore acts as freeze while watchdogs are enabled, because a node \
                    without quorum counts as fenced: choose another policy, or run 'systole stonith \
                    watchdog disable'";
        found.impossible.push(text.to_owned());
    }
}

pub(super) fn check(cib: &Doc, found: &mut Mistakes) {
    found.invalid.extend(cib_model::invalid_values(cib.root()));

    let elements = cib.root().child("configuration").into_iter().flat_map(Node::descendants);
    for block in elements.filter(|element| element.child("nvpair").is_some()) {
        let Some(owner) = block.parent() else { continue };
        let section = section_of(block, owner);
        let mut first_values = BTreeMap::new();

        for pair in block.children_named("nvpair") {
            let (Some(name), Some(value)) = (pair.attr("name"), pair.attr("value")) else {
                continue;
            };
            let placed = |text: String| format!("{}: {text}", place(owner));

            let first = *first_values.entry(name).or_insert(value);
            if first != value && !first.eq_ignore_ascii_case("#default") {
                let text = format!("{name} is set twice, and only the first value is used");
                found.impossible.push(placed(text));
            }
            if let Some(text) = misplaced(section, name).or_else(|| misread(section, name, value)) {
                found.impossible.push(placed(text));
            } else if let Some(text) = doubt(section, name, value) {
                found.doubtful.push(placed(text));
            }
            found.invalid.extend(misspelled(section, name).map(placed));
        }
    }
}

fn section_of<'a>(block: Node<'a>, owner: Node<'a>) -> Section<'a> {
    let is_resource = KINDS.contains(&owner.name()) || owner.name() == "template";
    match (owner.name(), block.name()) {
        (_, "utilization") => Section::Utilization,
        (_, "instance_attributes") if is_resource => Section::Parameters(class_of(owner)),
        (_, "meta_attributes") if is_resource => Section::Meta,
        ("op", "instance_attributes") => Section::AfterOp,
        ("alert" | "recipient", "instance_attributes") => Section::AlertParameters,
        ("node", _) => Section::NodeAttributes,
        ("rsc_defaults", _) => Section::ResourceDefaults,
        ("op_defaults", _) => Section::OperationDefaults,
        // Other blocks belong to agents.
        ("crm_config", _) if block.attr("id") == Some("cib-bootstrap-options") => {
            Section::ClusterOptions
        }
        _ => Section::Other,
    }
}

fn class_of(resource: Node<'_>) -> Option<&str> {
    match resource.attr("template") {
        Some(id) => resource.doc().elements_with_id(id).find_map(|template| template.attr("class")),
        None => resource.attr("class"),
    }
}

/// The prefix of a message about a block of this element.
fn place(owner: Node<'_>) -> String {
    let mut upwards = std::iter::successors(Some(owner), |element| element.parent());
    let resource = upwards.find(|one| KINDS.contains(&one.name()) || one.name() == "template");
    if let Some(resource) = resource {
        return format!("resource {}", resource.attr("id").unwrap_or_default());
    }
    match owner.name() {
        "rsc_defaults" => "resource defaults".to_owned(),
        "op_defaults" => "operation defaults".to_owned(),
        "crm_config" => "cluster options".to_owned(),
        kind => format!("{kind} {}", owner.attr("uname").or(owner.attr("id")).unwrap_or_default()),
    }
}

pub(super) fn find(table: &'static [OptionDef], name: &str) -> Option<&'static OptionDef> {
    table.iter().find(|option| option.name == name || option.former == Some(name))
}

fn find_meta(name: &str) -> Option<&'static OptionDef> {
    find(META, name).or_else(|| find(CLONE_META, name))
}

/// Whether resources have a meta-attribute of this name.
pub fn is_meta_attribute(name: &str) -> bool {
    find_meta(name).is_some()
}

/// Units and init scripts get no parameters.
pub(super) fn takes_parameters(class: Option<&str>) -> bool {
    !matches!(class, Some("systemd" | "lsb" | "service"))
}

/// What a name is, and where it belongs, if the cluster itself reads it somewhere.
pub fn right_place(name: &str) -> Option<String> {
    let place = if is_meta_attribute(name) {
        format!(
            "a meta-attribute; write it after 'meta', or use 'systole resource defaults {name}=…'"
        )
    } else if find(OPERATION, name).is_some() {
        format!(
            "an option of an operation; write it after 'op ACTION', as in 'op monitor {name}=…'"
        )
    } else if find(OPTIONS, name).is_some() {
        format!("a cluster option; use 'systole property set {name}=…'")
    } else if find(FENCE_DEVICE, name).is_some() {
        "a parameter of a fence device; write it directly after the agent".to_owned()
    } else {
        return None;
    };
    Some(format!("'{name}' is {place}"))
}

pub(super) fn misplaced_after_op(name: &str) -> Option<String> {
    // Old configurations have an operation's own options here, which only its agent then sees.
    if find(OPERATION, name).is_some() {
        let text =
            format!("'{name}' has no effect as a parameter; make it an attribute of the <op>");
        return (name != "OCF_CHECK_LEVEL").then_some(text);
    }
    right_place(name)
}

fn misplaced(section: Section<'_>, name: &str) -> Option<String> {
    // An agent's parameter becomes a variable of its environment, so its name has no hyphen.
    let is_no_parameter = name.contains('-');
    let is_foreign = match section {
        Section::Parameters(Some("stonith")) => {
            is_no_parameter && find(FENCE_DEVICE, name).is_none()
        }
        Section::Parameters(class) => is_no_parameter || !takes_parameters(class),
        Section::AfterOp => return misplaced_after_op(name),
        Section::AlertParameters if is_no_parameter && find(ALERT_META, name).is_some() => {
            return Some(format!("'{name}' is an option of the alert; write it after 'meta'"));
        }
        Section::Utilization => true,
        Section::Meta | Section::ResourceDefaults => !is_meta_attribute(name),
        Section::OperationDefaults => find(OPERATION, name).is_none(),
        Section::ClusterOptions => find(OPTIONS, name).is_none(),
        Section::AlertParameters | Section::NodeAttributes | Section::Other => false,
    };
    if !is_foreign {
        return None;
    }

    if section == Section::ResourceDefaults && find(OPERATION, name).is_some() {
        return Some(format!(
            "'{name}' is for operations; use 'systole resource op defaults {name}=…'"
        ));
    }
    right_place(name)
}

/// Unknown names in these sections may be for agents, unless they resemble a known one.
fn misspelled(section: Section<'_>, name: &str) -> Option<String> {
    let tables: &[&[OptionDef]] = match section {
        Section::ResourceDefaults => &[META, CLONE_META],
        Section::OperationDefaults => &[OPERATION],
        Section::ClusterOptions => &[OPTIONS],
        _ => return None,
    };
    if right_place(name).is_some() {
        return None;
    }

    let options = tables.iter().flat_map(|table| table.iter());
    let meant =
        similar(name, options.flat_map(|option| [Some(option.name), option.former]).flatten())?;
    Some(format!("unknown name '{name}'; did you mean '{meant}'?"))
}

fn misread(section: Section<'_>, name: &str, value: &str) -> Option<String> {
    let option = match section {
        Section::Meta | Section::ResourceDefaults => find_meta(name),
        Section::AfterOp if name == "depth" && value != "0" => {
            return Some(format!("depth has no effect; use OCF_CHECK_LEVEL={value}"));
        }
        Section::AfterOp | Section::OperationDefaults => find(OPERATION, name),
        Section::ClusterOptions => find(OPTIONS, name),
        Section::Parameters(Some("stonith")) => find(FENCE_DEVICE, name),
        Section::Utilization if scan_int(value).is_none() => {
            return Some(format!("the utilization {name}={value} is not an integer"));
        }
        Section::NodeAttributes if NODE_FLAGS.contains(&name) && parse_bool(value).is_none() => {
            return Some(format!("{name}={value} has no effect; use true or false"));
        }
        _ => None,
    }?;

    let number = match option.kind() {
        "integer" => value,
        "percentage" => value.trim_end_matches('%'),
        _ => return None,
    };
    let Some(read) = scan_int(number) else {
        // `cib_model::invalid_values` does not look at the parameters of operations.
        return (section == Section::AfterOp).then(|| format!("{name}={value} is not an integer"));
    };
    has_suffix(number).then(|| format!("{name}={value} is read as {read}; write a whole number"))
}

/// Whether a number is followed by text that its reader ignores.
fn has_suffix(number: &str) -> bool {
    let rest = number.trim().trim_start_matches(['+', '-']);
    let rest = rest.trim_start_matches(|c: char| c.is_ascii_digit());
    // A fraction of zeros changes nothing.
    !rest.strip_prefix('.').map_or(rest, |fraction| fraction.trim_start_matches('0')).is_empty()
}

fn doubt(section: Section<'_>, name: &str, value: &str) -> Option<String> {
    match section {
        // A rule can still compare it with a node attribute.
        Section::Parameters(class) if !takes_parameters(class) => Some(format!(
            "the parameter {name} is not passed to a {} service",
            class.unwrap_or_default()
        )),
        // This works if nodes and resources all use the same unit.
        Section::Utilization if has_suffix(value) => {
            let read = scan_int(value)?;
            Some(format!("the utilization {name}={value} is read as {read}, without a unit"))
        }
        Section::OperationDefaults if matches!(name, "interval" | "role") => {
            Some(format!("{name} has no effect as a default; set it on each operation"))
        }
        _ => None,
    }
}
