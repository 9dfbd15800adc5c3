//! `crm_resource`: resources, their parameters, and where they run.

mod agents;
mod check;
mod constraints;
mod execute;
mod maintain;
mod params;
mod place;
mod report;
mod restart;

pub(crate) use execute::agent_params;

use admin_base::cib::{Cib, FileCib};
use admin_base::connect::connect;
use admin_base::error::ToolError;
use admin_base::exit;
use cib_store::{Operation, StoreError};
use cib_xml::{Doc, Node};
use crm_scheduler::overview::RscView;

use crate::args::{Opt, ParsedArgs, Value, flag, opt, value};
use crate::output::{Element, Out};
use crate::show::{Cluster, Selection, Show};

pub(crate) const OPTIONS: &[Opt] = &[
    value("resource", 'r', "Resource to operate on"),
    value("node", 'N', "Node to operate on"),
    flag("list", 'L', "List all resources and their state"),
    flag("list-raw", 'l', "List the names of all resources"),
    flag("list-operations", 'O', "List active operations"),
    flag("list-all-operations", 'o', "List all recorded operations"),
    value("list-options", ' ', "List the available options: fencing or primitive"),
    flag("list-standards", ' ', "List agent classes"),
    flag("list-ocf-providers", ' ', "List OCF providers"),
    value("list-agents", ' ', "List the agents of a class"),
    value("list-ocf-alternatives", ' ', "List the providers of an OCF agent"),
    value("show-metadata", ' ', "Show an agent's metadata"),
    flag("query-xml", 'q', "Show a resource's configuration, with its template expanded"),
    flag("query-xml-raw", 'w', "Show a resource's configuration"),
    value("get-parameter", 'g', "Print the value of a parameter"),
    flag("locate", 'W', "Show the nodes on which a resource is running"),
    flag("constraints", 'a', "Show a resource's constraints"),
    flag("stack", 'A', "Show the constraints of a resource and its dependencies"),
    flag("why", 'Y', "Show why a resource is not running"),
    opt("validate", ' ', Value::Optional, "Validate the parameters with the agent"),
    flag("cleanup", 'C', "Clear failures and probe again"),
    flag("refresh", 'R', "Delete the operation history and probe again"),
    value("set-parameter", 'p', "Set a parameter"),
    value("delete-parameter", 'd', "Delete a parameter"),
    flag("move", 'M', "Move a resource, with constraints"),
    flag("ban", 'B', "Ban a resource from a node"),
    flag("clear", 'U', "Remove the constraints created by --move and --ban"),
    flag("expired", 'e', "With --clear: remove only expired constraints"),
    value("lifetime", 'u', "Lifetime of the constraints created by --move and --ban"),
    flag("promoted", ' ', "Apply only to the promoted role"),
    flag("master", ' ', "").alias("promoted"),
    flag("delete", 'D', "Delete a resource"),
    flag("fail", 'F', "Mark a resource as failed"),
    flag("restart", ' ', "Stop a resource and start it again"),
    flag("wait", ' ', "Wait until the cluster has no pending actions"),
    flag("digests", ' ', "Show parameter digests"),
    flag("force-demote", ' ', "Demote a resource on this node, bypassing the cluster"),
    flag("force-stop", ' ', "Stop a resource on this node, bypassing the cluster"),
    flag("force-start", ' ', "Start a resource on this node, bypassing the cluster"),
    flag("force-promote", ' ', "Promote a resource on this node, bypassing the cluster"),
    opt("force-check", ' ', Value::Optional, "Check a resource on this node"),
    flag("recursive", ' ', "Include resources that depend on this one"),
    value("resource-type", 't', "Type of element to delete"),
    value("parameter-value", 'v', "Value to set"),
    flag("meta", 'm', "Operate on a meta-attribute instead of a parameter"),
    flag("utilization", 'z', "Operate on a utilization attribute"),
    flag("element", ' ', "Operate on an attribute of the resource's XML element"),
    value("operation", 'n', "Select only this operation"),
    value("interval", 'I', "Select only the operation with this interval"),
    value("class", ' ', "Class of the agent"),
    value("agent", ' ', "Name of the agent"),
    value("provider", ' ', "Provider of the agent"),
    value("option", ' ', "Agent parameter as name=value"),
    value("set-name", 's', "Id of the attribute set"),
    value("nvpair", 'i', "Id of the nvpair"),
    value("timeout", 'T', "Maximum time to wait"),
    flag("all", ' ', "Include advanced options"),
    flag("force", 'f', "Skip checks, and operate on exactly the named resource"),
    value("host-uname", 'H', "").alias("node"),
    flag("list-cts", 'c', ""),
    value("get-property", 'G', ""),
    value("set-property", 'S', ""),
    value("xml-file", 'x', ""),
    opt("quiet", 'Q', Value::No, ""),
];

