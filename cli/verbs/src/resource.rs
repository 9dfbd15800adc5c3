//! `systole resource`: resources, groups and clones.
//!
//! This file defines the verbs and their output. The changes themselves are built by
//! [`admin_ops::configure::resource`]. Many verbs accept a tag in place of a resource, and then apply to its members.

pub(crate) mod logs;
mod reload;
mod show;
mod timeouts;

use std::time::Duration;

use admin_ops::configure::object;
use admin_ops::configure::property::set_defaults;
use admin_ops::configure::relations::{self, fail_counts};
use admin_ops::configure::resource::words::all_respelled;
use admin_ops::configure::resource::{
    self, Place, executor_names, find, hold, is_stopped, placement,
};
use admin_ops::operate::command::{Command, ResourceAction};
use admin_ops::shared::edit::{each, pairs_of};
use admin_ops::state::status::view_of;
use admin_ops::time;
use anyhow::ensure;
use cib_model::Role;
use clap::{Args, Subcommand, ValueEnum};
use common_text::command;
use crm_scheduler::overview::RscView;

use crate::session::Session;
use crate::{agents, objects, print_list, print_pairs};

#[derive(Args)]
pub(crate) struct Create {
    /// The new resource's name
    id: String,
    /// The agent: CLASS:PROVIDER:NAME, CLASS:NAME, or an OCF agent's name alone
    agent: String,
    /// Parameters NAME=VALUE …, then any number of `op ACTION NAME=VALUE …` and
    /// `meta NAME=VALUE …`. Clone options such as `clone-max` or `notify` go to the new clone. Each role
    /// without an `op monitor` gets one
    words: Vec<String>,
    /// Run the resource on every node (or on `clone-max` of them)
    #[arg(long)]
    clone: bool,
    /// Run the resource on every node and promote one instance
    #[arg(long, conflicts_with = "clone")]
    promotable: bool,
    /// Append the resource to this group, which is created if it does not exist
    #[arg(long, conflicts_with_all = ["clone", "promotable"])]
    group: Option<String>,
    #[command(flatten)]
    position: Position,
    /// Run the resource in each container of this bundle
    #[arg(long, conflicts_with_all = ["clone", "promotable", "group"])]
    bundle: Option<String>,
    /// Create the resource without starting it
    #[arg(long)]
    disabled: bool,
    /// Run the resource, or its group, where this volume is mounted; may be repeated
    #[arg(long, conflicts_with_all = ["clone", "promotable", "bundle"])]
    volume: Vec<String>,
}

#[derive(clap::Args)]
pub(crate) struct Position {
    /// Start it before this member of the group, instead of last
    #[arg(long, value_name = "MEMBER", requires = "group", conflicts_with = "after")]
    before: Option<String>,
    /// Start it right after this member of the group
    #[arg(long, value_name = "MEMBER", requires = "group")]
    after: Option<String>,
}

