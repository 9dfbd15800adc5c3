//! `crm_attribute`: cluster options and node attributes.

use admin_base::cib::{Cib, env};
use admin_base::connect::connect;
use admin_base::error::ToolError;
use admin_base::exit;
use admin_base::live;
use admin_base::nvattrs::{self, Failure, Pair, Place};
use cib_store::ErrorKind;
use regex::Regex;

use crate::args::{Opt, ParsedArgs, Value, flag, opt, value};
use crate::common::{cib_error, usage};
use crate::output::{Element, Out};

pub(crate) const OPTIONS: &[Opt] = &[
    value("name", 'n', "Name of the attribute or option"),
    value("pattern", 'P', "Select all node attributes whose name matches this regular expression"),
    opt("promotion", 'p', Value::Optional, "Operate on a resource's promotion score"),
    value("id", 'i', "Id of the nvpair"),
    value("set-name", 's', "Id of the attribute set"),
    flag("delete", 'D', "Delete the attribute or option"),
    flag("query", 'G', "Print the current value"),
    value("update", 'v', "Set the attribute or option to this value"),
    value("default", 'd', "Value to print if none is set"),
    value("lifetime", 'l', "Attribute lifetime: forever or reboot"),
    value("node", 'N', "Node to operate on"),
    value("type", 't', "Section: crm_config, nodes, status, rsc_defaults, op_defaults, tickets"),
    flag("utilization", 'z', "Operate on a utilization attribute"),
    flag("score", ' ', "Evaluate values such as value++ as arithmetic expressions").implied(
        "such values \
        are always evaluated",
    ),
    value("list-options", 'L', "List all options of this type (cluster)"),
    flag("all", 'a', "With --list-options: include advanced options"),
    value("wait", 'W', "Wait mode: no, local or cluster")
        .implied("a change is acknowledged only when all members are guaranteed to apply it"),
    value("attr-name", ' ', "").alias("name"),
    value("attr-value", ' ', "").alias("update"),
    value("attr-id", ' ', "").alias("id"),
    // Pacemaker requires a value but ignores it.
    opt("delete-attr", ' ', Value::Optional, "").alias("delete"),
    flag("get-value", ' ', "").alias("query"),
    value("node-uname", 'U', "").alias("node"),
    opt("quiet", 'Q', Value::No, ""),
    flag("inhibit-policy-engine", '!', "").idle("the cluster reacts to every change"),
];

#[derive(Clone, Debug)]
enum Command {
    Query,
    Update(String),
    Delete,
}

struct Job {
    command: Command,
    place: Place,
    /// The section's name in the output.
    scope: String,
    uname: Option<String>,
    id: Option<String>,
    name: Option<String>,
    pattern: Option<Regex>,
    default: Option<String>,
}

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    if let Some(kind) = given.get("list-options") {
        if kind != "cluster" {
            let text = format!("Invalid --list-options value '{kind}'. Allowed values: cluster");
            return Err(usage(text));
        }
        crate::options::list(crate::options::Kind::Cluster, given.has("all"), out);
        return Ok(());
    }
    if let Some(value) = given.get("delete") {
        out.fail(&format!("warning: '{value}' has no effect: --name selects what to delete"));
    }
    let command = match given.last_of(&["delete", "query", "update"]) {
        Some("delete") => Command::Delete,
        Some("update") => Command::Update(given.get("update").unwrap_or_default().into()),
        _ => Command::Query,
    };
    let mut name = None;
    let mut promotion = false;
    for (option, value) in given.iter() {
        match option {
            "name" => {
                promotion = false;
                name = value.map(str::to_string);
            }
            "promotion" => {
                promotion = true;
                let resource = value.filter(|v| !v.is_empty()).map(str::to_string);
                let resource = resource.or_else(|| env("OCF_RESOURCE_INSTANCE"));
                name = resource.map(|r| format!("master-{r}"));
            }
            _ => {}
        }
    }
    if promotion && name.is_none() {
        let text = "-p/--promotion must be called from an OCF resource agent or with a resource \
                    ID specified";
        return Err(usage(text));
    }
    let mut cib = connect().map_err(cib_error("Could not connect to the CIB"))?;
    let job = prepare(given, cib.as_mut(), command, name, promotion)?;
    if job.scope == "status" && cib.is_live() && !matches!(job.command, Command::Query) {
        return update_live(&job);
    }
    let result = match &job.command {
        Command::Query => query(&job, cib.as_mut(), out),
        Command::Update(value) => update(&job, value, cib.as_mut(), out),
        Command::Delete => delete(&job, cib.as_mut(), out),
    };
    result.map_err(|failure| explain(failure, &job, out))
}

