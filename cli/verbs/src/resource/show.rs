//! Resource listings.

use admin_ops::configure::relations;
use admin_ops::configure::resource::{KINDS, resources};
use admin_ops::syntax::entry::agent;
use serde::Serialize;

use crate::session::Session;
use crate::{print_json, print_list};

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
    print_list(session.json, &items, |i| match &i.agent {
        Some(agent) => format!("{} ({agent})", i.id),
        None => format!("{} ({} of {})", i.id, i.kind, i.members.join(", ")),
    });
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
