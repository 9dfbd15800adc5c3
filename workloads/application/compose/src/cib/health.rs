//! Translates a service's health check into parameters of its bundle.

use cib_model::container::{INTERVAL, START_TIMEOUT, TIMEOUT};

use crate::model::health::{Check, DURATION_MAX_S};

/// The parameter with which a deployment gives up on an unhealthy container before its start timeout.
pub(crate) const START_PERIOD: &str = "health_start_period";

/// The part of the start timeout for pulling the image and creating the container.
const CREATION_S: u64 = 60;

impl Check {
    pub(crate) fn parameters(&self) -> Vec<(&'static str, String)> {
        if self.is_disabled {
            return Vec::new();
        }

        let command = match self.command[..] {
            [] => ("health_from_image", "true".to_owned()),
            _ => ("health_cmd", common_text::words::joined(&self.command)),
        };
        let start_s =
            self.start_period_s + self.retries * (self.interval_s + self.timeout_s) + CREATION_S;
        let mut parameters = vec![
            command,
            (INTERVAL, format!("{}s", self.interval_s)),
            (TIMEOUT, format!("{}s", self.timeout_s)),
            ("health_retries", self.retries.to_string()),
            (START_TIMEOUT, format!("{}s", start_s.min(DURATION_MAX_S))),
        ];
        // The image's own check may have a timing of its own.
        if !self.command.is_empty() {
            parameters.push((START_PERIOD, format!("{}s", self.start_period_s)));
        }
        parameters
    }
}
