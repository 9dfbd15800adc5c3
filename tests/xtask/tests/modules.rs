//! The modules of a crate have no dependency cycles, so each can be understood from those below it. A module
//! and its submodules count as one.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// For each module of a crate, the names from the root of the crate that it uses.
type Uses = BTreeMap<String, BTreeSet<String>>;

fn entries(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten();
    entries.map(|entry| entry.expect("it can be listed").path()).collect()
}

fn names(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|name| !name.is_empty())
}

/// Reads the file or directory `path` as part of `module`, which is `depth` levels above it.
fn read(path: &Path, module: &str, depth: usize, uses: &mut Uses) {
    if path.is_dir() {
        return entries(path).iter().for_each(|inner| read(inner, module, depth + 1, uses));
    }
    let text = fs::read_to_string(path).expect("sources are text");
    let text = text.split("#[cfg(test)]\nmod ").next().unwrap_or_default();
    let code: Vec<&str> = text.lines().filter(|line| !line.trim().starts_with("//")).collect();
    let code = code.join("\n").replace(&"super::".repeat(depth), "crate::");
    let used = uses.entry(module.to_owned()).or_default();
    for path in code.split("crate::").skip(1) {
        let whole = path.starts_with('{');
        let group = path.split(';').next().filter(|_| whole).into_iter().flat_map(names);
        let first = names(path).next().filter(|_| !whole);
        used.extend(group.chain(first).map(str::to_owned));
    }
}

/// The modules of a crate that are part of a cycle, or connect two cycles.
fn circles(source: &Path) -> BTreeSet<String> {
    let (mut uses, mut origins) = (Uses::new(), BTreeMap::new());
    for path in entries(source) {
        let module = path.file_stem().expect("it has a name").to_string_lossy().into_owned();
        if !matches!(&*module, "lib" | "main" | "bin") {
            read(&path, &module, 1, &mut uses);
            continue;
        }
        // Attribute re-exports of the crate root to their defining module.
        let root = fs::read_to_string(path).unwrap_or_default();
        for statement in root.split("use ").skip(1).filter_map(|text| text.split(';').next()) {
            let mut names = names(statement).filter(|name| !matches!(*name, "self" | "crate"));
            let module = names.next().unwrap_or_default().to_owned();
            origins.extend(names.map(|name| (name.to_owned(), module.clone())));
        }
    }
    origins.retain(|name, _| !uses.contains_key(name));
    let module_of = |name: &String| origins.get(name).unwrap_or(name).clone();
    let mut edges: BTreeSet<(String, String)> = uses
        .iter()
        .flat_map(|(module, names)| names.iter().map(|name| (module.clone(), module_of(name))))
        .filter(|(from, to)| from != to && uses.contains_key(to))
        .collect();
    // A module without incoming or without outgoing edges is not part of a cycle.
    loop {
        let (from, to): (BTreeSet<_>, BTreeSet<_>) = edges.iter().cloned().unzip();
        let before = edges.len();
        edges.retain(|edge| to.contains(&edge.0) && from.contains(&edge.1));
        if edges.len() == before {
            return from;
        }
    }
}

#[test]
fn cycles_are_found_regardless_of_root_imports() {
    let directory = tempfile::tempdir().expect("there is room for a directory");
    let write = |name: &str, text: &str| {
        fs::write(directory.path().join(name), text).expect("the directory is writable");
    };
    write("a.rs", "use crate::b::B;");
    write("b.rs", "use crate::A;");
    for root in ["use self::a::A;", "use crate::a::A;", "use a::A;\nuse other::b::C;"] {
        write("lib.rs", root);
        let found = circles(directory.path());
        assert_eq!(found.iter().collect::<Vec<_>>(), ["a", "b"], "{root}");
    }
}

#[test]
fn modules_have_no_dependency_cycles() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let houses = [entries(&root), entries(&root.join("workloads"))].concat();
    let crates = houses.into_iter().flat_map(|house| entries(&house));
    for directory in crates.filter(|directory| directory.join("Cargo.toml").exists()) {
        let found = circles(&directory.join("src"));
        assert!(found.is_empty(), "{}: {found:?}", directory.display());
    }
}
