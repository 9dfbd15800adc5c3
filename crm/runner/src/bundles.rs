//! Runs a bundle's resource in a container whose image contains only the service.
//!
//! The host supplies the executor: this program, with the host's loader and libraries, because the image's
//! may differ. All of it is mounted read-only in a dedicated directory. The image needs a shell, as most
//! agents do. The image's own `pacemaker-remoted` and Pacemaker tools take precedence.

use std::fs::{self, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use cib_model::container::Engine;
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
    let is_runtime = Engine::named(&agent.name).is_some();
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
    let (program, glibc) = match program() {
        Ok(files) => files,
        // The image must then contain whatever the bundle's own command needs.
        Err(_) if !params.iter().any(is_default) => return Ok(params),
        Err(reason) => return Err(reason),
    };
    write_scripts(Path::new(SCRIPTS), &glibc.loader_inside())
        .map_err(|error| format!("cannot write to {SCRIPTS}: {error}"))?;
    Ok(with_mounts(params, &program, &glibc))
}

/// Adds the mounts of the host's files, and starts the executor unless the bundle has its own command.
fn with_mounts(
    mut params: Vec<(String, String)>,
    program: &Path,
    glibc: &Glibc,
) -> Vec<(String, String)> {
    let mounts = [(Path::new(SCRIPTS), "bin"), (&glibc.libraries, "lib"), (program, "program")];
    let mounts = mounts.into_iter().chain(glibc.loader_mount());
    let mounts = mounts.map(|(host, name)| format!(" -v {}:{INSIDE}/{name}:ro", host.display()));
    let mounts: String = mounts.collect();
    for (name, value) in &mut params {
        match name.as_str() {
            "run_opts" => value.push_str(&mounts),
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

/// The paths of this program and of its C library.
fn program() -> Result<(PathBuf, Glibc), String> {
    let program = std::env::current_exe()
        .map_err(|error| format!("cannot locate the daemon's executable: {error}"))?;
    let program = current_file(&program.to_string_lossy()).to_owned();
    let maps = fs::read_to_string("/proc/self/maps")
        .map_err(|error| format!("cannot read /proc/self/maps: {error}"))?;
    let glibc = Glibc::in_maps(&maps).filter(|glibc| glibc.libraries.join(GNUTLS).exists());
    let glibc = glibc.ok_or_else(|| {
        format!(
            "{GNUTLS} is not in this node's system library directory, so no resource can run in the \
             container unless its image has pacemaker-remoted and the bundle sets \
             run-command=pacemaker-remoted"
        )
    })?;
    Ok((program, glibc))
}

/// The file for a path from `/proc`. After an upgrade, the new file is at the path of the deleted one.
fn current_file(path: &str) -> &Path {
    Path::new(path.strip_suffix(" (deleted)").unwrap_or(path))
}

/// The host's dynamic loader and system library directory.
struct Glibc {
    loader: PathBuf,
    libraries: PathBuf,
}

impl Glibc {
    /// Finds both among the files that a process has mapped.
    fn in_maps(maps: &str) -> Option<Glibc> {
        let find = |prefixes: [&str; 2]| {
            let mut files =
                maps.lines().filter_map(|line| Some(current_file(&line[line.find('/')?..])));
            files.find(|file| {
                let name = file.file_name().unwrap_or_default().to_string_lossy();
                prefixes.iter().any(|prefix| name.starts_with(prefix))
            })
        };
        Some(Glibc {
            loader: find(["ld-", "ld64.so."])?.to_owned(),
            libraries: find(["libc.so.", "libc-2."])?.parent()?.to_owned(),
        })
    }

    /// An additional mount if the loader is outside the library directory. Mounting only the file would
    /// combine the old loader with the new libraries after an upgrade of glibc.
    fn loader_mount(&self) -> Option<(&Path, &'static str)> {
        let directory = self.loader.parent().filter(|directory| *directory != self.libraries);
        directory.map(|directory| (directory, "loader"))
    }

    /// The loader's path in the container.
    fn loader_inside(&self) -> String {
        let mount = self.loader_mount().map_or("lib", |(_, name)| name);
        format!("{INSIDE}/{mount}/{}", self.loader.file_name().unwrap_or_default().display())
    }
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
        "#!/bin/sh\nexec {loader} --library-path {INSIDE}/lib --argv0 \"$0\" \
         {INSIDE}/program \"$@\"\n"
    );
    for (name, text) in [("start", start), ("run", run)] {
        let (file, new) = (directory.join(name), directory.join(format!("{name}.new")));
        common_fs::volatile::write(&new, text)?;
        fs::set_permissions(&new, Permissions::from_mode(0o755))?;
        common_fs::volatile::rename(new, file)?;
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
            with_mounts(
                params.into(),
                Path::new("/usr/sbin/systole"),
                &glibc("/lib/ld-2.so", "/lib/libc.so.6"),
            )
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
        write_scripts(directory.path(), "/opt/systole/lib/ld.so").unwrap();
        write_scripts(directory.path(), "/opt/systole/lib/ld.so").unwrap();
        let text = fs::read_to_string(directory.path().join("crm_attribute")).unwrap();
        assert!(text.contains("/opt/systole/lib/ld.so --library-path"), "{text}");
        for name in ["start", "run"] {
            let checked = Command::new("sh").arg("-n").arg(directory.path().join(name)).status();
            assert!(checked.unwrap().success(), "{name}");
        }
    }

    fn glibc(loader: &str, libc: &str) -> Glibc {
        let maps = format!(
            "55d0-55d1 r--p 0 08:01 1    /usr/sbin/systole\n7f00-7f01 rw-p 0 00:00 0\n\
             7f02-7f03 r--p 0 08:01 2    {libc}\n7f04-7f05 r--p 0 08:01 3    {loader}\n"
        );
        Glibc::in_maps(&maps).unwrap()
    }

    #[test]
    fn the_loader_of_each_architecture_is_found_even_after_an_upgrade() {
        for name in ["ld-linux-x86-64.so.2", "ld-linux-aarch64.so.1", "ld64.so.1", "ld64.so.2"] {
            for suffix in ["", " (deleted)"] {
                let [loader, libc] = [name, "libc.so.6"].map(|n| format!("/usr/lib64/{n}{suffix}"));
                let glibc = glibc(&loader, &libc);
                assert_eq!(glibc.loader_inside(), format!("/opt/systole/lib/{name}"));
                assert_eq!(glibc.libraries, Path::new("/usr/lib64"));
            }
        }
    }

    #[test]
    fn a_loader_outside_the_library_directory_is_mounted_too() {
        let glibc = glibc("/usr/lib/ld64.so.1", "/usr/lib64/libc.so.6");
        assert_eq!(glibc.loader_inside(), "/opt/systole/loader/ld64.so.1");
        let params = vec![("run_opts".to_owned(), String::new())];
        let (_, options) = &with_mounts(params, Path::new("/usr/sbin/systole"), &glibc)[0];
        assert!(options.contains(" -v /usr/lib64:/opt/systole/lib:ro"), "{options}");
        assert!(options.contains(" -v /usr/lib:/opt/systole/loader:ro"), "{options}");
    }

    #[test]
    fn the_loader_of_this_process_is_found() {
        let glibc = Glibc::in_maps(&fs::read_to_string("/proc/self/maps").unwrap()).unwrap();
        assert!(glibc.libraries.join("libc.so.6").exists());
        let version = Command::new(glibc.loader).arg("--version").output().unwrap();
        assert!(version.stdout.starts_with(b"ld.so "), "{version:?}");
    }
}