impl Position {
    /// Extends the operation `append`, which adds `ids` at the end of a group, so that it puts them at this position.
    fn apply(
        &self,
        cib: &cib_xml::Doc,
        append: cib_store::Operation,
        group: &str,
        ids: &[String],
    ) -> anyhow::Result<cib_store::Operation> {
        let before = self.before.as_deref().map(resource::Beside::Before);
        match before.or(self.after.as_deref().map(resource::Beside::After)) {
            Some(place) => resource::put_beside(cib, &append, group, ids, place),
            None => Ok(append),
        }
    }
}

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Create a resource
    Create(Box<Create>),
    /// Delete resources and all constraints on them
    Delete {
        /// Resource names
        #[arg(required = true)]
        ids: Vec<String>,
    },
    /// List all resources, on a terminal with their state
    List,
    /// List the agents installed on this node
    Agents {
        /// Only agents of this class (ocf, stonith, systemd, lsb, service) or provider
        /// (ocf:PROVIDER); by default, all ocf and stonith agents
        spec: Option<String>,
    },
    /// Describe an agent, its parameters and its operations
    Describe {
        /// The agent: CLASS:PROVIDER:NAME, CLASS:NAME, or an OCF agent's name alone
        agent: String,
    },
    /// Show a resource's configuration, timeouts and state; redirected output is XML
    Show {
        /// Resource name
        id: String,
    },
    /// Set parameters, operations and more (an empty value removes one)
    Update {
        /// Resource name
        id: String,
        /// Parameters NAME=VALUE …, then any number of `op ACTION NAME=VALUE …`, `meta NAME=VALUE …`
        /// and `utilization NAME=VALUE …`
        #[arg(required = true)]
        words: Vec<String>,
        #[command(flatten)]
        rolling: crate::update::Rolling,
    },
    /// Set meta-attributes (an empty value removes one)
    Meta {
        /// Resource name
        id: String,
        /// NAME=VALUE
        #[arg(required = true)]
        pairs: Vec<String>,
    },
    /// Start resources
    #[command(visible_alias = "start")]
    Enable {
        /// Resource names
        #[arg(required = true)]
        ids: Vec<String>,
    },
    /// Stop resources and keep them stopped
    #[command(visible_alias = "stop")]
    Disable {
        /// Resource names
        #[arg(required = true)]
        ids: Vec<String>,
    },
    /// Resume managing resources
    Manage {
        /// Resource names
        #[arg(required = true)]
        ids: Vec<String>,
    },
    /// Stop managing resources: the cluster takes no action on them, even if they fail
    Unmanage {
        /// Resource names
        #[arg(required = true)]
        ids: Vec<String>,
    },
    /// Stop resources, start them again, and wait until they run
    Restart {
        /// Resource names
        #[arg(required = true)]
        ids: Vec<String>,
        /// Timeout in seconds for each resource to stop, and for all to start. If the command is interrupted,
        /// a stopped resource starts again within this time. If a hold or disruption-min-running blocks the
        /// restart, it first waits up to the same time. The default is 600, and more if a service needs it
        #[arg(long, value_parser = clap::value_parser!(u64).range(1..=86_400))]
        timeout: Option<u64>,
        /// Restart the instances of a clone one at a time, promoted ones last. The timeout applies to each
        /// instance; if one fails to start again, the others are left running
        #[arg(long)]
        rolling: bool,
    },
    /// Have a running service read its edited files, without stopping it
    ///
    /// The files in its setting `files` are tested on each node and copied, the service is reloaded, and its
    /// check is asked. After a failure, the former files are back, and the edited ones are saved. A unit that
    /// cannot reload is restarted if its files have changed.
    Reload {
        /// Resource name; a group or clone includes its members
        id: String,
        /// Copy the files of this node, even over edits on others
        #[arg(long, value_name = "NODE")]
        from: Option<String>,
    },
    /// Temporarily protect a resource from planned interruptions on its current nodes
    ///
    /// Until the hold expires, changes that would stop, move or demote the resource there are refused, or
    /// wait if run with --wait. Failure recovery is not delayed.
    Hold {
        /// Resource name
        id: String,
        /// Duration, such as 2h; at most one week
        #[arg(long = "for", value_name = "TIME")]
        period: String,
        /// Reason, shown to users whose changes are blocked
        #[arg(long)]
        reason: String,
    },
    /// Release the hold on a resource
    Release {
        /// Resource name
        id: String,
    },
    /// Allow a clone to have promoted instances
    Promote {
        /// Resource name
        id: String,
    },
    /// Keep all instances of a clone unpromoted
    Demote {
        /// Resource name
        id: String,
    },
    /// Move a resource to a node, and keep it there until `clear`
    Move {
        /// Resource name
        id: String,
        /// Destination node (default: any node other than the current one)
        node: Option<String>,
        #[command(flatten)]
        limits: Limits,
    },
    /// Ban a resource from a node until `clear`
    Ban {
        /// Resource name
        id: String,
        /// Node to ban the resource from (default: its current node)
        node: Option<String>,
        #[command(flatten)]
        limits: Limits,
    },
    /// Remove the constraints created by `move` and `ban`
    Clear {
        /// Resource name
        id: String,
    },
    /// Clear failures and probe the resources' current state again
    #[command(visible_alias = "refresh")]
    Cleanup {
        /// These resources (default: those with failures)
        ids: Vec<String>,
        /// All resources; 'refresh' without a resource implies this
        #[arg(long, conflicts_with = "ids", overrides_with = "all")]
        all: bool,
        /// Only on this node
        #[arg(long)]
        node: Option<String>,
        /// The damage is repaired: 'check' no longer counts failed starts or differing files against the node,
        /// and what the named database has lost in failovers is dismissed
        #[arg(long)]
        repaired: bool,
    },
    /// Put resources into a group, to be started in this order
    Group {
        /// The group's name; it is created if it does not exist
        group: String,
        /// The resources
        #[arg(required = true)]
        ids: Vec<String>,
        #[command(flatten)]
        position: Position,
    },
    /// Take resources out of a group, which is deleted when it is empty
    Ungroup {
        /// The group's name
        group: String,
        /// The resources (default: all)
        ids: Vec<String>,
    },
    /// Run a resource or group on every node
    Clone {
        /// Resource or group name
        id: String,
        /// Meta-attributes NAME=VALUE
        pairs: Vec<String>,
    },
    /// Run a resource or group on every node and promote one instance
    Promotable {
        /// Resource or group name
        id: String,
        /// Meta-attributes NAME=VALUE
        pairs: Vec<String>,
    },
    /// Convert a clone back to a single resource
    Unclone {
        /// Resource or clone name
        id: String,
    },
    /// Show or set a resource's utilization of node capacity (an empty value removes one)
    Utilization {
        /// Resource name
        id: String,
        /// NAME=VALUE
        pairs: Vec<String>,
    },
    /// Show resource fail counts; `cleanup` resets them
    Failcount {
        /// Only this resource
        id: Option<String>,
        /// Only on this node
        #[arg(long)]
        node: Option<String>,
    },
    /// Show a resource's logs from all nodes, and the lines saved at its last failure
    Logs(logs::Args),
    /// Show a resource's relations to others: groups, clones and constraints
    Relations {
        /// Resource name
        id: String,
    },
    /// Run a resource's agent on this node, bypassing the cluster, and show its output
    Debug {
        /// The agent action to run
        action: Action,
        /// The resource
        id: String,
    },
    /// Show or set meta-attribute defaults (an empty value removes one)
    Defaults {
        /// NAME=VALUE
        pairs: Vec<String>,
    },
    /// Manage operations of resources
    #[command(subcommand)]
    Op(Op),
    /// Manage bundles: `create web podman image=IMAGE replicas=2 port port=80 storage source-dir=DIR
    /// target-dir=DIR`
    #[command(subcommand)]
    Bundle(crate::update::BundleVerb),
    /// Manage templates: `create NAME AGENT …`, then `resource create ID @NAME`
    #[command(subcommand)]
    Template(objects::Verb),
}

