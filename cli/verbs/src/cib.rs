//! `systole cib`: view, edit, compare and replace the CIB.

use std::path::{Path, PathBuf};

use admin_base::exit;
use admin_base::print::print_data;
use admin_ops::shared::edit::refusal;
use admin_ops::writing::preview;
use anyhow::{Context, anyhow, ensure};
use cib_store::{Operation, Target};
use cib_xml::patch::{self, Positions};
use cib_xml::{Doc, Node, Style};
use clap::Subcommand;
use serde_json::{Value, json};

use crate::agent_state::AgentState;
use crate::editor::Draft;
use crate::session::Session;
use crate::{ToolTables, print_json};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Print the CIB, or a part of it
    Show {
        /// `resources`, `constraints`, `nodes`, `crm_config`, `status`, …
        section: Option<String>,
        /// Print the elements that match this XPath expression
        #[arg(long, conflicts_with = "section")]
        xpath: Option<String>,
    },
    /// Replace the CIB, or one section, with the contents of a file
    Replace {
        /// The file; `-` for standard input
        file: PathBuf,
        /// Only this section
        #[arg(long)]
        section: Option<String>,
        #[command(flatten)]
        agent_state: AgentState,
    },
    /// Apply the changes made in a file, preserving concurrent changes by others
    Push {
        /// The changed file; `-` for standard input
        file: PathBuf,
        /// The original file, as printed by `systole cib show`
        #[arg(long)]
        base: PathBuf,
    },
    /// Print the differences between two files as a patchset
    Diff {
        /// The old file
        old: PathBuf,
        /// The new file (default: the running cluster's CIB)
        new: Option<PathBuf>,
    },
    /// Apply a patchset created by `systole cib diff`
    Patch {
        /// The file; `-` for standard input
        file: PathBuf,
    },
    /// Edit the CIB in an editor ($VISUAL, else $EDITOR, else vi)
    Edit,
    /// Upgrade the CIB to the latest schema
    Upgrade,
    /// Write the schemas as RELAX NG files for other programs: pacemaker-X.Y.rng for the CIB,
    /// api/api-result.rng for tool output
    Schemas {
        /// Output directory; other programs expect /usr/share/pacemaker
        directory: PathBuf,
    },
}

impl Verb {
    /// Runs the verb if it needs no cluster; otherwise returns it as `Err`.
    pub(crate) fn run_offline(self, json: bool) -> Result<anyhow::Result<()>, Verb> {
        match self {
            Verb::Diff { old, new: Some(new) } => Ok(diff(&old, read_cib(&new), json)),
            verb => Err(verb),
        }
    }
}

pub(crate) fn run(session: &mut Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Show { section, xpath } => show(session, section, xpath),
        Verb::Replace { file, section, agent_state } => {
            replace(session, &file, section.map_or(Target::Whole, Target::Section), &agent_state)
        }
        Verb::Push { file, base } => push(session, &read_cib(&base)?, read_cib(&file)?),
        Verb::Diff { old, new: Some(new) } => diff(&old, read_cib(&new), session.json),
        Verb::Diff { old, new: None } => diff(&old, session.cib(), session.json),
        Verb::Patch { file } => {
            let xml = read(&file)?;
            parse(&file, &xml)?;
            session.change(Operation::Patch { xml })
        }
        Verb::Edit => edit(session),
        Verb::Upgrade => session.change(Operation::Upgrade { max: None }),
        // Needs no cluster, and is run before connecting.
        Verb::Schemas { .. } => Ok(()),
    }
}

/// Replaces the CIB or one section by a file, but keeps the state that resource agents own, unless told otherwise.
fn replace(
    session: &mut Session,
    file: &Path,
    target: Target,
    agent_state: &AgentState,
) -> anyhow::Result<()> {
    let mut xml = read(file)?;
    let given = parse(file, &xml)?;
    let before = session.cib()?;

    let replacement = Operation::Replace { target: target.clone(), xml: xml.clone() };
    let mut left_alone = Vec::new();
    // If the replacement is invalid, send it anyway: the cluster reports the error.
    if let Ok(requested) = preview::after(&before, &replacement) {
        if !session.force {
            admin_ops::syntax::text::completeness::check_xml(&before, &requested)?;
        }

        let mut merged = requested.clone();
        left_alone = agent_state.keep(&before, &mut merged);

        // If any agent state was kept, send the merged version of the file's root element instead of the file.
        let is_file_root = |element: &Node<'_>| {
            element.name() == given.root().name() && element.attr("id") == given.root().attr("id")
        };
        if !merged.root().is_written_as(requested.root())
            && let Some(element) = merged.root().descendants().find(is_file_root)
        {
            xml = element.to_xml(Style::Compact);
        }
    }

    session.change(Operation::Replace { target, xml })?;
    for line in left_alone {
        session.warn(&format!("{line}: a resource agent owns it (see --reset-agent-state)"));
    }
    Ok(())
}

