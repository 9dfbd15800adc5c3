//! Reverts one configuration change while keeping later ones.

use anyhow::{Context, anyhow, bail};
use cib_store::unconfirmed;
use cib_xml::{Doc, patch};
use crm_history::Change;

/// The CIB with the change reverted, whether or not it was confirmed.
///
/// # Errors
/// If that would also revert part of a later change, see [`patch::undo`].
pub fn undone(now: &Doc, change: &Change) -> anyhow::Result<Doc> {
    if let Some((old, new)) = &change.schema {
        bail!(
            "the change upgraded the configuration from schema {old} to {new}, which cannot be reverted"
        );
    }
    let read = |xml: &Option<String>| -> anyhow::Result<Doc> {
        let xml = xml.as_deref();
        let xml = xml.context(
            "the change was not recorded because it was too large or other changes followed \
                too quickly",
        )?;
        let mut patchset = Doc::parse(xml).context("the change's history entry is damaged")?;
        unconfirmed::leave_out(&mut patchset);
        crm_procedures::registry::leave_out(workloads_list::ALL, &mut patchset);
        Ok(patchset)
    };
    let undone = patch::undo(now, &read(&change.patch)?, &read(&change.reverse)?);
    undone.map_err(|overlap| anyhow!("{overlap}; undo that change first"))
}

#[cfg(test)]
mod tests {
    use cib_xml::patch::Positions;

    use super::*;

    const BASE: &str = "<cib><configuration><resources><primitive id=\"a\" type=\"x\"/>\
        </resources></configuration></cib>";

    fn cib(inside: &str) -> Doc {
        Doc::parse(&BASE.replace("<primitive id=\"a\" type=\"x\"/>", inside)).unwrap()
    }

    fn undo(before: &str, after: &str, now: &str) -> anyhow::Result<Doc> {
        let (before, after) = (cib(before), cib(after));
        let xml = |from: &Doc, to: &Doc| {
            let patch = patch::make(from, to, Positions::Count).unwrap();
            Some(patch.root().to_xml(cib_xml::Style::Compact))
        };
        let change = Change {
            patch: xml(&before, &after),
            reverse: xml(&after, &before),
            ..Change::default()
        };
        undone(&cib(now), &change)
    }

    #[track_caller]
    fn gives(before: &str, after: &str, now: &str, expected: &str) {
        let found = undo(before, after, now).unwrap();
        assert!(patch::make(&cib(expected), &found, Positions::Ignore).is_none());
    }

    const A: &str = "<primitive id=\"a\" type=\"x\"/>";
    const A2: &str = "<primitive id=\"a\" type=\"y\"/>";
    const A3: &str = "<primitive id=\"a\" type=\"z\"/>";
    const B: &str = "<primitive id=\"b\" type=\"x\"/>";

    #[test]
    fn undo_keeps_later_changes() {
        gives(A, A2, &format!("{A2}{B}"), &format!("{A}{B}"));
        gives("", A, &format!("{A}{B}"), B);
        gives(A, "", B, &format!("{A}{B}"));
    }

    #[test]
    fn undo_does_not_revert_conflicting_later_changes() {
        let reason = |now| undo(A, A2, now).unwrap_err().to_string();
        assert!(reason(A3).contains("the same elements: a; undo"), "{}", reason(A3));
        assert!(reason(B).contains(": a no longer exists; undo"), "{}", reason(B));
        assert!(undo("", A, A2).is_err());
        let inside = "<primitive id=\"a\" type=\"x\"><operations/></primitive>";
        assert!(undo("", A, inside).is_err());
        assert!(undo(A, "", A2).is_err());
    }
}
