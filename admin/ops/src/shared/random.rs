//! Random numbers and passwords, from the operating system.

use anyhow::anyhow;

pub(crate) fn number() -> anyhow::Result<u64> {
    getrandom::u64().map_err(|error| anyhow!("cannot get a random number: {error}"))
}

/// 48 hexadecimal digits.
pub(crate) fn password() -> anyhow::Result<String> {
    Ok(format!("{:016x}{:016x}{:016x}", number()?, number()?, number()?))
}
