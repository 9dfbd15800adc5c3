//! `crm_verify`: checks a configuration for errors and questionable settings.

use std::collections::BTreeSet;
use std::sync::Arc;

use admin_base::cib::write_file;
use admin_base::connect::connect;
use admin_base::dates::Date;
use admin_base::error::ToolError;
use admin_base::exit;
use admin_base::log::Level;
use cib_model::Model;
use cib_schema::{Dropped, Step};
use cib_xml::{Doc, Style};
use crm_scheduler::{PlanFlags, schedule_model};

use crate::args::{Opt, ParsedArgs, flag, value};
use crate::output::Out;

pub(crate) const OPTIONS: &[Opt] = &[
    flag("live-check", 'L', "Check the running cluster's configuration"),
    value("xml-file", 'x', "Check this file"),
    flag("xml-pipe", 'p', "Check XML from standard input"),
    value("xml-text", 'X', "Check this XML string"),
    value("save-xml", 'S', "Save the checked CIB to this file"),
];

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> i32 {
    match load(given) {
        Ok(doc) => {
            if let Some(path) = given.get("save-xml") {
                let text = doc.root().to_xml(Style::Pretty);
                if let Err(e) = write_file(std::path::Path::new(path), &text) {
                    out.fail(&format!("Cannot write {path}: {e}"));
                    return exit::CANTCREAT;
                }
            }
            verify_and_report(doc, out)
        }
        Err(error) => out.status(Err(error)),
    }
}

fn load(given: &ParsedArgs) -> Result<Doc, ToolError> {
    let unreadable = |e: cib_xml::ParseError| {
        ToolError::new(exit::DATAERR, format!("Verification failed: Unable to parse CIB XML: {e}"))
    };
    let read = |path: &str| -> Result<Doc, ToolError> {
        let text =
            admin_base::input::read_text(path).map_err(|ToolError { exit: code, text }| {
                ToolError::new(code, format!("Verification failed: {text}"))
            })?;
        Doc::parse(&text).map_err(unreadable)
    };
    if let Some(path) = given.get("xml-file") {
        return read(path);
    }
    if let Some(text) = given.get("xml-text") {
        return Doc::parse(&admin_base::input::argument(text)?).map_err(unreadable);
    }
    if given.has("xml-pipe") {
        return read("-");
    }
    if !given.has("live-check") {
        return Err(ToolError::new(exit::NOINPUT, "No input specified"));
    }
    let failed = |e: cib_store::StoreError| {
        ToolError::new(e.exit_code(), format!("Verification failed: {}", e.kind.text()))
    };
    connect().map_err(failed)?.read().map_err(failed)
}

#[derive(Default)]
struct Findings {
    errors: usize,
    warnings: usize,
    /// In order, each with whether it is an error; the verbosity decides which are shown.
    lines: Vec<(bool, String)>,
    /// Settings that are valid but have no effect.
    idle: Vec<String>,
    /// The reason why the checks were aborted.
    unusable: Option<String>,
    /// Whether the cluster assumes that unseen nodes are down.
    blind_faith: bool,
}

impl Findings {
    fn error(&mut self, text: &str) {
        self.errors += 1;
        self.lines.push((true, text.to_owned()));
    }

    fn warning(&mut self, text: &str) {
        self.warnings += 1;
        self.lines.push((false, text.to_owned()));
    }
}

/// Prefixes of scheduler warnings about the configuration, as opposed to the state.
const ABOUT_CONFIGURATION: [&str; 7] = [
    "Cannot invert ",
    "Ignoring ",
    "More than one node entry",
    "No resource, template, or tag",
    "Resetting ",
    "Resource ",
    "Support for ",
];

/// Whether a message of the scheduler concerns the configuration rather than the state.
fn is_configuration(error: bool, text: &str) -> bool {
    if error {
        return !text.starts_with("Preventing ") && !text.contains(" is active on ");
    }
    text.ends_with("cannot be fenced")
        || ABOUT_CONFIGURATION.iter().any(|start| text.starts_with(start))
}

