//! Opens the CIB that the environment selects.

use cib_store::StoreError;

use crate::agent_state::marks;
use crate::cib::{Cib, FileCib, env, shadow_file, user};

/// Opens the CIB that the environment selects.
///
/// # Errors
/// If the CIB is unreachable.
pub fn connect() -> Result<Box<dyn Cib>, StoreError> {
    match env("CIB_shadow") {
        Some(name) => {
            let path = shadow_file(&name);
            Ok(Box::new(FileCib::open(&path.to_string_lossy(), user())?))
        }
        None => connect_real(),
    }
}

/// Opens the CIB that the environment selects, ignoring shadow CIBs.
///
/// # Errors
/// If the CIB is unreachable.
pub fn connect_real() -> Result<Box<dyn Cib>, StoreError> {
    match env("CIB_file") {
        Some(path) => Ok(Box::new(FileCib::open(&path, user())?)),
        None => crate::live::connect().map(marks::if_called_by_agent),
    }
}
