//! The order for a new volume, and the choice of its nodes, disks, port and minor.

use std::net::IpAddr;
use std::ops::Range;
use std::path::Path;

use crm_procedures::edit;
use crm_procedures::observation::Observation;
use crm_procedures::step::{Cause, Failure};
use serde::{Deserialize, Serialize};

use super::staging_id;
use crate::definition::{
    Definition, FileSystem, check_name, check_path, check_word, disk_id, drbd_id,
};
use crate::job::{Backing, Findings, Inspection, Job, Role, Target};
use crate::procedures::{Jobs, ensure_managed, unavailable};
use crate::resources;
use crate::size::{self, MIB};

/// Above those that people give their own resources.
const MINORS: Range<u32> = 100..1100;
/// DRBD's customary ports.
const PORTS: Range<u16> = 7788..8000;
/// `mkfs.xfs` refuses less.
const XFS_MIN: u64 = 300 * MIB;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    pub name: String,
    /// `None` for all of the smaller device.
    pub bytes: Option<u64>,
    pub file_system: FileSystem,
    pub directory: String,
    /// The first two that can hold a copy get one. The first of those is the first primary.
    pub candidates: Vec<Candidate>,
    /// The directory on the first candidate has the data for the volume.
    pub has_data: bool,
    /// The first candidate has data that will be copied later, so it must get a copy.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_first: bool,
    /// The outermost resources that are to use it.
    pub users: Vec<String>,
    /// A volume that it must be mounted together with.
    pub with: Option<String>,
    /// Erase what is on the devices.
    pub wipes: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Candidate {
    pub node: String,
    pub address: IpAddr,
    pub backing: Backing,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Plan {
    pub(super) volume: Definition,
    pub(super) targets: [Target; 2],
}

impl Order {
    /// Where the old copy of the data is kept.
    pub(super) fn kept(&self) -> String {
        format!("{}.before-{}", self.directory, self.name)
    }

    /// Whether the volume cannot do without the candidate with this index.
    pub fn needs(&self, index: usize) -> bool {
        self.candidates.len() <= 2 || (index == 0 && (self.has_data || self.needs_first))
    }

    /// The port that the volume gets, unless a host uses that for something else.
    pub fn likely_port(&self, cib: &cib_xml::Doc) -> Option<u16> {
        let others = resources::definitions(cib);
        PORTS.into_iter().find(|port| others.iter().all(|other| other.port != *port))
    }

    /// What can be checked without the nodes.
    pub(super) fn check(&self, seen: &Observation<'_>) -> Result<(), Failure> {
        self.check_values().map_err(|reason| Cause::Invalid.because(reason))?;
        self.check_configuration(seen).map_err(|reason| Cause::Refused.because(reason))?;
        ensure_managed(seen, &self.users)
    }

    pub(super) fn check_values(&self) -> Result<(), String> {
        check_name(&self.name)?;
        check_path(&self.directory)?;
        for (index, candidate) in self.candidates.iter().enumerate() {
            check_word(&candidate.node)?;
            if self.candidates[..index].iter().any(|other| other.node == candidate.node) {
                return Err(format!(
                    "{} is named twice, but the copies need two nodes",
                    candidate.node
                ));
            }
            if candidate.address.is_ipv4() != self.candidates[0].address.is_ipv4() {
                return Err("the nodes' addresses must all be IPv4, or all IPv6".to_owned());
            }
        }

        if self.candidates.len() < 2 {
            return Err(
                "a volume needs two online cluster nodes that are not in standby".to_owned()
            );
        }
        if self.file_system == FileSystem::Xfs && self.bytes.is_some_and(|bytes| bytes < XFS_MIN) {
            return Err(format!("xfs needs at least {}", size::show(XFS_MIN)));
        }
        Ok(())
    }

    fn check_configuration(&self, seen: &Observation<'_>) -> Result<(), String> {
        let cib = &seen.facts.cib;
        let name = &self.name;
        let mut ids = vec![name.clone(), disk_id(name), drbd_id(name), staging_id(name)];
        ids.extend(resources::clones(name));
        if let Some(id) = ids.iter().find(|id| cib.root().find_id(id).is_some()) {
            return Err(format!("'{id}' exists already: choose another name"));
        }
        if resources::drbd_primitives(cib).iter().any(|(_, resource)| resource == name) {
            return Err(format!("DRBD has a resource named {name} already: choose another name"));
        }

        for other in resources::definitions(cib) {
            let Some((directory, _)) = resources::mount(cib, &other.name) else { continue };
            if Path::new(directory).starts_with(&self.directory)
                || Path::new(&self.directory).starts_with(directory)
            {
                return Err(format!(
                    "the volume {} is mounted at {directory}: choose another directory",
                    other.name
                ));
            }
        }

        for user in &self.users {
            let resource =
                edit::resource(cib, user).ok_or_else(|| format!("{user} does not exist"))?;
            if matches!(resource.name(), "clone" | "master") {
                return Err(format!(
                    "{user} is a clone, but a volume is mounted on one node at a time"
                ));
            }
        }
        if let Some(leader) = &self.with {
            let nodes = Definition::of(cib, leader)?.disks.map(|disk| disk.node);
            if self.candidates.iter().any(|candidate| !nodes.contains(&candidate.node)) {
                return Err(format!(
                    "it must be on {}, like the volume {leader}",
                    nodes.join(" and ")
                ));
            }
        }

        let mut needed = self.candidates.iter().enumerate().filter(|(index, _)| self.needs(*index));
        needed.find_map(|(_, candidate)| unavailable(seen, &candidate.node)).map_or(Ok(()), Err)
    }

    /// In the order of the candidates.
    pub fn inspections(&self) -> Vec<(&str, Job)> {
        let mut all = Vec::new();
        for (index, Candidate { node, address, backing }) in self.candidates.iter().enumerate() {
            let is_source = index == 0 && self.has_data;
            let inspection = Inspection {
                name: self.name.clone(),
                node: node.clone(),
                address: *address,
                backing: backing.clone(),
                bytes: self.bytes,
                file_system: self.file_system,
                directory: self.directory.clone(),
                role: if is_source { Role::Source { kept: self.kept() } } else { Role::Newcomer },
                wipes: self.wipes,
            };
            all.push((node.as_str(), Job::Inspect(inspection)));
        }
        all
    }

    /// `None` until the nodes have answered.
    pub(super) fn plan(
        &self,
        seen: &Observation<'_>,
        jobs: &Jobs,
    ) -> Result<Option<Plan>, Failure> {
        let mut suitable = Vec::new();
        let mut problems = Vec::new();
        let mut lacks_needed = false;

        for (index, (node, job)) in self.inspections().into_iter().enumerate() {
            if !self.needs(index)
                && let Some(absence) = unavailable(seen, node)
            {
                problems.push(absence);
                continue;
            }

            match jobs.findings(seen, node, &job) {
                None => return Ok(None),
                Some(Ok(findings)) => suitable.push((&self.candidates[index], findings)),
                Some(Err(problem)) => {
                    lacks_needed |= self.needs(index);
                    problems.push(problem);
                }
            }
        }

        match &suitable[..] {
            [first, others @ ..] if !others.is_empty() && !lacks_needed => {
                let sites = cib_model::Sites::of(seen.facts.cib.root());
                let distant =
                    others.iter().find(|(other, _)| sites.are_apart(&first.0.node, &other.node));
                let second = distant.unwrap_or(&others[0]);
                self.plan_on(seen, jobs, [first, second]).map(Some)
            }
            _ => Err(Cause::Refused.because(problems.join("; "))),
        }
    }

    fn plan_on(
        &self,
        seen: &Observation<'_>,
        jobs: &Jobs,
        chosen: [&(&Candidate, Findings); 2],
    ) -> Result<Plan, Failure> {
        let found = chosen.map(|(_, findings)| findings);

        // A volume that gets new disks keeps its numbers if it can: a firewall may know its port.
        let definitions = resources::definitions(&seen.facts.cib).into_iter();
        let (own, others): (Vec<_>, Vec<_>) = definitions.partition(|one| one.name == self.name);
        let minor = own.iter().map(|one| one.minor).chain(MINORS).find(|minor| {
            found.iter().all(|one| !one.minors.contains(minor))
                && others.iter().all(|one| one.minor != *minor)
        });
        let port = own.iter().map(|one| one.port).chain(PORTS).find(|port| {
            found.iter().all(|one| !one.ports.contains(port))
                && others.iter().all(|one| one.port != *port)
        });
        let (Some(minor), Some(port)) = (minor, port) else {
            return Err(Cause::Refused
                .because(format!("no TCP port in {PORTS:?}, or no DRBD minor, is free")));
        };

        let bytes = found[0].bytes.min(found[1].bytes) / MIB * MIB;
        size::parse(&format!("{}M", bytes / MIB))
            .map_err(|reason| Cause::Refused.because(reason))?;

        let targets = [0, 1].map(|index| {
            let (candidate, findings) = chosen[index];
            Target::new(&candidate.node, candidate.address, jobs.mark(index as u64), findings)
        });
        let disks = targets.clone().map(|target| target.disk);
        Ok(Plan {
            volume: Definition { name: self.name.clone(), minor, port, bytes, disks },
            targets,
        })
    }
}
