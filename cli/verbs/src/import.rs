//! `systole import`: imports another program's configuration.
//!
//! Each format has a module that applies the file to [`ImportState`], a copy of the cluster's CIB. Input that a
//! module does not consume becomes a warning with its line: see [`words`] for pcs and crm, and [`yaml`] for
//! Compose.

mod agents;
mod compose;
mod crmsh;
mod file;
mod found;
mod pasted;
mod pcs;
mod pcs_config;
mod shell;
#[cfg(test)]
mod testing;
mod words;
mod yaml;

use std::fs::{DirBuilder, File, Permissions};
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use agents::Agents;
use anyhow::{Context, ensure};
use cib_xml::Style;
use clap::ValueEnum;
use found::ImportState;

use crate::apply::{ConfirmOptions, change_cib};
use crate::cib::as_json;
use crate::session::Session;
use crate::{print_json, warn};

/// Adds the contents of the file to the configuration, after previewing the effects. A definition replaces
/// the one with the same name; pcs and crm commands behave as in those tools. Exit status: 0 imported or
/// already up to date, 10 changes pending (dry run), 11 declined.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// A Compose file, the output of 'crm configure show' or 'pcs config', or a script with 'pcs' or
    /// 'crm configure' commands; `-` for standard input
    file: PathBuf,
    /// Input format (default: detected from the content)
    #[arg(long, value_enum)]
    format: Option<Format>,
    #[command(flatten)]
    compose: compose::Options,
    /// Only print the result as XML, without a cluster
    #[arg(long, conflicts_with_all = ["yes", "dry_run", "confirm_within"])]
    print: bool,
    #[command(flatten)]
    asking: ConfirmOptions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    /// A file for Docker Compose or podman-compose
    Compose,
    /// Output of 'crm configure show', or 'crm configure' commands
    Crm,
    /// pcs commands
    Pcs,
    /// Output of 'pcs config'
    PcsConfig,
}

impl Format {
    /// `repaired` is the text without prompts.
    fn of(text: &str, repaired: &str) -> Option<Format> {
        let begins_services = |line: &str| {
            let rest = line.trim_start_matches(['"', '\'']).strip_prefix("services");
            rest.is_some_and(|rest| rest.trim_start_matches(['"', '\'', ' ']).starts_with(':'))
        };
        let mut content = text.lines().map(str::trim).filter(|line| !line.is_empty());
        let first =
            content.find(|line| !line.starts_with('#') && *line != "---").unwrap_or_default();
        let is_json =
            first.starts_with('{') && text.split(['{', ',']).any(|key| begins_services(key.trim()));
        // A script can write a Compose file, and a terminal session can include pcs output.
        let creates = |line: &str| line.contains(" create ") && shell::mentions(line, "pcs");
        let defines = |line: &str| line.split_whitespace().next().is_some_and(crmsh::is_definition);
        let is_script = first.starts_with("pcs ") || text.starts_with("#!");
        let has_services = begins_services(first) || text.lines().any(begins_services);
        if is_json || (has_services && !is_script) {
            Some(Format::Compose)
        } else if repaired.lines().any(creates) {
            Some(Format::Pcs)
        } else if text.lines().any(pcs_config::is_mark) {
            Some(Format::PcsConfig)
        } else if repaired.lines().any(|line| line.starts_with("primitive ")) {
            Some(Format::Crm)
        } else if shell::mentions(repaired, "pcs") {
            Some(Format::Pcs)
        } else {
            (shell::mentions(repaired, "crm") || repaired.lines().any(defines))
                .then_some(Format::Crm)
        }
    }
}

impl Args {
    pub(crate) fn needs_cluster(&self) -> bool {
        !self.print
    }
}

fn read(args: &Args, mut found: ImportState) -> anyhow::Result<ImportState> {
    let shown = args.file.display();
    let text = file::read(&args.file)?;
    ensure!(
        !text.trim_start().starts_with('<'),
        "{shown} is XML: use 'systole apply' for a CIB or a part of one"
    );
    let mut repairs = Vec::new();
    let repaired = pasted::repaired(&text, crmsh::is_statement, &mut repairs);
    let format = args.format.or_else(|| Format::of(&text, &repaired)).with_context(|| {
        format!("{shown} is not a Compose, crm or pcs file; specify its format with --format")
    })?;
    if matches!(format, Format::Crm | Format::Pcs) {
        found.notes = repairs;
    }
    let done = match format {
        Format::Compose => compose::read(&mut found, &text, &args.file, &args.compose),
        Format::Crm => crmsh::read(&mut found, &repaired, &Agents::installed()),
        Format::Pcs => pcs::read(&mut found, &repaired, &mut Agents::installed()),
        Format::PcsConfig => pcs_config::read(&mut found, &text),
    };
    done.with_context(|| format!("cannot import {shown}"))?;
    Ok(found)
}

