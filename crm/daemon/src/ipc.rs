//! The socket for tools. Peers are identified by their socket credentials.
//!
//! Root, the cluster user and members of the cluster group are served; all others get an error and are
//! disconnected before anything is read. Per-user connection limits and timeouts on requests and replies keep
//! any client from blocking others.

mod account;
mod connection;
pub(crate) mod fair_queue;
mod login;
mod pam;
mod peer;
mod remote;
mod requests;
mod slots;

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use crm_runner::fs::if_exists;
use crm_runner::tasks;
use tokio::net::UnixListener;

pub(crate) use connection::IpcContext;
pub use pam::{CHECK_PASSWORD, check_password};
pub(crate) use peer::is_trusted;
pub(crate) use remote::Remote;
pub(crate) use requests::{ClientRequest, Requests, failed, reply};

/// Listens on `path`, and later on a port as well. Passwords are checked by this PAM service.
pub(crate) fn listen(path: &Path, pam_service: &str) -> anyhow::Result<(Requests, Remote)> {
    if_exists(std::fs::remove_file(path))
        .with_context(|| format!("cannot replace {}", path.display()))?;
    let listener =
        UnixListener::bind(path).with_context(|| format!("cannot listen on {}", path.display()))?;
    // Any user may connect, so that rejected users get an error message.
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o666))
        .with_context(|| format!("cannot make {} accessible to users", path.display()))?;
    let (ipc_context, requests) = IpcContext::new(pam_service);
    let ipc_context = Arc::new(ipc_context);
    let looks_up = Arc::clone(&ipc_context);
    let remote = Remote::new(Arc::clone(&ipc_context));
    tasks::spawn(async move {
        let user = peer::cluster_user().await;
        // This is the only writer.
        let _ = looks_up.cluster.set(user);
    });
    tasks::spawn(async move {
        loop {
            let Ok((stream, _)) = listener.accept().await else {
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            };
            // The peer may have disconnected already.
            if let Ok(credentials) = stream.peer_cred() {
                ipc_context.accept(stream, credentials);
            }
        }
    });
    Ok((requests, remote))
}
