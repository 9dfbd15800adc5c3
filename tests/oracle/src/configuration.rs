//! The configuration of a scenario, as XML.

use std::fmt::Write;

use crate::{AGENTS, NODES, PROVIDER, TYPES};

/// The agent and the parameters of a node's fence device.
pub type Device = (&'static str, Vec<(&'static str, String)>);

/// The `<configuration>` that all scenarios start from: three nodes that can be fenced.
pub fn base_configuration(device: impl Fn(&str) -> Device) -> String {
    let (mut nodes, mut devices) = (String::new(), String::new());
    for (number, node) in (1..).zip(NODES) {
        let (agent, mut params) = device(node);
        params.push(("pcmk_host_list", node.to_owned()));
        let params: Vec<_> = params.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let id = format!("fence-{node}");
        let params = set("instance_attributes", &id, &params);
        let _ = write!(nodes, "<node id='{number}' uname='{node}'/>");
        let _ = write!(
            devices,
            "<primitive id='{id}' class='stonith' type='{agent}'>{params}</primitive>"
        );
    }
    // A busy host must not change the order of calls.
    let options = [("dc-deadtime", "4s"), ("load-threshold", "4000%"), ("node-action-limit", "32")];
    let options = set("cluster_property_set", "base", &options);
    format!(
        "<configuration><crm_config>{options}</crm_config><nodes>{nodes}</nodes>\
         <resources>{devices}</resources><constraints/><alerts/></configuration>"
    )
}

/// A `<configuration>` with one section.
pub(crate) fn section(name: &str, xml: &str) -> String {
    format!("<configuration><{name}>{xml}</{name}></configuration>")
}

fn set(element: &str, owner: &str, pairs: &[(&str, &str)]) -> String {
    let mut xml = format!("<{element} id='{owner}-{element}'>");
    for (name, value) in pairs {
        let _ =
            write!(xml, "<nvpair id='{owner}-{element}-{name}' name='{name}' value='{value}'/>");
    }
    xml + &format!("</{element}>")
}

fn pairs<'a>(words: &[&'a str]) -> Option<Vec<(&'a str, &'a str)>> {
    words.iter().map(|word| word.split_once('=')).collect()
}

fn attributes(pairs: &[(&str, &str)]) -> String {
    pairs.iter().map(|(name, value)| format!(" {name}='{value}'")).collect()
}

struct Resource {
    name: String,
    element: &'static str,
    attributes: String,
    /// The resource's XML, excluding its members.
    content: String,
    parent: Option<String>,
}

/// The configuration built from a scenario's declarations.
pub(crate) struct Configuration {
    suffix: String,
    resources: Vec<Resource>,
    /// Resources with location constraints of their own.
    placed: Vec<String>,
    promotable: Vec<String>,
    options: String,
    constraints: String,
    alerts: String,
}

impl Configuration {
    pub(crate) fn new(suffix: &str) -> Configuration {
        let (resources, placed, promotable) = Default::default();
        let (options, constraints, alerts) = Default::default();
        let suffix = suffix.to_owned();
        Configuration { suffix, resources, placed, promotable, options, constraints, alerts }
    }

    /// The id of a resource, or of an instance `NAME:NUMBER`.
    pub(crate) fn id(&self, name: &str) -> String {
        match name.split_once(':') {
            Some((name, number)) => format!("{name}{}:{number}", self.suffix),
            None => format!("{name}{}", self.suffix),
        }
    }

