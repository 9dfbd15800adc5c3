//! Notices what has happened to a project without the cluster: changes of its files, and starts of Compose.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use application_workload::application::history::History;
use cib_model::container::copy::PlainContainer;
use cib_xml::digest::md5_hex;
use common_text::command;
use resource_agents_agents::container_spec::FILES_MAX;

use crate::host::engines::{Container, Engines};
use crate::read::files::read_tree;

/// Larger than any file that a deployment stores.
const INPUT_MAX: usize = 4 << 20;

/// Stands for the contents of a file or directory; `None` if that cannot be read. It is too short to confirm a guess
/// at a password.
pub(crate) fn fingerprint(path: &Path) -> Option<String> {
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
        if fingerprint(Path::new(path)).is_some_and(|present| present != *deployed) {
            warnings.push(format!(
                "{path} has changed since it was deployed, which has no effect until you run {}",
                command!("systole app deploy")
            ));
        }
    }

    let Some(replicated) = &history.replicated else { return warnings };
    for (original, key) in &files.originals {
        let Some(since_s) = replicated.since_s(key) else { continue };
        let copy = format!("{}/{key}", replicated.storage.directory);
        warnings.extend(changed_original(original, &copy, since_s));
    }
    warnings
}

/// One warning for each container that Compose runs beside the cluster, as after a habitual `docker compose up`.
pub fn started_by_compose(engines: &Engines, application: &str) -> Vec<String> {
    let describe = |container: &Container| {
        let PlainContainer { engine, name, .. } = &container.plain;
        format!(
            "Compose runs the container {name} beside the cluster's, and it may serve outdated data; run {}, and \
             disable whatever starts Compose",
            command!("{} stop {}", engine, name)
        )
    };
    engines.running_in(application).map(describe).collect()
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
