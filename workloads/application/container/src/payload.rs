//! Gives a container the environment and the files that the cluster stores for it.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, chown};
use std::path::{Component, Path, PathBuf};

use cib_model::container::PAYLOAD;
use resource_agents_agents::container_spec::{File, Payload};
use resource_agents_agents::ocf::{Context, ExitCode, Failure};

use super::config::Config;
use super::parameters::stored_payload;

/// Other files stay in memory, but `/run` is usually mounted with `noexec`.
pub(super) const PROGRAMS: &str = "/var/lib/systole-containers";
/// The runtimes read environment files line by line, with a buffer of 64 KiB.
const LINE_MAX: usize = 60 << 10;

/// The private directories of a container's payload: in memory, and on disk.
fn directories(context: &Context, container: &str) -> [PathBuf; 2] {
    [
        context.state_dir().join(format!("container-{container}.payload")),
        Path::new(PROGRAMS).join(container),
    ]
}

/// Writes the files, and adds the options for them.
pub(super) fn provide(context: &Context, config: &mut Config) -> Result<(), Failure> {
    let Some(name) = context.parameter(PAYLOAD) else { return Ok(()) };
    let payload = stored_payload(context, name).ok_or_else(|| {
        let reason =
            "The stored environment and files are incomplete; deploy the application again";
        Failure::new(ExitCode::Arguments, reason)
    })?;

    remove(context, &config.name);
    let options = write(&payload, &directories(context, &config.name), &mut config.inherited)
        .map_err(|error| {
            Failure::generic(format!("Cannot write the files of {}: {error}", config.name))
        })?;
    config.run_opts.extend(options);
    Ok(())
}

fn write(
    payload: &Payload,
    [in_memory, on_disk]: &[PathBuf; 2],
    inherited: &mut Vec<(String, String)>,
) -> io::Result<Vec<String>> {
    let private =
        |directory: &Path| DirBuilder::new().recursive(true).mode(0o700).create(directory);
    let mut options = Vec::new();

    let mut lines = String::new();
    for (name, value) in &payload.environment {
        if !fits_line(value) {
            options.push(format!("--env={name}"));
            inherited.push((name.clone(), value.clone()));
        } else {
            lines += &format!("{name}={value}\n");
        }
    }
    if !lines.is_empty() {
        let path = in_memory.join("environment");
        private(in_memory)?;
        common_fs::volatile::write(&path, lines)?;
        options.push(format!("--env-file={}", path.display()));
    }

    let mut labels = String::new();
    for option in &payload.options {
        match option.strip_prefix("--label=") {
            Some(label) if fits_line(label) => labels += &format!("{label}\n"),
            // The engines take these only on the command line.
            _ => options.push(option.clone()),
        }
    }
    if !labels.is_empty() {
        let path = in_memory.join("labels");
        private(in_memory)?;
        common_fs::volatile::write(&path, labels)?;
        options.push(format!("--label-file={}", path.display()));
    }

    for (number, (target, files)) in payload.mounts.iter().enumerate() {
        let has_program = files.iter().any(|file| file.content.is_some() && file.mode & 0o111 != 0);
        let directory = if has_program { on_disk } else { in_memory };
        private(directory)?;

        let source = directory.join(number.to_string());
        for file in files {
            write_file(&source, file)?;
        }
        options.push(format!("--volume={}:{target}:ro,Z", source.display()));
    }
    Ok(options)
}

fn fits_line(text: &str) -> bool {
    !text.contains(['\n', '\r']) && text.len() <= LINE_MAX
}

fn write_file(mount: &Path, file: &File) -> io::Result<()> {
    let damaged = || io::Error::other("the stored files are damaged");
    let mut path = mount.to_owned();
    for component in Path::new(&file.path).components() {
        let Component::Normal(name) = component else { return Err(damaged()) };
        path.push(name);
    }

    match &file.content {
        Some(content) => common_fs::volatile::write(&path, content.bytes().ok_or_else(damaged)?)?,
        None => fs::create_dir(&path)?,
    }
    chown(&path, Some(file.uid), Some(file.gid))?;
    fs::set_permissions(&path, Permissions::from_mode(file.mode & 0o777))
}

/// Removes the files. A failure is only logged, because a failed stop would cause fencing.
pub(super) fn remove(context: &Context, container: &str) {
    for directory in directories(context, container) {
        if let Err(error) = fs::remove_dir_all(&directory)
            && error.kind() != io::ErrorKind::NotFound
        {
            eprintln!("cannot remove {}: {error}", directory.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use resource_agents_agents::container_spec::Content;

    fn file(path: &str, mode: u32, content: Option<&str>) -> File {
        let content = content.map(|text| Content::new(text.as_bytes()));
        let (uid, gid) = (nix::unistd::geteuid().as_raw(), nix::unistd::getegid().as_raw());
        File { path: path.to_owned(), mode, uid, gid, content }
    }

    #[test]
    fn values_reach_no_command_line_and_programs_are_on_disk() {
        let root = tempfile::tempdir().unwrap();
        let directories = ["memory", "disk"].map(|name| root.path().join(name));
        let environment = [("A", "sesame"), ("KEY", "sesame\nsesame")];
        let payload = Payload {
            environment: environment
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
            mounts: [(
                "/app".to_owned(),
                vec![file("", 0o755, None), file("run", 0o750, Some("#!"))],
            )]
            .into(),
            options: vec!["--label=backup.key=sesame".to_owned()],
            ..Payload::default()
        };

        let mut inherited = Vec::new();
        let options = write(&payload, &directories, &mut inherited).unwrap().join(" ");

        assert!(!options.contains("sesame") && options.contains("--env=KEY"), "{options}");
        assert_eq!(inherited, [("KEY".to_owned(), "sesame\nsesame".to_owned())]);
        assert_eq!(fs::read_to_string(directories[0].join("environment")).unwrap(), "A=sesame\n");
        assert_eq!(
            fs::read_to_string(directories[0].join("labels")).unwrap(),
            "backup.key=sesame\n"
        );
        assert_eq!(
            directories[1].join("0/run").metadata().unwrap().permissions().mode() & 0o777,
            0o750
        );
    }

    #[test]
    fn a_file_cannot_leave_its_mount() {
        let root = tempfile::tempdir().unwrap();
        write_file(&root.path().join("mount"), &file("../outside", 0o600, Some(""))).unwrap_err();
        assert!(!root.path().join("outside").exists());
    }
}
