//! `systole app list`, `status` and `config`.

use admin_ops::time;
use admin_ops::workloads::application::{self, Application, ServiceState};
use common_text::single_line;

use crate::session::Session;
use crate::{print_json, print_list};

pub(super) fn list(session: &mut Session) -> anyhow::Result<i32> {
    let all = application::list(session)?;
    if all.is_empty() && !session.json {
        outln!("There is no application; deploy one with 'systole app deploy compose.yaml'.");
    }
    print_list(session.json, &all, |one| {
        let counts: Vec<String> = one
            .services
            .iter()
            .map(|service| format!("{} {}", service.name, count(service)))
            .collect();
        single_line(&format!("{}: {}", headline(one), counts.join(", "))).to_string()
    });
    Ok(0)
}

pub(super) fn show(session: &mut Session, name: &str) -> anyhow::Result<i32> {
    let mut found = application::show(session, name)?;
    application::add_usage(session, &mut found.services);

    if session.json {
        print_json(&found);
    } else {
        for line in lines(&found) {
            outln!("{}", single_line(&line));
        }
    }
    Ok(if found.healthy { 0 } else { crm_api::exit::ERROR })
}

pub(super) fn config(session: &mut Session, name: &str) -> anyhow::Result<i32> {
    let (file, warnings) = application::compose_file(session, name)?;
    for warning in &warnings {
        session.warn(warning);
    }

    if session.json {
        print_json(&serde_json::json!({"name": name, "file": file}));
    } else {
        out!("{file}");
    }
    Ok(0)
}

fn headline(application: &Application) -> String {
    let revision = match (application.revision, application.modified) {
        (None, _) => "imported".to_owned(),
        (Some(number), false) => format!("revision {number}"),
        (Some(number), true) => format!("revision {number} with changes"),
    };
    format!("{} ({revision}) is {}", application.name, application.condition())
}

fn count(service: &ServiceState) -> String {
    if service.wanted == 0 {
        format!("({})", service.state)
    } else {
        format!("{}/{}", service.running, service.wanted)
    }
}

fn lines(application: &Application) -> Vec<String> {
    let mut lines = vec![headline(application)];
    lines.extend(application.procedure.iter().map(|procedure| format!("! {}", procedure.text)));

    for service in &application.services {
        lines.push(String::new());
        lines.push(format!("{} {}  {}", service.name, count(service), service.image));
        lines.extend(service.problem.iter().map(|problem| format!("  ! {problem}")));

        for replica in
            service.replicas.iter().filter(|replica| service.wanted > 0 || replica.node.is_some())
        {
            let node = replica.node.as_ref().map_or(String::new(), |node| format!(" on {node}"));
            let usage = replica.cpu.as_ref().zip(replica.memory.as_ref());
            let usage = usage
                .map_or(String::new(), |(cpu, memory)| format!(", CPU {cpu}, memory {memory}"));
            lines.push(format!("  {} {}{node}{usage}", replica.id, replica.state));
        }
        if let Some(address) = &service.address {
            let place = service
                .address_node
                .as_ref()
                .map_or("is not active".to_owned(), |node| format!("on {node}"));
            lines.push(format!("  address {address} {place}"));
        }
        if !service.ports.is_empty() {
            lines.push(format!("  ports {}", service.ports.join(", ")));
        }
        for volume in &service.volumes {
            let access = if volume.read_only { ", read-only" } else { "" };
            lines.push(format!("  volume {} at {}{access}", volume.source, volume.target));
        }
        if !service.nodes.is_empty() {
            lines.push(format!("  runs only on {}", service.nodes.join(", ")));
        }
    }

    if !application.revisions.is_empty() {
        lines.extend([String::new(), "Revisions:".to_owned()]);
    }
    for revision in &application.revisions {
        let at = time(revision.at_s.unsigned_abs().saturating_mul(1000));
        lines.push(format!(
            "  {} {at} {}: {}",
            revision.number,
            revision.origin,
            revision.images.join(", ")
        ));
    }
    lines
}
