//! Creates a container from its configuration, and pulls its image.

use std::time::Duration;

use cib_model::not_ready::Lack;
use resource_agents_agents::ocf::{ExitCode, Failure};

use super::addresses::Leases;
use super::command::{Command, error_line};
use super::config::Config;
use super::networks::join_options;
use super::propagation;
use super::runtime::Runtime;
use super::volumes::missing_sources;

impl Command {
    /// Pulls the image if it is missing, and if that is allowed. Selects this host's id of a build.
    pub(super) fn ensure_image(
        &self,
        config: &mut Config,
        timeout: Duration,
    ) -> Result<(), Failure> {
        for id in &config.build {
            if self.has_image(id)? {
                config.build = vec![id.clone()];
                return Ok(());
            }
        }

        let image = &config.image;
        if let Some(id) = config.build.first() {
            let reason = format!(
                "The build of {image} that was deployed ({id:.12}) is not on this host; load it, or deploy again"
            );
            return Err(Failure::new(ExitCode::NotInstalled, reason));
        }
        if self.has_image(image)? {
            return Ok(());
        }
        if !config.allow_pull {
            let reason =
                format!("Image {image} is not on this host; pull it, or set allow_pull=true");
            return Err(Failure::new(ExitCode::NotInstalled, reason));
        }

        self.pull(config, image, timeout)
    }

    fn has_image(&self, image: &str) -> Result<bool, Failure> {
        Ok(self.call(&["image", "inspect", image])?.status.success())
    }

    pub(super) fn pull(
        &self,
        config: &Config,
        image: &str,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let mut process = self.process();
        process.args(["pull", "--quiet", image]);
        let _login =
            config.login.as_ref().map(|login| login.apply(image, &mut process)).transpose()?;

        let verdict = self.call_within(timeout, process, None)?;
        verdict.map_err(|reason| Failure::generic(format!("{} pull {reason}", self.name())))
    }

    /// Whether the registry has an index of images for several platforms under this name.
    pub(super) fn is_index(&self, config: &Config, image: &str) -> bool {
        let mut process = self.process();
        process.args(["manifest", "inspect", image]);
        let _login = config.login.as_ref().map(|login| login.apply(image, &mut process));

        let Ok(output) = self.output(&mut process) else { return false };
        let manifest: serde_json::Value =
            serde_json::from_slice(&output.stdout).unwrap_or_default();
        manifest["manifests"].as_array().is_some_and(|platforms| !platforms.is_empty())
    }

    /// The arguments of `run` or `create` after the container's name.
    pub(super) fn container_arguments(&self, config: &Config) -> Vec<String> {
        let mut arguments = Vec::new();
        if let Some(network) = &config.network {
            arguments.push(format!("--network={network}"));
        }
        if let Some(first) = config.networks.first() {
            arguments.push(format!("--network={}", first.name));
            arguments.extend(join_options(first, "--network-alias"));
        }
        arguments.extend(config.ports.iter().map(|port| format!("--publish={port}")));

        arguments.extend_from_slice(&config.run_opts);
        propagation::follow_host(&mut arguments);
        arguments.push(config.image_to_run().to_owned());
        arguments.extend_from_slice(&config.run_cmd);
        arguments
    }

    /// Creates and starts the container. Its image and networks must exist.
    pub(super) fn run(&self, config: &Config, leases: &Leases) -> Result<(), Failure> {
        let addresses =
            config.networks.first().map(|first| leases.options(first)).unwrap_or_default();
        // Docker takes only one network when it creates a container.
        let others = config.networks.get(1..).unwrap_or_default();
        if others.is_empty() && !config.is_only_created {
            return self.create(config, &["run", "--detach"], &addresses);
        }

        self.create(config, &["create"], &addresses)?;
        for network in others {
            let options = [join_options(network, "--alias"), leases.options(network)].concat();
            let mut arguments = vec!["network", "connect"];
            arguments.extend(options.iter().map(String::as_str));
            arguments.extend([network.name.as_str(), &config.name]);
            self.call_successfully(&arguments)?;
        }
        if config.is_only_created {
            return Ok(());
        }
        self.resume(&config.name)
    }

    fn create(&self, config: &Config, verb: &[&str], options: &[String]) -> Result<(), Failure> {
        let mut process = self.process();
        process.args(verb).args(["--name", &config.name]).args(options);
        process.args(self.container_arguments(config));
        process.envs(config.inherited.iter().cloned());

        let mut output = self.output(&mut process)?;
        // After a crash, Podman's storage can have a container that its database lacks.
        let error = error_line(&output);
        if !output.status.success()
            && error.contains("container storage")
            && error.contains("already in use")
        {
            eprintln!("removing leftover container {} from the container storage", config.name);
            self.call_successfully(&["rm", "--force", "--storage", &config.name])?;
            output = self.output(&mut process)?;
        }
        if output.status.success() {
            return Ok(());
        }

        let failure = Failure::generic(format!(
            "{} {} failed: {}",
            self.name(),
            verb[0],
            error_line(&output)
        ));
        let errors = String::from_utf8_lossy(&output.stderr);
        if missing_sources(config).any(|source| errors.contains(source)) {
            return Err(failure.for_lack_of(Lack::Path));
        }
        Err(failure)
    }
}
