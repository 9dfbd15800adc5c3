//! A DRBD resource as a replicated service.

use cib_xml::Doc;
use common_text::{CommandLine, command};
use crm_procedures::replicated::Replicated;
use crm_service::{Code, Command, Freshness, Member, Problem, Remedy, Sacrifice, Service, Writes};

use crate::copies::{Condition, Copies};
use crate::definition::Definition;
use crate::report::{DiskState, Link, State, Writing};
use crate::{deleted, resources, size};

/// With less free space or fewer free inodes, health warns.
const FREE_PERCENT_MIN: u64 = 10;
const ACCEPT_LOSS: &str = "--accept-data-loss";

pub(crate) fn summarize(cib: &Doc, replicated: &Replicated) -> Service {
    let copies = Copies::read(cib, replicated);
    let name = resources::volume_name(cib, &replicated.id);
    let subject = Subject { name, definition: Definition::of(cib, name).ok(), copies: &copies };

    let mut service = Service {
        id: replicated.id.clone(),
        name: Some(name.to_owned()),
        parts: vec![name.to_owned(), crate::definition::disk_id(name)],
        noun: "volume",
        see_also: subject.see_also(),
        instances: replicated.instances,
        needed: 1,
        leader: copies.primary().map(|(node, _)| node.to_owned()),
        lack_of_copies: subject
            .lack_of_secret(cib)
            .or_else(|| subject.lack_of_disks(cib))
            .or_else(|| subject.lack_of_copies())
            .map(|problem| problem.of(&replicated.id)),
        problems: Vec::from_iter(
            subject
                .blocked_writes()
                .or_else(|| subject.file_system())
                .map(|problem| problem.of(&replicated.id)),
        ),
        code_if_unchecked: Some(Code::ResourceUnchecked),
        ..Service::default()
    };

    for (node, state) in &copies.states {
        service.members.insert(node.clone(), member(&copies, node, state));
    }
    for node in &copies.unknown {
        let member =
            Member { report: Freshness::Stale, writes: Writes::Unknown, ..Member::default() };
        service.members.insert(node.clone(), member);
    }
    service
}

fn member(copies: &Copies, node: &str, state: &State) -> Member {
    let is_current = copies.is_current(node);
    let is_current_secondary = is_current && !state.is_primary;
    Member {
        report: Freshness::Current,
        serves: state.is_primary || is_current,
        is_readable: is_current_secondary,
        has_caught_up: is_current_secondary,
        has_all_commits: is_current_secondary,
        is_primary: state.is_primary,
        lacks_data: state.is_primary && !is_current,
        writes: writes(state),
        ..Member::default()
    }
}

fn writes(state: &State) -> Writes {
    if !state.is_primary {
        Writes::NotPrimary
    } else if state.disk != DiskState::UpToDate && state.peer_disk != DiskState::UpToDate {
        Writes::Stalled
    } else if state.is_suspended {
        Writes::Waiting
    } else {
        Writes::Committed
    }
}

struct Subject<'a> {
    name: &'a str,
    /// `None` if DRBD was configured by hand.
    definition: Option<Definition>,
    copies: &'a Copies,
}

