//! `crm_mon`: shows the state of the cluster, once or repeatedly.
//!
//! This module selects the sections and the mode from the options. [`crate::show`] renders the state.

mod background;
mod notify;
mod problems;

use admin_base::cib::{Cib, FileCib, user};
use admin_base::connect::connect;
use admin_base::error::ToolError;
use admin_base::exit;
use admin_base::live::ask;
use crm_api::{Request, Response};
use crm_fencer::Ready;
use notify::Notify;

use crate::args::{Opt, ParsedArgs, Value, flag, opt, value};
use crate::common::{cib_error, usage};
use crate::output::{Format, Out};
use crate::show::{Cluster, Fencing, Report, Section, Show};

pub(crate) const OPTIONS: &[Opt] = &[
    flag("one-shot", '1', "Show the state once and exit"),
    value("interval", 'i', "Time between updates"),
    value("include", 'I', "Sections to show in addition to the defaults"),
    value("exclude", 'U', "Sections to hide"),
    value("node", ' ', "Show only this node, or nodes with this tag"),
    value("resource", ' ', "Show only this resource, or resources with this tag"),
    flag("group-by-node", 'n', "Group resources by node"),
    flag("inactive", 'r', "Show inactive resources"),
    flag("failcounts", 'f', "Show resource fail counts"),
    flag("operations", 'o', "Show the operation history"),
    flag("timing-details", 't', "Show the operation history with durations"),
    flag("tickets", 'c', "Tickets"),
    opt("fence-history", 'm', Value::Optional, "Fencing history level, from 0 (none) to 3 (all)"),
    opt("neg-locations", 'L', Value::Optional, "Show negative location constraints"),
    flag("show-node-attributes", 'A', "Show node attributes"),
    flag("hide-headers", 'D', "Hide the summary"),
    flag("show-detail", 'R', "Show every instance, ids and feature sets"),
    flag("show-description", ' ', "Show resource descriptions"),
    flag("brief", 'b', "Show only resource counts"),
    flag("daemonize", 'd', "Run in the background; requires --output-to or --external-agent"),
    value("pid-file", 'p', "With --daemonize: PID file"),
    value("external-agent", 'E', "Program to call for every event"),
    value("external-recipient", 'e', "Recipient to pass to the program"),
    flag("watch-fencing", 'W', "With --external-agent: also call it for fencing"),
    flag("as-xml", 'X', ""),
    value("as-html", 'h', ""),
    flag("pending", 'j', "").implied("pending operations are always shown"),
    opt("quiet", 'Q', Value::No, ""),
    flag("disable-ncurses", 'N', "").implied("the output is plain text"),
    flag("no-curses", ' ', "").implied("the output is plain text"),
    flag(
        "simple-status",
        's',
        "Print one line; fail if a node is offline, there is no DC, or health has a problem",
    ),
    flag("web-cgi", 'w', ""),
    value("xml-file", 'x', ""),
];

/// Set in the environment of the background process.
const BACKGROUND: &str = "SYSTOLE_CRM_MON_BACKGROUND";

const SUMMARY: [Section; 5] =
    [Section::Stack, Section::Dc, Section::Times, Section::Counts, Section::Maintenance];
const FENCING: [Section; 3] =
    [Section::FencingFailed, Section::FencingPending, Section::FencingDone];

/// The sections that a name selects.
fn sections_named(name: &str) -> Option<Vec<Section>> {
    Some(match name.to_ascii_lowercase().as_str() {
        "attributes" => vec![Section::Attributes],
        "bans" => vec![Section::Bans],
        "counts" => vec![Section::Counts],
        "dc" => vec![Section::Dc],
        "failcounts" => vec![Section::FailCounts],
        "failures" => vec![Section::Failures],
        "fencing" => FENCING.to_vec(),
        "fencing-failed" => vec![Section::FencingFailed],
        "fencing-pending" => vec![Section::FencingPending],
        "fencing-succeeded" => vec![Section::FencingDone],
        "maint-mode" => vec![Section::Maintenance],
        "nodes" => vec![Section::Nodes],
        "operations" => vec![Section::Operations],
        "options" => vec![Section::Options],
        "resources" => vec![Section::Resources],
        "stack" => vec![Section::Stack],
        "summary" => SUMMARY.to_vec(),
        "tickets" => vec![Section::Tickets],
        "times" => vec![Section::Times],
        _ => return None,
    })
}

/// The end of the list of valid names in the errors of `--include` and `--exclude`.
const SECTION_NAMES: &str = "counts, dc, default, failcounts, failures, fencing, fencing-failed, \
                     fencing-pending, fencing-succeeded, maint-mode, nodes, none, operations, \
                     options, resources, stack, summary, tickets, times";

fn all_sections(xml: bool) -> Vec<Section> {
    let mut all = SUMMARY.to_vec();
    if xml {
        all.push(Section::Options);
    }
    all.extend([
        Section::Nodes,
        Section::Resources,
        Section::Attributes,
        Section::Operations,
        Section::FailCounts,
        Section::Failures,
    ]);
    all.extend(FENCING);
    all.extend([Section::Tickets, Section::Bans]);
    all
}

