//! Reports the link faults and stray copies of virtual IP addresses on a remote node, and the end dates of its
//! certificates.
//!
//! A remote node has no CIB, so a thread acts as a local tool: it polls the configuration's version, and reconciles
//! this node's attributes with the watcher's findings.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::thread;
use std::time::Duration;

use anyhow::{Context, bail};
use cib_store::{Operation, Target};
use cib_xml::Doc;
use crm_api::{Request, Response};
use crm_ipc::Client;
use crm_logging::panics;
use crm_node::Observed;
use resource_agents_agents::{Findings, Watcher};

use crate::addresses::{attributes, configured, warn_unwatched, watch};
use crate::expiries::{self, RemoteCertificates};

const POLL: Duration = Duration::from_secs(2);
/// The watcher blocks while so many findings are waiting.
const WAITING_MAX: usize = 64;

/// Starts the threads. `socket` is this daemon's, and `node` its name in the cluster.
pub(super) fn start(
    socket: PathBuf,
    node: String,
    certificates: RemoteCertificates,
) -> std::io::Result<()> {
    let (sender, findings) = sync_channel(WAITING_MAX);
    let watcher = watch(move |found| drop(sender.send(found)))?;
    let reporter = Reporter { node, watcher, certificates, version: None, observed: Vec::new() };
    let work = move || {
        if let Err(panic) = panics::contain(|| reporter.run(&socket, &findings)) {
            warn_unwatched(&panic);
        }
    };
    thread::Builder::new().name("systole-report".to_owned()).spawn(work).map(drop)
}

struct Reporter {
    node: String,
    watcher: Watcher,
    certificates: RemoteCertificates,
    /// The `admin_epoch` and `epoch` of the watcher's configuration.
    version: Option<[Option<String>; 2]>,
    /// Empty until the watcher has looked.
    observed: Vec<Observed>,
}

impl Reporter {
    fn run(mut self, socket: &Path, findings: &Receiver<Findings>) {
        let mut was_working = true;
        loop {
            let result = self.round(socket);
            if was_working && let Err(error) = &result {
                warn_unwatched(&format!("{error:#}; retrying"));
            }
            was_working = result.is_ok();

            match findings.recv_timeout(POLL) {
                Ok(first) => {
                    let latest = findings.try_iter().last().unwrap_or(first);
                    self.observed = attributes(&latest);
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    fn round(&mut self, socket: &Path) -> anyhow::Result<()> {
        let mut client = Client::connect_to(socket)?;
        self.publish(&mut client).context("cannot set node attributes")?;
        self.configure(&mut client).context("cannot read the configuration")
    }

    fn publish(&self, client: &mut Client) -> anyhow::Result<()> {
        let dates = expiries::observed(&self.certificates.read());
        if self.observed.is_empty() && dates.values.is_empty() {
            return Ok(());
        }
        let query = Request::QueryAttributes { name: None, node: Some(self.node.clone()) };
        let Response::Attributes(all) = client.ask(&query)? else { bail!("unexpected response") };

        let own: BTreeMap<&str, &str> =
            all.iter().map(|(name, _, value)| (&**name, &**value)).collect();
        let observed = self.observed.iter().chain([&dates]);
        let updates = Vec::from_iter(observed.flat_map(|one| one.updates(&self.node, &own)));
        if !updates.is_empty() {
            client.ask(&Request::UpdateAttributes(updates))?;
        }
        Ok(())
    }

    fn configure(&mut self, client: &mut Client) -> anyhow::Result<()> {
        let root = Operation::Query { target: Target::Whole, no_children: true, paths: false };
        let root = Doc::parse(&query(client, root)?)?;
        let version =
            ["admin_epoch", "epoch"].map(|name| root.root().attr(name).map(str::to_owned));
        if self.version.as_ref() == Some(&version) {
            return Ok(());
        }

        let target = Target::Section("configuration".to_owned());
        let configuration =
            query(client, Operation::Query { target, no_children: false, paths: false })?;
        let cib = Arc::new(Doc::parse(&format!("<cib>{configuration}</cib>"))?);
        let read = |cib: &Arc<Doc>, now| Arc::new(cib_model::Model::from_doc(cib, now));
        self.watcher.configure(configured(&cib, read, &self.node));
        self.version = Some(version);
        Ok(())
    }
}

fn query(client: &mut Client, operation: Operation) -> anyhow::Result<String> {
    match client.ask(&Request::Cib { operation, force: false })? {
        Response::Cib(Some(xml)) => Ok(xml),
        _ => bail!("unexpected response"),
    }
}
