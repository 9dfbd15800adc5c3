//! Finds the data that a container has outside its volumes. A takeover copies only volumes and mounted paths.

use std::collections::BTreeSet;
use std::path::Path;

use common_text::command;

/// A container makes what is below these anew at each start, or can do without it. The engines add their init programs.
const DISPOSABLE: [&str; 14] = [
    "/dev",
    "/etc",
    "/proc",
    "/run",
    "/sbin/docker-init",
    "/sys",
    "/tmp",
    "/usr/sbin/docker-init",
    "/var/cache",
    "/var/lib/nginx",
    "/var/lock",
    "/var/log",
    "/var/run",
    "/var/tmp",
];
/// The same for directories with these names, and for files with these endings, wherever they are.
const DISPOSABLE_NAMES: [&str; 4] = [".cache", ".npm", "__pycache__", "tmp"];
const DISPOSABLE_ENDINGS: [&str; 5] = ["_history", ".lock", ".log", ".pid", ".sock"];

const LISTED_MAX: usize = 3;

/// The reason to refuse the takeover of a container, if there is one. `changes` is the output of `diff`, or the reason
/// why there is none. `mounted` has the paths in the container that have a mount or a tmpfs.
pub fn loss(
    engine: &str,
    name: &str,
    changes: Result<String, String>,
    mounted: &[&str],
) -> Option<String> {
    let changes = match changes {
        Ok(changes) => changes,
        Err(reason) => {
            return Some(format!(
                "it is not known whether the container {name} has data outside its volumes, because {reason}"
            ));
        }
    };
    let paths = data_in(&changes, mounted);

    let listed = match paths.len() {
        0 => return None,
        1..=LISTED_MAX => paths.join(", "),
        count => format!("{} and {} more", paths[..LISTED_MAX].join(", "), count - LISTED_MAX),
    };
    Some(format!(
        "the container {name} has written {listed} outside its volumes, which no service would get; see {}, copy \
         what you need into a volume, give the service a mount for it, and run 'compose up' once more",
        command!("{} diff {}", engine, name)
    ))
}

/// The paths in the output of `diff` that may be data. Its lines are `A PATH` for what was added, `C PATH` for what was
/// changed, and `D PATH` for what was deleted.
fn data_in<'a>(changes: &'a str, mounted: &[&str]) -> Vec<&'a str> {
    let entries = Vec::from_iter(changes.lines().filter_map(|line| line.split_once(' ')));
    // A directory is listed for each change in it.
    let parents =
        BTreeSet::from_iter(entries.iter().filter_map(|(_, path)| Path::new(path).parent()));

    let mut paths = Vec::new();
    for &(kind, path) in &entries {
        let place = Path::new(path);
        let is_mount_point = mounted.iter().any(|target| Path::new(target).starts_with(place));
        if kind != "D" && !parents.contains(place) && !is_mount_point && !is_disposable(path) {
            paths.push(path);
        }
    }
    paths.sort_unstable();
    paths
}

fn is_disposable(path: &str) -> bool {
    DISPOSABLE.iter().any(|root| Path::new(path).starts_with(root))
        || path.split('/').any(|name| DISPOSABLE_NAMES.contains(&name))
        || DISPOSABLE_ENDINGS.iter().any(|ending| path.ends_with(ending))
}
