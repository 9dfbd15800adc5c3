//! Actions and parameters of operations that the agent does not have.

use std::collections::BTreeMap;

use cib_model::{AgentMetadata, ResourceDef, compare_versions};

use super::Mistakes;
use super::operations::stray_parameters;
use super::resources::Resources;
use crate::agents::Agent;
use crate::checks::{Agents, hint};

pub(super) fn check(resources: &Resources<'_>, agents: &dyn Agents, found: &mut Mistakes) {
    // Each query starts a process.
    let mut described: BTreeMap<Agent, Option<AgentMetadata>> = BTreeMap::new();

    for resource in resources.primitives() {
        let def = resource.def;
        // In a promotable group, only some members need to support promotion.
        let is_alone = resource.top.children.iter().any(|child| child.id == def.id);
        let is_promoted = resource.is_promotable && is_alone;
        let has_strays = def.ops.iter().any(|op| stray_parameters(op).next().is_some());
        if !is_promoted && !has_strays {
            continue;
        }
        let Some(agent) = agent_of(def) else { continue };

        let describe = |agent: &Agent| AgentMetadata::parse(&agents.metadata(agent)?).ok();
        let Some(metadata) = described.entry(agent.clone()).or_insert_with_key(describe) else {
            continue;
        };
        if is_promoted {
            promotion(def, &agent, metadata, found);
        }
        parameters(def, &agent, metadata, found);
    }
}

fn agent_of(def: &ResourceDef) -> Option<Agent> {
    Some(Agent {
        class: def.class.as_deref()?.to_owned(),
        provider: def.provider.as_deref().map(str::to_owned),
        name: def.agent.as_deref()?.to_owned(),
    })
}

fn promotion(def: &ResourceDef, agent: &Agent, metadata: &AgentMetadata, found: &mut Mistakes) {
    let actions = &metadata.actions;
    if actions.is_empty() || actions.iter().any(|action| action.name == "promote") {
        return;
    }

    let text =
        format!("resource {}: {agent} does not list the action promote; use a plain clone", def.id);
    // Only from this version on does the standard require an agent to list all of its actions.
    if compare_versions(&metadata.api_version, "1.1").is_ge() {
        found.impossible.push(text);
    } else {
        found.doubtful.push(text);
    }
}

fn parameters(def: &ResourceDef, agent: &Agent, metadata: &AgentMetadata, found: &mut Mistakes) {
    if metadata.parameters.is_empty() {
        return;
    }
    for op in &def.ops {
        for name in stray_parameters(op).filter(|name| metadata.parameter(name).is_none()) {
            let known = metadata.parameters.iter().map(|parameter| parameter.name.as_str());
            found.impossible.push(format!(
                "resource {}: '{name}' is neither an option of the operation {} nor a parameter of \
                 {agent}{}",
                def.id,
                op.name,
                hint(name, known.chain(["OCF_CHECK_LEVEL"]))
            ));
        }
    }
}
