//! The login for an image's registry, which a pull reads from a private file.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::process::Command as Process;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use cib_model::container::REGISTRY_CREDENTIALS;
use resource_agents_agents::container_spec::registry_of;
use resource_agents_agents::ocf::{Context, ExitCode, Failure};

/// What the daemon passes if it does not have the value.
const PLACEHOLDER: &str = "lrm://";

pub(super) struct Login {
    credentials: String,
    directory: PathBuf,
}

/// The file of a login, which is removed when this is dropped.
pub(super) struct LoginFile(PathBuf);

impl Login {
    pub(super) fn of(context: &Context) -> Result<Option<Login>, Failure> {
        let Some(credentials) =
            context.parameter(REGISTRY_CREDENTIALS).filter(|text| *text != PLACEHOLDER)
        else {
            return Ok(None);
        };
        if !credentials.contains(':') {
            let reason = "registry_credentials must have the form USER:PASSWORD";
            return Err(Failure::new(ExitCode::Configured, reason));
        }

        let directory = context.state_dir().join(format!("container-login-{}", std::process::id()));
        Ok(Some(Login { credentials: credentials.to_owned(), directory }))
    }

    /// Makes a call of Podman or Docker use this login for an image.
    pub(super) fn apply(&self, image: &str, process: &mut Process) -> Result<LoginFile, Failure> {
        let entry = serde_json::json!({ "auth": BASE64.encode(&self.credentials) });
        let json = match registry_of(image) {
            "docker.io" => serde_json::json!({ "auths": { "https://index.docker.io/v1/": entry } }),
            registry => serde_json::json!({ "auths": { registry: entry } }),
        };

        let file = LoginFile(self.directory.clone());
        let path = self.directory.join("config.json");
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&self.directory);
        created.and_then(|()| common_fs::volatile::write(&path, json.to_string())).map_err(
            |error| Failure::generic(format!("Cannot write {}: {error}", path.display())),
        )?;

        process.env("REGISTRY_AUTH_FILE", &path).env("DOCKER_CONFIG", &self.directory);
        Ok(file)
    }
}

impl Drop for LoginFile {
    fn drop(&mut self) {
        // The directory is private, and gone after the next boot.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
