//! `crm_simulate`: what the cluster would do in a given state, and the resulting state.
//!
//! A run reads a CIB, injects the events that the options describe, plans a transition, and optionally simulates its
//! execution. The cluster itself is never changed.

mod events;
mod profile;

use std::sync::Arc;

use admin_base::cib;
use admin_base::connect::connect;
use admin_base::error::ToolError;
use admin_base::exit;
use admin_base::input;
use admin_base::log::{self, Level};
use admin_base::simulation::{Event, OpResult, State, recorded_time};
use cib_model::Time;
use cib_xml::{Doc, Style};
use crm_scheduler::overview::Present;
use crm_scheduler::{Change, Note, Plan, PlanFlags, Topic, schedule_present};

use crate::args::{Opt, ParsedArgs, Value, flag, opt, value};
use crate::common::{cib_error, usage};
use crate::output::{Element, Out};
use crate::schema;
use crate::show::{Cluster, Filter, Report, Section, Show};

pub(crate) const OPTIONS: &[Opt] = &[
    flag("run", 'R', "Show the planned actions"),
    flag("simulate", 'S', "Simulate the planned actions and show the resulting state"),
    flag("in-place", 'X', "Like --simulate, but write the resulting state back to the input"),
    flag("show-attrs", 'A', "Show node attributes"),
    flag("show-failcounts", 'c', "Show failures"),
    flag("show-scores", 's', "Show scores"),
    flag("show-utilization", 'U', "Show node capacity and resource utilization"),
    value("profile", 'P', "Profile the scheduler on all XML files in a directory"),
    value("repeat", 'N', "With --profile: number of repetitions"),
    flag("pending", 'j', "").implied("pending operations are always shown"),
    value("node-up", 'u', "Assume that a node comes up"),
    value("node-down", 'd', "Assume that a node leaves"),
    value("node-fail", 'f', "Assume that a node fails"),
    value("op-inject", 'i', "Inject an operation result: RESOURCE_OPERATION_INTERVAL@NODE=CODE"),
    value("op-fail", 'F', "Assume that an operation fails: RESOURCE_OPERATION_INTERVAL@NODE=CODE"),
    value("set-datetime", 't', "Use this date and time instead of now"),
    value("quorum", 'q', "Set whether the cluster has quorum"),
    value("watchdog", 'w', "Set whether nodes have a watchdog"),
    value("ticket-grant", 'g', "Assume that a ticket is granted"),
    value("ticket-revoke", 'r', "Assume that a ticket is revoked"),
    value("ticket-standby", 'b', "Assume that a ticket is put into standby"),
    value("ticket-activate", 'e', "Assume that a ticket is activated"),
    value("save-input", 'I', "Write the input state to this file"),
    value("save-output", 'O', "Write the resulting state to this file"),
    value("save-graph", 'G', "Write the transition graph to this file"),
    value("save-dotfile", 'D', "Write the transition graph to this file in DOT format"),
    flag("all-actions", 'a', "Include optional actions in the DOT graph"),
    flag(
        "live-check",
        'L',
        "Read the state from the running cluster (or from CIB_shadow or CIB_file)",
    ),
    value("xml-file", 'x', "Read the state from this file"),
    opt("xml-text", ' ', Value::Required, "Read the state from this string"),
    flag("xml-pipe", 'p', "Read the state from standard input"),
    flag("quiet", 'Q', "Print only what was requested"),
];

/// State shared by all steps.
struct Session<'a> {
    given: &'a ParsedArgs,
    out: &'a mut Out,
    quiet: bool,
    flags: PlanFlags,
}

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> i32 {
    let flags = PlanFlags {
        show_scores: given.has("show-scores"),
        show_utilization: given.has("show-utilization"),
        sanitized: true,
        ..PlanFlags::default()
    };
    let mut session = Session { given, quiet: given.has("quiet"), flags, out };
    let done = match given.get("profile") {
        Some(directory) => session.profile(directory),
        None => session.run(),
    };
    session.out.status(done)
}

fn write_file(path: &str, text: &str) -> Result<(), ToolError> {
    common_fs::volatile::write(path, text)
        .map_err(|e| ToolError::new(exit::CANTCREAT, format!("Couldn't write {path}: {e}")))
}

fn save_state(path: &str, state: &State) -> Result<(), ToolError> {
    write_file(path, &state.doc.root().to_xml(Style::Pretty))
}

/// Leaks values that are no longer needed: freeing a large structure is slower than exiting.
fn leak<T>(done: T) {
    std::mem::forget(done);
}

