//! A shared disk with reservations and two paths from each host, and the agent that uses it.
//!
//! A fence is as trusting as the stock agent's: it succeeds if the key is not there.

use std::collections::{BTreeMap, BTreeSet};

use common_disks::{Condition, DerivedKeys, Disk, Inspection, Report, Task};
use crm_fencer::RunId;
use crm_node::Input;
use membership_base::NodeId;

use super::{What, World};

pub(super) const AGENT: &str = "fence_systole_scsi";
const METADATA: &str = "<resource-agent name='fence_systole_scsi'><actions><action name='on' on_target='1' \
    automatic='1'/><action name='off'/><action name='status'/><action name='monitor'/></actions></resource-agent>";

type Path = (NodeId, u8);

#[derive(Default)]
pub(super) struct Array {
    keys: BTreeMap<Path, u64>,
    is_reserved: bool,
    pub(super) down: BTreeSet<Path>,
    /// The nodes that were fenced, and not unfenced since.
    pub(super) fenced: BTreeSet<NodeId>,
    /// The nodes whose unfencing has begun while they were members, and after their last fence.
    readmitted: BTreeSet<NodeId>,
    /// Rotates the nodes' positions in `corosync.conf`.
    pub(super) renumbered_by: u64,
    /// This host needs seconds from reading the disk to registering.
    pub(super) slow: Option<NodeId>,
    /// Whether it is between the two.
    pub(super) is_registering: bool,
}

pub(super) struct Call {
    pub(super) host: NodeId,
    incarnation: u64,
    run: RunId,
    options: BTreeMap<String, String>,
    /// The agent has found that it may register.
    has_read: bool,
}

impl Array {
    pub(super) fn restart(&mut self) {
        self.keys.clear();
        self.is_reserved = false;
    }

    fn paths(&self, host: NodeId) -> Vec<Path> {
        [(host, 0), (host, 1)].into_iter().filter(|path| !self.down.contains(path)).collect()
    }

    fn register(&mut self, host: NodeId, key: u64) {
        self.keys.extend(self.paths(host).into_iter().map(|path| (path, key)));
    }

    fn has_key_of(&self, host: NodeId) -> bool {
        self.keys.keys().any(|(owner, _)| *owner == host)
    }

    pub(super) fn condition(&self, host: NodeId) -> Condition {
        let lacks = |path: &Path| path.0 == host && !self.keys.contains_key(path);
        match (self.has_key_of(host), self.is_reserved) {
            (false, true) => Condition::Excluded,
            (false, false) => Condition::Forgotten,
            _ if self.paths(host).iter().any(lacks) => Condition::PathsMissing(Vec::new()),
            (true, false) => Condition::Unreserved,
            _ if self.down.iter().any(lacks) => Condition::PathsDown(Vec::new()),
            (true, true) => Condition::Sound,
        }
    }
}

impl World {
    pub(super) fn run_array_agent(
        &mut self,
        host: NodeId,
        incarnation: u64,
        run: RunId,
        options: Vec<(String, String)>,
    ) {
        let options: BTreeMap<String, String> = options.into_iter().collect();
        if options["action"] == "on" && self.has_rejoined(host) {
            self.array.readmitted.insert(host);
        }
        self.after(5, 200, What::Array(Call { host, incarnation, run, options, has_read: false }));
    }

    pub(super) fn array_step(&mut self, call: Call) {
        let Call { host, run, .. } = call;
        if !self.alive(host, call.incarnation) {
            return;
        }

        let result = match call.options["action"].as_str() {
            "metadata" => Ok(METADATA.to_owned()),
            "on" | "off" => self.switch_access(&call).map(|()| String::new()),
            Inspection::ACTION => match self.inspect_array(call) {
                Some(report) => Ok(report.encode()),
                None => return,
            },
            _ => Ok(String::new()),
        };
        self.check_array();
        self.input(host, Input::FenceAgentFinished { run, result: result.map_err(Into::into) });
    }

    fn derived_keys(&self, node: NodeId) -> DerivedKeys {
        let number = self.names.range(..=node).count() as u64;
        let position = (number + self.array.renumbered_by) % self.names.len() as u64;
        DerivedKeys { by_position: 0x100 + position, by_name: 0x200 + u64::from(node.0) }
    }

