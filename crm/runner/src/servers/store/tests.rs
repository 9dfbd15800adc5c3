use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};

use super::*;

/// A host whose server names `etc/shop`.
struct Host {
    directory: tempfile::TempDir,
    roots: Vec<String>,
}

impl Host {
    /// It has agreed on a revision with `a` and `old/b`.
    fn new() -> Host {
        let directory = tempfile::tempdir().unwrap();
        let roots = vec![directory.path().join("etc/shop").display().to_string()];
        let host = Host { directory, roots };
        fs::create_dir_all(host.path("old")).unwrap();
        fs::write(host.path("a"), "a1").unwrap();
        fs::write(host.path("old/b"), "b1").unwrap();

        let first = host.named().revision;
        host.files().commit(Revision { number: 1, ..first }, &host.live()).unwrap();
        host
    }

    fn files(&self) -> ServerFiles<'_> {
        ServerFiles { directory: self.directory.path().join("state"), roots: &self.roots }
    }

    fn path(&self, name: &str) -> PathBuf {
        Path::new(&self.roots[0]).join(name)
    }

    fn live(&self) -> Tree {
        self.files().read(false).unwrap()
    }

    fn named(&self) -> Named {
        self.files().scan().unwrap().1
    }

    /// The files of a node with every kind of change. This host keeps its own.
    fn offer(&self) -> Tree {
        let before = self.live();
        fs::write(self.path("a"), "a2").unwrap();
        fs::set_permissions(self.path("a"), Permissions::from_mode(0o640)).unwrap();
        fs::remove_dir_all(self.path("old")).unwrap();
        symlink("a", self.path("old")).unwrap();
        fs::create_dir(self.path("keys")).unwrap();
        fs::write(self.path("keys/site.pem"), "key").unwrap();

        let offered = self.live();
        named::write(&offered, &before).unwrap();
        assert_eq!(self.live().digests(), before.digests());
        offered
    }
}

fn next(revision: Revision) -> Revision {
    Revision { number: revision.number + 1, ..revision }
}

#[test]
fn contents_modes_links_and_deletions_are_copied() {
    let host = Host::new();
    let offered = host.offer();
    let revision = next(host.named().revision);

    assert_eq!(host.files().put_on_trial(&offered, false), Ok(None));
    host.files().commit(revision.clone(), &offered).unwrap();

    assert_eq!(fs::read_link(host.path("old")).unwrap(), Path::new("a"));
    assert_eq!(host.path("a").metadata().unwrap().permissions().mode() & 0o777, 0o640);
    let named = host.named();
    assert_eq!((named.live, named.revision, named.edited.len()), (offered.digests(), revision, 0));
}

#[test]
fn a_crash_after_any_file_leaves_all_of_the_old_ones() {
    let host = Host::new();
    let offered = host.offer();
    let before = host.live();

    for written in 0..=offered.entries.len() {
        host.files().put_on_trial(&offered, false).unwrap();
        let mut mixed = before.clone();
        for (path, entry) in offered.entries.iter().take(written) {
            mixed
                .entries
                .retain(|own, _| entry.content == Content::Directory || !own.starts_with(path));
            mixed.entries.insert(path.clone(), entry.clone());
        }
        named::write(&host.live(), &mixed).unwrap();

        assert_eq!(host.named().live, before.digests(), "after {written} files");
    }
}

#[test]
fn a_crash_after_the_commit_leaves_all_of_the_new_ones() {
    let host = Host::new();
    let offered = host.offer();
    let revision = next(host.named().revision);

    host.files().put_on_trial(&offered, false).unwrap();
    host.files().keep(REVISION, &Record::new(revision, &offered)).unwrap();
    assert_eq!(host.named().live, offered.digests());
}

#[test]
fn an_edit_is_overwritten_only_by_order_and_is_saved() {
    let host = Host::new();
    let offered = host.offer();
    fs::write(host.path("a"), "mine").unwrap();

    let refusal = host.files().put_on_trial(&offered, false).unwrap_err();
    assert_eq!(refusal.kind, FailureKind::Conflict);
    assert_eq!(fs::read_to_string(host.path("a")).unwrap(), "mine");

    let saved = host.files().put_on_trial(&offered, true).unwrap().unwrap();
    assert_eq!(fs::read_to_string(format!("{saved}{}/a", host.roots[0])).unwrap(), "mine");
}

#[test]
fn a_reverted_edit_is_saved_for_root_alone() {
    let host = Host::new();
    fs::write(host.path("a"), "typo").unwrap();

    let saved = host.files().revert().unwrap().unwrap();
    assert_eq!(fs::read_to_string(host.path("a")).unwrap(), "a1");
    assert_eq!(fs::read_to_string(format!("{saved}{}/a", host.roots[0])).unwrap(), "typo");
    assert_eq!(Path::new(&saved).metadata().unwrap().permissions().mode() & 0o777, 0o700);
}

#[test]
fn nothing_is_written_through_a_link_or_outside_the_named_paths() {
    let host = Host::new();
    let before = host.live();
    let mut offered = before.clone();
    let file = offered.entries[&format!("{}/a", host.roots[0])].clone();
    offered.entries.insert(format!("{}/old/c", host.roots[0]), file.clone());

    // The server's user swaps a directory after it has been read.
    let elsewhere = host.directory.path().join("elsewhere");
    fs::rename(host.path("old"), &elsewhere).unwrap();
    symlink(&elsewhere, host.path("old")).unwrap();
    named::write(&before, &offered).unwrap_err();
    assert!(!elsewhere.join("c").exists());

    offered.entries.insert(format!("{}/../c", host.roots[0]), file);
    assert_eq!(host.files().put_on_trial(&offered, true).unwrap_err().kind, FailureKind::Other);
}

#[test]
fn too_much_data_is_refused_with_the_remedy() {
    let host = Host::new();
    fs::File::create(host.path("large")).unwrap().set_len(BYTES_MAX + 1).unwrap();
    let reason = host.files().scan().err().unwrap();
    assert!(reason.contains("limit of 8 MiB") && reason.contains("volume"), "{reason}");
}