/// Limits on a `move` or `ban` constraint.
#[derive(Args)]
pub(crate) struct Limits {
    /// Expire the constraint after this time, such as 30m
    #[arg(long)]
    lifetime: Option<String>,
    /// Only for the promoted instance
    #[arg(long)]
    promoted: bool,
}

impl Limits {
    fn scope(&self, session: &mut Session) -> anyhow::Result<placement::Scope> {
        let end = match &self.lifetime {
            Some(period) => Some(placement::after(session.dc_time()?, period)?.text(true)),
            None => None,
        };
        Ok(placement::Scope { promoted: self.promoted, end })
    }
}

/// An agent action.
#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Action {
    /// Start the resource
    Start,
    /// Stop the resource
    Stop,
    /// Promote the resource
    Promote,
    /// Demote the resource
    Demote,
    /// Check whether the resource is running
    Monitor,
    /// Validate the resource's parameters
    Validate,
}

#[derive(Subcommand)]
pub(crate) enum Op {
    /// Add an operation, or change it
    Add {
        /// The resource
        id: String,
        /// The action, such as `monitor`
        action: String,
        /// NAME=VALUE
        pairs: Vec<String>,
    },
    /// Delete an operation
    Delete {
        /// The resource
        id: String,
        /// The action, such as `monitor`
        action: String,
        /// The operation's interval, if there are several for this action
        interval: Option<String>,
    },
    /// Show or set operation defaults (an empty value removes one)
    Defaults {
        /// NAME=VALUE
        pairs: Vec<String>,
    },
}

