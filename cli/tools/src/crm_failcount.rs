//! `crm_failcount`: reads and clears the fail count of a resource on a node.

use admin_base::connect::connect;
use admin_base::error::ToolError;
use admin_base::exit;
use admin_base::nvattrs::{self, Place};

use crate::args::{Opt, ParsedArgs, Value, flag, opt, value};
use crate::output::Out;

pub(crate) const OPTIONS: &[Opt] = &[
    flag("query", 'G', "Print the fail count"),
    flag("delete", 'D', "Clear the failures"),
    value("resource", 'r', "Resource to operate on"),
    value("node", 'N', "Node to operate on (default: the local node)"),
    value("operation", 'n', "Select only failures of this operation"),
    value("interval", 'I', "Select only failures of the operation with this interval"),
    flag("get-value", ' ', "").alias("query"),
    flag("delete-attr", ' ', "").alias("delete"),
    value("resource-id", ' ', "").alias("resource"),
    value("uname", 'U', "").alias("node"),
    value("attr-value", 'v', ""),
    value("attr-id", 'i', "").idle("fail counts are selected by resource and operation"),
    value("lifetime", 'l', "").idle("fail counts always last until the node leaves"),
    opt("quiet", 'Q', Value::No, ""),
];

/// Whether to clear the failures; `None` if no command is given. Old scripts clear them by setting the count
/// to 0.
fn clears(given: &ParsedArgs, out: &mut Out) -> Option<bool> {
    let mut clears = None;
    for option in given.iter() {
        match option {
            ("query", _) => clears = Some(false),
            ("delete", _) | ("attr-value", Some("0")) => clears = Some(true),
            ("attr-value", _) => {
                out.fail("warning: --attr-value has no effect: a fail count can only be set to 0");
            }
            _ => {}
        }
    }
    clears
}

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> i32 {
    let Some(resource) = given.get("resource") else {
        out.fail("resource name required");
        return exit::USAGE;
    };
    let clears = clears(given, out);
    if clears.is_none() && given.has("attr-value") {
        out.fail("must specify a command: --query or --delete");
        return exit::USAGE;
    }
    let node = given.get("node").map(str::to_string).unwrap_or_else(nvattrs::local_node);
    let operation = given.get("operation");
    if clears == Some(true) {
        let mut args = vec![
            "--cleanup".to_string(),
            format!("--resource={resource}"),
            format!("--node={node}"),
        ];
        args.extend(operation.map(|o| format!("--operation={o}")));
        args.extend(given.get("interval").map(|i| format!("--interval={i}")));
        args.extend(out.quiet.then(|| "--quiet".to_owned()));
        return crate::run("crm_resource", &args);
    }
    match fail_count(&node, resource, operation, given.get("interval")) {
        Ok(count) => {
            if out.quiet {
                out.line(&count);
            } else {
                let interval = cib_model::parse_interval_ms(given.get("interval"));
                let of = operation.map(|op| format!("#{op}_{interval}"));
                let of = of.unwrap_or_default();
                out.line(&format!("scope=status  name=fail-count-{resource}{of} value={count}"));
            }
            exit::OK
        }
        Err(error) => out.status(Err(error)),
    }
}

/// A resource's total fail count on a node, as text; INFINITY if any term is.
fn fail_count(
    node: &str,
    resource: &str,
    operation: Option<&str>,
    interval: Option<&str>,
) -> Result<String, ToolError> {
    let mut cib = connect()?;
    let (id, remote) = nvattrs::node_id(cib.as_mut(), node)?;
    let place = Place { section: "status".into(), node: Some(id), remote, ..Place::default() };
    let prefix = format!("fail-count-{resource}");
    let suffix = operation.map(|o| {
        let ms = cib_model::parse_interval_ms(Some(interval.unwrap_or("0")));
        format!("#{o}_{ms}")
    });
    let pairs = nvattrs::find(cib.as_mut(), &place, None, None).unwrap_or_default();
    let mut sum = 0;
    for pair in pairs {
        let Some(rest) = pair.name.strip_prefix(&prefix) else { continue };
        let counts = rest.is_empty() || rest.starts_with('#');
        if counts && suffix.as_ref().is_none_or(|s| rest == s) {
            sum = cib_model::add_scores(sum, cib_model::parse_score(&pair.value).unwrap_or(0));
        }
    }
    Ok(cib_model::readable_score(sum))
}
