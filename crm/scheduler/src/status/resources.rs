//! Creates resources from their definitions: meta-attributes, flags, members and instances.
//!
//! An invalid definition is reported as a problem and left out, so that it does not affect other resources.

use std::sync::Arc;

use cib_model::{
    Attrs, INFINITY, NoQuorumPolicy, ResourceDef, Role, RuleInput, Str, capabilities, eq_ci,
    is_true, parse_interval_ms, parse_score, scan_min_int,
};

use super::nodes::capacity;
use super::{Problem, Status, Topic};
use crate::base::{MultiplyActive, Reason, Rsc, RscFlags, RscIx, Variant, merge_sort};

/// Maximum number of instances created for a clone or bundle: more than the nodes can hold, but few enough
/// that a typo in the configuration cannot exhaust memory.
pub(super) fn instance_limit(nodes: usize, per_node: i32) -> i32 {
    let room = i32::try_from(nodes).unwrap_or(i32::MAX).saturating_mul(per_node);
    room.clamp(128, 1000)
}

/// The number of defined resources, including their members.
fn count(defs: &[Arc<ResourceDef>]) -> usize {
    defs.iter().map(|def| 1 + count(&def.children)).sum()
}

impl Status {
    pub(super) fn unpack_resources(&mut self) {
        let model = self.model.clone();
        self.rscs.reserve(count(&model.resources));

        for def in &model.resources {
            let problems_before = self.problems.len();
            let rsc = self.unpack_resource(def.clone(), None, None);
            if rsc.is_none() && self.problems.len() > problems_before {
                let kind = match def.kind {
                    cib_model::ResourceKind::Primitive => "primitive",
                    cib_model::ResourceKind::Group => "group",
                    cib_model::ResourceKind::Clone => "clone",
                    cib_model::ResourceKind::Bundle => "bundle",
                };
                let text = format!(
                    "Ignoring <{kind}> resource '{}' because configuration is invalid",
                    def.id
                );
                self.error(text);
            }
            if let Some(rsc) = rsc {
                self.top.push(rsc);
            }
        }

        // A plan has about five actions for each resource, and growing the vector costs as much as filling it.
        self.actions.edit().reserve(self.rscs.len() * 5);

        // These links may point to resources that are defined later.
        for rsc in self.top.clone() {
            self.unpack_launcher(rsc);
            self.link_remote_node(rsc);
        }

        // Highest priority first.
        let mut top = std::mem::take(&mut self.top);
        merge_sort(&mut top, &mut |a, b| (self[b].priority - self[a].priority).signum());
        self.top = top;

        if self.config.fencing_enabled && !self.config.have_fencing {
            let text = "Resource start-up disabled since no fencing resources have been defined. Either \
                        configure some or disable fencing with the fencing-enabled option. NOTE: Clusters \
                        with shared data need fencing to ensure data integrity.";
            self.problems.push(Problem {
                error: true,
                topic: Topic::NoFenceDevice,
                text: text.into(),
            });
        }
    }

    /// Links a resource to the one that it runs in (`container`).
    fn unpack_launcher(&mut self, rsc: RscIx) {
        if !self[rsc].children.is_empty() {
            for child in self[rsc].children.clone() {
                self.unpack_launcher(child);
            }
            return;
        }

        let Some(id) = self[rsc].meta.get_str("container").cloned() else { return };
        if id == self[rsc].id {
            return;
        }
        match self.find_rsc(&id) {
            Some(launcher) => {
                self[rsc].launcher = Some(launcher);
                self[launcher].launched.push(rsc);
            }
            None => {
                let text = format!("Resource {}: Unknown container {id}", self[rsc].id);
                self.error(text);
            }
        }
    }

    /// Links a connection to its remote node.
    pub(super) fn link_remote_node(&mut self, rsc: RscIx) {
        if !self[rsc].is(RscFlags::REMOTE_CONNECTION) {
            return;
        }
        let id = self[rsc].id.clone();
        let Some(node) = self.find_node(&id) else { return };
        self.node_mut(node).remote = Some(rsc);
        if self[rsc].launcher.is_none() {
            self.startup_fencing(node);
        } else {
            self.node_mut(node).attrs.set("#kind", "container");
        }
    }

