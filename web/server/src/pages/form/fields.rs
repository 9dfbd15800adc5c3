//! The fields of a resource's form, from its agent's metadata and its current configuration.

use std::collections::BTreeMap;

use admin_ops::configure::object;
use admin_ops::configure::resource::find;
use admin_ops::syntax::entry;
use cib_model::{
    AgentMetadata, CLONE_META, FENCE_DEVICE, HIDDEN, META, OptionDef, Role,
    SUPPLIED_FENCE_PARAMETERS, is_secret_name, parse_interval_ms, redaction,
};
use cib_xml::{Doc, Node};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

/// The values of a submitted form, by field name.
pub(super) type Submitted = BTreeMap<String, String>;

/// Parameters that most fence devices need, although agents do not mark them as required.
const COMMON_FOR_DEVICES: [&str; 4] = ["ip", "username", "password", "pcmk_host_list"];
/// The choices for a new resource: on one node, cloned, or promotable.
pub(super) const MODES: [&str; 3] = ["on one node", "on every node", "on every node, one promoted"];

#[derive(Clone)]
pub(super) enum Subject {
    /// A new resource with this agent.
    New(String),
    /// The resource with this id.
    Existing(String),
}

/// An operation that the form offers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Op {
    pub(super) action: &'static str,
    pub(super) is_promoted: bool,
}

impl Op {
    /// The first such operation of a resource. A monitor without an interval is a probe.
    pub(super) fn find(self, resource: Node<'_>) -> Option<Node<'_>> {
        let mut all = resource.children_named("operations").flat_map(Node::children);
        all.find(|op| {
            let recurs = parse_interval_ms(op.attr("interval")) > 0;
            self.matches(op.attr("name"), op.attr("role")) && recurs == (self.action == "monitor")
        })
    }

    fn matches(self, action: Option<&str>, role: Option<&str>) -> bool {
        action == Some(self.action)
            && self.is_promoted == (role.and_then(Role::parse) == Some(Role::Promoted))
    }

    pub(super) fn needs_promotable(self) -> bool {
        self.is_promoted || matches!(self.action, "promote" | "demote")
    }
}

/// The setting that a field changes.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Target {
    /// The name of a new resource, where it runs, or its group.
    #[default]
    General,
    Parameter,
    Meta,
    /// An attribute of an operation.
    Operation(Op, &'static str),
}

impl Target {
    /// The kind of block that holds the value.
    pub(super) fn block(self) -> Option<&'static str> {
        match self {
            Target::Parameter => Some("instance_attributes"),
            Target::Meta => Some("meta_attributes"),
            _ => None,
        }
    }
}

#[derive(Clone, Default)]
pub(super) struct Field {
    pub(super) target: Target,
    pub(super) name: String,
    pub(super) help: String,
    pub(super) default: String,
    pub(super) choices: Vec<String>,
    pub(super) is_required: bool,
    pub(super) is_secret: bool,
    /// Whether the field is shown even while it is empty.
    is_common: bool,
    /// The configured value when the form was loaded; a placeholder for a secret.
    pub(super) was: String,
    /// The configured value when the form was submitted. Somebody else may have changed it since `was`.
    pub(super) present: String,
    pub(super) value: String,
}

impl Field {
    /// The name in the HTML form.
    pub(super) fn key(&self) -> String {
        let prefix = match self.target {
            Target::General => "new",
            Target::Parameter => "param",
            Target::Meta => "meta",
            Target::Operation(..) => "op",
        };
        format!("{prefix}-{}", self.name.replace(' ', "-"))
    }

    /// The choices of a menu, including a configured value that is spelled differently.
    pub(super) fn options(&self) -> Vec<&str> {
        let own =
            Some(&self.value).filter(|value| !value.is_empty() && !self.choices.contains(value));
        self.choices.iter().chain(own).map(String::as_str).collect()
    }

    pub(super) fn is(&self, value: &str) -> bool {
        self.value == value
    }

    /// A value as the preview shows it.
    pub(super) fn shown(&self, value: &str) -> String {
        match value {
            "" => "not set".to_owned(),
            _ if self.is_secret => HIDDEN.to_owned(),
            _ => redaction::value(&self.name, value),
        }
    }

    fn new(target: Target, name: &str, help: &str) -> Field {
        Field {
            target,
            name: name.to_owned(),
            help: help.to_owned(),
            is_secret: is_secret_name(name),
            ..Field::default()
        }
    }

    fn of_option(target: Target, option: &OptionDef) -> Field {
        Field {
            default: option.default.unwrap_or_default().to_owned(),
            choices: choices(option.kind(), option.choices()),
            ..Field::new(target, option.name, option.about)
        }
    }
}

fn choices(kind: &str, values: &[impl ToString]) -> Vec<String> {
    match kind {
        "boolean" => vec!["true".to_owned(), "false".to_owned()],
        _ => values.iter().map(ToString::to_string).collect(),
    }
}

/// Fields under one heading.
pub(super) struct Section<'a> {
    pub(super) title: &'static str,
    pub(super) is_open: bool,
    pub(super) fields: Vec<&'a Field>,
}

