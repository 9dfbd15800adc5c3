//! The agents installed on this machine, and their metadata.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::devices;

const OCF_ROOT: &str = "/usr/lib/ocf";
/// The provider whose agents are built in, and those agents, which are used if no file has the same
/// name.
const NATIVE_PROVIDER: &str = "systole";
const NATIVE: [&str; 6] = ["container", "dummy", "postgresql", "process", "stateful", "vip"];
/// Directory of init scripts.
const INIT: &str = "/etc/init.d";
/// systemd's unit search path (`systemd.unit(5)`).
const UNITS: [&str; 5] = [
    "/etc/systemd/system",
    "/run/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
];
/// Timeout and size limit for an agent's metadata.
const METADATA_TIMEOUT: Duration = Duration::from_secs(10);
const TEXT_MAX: u64 = 1 << 20;

/// A qualified agent name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Agent {
    /// `ocf`, `systemd`, `stonith`, `lsb` or `service`.
    pub class: String,
    /// The provider, for `ocf`.
    pub provider: Option<String>,
    pub name: String,
}

impl std::fmt::Display for Agent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.provider {
            Some(provider) => write!(f, "{}:{provider}:{}", self.class, self.name),
            None => write!(f, "{}:{}", self.class, self.name),
        }
    }
}

/// The built-in agents, each with its own metadata, since an installed agent may have the same name.
///
/// # Errors
/// If this program cannot be executed.
pub fn built_in() -> std::io::Result<Vec<(Agent, String)>> {
    let ocf = NATIVE.map(|name| ("ocf", name, vec!["agent", name, "meta-data"]));
    let is_ours = |name: &&str| name.starts_with("fence_systole_") || *name == "fence_watchdog";
    let fence = crm_fencer::BUILT_IN.into_iter().filter(is_ours);
    let fence = fence.map(|name| ("stonith", name, vec![name, "-o", "metadata"]));
    let told = ocf.into_iter().chain(fence).map(|(class, name, words)| {
        let provider = (class == "ocf").then(|| NATIVE_PROVIDER.to_owned());
        let agent = Agent { class: class.to_owned(), provider, name: name.to_owned() };
        Ok((agent, ask(Command::new("/proc/self/exe").args(words))?))
    });
    told.collect()
}

/// The agent `ocf:pacemaker:remote` is built into the daemon, so this metadata is built in as well.
const REMOTE: &str = include_str!("agents/remote.xml");

fn names_in(dir: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
    names.filter(|name| !name.starts_with('.')).collect()
}

fn sorted(mut names: Vec<String>) -> Vec<String> {
    names.sort();
    names.dedup();
    names
}

/// Providers of OCF agents.
pub fn providers() -> Vec<String> {
    let mut names = names_in(&Path::new(OCF_ROOT).join("resource.d"));
    names.extend([NATIVE_PROVIDER, "pacemaker"].map(str::to_owned));
    sorted(names)
}

/// Names of the OCF agents of a provider.
pub fn ocf(provider: &str) -> Vec<String> {
    let mut names = match is_plain(provider) {
        true => names_in(&Path::new(OCF_ROOT).join("resource.d").join(provider)),
        false => Vec::new(),
    };
    if provider == NATIVE_PROVIDER {
        names.extend(NATIVE.map(str::to_owned));
    }
    if provider == "pacemaker" {
        names.push("remote".to_owned());
    }
    sorted(names)
}

/// Names of the agents of a class other than `ocf`.
pub fn other(class: &str) -> Vec<String> {
    let names = match class {
        "lsb" => names_in(Path::new(INIT)),
        "stonith" => devices::installed(),
        "systemd" => UNITS
            .iter()
            .flat_map(|dir| names_in(Path::new(dir)))
            .filter_map(|name| name.strip_suffix(".service").map(str::to_owned))
            .collect(),
        "service" => [other("lsb"), other("systemd")].concat(),
        _ => Vec::new(),
    };
    sorted(names)
}

/// All agents except those of systemd and init, which include every service of the machine.
pub fn all() -> Vec<Agent> {
    ["ocf", "stonith"].into_iter().filter_map(of).flatten().collect()
}

