//! Names in the wrong section, and values that are not read as they are written.

use std::collections::BTreeMap;

use cib_model::{
    ALERT_META, CLONE_META, FENCE_DEVICE, META, OPERATION, OPTIONS, OptionDef, parse_bool, scan_int,
};
use cib_schema::similar;
use cib_xml::Node;
use common_text::{CommandLine, command};
use crm_service::Remedy;

use super::{Finding, Input, KINDS, configuration, doubtful, hint, impossible, pairs};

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

pub(super) fn quorum_policy(input: &Input<'_>) -> Vec<Finding> {
    let options = &input.model().options;
    if options.effective_no_quorum_policy() == options.no_quorum_policy() {
        return Vec::new();
    }

    let what = "no-quorum-policy=ignore acts as freeze while watchdogs are enabled, because a node without \
                quorum counts as fenced";
    let disable = command!("systole stonith watchdog disable");
    let remedy =
        Remedy::repair(format!("choose another policy, or run {disable}")).naming(&disable);
    vec![impossible(what).with_remedy(remedy)]
}

pub(super) fn unknown_meta_attributes(input: &Input<'_>) -> Vec<Finding> {
    let known =
        || META.iter().chain(CLONE_META).flat_map(|one| [one.name].into_iter().chain(one.former));

    let mut found = Vec::new();
    for resource in input.resources_in_scope() {
        let id = resource.attr("id").unwrap_or_default();
        for (name, _) in
            pairs(resource, "meta_attributes").filter(|(name, _)| !is_meta_attribute(name))
        {
            let unknown =
                || impossible(format!("unknown meta-attribute '{name}'{}", hint(name, known())));
            let finding = in_wrong_place(name).unwrap_or_else(unknown).in_resource(id);
            found.push(finding.about_pair(pair_id(resource, "meta_attributes", name)));
        }
    }
    found
}

pub(super) fn check(input: &Input<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for block in configuration(input.cib).filter(|element| element.child("nvpair").is_some()) {
        let Some(owner) = block.parent() else { continue };
        let section = section_of(block, owner);

        let mut own = Vec::new();
        let mut first_values = BTreeMap::new();
        for pair in block.children_named("nvpair") {
            let (Some(name), Some(value)) = (pair.attr("name"), pair.attr("value")) else {
                continue;
            };

            let first = *first_values.entry(name).or_insert(value);
            if first != value && !first.eq_ignore_ascii_case("#default") {
                own.push(impossible(format!(
                    "{name} is set twice, and only the first value is used"
                )));
            }
            let mistake = misplaced(section, name).or_else(|| misread(section, name, value));
            let mistake = mistake.or_else(|| doubt(section, name, value));
            for finding in mistake.into_iter().chain(misspelled(section, name)) {
                own.push(finding.about_pair(pair.attr("id")));
            }
        }
        found.extend(own.into_iter().map(|finding| placed(finding, owner)));
    }
    found
}