#[derive(Clone)]
pub(super) struct ResourceForm {
    pub(super) subject: Subject,
    /// The agent and its summary, or what the form cannot show.
    pub(super) about: String,
    fields: Vec<Field>,
}

impl ResourceForm {
    /// `describe` returns the metadata of an agent.
    pub(super) fn of(
        cib: &Doc,
        subject: Subject,
        describe: impl Fn(&str) -> anyhow::Result<AgentMetadata>,
    ) -> anyhow::Result<ResourceForm> {
        let mut form =
            ResourceForm { subject: subject.clone(), about: String::new(), fields: Vec::new() };
        match &subject {
            Subject::New(agent) => form.prepare_new(&describe(agent)?),
            Subject::Existing(id) => {
                let resource = find(cib, id)?;
                let template =
                    resource.attr("template").and_then(|id| object::find(cib, "template", id).ok());
                let agent = entry::agent(template.unwrap_or(resource));
                match agent.as_deref().map(describe) {
                    Some(Ok(metadata)) => form.add_agent(&metadata),
                    Some(Err(error)) => {
                        form.about = format!("Only the configured parameters are shown: {error:#}")
                    }
                    None => {
                        form.about = format!(
                            "The options of the {}. Each resource in it has its own form.",
                            resource.name()
                        )
                    }
                }
                if matches!(resource.name(), "clone" | "master") {
                    form.add_options(Target::Meta, CLONE_META);
                }
                form.add_options(Target::Meta, META);
                form.add_group(resource);
                form.read(resource);
            }
        }
        Ok(form)
    }