/// Prints the imported configuration.
pub(crate) fn print(args: &Args, json: bool) -> anyhow::Result<()> {
    let mut found = read(args, ImportState::without_cluster())?;
    let cib = found.finish(None)?;
    found.notes.iter().for_each(|note| warn(json, note));
    for (path, _) in &found.files {
        let path = path.display();
        warn(json, &format!("a resource needs {path}, which is not written with --print"));
    }
    if json {
        found.steps.iter().for_each(|step| tell!(json, "next step: {step}"));
        print_json(&as_json(cib.root()));
    } else {
        found.steps.iter().for_each(|step| complain!("next step: {step}"));
        admin_base::print::print_data(&(cib.root().to_xml(Style::Pretty) + "\n"));
    }
    Ok(())
}

pub(crate) fn run(session: &mut Session, args: &Args) -> anyhow::Result<i32> {
    let before = session.cib()?;
    let mut found = read(args, ImportState::in_cluster(&before, session.info()?))?;
    let after = found.finish(Some(&before))?;
    found.notes.iter().for_each(|note| session.warn(note));
    let status = change_cib(session, &before, &after, &args.asking)?;
    if status == 0 {
        found.files.iter().try_for_each(|(path, text)| write(path, text))?;
    }
    if !found.steps.is_empty() {
        tell!(session.json, "Next steps:\n  {}", found.steps.join("\n  "));
    }
    Ok(status)
}

/// Writes an owner-only file. Scripts are world-readable for the container's user, who does not need to
/// traverse the private directory.
fn write(path: &Path, text: &str) -> anyhow::Result<()> {
    let what =
        || format!("the configuration was changed, but {} cannot be written", path.display());
    let directory = path.parent().unwrap_or(Path::new("/"));
    DirBuilder::new().recursive(true).mode(0o700).create(directory).with_context(what)?;
    let mut new = create_beside(path).with_context(what)?;
    if path.extension().is_some_and(|end| end == "sh") {
        new.set_permissions(Permissions::from_mode(0o644)).with_context(what)?;
    }
    new.write_all(text.as_bytes()).and_then(|()| new.sync_all()).with_context(what)?;
    std::fs::rename(path.with_extension("new"), path).with_context(what)
}

/// Creates the temporary file that will replace `path`.
fn create_beside(path: &Path) -> std::io::Result<File> {
    let new = path.with_extension("new");
    if let Err(error) = std::fs::remove_file(&new)
        && error.kind() != std::io::ErrorKind::NotFound
    {
        return Err(error);
    }
    File::options().write(true).create_new(true).mode(0o600).open(new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_is_recognized_by_the_content() {
        use Format::{Compose, Crm, Pcs, PcsConfig};
        for (text, expected) in [
            ("# x\nversion: '3'\nservices:\n  a:\n", Some(Compose)),
            ("services:  # all\n  a: {command: x; pcs resource create a}\n", Some(Compose)),
            ("{\n\t\"name\": \"a\",\n\t\"services\" : {}}", Some(Compose)),
            ("node 1: a\nprimitive vip IPaddr2\n", Some(Crm)),
            ("location l vip 5: a\n", Some(Crm)),
            ("sudo crm -F configure primitive a Dummy\n", Some(Crm)),
            ("crm(live)configure# primitive a Dummy\n", Some(Crm)),
            ("#!/bin/sh\npcs resource create a b\n", Some(Pcs)),
            ("PCS='/usr/sbin/pcs -f x'\n$PCS property set a=b\n", Some(Pcs)),
            (
                "[root@a ~]# pcs resource create a b\n[root@a ~]# pcs config\nResources:\n",
                Some(Pcs),
            ),
            ("# pcs property set a=b\n", Some(Pcs)),
            ("# pcs config\nCluster Name: shop\n", Some(PcsConfig)),
            ("  Resources:\n   Clone: a\n", Some(PcsConfig)),
            ("hello\n", None),
        ] {
            let repaired = pasted::repaired(text, crmsh::is_statement, &mut Vec::new());
            assert_eq!(Format::of(text, &repaired), expected, "{text}");
        }
    }
}
