//! `cts-exec-helper`: makes one call to a stand-alone executor, and waits for one event. Used by test suites
//! for Pacemaker's executor.

use std::process;
use std::time::Duration;

use admin_base::agents;
use admin_base::error::ToolError;
use admin_base::exit;
use crm_api::alone::{Agent, Answer, Call, Command, Event, EventKind, Status};
use crm_api::{Request, Response};
use crm_ipc::{Client, EXECUTOR, Error};

use crate::args::{Opt, ParsedArgs, flag, value};
use crate::common::failure;
use crate::output::Out;
use crate::show::Cluster;

pub(crate) const OPTIONS: &[Opt] = &[
    value(
        "call",
        'c',
        "register_rsc, unregister_rsc, get_rsc_info, exec, cancel, metadata, list_agents or \
         list_ocf_providers",
    ),
    value("resource", 'r', "Resource id"),
    value("class", 'C', "Agent class"),
    value("provider", 'P', "Agent provider"),
    value("type", 'T', "Agent name"),
    value("action", 'a', "Action to execute"),
    value("interval", 'i', "Interval of the action (default: run once)"),
    value("start-delay", 's', "Delay before the action, in milliseconds"),
    value("timeout", 't', "Timeout for one execution or an event, in milliseconds"),
    value("param-key", 'k', "Parameter name"),
    value("param-value", 'v', "Value of the preceding parameter"),
    flag("no-wait", 'w', "Do not wait for the result"),
    flag("notify-caller", 'n', "Do not report the results to other clients"),
    flag("notify-changes", 'o', "Report the result of a recurring operation only if it changes"),
    value("listen", 'l', "Wait for this event"),
    value("api-call", ' ', "").alias("call"),
    value("rsc-id", ' ', "").alias("resource"),
    value("param-val", ' ', "").alias("param-value"),
    flag("notify-orig", ' ', "").alias("notify-caller"),
    flag("is-running", 'R', ""),
    value("cancel-call-id", 'x', "").idle("an operation is cancelled by its action and interval"),
    flag("quiet", 'Q', ""),
    flag("tls", 'S', "").idle("the executor is local"),
];

/// Default timeout.
const DEFAULT_TIMEOUT_MS: u64 = 30_000;

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    let call = if given.has("is-running") { Some("exec") } else { given.get("call") };
    match call {
        Some("metadata") => {
            let text = agent(given)?.any_metadata();
            let text = text.map_err(failure)?;
            out.print(&text);
            return Ok(());
        }
        Some("list_agents") => {
            let classes =
                given.get("class").map_or(vec!["ocf", "lsb", "systemd", "stonith"], |c| vec![c]);
            let all = classes.into_iter().filter_map(agents::of).flatten();
            all.for_each(|agent| out.line(&agent.name));
            return Ok(());
        }
        Some("list_ocf_providers") => {
            let has = |provider: &String| {
                let has = |name: &str| agents::ocf(provider).iter().any(|known| known == name);
                given.get("type").is_none_or(has)
            };
            agents::providers().iter().filter(|p| has(p)).for_each(|p| out.line(p));
            return Ok(());
        }
        _ => {}
    }
    let timeout_ms = number(given, "timeout")?.unwrap_or(DEFAULT_TIMEOUT_MS);
    limit(timeout_ms);
    // Subscribe before the call, so that no event is missed.
    let mut events = connect()?;
    ask(&mut events, Command::Listen { client: process::id() })?;
    let mut awaited = given.get("listen").map(str::to_owned);
    if let Some(call) = call {
        let command = command(call, given, timeout_ms)?;
        if let Response::Alone(Answer::Agent(agent)) = ask(&mut connect()?, command)? {
            let id = given.get("resource").unwrap_or_default();
            let Agent { class, provider, name } = agent;
            let provider = provider.unwrap_or_else(|| "none".to_owned());
            out.line(&format!("RSC_INFO: id:{id} class:{class} provider:{provider} type:{name}"));
        }
        if awaited.is_none() && call == "exec" {
            let action =
                if given.has("is-running") { Some("monitor") } else { given.get("action") };
            awaited = Some(text(&Event {
                resource: given.get("resource").unwrap_or_default().to_owned(),
                kind: EventKind::Executed {
                    action: action.unwrap_or_default().to_owned(),
                    interval_ms: 0,
                    code: exit::OK,
                    status: Status::Done,
                },
            }));
        }
    }
    let Some(awaited) = awaited.filter(|_| !given.has("no-wait")) else { return Ok(()) };
    loop {
        if let Response::Alone(Answer::Event(event)) = events.receive().map_err(refusal)? {
            let text = text(&event);
            if out.verbose > 0 {
                out.line(&text);
            }
            if text.eq_ignore_ascii_case(&awaited) {
                return Ok(());
            }
        }
    }
}

