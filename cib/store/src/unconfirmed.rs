//! Configuration changes that are rolled back unless confirmed in time.
//!
//! The reverse patch and the deadline are stored in a dedicated option block of the CIB. They are thus
//! replicated with the change, and any member can roll it back.
//!
//! The members' wall clocks may differ, or take a step. So the block also has the length of the period, which each
//! member that applies the change measures itself. The deadline is for a member that learns of the change later.

use std::time::Duration;

use cib_model::Time;
use cib_xml::patch::{self, Positions};
use cib_xml::{Doc, Node, NodeId, Style};

use crate::operation::{Operation, Target};
use crate::version::Version;

/// Path of the block that holds an unconfirmed change. It exists only while one is pending; deleting it
/// confirms the change.
pub const PATH: &str =
    "/cib/configuration/crm_config/cluster_property_set[@id='systole-unconfirmed']";
const BLOCK: &str = "systole-unconfirmed";
const UNTIL: &str = "unconfirmed-until";
const PERIOD: &str = "unconfirmed-seconds";
// Both values may contain old passwords, so `cib_model::SECRET_NAMES` matches these names.
const CHANGE: &str = "unconfirmed-change";
const BACK: &str = "unconfirmed-change-back";

/// Maximum combined size of a change and its reverse, in bytes of XML.
const SIZE_MAX: usize = 1 << 20;

/// Whether an element of `crm_config` holds an unconfirmed change.
pub fn is_holder(element: Node<'_>) -> bool {
    element.attr("id") == Some(BLOCK)
}

/// The element that holds the unconfirmed change, if any.
pub fn holder(cib: &Doc) -> Option<Node<'_>> {
    let options = cib.root().child("configuration")?.child("crm_config")?;
    options.children().find(|element| is_holder(*element))
}

fn value<'a>(holder: Node<'a>, name: &str) -> Option<&'a str> {
    let mut pairs = holder.children_named("nvpair");
    pairs.find(|pair| pair.attr("name") == Some(name))?.attr("value")
}

/// The rollback time of the unconfirmed change; immediately if the deadline was removed.
pub fn deadline(cib: &Doc) -> Option<Time> {
    let until = value(holder(cib)?, UNTIL).and_then(|until| Time::parse(until, None));
    Some(until.unwrap_or(Time::from_epoch(0)))
}

/// The time from the change to its rollback. Release 0.6.0 does not store it.
pub fn period(cib: &Doc) -> Option<Duration> {
    let seconds: u32 = value(holder(cib)?, PERIOD)?.parse().ok()?;
    Some(Duration::from_secs(seconds.into()))
}

/// A version-independent patchset between two states.
pub fn patchset(from: &Doc, to: &Doc) -> String {
    let mut to = to.clone();
    Version::of(from).write(&mut to);
    let Some(mut patch) = patch::make(from, &to, Positions::Ignore) else {
        return "<diff format=\"2\"/>".to_owned();
    };
    if let Some(version) = patch.root().child("version").map(Node::id) {
        patch.detach(version);
    }
    patch.root().to_xml(Style::Compact)
}

/// The change from `before` to `after`, to be rolled back after `period`, which ends at `until` by the DC's clock.
/// The CIB rejects it while another change is unconfirmed.
///
/// # Errors
/// If the change is too large.
pub fn change(
    before: &Doc,
    after: &Doc,
    period: Duration,
    until: &str,
) -> Result<Operation, String> {
    let (change, back) = (patchset(before, after), patchset(after, before));
    let size = change.len() + back.len();
    if size > SIZE_MAX {
        return Err(format!(
            "the change is too large to be held for confirmation: {size} bytes exceeds the limit of \
             {SIZE_MAX}; split it into smaller changes"
        ));
    }
    let mut holder = Doc::new("cluster_property_set");
    let root = holder.root_id();
    holder.set_attr(root, "id", BLOCK);
    let seconds = period.as_secs().to_string();
    for (name, value) in [(UNTIL, until), (PERIOD, &seconds), (CHANGE, &change), (BACK, &back)] {
        let pair = holder.append_element(root, "nvpair");
        holder.set_attr(pair, "id", &format!("systole-{name}"));
        holder.set_attr(pair, "name", name);
        holder.set_attr(pair, "value", value);
    }
    let target = Target::Section("crm_config".to_owned());
    let hold = Operation::Create { target, xml: holder.root().to_xml(Style::Compact) };
    Ok(Operation::Transaction(vec![Operation::Patch { xml: change }, hold]))
}

