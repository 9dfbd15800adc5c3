//! Connects to the running cluster, as configured by the environment.
//!
//! On a node, root and the cluster user may impersonate the user in `CIB_user`, as `pcsd` does for its
//! logged-in users. That user's groups come from `CIB_user_groups`, or else from the system.
//!
//! With `CIB_port`, tools connect from another host to the node in `CIB_server`, as the user in `CIB_user`
//! with the password in `CIB_passwd`. See Pacemaker Administration, "Connecting from a Remote Machine".

use std::io::IsTerminal;
use std::path::Path;
use std::sync::{Once, OnceLock};

use crm_api::{Login, Request, exit};
use crm_ipc::remote::{Certificates, Server};
use crm_ipc::{Client, Error};

use crate::cib::{env, groups_from_env};
use crate::qdevice;

/// The ring's record that a member has told this node of its abandonment.
pub const ABANDONED: &str = "/var/lib/pacemaker/ring/abandoned";

/// Connects to the cluster.
///
/// # Errors
/// If no daemon is reachable, or it denies the impersonation.
pub fn connect() -> Result<Client, Error> {
    if let Some(port) = env("CIB_port") {
        return connect_remote(&port);
    }
    if env("CIB_server").is_some() {
        static WARNED: Once = Once::new();
        WARNED.call_once(|| {
            errln!("warning: CIB_server has no effect without CIB_port: using the local cluster");
        });
    }
    let mut client = Client::connect().map_err(with_true_remedy)?;
    let Some(user) = env("CIB_user") else { return Ok(client) };
    match client.ask(&Request::ActFor { user, groups: groups_from_env() }) {
        // As in Pacemaker, unprivileged users keep their own identity.
        Err(Error::Failed { code: exit::INSUFFICIENT_PRIVILEGES, reason }) => {
            // Warn only once: some tools reconnect repeatedly.
            static WARNED: Once = Once::new();
            WARNED.call_once(|| errln!("warning: CIB_user has no effect: {reason}"));
        }
        Err(error) => return Err(error),
        Ok(_) => {}
    }
    Ok(client)
}

/// The usual advice, to start the daemon, is wrong on a host that is only a witness, has been abandoned, or has
/// never been set up.
fn with_true_remedy(error: Error) -> Error {
    if !matches!(error, Error::Connect { .. }) {
        return error;
    }

    let reason = if qdevice::is_only_witness(Path::new("/")) {
        "this host is a witness, and not a node of a cluster: run this command on a node. \
         'corosync-qnetd-tool -l' lists the clusters that use this witness"
    } else if Path::new(ABANDONED).exists() {
        "the cluster has abandoned this node, so its daemon does not start. To use the host again, run \
         'systole cluster node add' on a member, and 'systole cluster join --start --force' here"
    } else if is_not_set_up() {
        "cannot reach the cluster daemon, because this host is not part of a cluster yet: create one with \
         'systole cluster setup', join one with 'systole cluster join', or try 'systole demo'"
    } else {
        return error;
    };
    Error::Failed { code: exit::DISCONNECT, reason: reason.to_owned() }
}

/// Whether the host has the files of neither a cluster node nor a remote node. A file that this user may not see may
/// exist, and a daemon with its own socket directory has its files elsewhere.
fn is_not_set_up() -> bool {
    let is_missing = |path| Path::new(path).try_exists().is_ok_and(|exists| !exists);
    env("SYSTOLE_RUN_DIR").is_none()
        && is_missing("/etc/corosync/corosync.conf")
        && is_missing("/etc/pacemaker/authkey")
}

fn wrong(reason: impl Into<String>) -> Error {
    Error::Failed { code: exit::USAGE, reason: reason.into() }
}

fn connect_remote(port: &str) -> Result<Client, Error> {
    let port = port.trim().parse().ok().filter(|port| *port != 0);
    let port = port.ok_or_else(|| wrong("CIB_port is not a valid port number"))?;
    if env("CIB_encrypted").is_some_and(|text| !cib_model::is_true(Some(&text))) {
        return Err(wrong(
            "connections to another host are always encrypted: do not set CIB_encrypted to false",
        ));
    }
    let file = |name: &str| {
        env(name).map(Into::into).ok_or_else(|| {
            wrong(format!(
                "{name} is not set: remote connections require a certificate (CIB_cert_file), its key \
                 (CIB_key_file), and the CA that issued the client and node certificates (CIB_ca_file)"
            ))
        })
    };
    let certificates = Certificates {
        authority: file("CIB_ca_file")?,
        own: file("CIB_cert_file")?,
        key: file("CIB_key_file")?,
        revoked: env("CIB_crl_file").map(Into::into),
    };
    let host = env("CIB_server").unwrap_or_else(|| "localhost".to_owned());
    let user = env("CIB_user").unwrap_or_else(|| "hacluster".to_owned());
    let password = password(&user, &host)?;
    Client::connect_remote(&Server { host, port, certificates }, &Login { user, password })
}

/// The password from the environment or the terminal. Prompts only once, as a tool may connect several times.
fn password(user: &str, host: &str) -> Result<String, Error> {
    static TYPED: OnceLock<String> = OnceLock::new();
    if let Some(password) = env("CIB_passwd").or_else(|| TYPED.get().cloned()) {
        return Ok(password);
    }
    if !std::io::stdin().is_terminal() {
        return Err(wrong(format!(
            "CIB_passwd is not set: set it to the password of {user} on {host}"
        )));
    }
    crate::print::eprint(format_args!("Password for {user} on {host}: "));
    let password =
        read_password().map_err(|error| wrong(format!("cannot read the password: {error}")))?;
    Ok(TYPED.get_or_init(|| password).clone())
}

/// Reads a line from the terminal without showing it.
///
/// # Errors
/// If there is no terminal, or its input ends.
pub fn read_password() -> std::io::Result<String> {
    // A process that has no controlling terminal may still have one as its standard input.
    let mut stderr = std::io::stderr();
    let config = rpassword::ConfigBuilder::new();
    let config = match std::fs::File::open("/dev/tty") {
        Ok(_) => config,
        Err(_) => config.input_file_path("/dev/stdin").output_writer(&mut stderr),
    };
    rpassword::read_password_with_config(config.build())
}
