//! Caches the parsed configuration across successive CIBs.

use std::sync::Arc;

use cib_schema::Step;
use cib_xml::{Doc, Node};

use crate::model::{Configuration, Model};
use crate::time::Time;

/// Holds the most recently read configuration. Most cluster events change only the status, and a large
/// configuration is slower to validate and read than a status.
#[derive(Debug, Default)]
pub struct ModelCache(Option<CachedConfiguration>);

#[derive(Debug)]
struct CachedConfiguration {
    /// The latest CIB with this configuration.
    doc: Arc<Doc>,
    read: Arc<Configuration>,
}

impl ModelCache {
    /// The same as [`Model::from_doc`].
    pub fn read(&mut self, doc: &Arc<Doc>, now: Time) -> Model {
        if let Some(known) = self.0.as_mut().filter(|known| known.is_of(doc.root())) {
            known.doc = Arc::clone(doc);
            return Model::new(Arc::clone(&known.read), doc, now);
        }
        // Free the old configuration before allocating the new one.
        self.0 = None;
        // An upgrade that rewrites the configuration may also rewrite the status.
        let mut is_latest = true;
        let latest = cib_schema::latest_with_progress(doc, &mut |step| {
            is_latest &= !matches!(step, Step::Rejected(..) | Step::Rewritten(..));
        });
        let read = Arc::new(Configuration::read(latest.root(), now));
        self.0 = if is_latest { CachedConfiguration::new(doc, &read) } else { None };
        Model::new(read, &latest, now)
    }
}

impl CachedConfiguration {
    /// Returns `None` if the configuration depends on the time or the status.
    fn new(doc: &Arc<Doc>, read: &Arc<Configuration>) -> Option<CachedConfiguration> {
        let configuration = doc.root().child("configuration")?;
        // Dates depend on the time, and a reference may name an element of the status.
        let depends =
            |node: Node<'_>| node.name() == "date_expression" || node.attr("id-ref").is_some();
        let may_depend = doc.names().any(|name| matches!(name, "date_expression" | "id-ref"));
        if may_depend && configuration.descendants().any(depends) {
            return None;
        }
        Some(CachedConfiguration { doc: Arc::clone(doc), read: Arc::clone(read) })
    }

    fn is_of(&self, root: Node<'_>) -> bool {
        let known = self.doc.root();
        let both = root.child("configuration").zip(known.child("configuration"));
        root.attr("validate-with") == known.attr("validate-with")
            && both.is_some_and(|(new, old)| new.is_written_as(old))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A CIB that names a schema, with an option and a node attribute.
    fn cib(schema: &str, option: &str, attribute: &str) -> Arc<Doc> {
        let xml = format!(
            "<cib validate-with=\"pacemaker-{schema}\" admin_epoch=\"0\" epoch=\"1\" \
             num_updates=\"0\" have-quorum=\"1\"><configuration><crm_config>\
             <cluster_property_set id=\"o\">{option}</cluster_property_set></crm_config><nodes>\
             <node id=\"1\" uname=\"n\"/></nodes><resources><primitive id=\"r\" class=\"ocf\" \
             provider=\"x\" type=\"y\"/></resources><constraints/></configuration><status>\
             <node_state id=\"1\" uname=\"n\"><transient_attributes id=\"1\">\
             <instance_attributes id=\"t\">{attribute}</instance_attributes></transient_attributes>\
             </node_state></status></cib>"
        );
        Arc::new(Doc::parse(&xml).expect("it is XML"))
    }

    #[test]
    fn cached_reads_match_uncached_reads() {
        const OPTION: &str = "<nvpair id=\"a\" name=\"cluster-name\" value=\"c\"/>";
        const OTHER: &str = "<nvpair id=\"a\" name=\"cluster-name\" value=\"d\"/>";
        const FORMER: &str = "<nvpair id=\"a\" name=\"is-managed-default\" value=\"false\"/>";
        const DATED: &str = "<rule id=\"u\"><date_expression id=\"e\" operation=\"gt\" \
                             start=\"1970-01-01T00:00:08Z\"/></rule>\
                             <nvpair id=\"a\" name=\"cluster-name\" value=\"c\"/>";
        const ONE: &str = "<nvpair id=\"b\" name=\"x\" value=\"1\"/>";
        const TWO: &str = "<nvpair id=\"b\" name=\"x\" value=\"2\"/>";
        const REFERENCE: &str = "<nvpair id-ref=\"b\"/>";
        // Each flag is whether the previous CIB's configuration is reused.
        let cibs = [
            (cib("4.0", OPTION, ONE), false),
            (cib("4.0", OPTION, TWO), true),
            (cib("4.0", OTHER, TWO), false),
            (cib("4.0", "", TWO), false),
            (cib("3.9", "", TWO), false),
            (cib("3.9", "", ONE), true),
            (cib("2.10", FORMER, ONE), false),
            (cib("2.10", FORMER, TWO), false),
            (cib("4.0", DATED, ONE), false),
            (cib("4.0", DATED, TWO), false),
            (cib("4.0", REFERENCE, ONE), false),
            (cib("4.0", REFERENCE, TWO), false),
        ];
        let mut cache = ModelCache::default();
        let mut before: Option<Arc<Configuration>> = None;
        for (at, (doc, is_kept)) in (0..).zip(&cibs) {
            let now = Time::from_epoch(at);
            let model = cache.read(doc, now);
            let first = Model::from_doc(doc, now);
            assert_eq!(format!("{model:?}"), format!("{first:?}"), "CIB {at}");
            let is_same = before.is_some_and(|before| Arc::ptr_eq(&before, &model.configuration));
            assert_eq!(is_same, *is_kept, "CIB {at}");
            before = Some(model.configuration);
        }
    }
}