/// The default timeout of a restart of ordinary services.
pub(crate) const RESTART_TIMEOUT: Duration = Duration::from_secs(600);

impl Verb {
    /// Runs the verb if it needs no cluster; otherwise returns it as `Err`.
    pub(crate) fn run_offline(self, json: bool) -> Result<anyhow::Result<()>, Verb> {
        match self {
            Verb::Agents { spec } => Ok(agents::list(spec.as_deref(), json)),
            Verb::Describe { agent } => Ok(agents::describe(&agent, json)),
            verb => Err(verb),
        }
    }
}

pub(crate) fn run(session: &mut Session, mut verb: Verb) -> anyhow::Result<()> {
    // Replace a tag by its members.
    match &mut verb {
        Verb::Enable { ids }
        | Verb::Disable { ids }
        | Verb::Manage { ids }
        | Verb::Unmanage { ids }
        | Verb::Restart { ids, .. }
        | Verb::Cleanup { ids, .. }
            if !ids.is_empty() =>
        {
            *ids = resource::untagged(&session.cib()?, ids);
        }
        Verb::Move { id, node: Some(node), limits }
            if resource::tagged(&session.cib()?, id).is_some() =>
        {
            let action = ResourceAction::Move { node: node.clone(), scope: limits.scope(session)? };
            return act_on_each_member(session, id, &action);
        }
        Verb::Ban { id, node: Some(node), limits }
            if resource::tagged(&session.cib()?, id).is_some() =>
        {
            let action = ResourceAction::Ban { node: node.clone(), scope: limits.scope(session)? };
            return act_on_each_member(session, id, &action);
        }
        Verb::Clear { id } if resource::tagged(&session.cib()?, id).is_some() => {
            return act_on_each_member(session, id, &ResourceAction::Clear);
        }
        _ => {}
    }

    match verb {
        Verb::Agents { spec } => agents::list(spec.as_deref(), session.json),
        Verb::Describe { agent } => agents::describe(&agent, session.json),
        Verb::Create(create) => create_resource(session, &create),
        Verb::Delete { ids } => {
            session.change_as(&|cib| each(cib, &ids, |cib, id| resource::delete(cib, id)))
        }
        Verb::List => show::list(session),
        Verb::Show { id } => show::one(session, &id),
        Verb::Update { id, words, rolling } if rolling.rolling => {
            let words = resource::interpreted_for(find(&session.cib()?, &id)?, &words);
            rolling.resource(session, &id, &words)
        }
        Verb::Update { id, words, .. } => update(session, &id, &words),
        Verb::Meta { id, pairs } => set_meta(session, id, &pairs),
        Verb::Enable { ids } => {
            act_on_each(session, &ids, &ResourceAction::Enable)?;
            warn_of_disabled(session, &ids)
        }
        Verb::Disable { ids } => act_on_each(session, &ids, &ResourceAction::Disable),
        Verb::Manage { ids } => act_on_each(session, &ids, &ResourceAction::Manage),
        Verb::Unmanage { ids } => act_on_each(session, &ids, &ResourceAction::Unmanage),
        Verb::Restart { ids, timeout, rolling } => {
            let timeout = match timeout {
                Some(seconds) => Duration::from_secs(seconds),
                None => session.wait_for_services(RESTART_TIMEOUT)?,
            };
            if rolling {
                restart_rolling(session, &ids, timeout)
            } else {
                restart(session, ids, timeout)
            }
        }
        Verb::Reload { id, from } => reload::run(session, &id, from.as_deref()),
        Verb::Hold { id, period, reason } => begin_hold(session, &id, &period, &reason),
        Verb::Release { id } => {
            for id in resource::untagged(&session.cib()?, std::slice::from_ref(&id)) {
                hold::end(session, &id)?;
            }
            session.report(&format!("Released the hold on {id}."));
            Ok(())
        }
        Verb::Promote { id } => set_role(session, &id, Role::Promoted),
        Verb::Demote { id } => set_role(session, &id, Role::Unpromoted),
        Verb::Move { id, node: Some(node), limits } => move_to(session, &id, &node, &limits),
        // Without a destination, ban the resource from its current node.
        Verb::Move { id, node: None, limits } => {
            placement::ensure_free(&session.cib()?, &id, session.dc_time()?)?;
            ban(session, id, None, &limits)
        }
        Verb::Ban { id, node, limits } => ban(session, id, node, &limits),
        Verb::Clear { id } => session.command(&Command::Resource(id, ResourceAction::Clear)),
        Verb::Cleanup { ids, all, node, repaired } => {
            if repaired {
                resource::declare_repaired(session, &ids, node.clone())?;
            }
            clean_up(session, &ids, all, node)
        }
        Verb::Group { group, ids, position } => session.change_as(&|cib| {
            position.apply(cib, resource::group(cib, &group, &ids)?, &group, &ids)
        }),
        Verb::Clone { id, pairs } => {
            session.change_as(&|cib| resource::wrap(cib, &id, &pairs, false))
        }
        Verb::Promotable { id, pairs } => {
            session.change_as(&|cib| resource::wrap(cib, &id, &pairs, true))
        }
        Verb::Ungroup { group, ids } => {
            session.change_as(&|cib| resource::ungroup(cib, &group, &ids))
        }
        Verb::Unclone { id } => session.change_as(&|cib| resource::unwrap(cib, &id)),
        Verb::Utilization { id, pairs } if pairs.is_empty() => {
            let cib = session.cib()?;
            print_pairs(session.json, pairs_of(find(&cib, &id)?, "utilization"));
            Ok(())
        }
        Verb::Utilization { id, pairs } => {
            let words = [vec!["utilization".to_owned()], pairs].concat();
            update(session, &id, &words)
        }
        Verb::Failcount { id, node } => show_fail_counts(session, id.as_deref(), node.as_deref()),
        Verb::Logs(args) => logs::run(session, &args),
        Verb::Relations { id } => show::relations(session, &id),
        Verb::Debug { action, id } => run_agent(session, action, &id),
        Verb::Defaults { pairs } => defaults(session, "defaults", &pairs),
        Verb::Op(Op::Defaults { pairs }) => defaults(session, "op-defaults", &pairs),
        Verb::Op(Op::Add { id, action, pairs }) => {
            let words = [vec!["op".to_owned(), action], pairs].concat();
            session.change_as(&|cib| {
                let element = find(cib, &id)?;
                object::add(cib, element, &resource::interpreted_for(element, &words))
            })
        }
        Verb::Op(Op::Delete { id, action, interval }) => {
            let interval =
                interval.map(|text| format!("interval={}", text.trim_start_matches("interval=")));
            let words: Vec<String> =
                ["op".to_owned(), action].into_iter().chain(interval).collect();
            session.change_as(&|cib| object::remove(cib, find(cib, &id)?, &words))
        }
        Verb::Bundle(verb) => verb.run(session),
        Verb::Template(verb) => objects::run(session, "template", verb),
    }
}

