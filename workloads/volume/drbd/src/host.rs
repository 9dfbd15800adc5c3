//! What the jobs see of this host.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Seek, SeekFrom};
use std::net::{IpAddr, UdpSocket};
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};
use std::path::Path;

use common_fs::sockets;
use volume_workload::job::{Act, Device, Directory, Group, Host, Survey};
use volume_workload::report::{State, read_events};

use crate::programs::{self, run};
use crate::{acts, listings, lvm, module, superblock};

pub(crate) struct ThisHost;

pub(crate) fn name() -> String {
    nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned()
}

pub(crate) fn drbd_states() -> Result<BTreeMap<String, State>, String> {
    // Without the module nothing runs, and drbdsetup would load it.
    if !module::is_loaded() {
        return Ok(BTreeMap::new());
    }
    read_events(&run("drbdsetup", &["events2", "all", "--now", "--statistics"])?)
}

/// Names such as `/dev/sdb` can change at a reboot.
fn stable_path(path: &str) -> String {
    let Ok(device) = fs::canonicalize(path) else { return path.to_owned() };
    if device != Path::new(path) {
        return path.to_owned();
    }

    for directory in ["/dev/disk/by-id", "/dev/disk/by-path"] {
        let links =
            fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
        let own = links.filter(|link| fs::canonicalize(link).is_ok_and(|target| target == device));
        let names = own.filter_map(|link| link.into_os_string().into_string().ok());
        // A link to a physical volume is made from a signature, and goes with it.
        let usable = names.filter(|name| {
            !name.contains("/lvm-pv-") && volume_workload::definition::check_path(name).is_ok()
        });
        if let Some(name) = usable.min() {
            return name;
        }
    }
    path.to_owned()
}

impl Host for ThisHost {
    fn survey(&mut self) -> Result<Survey, String> {
        let mut survey =
            Survey { host_name: name(), has_module: module::load(), ..Survey::default() };
        if !survey.has_module {
            return Ok(survey);
        }

        // A configuration that DRBD cannot read would keep the new resource from starting too.
        survey.resources = match run("drbdadm", &["dump", "all"]) {
            Ok(dump) => listings::drbd_resources(&dump),
            Err(error) if error.contains("no resources defined") => Vec::new(),
            Err(error) => return Err(error),
        };
        for running in listings::drbd_resources(&run("drbdsetup", &["show", "all"])?) {
            if survey.resources.iter().all(|known| known.name != running.name) {
                survey.resources.push(running);
            }
        }

        survey.ports.extend(sockets::tcp_listening().map(|socket| socket.local.port()));
        Ok(survey)
    }

    fn has_program(&mut self, program: &str) -> bool {
        let ocf_root = std::env::var("OCF_ROOT").ok();
        let of_cluster =
            ocf_root.and_then(|root| Some(root + program.strip_prefix("/usr/lib/ocf")?));
        programs::find(program).is_some()
            || of_cluster.is_some_and(|path| Path::new(&path).is_file())
    }

    fn has_address(&mut self, address: IpAddr) -> bool {
        !address.is_unspecified() && UdpSocket::bind((address, 0)).is_ok()
    }

    fn groups(&mut self) -> Result<Vec<Group>, String> {
        lvm::all_groups()
    }

    fn group(&mut self, name: &str) -> Result<Option<Group>, String> {
        lvm::group(name)
    }

    fn device(&mut self, path: &str) -> Result<Option<Device>, String> {
        let unreadable = |error| format!("cannot read {path}: {error}");
        match fs::metadata(path) {
            Ok(metadata) if metadata.file_type().is_block_device() => {}
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(unreadable(error)),
            _ => return Ok(None),
        }

        // The kernel refuses this for a device that is mounted or held, or that has such a partition.
        let exclusive = OpenOptions::new().read(true).custom_flags(libc::O_EXCL).open(path);
        let is_busy = exclusive.is_err_and(|error| error.raw_os_error() == Some(libc::EBUSY));
        let bytes = fs::File::open(path)
            .and_then(|mut file| file.seek(SeekFrom::End(0)))
            .map_err(unreadable)?;

        let listing = run("wipefs", &["--no-act", "--noheadings", "--output=TYPE,UUID", path])?;
        let mut signatures = listings::signatures(&listing);
        if let Some(of_drbd) = superblock::signature(path).map_err(unreadable)? {
            signatures.retain(|signature| signature.kind != of_drbd.kind);
            signatures.push(of_drbd);
        }
        Ok(Some(Device { stable_path: stable_path(path), bytes, is_busy, signatures }))
    }

    fn directory(&mut self, path: &str) -> Result<Directory, String> {
        let unreadable = |error| format!("cannot read {path}: {error}");
        match fs::symlink_metadata(path) {
            Ok(metadata) if metadata.is_dir() => {}
            Ok(_) => return Ok(Directory::Unsuitable),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Directory::Missing),
            Err(error) => return Err(unreadable(error)),
        }

        let real = fs::canonicalize(path).map_err(unreadable)?;
        let mounts = common_fs::mounts::own()
            .map_err(|error| format!("cannot read the mounts in /proc: {error}"))?;
        if let Some(mount) = mounts.iter().rfind(|mount| mount.at == real) {
            return Ok(Directory::Mounted(mount.source.clone()));
        }
        if mounts.iter().any(|mount| mount.at.starts_with(&real)) {
            return Ok(Directory::Unsuitable);
        }

        let is_empty = fs::read_dir(path).map_err(unreadable)?.next().is_none();
        Ok(if is_empty { Directory::Empty } else { Directory::Filled })
    }

    fn used_bytes(&mut self, path: &str) -> Result<u64, String> {
        // A running service removes files meanwhile, which du counts as an error. The copy shows whether they fit.
        let output = run("du", &["--summarize", "--block-size=1", path]).unwrap_or_default();
        Ok(output.split_whitespace().next().and_then(|bytes| bytes.parse().ok()).unwrap_or(0))
    }

    fn drbd(&mut self, name: &str) -> Result<Option<State>, String> {
        Ok(drbd_states()?.remove(name))
    }

    fn act(&mut self, act: Act<'_>) -> Result<(), String> {
        acts::perform(act)
    }
}