/// A command and its requirements.
struct Command {
    option: &'static str,
    /// Whether the command requires a resource.
    resource: bool,
    node: bool,
    /// Whether the command looks up the resource.
    find: bool,
    /// Whether the command rejects individual clone instances.
    whole: bool,
}

const fn command(option: &'static str, resource: bool, find: bool, whole: bool) -> Command {
    Command { option, resource, node: false, find, whole }
}

const COMMANDS: [Command; 32] = [
    command("ban", true, true, true),
    command("cleanup", false, true, false),
    command("clear", true, true, true),
    command("constraints", true, true, false),
    command("stack", true, true, false),
    command("delete", true, false, true),
    command("delete-parameter", true, true, false),
    Command { option: "digests", resource: true, node: true, find: true, whole: false },
    command("force-demote", true, true, false),
    command("force-stop", true, true, false),
    command("force-start", true, true, false),
    command("force-promote", true, true, false),
    command("force-check", true, true, false),
    command("validate", true, true, false),
    Command { option: "fail", resource: true, node: true, find: true, whole: false },
    command("get-parameter", true, true, false),
    command("list-operations", false, false, false),
    command("list-all-operations", false, false, false),
    command("list-raw", false, false, false),
    command("list", false, false, false),
    command("list-options", false, false, false),
    command("list-standards", false, false, false),
    command("list-ocf-providers", false, false, false),
    command("list-agents", false, false, false),
    command("list-ocf-alternatives", false, false, false),
    command("show-metadata", false, false, false),
    command("locate", true, true, false),
    command("move", true, true, true),
    command("query-xml", true, true, false),
    command("refresh", false, true, false),
    command("set-parameter", true, true, false),
    command("why", false, true, false),
];

const MORE: [Command; 6] = [
    command("get-property", true, true, false),
    command("set-property", true, true, false),
    command("list-cts", false, false, false),
    command("query-xml-raw", true, true, false),
    command("restart", true, true, true),
    command("wait", false, false, false),
];

/// The commands that modify the CIB or send requests to the cluster.
const CHANGING: [&str; 12] = [
    "ban",
    "cleanup",
    "clear",
    "delete",
    "delete-parameter",
    "fail",
    "move",
    "refresh",
    "restart",
    "set-parameter",
    "set-property",
    "wait",
];

/// The context of a command.
struct CommandContext<'a> {
    given: &'a ParsedArgs,
    cib: Box<dyn Cib>,
    cluster: Cluster,
    /// The name of the resource, as given.
    name: String,
    rsc: Option<usize>,
    node: Option<usize>,
    force: bool,
}

impl CommandContext<'_> {
    fn rsc(&self) -> Result<usize, ToolError> {
        self.rsc.ok_or(ToolError::new(exit::USAGE, "Must supply a resource ID with -r/--resource"))
    }

    /// A resource's original configuration, which may use an older schema.
    fn element(&self, id: &str) -> Option<Node<'_>> {
        let resources = cib_model::section(self.cluster.doc.root(), "resources")?;
        resources.descendants().find(|n| n.attr("id") == Some(id))
    }

    /// The resources that the name matches. The plain name of a cloned resource matches all its instances.
    fn instances(&self) -> Vec<usize> {
        let Some(at) = self.rsc else { return Vec::new() };
        let rsc = self.cluster.rsc(at);
        if *rsc.id == *self.name {
            return vec![at];
        }
        let all = self.cluster.view.resources.iter().enumerate();
        all.filter(|(_, other)| other.def.id == rsc.def.id).map(|(ix, _)| ix).collect()
    }

    /// The instance on the given node (default: local), or else the first instance.
    fn instance_here(&self) -> Result<usize, ToolError> {
        self.here(&self.instances()).map_or_else(|| self.rsc(), Ok)
    }

    /// The instance that is active on the given node (default: local).
    fn here(&self, instances: &[usize]) -> Option<usize> {
        if instances.len() < 2 {
            return None;
        }
        let name = self.node_name().unwrap_or_else(admin_base::nvattrs::local_node);
        let is_there = |node: &usize| self.cluster.node(*node).name.eq_ignore_ascii_case(&name);
        instances.iter().copied().find(|ix| self.cluster.rsc(*ix).nodes.iter().any(is_there))
    }

    /// Applies these changes atomically.
    fn commit(&mut self, steps: Vec<Operation>) -> Result<(), ToolError> {
        self.cib.apply_all(steps, false).map_err(refused)
    }

    fn node_name(&self) -> Option<String> {
        self.node.map(|n| self.cluster.node(n).name.to_string())
    }
}