fn set_meta(session: &mut Session, id: String, pairs: &[String]) -> anyhow::Result<()> {
    let pairs = all_respelled(pairs);
    let cib = session.cib()?;

    let mut operations = Vec::new();
    for id in resource::untagged(&cib, &[id]) {
        operations.extend(resource::set(&cib, &id, "meta_attributes", &pairs)?);
    }
    if operations.is_empty() {
        return Ok(());
    }
    session.change(admin_ops::shared::edit::all(operations))
}

fn restart(session: &mut Session, ids: Vec<String>, max_wait: Duration) -> anyhow::Result<()> {
    // A restart is complete only when the resources are running again.
    session.wait_for_effects(max_wait)?;

    for id in ids {
        session.command_within(&Command::Resource(id, ResourceAction::Restart), max_wait)?;
    }
    Ok(())
}

fn restart_rolling(
    session: &mut Session,
    ids: &[String],
    max_wait: Duration,
) -> anyhow::Result<()> {
    session.must_not_preview()?;

    let json = session.json;
    let consent = session.consent(max_wait);
    for id in ids {
        resource::restart_rolling(session, id, max_wait, consent, &mut |step| {
            progress!(json, "{step}")
        })?;
    }
    Ok(())
}

fn begin_hold(session: &mut Session, id: &str, period: &str, reason: &str) -> anyhow::Result<()> {
    let end = placement::after(admin_base::dates::Date::now(), period)?;
    let own = || nix::unistd::User::from_uid(nix::unistd::getuid()).ok().flatten();
    let user = crm_host::person::behind_this_process().or_else(own);
    let user = user.map_or_else(|| "somebody".to_owned(), |user| user.name);

    for id in resource::untagged(&session.cib()?, &[id.to_owned()]) {
        hold::begin(session, &id, end, &format!("{user}: {}", reason.trim()))?;
    }
    progress!(
        session.json,
        "{id} is protected from planned interruptions until {}.",
        end.text(true)
    );
    Ok(())
}