impl Session<'_> {
    fn run(&mut self) -> Result<i32, ToolError> {
        let given = self.given;
        let in_place_file = self.result_file()?;
        let doc = Arc::new(self.input()?);
        let mut state = State { doc, add_nodes: given.has("node-up") };
        let (mut cluster, mut present) = self.load_state(&state)?;

        let mut failures = Vec::new();
        for text in given.all("op-fail") {
            let failure = OpResult::parse(text)?;
            Event::Result(failure).check(&cluster.view, &given.all("node-up"))?;
            failures.push(failure);
        }

        self.show_current(&cluster);
        if events::EVENTS.iter().any(|option| given.has(option)) {
            self.inject(&mut state, &cluster)?;
            (cluster, present) = self.load_state(&state)?;
        }
        if let Some(path) = given.get("save-input") {
            save_state(path, &state)?;
        }

        let simulates = ["simulate", "in-place", "op-fail"].iter().any(|o| given.has(o));
        let plan_options = ["run", "save-graph", "save-dotfile", "show-scores", "show-utilization"];
        let needs_plan = simulates || plan_options.iter().any(|o| given.has(o));

        let mut code = exit::OK;
        if needs_plan {
            // Frees memory before planning.
            drop(cluster);
            let plan = schedule_present(present, 1);
            self.show_plan(&plan)?;
            if !simulates {
                leak(plan);
            } else if !self.simulate(&mut state, plan, &failures)? {
                code = exit::ERROR;
            }
        }

        if let Some(path) = given.get("save-output") {
            save_state(path, &state)?;
        }
        if let Some(path) = &in_place_file {
            save_state(path, &state)?;
        }
        leak(state);
        Ok(code)
    }

    /// Simulates the execution of the plan. Returns whether it was completed.
    fn simulate(
        &mut self,
        state: &mut State,
        plan: Plan,
        failures: &[OpResult<'_>],
    ) -> Result<bool, ToolError> {
        let complete = self.execute(state, plan, failures);
        if !complete {
            self.out.error("Transition failed: terminated");
            self.out.error("An invalid transition was produced");
        }
        if !self.quiet {
            let (revised, present) = self.load_state(state)?;
            self.show_status(("Revised Cluster Status", "revised_cluster_status"), &revised, false);
            leak((revised, present));
        }
        Ok(complete)
    }

    /// Reads the input CIB: the XML that the options give, or else that of the cluster.
    fn input(&mut self) -> Result<Doc, ToolError> {
        if let Some(text) = crate::common::xml_argument(self.given)?
            && !self.given.has("live-check")
        {
            let mut doc = input::parse(&text, "the state")?;
            drop(text);
            input::complete(&mut doc);
            schema::update(&mut doc, self.out).map_err(ToolError::silent)?;
            doc.forget_positions();
            return Ok(doc);
        }

        let failed = cib_error("Could not obtain the current CIB");
        let doc = connect().and_then(|mut cib| cib.read()).map_err(failed)?;

        // Upgrade only a copy, for the messages and errors. The cluster's CIB keeps its schema.
        schema::update(&mut doc.clone(), self.out).map_err(ToolError::silent)?;
        Ok(doc)
    }

    /// The file that `--in-place` writes to.
    fn result_file(&self) -> Result<Option<String>, ToolError> {
        if !self.given.has("in-place") {
            return Ok(None);
        }
        if !self.given.has("live-check") {
            if let Some(path) = self.given.get("xml-file")
                && path != "-"
            {
                return Ok(Some(path.into()));
            }
            if self.given.has("xml-pipe") || self.given.has("xml-text") {
                return Ok(None);
            }
        }

        if cib_store::acl::required(&cib::user()) {
            let text = "--in-place requires read and write access to the whole CIB";
            return Err(ToolError::new(exit::INSUFFICIENT_PRIVILEGES, text));
        }
        // The state of a running cluster cannot be written back.
        Ok(cib::local_path().map(|path| path.to_string_lossy().into_owned()))
    }

    fn load_state(&mut self, state: &State) -> Result<(Cluster, Present), ToolError> {
        // The output uses the latest schema as well.
        let doc = cib_schema::latest(&state.doc);
        let now = self.effective_time(&doc, true)?;
        Ok(Cluster::present(doc, now, self.flags))
    }

    /// The simulated time: as requested, as recorded in the state, or now. With `announces`, the first two are printed.
    fn effective_time(&mut self, doc: &Doc, announces: bool) -> Result<Time, ToolError> {
        let clock = admin_base::dates::Date::now().time();
        if let Some(text) = self.given.get("set-datetime") {
            let Some(time) = Time::parse(text, Some(clock)) else {
                return Err(usage(format!("Invalid time '{text}'")));
            };
            self.info(announces, &format!("Setting effective cluster time: {text}"));
            return Ok(time);
        }
        let Some(time) = recorded_time(doc) else { return Ok(clock) };
        self.info(announces, &format!("Using the original execution date of: {}", time.text()));
        Ok(time)
    }

    fn info(&mut self, announces: bool, text: &str) {
        if announces && !self.quiet {
            self.out.line(text);
            self.out.no_spacer();
        }
    }

    fn open(&mut self, title: &str) {
        if !self.quiet {
            self.out.spacer();
            self.out.open(title);
        }
    }

    fn close(&mut self, xml: Element) {
        if !self.quiet {
            self.out.close();
            self.out.xml(xml);
        }
    }

    fn item(&mut self, text: &str) {
        if !self.quiet {
            self.out.item(text);
        }
    }

    fn show_current(&mut self, cluster: &Cluster) {
        if self.quiet {
            return;
        }
        let view = &cluster.view;
        if view.in_maintenance {
            self.out.line("\n              *** Resource management is DISABLED ***");
            self.out.line("  The cluster will not attempt to start, stop or recover services");
        }
        if view.disabled > 0 || view.blocked > 0 {
            self.out.spacer();
            self.out.line(&format!(
                "{} of {} resource instances DISABLED and {} BLOCKED from further action due to \
                 failure",
                view.disabled, view.instances, view.blocked
            ));
        }
        self.show_status(("Current cluster status", "cluster_status"), cluster, true);
    }

    fn show_status(&mut self, (title, tag): (&str, &str), cluster: &Cluster, pending: bool) {
        let mut sections = vec![Section::Nodes, Section::Resources];
        if self.given.has("show-attrs") {
            sections.push(Section::Attributes);
        }
        if self.given.has("show-failcounts") {
            sections.extend([Section::FailCounts, Section::Failures]);
        }
        let report = Report {
            sections,
            show: Show { inactive: true, pending, failed_detail: true, ..Show::default() },
            nodes: Filter::all(),
            resources: Filter::all(),
            bans: None,
            fencing: None,
        };
        if self.out.is_xml() {
            let mut xml = Element::new(tag);
            let parts = cluster.to_xml(&report).into_iter();
            for part in parts.filter(|part| !part.is("summary")) {
                xml.push(part);
            }
            self.out.xml(xml);
            return;
        }
        self.out.spacer();
        self.out.open(title);
        cluster.print_state(&report, self.out);
        self.out.close();
    }

    fn show_plan(&mut self, plan: &Plan) -> Result<(), ToolError> {
        for problem in plan.problems().filter(|p| !p.error) {
            // The log line names the function of Pacemaker that has this warning.
            let function = match problem.topic {
                Topic::UnknownAction => "invert_action",
                _ => "unpack_constraints",
            };
            log::write(function, "sched", Level::Warning, self.out.verbose, &problem.text);
        }

        match (self.flags.show_scores, self.flags.show_utilization) {
            (true, true) => self.show_notes(
                plan,
                "Assignment Scores and Utilization Information",
                "allocations_utilizations",
            ),
            (true, false) => self.show_notes(plan, "Assignment Scores", "allocations"),
            (false, true) => self.show_notes(plan, "Utilization Information", "utilizations"),
            (false, false) => {}
        }

        if let Some(path) = self.given.get("save-graph") {
            write_file(path, &plan.transition.to_doc().root().to_xml(Style::Pretty))?;
        }
        if let Some(path) = self.given.get("save-dotfile") {
            write_file(path, &plan.dot(self.given.has("all-actions"), self.out.verbose > 0))?;
        }

        self.open("Transition Summary");
        let mut xml = Element::new("actions");
        if !self.quiet {
            for change in plan.summary() {
                if self.out.is_xml() {
                    xml.push(change_xml(change));
                } else {
                    self.out.item(&change.text);
                }
            }
        }
        self.close(xml);
        Ok(())
    }

    fn show_notes(&mut self, plan: &Plan, title: &str, tag: &str) {
        self.open(title);
        let mut xml = Element::new(tag);
        for note in plan.notes() {
            match note {
                Note::Remark(text) if !self.quiet => self.out.line(text),
                Note::Remark(_) => {}
                note if self.quiet => self.out.line(&note.to_string()),
                note => self.out.item(&note.to_string()),
            }
            if let Some(element) = note_xml(note) {
                xml.push(element);
            }
        }
        if self.quiet {
            self.out.line("");
        } else {
            self.out.close();
        }
        self.out.xml(xml);
    }
}

