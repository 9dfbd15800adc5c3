//! Fence agent options and metadata. An agent's command line, standard input format, help and metadata are
//! all derived from its table of [`Spec`]s.
//!
//! Values may be passwords, so they are wiped on drop and never appear in messages.

#![forbid(unsafe_code)]

mod describe;
mod parse;

pub use describe::{Agent, metadata, usage};
pub use parse::RawOptions;

/// The main function of a stand-alone agent. `run` receives the program name and arguments and returns the
/// exit code.
pub fn start(run: fn(&str, &[String]) -> i32) -> ! {
    let mut args = std::env::args();
    let path = args.next().unwrap_or_default();
    let args: Vec<String> = args.collect();
    std::process::exit(run(path.rsplit('/').next().unwrap_or_default(), &args))
}

/// The type of an option's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Any text.
    Text,
    /// A whole number.
    Integer,
    /// A number of seconds, which may be a fraction.
    Seconds,
    /// On or off; it takes no value on the command line.
    Switch,
    /// One of these keywords.
    Choice(&'static [&'static str]),
}

/// One option.
#[derive(Debug, Clone, Copy)]
pub struct Spec {
    /// The name on standard input and in the cluster's configuration.
    pub name: &'static str,
    /// The older name of the same option.
    pub old_name: Option<&'static str>,
    /// The letter on the command line.
    pub short: Option<char>,
    /// The name on the command line, if it does not follow from `name`.
    long: Option<&'static str>,
    /// The placeholder for the value in the help.
    pub value: &'static str,
    pub kind: Kind,
    /// The value if none is given.
    pub default: Option<&'static str>,
    /// Whether the metadata marks the option as required.
    pub required: bool,
    /// The description.
    pub text: &'static str,
}

/// Concatenates two option tables into one of length `N`.
pub const fn join<const N: usize>(first: &[Spec], second: &[Spec]) -> [Spec; N] {
    assert!(first.len() + second.len() == N, "the joined table has the wrong length");
    let mut all = [first[0]; N];
    let mut at = 0;
    while at < N {
        all[at] = if at < first.len() { first[at] } else { second[at - first.len()] };
        at += 1;
    }
    all
}

impl Spec {
    /// An optional option without a letter or a default. `value` is the placeholder in the help.
    pub const fn text(name: &'static str, value: &'static str, text: &'static str) -> Spec {
        let kind = Kind::Text;
        Spec {
            name,
            old_name: None,
            short: None,
            long: None,
            value,
            kind,
            default: None,
            required: false,
            text,
        }
    }

    pub const fn integer(name: &'static str, value: &'static str, text: &'static str) -> Spec {
        Spec { kind: Kind::Integer, ..Spec::text(name, value, text) }
    }

    pub const fn seconds(name: &'static str, text: &'static str) -> Spec {
        Spec { kind: Kind::Seconds, ..Spec::text(name, "seconds", text) }
    }

    pub const fn switch(name: &'static str, text: &'static str) -> Spec {
        Spec { kind: Kind::Switch, ..Spec::text(name, "", text) }
    }

    pub const fn one_of(self, choices: &'static [&'static str]) -> Self {
        Spec { kind: Kind::Choice(choices), ..self }
    }

    pub const fn short(self, letter: char) -> Self {
        Spec { short: Some(letter), ..self }
    }

    /// Sets a name on the command line other than the option's name with hyphens.
    pub const fn long(self, name: &'static str) -> Self {
        Spec { long: Some(name), ..self }
    }

    pub const fn by_default(self, value: &'static str) -> Self {
        Spec { default: Some(value), ..self }
    }

    fn long_name(&self) -> String {
        self.long.map_or_else(|| self.name.replace('_', "-"), str::to_owned)
    }

    /// The option as it is written on the command line: `-o, --action=[action]`.
    fn synopsis(&self) -> String {
        let short = self.short.map(|letter| format!("-{letter}, ")).unwrap_or_default();
        let value = if self.takes_value() { format!("=[{}]", self.value) } else { String::new() };
        format!("{short}--{}{value}", self.long_name())
    }

    /// Sets the option's former name.
    pub const fn formerly(mut self, old_name: &'static str) -> Self {
        self.old_name = Some(old_name);
        self
    }

    /// Marks the option as required in the metadata.
    pub const fn required(mut self) -> Self {
        self.required = true;
        self
    }

    /// Whether the option is accepted only for compatibility.
    fn is_idle(&self) -> bool {
        self.text.starts_with("Ignored")
    }

    fn takes_value(&self) -> bool {
        self.kind != Kind::Switch
    }
}
