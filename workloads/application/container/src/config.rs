//! The validated parameters.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use application_workload::build;
use cib_model::container::{
    APPLICATION, DRAIN_PERIOD, NETWORKS, RunOptions, STOP_TIMEOUT, VOLUMES,
};
use cib_model::text::parse_ms;
use resource_agents_agents::container_spec::{Network, Volume};
use resource_agents_agents::ocf::{Context, ExitCode, Failure};
use serde::de::DeserializeOwned;

use super::command::{self, Command};
use super::exits::Exits;
use super::health::Health;
use super::login::Login;
use super::parameters::{Completion, LOCAL_IMAGE, completion, configured, stored_command};
use super::runtime::Runtime;
use super::{api, secrets};

#[derive(Default)]
pub(super) struct Config {
    pub(super) image: String,
    /// The ids of the build to run, whatever the name of the image stands for now. Once the image is known to be on
    /// this host, only the id that it has here.
    pub(super) build: Vec<String>,
    pub(super) name: String,
    pub(super) run_opts: Vec<String>,
    pub(super) run_cmd: Vec<String>,
    /// Variables that the runtime takes from its own environment, because a file cannot hold their values.
    pub(super) inherited: Vec<(String, String)>,
    pub(super) network: Option<String>,
    pub(super) networks: Vec<Network>,
    pub(super) volumes: Vec<Volume>,
    pub(super) mount_points: Vec<String>,
    pub(super) ports: Vec<String>,
    /// An address in the published ports that the host gets only after the container has started.
    pub(super) floating_address: Option<IpAddr>,
    pub(super) allow_pull: bool,
    pub(super) login: Option<Login>,
    pub(super) reuse: bool,
    pub(super) drop_in_dependency: bool,
    /// A container for one command leaves no volumes to a successor.
    pub(super) is_one_off: bool,
    pub(super) is_service: bool,
    /// A client starts the container, so that it misses none of the output.
    pub(super) is_only_created: bool,
    pub(super) completion: Completion,
    pub(super) exits: Option<Exits>,
    pub(super) grace_period: Option<Duration>,
    pub(super) drain_period: Duration,
    pub(super) monitor_cmd: Option<String>,
    pub(super) health: Option<Health>,
    /// Exists from a start to the next stop or boot. An exited container that is older has not completed.
    pub(super) started_mark: PathBuf,
    pub(super) runtime: String,
    pub(super) socket: Option<String>,
}

fn words(context: &Context, name: &str) -> Result<Vec<String>, Failure> {
    command::split(context.parameter(name).unwrap_or(""))
        .ok_or_else(|| configured(format!("{name} has an unterminated quote")))
}

