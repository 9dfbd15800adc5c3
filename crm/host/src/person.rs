//! Finds the person for whom a process of root works.
//!
//! Root can claim any name, so the answer is for records and for the choice of an ssh account, never for access control.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read};
use std::path::Path;

use nix::unistd::{Uid, User};

/// How much of an environment is searched.
const ENVIRONMENT_BYTES: u64 = 256 << 10;

/// The person who has started a process through sudo or su. `process` is its directory in `/proc`. Blocks on the user
/// database.
pub fn behind(process: &Path) -> Option<User> {
    if let Some(name) = sudo_user(process)
        && let Ok(Some(user)) = User::from_name(&name)
        && !user.uid.is_root()
    {
        return Some(user);
    }

    // 'sudo su -' clears the environment, but the kernel remembers who has logged in.
    let id: u32 = fs::read_to_string(process.join("loginuid")).ok()?.trim().parse().ok()?;
    let is_of_service = id == u32::MAX;
    if id == 0 || is_of_service {
        return None;
    }
    User::from_uid(Uid::from_raw(id)).ok()?
}

/// The person for whom this process works, if it is root's.
pub fn behind_this_process() -> Option<User> {
    if !Uid::effective().is_root() {
        return None;
    }
    behind(Path::new("/proc/self"))
}

fn sudo_user(process: &Path) -> Option<String> {
    let file = File::open(process.join("environ")).ok()?;
    for variable in BufReader::new(file.take(ENVIRONMENT_BYTES)).split(0) {
        if let Some(name) = variable.ok()?.strip_prefix(b"SUDO_USER=") {
            return String::from_utf8(name.to_vec()).ok();
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "scratch files")]
    fn sudo_names_the_person_and_otherwise_the_login_does() {
        let name_of = |environment: &str, login: &str| {
            let process = tempfile::tempdir().unwrap();
            fs::write(process.path().join("environ"), environment).unwrap();
            fs::write(process.path().join("loginuid"), login).unwrap();
            behind(process.path()).map(|user| user.name)
        };
        let nobody = User::from_name("nobody").unwrap().unwrap().uid.to_string();

        assert_eq!(name_of("A=1\0SUDO_USER=daemon\0", &nobody).as_deref(), Some("daemon"));
        assert_eq!(name_of("A=1\0", &nobody).as_deref(), Some("nobody"));
        assert_eq!(name_of("SUDO_USER=root\0", &nobody).as_deref(), Some("nobody"));
        assert_eq!(name_of("SUDO_USER=no such user\0", "0"), None);
        assert_eq!(name_of("", "4294967295"), None);
    }
}
