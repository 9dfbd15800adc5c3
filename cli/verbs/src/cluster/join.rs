//! `systole cluster join`: fetches the configuration and key from a member.

use std::io::IsTerminal;
use std::path::PathBuf;

use admin_bootstrap::files;
use admin_bootstrap::join::fetch_grant;
use admin_bootstrap::service::{REMOTE_UNIT, start_remote};
use admin_ops::settings::CONF;
use anyhow::{Context, ensure};
use clap::Args;
use membership_conf::Node;

use super::service::check_and_start;
use crate::{doctor, note, print_done};

#[derive(Args)]
pub(crate) struct Join {
    /// The token; read from standard input if not given, so that other users cannot see it
    token: Option<String>,
    /// Check this machine, start the daemon and enable it at boot
    #[arg(long, conflicts_with = "config")]
    start: bool,
    /// Replace the files of another cluster; its CIB is moved to a backup directory
    #[arg(long)]
    force: bool,
    /// The file to write; the key is written next to it
    #[arg(long, default_value = CONF)]
    config: PathBuf,
}

pub(super) fn join(verb: &Join, json: bool) -> anyhow::Result<()> {
    let running = crm_ipc::Client::connect().is_ok();
    ensure!(!running, "this node is already in a cluster: its daemon is running");
    ensure_unused()?;
    let shown = verb.config.display();
    ensure!(
        verb.force || !files::belongs_to_a_cluster(&verb.config),
        "{shown} exists, so this node may belong to another cluster; use --force to replace it and \
         the key"
    );
    let token = verb.token.clone().map_or_else(|| read_token(json), Ok)?;
    let (grant, config) = fetch_grant(&token.parse()?, |grant| {
        let key = grant.key.as_deref();
        let Some(conf) = &grant.conf else {
            let key = key.context("the member did not send a key")?;
            return files::write_key(&files::remote_key_file()?, key).map(|()| None);
        };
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

pub(super) fn read_token(json: bool) -> anyhow::Result<String> {
    // Do not prompt in non-interactive JSON mode.
    if !json || std::io::stdin().is_terminal() {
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
