//! Executes the jobs of [`crm_servers`], outside the main loop.

use std::io;
use std::path::Path;

use crm_health::paths::with_servers;
use crm_logging::panics;
use crm_node::{Input, PathsInput, ServersJob};
use crm_readiness::paths::Need;
use crm_runner::Inputs;
use crm_runner::servers::ServerJobs;
use crm_servers::Comparisons;
use tokio::task::spawn_blocking;
use tracing::warn;

use crate::models;
use crate::storage::latest::LatestFile;

const FILE: &str = "systole/compared-files.json";
/// A thousand servers with a hundred files each.
const FILE_BYTES_MAX: u64 = 64 << 20;

pub(super) struct ServersDriver {
    jobs: ServerJobs,
    comparisons: LatestFile<Comparisons>,
    inputs: Inputs,
}

impl ServersDriver {
    /// Also returns what an earlier daemon has stored.
    pub(super) fn open(state_dir: &Path, inputs: Inputs) -> (ServersDriver, Comparisons) {
        let path = state_dir.join(FILE);
        let read = || -> io::Result<Comparisons> {
            Ok(serde_json::from_slice(&common_fs::bounded::read(&path, FILE_BYTES_MAX)?)?)
        };
        let stored = crm_runner::fs::if_exists(read()).unwrap_or_else(|error| {
            let path = path.display();
            warn!("ignoring {path}: {error}; the services' files count as unchanged on this node");
            None
        });

        let consequence =
            "after a restart, 'systole check' could miss a change of a service's files";
        let driver = ServersDriver {
            jobs: ServerJobs::new(inputs.clone(), state_dir),
            comparisons: LatestFile::new(path, consequence),
            inputs,
        };
        (driver, stored.unwrap_or_default())
    }

    /// A host that joins the cluster connects to `join_port`.
    pub(super) fn execute(&self, job: ServersJob, join_port: Option<u16>) {
        match job {
            ServersJob::List { workloads, cib, now, node } => {
                let (jobs, inputs) = (self.jobs.clone(), self.inputs.clone());
                spawn_blocking(move || {
                    // A panic is logged, and leaves the servers unchecked.
                    let list = || with_servers(workloads, &cib, &models::read(&cib, now), &node);
                    let listed = panics::contain(list);
                    if let Ok((servers, _)) = &listed {
                        jobs.keep_only(servers);
                    }

                    let (servers, mut needs) = listed.unwrap_or_default();
                    needs.extend(join_port.map(Need::of_join));
                    inputs.send_from_thread(Input::Servers(crm_servers::Input::Listed(servers)));
                    inputs.send_from_thread(Input::Paths(PathsInput::Listed(needs)));
                });
            }
            ServersJob::Run(job) => self.jobs.start(job),
            ServersJob::Keep(comparisons) => self.comparisons.keep(comparisons),
        }
    }
}
