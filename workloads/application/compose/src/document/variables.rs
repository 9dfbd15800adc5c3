//! Interpolation in a Compose file: `$NAME`, `${NAME}`, `${NAME:-default}` and the like.
//!
//! Source: "Interpolation" in the Compose Specification.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use anyhow::{Context, bail, ensure};
use common_text::words::leading_name;

/// Maximum nesting depth of `${…}`.
const DEPTH_MAX: usize = 32;
/// Maximum bytes that variable values and env files may add to a project.
const BYTES_MAX: usize = 16 << 20;

/// Values that an env file has defined so far.
pub type Values = BTreeMap<String, String>;

/// The variables of a project.
#[derive(Default)]
pub struct Variables {
    pub(crate) known: Values,
    /// Shared with the projects that this one includes.
    spent: Rc<Cell<usize>>,
    /// The files and directories that have been read, shared likewise.
    inputs: Rc<RefCell<BTreeSet<PathBuf>>>,
    /// Unset variables that have already caused a warning.
    missing: RefCell<BTreeSet<String>>,
}

impl Variables {
    pub fn new(known: Values) -> Variables {
        Variables { known, ..Variables::default() }
    }

    /// The variables of an included project, which has these values of its own.
    pub(crate) fn with_defaults(&self, mut defaults: Values) -> anyhow::Result<Variables> {
        defaults.extend(self.known.clone());
        self.charge_bytes(defaults.iter().map(|(name, value)| name.len() + value.len()).sum())?;
        Ok(Variables {
            known: defaults,
            spent: self.spent.clone(),
            inputs: self.inputs.clone(),
            missing: self.missing.clone(),
        })
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.known.get(name).map(String::as_str)
    }

    /// Notes that the project is made from this file or directory.
    pub(crate) fn note_input(&self, path: &Path) {
        self.inputs.borrow_mut().extend(std::path::absolute(path).ok());
    }

    pub(crate) fn inputs(&self) -> BTreeSet<PathBuf> {
        self.inputs.borrow().clone()
    }

    /// Counts bytes that do not come from the Compose file itself.
    pub(crate) fn charge_bytes(&self, bytes: usize) -> anyhow::Result<()> {
        self.spent.set(self.spent.get() + bytes);
        ensure!(
            self.spent.get() <= BYTES_MAX,
            "the file is too large: its variables and env files add more than {} MiB",
            BYTES_MAX >> 20
        );
        Ok(())
    }

    /// Substitutes variables, with `own` as fallback for the project's. An unset variable is empty and causes
    /// a warning about `place`.
    pub(crate) fn interpolate(
        &self,
        place: &str,
        text: &str,
        own: &Values,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<String> {
        let mut reader = Interpolation {
            variables: self,
            own,
            rest: text,
            out: String::new(),
            missing: Vec::new(),
        };
        reader.text(0, true).with_context(|| place.to_owned())?;
        for name in reader.missing {
            if self.missing.borrow_mut().insert(name.to_owned()) {
                notes.push(format!(
                    "{place}: the variable {name} has no value; set it in a .env file in \
                    the same directory"
                ));
            }
        }
        Ok(reader.out)
    }
}

struct Interpolation<'a> {
    variables: &'a Variables,
    own: &'a Values,
    rest: &'a str,
    out: String,
    missing: Vec<&'a str>,
}

impl<'a> Interpolation<'a> {
    fn eat(&mut self, c: char) -> bool {
        self.rest.strip_prefix(c).map(|rest| self.rest = rest).is_some()
    }

    /// Reads to the end of the text, or within `${…}` to its closing brace. A part that is not `is_used` is only
    /// skipped, so it cannot require a variable.
    fn text(&mut self, depth: usize, is_used: bool) -> anyhow::Result<()> {
        let mut braces = 0_usize;
        while let Some(c) = self.rest.chars().next() {
            self.rest = &self.rest[c.len_utf8()..];
            match c {
                '$' if self.eat('$') => {}
                '$' if self.eat('{') => {
                    self.braced(depth + 1, is_used)?;
                    continue;
                }
                // Password hashes contain sequences like '$2a', which are not variables.
                '$' if !leading_name(self.rest).is_empty() => {
                    let name = self.name();
                    self.insert(name, is_used)?;
                    continue;
                }
                '}' if depth > 0 && braces == 0 => return Ok(()),
                '{' => braces += 1,
                '}' => braces = braces.saturating_sub(1),
                _ => {}
            }
            self.out.extend(is_used.then_some(c));
        }
        ensure!(depth == 0, "a '${{' has no '}}'; write '$$' for a dollar sign");
        Ok(())
    }