fn explain(failure: Failure, job: &Job, out: &mut Out) -> ToolError {
    match failure {
        Failure::Several(pairs) => {
            show_several(&pairs, job.name.as_deref().unwrap_or_default(), out);
            let text = "Please choose from one of the matches below and supply the 'id' with \
                        --attr-id";
            ToolError::new(exit::MULTIPLE, text)
        }
        Failure::Cib(error) => cib_error("Error performing operation")(error),
    }
}

pub(crate) fn show_several(pairs: &[Pair], name: &str, out: &mut Out) {
    out.line(&format!("Multiple attributes match name={name}"));
    for pair in pairs {
        out.line(&format!("  Value: {} \t(id={})", pair.value, pair.id));
    }
}

fn prepare(
    given: &ParsedArgs,
    cib: &mut dyn Cib,
    command: Command,
    name: Option<String>,
    promotion: bool,
) -> Result<Job, ToolError> {
    let mut uname = given.get("node").map(str::to_string);
    let utilization = given.has("utilization");
    let kind = given.last_of(&["type", "lifetime", "utilization"]);
    let section = match kind {
        Some("utilization") => "nodes",
        Some(which) => match given.get(which).unwrap_or_default() {
            lifetime if lifetime.eq_ignore_ascii_case("reboot") => "status",
            lifetime if lifetime.eq_ignore_ascii_case("forever") => "nodes",
            other => other,
        },
        None if promotion => "status",
        None if uname.is_some() => "nodes",
        None => "crm_config",
    };
    let mut place = Place {
        section: section.to_string(),
        set_name: given.get("set-name").map(str::to_string),
        set_type: utilization.then(|| "utilization".to_string()),
        ..Place::default()
    };
    if !matches!(section, "crm_config" | "tickets" | "rsc_defaults" | "op_defaults") {
        let target = match uname.as_deref() {
            Some("auto" | "localhost") | None => {
                nvattrs::node_of_agent().unwrap_or_else(nvattrs::local_node)
            }
            Some(name) => name.to_string(),
        };
        let (id, remote) = nvattrs::node_id(cib, &target).map_err(|e| match e.kind {
            ErrorKind::NoSuchItem => {
                ToolError::new(exit::NOSUCH, format!("Could not map name={target} to a UUID"))
            }
            _ => ToolError::new(e.exit_code(), format!("Could not map name={target} to a UUID")),
        })?;
        (place.node, place.remote) = (Some(id), remote);
        uname = Some(target);
    }
    let pattern = match given.get("pattern") {
        None => None,
        Some(_) if name.is_some() => {
            let text = "Error: --name and --pattern cannot be used at the same time";
            return Err(usage(text));
        }
        Some(text) => {
            Some(Regex::new(text).map_err(|e| usage(format!("Invalid regular expression: {e}")))?)
        }
    };
    if name.is_none() && pattern.is_none() {
        let what = match command {
            Command::Delete => "delete",
            Command::Update(_) => "update",
            Command::Query => "",
        };
        if !what.is_empty() {
            let text = format!("Error: must specify attribute name or pattern to {what}");
            return Err(usage(text));
        }
    }
    Ok(Job {
        command,
        scope: section.to_string(),
        place,
        uname,
        id: given.get("id").map(str::to_string),
        name,
        pattern,
        default: given.get("default").map(str::to_string),
    })
}

/// The transient attributes of a running cluster are kept by the attribute manager.
fn update_live(job: &Job) -> Result<(), ToolError> {
    let node = job.uname.clone().unwrap_or_default();
    let value = match &job.command {
        Command::Update(value) => Some(value.clone()),
        _ => None,
    };
    let mut names = Vec::new();
    match &job.pattern {
        None => names.extend(job.name.clone()),
        Some(pattern) => {
            let request =
                crm_api::Request::QueryAttributes { name: None, node: Some(node.clone()) };
            if let crm_api::Response::Attributes(all) = live::ask(&request)? {
                names.extend(all.into_iter().map(|a| a.0).filter(|n| pattern.is_match(n)));
            }
        }
    }
    let updates =
        names.into_iter().map(|name| crate::attrd_updater::change(name, &node, value.clone()));
    live::ask(&crm_api::Request::UpdateAttributes(updates.collect())).map(|_| ())
}