    /// Creates a resource and its parts. `instance` is its number within a clone.
    pub(super) fn unpack_resource(
        &mut self,
        def: Arc<ResourceDef>,
        parent: Option<RscIx>,
        instance: Option<&str>,
    ) -> Option<RscIx> {
        let id: Str = match instance {
            Some(n) => format!("{}:{n}", def.id).into(),
            None => def.id.clone(),
        };
        let rsc = RscIx(self.rscs.len() as u32);
        self.rscs.push(Rsc::new(id.clone(), def.clone(), parent));
        self[rsc].meta = self.unpack_meta(rsc, instance);
        self.set_meta_flags(rsc);
        self.set_requirements(rsc);
        self.by_id.entry(id).or_insert(rsc);

        let unpacked = match def.kind {
            Variant::Primitive => self.unpack_primitive(rsc),
            Variant::Group => self.unpack_group(rsc, instance),
            Variant::Clone => self.unpack_clone(rsc),
            Variant::Bundle => self.unpack_bundle(rsc),
        };
        if !unpacked {
            let id = self[rsc].id.clone();
            if self.by_id.get(&id) == Some(&rsc) {
                self.by_id.remove(&id);
            }
            return None;
        }

        // The connection of a guest node is allowed everywhere even in an opt-in cluster: it follows its machine.
        let guest = self[rsc].is(RscFlags::REMOTE_CONNECTION) && self[rsc].meta.has("container");
        if self.config.symmetric {
            self.allow_everywhere(rsc);
        } else if guest {
            self.resource_location(rsc, None, 0, Reason::RemoteConnectionDefault);
        }

        let mut needs = Attrs::new();
        let input = RuleInput { now: Some(self.config.now), ..RuleInput::default() };
        let mut next_change = None;
        def.utilization.unpack(&input, &mut needs, &mut next_change);
        if let Some(at) = next_change {
            self.recheck_at(at);
        }
        // A bundle has already moved its member's utilization to the container.
        if self[rsc].utilization.is_empty() {
            self[rsc].utilization = capacity(&needs);
        }
        Some(rsc)
    }

    /// The meta-attributes of a resource. The first value that is found wins, so the sources are read from the most
    /// specific one: the element's own attributes, its sets, those of its parents, and the defaults.
    fn unpack_meta(&mut self, rsc: RscIx, instance: Option<&str>) -> Attrs {
        let model = self.model.clone();
        let def = self[rsc].def.clone();
        let mut meta = Attrs::new();
        if let Some(n) = instance {
            meta.set("clone", n);
        }
        for (name, value) in &def.attrs {
            if !value.eq_ignore_ascii_case("#default") {
                meta.set_default(name, value);
            }
        }

        let input = RuleInput {
            now: Some(self.config.now),
            agent: (def.class.as_deref(), def.provider.as_deref(), def.agent.as_deref()),
            ..RuleInput::default()
        };
        // When a rule with a date will next change one of the values.
        let mut next_change = None;
        def.meta.unpack(&input, &mut meta, &mut next_change);

        let mut inherited = Attrs::new();
        let mut next_ancestor = self[rsc].parent;
        while let Some(ancestor) = next_ancestor {
            self[ancestor].def.meta.unpack(&input, &mut inherited, &mut next_change);
            next_ancestor = self[ancestor].parent;
        }
        for (name, value) in inherited.iter() {
            meta.set_default(name, value);
        }

        model.rsc_defaults.unpack(&input, &mut meta, &mut next_change);

        // The parent also has values that were derived for it, such as a clone's default stickiness.
        if let Some(parent) = self[rsc].parent {
            for (name, value) in self[parent].meta.iter() {
                meta.set_default(name, value);
            }
        }

        if self.is_being_deleted(rsc) {
            meta.set("target-role", "Stopped");
        }
        if let Some(at) = next_change {
            self.recheck_at(at);
        }
        meta
    }

