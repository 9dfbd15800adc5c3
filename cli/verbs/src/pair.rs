//! Tells the operator of two nodes without a witness how long a recovery takes, and how to shorten it.

use std::path::Path;

use admin_ops::configure::property;
use admin_ops::fence::audit::{self, Pair};
use admin_ops::shared::corosync_conf::CONF;
use common_text::command;

use crate::apply::prompt_yes_no;
use crate::session::Session;

fn read(session: &mut Session) -> Option<Pair> {
    audit::pair(session.cib().ok()?, &audit::read_conf(Path::new(CONF)).ok()?)
}

pub(crate) fn state_recovery_time(session: &mut Session) {
    let Some(pair) = read(session) else { return };
    progress!(
        session.json,
        "\nWithout a witness, recovery takes up to about {} s: one node waits {} s before it fences the other, so that \
         they\ndo not power each other off. To remove that wait: systole quorum device setup HOST",
        pair.recovery_time(pair.margin).as_secs(),
        pair.margin.as_secs()
    );
}

/// Offers a shorter margin if a drill supports one. Without `may_ask`, it only prints the command.
pub(crate) fn offer_margin(session: &mut Session, may_ask: bool) -> anyhow::Result<()> {
    let Some(pair) = read(session) else { return Ok(()) };
    let Some(margin) = pair.measured_margin.filter(|measured| *measured < pair.margin) else {
        return Ok(());
    };

    let setting = format!("fencing-race-margin={}s", margin.as_secs());
    let undrilled = match &pair.undrilled {
        Some(node) => format!(" That includes {node}, which has not been drilled."),
        None => String::new(),
    };
    let offer = format!(
        "\nWith {setting}, recovery would take about {} s instead of {} s. This assumes that a power-off never\ntakes \
         more than half as long again as in the drill.{undrilled}\nIf one does, a split can leave both nodes off.",
        pair.recovery_time(margin).as_secs(),
        pair.recovery_time(pair.margin).as_secs(),
    );

    if !may_ask {
        let accept = command!("systole property set {}", setting);
        progress!(session.json, "{offer} To accept that:\n  {}", accept.bare());
    } else if prompt_yes_no(&format!("{offer} Use that margin?"))? {
        let operation = property::set(&session.cib()?, &[setting])?;
        session.change(operation)?;
    }
    Ok(())
}
