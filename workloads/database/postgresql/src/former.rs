//! How an adopted server was run before, so that an adoption that fails can be undone.

use std::fs;
use std::path::PathBuf;

use anyhow::Context;
use common_fs::durable::{self, Access};
use serde::{Deserialize, Serialize};

use crate::config::{Config, Place};
use crate::directory::{Control, Marker, STANDBY_SIGNAL, write_file};
use crate::installation::{Installation, output};
use crate::processes::{lock_line, of_server};
use crate::settings::AUTO_FILE;
use crate::untrusted;
use crate::wal::Wal;

/// Has the command line of the last start.
pub(super) const OPTIONS_FILE: &str = "postmaster.opts";

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Former {
    /// The files that the agent changes, each with its content if it existed.
    files: Vec<(PathBuf, Option<String>)>,
    was_running: bool,
    /// The file that had the server's output.
    log: Option<PathBuf>,
}

fn file(place: &Place) -> PathBuf {
    place.home.join("former.json")
}

/// Call before each start, and before any file is changed. Only the first start of adopted data has an effect.
pub(super) fn save(config: &Config) -> anyhow::Result<()> {
    let place = &config.place;
    if !config.policy.adopts || Marker::is_managed(place) || file(place).exists() {
        return Ok(());
    }

    let mut paths =
        [AUTO_FILE, STANDBY_SIGNAL, OPTIONS_FILE].map(|name| place.data.join(name)).to_vec();
    paths.push(config.base_file().with_file_name("start.conf"));
    let with_content = |path: PathBuf| {
        let content = untrusted::read_text(&path).ok();
        (path, content)
    };

    let postmaster =
        lock_line::<i32>(&place.data, 0).filter(|pid| of_server(&place.data).contains(pid));
    let output = postmaster.and_then(|pid| fs::read_link(format!("/proc/{pid}/fd/1")).ok());
    let former = Former {
        files: paths.into_iter().map(with_content).collect(),
        was_running: postmaster.is_some(),
        log: output.filter(|path| path.is_file()),
    };
    write_file(&file(place), &serde_json::to_string(&former)?)
}

/// Call once the instance is in service.
pub(super) fn forget(place: &Place) -> std::io::Result<()> {
    durable::remove(&file(place))
}

/// The agent's server must be down. Afterwards the data counts as unmanaged, so `stop` leaves its server alone.
pub(super) fn hand_back(config: &Config, installation: &Installation) -> anyhow::Result<()> {
    let place = &config.place;
    let Ok(text) = untrusted::read(&file(place)) else { return Ok(()) };
    let former: Former = serde_json::from_slice(&text)?;

    let control = Control::read(installation, &place.data)?;
    Wal::list(&place.data, control.segment_bytes())?.forget_skips()?;
    for (path, content) in &former.files {
        let restored = match content {
            Some(content) => durable::replace(path, content, Access::KeptOr(0o600)),
            None => durable::remove(path),
        };
        restored.with_context(|| format!("cannot restore {}", path.display()))?;
    }
    durable::remove(&Marker::file(place))?;
    crate::settings::forget_accepted(config)?;
    forget(place)?;

    // The agent may have failed before it stopped that server.
    if !former.was_running || !of_server(&place.data).is_empty() {
        return Ok(());
    }

    // Unlike `start`, `restart` uses the former command line.
    let log = former.log.unwrap_or_else(|| place.home.join("log/former-server.log"));
    let mut restart = installation.command("pg_ctl");
    restart.args(["restart", "--wait", "--timeout=45", "--pgdata"]).arg(&place.data);
    output(restart.arg("--log").arg(&log))
        .with_context(|| format!("the former server does not start: see {}", log.display()))?;
    Ok(())
}