fn clean_up(
    session: &mut Session,
    ids: &[String],
    all: bool,
    node: Option<String>,
) -> anyhow::Result<()> {
    let resources = if ids.is_empty() { "all resources".to_owned() } else { ids.join(", ") };
    let nodes = node.clone().unwrap_or_else(|| "all nodes".to_owned());

    // Otherwise only resources that have failed are probed, and those do not migrate.
    if all || !ids.is_empty() {
        let names = Vec::from_iter(resource::tracked_names(&session.cib()?, ids)?);
        session.await_probes(&names)?;
    }

    if all {
        resource::refresh_all(session, node)?;
    } else {
        resource::clean_up(session, ids, node)?;
    }
    session.report(&format!("Cleared the failures of {resources} on {nodes}."));
    Ok(())
}

fn show_fail_counts(
    session: &mut Session,
    id: Option<&str>,
    node: Option<&str>,
) -> anyhow::Result<()> {
    let cib = session.cib()?;
    let view = view_of(cib.clone());

    // A deleted resource may still be tracked. Any other must be configured.
    if let Some(id) = id
        && executor_names(&view, id).is_empty()
    {
        find(&cib, id)?;
    }

    print_list(session.json, &fail_counts(&view, id, node), |entry| {
        let last = entry.last_s.map(|at_s| time(at_s.saturating_mul(1000)));
        let last = last.map_or_else(String::new, |at| format!(", last {at}"));
        format!("{} on {}: {}{last}", entry.resource, entry.node, entry.count)
    });
    Ok(())
}

/// Runs one action of a resource's agent on this node, as the matching option of `crm_resource` does.
fn run_agent(session: &mut Session, action: Action, id: &str) -> anyhow::Result<()> {
    match action {
        Action::Start => crate::debug::ensure_not_elsewhere(session, id, Role::Started)?,
        Action::Promote => crate::debug::ensure_not_elsewhere(session, id, Role::Promoted)?,
        _ => {}
    }

    let option = match action {
        Action::Start => "--force-start",
        Action::Stop => "--force-stop",
        Action::Promote => "--force-promote",
        Action::Demote => "--force-demote",
        Action::Monitor => "--force-check",
        Action::Validate => "--validate",
    };
    crate::debug::run(session, option, id)
}

pub(crate) fn update(session: &mut Session, id: &str, words: &[String]) -> anyhow::Result<()> {
    session.change_as(&|cib| {
        let element = find(cib, id)?;
        object::update(cib, element, &resource::interpreted_for(element, words))
    })
}

fn defaults(session: &mut Session, kind: &str, pairs: &[String]) -> anyhow::Result<()> {
    if pairs.is_empty() {
        return objects::list(session, &[kind]);
    }
    session.change_as(&|cib| set_defaults(cib, kind, &all_respelled(pairs)))
}

/// Sets the role of a clone, given the clone or a resource in it.
fn set_role(session: &mut Session, id: &str, role: Role) -> anyhow::Result<()> {
    let cib = session.cib()?;
    let within = relations::of(&cib, id)?.within;
    let clone = within.last().map_or(id, String::as_str);
    let is_promotable = resource::is_promotable(find(&cib, clone)?);
    ensure!(is_promotable, "{clone} is not promotable; see 'systole resource promotable'");
    session.change_as(&|cib| resource::set_target_role(cib, clone, Some(role)))
}

