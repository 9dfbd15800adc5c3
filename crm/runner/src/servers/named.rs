//! Reads a server's named files into a [`Tree`], and makes them equal to one.

use std::collections::BTreeMap;
use std::collections::btree_map;
use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, fchown, lchown, symlink};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use common_fs::durable::{self, Access, Staged, TEMPORARY_PREFIX};
use crm_servers::tree::{BYTES_MAX, Content, Entry, FILES_MAX, Owner, Tree};
use nix::unistd::{Gid, Group, Uid, User};

use super::directory::Directory;
use super::stamps::Stamps;

/// Each level keeps a descriptor open.
const DEPTH_MAX: usize = 32;
const MODE_BITS: u32 = 0o7777;
/// The bit with which all users can enter a directory.
const OPEN_TO_ALL: u32 = 0o001;

/// Whether a file is an editor's while it is open, or our own while it is written.
pub(super) fn is_transient(name: &str) -> bool {
    let is_swap_file = name.starts_with('.') && (name.ends_with(".swp") || name.ends_with(".swx"));
    is_swap_file || name.starts_with(".#") || name.starts_with(TEMPORARY_PREFIX)
}

fn split(path: &str) -> (&str, &str) {
    match path.rsplit_once('/') {
        Some(("", name)) => ("/", name),
        parts => parts.unwrap_or_default(),
    }
}

/// An error is a clause that names the file.
pub(super) fn read(roots: &[String]) -> Result<(Stamps, Tree), String> {
    let mut reader = Reader {
        tree: Tree { roots: roots.to_vec(), ..Tree::default() },
        stamps: Stamps::new(false),
        bytes_left: BYTES_MAX,
        owners: BTreeMap::new(),
    };

    for root in roots {
        let (parent, _) = split(root);
        match Directory::open(Path::new(parent)) {
            Ok(directory) => reader.read(&directory, root, 0)?,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                _ = reader.stamps.note(Path::new(root));
            }
            Err(error) => return Err(format!("{parent} cannot be read: {error}")),
        }

        for above in Path::new(parent).ancestors() {
            if let Ok(metadata) = above.metadata() {
                let owner = reader.owner_of(&metadata)?;
                reader.tree.parents.insert(above.display().to_string(), owner);
            }
        }
    }
    Ok((reader.stamps, reader.tree))
}

struct Reader {
    tree: Tree,
    stamps: Stamps,
    bytes_left: u64,
    /// The names of users and groups, whose lookup may go over the network.
    owners: BTreeMap<(u32, u32), (String, String)>,
}

impl Reader {
    fn read(&mut self, parent: &Directory, path: &str, depth: usize) -> Result<(), String> {
        let too_large = |limit: String| {
            format!("the named files exceed the limit of {limit} at {path}; put them on a volume")
        };
        if self.tree.entries.len() >= FILES_MAX {
            return Err(too_large(format!("{FILES_MAX} files")));
        }
        if depth > DEPTH_MAX {
            return Err(too_large(format!("{DEPTH_MAX} levels")));
        }

        let (metadata, content, opened) = match self.open(parent, path) {
            Ok(Some(found)) => found,
            Ok(None) => return Ok(()),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            Err(error) if error.kind() == ErrorKind::FileTooLarge => {
                return Err(too_large(format!("{} MiB", BYTES_MAX >> 20)));
            }
            Err(error) => return Err(format!("{path} cannot be read: {error}")),
        };
        let owner = self.owner_of(&metadata)?;
        let entry = Entry { content, owner, modified_s: metadata.mtime() };
        self.tree.entries.insert(path.to_owned(), entry);

        let Some(directory) = opened else { return Ok(()) };
        let unreadable = |error| format!("{path} cannot be read: {error}");
        for child in fs::read_dir(directory.path_of("")).map_err(unreadable)? {
            let name = child.map_err(unreadable)?.file_name().into_string();
            let name = name.map_err(|_| format!("the name of a file in {path} is not UTF-8"))?;
            if !is_transient(&name) {
                self.read(&directory, &format!("{path}/{name}"), depth + 1)?;
            }
        }
        Ok(())
    }

