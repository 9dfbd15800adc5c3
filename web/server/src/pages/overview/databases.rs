//! The replication state of each database.

use admin_ops::Cluster;
use admin_ops::database::{self, Activity, Instance, Status};
use admin_ops::error::full_text;
use admin_ops::status::health::{Problem, sentence};

use crate::pages::severity::Severity;
use crate::pages::state::State;

pub(super) struct Panel {
    pub(super) id: String,
    pub(super) tone: Severity,
    /// Address and durability.
    pub(super) about: String,
    /// The expected outcome if the primary failed.
    pub(super) outlook: String,
    pub(super) servers: Vec<Server>,
}

pub(super) struct Server {
    pub(super) node: String,
    pub(super) tone: Severity,
    pub(super) state: String,
    pub(super) lag: String,
    pub(super) note: String,
}

pub(super) fn read(cluster: &mut Cluster, state: &State) -> Vec<Panel> {
    let panel = |id: &str| match database::status(cluster, id) {
        Ok(status) => Panel::of(status, &state.status.health.problems),
        // One unreadable database must not hide the rest of the page.
        Err(error) => Panel {
            id: id.to_owned(),
            tone: Severity::Warning,
            about: String::new(),
            outlook: sentence(&format!("The state is unknown: {}", full_text(&error))),
            servers: Vec::new(),
        },
    };
    database::all(&state.cib).into_iter().map(panel).collect()
}

impl Panel {
    fn of(status: Status, problems: &[Problem]) -> Panel {
        let own: Vec<&Problem> =
            problems.iter().filter(|problem| problem.is_about(&status.id)).collect();
        let tone = match status.primary {
            Some(_) if status.can_fail_over => Severity::Good,
            Some(_) => Severity::Warning,
            None if status.paused => Severity::Warning,
            // The resource's state shows whether that is intended.
            None if status.instances.iter().all(|one| one.activity.is_none()) => Severity::Off,
            None if status.follows.is_some() => Severity::Good,
            None => Severity::Bad,
        };
        let address = status.address.map(|address| format!("{address}, ")).unwrap_or_default();
        Panel {
            id: status.id,
            tone,
            about: format!("{address}port {}, durability {}", status.port, status.durability),
            outlook: status.outlook,
            servers: status
                .instances
                .into_iter()
                .map(|one| server(one, &own, tone == Severity::Off))
                .collect(),
        }
    }
}

fn server(instance: Instance, problems: &[&Problem], is_database_stopped: bool) -> Server {
    let Instance { node, role, state, problem, pending_restart, special, .. } = instance;
    let tone = match instance.activity {
        _ if is_database_stopped => Severity::Off,
        Some(Activity::Primary | Activity::Streaming) => Severity::Good,
        None | Some(Activity::Detached) => Severity::Warning,
        _ => Severity::Busy,
    };
    let own = problems.iter().copied().filter(|problem| problem.is_on(&node));
    let tone = tone.max(Severity::of_problems(own));

    let notes = [
        (instance.synchronous && instance.activity == Some(Activity::Streaming))
            .then(|| "synchronous".to_owned()),
        (!special.is_empty()).then(|| special.join(", ")),
        instance.upstream.map(|upstream| format!("fed by {upstream}")),
        instance.copy_progress.map(|percent| format!("{percent}% copied")),
        (!pending_restart.is_empty())
            .then(|| format!("restart needed for {}", pending_restart.join(", "))),
        problem,
    ];
    Server {
        node,
        tone,
        lag: match instance.lag_bytes {
            _ if matches!(instance.activity, None | Some(Activity::Primary)) => String::new(),
            Some(bytes) => size(bytes),
            None => "unknown".to_owned(),
        },
        state: if role == state { role } else { format!("{role}, {state}") },
        note: Vec::from_iter(notes.into_iter().flatten()).join("; "),
    }
}

fn size(bytes: u64) -> String {
    let unit =
        [(30, "GiB"), (20, "MiB"), (10, "KiB")].into_iter().find(|(bits, _)| bytes >> bits > 0);
    match unit {
        Some((bits, name)) => format!("{:.1}\u{a0}{name}", bytes as f64 / f64::from(1_u32 << bits)),
        None => format!("{bytes}\u{a0}B"),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn lag_has_a_readable_unit() {
        let sizes = [0, 1536, 16 << 20].map(|bytes| super::size(bytes).replace('\u{a0}', " "));
        assert_eq!(sizes, ["0 B", "1.5 KiB", "16.0 MiB"]);
    }
}
