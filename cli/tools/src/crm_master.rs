//! `crm_master`: `crm_attribute` for promotion scores.

use crate::args::{Opt, ParsedArgs, Value, flag, opt, value};
use crate::crm_attribute::as_attribute;
use crate::output::Out;

pub(crate) const OPTIONS: &[Opt] = &[
    value("resource", 'r', "Resource to operate on (default: the calling agent's resource)"),
    flag("query", 'G', "Print the promotion score"),
    value("update", 'v', "Set the promotion score"),
    flag("delete", 'D', "Delete the promotion score"),
    value("lifetime", 'l', "Score lifetime: forever (the default) or reboot"),
    value("node", 'N', "Node to operate on (default: the local node)"),
    value("id", 'i', "Id of the nvpair"),
    flag("get-value", ' ', "").alias("query"),
    value("attr-value", ' ', "").alias("update"),
    flag("delete-attr", ' ', "").alias("delete"),
    value("attr-id", ' ', "").alias("id"),
    value("uname", 'U', "").alias("node"),
    opt("quiet", 'Q', Value::No, ""),
];

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> i32 {
    let mut args = vec!["-p"];
    args.extend(given.get("resource"));
    // Agents always specify the lifetime; manually set scores default to permanent.
    args.extend(["-l", given.get("lifetime").unwrap_or("forever")]);
    for (name, letter) in [("node", "-N"), ("id", "-i"), ("update", "-v")] {
        if let Some(value) = given.get(name) {
            args.extend([letter, value]);
        }
    }
    match given.last_of(&["query", "update", "delete"]) {
        Some("query") => args.push("-G"),
        Some("delete") => args.push("-D"),
        _ => {}
    }
    as_attribute(&args, out)
}
