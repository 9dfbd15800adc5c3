//! Finds the symbolic links that would change what a service sees once its data is copied.

use std::fs;
use std::path::{Path, PathBuf};

use cib_model::container::copy::{Origin, Transfer};

/// Checks the origins that are paths of this host.
///
/// # Errors
/// If two of them lead to the same files, which the copies would part; or if a mount inside one is reached through a
/// link that would lead elsewhere in the copy.
pub fn ensure_self_contained(transfers: &[Transfer]) -> Result<(), String> {
    let mut earlier: Vec<(&str, PathBuf)> = Vec::new();
    for transfer in transfers {
        let Origin::Path(origin) = &transfer.origin else { continue };
        let Ok(real) = fs::canonicalize(origin) else { continue };

        let overlaps = |other: &Path| other.starts_with(&real) || real.starts_with(other);
        if let Some((other, _)) = earlier.iter().find(|(_, other)| overlaps(other)) {
            return Err(format!(
                "{origin} and {other} lead to the same files through a symbolic link, and would become two copies; \
                 write both paths in the file without that link"
            ));
        }

        for inner in &transfer.inner_mounts {
            if let Some((link, target)) = link_out_of(&real, Path::new(inner)) {
                return Err(format!(
                    "{origin}/{inner} is reached through the symbolic link {}, which would still lead to {} in the \
                     copy; write the link's target in the file instead",
                    link.display(),
                    target.display()
                ));
            }
        }
        earlier.push((origin, real));
    }
    Ok(())
}

/// The first link on the way from `root` to `inner` that is absolute or leaves `root`, with its target.
fn link_out_of(root: &Path, inner: &Path) -> Option<(PathBuf, PathBuf)> {
    let mut path = root.to_owned();
    for name in inner {
        path.push(name);
        let Ok(target) = fs::read_link(&path) else { continue };

        let stays_inside = fs::canonicalize(&path).is_ok_and(|real| real.starts_with(root));
        if target.is_absolute() || !stays_inside {
            return Some((path, target));
        }
    }
    None
}
