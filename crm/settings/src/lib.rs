//! Catalogue of all settings: cluster options, resource and operation attributes, fence device parameters,
//! `corosync.conf`, and a node's environment file.
//!
//! Each table is defined next to the code that reads it (`cib-model`, `membership-conf`, [`environment`]);
//! [`all`] converts them to one form for `systole property describe`.

#![forbid(unsafe_code)]

pub mod environment;

use cib_model::OptionDef;
use membership_conf::Key;
use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
pub struct Setting {
    /// The category, which determines where the setting is configured.
    pub area: &'static str,
    pub name: String,
    /// Legacy name that is still accepted.
    pub former: Option<&'static str>,
    /// Value type.
    #[serde(rename = "type")]
    pub kind: &'static str,
    /// Allowed values.
    pub choices: Vec<&'static str>,
    pub default: Option<&'static str>,
    /// Default unit.
    pub unit: Option<&'static str>,
    /// Description.
    pub about: &'static str,
    /// The component that reads the setting; `None` if it has no effect.
    pub read_by: Option<&'static str>,
    /// The reason if the setting has no effect.
    pub idle: Option<&'static str>,
}

/// The settings in a CIB, by area.
const CIB_AREAS: [(&str, &[OptionDef]); 7] = [
    ("cluster option", cib_model::OPTIONS),
    ("meta-attribute", cib_model::META),
    ("meta-attribute of groups and clones", cib_model::CLONE_META),
    ("attribute of operations", cib_model::OPERATION),
    ("parameter of fence devices", cib_model::FENCE_DEVICE),
    ("meta-attribute of alerts", cib_model::ALERT_META),
    ("attribute of the CIB", cib_model::CIB),
];

pub fn all() -> Vec<Setting> {
    let cib = CIB_AREAS.iter().flat_map(|(area, table)| table.iter().map(|o| of_cib(area, o)));
    let conf = membership_conf::KEYS.iter().map(of_conf);
    cib.chain(conf).chain(environment::VARIABLES.iter().map(of_environment)).collect()
}

/// The settings with this name. Keys of `corosync.conf` are found with and without their section.
pub fn find(name: &str) -> Vec<Setting> {
    let is = |s: &Setting| {
        let key = s.name.rsplit_once('.').map(|(_, key)| key);
        s.name == name || s.former == Some(name) || key == Some(name)
    };
    all().into_iter().filter(is).collect()
}

fn of_cib(area: &'static str, option: &OptionDef) -> Setting {
    Setting {
        area,
        name: option.name.to_owned(),
        former: option.former,
        kind: option.kind(),
        choices: option.choices().to_vec(),
        default: option.default,
        unit: option.unit(),
        about: option.about,
        read_by: option.idle.is_none().then(|| option.part.name()),
        idle: option.idle,
    }
}

fn of_conf(key: &Key) -> Setting {
    let part = match key.section {
        "logging" | "logging.logger_subsys" => "daemon",
        _ => "ring",
    };
    Setting {
        area: "corosync.conf",
        name: format!("{}.{}", key.section, key.name),
        former: None,
        kind: key.kind(),
        choices: key.choices().to_vec(),
        default: key.default,
        unit: key.unit(),
        about: key.about,
        read_by: key.idle.is_none().then_some(part),
        idle: key.idle,
    }
}

fn of_environment(variable: &environment::Variable) -> Setting {
    Setting {
        area: "environment file",
        name: variable.name.to_owned(),
        former: None,
        kind: variable.values.kind(),
        choices: variable.values.choices().to_vec(),
        default: variable.default,
        unit: matches!(variable.values, environment::Values::Seconds).then_some("seconds"),
        about: variable.about,
        read_by: variable.idle.is_none().then_some("daemon"),
        idle: variable.idle,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_setting_is_documented_and_read_or_has_a_reason_not_to_be() {
        for s in all() {
            assert!(s.about.len() > 3, "{} has no description", s.name);
            assert_eq!(s.read_by.is_none(), s.idle.is_some(), "{}", s.name);
        }
    }

    #[test]
    fn settings_are_found_by_every_name() {
        assert_eq!(find("stonith-enabled")[0].name, "fencing-enabled");
        assert_eq!(find("totem.token")[0].unit, Some("milliseconds"));
        assert_eq!(find("token")[0].name, "totem.token");
        assert_eq!(find("PCMK_logfile")[0].read_by, Some("daemon"));
        assert!(find("nonsense").is_empty());
    }
}
