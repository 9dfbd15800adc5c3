//! Follows, resumes and cancels a procedure of any kind by its id.

use anyhow::{Context, ensure};
use common_text::command;
use crm_api::ProcedureOrder;
use crm_procedures::registry::{REBOOT, TAKEOVER, UPDATE};
use serde::Deserialize;
use utoipa::ToSchema;

use crate::operate::{reboot, update};
use crate::writing::disruption::DisruptionPolicy;
use crate::writing::procedure::{self, Procedure};
use crate::writing::transaction::Transaction;
use crate::{Cluster, ErrorKind};

/// An operator's decision about a procedure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = ProcedureAction)]
pub enum Action {
    /// Continue a paused procedure.
    Resume,
    /// Take no further step, and undo what can be undone.
    Cancel,
}

/// Returns a sentence about the effect.
///
/// # Errors
/// If the procedure is not in a state for the action.
pub fn act(
    cluster: &mut Cluster,
    id: &str,
    action: Action,
    policy: DisruptionPolicy,
) -> anyhow::Result<String> {
    let shown = procedure::show(cluster, id)?;
    match (id, action) {
        (REBOOT, Action::Cancel) => return reboot::cancel(cluster),
        (REBOOT, Action::Resume) => _ = reboot::resume(cluster, policy.is_forced())?,
        (UPDATE, _) => {
            let latest = update::latest(&cluster.cib()?).context("there is no rolling update")?;
            let action = match action {
                Action::Resume => update::Action::Resume,
                Action::Cancel => update::Action::Abort,
            };
            update::act(cluster, &Transaction::new(policy), &latest.id, action)?;
        }
        (TAKEOVER, _) => {
            let reason =
                "run 'systole takeover' to continue the switch, or 'systole takeover --back'";
            return Err(ErrorKind::Refused.error(reason));
        }
        (_, Action::Resume) => {
            return Err(ErrorKind::Refused
                .error(format!("procedure {id} cannot be resumed. {}", shown.text)));
        }
        (_, Action::Cancel) => {
            cluster.ensure_live()?;
            if procedure::order(cluster, &ProcedureOrder::Cancel(id.to_owned()))?.is_none() {
                return Ok(
                    "Removed the record. Nothing was undone: see 'systole status'.".to_owned()
                );
            }
        }
    }

    Ok(match action {
        Action::Resume => format!("Procedure {id} continues."),
        Action::Cancel => {
            format!(
                "Procedure {id} is being undone; see {}.",
                command!("systole procedure follow {}", id)
            )
        }
    })
}

/// Waits until a procedure ends or pauses.
///
/// # Errors
/// If there is no such procedure, or the connection is lost.
pub fn follow(
    cluster: &mut Cluster,
    id: &str,
    on_step: &mut dyn FnMut(&str),
) -> anyhow::Result<Procedure> {
    if id != REBOOT {
        return procedure::follow_by_id(cluster, id, on_step);
    }

    // All reboots have the same id, so the stored result may be that of an earlier one.
    let shown = procedure::show(cluster, id)?;
    let ended = procedure::follow_by_id(cluster, id, on_step)?;
    ensure!(
        ended.started_s == shown.started_s,
        "the reboot has ended without a result; see 'systole history list'"
    );
    Ok(ended)
}
