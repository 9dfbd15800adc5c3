//! `crm_shadow`: works on a copy of the CIB.

use std::path::Path;

use admin_base::cib::{Cib, env, shadow_file, write_file};
use admin_base::connect::connect_real;
use admin_base::error::ToolError;
use admin_base::exit;
use admin_base::input;
use cib_store::{Operation, Target};
use cib_xml::patch::{self, Positions};
use cib_xml::{Doc, Style};

use crate::args::{Opt, ParsedArgs, Value, flag, opt, value};
use crate::common::{cib_error, failure, usage};
use crate::output::{Element, Out};
use crate::patch_text;

pub(crate) const OPTIONS: &[Opt] = &[
    flag("which", 'w', "Print the name of the active shadow CIB"),
    flag("display", 'p', "Print the active shadow CIB"),
    flag("diff", 'd', "Print the differences between the active shadow CIB and the live CIB"),
    flag("file", 'F', "Print the path of the active shadow CIB"),
    value("create", 'c', "Create a shadow CIB with this name from the live CIB"),
    value("create-empty", 'e', "Create an empty shadow CIB with this name"),
    value("commit", 'C', "Commit this shadow CIB's configuration to the live cluster"),
    value("delete", 'D', "Delete this shadow CIB"),
    flag("edit", 'E', "Edit the active shadow CIB"),
    value("reset", 'r', "Recreate this shadow CIB from the live CIB"),
    value("switch", 's', "Use this shadow CIB"),
    flag("force", 'f', "Force a dangerous operation"),
    flag("batch", 'b', "Do not start a shell"),
    flag("all", 'a', "With --commit: replace the status as well"),
    value("validate-with", 'v', "With --create-empty: schema to use"),
    opt("locally", ' ', Value::No, "").implied("shadow CIBs are local files"),
];

const COMMANDS: [&str; 11] = [
    "which",
    "display",
    "diff",
    "file",
    "create",
    "create-empty",
    "commit",
    "delete",
    "edit",
    "reset",
    "switch",
];

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> i32 {
    let result = match given.last_of(&COMMANDS) {
        None => Err(usage("No query or command option supplied")),
        Some("which") => active().map(|name| {
            out.line(&name);
            out.xml(Element::new("shadow").attr("instance", &name));
            exit::OK
        }),
        Some("file") => active().map(|name| {
            let path = shadow_file(&name);
            out.line(&path.to_string_lossy());
            let element = Element::new("shadow").attr("instance", &name);
            out.xml(element.attr("file", path.to_string_lossy()));
            exit::OK
        }),
        Some("display") => display(out),
        Some("diff") => diff(out),
        Some("edit") => edit(),
        Some("switch") => switch(given, out),
        Some("create") => create(given, out),
        Some("create-empty") => create_empty(given, out),
        Some("reset") => reset(given, out),
        Some("commit") => commit(given, out),
        Some(_) => delete(given, out),
    };
    out.status(result)
}

fn active() -> Result<String, ToolError> {
    env("CIB_shadow").ok_or(ToolError::new(exit::NOSUCH, "No active shadow configuration defined"))
}

fn must_exist(name: &str) -> Result<(), ToolError> {
    if shadow_file(name).exists() {
        return Ok(());
    }
    let text = format!("Could not access shadow instance '{name}': No such file or directory");
    Err(ToolError::new(exit::NOSUCH, text))
}

fn read_shadow(name: &str) -> Result<Doc, ToolError> {
    must_exist(name)?;
    let path = shadow_file(name);
    let text = input::read_text(&path.to_string_lossy())?;
    input::parse(&text, &path.to_string_lossy())
}

fn read_real() -> Result<Doc, ToolError> {
    let failed = cib_error("Could not connect to CIB");
    connect_real().map_err(failed)?.read().map_err(failed)
}

fn display(out: &mut Out) -> Result<i32, ToolError> {
    let name = active()?;
    let text = read_shadow(&name)?.root().to_xml(Style::Pretty);
    out.print(&text);
    let content = Element::new("content").raw(text);
    out.xml(Element::new("shadow").attr("instance", &name).child(content));
    Ok(exit::OK)
}

fn diff(out: &mut Out) -> Result<i32, ToolError> {
    let name = active()?;
    must_exist(&name)?;
    let old = read_real()?;
    let new = read_shadow(&name)?;
    let patchset = patch::make(&old, &new, Positions::Count);
    let mut element = Element::new("shadow").attr("instance", &name);
    let code = if patchset.is_some() { exit::ERROR } else { exit::OK };
    if let Some(patchset) = patchset {
        out.print(&patch_text::describe(&patchset));
        let text = patchset.root().to_xml(Style::Pretty);
        element.push(Element::new("xml-patchset").raw(text));
    }
    out.xml(element);
    Ok(code)
}

fn edit() -> Result<i32, ToolError> {
    let name = active()?;
    must_exist(&name)?;
    let editor =
        env("EDITOR").ok_or(ToolError::new(exit::NOSUCH, "No value for EDITOR defined"))?;
    let status = std::process::Command::new(&editor).arg(shadow_file(&name)).status();
    match status {
        Ok(status) if status.success() => Ok(exit::OK),
        Ok(_) => Err(failure(format!("{editor} failed"))),
        Err(e) => Err(failure(format!("Could not start {editor}: {e}"))),
    }
}

