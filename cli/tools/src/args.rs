//! The command lines of Pacemaker's and Corosync's tools.
//!
//! Long options take their value after `=` or as the next argument. Short options can be combined,
//! and take their value attached or as the next argument. A required value may begin with a dash,
//! so that `-v -INFINITY` works; an optional one must not.

/// Whether an option has a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Value {
    /// Never.
    No,
    /// Always.
    Required,
    /// If the next argument does not look like an option.
    Optional,
}

/// One option of a tool.
#[derive(Clone, Copy, Debug)]
pub struct Opt {
    pub long: &'static str,
    pub short: Option<char>,
    pub value: Value,
    /// Help text; the option is hidden if this is empty.
    pub help: &'static str,
    pub effect: Effect,
    /// The canonical option, if this is an alias.
    pub alias_of: Option<&'static str>,
}

/// Whether an option affects its tool. `tests/in_force.rs` checks that options marked as read are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The tool reads the option.
    Read,
    /// The behaviour is always on, for this reason.
    Implied(&'static str),
    /// The option has no effect; the reason is shown to the user.
    Idle(&'static str),
}

/// An option without a value.
pub const fn flag(long: &'static str, short: char, help: &'static str) -> Opt {
    opt(long, short, Value::No, help)
}

/// An option with a value.
pub const fn value(long: &'static str, short: char, help: &'static str) -> Opt {
    opt(long, short, Value::Required, help)
}

/// An option; a space as `short` means that it has no short form.
pub const fn opt(long: &'static str, short: char, value: Value, help: &'static str) -> Opt {
    let short = if short == ' ' { None } else { Some(short) };
    Opt { long, short, value, help, effect: Effect::Read, alias_of: None }
}

impl Opt {
    /// Marks the option as always implied.
    pub const fn implied(self, why: &'static str) -> Opt {
        Opt { effect: Effect::Implied(why), ..self }
    }

    /// Marks the option as having no effect.
    pub const fn idle(self, why: &'static str) -> Opt {
        Opt { effect: Effect::Idle(why), ..self }
    }

    /// Marks the option as an alias of `long`.
    pub const fn alias(self, long: &'static str) -> Opt {
        Opt { alias_of: Some(long), ..self }
    }

    fn canonical(&self) -> &'static str {
        self.alias_of.unwrap_or(self.long)
    }
}

/// Options that every tool has.
pub const COMMON: [Opt; 13] = [
    opt("help", '?', Value::No, "Show this help"),
    opt("help", 'h', Value::No, ""),
    opt("help-all", ' ', Value::No, ""),
    opt("version", '$', Value::No, "Show the version"),
    opt("verbose", 'V', Value::No, "Increase verbosity; may be repeated"),
    opt("quiet", 'q', Value::No, "Reduce output"),
    opt("output-as", ' ', Value::Required, "Output format: text, html, xml or none"),
    opt("output-to", ' ', Value::Required, "File to write the output to"),
    opt("html-title", ' ', Value::Required, "HTML page title"),
    opt("html-stylesheet", ' ', Value::Required, "HTML stylesheet"),
    opt("html-cgi", ' ', Value::No, "Add the HTTP headers required for CGI output"),
    opt("text-fancy", ' ', Value::No, "").implied("text output always includes headings and lists"),
    opt("xml-pretty", ' ', Value::No, "").implied("XML output is always indented"),
];

/// Parsed arguments, in order.
#[derive(Clone, Debug, Default)]
pub struct ParsedArgs {
    options: Vec<(&'static str, Option<String>)>,
    /// Arguments that are not options.
    pub rest: Vec<String>,
}

impl ParsedArgs {
    /// Whether the option was given.
    pub fn has(&self, long: &str) -> bool {
        self.options.iter().any(|(name, _)| *name == long)
    }

    /// Number of times the option was given.
    pub fn count(&self, long: &str) -> usize {
        self.options.iter().filter(|(name, _)| *name == long).count()
    }

    /// The option's last value.
    pub fn get(&self, long: &str) -> Option<&str> {
        self.options
            .iter()
            .rev()
            .find(|(name, value)| *name == long && value.is_some())
            .and_then(|(_, value)| value.as_deref())
    }

    /// All values of the option.
    pub fn all(&self, long: &str) -> Vec<&str> {
        let of = self.options.iter().filter(|(name, _)| *name == long);
        of.filter_map(|(_, value)| value.as_deref()).collect()
    }

    /// Whichever of these options was given last.
    pub fn last_of(&self, names: &[&str]) -> Option<&'static str> {
        self.options.iter().rev().map(|(name, _)| *name).find(|name| names.contains(name))
    }

    /// Every option in the order given.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        self.options.iter().map(|(name, value)| (*name, value.as_deref()))
    }
}

/// Parses `args`. A tool's own option takes precedence over a common one with the same letter.
///
/// # Errors
/// A message describing the usage error.
pub fn parse(options: &[Opt], args: &[String]) -> Result<ParsedArgs, String> {
    parse_with(options, args, false)
}

