//! The daemon, posing as another release: `other-release LOWEST HIGHEST` sets the range of inter-node
//! protocol versions that it offers.

#![forbid(unsafe_code)]

use std::process::Command;

use membership_base::Versions;

fn main() -> anyhow::Result<()> {
    let numbers = std::env::args().skip(1).map(|word| word.parse());
    let numbers: Vec<u8> = numbers.collect::<Result<_, _>>()?;
    let [lowest, highest] = numbers[..] else { anyhow::bail!("two versions are needed") };
    let versions = Versions::new(lowest, highest);
    let log = crm_daemon::Log::start();
    // Only a lab on Corosync has this command.
    let on_corosync = Command::new("start-corosync").status().is_ok();
    let options = crm_daemon::Options {
        versions,
        on_corosync,
        ..crm_daemon::Options::new(workloads_list::ALL)
    };
    let status = crm_daemon::run(options, &log)?;
    log.finish();
    std::process::exit(status)
}
