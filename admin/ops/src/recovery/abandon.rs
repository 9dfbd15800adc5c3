//! What it means for fence devices, databases and volumes that nodes are gone for good.
//!
//! The fact itself is stored in `corosync.conf`. The daemons and the databases follow it by themselves. The steps here
//! can be repeated, so a command that was interrupted is simply run again.

mod fence_devices;

use std::time::{Duration, Instant};

use cib_store::Operation;
use cib_xml::Doc;
use common_text::command;
use crm_api::Request;
use crm_health::ClusterState;
use crm_service::{Service, Writes};
use volume_workload::copies::Copies;
use volume_workload::definition::drbd_id;
use volume_workload::resources;

use self::fence_devices::Changes;
use crate::configure::constraint;
use crate::shared::edit;
use crate::state::facts;
use crate::workloads::volume::{self, ProgressFn};
use crate::{Cluster, ErrorKind};

const POLL: Duration = Duration::from_millis(500);
/// DRBD's fence handler reads the CIB every two seconds.
const HANDLER_TIME: Duration = Duration::from_secs(10);
/// How long the survivors may take to get quorum, which may wait for a witness, and then to start a volume.
const START_TIME: Duration = Duration::from_secs(90);

/// What abandoning these nodes gives up or changes, as sentences for the confirmation.
pub fn consequences(state: &ClusterState, gone: &[String]) -> Vec<String> {
    let names = gone.join(" or ");
    let mut found = Vec::new();
    if !state.info.quorate {
        found.push(format!("Changes of the configuration that only {names} has stored are lost."));
    }

    let volumes = resources::drbd_primitives(&state.cib);
    for service in &state.services {
        if volumes.iter().any(|(id, _)| *id == service.id) {
            continue;
        }
        let title = service.title();
        if service.leader.as_ref().is_some_and(|leader| gone.contains(leader)) {
            found.push(succession(service, gone, &names));
        }
        if service.reporting().len() < 2 {
            found.push(format!(
                "If no standby of {title} is left, it commits on one disk until a new standby streams."
            ));
        }
    }

    for volume in resources::definitions(&state.cib) {
        let name = &volume.name;
        let (lost, left): (Vec<&str>, Vec<&str>) =
            volume.nodes().into_iter().partition(|node| is_among(gone, node));
        match (&lost[..], &left[..]) {
            ([lost], [left]) => found.push(format!(
                "The volume {name} continues on {left}, without any writes that only {lost} has. It has one \
                 copy until you run {}.",
                command!("systole volume replace {} {}", name, lost)
            )),
            (_, []) => found.push(format!("The volume {name} has no copy left, and stays down.")),
            _ => {}
        }
    }

    found.extend(Changes::of(&state.cib, state.now, gone).describe());
    found
}

/// What becomes of a database whose last primary is among the nodes that are gone.
fn succession(service: &Service, gone: &[String], names: &str) -> String {
    let title = service.title();
    let mut barred = service.members.iter().filter(|(_, member)| member.barred.is_some());
    let barred_survivor = barred.find(|(node, _)| !gone.contains(node));

    // Without quorum no instance runs, so the configured ones count and not the reporting ones.
    let promotable_gone = gone.iter().filter(|node| service.may_lead(node)).count();
    let mut reporting = service.reporting().into_iter();
    let has_candidate = service.promotable_instances() > promotable_gone
        || reporting.any(|node| service.may_lead(node) && !is_among(gone, node));

    match barred_survivor {
        Some((node, _)) if !has_candidate => format!(
            "No survivor may be promoted, so {title} stays down until you run {}. Commits that only {names} has \
             are lost then.",
            command!("systole database promote {} --node {} --accept-data-loss", service.id, node)
        ),
        _ => format!(
            "The most advanced survivor takes over {title}. Commits that only {names} has are lost."
        ),
    }
}

/// Confirms that the nodes are down, for the programs that wait for their fence.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn confirm_down(cluster: &mut Cluster, gone: &[String]) -> anyhow::Result<()> {
    let known = cluster.info()?.nodes;
    for target in gone.iter().filter(|node| known.iter().any(|(_, name, _)| name == *node)) {
        cluster.ask(Request::ConfirmFenced { target: target.clone() })?;
    }

    // A running fence handler has to see the peer as down before it vanishes from the CIB, or it waits for ever.
    let until = Instant::now() + HANDLER_TIME;
    while has_frozen_volume(&facts::state(cluster)?) && Instant::now() < until {
        std::thread::sleep(POLL);
    }
    Ok(())
}

