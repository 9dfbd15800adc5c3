//! The dependency rule of `ARCHITECTURE.md`, over `cargo metadata`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

/// Crates without clock, socket, file, environment or randomness of their own.
const PURE: [&str; 36] = [
    "application-workload",
    "cib-model",
    "cib-schema",
    "cib-store",
    "cib-xml",
    "common-disks",
    "common-text",
    "crm-alerts",
    "crm-api",
    "crm-attributes",
    "crm-controller",
    "crm-executor",
    "crm-fencer",
    "crm-graph",
    "crm-health",
    "crm-history",
    "crm-node",
    "crm-procedures",
    "crm-readiness",
    "crm-remote",
    "crm-scheduler",
    "crm-servers",
    "crm-service",
    "crm-settings",
    "database-replication",
    "database-workload",
    "volume-workload",
    "membership-api",
    "membership-base",
    "membership-conf",
    "membership-cpg",
    "membership-qdevice",
    "membership-quorum",
    "membership-synchrony",
    "membership-totem",
    "workloads-list",
];

/// External crates that pure crates may use: data and computation only.
const DATA: [&str; 23] = [
    "aes-gcm-siv",
    "bitflags",
    "bytes",
    "encoding_rs",
    "fixedbitset",
    "fnv",
    "http",
    "md-5",
    "memchr",
    "postcard",
    "quick-xml",
    "regex",
    "ring",
    "strum",
    "rustc-hash",
    "serde",
    "serde_bytes",
    "serde_json",
    "smallvec",
    "strsim",
    "thiserror",
    "utoipa",
    "zeroize",
];

const DRIVERS: [&str; 8] = [
    "crm-daemon",
    "crm-logging",
    "crm-runner",
    "crm-tls",
    "membership-clients",
    "membership-corosync",
    "membership-transport",
    "membership-witness",
];

