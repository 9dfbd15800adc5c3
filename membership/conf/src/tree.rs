//! The text as a tree with line numbers; keys are interpreted later.

use std::fmt;

use common_text::{Lookalike, shortened, single_line};

/// Maximum section nesting depth.
const DEPTH_MAX: usize = 8;
/// Maximum number of errors reported, and likewise of warnings.
const FINDINGS_MAX: usize = 100;
/// Maximum length in bytes of a key or problem in a message, since both quote the file.
const TEXT_MAX: usize = 500;

/// A problem that does not prevent the daemon from starting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// Line, counted from 1.
    pub line: usize,
    /// The key or section with its path, such as `totem.token`.
    pub key: String,
    pub text: String,
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}: {}", self.line, self.key, self.text)
    }
}

/// An error that makes the file unusable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file}:{line}: {key}: {problem}; {remedy}")]
pub struct ConfError {
    /// The file's name as given to the parser.
    pub file: String,
    /// Line, counted from 1.
    pub line: usize,
    /// The key or section with its path, such as `totem.token`.
    pub key: String,
    /// The problem and the expected value.
    pub problem: String,
    /// The suggested fix.
    pub remedy: String,
}

/// All errors in a file; never empty.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct ConfErrors(pub Vec<ConfError>);

impl fmt::Display for ConfErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, error) in self.0.iter().enumerate() {
            if at > 0 {
                f.write_str("\n")?;
            }
            error.fmt(f)?;
        }
        Ok(())
    }
}

/// A `key: value` line.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) key: String,
    pub(crate) value: String,
    pub(crate) line: usize,
}

/// A section and its contents.
#[derive(Clone, Debug, Default)]
pub(crate) struct Section {
    pub(crate) name: String,
    pub(crate) line: usize,
    pub(crate) entries: Vec<Entry>,
    pub(crate) sections: Vec<Section>,
}

impl Section {
    /// The last value of a key: a later line overrides an earlier one.
    pub(crate) fn get(&self, key: &str) -> Option<&Entry> {
        self.entries.iter().rev().find(|e| e.key == key)
    }
}

/// Problems found so far.
pub(crate) struct Findings<'a> {
    file: &'a str,
    pub(crate) warnings: Vec<Warning>,
    pub(crate) errors: Vec<ConfError>,
}

