//! No tool option may be silently ignored: either the tool reads it, or its table entry gives the reason,
//! which is printed as a warning. This test checks the tables against the sources.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// A source file without tests, comments and tables of options.
#[derive(Default)]
struct Source {
    code: String,
    /// Entries of the file's option tables.
    options: Vec<String>,
}

impl Source {
    fn new(text: &str) -> Source {
        let mut source = Source::default();
        let mut table = None;
        let text = text.split("#[cfg(test)]\nmod ").next().unwrap();
        for line in text.lines().filter(|line| !line.trim().starts_with("//")) {
            if line.starts_with("pub") && line.contains("[Opt") {
                table = Some(String::new());
            }
            match &mut table {
                Some(table) => table.push_str(line),
                None => source.code += line,
            }
            if line.ends_with("];") {
                let entries = table.take().unwrap_or_default();
                let entries = entries.replace(" flag(", " opt(").replace(" value(", " opt(");
                let entries = entries.replace("[flag(", " opt(");
                source.options.extend(entries.split(" opt(").skip(1).map(str::to_owned));
            }
        }
        source
    }
}

fn read(directory: &Path, into: &mut BTreeMap<String, Source>, prefix: &str) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = format!("{prefix}{}", path.file_stem().unwrap().to_str().unwrap());
        if path.is_dir() {
            read(&path, into, &format!("{name}/"));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            into.insert(name, Source::new(&fs::read_to_string(&path).unwrap()));
        }
    }
}

#[test]
fn every_option_is_read_or_documented_as_ineffective() {
    let mut sources = BTreeMap::new();
    read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), &mut sources, "");
    let shared: Vec<&str> =
        sources.values().filter(|s| s.options.is_empty()).map(|s| s.code.as_str()).collect();
    let mut count = 0;
    let mut unread = Vec::new();
    for (module, source) in &sources {
        let below = format!("{module}/");
        let own = |name: &String| name == module || name.starts_with(&below);
        let own: Vec<&Source> = sources.iter().filter(|(n, _)| own(n)).map(|(_, s)| s).collect();
        for option in &source.options {
            // An alias is read under its canonical name.
            let canonical = option.rsplit(".alias(").next().unwrap();
            let name = canonical.split('"').nth(1).unwrap();
            count += 1;
            let marked = option.contains(".implied(") || option.contains(".idle(");
            let word = format!("\"{name}\"");
            // Shared modules also contain unrelated strings.
            let asked = format!("({word})");
            let is_read = own.iter().any(|s| s.code.contains(&word))
                || shared.iter().any(|code| code.contains(&asked));
            if !marked && !is_read {
                unread.push(format!("{module}: --{name}"));
            }
        }
    }
    assert!(count > 300, "only {count} options were found");
    assert_eq!(unread, [""; 0], "nobody reads these: say why in the table (`implied`, `idle`)");
}
