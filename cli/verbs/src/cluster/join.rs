//! `systole cluster join`: fetches the configuration and key from a member.

use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use admin_bootstrap::join::fetch_probed_grant;
use admin_bootstrap::service::{REMOTE_UNIT, start_remote};
use admin_bootstrap::{files, host, links};
use admin_ops::shared::corosync_conf::CONF;
use admin_ops::writing::trial::probes::{self, Probe};
use anyhow::{Context, ensure};
use clap::Args;
use membership_conf::{Node, parse_named};

use super::destroy;
use super::service::check_and_start;
use crate::{doctor, note, print_done};

#[derive(Args)]
pub(crate) struct Join {
    /// The token; read from standard input if not given, so that other users cannot see it
    token: Option<String>,
    /// Check this machine, start the daemon and enable it at boot
    #[arg(long, conflicts_with = "config")]
    start: bool,
    /// Join even if a resource runs here or fails its probe, and replace the files of another cluster; its CIB is
    /// moved to a backup directory
    #[arg(long)]
    force: bool,
    /// The file to write; the key is written next to it
    #[arg(long, default_value = CONF)]
    config: PathBuf,
}

pub(super) fn join(verb: &Join, json: bool) -> anyhow::Result<()> {
    let shown = verb.config.display();
    let is_running = crm_ipc::Client::connect().is_ok();
    let has_files = files::belongs_to_a_cluster(&verb.config);
    // It is not yet known whether that cluster is an earlier attempt at this one.
    let may_be_unfinished = has_files && verb.config == Path::new(CONF) && destroy::is_unused();
    let ensure_free = || {
        ensure!(
            !is_running,
            "this node is already in a cluster: its daemon is running. 'systole cluster destroy' takes it out"
        );
        ensure!(
            verb.force || !has_files,
            "{shown} exists, so this node may belong to another cluster; use --force to replace it and the key"
        );
        Ok(())
    };
    if !may_be_unfinished {
        ensure_free()?;
    }
    ensure_unused()?;

    let token = verb.token.clone().map_or_else(|| read_token(json), Ok)?;
    let (grant, config) =
        fetch_probed_grant(&token.parse()?, |grant, is_probed, resource_probes| {
            // The resources of a running daemon are its own.
            if !is_running {
                ensure_harmless(resource_probes, verb.force, json)?;
            }

            let key = grant.key.as_deref();
            let Some(conf) = &grant.conf else {
                ensure_free()?;
                let key = key.context("the member did not send a key")?;
                return files::write_key(&files::remote_key_file()?, key).map(|()| None);
            };

            let config = parse_named(CONF, conf)?;
            // Without `--start`, the host may not have its addresses yet.
            let own = if verb.start {
                config.nodes.iter().find(|node| host::name(node) == grant.name)
            } else {
                None
            };
            if let Some(own) = own {
                links::check_addresses(&config, own)?;
            }

            if may_be_unfinished
                && (verb.force || destroy::is_unfinished(&config.totem.cluster_name))
            {
                destroy::leave(json)?;
            } else {
                ensure_free()?;
            }
            if let Some(own) = own {
                let sockets = links::bind(&config, own)?;
                if is_probed {
                    links::await_probes(&sockets)?;
                }
            }
            files::install(&verb.config, conf, key, |text| note(json, text)).map(Some)
        })?;
    let Some(config) = config else { return finish_remote(&grant.name, verb.start, json) };
    let is_own = |node: &&Node| node.name.as_deref() == Some(&grant.name);
    let only_votes = config.nodes.iter().find(is_own).is_some_and(|node| node.votes_only);
    let cluster = config.totem.cluster_name;
    let mut text = format!("This node is configured as {} of cluster {cluster}.", grant.name);
    if !verb.start {
        text += " To start it now and at boot:\n  systole cluster enable\n  systole cluster start";
        if !only_votes {
            text += "\nThen create a fence device for it: systole stonith create --help";
        }
    }
    print_done(json, "configured", &[&grant.name], &text);
    if verb.start { check_and_start(json) } else { Ok(()) }
}

/// Refuses a host on which the cluster's first probes would interrupt a service, or get the host fenced.
fn ensure_harmless(resource_probes: &[Probe], is_forced: bool, json: bool) -> anyhow::Result<()> {
    let mut trial = probes::try_on_this_host(resource_probes);
    if is_forced {
        trial.warnings.append(&mut trial.objections);
    }

    for warning in &trial.warnings {
        crate::warn(json, warning);
    }
    ensure!(
        trial.objections.is_empty(),
        "{}\nThis host was not changed. The token works again while the member still waits; 'systole cluster \
         join --force' joins anyway",
        trial.objections.join("\n")
    );
    Ok(())
}

pub(super) fn read_token(_json: bool) -> anyhow::Result<String> {
    // A setup passes the token through SSH, and would show the prompt among its own output.
    if std::io::stdin().is_terminal() {
        errln!("Token:");
    }
    let mut line = String::new();
    common_fs::bounded::read_line(&mut line).context("cannot read the token")?;
    Ok(line)
}

fn finish_remote(name: &str, starts: bool, json: bool) -> anyhow::Result<()> {
    let text = if starts {
        start_remote(json)?;
        format!("This host is the node {name}, and its daemon is running.")
    } else {
        format!(
            "This host is configured as the node {name}. To start its daemon now and at boot:\n  systemctl \
             enable --now {REMOTE_UNIT}"
        )
    };
    print_done(json, "configured", &[name], &text);
    Ok(())
}

/// Refuses to replace files that another cluster manager is using.
pub(super) fn ensure_unused() -> anyhow::Result<()> {
    let running = doctor::others();
    ensure!(
        running.is_empty(),
        "this host is in another cluster: {} is running. Stop it first, and remove its package or \
         disable its unit",
        running.join(", ")
    );
    Ok(())
}
