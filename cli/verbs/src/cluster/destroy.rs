//! `systole cluster destroy`: undoes a setup.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use admin_base::client::ABANDONED;
use admin_base::ssh::{self, Login};
use admin_bootstrap::host::{self, Host};
use admin_bootstrap::{files, service};
use admin_ops::shared::corosync_conf::CONF;
use admin_ops::shared::edit::refusal;
use anyhow::{Context, ensure};
use cib_xml::Doc;
use clap::Args;
use crm_api::{Request, exit};
use membership_base::NodeId;

use super::stop;
use crate::cib::read_cib;
use crate::session::Session;
use crate::{note, print_done};

/// Longer than the default of `shutdown-escalation`.
const STOP_TIMEOUT: Duration = Duration::from_secs(1800);

#[derive(Args)]
pub(crate) struct Destroy {
    /// Stop the whole cluster, and also do so on the other nodes, by logging in to them with ssh
    #[arg(long)]
    ssh: bool,
    /// Do so although the cluster has resources. They are stopped, and their data stays
    #[arg(long)]
    force: bool,
}

pub(super) fn run(verb: &Destroy, json: bool) -> anyhow::Result<()> {
    let name = files::local_node_name();
    if !files::belongs_to_a_cluster(Path::new(CONF)) && crm_ipc::Client::connect().is_err() {
        print_done(json, "unchanged", &[&name], "This host is in no cluster.");
        return Ok(());
    }
    if verb.ssh && Path::new(ABANDONED).exists() {
        let reason = "the cluster has abandoned this node and runs without it, so --ssh would destroy that cluster. \
                      Leave --ssh out to clean up only this host, or run the command on a member";
        return Err(refusal(exit::UNSAFE, reason));
    }
    if !verb.force {
        let resources = resources()?;
        if let Some(first) = resources.first() {
            let reason = format!(
                "the cluster has resources, such as {first}; use --force to stop them and destroy it anyway. To take out \
                 only this node, run 'systole cluster node remove' on another"
            );
            return Err(refusal(exit::UNSAFE, reason));
        }
    }

    let witness = files::read(Path::new(CONF)).ok().and_then(|(_, config)| config.quorum.device);
    let mut others = other_nodes();
    let mut stopped = Vec::new();
    if verb.ssh {
        ssh::ensure_installed()?;
        for other in &mut others {
            other.log_in(json);
        }
        others.retain(|other| !has_joined_another_cluster(other, json));
        stopped = stop_everywhere(&others, verb.force, json)?;
    }

    let mut left = Vec::new();
    for other in others {
        if destroy_on(&other, verb.force, json) {
            continue;
        }
        let OtherNode { id, host, .. } = other;
        if stopped.contains(&id) {
            note(
                json,
                &format!(
                    "{host} was a member until now. If a resource failed to stop there, it has been fenced."
                ),
            );
        }
        left.push(host);
    }
    leave(json)?;

    let mut text = "This host is no longer in a cluster.".to_owned();
    if !left.is_empty() {
        text += &format!(" Run the same command on {}, if it was set up there.", left.join(", "));
    }
    if let Some(witness) = witness {
        text += &format!(
            " The witness on {} keeps running; unless another cluster uses it, run 'systemctl disable --now \
             systole-witness' there.",
            witness.host
        );
    }
    print_done(json, "destroyed", &[&name], &text);
    ensure!(!verb.ssh || left.is_empty(), "it could not be done with ssh on {}", left.join(", "));
    Ok(())
}

struct OtherNode {
    id: NodeId,
    host: String,
    /// `None` without `--ssh`, and if the login has failed.
    login: Option<Login>,
}

impl OtherNode {
    fn log_in(&mut self, json: bool) {
        progress!(json, "Logging in to {}.", self.host);
        match Login::open(&self.host, &ssh::Options::INTERACTIVE) {
            Ok(login) => self.login = Some(login),
            Err(error) => crate::warn(json, &error.to_string()),
        }
    }
}

fn other_nodes() -> Vec<OtherNode> {
    let Ok((_, config)) = files::read(Path::new(CONF)) else { return Vec::new() };
    let own = Host::here().find_node(&config).map(|node| node.id);
    let others = config.nodes.iter().filter(|node| Some(node.id) != own);
    others
        .map(|node| OtherNode { id: node.id, host: host::reachable_name(node), login: None })
        .collect()
}