fn show(
    session: &mut Session,
    section: Option<String>,
    xpath: Option<String>,
) -> anyhow::Result<()> {
    let cib = session.cib()?;
    let found: Vec<Node<'_>> = match (&section, &xpath) {
        (_, Some(expression)) => {
            let found = cib.xpath_elements(expression);
            let found = found
                .map_err(|e| anyhow!("'{expression}' is not a valid XPath expression: {e}"))?;
            ensure!(!found.is_empty(), "nothing in the CIB matches '{expression}'");
            found.into_iter().map(|id| cib.node(id)).collect()
        }
        (Some(name), _) => vec![find_section(&cib, name)?],
        (None, None) => vec![cib.root()],
    };
    if session.json {
        let all: Vec<Value> = found.into_iter().map(as_json).collect();
        match &all[..] {
            [one] if xpath.is_none() => print_json(one),
            _ => print_json(&all),
        }
    } else {
        for node in found {
            print_data(&node.to_xml(Style::Pretty));
        }
    }
    Ok(())
}

fn find_section<'a>(cib: &'a Doc, name: &str) -> anyhow::Result<Node<'a>> {
    if let Some(section) = cib.root().descendants().find(|node| node.name() == name) {
        return Ok(section);
    }

    let sections = cib.root().child("configuration").into_iter().flat_map(|c| c.children());
    let names: Vec<&str> = sections.map(|node| node.name()).collect();
    Err(anyhow!("the CIB has no section '{name}'; available: {}, status", names.join(", ")))
}

/// Writes every version of the CIB's schema, and the schema of the tools' output, as RELAX NG files.
pub(crate) fn schemas(directory: &Path, tools: &ToolTables) -> anyhow::Result<()> {
    let mut next = Some(cib_schema::Schema::FIRST);
    while let Some(schema) = next {
        let file = directory.join(format!("{schema}.rng"));
        let text = cib_schema::relax_ng(schema).unwrap_or_default();
        common_fs::volatile::write(&file, text)
            .with_context(|| format!("cannot write {}", file.display()))?;
        next = schema.next();
    }

    let file = directory.join("api/api-result.rng");
    std::fs::create_dir_all(directory.join("api"))
        .and_then(|()| common_fs::volatile::write(&file, (tools.results_schema)()))
        .with_context(|| format!("cannot write {}", file.display()))
}

/// Converts an element with its attributes and children to JSON.
pub(crate) fn as_json(node: Node<'_>) -> Value {
    json_element(node.name(), node.attrs(), node.children().map(as_json).collect())
}

pub(crate) fn json_element<'a>(
    name: &str,
    attributes: impl IntoIterator<Item = (&'a str, &'a str)>,
    children: Vec<Value>,
) -> Value {
    let attributes: Value = attributes.into_iter().collect();
    json!({ "element": name, "attributes": attributes, "children": children })
}

fn diff(old: &Path, new: anyhow::Result<Doc>, json: bool) -> anyhow::Result<()> {
    let patchset = patch::make(&read_cib(old)?, &new?, Positions::Count);
    if json {
        print_json(&patchset.as_ref().map(|patchset| as_json(patchset.root())));
    } else if let Some(patchset) = patchset {
        print_data(&patchset.root().to_xml(Style::Pretty));
    }
    Ok(())
}

/// Applies the diff between `base` and `new`, regardless of the current CIB version.
fn push(session: &mut Session, base: &Doc, mut new: Doc) -> anyhow::Result<()> {
    let root = new.root_id();
    // A different version alone is not a change.
    for field in patch::VERSION_FIELDS {
        new.set_attr(root, field, base.root().attr(field).unwrap_or("0"));
    }
    let Some(mut patchset) = patch::make(base, &new, Positions::Count) else {
        progress!(session.json, "Already up to date.");
        return Ok(());
    };

    // Without its version element, the patchset applies to any version of the CIB.
    if let Some(version) = patchset.root().child("version").map(|node| node.id()) {
        patchset.detach(version);
    }
    session.change(Operation::Patch { xml: patchset.root().to_xml(Style::Compact) }).context(
        "the changes conflict with the cluster's CIB; redo them on a fresh copy from 'systole cib show'",
    )
}

fn edit(session: &mut Session) -> anyhow::Result<()> {
    let base = session.cib()?;
    let draft = Draft::new(".xml", &base.root().to_xml(Style::Pretty))?;
    let edited = draft.edit().and_then(|()| read_cib(draft.path()));
    let result = edited.and_then(|new| push(session, &base, new));
    draft.end(result)
}

/// Reads a file; `-` is standard input.
pub(crate) fn read(file: &Path) -> anyhow::Result<String> {
    Ok(admin_base::input::read(file)?)
}

/// Parses locally, so that malformed XML is reported with its position.
pub(crate) fn parse(file: &Path, text: &str) -> anyhow::Result<Doc> {
    let refused =
        |error| refusal(exit::DATAERR, format!("{} is not a CIB: {error}", file.display()));
    Doc::parse(text).map_err(refused)
}

/// Reads a CIB from a file; `-` is standard input.
pub(crate) fn read_cib(file: &Path) -> anyhow::Result<Doc> {
    parse(file, &read(file)?)
}
