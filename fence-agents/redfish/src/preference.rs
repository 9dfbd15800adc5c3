//! Remembers how the next check of a BMC should log in.
//!
//! Some BMCs offer basic authentication although it is disabled, which looks like a wrong password. A check must not
//! try twice, so after a rejection the next one uses the other method. A method that works is kept.

use std::path::PathBuf;

/// A file that exists while sessions are preferred.
pub(crate) struct Preference(PathBuf);

impl Preference {
    pub(crate) fn of(address: &str) -> Preference {
        let directory =
            std::env::var_os("HA_RSCTMP").unwrap_or_else(|| "/run/resource-agents".into());
        let name = address.replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "_");
        Preference(PathBuf::from(directory).join(format!("redfish-{name}.session")))
    }

    pub(crate) fn is_session(&self) -> bool {
        self.0.exists()
    }

    /// Without the right to write the file, each check uses basic authentication.
    pub(crate) fn set_session(&self, is_session: bool) {
        let _ = if is_session {
            std::fs::create_dir_all(self.0.with_file_name(""))
                .and_then(|()| common_fs::volatile::write(&self.0, ""))
        } else {
            std::fs::remove_file(&self.0)
        };
    }
}
