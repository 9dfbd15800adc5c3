//! The account of what a change of the primary would destroy, as the servers themselves have it.
//!
//! Each member reports its [`Stakes`]. The status, the checks, the guard and the procedures all judge them here.
//!
//! Invariant: what a primary has not reported is unknown, and is never taken for nothing.

use common_text::command;
use crm_service::{Code, Command, Problem, Remedy};

use crate::{Database, Durability, Report};

pub use crate::exposure::{ConsumerSlot, Exemption, Listed, Origin, Stakes, Table};

/// The first major version of PostgreSQL that copies logical slots to its standbys.
pub const FAILOVER_SLOTS_SINCE: u32 = 17;
/// Every member reads every report several times a second, so each list is short.
pub const SLOTS_MAX: usize = 32;
pub const ITEMS_MAX: usize = 8;

impl ConsumerSlot {
    pub(crate) fn describe(&self) -> String {
        let kind = if self.is_physical { "physical" } else { "logical" };
        format!("the {kind} slot {}", self.name)
    }

    /// A logical slot that only has the same name, as on a former primary, is no copy.
    fn is_on(&self, standby: &Report) -> bool {
        if !self.is_physical {
            let profile = standby.profile.as_ref();
            return profile.is_some_and(|profile| profile.failover_slots.contains(&self.name));
        }
        let mut slots = standby.details.stakes.slots.items.iter();
        slots.any(|slot| slot.is_physical && slot.name == self.name)
    }
}

impl Table {
    fn describe(&self) -> String {
        match self {
            Table::Named { database, name } => {
                format!("the unlogged table {name} in the database {database}")
            }
            Table::Sequence { database, sequence } => {
                format!("the unlogged sequence {sequence} in the database {database}")
            }
            Table::Unnamed { file } => format!("the unlogged table in the file {file}"),
        }
    }

    pub(crate) fn describe_contents(&self) -> String {
        let contents = if matches!(self, Table::Sequence { .. }) { "position" } else { "rows" };
        format!("the {contents} of {}", self.describe())
    }
}

impl Database {
    /// The complete account of the running primary; `None` while it is unknown.
    pub fn stakes(&self) -> Option<&Stakes> {
        let stakes = &self.primary()?.1.details.stakes;
        if stakes.as_of.is_some() { Some(stakes) } else { None }
    }

    /// Describes what is known to be destroyed if `successor` becomes the primary, or without one, whichever standby
    /// does.
    pub fn lost_with(&self, successor: Option<&str>) -> Option<String> {
        let (_, primary) = self.primary()?;
        let is_lost = |slot: &ConsumerSlot| {
            let mut standbys = self.promotable_standbys();
            !standbys.any(|(node, own)| successor.is_none_or(|one| one == node) && slot.is_on(own))
        };
        let stakes = &primary.details.stakes;
        let lost_slots = stakes.slots.items.iter().filter(|slot| is_lost(slot));
        let mut lost: Vec<String> = lost_slots.map(ConsumerSlot::describe).collect();

        let has_more = (stakes.slots.has_more && !lost.is_empty()) || stakes.unlogged.has_more;
        lost.extend(stakes.unlogged.items.iter().map(Table::describe_contents));
        enumerated(lost, has_more)
    }

    /// Describes what is known to be destroyed if `node` is promoted. The primary itself keeps its slots, but runs as a
    /// standby first.
    pub fn lost_by_promotion(&self, node: &str) -> Option<String> {
        let (primary, report) = self.primary()?;
        if node != primary {
            return self.lost_with(Some(node));
        }
        let unlogged = &report.details.stakes.unlogged;
        enumerated(unlogged.items.iter().map(Table::describe_contents).collect(), unlogged.has_more)
    }

    /// The names of the primary's slots that no promotable standby has.
    pub fn slots_bound_to_primary(&self) -> Vec<&str> {
        let Some((_, primary)) = self.primary() else { return Vec::new() };
        let has_copy = |slot: &ConsumerSlot| {
            self.promotable_standbys().any(|(_, standby)| slot.is_on(standby))
        };
        let bound = primary.details.stakes.slots.items.iter().filter(|slot| !has_copy(slot));
        bound.map(|slot| slot.name.as_str()).collect()
    }

    fn promotable_standbys(&self) -> impl Iterator<Item = (&str, &Report)> {
        let primary = self.primary().map(|(node, _)| node);
        let all = self.reports.iter().map(|(node, report)| (node.as_str(), report));
        all.filter(move |(node, _)| Some(*node) != primary && self.members.may_lead(node))
    }

