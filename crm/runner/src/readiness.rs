//! Tests the requirements of resources on this host, without changing anything.

mod engines;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use cib_model::{AgentMetadata, FEATURE_SET};
use crm_executor::environment::{NATIVE_PROVIDER, ocf_path};
use crm_executor::{Agent, Operation};
use crm_readiness::{CHECK_TIMEOUT, Requirement, Verdict};
use resource_agents_netlink::Netlink;
use tokio::sync::oneshot;

use self::engines::Stores;
use crate::process::kill_on;
use crate::resource::query;
use crate::servers::configuration::Tester;
use crate::{Agents, programs, systemd};

/// Whether an agent has `validate-all`, with the modification time of the file that was asked.
type Validating = BTreeMap<Agent, (Option<SystemTime>, bool)>;

/// Runs readiness checks.
#[derive(Clone)]
pub struct HostChecks {
    agents: Agents,
    validating: Arc<Mutex<Validating>>,
    stores: Stores,
}

impl HostChecks {
    pub fn new(agents: Agents) -> HostChecks {
        HostChecks { agents, validating: Arc::default(), stores: Stores::default() }
    }

    /// Blocks on file system access, so it needs a thread of its own.
    pub async fn check(
        &self,
        requirement: Requirement,
        mut kill: oneshot::Receiver<()>,
    ) -> Verdict {
        match requirement {
            Requirement::Remote { node, .. } => {
                Verdict::Unknown(format!("this host is not connected to {node}"))
            }
            Requirement::Agent(agent) => tokio::select! {
                verdict = installed(&agent) => verdict,
                _ = kill => cancelled(),
            },
            Requirement::Unit { name, provided } => tokio::select! {
                verdict = unit_needs(&name, &provided) => match verdict {
                    Verdict::Passed => unit_test(&name, &provided, kill).await,
                    verdict => verdict,
                },
                _ = &mut kill => cancelled(),
            },
            Requirement::Address(ip) if crm_host::lacks_address(ip) => Verdict::Failed(format!(
                "it publishes a port on {ip}, which the node does not have"
            )),
            Requirement::Address(_) => Verdict::Passed,
            // Without any of the programs, the agent's validation knows where else the server may be.
            Requirement::SyntaxTest { programs, arguments } => {
                match Tester::new(&programs, &arguments) {
                    Some(tester) => tester.run(kill).await,
                    None => Verdict::Passed,
                }
            }
            Requirement::Program(path) => file(Path::new(&path), true),
            Requirement::Path(path) => file(Path::new(&path), false),
            Requirement::Interface(name) => interface(&name),
            Requirement::Image { runtime, image, may_pull } => {
                engines::has_image(&runtime, &image, may_pull, kill).await
            }
            Requirement::Engine(runtime) => engines::answers(&runtime, kill).await,
            Requirement::NoCompose { runtime, applications } => {
                engines::lacks_compose(&runtime, &applications, kill).await
            }
            Requirement::NoOutsider { runtime, networks, own } => {
                engines::lacks_outsiders(&runtime, &networks, &own, kill).await
            }
            Requirement::EngineStore(runtime) => self.stores.has_room(&runtime, kill).await,
            Requirement::Valid { agent, resource, params } => {
                self.validate(Operation { params, ..query(agent, resource, "validate-all") }, kill)
                    .await
            }
        }
    }

    async fn validate(&self, mut operation: Operation, mut kill: oneshot::Receiver<()>) -> Verdict {
        let agent = operation.agent.clone();
        if let Some(flaw) = agent.flaw() {
            return Verdict::Failed(flaw);
        }
        match kill_on(&mut kill, |kill| self.validates(&agent, kill)).await {
            (_, Some(_)) => return cancelled(),
            (Ok(true), _) => {}
            (Ok(false), _) => {
                return Verdict::Unknown(format!("{agent} has no action validate-all"));
            }
            (Err(reason), _) => return Verdict::Unknown(reason),
        }
        let timeout = CHECK_TIMEOUT.as_millis().to_string();
        // OCF 1.1: at level 10, an agent also validates the host.
        let added = [
            ("OCF_CHECK_LEVEL", "10"),
            ("CRM_meta_timeout", &timeout),
            ("crm_feature_set", FEATURE_SET),
        ];
        operation.params.extend(added.map(|(name, value)| (name.to_owned(), value.to_owned())));
        Verdict::of_validation(&agent, &self.agents.run_query(operation, kill).await)
    }

    async fn validates(&self, agent: &Agent, kill: oneshot::Receiver<()>) -> Result<bool, String> {
        let provider = agent.provider.as_deref().unwrap_or_default();
        if provider == NATIVE_PROVIDER {
            return Ok(true);
        }
        let cache = || self.validating.lock().unwrap_or_else(PoisonError::into_inner);
        let modified = ocf_path(provider, &agent.name).metadata().and_then(|m| m.modified()).ok();
        let cached = cache().get(agent).copied();
        if let Some((_, validates)) = cached.filter(|(at, _)| *at == modified) {
            return Ok(validates);
        }
        let operation = query(agent.clone(), agent.name.clone(), "meta-data");
        let metadata = AgentMetadata::parse(&self.agents.run_query(operation, kill).await.output);
        let metadata = metadata.map_err(|_| format!("{agent} has no usable metadata"))?;
        let validates = metadata.actions.iter().any(|action| action.name == "validate-all");
        cache().insert(agent.clone(), (modified, validates));
        Ok(validates)
    }
}

