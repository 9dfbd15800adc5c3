//! The account that a program runs as.

use std::ffi::CString;
use std::io;
use std::process::Command;

use nix::unistd::{Gid, Uid, User, getgrouplist, setgid, setgroups, setuid};

/// Everything is looked up beforehand, because a child may not ask the name service between fork and exec.
#[derive(Clone, Debug)]
pub(crate) struct Account {
    user: User,
    groups: Vec<Gid>,
}

impl Account {
    /// `None` if this host has no such user.
    pub(crate) fn named(name: &str) -> io::Result<Option<Account>> {
        let Some(user) = User::from_name(name)? else { return Ok(None) };
        let groups = getgrouplist(&CString::new(name)?, user.gid)?;
        Ok(Some(Account { user, groups }))
    }

    /// Sets the variables that a login would.
    pub(crate) fn describe_to(&self, command: &mut Command) {
        command.env("HOME", &self.user.dir);
        command.env("USER", &self.user.name).env("LOGNAME", &self.user.name);
    }

    /// Makes this process the account's, for good. It only makes system calls.
    pub(crate) fn enter(&self) -> io::Result<()> {
        if Uid::effective() == self.user.uid {
            return Ok(());
        }
        setgroups(&self.groups)?;
        setgid(self.user.gid)?;
        Ok(setuid(self.user.uid)?)
    }
}
