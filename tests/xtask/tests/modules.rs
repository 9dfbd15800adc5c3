//! The modules of a crate have no dependency cycles, so each can be understood from those below it. The same holds
//! for the submodules of each module, at any depth. A module and its own submodules count as one.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// The cycles that remain to be removed: a directory, and those of its modules that are part of one. This list may
/// only shrink.
const KNOWN_CYCLES: &[(&str, &str)] = &[
    ("admin/base/src/rules", "bundles fencing input pacemaker params resources settings"),
    ("cli/verbs/src/cluster", "bmc fence_devices"),
    ("cli/verbs/src/history", "list show"),
    ("crm/health/src/forecast", "causes side"),
    ("crm/node/src/node", "sbd self_fence"),
    ("crm/scheduler/src/explain", "bans nodes parts promotion subject waits"),
    ("crm/scheduler/src/ordering", "update variants"),
    ("membership/totem/src/machine", "faults heartbeats links loss merge peers quarantine rivals"),
    ("tests/bench/src/faults/endurance", "events operator"),
    ("tests/sim/src/fates", "cluster copies devices surroundings watchdogs witness"),
    (
        "tests/sim/src/world",
        "agents alerts array bmc corosync deployments dumps event fault fault_plan fencing host orders \
         reconfiguration releases remote_host resources ring updates volumes votes watchdog witness",
    ),
    ("workloads/database/replication/src", "archive database election member report voters"),
];

/// A path from the root of a crate, such as `["plan", "storage", "place"]`.
type ItemPath = Vec<String>;

fn entries(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten();
    entries.map(|entry| entry.expect("it can be listed").path()).collect()
}

fn module_name(path: &Path) -> String {
    path.file_stem().expect("it has a name").to_string_lossy().into_owned()
}

fn is_in_name(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// A file without its comments and its module of tests; empty if it does not exist.
fn code(file: &Path) -> String {
    let text = fs::read_to_string(file).unwrap_or_default();
    let text = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let lines: Vec<&str> = text.lines().filter(|line| !line.trim().starts_with("//")).collect();
    lines.join("\n")
}

/// Consumes `a::b` or `a::{b, c::d}` at the beginning of a text, and returns each path in it.
fn take_paths(text: &mut &str) -> Vec<ItemPath> {
    *text = text.trim_start();
    if text.starts_with('{') {
        let mut paths = Vec::new();
        while text.starts_with(['{', ',']) {
            *text = &text[1..];
            paths.extend(take_paths(text));
            // Skips `as NAME`.
            *text = text.trim_start_matches(|c| c != ',' && c != '}');
        }
        *text = text.strip_prefix('}').unwrap_or(text);
        return paths;
    }

    let (name, rest) = text.split_at(text.find(|c| !is_in_name(c)).unwrap_or(text.len()));
    *text = rest.strip_prefix("::").unwrap_or(rest);
    let tails = if rest.starts_with("::") { take_paths(text) } else { vec![Vec::new()] };
    tails.into_iter().map(|tail| [vec![name.to_owned()], tail].concat()).collect()
}

/// What the file or directory of a module uses through `crate::` and `super::`. Tests may use anything.
fn used_by(path: &Path, module: &[String]) -> Vec<ItemPath> {
    if module_name(path) == "tests" {
        return Vec::new();
    }
    if path.is_dir() {
        let of_submodule =
            |inner: &PathBuf| used_by(inner, &[module, &[module_name(inner)]].concat());
        return entries(path).iter().flat_map(of_submodule).collect();
    }

    let code = code(path);
    let starts = code.match_indices("crate::").chain(code.match_indices("super::"));
    let mut used = Vec::new();
    for (at, _) in starts.filter(|(at, _)| !code[..*at].ends_with("::")) {
        for written in take_paths(&mut &code[at..]) {
            let mut resolved = module.to_vec();
            for name in written {
                match name.as_str() {
                    "crate" => resolved.clear(),
                    "super" => drop(resolved.pop()),
                    _ => resolved.push(name),
                }
            }
            used.push(resolved);
        }
    }
    used
}

/// The names that the file of a module imports from its submodules, each with that submodule.
fn imported_from(file: &Path, submodules: &BTreeSet<String>) -> BTreeMap<String, String> {
    let mut origins = BTreeMap::new();
    for mut statement in code(file).split("use ").skip(1) {
        for mut path in take_paths(&mut statement) {
            path.retain(|name| !matches!(name.as_str(), "self" | "crate" | ""));
            if let [submodule, .., name] = &path[..]
                && submodules.contains(submodule)
                && !submodules.contains(name)
            {
                origins.insert(name.clone(), submodule.clone());
            }
        }
    }
    origins
}

/// The modules in a directory that are part of a cycle. `parent` is the module of the directory itself.
fn cycles(directory: &Path, parent: &[String]) -> BTreeSet<String> {
    let mut paths = entries(directory);
    paths.retain(|path| !matches!(module_name(path).as_str(), "lib" | "main" | "bin"));
    let modules: BTreeSet<String> = paths.iter().map(|path| module_name(path)).collect();

    let parent_files = match parent {
        [] => vec![directory.join("lib.rs"), directory.join("main.rs")],
        _ => vec![directory.with_extension("rs")],
    };
    let origins: BTreeMap<String, String> =
        parent_files.iter().flat_map(|file| imported_from(file, &modules)).collect();

    let mut uses: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for path in &paths {
        let module = module_name(path);
        for used in used_by(path, &[parent, std::slice::from_ref(&module)].concat()) {
            let Some([name, ..]) = used.strip_prefix(parent) else { continue };
            let other = origins.get(name).unwrap_or(name);
            if *other != module && modules.contains(other) {
                uses.entry(module.clone()).or_default().insert(other.clone());
            }
        }
    }
    modules.into_iter().filter(|module| reaches_itself(module, &uses)).collect()
}

fn reaches_itself(start: &str, uses: &BTreeMap<String, BTreeSet<String>>) -> bool {
    let mut reached = BTreeSet::new();
    let mut waiting = vec![start];
    while let Some(module) = waiting.pop() {
        for other in uses.get(module).into_iter().flatten() {
            if reached.insert(other.as_str()) {
                waiting.push(other);
            }
        }
    }
    reached.contains(start)
}

/// Each directory at or below this one that has a cycle, with the names of the modules in it.
fn cycles_below(directory: &Path, parent: &[String]) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    let modules = Vec::from_iter(cycles(directory, parent));
    if !modules.is_empty() {
        found.push((directory.to_owned(), modules.join(" ")));
    }
    for inner in entries(directory).iter().filter(|inner| inner.is_dir()) {
        found.extend(cycles_below(inner, &[parent, &[module_name(inner)]].concat()));
    }
    found
}

