//! Upgrades a configuration to the latest schema, with diagnostics.

use admin_base::exit;
use admin_base::log::{self, Level};
use cib_schema::{Dropped, Problem, Schema, Step, UpgradeError};
use cib_xml::Doc;

use crate::output::Out;

/// The Pacemaker function name under which upgrades are logged.
const PART: &str = "pcmk__update_schema";

/// Configurations that cannot be upgraded to this schema are not usable.
const NEEDED: Schema = Schema::LATEST;

const NO_SCHEMA: &str = "Schema validation of configuration is disabled (support for validate-with \
                         set to \"none\" is deprecated and will be removed in a future release)";

/// Upgrades `doc` to the latest schema, and reports problems on standard error.
///
/// # Errors
/// An exit status, if it cannot be used as it is.
pub(crate) fn update(doc: &mut Doc, out: &mut Out) -> Result<(), i32> {
    let claimed = doc.root().attr("validate-with").map(str::to_string);
    let named = claimed.as_deref().and_then(Schema::named);
    if named == Some(Schema::NONE) {
        out.error(NO_SCHEMA);
        return Ok(());
    }
    let mut last = None;
    let verbose = out.verbose;
    let upgraded = cib_schema::upgrade_strictly(doc, &mut |step| {
        if let Step::Rejected(_, problems) = &step {
            problems.iter().take(1).flat_map(validator_lines).for_each(|line| out.error(&line));
        }
        if let Step::Accepted(schema) = &step {
            last = Some(*schema);
        }
        log_step(&step, verbose);
    });
    let reached = match upgraded {
        Ok(_) => last.unwrap_or(NEEDED),
        Err(UpgradeError::UnknownSchema) => return Err(exit::CONFIG),
        Err(UpgradeError::Invalid(_)) => Schema::NONE,
    };
    if named == Some(NEEDED) {
        let problems = cib_schema::validate(doc);
        problems.iter().take(1).flat_map(validator_lines).for_each(|line| out.error(&line));
        return if problems.is_empty() { Ok(()) } else { Err(exit::CONFIG) };
    }
    if reached == NEEDED {
        return Ok(());
    }
    let claimed = claimed.unwrap_or_default();
    let why = if reached == Schema::NONE {
        format!("it does not validate with any schema from {claimed} to the latest")
    } else {
        format!("it would not upgrade past {reached}")
    };
    out.error(&format!(
        "Cannot upgrade configuration (claiming {claimed} schema) to at least {NEEDED} because {why}"
    ));
    Err(exit::CONFIG)
}

/// Logs the steps of an upgrade.
pub(crate) fn log_step(step: &Step<'_>, verbose: usize) {
    let (level, text) = match step {
        Step::Rejected(schema, _) => (Level::Debug, format!("Schema {schema} does not validate")),
        Step::Accepted(schema) => (Level::Debug, format!("Schema {schema} validates")),
        Step::Rewriting(from, to, pass) => {
            let version = from.to_string();
            let version = version.trim_start_matches("pacemaker-");
            let what = format!("applying XSL transform upgrade-{version}-{pass}.xsl");
            (Level::Debug, format!("Upgrading schema from {from} to {to}: {what}"))
        }
        Step::Dropped(dropped) => return log_dropped(dropped, verbose),
        Step::Rewritten(from, to) => {
            (Level::Info, format!("Schema upgrade from {from} to {to} succeeded"))
        }
        Step::Raised(schema) => {
            (Level::Info, format!("Transformed the configuration schema to {schema}"))
        }
    };
    log::write(PART, "schemas", level, verbose, &text);
}

/// Discarded configuration is always reported, other details only on request.
fn log_dropped(dropped: &Dropped, verbose: usize) {
    match dropped {
        Dropped::Option { block, block_id, operation, resource, name } if verbose > 0 => {
            let block = format!("Resources-operation {block}");
            errln!("INFO: {block}: {operation} (rsc={resource}, meta={block_id}): dropping {name}");
            errln!("INFO: {block}: ... only start/promote operation taken into account");
        }
        Dropped::Reference { block, target } if verbose > 1 => errln!(
            "DEBUG: {block}: original element pointed to with @id-ref ({target}) disappeared \
             during upgrade"
        ),
        Dropped::Resource(what) | Dropped::Unsupported(what) => errln!("WARNING: Dropping {what}"),
        _ => {}
    }
}

/// Logs the steps that an upgrade of `doc` takes.
pub(crate) fn log_upgrade(doc: &Doc, verbose: usize) {
    let mut copy = doc.clone();
    // The upgrade itself reports whether it succeeds.
    let _ =
        cib_schema::upgrade_with_progress(&mut copy, None, &mut |step| log_step(&step, verbose));
}

/// Formats a problem like the validator that Pacemaker uses.
fn validator_lines(problem: &Problem) -> Vec<String> {
    let element = &problem.element;
    let line = problem.position.map_or(0, |p| p.line);
    if let (Some(attribute), Some(id)) = (&problem.attribute, &problem.dangling) {
        return vec![format!(
            "element {element}: validity error : IDREF attribute {attribute} references an unknown \
             ID \"{id}\""
        )];
    }
    let say = |text: String| format!("{line}: element {element}: Relax-NG validity error : {text}");
    let mut above = problem.path.rsplit('/').skip(1);
    let parent = above.next().unwrap_or_default();
    let parent = parent.split('[').next().unwrap_or_default();
    let extra = || say(format!("Element {parent} has extra content: {element}"));
    match &problem.attribute {
        Some(attribute) => {
            vec![say(format!("Invalid attribute {attribute} for element {element}")), extra()]
        }
        None if problem.message.contains("is not allowed in") => vec![extra()],
        None => vec![say(format!("Element {element} failed to validate content")), extra()],
    }
}
