//! `ocf:systole:volume`: a node's disk and DRBD configuration for a replicated volume.
//!
//! It only prepares the ground for DRBD's own agent. Its internal actions serve the volume workload: they report the
//! state of DRBD, and run a job. All decisions are in `workloads/volume/workload`.

#![forbid(unsafe_code)]

mod actions;
mod acts;
mod file_system;
mod host;
mod listings;
mod lvm;
mod metadata;
mod module;
mod programs;
mod superblock;

use resource_agents_agents::ocf::{Context, ExitCode, Failure};
use resource_agents_agents::{Agent, print};
use volume_workload::job::{self, Job};

use self::host::ThisHost;

pub const AGENT: Agent = Agent {
    metadata: &metadata::METADATA,
    internal: &[job::ACTION, job::SURVEY, volume_workload::OBSERVE],
    act,
};

fn act(context: &Context, action: &str) -> Result<(), Failure> {
    match action {
        "start" => actions::start(context),
        "stop" => actions::stop(context),
        "monitor" => actions::monitor(context),
        "reload-agent" => actions::reload(context),
        "validate-all" => actions::validate(context),
        volume_workload::OBSERVE => actions::observe(context),
        job::ACTION | job::SURVEY => run_job(context, action),
        _ => Err(Failure::answer(ExitCode::Unimplemented)),
    }
}

fn run_job(context: &Context, action: &str) -> Result<(), Failure> {
    let json = context.variable(&format!("OCF_RESKEY_{}", job::PARAMETER)).unwrap_or_default();
    let job: Job = serde_json::from_str(json).map_err(|error| {
        Failure::generic(format!("the job cannot be read ({error}); upgrade this node"))
    })?;
    if action == job::SURVEY && !matches!(job, Job::Inspect(_)) {
        return Err(Failure::generic("a survey runs no job that changes the host"));
    }

    print(&job.run(&mut ThisHost).map_err(Failure::generic)?);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(action: &str, parameters: &[(&str, &str)]) -> ExitCode {
        let variables = parameters
            .iter()
            .map(|(name, value)| (format!("OCF_RESKEY_{name}"), value.to_string()));
        AGENT.run(action, variables.collect())
    }

    /// If a stop failed because of an invalid parameter, the node would be fenced.
    #[test]
    fn only_probes_and_stops_accept_invalid_parameters() {
        for parameters in
            [&[][..], &[("volume", "../../etc/passwd")], &[("volume", "no-such-volume")]]
        {
            assert_eq!(run("monitor", parameters), ExitCode::NotRunning);
            assert_eq!(run("stop", parameters), ExitCode::Success);
            assert_eq!(run("start", parameters), ExitCode::Configured);
            assert_eq!(run("validate-all", parameters), ExitCode::Configured);
        }
    }
}
