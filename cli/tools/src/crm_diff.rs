//! `crm_diff`: creates and applies patchsets.

use admin_base::error::ToolError;
use admin_base::exit;
use admin_base::input;
use cib_xml::patch::{self, PatchError, Positions};
use cib_xml::{Doc, Style};

use crate::args::{Opt, ParsedArgs, Value, flag, opt, value};
use crate::common::usage;
use crate::output::{Element, Out};

pub(crate) const OPTIONS: &[Opt] = &[
    value("original", 'o', "Read the original XML from this file"),
    value("original-string", 'O', "Read the original XML from this string"),
    value("new", 'n', "Read the new XML from this file"),
    value("new-string", 'N', "Read the new XML from this string"),
    value("patch", 'p', "Apply the patchset in this file to the original XML"),
    flag("cib", 'c', "Treat both as CIBs: ignore the order of attributes, and add a digest"),
    flag("no-version", 'u', "Omit version information"),
    flag("stdin", 's', "Read any unspecified XML from standard input"),
    opt("filter", 'f', Value::No, "").idle("all differences are shown"),
];

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> i32 {
    let done = perform(given, out);
    out.status(done)
}

fn xml(given: &ParsedArgs, string: &str, file: &str) -> Result<Option<Doc>, ToolError> {
    match given.last_of(&[string, file]) {
        None if given.has("stdin") => {
            let text = input::read_text("-")?;
            input::parse(&text, "standard input").map(Some)
        }
        None => Ok(None),
        Some(which) => {
            let source = given.get(which).unwrap_or_default();
            let text =
                if which == file { input::read_text(source)? } else { input::argument(source)? };
            let what = if which == file { source } else { "the XML argument" };
            input::parse(&text, what).map(Some)
        }
    }
}

fn perform(given: &ParsedArgs, out: &mut Out) -> Result<i32, ToolError> {
    let as_cib = given.has("cib");
    let no_version = given.has("no-version");
    if as_cib && no_version {
        return Err(usage("-u/--no-version incompatible with -c/--cib"));
    }
    let old = xml(given, "original-string", "original")?
        .ok_or(usage("Original XML is required: use -o or -O"))?;
    if let Some(path) = given.get("patch") {
        if no_version {
            out.error("Warning: -u/--no-version ignored with -p/--patch");
        }
        let patchset = input::parse(&input::read_text(path)?, path)?;
        return apply(old, &patchset, as_cib, out);
    }
    let new = xml(given, "new-string", "new")?
        .ok_or(usage("New XML or a patchset is required: use -n, -N or -p"))?;
    make(&old, new, as_cib, no_version, out)
}

fn apply(mut old: Doc, patchset: &Doc, as_cib: bool, out: &mut Out) -> Result<i32, ToolError> {
    match patch::apply(&mut old, patchset, as_cib) {
        Ok(()) => {
            let text = old.root().to_xml(Style::Pretty);
            out.print(&text);
            out.xml(Element::new("updated").raw(text));
            Ok(exit::OK)
        }
        Err(error) => {
            let (code, text) = match error {
                PatchError::OldData => (103, "Update was older than existing configuration"),
                PatchError::Failed(_) => (1, "Application of update diff failed"),
                PatchError::Invalid(_) => (70, "Invalid argument"),
            };
            Err(ToolError::new(code, format!("Could not apply patch: {text}")))
        }
    }
}

fn make(
    old: &Doc,
    new: Doc,
    as_cib: bool,
    no_version: bool,
    out: &mut Out,
) -> Result<i32, ToolError> {
    let mut new = new;
    if no_version {
        // The versions of both are treated as equal.
        let root = new.root_id();
        for field in patch::VERSION_FIELDS {
            match old.root().attr(field) {
                Some(value) => new.set_attr(root, field, value),
                None => {
                    new.remove_attr(root, field);
                }
            }
        }
    }
    let positions = if as_cib { Positions::Ignore } else { Positions::Count };
    let Some(mut patchset) = patch::make(old, &new, positions) else { return Ok(exit::OK) };
    if no_version && let Some(version) = patchset.root().child("version").map(|v| v.id()) {
        patchset.detach(version);
    } else if as_cib {
        patch::add_digest(&mut patchset, new.root());
    }
    let text = patchset.root().to_xml(Style::Pretty);
    out.print(&text);
    out.xml(Element::new("patchset").raw(text));
    Ok(exit::ERROR)
}