fn note_xml(note: &Note) -> Option<Element> {
    let with_amounts = |element: Element, amounts: &[(cib_model::Str, i32)]| {
        amounts.iter().fold(element, |e, (name, amount)| e.attr(name, amount))
    };
    let readable = cib_model::readable_score;
    Some(match note {
        Note::Score { step, resource, node, score } => Element::new("node_weight")
            .attr("function", step)
            .attr("node", node)
            .attr("score", readable(*score))
            .attr("id", resource),
        Note::Promotion { resource, node, score } => Element::new("promotion_score")
            .attr("id", resource)
            .attr("score", readable(*score))
            .maybe("node", node.as_ref()),
        Note::Capacity { when, node, amounts } => {
            with_amounts(Element::new("capacity").attr("node", node).attr("comment", when), amounts)
        }
        Note::Utilization { step, resource, node, amounts } => {
            let element = Element::new("utilization").attr("resource", resource);
            with_amounts(element.attr("node", node).attr("function", step), amounts)
        }
        Note::Remark(_) => return None,
    })
}

/// A change in the plan; its attributes depend on what changes.
fn change_xml(change: &Change) -> Element {
    let from = change.from.as_deref();
    let to = change.to.as_deref();
    let Some(resource) = &change.resource else {
        return Element::new("node_action")
            .attr("task", &change.what)
            .maybe("node", from)
            .maybe("reason", change.reason.as_ref());
    };

    let out = Element::new("rsc_action")
        .attr("action", change.what.to_ascii_lowercase())
        .attr("resource", resource);
    let role = change.roles.0.text();
    let next_role = change.roles.1.text();
    let same_role = role == next_role;
    let roles_matter = change.roles_matter;
    let with_role = |e: Element| if roles_matter { e.attr("role", role) } else { e };

    // The resource starts if it has no source node, and stops if it has no destination.
    let out = match (from, to) {
        (None, to) if roles_matter => {
            out.attr("role", role).attr("next-role", next_role).maybe("dest", to)
        }
        (None, to) => out.maybe("node", to),
        (Some(from), None) => with_role(out).attr("node", from),
        (Some(from), Some(to)) if same_role && from == to => with_role(out).attr("source", from),
        (Some(from), Some(to)) if same_role => with_role(out.attr("source", from).attr("dest", to)),
        (Some(from), Some(to)) => {
            let out = out.attr("role", role);
            if from == to {
                out.attr("next-role", next_role).attr("source", from)
            } else {
                out.attr("source", from).attr("next-role", next_role).attr("dest", to)
            }
        }
    };

    let out = out.maybe("reason", change.reason.as_ref());
    if change.blocked { out.attr("blocked", "true") } else { out }
}

