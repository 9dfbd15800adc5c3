//! An operator who does only what the cluster prints.

use std::time::{Duration, Instant};

use anyhow::ensure;
use serde_json::Value;
use tests_lab::TIME_LIMIT;

use super::events::operate;
use crate::faults::site::Site;

/// A failed fence device is verified again after a minute.
const PATIENCE: Duration = Duration::from_secs(180);
pub(super) const BACKUP: &str = "/run/first.backup";

/// Deploys an application, and makes the backup that is restored later.
pub(super) fn set_up(site: &Site) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let path = directory.path().display();
    operate(
        site,
        &format!(
            "podman tag localhost/web:1 localhost/shop:1; podman save -o {path}/image localhost/shop:1"
        ),
    )?;
    for node in site.nodes() {
        site.sh(node, &format!("podman load -i {path}/image"))?;
    }

    let compose = "name: shop\nservices: {front: {image: 'localhost/shop:1', network_mode: none, restart: always, \
                   command: [busybox, sleep, '99999'], stop_grace_period: 1s}}";
    std::fs::write(directory.path().join("compose.yaml"), compose)?;
    operate(site, &format!("systole app deploy {path}/compose.yaml --yes --healthy-time 1s"))?;
    operate(site, &format!("systole cluster backup {BACKUP} --with-secrets"))
}

/// Runs the safe commands of the remedies until nothing is left in the status. None of them may be refused.
pub(super) fn follow_remedies(site: &Site) -> anyhow::Result<()> {
    let began = Instant::now();
    loop {
        let status = site.json(site.observer(), "status")?;
        let problems = list(&status["health"]["problems"]);
        if status["health"]["state"] == "ok" && list(&status["failures"]).is_empty() {
            return operate(site, "systole app exec shop front busybox true </dev/null");
        }
        ensure!(began.elapsed() < PATIENCE, "the remedies leave {problems:?}");

        let causes = problems.iter().filter(|problem| problem["caused_by"].is_null());
        let mut steps = causes.flat_map(|problem| list(&problem["steps"]));
        if let Some(step) =
            steps.find(|step| step["kind"] == "command" && step["gives_up"].is_null())
        {
            let words: Vec<&str> =
                list(&step["command"]).iter().filter_map(Value::as_str).collect();
            eprintln!("  remedy: {}", words.join(" "));
            let output = site.exec(site.observer(), &words, TIME_LIMIT)?;
            ensure!(output.success(), "{words:?} is refused: {}", output.stderr);
        }
        std::thread::sleep(Duration::from_secs(1));
    }
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
