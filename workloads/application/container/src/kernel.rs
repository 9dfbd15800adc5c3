//! What the kernel knows about containers, whatever their engine says.
//!
//! Podman and Docker run a container's processes as children of a supervisor: `conmon`, or containerd's shim. A process
//! outlives a supervisor that is killed, and then shows only by its mounts that it is in a container.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use common_fs::mounts::{self, Mount};
use common_fs::processes::{self, Process};
use common_fs::volatile;
use serde_json::Value;

const FILE_MAX: u64 = 16 << 20;
/// The engines mount these from a directory of the container's own.
const ENGINE_FILES: [&str; 3] = ["/run/.containerenv", "/etc/hostname", "/etc/hosts"];

/// A process of a container whose parent is not in that container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Root {
    pub(super) pid: i32,
    pub(super) started: u64,
    /// `None` if the name of its container cannot be determined.
    pub(super) container: Option<String>,
}

fn namespace(pid: i32, kind: &str) -> Option<PathBuf> {
    fs::read_link(format!("/proc/{pid}/ns/{kind}")).ok()
}

fn own_pid() -> i32 {
    std::process::id().cast_signed()
}

/// The start time of a process, if it is alive and has other mounts than this host.
pub(super) fn contained_since(pid: i32) -> Option<u64> {
    let process = Process::read(pid).filter(|process| process.is_alive)?;
    let mounts = namespace(pid, "mnt");
    // A process whose main thread has exited no longer shows its namespaces.
    let is_contained = mounts != namespace(own_pid(), "mnt") && mounts != namespace(1, "mnt");
    (is_contained && !process.is_kernel_thread()).then_some(process.started)
}

/// A control group that can be frozen, by its directory.
enum Freezer {
    V1(PathBuf),
    V2(PathBuf),
}

impl Freezer {
    /// Those that a process may be in. A host mounts only some of them.
    fn all_of(pid: i32) -> Vec<Freezer> {
        let groups = processes::read_text(pid, "cgroup").unwrap_or_default();

        let mut all = Vec::new();
        for line in groups.lines() {
            match line.splitn(3, ':').collect::<Vec<_>>()[..] {
                [_, "freezer", group] => {
                    all.push(Freezer::V1(format!("/sys/fs/cgroup/freezer{group}").into()));
                }
                [_, "", group] => {
                    all.push(Freezer::V2(format!("/sys/fs/cgroup{group}").into()));
                    all.push(Freezer::V2(format!("/sys/fs/cgroup/unified{group}").into()));
                }
                _ => {}
            }
        }
        all
    }

    fn is_frozen(&self) -> bool {
        let (file, text) = match self {
            Freezer::V1(group) => (group.join("freezer.state"), "FROZEN"),
            Freezer::V2(group) => (group.join("cgroup.events"), "frozen 1"),
        };
        fs::read_to_string(file).is_ok_and(|all| all.contains(text))
    }

    fn thaw(&self) -> io::Result<()> {
        match self {
            Freezer::V1(group) => volatile::write(group.join("freezer.state"), "THAWED"),
            Freezer::V2(group) => volatile::write(group.join("cgroup.freeze"), "0"),
        }
    }
}

/// Whether the control group of a process is frozen, as that of a paused container is.
pub(super) fn is_frozen(pid: i32) -> bool {
    Freezer::all_of(pid).iter().any(Freezer::is_frozen)
}

/// Thaws the control group of a process, if that is frozen. It stays frozen if a group above it is.
pub(super) fn thaw(pid: i32) -> io::Result<()> {
    for group in Freezer::all_of(pid) {
        if group.is_frozen() {
            group.thaw()?;
        }
    }
    Ok(())
}

