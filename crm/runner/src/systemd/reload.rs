//! Has a unit read its files, and notices when somebody else has had it do so.

use std::path::Path;
use std::time::Duration;

use crm_executor::{Outcome, code};
use crm_node::Input;
use crm_servers::job::RESTARTED;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::sleep;

use super::bus::Bus;
use super::protocol::{Activity, UNIT};
use super::unit::{Unit, property};
use super::{BOOTED, failed, jobs, journal};
use crate::sink::Inputs;

/// The pause between attempts to reach systemd. The periodic scan reports an edit that was reloaded meanwhile.
const RECONNECT_PAUSE: Duration = Duration::from_secs(2);

/// A unit that is down stays down, because only a start may bring it up.
pub(super) async fn run(unit: &Unit, may_restart: bool) -> zbus::Result<Outcome> {
    let can_reload: bool = property(&unit.bus, &unit.path, UNIT, "CanReload").await?.try_into()?;
    if unit.activity().await? == Activity::Down {
        return Ok(Outcome::done(code::OK));
    }
    if !can_reload && !may_restart {
        return Ok(Outcome::done(code::UNIMPLEMENTED));
    }

    let (action, output) = if can_reload { ("reload", "") } else { ("try-restart", RESTARTED) };
    match jobs::run(unit, action).await?.as_str() {
        "done" => Ok(Outcome { output: output.to_owned(), ..Outcome::done(code::OK) }),
        result => Ok(failed(format!("job {result}; {}", journal(&unit.name)))),
    }
}

/// Tells the node of each job that systemd has done, for as long as the daemon runs.
pub(crate) async fn report_jobs(inputs: Inputs) {
    while Path::new(BOOTED).exists() {
        if let Ok(bus) = Bus::shared().await {
            let mut ends = bus.signals.job_ends();
            loop {
                let end = tokio::select! {
                    end = ends.recv() => end,
                    () = bus.signals.until_lost() => break,
                };
                match end {
                    Ok(end) if end.result == "done" => {
                        inputs
                            .send(Input::Servers(crm_servers::Input::UnitApplied(end.unit)))
                            .await;
                    }
                    Ok(_) | Err(RecvError::Lagged(_)) => {}
                    Err(RecvError::Closed) => break,
                }
            }
        }
        sleep(RECONNECT_PAUSE).await;
    }
}