    /// `None` for a socket, a pipe or a device. A directory is also returned open.
    fn open(
        &mut self,
        parent: &Directory,
        path: &str,
    ) -> io::Result<Option<(Metadata, Content, Option<Directory>)>> {
        let (_, name) = split(path);
        self.stamps.note(Path::new(path))?;

        let metadata = parent.path_of(name).symlink_metadata()?;
        if metadata.is_symlink() {
            let target = fs::read_link(parent.path_of(name))?.into_os_string().into_string();
            let target = target.map_err(|_| io::Error::other("its target is not UTF-8"))?;
            return Ok(Some((metadata, Content::Link(target), None)));
        }
        if metadata.is_dir() {
            let directory = parent.child(name)?;
            ensure_no_acl(directory.as_file())?;
            return Ok(Some((
                directory.as_file().metadata()?,
                Content::Directory,
                Some(directory),
            )));
        }
        if !metadata.is_file() {
            return Ok(None);
        }

        let file = parent.file(name)?;
        ensure_no_acl(&file)?;
        let metadata = file.metadata()?;
        let bytes = common_fs::bounded::bytes(file, self.bytes_left)?;
        self.bytes_left -= bytes.len() as u64;
        Ok(Some((metadata, Content::File(bytes), None)))
    }

    fn owner_of(&mut self, metadata: &Metadata) -> Result<Owner, String> {
        let ids @ (uid, gid) = (metadata.uid(), metadata.gid());
        if let btree_map::Entry::Vacant(unknown) = self.owners.entry(ids) {
            let failed = |error| format!("the owner {uid}:{gid} cannot be looked up: {error}");
            let user = User::from_uid(Uid::from_raw(uid)).map_err(failed)?;
            let group = Group::from_gid(Gid::from_raw(gid)).map_err(failed)?;
            let user = user.map_or(uid.to_string(), |user| user.name);
            unknown.insert((user, group.map_or(gid.to_string(), |group| group.name)));
        }

        let (user, group) = self.owners[&ids].clone();
        Ok(Owner { user, group, mode: metadata.mode() & MODE_BITS })
    }
}

/// With an ACL, the group's bits of the mode are its mask. A copy without it would open the file to that group.
fn ensure_no_acl(file: &File) -> io::Result<()> {
    match rustix::fs::fgetxattr(file, "system.posix_acl_access", &mut [0_u8; 0]) {
        Ok(_) => Err(io::Error::other("it has an ACL, which is not copied; use its group instead")),
        Err(_) => Ok(()),
    }
}

/// The ids of an owner on this host.
fn ids_of(owner: &Owner) -> Result<(u32, u32), String> {
    let Owner { user, group, .. } = owner;
    let uid = User::from_name(user).ok().flatten().map(|found| found.uid.as_raw());
    let gid = Group::from_name(group).ok().flatten().map(|found| found.gid.as_raw());
    Ok((
        uid.or(user.parse().ok()).ok_or(format!("the user {user} does not exist"))?,
        gid.or(group.parse().ok()).ok_or(format!("the group {group} does not exist"))?,
    ))
}

/// Finds what would keep [`write`] from giving these files their owners, or from keeping others out as the source does.
pub(super) fn ensure_writable(tree: &Tree) -> Result<(), String> {
    let mut owners = Vec::from_iter(tree.entries.values().map(|entry| &entry.owner));
    owners.dedup();
    for owner in owners {
        ids_of(owner)?;
    }

    for (path, owner) in &tree.parents {
        let is_open_here =
            Path::new(path).metadata().is_ok_and(|own| own.mode() & OPEN_TO_ALL != 0);
        if is_open_here && owner.mode & OPEN_TO_ALL == 0 {
            return Err(format!("{path} is open to all users, unlike on the node with the files"));
        }
    }
    Ok(())
}

/// Turns the files `live` into `wanted`. All contents are on disk before the first file is replaced.
pub(super) fn write(live: &Tree, wanted: &Tree) -> Result<(), String> {
    let mut writer = Writer { wanted, directories: BTreeMap::new() };
    let failed = |path: &str, error: io::Error| format!("{path} cannot be written: {error}");
    let is_directory = |entry: &Entry| entry.content == Content::Directory;
    let is_changed = |(path, entry): &(&String, &Entry)| {
        live.entries.get(*path).is_none_or(|old| old.digest() != entry.digest())
    };

    // A directory and a file cannot replace each other in one step.
    let changes_kind = |path: &Path| {
        let kinds = [live, wanted].map(|tree| tree.entries.get(path.to_str()?).map(is_directory));
        matches!(kinds, [Some(old), Some(new)] if old != new)
    };
    let (obstacles, others): (Vec<_>, Vec<_>) = live
        .entries
        .iter()
        .rev()
        .partition(|(path, _)| Path::new(path).ancestors().any(changes_kind));
    for (path, entry) in obstacles {
        writer.remove(path, entry).map_err(|error| failed(path, error))?;
    }

    let mut staged = Vec::new();
    for (path, entry) in wanted.entries.iter().filter(is_changed) {
        let file = writer.prepare(path, entry).map_err(|error| failed(path, error))?;
        staged.push((path, entry, file));
    }
    for (path, entry, file) in staged {
        writer.commit(path, entry, file).map_err(|error| failed(path, error))?;
    }

    for (path, entry) in others.into_iter().filter(|(path, _)| !wanted.entries.contains_key(*path))
    {
        writer.remove(path, entry).map_err(|error| failed(path, error))?;
    }
    Ok(())
}

