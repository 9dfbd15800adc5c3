//! Whether an administrator has disabled a user's account, or changed its password. Only root can read that, so the
//! daemon checks it for the web server, whose sessions and tokens outlast a login.

use std::ffi::{CStr, CString};
use std::mem::MaybeUninit;
use std::time::SystemTime;

use base64::prelude::{BASE64_STANDARD, Engine};
use sha2::{Digest, Sha256};

/// Far more than a name and a password hash need.
const ENTRY_BYTES: usize = 4096;
const DAY_S: u64 = 24 * 60 * 60;

/// What the shadow entry of an account says.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Account {
    /// What is wrong with it, as a predicate.
    pub(super) defect: Option<&'static str>,
    /// A digest of the password's salted hash. Without the salt, it is of no use for guessing the password.
    pub(super) stamp: String,
}

/// `None` if the account has no shadow entry. May block.
pub(super) fn read(user: &str) -> Option<Account> {
    let name = CString::new(user).ok()?;
    let mut entry = MaybeUninit::<libc::spwd>::uninit();
    let mut strings = [0; ENTRY_BYTES];
    let mut found = std::ptr::null_mut();
    // SAFETY: the name is NUL-terminated, and the other pointers describe buffers that outlive `found`.
    let entry = unsafe {
        let strings = strings.as_mut_ptr();
        libc::getspnam_r(name.as_ptr(), entry.as_mut_ptr(), strings, ENTRY_BYTES, &raw mut found);
        found.as_ref()?
    };

    let mut hash: &[u8] = b"";
    if !entry.sp_pwdp.is_null() {
        // SAFETY: it points to a NUL-terminated string in `strings`.
        hash = unsafe { CStr::from_ptr(entry.sp_pwdp) }.to_bytes();
    }
    let today = SystemTime::UNIX_EPOCH.elapsed().ok()?.as_secs() / DAY_S;
    Some(Account {
        defect: judge(hash, u64::try_from(entry.sp_expire).ok(), today),
        stamp: BASE64_STANDARD.encode(Sha256::digest(hash)),
    })
}

/// An account that never had a password, such as one for a token, also has a `!`, but no hash behind it.
fn judge(hash: &[u8], expiry_day: Option<u64>, today: u64) -> Option<&'static str> {
    if expiry_day.is_some_and(|day| day <= today) {
        return Some("has expired");
    }
    (hash.starts_with(b"!") && hash.contains(&b'$')).then_some("is locked")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_without_a_password_is_not_locked() {
        for hash in ["$6$salt$hash", "!", "!!", "!*", "*", ""] {
            assert_eq!(judge(hash.as_bytes(), None, 100), None, "{hash}");
        }
        assert_eq!(judge(b"!$6$salt$hash", None, 100), Some("is locked"));
        assert_eq!(read("no such user"), None);
    }

    #[test]
    fn an_account_expires_when_its_day_begins() {
        assert_eq!(judge(b"!", Some(101), 100), None);
        assert_eq!(judge(b"!", Some(100), 100), Some("has expired"));
    }
}