    /// Only a primitive outside of clones and bundles can join or leave a group here.
    fn add_group(&mut self, resource: Node<'_>) {
        let parent = resource.parent().filter(|parent| parent.name() != "resources");
        let is_plain_group = |group: Node<'_>| {
            group.name() == "group"
                && group.parent().is_some_and(|above| above.name() == "resources")
        };
        if resource.name() == "primitive" && parent.is_none_or(is_plain_group) {
            let help = "The resource goes to the end of this group, which is created if necessary. Empty for none.";
            let was = parent.and_then(|group| group.attr("id")).unwrap_or_default().to_owned();
            self.fields.push(Field { was, ..Field::new(Target::General, "group", help) });
        }
    }

    fn add_options(&mut self, target: Target, options: &[OptionDef]) {
        for option in options.iter().filter(|option| option.idle.is_none()) {
            if self.field(target, option.name).is_none() {
                self.fields.push(Field::of_option(target, option));
            }
        }
    }

    fn add_agent(&mut self, metadata: &AgentMetadata) {
        self.about = format!("{}: {}", metadata.agent, metadata.summary);
        let is_device = metadata.agent.starts_with("stonith:");
        for parameter in metadata.parameters.iter().filter(|parameter| !parameter.deprecated) {
            let is_supplied = is_device && SUPPLIED_FENCE_PARAMETERS.contains(&&*parameter.name);
            self.fields.push(Field {
                default: parameter.default.clone().unwrap_or_default(),
                choices: choices(&parameter.r#type, &parameter.values),
                // An existing resource may get the value from a template or a rule.
                is_required: parameter.must_be_set() && !is_supplied && self.is_new(),
                is_common: parameter.required && !is_supplied,
                is_secret: parameter.private || is_secret_name(&parameter.name),
                ..Field::new(Target::Parameter, &parameter.name, parameter.about())
            });
        }
        if is_device {
            self.add_options(Target::Parameter, FENCE_DEVICE);
            self.fields
                .iter_mut()
                .for_each(|field| field.is_common |= COMMON_FOR_DEVICES.contains(&&*field.name));
        }
        let actions = [
            ("monitor", false),
            ("start", false),
            ("stop", false),
            ("monitor", true),
            ("promote", false),
            ("demote", false),
        ];
        let ops = actions.map(|(action, is_promoted)| Op { action, is_promoted });
        for op in ops.into_iter().filter(|op| can_promote(metadata) || !op.needs_promotable()) {
            let role = if op.is_promoted { "promoted " } else { "" };
            for key in ["interval", "timeout"].into_iter().skip(usize::from(op.action != "monitor"))
            {
                let help = match key {
                    _ if op.needs_promotable() => "Only for a promotable resource.",
                    "interval" => "Such as 10s. Without a monitor, failures are not detected.",
                    _ => "",
                };
                self.fields.push(Field::new(
                    Target::Operation(op, key),
                    &format!("{role}{} {key}", op.action),
                    help,
                ));
            }
        }
    }

    /// Adds the fields of a new resource, with the operation times that the agent recommends.
    fn prepare_new(&mut self, metadata: &AgentMetadata) {
        let general = |name, help| Field::new(Target::General, name, help);
        let modes = choices("", &MODES[..if can_promote(metadata) { 3 } else { 2 }]);
        self.fields = vec![
            Field { is_required: true, ..general("name", "Letters, digits, '-', '_' and '.'.") },
            Field {
                is_required: true,
                choices: modes,
                value: MODES[0].to_owned(),
                ..general("runs", "")
            },
            general("group", "Append the resource to this group, which is created if necessary."),
        ];
        self.add_agent(metadata);
        self.add_options(Target::Meta, META);

        // As on the command line, each operation gets the service's own timeout. The two roles need different intervals.
        for field in &mut self.fields {
            if let Target::Operation(op, "interval") = field.target {
                field.value = if op.is_promoted { "9s" } else { "10s" }.to_owned();
            }
        }

        // The scheduler learns of unfencing only from the configuration.
        if metadata.actions.iter().any(|action| action.name == "on" && action.automatic) {
            "unfencing".clone_into(&mut self.entry(Target::Meta, "provides").value);
        }
    }

    /// Takes the current values from a resource. Blocks with a rule are neither shown nor changed.
    fn read(&mut self, resource: Node<'_>) {
        for target in [Target::Parameter, Target::Meta] {
            let blocks = resource.children().filter(|block| Some(block.name()) == target.block());
            for pair in
                blocks.filter(|block| block.child("rule").is_none()).flat_map(Node::children)
            {
                let (Some(name), Some(value)) = (pair.attr("name"), pair.attr("value")) else {
                    continue;
                };
                let field = self.entry(target, name);
                if field.was.is_empty() {
                    field.was = if field.is_secret {
                        HIDDEN.to_owned()
                    } else {
                        redaction::value(name, value)
                    };
                }
            }
        }
        for field in &mut self.fields {
            if let Target::Operation(op, key) = field.target {
                op.find(resource)
                    .and_then(|op| op.attr(key))
                    .unwrap_or_default()
                    .clone_into(&mut field.was);
            }
            field.value.clone_from(&field.was);
        }
    }

    /// Takes the user's input.
    pub(super) fn fill(&mut self, submitted: &Submitted) {
        // Browsers send each line break as CRLF.
        let get = |key: String| submitted.get(&key).map(|value| value.replace("\r\n", "\n"));
        for field in &mut self.fields {
            let Some(value) = get(field.key()) else { continue };
            let was = get(format!("was-{}", field.key())).unwrap_or_default();
            field.present = std::mem::replace(&mut field.was, was);
            let is_verbatim = field.is_secret || value == field.was || value.contains('\n');
            field.value = if is_verbatim { value } else { value.trim().to_owned() };
        }
    }

    fn field(&self, target: Target, name: &str) -> Option<usize> {
        self.fields.iter().position(|field| field.target == target && field.name == name)
    }

    fn entry(&mut self, target: Target, name: &str) -> &mut Field {
        let at = self.field(target, name).unwrap_or_else(|| {
            self.fields.push(Field::new(target, name, ""));
            self.fields.len() - 1
        });
        &mut self.fields[at]
    }

    pub(super) fn general(&self, name: &str) -> &str {
        self.field(Target::General, name).map_or("", |at| &self.fields[at].value)
    }

    pub(super) fn is_new(&self) -> bool {
        matches!(self.subject, Subject::New(_))
    }

    /// Where the form is sent. Its page may have another address, as the result of a slow action does.
    pub(super) fn path(&self) -> String {
        match &self.subject {
            Subject::New(agent) => {
                format!("/new-resource?agent={}", utf8_percent_encode(agent, NON_ALPHANUMERIC))
            }
            Subject::Existing(id) => format!("/resources/{id}/edit"),
        }
    }

    pub(super) fn id(&self) -> &str {
        match &self.subject {
            Subject::New(_) => self.general("name"),
            Subject::Existing(id) => id,
        }
    }

    /// The fields to write.
    pub(super) fn changed(&self) -> Vec<&Field> {
        let is_plain = self.is_new() && self.general("runs") != MODES[2];
        let is_unused = |field: &Field| {
            is_plain && matches!(field.target, Target::Operation(op, _) if op.needs_promotable())
        };
        self.fields.iter().filter(|field| field.value != field.was && !is_unused(field)).collect()
    }

    pub(super) fn sections(&self) -> Vec<Section<'_>> {
        let titles = [
            ("Resource", true),
            ("Parameters", true),
            ("Optional parameters", false),
            ("Operations", true),
            ("Meta-attributes", true),
            ("Optional meta-attributes", false),
        ];
        let mut all = titles.map(|(title, is_open)| Section { title, is_open, fields: Vec::new() });
        for field in &self.fields {
            let is_folded = !field.is_common && field.value.is_empty() && field.was.is_empty();
            let at = match field.target {
                Target::General => 0,
                Target::Parameter => 1 + usize::from(is_folded),
                Target::Operation(..) => 3,
                Target::Meta => 4 + usize::from(is_folded),
            };
            all[at].fields.push(field);
        }
        all.into_iter().filter(|section| !section.fields.is_empty()).collect()
    }
}

fn can_promote(metadata: &AgentMetadata) -> bool {
    metadata.actions.iter().any(|action| action.name == "promote")
}
