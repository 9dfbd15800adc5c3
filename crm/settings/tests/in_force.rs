//! No setting may be silently ignored. Each one is either read by the running cluster or listed in the table
//! with the reason why it has no effect, which produces a warning. This test checks the table against the
//! source code.

#![allow(clippy::disallowed_methods, reason = "reads the sources")]

use std::fs;
use std::path::{Path, PathBuf};

use crm_settings::{all, find};

/// The crates of the running cluster that read settings.
const PARTS: [&str; 18] = [
    "cib/model",
    "cib/store",
    "crm/controller",
    "crm/daemon",
    "crm/executor",
    "crm/fencer",
    "crm/health",
    "crm/logging",
    "crm/node",
    "crm/runner",
    "crm/scheduler",
    "crm/tls",
    "membership/clients",
    "membership/conf",
    "membership/quorum",
    "membership/totem",
    "membership/transport",
    "membership/witness",
];

/// Files that only define the tables.
const TABLES: [&str; 2] = ["model/src/settings.rs", "keys/table.rs"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn read(path: &Path, into: &mut String) {
    if path.is_dir() {
        let entries = fs::read_dir(path)
            .expect("it can be listed")
            .map(|entry| entry.expect("it can be listed").path());
        return entries.for_each(|entry| read(&entry, into));
    }
    let is_test = path.ends_with("tests.rs");
    if is_test || TABLES.iter().any(|table| path.ends_with(table)) {
        return;
    }
    let text = fs::read_to_string(path).expect("sources are text");
    let code = text.split("#[cfg(test)]\nmod ").next().unwrap_or_default();
    // The options table shares a file with functions that read some of the options.
    let (before, table) = code.split_once("pub const OPTIONS").unwrap_or((code, ""));
    let code = [before, table.split_once("\n];").map_or("", |(_, after)| after)].concat();
    into.extend(code.lines().filter(|line| !line.trim().starts_with("//")).flat_map(|l| [l, "\n"]));
}

/// The code of these crates, without comments and tests.
fn code(crates: &[&str]) -> String {
    let mut code = String::new();
    crates.iter().for_each(|name| read(&root().join(name).join("src"), &mut code));
    assert!(code.len() > 1000, "no sources found");
    code
}

#[test]
fn every_effective_setting_is_read() {
    let mut code = code(&PARTS);
    // The rest of that crate only displays settings.
    read(&root().join("crm/health/src/failover"), &mut code);

    let is_read = |name: &str| {
        let key = name.rsplit('.').next().unwrap_or(name);
        // Per-action parameter names of a device are built at runtime.
        let per_action = key.strip_prefix("pcmk_").and_then(|rest| rest.split_once('_'));
        let per_action = per_action.map(|(_, what)| format!("pcmk_{{action}}_{what}\""));
        // Node address keys are built at runtime too.
        let address = key.starts_with("ring") && code.contains("\"ring{link}_addr\"");
        address
            || code.contains(&format!("\"{key}\""))
            || per_action.is_some_and(|pattern| code.contains(&pattern))
    };
    let unread: Vec<String> = all()
        .into_iter()
        .filter(|s| s.idle.is_none() && !is_read(&s.name))
        .map(|s| s.name)
        .collect();
    assert_eq!(unread, [""; 0], "nobody reads these: give the reason in the table, with `idle`");
}

#[test]
fn every_setting_that_is_read_is_in_the_table() {
    let code = code(&["crm/controller", "crm/fencer", "crm/node", "crm/scheduler"]);
    let calls = ["flag(\"", "duration_ms(\"", "options.get(\"", "meta.get(\"", "param(\"pcmk"];
    let names = calls.iter().flat_map(|call| {
        let name = call.split_once('"').map_or("", |(_, start)| start);
        code.split(call)
            .skip(1)
            .map(move |rest| format!("{name}{}", rest.split('"').next().unwrap_or_default()))
    });
    // Meta-attributes that the cluster adds to its own actions.
    let own = |name: &String| {
        let added = name.contains('_') && !name.starts_with("pcmk_");
        added || ["clone", "external-ip"].contains(&name.as_str())
    };
    let unknown: Vec<String> = names.filter(|name| !own(name) && find(name).is_empty()).collect();
    assert_eq!(unknown, [""; 0], "these are read, but not described");
}

#[test]
fn every_attribute_of_the_schema_is_read_or_has_a_reason_not_to_be() {
    let code = code(&PARTS);
    let grammar = fs::read_to_string(root().join("cib/schema/src/cib.grammar")).unwrap();
    let attributes = grammar.lines().filter_map(|line| line.trim().strip_prefix("attr "));
    let names = attributes.filter_map(|rest| rest.split(' ').next());
    let idle = |name: &str| {
        cib_model::IDLE_ATTRIBUTES.iter().any(|(idle, _)| *idle == name)
            || find(name).iter().any(|setting| setting.idle.is_some())
    };
    let unread: Vec<&str> =
        names.filter(|name| !code.contains(&format!("\"{name}\"")) && !idle(name)).collect();
    assert_eq!(unread, [""; 0], "users can set these, and nobody reads them");
}