    /// Derives a resource's flags and numbers from its meta-attributes.
    fn set_meta_flags(&mut self, rsc: RscIx) {
        let is_cluster_in_maintenance = self.config.in_maintenance;
        let in_clone = self[self.outermost(rsc)].variant == Variant::Clone;
        let resource = &mut self[rsc];
        let meta = std::mem::take(&mut resource.meta);
        let is_set = |name: &str| is_true(meta.get(name));

        let is_connection = resource.def.is_remote_connection();
        resource.flags.set(RscFlags::CRITICAL, !meta.has("critical") || is_set("critical"));
        resource.flags.set(RscFlags::NOTIFY, is_set("notify"));
        resource.flags.set(RscFlags::REMOTE_CONNECTION, is_connection);

        // The connection to a remote node migrates by default, so that the node's resources keep running.
        let migrates_by_default = is_connection && !meta.has("container");
        let migrates =
            if meta.has("allow-migrate") { is_set("allow-migrate") } else { migrates_by_default };
        resource.flags.set(RscFlags::MIGRATABLE, migrates);

        let in_maintenance = is_set("maintenance") || is_cluster_in_maintenance;
        let is_managed = meta
            .get("is-managed")
            .is_none_or(|value| eq_ci(value, "default") || is_true(Some(value)));
        resource.flags.set(RscFlags::MANAGED, is_managed && !in_maintenance);
        resource.flags.set(RscFlags::MAINTENANCE, in_maintenance);

        // Several instances on one node must be distinguishable.
        let is_unique = match meta.get("globally-unique") {
            _ if !in_clone => true,
            Some(value) => is_true(Some(value)),
            None => {
                meta.get("clone-node-max").is_some_and(|value| scan_min_int(Some(value), 0) > 1)
            }
        };
        resource.flags.set(RscFlags::UNIQUE, is_unique);
        resource.flags.set(RscFlags::PROMOTABLE, in_clone && is_set("promotable"));

        let score = |name: &str| meta.get(name).and_then(parse_score);
        resource.priority = score("priority").unwrap_or(0);
        resource.stickiness = score("resource-stickiness").unwrap_or(0);
        resource.ban_after_failures =
            score("migration-threshold").filter(|n| *n >= 0).unwrap_or(INFINITY);
        resource.multiply_active =
            match meta.get("multiple-active").map(str::to_ascii_lowercase).as_deref() {
                Some("stop_only") => MultiplyActive::Stop,
                Some("block") => MultiplyActive::Block,
                Some("stop_unexpected") => MultiplyActive::Unexpected,
                _ => MultiplyActive::Restart,
            };
        resource.failure_expiration_ms = parse_interval_ms(meta.get("failure-timeout"));
        resource.meta = meta;
    }

    /// Determines what a resource needs before it may start, and the role that it should reach.
    fn set_requirements(&mut self, rsc: RscIx) {
        if self[rsc].def.class.as_deref().is_some_and(|c| eq_ci(c, "stonith")) {
            self.config.edit().have_fencing = true;
            self[rsc].set(RscFlags::FENCE_DEVICE);
        }

        // A connection moves only after its lost host is fenced, which could still start something on the remote node.
        let mut requires = self[rsc].meta.get("requires").map(str::to_ascii_lowercase);
        let is_connection = self[rsc].is(RscFlags::REMOTE_CONNECTION);
        if is_connection && self.config.production_mode && self.config.fencing_enabled {
            requires = Some("fencing".to_owned());
        }
        self.unpack_requires(rsc, requires.as_deref());

        // The next attempt to connect is made when the failure of the last one expires.
        if self[rsc].is(RscFlags::REMOTE_CONNECTION) && !self[rsc].meta.has("container") {
            let interval = self.params(rsc, None).get("reconnect_interval").map(Str::from);
            if let Some(interval) = interval {
                let ms = parse_interval_ms(Some(&interval));
                self[rsc].remote_reconnect_ms = ms;
                self[rsc].failure_expiration_ms = ms;
            }
        }

        if let Some(role) = self.target_role(rsc) {
            self[rsc].next_role = role;
        }
    }