/// The resource name used by agents and the history: anonymous instances have no number.
fn agent_name(rsc: &RscView) -> &str {
    rsc.history_id.as_deref().unwrap_or(&rsc.shown_id)
}

fn refused(error: StoreError) -> ToolError {
    ToolError::silent(error.exit_code())
}

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> i32 {
    result_of(perform(given, out), out)
}

fn result_of(done: Result<(), ToolError>, out: &mut Out) -> i32 {
    match done {
        Ok(()) => exit::OK,
        Err(ToolError { exit: exit::USAGE, text }) => {
            out.fail(&text);
            exit::USAGE
        }
        Err(ToolError { exit: code, text }) => {
            let what = format!("Error performing operation: {}", exit::exit_text(code));
            out.fail(&if text.is_empty() { what } else { format!("{text}\n{what}") });
            code
        }
    }
}

fn usage<T>(text: &str) -> Result<T, ToolError> {
    Err(ToolError::new(exit::USAGE, text))
}

fn perform(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    let names: Vec<&'static str> = COMMANDS.iter().chain(&MORE).map(|c| c.option).collect();
    let chosen = given.last_of(&names).unwrap_or("list");
    let command = COMMANDS.iter().chain(&MORE).find(|c| c.option == chosen);
    let Some(command) = command else { return usage("No command specified") };
    let agent = ["class", "agent", "provider"].iter().any(|o| given.has(o));
    let runs = command.option.starts_with("force-") || command.option == "validate";
    if agent && given.has("resource") {
        return usage("--class, --agent, and --provider cannot be used with -r/--resource");
    }
    if agent && !runs {
        let text =
            "--class, --agent, and --provider can only be used with --validate and --force-*";
        return usage(text);
    }
    if given.has("expired") && command.option != "clear" {
        return usage("--expired requires --clear or -U");
    }
    let overrides = runs || matches!(command.option, "digests" | "restart");
    if !given.rest.is_empty() && !overrides {
        let count = given.rest.len();
        let mut text = "non-option ARGV-elements:".to_string();
        for (ix, arg) in given.rest.iter().enumerate() {
            text.push_str(&format!("\n[{} of {count}] {arg}", ix + 1));
        }
        return usage(&text);
    }
    match command.option {
        "list-options" => return list_options(given, out),
        "list-standards"
        | "list-ocf-providers"
        | "list-agents"
        | "list-ocf-alternatives"
        | "show-metadata" => return agents::list(command.option, given, out),
        option if agent => return execute::given(option, given, out),
        _ => {}
    }
    if command.resource && !given.has("resource") && !given.has("expired") {
        return usage("Must supply a resource ID with -r/--resource");
    }
    let node = given.get("node");
    if command.node && node.is_none() {
        return usage("Must supply a node name with -N/--node");
    }
    let (cib, cluster) = open(given, command, out)?;
    let node = match node {
        None => None,
        Some(name) => {
            let named = |n: &crm_scheduler::overview::NodeView| n.name.eq_ignore_ascii_case(name);
            let found = cluster.view.nodes.iter().position(named);
            Some(found.ok_or(ToolError::new(exit::NOSUCH, format!("Node '{name}' not found")))?)
        }
    };
    let name = given.get("resource").unwrap_or_default().to_string();
    let mut rsc = None;
    if command.find && !name.is_empty() {
        let found = cluster.find(&name);
        let at =
            found.ok_or(ToolError::new(exit::NOSUCH, format!("Resource '{name}' not found")))?;
        let parent = cluster.rsc(at).parent;
        let instance =
            parent.is_some_and(|p| cluster.rsc(p).def.kind == cib_model::ResourceKind::Clone);
        if command.whole && instance && name.contains(':') {
            let text = format!("Cannot operate on clone resource instance '{name}'");
            return Err(ToolError::new(exit::INVALID_PARAM, text));
        }
        rsc = Some(at);
    }
    let force = given.has("force");
    let mut work = CommandContext { given, cib, cluster, name, rsc, node, force };
    dispatch(command.option, &mut work, out)
}

