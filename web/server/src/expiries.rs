//! Publishes the end dates of the server's certificate and of its tokens as node attributes, for the health.
//!
//! The daemon removes them when the connection that has set them ends, so that stays open while the server runs.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use admin_base::dates::Date;
use admin_ops::Cluster;
use anyhow::bail;
use crm_api::{Request, Response};
use crm_attributes::{Change, Update};
use crm_ipc::Client;
use crm_service::expiry::{Expiry, Kind, OF_WEB_SERVER};

use crate::access::Access;
use crate::consoles::{self, Consoles, Own};

/// A renewal or a revocation ends its problem within this time.
const POLL: Duration = Duration::from_secs(5);
/// Only the tokens that end first are published, because each one takes room in the CIB.
const TOKENS_MAX: usize = 20;

/// Uses a thread, because the daemon and the disk may hang. The addresses of the consoles share its connection.
pub(crate) fn publish(
    certificate: Option<PathBuf>,
    access: Arc<Access>,
    consoles: Consoles,
    own: Option<Own>,
) -> std::io::Result<()> {
    let poll = move || {
        let mut connection = None;
        loop {
            let mut all = access.tokens.expiries(Date::now().epoch());
            all.truncate(TOKENS_MAX);
            if let Some(file) = &certificate
                && let Some(validity) = common_tls::validity::of_chain(file)
            {
                all.push(Expiry::of_certificate(Kind::WebCertificate, file.display(), validity));
            }

            match reconcile(connection.take(), &all) {
                Ok(open) => connection = Some(open),
                Err(error) => tracing::debug!("cannot publish the end dates: {error:#}"),
            }
            if let Some(cluster) = &mut connection
                && let Err(error) = consoles.exchange(cluster, own)
            {
                tracing::debug!("cannot exchange the addresses of the consoles: {error:#}");
            }
            std::thread::sleep(POLL);
        }
    };
    std::thread::Builder::new().name("expiries".to_owned()).spawn(poll).map(drop)
}

/// Returns the connection, for the next time.
fn reconcile(connection: Option<Cluster>, all: &[Expiry]) -> anyhow::Result<Cluster> {
    let is_new = connection.is_none();
    let mut cluster = match connection {
        Some(cluster) => cluster,
        None => Cluster::over(Client::connect()?),
    };
    let node = cluster.info()?.name;
    let query = Request::QueryAttributes { name: None, node: Some(node.clone()) };
    let Response::Attributes(present) = cluster.ask(query)? else {
        bail!("unexpected response from the daemon");
    };

    // A new connection sets all values again, because the daemon removes only what a connection has set.
    let known = |value: String| if is_new { String::new() } else { value };
    let present = present.into_iter().map(|(name, _, value)| (name, known(value))).collect();
    let updates = updates(&node, all, &present);
    if !updates.is_empty() {
        cluster.ask(Request::UpdateAttributes(updates))?;
    }
    Ok(cluster)
}

/// The updates after which `node`, whose attributes are `present`, reports exactly these dates.
fn updates(node: &str, all: &[Expiry], present: &BTreeMap<String, String>) -> Vec<Update> {
    let wanted = Expiry::attributes(all);

    let mut updates = Vec::new();
    for name in present.keys() {
        if name
            .strip_prefix(OF_WEB_SERVER)
            .is_some_and(|id| id != consoles::ID && !wanted.contains_key(id))
        {
            updates.push(Update::new(node, name, Change::Delete));
        }
    }
    for (id, value) in &wanted {
        let name = format!("{OF_WEB_SERVER}{id}");
        if present.get(&name) != Some(value) {
            updates.push(Update::set(node, &name, value));
        }
    }
    updates
}
