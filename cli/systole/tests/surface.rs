//! Tools, agents and exit codes match their snapshots; see `tests/surface/README.md`.

#![allow(clippy::unwrap_used)]

use std::process::{Command, Stdio};

use cib_xml::Doc;
use cli_tools::TABLE;
use cli_tools::args::{COMMON, Effect, Value};
use tests_surface::{Surface, check};

fn systole() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_systole"));
    command.env_clear().env("SYSTOLE_RUN_DIR", "/nonexistent").stdin(Stdio::null());
    command
}

fn output(args: &[&str]) -> String {
    let done = systole().args(args).output().unwrap();
    assert!(done.status.success(), "{args:?}: {}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8(done.stdout).unwrap()
}

#[test]
fn tool_surface_matches_its_snapshot() {
    let mut surface = Surface::default();
    output(&["--tool-names"]).lines().for_each(|name| surface.add(name, "program"));
    for tool in TABLE {
        if tool.accepts_positional {
            surface.add(tool.name, "takes arguments");
        }
        let mut seen = Vec::new();
        for option in tool.options.iter().chain(&COMMON) {
            let short = option.short.map(|letter| format!("-{letter}"));
            for name in short.into_iter().chain([format!("--{}", option.long)]) {
                // The parser uses the first option with a name.
                if seen.contains(&name) {
                    continue;
                }
                let item = &format!("{} {name}", tool.name);
                if option.value != Value::Required {
                    surface.add(item, "flag");
                }
                if option.value != Value::No {
                    surface.add(item, "any value");
                }
                if !matches!(option.effect, Effect::Idle(_)) {
                    surface.add(item, "effective");
                }
                if !name.starts_with("--") {
                    surface.add(item, format!("means --{}", option.long));
                }
                seen.push(name);
            }
        }
    }
    check("tools", &surface);
}

fn add_agent(surface: &mut Surface, agent: &str, metadata: &str) {
    // The parser does not accept a DOCTYPE.
    let metadata = Doc::parse(&metadata[metadata.find("<resource-agent").unwrap()..]).unwrap();
    surface.add(agent, "agent");
    for element in metadata.root().descendants() {
        let name = element.attr("name").unwrap_or_default();
        if element.name() == "action" {
            surface.add(&format!("{agent} action:{name}"), "action");
        } else if element.name() == "parameter" {
            let item = &format!("{agent} {name}");
            surface.input(item, element.attr("required") == Some("1"));
            let content = element.child("content").unwrap();
            surface.add(item, content.attr("type").unwrap());
            for option in content.children_named("option") {
                surface.add(item, format!("={}", option.attr("value").unwrap()));
            }
            // Such as `-a, --ip=[ip]`.
            let flags = element.child("getopt").and_then(|getopt| getopt.attr("mixed"));
            let flags = flags.unwrap_or_default().split([',', ' ', '=']);
            flags.filter(|word| word.starts_with('-')).for_each(|flag| surface.add(item, flag));
        }
    }
}

#[test]
fn agent_surface_matches_its_snapshot() {
    let mut surface = Surface::default();
    for name in resource_agents_agents::names() {
        let metadata = output(&["agent", name, "meta-data"]);
        add_agent(&mut surface, &format!("ocf:systole:{name}"), &metadata);
    }
    for name in output(&["--tool-names"]).lines().filter(|name| name.starts_with("fence_")) {
        add_agent(&mut surface, name, &output(&[name, "-o", "metadata"]));
    }
    check("agents", &surface);
}

const CIB: &str = r#"<cib validate-with="pacemaker-3.9" admin_epoch="0" epoch="1" num_updates="0">
    <configuration><crm_config><cluster_property_set id="options">
    <nvpair id="fencing" name="stonith-enabled" value="false"/></cluster_property_set></crm_config>
    <nodes><node id="1" uname="alpha"/></nodes>
    <resources><primitive id="db" class="ocf" provider="systole" type="dummy"/></resources>
    <constraints/></configuration><status/></cib>"#;

/// Commands that need no cluster, each of which starts with [`CIB`].
const COMMANDS: [&str; 16] = [
    "resource list",
    "resource list --no-such-flag",
    "resource list --file missing.xml",
    "resource show missing",
    "resource create db ocf:systole:dummy",
    "resource create web ocf:systole:missing",
    "resource disable db",
    "resource disable db --dry-run",
    "resource enable db --dry-run",
    "resource cleanup db",
    "node standby missing",
    "cibadmin --query --xpath //missing",
    "cibadmin --no-such-flag",
    "cibadmin --erase",
    "crm_attribute --query --name missing",
    "crm_resource --locate --resource missing",
];

#[test]
fn outcome_surface_matches_its_snapshot() {
    let mut surface = Surface::default();
    let directory = tempfile::tempdir().unwrap();
    for words in COMMANDS {
        std::fs::write(directory.path().join("cib.xml"), CIB).unwrap();
        let mut command = systole();
        command.args(words.split(' ')).env("CIB_file", "cib.xml").current_dir(directory.path());
        let code = command.output().unwrap().status.code().unwrap();
        surface.add(&format!("systole {words}"), format!("exits with {code}"));
    }
    check("outcomes", &surface);
}