/// The CIB to change, and the state of the cluster. `--xml-file` only replaces the latter.
fn open(
    given: &ParsedArgs,
    command: &Command,
    out: &mut Out,
) -> Result<(Box<dyn Cib>, Cluster), ToolError> {
    let connected = || {
        connect().map_err(|e| {
            let text = format!("Could not connect to the CIB: {}", e.kind.text());
            ToolError::new(e.exit_code(), text)
        })
    };
    let file = given.get("xml-file");
    let mut cib: Box<dyn Cib> = match file {
        Some(path) => Box::new(FileCib::open(path, admin_base::cib::user()).map_err(|e| {
            ToolError::new(exit::CONFIG, format!("Could not read {path}: {}", e.detail))
        })?),
        None => connected()?,
    };
    let cluster = Cluster::load(cib.as_mut()).map_err(|e| {
        out.error(&format!("Could not obtain the current CIB: {}", e.kind.text()));
        refused(e)
    })?;
    if file.is_some() && CHANGING.contains(&command.option) {
        cib = connected()?;
    }
    Ok((cib, cluster))
}

fn dispatch(command: &str, work: &mut CommandContext<'_>, out: &mut Out) -> Result<(), ToolError> {
    match command {
        "list" => {
            list(work, out);
            Ok(())
        }
        "list-raw" => report::names(work, out),
        "list-operations" => report::operations(work, true, out),
        "list-all-operations" => report::operations(work, false, out),
        "query-xml" => report::config(work, true, out),
        "query-xml-raw" => report::config(work, false, out),
        "locate" => report::locate(work, out),
        "digests" => report::digests(work, out),
        "why" => check::why(work, out),
        "constraints" => constraints::list(work, false, out),
        "stack" => constraints::list(work, true, out),
        "get-parameter" => params::get(work, out),
        "set-parameter" => params::set(work, out),
        "delete-parameter" => params::delete(work, out),
        "move" => place::move_to(work, out),
        "ban" => place::ban(work, out),
        "clear" => place::clear(work, out),
        "delete" => delete(work),
        "get-property" => params::get_property(work, out),
        "set-property" => params::set_property(work),
        "list-cts" => {
            report::for_cts(&work.cluster, out);
            Ok(())
        }
        "restart" => restart::run(work, out),
        "cleanup" | "refresh" | "fail" | "wait" => maintain::run(command, work, out),
        _ => execute::configured(command, work, out),
    }
}

fn list(work: &CommandContext<'_>, out: &mut Out) {
    let show = Show { inactive: true, pending: true, ..Show::default() };
    if out.is_xml() {
        let found = work.cluster.resources_xml(Selection::all(show));
        out.xml(found.unwrap_or(Element::new("resources")));
    } else {
        work.cluster.print_resources(Selection::all(show), out);
    }
}

fn list_options(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    let kind = match given.get("list-options") {
        Some("fencing") => crate::options::Kind::Fencing,
        Some("primitive") => crate::options::Kind::Primitive,
        _ => {
            // Report in plain text, like any option parsing error.
            *out = Out::plain("crm_resource");
            return usage("Error parsing option --list-options");
        }
    };
    crate::options::list(kind, given.has("all"), out);
    Ok(())
}

fn delete(work: &mut CommandContext<'_>) -> Result<(), ToolError> {
    let Some(kind) = work.given.get("resource-type") else {
        return usage("You need to specify a resource type with -t");
    };
    let xml = Doc::with_attrs(kind, &[("id", &work.name)]).to_compact_xml();
    work.cib.delete("resources", xml).map_err(|e| {
        let text = format!("Could not delete resource {}: {}", work.name, e.kind.text());
        ToolError::new(e.exit_code(), text)
    })
}