/// The option whose name starts with `prefix`. A tool's own options take precedence over common ones.
fn completed(options: &[Opt], prefix: &str) -> Result<Option<Opt>, String> {
    for table in [options, &COMMON] {
        let found: Vec<&Opt> = table.iter().filter(|o| o.long.starts_with(prefix)).collect();
        let Some(first) = found.first() else { continue };
        if found.iter().all(|o| o.canonical() == first.canonical()) {
            return Ok(Some(**first));
        }
        let names: Vec<String> = found.iter().map(|o| format!("--{}", o.long)).collect();
        return Err(format!("Option --{prefix} is ambiguous: {}", names.join(", ")));
    }
    Ok(None)
}

/// Like [`parse`]. With `abbreviations`, an unambiguous prefix stands for a long option, as with
/// getopt.
pub(crate) fn parse_with(
    options: &[Opt],
    args: &[String],
    abbreviations: bool,
) -> Result<ParsedArgs, String> {
    let known = |test: &dyn Fn(&Opt) -> bool| {
        options.iter().find(|o| test(o)).or_else(|| COMMON.iter().find(|o| test(o))).copied()
    };
    let mut given = ParsedArgs::default();
    let mut args = args.iter().peekable();
    while let Some(arg) = args.next() {
        if arg == "--" {
            given.rest.extend(args.cloned());
            break;
        }
        if let Some(long) = arg.strip_prefix("--") {
            let (name, attached) = match long.split_once('=') {
                Some((name, value)) => (name, Some(value.to_string())),
                None => (long, None),
            };
            // The help has no separate sections.
            let name = if name.starts_with("help-") { "help-all" } else { name };
            let opt = match known(&|o| o.long == name) {
                None if abbreviations => completed(options, name)?,
                exact => exact,
            };
            let opt = opt.ok_or(format!("Unknown option --{name}"))?;
            let value = match (opt.value, attached) {
                (Value::No, Some(_)) => return Err(format!("Option --{name} takes no value")),
                (Value::No, None) => None,
                (_, Some(value)) => Some(value),
                (Value::Required, None) => {
                    Some(args.next().cloned().ok_or(format!("Missing argument for --{name}"))?)
                }
                (Value::Optional, None) => args.next_if(|a| !a.starts_with('-')).cloned(),
            };
            given.options.push((opt.canonical(), value));
        } else if arg.len() > 1 && arg.starts_with('-') {
            let mut letters = arg[1..].chars();
            while let Some(letter) = letters.next() {
                let opt = known(&|o| o.short == Some(letter))
                    .ok_or(format!("Unknown option -{letter}"))?;
                let attached = letters.as_str();
                let value = match opt.value {
                    Value::No => None,
                    _ if !attached.is_empty() => {
                        let value = attached.strip_prefix('=').unwrap_or(attached).to_string();
                        letters = "".chars();
                        Some(value)
                    }
                    Value::Required => Some(
                        args.next().cloned().ok_or(format!("Missing argument for -{letter}"))?,
                    ),
                    Value::Optional => args.next_if(|a| !a.starts_with('-')).cloned(),
                };
                given.options.push((opt.canonical(), value));
            }
        } else {
            given.rest.push(arg.clone());
        }
    }
    Ok(given)
}

/// The command line as one line; arguments that a shell would split are quoted.
pub fn quoted(name: &str, args: &[String]) -> String {
    let mut out = name.to_string();
    for arg in args {
        out.push(' ');
        let words = common_text::words::split(arg, common_text::words::Dialect::Parameter);
        if words.is_some_and(|words| words.len() == 1) && !arg.starts_with('#') {
            out.push_str(arg);
        } else {
            out.push('\'');
            out.push_str(&arg.replace('\'', "'\\''"));
            out.push('\'');
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::{Opt, Value, flag, opt, parse, quoted, value};

    const OPTIONS: [Opt; 3] = [
        flag("all", 'a', "x"),
        value("node", 'N', "x"),
        opt("promotion", 'p', Value::Optional, "x"),
    ];

    fn check(line: &str, expect: &str) {
        let args: Vec<String> = line.split(' ').map(str::to_string).collect();
        let text = match parse(&OPTIONS, &args) {
            Ok(given) => {
                let each = given.iter().map(|(n, v)| format!("{n}={}", v.unwrap_or("-")));
                each.chain(given.rest.iter().cloned()).collect::<Vec<_>>().join(" ")
            }
            Err(error) => error,
        };
        assert_eq!(text, expect, "{line}");
    }

    #[test]
    fn options_are_read_in_all_their_forms() {
        check("-aN node1 x", "all=- node=node1 x");
        check("-Nnode1 --all", "node=node1 all=-");
        check("--node=n1 --node n2", "node=n1 node=n2");
        check("-p -N -INFINITY", "promotion=- node=-INFINITY");
        check("-p rsc -- -a", "promotion=rsc -a");
        check("--nonsense", "Unknown option --nonsense");
        check("-N", "Missing argument for -N");
    }

    #[test]
    fn request_lines_are_quoted_where_needed() {
        let args: Vec<String> =
            ["-d", "2009 01", "", "a'b", "plain"].iter().map(|s| s.to_string()).collect();
        assert_eq!(quoted("tool", &args), "tool -d '2009 01' '' 'a'\\''b' plain");
    }
}
