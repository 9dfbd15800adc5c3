//! Manual pages and completion scripts.
//!
//! Both are generated from the tables that the program itself uses: the verb grammar, the options of the
//! compatible tools, the metadata of the built-in agents and the settings catalogue.

use std::path::Path;

use admin_base::agents::{Agent, built_in};
use admin_ops::shared::agents::{AgentMetadata, described};
use anyhow::Context;
use clap::Command;
use clap_complete::Shell;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, bold, roman};
use crm_settings::Setting;

use crate::ToolTables;
use crate::candidates::with_names;

const VERSION: &str = env!("CARGO_PKG_VERSION");
const PROGRAM: &str = "systole";
/// Manual sections: administration, file formats, miscellaneous.
const COMMANDS: &str = "8";
const FILES: &str = "5";
const MORE: &str = "7";

struct Page {
    name: String,
    section: &'static str,
    text: Vec<u8>,
}

/// Prints the page with this name.
pub(crate) fn show(cli: Command, tools: &ToolTables, name: &str) -> anyhow::Result<()> {
    let pages = pages(cli, tools)?;
    let page = pages.iter().find(|page| page.name == name).with_context(|| {
        let names: Vec<&str> = pages.iter().map(|page| &*page.name).collect();
        format!("there is no manual page '{name}'; available: {}", names.join(", "))
    })?;
    out!("{}", String::from_utf8_lossy(&page.text));
    Ok(())
}

/// Writes each page to a file in `directory`, such as `crm_mon.8`.
pub(crate) fn write_all(cli: Command, tools: &ToolTables, directory: &Path) -> anyhow::Result<()> {
    for page in pages(cli, tools)? {
        let file = directory.join(format!("{}.{}", page.name, page.section));
        let written = common_fs::volatile::write(&file, &page.text);
        written.with_context(|| format!("cannot write {}", file.display()))?;
    }
    Ok(())
}

/// Prints the script that completes the options of `program`.
pub(crate) fn completion(
    cli: Command,
    tools: &ToolTables,
    program: &str,
    shell: Shell,
) -> anyhow::Result<()> {
    let tool = || (tools.commands)().into_iter().find(|tool| tool.get_name() == program);
    let mut command = match program {
        PROGRAM => cli,
        _ => tool().with_context(|| {
            format!("there is no tool '{program}'; 'systole --tool-names' lists all tools")
        })?,
    };
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, program, &mut script);
    let script = String::from_utf8_lossy(&script);
    match program {
        PROGRAM => out!("{}", with_names(&script, shell)),
        _ => out!("{script}"),
    }
    Ok(())
}

fn pages(cli: Command, tools: &ToolTables) -> anyhow::Result<Vec<Page>> {
    let mut pages = Vec::new();
    let mut cli = cli.disable_help_subcommand(true);
    cli.build();
    of_verbs(&cli, &mut pages)?;
    for tool in (tools.commands)() {
        pages.push(of_command(tool)?);
    }
    for (agent, metadata) in built_in().context("cannot run the current executable")? {
        pages.push(of_agent(&agent, &described(&agent, &metadata)?));
    }
    pages.extend(FORMATS.iter().map(of_format));
    Ok(pages)
}

/// Generates the pages of a verb and its subcommands.
fn of_verbs(command: &Command, pages: &mut Vec<Page>) -> anyhow::Result<()> {
    pages.push(of_command(command.clone())?);
    let mut below = command.get_subcommands().filter(|verb| !verb.is_hide_set());
    below.try_for_each(|verb| of_verbs(verb, pages))
}

fn of_command(command: Command) -> anyhow::Result<Page> {
    let name = command.get_display_name().unwrap_or(command.get_name()).to_owned();
    let man = Man::new(command).section(COMMANDS).source(format!("Systole {VERSION}"));
    let mut text = Vec::new();
    man.render(&mut text)?;
    if name != PROGRAM {
        text.extend(see_also(Roff::new()).to_roff().into_bytes());
    }
    Ok(Page { name, section: COMMANDS, text })
}

/// Starts a page that does not describe a command.
fn begin(name: &str, section: &'static str, about: &str, description: &[&str]) -> Roff {
    let mut page = Roff::new();
    page.control("TH", [name, section, "", &format!("Systole {VERSION}"), ""]);
    page.control("SH", ["NAME"]).text([roman(format!("{name} - {about}"))]);
    page.control("SH", ["DESCRIPTION"]);
    for paragraph in description {
        page.control("PP", []).text([roman(*paragraph)]);
    }
    page
}

/// An entry of a list, with a few notes and an explanation.
fn entry(page: &mut Roff, name: &str, notes: &str, text: &str) {
    page.control("TP", []).text([bold(name), roman(format!(" ({notes})"))]);
    page.text([roman(text)]);
}

fn end(name: String, section: &'static str, page: Roff) -> Page {
    Page { name, section, text: see_also(page).render().into_bytes() }
}

fn see_also(mut page: Roff) -> Roff {
    page.control("SH", ["SEE ALSO"]).text([bold(PROGRAM), roman("(8)")]);
    page
}

