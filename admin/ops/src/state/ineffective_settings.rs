//! Finds settings that have no effect.

use cib_xml::Doc;
use crm_settings::environment::Environment;

use crate::shared::corosync_conf::CONF;

/// Settings that have no effect, each with the reason: in the CIB, and in this node's files.
pub fn without_effect(cib: &Doc) -> Vec<String> {
    let mut found = cib_model::without_effect(cib.root(), None);
    found.extend(without_effect_here());
    found
}

/// Ineffective settings in this node's files only, plus any unreadable files.
pub fn without_effect_here() -> Vec<String> {
    let mut found = match common_fs::read_optional(CONF) {
        Ok(None) => Vec::new(),
        Ok(Some(text)) => match membership_conf::parse_named(CONF, &text) {
            Ok(conf) => conf.warnings.iter().map(|warning| format!("{CONF}, {warning}")).collect(),
            Err(errors) => errors.0.iter().map(ToString::to_string).collect(),
        },
        Err(error) => vec![error.to_string()],
    };
    match Environment::from_files(common_fs::read_optional) {
        Ok(environment) => found.extend(environment.without_effect()),
        Err(error) => found.push(error.to_string()),
    }
    found
}
