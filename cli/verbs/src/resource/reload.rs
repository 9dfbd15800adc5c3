//! `systole resource reload`.

use admin_ops::operate::reload::{self, Reloaded};
use serde_json::{Value, json};

use crate::print_json;
use crate::session::Session;

pub(super) fn run(session: &mut Session, id: &str, from: Option<&str>) -> anyhow::Result<()> {
    session.must_not_preview()?;
    let services = reload::services_of(session, id, from)?;
    let is_forced = session.force;

    let mut results = Vec::new();
    for service in &services {
        let reloaded = reload::reload(session, service, from, is_forced)?;
        let prefix = if services.len() > 1 { format!("{}: ", service.id) } else { String::new() };
        for line in reloaded.lines() {
            progress!(session.json, "{prefix}{line}");
        }

        if let Some(error) = reloaded.error() {
            return Err(error);
        }
        results.push(to_json(&reloaded));
    }

    if session.json {
        print_json(&results);
    }
    Ok(())
}

fn to_json(Reloaded { id, report, .. }: &Reloaded) -> Value {
    let (source, changed) = report.source.clone().unzip();
    let reloads = report.reloads.iter().map(
        |one| json!({ "node": one.node, "restarted": one.is_restart, "served": one.is_served }),
    );
    json!({
        "resource": id,
        "source": source,
        "changed": changed.unwrap_or_default(),
        "copied_to": report.copied_to,
        "reloads": Vec::from_iter(reloads),
    })
}
