//! What prevents a resource from running or from being managed, whatever its scores are.

use cib_model::{Block, Blocks, INFINITY, NoQuorumPolicy, Role, Rule, RuleInput, Str};
use common_text::CommandLine;

use super::change::Change;
use super::fact::{Fact, Origin};
use super::parts::{addressable, ancestry, configured, flagged};
use super::rules::Evaluation;
use super::{bans, constraints, failures, waits};
use crate::base::{Reason, RscFlags, RscIx, task};
use crate::ordering::Ordered;

/// The blockers of a primitive, or of a resource without any.
pub(super) fn of(plan: &Ordered, rsc: RscIx) -> Vec<Fact> {
    let mut facts = options(plan, rsc);
    facts.extend(definition(plan, rsc));
    facts.extend(management(plan, rsc));
    facts.extend(target_role(plan, rsc));

    // If a dependency has no instance at all, its lack of one on the same node is no news.
    let mut dependencies = waits::of_task(plan, rsc, task::START);
    if dependencies.is_empty() && plan[rsc].assigned.is_none() {
        dependencies.extend(plan[rsc].vetoes.iter().flat_map(|veto| unpaired(plan, rsc, veto)));
    }
    facts.extend(dependencies);

    if plan[rsc].assigned.is_none() {
        for part in plan[rsc].allowed.origins().iter().filter(|part| part.score <= -INFINITY) {
            if let Reason::Colocation(coloc) = part.why {
                facts.extend(constraints::lacks_promoted(plan, coloc));
            }
        }
    }
    facts
}

/// Cluster options and quorum.
fn options(plan: &Ordered, rsc: RscIx) -> Vec<Fact> {
    let config = &plan.config;
    let option = |name, text: &str| {
        Fact::new(Origin::Setting, text).until(Change::Option { name, value: "false" })
    };

    let mut facts = Vec::new();
    if config.in_maintenance {
        let text = "the cluster is in maintenance mode and manages no resources";
        facts.push(option("maintenance-mode", text));
    }
    if config.stop_all {
        facts.push(option("stop-all-resources", "stop-all-resources is set"));
    }
    if config.fencing_enabled && !config.have_fencing && !flagged(plan, rsc, RscFlags::FENCE_DEVICE)
    {
        let text = "fencing is enabled but no fence device is configured, so no resources are \
                    started (create one with 'systole stonith create', or set \
                    fencing-enabled=false)";
        let mut fact = option("fencing-enabled", text);
        // The command is refused while an operation has on-fail=fence.
        let mut ops = plan.rscs.iter().flat_map(|rsc| &rsc.def.ops);
        if ops.any(|op| op.on_fail.as_deref() == Some("fence")) {
            fact.change = None;
        }
        facts.push(fact);
    }
    if !config.symmetric {
        let text = "symmetric-cluster is false: resources run only where a location constraint \
                    allows them";
        facts.push(Fact::new(Origin::Context, text));
    }
    if !config.quorate {
        let does = match config.no_quorum {
            NoQuorumPolicy::Stop => "all resources are stopped",
            NoQuorumPolicy::Freeze => "running resources continue, none are started",
            NoQuorumPolicy::Demote => "promoted instances are demoted, all others are stopped",
            NoQuorumPolicy::Fence => "all nodes of this partition are fenced",
            NoQuorumPolicy::Ignore => return facts,
        };
        let text = format!("this partition has no quorum: {does} (no-quorum-policy)");
        facts.push(Fact::new(Origin::Node, text).until(Change::Quorum));
    }
    facts
}

fn definition(plan: &Ordered, rsc: RscIx) -> Option<Fact> {
    let r = &plan[rsc];
    if r.is(RscFlags::REMOVED) && r.parent.is_none() {
        return Some(Fact::new(Origin::Setting, format!("{} is no longer configured", r.id)));
    }
    if plan.is_group(rsc) {
        return Some(Fact::new(Origin::Setting, format!("{} has no members", r.def.id)));
    }
    (!plan.is_primitive(rsc)).then(|| bans::instance_limit(plan, rsc))
}

