//! `systole config` and `systole edit`: the configuration as text.

use std::io::IsTerminal;

use admin_ops::ErrorKind;
use admin_ops::configure::addition;
use admin_ops::syntax::text;
use anyhow::anyhow;
use cib_xml::Doc;
use clap::Subcommand;

use crate::apply::{ConfirmOptions, change_cib};
use crate::editor::Draft;
use crate::outcome::{CHANGES_PENDING, DECLINED};
use crate::session::Session;
use crate::{objects, print_json};

/// Header above the text in the editor.
const HEAD: &str = "\
# The configuration of the cluster. Save it and exit the editor to preview your changes; nothing is
# changed until you confirm. An entry begins at the start of a line, and indented lines continue it.
# 'systole config --help' describes the entries.

";

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Print the configuration as text; 'systole apply' reads it back
    Show {
        /// Only these entry types, such as `primitive` or `order`
        kinds: Vec<String>,
        /// Print commands that recreate the configuration in an empty cluster
        #[arg(long, conflicts_with = "kinds")]
        commands: bool,
        /// Print passwords on a terminal too; redirected output and JSON always include them
        #[arg(long)]
        show_secrets: bool,
    },
    /// Add an entry, such as `order db-first db then web kind=Optional`
    Add {
        /// The entry type, followed by its arguments
        #[arg(required = true)]
        words: Vec<String>,
    },
}

pub(crate) fn run(session: &mut Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Show { commands: true, .. } if session.json => {
            print_json(&commands(&session.cib()?));
            Ok(())
        }
        Verb::Show { commands: true, show_secrets, .. } => session
            .print_configuration(show_secrets, |cib| {
                Ok(commands(cib).into_iter().map(|line| line + "\n").collect())
            }),
        Verb::Show { kinds, show_secrets, .. } if kinds.is_empty() && !session.json => {
            session.print_configuration(show_secrets, |cib| Ok(text::print_file(cib)))
        }
        Verb::Show { kinds, show_secrets, .. } => {
            let kinds: Vec<&str> = kinds.iter().map(String::as_str).collect();
            objects::print(session, &kinds, show_secrets)
        }
        Verb::Add { words } => {
            let words = unquoted(words)?;
            session.change_as(&|cib| addition::add(cib, &words[0], &words[1..]))
        }
    }
}

/// An entry may be one quoted argument, as with `crm configure`.
fn unquoted(words: Vec<String>) -> anyhow::Result<Vec<String>> {
    let [entry] = &words[..] else { return Ok(words) };

    let mut script = common_text::words::script(entry, common_text::words::Dialect::Shell);
    anyhow::ensure!(script.is_complete, "a quotation mark is missing in the entry");
    anyhow::ensure!(
        script.commands.len() < 2,
        "give one entry, and quote the characters |&;<>() in it"
    );
    Ok(script.commands.pop().filter(|split| !split.is_empty()).unwrap_or(words))
}

fn commands(cib: &Doc) -> Vec<String> {
    text::commands(cib).iter().map(|entry| format!("systole config add {entry}")).collect()
}

/// Opens the text configuration in an editor, and applies it after a preview. Returns the exit status.
pub(crate) fn edit(session: &mut Session, asking: &ConfirmOptions) -> anyhow::Result<i32> {
    let before = session.cib()?;
    let draft = Draft::new(".txt", &format!("{HEAD}{}", text::print_file(&before)))?;
    let result = loop {
        let edited = draft.edit().and_then(|()| crate::cib::read(draft.path()));
        let after = edited
            .map_err(|error| (error, false))
            .and_then(|new| parse_edited(session, &before, &new).map_err(|error| (error, true)));
        match after {
            Ok(after) => break change_cib(session, &before, &after, asking),
            Err((error, is_mistake)) if is_mistake && prompt_edit_again(&error)? => {}
            Err((error, _)) if ErrorKind::of(&error) == Some(ErrorKind::Refused) => {
                break Err(error);
            }
            Err((error, _)) => break Err(anyhow!("{error:#}; nothing was changed")),
        }
    };
    match result {
        // Keep the draft for a later 'systole apply'.
        Ok(status @ (CHANGES_PENDING | DECLINED)) => {
            let file = draft.keep()?;
            let text = format!("nothing was changed; your version was saved as {}", file.display());
            session.warn(&text);
            Ok(status)
        }
        result => draft.end(result),
    }
}

/// An editor leaves a part of the file if its disk is full.
fn parse_edited(session: &Session, before: &Doc, edited: &str) -> anyhow::Result<Doc> {
    let after = text::parse(before, edited)?;
    if !session.force {
        text::completeness::check_text(before, &after, edited)?;
    }
    Ok(after)
}

fn prompt_edit_again(error: &anyhow::Error) -> anyhow::Result<bool> {
    if !std::io::stdin().is_terminal() {
        return Ok(false);
    }
    admin_base::print::eprint(format_args!("{error:#}\nEdit it again? [Y/n] "));
    let mut answer = String::new();
    let is_answered = common_fs::bounded::read_line(&mut answer)? > 0;
    Ok(is_answered && !matches!(answer.trim(), "n" | "N" | "no"))
}
