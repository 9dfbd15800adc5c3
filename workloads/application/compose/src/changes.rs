//! Notices what has happened to a project without the cluster: changes of its files, and starts of Compose.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use application_workload::application::history::History;
use cib_xml::digest::md5_hex;
use common_text::command;
use resource_agents_agents::container_spec::FILES_MAX;

use crate::document::discovery::{USUAL_FILES, USUAL_OVERRIDES};
use crate::read::files::read_tree;

/// Larger than any file that a deployment stores.
const INPUT_MAX: usize = 4 << 20;

/// The fingerprint of a file that a deployment would have read if it had existed.
const ABSENT: &str = "";

/// The fingerprints of the `inputs` of a project in this directory, and of the files that could be added to them.
pub(crate) fn fingerprints(
    directory: &Path,
    inputs: &BTreeSet<PathBuf>,
) -> BTreeMap<String, String> {
    let mut optional = Vec::new();
    if inputs.iter().any(|input| input.parent() == Some(directory)) {
        optional.push(".env");
    }
    if USUAL_FILES.iter().any(|name| inputs.contains(&directory.join(name))) {
        optional.extend(USUAL_FILES.into_iter().chain(USUAL_OVERRIDES));
    }

    let mut all = BTreeMap::new();
    for path in optional.iter().map(|name| directory.join(name)).filter(|path| !path.exists()) {
        all.insert(path.display().to_string(), ABSENT.to_owned());
    }
    for input in inputs {
        // A pipe cannot be read again.
        all.extend(fingerprint(input).map(|print| (input.display().to_string(), print)));
    }
    all
}

/// Stands for the contents of a file or directory; `None` if that cannot be read. It is too short to confirm a guess
/// at a password.
fn fingerprint(path: &Path) -> Option<String> {
    let mut bytes = Vec::new();
    for file in read_tree(path, INPUT_MAX).ok()? {
        bytes.extend(file.path.bytes().chain([0]));
        bytes.extend(file.content.and_then(|content| content.bytes()).unwrap_or_default());
    }
    Some(format!("{:.5}", md5_hex(&bytes)))
}

/// One warning for each file of an application's project on this node that has changed without effect.
pub fn ineffective_changes(history: &History, local_node: &str) -> Vec<String> {
    let Some(files) = history.project_files.get(local_node) else { return Vec::new() };
    let mut warnings = Vec::new();

    for (path, deployed) in &files.inputs {
        let file = Path::new(path);
        let event = match deployed.as_str() {
            ABSENT if file.is_file() => "has been added since the deployment",
            ABSENT => continue,
            _ if !file.exists() && file.parent().is_some_and(Path::is_dir) => {
                "has been removed since it was deployed"
            }
            _ if fingerprint(file).is_none_or(|present| present == *deployed) => continue,
            _ => "has changed since it was deployed",
        };
        warnings.push(format!(
            "{path} {event}, which has no effect until you run {}",
            command!("systole app deploy")
        ));
    }

    let Some(replicated) = &history.replicated else { return warnings };
    for (original, key) in &files.originals {
        let Some(since_s) = replicated.since_s(key) else { continue };
        let copy = format!("{}/{key}", replicated.storage.directory);
        warnings.extend(changed_original(original, &copy, since_s));
    }
    warnings
}

/// One warning for each file that the last deployment from this directory has read, and this one has not. Compose forgets
/// its options too, and the variables of such a file then return to their defaults.
pub(crate) fn forgotten_inputs(
    deployed: &BTreeMap<String, String>,
    present: &BTreeMap<String, String>,
) -> Vec<String> {
    let read = deployed.iter().filter(|(_, print)| *print != ABSENT).map(|(path, _)| path);
    let (kept, dropped): (Vec<_>, Vec<_>) = read.partition(|path| present.contains_key(*path));
    if kept.is_empty() {
        return Vec::new();
    }

    let describe = |path: &String| {
        format!(
            "the last deployment has read {path}, but this one does not; if it is an env file or an override, name it \
             again with COMPOSE_ENV_FILES or -f"
        )
    };
    dropped.into_iter().filter(|path| Path::new(path).is_file()).map(describe).collect()
}

/// People edit a mounted file of settings, or drop a file into a mounted directory, and expect an effect.
pub(crate) fn changed_original(original: &str, copy: &str, since_s: i64) -> Option<String> {
    let path = Path::new(original);
    let is_link_to_copy = path
        .canonicalize()
        .is_ok_and(|real| Path::new(copy).canonicalize().is_ok_and(|real_copy| real_copy == real));
    if is_link_to_copy || !has_changed_since(path, since_s) {
        return None;
    }

    let mut warning =
        format!("{original} has changed, but the services use its copy {copy}; change that");
    if path.is_file() {
        warning += ", or mount it with :ro to have each deployment store it";
    }
    Some(warning)
}

/// Looks at as many files as the cluster could store. A file that is moved here keeps its time of modification, so the
/// time of its inode counts too.
pub(crate) fn has_changed_since(root: &Path, since_s: i64) -> bool {
    let mut left = vec![root.to_owned()];
    for _ in 0..FILES_MAX {
        let Some(path) = left.pop() else { break };
        let Ok(metadata) = path.metadata() else { continue };
        if metadata.is_file() && metadata.mtime().max(metadata.ctime()) > since_s {
            return true;
        }
        let entries = path.read_dir().into_iter().flatten().flatten();
        left.extend(entries.take(FILES_MAX).map(|entry| entry.path()));
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_is_no_longer_read_is_named() {
        let directory = tempfile::tempdir().unwrap();
        let [file, variables] =
            ["compose.yaml", "prod.env"].map(|name| directory.path().join(name));
        for path in [&file, &variables] {
            common_fs::volatile::write(path, "x").unwrap();
        }
        let read = |inputs: &[&PathBuf]| {
            fingerprints(directory.path(), &inputs.iter().copied().cloned().collect())
        };

        let deployed = read(&[&file, &variables]);
        let warnings = forgotten_inputs(&deployed, &read(&[&file]));
        assert!(warnings.len() == 1 && warnings[0].contains("prod.env"), "{warnings:?}");
        assert!(forgotten_inputs(&deployed, &deployed).is_empty());
        assert!(forgotten_inputs(&deployed, &read(&[])).is_empty());
    }
}
