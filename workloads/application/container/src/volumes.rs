//! Prepares the volumes of an application. Nothing here deletes or overwrites data.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command as Process, Stdio};

use cib_model::agent_log::WARNING;
use cib_model::container::host_paths;
use resource_agents_agents::container_spec::Volume;
use resource_agents_agents::ocf::{ExitCode, Failure};
use rustix::fs::{XattrFlags, fsetxattr, getxattr};
use rustix::io::Errno;

use super::command::Command;
use super::config::Config;
use super::payload::PROGRAMS;
use super::privacy;

/// The contents of a volume's mark while the image's files are being copied, and afterwards.
const COPYING: &str = "copying\n";
const READY: &str = "copying\nready\n";
/// The extended attribute with the mark of a volume that is a whole file system.
const MARK_ATTRIBUTE: &str = "user.systole.seed";

/// Creates the volumes that do not exist. The image must be on the host.
pub(super) fn prepare(
    application: Option<&str>,
    command: &Command,
    config: &Config,
) -> Result<(), Failure> {
    for volume in &config.volumes {
        let Volume::Host { path, seed, shared, .. } = volume else {
            ensure_in_runtime(command, volume)?;
            continue;
        };

        let directory = Path::new(path);
        let failed = |error| Failure::generic(format!("Cannot prepare the volume {path}: {error}"));
        if let Some(application) = application
            && let Err(error) = privacy::prepare(application, volume)
        {
            // A file server may refuse the change, and then has its own control of access.
            if !shared {
                return Err(failed(error));
            }
            eprintln!("{WARNING}Cannot make the volume {path} private: {error}");
        }
        if !directory.exists() {
            // The mark of a volume that the operator has deleted does not apply to the new one.
            common_fs::durable::remove(&beside(directory, "")).ok();
            common_fs::durable::create_directories(directory, 0o755).map_err(failed)?;
        }
        if let Some(target) = seed {
            let fill = || copy_from_image(command, config, target, directory);
            if !shared && carries_its_mark(directory) {
                initialize_file_system(directory, fill).map_err(failed)?;
            } else {
                initialize(directory, fill).map_err(failed)?;
            }
        }
        record_use(Path::new(PROGRAMS), volume).map_err(failed)?;
    }
    Ok(())
}

/// Makes existing volumes private. Those on a file server are left to the next start, because that may hang.
pub(super) fn restrict(application: &str, volumes: &[Volume]) -> Result<(), Failure> {
    for volume in volumes {
        if let Volume::Host { path, shared: false, .. } = volume {
            privacy::restrict(application, volume).map_err(|error| {
                Failure::generic(format!("Cannot make the volume {path} private: {error}"))
            })?;
        }
    }
    Ok(())
}

/// The file that records a volume's use on this host, and its content. It is not beside the volume, whose disk may
/// be missing.
fn record_of(state: &Path, volume: &Volume) -> Option<(PathBuf, String)> {
    let Volume::Host { path, since: Some(since), .. } = volume else { return None };
    Some((state.join(format!(".volumes{path}.since")), since.to_string()))
}

fn is_recorded(state: &Path, volume: &Volume) -> bool {
    record_of(state, volume)
        .is_some_and(|(file, since)| fs::read_to_string(file).is_ok_and(|text| text == since))
}

/// Whether a missing directory would mean that data is lost, rather than that the volume is new.
pub(super) fn has_been_used(volume: &Volume) -> bool {
    is_recorded(Path::new(PROGRAMS), volume)
}

fn record_use(state: &Path, volume: &Volume) -> io::Result<()> {
    let Some((file, since)) = record_of(state, volume).filter(|_| !is_recorded(state, volume))
    else {
        return Ok(());
    };
    common_fs::durable::create_directories(&file.with_file_name(""), 0o700)?;
    common_fs::durable::replace(&file, since, common_fs::durable::Access::PRIVATE)
}

pub(super) fn ensure_in_runtime(command: &Command, volume: &Volume) -> Result<(), Failure> {
    let Volume::Runtime { name, options, external, .. } = volume else { return Ok(()) };
    let exists = || command.call_successfully(&["volume", "inspect", name]).is_ok();
    if exists() {
        return Ok(());
    }
    if *external {
        let reason = format!("External volume {name} does not exist; create it");
        return Err(Failure::new(ExitCode::NotInstalled, reason));
    }

    let mut arguments = vec!["volume", "create"];
    arguments.extend(options.iter().map(String::as_str));
    arguments.push(name);
    match command.call_successfully(&arguments) {
        // Another container may have been faster.
        Err(failure) if !exists() => Err(failure),
        _ => Ok(()),
    }
}

/// Programs such as `initdb` need an empty directory, so the agent's own files are beside it.
fn beside(directory: &Path, suffix: &str) -> PathBuf {
    let name = directory.file_name().unwrap_or_default().to_string_lossy();
    directory.with_file_name(format!(".{name}.systole{suffix}"))
}

fn has_data(directory: &Path) -> io::Result<bool> {
    let mut entries = fs::read_dir(directory)?;
    Ok(entries.any(|entry| !entry.is_ok_and(|entry| entry.file_name() == "lost+found")))
}

