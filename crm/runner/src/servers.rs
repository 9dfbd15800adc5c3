//! Does the jobs of [`crm_servers`] on this host.
//!
//! Each job gets a thread, because a server or a file system may hang.

mod asking;
pub(crate) mod configuration;
mod directory;
mod evident;
mod named;
mod stamps;
mod store;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, Once, PoisonError};

use crm_api::reload::{Failure, FailureKind};
use crm_logging::panics;
use crm_node::Input;
use crm_servers::job::{Done, FileJob, FileResult};
use crm_servers::tree::{Digests, Named};
use crm_servers::{Job, Server};
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use self::stamps::Stamps;
use self::store::Store;
use crate::{Inputs, systemd, tasks};

/// The latest scan of a server, which stands while none of its files has been touched.
#[derive(Default)]
struct Scanned {
    evident: Option<(Stamps, Digests)>,
    named: Option<(Stamps, Named)>,
}

#[derive(Clone)]
pub struct ServerJobs {
    inputs: Inputs,
    store: Store,
    scanned: Arc<Mutex<BTreeMap<String, Scanned>>>,
    /// The watch of systemd's jobs begins with the first unit.
    unit_watch: Arc<Once>,
}

impl ServerJobs {
    pub fn new(inputs: Inputs, state_dir: &Path) -> ServerJobs {
        let store = Store::new(state_dir);
        ServerJobs { inputs, store, scanned: Arc::default(), unit_watch: Arc::new(Once::new()) }
    }

    /// Call with each list of servers, on a thread that may block.
    pub fn keep_only(&self, servers: &[Server]) {
        let by_id = BTreeMap::from_iter(servers.iter().map(|server| (server.id.as_str(), server)));
        self.store.keep_only(|id| by_id.get(id).is_some_and(|server| server.has_named_files()));
        self.scanned().retain(|id, _| by_id.contains_key(id.as_str()));

        if servers.iter().any(|server| server.agent.may_be_unit()) {
            let inputs = self.inputs.clone();
            self.unit_watch.call_once(|| drop(tasks::spawn(systemd::reload::report_jobs(inputs))));
        }
    }

    pub fn start(&self, job: Job) {
        let jobs = self.clone();
        let runtime = Handle::current();
        spawn_blocking(move || {
            let done = match job {
                Job::FindListeners => {
                    Done::Listeners(panics::contain(crm_host::listeners).unwrap_or_default())
                }
                Job::Ask(ask) => {
                    let reactions = panics::contain(|| asking::reactions(&runtime, &ask));
                    let reactions = reactions.unwrap_or_default();
                    Done::Asked { server: ask.server, number: ask.number, reactions }
                }
                Job::Files(server, job) => {
                    let result = panics::contain(|| jobs.work_on_files(&runtime, &server, job));
                    let crashed = |_| Err(FailureKind::Other.because("an internal error occurred"));
                    Done::Files(result.unwrap_or_else(crashed))
                }
            };
            jobs.inputs.send_from_thread(Input::Servers(crm_servers::Input::Done(done)));
        });
    }

    fn scanned(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Scanned>> {
        self.scanned.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn work_on_files(
        &self,
        runtime: &Handle,
        server: &Server,
        job: FileJob,
    ) -> Result<FileResult, Failure> {
        let files = self.store.of(server);
        let other = |reason: String| FailureKind::Other.because(reason);

        // Whatever else is done, the next scan has to look again.
        let earlier = self.scanned().remove(&server.id);
        match job {
            FileJob::Scan { is_thorough } => {
                Ok(self.scan(runtime, server, earlier.filter(|_| !is_thorough).unwrap_or_default()))
            }
            FileJob::Read { is_of_revision } => {
                files.read(is_of_revision).map(FileResult::Read).map_err(other)
            }
            FileJob::Try { files: offered, overwrites_edits, is_running } => {
                let saved = match offered {
                    Some(offered) => files.put_on_trial(&offered, overwrites_edits)?,
                    None => None,
                };
                let test = runtime.block_on(configuration::test_server(server, is_running))?;
                Ok(FileResult::Changed { test, saved })
            }
            FileJob::Commit { revision, files: offered } => {
                files.commit(revision, &offered).map_err(other)?;
                Ok(FileResult::Changed { test: None, saved: None })
            }
            FileJob::Undo { reverts_edits } => {
                let saved = if reverts_edits { files.revert() } else { files.undo() };
                Ok(FileResult::Changed { test: None, saved: saved.map_err(other)? })
            }
        }
    }

    fn scan(&self, runtime: &Handle, server: &Server, earlier: Scanned) -> FileResult {
        let roots = &server.settings.files;
        let named = match earlier.named {
            _ if roots.is_empty() => None,
            Some((stamps, named)) if named.roots == *roots && stamps.are_current() => {
                Some(Ok((stamps, named)))
            }
            _ => Some(self.store.of(server).scan()),
        };

        // A named file may have come to refer to others.
        let evident = match earlier.evident {
            Some((stamps, digests)) if stamps.are_current() => Some((stamps, digests)),
            _ => runtime.block_on(evident::find(server)),
        };

        let result = FileResult::Scanned {
            evident: evident.as_ref().map(|(_, digests)| digests.clone()),
            named: named.as_ref().map(|found| match found {
                Ok((_, named)) => Ok(named.clone()),
                Err(reason) => Err(reason.clone()),
            }),
        };
        let scanned = Scanned { evident, named: named.and_then(Result::ok) };
        self.scanned().insert(server.id.clone(), scanned);
        result
    }
}
