//! Checks that the published schema of results mentions every verb, and that verbs, results and exit codes
//! match their snapshots (`tests/surface/README.md`).

use std::collections::BTreeSet;

use clap::Command;
use tests_surface::{Surface, check, of_command};

use crate::{command, outcome};

/// Verbs without a result; they reject `--json` if they print other output. Those with a dry run print the
/// preview.
const QUIET: &[&str] = &[
    "completion",
    "confirm",
    "daemon",
    "demo",
    "man",
    "quorum-dismiss-loss",
    "quorum-expect",
    "quorum-unblock",
    "remote",
    "sbd-watch",
    "secret-check",
    "secret-delete",
    "secret-set",
    "secret-stash",
    "secret-sync",
    "secret-unstash",
    "web",
    "witness",
];

/// The names of all verbs below a command, and whether they can be previewed.
fn verbs(at: &Command, path: &str, found: &mut Vec<(String, bool)>) {
    for verb in at.get_subcommands().filter(|verb| !verb.is_hide_set() && verb.get_name() != "help")
    {
        let name = format!("{path}{}", verb.get_name());
        if verb.has_subcommands() {
            verbs(verb, &format!("{name}-"), found);
        }
        if !verb.is_subcommand_required_set() {
            let can_preview = verb.get_arguments().any(|arg| arg.get_id() == "dry_run");
            found.push((name, can_preview));
        }
    }
}

fn schema() -> serde_json::Value {
    serde_json::from_str(include_str!("../../../manual/src/schema.json")).unwrap()
}

#[test]
fn the_schema_has_the_results_of_every_verb() {
    let schema = schema();
    let defined: BTreeSet<&str> =
        schema["$defs"].as_object().unwrap().keys().map(String::as_str).collect();
    let mut all = Vec::new();
    let mut grammar = command();
    grammar.build();
    verbs(&grammar, "", &mut all);
    let is_known = |name: &str| defined.contains(name) || QUIET.contains(&name);
    let unknown: Vec<&String> =
        all.iter().filter(|verb| !verb.1 && !is_known(&verb.0)).map(|verb| &verb.0).collect();
    let is_verb = |name: &str| all.iter().any(|verb| verb.0 == name);
    let is_type = |name: &str| name.starts_with(char::is_uppercase);
    let gone: Vec<&&str> =
        defined.iter().chain(QUIET).filter(|n| !is_type(n) && !is_verb(n)).collect();
    assert!(
        unknown.is_empty() && gone.is_empty(),
        "describe the output of these verbs in manual/src/schema.json, or add them here: {unknown:?}; \
         there are no such verbs: {gone:?}"
    );
}

#[test]
fn verb_surface_matches_its_snapshot() {
    check("verbs", &of_command(command()));
}

#[test]
fn exit_code_surface_matches_its_snapshot() {
    let mut surface = Surface::default();
    for (code, _) in outcome::STATUSES {
        surface.add(&format!("systole {code}"), "documented");
    }
    surface.add(&format!("systole {}", outcome::CHANGES_PENDING), "dry run found changes");
    surface.add(&format!("systole {}", outcome::DECLINED), "declined");
    for (code, name, _) in admin_base::exit::EXITS {
        surface.add(&format!("tools {name}"), code.to_string());
    }
    check("exit-codes", &surface);
}
