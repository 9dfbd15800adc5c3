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
    match (lifetime, command) {
        (Some(lifetime), _) => {
            args.extend(["-l", lifetime]);
            as_attribute(&args, out)
        }
        (None, "update") => {
            args.extend(["-l", "forever"]);
            as_attribute(&args, out)
        }
        (None, "delete") => {
            let forever = [&args[..], &["-l", "forever"]].concat();
            let reboot = [&args[..], &["-l", "reboot"]].concat();
            let first = as_attribute(&forever, out);
            let second = as_attribute(&reboot, out);
            if first != exit::OK { first } else { second }
        }
        (None, _) => {
            // Permanent values are shown before transient ones.
            let place = Place { section: "nodes".into(), ..Place::default() };
            let set = connect().ok().is_some_and(|mut cib| {
                nvattrs::node_id(cib.as_mut(), &node).is_ok_and(|(id, remote)| {
                    let place = Place { node: Some(id), remote, ..place };
                    nvattrs::find(cib.as_mut(), &place, None, Some("standby")).is_ok()
                })
            });
            if set {
                args.extend(["-l", "forever"]);
            } else {
                args.extend(["-l", "reboot", "-d", "off"]);
            }
            as_attribute(&args, out)
        }
    }
}