/// Explains how to use the shadow CIB, or starts a shell that uses it.
fn enter(given: &ParsedArgs, out: &mut Out, name: &str, why: &str) -> Result<i32, ToolError> {
    if given.has("batch") || !std::io::IsTerminal::is_terminal(&std::io::stdin()) {
        let text =
            format!("{why}, enter the following into your shell:\n\texport CIB_shadow={name}");
        out.line(&text);
        out.xml(Element::new("instruction").text(text));
        return Ok(exit::OK);
    }
    let shell = env("SHELL").unwrap_or_else(|| "/bin/sh".into());
    out.line("Setting up shadow instance");
    out.line("Type Ctrl-D to exit the crm_shadow shell");
    out.flush();
    let status = std::process::Command::new(&shell)
        .env("CIB_shadow", name)
        .env("PS1", format!("shadow[{name}] # "))
        .status();
    match status {
        Ok(_) => Ok(exit::OK),
        Err(e) => Err(failure(format!("Failed to launch shell '{shell}': {e}"))),
    }
}

fn write(path: &Path, doc: &Doc, name: &str) -> Result<(), ToolError> {
    if let Some(dir) = path.parent() {
        // If this fails, the write fails as well, with a better message.
        let _ = std::fs::create_dir_all(dir);
    }
    write_file(path, &doc.root().to_xml(Style::Pretty)).map_err(|e| {
        ToolError::new(exit::CANTCREAT, format!("Could not create shadow instance '{name}': {e}"))
    })
}

fn must_not_exist(given: &ParsedArgs, name: &str) -> Result<(), ToolError> {
    if given.has("force") || !shadow_file(name).exists() {
        return Ok(());
    }
    let text = format!(
        "A shadow instance '{name}' already exists.\nTo prevent accidental destruction of the \
         shadow file, the --force flag is required in order to proceed."
    );
    Err(ToolError::new(exit::CANTCREAT, text))
}

const CREATED: &str = "A new shadow instance was created. To begin using it";

fn create(given: &ParsedArgs, out: &mut Out) -> Result<i32, ToolError> {
    let name = given.get("create").unwrap_or_default();
    must_not_exist(given, name)?;
    let doc = read_real()?;
    write(&shadow_file(name), &doc, name)?;
    enter(given, out, name, CREATED)
}

fn create_empty(given: &ParsedArgs, out: &mut Out) -> Result<i32, ToolError> {
    let name = given.get("create-empty").unwrap_or_default();
    must_not_exist(given, name)?;
    let mut doc = cib_store::empty_cib();
    let root = doc.root_id();
    if let Some(schema) = given.get("validate-with") {
        doc.set_attr(root, "validate-with", schema);
    }
    write(&shadow_file(name), &doc, name)?;
    let schema = doc.root().attr("validate-with").unwrap_or_default();
    out.line(&format!("Created new {schema} configuration"));
    enter(given, out, name, CREATED)
}

/// Rejects a dangerous command without `--force`.
fn unless_forced(given: &ParsedArgs, name: &str, what: &str, of: &str) -> Result<(), ToolError> {
    if given.has("force") {
        return Ok(());
    }
    let other = match env("CIB_shadow") {
        Some(active) if active != name => format!(
            "\nAdditionally, the supplied shadow instance ({name}) is not the same as the active \
             one ({active})."
        ),
        _ => String::new(),
    };
    let text = format!(
        "{what}{other}\nTo prevent accidental destruction of the {of}, the --force flag is \
         required in order to proceed."
    );
    Err(usage(text))
}

fn reset(given: &ParsedArgs, out: &mut Out) -> Result<i32, ToolError> {
    let name = given.get("reset").unwrap_or_default();
    let what = "The reset command overwrites the active shadow configuration.";
    unless_forced(given, name, what, "shadow file")?;
    let doc = read_real()?;
    write(&shadow_file(name), &doc, name)?;
    enter(given, out, name, CREATED)
}

fn switch(given: &ParsedArgs, out: &mut Out) -> Result<i32, ToolError> {
    let name = given.get("switch").unwrap_or_default();
    must_exist(name)?;
    enter(given, out, name, "To switch to the named shadow instance")
}

fn commit(given: &ParsedArgs, out: &mut Out) -> Result<i32, ToolError> {
    let name = given.get("commit").unwrap_or_default();
    let what = "The commit command overwrites the active cluster configuration.";
    unless_forced(given, name, what, "cluster")?;
    let doc = read_shadow(name)?;
    let failed = |text: &str, e: &cib_store::StoreError| {
        let why = if e.kind == cib_store::ErrorKind::TooLarge { &e.detail } else { e.kind.text() };
        ToolError::new(e.exit_code(), format!("{text}: {why}"))
    };
    let mut real: Box<dyn Cib> =
        connect_real().map_err(|e| failed("Could not connect to CIB", &e))?;
    let (target, node) = if given.has("all") {
        (Target::Whole, Some(doc.root()))
    } else {
        (Target::Section("configuration".into()), doc.root().child("configuration"))
    };
    let xml = node.map(|n| n.to_xml(Style::Compact)).unwrap_or_default();
    let text = format!("Could not commit shadow instance '{name}' to the CIB");
    real.apply(&Operation::Replace { target, xml }, true).map_err(|e| failed(&text, &e))?;
    out.flush();
    Ok(exit::OK)
}

fn delete(given: &ParsedArgs, out: &mut Out) -> Result<i32, ToolError> {
    let name = given.get("delete").unwrap_or_default();
    let what = "The delete command removes the specified shadow file.";
    unless_forced(given, name, what, "shadow file")?;
    match std::fs::remove_file(shadow_file(name)) {
        Ok(()) => {}
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => {}
        Err(e) => {
            let text = format!("Could not remove shadow file '{name}': {e}");
            return Err(failure(text));
        }
    }
    if env("CIB_shadow").as_deref() == Some(name) {
        let text = "Remember to unset the CIB_shadow variable by entering the following into your \
                    shell:\n\tunset CIB_shadow";
        out.line(text);
        out.xml(Element::new("instruction").text(text));
    }
    Ok(exit::OK)
}
