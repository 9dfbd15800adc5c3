//! Keeps an application's volumes as private as the engines keep theirs.
//!
//! Images make their data readable for every user, and rely on the engine's directory above it, which only root can
//! enter. A volume's own mode belongs to the container, so the application's directory takes that role.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use resource_agents_agents::container_spec::Volume;

const OF_OTHERS: u32 = 0o077;

/// The directory that a deployment has chosen for the application, if the volume is in one. That is `APPLICATION`
/// for named volumes, and `APPLICATION.data` on replicated storage.
///
/// A bind mount is as private as the user has made it, even if a directory above it has the application's name.
fn directory_of<'a>(application: &str, volume: &'a Volume) -> Option<&'a Path> {
    let Volume::Host { path, seed, .. } = volume else { return None };
    let replicated = format!("{application}.data");

    Path::new(path).ancestors().skip(1).find(|directory| {
        let is_named_volume = seed.is_some() || !directory.exists();
        directory.ends_with(&replicated) || (is_named_volume && directory.ends_with(application))
    })
}

/// Call before a volume's directory is created.
pub(super) fn prepare(application: &str, volume: &Volume) -> io::Result<()> {
    let Some(directory) = directory_of(application, volume) else { return Ok(()) };
    if let Some(parent) = directory.parent() {
        common_fs::durable::create_directories(parent, 0o755)?;
    }
    common_fs::durable::create_directories(directory, 0o700)?;
    restrict(application, volume)
}

/// Takes other users' rights away from an existing directory.
pub(super) fn restrict(application: &str, volume: &Volume) -> io::Result<()> {
    let Some(directory) = directory_of(application, volume) else { return Ok(()) };
    let mode = match fs::metadata(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        metadata => metadata?.permissions().mode(),
    };

    if mode & OF_OTHERS != 0 {
        fs::set_permissions(directory, Permissions::from_mode(mode & !OF_OTHERS))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(path: &Path, is_named: bool) -> Volume {
        let path = path.display().to_string();
        let seed = is_named.then(|| "/data".to_owned());
        Volume::Host { path, shared: false, seed, node: None, since: None }
    }

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn only_root_can_enter_a_new_directory_of_an_application() {
        let root = tempfile::tempdir().unwrap();
        for (path, own) in
            [("srv/shop/db", "srv/shop"), ("disk/shop.data/files/a", "disk/shop.data")]
        {
            prepare("shop", &volume(&root.path().join(path), false)).unwrap();

            let own = root.path().join(own);
            assert_eq!((mode(&own), mode(own.parent().unwrap())), (0o700, 0o755), "{path}");
        }
    }

    #[test]
    fn an_existing_directory_is_restricted_unless_the_user_has_only_mounted_a_part_of_it() {
        let root = tempfile::tempdir().unwrap();
        let own = root.path().join("shop");
        common_fs::durable::create_directories(&own.join("db"), 0o755).unwrap();

        restrict("shop", &volume(&own.join("db"), false)).unwrap();
        assert_eq!(mode(&own), 0o755);

        restrict("shop", &volume(&own.join("db"), true)).unwrap();
        assert_eq!((mode(&own), mode(&own.join("db"))), (0o700, 0o755));
    }
}
