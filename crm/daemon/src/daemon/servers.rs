//! Executes the jobs of [`crm_servers`], outside the main loop.

use std::io;
use std::path::Path;

use crm_logging::panics;
use crm_node::{Input, ServersJob};
use crm_runner::Inputs;
use crm_runner::servers::ServerJobs;
use crm_servers::Comparisons;
use tokio::task::spawn_blocking;
use tracing::warn;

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

    pub(super) fn execute(&self, job: ServersJob) {
        match job {
            ServersJob::List { cib, now, node } => {
                let (jobs, inputs) = (self.jobs.clone(), self.inputs.clone());
                spawn_blocking(move || {
                    // A panic is logged, and leaves the servers unchecked.
                    let listed = panics::contain(|| crm_health::servers::list(&cib, now, &node));
                    if let Ok(servers) = &listed {
                        jobs.keep_only(servers);
                    }
                    let listed = crm_servers::Input::Listed(listed.unwrap_or_default());
                    inputs.send_from_thread(Input::Servers(listed));
                });
            }
            ServersJob::Run(job) => self.jobs.start(job),
            ServersJob::Keep(comparisons) => self.comparisons.keep(comparisons),
        }
    }
}