fn command(call: &str, given: &ParsedArgs, timeout_ms: u64) -> Result<Command, ToolError> {
    let needed = |name: &str| {
        let missing = || failure(format!("--{name} is required for {call}"));
        given.get(name).map(str::to_owned).ok_or_else(missing)
    };
    let id = needed("resource")?;
    let interval_ms = u64::from(cib_model::parse_interval_ms(given.get("interval")));
    Ok(match call {
        "register_rsc" => {
            let agents::Agent { class, provider, name } = agent(given)?;
            Command::AddResource { id, agent: Agent { class, provider, name } }
        }
        "unregister_rsc" => Command::RemoveResource { id },
        "get_rsc_info" => Command::GetResource { id },
        "cancel" => Command::Cancel { resource: id, action: needed("action")?, interval_ms },
        "exec" => {
            let names = given.all("param-key").into_iter().map(str::to_owned);
            let values = given.all("param-value").into_iter().map(str::to_owned);
            let probes = given.has("is-running");
            let params = match probes && !given.has("param-key") {
                true => configured_params(&id)?.into_iter().collect(),
                false => names.zip(values).collect(),
            };
            Command::Execute(Box::new(Call {
                resource: id,
                action: if probes { "monitor".to_owned() } else { needed("action")? },
                interval_ms: if probes { 0 } else { interval_ms },
                timeout_ms,
                start_delay_ms: number(given, "start-delay")?.unwrap_or(0),
                params,
                only: (probes || given.has("notify-caller")).then(process::id),
                changes: given.has("notify-changes"),
            }))
        }
        _ => return Err(failure(format!("unknown call '{call}'"))),
    })
}

fn configured_params(id: &str) -> Result<Vec<(String, String)>, ToolError> {
    let cluster = Cluster::load(admin_base::connect::connect()?.as_mut())?;
    let unknown = || ToolError::new(exit::INVALID_PARAM, format!("Resource '{id}' not found"));
    Ok(crate::crm_resource::agent_params(&cluster, cluster.find(id).ok_or_else(unknown)?, None))
}

fn agent(given: &ParsedArgs) -> Result<agents::Agent, ToolError> {
    let class = given.get("class").ok_or_else(|| failure("--class is required"))?.to_owned();
    let name = given.get("type").ok_or_else(|| failure("--type is required"))?.to_owned();
    let provider = given.get("provider").filter(|_| class == "ocf").map(str::to_owned);
    if class == "ocf" && provider.is_none() {
        return Err(failure("--provider is required for class ocf"));
    }
    Ok(agents::Agent { class, provider, name })
}

fn number(given: &ParsedArgs, name: &str) -> Result<Option<u64>, ToolError> {
    let parse = |text: &str| {
        let wrong = |_| failure(format!("--{name}={text} is not a number"));
        text.trim().parse().map_err(wrong)
    };
    given.get(name).map(parse).transpose()
}

fn connect() -> Result<Client, ToolError> {
    let none = || failure("no standalone executor is running on this host");
    Client::connect_to_standalone(EXECUTOR).ok_or_else(none)
}

fn ask(client: &mut Client, command: Command) -> Result<Response, ToolError> {
    client.ask(&Request::Alone(command)).map_err(refusal)
}

fn refusal(error: Error) -> ToolError {
    failure(error.to_string())
}

/// Exits this program on timeout.
fn limit(ms: u64) {
    std::thread::spawn(move || {
        std::thread::sleep(Duration::from_millis(ms));
        errln!("the event did not occur within {ms} ms");
        process::exit(exit::TIMEOUT);
    });
}

/// Formats an event as the test suites expect.
fn text(event: &Event) -> String {
    let (kind, action, code, status) = match &event.kind {
        EventKind::Added => ("register", "none", exit::OK, Status::Done),
        EventKind::Removed => ("unregister", "none", exit::OK, Status::Done),
        EventKind::Executed { action, code, status, .. } => {
            ("exec_complete", action.as_str(), *code, *status)
        }
    };
    let status = match status {
        Status::Done => "Done",
        Status::Cancelled => "Cancelled",
        Status::TimedOut => "Timed out",
        Status::Error | Status::CouldNotAsk(_) => "error",
        Status::NotInstalled => "Not installed",
    };
    format!(
        "NEW_EVENT event_type:{kind} rsc_id:{} action:{action} rc:{} op_status:{status}",
        event.resource,
        exit::exit_text(code)
    )
}
