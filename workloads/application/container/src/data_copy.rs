//! Copies an application's data onto its storage: see [`cib_model::container::copy`].
//!
//! Invariants:
//! - an origin is only read while no container can write to it, and its contents never change;
//! - a destination that has data is never replaced;
//! - the only thing that is ever deleted is the staging directory, which no service has used.

mod originals;
mod writers;

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use cib_model::container::Engine;
use cib_model::container::copy::{Job, ORIGINALS, Origin, PARAMETER, PlainContainer, Step};
use common_fs::{bounded, durable, volatile};
use common_text::command;
use resource_agents_agents::ensure_self_contained;
use resource_agents_agents::ocf::{Context, Failure};
use serde_json::Value;

/// How soon a copy notices that it has been abandoned.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) fn act(context: &Context) -> Result<(), Failure> {
    let json = context.variable(&format!("OCF_RESKEY_{PARAMETER}")).unwrap_or_default();
    let job: Job = serde_json::from_str(json).map_err(|error| {
        Failure::generic(format!("the job cannot be read ({error}); upgrade this node"))
    })?;

    let copying = Copying { job: &job, marks: context.state_dir(), originals: ORIGINALS.into() };
    let remark = copying.run().map_err(Failure::generic)?;
    resource_agents_agents::print(&remark);
    Ok(())
}

struct Copying<'a> {
    job: &'a Job,
    /// A directory that a reboot empties. After one, the containers may have written to the origins again, so no
    /// earlier copy counts.
    marks: PathBuf,
    /// Where the origins are kept once they are outdated.
    originals: PathBuf,
}