/// Whether a directory is a mount point with extended attributes. A mark beside it would stay behind in a failover,
/// and could later have an interrupted copy repeated over the service's data.
fn carries_its_mark(directory: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).map(|metadata| metadata.dev()).ok();
    device(directory) != device(&directory.join("..")) && own_mark(directory).is_ok()
}

fn own_mark(directory: &Path) -> io::Result<String> {
    let mut value = [0; READY.len()];
    match getxattr(directory, MARK_ATTRIBUTE, &mut value) {
        Ok(length) => Ok(String::from_utf8_lossy(&value[..length]).into_owned()),
        Err(Errno::NODATA) => Ok(String::new()),
        Err(error) => Err(error.into()),
    }
}

/// As [`initialize`], for a directory that [carries its mark](carries_its_mark).
fn initialize_file_system(
    directory: &Path,
    fill: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    // Several services may share the volume.
    let root = File::open(directory)?;
    root.lock()?;
    let state = own_mark(directory)?;
    if state == READY || (state != COPYING && has_data(directory)?) {
        return Ok(());
    }

    let set_mark = |state: &str| {
        fsetxattr(&root, MARK_ATTRIBUTE, state.as_bytes(), XattrFlags::empty())?;
        root.sync_all()
    };
    set_mark(COPYING)?;
    fill()?;
    nix::unistd::syncfs(&root)?;
    set_mark(READY)
}

/// Calls `fill` for a volume that has never held data, and again if that was interrupted.
fn initialize(directory: &Path, fill: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let mark_path = beside(directory, "");
    if !mark_path.exists() && has_data(directory)? {
        return Ok(());
    }

    // Replicas on several nodes may share the volume.
    let mut mark = File::options().read(true).append(true).create(true).open(&mark_path)?;
    mark.lock()?;
    let mut state = String::new();
    (&mark).take(READY.len() as u64).read_to_string(&mut state)?;

    if state == READY {
        return Ok(());
    }
    if state != COPYING {
        if has_data(directory)? {
            return Ok(());
        }
        mark.set_len(0)?;
        mark.write_all(COPYING.as_bytes())?;
        mark.sync_all()?;
    }

    fill()?;
    nix::unistd::syncfs(File::open(directory)?)?;
    mark.write_all(&READY.as_bytes()[COPYING.len()..])?;
    mark.sync_all()
}

/// Only `export` shows the owners of an image's files in both runtimes, and it needs no program in the image.
fn copy_from_image(
    command: &Command,
    config: &Config,
    target: &str,
    directory: &Path,
) -> io::Result<()> {
    let staging = beside(directory, "-new");
    if staging.exists() {
        fs::remove_dir_all(&staging)?;
    }
    fs::create_dir(&staging)?;
    let staging = staging.canonicalize()?;

    let member = target.trim_matches('/');
    let extracted = command.with_scratch_container(
        &config.name,
        &["--entrypoint=/none", config.image_to_run()],
        |name| extract(command, name, member, &staging).map_err(Failure::generic),
    );
    extracted.map_err(|failure| io::Error::other(failure.reason.unwrap_or_default()))?;

    // A symbolic link in the image must not lead to the host's files.
    let source = staging.join(member);
    if source.is_dir() && source.canonicalize()? == source {
        let copied = common_fs::bounded::output(
            Process::new("cp").arg("-a").arg(source.join(".")).arg(directory),
        )?;
        if !copied.status.success() {
            return Err(io::Error::other(String::from_utf8_lossy(&copied.stderr).into_owned()));
        }
    }
    fs::remove_dir_all(&staging)
}

fn extract(command: &Command, container: &str, member: &str, into: &Path) -> io::Result<()> {
    let mut export =
        command.process().args(["export", container]).stdout(Stdio::piped()).spawn()?;
    let archive = export.stdout.take().ok_or_else(|| io::Error::other("export has no output"))?;

    let mut tar = Process::new("tar");
    tar.args(["--extract", "--preserve-permissions", "--numeric-owner", "--directory"]).arg(into);
    tar.args(["--", member])
        .env("LC_ALL", "C")
        .stdin(archive)
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    let started = tar.spawn();
    // Closes this process's end of the pipe, so that the export ends if tar does.
    drop(tar);
    let extracted = started.and_then(common_fs::bounded::wait_with_output);
    let exported = export.wait()?;

    let extracted =
        extracted.map_err(|error| io::Error::other(format!("cannot run tar: {error}")))?;
    let errors = String::from_utf8_lossy(&extracted.stderr);
    if !extracted.status.success() && !errors.contains("Not found in archive") {
        return Err(io::Error::other(errors.into_owned()));
    }
    if !exported.success() {
        return Err(io::Error::other(format!("the export of the image failed: {exported}")));
    }
    Ok(())
}

/// Whether a start creates this path of the host.
pub(super) fn is_created_at_start(config: &Config, source: &str) -> bool {
    let is_own = |volume: &Volume| match volume {
        Volume::Host { path, shared: false, .. } => path == source && !has_been_used(volume),
        _ => false,
    };
    config.volumes.iter().any(is_own) || config.mount_points.iter().any(|path| path == source)
}

