//! The labels of files. What is created in a directory inherits its label, unless the policy has a rule for it.

use std::io::{self, ErrorKind};
use std::path::Path;

use rustix::fs::{XattrFlags, getxattr, lsetxattr};

use crate::{CONTEXT_MAX, text_of};

const ATTRIBUTE: &str = "security.selinux";

/// The label of a path. If that does not exist, the one that it would inherit.
///
/// # Errors
/// If it cannot be read, as on a host without SELinux.
pub fn of(path: &Path) -> io::Result<String> {
    let existing = path.ancestors().find(|path| path.exists()).ok_or(ErrorKind::NotFound)?;
    let mut label = [0; CONTEXT_MAX];
    let length = getxattr(existing, ATTRIBUTE, &mut label[..])?;
    Ok(text_of(&label[..length]))
}

/// Labels a file, without following a link.
///
/// # Errors
/// If the policy or the file system refuses, as one does that is mounted with `context=`.
pub fn set(path: &Path, label: &str) -> io::Result<()> {
    let terminated = [label.as_bytes(), b"\0"].concat();
    Ok(lsetxattr(path, ATTRIBUTE, &terminated, XattrFlags::empty())?)
}
