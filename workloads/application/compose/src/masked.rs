//! The Compose file that the cluster keeps for a revision, and prints.
//!
//! It is stored in the CIB, so it has no value of the environment, and no secret that can be recognized. A printed
//! file can be deployed again: a masked variable or config keeps the value that the cluster has.

mod secrets;

use std::fmt::Write;
use std::path::Path;

use anyhow::bail;
use cib_model::{HIDDEN, redaction};
use resource_agents_agents::container_spec::{Payload, STORED_COMMAND};
use serde_json::{Map, Value};

pub(crate) use self::secrets::in_variable;
use self::secrets::{in_arguments, is_secret, is_secret_option};
use crate::document::paths::absolute;
use crate::document::values::MASK;
use crate::document::yaml::YamlNode;
use crate::model::project::Project;
use crate::model::service::Service;

/// A larger file is not kept, because the CIB has it once for each revision.
const SIZE_MAX: usize = 64 << 10;

/// Keys of a service that have had their effect.
const RESOLVED: [&str; 3] = ["env_file", "environment", "profiles"];

/// The secrets in the variables and files of a project.
fn known_secrets(project: &Project<'_>, services: &[Service]) -> Vec<String> {
    let mut secrets = Vec::new();
    let variables = services.iter().flat_map(|service| &service.payload.environment);
    for (name, value) in variables.chain(&project.variables.known) {
        // The shell's working directory only has the name of a secret.
        if !name.ends_with("PWD") || !value.starts_with('/') {
            secrets.extend(in_variable(name, value));
        }
    }
    for text in services.iter().flat_map(|service| &service.secrets) {
        secrets.extend(redaction::secrets_in("secret", text.trim()));
    }
    secrets
}

/// Moves each command, health check, label and option for logging that contains a secret into its service's payload.
/// Returns whether there is one.
pub(crate) fn store_secret_commands(project: &Project<'_>, services: &mut [Service]) -> bool {
    let secrets = known_secrets(project, services);
    let mut has_any = false;

    for service in services {
        has_any |= store_secret_options(service, &secrets);

        let mut commands = vec![(&mut service.command, &mut service.payload.command)];
        if let Some(check) = &mut service.health {
            commands.push((&mut check.command, &mut service.payload.health_command));
        }

        for (words, stored) in commands {
            let written = Value::from(words.clone());
            let mut shown = written.clone();
            mask("", &mut shown, &secrets);
            if shown == written {
                continue;
            }

            // The logs must mask these too.
            let line = words.join(" ");
            service.secrets.extend(in_arguments(&line));
            service.secrets.extend(secrets.iter().filter(|secret| line.contains(*secret)).cloned());
            *stored = std::mem::replace(words, vec![STORED_COMMAND.to_owned()]);
            has_any = true;
        }
    }
    has_any
}

fn store_secret_options(service: &mut Service, secrets: &[String]) -> bool {
    let secret_value = |option: &str| {
        let pair = option.strip_prefix("--label=").or(option.strip_prefix("--log-opt="))?;
        let (name, value) = pair.split_once('=')?;
        let mut shown = Value::from(value);
        mask(name, &mut shown, secrets);
        (shown != value).then(|| value.to_owned())
    };

    for option in std::mem::take(&mut service.options) {
        match secret_value(&option) {
            Some(value) => {
                service.secrets.push(value);
                service.payload.options.push(option);
            }
            None => service.options.push(option),
        }
    }
    !service.payload.options.is_empty()
}

/// The merged file with the services that run; null if it is too large.
pub(crate) fn file(project: &Project<'_>, services: &[Service]) -> Value {
    let mut root = project.root.to_json();
    let listed = root["services"].take();
    let Some(top) = root.as_object_mut() else { return Value::Null };
    top.retain(|key, _| ["configs", "networks", "secrets", "volumes"].contains(&key.as_str()));

    let secrets = known_secrets(project, services);
    for (_, section) in top {
        mask("", section, &secrets);
    }

    for service in services {
        let mut settings = listed[&service.name].as_object().cloned().unwrap_or_default();
        if service.is_built {
            // The arguments of a build may be secret, and only its presence has an effect.
            settings.insert("build".to_owned(), ".".into());
        }
        settings.retain(|key, _| {
            let is_extension = key.starts_with("x-") && key != "x-systole";
            !is_extension && !RESOLVED.contains(&key.as_str())
        });

        let mut settings = Value::Object(settings);
        for mount in settings.get_mut("volumes").and_then(Value::as_array_mut).into_iter().flatten()
        {
            make_portable(project, service, mount);
        }
        mask("", &mut settings, &secrets);
        if !service.payload.environment.is_empty() {
            let names = service.payload.environment.keys();
            settings["environment"] = names.map(|name| (name.clone(), MASK)).collect();
        }
        root["services"][&service.name] = settings;
    }
    root["name"] = project.compose_name.as_str().into();

    if root.to_string().len() > SIZE_MAX { Value::Null } else { root }
}

