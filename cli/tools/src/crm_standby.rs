//! `crm_standby`: `crm_attribute` for the node attribute `standby`.

use admin_base::connect::connect;
use admin_base::exit;
use admin_base::nvattrs::{self, Place};

use crate::args::{Opt, ParsedArgs, Value, flag, opt, value};
use crate::crm_attribute::as_attribute;
use crate::output::Out;

pub(crate) const OPTIONS: &[Opt] = &[
    flag("query", 'G', "Print whether the node is in standby"),
    value("update", 'v', "Set standby to on or off"),
    flag("delete", 'D', "Delete the setting"),
    value("node", 'N', "Node to operate on (default: the local node)"),
    value("lifetime", 'l', "Lifetime of the setting: forever or reboot"),
    value("id", 'i', "Id of the nvpair"),
    flag("get-value", ' ', "").alias("query"),
    value("attr-value", ' ', "").alias("update"),
    flag("delete-attr", ' ', "").alias("delete"),
    value("attr-id", ' ', "").alias("id"),
    value("uname", 'U', "").alias("node"),
    opt("quiet", 'Q', Value::No, ""),
];

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> i32 {
    let node = given.get("node").map(str::to_string);
    let node = node.unwrap_or_else(nvattrs::local_node);
    let mut args = vec!["-N", &node, "-n", "standby"];
    if let Some(id) = given.get("id") {
        args.extend(["-i", id]);
    }
    let lifetime = given.get("lifetime");
    let command = given.last_of(&["query", "update", "delete"]).unwrap_or("query");
    match command {
        "update" => args.extend(["-v", given.get("update").unwrap_or_default()]),
        "delete" => args.push("-D"),
        _ => args.push("-G"),
    }
    let mut run = |more: &[&str]| as_attribute(&[&args[..], more].concat(), out);
    match (lifetime, command) {
        (Some(lifetime), _) => run(&["-l", lifetime]),
        (None, "delete") => {
            let (forever, reboot) = (run(&["-l", "forever"]), run(&["-l", "reboot"]));
            if forever != exit::OK { forever } else { reboot }
        }
        // Permanent values are shown before transient ones.
        (None, "query") if !has_permanent_value(&node) => run(&["-l", "reboot", "-d", "off"]),
        (None, _) => run(&["-l", "forever"]),
    }
}

fn has_permanent_value(node: &str) -> bool {
    let Ok(mut cib) = connect() else { return false };
    nvattrs::node_id(cib.as_mut(), node).is_ok_and(|(id, remote)| {
        let place = Place { section: "nodes".into(), node: Some(id), remote, ..Place::default() };
        nvattrs::find(cib.as_mut(), &place, None, Some("standby")).is_ok()
    })
}
