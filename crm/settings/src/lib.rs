//! Everything that can be configured: cluster options, attributes of resources and operations,
//! parameters of fence devices, `corosync.conf`, and the environment file of a node.
//!
//! The tables are with those who read the settings (`cib-model`, `membership-conf`,
//! [`environment`]); [`all`] has them in one form, for `systole property describe`.

#![forbid(unsafe_code)]

pub mod environment;

use cib_model::OptionDef;
use membership_conf::Key;
use serde::Serialize;

/// One thing that can be configured.
#[derive(Clone, Debug, Serialize)]
pub struct Setting {
    /// What kind of setting it is, and with that where it stands.
    pub area: &'static str,
    /// Its name.
    pub name: String,
    /// A name that it had in earlier releases and is still read under.
    pub former: Option<&'static str>,
    /// The type of its values.
    #[serde(rename = "type")]
    pub kind: &'static str,
    /// The values to choose from.
    pub choices: Vec<&'static str>,
    /// Its value if it is not set.
    pub default: Option<&'static str>,
    /// The unit of values without one.
    pub unit: Option<&'static str>,
    /// What it is for.
    pub about: &'static str,
    /// Who reads it; `None` if it has no effect.
    pub read_by: Option<&'static str>,
    /// Why it has no effect.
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

/// All settings.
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