    /// Applies the meta-attribute `requires`. A missing or unknown value is replaced by the default for this cluster.
    fn unpack_requires(&mut self, rsc: RscIx, value: Option<&str>) {
        let fencing = self.config.fencing_enabled;
        let device = self[rsc].is(RscFlags::FENCE_DEVICE);
        let flags = match value {
            Some("nothing") => RscFlags::empty(),
            Some("quorum") => RscFlags::NEEDS_QUORUM,
            Some("fencing") => {
                if !fencing {
                    let id = &self[rsc].def.id;
                    let text = format!("Resource {id} requires fencing, but fencing is disabled");
                    self.warn(text);
                }
                RscFlags::NEEDS_FENCING
            }
            Some("unfencing") if device || !fencing => {
                let why = match device {
                    true => "fencing devices cannot require unfencing",
                    false => "fencing is disabled",
                };
                let id = &self[rsc].def.id;
                let text = format!("Resetting \"requires\" for {id} to \"quorum\" because {why}");
                self.warn(text);
                RscFlags::NEEDS_QUORUM
            }
            Some("unfencing") => RscFlags::NEEDS_FENCING | RscFlags::NEEDS_UNFENCING,
            _ => {
                let connection =
                    self.is_primitive(rsc) && self[rsc].is(RscFlags::REMOTE_CONNECTION);
                let default = if device || connection {
                    "quorum"
                } else if self.config.unfencing {
                    "unfencing"
                } else if fencing {
                    "fencing"
                } else if self.config.no_quorum == NoQuorumPolicy::Ignore {
                    "nothing"
                } else {
                    "quorum"
                };
                return self.unpack_requires(rsc, Some(default));
            }
        };
        self[rsc].set(flags);
    }

    /// The role that `target-role` limits a resource to, if any.
    pub(super) fn target_role(&mut self, rsc: RscIx) -> Option<Role> {
        let value = self[rsc].meta.get("target-role")?;
        if eq_ci(value, "started") || eq_ci(value, "default") {
            return None;
        }
        // Invalid values are reported through the settings catalogue.
        let role = Role::parse(value)?;
        if role > Role::Started && !self.is_promotable(rsc) {
            if self.is_bundle(rsc) {
                // The role applies to the resource inside the bundle.
                return None;
            }
            let text = format!(
                "Ignoring 'target-role' for {} because '{value}' only makes sense for promotable \
                 clones",
                self[rsc].def.id
            );
            self.error(text);
            return None;
        }
        (role <= Role::Unpromoted).then_some(role)
    }

    /// Checks a primitive against the capabilities of its agent's class. Like the functions for the other kinds, it
    /// returns whether the resource is valid.
    fn unpack_primitive(&mut self, rsc: RscIx) -> bool {
        let top = self.outermost(rsc);
        let class_supports = capabilities(self[rsc].def.class.as_deref());
        if !class_supports.unique && self[rsc].is(RscFlags::UNIQUE) && self.is_clone(top) {
            let text = format!(
                "Ignoring globally-unique for {} because {} resources can only be anonymous clones",
                self[top].id,
                self[rsc].def.class.as_deref().unwrap_or_default()
            );
            self.warn(text);
            let nodes = self.node_order.len() as i32;
            let clone = &mut self[top].clone;
            clone.is_forced_anonymous = true;
            clone.node_max = 1;
            clone.max = clone.max.min(nodes);
            self.clear_unique(top);
            self.clear_unique(rsc);
        }

        if !class_supports.promotable && self[top].is(RscFlags::PROMOTABLE) {
            let text = format!(
                "Resource {} is of type {} and therefore cannot be used as a promotable clone \
                 resource",
                self[rsc].id,
                self[rsc].def.class.as_deref().unwrap_or_default()
            );
            self.error(text);
            return false;
        }
        true
    }

    fn clear_unique(&mut self, rsc: RscIx) {
        self[rsc].clear(RscFlags::UNIQUE);
        self[rsc].meta.set("globally-unique", "false");
        for child in self[rsc].children.clone() {
            self.clear_unique(child);
        }
    }

    fn unpack_group(&mut self, rsc: RscIx, instance: Option<&str>) -> bool {
        let is_off = |value: Option<&str>| value.and_then(cib_model::parse_bool) == Some(false);
        self[rsc].group_ordered = !is_off(self[rsc].meta.get("ordered"));
        self[rsc].group_colocated = !is_off(self[rsc].meta.get("collocated"));

        for def in &self[rsc].def.clone().children {
            if let Some(member) = self.unpack_resource(def.clone(), Some(rsc), instance) {
                self[rsc].children.push(member);
            }
        }
        !self[rsc].children.is_empty()
    }

