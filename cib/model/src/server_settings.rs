//! The meta-attributes `check` and `files`.
//!
//! A command runs as root, and named files are read and written as root. So these settings count only where they are
//! plainly written for one service: in a block without a rule, on a primitive, on its template, or on its clone.
//! [`unread`] finds all others, and the rights for a change are decided with the same reader.

use std::collections::BTreeMap;
use std::path::{Component, Path};

use cib_xml::Node;

use crate::server_check::Check;

pub const CHECK: &str = "check";
pub const FILES: &str = "files";

/// More names than this are a job for a directory.
const ROOTS_MAX: usize = 32;

/// What makes a host itself, or a member of its cluster. No named path may be in one of these, or contain one.
const OF_HOST: [&str; 25] = [
    "/boot",
    "/dev",
    "/etc/NetworkManager",
    "/etc/corosync",
    "/etc/fstab",
    "/etc/group",
    "/etc/gshadow",
    "/etc/hostname",
    "/etc/iscsi/initiatorname.iscsi",
    "/etc/machine-id",
    "/etc/netplan",
    "/etc/network",
    "/etc/pacemaker",
    "/etc/passwd",
    "/etc/shadow",
    "/etc/sysconfig/network-scripts",
    "/etc/systemd/network",
    "/etc/systemd/system/systole.service.d",
    "/proc",
    "/run",
    "/sys",
    "/usr/sbin/systole",
    "/var/lib/corosync",
    "/var/lib/pacemaker",
    "/var/run",
];

/// The valid settings of a primitive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    pub check: Option<Check>,
    /// Sorted absolute paths, of which none is inside another.
    pub files: Vec<String>,
}

/// The `nvpair`s that count for one primitive.
#[derive(Clone, Copy)]
pub struct Written<'a> {
    pub primitive: Node<'a>,
    pub check: Option<Node<'a>>,
    pub files: Option<Node<'a>>,
}

impl Written<'_> {
    /// An invalid value counts as none. The rules for a configuration report it.
    pub fn settings(&self) -> Settings {
        Settings {
            check: value_of(self.check).and_then(|text| Check::parse(text).ok()),
            files: value_of(self.files).and_then(|text| parse_files(text).ok()).unwrap_or_default(),
        }
    }
}

/// `None` also for an empty value, which cancels an inherited one.
pub fn value_of(pair: Option<Node<'_>>) -> Option<&str> {
    pair?.attr("value").filter(|text| !text.trim().is_empty())
}

/// Every `nvpair` among the meta-attributes of resources that has one of the two names.
fn pairs(cib: Node<'_>) -> impl Iterator<Item = Node<'_>> {
    let sections = ["resources", "rsc_defaults"].map(|name| crate::section(cib, name));
    sections.into_iter().flatten().flat_map(Node::descendants).filter(|element| {
        matches!(element.attr("name"), Some(CHECK | FILES))
            && element.parent().is_some_and(|block| block.name() == "meta_attributes")
    })
}

/// Whether any resource may have a setting. This is much cheaper than [`written`].
pub fn are_mentioned(cib: Node<'_>) -> bool {
    pairs(cib).next().is_some()
}

/// The primitives that have a setting, by id.
pub fn written(cib: Node<'_>) -> BTreeMap<&str, Written<'_>> {
    let mut found = BTreeMap::new();
    let Some(resources) = crate::section(cib, "resources").filter(|_| are_mentioned(cib)) else {
        return found;
    };

    for primitive in resources.descendants().filter(|element| element.name() == "primitive") {
        let parent = primitive.parent();
        if parent.is_some_and(|parent| parent.name() == "bundle") {
            continue;
        }
        let template = primitive.attr("template").and_then(|id| {
            resources.children_named("template").find(|one| one.attr("id") == Some(id))
        });
        let clone = parent.filter(|parent| matches!(parent.name(), "clone" | "master"));

        let pair = |name| {
            let mut owners = [Some(primitive), template, clone].into_iter().flatten();
            owners.find_map(|owner| own_pair(owner, name))
        };
        let (check, files) = (pair(CHECK), pair(FILES));
        if let Some(id) = primitive.attr("id")
            && (check.is_some() || files.is_some())
        {
            found.insert(id, Written { primitive, check, files });
        }
    }
    found
}

fn own_pair<'a>(owner: Node<'a>, name: &str) -> Option<Node<'a>> {
    let blocks = owner.children_named("meta_attributes");
    let plain = blocks.filter(|block| block.child("rule").is_none());
    plain.flat_map(Node::children).find(|pair| pair.attr("name") == Some(name))
}