/// The paths that a container mounts, which neither exist nor are created by its start.
pub(super) fn missing_sources(config: &Config) -> impl Iterator<Item = &str> {
    let sources = host_paths(&config.run_opts).into_iter();
    sources.filter(|source| !is_created_at_start(config, source) && !Path::new(source).exists())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_filled(directory: &Path) -> bool {
        let mut was_called = false;
        let fill = || {
            was_called = true;
            Ok(())
        };
        initialize(directory, fill).unwrap();
        was_called
    }

    #[test]
    fn a_volume_is_filled_once_and_never_over_data() {
        let root = tempfile::tempdir().unwrap();
        let [new, used] = ["new", "used"].map(|name| root.path().join(name));
        fs::create_dir_all(new.join("lost+found")).unwrap();
        fs::create_dir_all(used.join("data")).unwrap();

        assert!(is_filled(&new));
        assert!(!is_filled(&new));
        assert!(!is_filled(&used));
    }

    #[test]
    fn a_volume_is_new_until_it_is_used_and_again_for_a_new_application() {
        let state = tempfile::tempdir().unwrap();
        let volume = |since| Volume::Host {
            path: "/srv/v".to_owned(),
            shared: false,
            seed: None,
            node: None,
            since,
        };
        assert!(!is_recorded(state.path(), &volume(Some(7))));

        record_use(state.path(), &volume(Some(7))).unwrap();
        assert_eq!(
            [Some(7), Some(9), None].map(|since| is_recorded(state.path(), &volume(since))),
            [true, false, false]
        );
    }

    #[test]
    fn a_volume_of_an_earlier_release_counts_as_used_and_filled() {
        assert_used_and_filled(
            include_str!("../../../../tests/fixtures/0.2.0/application/volume.since"),
            include_str!("../../../../tests/fixtures/0.2.0/application/volume.mark"),
        );
        assert_used_and_filled(
            include_str!("../../../../tests/fixtures/0.3.0/application/volume.since"),
            include_str!("../../../../tests/fixtures/0.3.0/application/volume.mark"),
        );
        assert_used_and_filled(
            include_str!("../../../../tests/fixtures/0.4.0/application/volume.since"),
            include_str!("../../../../tests/fixtures/0.4.0/application/volume.mark"),
        );
        assert_used_and_filled(
            include_str!("../../../../tests/fixtures/0.5.0/application/volume.since"),
            include_str!("../../../../tests/fixtures/0.5.0/application/volume.mark"),
        );
        assert_used_and_filled(
            include_str!("../../../../tests/fixtures/0.6.0/application/volume.since"),
            include_str!("../../../../tests/fixtures/0.6.0/application/volume.mark"),
        );
        assert_used_and_filled(
            include_str!("../../../../tests/fixtures/0.7.0/application/volume.since"),
            include_str!("../../../../tests/fixtures/0.7.0/application/volume.mark"),
        );
    }

    fn assert_used_and_filled(since: &str, mark: &str) {
        let root = tempfile::tempdir().unwrap();
        for directory in [".volumes/srv/shop", "data"] {
            fs::create_dir_all(root.path().join(directory)).unwrap();
        }
        fs::write(root.path().join(".volumes/srv/shop/data.since"), since).unwrap();
        fs::write(root.path().join(".data.systole"), mark).unwrap();

        let volume = Volume::Host {
            path: "/srv/shop/data".to_owned(),
            shared: false,
            seed: None,
            node: None,
            since: Some(since.parse().unwrap()),
        };
        assert!(is_recorded(root.path(), &volume));
        assert!(!is_filled(&root.path().join("data")));
    }

    #[test]
    fn the_mark_of_a_file_system_moves_with_it() {
        // The usual temporary directory may be a tmpfs without extended attributes.
        let root = tempfile::tempdir_in("/var/tmp").unwrap();
        let [on_alpha, on_beta] = ["alpha", "beta"].map(|node| root.path().join(node));
        fs::create_dir(&on_alpha).unwrap();
        let interrupted =
            || fs::write(on_alpha.join("file"), "half").and(Err(io::Error::other("power cut")));
        initialize_file_system(&on_alpha, interrupted).unwrap_err();

        fs::rename(&on_alpha, &on_beta).unwrap();
        initialize_file_system(&on_beta, || fs::write(on_beta.join("file"), "whole")).unwrap();

        fs::rename(&on_beta, &on_alpha).unwrap();
        initialize_file_system(&on_alpha, || fs::write(on_alpha.join("file"), "again")).unwrap();
        assert_eq!(fs::read_to_string(on_alpha.join("file")).unwrap(), "whole");
    }

    #[test]
    fn an_interrupted_copy_is_repeated() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("volume");
        fs::create_dir(&directory).unwrap();

        let interrupted =
            || fs::write(directory.join("half"), "").and(Err(io::Error::other("power cut")));
        initialize(&directory, interrupted).unwrap_err();

        assert!(is_filled(&directory));
    }
}
