//! Other clusters whose status the console shows next to its own.
//!
//! One thread per cluster polls one of its `systole-web` servers for the status, using a token. For
//! everything else, pages link to that cluster's console, where users log in as usual. This server therefore
//! forwards neither logins nor requests, and a login here grants no rights there.

mod client;
mod list;

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use admin_base::dates::Date;
use admin_ops::state::status::Status;
use anyhow::Context;
use client::Client;
use list::Entry;
use tracing::{info, warn};

/// Status polling interval.
const PAUSE: Duration = Duration::from_secs(10);

/// The other clusters, in configuration order.
#[derive(Clone, Default)]
pub(crate) struct Clusters(Arc<[RemoteCluster]>);

/// Another cluster.
pub(crate) struct RemoteCluster {
    entry: Entry,
    known: Mutex<LastKnownState>,
}

/// The last known state of another cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastKnownState {
    /// The latest response.
    pub(crate) heard: Option<LastResponse>,
    /// When the cluster stopped responding, in seconds since the epoch, and why.
    pub(crate) silent: Option<(i64, String)>,
}

/// A response from another cluster.
#[derive(Clone, Debug)]
pub(crate) struct LastResponse {
    /// Receive time, in seconds since the epoch.
    pub(crate) at_s: i64,
    pub(crate) status: Arc<Status>,
    /// Index of the server that responded.
    server: usize,
}

impl Clusters {
    /// Reads the cluster list; empty if there is no file.
    pub(crate) fn read(path: Option<&Path>) -> anyhow::Result<Clusters> {
        let Some(path) = path else { return Ok(Clusters::default()) };
        let failed = || format!("cannot use the list of clusters in {}", path.display());
        let entries = list::parse(&common_fs::read(path).with_context(failed)?);
        let all = entries.with_context(failed)?.into_iter();
        Ok(Clusters(all.map(|entry| RemoteCluster { entry, known: Mutex::default() }).collect()))
    }

    /// Polls all clusters for the lifetime of the process.
    pub(crate) fn follow(&self) -> anyhow::Result<()> {
        for at in 0..self.0.len() {
            let clusters = self.clone();
            let follow = move || {
                loop {
                    clusters.0[at].poll_status();
                    thread::sleep(PAUSE);
                }
            };
            let thread = thread::Builder::new().name(format!("cluster-{at}"));
            thread.spawn(follow).context("cannot start the thread that polls another cluster")?;
        }
        Ok(())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &RemoteCluster> {
        self.0.iter()
    }
}

impl RemoteCluster {
    /// The configured name.
    pub(crate) fn name(&self) -> &str {
        &self.entry.name
    }

    /// The console URL on the server that responded last.
    pub(crate) fn console(&self) -> &str {
        let server = self.lock().heard.as_ref().map_or(0, |heard| heard.server);
        &self.entry.urls[server]
    }

    pub(crate) fn known(&self) -> LastKnownState {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, LastKnownState> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn poll_status(&self) {
        let Entry { name, urls, .. } = &self.entry;
        let first = self.known().heard.map_or(0, |heard| heard.server);
        let answer = match Client::new(&self.entry) {
            Ok(client) => ask(urls, first, |url| client.status(url)),
            Err(error) => Err(format!("{error:#}")),
        };
        let mut known = self.lock();
        let was_silent = known.silent.is_some();
        known.take(Date::now().epoch(), answer);
        match &known.silent {
            Some((_, reason)) if !was_silent => warn!("no response from cluster {name}: {reason}"),
            None if was_silent => info!("cluster {name} is responding again"),
            _ => {}
        }
    }
}

impl LastKnownState {
    fn take(&mut self, now_s: i64, answer: Result<(usize, Status), String>) {
        match answer {
            Ok((server, status)) => {
                let heard = LastResponse { at_s: now_s, status: Arc::new(status), server };
                *self = LastKnownState { heard: Some(heard), silent: None };
            }
            Err(reason) => {
                let since_s = self.silent.as_ref().map_or(now_s, |(since_s, _)| *since_s);
                self.silent = Some((since_s, reason));
            }
        }
    }
}

/// Queries a cluster's servers in turn until one is in a quorate partition. A partitioned node would report
/// all others as lost.
fn ask(
    urls: &[String],
    first: usize,
    status: impl Fn(&str) -> Result<Status, String>,
) -> Result<(usize, Status), String> {
    let (mut without_quorum, mut reasons) = (None, Vec::new());
    for at in (0..urls.len()).map(|turn| (first + turn) % urls.len()) {
        match status(&urls[at]) {
            Ok(status) if status.quorate => return Ok((at, status)),
            Ok(status) => {
                without_quorum.get_or_insert((at, status));
            }
            Err(reason) => reasons.push(format!("{}: {reason}", urls[at])),
        }
    }
    without_quorum.ok_or_else(|| reasons.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(quorate: bool) -> Status {
        let text = format!(
            r#"{{"cluster": "berlin", "dc": "n1", "quorate": {quorate}, "nodes": [{{"name": "n2",
            "state": "offline", "dc": false, "fence_ready": "yes", "absence": {{"node": "n2",
            "since_ms": 1, "announced": false, "given_up": {{"at_ms": 2, "by": "n1", "reason":
            "power-off"}}, "fenced_ms": null, "back_ms": null}}}}], "resources": [], "failures": [],
            "fencing": [], "health": {{"state": "ok", "summary": "", "problems": []}}, "something": "of a later release"}}"#
        );
        serde_json::from_str(&text).unwrap()
    }

    #[test]
    fn prefers_quorate_server_in_any_order() {
        let urls = ["cut-off", "well", "down"].map(str::to_owned);
        let answer = |url: &str| match url {
            "down" => Err("it accepts no connection".to_owned()),
            url => Ok(status(url == "well")),
        };
        for first in 0..urls.len() {
            assert_eq!(ask(&urls, first, answer).unwrap().0, 1);
        }
        let (server, cut_off) = ask(&urls[..1], 0, answer).unwrap();
        assert!(server == 0 && !cut_off.quorate);
        let reason = ask(&urls[2..], 0, answer).unwrap_err();
        assert_eq!(reason, "down: it accepts no connection");
    }

    #[test]
    fn unreachable_cluster_keeps_first_failure_time_and_last_status() {
        let mut known = LastKnownState::default();
        known.take(10, Ok((0, status(true))));
        known.take(20, Err("late".to_owned()));
        known.take(30, Err("gone".to_owned()));
        assert_eq!(known.silent, Some((20, "gone".to_owned())));
        assert_eq!(known.heard.as_ref().unwrap().at_s, 10);
        known.take(40, Ok((0, status(true))));
        assert!(known.silent.is_none() && known.heard.unwrap().at_s == 40);
    }
}
