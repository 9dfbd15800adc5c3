//! Runs an agent on this machine, without the cluster: `--validate` and `--force-*`.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::time::Duration;

use admin_base::agents::Agent;
use admin_base::child;
use admin_base::dates::Date;
use admin_base::error::ToolError;
use admin_base::exit;
use cib_model::ResourceKind;
use common_text::{escaped, shortened};
use crm_executor::Status;
use crm_executor::environment::EXIT_REASON_PREFIX;

use super::{CommandContext, agent_name, usage};
use crate::args::ParsedArgs;
use crate::output::{Element, Out};
use crate::show::Cluster;

/// An agent invocation.
struct Call {
    /// The resource, if it is a configured one.
    resource: Option<String>,
    agent: Agent,
    node: String,
    params: Vec<(String, String)>,
    /// Parameters given instead of the configured ones.
    overrides: Vec<(String, String)>,
    /// The value of `OCF_CHECK_LEVEL`.
    check_level: Option<u32>,
    timeout: Duration,
}

/// The agent's action for a command.
fn action(command: &str) -> &str {
    match command {
        "validate" => "validate-all",
        "force-check" => "monitor",
        other => other.strip_prefix("force-").unwrap_or(other),
    }
}

/// The primitive whose agent is to run.
fn target(command: &str, work: &CommandContext<'_>) -> Result<usize, ToolError> {
    let cluster = &work.cluster;
    let mut at = work.instance_here()?;
    let rsc = cluster.rsc(at);
    if rsc.def.kind == ResourceKind::Clone {
        let changes_role = matches!(command, "force-start" | "force-promote" | "force-demote");
        if changes_role && rsc.partly_active && !work.force {
            let text = format!(
                "It is not safe to {command} {} here: the cluster reports it as active. Set \
                 target-role=Stopped first, or use --force",
                rsc.id
            );
            return Err(ToolError::new(exit::UNSAFE, text));
        }
        at = work.here(&rsc.children).or(rsc.children.first().copied()).unwrap_or(at);
    }
    let is_bundled = cluster.rsc(cluster.top(at, true)).def.kind == ResourceKind::Bundle;
    let why = match cluster.rsc(at).def.kind {
        _ if is_bundled => "is or belongs to a bundle",
        ResourceKind::Primitive => return Ok(at),
        _ => "is not a primitive; specify a resource inside it",
    };
    let text = format!("--{command} is not supported for {}, which {why}", work.name);
    Err(ToolError::new(exit::UNIMPLEMENTED, text))
}

fn timeout(text: Option<&str>) -> Duration {
    Duration::from_millis(cib_model::timeout_ms(text).unsigned_abs().into())
}

/// The option's value, unless that is the first override: `--validate name=value`.
fn check_level(command: &str, given: &ParsedArgs) -> Result<Option<u32>, ToolError> {
    let Some(text) = given.get(command).filter(|text| !text.contains('=')) else { return Ok(None) };
    let level = text.parse().map(Some);
    level.or_else(|_| usage(&format!("Invalid check level '{text}': specify a number such as 10")))
}

fn overrides(command: &str, given: &ParsedArgs) -> Result<Vec<(String, String)>, ToolError> {
    let first = given.get(command).filter(|text| text.contains('='));
    pairs(first.into_iter().chain(given.rest.iter().map(String::as_str)))
}

/// A resource's parameters and meta-attributes, named as its agent receives them.
pub(crate) fn agent_params(
    cluster: &Cluster,
    ix: usize,
    node: Option<&str>,
) -> Vec<(String, String)> {
    let (rsc, now) = (cluster.rsc(ix), Date::now().time());
    let params = crm_scheduler::overview::parameters(cluster.model.clone(), now, &rsc.id, node);
    let params = params.iter().map(|(name, value)| (name.to_string(), value.to_string()));
    let meta = rsc.meta.iter();
    let meta = meta.map(|(n, v)| (format!("CRM_meta_{}", n.replace('-', "_")), v.to_string()));
    params.chain(meta).collect()
}

/// Runs the agent of a configured resource.
pub(super) fn configured(
    command: &str,
    work: &CommandContext<'_>,
    out: &mut Out,
) -> Result<(), ToolError> {
    let at = target(command, work)?;
    let rsc = work.cluster.rsc(at);
    let node = work.node_name().unwrap_or_else(admin_base::nvattrs::local_node);
    let in_effect = work.cluster.model.timeout(&rsc.def, action(command), 0).duration();
    let text = |value: &Option<cib_model::Str>| value.as_ref().map(|v| v.to_string());
    let call = Call {
        resource: Some(agent_name(rsc).to_owned()),
        agent: Agent {
            class: text(&rsc.def.class).unwrap_or_default(),
            provider: text(&rsc.def.provider),
            name: text(&rsc.def.agent).unwrap_or_default(),
        },
        params: agent_params(&work.cluster, at, Some(&node)),
        node,
        overrides: overrides(command, work.given)?,
        check_level: check_level(command, work.given)?,
        timeout: work.given.get("timeout").map_or(in_effect, |text| timeout(Some(text))),
    };
    call.run(command, out)
}

