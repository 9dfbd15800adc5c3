//! Imports XML, or another program's configuration.
//!
//! Each format has a module that applies the file to [`ImportState`], a copy of the cluster's CIB. Input that a
//! module does not consume becomes a warning with its line: see `words` for pcs and crm.
//! Compose files are translated by [`application_compose`]. `impact` decides which warnings come first.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "scratch files"))]
#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

mod agents;
mod compose;
mod crmsh;
mod impact;
mod pasted;
mod pcs;
mod pcs_config;
mod shell;
mod state;
#[cfg(test)]
mod testing;
mod words;
mod xml;

use std::path::Path;

use admin_ops::syntax::xml_file::is_xml;
use anyhow::{Context, anyhow, ensure};

use crate::agents::Agents;
pub use crate::state::ImportState;

/// The size limit for all formats but XML, where a whole CIB with its status can be much larger.
const SCRIPT_MAX: usize = 4 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Compose,
    /// Output of `crm configure show`, or `crm configure` commands.
    Crm,
    /// pcs commands.
    Pcs,
    /// Output of `pcs config`.
    PcsConfig,
}

impl Format {
    /// `commands` is the text without prompts.
    fn of(text: &str, commands: &str) -> Option<Format> {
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
        let has_services = begins_services(first)
            || text.lines().any(begins_services)
            || text.lines().any(|line| line.starts_with("include:"));
        if is_json || (has_services && !is_script) {
            Some(Format::Compose)
        } else if commands.lines().any(creates) {
            Some(Format::Pcs)
        } else if !text.starts_with("#!") && text.lines().any(pcs_config::is_mark) {
            Some(Format::PcsConfig)
        } else if commands.lines().any(|line| line.starts_with("primitive ")) {
            Some(Format::Crm)
        } else if shell::mentions(commands, "pcs") {
            Some(Format::Pcs)
        } else {
            (shell::mentions(commands, "crm") || commands.lines().any(defines))
                .then_some(Format::Crm)
        }
    }
}

/// Applies a file to `found`; `-` is standard input. Without a `format`, it is detected from the content.
///
/// # Errors
/// If the file cannot be read or imported. A statement that cannot be imported only adds a warning.
pub fn read(
    mut found: ImportState,
    path: &Path,
    format: Option<Format>,
    compose: &application_compose::Options,
) -> anyhow::Result<ImportState> {
    let shown = path.display();
    let text = admin_base::input::read(path)?;
    if is_xml(&text) {
        let is_deployment = compose.purpose == application_compose::Purpose::Deploy;
        ensure!(!is_deployment, "{shown} is XML, and not a Compose file; use 'systole import'");
        ensure!(format.is_none(), "{shown} is XML; omit --format");
        xml::read(&mut found, &text).with_context(|| format!("cannot import {shown}"))?;
        return Ok(found);
    }

    ensure!(!text.trim().is_empty() || format.is_some(), "{shown} is empty");
    ensure!(
        text.len() <= SCRIPT_MAX,
        "cannot read {shown}: the file is larger than {} MiB",
        SCRIPT_MAX >> 20
    );
    let mut remarks = Vec::new();
    let commands = pasted::without_prompts(&text, crmsh::is_statement, &mut remarks);
    let format = format.or_else(|| Format::of(&text, &commands));

    // Such a character may also be why the format is not recognized.
    if matches!(format, Some(Format::Crm | Format::Pcs) | None) {
        pasted::ensure_plain(&text).with_context(|| format!("cannot read {shown}"))?;
        admin_base::complexity::check_script(&commands)
            .map_err(|reason| anyhow!("cannot read {shown}: {reason}"))?;
        found.notes = remarks;
    }
    let format = format.with_context(|| {
        format!("{shown} is not an XML, Compose, crm or pcs file; specify its format with --format")
    })?;

    let done = match format {
        Format::Compose => compose::read(&mut found, &text, path, compose),
        Format::Crm => crmsh::read(&mut found, &commands, &Agents::installed()),
        Format::Pcs => pcs::read(&mut found, &commands, &mut Agents::installed()),
        Format::PcsConfig => pcs_config::read(&mut found, &text),
    };
    let verb =
        if compose.purpose == application_compose::Purpose::Deploy { "deploy" } else { "import" };
    done.with_context(|| format!("cannot {verb} {shown}"))?;
    Ok(found)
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
            ("echo 'Adding Constraints:'\ncrm configure order o a b\n", Some(Crm)),
            ("hello\n", None),
        ] {
            let commands = pasted::without_prompts(text, crmsh::is_statement, &mut Vec::new());
            assert_eq!(Format::of(text, &commands), expected, "{text}");
        }
    }
}