    /// The whole account, each item with its remedy. It is empty for a database that has no other node.
    pub fn risks(&self) -> Vec<Problem> {
        let mut found = self.unreplicated_commits();
        let Some((node, primary)) = self.primary() else { return found };
        if self.instances < 2 {
            return found;
        }

        for slot in &primary.details.stakes.slots.items {
            found.extend(self.slot_risk(slot, primary.details.version));
        }

        let id = &self.id;
        let Some(stakes) = self.stakes() else {
            let cause = format!(
                "What a change of the primary of {id} would lose is unknown: {node} has not reported its slots, \
                 subscriptions and unlogged tables"
            );
            let remedy = Remedy::wait("It does so within seconds of its promotion");
            found.push(Problem::new(Code::FailoverUnchecked, cause, remedy).of(id).on(node));
            return found;
        };

        found.extend(stakes.unlogged.items.iter().map(|table| self.unlogged_risk(table)));
        if stakes.unlogged.has_more {
            let cause = format!("{id} may have further unlogged tables with data");
            let remedy = Remedy::repair("They are named once those above are dealt with");
            found.push(Problem::new(Code::TableUnlogged, cause, remedy).of(id));
        }
        if stakes.slots.has_more {
            let cause = format!("Only the first {SLOTS_MAX} slots of {id} were checked");
            let remedy = Remedy::repair("Compare pg_replication_slots on its nodes");
            found.push(Problem::new(Code::FailoverUnchecked, cause, remedy).of(id));
        }
        found
    }

    /// `None` if every promotable standby has the slot.
    fn slot_risk(&self, slot: &ConsumerSlot, version: u32) -> Option<Problem> {
        let standbys = self.promotable_standbys();
        let lacking: Vec<&str> =
            standbys.filter(|(_, standby)| !slot.is_on(standby)).map(|(node, _)| node).collect();
        if lacking.is_empty() && self.promotable_standbys().next().is_some() {
            return None;
        }

        let id = &self.id;
        let successors =
            if lacking.is_empty() { "another node".to_owned() } else { lacking.join(" or ") };
        let cause = format!(
            "With {successors} as its primary, {id} would lose {}, and cut off its consumer",
            slot.describe()
        );
        Some(Problem::new(Code::SlotUnreplicated, cause, self.slot_remedy(slot, version)).of(id))
    }

    fn slot_remedy(&self, slot: &ConsumerSlot, version: u32) -> Remedy {
        let name = &slot.name;
        if slot.is_physical {
            let declared = self.declared_slots.split(',').map(str::trim);
            let mut all: Vec<&str> = declared.filter(|item| !item.is_empty()).collect();

            // The command replaces the list, so the remedies for several slots must not undo each other.
            let primary = self.primary().into_iter();
            let present = primary.flat_map(|(_, report)| &report.details.stakes.slots.items);
            for other in present.filter(|other| other.is_physical).chain([slot]) {
                if !all.iter().any(|item| item.split(':').next() == Some(&other.name)) {
                    all.push(&other.name);
                }
            }
            let words = ["database", "set", &self.id, &format!("slots={}", all.join(","))];
            return Remedy::run("To keep it on all nodes, run", Command::of_workload(&words, None));
        }

        if version < FAILOVER_SLOTS_SINCE {
            return Remedy::repair(format!(
                "Upgrade to PostgreSQL {FAILOVER_SLOTS_SINCE} or later, which can keep it; until then, synchronize the \
                 consumer anew after each change of the primary. If it has no consumer, run \
                 \"SELECT pg_drop_replication_slot('{name}')\""
            ));
        }
        if slot.fails_over {
            return Remedy::repair(
                "Let its consumer advance, after which PostgreSQL completes the copy on each standby that streams from \
                 the primary",
            );
        }
        Remedy::wait(
            "The primary has PostgreSQL copy it within seconds. If this lasts, see the agent's log there, and that the \
             node has this release of Systole",
        )
    }

    fn unlogged_risk(&self, table: &Table) -> Problem {
        let id = &self.id;
        let effect = if matches!(table, Table::Sequence { .. }) { "reset" } else { "empty" };
        let cause = format!("A change of the primary of {id} would {effect} {}", table.describe());
        let remedy = match table {
            Table::Named { database, name } => {
                format!(
                    "To keep its rows, run 'ALTER TABLE {name} SET LOGGED' in the database {database}"
                )
            }
            Table::Sequence { database, sequence } => {
                format!("Run 'ALTER SEQUENCE {sequence} SET LOGGED' in the database {database}")
            }
            Table::Unnamed { .. } => {
                "To keep its rows, find it with oid2name, and run 'ALTER TABLE ... SET LOGGED'"
                    .to_owned()
            }
        };
        Problem::new(Code::TableUnlogged, cause, Remedy::repair(remedy)).of(id)
    }

    /// Whether the primary acknowledges some commits before a standby has them, whatever the durability.
    pub fn has_exempt_commits(&self) -> bool {
        self.primary().is_some_and(|(_, primary)| !primary.details.stakes.exemptions.is_empty())
    }

