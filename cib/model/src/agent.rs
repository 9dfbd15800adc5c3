//! The parameter digests derived from agent metadata, and systemd unit names.
//!
//! OCF Resource Agent API 1.1, "Metadata": a change to a `reloadable` parameter is applied with
//! `reload-agent`; a `private` parameter is a secret.

use std::collections::BTreeMap;

use cib_xml::Doc;

use crate::metadata::{AgentMetadata, AgentParameter};
use crate::secret::{STORED, STORED_REVISION};

/// The names of secret parameters, for agents that mark none.
const SECRET: [&str; 3] = ["passwd", "password", "user"];

/// systemd unit type suffixes.
const UNITS: [&str; 11] = [
    "automount",
    "device",
    "mount",
    "path",
    "scope",
    "service",
    "slice",
    "socket",
    "swap",
    "target",
    "timer",
];

/// The full unit name for a `systemd` class agent; the type defaults to service (`systemd.unit(5)`). The name
/// may contain other dots, as in `mariadb@10.11`.
pub fn unit_name(agent: &str) -> String {
    match agent.rsplit_once('.') {
        Some((_, end)) if UNITS.contains(&end) => agent.to_owned(),
        _ => format!("{agent}.service"),
    }
}

/// The parts of an agent's metadata that the operation history records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AgentTraits {
    /// Parameters whose change requires a restart; `None` if the agent cannot reload.
    restart: Option<Vec<String>>,
    secret: Vec<String>,
    legacy_reload: bool,
}

/// A subset of an operation's parameters and their digest, which lets a later plan detect changed values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParameterDigest {
    pub names: Vec<String>,
    pub digest: String,
}

impl AgentTraits {
    /// Reads the output of the action `meta-data`. Unreadable metadata counts as empty.
    pub fn from_metadata(text: &str) -> AgentTraits {
        let Ok(metadata) = AgentMetadata::parse(text) else { return AgentTraits::default() };
        let has = |name: &str| metadata.actions.iter().any(|action| action.name == name);
        let is_legacy = crate::compare_versions(&metadata.api_version, "1.1").is_lt();
        let legacy_reload = is_legacy && has("reload") && !has("reload-agent");
        let named = |wanted: fn(&AgentParameter) -> bool| -> Vec<String> {
            metadata.parameters.iter().filter(|p| wanted(p)).map(|p| p.name.clone()).collect()
        };
        let mut secret = named(|p| p.private);
        if secret.is_empty() {
            secret = named(|p| SECRET.contains(&p.name.as_str()));
        }
        let restart = match legacy_reload {
            true => Some(named(|p| p.unique)),
            false => has("reload-agent").then(|| named(|p| !p.reloadable)),
        };
        AgentTraits { restart, secret, legacy_reload }
    }

    /// Whether this is an OCF 1.0 agent that uses `reload` for `reload-agent`. Its parameters are reloadable
    /// unless they are `unique`.
    pub fn has_legacy_reload(&self) -> bool {
        self.legacy_reload
    }

    /// The parameters that cannot change without a restart; `None` if the agent cannot reload.
    pub fn restart_digest(
        &self,
        params: &[(String, String)],
        interval_ms: u64,
    ) -> Option<ParameterDigest> {
        let mut names = self.restart.clone()?;
        // A stored password has the same placeholder for each value, so only the revision shows that it has changed.
        if params.iter().any(|(name, value)| value == STORED && names.contains(name)) {
            names.push(STORED_REVISION.to_owned());
        }

        let mut kept = compared(params, interval_ms);
        kept.retain(|name, _| names.iter().any(|known| known == name));
        Some(ParameterDigest { names, digest: digest(&kept) })
    }

    /// The secret parameters, with the digest of all others; `None` if there are none.
    pub fn secure_digest(
        &self,
        params: &[(String, String)],
        interval_ms: u64,
    ) -> Option<ParameterDigest> {
        let names = Some(&self.secret).filter(|names| !names.is_empty())?;
        let mut kept = compared(params, interval_ms);
        kept.retain(|name, _| !names.iter().any(|known| known == name));
        Some(ParameterDigest { names: names.clone(), digest: digest(&kept) })
    }
}