/// Removes the temporary files that a crash has left among the files `live`.
pub(super) fn sweep(live: &Tree) {
    let mut writer = Writer { wanted: live, directories: BTreeMap::new() };
    for (path, _) in live.entries.iter().filter(|(_, entry)| entry.content == Content::Directory) {
        let Ok(directory) = writer.directory(path) else { continue };
        for child in fs::read_dir(directory.path_of("")).into_iter().flatten().flatten() {
            if child.file_name().to_string_lossy().starts_with(TEMPORARY_PREFIX) {
                // The next write removes it otherwise.
                let _ = fs::remove_file(child.path());
            }
        }
    }
}

struct Writer<'a> {
    wanted: &'a Tree,
    directories: BTreeMap<String, Directory>,
}

impl Writer<'_> {
    fn directory(&mut self, path: &str) -> io::Result<&Directory> {
        if !self.directories.contains_key(path) {
            let (parent, name) = split(path);
            let is_named = self.wanted.roots.iter().any(|root| Path::new(path).starts_with(root));
            let opened = match (is_named, self.wanted.parents.get(path)) {
                (true, _) => self.directory(parent)?.child(name)?,
                (false, Some(owner)) if !Path::new(path).exists() => {
                    make_directory(self.directory(parent)?, name, owner)?
                }
                (false, _) => Directory::open(Path::new(path))?,
            };
            self.directories.insert(path.to_owned(), opened);
        }
        Ok(&self.directories[path])
    }

    /// Makes a directory, or writes a file's content beside it.
    fn prepare(&mut self, path: &str, entry: &Entry) -> io::Result<Option<Staged>> {
        let (parent, name) = split(path);
        let parent = self.directory(parent)?;
        match &entry.content {
            Content::Directory => make_directory(parent, name, &entry.owner).map(|_| None),
            Content::File(bytes) => {
                let (uid, gid) = ids_of(&entry.owner).map_err(io::Error::other)?;
                let access = Access::Owned { mode: entry.owner.mode, uid, gid };
                Staged::write(&parent.path_of(name), &bytes[..], access).map(Some)
            }
            Content::Link(_) => Ok(None),
        }
    }

    fn commit(&mut self, path: &str, entry: &Entry, file: Option<Staged>) -> io::Result<()> {
        let (parent, name) = split(path);
        let parent = self.directory(parent)?;

        if let Some(file) = file {
            file.commit()?;
            let modified = Duration::from_secs(u64::try_from(entry.modified_s).unwrap_or(0));
            parent.file(name)?.set_modified(UNIX_EPOCH + modified)?;
        }
        if let Content::Link(target) = &entry.content {
            let (uid, gid) = ids_of(&entry.owner).map_err(io::Error::other)?;
            let temporary = parent.path_of(&format!("{TEMPORARY_PREFIX}link"));
            durable::remove(&temporary)?;
            symlink(target, &temporary)?;
            lchown(&temporary, Some(uid), Some(gid))?;
            durable::rename(&temporary, &parent.path_of(name))?;
        }
        Ok(())
    }

    fn remove(&mut self, path: &str, entry: &Entry) -> io::Result<()> {
        self.directories.remove(path);
        let (parent, name) = split(path);
        let parent = self.directory(parent)?;
        if entry.content != Content::Directory {
            return durable::remove(&parent.path_of(name));
        }

        fs::remove_dir(parent.path_of(name))?;
        parent.as_file().sync_all()
    }
}

/// Creates a directory unless it exists, and gives it this owner. It is private until then.
fn make_directory(parent: &Directory, name: &str, owner: &Owner) -> io::Result<Directory> {
    let (uid, gid) = ids_of(owner).map_err(io::Error::other)?;
    match DirBuilder::new().mode(0o700).create(parent.path_of(name)) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }

    let directory = parent.child(name)?;
    fchown(directory.as_file(), Some(uid), Some(gid))?;
    directory.as_file().set_permissions(Permissions::from_mode(owner.mode))?;
    directory.as_file().sync_all()?;
    parent.as_file().sync_all()?;
    Ok(directory)
}