/// The agents of a class or provider (`ocf:PROVIDER`); `None` for an unknown class.
pub fn of(spec: &str) -> Option<Vec<Agent>> {
    let named = |class: &str, provider: Option<&str>, names: Vec<String>| {
        let agent =
            |name| Agent { class: class.to_owned(), provider: provider.map(str::to_owned), name };
        names.into_iter().map(agent).collect::<Vec<Agent>>()
    };
    match spec.split_once(':') {
        Some(("ocf", provider)) => Some(named("ocf", Some(provider), ocf(provider))),
        None if spec == "ocf" => {
            Some(providers().iter().flat_map(|p| named("ocf", Some(p), ocf(p))).collect())
        }
        None if matches!(spec, "lsb" | "stonith" | "systemd" | "service") => {
            Some(named(spec, None, other(spec)))
        }
        _ => None,
    }
}

/// Whether this is a valid file name in an agent directory.
fn is_plain(name: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric() || "_.-+".contains(c);
    !name.is_empty() && !name.starts_with('.') && name.chars().all(plain)
}

impl Agent {
    /// Whether the agent can be run on this machine.
    pub fn is_installed(&self) -> bool {
        let provider = self.provider.as_deref().unwrap_or_default();
        match self.class.as_str() {
            "ocf" => is_plain(&self.name) && ocf(provider).contains(&self.name),
            "stonith" | "lsb" => other(&self.class).contains(&self.name),
            "systemd" => self.unit_file().is_some(),
            "service" => other("lsb").contains(&self.name) || self.unit_file().is_some(),
            _ => false,
        }
    }

    /// The agent's systemd unit file.
    fn unit_file(&self) -> Option<PathBuf> {
        let name = cib_model::unit_name(&self.name);
        // An instance uses the file of its template.
        let template = name.split_once('@').and_then(|(stem, rest)| {
            rest.rsplit_once('.').map(|(_, suffix)| format!("{stem}@.{suffix}"))
        });
        let names = [Some(name), template].into_iter().flatten();
        let mut files = names
            .filter(|name| !name.contains('/'))
            .flat_map(|name| UNITS.map(|dir| Path::new(dir).join(&name)));
        files.find(|file| file.exists())
    }

    /// The metadata of any agent. For units and init scripts it is synthesized from their descriptions,
    /// because `pcs` and `crm` reject agents without metadata.
    ///
    /// # Errors
    /// As [`Agent::metadata`].
    pub fn any_metadata(&self) -> Result<String, String> {
        let is_script = || other("lsb").contains(&self.name);
        match self.class.as_str() {
            "lsb" => init_script_metadata(&self.name),
            "service" if is_script() => init_script_metadata(&self.name),
            "service" | "systemd" => {
                let unit = cib_model::unit_name(&self.name);
                let missing = || format!("systemd unit {unit} does not exist on this host");
                let file = self.unit_file().ok_or_else(missing)?;
                let text =
                    std::fs::read(&file).map_err(|error| format!("{}: {error}", file.display()))?;
                Ok(unit_metadata(&self.name, &unit, &String::from_utf8_lossy(&text)))
            }
            _ => self.metadata(),
        }
    }

    /// The metadata that the agent prints; units and init scripts print none.
    ///
    /// # Errors
    /// If the agent cannot be executed, times out, or prints nothing.
    pub fn metadata(&self) -> Result<String, String> {
        if self.to_string() == "ocf:pacemaker:remote" {
            return Ok(REMOTE.to_owned());
        }
        let failed = |why: &dyn std::fmt::Display| format!("{self} has no usable metadata: {why}");
        let mut command = match (self.class.as_str(), self.provider.as_deref()) {
            ("ocf", Some(provider)) if is_plain(provider) && is_plain(&self.name) => {
                self.ocf_command(provider, "meta-data")
            }
            ("stonith", _) => {
                let mut command = devices::command(&self.name).map_err(|error| error.text)?;
                command.args(["-o", "metadata"]);
                command
            }
            _ => return Err(failed(&"this agent class does not provide metadata")),
        };
        let text = ask(&mut command).map_err(|error| failed(&error))?;
        match text.contains("<resource-agent") {
            true => Ok(text),
            false => Err(failed(&"the agent printed no metadata")),
        }
    }