impl Copying<'_> {
    fn run(&self) -> Result<String, String> {
        let mut remarks = Vec::new();
        match self.job.step {
            Step::Check => self.check()?,
            Step::Copy => self.copy()?,
            Step::Abandon => remarks = self.abandon()?,
            Step::Retire => {
                remarks.extend(self.job.containers.iter().filter_map(retire));
                remarks.extend(self.retire_origins());
            }
        }
        Ok(remarks.join("; "))
    }

    fn mark(&self, name: &str) -> PathBuf {
        self.marks.join(format!("{}.{name}", self.job.token))
    }

    fn set_mark(&self, name: &str) -> Result<File, String> {
        let path = self.mark(name);
        let created = fs::create_dir_all(&self.marks).and_then(|()| volatile::create(&path));
        created.map_err(cannot("write", &path))
    }

    /// Waits until no other job of this deployment is at work.
    fn lock(&self) -> Result<File, String> {
        let file = self.set_mark("lock")?;
        file.lock().map_err(cannot("lock", &self.mark("lock")))?;
        Ok(file)
    }

    fn staging(&self) -> PathBuf {
        Path::new(&self.job.storage.directory).join(".incomplete")
    }

    /// Whoever unmounts the storage ends the processes that have it open. So while the result is held, nothing is
    /// written to the directory below the mount.
    fn open_storage(&self) -> Result<File, String> {
        let mount_point = Path::new(&self.job.storage.mount_point);
        let root = File::open(mount_point).map_err(cannot("open", mount_point))?;
        if !writers::is_mount_point(mount_point).map_err(cannot("examine", mount_point))? {
            return Err(format!("nothing is mounted at {}", mount_point.display()));
        }
        Ok(root)
    }

    fn origins(&self) -> Result<Vec<PathBuf>, String> {
        self.job.transfers.iter().map(|transfer| locate(&transfer.origin)).collect()
    }

    fn check(&self) -> Result<(), String> {
        if self.job.transfers.is_empty() {
            return Ok(());
        }
        let root = self.open_storage()?;
        let origins = self.origins()?;
        ensure_self_contained(&self.job.transfers)?;
        self.ensure_vacant()?;

        let space = nix::sys::statvfs::fstatvfs(&root).map_err(|error| error.to_string())?;
        let free = space.blocks_available() * space.fragment_size() + used_bytes(&self.staging());
        let needed: u64 = origins.iter().map(|origin| used_bytes(origin)).sum();
        if needed > free {
            return Err(format!(
                "the data takes {} MiB, but {} has only {} MiB free; give --replicated a larger size, or enlarge \
                 that storage",
                needed.div_ceil(1 << 20),
                self.job.storage.id,
                free >> 20
            ));
        }
        Ok(())
    }

    fn ensure_vacant(&self) -> Result<(), String> {
        for transfer in &self.job.transfers {
            let destination = Path::new(&transfer.destination);
            let is_empty = destination.read_dir().is_ok_and(|mut entries| entries.next().is_none());
            if destination.symlink_metadata().is_ok() && !is_empty {
                return Err(format!(
                    "both {} and {} have data; move away the one that is outdated",
                    transfer.origin.source(),
                    transfer.destination
                ));
            }
        }
        Ok(())
    }

    fn copy(&self) -> Result<(), String> {
        let _lock = self.lock()?;
        self.ensure_wanted()?;
        self.control_containers("stop")?;
        if self.job.transfers.is_empty() {
            return Ok(());
        }

        let root = self.open_storage()?;
        if !self.mark("staged").exists() {
            self.ensure_vacant()?;
            self.stage()?;
            nix::unistd::syncfs(&root).map_err(|error| format!("cannot sync the copy: {error}"))?;
            self.set_mark("staged")?;
        }
        self.publish()
    }

    fn ensure_wanted(&self) -> Result<(), String> {
        if self.mark("abandoned").exists() {
            return Err("the deployment has ended".to_owned());
        }
        Ok(())
    }

    fn stage(&self) -> Result<(), String> {
        let staging = self.staging();
        remove_tree(&staging)?;
        // The origins may have been protected by their parents' modes.
        durable::create_directories(&staging, 0o700).map_err(cannot("create", &staging))?;

        let origins = self.origins()?;
        writers::ensure_none(&origins)?;
        for (number, origin) in origins.iter().enumerate() {
            self.copy_tree(origin, &staging.join(number.to_string()))?;
        }
        // A unit or a restart policy may have started a container again.
        writers::ensure_none(&origins)
    }

    fn copy_tree(&self, origin: &Path, copy: &Path) -> Result<(), String> {
        // A pipe could fill up while this waits.
        let errors = self.set_mark("errors")?;
        let mut cp = Command::new("cp");
        cp.args(["--archive", "--no-target-directory", "--"]).args([origin, copy]);
        let mut child =
            cp.stdin(Stdio::null()).stderr(errors).spawn().map_err(cannot("copy", origin))?;

        let status = loop {
            if let Some(status) = child.try_wait().map_err(cannot("copy", origin))? {
                break status;
            }
            if self.ensure_wanted().is_err() {
                // It may have exited meanwhile.
                let _ = child.kill();
            }
            std::thread::sleep(POLL_INTERVAL);
        };

        self.ensure_wanted()?;
        if !status.success() {
            let text = bounded::read_to_string(self.mark("errors"), 16 << 20).unwrap_or_default();
            let reason = text.lines().next().map_or(status.to_string(), str::to_owned);
            return Err(format!("cannot copy {}: {reason}", origin.display()));
        }
        Ok(())
    }

    fn publish(&self) -> Result<(), String> {
        for (number, transfer) in self.job.transfers.iter().enumerate() {
            let staged = self.staging().join(number.to_string());
            let destination = Path::new(&transfer.destination);
            if !staged.exists() && destination.exists() {
                continue;
            }

            // This succeeds only for an empty directory, which a file could not replace.
            let _ = fs::remove_dir(destination);
            durable::create_directories(&destination.with_file_name(""), 0o700)
                .and_then(|()| durable::rename(&staged, destination))
                .map_err(cannot("create", destination))?;
        }
        remove_tree(&self.staging())
    }

    /// Returns remarks.
    fn abandon(&self) -> Result<Vec<String>, String> {
        self.set_mark("abandoned")?;
        let _lock = self.lock()?;

        // The containers matter more than the copy, which a later deployment would name.
        let remarks = self.set_aside().unwrap_or_else(|reason| vec![reason]);
        self.control_containers("start")?;
        Ok(remarks)
    }

    fn set_aside(&self) -> Result<Vec<String>, String> {
        if self.job.transfers.is_empty() {
            return Ok(Vec::new());
        }
        let _root = self.open_storage()?;
        remove_tree(&self.staging())?;
        if !self.mark("staged").exists() {
            return Ok(Vec::new());
        }

        let mut kept = Vec::new();
        for transfer in &self.job.transfers {
            let destination = Path::new(&transfer.destination);
            let aside = format!("{}.unused-{}", transfer.destination, self.job.token);
            if destination.exists() && !Path::new(&aside).exists() {
                durable::rename(destination, Path::new(&aside))
                    .map_err(cannot("rename", destination))?;
            }
            kept.push(aside);
        }
        Ok(vec![format!(
            "the copy, with whatever was written to it, is kept as {}",
            kept.join(" and ")
        )])
    }

    /// Returns remarks, with the way back.
    fn retire_origins(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        let mut ways_back = Vec::new();
        for transfer in self.job.transfers.iter().filter(|one| one.sets_origin_aside) {
            let copy = Path::new(&transfer.destination);
            let outcome = path_of(&transfer.origin).and_then(|path| {
                originals::set_aside(Path::new(&path), copy, &self.originals, &self.job.token)
                    .map_err(|error| error.to_string())
            });
            match outcome {
                Ok(aside) => ways_back.push(aside.way_back()),
                Err(reason) => remarks.push(format!(
                    "{} is outdated, but could not be set aside ({reason}), so make sure that no backup reads it",
                    transfer.origin.source()
                )),
            }
        }

        if !ways_back.is_empty() {
            remarks.push(format!(
                "the original data is set aside, and backups must read {} from now on. To return to the original, \
                 without what is written from now on, remove the application and run {}",
                self.job.storage.directory,
                ways_back.join(", then ")
            ));
        }
        remarks
    }

    /// Stops or starts the containers that were running. A failure of one does not leave the others out.
    fn control_containers(&self, verb: &str) -> Result<(), String> {
        let mut failures = Vec::new();
        for container in self.job.containers.iter().filter(|container| container.is_running) {
            failures.extend(call(&container.engine, &[verb, &container.name]).err());
        }
        if failures.is_empty() { Ok(()) } else { Err(failures.join("; ")) }
    }
}

