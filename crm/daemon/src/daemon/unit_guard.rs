//! Tells the runner which systemd units only the cluster may start on this node: see [`crm_host::guard`].

use std::path::Path;
use std::time::{Duration, Instant};

use cib_model::Time;
use crm_host::guard::{Guards, REMOVAL, files};
use crm_logging::panics;
use crm_node::Node;
use tokio::task::{JoinHandle, spawn_blocking};
use tracing::warn;

use crate::clock::wall_ms;

/// The run directory of the daemon that owns the host's units. A demo has another one.
const RUN_DIR: &str = "/run/systole";
/// How soon the main loop asks again while the configuration is being read.
const POLL: Duration = Duration::from_millis(50);
/// Minimum interval between reads of the configuration, which are slow if it is large.
const READ_EVERY: Duration = Duration::from_millis(250);
/// A rule with a date can begin or end a maintenance without a change of the configuration.
const RULES_EVERY: Duration = Duration::from_secs(60);

pub(super) struct UnitGuard {
    is_enabled: bool,
    is_outdated: bool,
    /// The node's transient attribute of that name.
    maintenance: Option<String>,
    /// Whether the node is being stopped for its removal. It loses its attributes when it leaves.
    is_being_removed: bool,
    read_at: Instant,
    rules_checked_at: Instant,
    reading: Option<JoinHandle<()>>,
}

impl UnitGuard {
    pub(super) fn new(run_dir: &Path) -> UnitGuard {
        UnitGuard {
            is_enabled: run_dir == Path::new(RUN_DIR) && Path::new("/run/systemd/system").exists(),
            is_outdated: true,
            maintenance: None,
            is_being_removed: false,
            read_at: Instant::now(),
            rules_checked_at: Instant::now(),
            reading: None,
        }
    }

    pub(super) fn configuration_changed(&mut self) {
        self.is_outdated = true;
    }

    /// Call in each main loop iteration. Returns the time until the next required call.
    pub(super) fn update(&mut self, node: &mut Node) -> Option<Duration> {
        if !self.is_enabled {
            return None;
        }
        self.is_being_removed |= node.attributes().get(node.name(), REMOVAL).is_some();

        let maintenance = node.attributes().get(node.name(), "maintenance");
        if maintenance != self.maintenance.as_deref() {
            self.maintenance = maintenance.map(str::to_owned);
            self.is_outdated = true;
        }
        if self.rules_checked_at.elapsed() >= RULES_EVERY {
            self.rules_checked_at = Instant::now();
            self.is_outdated |= cib_model::has_rules(node.cib().root());
        }

        // The guards on the disk stay until the node has the cluster's configuration.
        if !self.is_outdated || !node.is_synced() || node.awaits_cib() {
            return None;
        }
        let is_reading = self.reading.as_ref().is_some_and(|task| !task.is_finished());
        if is_reading || self.read_at.elapsed() < READ_EVERY {
            return Some(POLL);
        }
        self.is_outdated = false;
        self.read_at = Instant::now();

        let cib = node.snapshot();
        let name = node.name().to_owned();
        let maintenance = self.maintenance.clone();
        self.reading = Some(spawn_blocking(move || {
            let now = Time::from_epoch((wall_ms() / 1000).cast_signed());
            let decide =
                || Guards::of(&crate::models::read(&cib, now), &name, maintenance.as_deref());
            // A panic is logged, and leaves the guards unchanged.
            if let Ok(guards) = panics::contain(decide) {
                crm_runner::configure_guards(guards);
            }
        }));
        None
    }

    /// Gives all units back if the node has left for good.
    pub(super) async fn finish(&self) {
        if !self.is_being_removed {
            return;
        }
        crm_runner::configure_guards(Guards::default());
        if let Ok(Err(error)) = spawn_blocking(files::remove_all).await {
            warn!("some units still start only at the cluster's order: {error}");
        }
    }
}
