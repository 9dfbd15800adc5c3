//! Logs CIB settings that have no effect, once each for as long as they are configured.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use cib_xml::Doc;
use tracing::warn;

/// The warnings already logged for the current configuration.
#[derive(Clone, Default)]
pub(crate) struct IgnoredSettings(Arc<Mutex<BTreeSet<String>>>);

impl IgnoredSettings {
    /// Logs the warnings that are new in this CIB.
    pub(crate) fn log(&self, cib: &Doc) {
        self.new_in(cib).iter().for_each(|text| warn!("{text}"));
    }

    fn new_in(&self, cib: &Doc) -> Vec<String> {
        // The node logs these itself.
        let resources = cib_model::unsupported(cib.root());
        let ignored = cib_model::without_effect(cib.root(), None).into_iter();
        let now: BTreeSet<String> = ignored.filter(|text| !resources.contains(text)).collect();
        let mut logged = self.0.lock().unwrap_or_else(|e| e.into_inner());
        let new = now.difference(&logged).cloned().collect();
        *logged = now;
        new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_is_logged_once_for_as_long_as_it_is_there() {
        let settings = IgnoredSettings::default();
        let new = |port: &str| {
            let cib = format!("<cib remote-clear-port='{port}'><configuration/><status/></cib>");
            settings.new_in(&Doc::parse(&cib).unwrap()).len()
        };
        assert_eq!([new("0"), new("9"), new("9"), new("0"), new("9")], [0, 1, 0, 0, 1]);
    }
}