fn of_agent(agent: &Agent, told: &AgentMetadata) -> Page {
    let (name, section) = match &agent.provider {
        Some(provider) => (format!("ocf_{provider}_{}", agent.name), MORE),
        None => (agent.name.clone(), COMMANDS),
    };
    let mut page = begin(&name, section, &told.summary, &[&told.description]);
    page.control("SH", ["PARAMETERS"]);
    for parameter in &told.parameters {
        entry(&mut page, &parameter.name, &parameter.notes(), parameter.about());
    }
    let actions: Vec<&str> = told.actions.iter().map(|action| &*action.name).collect();
    page.control("SH", ["ACTIONS"]).text([roman(actions.join(", "))]);
    end(name, section, page)
}

/// A page about settings.
struct Format {
    name: &'static str,
    section: &'static str,
    about: &'static str,
    description: &'static [&'static str],
    /// Whether settings of this area are on the page.
    has: fn(area: &str) -> bool,
}

const CONF: &str = "corosync.conf";
const ENVIRONMENT: &str = "environment file";

const FORMATS: [Format; 3] = [
    Format {
        name: "corosync.conf",
        section: FILES,
        about: "nodes, links and votes of a cluster",
        description: &[
            "The file /etc/corosync/corosync.conf is the same on all nodes. A section is NAME { … }, \
             and contains lines KEY: VALUE and further sections. Lines that begin with # are comments.",
            "'systole cluster setup' writes the file, 'systole cluster config validate' checks it, and \
             'systole cluster reload' applies it to a running cluster.",
        ],
        has: |area| area == CONF,
    },
    Format {
        name: "systole-environment",
        section: FILES,
        about: "settings of a single node",
        description: &[
            "Lines NAME=VALUE in /etc/default/pacemaker or /etc/sysconfig/pacemaker, and for SBD_… in \
             /etc/default/sbd or /etc/sysconfig/sbd. The daemon reads them when it starts.",
        ],
        has: |area| area == ENVIRONMENT,
    },
    Format {
        name: "systole-options",
        section: MORE,
        about: "options in the cluster information base (CIB)",
        description: &[
            "Options of the cluster and its resources, operations, fence devices and alerts. 'systole \
             property set' changes cluster options, and 'systole resource update' changes resource \
             options.",
        ],
        has: |area| area != CONF && area != ENVIRONMENT,
    },
];

fn of_format(format: &Format) -> Page {
    let mut page = begin(format.name, format.section, format.about, format.description);
    let mut heading = String::new();
    for setting in crm_settings::all().iter().filter(|setting| (format.has)(setting.area)) {
        let (group, name) = place(setting);
        if group != heading {
            page.control("SH", [&*group.to_uppercase()]);
            heading = group;
        }
        entry(&mut page, name, &notes(setting), &explanation(setting));
    }
    end(format.name.to_owned(), format.section, page)
}

/// A setting's heading, and its name under that heading.
fn place(setting: &Setting) -> (String, &str) {
    match setting.name.rsplit_once('.') {
        Some((section, key)) if setting.area == CONF => (format!("section {section}"), key),
        _ if setting.area == ENVIRONMENT => ("variables".to_owned(), setting.name.as_str()),
        _ => (plural(setting.area), setting.name.as_str()),
    }
}

/// The heading for settings of an area, such as `cluster option`.
fn plural(area: &str) -> String {
    let nouns = ["option", "attribute", "parameter"].into_iter();
    nouns.fold(area.to_owned(), |text, noun| text.replacen(noun, &format!("{noun}s"), 1))
}

fn notes(setting: &Setting) -> String {
    let mut notes = vec![setting.unit.unwrap_or(setting.kind).to_owned()];
    let choices = &setting.choices;
    notes.extend((!choices.is_empty()).then(|| format!("one of {}", choices.join(", "))));
    notes.extend(setting.default.map(|default| format!("default {default}")));
    notes.join("; ")
}

fn explanation(setting: &Setting) -> String {
    let former = setting.former.map(|name| format!(" Formerly {name}.")).unwrap_or_default();
    let idle = setting.idle.map(|why| format!(" Without effect: {why}.")).unwrap_or_default();
    format!("{}.{former}{idle}", setting.about)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn capital(text: &str) -> String {
        let (first, rest) = text.split_at(1);
        first.to_uppercase() + rest
    }

    /// All settings, as a page of the operator's manual.
    fn reference() -> String {
        let mut page =
            "# All settings\n\n`systole property describe` says the same about a single setting.\n"
                .to_owned();
        for format in FORMATS.iter().rev() {
            page += &format!("\n## {}\n", capital(format.about));
            format.description.iter().for_each(|text| page += &format!("\n{text}\n"));
            let mut heading = String::new();
            for setting in crm_settings::all().iter().filter(|setting| (format.has)(setting.area)) {
                let (group, name) = place(setting);
                if group != heading {
                    page += &format!("\n### {}\n\n", capital(&group));
                    page += "| name | value | meaning |\n|---|---|---|\n";
                    heading = group;
                }
                let (notes, text) = (notes(setting), explanation(setting));
                page += &format!("| `{name}` | {notes} | {text} |\n");
            }
        }
        page
    }

    #[test]
    fn the_operators_manual_has_all_settings() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../manual/src/settings.md");
        expect_test::expect_file![path].assert_eq(&reference());
    }
}
