//! Runs the stages of a switch on the other nodes.

use std::fs::File;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use admin_base::ssh::{Login, Options};
use admin_bootstrap::host::{self, Host};
use anyhow::{Context, anyhow, bail, ensure};

use super::files;
use super::findings::{Finding, Report};
use super::program::{LONG, attempt, checked, output};
use super::stack::Stack;
use super::steps::Switch;

const OPTIONS: Options<'_> = Options { connect_timeout: Duration::from_secs(30), ..Options::BATCH };

#[derive(Default)]
pub(super) struct Peers(Vec<Peer>);

/// Another node, with temporary copies of this program and of the package files.
struct Peer {
    name: String,
    login: Login,
    directory: String,
    /// The remote command, without its stage.
    words: Vec<String>,
    timeout: Duration,
}

impl Peers {
    pub(super) fn connect(switch: &Switch) -> anyhow::Result<Peers> {
        let config = files::config()?;
        let own =
            Host::here().find_node(&config).context("this host is not a node in corosync.conf")?;
        let connect = |node| {
            Peer::connect(node, switch).with_context(|| {
                format!(
                    "cannot prepare {} (without --ssh, you can run the command on each node)",
                    host::name(node)
                )
            })
        };
        let others = config.nodes.iter().filter(|node| node.id != own.id);
        others.map(connect).collect::<anyhow::Result<_>>().map(Peers)
    }

    /// Runs a stage on all peers, and `here` at the same time.
    pub(super) fn run(
        &self,
        stage: &str,
        here: impl FnOnce() -> anyhow::Result<Vec<Finding>>,
    ) -> anyhow::Result<Vec<Finding>> {
        std::thread::scope(|scope| {
            let threads: Vec<_> =
                self.0.iter().map(|peer| scope.spawn(|| peer.run(stage))).collect();
            let mut findings = here()?;
            for (thread, peer) in threads.into_iter().zip(&self.0) {
                let result = thread.join().map_err(|_| anyhow!("internal error")).flatten();
                findings.extend(result.with_context(|| format!("on {}", peer.name))?);
            }
            Ok(findings)
        })
    }
}

impl Peer {
    fn connect(node: &membership_conf::Node, switch: &Switch) -> anyhow::Result<Peer> {
        let login = Login::open(&host::reachable_name(node), &OPTIONS)?;
        // Hardened hosts cannot execute programs in /tmp.
        let template = "/var/lib/systole-takeover.";
        let made = output(&mut login.command(&["mktemp", "-d", &format!("{template}XXXXXX")]), "")?;
        let directory = made.lines().rfind(|line| line.starts_with(template));
        let mut peer = Peer {
            name: host::name(node).to_owned(),
            login,
            directory: directory.context("mktemp did not name a directory")?.to_owned(),
            words: Vec::new(),
            timeout: LONG + switch.timeout,
        };
        let program = peer.copy("/proc/self/exe", "systole")?;
        let wait = format!("--wait={}", switch.timeout.as_secs());
        peer.words = vec![program, "takeover".to_owned(), "--json".to_owned(), wait];
        peer.words.extend((switch.target == Stack::Pacemaker).then(|| "--back".to_owned()));
        for source in &switch.packages.sources {
            let there = match Path::new(source).file_name().filter(|_| source.starts_with('/')) {
                Some(name) => peer.copy(source, &name.to_string_lossy())?,
                None => source.clone(),
            };
            peer.words.push(format!("--package={there}"));
        }
        Ok(peer)
    }

    /// Returns the path of the copy.
    fn copy(&self, from: &str, name: &str) -> anyhow::Result<String> {
        let to = format!("{}/{name}", self.directory);
        let file = File::open(from).with_context(|| format!("cannot read {from}"))?;
        let limit = LONG.as_secs().to_string();
        let words = ["timeout", &limit, "sh", "-c", r#"cat >"$0" && chmod 700 "$0""#, &to];
        let done = self
            .login
            .command(&words)
            .stdin(file)
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .and_then(common_fs::bounded::wait_with_output)
            .context("cannot run ssh")?;
        ensure!(
            done.status.success(),
            "cannot write {to}: {}",
            String::from_utf8_lossy(&done.stderr).trim()
        );
        Ok(to)
    }

    fn run(&self, stage: &str) -> anyhow::Result<Vec<Finding>> {
        let words: Vec<&str> =
            self.words.iter().map(String::as_str).chain(["--stage", stage]).collect();
        let mut command = self.login.command(&words);
        let done = attempt(&mut command, "", self.timeout)?;
        for line in done.stderr.lines() {
            let message: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
            if let Some(error) = message["error"].as_str() {
                bail!("{error}");
            }
        }
        let text = checked(&command, done)?;
        // The login shell may print something first.
        let start = text.find("{\n  \"outcome\"").context("the command printed no result")?;
        Ok(serde_json::from_str::<Report>(&text[start..])?.findings)
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        // An unreachable node has been reported already.
        let _ = output(&mut self.login.command(&["rm", "-r", &self.directory]), "");
    }
}