/// Parameters that the cluster adds itself.
const ADDED: [&str; 2] = ["crm_feature_set", "pcmk_external_ip"];

/// The digest that lets a later plan detect whether a resource runs with its current parameters. It covers
/// the parameters, except those the cluster adds, and the timeout of recurring operations.
pub fn operation_digest(params: &[(String, String)], interval_ms: u64) -> String {
    digest(&compared(params, interval_ms))
}

fn compared(params: &[(String, String)], interval_ms: u64) -> BTreeMap<&str, &str> {
    let mut kept: BTreeMap<&str, &str> = BTreeMap::new();
    for (name, value) in params {
        let own = !name.starts_with("CRM_meta_") && !ADDED.contains(&name.as_str());
        if own || (interval_ms > 0 && name == "CRM_meta_timeout") {
            kept.insert(name, value);
        }
    }
    kept
}

fn digest(kept: &BTreeMap<&str, &str>) -> String {
    let attrs: Vec<(&str, &str)> = kept.iter().map(|(name, value)| (*name, *value)).collect();
    cib_xml::digest::on_disk(Doc::with_attrs("parameters", &attrs).root())
}

#[cfg(test)]
mod tests {
    use super::*;

    const METADATA: &str = r#"<?xml version="1.0"?>
<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd" [
<!ATTLIST action name CDATA #REQUIRED>
]>
<resource-agent name="x"><version>1.1</version><longdesc>y</longdesc><parameters>
<parameter name="ip" reloadable="0"><content type="string"/></parameter>
<parameter name="level" reloadable="1"/><parameter name="passwd"/></parameters>
<actions><action name="start"/><action name="reload-agent"/></actions></resource-agent>"#;

    /// Returns the restart digest and the secure digest.
    fn digests(level: &str, ip: &str, passwd: &str) -> [ParameterDigest; 2] {
        let pair = |n: &str, v: &str| (n.to_owned(), v.to_owned());
        let params = [pair("ip", ip), pair("level", level), pair("passwd", passwd)];
        let traits = AgentTraits::from_metadata(METADATA);
        [traits.restart_digest(&params, 0), traits.secure_digest(&params, 0)].map(Option::unwrap)
    }

    #[test]
    fn a_unit_without_a_type_is_a_service() {
        assert_eq!(unit_name("nginx"), "nginx.service");
        assert_eq!(unit_name("getty@tty1"), "getty@tty1.service");
        assert_eq!(unit_name("mariadb@10.11"), "mariadb@10.11.service");
        assert_eq!(unit_name("srv-data.mount"), "srv-data.mount");
    }

    #[test]
    fn digests_exclude_reloadable_and_secret_parameters() {
        let [restart, secure] = digests("1", "a", "s");
        assert_eq!(restart.names, ["ip", "passwd"]);
        assert_eq!(secure.names, ["passwd"]);
        let same = |other: [ParameterDigest; 2]| [restart == other[0], secure == other[1]];
        assert_eq!(same(digests("2", "a", "s")), [true, false], "reloaded");
        assert_eq!(same(digests("1", "b", "s")), [false, false], "restarted");
        assert_eq!(same(digests("1", "a", "t")), [false, true], "a secret has changed");
    }

    #[test]
    fn digest_excludes_cluster_added_parameters() {
        let pair = |n: &str, v: &str| (n.to_owned(), v.to_owned());
        let own = [pair("ip", "1")];
        let all = [pair("ip", "1"), pair("pcmk_external_ip", "2"), pair("CRM_meta_clone", "0")];
        assert_eq!(operation_digest(&own, 0), operation_digest(&all, 0));
    }

    #[test]
    fn reload_replaces_reload_agent_only_before_ocf_1_1() {
        let current = METADATA.replace("reload-agent", "reload");
        assert!(!AgentTraits::from_metadata(&current).has_legacy_reload());
        assert!(AgentTraits::from_metadata(&current.replace(">1.1<", ">1.0<")).has_legacy_reload());
    }

    #[test]
    fn unreadable_metadata_counts_as_empty() {
        for text in ["", "usage: x", "<a><b></a>"] {
            assert_eq!(AgentTraits::from_metadata(text), AgentTraits::default());
        }
    }
}