/// Runs an agent that the command line describes.
pub(super) fn given(command: &str, given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    let class = given.get("class").unwrap_or("ocf").to_string();
    let Some(kind) = given.get("agent") else { return usage("--agent is required with --class") };
    let provider = given.get("provider").map(str::to_string);
    if class == "ocf" && provider.is_none() {
        return usage("--provider is required with class ocf");
    }
    let call = Call {
        resource: None,
        agent: Agent { class, provider, name: kind.to_string() },
        node: admin_base::nvattrs::local_node(),
        params: pairs(given.all("option").into_iter())?,
        overrides: overrides(command, given)?,
        check_level: check_level(command, given)?,
        timeout: timeout(given.get("timeout")),
    };
    call.run(command, out)
}

fn pairs<'a>(texts: impl Iterator<Item = &'a str>) -> Result<Vec<(String, String)>, ToolError> {
    let pair = |text: &str| match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_string(), value.to_string())),
        _ => usage(&format!("Error parsing '{text}' as a name=value pair")),
    };
    texts.map(pair).collect()
}

impl Call {
    fn run(&self, command: &str, out: &mut Out) -> Result<(), ToolError> {
        let action = action(command);
        let name = self.resource.as_deref().unwrap_or("test");
        // A later value replaces an earlier one of the same name.
        let defaults = [
            ("CRM_meta_on_node", self.node.clone()),
            ("CRM_meta_timeout", self.timeout.as_millis().to_string()),
            ("crm_feature_set", cib_model::FEATURE_SET.to_owned()),
        ];
        let mut params = defaults.map(|(name, value)| (name.to_owned(), value)).to_vec();
        params.extend(self.params.iter().chain(&self.overrides).cloned());
        let params = admin_base::secrets::fill_in(name, params)?;
        let mut agent = self.agent.command(action, name, &params).ok_or_else(|| {
            let text = format!(
                "--{command} is not supported for {}:{}",
                self.agent.class, self.agent.name
            );
            ToolError::new(exit::UNIMPLEMENTED, text)
        })?;
        agent
            .process_group(0)
            .env("HA_debug", if out.verbose > 0 { "1" } else { "0" })
            .env("LC_ALL", "C")
            .envs(self.check_level.map(|level| ("OCF_CHECK_LEVEL", level.to_string())))
            .envs((out.verbose > 1).then_some(("OCF_TRACE_RA", "1")));
        // Without this, the agents' shell library only writes its messages to a terminal.
        if admin_base::cib::env("OCF_TRACE_FILE").is_none() {
            agent.env("OCF_TRACE_FILE", "/dev/stderr");
        }
        out.flush();
        let (code, execution, stdout, stderr) = match child::run(&mut agent, "", Some(self.timeout))
        {
            Ok(child::ChildOutput { status: Some(status), stdout, stderr }) => {
                let code = self.agent.ocf_code(action, status.code().unwrap_or(exit::ERROR));
                (code, Status::Done, stdout, stderr)
            }
            Ok(done) => (exit::ERROR, Status::TimedOut, done.stdout, done.stderr),
            Err(e) => {
                let stderr = format!("{}: {e}\n", Path::new(agent.get_program()).display());
                (exit::NOT_INSTALLED, Status::NotInstalled, String::new(), stderr)
            }
        };
        self.report(command, (code, execution), (&stdout, &stderr), out);
        if code == 0 { Ok(()) } else { Err(ToolError::silent(code)) }
    }

    fn report(
        &self,
        command: &str,
        (code, execution): (i32, Status),
        (stdout, stderr): (&str, &str),
        out: &mut Out,
    ) {
        let agent = &self.agent;
        let text = exit::exit_text(code);
        let execution_text = crate::show::status_text(Some(execution.number()));
        let (stdout, stderr) = (&*escaped(stdout), &*escaped(stderr));
        let mut last_first = stderr.lines().rev();
        let reason = last_first.find_map(|l| l.split_once(EXIT_REASON_PREFIX));
        let reason = reason.map(|(_, reason)| shortened(reason.trim(), cib_model::EXIT_REASON_MAX));
        let reason = reason.as_deref();
        let about = self.resource.as_ref().map_or(String::new(), |r| format!(" for {r}"));
        let why = reason.map_or(String::new(), |r| format!(": {r}"));
        if out.verbose > 0 {
            for (name, value) in &self.overrides {
                let of = self.resource.as_deref().unwrap_or("test");
                out.line(&format!(
                    "Overriding the cluster configuration for '{of}' with '{name}' = '{value}'"
                ));
            }
        }
        out.line(&match execution {
            Status::Done => {
                format!("Operation {command}{about} ({agent}) returned {code} ({text}{why})")
            }
            _ => format!(
                "Operation {command}{about} ({agent}) could not be executed ({execution_text}{why})"
            ),
        });
        let shown = out.verbose > 0 || (code != 0 && command != "validate");
        if shown {
            out.print(stdout);
            out.print(stderr);
        }
        let mut xml = Element::new("resource-agent-action")
            .attr("action", command)
            .attr("class", &agent.class)
            .attr("type", &agent.name)
            .maybe("rsc", self.resource.as_ref())
            .maybe("provider", agent.provider.as_ref());
        let mut overrides = Element::new("overrides");
        for (name, value) in &self.overrides {
            let element = Element::new("override").maybe("rsc", self.resource.as_ref());
            overrides.push(element.attr("name", name).attr("value", value));
        }
        xml.push(overrides);
        xml.push(
            Element::new("agent-status")
                .attr("code", code)
                .attr("message", text)
                .maybe("exit_reason", reason)
                .attr("execution_code", execution.number())
                .attr("execution_message", execution_text),
        );
        if !stdout.is_empty() || !stderr.is_empty() {
            xml.push(Element::command(code, stdout, stderr));
        }
        out.xml(xml);
    }
}
