//! Validates the agent's parameters, for every command that sets them.
//!
//! An invalid parameter would fail the reload, and stop the database on all nodes.

use std::net::Ipv6Addr;

use database_replication::{Durability, Members, Rejoin, slots};

/// The parameters whose values do not belong in the CIB.
pub const SECRETS: [&str; 2] = ["follow_password", "pooler_password"];

/// PostgreSQL's limit for identifiers.
const SLOT_NAME_MAX: usize = 63;

/// The value of a parameter, unless it is missing or empty.
pub fn get<'a>(params: &'a [(String, String)], name: &str) -> Option<&'a str> {
    let (_, value) = params.iter().find(|(known, _)| known == name)?;
    if value.is_empty() { None } else { Some(value) }
}

/// The parameters for a survey, which needs no secret.
pub fn without_secrets(params: &[(String, String)]) -> Vec<(String, String)> {
    let mut rest = params.to_vec();
    rest.retain(|(name, _)| name != "password" && !SECRETS.contains(&name.as_str()));
    rest.push(("password".to_owned(), "unused".to_owned()));
    rest
}

/// Checks one value.
///
/// # Errors
/// What is wrong with it.
pub fn check_value(name: &str, value: &str) -> Result<(), String> {
    let (is_valid, expected) = match name {
        _ if value.is_empty() => return Ok(()),
        "durability" => (value.parse::<Durability>().is_ok(), "strict, degrade or async"),
        "rejoin" => (value.parse::<Rejoin>().is_ok(), "rewind, copy or manual"),
        "max_lag" => (value.parse::<u64>().is_ok(), "a number of bytes"),
        "keep_diverged" => (value.parse::<u32>().is_ok(), "a number of days"),
        "copies" | "response_timeout" | "restart_within" => {
            (value.parse::<u32>().is_ok_and(|number| number > 0), "a positive number")
        }
        "poolers" => {
            (value.split(',').all(is_endpoint), "HOST:PORT[,...], with IPv6 as [ADDRESS]:PORT")
        }
        "pooler_user" => (!value.contains(char::is_control), "one line"),
        "follow_slot" => (is_slot_name(value), "a name of lowercase letters, digits and '_'"),
        "follow" => return check_source(value),
        "slots" => return slots::parse(value).map(drop),
        _ if Members::PARAMETERS.contains(&name) => {
            return Members::parse(|wanted| (wanted == name).then_some(value)).map(drop);
        }
        _ => return Ok(()),
    };
    if is_valid { Ok(()) } else { Err(format!("{name}={value} is not {expected}")) }
}

fn is_endpoint(text: &str) -> bool {
    let Some((host, port)) = text.trim().rsplit_once(':') else { return false };
    let is_host = match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => {
            !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
        }
    };
    is_host && port.parse::<u16>().is_ok_and(|port| port > 0)
}

fn is_slot_name(text: &str) -> bool {
    text.len() <= SLOT_NAME_MAX && text.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '_'))
}

/// The messages do not quote the value, which may contain a password.
fn check_source(text: &str) -> Result<(), String> {
    // libpq allows white space around the equals sign.
    let parts: Vec<&str> = text.split('=').collect();
    let before_signs = &parts[..parts.len() - 1];
    let keywords: Vec<&str> = before_signs
        .iter()
        .filter_map(|part| part.rsplit([' ', '\t', '\'']).find(|word| !word.is_empty()))
        .collect();

    if keywords.contains(&"password") {
        return Err("follow must not contain a password: use --follow-password-stdin, or \
                    'systole secret set NAME follow_password'"
            .to_owned());
    }
    if !keywords.contains(&"host") || text.contains("://") || text.contains(char::is_control) {
        return Err("follow is not one line of the form 'host=HOST port=PORT user=USER'".to_owned());
    }
    Ok(())
}

/// Checks the parameters that depend on each other, or on the database's `nodes`.
///
/// # Errors
/// The first contradiction.
pub fn check_together(
    params: &[(String, String)],
    nodes: &[String],
    primary: Option<&str>,
) -> Result<(), String> {
    if get(params, "poolers").is_some() && get(params, "pooler_user").is_none() {
        return Err("poolers needs pooler_user, one of PgBouncer's admin_users".to_owned());
    }
    check_members(params, nodes, primary)
}

fn check_members(
    params: &[(String, String)],
    nodes: &[String],
    primary: Option<&str>,
) -> Result<(), String> {
    let members = Members::parse(|name| get(params, name))?;
    if members == Members::default() {
        return Ok(());
    }
    if let Some(node) = members.named().find(|node| !nodes.contains(node)) {
        return Err(format!("{node} is not one of the database's nodes ({})", nodes.join(", ")));
    }

    let mut leaders: Vec<&str> =
        nodes.iter().map(String::as_str).filter(|node| members.may_lead(node)).collect();
    if leaders.is_empty() {
        return Err(
            "no node could be the primary: remove one from never_promote or delay".to_owned()
        );
    }
    if let Some(primary) = primary {
        if !members.may_lead(primary) {
            return Err(format!(
                "{primary} is the primary, so never_promote and delay cannot name it: make another node the \
                 primary first"
            ));
        }
        leaders = vec![primary];
    }

    let durability = get(params, "durability").and_then(|text| text.parse().ok());
    if durability.unwrap_or(Durability::default_for(nodes.len())) != Durability::Strict {
        return Ok(());
    }
    let copies = get(params, "copies").and_then(|text| text.parse().ok()).unwrap_or(1);
    let needed = usize::min(copies, nodes.len() - 1);
    let voters_of = |leader: &str| {
        nodes.iter().filter(|node| *node != leader && members.may_vote(node)).count()
    };
    let voters = leaders.into_iter().map(voters_of).max().unwrap_or(0);
    if voters < needed {
        return Err(format!(
            "with durability=strict, commits wait for {needed} standbys, but only {voters} could be synchronous: \
             name fewer in never_synchronous, delay and upstream, or change copies or durability"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_validated() {
        for (name, value, is_valid) in [
            ("poolers", "a:6432,10.0.0.1:1,[::1]:6432", true),
            ("poolers", "a", false),
            ("poolers", "::1:6432", false),
            ("poolers", "a:0", false),
            ("follow", "host=a port=5432 user=b", true),
            ("follow", "port=5432", false),
            ("follow", "host=a password = x", false),
            ("follow", "host='a'password=x", false),
            ("follow", "postgresql://b:x@a/db? host=a", false),
            ("follow_slot", "Site-B", false),
            ("delay", "c:soon", false),
        ] {
            assert_eq!(check_value(name, value).is_ok(), is_valid, "{name}={value}");
        }
    }

    #[test]
    fn combinations_are_validated() {
        for (text, expected) in [
            ("never_promote=b delay=c:1h", ""),
            ("never_synchronous=b,c durability=async", ""),
            ("upstream=c:d", "d is not one of"),
            ("never_promote=a,b delay=c:1h", "no node could be the primary"),
            ("never_promote=a", "a is the primary"),
            ("never_synchronous=b upstream=c:b", "only 0 could be synchronous"),
            ("never_synchronous=b copies=2", "only 1 could be synchronous"),
            ("poolers=a:6432", "needs pooler_user"),
        ] {
            let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
            let params: Vec<_> = pairs.map(|(name, value)| (name.into(), value.into())).collect();
            let result = check_together(&params, &["a", "b", "c"].map(String::from), Some("a"));

            let found = result.err().unwrap_or_default();
            assert!(
                found.contains(expected) && found.is_empty() == expected.is_empty(),
                "{text}: {found}"
            );
        }
    }
}
