//! Options of a pcs command, such as `--group`. They may appear anywhere on the command line.

use anyhow::{bail, ensure};

use crate::words::shown;

/// Options that change how pcs works, but not the result.
const NEUTRAL: [&str; 4] = ["--agent-validation", "--debug", "--skip-offline", "--wait"];
/// Options that need a value.
const WITH_VALUE: [&str; 4] = ["-f", "--group", "--before", "--after"];

/// Options not yet consumed. As with words, leftover options cause the command to be rejected.
#[derive(Default)]
pub(super) struct Flags {
    left: Vec<(String, Option<String>)>,
    /// The CIB file that `-f` names.
    pub(super) file: Option<String>,
    /// `--force` allows duplicate constraints, among others.
    pub(super) force: bool,
    /// `--future` selects the syntax of pcs 0.12.
    pub(super) future: bool,
}

impl Flags {
    /// Splits pcs arguments into options and positional arguments.
    pub(super) fn separate(arguments: &[String]) -> (Flags, Vec<String>) {
        let (mut flags, mut words) = (Flags::default(), Vec::new());
        let mut arguments = arguments.iter();
        while let Some(word) = arguments.next() {
            let (name, value) = match word.as_str() {
                "--" => break,
                "--force" | "--future" => {
                    flags.force |= word == "--force";
                    flags.future |= word == "--future";
                    continue;
                }
                // In pcs 0.9, clone options follow these flags, as they now follow the keyword.
                "--clone" | "--master" => {
                    words.push(word.clone());
                    continue;
                }
                word if WITH_VALUE.contains(&word) => (word, arguments.next().map(String::as_str)),
                word if word.starts_with("--") => {
                    word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)))
                }
                word if word.starts_with("-f") => ("-f", Some(&word[2..])),
                // Negative scores are positional arguments.
                word if word.starts_with('-')
                    && word.len() == 2
                    && !word.ends_with(|c: char| c.is_ascii_digit()) =>
                {
                    (word, None)
                }
                _ => {
                    words.push(word.clone());
                    continue;
                }
            };
            if name == "-f" {
                flags.file = value.map(str::to_owned);
            } else if !NEUTRAL.contains(&name) {
                flags.left.push((name.to_owned(), value.map(str::to_owned)));
            }
        }
        words.extend(arguments.cloned());
        (flags, words)
    }

    /// Consumes an option that has no value.
    pub(super) fn take(&mut self, name: &str) -> bool {
        let count = self.left.len();
        self.left.retain(|(known, value)| known != name || value.is_some());
        self.left.len() < count
    }

    /// Consumes an option that has a value.
    pub(super) fn value(&mut self, name: &str) -> anyhow::Result<Option<String>> {
        let Some(at) = self.left.iter().position(|(known, _)| known == name) else {
            return Ok(None);
        };
        let (_, value) = self.left.remove(at);
        ensure!(value.as_ref().is_some_and(|value| !value.is_empty()), "{name} has no value");
        ensure!(self.left.iter().all(|(known, _)| known != name), "{name} is given twice");
        Ok(value)
    }

    /// Fails if an option is left.
    pub(super) fn end(&self) -> anyhow::Result<()> {
        match self.left.first() {
            None => Ok(()),
            Some((name, _)) => bail!("the option {} is not supported here", shown(name)),
        }
    }
}
