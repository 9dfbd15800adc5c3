//! Runs a bundle's resource in a container whose image contains only the service.
//!
//! The host supplies the executor: this program, with the host's loader and libraries, because the image's
//! may differ. All of it is mounted read-only in a dedicated directory. The image needs a shell, as most
//! agents do. The image's own `pacemaker-remoted` and Pacemaker tools take precedence.

use std::fs::{self, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use crm_executor::{Agent, Operation};

/// The default command of a bundle (see `bundle.rs` of the policy engine).
const EXECUTOR: &str = "/usr/sbin/pacemaker-remoted";
/// Path of the pre-shared key, on the host and in the container.
const KEY: &str = "/etc/pacemaker/authkey";
/// Mount point of the host's files in the container.
const INSIDE: &str = "/opt/systole";
/// Script directory on the host. Not under /run, which many hosts mount `noexec`.
const SCRIPTS: &str = "/var/lib/pacemaker/bundles";
/// The TLS library, which is loaded at runtime.
const GNUTLS: &str = "libgnutls.so.30";
/// The command names of this program in the container.
const NAMES: [&str; 12] = [
    "attrd_updater",
    "cibadmin",
    "crm_attribute",
    "crm_failcount",
    "crm_master",
    "crm_mon",
    "crm_node",
    "crm_resource",
    "crm_standby",
    "crm_ticket",
    "pacemaker-remoted",
    "systole",
];

/// Whether this agent runs bundle containers. Such agents are named after their runtime.
pub(crate) fn has_containers(agent: &Agent) -> bool {
    let is_runtime = ["podman", "docker"].contains(&agent.name.as_str());
    is_runtime && agent.provider.as_deref() == Some("heartbeat")
}

/// Whether an operation starts a container of a bundle with a resource inside.
pub(crate) fn needs_executor(operation: &Operation) -> bool {
    let shares_key = |(name, value): &(String, String)| name == "run_opts" && value.contains(KEY);
    operation.action == "start"
        && has_containers(&operation.agent)
        && operation.params.iter().any(shares_key)
}

/// Returns the container parameters that provide an executor, or make one available if the bundle has its own
/// command.
///
/// # Errors
/// If this host cannot supply the executor.
pub(crate) fn with_executor(
    params: Vec<(String, String)>,
) -> Result<Vec<(String, String)>, String> {
    if !Path::new(KEY).exists() {
        return Err(format!(
            "the key for connections to containers, {KEY}, is missing on this node: create it with \
             'systole keygen --out {KEY}', and copy it to all nodes"
        ));
    }
    let is_default = |(name, value): &(String, String)| name == "run_cmd" && value == EXECUTOR;
    let (program, loader) = match program() {
        Ok(files) => files,
        // The image must then contain whatever the bundle's own command needs.
        Err(_) if !params.iter().any(is_default) => return Ok(params),
        Err(reason) => return Err(reason),
    };
    let name = loader.file_name().unwrap_or_default().to_string_lossy();
    write_scripts(Path::new(SCRIPTS), &name)
        .map_err(|error| format!("cannot write to {SCRIPTS}: {error}"))?;
    Ok(with_mounts(params, &program, loader.parent().unwrap_or(Path::new("/"))))
}

/// Adds the mounts of the host's files, and starts the executor unless the bundle has its own command.
fn with_mounts(
    mut params: Vec<(String, String)>,
    program: &Path,
    libraries: &Path,
) -> Vec<(String, String)> {
    let mounts = [(Path::new(SCRIPTS), "bin"), (libraries, "lib"), (program, "program")];
    let mounts = mounts.map(|(host, name)| format!(" -v {}:{INSIDE}/{name}:ro", host.display()));
    for (name, value) in &mut params {
        match name.as_str() {
            "run_opts" => value.push_str(&mounts.concat()),
            "run_cmd" if value == EXECUTOR => *value = format!("{INSIDE}/bin/start"),
            _ => {}
        }
    }
    params
}

/// The path for re-executing this program. In a container, `/proc/self/exe` refers to the host's loader
/// instead.
pub(crate) fn own_program() -> PathBuf {
    let is_inside = std::env::current_exe().is_ok_and(|exe| exe.starts_with(INSIDE));
    if is_inside { Path::new(INSIDE).join("bin/systole") } else { "/proc/self/exe".into() }
}

/// The paths of this program and of its loader, which is in the library directory.
fn program() -> Result<(PathBuf, PathBuf), String> {
    let program = std::env::current_exe()
        .map_err(|error| format!("cannot locate the daemon's executable: {error}"))?;
    // After an upgrade, the new binary is at the same path.
    let text = program.to_string_lossy();
    let program = PathBuf::from(text.strip_suffix(" (deleted)").unwrap_or(&text));
    let maps = fs::read_to_string("/proc/self/maps")
        .map_err(|error| format!("cannot read /proc/self/maps: {error}"))?;
    let loader = loader(&maps).filter(|loader| loader.with_file_name(GNUTLS).exists());
    let loader = loader.ok_or_else(|| {
        format!(
            "{GNUTLS} is not in this node's system library directory, so no resource can run in the \
             container unless its image has pacemaker-remoted and the bundle sets \
             run-command=pacemaker-remoted"
        )
    })?;
    Ok((program, loader))
}

/// The dynamic loader among the files that a process has mapped.
fn loader(maps: &str) -> Option<PathBuf> {
    let files = maps.lines().filter_map(|line| Some(Path::new(&line[line.find('/')?..])));
    let is_loader =
        |file: &&Path| file.file_name().is_some_and(|n| n.to_string_lossy().starts_with("ld-"));
    files.filter(is_loader).map(Path::to_owned).next()
}

/// Writes the container's entry point and a wrapper script for each command name.
fn write_scripts(directory: &Path, loader: &str) -> std::io::Result<()> {
    fs::create_dir_all(directory)?;
    fs::set_permissions(directory, Permissions::from_mode(0o755))?;
    let start = format!(
        "#!/bin/sh\nPATH=$PATH:/usr/sbin:/sbin:{INSIDE}/bin\ntool=$(command -v crm_attribute)\n\
         HA_SBIN_DIR=${{tool%/*}}\nexport PATH HA_SBIN_DIR\nexec pacemaker-remoted\n"
    );
    let run = format!(
        "#!/bin/sh\nexec {INSIDE}/lib/{loader} --library-path {INSIDE}/lib --argv0 \"$0\" \
         {INSIDE}/program \"$@\"\n"
    );
    for (name, text) in [("start", start), ("run", run)] {
        let (file, new) = (directory.join(name), directory.join(format!("{name}.new")));
        fs::write(&new, text)?;
        fs::set_permissions(&new, Permissions::from_mode(0o755))?;
        fs::rename(new, file)?;
    }
    for name in NAMES {
        match symlink("run", directory.join(name)) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    fn start(name: &str, options: &str) -> Operation {
        Operation {
            resource: "web-podman-0".to_owned(),
            action: "start".to_owned(),
            interval_ms: 0,
            timeout_ms: 1000,
            start_delay_ms: 0,
            agent: Agent {
                class: "ocf".to_owned(),
                provider: Some("heartbeat".to_owned()),
                name: name.to_owned(),
            },
            params: vec![("run_opts".to_owned(), options.to_owned())],
            tag: String::new(),
        }
    }

    #[test]
    fn only_containers_that_share_the_key_need_an_executor() {
        let key = format!(" -e PCMK_stderr=1 -v {KEY}:{KEY}");
        assert!(needs_executor(&start("podman", &key)) && needs_executor(&start("docker", &key)));
        assert!(
            !needs_executor(&start("podman", " -p 80:80"))
                && !needs_executor(&start("nginx", &key))
        );
    }

    #[test]
    fn a_bundle_with_a_command_of_its_own_can_use_the_hosts_executor() {
        let with_mounts = |command: &str| {
            let params = [("run_opts", "-e A=1"), ("run_cmd", command)];
            let params = params.map(|(name, value)| (name.to_owned(), value.to_owned()));
            with_mounts(params.into(), Path::new("/usr/sbin/systole"), Path::new("/usr/lib"))
        };
        let (usual, own) = (with_mounts(EXECUTOR), with_mounts("/srv/prepare"));
        assert_eq!(
            (usual[1].1.as_str(), own[1].1.as_str()),
            ("/opt/systole/bin/start", "/srv/prepare")
        );
        assert!(own[0].1.starts_with("-e A=1 -v ") && own[0] == usual[0], "{own:?}");
        assert!(own[0].1.ends_with(" -v /usr/sbin/systole:/opt/systole/program:ro"), "{own:?}");
    }

    #[test]
    fn the_scripts_run_this_program_by_any_of_its_names() {
        let directory = tempfile::tempdir().unwrap();
        write_scripts(directory.path(), "ld.so").unwrap();
        write_scripts(directory.path(), "ld.so").unwrap();
        let text = fs::read_to_string(directory.path().join("crm_attribute")).unwrap();
        assert!(text.contains("/opt/systole/lib/ld.so --library-path"), "{text}");
        for name in ["start", "run"] {
            let checked = Command::new("sh").arg("-n").arg(directory.path().join(name)).status();
            assert!(checked.unwrap().success(), "{name}");
        }
    }

    #[test]
    fn the_loader_is_found_among_the_mapped_files() {
        let maps = "55d0-55d1 r--p 0 08:01 1    /usr/sbin/systole\n7f00-7f01 rw-p 0 00:00 0\n\
            7f02-7f03 r--p 0 08:01 2    /usr/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2\n";
        let loader = loader(maps);
        assert_eq!(loader, Some("/usr/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2".into()));
    }
}