    /// The settings that break the promise of the durability. A standby's files count too, because it may be promoted.
    pub(crate) fn unreplicated_commits(&self) -> Vec<Problem> {
        let mut found: Vec<Problem> = Vec::new();
        if self.durability == Durability::Async {
            return found;
        }

        for (node, report) in &self.reports {
            let stakes = &report.details.stakes;
            for exemption in &stakes.exemptions.items {
                // Without a standby, only a crash can lose commits, as with any PostgreSQL server.
                if self.instances < 2 && !matches!(exemption, Exemption::File { .. }) {
                    continue;
                }

                let problem = self.exemption_risk(node, exemption);
                if !found.contains(&problem) {
                    found.push(problem);
                }
            }

            if stakes.exemptions.has_more && self.instances > 1 {
                let cause = format!("{} has further commits that wait for no standby", self.id);
                let remedy = Remedy::repair("They are named once those above are dealt with");
                found.push(Problem::new(Code::CommitsUnreplicated, cause, remedy).of(&self.id));
            }
        }
        found
    }

    fn exemption_risk(&self, node: &str, exemption: &Exemption) -> Problem {
        let id = &self.id;
        let (cause, remedy) = match exemption {
            Exemption::Subscription { name, database } => (
                format!(
                    "A failover of {id} can lose rows of the subscription {name} for good: it confirms them to its \
                     publisher before a standby has them"
                ),
                Remedy::repair(format!(
                    "Run 'ALTER SUBSCRIPTION {name} SET (synchronous_commit = on)' in the database {database}"
                )),
            ),
            Exemption::Sessions { role, database } => {
                let (whose, target) = match (role, database) {
                    (Some(role), Some(database)) => (
                        format!("the role {role} in the database {database}"),
                        format!("ROLE {role} IN DATABASE {database}"),
                    ),
                    (Some(role), None) => (format!("the role {role}"), format!("ROLE {role}")),
                    (None, Some(name)) => {
                        (format!("the database {name}"), format!("DATABASE {name}"))
                    }
                    (None, None) => ("all roles".to_owned(), "ROLE ALL".to_owned()),
                };
                (
                    format!(
                        "A failover of {id} can lose acknowledged commits of {whose}: their synchronous_commit does not \
                         wait for a standby's disk"
                    ),
                    Remedy::repair(format!(
                        "Run 'ALTER {target} RESET synchronous_commit', and reconnect those sessions"
                    )),
                )
            }
            Exemption::File { name, value, origin } => {
                let lost = format!("acknowledged commits can be lost with {name}={value}");
                let reload = command!("systole database reload {}", id);
                match origin {
                    Origin::Parameter => {
                        let words = ["database", "set", id, &format!("{name}=")];
                        let reset = Remedy::run("Run", Command::of_workload(&words, None));
                        (format!("In {id}, {lost}"), reset)
                    }
                    Origin::AlterSystem => {
                        let lead = format!("Run 'ALTER SYSTEM RESET {name}' there, and then");
                        (
                            format!("In {id} on {node}, {lost}"),
                            Remedy::after_repair(&lead, reload.into()),
                        )
                    }
                    Origin::Path(path) => {
                        let lead = format!("Remove that from {path} there, and run");
                        (
                            format!("In {id} on {node}, {lost}"),
                            Remedy::after_repair(&lead, reload.into()),
                        )
                    }
                }
            }
            Exemption::Other => (
                format!("A failover of {id} can lose acknowledged commits"),
                Remedy::repair(format!("Run this command on {node}, whose release knows why")),
            ),
        };
        Problem::new(Code::CommitsUnreplicated, cause, remedy).of(id)
    }
}

pub(crate) fn enumerated(mut items: Vec<String>, has_more: bool) -> Option<String> {
    if has_more {
        items.push("more".to_owned());
    }
    let last = items.pop()?;
    Some(if items.is_empty() { last } else { format!("{} and {last}", items.join(", ")) })
}

/// Respells a name that is quoted for SQL, so that it survives being printed on one line within single quotes, and pasted.
pub fn printable(quoted_name: &str) -> String {
    // Monitoring programs end a line at '|', so `systole health` replaces it.
    let is_awkward = |c: char| c.is_control() || matches!(c, '\'' | '|' | '\u{2028}' | '\u{2029}');

    let mut result = String::new();
    let mut rest = quoted_name;
    while let Some((before, opened)) = rest.split_once('"') {
        // A doubled quote is a part of the name.
        let mut is_inside = true;
        let end = opened.find(|c| {
            is_inside ^= c == '"';
            !is_inside && c != '"'
        });
        let (part, after) = opened.split_at(end.unwrap_or(opened.len()));
        result += before;
        rest = after;

        if !part.contains(is_awkward) {
            result += &format!("\"{part}");
            continue;
        }
        result += "U&\"";
        for c in part.chars() {
            if is_awkward(c) || c == '\\' {
                result += &format!("\\{:04X}", u32::from(c));
            } else {
                result.push(c);
            }
        }
    }
    result + rest
}

#[cfg(test)]
mod tests;