fn pair_id<'a>(element: Node<'a>, block: &'a str, name: &str) -> Option<&'a str> {
    let mut all = element.children_named(block).flat_map(Node::children);
    all.find(|pair| pair.attr("name") == Some(name))?.attr("id")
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

/// Gives a finding about a block the place of the block's owner.
fn placed(finding: Finding, owner: Node<'_>) -> Finding {
    let mut upwards = std::iter::successors(Some(owner), |element| element.parent());
    let resource = upwards.find(|one| KINDS.contains(&one.name()) || one.name() == "template");
    if let Some(resource) = resource {
        return finding.in_resource(resource.attr("id").unwrap_or_default());
    }

    let name = owner.attr("uname").or(owner.attr("id")).unwrap_or_default();
    match owner.name() {
        "rsc_defaults" => finding.at("resource defaults"),
        "op_defaults" => finding.at("operation defaults"),
        "crm_config" => finding.at("cluster options"),
        "node" => finding.at(&format!("node {name}")).on(name),
        kind => finding.at(&format!("{kind} {name}")),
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
    in_wrong_place(name).map(|finding| finding.to_string())
}

/// The finding for such a name in any other place.
pub(super) fn in_wrong_place(name: &str) -> Option<Finding> {
    let (kind, remedy) = if is_meta_attribute(name) {
        let default = command!("systole resource defaults {}=…", name);
        ("a meta-attribute", by_hand("write it after 'meta', or use", &default))
    } else if find(OPERATION, name).is_some() {
        let text = format!("write it after 'op ACTION', as in 'op monitor {name}=…'");
        ("an option of an operation", Remedy::repair(text))
    } else if find(OPTIONS, name).is_some() {
        ("a cluster option", by_hand("use", &command!("systole property set {}=…", name)))
    } else if find(FENCE_DEVICE, name).is_some() {
        ("a parameter of a fence device", Remedy::repair("write it directly after the agent"))
    } else {
        return None;
    };
    Some(impossible(format!("'{name}' is {kind}")).with_remedy(remedy))
}

/// A remedy whose command lacks a value.
fn by_hand(lead: &str, line: &CommandLine) -> Remedy {
    Remedy::repair(format!("{lead} {line}")).naming(line)
}

pub(super) fn misplaced_after_op(name: &str) -> Option<Finding> {
    // Old configurations have an operation's own options here, which only its agent then sees.
    if find(OPERATION, name).is_some() {
        let finding = impossible(format!("'{name}' has no effect as a parameter"));
        return (name != "OCF_CHECK_LEVEL")
            .then(|| finding.with_repair("make it an attribute of the <op>"));
    }
    in_wrong_place(name)
}

fn misplaced(section: Section<'_>, name: &str) -> Option<Finding> {
    // An agent's parameter becomes a variable of its environment, so its name has no hyphen.
    let is_no_parameter = name.contains('-');
    let is_foreign = match section {
        Section::Parameters(Some("stonith")) => {
            is_no_parameter && find(FENCE_DEVICE, name).is_none()
        }
        Section::Parameters(class) => is_no_parameter || !takes_parameters(class),
        Section::AfterOp => return misplaced_after_op(name),
        Section::AlertParameters if is_no_parameter && find(ALERT_META, name).is_some() => {
            let finding = impossible(format!("'{name}' is an option of the alert"));
            return Some(finding.with_repair("write it after 'meta'"));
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
        let remedy = by_hand("use", &command!("systole resource op defaults {}=…", name));
        return Some(impossible(format!("'{name}' is for operations")).with_remedy(remedy));
    }
    in_wrong_place(name)
}

/// Unknown names in these sections may be for agents, unless they resemble a known one.
fn misspelled(section: Section<'_>, name: &str) -> Option<Finding> {
    let tables: &[&[OptionDef]] = match section {
        Section::ResourceDefaults => &[META, CLONE_META],
        Section::OperationDefaults => &[OPERATION],
        Section::ClusterOptions => &[OPTIONS],
        _ => return None,
    };
    if in_wrong_place(name).is_some() {
        return None;
    }

    let options = tables.iter().flat_map(|table| table.iter());
    let meant =
        similar(name, options.flat_map(|option| [Some(option.name), option.former]).flatten())?;
    Some(impossible(format!("unknown name '{name}'; did you mean '{meant}'?")))
}

fn misread(section: Section<'_>, name: &str, value: &str) -> Option<Finding> {
    let option = match section {
        Section::Meta | Section::ResourceDefaults => find_meta(name),
        Section::AfterOp if name == "depth" && value != "0" => {
            let finding = impossible("depth has no effect");
            return Some(finding.with_repair(format!("use OCF_CHECK_LEVEL={value}")));
        }
        Section::AfterOp | Section::OperationDefaults => find(OPERATION, name),
        Section::ClusterOptions => find(OPTIONS, name),
        Section::Parameters(Some("stonith")) => find(FENCE_DEVICE, name),
        Section::Utilization if scan_int(value).is_none() => {
            return Some(impossible(format!("the utilization {name}={value} is not an integer")));
        }
        Section::NodeAttributes if NODE_FLAGS.contains(&name) && parse_bool(value).is_none() => {
            return Some(
                impossible(format!("{name}={value} has no effect"))
                    .with_repair("use true or false"),
            );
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
        return (section == Section::AfterOp)
            .then(|| impossible(format!("{name}={value} is not an integer")));
    };
    has_suffix(number).then(|| {
        impossible(format!("{name}={value} is read as {read}")).with_repair("write a whole number")
    })
}

/// Whether a number is followed by text that its reader ignores.
fn has_suffix(number: &str) -> bool {
    let rest = number.trim().trim_start_matches(['+', '-']);
    let rest = rest.trim_start_matches(|c: char| c.is_ascii_digit());
    // A fraction of zeros changes nothing.
    !rest.strip_prefix('.').map_or(rest, |fraction| fraction.trim_start_matches('0')).is_empty()
}

fn doubt(section: Section<'_>, name: &str, value: &str) -> Option<Finding> {
    match section {
        // A rule can still compare it with a node attribute.
        Section::Parameters(class) if !takes_parameters(class) => Some(doubtful(format!(
            "the parameter {name} is not passed to a {} service",
            class.unwrap_or_default()
        ))),
        // This works if nodes and resources all use the same unit.
        Section::Utilization if has_suffix(value) => {
            let read = scan_int(value)?;
            Some(doubtful(format!(
                "the utilization {name}={value} is read as {read}, without a unit"
            )))
        }
        Section::OperationDefaults if matches!(name, "interval" | "role") => {
            let finding = doubtful(format!("{name} has no effect as a default"));
            Some(finding.with_repair("set it on each operation"))
        }
        _ => None,
    }
}
