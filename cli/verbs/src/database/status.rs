//! `systole database status`.

use admin_base::dates::Date;
use admin_ops::workloads::database::{self, Archiver, Instance, Status};
use common_text::{command, single_line};

use crate::print_json;
use crate::session::Session;

pub(super) fn run(session: &mut Session, name: Option<String>) -> anyhow::Result<()> {
    let all = database::all(&session.cib()?).into_iter().map(str::to_owned).collect();
    let names = name.clone().map_or(all, |name| vec![name]);
    let found =
        names.iter().map(|id| database::status(session, id)).collect::<anyhow::Result<Vec<_>>>()?;
    match &found[..] {
        [one] if session.json && name.is_some() => print_json(one),
        _ if session.json => print_json(&found),
        [] => outln!("There is no database. Create one with 'systole database create'."),
        _ => outln!("{}", found.iter().map(text).collect::<Vec<_>>().join("\n\n")),
    }
    Ok(())
}

fn text(status: &Status) -> String {
    let Status { id, port, durability, guarantee, instances, .. } = status;
    let addresses = [("at", &status.address), ("read-only at", &status.read_address)];
    let addresses =
        addresses.iter().filter_map(|(label, ip)| Some(format!("{label} {}, ", ip.as_ref()?)));
    let width = instances.iter().map(|instance| instance.node.len()).max().unwrap_or(0).max(4);
    let row = |[node, role, state, timeline, lag, sync, rest]: [&str; 7]| {
        format!("  {node:width$}  {role:8} {state:14} {timeline:9} {lag:9} {sync:5} {rest}")
            .trim_end()
            .to_owned()
    };
    let mut lines =
        vec![format!("{id}: {}port {port}", addresses.collect::<String>()), String::new()];
    lines.push(row(["NODE", "ROLE", "STATE", "TIMELINE", "LAG", "SYNC", "PENDING RESTART"]));
    for instance in instances {
        let Instance {
            node,
            role,
            state,
            timeline,
            lag_bytes,
            synchronous,
            pending_restart,
            copy_progress,
            ..
        } = instance;
        let is_primary = instance.activity == Some(database::Activity::Primary);
        let state = match copy_progress {
            Some(percent) => format!("{state} {percent} %"),
            None if is_primary => "running".to_owned(),
            None => state.clone(),
        };
        let timeline = timeline.map_or_else(|| "-".to_owned(), |timeline| timeline.to_string());
        let lag = lag_bytes.map_or_else(|| "-".to_owned(), bytes);
        let sync = if is_primary {
            "-"
        } else if *synchronous {
            "yes"
        } else {
            "no"
        };
        lines.push(row([node, role, &state, &timeline, &lag, sync, &pending_restart.join(", ")]));
    }
    lines.push(String::new());
    lines.extend(in_effect(status));
    lines.extend(
        instances.iter().filter_map(|i| Some(format!("! {}: {}.", i.node, i.problem.as_ref()?))),
    );
    lines.extend(status.risks.iter().map(|risk| format!("! {risk}")));
    lines.extend(notes(status));
    lines.extend([format!("Durability {durability}: {guarantee}."), status.outlook.clone()]);
    lines.iter().map(|line| single_line(line)).collect::<Vec<_>>().join("\n")
}

/// The settings and the access rules, followed by an empty line.
fn in_effect(status: &Status) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(settings) = &status.settings
        && !settings.is_empty()
    {
        let pending: Vec<&String> =
            status.instances.iter().flat_map(|instance| &instance.pending_restart).collect();

        lines.push("Settings:".to_owned());
        for (name, value) in settings {
            let note = if pending.contains(&name) { " (after a restart)" } else { "" };
            lines.push(format!("  {name} = {value}{note}"));
        }
    }
    if let Some(rules) = &status.access_rules {
        lines.push("Access rules, of which the first match counts:".to_owned());
        lines.extend(rules.iter().map(|rule| format!("  {rule}")));
    }

    if !lines.is_empty() {
        lines.push(String::new());
    }
    lines
}

/// The sentences about all that the table does not show.
fn notes(status: &Status) -> Vec<String> {
    let mut notes = Vec::new();
    for instance in &status.instances {
        let node = &instance.node;
        // The instance's problem has the same reason, unless it has a more urgent one.
        if let Some(reason) = &instance.unready
            && !instance.problem.as_ref().is_some_and(|problem| problem.contains(reason))
        {
            notes.push(format!("! {node}: it is not ready to take over: {reason}."));
        }

        if let (Some(seconds), Some(change)) = (instance.replay_s, instance.lag_shrinks_by) {
            let trend = if change > 0 { "shrinks" } else { "grows" };
            let rate = bytes(change.unsigned_abs());
            notes.push(format!(
                "{node} needs about {seconds} s to replay its lag, which {trend} by {rate}/s."
            ));
        }

        let mut traits = instance.special.clone();
        traits.extend(instance.upstream.iter().map(|upstream| format!("fed by {upstream}")));
        if !traits.is_empty() {
            notes.push(format!("{node} is {}.", traits.join(", ")));
        }

        if !instance.kept_data.is_empty() {
            notes.push(format!(
                "{node} keeps old data in {} until {}.",
                instance.kept_data.join(", "),
                command!("systole database discard {}", status.id)
            ));
        }
    }

    notes.extend(status.follows.iter().map(|source| format!("Outside primary: {source}.")));
    notes.extend(status.archiver.iter().map(archiver));
    notes
}

fn archiver(archiver: &Archiver) -> String {
    let state = if archiver.failing { "FAILING" } else { "working" };
    let last = match (&archiver.last_file, archiver.last_s) {
        (Some(file), Some(at_s)) => {
            format!("last archived {file}, {} s ago", (Date::now().epoch() - at_s).max(0))
        }
        (Some(file), None) => format!("last archived {file}"),
        (None, _) => "nothing archived yet".to_owned(),
    };
    format!("Archiver {state}: {last}; {} pending.", archiver.pending)
}

fn bytes(count: u64) -> String {
    bytesize::ByteSize(count).to_string()
}
