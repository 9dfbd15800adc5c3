//! `x-systole`: the settings that Compose has no words for. A mistake in them is an error, because each decides
//! where a service runs or where its data is.

use anyhow::{Context, bail, ensure};

use super::health::seconds;
use crate::document::yaml::{Line, YamlNode};
use crate::model::extension::{Address, Home, OfService, OfVolume, Replicated};
use crate::model::project::Project;

const KEY: &str = "x-systole";
const OF_SERVICE: [&str; 9] = [
    "address",
    "depends_on",
    "interface",
    "nodes",
    "job",
    "start_timeout",
    "drain_period",
    "health_port",
    "health_path",
];
const OF_VOLUME: [&str; 7] =
    ["replicated", "group", "storage", "shared", "node", "per_node", "path"];

/// The settings of one `x-systole`.
struct Settings<'a>(Option<&'a YamlNode>);

impl<'a> Settings<'a> {
    fn of(owner: &'a YamlNode, known: &[&str]) -> anyhow::Result<Settings<'a>> {
        // Other extensions are ignored, as in Compose.
        let is_typo = |key: &str| {
            key != KEY && key.starts_with("x-") && strsim::damerau_levenshtein(key, KEY) <= 2
        };
        if let Some((key, part)) = owner.entries().iter().find(|(key, _)| is_typo(key)) {
            bail!("line {}: {key} would be ignored; write {KEY}", part.line);
        }

        let Some(part) = owner.get(KEY) else { return Ok(Settings(None)) };
        ensure!(part.is_map() || part.is_null(), "line {}: {KEY} must be a map", part.line);

        for (key, value) in part.entries() {
            ensure!(
                known.contains(&key.as_str()),
                "line {}: {KEY} has no setting {key} here; the settings are {}",
                value.line,
                known.join(", ")
            );
        }
        Ok(Settings(Some(part)))
    }

    fn parsed<T>(
        &self,
        key: &str,
        example: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> anyhow::Result<Option<T>> {
        let Some(part) = self.0.and_then(|all| all.get(key)) else { return Ok(None) };
        let value = part.text().filter(|text| !text.is_empty()).and_then(parse);
        let problem = || {
            format!("line {}: {KEY}.{key} is not valid; use a value such as {example}", part.line)
        };
        value.with_context(problem).map(Some)
    }

    fn text(&self, key: &str, example: &str) -> anyhow::Result<Option<String>> {
        self.parsed(key, example, |text| Some(text.to_owned()))
    }

    fn flag(&self, key: &str) -> anyhow::Result<bool> {
        Ok(self.parsed(key, "true", cib_model::parse_bool)?.unwrap_or(false))
    }

    fn nodes(&self, project: &Project<'_>, key: &str) -> anyhow::Result<Vec<String>> {
        let items = self.0.and_then(|all| all.get(key)).map(YamlNode::items).unwrap_or_default();
        let mut nodes = Vec::new();
        for item in items {
            let node = item
                .text()
                .with_context(|| format!("line {}: {KEY}.{key} must name nodes", item.line))?;
            ensure_node(project, &item.line, node)?;
            nodes.push(node.to_owned());
        }
        Ok(nodes)
    }

    fn resources(&self) -> anyhow::Result<Vec<String>> {
        let items = self.0.and_then(|all| all.get("depends_on")).map(YamlNode::items);
        let id = |item: &YamlNode| {
            let id = item.text().filter(|id| crm_procedures::edit::xml_id(id) == *id);
            let problem =
                || format!("line {}: {KEY}.depends_on must list ids of resources", item.line);
            id.map(str::to_owned).with_context(problem)
        };
        items.unwrap_or_default().iter().map(id).collect()
    }
}

pub(crate) fn ensure_node(project: &Project<'_>, line: &Line, node: &str) -> anyhow::Result<()> {
    let is_remote = cib_model::section(project.cluster.cib.root(), "resources")
        .is_some_and(|all| all.find_id(node).is_some());
    let mut listed = cib_model::node_names(project.cluster.cib.root());
    ensure!(
        project.cluster.nodes.is_empty()
            || is_remote
            || project.cluster.nodes.iter().any(|known| known == node)
            || listed.any(|(_, known)| known == node),
        "line {line}: the node {node} does not exist; the cluster nodes are {}",
        project.cluster.nodes.join(", ")
    );
    Ok(())
}

pub(crate) fn of_service(project: &Project<'_>, service: &YamlNode) -> anyhow::Result<OfService> {
    let settings = Settings::of(service, &OF_SERVICE)?;
    let line = &settings.0.unwrap_or(service).line;

    let interface = settings.text("interface", "eth0")?;
    let address = settings.parsed("address", "10.0.0.100 or 10.0.0.100/24", |text| {
        let (ip, prefix) =
            text.split_once('/').map_or((text, None), |(ip, prefix)| (ip, Some(prefix)));
        let prefix = prefix.map(str::parse).transpose().ok()?;
        Some(Address { ip: ip.parse().ok()?, prefix, interface: interface.clone() })
    })?;
    ensure!(
        interface.is_none() || address.is_some(),
        "line {line}: {KEY}.interface needs {KEY}.address"
    );

    Ok(OfService {
        address,
        nodes: settings.nodes(project, "nodes")?,
        resources: settings.resources()?,
        is_job: settings.flag("job")?,
        start_timeout_s: settings
            .parsed("start_timeout", "10m", |text| seconds(text).filter(|seconds| *seconds > 0))?,
        drain_period_s: settings.parsed("drain_period", "5s", seconds)?,
        health_port: settings
            .parsed("health_port", "80", |text| text.parse().ok().filter(|port| *port > 0))?,
        health_path: settings.text("health_path", "/health")?,
    })
}

/// `volume` is a top-level volume, or a mount in the long syntax.
pub(crate) fn of_volume(project: &Project<'_>, volume: &YamlNode) -> anyhow::Result<OfVolume> {
    let settings = Settings::of(volume, &OF_VOLUME)?;
    let line = &settings.0.unwrap_or(volume).line;

    let mut homes: Vec<Home> =
        settings.nodes(project, "node")?.into_iter().map(Home::Node).collect();
    homes.extend(settings.text("storage", "the id of a Filesystem resource")?.map(Home::Storage));
    homes.extend(settings.flag("shared")?.then_some(Home::Shared));
    homes.extend(settings.flag("per_node")?.then_some(Home::PerNode));

    let group = settings.text("group", "the name of an LVM volume group")?;
    match settings.parsed("replicated", "20G", |text| volume_workload::size::parse(text).ok())? {
        Some(bytes) => homes.push(Home::Replicated(Replicated { bytes, group, named: None })),
        None => ensure!(group.is_none(), "line {line}: {KEY}.group needs {KEY}.replicated"),
    }
    if homes.len() > 1 {
        bail!(
            "line {line}: data can be in one place only; choose among replicated, storage, shared, node and per_node"
        );
    }

    let path = settings
        .parsed("path", "/mnt/data/db", |text| text.starts_with('/').then(|| text.to_owned()))?;
    Ok(OfVolume { home: homes.pop(), path })
}