fn has_frozen_volume(state: &ClusterState) -> bool {
    let volumes = resources::drbd_primitives(&state.cib).into_iter();
    let mut members = volumes.filter_map(|(id, _)| state.service(id)).flat_map(|it| &it.members);
    members.any(|(_, member)| member.writes == Writes::Waiting)
}

/// Once the nodes are out of the node list: removes what refers to their hardware, and lets the volumes continue.
///
/// # Errors
/// If the survivors get no quorum, or a change is refused.
pub fn finish(
    cluster: &mut Cluster,
    gone: &[String],
    on_step: ProgressFn<'_>,
) -> anyhow::Result<()> {
    let until = Instant::now() + START_TIME;
    while !cluster.info().is_ok_and(|info| info.quorate && info.dc.is_some()) {
        if Instant::now() >= until {
            return Err(
                ErrorKind::Refused.error("the survivors have no quorum; see 'systole health'")
            );
        }
        std::thread::sleep(POLL);
    }

    let state = facts::state(cluster)?;
    let devices = Changes::of(&state.cib, state.now, gone);
    let operation = edit::change(&state.cib, |cib| {
        devices.apply(cib);
        delete_moves(cib, gone);
        Ok(())
    })?;
    if matches!(operation, Operation::Patch { .. }) {
        cluster.write(operation)?;
    }

    for volume in resources::definitions(&state.cib) {
        if volume.nodes().iter().filter(|node| is_among(gone, node)).count() == 1 {
            continue_volume(cluster, &volume.name, on_step)?;
        }
    }
    Ok(())
}

fn is_among(nodes: &[String], node: &str) -> bool {
    nodes.iter().any(|known| known.eq_ignore_ascii_case(node))
}

/// Other constraints stay, because they are meant for a replacement with the same name too.
fn delete_moves(cib: &mut Doc, gone: &[String]) {
    let ids = gone.iter().flat_map(|node| constraint::on_node(cib, node));
    let moves = ids.filter(|id| id.starts_with("cli-prefer-") || id.starts_with("cli-ban-"));
    let moves: Vec<_> = moves.filter_map(|id| Some(cib.root().find_id(id)?.id())).collect();
    for element in moves {
        cib.detach(element);
    }
}

/// Declares the remaining copy current, if DRBD would wait for the other one.
fn continue_volume(
    cluster: &mut Cluster,
    name: &str,
    on_step: ProgressFn<'_>,
) -> anyhow::Result<()> {
    let until = Instant::now() + START_TIME;
    loop {
        let state = facts::state(cluster)?;
        let copies = Copies::read(&state.cib, &state.replicated(&drbd_id(name)));
        if copies.states.keys().any(|node| copies.is_current(node)) {
            return Ok(());
        }

        let is_late = Instant::now() >= until;
        if copies.lone_doubtful().is_some() {
            // The promotion is refused while the membership settles.
            match volume::promote(cluster, name, true, on_step) {
                Err(error) if ErrorKind::of(&error) == Some(ErrorKind::Refused) && !is_late => {}
                result => return result.map(|summary| on_step(&summary)),
            }
        } else if is_late {
            let status = command!("systole volume status {}", name);
            on_step(&format!("The volume {name} has no usable copy yet; see {status}"));
            return Ok(());
        }
        std::thread::sleep(POLL);
    }
}

#[cfg(test)]
mod tests {
    use crm_service::Member;

    use super::*;

    #[test]
    fn a_takeover_is_promised_only_if_a_survivor_may_lead() {
        let never_promoted =
            Member { barred: Some("never_promote".to_owned()), ..Member::default() };
        let service = Service {
            id: "pg".to_owned(),
            instances: 3,
            members: [("c".to_owned(), never_promoted)].into(),
            ..Service::default()
        };
        let without = |gone: &[&str]| {
            let gone = Vec::from_iter(gone.iter().map(|node| node.to_string()));
            succession(&service, &gone, "")
        };

        assert!(without(&["a"]).contains("survivor takes over"));
        assert!(without(&["a", "b"]).contains("database promote pg --node c --accept-data-loss"));
    }
}