    /// Adds a declaration; `None` if it is invalid.
    pub(crate) fn declare(&mut self, line: &str) -> Option<()> {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            ["primitive", name, ref rest @ ..] => self.resource("primitive", name, rest)?,
            ["group", name, ref rest @ ..] => self.resource("group", name, rest)?,
            ["clone", name, ref rest @ ..] => self.resource("clone", name, rest)?,
            ["order", first, then, ref rest @ ..] => {
                self.constraint("rsc_order", &[("first", first), ("then", then)], rest)?;
            }
            ["colocation", rsc, with, ref rest @ ..] => {
                self.placed.push(rsc.to_owned());
                self.constraint("rsc_colocation", &[("rsc", rsc), ("with-rsc", with)], rest)?;
            }
            ["option", ref rest @ ..] => self.options = self.options(rest)?,
            ["alerts", ref kinds @ ..] => {
                let id = self.id("alert");
                let kinds: String = kinds.iter().map(|kind| format!("<select_{kind}/>")).collect();
                self.alerts = format!(
                    "<alert id='{id}' path='{AGENTS}/alert'><select>{kinds}</select>{}\
                     <recipient id='{id}-to' value='operator'/></alert>",
                    set("instance_attributes", &id, &[("CRM_own", "x")])
                );
            }
            _ => return None,
        }
        Some(())
    }

    fn constraint(&mut self, element: &str, names: &[(&str, &str)], rest: &[&str]) -> Option<()> {
        let id = self.id(&format!("constraint{}", self.constraints.len()));
        let names = names.iter().map(|(role, name)| format!(" {role}='{}'", self.id(name)));
        let (names, rest) = (names.collect::<String>(), attributes(&pairs(rest)?));
        write!(self.constraints, "<{element} id='{id}'{names}{rest}/>").ok()
    }

    /// `words` are members or the agent's type, then lists that begin with `meta`, `param` or `op`.
    fn resource(&mut self, element: &'static str, name: &str, words: &[&str]) -> Option<()> {
        let id = self.id(name);
        let (mut agent, mut content, mut operations) = (TYPES[0].0, String::new(), Vec::new());
        for list in words.chunk_by(|_, next| !["meta", "param", "op"].contains(next)) {
            match *list {
                ["meta", ref rest @ ..] => content += &set("meta_attributes", &id, &pairs(rest)?),
                ["param", ref rest @ ..] => {
                    content += &set("instance_attributes", &id, &pairs(rest)?);
                }
                ["op", action, ref rest @ ..] => operations.push((action, pairs(rest)?)),
                [kind] if element == "primitive" => agent = kind,
                _ => {
                    for member in list {
                        let member = self.resources.iter_mut().find(|r| r.name == *member)?;
                        member.parent = Some(name.to_owned());
                    }
                }
            }
        }
        let mut attributes = String::new();
        if element == "primitive" {
            attributes = format!(" class='ocf' provider='{PROVIDER}' type='{agent}'");
            if operations.iter().all(|(action, _)| *action != "monitor") {
                operations.insert(0, ("monitor", Vec::new()));
            }
            let all = (1..).zip(operations).map(|(nth, (action, with))| op(&id, nth, action, with));
            content += &format!("<operations>{}</operations>", all.collect::<String>());
        }
        if words.contains(&"promotable=true") {
            self.promotable.push(name.to_owned());
        }
        let name = name.to_owned();
        self.resources.push(Resource { name, element, attributes, content, parent: None });
        Some(())
    }

    fn find(&self, name: &str) -> Option<&Resource> {
        self.resources.iter().find(|resource| resource.name == name)
    }

    fn members<'a>(&'a self, parent: Option<&'a str>) -> impl Iterator<Item = &'a Resource> {
        self.resources.iter().filter(move |resource| resource.parent.as_deref() == parent)
    }

    fn element(&self, resource: &Resource) -> String {
        let Resource { name, element, attributes, content, .. } = resource;
        let members: String = self.members(Some(name)).map(|r| self.element(r)).collect();
        format!("<{element} id='{}'{attributes}>{content}{members}</{element}>", self.id(name))
    }

    /// The whole configuration. Resources prefer the first node, then the second. So does the promoted
    /// role, unless the agent sets the scores.
    pub(crate) fn xml(&self) -> String {
        let resources: String = self.members(None).map(|r| self.element(r)).collect();
        let (mut constraints, mut nodes) = (self.constraints.clone(), String::new());
        for (node, score) in NODES.into_iter().zip([30, 20, 10]) {
            // Otherwise the placement of unique instances would depend on where the fence devices run.
            let is_unique = |r: &Resource| r.element != "clone" || r.content.contains("-unique'");
            let free = |r: &&Resource| is_unique(r) && !self.placed.contains(&r.name);
            for id in self.members(None).filter(free).map(|resource| self.id(&resource.name)) {
                let _ = write!(
                    constraints,
                    "<rsc_location id='{id}-{node}' rsc='{id}' node='{node}' score='{score}'/>"
                );
            }
            let promoted = self.promotable.iter().flat_map(|clone| self.members(Some(clone)));
            let scores = promoted.filter(|resource| !resource.content.contains("'scores'"));
            let scores: Vec<String> =
                scores.map(|r| format!("master-{}={score}", r.name)).collect();
            if !scores.is_empty() {
                nodes.extend(self.node(node, &scores.iter().map(|s| &**s).collect::<Vec<_>>()));
            }
        }
        format!(
            "<configuration><crm_config>{}</crm_config><nodes>{nodes}</nodes><resources>{resources}\
             </resources><constraints>{constraints}</constraints><alerts>{}</alerts></configuration>",
            self.options, self.alerts
        )
    }

    /// An XPath expression for a resource and its constraints.
    pub(crate) fn references(&self, name: &str) -> Option<String> {
        let (element, id) = (self.find(name)?.element, self.id(name));
        let names = ["rsc", "with-rsc", "first", "then"].map(|role| format!("@{role}='{id}'"));
        Some(format!(
            "//resources//{element}[@id='{id}'] | //constraints/*[{}]",
            names.join(" or ")
        ))
    }

    /// Wraps `xml` in the resource's element and its ancestors.
    fn within(&self, name: &str, xml: &str) -> Option<String> {
        let Resource { element, parent, .. } = self.find(name)?;
        let xml = format!("<{element} id='{}'>{xml}</{element}>", self.id(name));
        parent.as_ref().map_or(Some(xml.clone()), |parent| self.within(parent, &xml))
    }

    /// A resource with new parameters or meta-attributes.
    pub(crate) fn change(&self, name: &str, element: &str, words: &[&str]) -> Option<String> {
        self.within(name, &set(element, &self.id(name), &pairs(words)?))
    }

    /// A resource with new attributes of its `nth` operation.
    pub(crate) fn change_operation(&self, name: &str, nth: &str, words: &[&str]) -> Option<String> {
        let (id, attributes) = (self.id(name), attributes(&pairs(words)?));
        self.within(name, &format!("<operations><op id='{id}-op{nth}'{attributes}/></operations>"))
    }

    pub(crate) fn options(&self, words: &[&str]) -> Option<String> {
        Some(set("cluster_property_set", &self.id("options"), &pairs(words)?))
    }

    /// A node with attributes.
    pub(crate) fn node(&self, name: &str, words: &[&str]) -> Option<String> {
        let number = NODES.iter().position(|node| *node == name)? + 1;
        let pairs = pairs(words)?;
        let full =
            |name: &&str| if name.starts_with("master-") { self.id(name) } else { (*name).into() };
        let names: Vec<String> = pairs.iter().map(|(name, _)| full(name)).collect();
        let pairs: Vec<_> = names.iter().zip(pairs).map(|(name, pair)| (&**name, pair.1)).collect();
        let set = set("instance_attributes", &self.id(name), &pairs);
        Some(format!("<node id='{number}' uname='{name}'>{set}</node>"))
    }
}

/// An `<op>`. The default monitor interval is one second.
fn op(owner: &str, nth: u32, action: &str, mut pairs: Vec<(&str, &str)>) -> String {
    let id = format!("{owner}-op{nth}");
    if pairs.iter().all(|(name, _)| *name != "interval") {
        pairs.push(("interval", if action == "monitor" { "1s" } else { "0" }));
    }
    let level: Vec<_> = pairs.extract_if(.., |(name, _)| *name == "OCF_CHECK_LEVEL").collect();
    let level =
        if level.is_empty() { String::new() } else { set("instance_attributes", &id, &level) };
    format!("<op id='{id}' name='{action}'{}>{level}</op>", attributes(&pairs))
}
