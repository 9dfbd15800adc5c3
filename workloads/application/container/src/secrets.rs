//! Passes secrets to a container through files in memory, so that they appear on no command line.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::PathBuf;

use cib_model::container::{BUNDLE, SECRET_PREFIX};
use common_text::command;
use resource_agents_agents::ocf::{Context, ExitCode, Failure};

use super::parameters::configured;

/// The names in `pass_env` and in `pass_files`.
pub(super) fn names(context: &Context) -> Result<[Vec<&str>; 2], Failure> {
    let list = |parameter: &str| {
        let text = context.parameter(parameter).unwrap_or("");
        let names: Vec<&str> = text.split([',', ' ']).filter(|name| !name.is_empty()).collect();
        let is_valid = |name: &str| {
            !name.starts_with('.')
                && name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
        };
        // The message omits the value, in which the user may have put the secret itself.
        names.iter().all(|name| is_valid(name)).then_some(names).ok_or_else(|| {
            configured(format!(
                "{parameter} must list only names, with letters, digits, '_', '-' and '.'; the value of NAME \
                 belongs in the secret {SECRET_PREFIX}NAME"
            ))
        })
    };
    Ok([list("pass_env")?, list("pass_files")?])
}

fn directory(context: &Context, container: &str) -> PathBuf {
    context.state_dir().join(format!("container-{container}.secrets"))
}

fn value<'a>(context: &'a Context, name: &str) -> Result<&'a str, Failure> {
    context.variable(&format!("OCF_RESKEY_{SECRET_PREFIX}{name}")).ok_or_else(|| {
        let owner = context.parameter(BUNDLE).unwrap_or(context.instance());
        let owner = owner.split(':').next().unwrap_or(owner);
        let reason = format!(
            "{name} has no value; run {}",
            command!("systole secret set {} {}{}", owner, SECRET_PREFIX, name)
        );
        Failure::new(ExitCode::Arguments, reason)
    })
}

/// Writes the files, and returns the options for the runtime's `run` command.
pub(super) fn provide(context: &Context, container: &str) -> Result<Vec<String>, Failure> {
    let ([variables, files], directory) = (names(context)?, directory(context, container));
    let write = |name: &str, text: &str| {
        let path = directory.join(name);
        // The directory protects the file on the host. In the container, any user may need it.
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&directory)
            .and_then(|()| common_fs::volatile::write(&path, text))
            .and_then(|()| fs::set_permissions(&path, Permissions::from_mode(0o444)))
            .map_err(|error| {
                Failure::generic(format!("Cannot write {}: {error}", path.display()))
            })?;
        Ok(path.display().to_string())
    };
    remove(context, container);
    let (mut options, mut lines) = (Vec::new(), String::new());
    for name in variables {
        let value = value(context, name)?;
        if value.contains(['\n', '\r']) {
            return Err(configured(format!(
                "{SECRET_PREFIX}{name} has several lines; use pass_files"
            )));
        }
        lines += &format!("{name}={value}\n");
    }
    if !lines.is_empty() {
        options.push(format!("--env-file={}", write(".env", &lines)?));
    }
    for name in files {
        options.push(format!(
            "--volume={}:/run/secrets/{name}:ro,Z",
            write(name, value(context, name)?)?
        ));
    }
    Ok(options)
}

/// Removes the files. A failure is only logged, because a failed stop would cause fencing.
pub(super) fn remove(context: &Context, container: &str) {
    let directory = directory(context, container);
    if let Err(error) = fs::remove_dir_all(&directory)
        && error.kind() != io::ErrorKind::NotFound
    {
        eprintln!("cannot remove {}: {error}", directory.display());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context;

    #[test]
    fn values_are_only_in_private_files() {
        let root = tempfile::tempdir().unwrap();
        let params =
            ["pass_env=A", "pass_files=b.key", "secret_A=sesame 1", "secret_b.key=sesame 2"];
        let context = context(root.path(), &params);
        let options = provide(&context, "web").unwrap().join(" ");
        assert!(
            options.contains(":/run/secrets/b.key:ro") && !options.contains("sesame"),
            "{options}"
        );
        let directory = directory(&context, "web");
        assert_eq!(directory.metadata().unwrap().permissions().mode() & 0o077, 0);
        assert_eq!(fs::read_to_string(directory.join(".env")).unwrap(), "A=sesame 1\n");
        assert_eq!(fs::read_to_string(directory.join("b.key")).unwrap(), "sesame 2");
        remove(&context, "web");
        assert!(!directory.exists());
    }

    #[test]
    fn errors_have_a_remedy_and_no_value() {
        let root = tempfile::tempdir().unwrap();
        let reason =
            |params| provide(&context(root.path(), params), "web").unwrap_err().reason.unwrap();
        assert!(
            reason(&["pass_env=A", "bundle=shop"]).contains("systole secret set shop secret_A")
        );
        assert!(!reason(&["pass_env=A=sesame"]).contains("sesame"));
        assert!(reason(&["pass_files=../x"]).contains("only names"));
    }
}