/// Returns a remark if the container may still start by itself. Podman can change the policy only since 5.1.
fn retire(container: &PlainContainer) -> Option<String> {
    let PlainContainer { engine, name, starts_at_boot, .. } = container;
    if !starts_at_boot || call(engine, &["update", "--restart=no", name]).is_ok() {
        return None;
    }
    Some(format!(
        "the container {name} may start at boot, with outdated data; remove it with {}",
        command!("{} rm {}", engine, name)
    ))
}

fn path_of(origin: &Origin) -> Result<String, String> {
    let path = match origin {
        Origin::Path(path) => path.clone(),
        Origin::Volume { engine, name } => {
            let json = call(engine, &["volume", "inspect", name])?;
            let volume = &serde_json::from_str::<Value>(&json).unwrap_or_default()[0];
            // The directory of such a volume is empty while no container uses it.
            let has_options = volume["Options"].as_object().is_some_and(|all| !all.is_empty());
            if volume["Driver"] != "local" || has_options {
                return Err(format!(
                    "the volume {name} has a driver or options; say in x-systole where its data is"
                ));
            }
            volume["Mountpoint"].as_str().unwrap_or_default().to_owned()
        }
    };
    Ok(path)
}

/// The real path of an origin.
fn locate(origin: &Origin) -> Result<PathBuf, String> {
    let path = path_of(origin)?;
    fs::canonicalize(&path).map_err(|error| match error.kind() {
        ErrorKind::NotFound => {
            format!("{path} does not exist; restore it, or create it if it has never had data")
        }
        _ => format!("cannot read {path}: {error}"),
    })
}

fn call(engine: &str, arguments: &[&str]) -> Result<String, String> {
    if Engine::named(engine).is_none() {
        return Err(format!("{engine} is no container engine"));
    }
    let output = bounded::output(Command::new(engine).args(arguments))
        .map_err(|error| format!("cannot run {engine}: {error}"))?;

    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        let reason = errors.lines().last().unwrap_or_default();
        return Err(format!("{engine} {} failed: {reason}", arguments.join(" ")));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// An estimate: a running service removes files meanwhile, which du counts as an error.
fn used_bytes(path: &Path) -> u64 {
    let mut du = Command::new("du");
    du.args(["--summarize", "--block-size=1", "--"]).arg(path);
    let Ok(output) = bounded::output(&mut du) else { return 0 };

    let text = String::from_utf8_lossy(&output.stdout);
    text.split_whitespace().next().and_then(|bytes| bytes.parse().ok()).unwrap_or(0)
}

fn remove_tree(path: &Path) -> Result<(), String> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(cannot("remove", path)(error)),
        _ => Ok(()),
    }
}