    /// Validates parameters with a built-in agent, without host-specific checks. Other agents are skipped,
    /// because their validation varies and may be slow.
    ///
    /// # Errors
    /// The agent's error message.
    pub fn validate(&self, params: &[(String, String)]) -> Result<(), String> {
        let native = self.class == "ocf" && NATIVE.contains(&self.name.as_str());
        let provider = self.provider.as_deref().filter(|p| *p == NATIVE_PROVIDER);
        let Some(provider) = provider.filter(|_| native) else { return Ok(()) };
        let mut command = self.ocf_command(provider, "validate-all");
        for (name, value) in params {
            command.env(format!("OCF_RESKEY_{name}"), value);
        }
        command.env("OCF_RESOURCE_INSTANCE", "test").stdin(Stdio::null());
        let Ok(done) = command.output() else { return Ok(()) };
        let stderr = String::from_utf8_lossy(&done.stderr);
        let reason = stderr.lines().rev().find_map(|l| l.strip_prefix("ocf-exit-reason:"));
        // 2 and 6: OCF Resource Agent API 1.1, "Return codes".
        match (done.status.code(), reason) {
            (Some(2 | 6), Some(reason)) => Err(reason.trim().to_owned()),
            _ => Ok(()),
        }
    }

    /// The missing local dependency that the agent reports for this resource, if any.
    pub fn lacks(&self, params: &[(String, String)]) -> Option<String> {
        let provider = self.provider.as_deref().filter(|_| self.class == "ocf")?;
        let mut command = self.ocf_command(provider, "validate-all");
        for (name, value) in params {
            command.env(format!("OCF_RESKEY_{name}"), value);
        }
        command.env("OCF_RESOURCE_INSTANCE", "test").env("OCF_RESOURCE_TYPE", &self.name);
        let (status, stderr_output) =
            devices::run_with_timeout(&mut command, &Vec::new(), METADATA_TIMEOUT).ok()?;
        let reason =
            stderr_output.lines().rev().find_map(|line| line.strip_prefix("ocf-exit-reason:"));
        // OCF Resource Agent API 1.1, "Return codes".
        let is_missing = status.code() == Some(5);
        is_missing
            .then(|| reason.unwrap_or("a required component is not installed").trim().to_owned())
    }

    pub fn ocf_command(&self, provider: &str, action: &str) -> Command {
        let path: PathBuf = [OCF_ROOT, "resource.d", provider, &self.name].iter().collect();
        let mut command = if path.exists() || provider != NATIVE_PROVIDER {
            Command::new(&path)
        } else {
            let mut command = Command::new(devices::program());
            command.args(["agent", &self.name]);
            command
        };
        command.arg(action).env("OCF_ROOT", OCF_ROOT);
        command
    }
}

/// Builds agent metadata from an init script's header comments (Linux Standard Base, "Comment Conventions for
/// Init Scripts").
///
/// # Errors
/// If the script does not exist.
fn init_script_metadata(name: &str) -> Result<String, String> {
    let path = Path::new(INIT).join(name);
    let script = match is_plain(name) {
        true => std::fs::read(&path).map_err(|e| format!("{}: {e}", path.display()))?,
        false => return Err(format!("'{name}' is not a valid init script name")),
    };
    let script = String::from_utf8_lossy(&script);
    let comment = |key: &str| {
        let mut lines = script.lines().filter_map(|line| line.strip_prefix('#'));
        lines.find_map(|line| Some(line.trim_start().strip_prefix(key)?.trim().to_owned()))
    };
    let short = comment("Short-Description:").unwrap_or_else(|| name.to_owned());
    let long = comment("Description:").unwrap_or_else(|| short.clone());
    let actions = ["start", "stop", "status", "restart", "force-reload"]
        .map(|action| format!("    <action name='{action}' timeout='15'/>\n"))
        .concat();
    Ok(format!(
        "<?xml version='1.0'?>\n<resource-agent name='{name}' version='1.0'>\n  \
         <version>1.0</version>\n  <longdesc lang='en'>{}</longdesc>\n  \
         <shortdesc lang='en'>{}</shortdesc>\n  <parameters/>\n  <actions>\n{actions}    \
         <action name='monitor' timeout='15' interval='15'/>\n  </actions>\n</resource-agent>\n",
        escaped_attribute(&long),
        escaped_attribute(&short)
    ))
}