fn cancelled() -> Verdict {
    Verdict::Unknown("the check was cancelled".to_owned())
}

async fn installed(agent: &Agent) -> Verdict {
    if let Some(flaw) = agent.flaw() {
        return Verdict::Failed(flaw);
    }
    let script = Path::new("/etc/init.d").join(&agent.name);
    match (agent.class.as_str(), agent.provider.as_deref().unwrap_or_default()) {
        ("ocf", NATIVE_PROVIDER) => Verdict::Passed,
        ("ocf", provider) => file(&ocf_path(provider, &agent.name), true),
        ("lsb", _) => file(&script, true),
        ("service", _) if script.exists() => file(&script, true),
        ("service" | "systemd", _) => match systemd::start_obstacle(&agent.name).await {
            Ok(obstacle) => obstacle.map_or(Verdict::Passed, Verdict::Failed),
            Err(error) => Verdict::Unknown(format!("cannot query systemd: {error}")),
        },
        (class, _) => Verdict::Failed(format!("agents of class '{class}' are not supported")),
    }
}

/// A lack that no mount can explain outranks one that a mount might.
async fn unit_needs(name: &str, provided: &[String]) -> Verdict {
    let mut findings = match systemd::needs::examine(name).await {
        Ok(findings) => findings,
        Err(error) => return Verdict::Unknown(format!("cannot query systemd: {error}")),
    };
    findings.provided.extend(provided.iter().map(PathBuf::from));

    let may_appear = |path: &Path| {
        findings.provided.iter().any(|directory| path.starts_with(directory))
            || link_to_nothing(path).is_some()
    };
    let mut verdict = Verdict::Passed;
    for lack in &findings.lacks {
        if !lack.path.as_deref().is_some_and(may_appear) {
            return Verdict::Failed(lack.reason.clone());
        }
        if verdict == Verdict::Passed {
            verdict = Verdict::Unknown(format!("{}, but may appear in a failover", lack.reason));
        }
    }
    verdict
}

/// Runs the test of a unit's configuration, if its server has one.
async fn unit_test(name: &str, provided: &[String], kill: oneshot::Receiver<()>) -> Verdict {
    let verdict = match Tester::of_unit(name).await {
        Ok(Some(tester)) => tester.run(kill).await,
        Ok(None) => Verdict::Passed,
        Err(error) => Verdict::Unknown(format!("cannot query systemd: {error}")),
    };

    let is_mount = |directory: &String| !matches!(directory.as_str(), "/run" | "/var/run" | "/dev");
    match verdict {
        Verdict::Failed(reason) if provided.iter().any(is_mount) => {
            Verdict::Unknown(format!("its files may be complete only after a failover: {reason}"))
        }
        verdict => verdict,
    }
}

/// A symbolic link in a path whose target is missing or empty. It may lead to storage that is mounted during a
/// failover.
fn link_to_nothing(path: &Path) -> Option<&Path> {
    let is_empty = |dir: &Path| !dir.read_dir().is_ok_and(|mut all| all.next().is_some());
    path.ancestors().find(|part| part.is_symlink() && !part.is_file() && is_empty(part))
}

fn file(path: &Path, is_program: bool) -> Verdict {
    let shown = path.display();
    match path.metadata() {
        Ok(_) if is_program => programs::flaw(path).map_or(Verdict::Passed, Verdict::Failed),
        Ok(_) => Verdict::Passed,
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            match link_to_nothing(path) {
                Some(link) => Verdict::Unknown(format!(
                    "the target of the symbolic link {} is missing or empty",
                    link.display()
                )),
                None => Verdict::Failed(format!("{shown} does not exist")),
            }
        }
        Err(error) => Verdict::Unknown(format!("cannot access {shown}: {error}")),
    }
}

fn interface(name: &str) -> Verdict {
    let links = match Netlink::open().and_then(|mut netlink| netlink.links()) {
        Ok(links) => links,
        Err(error) => return Verdict::Unknown(format!("cannot list the interfaces: {error}")),
    };
    match links.iter().find(|link| link.is_named(name)) {
        None => Verdict::Failed(format!("interface {name} does not exist")),
        // IPaddr2 brings the interface up when it starts.
        Some(link) if !link.up => Verdict::Unknown(format!("interface {name} is down")),
        Some(link) if !link.carrier => Verdict::Failed(format!("{name} has no carrier")),
        Some(link) => match link.dead_uplink(&links) {
            Some(uplink) => {
                Verdict::Failed(format!("{}, the uplink of {name}, does not work", uplink.name))
            }
            None => Verdict::Passed,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_program_fails_unless_it_is_behind_a_link_to_unmounted_storage() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        std::fs::write(at("text"), "").unwrap();
        std::fs::create_dir(at("mount")).unwrap();
        std::os::unix::fs::symlink(at("mount"), at("data")).unwrap();
        std::os::unix::fs::symlink(at("mount/app"), at("app")).unwrap();
        assert_eq!(file(Path::new("/bin/sh"), true), Verdict::Passed);
        assert_eq!(file(&at("text"), false), Verdict::Passed);
        for name in ["text", "mount", "missing", "text/below"] {
            assert!(matches!(file(&at(name), true), Verdict::Failed(_)), "{name}");
        }
        for name in ["app", "data/app"] {
            assert!(matches!(file(&at(name), true), Verdict::Unknown(_)), "{name}");
        }
    }
}