/// The `nvpair`s with one of the two names that are in a place where they cannot count.
pub fn unread(cib: Node<'_>) -> Vec<Node<'_>> {
    let is_in_place = |pair: &Node<'_>| {
        let Some(block) = pair.parent().filter(|block| block.child("rule").is_none()) else {
            return false;
        };
        block.parent().is_some_and(|owner| match owner.name() {
            "primitive" => owner.parent().is_some_and(|parent| parent.name() != "bundle"),
            "clone" | "master" => owner.child("primitive").is_some(),
            name => name == "template",
        })
    };
    pairs(cib).filter(|pair| !is_in_place(pair)).collect()
}

/// The file or directory of the host that a path is in, or contains.
pub fn belongs_to_host(path: &Path) -> Option<&'static str> {
    OF_HOST.into_iter().find(|own| path.starts_with(own) || Path::new(own).starts_with(path))
}

/// Parses a list of paths, which are separated by commas.
///
/// # Errors
/// With a clause that says what is wrong.
pub fn parse_files(text: &str) -> Result<Vec<String>, String> {
    let mut roots = Vec::new();
    for word in text.split(',').map(str::trim).filter(|word| !word.is_empty()) {
        let path = Path::new(word);
        if !path.is_absolute() || path.components().any(|part| part == Component::ParentDir) {
            return Err(format!("{word} is not an absolute path without '..'"));
        }
        if word.contains(" /") {
            return Err("paths are separated by commas".to_owned());
        }
        if word.contains(['*', '?']) {
            return Err(format!("{word} is a pattern; name its directory instead"));
        }
        if let Some(own) = belongs_to_host(path) {
            return Err(format!(
                "each node needs its own {own}; name only the files of the service"
            ));
        }
        roots.push(path.components().collect::<std::path::PathBuf>());
    }

    // A directory sorts just before what it contains.
    roots.sort();
    roots.dedup_by(|inner, outer| inner.starts_with(outer));
    if roots.len() > ROOTS_MAX {
        return Err(format!("it has more than {ROOTS_MAX} paths; name their directories instead"));
    }
    Ok(roots.iter().map(|path| path.display().to_string()).collect())
}

#[cfg(test)]
mod tests {
    use cib_xml::Doc;

    use super::*;

    fn meta(id: &str, name: &str, value: &str) -> String {
        format!(
            "<meta_attributes id='{id}-m'><nvpair id='{id}-p' name='{name}' value='{value}'/>\
             </meta_attributes>"
        )
    }

    #[test]
    fn paths_are_normalized() {
        let files = parse_files("/etc/ssl//shop/ , /etc/haproxy/a.cfg,/etc/haproxy,").unwrap();
        assert_eq!(files, ["/etc/haproxy", "/etc/ssl/shop"]);
    }

    #[test]
    fn paths_of_the_host_and_mistakes_are_refused() {
        for text in [
            "/",
            "/etc",
            "/etc/corosync/authkey",
            "/etc/nginx/../shadow",
            "haproxy.cfg",
            "/etc/a /etc/b",
            "/etc/nginx/*.conf",
        ] {
            assert!(parse_files(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_setting_counts_on_a_primitive_its_template_or_its_clone() {
        let text = format!(
            "<cib><configuration><resources><template id='t'>{}</template>\
             <clone id='c'>{}<primitive id='lb' template='t'/></clone>\
             <group id='g'>{}<primitive id='web'/></group></resources>\
             <rsc_defaults>{}</rsc_defaults></configuration></cib>",
            meta("t", FILES, "/etc/lb"),
            meta("c", CHECK, "/bin/true"),
            meta("g", CHECK, "/bin/true"),
            meta("d", FILES, "/etc/all"),
        );
        let cib = Doc::parse(&text).unwrap();

        let written = written(cib.root());
        assert_eq!(Vec::from_iter(written.keys()), [&"lb"]);
        let check = Some(Check::Command("/bin/true".to_owned()));
        assert_eq!(written["lb"].settings(), Settings { check, files: vec!["/etc/lb".to_owned()] });

        let unread = unread(cib.root()).into_iter().filter_map(|pair| pair.attr("id"));
        assert_eq!(Vec::from_iter(unread), ["g-p", "d-p"]);
    }
}