/// Builds agent metadata from a unit file, with the timeouts that Pacemaker suggests.
fn unit_metadata(name: &str, unit: &str, file: &str) -> String {
    let about = file.lines().rev().find_map(|line| line.strip_prefix("Description="));
    // In a template, these specifiers expand to the instance name.
    let instance = name.split_once('@').map_or("", |(_, instance)| instance);
    let about = about.unwrap_or(unit).replace("%i", instance).replace("%I", instance);
    let (name, unit, about) =
        (escaped_attribute(name), escaped_attribute(unit), escaped_attribute(about.trim()));
    format!(
        "<?xml version=\"1.0\"?>\n<resource-agent name=\"{name}\" version=\"1.0\">\n  \
         <version>1.1</version>\n  <longdesc lang=\"en\">{about}</longdesc>\n  \
         <shortdesc lang=\"en\">systemd unit {unit}</shortdesc>\n  <parameters/>\n  <actions>\n    \
         <action name=\"start\" timeout=\"100s\"/>\n    <action name=\"stop\" timeout=\"100s\"/>\n    \
         <action name=\"status\" timeout=\"100s\"/>\n    \
         <action name=\"monitor\" timeout=\"100s\" interval=\"60s\"/>\n    \
         <action name=\"meta-data\" timeout=\"5s\"/>\n  </actions>\n</resource-agent>\n"
    )
}

/// The output of a command, limited in size and time.
fn ask(command: &mut Command) -> std::io::Result<String> {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = command.spawn()?;
    let stdout = child.stdout.take();
    let reader = std::thread::spawn(move || {
        let mut text = Vec::new();
        let read = stdout.map(|stdout| stdout.take(TEXT_MAX).read_to_end(&mut text));
        read.transpose().map(|_| String::from_utf8_lossy(&text).into_owned())
    });
    let begun = Instant::now();
    while child.try_wait()?.is_none() && begun.elapsed() < METADATA_TIMEOUT {
        if reader.is_finished() && begun.elapsed() > Duration::from_secs(1) {
            break;
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    // The child may have already exited.
    let _ = child.kill();
    child.wait()?;
    match begun.elapsed() < METADATA_TIMEOUT {
        true => reader.join().unwrap_or_else(|_| Ok(String::new())),
        false => Err(std::io::Error::other("the agent timed out")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_is_described_by_its_file() {
        let file = "[Unit]\nDescription=MariaDB 10.11 & more (%i)\nDescription=Database <%i>\n";
        let text = unit_metadata("mariadb@two", "mariadb@two.service", file);
        let doc = cib_xml::Doc::parse(&text).unwrap();
        assert_eq!(doc.root().attr("name"), Some("mariadb@two"));
        assert!(text.contains(">Database &lt;two&gt;</longdesc>"), "{text}");
        let actions: Vec<_> = doc.root().child("actions").unwrap().children().collect();
        let monitor = actions.iter().find(|action| action.attr("name") == Some("monitor")).unwrap();
        assert_eq!(monitor.attr("interval"), Some("60s"));
    }

    #[test]
    fn lists_native_agents_but_not_nonexistent_ones() {
        assert!(providers().contains(&NATIVE_PROVIDER.to_owned()));
        assert!(ocf("systole").contains(&"vip".to_owned()));
        let agent = |class: &str, provider: Option<&str>, name: &str| Agent {
            class: class.to_owned(),
            provider: provider.map(str::to_owned),
            name: name.to_owned(),
        };
        assert!(agent("ocf", Some("systole"), "vip").is_installed());
        assert!(agent("stonith", None, "fence_ipmilan").is_installed());
        for missing in [
            agent("ocf", Some("systole"), "ip=10.0.0.1"),
            agent("ocf", Some(".."), "vip"),
            agent("ocf", Some("systole"), "../systole/vip"),
            agent("stonith", None, "fence_nothing"),
            agent("systemd", None, "../x"),
            agent("nonsense", None, "vip"),
        ] {
            assert!(!missing.is_installed(), "{missing}");
            assert!(missing.metadata().is_err(), "{missing}");
        }
    }

    #[test]
    fn missing_agent_or_empty_metadata_is_an_error() {
        assert!(ask(&mut Command::new("/no/such/agent")).is_err());
        let mut echo = Command::new("/bin/sh");
        echo.args(["-c", "echo hello"]);
        assert_eq!(ask(&mut echo).ok().as_deref(), Some("hello\n"));
    }
}