/// The packages of the workspace.
fn packages() -> Vec<Value> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let output = Command::new(cargo)
        .args(["metadata", "--format-version", "1", "--offline", "--no-deps"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo can be run");
    let metadata: Value = serde_json::from_slice(&output.stdout).expect("cargo prints JSON");
    metadata["packages"].as_array().expect("there are packages").clone()
}

/// Normal dependencies of each crate of the workspace.
fn dependencies() -> BTreeMap<String, BTreeSet<String>> {
    let text = |v: &Value| v.as_str().expect("a name").to_owned();
    packages()
        .iter()
        .map(|p| {
            let normal = p["dependencies"].as_array().expect("a list");
            let normal = normal.iter().filter(|d| d["kind"].is_null());
            (text(&p["name"]), normal.map(|d| text(&d["name"])).collect())
        })
        .collect()
}

fn check(rule: &str, allowed: impl Fn(&str, &str) -> bool) {
    for (name, uses) in dependencies() {
        for used in uses {
            assert!(allowed(&name, &used), "{rule}: {name} must not depend on {used}");
        }
    }
}

#[test]
fn every_pure_crate_exists() {
    let all = dependencies();
    for name in PURE.iter().chain(&DRIVERS) {
        assert!(all.contains_key(*name), "{name} is listed but not in the workspace");
    }
}

#[test]
fn pure_crates_use_pure_crates_and_data_only() {
    check("rule 1", |name, used| {
        !PURE.contains(&name) || PURE.contains(&used) || DATA.contains(&used)
    });
}

#[test]
fn membership_does_not_depend_on_cib_or_crm() {
    check("rule 3", |name, used| {
        !name.starts_with("membership-") || !(used.starts_with("cib-") || used.starts_with("crm-"))
    });
}

#[test]
fn cib_does_not_depend_on_crm() {
    check("rule 2", |name, used| !name.starts_with("cib-") || !used.starts_with("crm-"));
}

/// Whether a crate is in the directory of a workload, or is the list of them.
fn belongs_to_workloads(name: &str) -> bool {
    let Some((house, _)) = name.split_once('-') else { return false };
    house == "workloads" || root().join("workloads").join(house).exists()
}

#[test]
fn the_core_does_not_depend_on_a_workload() {
    assert!(belongs_to_workloads("database-replication"));
    check("rule 13", |name, used| {
        let is_core = ["membership-", "cib-", "crm-"].iter().any(|house| name.starts_with(house));
        !is_core || !belongs_to_workloads(used)
    });
}

#[test]
fn every_workload_is_in_the_list() {
    let all = dependencies();
    for name in all.keys().filter(|name| name.ends_with("-workload")) {
        assert!(all["workloads-list"].contains(name), "add {name} to workloads/list");
    }
}

#[test]
fn the_core_does_not_use_the_terms_of_a_workload() {
    let core = ["crm-daemon", "crm-health", "crm-node", "crm-procedures", "crm-scheduler"];
    for file in core.into_iter().flat_map(sources) {
        let text = std::fs::read_to_string(&file).expect("sources are text").to_lowercase();
        for word in text.split(|c: char| !c.is_alphanumeric()) {
            let is_foreign = matches!(word, "postgres" | "postgresql" | "hba" | "wal" | "compose");
            assert!(
                !is_foreign,
                "{}: '{word}' belongs in the directory of its workload",
                file.display()
            );
        }
    }
}

/// What a workload needs from the administration layer is its input.
#[test]
fn workloads_do_not_depend_on_the_administration_layer() {
    check("rule 14", |name, used| !belongs_to_workloads(name) || !used.starts_with("admin-"));
}

/// The core asks `Engine` in `cib/model` instead.
#[test]
fn the_state_machines_and_drivers_do_not_name_a_container_engine() {
    let core = dependencies().into_keys().filter(|name| name.starts_with("crm-"));
    for file in core.flat_map(|name| sources(&name)).filter(|file| !file.ends_with("tests.rs")) {
        let text = std::fs::read_to_string(&file).expect("sources are text");
        let code = text.split("#[cfg(test)]").next().unwrap_or_default();
        let has_name = code.contains("\"podman\"") || code.contains("\"docker\"");
        assert!(!has_name, "{}: use cib_model::container::Engine", file.display());
    }
}

#[test]
fn agents_do_not_depend_on_crm() {
    check("rule 9", |name, used| {
        let is_agent = name.starts_with("fence-agents-") || name.starts_with("resource-agents-");
        !is_agent || !used.starts_with("crm-")
    });
}

#[test]
fn common_crates_depend_on_no_other_layer() {
    let workspace = dependencies();
    check("rule 12", |name, used| {
        !name.starts_with("common-") || used.starts_with("common-") || !workspace.contains_key(used)
    });
}

/// `cib-model` reads and writes CIBs for them.
#[test]
fn state_machines_above_the_cib_do_not_depend_on_xml() {
    let machines = ["crm-attributes", "crm-controller", "crm-executor", "crm-fencer"];
    check("rule 5", |name, used| !machines.contains(&name) || used != "cib-xml");
}

/// `crm-node` only stores and forwards documents.
#[test]
fn a_node_reads_no_attribute_of_a_document() {
    for file in sources("crm-node") {
        let text = std::fs::read_to_string(&file).expect("sources are text");
        assert!(!text.contains(".attr("), "{}", file.display());
    }
}

#[test]
fn the_controller_does_not_link_the_policy_engine() {
    check("rule 4", |name, used| {
        !matches!(name, "crm-controller" | "crm-node" | "crm-procedures")
            || !matches!(used, "crm-scheduler" | "crm-health")
    });
}

#[test]
fn agents_and_tools_do_not_link_the_daemon() {
    check("rule 6", |name, used| {
        let outside = name.starts_with("admin-")
            || name.starts_with("cli-")
            || name.starts_with("web-")
            || name.starts_with("application-")
            || name.starts_with("database-")
            || name.starts_with("volume-")
            || name.starts_with("fence-agents-")
            || name.starts_with("resource-agents-");
        name == "cli-systole" || !outside || !DRIVERS.contains(&used)
    });
}

/// Operations that a tool shares with another front end belong in `admin/`.
#[test]
fn only_the_binary_links_the_compatible_tools() {
    check("rule 9", |name, used| name == "cli-systole" || used != "cli-tools");
}

#[test]
fn the_administration_layer_does_not_depend_on_a_front_end() {
    check("rule 10", |name, used| {
        !name.starts_with("admin-") || !(used.starts_with("cli-") || used.starts_with("web-"))
    });
}

#[test]
fn the_database_does_not_depend_on_the_settings_of_the_cluster() {
    check("rule 11", |name, used| !name.starts_with("database-") || used != "crm-settings");
}

/// So that the privileged daemon has no HTTP stack, and the demo is built quickly.
#[test]
fn only_the_web_server_speaks_http() {
    check("rule 8", |name, used| {
        matches!(name, "web-server" | "tests-features")
            // The shared types carry their OpenAPI schemas.
            || (matches!(name, "admin-ops" | "crm-health" | "crm-service") && used == "utoipa")
            || !["axum", "hyper", "utoipa", "askama", "web-server"].contains(&used)
    });
}

#[test]
fn running_on_corosync_is_a_feature_that_can_be_left_out() {
    let mut users = Vec::new();
    for package in packages() {
        for used in package["dependencies"].as_array().expect("a list") {
            if used["name"] == "membership-corosync" {
                users.push(package["name"].clone());
                assert_eq!(used["optional"], true);
                assert_eq!(package["features"]["corosync"][0], "dep:membership-corosync");
                assert!(package["features"]["default"].is_null());
            }
        }
    }
    assert_eq!(users, ["crm-daemon"]);
}

#[test]
fn the_simulator_links_no_driver() {
    check("rule 7", |name, used| {
        name != "tests-sim" || !(DRIVERS.contains(&used) || used == "tokio")
    });
}

/// So that `cargo test -p CRATE -p tests-features` reuses the results of a workspace build.
#[test]
fn tests_features_has_the_external_dependencies_of_all_crates() {
    let external = |package: &Value| -> BTreeSet<String> {
        let all = package["dependencies"].as_array().expect("a list").iter();
        let used = all.filter(|d| d["path"].is_null() && d["optional"] == false);
        used.map(|d| d["name"].as_str().expect("a name").to_owned()).collect()
    };
    let packages = packages();
    let features = packages.iter().find(|p| p["name"] == "tests-features").map(external);
    let features = features.expect("tests-features is in the workspace");
    let all: BTreeSet<String> = packages.iter().flat_map(external).collect();
    assert_eq!(all.difference(&features).collect::<Vec<_>>(), [""; 0], "add it to tests/features");
}

/// The dependency tree of `systole` with each crate's features, when it is built along with `others`.
fn program_tree(others: &[&str]) -> Vec<String> {
    let mut tree = Command::new(env!("CARGO"));
    tree.args(["tree", "--offline", "--edges", "normal,build", "--prefix", "none"]);
    tree.args(["--format", "{p} {f}", "-p", "cli-systole"]);
    for package in others {
        tree.args(["-p", package]);
    }
    let output = tree.output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let text = String::from_utf8_lossy(&output.stdout);
    let program = text.split("\n\n").find(|tree| tree.starts_with("cli-systole "));
    program.expect("each package has a tree").lines().map(str::to_owned).collect()
}

/// A crate with other features is compiled again, and so is everything that depends on it.
#[test]
fn packaging_reuses_the_release_build() {
    let alone = program_tree(&[]);
    let packaged = program_tree(&["membership-libraries", "web-server", "tests-xtask"]);
    for (alone, packaged) in alone.iter().zip(&packaged) {
        assert_eq!(alone, packaged, "enable the missing features in cli/systole/Cargo.toml");
    }
    assert_eq!(alone.len(), packaged.len());
}

/// A crate that enabled the feature would put the mutants into every build of the whole workspace.
#[test]
fn only_an_explicit_feature_of_the_simulator_enables_mutants() {
    for package in packages() {
        let name = package["name"].as_str().expect("a name");
        assert!(!package["dependencies"].to_string().contains("mutants"), "{name}");
        for (feature, enables) in package["features"].as_object().expect("a table") {
            let is_the_switch = name == "tests-sim" && feature == "mutants";
            assert_eq!(enables.to_string().contains("mutants"), is_the_switch, "{name}/{feature}");
        }
    }
}

/// Crates that make system calls for which no safe interface is sufficient.
const UNSAFE: [&str; 16] = [
    "application-container",
    "cli-hosts",
    "cli-systole",
    "cli-tools",
    "crm-daemon",
    "crm-runner",
    "crm-tls",
    "database-postgresql",
    "fence-agents-local",
    "fence-agents-scsi",
    "membership-corosync",
    // C programs pass pointers to it.
    "membership-libraries",
    "membership-transport",
    "resource-agents-agents",
    "tests-bench",
    "tests-lab",
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// A package is named by the last two parts of its path.
fn directory(name: &str) -> PathBuf {
    let parts = ["fence-agents", "resource-agents"]
        .into_iter()
        .find_map(|house| Some((house, name.strip_prefix(house)?.strip_prefix('-')?)))
        .or_else(|| name.split_once('-'));
    let (house, room) = parts.expect("a package is named by its path");

    let workload = root().join("workloads").join(house);
    if workload.exists() { workload.join(room) } else { root().join(house).join(room) }
}

/// The source files of a package.
fn sources(name: &str) -> Vec<PathBuf> {
    let (mut files, mut directories) = (Vec::new(), vec![directory(name).join("src")]);
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(&directory).expect("a crate has a source directory") {
            let path = entry.expect("it can be listed").path();
            if path.is_dir() { &mut directories } else { &mut files }.push(path);
        }
    }
    files
}

#[test]
fn pure_crates_have_the_shared_clippy_toml() {
    let shared = directory("cib-xml").join("../../pure.clippy.toml");
    let shared = std::fs::read_to_string(shared).expect("the list of what is forbidden is there");
    for name in PURE {
        let own = std::fs::read_to_string(directory(name).join("clippy.toml"));
        assert_eq!(own.ok().as_deref(), Some(shared.as_str()), "{name} has no such clippy.toml");
        for file in sources(name) {
            let text = std::fs::read_to_string(&file).expect("sources are text");
            let around = text.contains("clippy::disallowed_");
            assert!(!around, "{}: a pure crate must not allow this", file.display());
        }
    }
}

#[test]
fn only_listed_crates_may_use_unsafe_code() {
    for name in dependencies().into_keys().filter(|name| !UNSAFE.contains(&name.as_str())) {
        let source = directory(&name).join("src");
        let roots = ["lib.rs", "main.rs"].map(|file| source.join(file));
        for root in roots.iter().filter(|root| root.exists()) {
            let text = std::fs::read_to_string(root).expect("sources are text");
            assert!(text.contains("\n#![forbid(unsafe_code)]\n"), "{}", root.display());
        }
    }
}

/// With `autotests = false`, Cargo ignores a file that `tests/main.rs` does not name.
#[test]
fn each_crate_has_one_integration_program_with_all_test_files() {
    for package in packages() {
        let name = package["name"].as_str().expect("a name");
        let targets = package["targets"].as_array().expect("a list");
        let programs = targets.iter().filter(|target| target["kind"][0] == "test").count();
        assert!(programs <= 1, "{name}: make the test files modules of tests/main.rs");

        let tests = directory(name).join("tests");
        let Ok(main) = std::fs::read_to_string(tests.join("main.rs")) else { continue };
        for entry in std::fs::read_dir(tests).expect("it can be listed") {
            let file = entry.expect("it can be listed").file_name();
            if let Some(module) = file.to_string_lossy().strip_suffix(".rs") {
                let is_listed = module == "main" || main.contains(&format!("mod {module};"));
                assert!(is_listed, "{name}: add 'mod {module};' to tests/main.rs");
            }
        }
    }
}

/// Cargo would silently leave such a test out.
#[test]
fn a_target_that_is_not_tested_has_no_tests() {
    for package in packages() {
        let targets = package["targets"].as_array().unwrap();
        let is_program = |target: &&Value| target["kind"][0] == "lib" || target["kind"][0] == "bin";
        let (tested, untested): (Vec<&Value>, Vec<&Value>) =
            targets.iter().filter(is_program).partition(|target| target["test"] == true);

        let root_of = |target: &&Value| PathBuf::from(target["src_path"].as_str().unwrap());
        let files = if tested.iter().any(|target| target["kind"][0] == "lib") {
            untested.iter().map(root_of).collect()
        } else if untested.is_empty() {
            Vec::new()
        } else {
            sources(package["name"].as_str().unwrap())
        };
        for file in files {
            let text = std::fs::read_to_string(&file).unwrap();
            assert!(!text.contains("#[test]"), "{} has `test = false`", file.display());
        }
    }
}