impl Subject<'_> {
    fn status_command(&self) -> CommandLine {
        command!("systole volume status {}", self.name)
    }

    fn see_also(&self) -> Remedy {
        Remedy::see(self.status_command())
    }

    fn blocked_writes(&self) -> Option<Problem> {
        let (node, state) = self.copies.primary()?;
        let name = self.name;
        let (cause, remedy) = match writes(state) {
            Writes::Stalled => {
                (format!("The volume {name} on {node} reaches no current copy"), self.see_also())
            }
            Writes::Waiting => {
                let cause = format!(
                    "Writes to the volume {name} wait until the peer of {node} is fenced or marked as outdated"
                );
                let history = command!("systole stonith history");
                let text = format!(
                    "If that lasts, see {history}, and crm-fence-peer.sh in the log of {node}"
                );
                (cause, Remedy::wait(text).naming(&history))
            }
            _ => return None,
        };
        Some(Problem::new(Code::WritesBlocked, cause, remedy).on(node))
    }

    fn file_system(&self) -> Option<Problem> {
        let (node, state) = self.copies.primary()?;
        let (name, mount) = (self.name, state.mount?);
        let problem = match mount.writing {
            Writing::Fails => Problem::new(
                Code::WritesBlocked,
                format!("The file system of the volume {name} on {node} refuses writes"),
                Remedy::wait(format!(
                    "The cluster mounts it again within a minute. See the kernel's log on {node} for the cause"
                )),
            ),
            Writing::Hangs => Problem::new(
                Code::WritesBlocked,
                format!("Writes to the volume {name} on {node} hang"),
                Remedy::repair(
                    "Check both disks, and whether a backup has left the file system frozen ('fsfreeze --unfreeze')",
                )
                .naming(&command!("fsfreeze --unfreeze")),
            ),
            Writing::Works
                if mount.free_percent.min(mount.free_inodes_percent) >= FREE_PERCENT_MIN =>
            {
                return None;
            }
            Writing::Works => {
                let larger = 2 * self.definition.as_ref()?.bytes / size::MIB;
                Problem::new(
                    Code::VolumeFull,
                    format!(
                        "The volume {name} is running full: {} ({} %) and {} % of its inodes are free",
                        size::show(mount.free_bytes),
                        mount.free_percent,
                        mount.free_inodes_percent
                    ),
                    Remedy::run(
                        "Delete files, or run",
                        self.command("resize", &["--size", &format!("{larger}M")], None),
                    ),
                )
            }
        };
        Some(problem.on(node))
    }

    fn lack_of_secret(&self, cib: &Doc) -> Option<Problem> {
        let name = self.name;
        if !self.copies.states.is_empty() || !deleted::lacks_secret(cib, name) {
            return None;
        }

        let cause = format!(
            "The volume {name} cannot start: it was deleted, or neither of its nodes has its secret"
        );
        let remedy = Remedy::run("To use its disks again, run", self.command("reclaim", &[], None));
        Some(Problem::new(Code::VolumeDegraded, cause, remedy))
    }

    fn lack_of_disks(&self, cib: &Doc) -> Option<Problem> {
        let name = self.name;
        let runs = !self.copies.states.is_empty() || !self.copies.unknown.is_empty();
        if runs || !deleted::lacks_disks(cib, name) {
            return None;
        }

        let [one, other] = self.definition.as_ref()?.nodes();
        let (directory, _) = resources::mount(cib, name)?;
        let cause = format!("Neither {one} nor {other} has its disk of the volume {name}");
        let remedy = Remedy::after_repair(
            &format!("Attach the disks. If they are lost, restore the files into {directory} on {one}, and run"),
            self.command("recreate", &["--from", one], Some(Sacrifice::Data)),
        )
        .then(
            ". To begin with an empty volume instead, run",
            self.command("recreate", &["--empty"], Some(Sacrifice::Data)),
        );
        Some(Problem::new(Code::DataMissing, cause, remedy))
    }

    fn lack_of_copies(&self) -> Option<Problem> {
        let Subject { name, copies, .. } = self;
        // Nothing is known, or nothing runs. Both are problems of the resource.
        if copies.states.is_empty() || !copies.unknown.is_empty() {
            return None;
        }

        let nodes: Vec<&str> = match &self.definition {
            Some(definition) => definition.nodes().to_vec(),
            None => copies.states.keys().map(String::as_str).collect(),
        };
        let (current, others): (Vec<&str>, Vec<&str>) =
            nodes.iter().partition(|node| copies.is_current(node));
        let is_primary_current = copies.primary().is_none_or(|(node, _)| copies.is_current(node));
        if current.len() >= 2 && is_primary_current && !copies.has_split_brain() {
            return None;
        }

        let problem = if copies.has_split_brain() {
            let cause = format!(
                "Both copies of the volume {name} have changed (split brain). Both are kept"
            );
            Problem::new(Code::SplitBrain, cause, self.remedy_for_split_brain(&others))
        } else {
            self.degradation(&current, &others)
        };
        Some(others.into_iter().fold(problem, Problem::on))
    }

    fn degradation(&self, current: &[&str], others: &[&str]) -> Problem {
        let Subject { name, copies, .. } = self;
        let describe = |node: &&str| format!("the copy on {node} is {}", copies.condition(node));
        let mut reasons: Vec<String> = others.iter().map(describe).collect();
        if reasons.is_empty() {
            reasons.push("DRBD runs on no other node".to_owned());
        }

        let count = match current {
            [] => "no copy that is known to be current".to_owned(),
            nodes => format!("a current copy only on {}", nodes.join(" and ")),
        };
        let cause = format!("The volume {name} has {count}: {}", reasons.join(", and "));

        let with = |wanted: Condition| others.iter().find(|node| copies.condition(node) == wanted);
        if let Some(node) = with(Condition::DiskFailed) {
            let remedy = self.remedy_for_lost_disk("", node);
            return Problem::new(Code::VolumeDiskFailed, cause, remedy);
        }

        let is_syncing = copies.states.values().any(|state| state.is_syncing);
        let is_connected = copies.states.values().all(|state| state.link == Link::Connected);
        let remedy = if is_syncing {
            let status = self.status_command();
            Remedy::wait(format!("Wait for the sync; see {status}")).naming(&status)
        } else if let (Some(node), Some(survivor), Some(_)) =
            (with(Condition::Stopped), copies.lone_doubtful(), &self.definition)
        {
            let promote = self.command("promote", &[ACCEPT_LOSS], Some(Sacrifice::Data));
            Remedy::after_repair(&format!("Bring {node} online. If it is lost,"), promote)
                .followed_by(&format!(
                    " continues on {survivor}, without any writes that only {node} has"
                ))
        } else if let Some(node) = with(Condition::Stopped) {
            self.remedy_for_lost_disk(
                &format!("Bring {node} online. If it or its disk is lost: "),
                node,
            )
        } else if copies.states.len() > 1 && !is_connected {
            self.remedy_for_link()
        } else {
            self.see_also()
        };
        Problem::new(Code::VolumeDegraded, cause, remedy)
    }

    fn remedy_for_link(&self) -> Remedy {
        let mut states = self.copies.states.iter();
        match (states.find(|(_, state)| state.link == Link::StandAlone), &self.definition) {
            (Some((node, _)), _) => {
                let adjust = command!("drbdadm adjust");
                let text = format!(
                    "DRBD on {node} has stopped connecting: see the kernel's log there, and run {adjust}"
                );
                Remedy::repair(text).naming(&adjust)
            }
            (None, Some(Definition { disks: [one, other], port, .. })) => Remedy::repair(format!(
                "Check that {} and {} reach each other on TCP port {port}",
                one.address, other.address
            )),
            (None, None) => Remedy::repair("Check the replication link"),
        }
    }

    fn command(&self, verb: &str, arguments: &[&str], gives_up: Option<Sacrifice>) -> Command {
        Command::of_workload(&[&["volume", verb, self.name], arguments].concat(), gives_up)
    }

    fn remedy_for_lost_disk(&self, lead: &str, node: &str) -> Remedy {
        if self.definition.is_none() {
            return Remedy::repair(format!(
                "{lead}Replace the disk on {node}, and attach it with drbdadm"
            ));
        }

        let has_source = self.copies.states.keys().any(|other| self.copies.is_current(other));
        let replace = if has_source {
            self.command("replace", &[node], None)
        } else {
            self.command("replace", &[node, ACCEPT_LOSS], Some(Sacrifice::Data))
        };
        Remedy::after_repair(&format!("{lead}Run"), replace)
    }

    fn remedy_for_split_brain(&self, others: &[&str]) -> Remedy {
        match (&self.definition, others) {
            (Some(_), [node]) => Remedy::after_repair(
                &format!("Save what you need from the copy on {node}, and then run"),
                self.command("replace", &[node], Some(Sacrifice::Data)),
            ),
            (Some(definition), _) => {
                let [one, other] = definition.nodes().map(|node| {
                    self.command("replace", &[node, ACCEPT_LOSS], Some(Sacrifice::Data))
                });
                Remedy::after_repair("Choose the copy to give up, and run", one).then(" or", other)
            }
            (None, _) => Remedy::repair("Choose the copy to give up, as DRBD's guide describes"),
        }
    }
}
