//! SELinux, without its library: what it has [denied](Denial), the [labels] of files, and the [ports] of a program.
//!
//! The daemon's domain is unconfined, but a program with a domain of its own, such as `postgres` or `drbdadm`, leaves
//! it when it is executed. So what an agent may do says nothing about the programs that it runs.

#![forbid(unsafe_code)]

mod denial;
pub mod labels;
mod logs;
pub mod ports;

use std::path::Path;

use common_fs::bounded;

pub use denial::Denial;
pub use logs::denial_since;

/// Has the number of the class `process`. It exists once a policy is loaded.
const PROCESS_CLASS: &str = "/sys/fs/selinux/class/process/index";
/// The kernel's limit for a context is one page.
const CONTEXT_MAX: usize = 4096;

/// Whether a policy is loaded. Files then need labels, even if it is not enforced yet.
pub fn is_enabled() -> bool {
    Path::new(PROCESS_CLASS).exists()
}

/// Whether the kernel refuses what the policy does not allow.
pub fn is_enforcing() -> bool {
    read_value("/sys/fs/selinux/enforce").is_ok_and(|mode| mode == "1")
}

fn read_value(path: &str) -> std::io::Result<String> {
    Ok(text_of(&bounded::read(path, CONTEXT_MAX as u64)?))
}

/// The kernel ends some of its values with a zero byte, and others with a line break.
fn text_of(value: &[u8]) -> String {
    String::from_utf8_lossy(value).trim_end_matches(['\0', '\n']).to_owned()
}

/// The type in a context, which is `USER:ROLE:TYPE:LEVEL`.
fn type_of(context: &str) -> &str {
    context.split(':').nth(2).unwrap_or(context)
}