/// The errors (`true`) and warnings (`false`) about a configuration.
pub fn verify(doc: Doc) -> Vec<(bool, String)> {
    let mut found = check(doc);
    found.lines.extend(found.unusable.map(|text| (true, text)));
    found.lines.extend(found.idle.into_iter().map(|text| (false, text)));
    found.lines
}

fn verify_and_report(doc: Doc, out: &mut Out) -> i32 {
    let mut found = check(doc);
    if let Some(text) = &found.unusable {
        out.error(text);
    }
    if found.blind_faith && !out.quiet {
        let text = "Blind faith: not fencing unseen nodes";
        admin_base::log::write("unpack_config", "unpack", Level::Warning, out.verbose, text);
    }
    if found.errors > 0 {
        found.lines.push((true, "CIB did not pass schema validation".into()));
    }
    report(&found, out)
}

fn check(mut doc: Doc) -> Findings {
    let mut found = Findings::default();
    if doc.root().name() != "cib" {
        let name = doc.root().name();
        found.unusable = Some(format!("Input is not a CIB (outermost element is {name} not cib)"));
        found.errors += 1;
        return found;
    }
    admin_base::input::complete(&mut doc);
    let invalid = cib_model::invalid_values(doc.root());
    found.idle = cib_model::without_effect(doc.root(), None);
    found.idle = admin_base::messages::added(&invalid, found.idle);
    let problems = cib_schema::validate_strictly(&doc);
    for problem in &problems {
        found.error(&problem.to_string());
    }
    if problems.is_empty() && !upgrade(&mut doc, &mut found) {
        found.unusable = Some(format!(
            "The cluster will NOT be able to use this configuration.\nPlease manually update the \
             configuration to conform to the {} syntax.",
            cib_schema::LATEST
        ));
        found.errors += 1;
    }
    if problems.is_empty() && found.unusable.is_none() {
        let now = Date::now().time();
        let model = Arc::new(Model::from_doc(&Arc::new(doc), now));
        let fences = ["fencing-enabled", "startup-fencing"].iter().all(|o| model.options.flag(o));
        found.blind_faith = !fences;
        let mut plan = schedule_model(model, now, PlanFlags::default(), 0);
        plan.check_operations();
        let mut seen = BTreeSet::new();
        for problem in plan.problems() {
            if !is_configuration(problem.error, &problem.text) || seen.contains(&problem.text) {
                continue;
            }
            if problem.error {
                found.error(&problem.text);
            } else {
                found.warning(&problem.text);
            }
            seen.insert(problem.text);
        }
    }
    invalid.iter().for_each(|text| found.error(text));
    found
}

/// Upgrades the configuration to the latest schema. Returns whether that succeeded.
fn upgrade(doc: &mut Doc, found: &mut Findings) -> bool {
    let mut dropped = Vec::new();
    let upgraded = cib_schema::upgrade_with_progress(doc, None, &mut |step| {
        if let Step::Dropped(Dropped::Unsupported(what)) = step {
            dropped.push(what.clone());
        }
    });
    for what in dropped {
        // Dropped resources are errors; dropped legacy settings are only warnings.
        match what.ends_with("are no longer supported") {
            true => found.error(&format!("Ignoring {what}")),
            false => found.idle.push(format!("Ignoring {what}")),
        }
    }
    upgraded.is_ok()
}

fn report(found: &Findings, out: &mut Out) -> i32 {
    let verbose = out.is_xml() || (out.verbose > 0 && !out.quiet);
    // In XML output, ineffective settings are not reported: the configuration is valid.
    if verbose && !out.is_xml() {
        found.idle.iter().for_each(|text| out.error(&format!("warning: {text}")));
    }
    if found.errors == 0 && found.warnings == 0 {
        return exit::OK;
    }
    if verbose {
        for (error, text) in &found.lines {
            let level = if *error { "error" } else { "warning" };
            out.error(&format!("{level}: {text}"));
        }
    }
    if !out.quiet {
        let what = if found.errors > 0 { "invalid" } else { "may need attention" };
        let hint = if verbose { "" } else { " (-V may provide more detail)" };
        out.error(&format!("Configuration {what}{hint}"));
    }
    exit::CONFIG
}
