//! The meta-attribute `monitor-retries`, and the record of the failures that it has tolerated.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::{Attrs, Model, ResourceDef, RuleInput, base_name, container};

const META: &str = "monitor-retries";
/// Each retry can delay the recovery of a hung resource by the monitor's timeout.
pub(crate) const RETRIES_MAX: u32 = 10;

/// With a resource's id, the name of the transient node attribute that holds its [`Tolerated`] failures.
pub const ATTRIBUTE: &str = "#tolerated-";

/// The number of retries of each resource.
#[derive(Debug, Default)]
pub struct Retries(BTreeMap<String, u32>);

impl Retries {
    /// Whether any resource may have retries. This is much cheaper than building a model.
    pub fn are_mentioned(cib: cib_xml::Node<'_>) -> bool {
        let mut elements = cib.child("configuration").into_iter().flat_map(|all| all.descendants());
        elements.any(|element| element.attr("name") == Some(META))
    }

    pub fn read(model: &Model) -> Retries {
        let mut retries = Retries::default();
        for def in &model.resources {
            retries.add(model, def, None);
        }
        retries
    }

    /// A resource's own value comes first, then that of its group, clone or bundle, then the default.
    fn add(&mut self, model: &Model, def: &Arc<ResourceDef>, inherited: Option<&str>) {
        let input = RuleInput {
            now: Some(model.now),
            agent: (def.class.as_deref(), def.provider.as_deref(), def.agent.as_deref()),
            ..RuleInput::default()
        };
        let mut own = Attrs::new();
        def.meta.unpack(&input, &mut own, &mut None);
        let mut defaults = Attrs::new();
        model.rsc_defaults.unpack(&input, &mut defaults, &mut None);

        let set = own.get(META).or(inherited);
        let count = set.or(defaults.get(META)).and_then(|value| value.parse().ok());
        self.0.insert(def.id.to_string(), count.filter(|count| *count <= RETRIES_MAX).unwrap_or(0));

        for child in &def.children {
            self.add(model, child, set);
        }
    }

    /// For a primitive, an instance of a clone, or the container of a bundle.
    pub fn of(&self, resource: &str) -> u32 {
        let id = base_name(resource);
        let of_bundle = container::bundle_of(id).and_then(|bundle| self.0.get(bundle));
        self.0.get(id).or(of_bundle).copied().unwrap_or(0)
    }
}

/// The monitor failures of a resource that were tolerated on one node, since its start or cleanup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tolerated {
    pub count: u32,
    /// The time of the latest one, in seconds since the epoch.
    pub at_s: i64,
    /// Its cause.
    pub reason: String,
}

impl Tolerated {
    pub fn encode(&self) -> String {
        format!("{} {} {}", self.count, self.at_s, self.reason)
    }

    pub fn decode(value: &str) -> Option<Tolerated> {
        let (count, rest) = value.split_once(' ')?;
        let (at_s, reason) = rest.split_once(' ')?;
        let reason = reason.to_owned();
        Some(Tolerated { count: count.parse().ok()?, at_s: at_s.parse().ok()?, reason })
    }
}

#[cfg(test)]
mod tests {
    use cib_xml::Doc;

    use super::*;
    use crate::{Time, invalid_values};

    fn meta(id: &str, value: &str) -> String {
        format!(
            "<meta_attributes id='{id}-m'><nvpair id='{id}-r' name='{META}' value='{value}'/>\
             </meta_attributes>"
        )
    }

    fn primitive(id: &str, content: &str) -> String {
        format!("<primitive id='{id}' class='lsb' type='x'>{content}</primitive>")
    }

    fn cib(resources: &str, defaults: &str) -> Doc {
        let text = format!(
            "<cib><configuration><resources>{resources}</resources>\
             <rsc_defaults>{defaults}</rsc_defaults></configuration></cib>"
        );
        Doc::parse(&text).unwrap()
    }

    #[test]
    fn retries_are_inherited_from_parents_and_defaults() {
        let members = primitive("member", "") + &primitive("strict", &meta("strict", "0"));
        let resources = format!(
            "{}<clone id='c'>{}<group id='g'>{members}</group></clone>\
             <bundle id='b'><podman image='i'/>{}</bundle>",
            primitive("plain", ""),
            meta("c", "2"),
            meta("b", "3"),
        );
        let cib = Arc::new(cib(&resources, &meta("defaults", "1")));

        let retries = Retries::read(&Model::from_doc(&cib, Time::from_epoch(0)));
        let ids = ["plain", "member:1", "strict", "b-podman-0", "deleted"];
        assert_eq!(ids.map(|id| retries.of(id)), [1, 2, 0, 3, 0]);
    }

    #[test]
    fn an_invalid_value_is_reported_and_tolerates_nothing() {
        for value in ["-1", "11", "INFINITY", "2x", "1.5", "true"] {
            let cib = Arc::new(cib(&primitive("app", &meta("app", value)), ""));
            let invalid = invalid_values(cib.root()).concat();
            assert!(invalid.contains("an integer from 0 to 10"), "{value}: {invalid}");

            let retries = Retries::read(&Model::from_doc(&cib, Time::from_epoch(0)));
            assert_eq!(retries.of("app"), 0);
        }
    }
}