fn default_sections(xml: bool) -> Vec<Section> {
    if xml {
        return all_sections(true);
    }
    let mut all = SUMMARY.to_vec();
    all.extend([Section::Nodes, Section::Resources, Section::Failures]);
    all.extend([Section::FencingFailed, Section::FencingPending]);
    all
}

struct DisplayOptions {
    sections: Vec<Section>,
    /// Show only the bans whose ids begin with this.
    bans: Option<String>,
    xml: bool,
}

impl DisplayOptions {
    fn include(&mut self, list: &str) -> Result<(), String> {
        for name in list.split(',') {
            match name {
                "all" => self.sections = all_sections(self.xml),
                "none" => self.sections.clear(),
                "default" | "defaults" => self.sections.extend(default_sections(self.xml)),
                _ if name.starts_with("bans") => {
                    self.sections.push(Section::Bans);
                    let prefix = name.strip_prefix("bans:").filter(|p| !p.is_empty());
                    self.bans = prefix.map(str::to_string);
                }
                _ => match sections_named(name) {
                    Some(sections) => self.sections.extend(sections),
                    None => {
                        return Err(format!(
                            "--include options: all, attributes, bans[:PREFIX], {SECTION_NAMES}"
                        ));
                    }
                },
            }
        }
        Ok(())
    }

    fn exclude(&mut self, list: &str) -> Result<(), String> {
        for name in list.split(',') {
            match name {
                "all" => self.sections.clear(),
                "none" => self.sections = all_sections(self.xml),
                _ => match sections_named(name) {
                    Some(sections) => self.sections.retain(|s| !sections.contains(s)),
                    None => {
                        let names = SECTION_NAMES.replace("default, ", "");
                        return Err(format!("--exclude options: all, attributes, bans, {names}"));
                    }
                },
            }
        }
        Ok(())
    }
}

/// The sections selected on the command line.
fn display_options(given: &ParsedArgs, out: &Out) -> Result<DisplayOptions, ToolError> {
    let xml = out.is_xml();
    let mut display = DisplayOptions { sections: default_sections(xml), bans: None, xml };
    let level = given.get("fence-history").unwrap_or("2");
    if given.has("fence-history") {
        match level {
            "0" => display.sections.retain(|s| !FENCING.contains(s)),
            "1" => display.sections.extend([Section::FencingFailed, Section::FencingPending]),
            "2" | "3" => display.sections.extend(FENCING),
            _ => return Err(ToolError::new(exit::INVALID_PARAM, "Fence history must be 0-3")),
        }
    }
    if out.quiet {
        display.sections.retain(|s| *s != Section::Times);
    }

    // Apply the options in the order given, so that a later one overrides an earlier one.
    for (option, value) in given.iter() {
        let result = match (option, value) {
            ("include", Some(list)) => display.include(list),
            ("exclude", Some(list)) => display.exclude(list),
            ("hide-headers", _) => display.exclude("summary"),
            ("failcounts", _) => display.include("failcounts"),
            ("operations" | "timing-details", _) => display.include("operations"),
            ("tickets", _) => display.include("tickets"),
            ("show-node-attributes", _) => display.include("attributes"),
            ("neg-locations", Some(prefix)) => display.include(&format!("bans:{prefix}")),
            ("neg-locations", None) => display.include("bans"),
            _ => Ok(()),
        };
        result.map_err(usage)?;
    }
    Ok(display)
}

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    if given.has("as-xml") {
        out.format = Format::Xml;
        out.as_crm_mon = true;
    }
    if given.has("web-cgi") {
        out.format = Format::Html;
        out.page.cgi = true;
    }
    if let Some(path) = given.get("as-html") {
        out.format = Format::Html;
        out.set_file(path);
    }

    if given.has("simple-status") {
        let (cluster, is_live) = load(given)?;
        return print_simple_status(&cluster, is_live, out);
    }
    let display = display_options(given, out)?;
    if given.has("daemonize") {
        return background::start(given);
    }

    let detail = given.has("show-detail");
    let show = Show {
        inactive: given.has("inactive") || out.is_xml(),
        by_node: given.has("group-by-node"),
        brief: given.has("brief"),
        detail,
        implicit: detail,
        description: given.has("show-description"),
        timing: given.has("timing-details") || out.is_xml(),
        rsc_only: false,
        pending: true,
        failed_detail: false,
    };

    let can_repeat = match out.format {
        Format::Text => true,
        Format::Html => out.has_file(),
        Format::Silent => given.has("external-agent"),
        Format::Xml => false,
    };
    if given.has("one-shot") || !can_repeat {
        return show_once(given, out, show, &display).map(|_| ());
    }
    watch(given, out, show, &display)
}

