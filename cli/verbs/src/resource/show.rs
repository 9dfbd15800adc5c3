//! Resource listings.

use std::io::IsTerminal;

use admin_ops::configure::relations;
use admin_ops::configure::resource::{KINDS, find, resources};
use admin_ops::syntax::entry::agent;
use admin_ops::syntax::text;
use cib_xml::Style;
use serde::Serialize;

use crate::session::Session;
use crate::{listing, print_json, print_list};

#[derive(Serialize)]
struct Listed {
    id: String,
    kind: String,
    agent: Option<String>,
    members: Vec<String>,
}

pub(super) fn list(session: &mut Session) -> anyhow::Result<()> {
    let cib = session.cib()?;
    let top = resources(&cib).into_iter().flat_map(|r| r.children());
    let items: Vec<Listed> = top
        .filter(|n| KINDS.contains(&n.name()))
        .map(|n| Listed {
            id: n.attr("id").unwrap_or_default().to_owned(),
            kind: n.name().to_owned(),
            agent: agent(n),
            members: n
                .descendants()
                .filter(|m| m.name() == "primitive" && m.id() != n.id())
                .filter_map(|m| m.attr("id").map(str::to_owned))
                .collect(),
        })
        .collect();
    let line = |item: &Listed| match &item.agent {
        Some(agent) => format!("{} ({agent})", item.id),
        None => format!("{} ({} of {})", item.id, item.kind, item.members.join(", ")),
    };

    let Some(status) = listing::status_for_terminal(session) else {
        print_list(session.json, &items, line);
        return Ok(());
    };
    let state = |item: &Listed| {
        listing::find(&status.resources, &item.id).map(listing::state).unwrap_or_default()
    };
    listing::print_columns(&Vec::from_iter(items.iter().map(|item| (line(item), state(item)))));
    Ok(())
}

/// Prints a resource with its timeouts: as text with its state on a terminal, and otherwise as XML.
pub(super) fn one(session: &mut Session, id: &str) -> anyhow::Result<()> {
    let cib = session.cib()?;
    let timeouts = super::timeouts::of(&cib, id)?;
    if session.json {
        let mut element = crate::cib::as_json(find(&cib, id)?);
        element["timeouts"] = serde_json::to_value(timeouts)?;
        print_json(&element);
        return Ok(());
    }

    let timeouts = super::timeouts::text(&timeouts);
    if !std::io::stdout().is_terminal() {
        session.print_configuration(false, |cib| Ok(find(cib, id)?.to_xml(Style::Pretty)))?;
        if let Some(text) = timeouts {
            // An id may contain two hyphens in a row, but a comment may not.
            outln!("<!-- {}\n-->", text.replace("--", "-\u{2010}"));
        }
        return Ok(());
    }

    session.print_configuration(false, |cib| Ok(text::of_resource(find(cib, id)?)))?;
    if let Some(text) = timeouts {
        outln!("\n{text}");
    }
    if let Some(status) = listing::status_for_terminal(session)
        && let Some(resource) = listing::find(&status.resources, id)
    {
        outln!("\n{}", listing::state(resource));
    }
    Ok(())
}

pub(super) fn relations(session: &mut Session, id: &str) -> anyhow::Result<()> {
    let found = relations::of(&session.cib()?, id)?;
    if session.json {
        print_json(&found);
        return Ok(());
    }
    outln!("{id}");
    for (title, lines) in [
        ("part of", &found.within),
        ("contains", &found.members),
        ("constraints", &found.constraints),
    ] {
        if !lines.is_empty() {
            outln!("  {title}");
            lines.iter().flat_map(|text| text.lines()).for_each(|line| outln!("    {line}"));
        }
    }
    Ok(())
}
