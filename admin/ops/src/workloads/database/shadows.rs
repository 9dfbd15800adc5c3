//! Whether an earlier rule for `pg_hba.conf` keeps a later one from its effect. The first rule that matches decides.
//!
//! Only the servers know their networks, host names, roles and included files. So those are taken to match anything.

use std::net::IpAddr;

/// The fields of a rule that select its clients, and its verdict on them.
struct Rule<'a> {
    kind: &'a str,
    databases: &'a str,
    users: &'a str,
    /// An address with the length of its prefix; `None` for a keyword, a host name, or the socket.
    network: Option<(IpAddr, u32)>,
    rejects: bool,
}

/// Whether `earlier` may decide otherwise on some of the clients that `later` is meant for.
pub(super) fn may_shadow(earlier: &str, later: &str) -> bool {
    let (Some(earlier), Some(later)) = (Rule::parse(earlier), Rule::parse(later)) else {
        return false;
    };
    earlier.rejects != later.rejects
        && earlier.may_overlap(&later)
        && !earlier.is_exception_to(&later)
}

impl<'a> Rule<'a> {
    fn parse(text: &'a str) -> Option<Rule<'a>> {
        let mut is_quoted = false;
        let ends_field = |c: char| {
            is_quoted ^= c == '"';
            c.is_whitespace() && !is_quoted
        };
        let fields = Vec::from_iter(text.split(ends_field).filter(|field| !field.is_empty()));
        let [kind, databases, users, ref rest @ ..] = fields[..] else { return None };

        let (network, method) = match *rest {
            [method, ..] if kind == "local" => (None, method),
            [address, mask, method, ..] if address.parse::<IpAddr>().is_ok() => {
                (Some((address.parse().ok()?, bits(mask.parse().ok()?).leading_ones())), method)
            }
            [address, method, ..] => (network(address), method),
            _ => return None,
        };
        Some(Rule { kind, databases, users, network, rejects: method == "reject" })
    }

    fn may_overlap(&self, other: &Rule<'_>) -> bool {
        let is_pair = |one, two| [[one, two], [two, one]].contains(&[self.kind, other.kind]);
        let kinds_differ = (self.kind == "local") != (other.kind == "local")
            || is_pair("hostssl", "hostnossl")
            || is_pair("hostgssenc", "hostnogssenc");

        let networks_differ = match (self.network, other.network) {
            (Some((one, length)), Some((two, other_length))) => {
                let common = (bits(one) ^ bits(two)).leading_zeros();
                one.is_ipv4() != two.is_ipv4() || common < length.min(other_length)
            }
            _ => false,
        };

        // No other keyword or name covers the connections for physical replication.
        let share_database = share(self.databases, other.databases, |one, two| {
            (one == "replication") == (two == "replication") && may_be_same(one, two)
        });
        !kinds_differ
            && !networks_differ
            && share_database
            && share(self.users, other.users, may_be_same)
    }

    /// Whether it is evidently meant to come first, because `later` is a rule for all the rest.
    fn is_exception_to(&self, later: &Rule<'_>) -> bool {
        let is_narrower = |own: &str, theirs: &str| theirs == "all" && own != "all";
        let covers = |theirs: &str, own: &str| theirs == "all" || theirs == own;
        let (has_smaller_network, is_within_network) = match (self.network, later.network) {
            (Some((_, own)), Some((_, theirs))) => (own > theirs, own >= theirs),
            (None, Some((_, theirs))) => (theirs == 0, theirs == 0),
            (_, None) => (false, false),
        };

        is_within_network
            && covers(later.databases, self.databases)
            && covers(later.users, self.users)
            && (has_smaller_network
                || is_narrower(self.databases, later.databases)
                || is_narrower(self.users, later.users))
    }
}

fn network(text: &str) -> Option<(IpAddr, u32)> {
    let (address, length) = text.split_once('/')?;
    Some((address.parse().ok()?, length.parse().ok()?))
}

/// The address, beginning at the highest bit.
fn bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => u128::from(address.to_bits()) << 96,
        IpAddr::V6(address) => address.to_bits(),
    }
}

fn share(list: &str, other: &str, agree: impl Fn(&str, &str) -> bool) -> bool {
    list.split(',').any(|one| other.split(',').any(|two| agree(one, two)))
}

fn may_be_same(one: &str, two: &str) -> bool {
    let is_open = |name: &str| {
        ["all", "sameuser", "samerole", "samegroup"].contains(&name)
            || name.trim_start_matches('"').starts_with(['+', '@', '/'])
    };
    is_open(one) || is_open(two) || one.trim_matches('"') == two.trim_matches('"')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_is_shadowed_by_an_opposite_one_for_the_same_clients() {
        const DEFAULT: &str = "host all all samenet scram-sha-256";
        const OFFICE: &str = "host app app 10.1.0.0/16 md5";
        for (earlier, later, expected) in [
            (DEFAULT, "host all all 10.0.0.7/32 reject", true),
            (DEFAULT, "host all intern all reject", true),
            (OFFICE, "hostssl all all 10.1.2.0 255.255.255.0 reject", true),
            (OFFICE, "host app app 10.1.0.0/16 reject", true),
            ("host all all 0.0.0.0/0 reject", OFFICE, true),
            (DEFAULT, OFFICE, false),
            (DEFAULT, "local all all reject", false),
            (DEFAULT, "host replication all 10.0.0.7/32 reject", false),
            (OFFICE, "host all all 10.2.0.0/16 reject", false),
            (OFFICE, "host all all fd00::/8 reject", false),
            (OFFICE, "host all intern 10.1.0.0/16 reject", false),
            ("hostssl all all all md5", "hostnossl all all all reject", false),
            // These close a list, and are meant for the clients that no other rule admits.
            (OFFICE, "host all all 10.0.0.0/8 reject", false),
            (DEFAULT, "host all all 0.0.0.0/0 reject", false),
        ] {
            assert_eq!(may_shadow(earlier, later), expected, "{earlier}; {later}");
        }
    }
}