/// Shows the state repeatedly.
fn watch(
    given: &ParsedArgs,
    out: &mut Out,
    show: Show,
    display: &DisplayOptions,
) -> Result<(), ToolError> {
    if let Some(agent) = given.get("external-agent") {
        let recipient = given.get("external-recipient").unwrap_or_default().to_string();
        let fencing = given.has("watch-fencing");
        Notify { agent: agent.to_string(), recipient, fencing }.listen();
    }
    let interval_ms =
        given.get("interval").map_or(5000, |i| cib_model::parse_interval_ms(Some(i))).max(100);
    out.page.refresh_s = Some(interval_ms.div_ceil(1000));

    // A background process keeps running while the cluster is down, and reports that.
    let is_background = admin_base::cib::env(BACKGROUND).is_some();
    loop {
        let is_live = match show_once(given, out, show, display) {
            Err(ToolError { text, .. }) if is_background => {
                out.line(&text);
                true
            }
            result => result?,
        };

        if out.has_file() {
            let failed =
                |e| ToolError::new(exit::CANTCREAT, format!("cannot write the output: {e}"));
            out.replace().map_err(failed)?;
        } else {
            out.flush();
        }
        // A file does not change, so it is shown only once.
        if !is_live {
            return Ok(());
        }

        std::thread::sleep(std::time::Duration::from_millis(u64::from(interval_ms)));
        if !out.has_file() {
            // Move the cursor to the top, and clear the screen.
            out.print_with_controls("\x1b[H\x1b[2J");
            out.no_spacer();
            out.flush();
        }
    }
}

/// Shows the state; returns whether it came from a running cluster.
fn show_once(
    given: &ParsedArgs,
    out: &mut Out,
    show: Show,
    display: &DisplayOptions,
) -> Result<bool, ToolError> {
    let (cluster, is_live) = load(given)?;
    let shows_fencing = is_live && display.sections.iter().any(|section| FENCING.contains(section));
    let report = Report {
        sections: display.sections.clone(),
        show,
        nodes: cluster.node_filter(given.get("node")),
        resources: cluster.rsc_filter(given.get("resource")),
        bans: display.bans.clone(),
        fencing: if shows_fencing { Some(fencing_history(given)?) } else { None },
    };

    if out.is_xml() {
        for element in cluster.to_xml(&report) {
            out.xml(element);
        }
    } else {
        cluster.print(&report, out);
    }
    Ok(is_live)
}

fn fencing_history(given: &ParsedArgs) -> Result<Fencing, ToolError> {
    let Response::Fencing(events) = ask(&Request::FencingHistory)? else {
        return Err(ToolError::unexpected_response());
    };
    Ok(Fencing::new(events, given.get("fence-history") == Some("3")))
}

/// Adds the attribute `fence-ready` to each node that cannot be fenced, or not by every device. Existing parsers of
/// the output understand node attributes, but would not understand a new section.
fn add_readiness(cluster: &mut Cluster) {
    // On error, show the status without readiness.
    let Ok(Response::Readiness(all)) = ask(&Request::Readiness) else { return };
    for readiness in all {
        let value = match readiness.state {
            Ready::No => "no",
            Ready::Reduced => "reduced",
            Ready::Yes | Ready::Unknown => continue,
        };
        if let Some(node) = cluster.view.nodes.iter_mut().find(|n| *n.name == *readiness.node) {
            node.attrs.push(("fence-ready".into(), value.into()));
        }
    }
}

/// The state, and whether it came from a running cluster.
fn load(given: &ParsedArgs) -> Result<(Cluster, bool), ToolError> {
    let failed = cib_error("Connection to cluster failed");
    let mut cib: Box<dyn Cib> = match given.get("xml-file") {
        Some(path) => Box::new(FileCib::open(path, user()).map_err(failed)?),
        None => connect().map_err(failed)?,
    };
    let mut cluster = Cluster::load(cib.as_mut()).map_err(failed)?;
    if cib.is_live() {
        add_readiness(&mut cluster);
    }
    Ok((cluster, cib.is_live()))
}

/// Prints the single line for monitoring systems, and fails if the cluster has a problem.
fn print_simple_status(cluster: &Cluster, is_live: bool, out: &mut Out) -> Result<(), ToolError> {
    let view = &cluster.view;
    let mut problems: Vec<String> = Vec::new();
    if view.dc.is_none() {
        problems.push("No DC".into());
    }
    let offline = view.nodes.iter().filter(|n| !n.online);
    problems.extend(offline.map(|n| format!("offline node: {}", n.name)));
    if is_live {
        problems.extend(self::problems::of_running_cluster());
    }
    if !problems.is_empty() {
        out.line(&format!("CLUSTER WARN: {}", problems.join(", ")));
        return Err(ToolError::silent(exit::ERROR));
    }

    let counted = |n: usize, what: &str| format!("{n} {what}{}", if n == 1 { "" } else { "s" });
    let standby = view.nodes.iter().filter(|n| n.standby && !n.maintenance).count();
    let maintenance = view.nodes.iter().filter(|n| n.maintenance).count();
    let mut parts =
        vec![format!("{} online", counted(view.nodes.len() - standby - maintenance, "node"))];
    if standby > 0 {
        parts.push(counted(standby, "standby node"));
    }
    if maintenance > 0 {
        parts.push(counted(maintenance, "maintenance node"));
    }
    let instances = counted(usize::try_from(view.instances).unwrap_or(0), "resource instance");
    out.line(&format!("CLUSTER OK: {}, {instances} configured", parts.join(", ")));
    Ok(())
}
