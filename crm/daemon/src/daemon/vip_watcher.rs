//! Connects the `ocf:systole:vip` watcher to the cluster: passes it the configured addresses, and publishes
//! its findings as node attributes.

use std::time::{Duration, Instant};

use crm_executor::StartedWith;
use crm_logging::panics;
use crm_node::{Input, Node, Observed};
use crm_runner::Inputs;
use resource_agents_agents::{Findings, Watcher, adopt_address};
use tokio::task::JoinHandle;

use crate::addresses::{attributes, configured, is_vip, may_have_vips, warn_unwatched, watch};

/// Name prefix of the private attribute with a resource's TCP connections.
const CONNECTIONS: &str = "#connections-";
/// Minimum interval between reads of the configuration, which are slow if it is large.
const READ_EVERY: Duration = Duration::from_millis(250);

pub(crate) struct Vips {
    watcher: Option<Watcher>,
    is_outdated: bool,
    read_at: Option<Instant>,
    reading: Option<JoinHandle<()>>,
}

impl Vips {
    /// `started` holds the resources that an earlier daemon left running.
    pub(crate) fn start<'a>(
        inputs: Inputs,
        started: impl Iterator<Item = &'a StartedWith>,
    ) -> Vips {
        for StartedWith { agent, params, .. } in started {
            if is_vip(agent) {
                let given = params.iter().filter(|(name, _)| name == "ip");
                given.filter_map(|(_, ip)| ip.trim().parse().ok()).for_each(adopt_address);
            }
        }
        let report = move |findings| inputs.send_from_thread(observed(findings));
        let watcher = watch(report).inspect_err(|error| warn_unwatched(error)).ok();
        Vips { watcher, is_outdated: true, read_at: None, reading: None }
    }

    pub(crate) fn configuration_changed(&mut self) {
        self.is_outdated = true;
    }

    pub(crate) fn members_changed(&self) {
        self.watcher.iter().for_each(Watcher::members_changed);
    }

    /// Call in each main loop iteration. Returns the time until the next required call.
    pub(crate) fn update(&mut self, node: &mut Node) -> Option<Duration> {
        let watcher = self.watcher.as_ref()?;
        watcher.learn_connections(|id| {
            let name = format!("{CONNECTIONS}{id}");
            let mut others = node.names().values().filter(|other| *other != node.name());
            others.find_map(|other| node.attributes().get(other, &name))
        });
        if !self.is_outdated {
            return None;
        }
        let is_reading = self.reading.as_ref().is_some_and(|task| !task.is_finished());
        if is_reading || self.read_at.is_some_and(|at| at.elapsed() < READ_EVERY) {
            return Some(READ_EVERY / 5);
        }
        (self.is_outdated, self.read_at) = (false, Some(Instant::now()));
        if !may_have_vips(node.cib()) {
            watcher.configure(Vec::new());
            return None;
        }
        let (watcher, cib, name) = (watcher.clone(), node.snapshot(), node.name().to_owned());
        self.reading = Some(tokio::task::spawn_blocking(move || {
            // A panic is logged and leaves the watcher unchanged.
            if let Ok(resources) = panics::contain(|| configured(&cib, crate::models::read, &name))
            {
                watcher.configure(resources);
            }
        }));
        None
    }
}

fn observed(findings: Findings) -> Input {
    let mut all = attributes(&findings);
    all.push(Observed { prefix: CONNECTIONS, private: true, values: findings.connections });
    Input::Observed(all)
}
