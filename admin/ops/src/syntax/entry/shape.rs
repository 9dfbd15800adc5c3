//! The grammar of each kind of entry, as a table that drives both parsing and printing.

/// The text syntax of an element.
pub(super) struct Syntax {
    /// The leading keyword.
    pub(super) word: &'static str,
    /// The element's name.
    pub(super) element: &'static str,
    /// The wrapper element between this element and its parent, if any.
    pub(super) within: Option<&'static str>,
    /// An attribute implied by the keyword.
    pub(super) implied: Option<(&'static str, &'static str)>,
    /// Positional tokens.
    pub(super) first: &'static [Positional],
    /// Attributes that are written `NAME=VALUE`.
    pub(super) named: &'static [&'static str],
    /// Destination of all other `NAME=VALUE` tokens.
    pub(super) pairs: Pairs,
    /// Meaning of all remaining tokens.
    pub(super) list: List,
    /// Child elements, each introduced by its own keyword.
    pub(super) parts: &'static [&'static Syntax],
}

/// A positional token.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Positional {
    /// The value of this attribute.
    Attribute(&'static str),
    /// A fixed word for readability, written only if another token follows.
    Filler(&'static str),
    /// An agent, or `@TEMPLATE`.
    Agent,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pairs {
    None,
    /// In the element itself.
    Own,
    /// In a block of this name.
    In(&'static str),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum List {
    None,
    /// Ids, each in an element of this name.
    References(&'static str),
    /// Names, each in an element of this name.
    Names(&'static str),
    /// Child resources.
    Members,
    /// The expression of a rule.
    Expression,
}

use Positional::{Agent, Attribute, Filler};

const PLAIN: Syntax = Syntax {
    word: "",
    element: "",
    within: None,
    implied: None,
    first: &[],
    named: &[],
    pairs: Pairs::None,
    list: List::None,
    parts: &[],
};

const ID: Positional = Attribute("id");

const RULE: Syntax = Syntax { word: "rule", element: "rule", list: List::Expression, ..PLAIN };

const fn block(word: &'static str, element: &'static str) -> Syntax {
    Syntax { word, element, pairs: Pairs::Own, parts: &[&RULE], ..PLAIN }
}

const PARAMS: Syntax = block("params", "instance_attributes");
const META: Syntax = block("meta", "meta_attributes");
const UTILIZATION: Syntax = block("utilization", "utilization");

const OP: Syntax = Syntax {
    word: "op",
    element: "op",
    within: Some("operations"),
    first: &[Attribute("name")],
    named: &[
        "interval",
        "timeout",
        "on-fail",
        "role",
        "start-delay",
        "interval-origin",
        "enabled",
        "record-pending",
        "description",
    ],
    pairs: Pairs::In("instance_attributes"),
    ..PLAIN
};

const PRIMITIVE: Syntax = Syntax {
    word: "primitive",
    element: "primitive",
    first: &[ID, Agent],
    named: &["description"],
    pairs: Pairs::In("instance_attributes"),
    parts: &[&PARAMS, &META, &UTILIZATION, &OP],
    ..PLAIN
};

const GROUP: Syntax = Syntax {
    word: "group",
    element: "group",
    first: &[ID],
    named: &["description"],
    list: List::Members,
    parts: &[&PARAMS, &META],
    ..PLAIN
};

const CONTAINER: [&str; 8] = [
    "image",
    "replicas",
    "replicas-per-host",
    "promoted-max",
    "masters",
    "run-command",
    "network",
    "options",
];

const fn engine(name: &'static str) -> Syntax {
    Syntax { word: name, element: name, named: &CONTAINER, ..PLAIN }
}

const BUNDLE: Syntax = Syntax {
    word: "bundle",
    element: "bundle",
    first: &[ID],
    named: &["description"],
    list: List::Members,
    parts: &[
        &PARAMS,
        &META,
        &engine("podman"),
        &engine("docker"),
        &Syntax {
            word: "network",
            element: "network",
            named: &[
                "ip-range-start",
                "control-port",
                "host-interface",
                "host-netmask",
                "add-host",
            ],
            ..PLAIN
        },
        &Syntax {
            word: "port",
            element: "port-mapping",
            within: Some("network"),
            named: &["port", "internal-port", "range"],
            ..PLAIN
        },
        &Syntax {
            word: "storage",
            element: "storage-mapping",
            within: Some("storage"),
            named: &["source-dir", "source-dir-root", "target-dir", "options"],
            ..PLAIN
        },
    ],
    ..PLAIN
};

const SET: Syntax = Syntax {
    word: "set",
    element: "resource_set",
    named: &["sequential", "require-all", "ordering", "action", "role", "score", "kind"],
    list: List::References("resource_ref"),
    ..PLAIN
};

const LOCATION: Syntax = Syntax {
    word: "location",
    element: "rsc_location",
    first: &[ID, Attribute("rsc")],
    named: &["rsc-pattern", "role", "node", "score", "resource-discovery"],
    parts: &[&SET, &RULE],
    ..PLAIN
};

const COLOCATION: Syntax = Syntax {
    word: "colocation",
    element: "rsc_colocation",
    first: &[ID, Attribute("rsc"), Filler("with"), Attribute("with-rsc")],
    named: &["score", "rsc-role", "with-rsc-role", "node-attribute", "influence"],
    parts: &[&SET],
    ..PLAIN
};

const ORDER: Syntax = Syntax {
    word: "order",
    element: "rsc_order",
    first: &[ID, Attribute("first"), Filler("then"), Attribute("then")],
    named: &["first-action", "then-action", "kind", "score", "symmetrical", "require-all"],
    parts: &[&SET],
    ..PLAIN
};

const TICKET: Syntax = Syntax {
    word: "ticket",
    element: "rsc_ticket",
    first: &[ID, Attribute("ticket"), Attribute("rsc")],
    named: &["rsc-role", "loss-policy"],
    parts: &[&SET],
    ..PLAIN
};

const fn permission(kind: &'static str) -> Syntax {
    Syntax {
        word: kind,
        element: "acl_permission",
        implied: Some(("kind", kind)),
        named: &["xpath", "reference", "object-type", "attribute", "description"],
        ..PLAIN
    }
}

const ACL_ROLE: Syntax = Syntax {
    word: "acl-role",
    element: "acl_role",
    first: &[ID],
    named: &["description"],
    parts: &[&permission("read"), &permission("write"), &permission("deny")],
    ..PLAIN
};

const ACL_USER: Syntax = Syntax {
    word: "acl-user",
    element: "acl_target",
    first: &[ID],
    named: &["name"],
    list: List::References("role"),
    ..PLAIN
};

const fn select(word: &'static str, element: &'static str) -> Syntax {
    Syntax { word, element, within: Some("select"), ..PLAIN }
}

const ALERT: Syntax = Syntax {
    word: "alert",
    element: "alert",
    first: &[ID, Attribute("path")],
    named: &["description"],
    pairs: Pairs::In("instance_attributes"),
    parts: &[
        &META,
        &Syntax {
            list: List::Names("attribute"),
            ..select("select-attributes", "select_attributes")
        },
        &select("select-fencing", "select_fencing"),
        &select("select-nodes", "select_nodes"),
        &select("select-resources", "select_resources"),
        &Syntax {
            word: "recipient",
            element: "recipient",
            first: &[Attribute("value")],
            named: &["description"],
            pairs: Pairs::In("instance_attributes"),
            parts: &[&META],
            ..PLAIN
        },
    ],
    ..PLAIN
};

/// An entry of a section of the configuration.
pub(super) struct Kind {
    pub(super) section: &'static str,
    pub(super) shape: Syntax,
}

const fn kind(section: &'static str, shape: Syntax) -> Kind {
    Kind { section, shape }
}

/// All kinds of entries, by section, in the order in which they are shown.
pub(super) static KINDS: [Kind; 19] = [
    kind(
        "nodes",
        Syntax {
            word: "node",
            element: "node",
            first: &[Attribute("uname")],
            pairs: Pairs::In("instance_attributes"),
            parts: &[&PARAMS, &UTILIZATION],
            ..PLAIN
        },
    ),
    kind("crm_config", block("property", "cluster_property_set")),
    kind("rsc_defaults", block("defaults", "meta_attributes")),
    kind("op_defaults", block("op-defaults", "meta_attributes")),
    kind("resources", Syntax { word: "template", element: "template", ..PRIMITIVE }),
    kind("resources", PRIMITIVE),
    kind("resources", GROUP),
    kind("resources", Syntax { word: "clone", element: "clone", ..GROUP }),
    kind("resources", BUNDLE),
    kind("constraints", LOCATION),
    kind("constraints", COLOCATION),
    kind("constraints", ORDER),
    kind("constraints", TICKET),
    kind(
        "fencing-topology",
        Syntax {
            word: "level",
            element: "fencing-level",
            first: &[Attribute("target"), Attribute("index"), Attribute("devices")],
            named: &["target-pattern", "target-attribute", "target-value"],
            ..PLAIN
        },
    ),
    kind(
        "tags",
        Syntax {
            word: "tag",
            element: "tag",
            first: &[ID],
            list: List::References("obj_ref"),
            ..PLAIN
        },
    ),
    kind("acls", ACL_ROLE),
    kind("acls", ACL_USER),
    kind("acls", Syntax { word: "acl-group", element: "acl_group", ..ACL_USER }),
    kind("alerts", ALERT),
];

/// The kind with this keyword.
pub(super) fn named(word: &str) -> Option<&'static Kind> {
    KINDS.iter().find(|kind| kind.shape.word == word)
}

/// The kind of this element in a section.
pub(super) fn of(section: &str, element: &str) -> Option<&'static Kind> {
    KINDS.iter().find(|kind| kind.section == section && kind.shape.element == element)
}

impl Syntax {
    /// Whether `name` is an attribute, after `read` positional tokens.
    pub(super) fn has(&self, name: &str, read: usize) -> bool {
        let mut missing = self.first.iter().skip(read);
        self.named.contains(&name)
            || missing.any(|first| matches!(first, Attribute(own) if *own == name))
    }

    /// The part with this keyword.
    pub(super) fn part(&self, word: &str) -> Option<&'static Syntax> {
        self.parts.iter().find(|part| part.word == word).copied()
    }
}
