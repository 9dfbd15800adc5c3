//! `attrd_updater`: transient node attributes of a running cluster.

use std::collections::BTreeSet;

use admin_base::error::ToolError;
use admin_base::exit;
use admin_base::live::request_component;
use admin_base::nvattrs;
use crm_api::{Request, Response};
use crm_attributes::{Change, Dampening, Update};
use crm_ipc::ATTRIBUTES;
use regex::Regex;

use crate::args::{Opt, ParsedArgs, Value, flag, opt, value};
use crate::common::usage;
use crate::output::{Element, Out};

pub(crate) const OPTIONS: &[Opt] = &[
    value("name", 'n', "Name of the attribute"),
    value("pattern", 'P', "Select all attributes whose name matches this regular expression"),
    value("update", 'U', "Set the attribute to this value"),
    // For agents: an alias of --update, and an option that only restates the default.
    value("attr-value", 'v', ""),
    value("attr-section", 'S', "").implied("transient attributes are in the status section"),
    value("section", ' ', "").implied("transient attributes are in the status section"),
    value("update-both", 'B', "Set value and delay (see --delay)"),
    flag("update-delay", 'Y', "Set only the delay (see --delay)"),
    flag("query", 'Q', "Print the attribute's value"),
    flag("delete", 'D', "Delete the attribute"),
    flag("refresh", 'R', "Write all attributes to the CIB again"),
    value(
        "delay",
        'd',
        "Time to wait for further changes before writing a new attribute (dampening)",
    ),
    value("set", 's', "Id of the attribute set"),
    value("node", 'N', "Node to operate on (default: the local node)"),
    flag("all", 'A', "With --query: show the values on all nodes"),
    flag("private", 'p', "Never write the attribute to the CIB"),
    value("lifetime", 'l', ""),
    value("wait", 'W', "").implied(
        "a change is acknowledged only when all members are guaranteed to apply \
        it",
    ),
    flag("utilization", 'z', "Create the attribute as a utilization attribute"),
    opt("quiet", 'q', Value::No, "Print only the value"),
];

/// An update of one attribute; `None` deletes it.
pub(crate) fn change(name: String, node: &str, value: Option<String>) -> Update {
    let change = value.as_deref().map_or(Change::Delete, Change::parse);
    Update::new(node, &name, change)
}

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    // PAF always passes "reboot", which is the lifetime of transient attributes anyway.
    if given.get("lifetime").is_some_and(|lifetime| lifetime != "reboot") {
        out.fail(
            "warning: --lifetime has no effect: these attributes last until the node leaves the cluster",
        );
    }
    if given.has("refresh") {
        return ask(&Request::RefreshAttributes).map(|_| ());
    }
    let names = Names::of(given)?;
    // An agent's environment specifies the node that it runs for.
    let called_for = nvattrs::node_of_agent().unwrap_or_default();
    let node = given.get("node").unwrap_or(&called_for);
    if given.has("query") {
        let of = if given.has("all") { None } else { Some(node.to_string()) };
        let found = names.values(of)?;
        if found.is_empty() {
            let text = format!("Could not query value of {names}: attribute does not exist");
            return Err(ToolError::new(exit::NOSUCH, text));
        }
        for (name, host, value) in found {
            match out.quiet {
                true => out.value(&value),
                false => {
                    out.line(&format!("name=\"{name}\" host=\"{host}\" value=\"{value}\""));
                }
            }
            let element = Element::new("attribute").attr("name", name);
            out.xml(element.attr("value", value).attr("host", host));
        }
        return Ok(());
    }
    let template = update(given, node)?;
    let names = match names {
        Names::One(name) => vec![name],
        Names::Matching(_) => {
            let known = names.values(None)?.into_iter().map(|(name, ..)| name);
            known.collect::<BTreeSet<_>>().into_iter().collect()
        }
    };
    let updates = names.into_iter().map(|name| Update { name, ..template.clone() }).collect();
    ask(&Request::UpdateAttributes(updates)).map(|_| ())
}

/// Sends a request to the attribute manager.
fn ask(request: &Request) -> Result<Response, ToolError> {
    request_component(ATTRIBUTES, request)
}

/// Selects the attributes to operate on.
enum Names {
    One(String),
    Matching(Regex),
}

impl Names {
    fn of(given: &ParsedArgs) -> Result<Names, ToolError> {
        match (given.get("name"), given.get("pattern")) {
            (Some(name), None) => Ok(Names::One(name.to_string())),
            (None, Some(pattern)) => Regex::new(pattern)
                .map(Names::Matching)
                .map_err(|e| usage(format!("'{pattern}' is not a valid regular expression: {e}"))),
            _ => Err(usage("an attribute name is required: use --name or --pattern")),
        }
    }

    /// The values of these attributes, of one node or of all: name, node and value.
    fn values(&self, node: Option<String>) -> Result<Vec<(String, String, String)>, ToolError> {
        let name = match self {
            Names::One(name) => Some(name.clone()),
            Names::Matching(_) => None,
        };
        let request = Request::QueryAttributes { name, node };
        let Response::Attributes(mut found) = ask(&request)? else {
            return Err(ToolError::unexpected_response());
        };
        if let Names::Matching(pattern) = self {
            found.retain(|(name, ..)| pattern.is_match(name));
        }
        Ok(found)
    }
}

impl std::fmt::Display for Names {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Names::One(name) => name.fmt(f),
            Names::Matching(pattern) => pattern.fmt(f),
        }
    }
}

/// The update to apply to each attribute.
fn update(given: &ParsedArgs, node: &str) -> Result<Update, ToolError> {
    let command = given.last_of(&["update", "attr-value", "update-both", "update-delay", "delete"]);
    let none = || {
        // Pacemaker's tool does not treat this as a usage error.
        ToolError::new(exit::CONFIG, "a command is required: --update, --delete or --query")
    };
    let command = command.ok_or_else(none)?;
    let mut update = match command {
        "update-delay" => Update::new(node, "", Change::Keep),
        "delete" => change(String::new(), node, None),
        command => change(String::new(), node, given.get(command).map(str::to_string)),
    };
    update.private = given.has("private");
    update.set = given.get("set").map(str::to_string);
    update.utilization = given.has("utilization");
    match given.get("delay") {
        Some(delay) => {
            if let Some(how) = cib_model::misread_duration(delay) {
                errln!("warning: the delay {delay} {how}");
            }
            let ms = cib_model::parse_ms(delay).and_then(|ms| u64::try_from(ms).ok());
            let wrong = || usage(format!("{delay} is not a valid duration"));
            let ms = ms.ok_or_else(wrong)?;
            update.dampening = match command {
                "update-both" | "update-delay" => Dampening::Set(ms),
                _ => Dampening::Initial(ms),
            };
        }
        None if matches!(command, "update-both" | "update-delay") => {
            return Err(usage(format!("--{command} needs --delay")));
        }
        None => {}
    }
    Ok(update)
}
