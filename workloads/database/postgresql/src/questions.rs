//! Answers the tools' questions about a database that exists. Neither changes it.

use std::time::{Duration, Instant};

use database_replication::{Report, State, Survey};
use resource_agents_agents::ocf::{Context, Failure};

use crate::config::{self, Config};
use crate::control::{self, Order};
use crate::installation::Installation;
use crate::logins::Logins;
use crate::settings::Replication;
use crate::trial::Trial;
use crate::{cluster, processes};

/// Enough to list a directory with a million files. A primary that takes longer is ailing, and a move away from it is urgent.
const ACCOUNT_TIME: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(20);

/// Returns once the cluster has an account of what is at stake that was begun after this call.
pub(super) fn renew_account(context: &Context) -> Result<(), Failure> {
    let began = Instant::now();
    let asked_ms = jiff::Timestamp::now().as_millisecond();
    control::ask(&control::path(context), &Order::Account(asked_ms), ACCOUNT_TIME)
        .map_err(|error| Failure::generic(format!("The supervisor takes no question: {error}")))?;

    let node = cluster::own_node().unwrap_or_default();
    let has_answer = |own: &Report| own.details.stakes.asked_ms >= Some(asked_ms);
    while began.elapsed() < ACCOUNT_TIME {
        std::thread::sleep(POLL);
        let reports = cluster::reports(config::id(context)).map_err(Failure::generic)?;
        match reports.get(&node) {
            Some(own) if has_answer(own) => return Ok(()),
            Some(own) if own.state == State::Primary => {}
            _ => return Err(Failure::generic("The server is not the primary")),
        }
    }
    Err(Failure::generic("The primary has given no account"))
}

/// Prints a [`Survey`] whose obstacle is the reason why the supervisor would refuse these parameters.
pub(super) fn print_trial(context: &Context) {
    let config = Config::of(context).map_err(|failure| failure.reason.unwrap_or_default());
    let tried = config.and_then(|config| refusal(&config).map_err(|error| format!("{error:#}")));
    let survey = match tried {
        Ok(refusal) => Survey { obstacles: Vec::from_iter(refusal), ..Survey::default() },
        Err(error) => Survey { error: Some(error), ..Survey::default() },
    };
    resource_agents_agents::print(&survey.encode());
}

/// An error means that the parameters could not be tried.
fn refusal(config: &Config) -> anyhow::Result<Option<String>> {
    let installation = Installation::find(config)?;
    processes::become_user(&config.place.user)?;

    let logins = Logins::locate(config, &installation, config.hba.clone());
    let trial = Trial::prepare(config, &installation, &logins, &Replication::default())?;
    let host = config.address.as_deref().unwrap_or_default();
    Ok(trial.run_as_member(host).err().map(|error| format!("{error:#}")))
}
