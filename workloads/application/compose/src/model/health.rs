//! A service's health check.

/// The longest duration, which keeps the start timeout within what the cluster supports.
pub(crate) const DURATION_MAX_S: u64 = 86_400;

#[derive(Clone, Debug)]
pub(crate) struct Check {
    pub(crate) is_disabled: bool,
    /// Empty for the command of the image.
    pub(crate) command: Vec<String>,
    pub(crate) interval_s: u64,
    pub(crate) timeout_s: u64,
    pub(crate) retries: u64,
    pub(crate) start_period_s: u64,
}

/// Docker's defaults.
impl Default for Check {
    fn default() -> Check {
        Check {
            is_disabled: false,
            command: Vec::new(),
            interval_s: 30,
            timeout_s: 30,
            retries: 3,
            start_period_s: 0,
        }
    }
}