fn list(context: &Context, name: &str, separators: &[char]) -> Vec<String> {
    let items = context.parameter(name).unwrap_or("").split(separators);
    items.filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

fn json_list<T: DeserializeOwned>(context: &Context, name: &str) -> Result<Vec<T>, Failure> {
    serde_json::from_str(context.parameter(name).unwrap_or("[]")).map_err(|error| {
        configured(format!("{name} is not valid ({error}); deploy the application again"))
    })
}

/// The ids do not apply once the operator has named another image.
fn build(context: &Context, image: &str) -> Result<Vec<String>, Failure> {
    let Some(text) = context.parameter(LOCAL_IMAGE) else { return Ok(Vec::new()) };
    let (name, list) = text.rsplit_once('=').unwrap_or_default();

    let is_id = |id: &str| !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !build::ids(list).all(is_id) {
        return Err(configured(format!(
            "{LOCAL_IMAGE}={text} is not valid; deploy the application again"
        )));
    }
    if name != image {
        return Ok(Vec::new());
    }
    Ok(build::ids(list).map(str::to_owned).collect())
}

fn grace_period(context: &Context) -> Result<Option<Duration>, Failure> {
    let options = words(context, "run_opts").unwrap_or_default();
    let of_runtime = RunOptions::parse(&options).stop_timeout.and_then(|text| text.parse().ok());
    let seconds = context.parsed::<u32>(STOP_TIMEOUT, "a number of seconds")?.or(of_runtime);
    Ok(seconds.map(|seconds| Duration::from_secs(seconds.into())))
}

fn drain_period(context: &Context) -> Result<Duration, Failure> {
    let text = context.parameter(DRAIN_PERIOD).unwrap_or("0");
    let ms = parse_ms(text).and_then(|ms| u32::try_from(ms).ok());
    let ms =
        ms.ok_or_else(|| configured(format!("drain_period={text} is not a duration, such as 3s")))?;
    Ok(Duration::from_millis(ms.into()))
}

impl Config {
    pub(super) fn of(context: &Context) -> Result<Config, Failure> {
        Config::named(context, Config::name(context)?)
    }

    pub(super) fn named(context: &Context, name: String) -> Result<Config, Failure> {
        let image = context.required("image")?.to_owned();
        if image.starts_with('-') {
            return Err(configured(format!("image={image} is not a valid image name")));
        }
        secrets::names(context)?;
        context.parsed::<u32>("restart_limit", "a number")?;

        Ok(Config {
            grace_period: grace_period(context)?,
            drain_period: drain_period(context)?,
            health: Health::of(context, &name)?,
            login: Login::of(context)?,
            build: build(context, &image)?,
            image,
            floating_address: context.parsed("floating_address", "an IP address")?,
            run_opts: words(context, "run_opts")?,
            run_cmd: stored_command(context, words(context, "run_cmd")?, |stored| stored.command),
            network: context.parameter("network").map(str::to_owned),
            networks: json_list(context, NETWORKS)?,
            volumes: json_list(context, VOLUMES)?,
            mount_points: list(context, "mount_points", &[',']),
            ports: list(context, "port", &[',', ' ']),
            allow_pull: context.flag("allow_pull")?,
            reuse: context.flag("reuse")?,
            drop_in_dependency: context.flag("drop_in_dependency")?,
            completion: completion(context)?,
            ..Config::identity(context, name)
        })
    }

    fn name(context: &Context) -> Result<String, Failure> {
        let name = context.parameter("name").unwrap_or(context.instance()).replace(':', "-");
        let valid = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
        if !name.starts_with(|c: char| c.is_ascii_alphanumeric()) || !name.chars().all(valid) {
            return Err(configured(format!("name={name} is not a valid container name")));
        }
        Ok(name)
    }

    fn identity(context: &Context, name: String) -> Config {
        Config {
            started_mark: context.state_dir().join(format!("container-{name}.started")),
            is_only_created: false,
            is_service: context.parameter(APPLICATION).is_some(),
            exits: Exits::of(context, &name),
            name,
            monitor_cmd: context.parameter("monitor_cmd").map(str::to_owned),
            runtime: context.parameter("runtime").unwrap_or("auto").to_owned(),
            socket: context.parameter("socket").map(str::to_owned),
            ..Config::default()
        }
    }

    /// The configuration for finding and stopping a container. `None` if no container can exist:
    /// its name or runtime is invalid.
    pub(super) fn for_existing(context: &Context) -> Option<Config> {
        let identity = Config::identity(context, Config::name(context).ok()?);
        let is_unknown = |failure: Failure| failure.code == ExitCode::Configured;
        if identity.socket.is_none() && identity.command().is_err_and(is_unknown) {
            return None;
        }

        Some(Config {
            health: Health::of(context, &identity.name).ok().flatten(),
            run_opts: words(context, "run_opts").unwrap_or_default(),
            network: context.parameter("network").map(str::to_owned),
            ports: list(context, "port", &[',', ' ']),
            volumes: json_list(context, VOLUMES).unwrap_or_default(),
            // If in doubt, the container is kept.
            reuse: context.flag("reuse").unwrap_or(true),
            completion: completion(context).unwrap_or_default(),
            grace_period: grace_period(context).unwrap_or_default(),
            drain_period: drain_period(context).unwrap_or_default(),
            ..identity
        })
    }

    pub(super) fn image_to_run(&self) -> &str {
        self.build.first().unwrap_or(&self.image)
    }

    pub(super) fn command(&self) -> Result<Command, Failure> {
        Command::find(&self.runtime)
    }

    /// Each request to it may take `timeout`.
    pub(super) fn runtime(&self, timeout: Duration) -> Result<Box<dyn Runtime>, Failure> {
        match &self.socket {
            Some(path) if !Path::new(path).exists() => {
                // Containers can outlive their engine, so they can only be ruled out if none is installed.
                let installed = self.command().is_ok();
                let code = if installed { ExitCode::Generic } else { ExitCode::NotInstalled };
                let reason = format!("Socket {path} does not exist; start the container engine");
                Err(Failure::new(code, reason))
            }
            Some(path) => Ok(Box::new(api::Socket::new(path, timeout))),
            None => Ok(Box::new(self.command()?.within(timeout))),
        }
    }
}