    fn name(&mut self) -> &'a str {
        let name = leading_name(self.rest);
        self.rest = &self.rest[name.len()..];
        name
    }

    fn value(&self, name: &str) -> Option<&'a str> {
        self.variables.get(name).or_else(|| self.own.get(name).map(String::as_str))
    }

    fn insert(&mut self, name: &'a str, is_used: bool) -> anyhow::Result<()> {
        match self.value(name) {
            _ if !is_used => {}
            Some(value) => {
                self.variables.charge_bytes(value.len())?;
                self.out.push_str(value);
            }
            None => self.missing.push(name),
        }
        Ok(())
    }

    /// Reads what follows `${`.
    fn braced(&mut self, depth: usize, is_used: bool) -> anyhow::Result<()> {
        ensure!(depth <= DEPTH_MAX, "variables are nested more than {DEPTH_MAX} deep");
        let invalid = "'${' does not start a valid variable, such as ${NAME} or ${NAME:-default}; write \
            '$$' for a dollar sign";
        let name = self.name();
        ensure!(!name.is_empty(), invalid);
        if self.eat('}') {
            return self.insert(name, is_used);
        }
        // With a colon, an empty value counts as unset.
        let has_colon = self.eat(':');
        let is_set = self.value(name).is_some_and(|value| !has_colon || !value.is_empty());
        if self.eat('+') {
            return self.text(depth, is_used && is_set);
        }
        let is_required = self.eat('?');
        ensure!(is_required || self.eat('-'), invalid);
        self.insert(name, is_used && is_set)?;
        let begin = self.out.len();
        self.text(depth, is_used && !is_set)?;
        if is_required && is_used && !is_set {
            let reason: String = self.out[begin..].chars().take(200).collect();
            let reason = if reason.is_empty() { reason } else { format!(" ({reason})") };
            bail!(
                "the required variable {name} has no value{reason}; set it in the environment or in .env"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interpolate(text: &str, notes: &mut Vec<String>) -> anyhow::Result<String> {
        let known = [("A", "1"), ("EMPTY", "")].map(|(n, v)| (n.to_owned(), v.to_owned()));
        Variables::new(known.into()).interpolate("line 3", text, &Values::new(), notes)
    }

    #[test]
    fn interpolation_matches_compose() {
        let mut notes = Vec::new();
        for (text, expected) in [
            ("$A-${A}$$A$${A}", "1-1$A${A}"),
            ("${B:-b}${EMPTY:-c}${EMPTY-d}", "bc"),
            ("${B:-${C:-${A}}}${B:-{x}}}", "1{x}}"),
            ("${A:+x}${B+y}${EMPTY:+y}${EMPTY+z}", "xz"),
            ("${A:?no}${EMPTY?no}${A:-${B:?no}$C}", "11"),
            ("50% $ {", "50% $ {"),
            ("$2a$14$A.x", "$2a$141.x"),
            ("${B}!$B", "!"),
        ] {
            assert_eq!(interpolate(text, &mut notes).unwrap(), expected, "{text}");
        }
        let expected =
            "line 3: the variable B has no value; set it in a .env file in the same directory";
        assert_eq!(notes, [expected]);
    }

    #[test]
    fn rejects_the_same_input_as_compose() {
        let deep = "${B:-".repeat(50_000) + &"}".repeat(50_000);
        for (text, reason) in [
            (
                "${EMPTY:?set it to $A}",
                "line 3: the required variable EMPTY has no value (set it to 1)",
            ),
            ("${B?}", "variable B has no value;"),
            ("${A", "does not start a valid variable"),
            ("${2}", "does not start a valid variable"),
            ("${A/x/y}", "does not start a valid variable"),
            ("${A:-x", "has no '}'"),
            (&deep, "nested more than 32 deep"),
        ] {
            let error = format!("{:#}", interpolate(text, &mut Vec::new()).unwrap_err());
            assert!(error.contains(reason), "{error}");
        }
    }
}
