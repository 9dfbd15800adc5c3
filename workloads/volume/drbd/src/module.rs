//! DRBD's kernel module.

use std::path::Path;

use crate::programs::run;

/// It exists while the module is loaded, and begins with its version.
const STATUS: &str = "/proc/drbd";
const STATUS_MAX: u64 = 16 << 20;

pub(crate) fn is_loaded() -> bool {
    Path::new(STATUS).exists()
}

pub(crate) fn load() -> bool {
    is_loaded() || (run("modprobe", &["drbd"]).is_ok() && is_loaded())
}

pub(crate) fn is_drbd_9() -> bool {
    let status = common_fs::bounded::read_to_string(STATUS, STATUS_MAX);
    status.is_ok_and(|text| text.starts_with("version: 9"))
}