/// Why the cluster does not touch a resource.
pub(super) fn management(plan: &Ordered, rsc: RscIx) -> Vec<Fact> {
    let id = configured(plan, rsc);
    if flagged(plan, rsc, RscFlags::BLOCKED) {
        let by_policy = plan[rsc].vetoes.iter().find_map(|veto| match veto {
            Reason::Ticket { ticket, constraint } => {
                Some(constraints::ticket(plan, *ticket, *constraint))
            }
            Reason::MultiplyActive => Some(failures::multiply_active(plan, rsc)),
            _ => None,
        });
        return vec![match by_policy {
            Some(fact) => Fact { text: format!("{id} is blocked: {}", fact.text), ..fact },
            None => failures::blocked(plan, rsc),
        }];
    }

    let flag = |name: &str| plan[rsc].meta.get(name).and_then(cib_model::parse_bool);
    let mut facts = Vec::new();
    if flag("is-managed") == Some(false) {
        let setting = Setting::find(plan, rsc, "is-managed");
        let text = format!("{} is not managed (is-managed=false)", setting.owner);
        facts.push(setting.fact(&text, Some(Change::Manage), "true"));
    }
    if flag("maintenance") == Some(true) {
        let setting = Setting::find(plan, rsc, "maintenance");
        let text = format!("{} is not managed (maintenance=true)", setting.owner);
        facts.push(setting.fact(&text, None, "false"));
    }

    for &node in plan[rsc].active.iter().filter(|node| plan[**node].maintenance) {
        let text = format!("{id} is not managed, because {} is in maintenance", plan[node].name);
        let change = Change::ending(plan, node, "maintenance", Change::Unmaintenance);
        facts.push(Fact::new(Origin::Node, text).until(change));
    }
    facts
}

/// The commands that together make the cluster manage a resource again, as far as they are known.
pub(crate) fn commands_to_manage(plan: &Ordered, rsc: RscIx) -> Vec<CommandLine> {
    management(plan, rsc).into_iter().filter_map(|fact| fact.change?.command()).collect()
}

fn target_role(plan: &Ordered, rsc: RscIx) -> Option<Fact> {
    if plan.is_being_deleted(rsc) {
        let text = format!("{} is being deleted", plan[rsc].def.id);
        return Some(Fact::new(Origin::Setting, text));
    }

    let role = plan[rsc].meta.get("target-role").and_then(Role::parse)?;
    if !plan.is_disabled(rsc) {
        return None;
    }
    let setting = Setting::find(plan, rsc, "target-role");
    let text = format!("{} has target-role={}", setting.owner, role.text());
    Some(setting.fact(&text, Some(Change::Enable), "Started"))
}

/// The instance of an interleaved clone lacks its counterpart.
fn unpaired(plan: &Ordered, rsc: RscIx, veto: &Reason) -> Vec<Fact> {
    match *veto {
        Reason::Colocation(coloc) => vec![constraints::unpaired(plan, coloc)],
        Reason::Unpaired { first, then } => {
            waits::dependency(plan, first, (rsc, plan[then].task), " on the same node")
        }
        _ => Vec::new(),
    }
}

/// Where a meta-attribute of a resource is set.
struct Setting {
    name: &'static str,
    /// The resource that has it, or on which it can be overridden.
    owner: Str,
    source: Source,
}

enum Source {
    Own,
    /// The resource or its template, whose settings the model has merged.
    Template(Str),
    Defaults,
    /// A set of meta-attributes that has this rule.
    Rule(String),
}

impl Setting {
    fn find(plan: &Ordered, rsc: RscIx, name: &'static str) -> Setting {
        let def = &plan[rsc].def;
        let input = RuleInput {
            now: Some(plan.config.now),
            agent: (def.class.as_deref(), def.provider.as_deref(), def.agent.as_deref()),
            ..RuleInput::default()
        };
        let applies = |block: &&Block| {
            block.pairs.iter().any(|pair| &*pair.name == name)
                && block.rule.as_ref().is_none_or(|rule| rule.evaluate(&input, &mut None))
        };
        let source = |blocks: &Blocks, plain: Source| {
            let evaluation = Evaluation { plan, rsc, node: None, submatches: None };
            let by_rule = |rule: &Rule| Source::Rule(evaluation.describe(rule, "applies"));
            Some(blocks.0.iter().find(applies)?.rule.as_ref().map_or(plain, by_rule))
        };

        for at in ancestry(plan, rsc) {
            let def = &plan[at].def;
            let plain = def.template.clone().map_or(Source::Own, Source::Template);
            if let Some(source) = source(&def.meta, plain) {
                return Setting { name, owner: addressable(plan, at), source };
            }
        }
        let source = source(&plan.model.rsc_defaults, Source::Defaults).unwrap_or(Source::Own);
        Setting { name, owner: configured(plan, plan.top_of(rsc, true)), source }
    }

    /// `removal` deletes the attribute from a resource. That does not end an inherited one, which takes the
    /// `opposite` value instead.
    fn fact(self, text: &str, removal: Option<fn(Str) -> Change>, opposite: &str) -> Fact {
        let Setting { name, owner, source } = self;
        let overridden = Change::Meta { rsc: owner.clone(), name, value: opposite.into() };
        let (text, change) = match source {
            Source::Own => (text.to_owned(), removal.map_or(overridden, |removal| removal(owner))),
            Source::Template(id) => (format!("{text}, itself or by its template {id}"), overridden),
            Source::Defaults => (format!("{text}, by the resource defaults"), overridden),
            Source::Rule(rule) => (format!("{text}, because the {rule}"), overridden),
        };
        Fact::new(Origin::Setting, text).until(change)
    }
}
