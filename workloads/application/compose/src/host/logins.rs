//! The registry logins of the user who reads the file, as `podman login` and `docker login` have stored them.

use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use application_workload::engine::Engine;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use resource_agents_agents::container_spec::registry_of;
use serde_json::Value;

/// The files of both runtimes, in Podman's order.
fn files() -> Vec<PathBuf> {
    let below =
        |variable: &str, path: &str| Some(PathBuf::from(std::env::var_os(variable)?).join(path));
    let files = [
        std::env::var_os("REGISTRY_AUTH_FILE").map(PathBuf::from),
        below("XDG_RUNTIME_DIR", "containers/auth.json"),
        Some(PathBuf::from("/run/containers/0/auth.json")),
        below("HOME", ".config/containers/auth.json"),
        below("DOCKER_CONFIG", "config.json"),
        below("HOME", ".docker/config.json"),
    ];
    files.into_iter().flatten().collect()
}

/// Whether an image's registry says that `USER:PASSWORD` is not valid. False if it cannot be asked.
pub(crate) fn is_refused(engine: Engine, image: &str, credentials: &str) -> bool {
    const TIMEOUT_S: &str = "30";
    /// The words of Podman, and of Docker.
    const REFUSALS: [&str; 2] = ["invalid username/password", "unauthorized"];

    let try_login = || {
        let (user, password) = credentials.split_once(':')?;
        // A login that succeeds is written to a file.
        let scratch = tempfile::tempdir_in("/run").ok()?;
        let mut login = Command::new("timeout");
        login.args([TIMEOUT_S, engine.name(), "login", "--password-stdin"]);
        login.arg(format!("--username={user}")).arg(registry_of(image));
        login.env("REGISTRY_AUTH_FILE", scratch.path().join("config.json"));
        login.env("DOCKER_CONFIG", scratch.path());

        login.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut child = common_fs::shortage::spawn(&mut login).ok()?;
        child.stdin.take()?.write_all(password.as_bytes()).ok()?;
        common_fs::bounded::wait_with_output(child).ok()
    };

    try_login().is_some_and(|output| {
        let errors = String::from_utf8_lossy(&output.stderr).to_lowercase();
        !output.status.success() && REFUSALS.iter().any(|words| errors.contains(words))
    })
}

/// `USER:PASSWORD` for an image's registry.
pub(crate) fn find(image: &str, notes: &mut Vec<String>) -> Option<String> {
    for path in files() {
        let Ok(text) = common_fs::bounded::read_to_string(&path, common_fs::SETTINGS_MAX) else {
            continue;
        };
        let file: Value = serde_json::from_str(&text).unwrap_or_default();
        match login_in(&file, image) {
            Some(Ok(credentials)) => return Some(credentials),
            Some(Err(registry)) => notes.push(format!(
                "the login for {registry} in {} is kept by a credential helper, so the nodes do not get it; log in \
                 without a helper",
                path.display()
            )),
            None => {}
        }
    }
    None
}

/// The error names the registry of a login that is not in the file itself.
fn login_in<'a>(file: &Value, image: &'a str) -> Option<Result<String, &'a str>> {
    let registry = registry_of(image);
    let is_for_image = |key: &str| {
        let key =
            key.trim_start_matches("https://").trim_start_matches("http://").trim_end_matches('/');
        let key = if key == "index.docker.io/v1" { "docker.io" } else { key };
        // Podman also has logins for a part of a registry.
        key == registry || (key.contains('/') && image.starts_with(&format!("{key}/")))
    };

    let entries =
        file["auths"].as_object().into_iter().flatten().filter(|(key, _)| is_for_image(key));
    let Some((_, entry)) = entries.max_by_key(|(key, _)| key.len()) else {
        return file["credHelpers"].get(registry).map(|_| Err(registry));
    };
    let decoded =
        entry["auth"].as_str().and_then(|auth| String::from_utf8(BASE64.decode(auth).ok()?).ok());
    Some(decoded.filter(|credentials| credentials.contains(':')).ok_or(registry))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_gets_only_the_login_of_its_registry() {
        let auth = |text: &str| serde_json::json!({ "auth": BASE64.encode(text) });
        let file = serde_json::json!({ "auths": {
            "https://index.docker.io/v1/": auth("hub:1"),
            "example.org": auth("all:2"),
            "example.org/team": auth("team:3"),
            "helped.example.org": {},
        }});

        assert_eq!(login_in(&file, "nginx:1"), Some(Ok("hub:1".to_owned())));
        assert_eq!(login_in(&file, "example.org/web"), Some(Ok("all:2".to_owned())));
        assert_eq!(login_in(&file, "example.org/team/web"), Some(Ok("team:3".to_owned())));
        assert_eq!(login_in(&file, "helped.example.org/web"), Some(Err("helped.example.org")));
        assert_eq!(login_in(&file, "example.org.other.net/web"), None);
    }
}
