//! Judges the data that several services use: whatever one of them writes, the others must be able to read.

use std::path::Path;

use anyhow::ensure;

use super::together::{Link, Through};
use crate::input::Purpose;
use crate::model::extension::Home;
use crate::model::mount::Use;
use crate::model::project::Project;
use crate::model::service::{Ending, Service};

impl Use {
    /// Whether this mount shows what is written through another one only if both are on one node.
    fn needs_node_of(&self, written: &Use) -> bool {
        let (own, other) = (Path::new(&self.source), Path::new(&written.source));
        let is_same_place = self.home == written.home && self.home != Some(Home::PerNode);
        let is_local = |one: &Use| matches!(one.home, Some(Home::PerNode | Home::Node(_)));

        written.writes
            && (own.starts_with(other) || other.starts_with(own))
            && !is_same_place
            && (is_local(self) || is_local(written))
    }
}

/// The pairs of services that share data only while they are on one node.
///
/// # Errors
/// If a job fills a volume on one node, and a service that uses it can run on another.
pub(crate) fn links(
    project: &Project<'_>,
    services: &[Service],
    notes: &mut Vec<String>,
) -> anyhow::Result<Vec<Link>> {
    let mut links = Vec::new();
    for (server, writer) in services.iter().enumerate() {
        for (client, reader) in services.iter().enumerate().filter(|(at, _)| *at != server) {
            let is_read = |written: &&Use| reader.uses.iter().any(|own| own.needs_node_of(written));
            let Some(written) = writer.uses.iter().find(is_read) else { continue };

            if have_one_node(project, writer, reader) {
                continue;
            }
            if matches!(writer.ending, Ending::Job | Ending::Completion) {
                let problem = format!(
                    "line {}: {} is not repeated once it has completed, so it fills {} on one node only, but {} can \
                     run on others; mark the volume as x-systole.shared, put the files into the image, or keep both \
                     on one node with x-systole.nodes",
                    writer.line, writer.name, written.source, reader.name
                );
                // Only a job is certain to complete.
                ensure!(
                    writer.ending != Ending::Job || project.purpose == Purpose::Import,
                    problem
                );
                notes.push(problem);
            }
            if writer.ending != Ending::Job {
                let through = Through::Volume(written.source.clone());
                links.push(Link { client, server, is_used: true, through });
            }
        }
    }
    Ok(links)
}

fn have_one_node(project: &Project<'_>, one: &Service, other: &Service) -> bool {
    let nodes = project.allowed_nodes(one);
    nodes.as_ref().is_some_and(|nodes| nodes.len() == 1) && nodes == project.allowed_nodes(other)
}
