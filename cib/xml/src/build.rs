//! Creates elements together with their attributes.

use crate::tree::{Doc, NodeId};
use crate::write::Style;

impl Doc {
    /// A document whose root has this name and these attributes.
    pub fn with_attrs(root: &str, attrs: &[(&str, &str)]) -> Doc {
        let mut doc = Doc::new(root);
        doc.set_attrs(doc.root_id(), attrs);
        doc
    }

    pub fn set_attrs(&mut self, element: NodeId, attrs: &[(&str, &str)]) {
        attrs.iter().for_each(|(name, value)| self.set_attr(element, name, value));
    }

    /// Appends a child element with these attributes to `parent`.
    pub fn append_with(&mut self, parent: NodeId, name: &str, attrs: &[(&str, &str)]) -> NodeId {
        let element = self.append_element(parent, name);
        self.set_attrs(element, attrs);
        element
    }

    /// The document as XML text without white space, as CIB operations carry it.
    pub fn to_compact_xml(&self) -> String {
        self.root().to_xml(Style::Compact)
    }
}