fn show(job: &Job, pair: &Pair, out: &mut Out) {
    if out.quiet {
        out.value(&pair.value);
    } else {
        let id = job.id.as_ref().map(|id| format!(" id={id}")).unwrap_or_default();
        out.line(&format!("scope={}{id} name={} value={}", job.scope, pair.name, pair.value));
    }
    let element = Element::new("attribute").attr("name", &pair.name).attr("value", &pair.value);
    out.xml(element.maybe("id", job.id.as_ref()).attr("scope", &job.scope));
}

fn query(job: &Job, cib: &mut dyn Cib, out: &mut Out) -> Result<(), Failure> {
    let (id, name) = match &job.pattern {
        Some(_) => (None, None),
        None => (job.id.as_deref(), job.name.as_deref()),
    };
    let pairs = match nvattrs::find(cib, &job.place, id, name) {
        Ok(pairs) => pairs,
        Err(error) if error.kind == ErrorKind::NoSuchItem && job.default.is_some() => {
            let value = job.default.clone().unwrap_or_default();
            let name = job.name.clone().unwrap_or_default();
            show(job, &Pair { id: String::new(), name, value }, out);
            return Ok(());
        }
        Err(error) => return Err(error.into()),
    };
    let wanted = |p: &&Pair| job.pattern.as_ref().is_none_or(|r| r.is_match(&p.name));
    let mut any = false;
    for pair in pairs.iter().filter(wanted) {
        any = true;
        show(job, pair, out);
    }
    if any { Ok(()) } else { Err(ErrorKind::NoSuchItem.into()) }
}

/// The names that the command refers to.
fn names(job: &Job, cib: &mut dyn Cib) -> Result<Vec<Option<String>>, Failure> {
    let Some(pattern) = &job.pattern else { return Ok(vec![job.name.clone()]) };
    let pairs = nvattrs::find(cib, &job.place, None, None)?;
    let names = pairs.into_iter().map(|p| p.name).filter(|n| pattern.is_match(n));
    Ok(names.map(Some).collect())
}

fn update(job: &Job, value: &str, cib: &mut dyn Cib, out: &mut Out) -> Result<(), Failure> {
    let names = names(job, cib)?;
    let (place, id) = (&job.place, job.id.as_deref());
    let steps = names.iter().map(|name| nvattrs::setting(cib, place, id, name.as_deref(), value));
    let steps: Result<Vec<_>, Failure> = steps.collect();
    let result = steps.and_then(|steps| Ok(cib.apply_all(steps, false)?));
    // Without permission to read, nothing is reported about missing values.
    if let Err(Failure::Cib(error)) = &result
        && nvattrs::find(cib, place, None, None)
            .err()
            .is_none_or(|e| e.kind == ErrorKind::NoSuchItem)
    {
        let names: Vec<&str> = names.iter().flatten().map(String::as_str).collect();
        out.error(&format!(
            "Error setting {}={value} (section={}, set={}): {}",
            names.join(","),
            job.scope,
            place.set_name.as_deref().unwrap_or("<null>"),
            error.kind.text()
        ));
    }
    result
}

fn delete(job: &Job, cib: &mut dyn Cib, out: &mut Out) -> Result<(), Failure> {
    let names = match names(job, cib) {
        Err(Failure::Cib(e)) if e.kind == ErrorKind::NoSuchItem => return Ok(()),
        other => other?,
    };
    let (mut steps, mut lines) = (Vec::new(), Vec::new());
    for name in names {
        match nvattrs::deletion(cib, &job.place, job.id.as_deref(), name.as_deref()) {
            Ok((step, found)) => {
                steps.push(step);
                let kind = if job.place.node.is_some() { "attribute" } else { "option" };
                let set = job.place.set_name.as_ref().map(|s| format!(" set={s}"));
                let named = name.as_ref().map(|n| format!(" name={n}"));
                lines.push(format!(
                    "Deleted {} {kind}: id={}{}{}",
                    job.scope,
                    found.as_deref().unwrap_or("(null)"),
                    set.unwrap_or_default(),
                    named.unwrap_or_default()
                ));
            }
            // Deleting something that does not exist succeeds.
            Err(Failure::Cib(e)) if e.kind == ErrorKind::NoSuchItem => {}
            Err(failure) => return Err(failure),
        }
    }
    cib.apply_all(steps, false)?;
    lines.iter().for_each(|line| out.line(line));
    Ok(())
}

/// Runs `crm_attribute` with these arguments.
pub(crate) fn as_attribute(args: &[&str], out: &mut Out) -> i32 {
    let args: Vec<String> = args.iter().map(|a| a.to_string()).collect();
    let done = crate::args::parse(OPTIONS, &args).map_err(usage).and_then(|given| run(&given, out));
    out.status(done.map(|()| exit::OK))
}