/// Removes the rollback bookkeeping from a patchset, leaving the change itself.
pub fn leave_out(patchset: &mut Doc) {
    patch::ignore(patchset, PATH);
    let adds = |change: &Node<'_>| change.children().any(is_holder);
    let changes = patchset.root().children_named("change").filter(adds);
    let changes: Vec<NodeId> = changes.map(Node::id).collect();
    changes.into_iter().for_each(|change| patchset.detach(change));
}

/// Rolls back the unconfirmed change while keeping later ones. The operation fails with
/// [`ErrorKind::NoSuchItem`](crate::ErrorKind::NoSuchItem) if the configuration changes first, including by a
/// confirmation.
///
/// # Errors
/// If a later change conflicts with the rollback.
pub fn rollback_operation(cib: &Doc) -> Result<Operation, String> {
    let read = |name: &str| Doc::parse(value(holder(cib)?, name)?).ok();
    let (Some(change), Some(back)) = (read(CHANGE), read(BACK)) else {
        return Err(format!("a later change damaged the rollback data in the options '{BLOCK}'"));
    };
    let undone = patch::undo(cib, &change, &back).or_else(|overlap| {
        // The change may already have been reverted.
        let is_undone = patch::undo(cib, &back, &change).is_ok();
        if is_undone { Ok(cib.clone()) } else { Err(overlap.to_string()) }
    });
    let mut after = undone?;
    if let Some(holder) = holder(&after).map(Node::id) {
        after.detach(holder);
    }
    if let Some(problem) = cib_schema::validate(&after).first() {
        return Err(format!("a later change depends on it: {problem}"));
    }
    let (admin_epoch, epoch) = Version::of(cib).config();
    let is_unchanged = Operation::Modify {
        target: Target::XPath(format!(
            "{PATH}[/cib[@admin_epoch='{admin_epoch}' and @epoch='{epoch}']]"
        )),
        xml: format!("<cluster_property_set id=\"{BLOCK}\"/>"),
        allow_create: false,
        score: false,
    };
    let back = Operation::Patch { xml: patchset(cib, &after) };
    Ok(Operation::Transaction(vec![is_unchanged, back]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Context, ErrorKind, Requester, StoreError, apply, query};

    const CIB: &str = "<cib validate-with=\"pacemaker-4.0\" admin_epoch=\"0\" epoch=\"1\" num_updates=\"0\">\
        <configuration><crm_config><cluster_property_set id=\"o\"><nvpair id=\"o-a\" name=\"enable-acl\" \
        value=\"true\"/></cluster_property_set></crm_config><nodes/><resources><primitive id=\"a\" \
        class=\"ocf\" provider=\"x\" type=\"old\"/></resources><constraints/><acls><acl_target id=\"ann\">\
        <role id=\"all\"/></acl_target><acl_role id=\"all\"><acl_permission id=\"p\" kind=\"write\" \
        xpath=\"/cib | //nvpair\"/></acl_role></acls></configuration><status/></cib>";
    const B: &str = "<primitive id=\"b\" class=\"ocf\" provider=\"x\" type=\"b\"/>";
    const MINUTE: Duration = Duration::from_secs(60);
    const UNTIL: &str = "2026-12-21 10:00:00 +01:00";

    fn done_by(user: &str, cib: &Doc, operation: &Operation) -> Result<Doc, StoreError> {
        let (mut after, who) =
            (cib.clone(), Requester { user: user.to_owned(), ..Requester::default() });
        apply(&mut after, operation, &Context { validate: true, ..Context::of(&who) })?;
        Ok(after)
    }

    fn done(cib: &Doc, operation: &Operation) -> Doc {
        done_by("root", cib, operation).unwrap()
    }

    fn changed(cib: &Doc, from: &str, to: &str) -> Doc {
        Doc::parse(&cib.root().to_xml(Style::Compact).replacen(from, to, 1)).unwrap()
    }

    /// A CIB with an unconfirmed change, and the CIB before it.
    fn waiting(from: &str, to: &str) -> (Doc, Doc) {
        let before = Doc::parse(CIB).unwrap();
        let after = changed(&before, from, to);
        let now = done(&before, &change(&before, &after, MINUTE, UNTIL).unwrap());
        (before, now)
    }

    /// The configuration, without the version.
    fn told(cib: &Doc) -> String {
        cib.root().child("configuration").unwrap().to_xml(Style::Compact)
    }

    #[test]
    fn rollback_keeps_later_changes() {
        let (before, now) = waiting("old", "new");
        assert_eq!(deadline(&now).unwrap().text(), "2026-12-21 09:00:00Z");
        assert_eq!(period(&now), Some(MINUTE));
        assert_eq!(told(&done(&now, &rollback_operation(&now).unwrap())), told(&before));
        let target = Target::Section("resources".to_owned());
        let later = done(&now, &Operation::Create { target, xml: B.to_owned() });
        let expected = told(&before).replace("</resources>", &format!("{B}</resources>"));
        assert_eq!(told(&done(&later, &rollback_operation(&later).unwrap())), expected);
    }

    #[test]
    fn concurrent_change_or_confirmation_wins_over_rollback() {
        let (_, now) = waiting("old", "new");
        let confirmed = done(&now, &Operation::DeleteAll { xpath: PATH.to_owned() });
        assert!(told(&confirmed).contains("new") && holder(&confirmed).is_none());
        let xml = "<primitive id=\"a\" type=\"newer\"/>".to_owned();
        let target = Target::Section("resources".to_owned());
        let newer = Operation::Modify { target, xml, allow_create: false, score: false };
        for first in [confirmed, done(&now, &newer)] {
            let refused = done_by("root", &first, &rollback_operation(&now).unwrap()).unwrap_err();
            assert_eq!(refused.kind, ErrorKind::NoSuchItem);
        }
    }

    #[test]
    fn missing_reverse_patch_is_not_ignored() {
        let (_, now) = waiting("old", "new");
        let pairs = Operation::DeleteAll { xpath: format!("{PATH}/nvpair") };
        let damaged = done(&now, &pairs);
        assert_eq!(deadline(&damaged), Some(Time::from_epoch(0)));
        assert!(rollback_operation(&damaged).unwrap_err().contains(BLOCK));
    }

    #[test]
    fn only_one_unconfirmed_change_at_a_time() {
        let (_, now) = waiting("old", "new");
        let other =
            change(&now, &changed(&now, "type=\"new\"", "type=\"newer\""), MINUTE, UNTIL).unwrap();
        assert_eq!(done_by("root", &now, &other).unwrap_err().kind, ErrorKind::Exists);
    }

    #[test]
    fn later_overlapping_change_is_not_lost() {
        let (before, now) = waiting("old", "new");
        let refused =
            rollback_operation(&changed(&now, "type=\"new\"", "type=\"newer\"")).unwrap_err();
        assert!(refused.ends_with("the same elements: a"), "{refused}");
        // The change was reverted manually.
        let undone = changed(&now, "type=\"new\"", "type=\"old\"");
        assert_eq!(told(&done(&undone, &rollback_operation(&undone).unwrap())), told(&before));

        let (_, now) = waiting("</resources>", &format!("{B}</resources>"));
        let location = "<rsc_location id=\"l\" rsc=\"b\" node=\"n\" score=\"1\"/>";
        let located = format!("<constraints>{location}</constraints>");
        let refused = rollback_operation(&changed(&now, "<constraints/>", &located)).unwrap_err();
        assert!(refused.starts_with("a later change depends on it"), "{refused}");
    }

    #[test]
    fn acl_users_cannot_read_or_write_the_reverse_patch() {
        let (before, now) = waiting("old", "new");
        let ann = Requester { user: "ann".to_owned(), ..Requester::default() };
        let seen = query(&now, &ann, &Target::Whole, false, false).unwrap();
        assert!(told(&seen).contains("new") && !told(&seen).contains("unconfirmed"));
        let own = change(&before, &changed(&before, "old", "new"), MINUTE, UNTIL).unwrap();
        assert_eq!(done_by("ann", &before, &own).unwrap_err().kind, ErrorKind::Denied);
    }

    #[test]
    fn leave_out_removes_rollback_bookkeeping() {
        let (before, now) = waiting("old", "new");
        let mut patchset = patch::make(&before, &now, Positions::Ignore).unwrap();
        leave_out(&mut patchset);
        let paths: Vec<String> = patch::elements(&patchset).map(|(_, path)| path).collect();
        assert_eq!(paths, ["/cib/configuration/resources/primitive[@id='a']"]);
    }
}