    fn unpack_clone(&mut self, rsc: RscIx) -> bool {
        let nodes = self.node_order.len() as i32;
        let resource = &mut self[rsc];
        let number = |value: Option<&str>, default: i32| match value {
            Some(_) => scan_min_int(value, 0),
            None => default,
        };
        if resource.is(RscFlags::PROMOTABLE) {
            // The names with "master" are from earlier versions of Pacemaker.
            let meta = &resource.meta;
            resource.clone.promoted_max =
                number(meta.get("promoted-max").or(meta.get("master-max")), 1);
            resource.clone.promoted_node_max =
                number(meta.get("promoted-node-max").or(meta.get("master-node-max")), 1);
        }
        resource.clone.node_max = number(resource.meta.get("clone-node-max"), 1);
        resource.clone.max = number(resource.meta.get("clone-max"), nodes.max(1));
        resource.clone.ordered = is_true(resource.meta.get("ordered"));

        let has_excess_per_node = !resource.is(RscFlags::UNIQUE) && resource.clone.node_max > 1;
        if has_excess_per_node {
            resource.clone.node_max = 1;
        }

        // The instances inherit these values. Stickiness keeps them from changing places for no reason.
        if !resource.meta.has("resource-stickiness") {
            resource.meta.set("resource-stickiness", "1");
        }
        let unique = if resource.is(RscFlags::UNIQUE) { "true" } else { "false" };
        resource.meta.set("globally-unique", unique);

        if has_excess_per_node {
            let text = format!(
                "Ignoring clone-node-max of {} because a node runs only one instance of a clone that \
                 is not globally unique",
                self[rsc].def.id
            );
            self.error(text);
        }

        let limit = instance_limit(self.node_order.len(), self[rsc].clone.node_max);
        if self[rsc].clone.max > limit {
            let text = format!(
                "Creating at most {limit} instances of {} (clone-max={})",
                self[rsc].id, self[rsc].clone.max
            );
            self.error(text);
            self[rsc].clone.max = limit;
        }

        // A clone without instances still gets one, so that it can be displayed.
        let instances = self[rsc].clone.max.max(1);
        for _ in 0..instances {
            if self[rsc].clone.total >= self[rsc].clone.max.max(1) {
                break;
            }
            if self.create_instance(rsc).is_none() {
                return false;
            }
        }
        true
    }

    /// Adds an instance to a clone. Instances above its limit count as removed.
    pub(super) fn create_instance(&mut self, clone: RscIx) -> Option<RscIx> {
        let (total, max) = (self[clone].clone.total, self[clone].clone.max);
        let def = self[clone].def.children.first()?.clone();
        let child = self.unpack_resource(def, Some(clone), Some(&total.to_string()))?;
        self[clone].clone.total += 1;
        self[clone].children.push(child);

        // Pacemaker overlooks the instance that it is unpacking. The other members of its group then keep their numbers,
        // and a later plan confuses them with those of another instance.
        if self.config.production_mode && self[clone].clone.is_forced_anonymous {
            self.clear_unique(child);
        }

        if total >= max {
            self.set_recursive(child, RscFlags::REMOVED);
        }
        self[child].meta.set("clone-max", &max.to_string());
        Some(child)
    }

    /// Adds the primitives in a resource to the totals that status displays show.
    pub(super) fn count_instances(&mut self, rsc: RscIx) {
        if self.is_bundle(rsc) {
            for replica in self[rsc].bundle.replicas.clone() {
                let parts = [replica.ip, replica.child, Some(replica.container), replica.remote];
                for part in parts.into_iter().flatten() {
                    self.count_instances(part);
                }
            }
        } else if !self[rsc].children.is_empty() {
            for child in self[rsc].children.clone() {
                self.count_instances(child);
            }
        } else if !self[rsc].is(RscFlags::REMOVED) || self[rsc].orig_role > Role::Stopped {
            let disabled = self.is_disabled(rsc);
            let blocked = self[rsc].is(RscFlags::BLOCKED);
            let counts = self.counts.edit();
            counts.instances += 1;
            counts.disabled += u32::from(disabled);
            counts.blocked += u32::from(blocked);
        }
    }
}