fn cannot(verb: &'static str, path: &Path) -> impl FnOnce(io::Error) -> String + use<> {
    let path = path.display().to_string();
    move |error| format!("cannot {verb} {path}: {error}")
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt, PermissionsExt};

    use cib_model::container::copy::{Storage, Transfer};

    use super::*;

    /// A host with `data/row` and `settings`, and storage in `/dev/shm`.
    struct Host {
        own: tempfile::TempDir,
        storage: tempfile::TempDir,
        originals: tempfile::TempDir,
    }

    impl Host {
        fn new() -> Host {
            let own = tempfile::tempdir().unwrap();
            fs::create_dir(own.path().join("data")).unwrap();
            fs::set_permissions(own.path().join("data"), fs::Permissions::from_mode(0o710))
                .unwrap();
            for name in ["data/row", "settings"] {
                fs::write(own.path().join(name), "original").unwrap();
            }
            let storage = tempfile::tempdir_in("/dev/shm").unwrap();
            Host { own, storage, originals: tempfile::tempdir().unwrap() }
        }

        fn copy(&self, name: &str) -> PathBuf {
            self.storage.path().join("files").join(name)
        }

        fn run(&self, step: Step, token: &str) -> Result<String, String> {
            let transfer = |name| Transfer {
                origin: Origin::Path(self.own.path().join(name).display().to_string()),
                destination: self.copy(name).display().to_string(),
                inner_mounts: Vec::new(),
                sets_origin_aside: true,
            };
            let job = Job {
                step,
                token: token.to_owned(),
                storage: Storage {
                    id: "disk".to_owned(),
                    mount_point: "/dev/shm".to_owned(),
                    directory: self.storage.path().display().to_string(),
                },
                transfers: ["data", "settings"].map(transfer).into(),
                containers: Vec::new(),
            };
            let originals = self.originals.path().to_owned();
            Copying { job: &job, marks: self.own.path().join("marks"), originals }.run()
        }
    }

    #[test]
    fn a_copy_keeps_modes_and_is_never_made_over_data() {
        let host = Host::new();
        host.run(Step::Check, "first").unwrap();
        host.run(Step::Copy, "first").unwrap();
        assert_eq!(host.copy("data").metadata().unwrap().mode() & 0o777, 0o710);
        assert_eq!(fs::read_to_string(host.copy("settings")).unwrap(), "original");

        fs::write(host.copy("data/row"), "newer").unwrap();
        host.run(Step::Copy, "first").unwrap();
        for step in [Step::Check, Step::Copy] {
            assert!(host.run(step, "second").unwrap_err().contains("have data"));
        }
        host.run(Step::Abandon, "second").unwrap();

        assert_eq!(fs::read_to_string(host.copy("data/row")).unwrap(), "newer");
        assert_eq!(fs::read_to_string(host.own.path().join("data/row")).unwrap(), "original");
    }

    #[test]
    fn an_abandoned_copy_is_kept_and_makes_way_for_the_next() {
        let host = Host::new();
        host.run(Step::Copy, "first").unwrap();
        assert!(host.run(Step::Abandon, "first").unwrap().contains("data.unused-first"));
        host.run(Step::Copy, "first").unwrap_err();

        host.run(Step::Copy, "second").unwrap();
        assert!(host.copy("data.unused-first/row").exists() && host.copy("data/row").exists());
    }

    #[test]
    fn a_retired_origin_yields_an_error_until_it_is_put_back() {
        let host = Host::new();
        let own = |name: &str| host.own.path().join(name);
        host.run(Step::Copy, "first").unwrap();
        let remark = host.run(Step::Retire, "first").unwrap();
        assert_eq!(host.run(Step::Retire, "first").unwrap(), remark);

        fs::read(own("data/row")).unwrap_err();
        fs::create_dir_all(own("data")).unwrap_err();
        fs::write(own("settings"), "second writer").unwrap_err();
        assert_eq!(fs::read_to_string(host.copy("settings")).unwrap(), "original");

        for command in remark.split('\'').skip(1).step_by(2) {
            assert!(Command::new("sh").args(["-c", command]).status().unwrap().success());
        }
        for name in ["data/row", "settings"] {
            assert_eq!(fs::read_to_string(own(name)).unwrap(), "original");
        }
    }

    #[test]
    fn a_backup_of_the_parent_directory_finds_no_outdated_data() {
        let host = Host::new();
        let files_with_data = |directory: &Path| {
            let mut grep = Command::new("grep");
            grep.args(["--recursive", "--files-with-matches", "original"]).arg(directory);
            grep.output().unwrap().stdout.iter().filter(|byte| **byte == b'\n').count()
        };
        host.run(Step::Copy, "first").unwrap();
        host.run(Step::Retire, "first").unwrap();

        assert_eq!(files_with_data(host.own.path()), 0);
        assert_eq!(files_with_data(host.originals.path()), 2);
        assert_eq!(host.originals.path().join("first").metadata().unwrap().mode() & 0o077, 0);
    }

    #[test]
    fn nothing_appears_unless_everything_was_copied() {
        let host = Host::new();
        fs::remove_file(host.own.path().join("settings")).unwrap();

        assert!(host.run(Step::Copy, "first").unwrap_err().contains("settings does not exist"));
        assert!(!host.copy("data").exists());
    }
}