/// Applies an action to the members of a tag, in one change.
fn act_on_each_member(
    session: &mut Session,
    tag: &str,
    action: &ResourceAction,
) -> anyhow::Result<()> {
    let cib = session.cib()?;
    let mut members = resource::untagged(&cib, &[tag.to_owned()]);
    // Clearing a resource without such constraints is an error, unless another member has some.
    if *action == ResourceAction::Clear
        && members.iter().any(|id| resource::clear(&cib, id).is_ok())
    {
        members.retain(|id| resource::clear(&cib, id).is_ok());
    }
    act_on_each(session, &members, action)
}

/// Applies an action to several resources, in one change.
fn act_on_each(
    session: &mut Session,
    ids: &[String],
    action: &ResourceAction,
) -> anyhow::Result<()> {
    let command = |id: &String| Command::Resource(id.clone(), action.clone());
    session.edit(&ids.iter().map(command).collect::<Vec<_>>())
}

/// After `enable`, warns about resources that stay stopped because a group, a clone or an earlier member is disabled.
fn warn_of_disabled(session: &mut Session, ids: &[String]) -> anyhow::Result<()> {
    let view = view_of(session.cib()?);
    for id in ids {
        let enabled = view.resources.iter().find(|rsc| *rsc.def.id == **id);
        let parent_of = |rsc: &&RscView| rsc.parent.map(|ix| &view.resources[ix]);
        let ancestors = std::iter::successors(enabled.as_ref().and_then(parent_of), parent_of);
        if let Some(other) = ancestors.filter(|rsc| is_stopped(rsc)).last() {
            let other = &other.def.id;
            session.warn(&format!(
                "{id} stays stopped because {other} is disabled: see {}",
                command!("systole resource enable {}", other)
            ));
        }

        // In a dry run, the group is still disabled, and all its members then count as disabled too.
        if enabled.is_some_and(is_stopped) {
            continue;
        }
        let is_member = |rsc: &&RscView| parent_of(rsc).is_some_and(|group| *group.def.id == **id);
        if let Some(member) = view.resources.iter().filter(is_member).find(|rsc| is_stopped(rsc)) {
            let member = &member.def.id;
            session.warn(&format!(
                "{member} is disabled, so it and the later members of {id} stay stopped: see {}",
                command!("systole resource enable {}", member)
            ));
        }
    }
    Ok(())
}

fn create_resource(session: &mut Session, create: &Create) -> anyhow::Result<()> {
    let place = match (&create.group, &create.bundle) {
        (Some(group), _) => Place::Group(group),
        (None, Some(bundle)) => Place::Bundle(bundle),
        _ if create.clone => Place::Clone,
        _ if create.promotable => Place::Promotable,
        _ => Place::Alone,
    };
    let new = place.primitive(&create.id, &create.agent, &create.words, create.disabled)?;
    session.change_as(&|cib| {
        let mut creation = resource::create(cib, &new, place)?;
        if let Some(group) = &create.group {
            creation =
                create.position.apply(cib, creation, group, std::slice::from_ref(&create.id))?;
        }
        if create.volume.is_empty() {
            return Ok(creation);
        }

        // The whole group has to run where the volumes are mounted.
        let volume_user = create.group.as_ref().unwrap_or(&create.id);
        let constraints = admin_ops::workloads::volume::use_all(cib, volume_user, &create.volume)?;
        Ok(crm_procedures::edit::all([creation, constraints]))
    })
}

fn move_to(session: &mut Session, id: &str, node: &str, limits: &Limits) -> anyhow::Result<()> {
    let action = ResourceAction::Move { node: node.to_owned(), scope: limits.scope(session)? };
    let command = Command::Resource(id.to_owned(), action);
    session.command(&command)?;

    if !session.is_dry_run()
        && let Some(warning) = command.warning_afterwards(session)
    {
        session.warn(&warning);
    }
    Ok(())
}

fn ban(
    session: &mut Session,
    id: String,
    node: Option<String>,
    limits: &Limits,
) -> anyhow::Result<()> {
    let node = match node {
        Some(node) => node,
        None => placement::present(&view_of(session.cib()?), &id, limits.promoted)?,
    };
    let action = ResourceAction::Ban { node, scope: limits.scope(session)? };
    session.command(&Command::Resource(id, action))
}