#[cfg(test)]
mod tests {
    use super::{OPTIONS, run};
    use crate::args::parse;
    use crate::output::Out;

    const CIB: &str = r#"<cib validate-with="pacemaker-4.0" epoch="1" num_updates="0"
 admin_epoch="0" have-quorum="1" dc-uuid="1" execution-date="1700000000"><configuration><crm_config>
<cluster_property_set id="p"><nvpair id="f" name="fencing-enabled" value="false"/>
</cluster_property_set></crm_config><nodes><node id="1" uname="a"/><node id="2" uname="b"/></nodes>
<resources><primitive id="r" class="ocf" provider="pacemaker" type="Dummy"/></resources>
<constraints/></configuration><status><node_state id="1" uname="a" in_ccm="true" crmd="online"
 join="member" expected="member"/></status></cib>"#;

    fn simulate(words: &[&str]) -> (i32, String) {
        let mut args: Vec<String> = vec!["--xml-text".into(), CIB.into()];
        args.extend(words.iter().map(|w| w.to_string()));
        let given = parse(OPTIONS, &args).expect("options");
        let mut out = Out::new("crm_simulate", &[], &given).expect("a format");
        let code = run(&given, &mut out);
        (code, out.take())
    }

    #[test]
    fn a_node_that_comes_up_is_probed() {
        let (code, text) = simulate(&["-S", "--node-up=b"]);
        assert_eq!(code, 0);
        let modified = "Performing Requested Modifications:\n  * Bringing node b online\n";
        assert!(text.contains(modified), "{text}");
        assert!(text.contains("  * Resource action: r               monitor on b\n"), "{text}");
        assert!(text.ends_with("    * r\t(ocf:pacemaker:Dummy):\t Started a\n"), "{text}");
    }

    #[test]
    fn transition_stops_at_injected_failure() {
        let (code, text) = simulate(&["--op-fail", "r_start_0@a=1"]);
        assert_eq!(code, 0);
        assert!(text.contains("failed with rc=1\n"), "{text}");
        let counted =
            "  * Injecting attribute fail-count-r#start_0=INFINITY into /node_state '1'\n";
        assert!(text.contains(counted), "{text}");
        assert!(text.contains("r\t(ocf:pacemaker:Dummy):\t FAILED a\n"), "{text}");
    }

    #[test]
    fn rejects_unusable_input() {
        let (code, text) = simulate(&["-S", "-t", "no time"]);
        assert_eq!((code, text.as_str()), (64, ""));
        let (code, text) = simulate(&["-i", "r_start_0@a=1", "-g", "t", "-q", "0"]);
        assert_eq!(code, 0);
        assert!(text.contains("  * Setting quorum: 0\n  * Granting ticket t\n"), "{text}");
    }
}
