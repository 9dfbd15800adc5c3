//! Configuration checks and failure simulation.

use admin_base::rules::Installed;
use admin_ops::judge::faults;
use admin_ops::judge::verify::Findings;
use axum::http::StatusCode;
use serde::Deserialize;
use tokio::sync::{Semaphore, SemaphorePermit};
use utoipa::IntoParams;

use super::input::Params;
use crate::caller::{Caller, Reply};
use crate::problem::Problem;

/// Only one request simulates failures at a time, because that takes up to several thousand plans.
static SIMULATION_SLOT: Semaphore = Semaphore::const_new(1);

pub(crate) fn simulation_slot() -> Result<SemaphorePermit<'static>, Problem> {
    SIMULATION_SLOT.try_acquire().map_err(|_| {
        let text = "another failure simulation is in progress";
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, text).remedy("try again later")
    })
}

/// Simulation options.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct SimulationOptions {
    /// With 1, also simulate each node or resource failure and report what stays down; with 2, also the loss
    /// of two nodes at once. The cluster is not affected.
    faults: Option<u8>,
}

/// Check the configuration, and report what would stay down after a failure.
#[utoipa::path(get, path = "/api/v1/configuration/verification", operation_id = "verify_configuration", tag = "configuration",
    params(SimulationOptions),
    responses(
        (status = 200, description = "The findings", body = Findings),
        (status = 403, description = "The user is restricted by ACLs", body = Problem),
        (status = 503, description = "Another failure simulation is in progress", body = Problem),
    )
)]
pub(crate) async fn verify(
    caller: Caller,
    Params(SimulationOptions { faults }): Params<SimulationOptions>,
) -> Reply<Findings> {
    let faults = faults.unwrap_or(0);
    if faults > 2 {
        let text =
            format!("faults={faults}: at most two simultaneous node failures can be simulated");
        return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, text));
    }
    caller.ensure_full_access().await?;
    let turn = (faults > 0).then(simulation_slot).transpose()?;
    let found = caller.reply(move |cluster| {
        // Hold the permit until the work ends, even if the request times out.
        let _turn = turn;
        let mut found = Findings::of(cluster, &Installed)?;
        if faults > 0 && found.valid {
            found.faults = Some(faults::explore(cluster, faults > 1, |_| ())?);
        }
        Ok(found)
    });
    found.await
}

#[cfg(test)]
mod tests {
    use admin_ops::judge::faults::{Finding, Outcome, Report};

    use super::*;

    #[test]
    fn findings_have_the_described_json() {
        let consequence = faults::Consequence {
            outcome: Outcome::Unpromoted,
            names: vec!["db".to_owned()],
            detail: "why".to_owned(),
        };
        let finding =
            Finding { fault: "node1 is lost".to_owned(), consequences: vec![consequence] };
        let report = Report { tried: 2, survived: 1, findings: vec![finding], ..Report::default() };
        let found = Findings { faults: Some(report), ..Findings::default() };
        let faults = &serde_json::to_value(found).unwrap()["faults"];
        assert_eq!((&faults["tried"], &faults["survived"]), (&2.into(), &1.into()));
        assert_eq!(faults["findings"][0]["consequences"][0]["outcome"], "unpromoted");
    }
}