/// The roots of all containers that this user's engines run on this host, the oldest first.
pub(super) fn roots() -> io::Result<Vec<Root>> {
    let all = Process::all()?;
    let mounts: BTreeMap<i32, PathBuf> = all
        .iter()
        .filter_map(|process| Some((process.pid, namespace(process.pid, "mnt")?)))
        .collect();
    let own_pids = namespace(own_pid(), "pid");

    let mut roots = Vec::new();
    for process in all.iter().filter(|process| process.is_alive) {
        let has_own_mounts = mounts.get(&process.pid) != mounts.get(&process.parent);
        // A supervisor in another PID namespace belongs to an engine in a container.
        if !has_own_mounts || process.parent == 0 || namespace(process.parent, "pid") != own_pids {
            continue;
        }

        let container = match Supervisor::of(process.parent) {
            Some(Supervisor::Foreign) => continue,
            Some(Supervisor::Own(name)) => name,
            None if has_engine_mounts(process.pid) && !has_engine_mounts(process.parent) => None,
            None => continue,
        };
        roots.push(Root { pid: process.pid, started: process.started, container });
    }

    roots.sort_by_key(|root| root.started);
    Ok(roots)
}

enum Supervisor {
    /// With the name of its container.
    Own(Option<String>),
    /// It belongs to another user, or to Kubernetes.
    Foreign,
}

impl Supervisor {
    fn of(pid: i32) -> Option<Supervisor> {
        let directory = PathBuf::from(format!("/proc/{pid}"));
        let program = processes::read_text(pid, "comm").ok()?;
        let is_conmon = program.trim_end() == "conmon";
        if !is_conmon && !program.starts_with("containerd-shim") {
            return None;
        }
        if directory.metadata().ok()?.uid() != nix::unistd::geteuid().as_raw() {
            return Some(Supervisor::Foreign);
        }

        let line = processes::read_text(pid, "cmdline").unwrap_or_default();
        let value_of = |option: &str| line.split('\0').skip_while(|word| *word != option).nth(1);

        Some(if is_conmon {
            Supervisor::Own(value_of("-n").or_else(|| value_of("--name")).map(str::to_owned))
        } else if value_of("-namespace") == Some("k8s.io") {
            Supervisor::Foreign
        } else {
            Supervisor::Own(name_in_docker(&directory.join("cwd")))
        })
    }
}

fn read_json(path: &Path) -> Option<Value> {
    serde_json::from_slice(&common_fs::bounded::read(path, FILE_MAX).ok()?).ok()
}

/// A shim runs in the container's OCI bundle, which is named after its id. Only Docker's own record has the name, and
/// the bundle's mounts lead to the directory of those records.
fn name_in_docker(bundle: &Path) -> Option<String> {
    let bundle_path = fs::read_link(bundle).ok()?;
    let id = bundle_path.file_name()?;
    let specification = read_json(&bundle.join("config.json"))?;

    // A container that shares another's network also has that one's files.
    let mut mounts = specification["mounts"].as_array()?.iter();
    mounts.find_map(|mount| {
        if !ENGINE_FILES.contains(&mount["destination"].as_str()?) {
            return None;
        }
        let records = Path::new(mount["source"].as_str()?).parent()?.parent()?;
        let record = read_json(&records.join(id).join("config.v2.json"))?;
        Some(record["Name"].as_str()?.trim_start_matches('/').to_owned())
    })
}

fn has_engine_mounts(pid: i32) -> bool {
    mounts::of_process(pid).unwrap_or_default().iter().any(is_engine_mount)
}

/// Whether this is a file from a directory that is named after a container's id.
fn is_engine_mount(mount: &Mount) -> bool {
    let is_id = |part: &[u8]| part.len() == 64 && part.iter().all(u8::is_ascii_hexdigit);
    ENGINE_FILES.iter().any(|file| mount.at == Path::new(file))
        && mount.root.iter().any(|part| is_id(part.as_encoded_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_engines_files_show_a_container() {
        let id = "5f".repeat(32);
        let mount = |source: &str, target: &str| {
            let line = format!("7 1 8:1 {source} {target} rw - ext4 /dev/sda1 rw");
            is_engine_mount(&mounts::parse(line.as_bytes())[0])
        };

        assert!(mount(&format!("/var/lib/docker/containers/{id}/hostname"), "/etc/hostname"));
        assert!(mount(
            &format!("/overlay-containers/{id}/userdata/.containerenv"),
            "/run/.containerenv"
        ));
        assert!(!mount("/etc/netns/blue/hosts", "/etc/hosts"));
        assert!(!mount(&format!("/var/lib/docker/overlay2/{id}"), "/mnt"));
    }
}
