//! Stand-alone daemons: a single state machine without a cluster or a CIB. They show that machine's behaviour
//! in isolation, and can be driven by the test suites for Pacemaker's daemons.
//!
//! They use the same machines and agent runners as the cluster daemon. Broadcasts are delivered back to the
//! inputs.

mod attributes;
mod executor;
mod fencer;
mod machine;

use std::path::Path;

use anyhow::bail;
use crm_logging::{Log, panics};
use crm_node::Input;
use tokio::sync::mpsc;
use tracing::info;

use crate::clock::Clock;
use crate::environment::{self, host_name};
use crate::heartbeat::BEAT;
use crate::ipc;
use crate::runtime::{self, Signals};
use crate::storage::lock;
use attributes::StandaloneAttributes;
use executor::StandaloneExecutor;
use fencer::StandaloneFencer;
use machine::Machine;

/// Runs the Pacemaker daemon `name` stand-alone until it receives a signal. Returns the process exit status.
///
/// # Errors
/// If it cannot start, for instance because the cluster daemon runs on this host.
pub fn run_standalone(name: &str, run_dir: &Path, log: &Log) -> anyhow::Result<i32> {
    panics::abort_unless_contained(log.clone());
    runtime::block_on(runtime::with_workers(), async |signals| {
        let _lock = lock::share(run_dir)?;
        let (requests, _) =
            ipc::listen(&crm_ipc::socket_of(run_dir, name), environment::PAM_SERVICE)?;
        let (inputs, receiver) = crm_runner::input_channel();
        let clock = Clock::start();
        let machine: Box<dyn Machine> = match name {
            crm_ipc::ATTRIBUTES => Box::new(StandaloneAttributes::new(&host_name()?, clock.now())),
            crm_ipc::EXECUTOR => Box::new(StandaloneExecutor::new(inputs, log.clone())?),
            crm_ipc::FENCER => Box::new(StandaloneFencer::new(&host_name()?, &clock, inputs)),
            _ => bail!("{name} cannot run in stand-alone mode"),
        };
        info!("{name} successfully started in stand-alone mode, without a cluster");
        serve(machine, &clock, requests, receiver, signals).await;
        info!("{name} ends");
        Ok(0)
    })
}

async fn serve(
    mut machine: Box<dyn Machine>,
    clock: &Clock,
    mut requests: ipc::Requests,
    mut receiver: mpsc::Receiver<Input>,
    mut signals: Signals,
) {
    loop {
        let now = clock.now();
        if machine.poll_timeout().is_some_and(|at| at <= now) {
            machine.handle_timeout(now);
        }
        let wait = machine.poll_timeout().map_or(BEAT, |at| at.since(now).min(BEAT));
        tokio::select! {
            biased;
            () = signals.end() => return,
            Some(input) = receiver.recv() => machine.input(clock.now(), input),
            Some(asked) = requests.next() => machine.asked(clock.now(), asked),
            () = tokio::time::sleep(wait) => {}
        }
    }
}
