//! The ids of the location constraints that move and ban resources. All tools, including `pcs` and `crm`,
//! recognize such constraints by these ids.

pub const BAN_PREFIX: &str = "cli-ban-";
pub const PREFER_PREFIX: &str = "cli-prefer-";

pub fn ban_id(resource: &str, node: &str) -> String {
    format!("{BAN_PREFIX}{resource}-on-{node}")
}

pub fn prefer_id(resource: &str) -> String {
    format!("{PREFER_PREFIX}{resource}")
}

/// The ids of the rule, the node expression and the date expression in a constraint with a lifetime; `None`
/// if the constraint is neither a move nor a ban.
pub fn rule_ids(constraint: &str, resource: &str) -> Option<[String; 3]> {
    if constraint.starts_with(BAN_PREFIX) {
        return Some(["rule", "expr", "lifetime"].map(|part| format!("{constraint}-{part}")));
    }
    let id = |part| format!("{PREFER_PREFIX}{part}-{resource}");
    constraint.starts_with(PREFER_PREFIX).then(|| ["rule", "expr", "lifetime-end"].map(id))
}
