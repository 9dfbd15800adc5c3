//! Reads the environment files of this node.

use crm_settings::environment::{Environment, VARIABLES};

/// Reads the environment files. The process environment takes precedence: systemd loads the same files, and a
/// manual start may override them.
///
/// # Errors
/// If a file exists and cannot be read: it may configure SBD, on which the other nodes rely.
pub fn read() -> Result<Environment, common_fs::Error> {
    let mut environment = Environment::from_files(common_fs::read_optional)?;
    for variable in VARIABLES {
        if let Ok(value) = std::env::var(variable.name) {
            environment.set(variable.name, &value);
        }
    }
    Ok(environment)
}
