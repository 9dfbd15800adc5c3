//! Metrics for this node's DRBD devices, from `drbdsetup status --json` (DRBD 9).

use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::Duration;

use prometheus_client::registry::Registry;
use serde::Deserialize;

use super::{Labels, flag, many};

const PROGRAM: &str = "/usr/sbin/drbdsetup";
/// Directory in which a DRBD handler creates a file for each volume with a split brain. See the exporter's
/// documentation for the setup.
const SPLIT_BRAINS: &str = "/run/drbd/splitbrain";
/// Timeout for `drbdsetup` in seconds, and how long to wait for it; it cannot be killed while blocked in the
/// kernel.
const TIMEOUT_S: &str = "5";
const WAIT: Duration = Duration::from_secs(6);

/// A replicated device with its volumes.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Resource {
    name: String,
    role: String,
    devices: Vec<Device>,
    #[serde(default)]
    connections: Vec<Connection>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Device {
    volume: u32,
    disk_state: String,
    #[serde(default)]
    quorum: bool,
    #[serde(default)]
    read: f64,
    #[serde(default)]
    written: f64,
    #[serde(default)]
    al_writes: f64,
    #[serde(default)]
    bm_writes: f64,
    #[serde(default)]
    upper_pending: f64,
    #[serde(default)]
    lower_pending: f64,
    #[serde(skip)]
    split_brain: bool,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Connection {
    peer_node_id: u32,
    peer_role: String,
    #[serde(default, rename = "peer_devices")]
    devices: Vec<PeerDevice>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct PeerDevice {
    volume: u32,
    peer_disk_state: String,
    #[serde(default)]
    received: f64,
    #[serde(default)]
    sent: f64,
    #[serde(default)]
    pending: f64,
    #[serde(default)]
    unacked: f64,
    #[serde(default)]
    percent_in_sync: f64,
}

/// This node's resources; empty if DRBD is absent or does not respond.
pub(super) fn resources() -> Vec<Resource> {
    static QUERY_RUNNING: AtomicBool = AtomicBool::new(false);
    match Path::new(PROGRAM).exists() {
        true => run_exclusively(&QUERY_RUNNING, WAIT, status),
        false => Vec::new(),
    }
}

/// Runs `ask` with a timeout. Returns nothing if it times out or the previous call is still running.
fn run_exclusively<T: Send + 'static>(
    query_running: &'static AtomicBool,
    wait: Duration,
    ask: impl FnOnce() -> Vec<T> + Send + 'static,
) -> Vec<T> {
    if query_running.swap(true, Ordering::AcqRel) {
        return Vec::new();
    }
    let (sender, receiver) = sync_channel(1);
    let asking = thread::Builder::new().name("drbd".to_owned()).spawn(move || {
        let found = ask();
        query_running.store(false, Ordering::Release);
        // The receiver is gone after a timeout.
        let _ = sender.send(found);
    });
    if asking.is_err() {
        query_running.store(false, Ordering::Release);
    }
    receiver.recv_timeout(wait).unwrap_or_default()
}

fn status() -> Vec<Resource> {
    let mut command = Command::new("timeout");
    command.args([TIMEOUT_S, PROGRAM, "status", "--json"]).stdin(Stdio::null());
    match common_fs::bounded::output(&mut command) {
        Ok(done) if done.status.success() => {
            let mut all = parse(&done.stdout);
            find_split_brains(&mut all, Path::new(SPLIT_BRAINS));
            all
        }
        Ok(done) => {
            let reason = String::from_utf8_lossy(&done.stderr);
            tracing::debug!("cannot collect DRBD metrics: {}", reason.trim());
            Vec::new()
        }
        Err(error) => {
            tracing::debug!("cannot collect DRBD metrics: {error}");
            Vec::new()
        }
    }
}

/// A resource with unexpected fields does not hide the others.
fn parse(status: &[u8]) -> Vec<Resource> {
    let warn = |error: &serde_json::Error| {
        tracing::warn!(
            "cannot collect DRBD metrics: cannot parse the output of {PROGRAM}: {error}"
        );
    };
    let all: Vec<serde_json::Value> =
        serde_json::from_slice(status).inspect_err(warn).unwrap_or_default();
    all.into_iter().filter_map(|one| serde_json::from_value(one).inspect_err(warn).ok()).collect()
}

fn find_split_brains(all: &mut [Resource], directory: &Path) {
    for rsc in all {
        for device in &mut rsc.devices {
            let file = format!("drbd-split-brain-detected-{}-{}", rsc.name, device.volume);
            device.split_brain = directory.join(file).exists();
        }
    }
}

/// Adds the metrics, if there are resources.
pub(super) fn register(to: &mut Registry, all: &[Resource]) {
    if all.is_empty() {
        return;
    }
    devices(to, all);
    connections(to, all);
}

fn devices(to: &mut Registry, all: &[Resource]) {
    let each = || all.iter().flat_map(|rsc| rsc.devices.iter().map(move |device| (rsc, device)));
    let labels = |rsc: &Resource, device: &Device| -> Labels {
        vec![("resource", rsc.name.clone()), ("volume", device.volume.to_string())]
    };
    let states = each().map(|(rsc, device)| {
        let mut labels = labels(rsc, device);
        labels.insert(0, ("disk_state", device.disk_state.to_lowercase()));
        labels.insert(2, ("role", rsc.role.to_lowercase()));
        (labels, 1.0)
    });
    many(to, "ha_cluster_drbd_resources", "The DRBD resources; always 1", states);
    let quorum = each().map(|(rsc, device)| (labels(rsc, device), flag(device.quorum)));
    many(to, "ha_cluster_drbd_quorum", "Whether each DRBD volume has quorum", quorum);
    let split = each().filter(|(_, device)| device.split_brain);
    let split = split.map(|(rsc, device)| (labels(rsc, device), 1.0));
    many(to, "ha_cluster_drbd_split_brain", "Volumes that had a split brain; always 1", split);
    type Value = fn(&Device) -> f64;
    let values: [(&str, &str, Value); 6] = [
        ("ha_cluster_drbd_read", "KiB read from a volume", |d| d.read),
        ("ha_cluster_drbd_written", "KiB written to a volume", |d| d.written),
        ("ha_cluster_drbd_al_writes", "Updates of the activity log", |d| d.al_writes),
        ("ha_cluster_drbd_bm_writes", "Updates of the bitmap", |d| d.bm_writes),
        ("ha_cluster_drbd_upper_pending", "Requests pending in DRBD", |d| d.upper_pending),
        ("ha_cluster_drbd_lower_pending", "Requests pending on the backing device", |d| {
            d.lower_pending
        }),
    ];
    for (name, help, value) in values {
        many(to, name, help, each().map(|(rsc, device)| (labels(rsc, device), value(device))));
    }
}

fn connections(to: &mut Registry, all: &[Resource]) {
    let each = || {
        let connections = all.iter().flat_map(|rsc| rsc.connections.iter().map(move |c| (rsc, c)));
        connections.flat_map(|(rsc, c)| c.devices.iter().map(move |device| (rsc, c, device)))
    };
    let labels = |rsc: &Resource, connection: &Connection, device: &PeerDevice| -> Labels {
        vec![
            ("peer_node_id", connection.peer_node_id.to_string()),
            ("resource", rsc.name.clone()),
            ("volume", device.volume.to_string()),
        ]
    };
    let states = each().map(|(rsc, connection, device)| {
        let mut labels = labels(rsc, connection, device);
        labels.insert(0, ("peer_disk_state", device.peer_disk_state.to_lowercase()));
        labels.insert(2, ("peer_role", connection.peer_role.to_lowercase()));
        (labels, 1.0)
    });
    many(to, "ha_cluster_drbd_connections", "DRBD connections; always 1", states);
    type Value = fn(&PeerDevice) -> f64;
    let values: [(&str, &str, Value); 5] = [
        ("ha_cluster_drbd_connections_sync", "Percentage of data in sync", |d| d.percent_in_sync),
        ("ha_cluster_drbd_connections_received", "KiB received from the other node", |d| {
            d.received
        }),
        ("ha_cluster_drbd_connections_sent", "KiB sent to the other node", |d| d.sent),
        (
            "ha_cluster_drbd_connections_pending",
            "Requests sent to the peer and not yet acknowledged",
            |d| d.pending,
        ),
        (
            "ha_cluster_drbd_connections_unacked",
            "Requests received from the peer and not yet acknowledged",
            |d| d.unacked,
        ),
    ];
    for (name, help, value) in values {
        let values = each()
            .map(|(rsc, connection, device)| (labels(rsc, connection, device), value(device)));
        many(to, name, help, values);
    }
}

/// A volume that had a split brain.
#[cfg(test)]
pub(super) fn recorded() -> Vec<Resource> {
    let status = r#"[{"name": "data", "node-id": 1, "role": "Primary", "devices": [{"volume": 0,
        "disk-state": "UpToDate", "quorum": true, "written": 12, "al-writes": 3}], "connections":
        [{"peer-node-id": 2, "peer-role": "Secondary", "peer_devices": [{"volume": 0,
        "peer-disk-state": "Inconsistent", "sent": 7, "percent-in-sync": 99.5}]}]}]"#;
    let mut all: Vec<Resource> = serde_json::from_str(status).expect("it is valid");
    let directory = tempfile::tempdir().expect("a directory");
    common_fs::volatile::write(directory.path().join("drbd-split-brain-detected-data-0"), "")
        .expect("a file");
    find_split_brains(&mut all, directory.path());
    all
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode;

    use super::*;

    #[test]
    fn a_program_that_hangs_is_not_started_again() {
        static QUERY_RUNNING: AtomicBool = AtomicBool::new(false);
        let (end, hang) = sync_channel::<()>(0);
        let hangs = move || hang.recv().map_or_else(|_| vec![1], |()| vec![2]);
        assert!(run_exclusively(&QUERY_RUNNING, Duration::ZERO, hangs).is_empty());
        let again = || -> Vec<u8> { panic!("it is still running") };
        assert!(run_exclusively(&QUERY_RUNNING, Duration::MAX, again).is_empty());
        drop(end);
        while QUERY_RUNNING.load(Ordering::Acquire) {
            thread::yield_now();
        }
        assert_eq!(run_exclusively(&QUERY_RUNNING, Duration::from_secs(60), || vec![3]), [3]);
    }

    #[test]
    fn metric_names_match_exporter() {
        let (mut registry, mut text) = (Registry::default(), String::new());
        register(&mut registry, &recorded());
        encode(&mut text, &registry).unwrap();
        for line in [
            "ha_cluster_drbd_resources{disk_state=\"uptodate\",resource=\"data\",role=\"primary\",volume=\"0\"} 1.0",
            "ha_cluster_drbd_quorum{resource=\"data\",volume=\"0\"} 1.0",
            "ha_cluster_drbd_split_brain{resource=\"data\",volume=\"0\"} 1.0",
            "ha_cluster_drbd_al_writes{resource=\"data\",volume=\"0\"} 3.0",
            "ha_cluster_drbd_connections{peer_disk_state=\"inconsistent\",peer_node_id=\"2\",\
             peer_role=\"secondary\",resource=\"data\",volume=\"0\"} 1.0",
            "ha_cluster_drbd_connections_sync{peer_node_id=\"2\",resource=\"data\",volume=\"0\"} 99.5",
        ] {
            assert!(text.lines().any(|known| known == line), "no line '{line}' in\n{text}");
        }
    }

    #[test]
    fn an_unreadable_resource_does_not_hide_the_others() {
        let all =
            parse(br#"[{"name": "odd"}, {"name": "data", "role": "Primary", "devices": []}]"#);
        assert_eq!(Vec::from_iter(all.iter().map(|resource| &resource.name)), ["data"]);
    }
}