impl<'a> Findings<'a> {
    pub(crate) fn new(file: &'a str) -> Findings<'a> {
        Findings { file, warnings: Vec::new(), errors: Vec::new() }
    }

    pub(crate) fn warn(&mut self, line: usize, key: &str, text: impl Into<String>) {
        let text = match self.warnings.len() {
            ..FINDINGS_MAX => shown(&text.into()),
            FINDINGS_MAX => "further warnings are not listed".to_owned(),
            _ => return,
        };
        self.warnings.push(Warning { line, key: shown(key), text });
    }

    pub(crate) fn error(
        &mut self,
        line: usize,
        key: &str,
        problem: impl Into<String>,
        remedy: impl Into<String>,
    ) {
        let (problem, remedy) = match self.errors.len() {
            ..FINDINGS_MAX => (shown(&problem.into()), remedy.into()),
            FINDINGS_MAX => {
                ("further errors are not listed".into(), "fix the listed errors first".into())
            }
            _ => return,
        };
        let file = self.file.to_owned();
        self.errors.push(ConfError { file, line, key: shown(key), problem, remedy });
    }
}

fn shown(text: &str) -> String {
    single_line(&shortened(text, TEXT_MAX)).into_owned()
}

/// Rejects lookalikes of known names, which would otherwise be ignored in favour of defaults.
fn check_name(name: &str, line: usize, found: &mut Findings<'_>) {
    if let Some(odd) = Lookalike::in_name(name) {
        found.error(line, name, format!("the name contains {odd}"), "remove it");
    }
}

/// Reads the text; the root section has no name.
pub(crate) fn read(text: &str, found: &mut Findings<'_>) -> Section {
    let mut stack = vec![Section::default()];
    for (at, raw) in text.trim_start_matches('\u{feff}').lines().enumerate() {
        let line = at + 1;
        let content = raw.trim();
        if content.is_empty() || content.starts_with('#') {
            continue;
        }
        if let Some(name) = content.strip_suffix('{') {
            open(&mut stack, name.trim(), line, found);
        } else if content == "}" {
            close(&mut stack, line, found);
        } else if let Some((key, value)) = content.split_once(':') {
            let key = key.trim().to_owned();
            check_name(&key, line, found);
            if let Some(odd) = Lookalike::in_value(value.trim()) {
                found.warn(
                    line,
                    &key,
                    format!(
                        "the value contains {odd}, which is treated as part of the \
                    value"
                    ),
                );
            }
            let entry = Entry { key, value: value.trim().to_owned(), line };
            if let Some(top) = stack.last_mut() {
                top.entries.push(entry);
            }
        } else {
            found.error(
                line,
                content.split_whitespace().next().unwrap_or(content),
                "is neither `key: value` nor the beginning or end of a section",
                "write `key: value`, `name {` or `}` on a line of its own",
            );
        }
    }
    while stack.len() > 1 {
        let (line, name) = stack.last().map_or((0, String::new()), |s| (s.line, s.name.clone()));
        found.error(line, &name, "the section is not closed", "close it with `}`");
        fold(&mut stack);
    }
    stack.pop().unwrap_or_default()
}

fn open(stack: &mut Vec<Section>, name: &str, line: usize, found: &mut Findings<'_>) {
    if name.is_empty() {
        found.error(line, "{", "a section without a name", "use `name {`");
    }
    check_name(name, line, found);
    if stack.len() == DEPTH_MAX + 1 {
        found.error(line, name, "sections are nested too deeply", "remove the inner sections");
    }
    stack.push(Section { name: name.to_owned(), line, ..Section::default() });
}

fn close(stack: &mut Vec<Section>, line: usize, found: &mut Findings<'_>) {
    if stack.len() > 1 {
        fold(stack);
    } else {
        found.error(line, "}", "no section is open here", "remove the `}`");
    }
}

fn fold(stack: &mut Vec<Section>) {
    let Some(section) = stack.pop() else { return };
    // Deeper sections were reported as an error and are dropped, so that the tree stays shallow.
    if stack.len() <= DEPTH_MAX
        && let Some(parent) = stack.last_mut()
    {
        parent.sections.push(section);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: &str = "nodelist {\nnode {\nnodeid: 1\nring0_addr: 192.0.2.1\n}\n}\n";

    fn parse(text: &str) -> Result<crate::Config, ConfErrors> {
        crate::parse(&format!("{text}{NODES}"))
    }

    #[test]
    fn a_byte_order_mark_does_not_hide_the_first_section() {
        let config = parse("\u{feff}totem {\n\u{a0}cluster_name:\u{a0}shop\n}\n").unwrap();
        assert_eq!((&*config.totem.cluster_name, config.warnings.len()), ("shop", 0));
    }

    #[test]
    fn pasted_characters_are_named() {
        let error = parse("totem\u{200b} {\n}\n").unwrap_err().to_string();
        assert!(error.contains("the name contains an invisible character (U+200B)"), "{error}");
        let config = parse("totem {\ncluster_name: “shop”\n}\n").unwrap();
        assert!(config.warnings[0].text.contains("a typographic quote (U+201C)"));
    }

    #[test]
    fn booleans_and_keywords_are_case_insensitive() {
        let totem = |lines: &str| parse(&format!("totem {{\n{lines}\n}}\n")).unwrap().totem;
        assert!(totem("secauth: On").encrypted && !totem("secauth: OFF").encrypted);
        assert_eq!(totem("transport: UDPU").transport, crate::Transport::Udpu);
    }

    #[test]
    fn diagnostics_are_bounded() {
        let node = "node {\nnodeid: 1\nring0_addr: a\n}\n";
        for text in [
            "a {\n".repeat(200_000),
            format!("totem {{\ntoken: \x1b{}\n}}\n", "9".repeat(1 << 20)),
            format!("nodelist {{\n{}}}\n", node.repeat(50_000)),
        ] {
            let errors = parse(&text).unwrap_err().to_string();
            assert!(errors.len() < 20_000 && !errors.contains('\x1b'), "{}", errors.len());
        }
        assert_eq!(parse(&"a: b\n".repeat(1000)).unwrap().warnings.len(), FINDINGS_MAX + 1);
    }
}