/// Rewrites the source of a mount so that it means the same data wherever the printed file is saved.
fn make_portable(project: &Project<'_>, service: &Service, mount: &mut Value) {
    let is_long = mount.is_object();
    let Some(Value::String(text)) = (if is_long { mount.get_mut("source") } else { Some(mount) })
    else {
        return;
    };
    let end = if is_long { text.len() } else { text.find(':').unwrap_or(0) };
    if !text[..end].starts_with(['/', '.', '~']) {
        return;
    }

    let path = absolute(&project.directory, &text[..end]);
    let stays_on_host = service.binds.iter().any(|bind| bind.source == path);
    // Outside the project's directory, an absolute path is moved only if it is written to.
    let is_moved = service.uses.iter().any(|one| one.writes && one.source.ends_with(&path));

    let portable = match Path::new(&path).strip_prefix(&project.directory) {
        _ if stays_on_host => path,
        Ok(inner) if project.is_beside_file(&path) => format!("./{}", inner.display()),
        _ if is_moved => path,
        _ => return,
    };
    text.replace_range(..end, &portable);
}

/// Masks the secrets in the value of a key. The depth is limited by the YAML reader.
fn mask(key: &str, value: &mut Value, secrets: &[String]) {
    match value {
        Value::Object(entries) => {
            for (inner_key, inner) in entries {
                if !is_name(inner_key) {
                    mask(inner_key, inner, secrets);
                }
            }
        }
        Value::Array(items) => {
            let words = Vec::from_iter(items.iter().filter_map(Value::as_str));
            let secrets = [secrets, &in_arguments(&words.join(" "))].concat();

            let mut before = String::new();
            for item in items {
                let word = item.as_str().unwrap_or_default().to_owned();
                if is_secret_option(&before, &word) {
                    *item = MASK.into();
                } else {
                    mask("", item, &secrets);
                }
                before = word;
            }
        }
        Value::String(text) if key == "content" || is_secret(key, text) => MASK.clone_into(text),
        Value::String(text) => {
            let mut shown = redaction::word(&redaction::value(key, text));
            if shown != *text {
                shown = shown.replace(HIDDEN, MASK);
            }
            for secret in secrets.iter().chain(&in_arguments(text)) {
                shown = shown.replace(secret, MASK);
            }
            *text = shown;
        }
        _ => {}
    }
}

/// Whether a key has names or paths. A weak password, such as `postgres`, must not garble those.
fn is_name(key: &str) -> bool {
    [
        "container_name",
        "depends_on",
        "file",
        "image",
        "name",
        "networks",
        "ports",
        "secrets",
        "source",
        "target",
        "user",
        "volumes",
    ]
    .contains(&key)
}

/// Fails if a printed file has a mask whose value the cluster cannot put back.
pub(crate) fn ensure_complete(node: &YamlNode) -> anyhow::Result<()> {
    /// The keys that lead to a mask.
    fn masked_place(value: &Value) -> Option<String> {
        match value {
            Value::String(text) => text.contains(MASK).then(String::new),
            Value::Array(items) => items.iter().find_map(masked_place),
            Value::Object(entries) => {
                let is_restored = |key: &str| ["content", "environment"].contains(&key);
                let mut others = entries.iter().filter(|(key, _)| !is_restored(key));
                others.find_map(|(key, inner)| Some(format!(".{key}{}", masked_place(inner)?)))
            }
            _ => None,
        }
    }

    let Some(place) = masked_place(&node.to_json()) else { return Ok(()) };
    bail!(
        "the file has {MASK} outside of an environment or a config, in {}; write the secret in its place",
        place.trim_start_matches('.')
    )
}

/// A stored file as YAML. `payload_of` yields the environment of a service by its name, if the user may read that.
pub fn print_file(stored: &Value, payload_of: &dyn Fn(&str) -> Option<Payload>) -> String {
    let mut file = stored.clone();
    let mut environments = Vec::new();
    for name in stored["services"].as_object().into_iter().flat_map(Map::keys) {
        environments.extend(payload_of(name).map(|payload| (name, payload.environment)));
    }

    let all = environments.iter().flat_map(|(_, environment)| environment);
    let secrets = Vec::from_iter(all.flat_map(|(name, value)| in_variable(name, value)));
    for (service, environment) in &environments {
        for (name, value) in environment {
            let is_hidden = redaction::value(name, value) != *value
                || is_secret(name, value)
                || self::secrets::looks_random(value)
                || !in_arguments(value).is_empty()
                || secrets.iter().any(|secret| value.contains(secret));
            if !is_hidden {
                file["services"][service]["environment"][name] = value.as_str().into();
            }
        }
    }

    let mut text = String::new();
    write_yaml(&mut text, &file, 0);
    text.trim_start().to_owned() + "\n"
}

/// Writes a value after its key or dash.
fn write_yaml(out: &mut String, value: &Value, depth: usize) {
    let indent = "  ".repeat(depth);
    match value {
        Value::Object(entries) if !entries.is_empty() => {
            for (key, inner) in entries {
                let _ = write!(out, "\n{indent}{}:", scalar(key));
                write_yaml(out, inner, depth + 1);
            }
        }
        Value::Array(items) if !items.is_empty() => {
            for item in items {
                let _ = write!(out, "\n{indent}-");
                write_yaml(out, item, depth + 1);
            }
        }
        // Variables have been substituted already.
        Value::String(text) => *out += &format!(" {}", scalar(&text.replace('$', "$$"))),
        Value::Null => {}
        other => *out += &format!(" {other}"),
    }
}

/// Quotes whatever YAML could take for something other than this text.
fn scalar(text: &str) -> String {
    let is_keyword = ["null", "no", "off", "on", "yes"].contains(&text.to_lowercase().as_str());
    let is_plain = text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '/')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-/".contains(c));
    if is_plain && !is_keyword { text.to_owned() } else { Value::from(text).to_string() }
}
