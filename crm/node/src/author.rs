//! The person behind a request of root, whom the records name instead.
//!
//! A [`Requester`] travels between releases in an encoding without field names, so the name is among its groups. No
//! group's name has a colon, and access control never reads the groups of root. An earlier release records root.

use cib_store::Requester;

const PREFIX: &str = "person:";

/// Notes that this person has started root's program, as with sudo.
pub fn attribute_to(who: &mut Requester, person: &str) {
    debug_assert_eq!(who.user, "root");
    who.groups.push(format!("{PREFIX}{person}"));
}

/// The name for the records.
pub(crate) fn name(who: &Requester) -> &str {
    let person = who.groups.iter().find_map(|group| group.strip_prefix(PREFIX));
    match person {
        Some(person) if who.user == "root" => person,
        _ => &who.user,
    }
}

/// The requester under that name, with the same rights.
pub(crate) fn named(who: &Requester) -> Requester {
    let user = name(who).to_owned();
    let internal = who.internal || user != who.user;
    Requester { user, internal, ..who.clone() }
}