/// The cycles of a crate with these files.
fn cycles_of(files: &[(&str, &str)]) -> Vec<String> {
    let directory = tempfile::tempdir().expect("there is room for a directory");
    for (name, text) in files {
        let file = directory.path().join(name);
        fs::create_dir_all(file.with_file_name("")).expect("the directory is writable");
        fs::write(file, text).expect("the directory is writable");
    }
    cycles_below(directory.path(), &[]).into_iter().map(|(_, modules)| modules).collect()
}

#[test]
fn cycles_are_found_regardless_of_root_imports() {
    for root in ["use self::a::A;", "use crate::a::A;", "use a::A;\nuse other::b::C;"] {
        let files = [("lib.rs", root), ("a.rs", "use crate::b::B;"), ("b.rs", "use crate::A;")];
        assert_eq!(cycles_of(&files), ["a b"], "{root}");
    }
}

#[test]
fn cycles_between_submodules_are_found() {
    let with = |text| {
        cycles_of(&[
            ("group.rs", "pub use self::a::A;"),
            ("group/a.rs", "use super::{b::{self, B}, c};"),
            ("group/b/inner.rs", text),
            ("group/c.rs", ""),
        ])
    };
    for text in
        ["use super::super::a::A;", "use crate::group::{c as d, A};", "crate::group::a::f()"]
    {
        assert_eq!(with(text), ["a b"], "{text}");
    }
    assert_eq!(with("use super::a;\nuse crate::other::a;\nuse crate::group::c;"), [""; 0]);
}

#[test]
fn modules_have_no_dependency_cycles() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let houses = [entries(&root), entries(&root.join("workloads"))].concat();
    let crates = houses.into_iter().flat_map(|house| entries(&house));

    let mut found = Vec::new();
    for directory in crates.filter(|directory| directory.join("Cargo.toml").exists()) {
        for (path, modules) in cycles_below(&directory.join("src"), &[]) {
            let path = path.strip_prefix(&root).expect("it is in the repository");
            found.push((path.display().to_string(), modules));
        }
    }
    found.sort();

    let found =
        Vec::from_iter(found.iter().map(|(path, modules)| (path.as_str(), modules.as_str())));
    assert_eq!(found, KNOWN_CYCLES, "break a new cycle; delete one that is gone from KNOWN_CYCLES");
}