    fn has_rejoined(&self, node: NodeId) -> bool {
        let daemon = self.hosts[&node].daemon.as_ref();
        // Once the others are abandoned, a node is the whole cluster.
        daemon.is_some_and(|daemon| daemon.view.members.len() > 1 || daemon.view.exclusive)
    }

    fn switch_access(&mut self, call: &Call) -> Result<(), String> {
        let name = &call.options["nodename"];
        let (&target, _) =
            self.names.iter().find(|(_, known)| *known == name).ok_or("no such node")?;
        let given = call.options.get("key").and_then(|key| u64::from_str_radix(key, 16).ok());
        let key = given.unwrap_or(self.derived_keys(target).by_position);
        self.trace(|| {
            format!("{} runs {} of {name} with the key {key:x}", call.host, call.options["action"])
        });

        if call.options["action"] == "on" {
            // The others may leave while the agent runs.
            if self.array.readmitted.remove(&target) || self.has_rejoined(target) {
                self.array.fenced.remove(&target);
            }
            self.host(target).key = Some(key);
            self.array.register(target, key);
            self.array.is_reserved = true;
            return Ok(());
        }

        if self.array.keys.values().any(|known| *known == key) && !self.array.has_key_of(call.host)
        {
            return Err("this node is not registered".to_owned());
        }
        self.array.keys.retain(|_, known| *known != key);
        self.checker.require(self.array.is_reserved, || {
            format!("invariant 2: {name} is fenced on an unreserved disk")
        });
        self.array.fenced.insert(target);
        self.array.readmitted.remove(&target);
        self.counts[2] += 1;
        self.checker.fence_claimed(target);
        self.checker.fenced(target);
        Ok(())
    }

    /// `None` if the agent continues later.
    fn inspect_array(&mut self, call: Call) -> Option<Report> {
        let host = call.host;
        let key = self.hosts[&host].key;
        let wall_ms = self.hosts[&host].clock.as_millis() + u128::from(self.now.as_millis());
        let inspection = Inspection::decode(&call.options[Inspection::OPTION])
            .expect("the fencer has encoded it");

        match (inspection.task, key) {
            (Task::Register { not_after_ms }, Some(key))
                if call.has_read && wall_ms <= not_after_ms.into() =>
            {
                self.trace(|| format!("{host} registers again"));
                self.array.register(host, key);
            }
            (Task::Register { .. }, _)
                if !call.has_read && self.array.condition(host).needs_registration() =>
            {
                let is_slow = self.array.slow == Some(host);
                self.array.is_registering |= is_slow;
                let (low, high) = if is_slow { (7000, 12_000) } else { (1, 20) };
                self.after(low, high, What::Array(Call { has_read: true, ..call }));
                return None;
            }
            (Task::Reserve { with_keys }, _) if self.array.has_key_of(host) => {
                self.array.is_reserved |=
                    with_keys.is_subset(&self.array.keys.values().copied().collect());
            }
            _ => {}
        }

        let condition = match key {
            Some(_) => self.array.condition(host),
            None if self.array.is_reserved => Condition::Excluded,
            None => Condition::Forgotten,
        };
        Some(Report {
            key,
            disks: vec![Disk { name: "/dev/shared".to_owned(), id: None, condition }],
            unreserved: Vec::from_iter(
                (!self.array.is_reserved).then(|| self.array.keys.values().copied().collect()),
            ),
            derived: self
                .names
                .iter()
                .map(|(node, name)| (name.clone(), self.derived_keys(*node)))
                .collect(),
            ..Report::default()
        })
    }

    fn check_array(&mut self) {
        for (&id, host) in &self.hosts {
            if self.array.fenced.contains(&id) {
                self.checker.require(!self.array.has_key_of(id), || {
                    format!("invariant 1: node {id} was fenced, and has a key on the disk")
                });
            } else if host.daemon.as_ref().is_some_and(|daemon| daemon.view.members.len() > 1)
                && self.checker.is_active("db", id)
            {
                self.checker.require(self.array.condition(id) != Condition::Excluded, || {
                    format!("storage: node {id} runs db, and is locked out")
                });
            }
        }
    }
}