/// Whether a host that this node lists has been set up anew since. This node's configuration may be outdated, and the
/// other cluster is not ours to destroy.
fn has_joined_another_cluster(other: &OtherNode, json: bool) -> bool {
    let Ok((_, own)) = files::read(Path::new(CONF)) else { return false };

    // A host that cannot be asked is reported when the destruction fails there.
    let OtherNode { host, login: Some(login), .. } = other else { return false };
    let Ok(output) = login.command(&["cat", CONF]).output() else {
        return false;
    };
    let Ok(theirs) = membership_conf::parse(&String::from_utf8_lossy(&output.stdout)) else {
        return false;
    };

    let name = theirs.totem.cluster_name;
    let is_another = name != own.totem.cluster_name;
    if is_another {
        progress!(json, "{host} belongs to the cluster {name} now, and is left as it is.");
    }
    is_another
}

/// Stops the members of each partition together. If they left one by one, their resources would fail over, and the
/// last one would lose quorum while it runs them all. Returns the members of this node's partition.
fn stop_everywhere(
    others: &[OtherNode],
    is_forced: bool,
    json: bool,
) -> anyhow::Result<Vec<NodeId>> {
    let stopped = stop_own_partition(json)?;

    // Another partition may have resources of which this node does not know. Its nodes then refuse the destruction.
    if !is_forced {
        return Ok(stopped);
    }

    for OtherNode { id, host, login } in others {
        if let Some(login) = login
            && !stopped.contains(id)
        {
            // This fails where no daemon runs. Any other cause also fails the destruction there, which reports it.
            progress!(json, "Stopping the cluster on {host}, if it runs there.");
            let mut stop = login.command(&["systole", "cluster", "stop", "--all", "--force"]);
            let _ = stop.stdout(Stdio::null()).stderr(Stdio::null()).status();
        }
    }
    Ok(stopped)
}

/// Returns the nodes that have been told to stop.
fn stop_own_partition(json: bool) -> anyhow::Result<Vec<NodeId>> {
    let Ok(mut session) = Session::connect(json) else { return Ok(Vec::new()) };
    let Ok(info) = session.info() else { return Ok(Vec::new()) };
    admin_ops::operate::objections::ensure_none_outlast_the_stop(&mut session)?;

    let has_stopped = stop::try_to_stop_all(&mut session, STOP_TIMEOUT).context(
        "the cluster has not stopped, and nothing was removed; repeat the command once it has",
    )?;
    if !has_stopped {
        return Ok(Vec::new());
    }

    let members = info.nodes.into_iter().filter(|(.., is_member)| *is_member);
    Ok(members.map(|(id, ..)| id).collect())
}

fn destroy_on(other: &OtherNode, is_forced: bool, json: bool) -> bool {
    let Some(login) = &other.login else { return false };
    progress!(json, "Taking {} out of the cluster.", other.host);

    let mut words = vec!["systole", "cluster", "destroy"];
    if is_forced {
        words.push("--force");
    }
    login.command(&words).stdout(Stdio::null()).status().is_ok_and(|status| status.success())
}

/// The resources of this host's cluster, apart from its fence devices.
fn resources() -> anyhow::Result<Vec<String>> {
    let stored = files::stored_cib();
    let cib: Doc = match Session::connect(false) {
        Ok(mut session) => session
            .cib()
            .context("cannot tell whether the cluster has resources; --force skips this")?,
        Err(_) if stored.exists() => read_cib(&stored)?,
        Err(_) => return Ok(Vec::new()),
    };

    let all = admin_ops::configure::resource::resources(&cib)
        .into_iter()
        .flat_map(cib_xml::Node::children);
    let services = all.filter(|resource| resource.attr("class") != Some("stonith"));
    Ok(services.filter_map(|resource| resource.attr("id")).map(str::to_owned).collect())
}

/// Whether this host has only an earlier attempt at a cluster of this name, which nothing depends on yet.
pub(super) fn is_unfinished(cluster: &str) -> bool {
    let has_name =
        files::read(Path::new(CONF)).is_ok_and(|(_, config)| config.totem.cluster_name == cluster);
    has_name && is_unused()
}

pub(super) fn is_unused() -> bool {
    resources().is_ok_and(|all| all.is_empty())
}

/// Stops the daemon, and sets the cluster's files aside.
pub(super) fn leave(json: bool) -> anyhow::Result<()> {
    if service::has_systemd() {
        service::stop_for_good()?;
    }
    if let Ok(mut session) = Session::connect(json) {
        // After a stop of the whole cluster, the daemon may exit before it answers.
        if let Err(error) = session.ask(Request::Shutdown)
            && crm_ipc::Client::connect().is_ok()
        {
            return Err(error);
        }
        let until = Instant::now() + STOP_TIMEOUT;
        while crm_ipc::Client::connect().is_ok() {
            ensure!(Instant::now() < until, "the daemon has not stopped; see 'systole status'");
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    if let Some(directory) = files::uninstall()? {
        progress!(json, "The CIB is kept in {}.", directory.display());
    }
    Ok(())
}
