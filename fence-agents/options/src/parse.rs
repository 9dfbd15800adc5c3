//! Parses the options passed to an agent.

use std::io::Read;
use std::time::Duration;

use zeroize::Zeroizing;

use crate::Spec;

/// Standard input beyond this size is ignored.
const INPUT_BYTES_MAX: u64 = 64 * 1024;

/// Options with their unparsed values. The last occurrence of a name wins.
pub struct RawOptions {
    specs: &'static [Spec],
    values: Vec<(&'static Spec, Zeroizing<String>)>,
    warnings: Vec<String>,
}

impl RawOptions {
    /// Reads the command line, or standard input if there are no arguments.
    pub fn read(specs: &'static [Spec], args: &[String]) -> Result<RawOptions, String> {
        if !args.is_empty() {
            return RawOptions::from_arguments(specs, args);
        }
        let mut input = Zeroizing::new(String::new());
        std::io::stdin()
            .take(INPUT_BYTES_MAX)
            .read_to_string(&mut input)
            .map_err(|error| format!("cannot read options from standard input: {error}"))?;
        Ok(RawOptions::from_lines(specs, &input))
    }

    /// From standard input: `name=value` lines. Unknown names only cause a warning, because
    /// clusters pass options of their own. As with the package fence-agents, `-` and `_` in a name are
    /// the same, and double quotes around a value are removed.
    pub fn from_lines(specs: &'static [Spec], input: &str) -> RawOptions {
        let mut given = RawOptions { specs, values: Vec::new(), warnings: Vec::new() };
        for line in input.lines() {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let (name, value) = line.split_once('=').unwrap_or((line, "1"));
            let name = match name.trim() {
                "option" => "action",
                name => name,
            };
            let is_name = |known: &str| known.replace('-', "_") == name.replace('-', "_");
            let spec = specs.iter().find(|s| is_name(s.name) || s.old_name.is_some_and(is_name));
            let value = value.trim();
            let unquoted = value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
            match spec {
                Some(spec) => given.add(spec, unquoted.unwrap_or(value)),
                // The cluster passes the host's name this way.
                None if name == "nodename" => {}
                // Omit the value, which may be a password.
                None => given.warnings.push(format!("ignoring unknown option \"{name}\"")),
            }
        }
        given
    }

    /// From the command line: `-a VALUE`, `-aVALUE`, `--ip VALUE`, `--ip=VALUE`.
    pub fn from_arguments(specs: &'static [Spec], args: &[String]) -> Result<RawOptions, String> {
        let mut given = RawOptions { specs, values: Vec::new(), warnings: Vec::new() };
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            if let Some(long) = arg.strip_prefix("--") {
                let (name, value) = match long.split_once('=') {
                    Some((name, value)) => (name, Some(value)),
                    None => (long, None),
                };
                let spec = specs.iter().find(|spec| spec.long_name() == name);
                let spec = spec.ok_or_else(|| format!("unknown option --{name}"))?;
                match (spec.takes_value(), value) {
                    (_, Some(value)) => given.add(spec, value),
                    (false, None) => given.add(spec, "1"),
                    (true, None) => given.add(spec, following(&mut args, &format!("--{name}"))?),
                }
            } else if let Some(letters) = arg.strip_prefix('-').filter(|rest| !rest.is_empty()) {
                given.add_letters(letters, &mut args)?;
            } else {
                return Err(format!("unexpected argument \"{arg}\""));
            }
        }
        Ok(given)
    }

    fn add(&mut self, spec: &'static Spec, value: &str) {
        self.values.push((spec, Zeroizing::new(value.to_owned())));
    }

    fn add_letters<'a>(
        &mut self,
        letters: &'a str,
        args: &mut impl Iterator<Item = &'a String>,
    ) -> Result<(), String> {
        let mut rest = letters.chars();
        while let Some(letter) = rest.next() {
            let spec = self.specs.iter().find(|spec| spec.short == Some(letter));
            let spec = spec.ok_or_else(|| format!("unknown option -{letter}"))?;
            if spec.takes_value() {
                let value = match rest.as_str() {
                    "" => following(args, &format!("-{letter}"))?,
                    value => value,
                };
                self.add(spec, value);
                return Ok(());
            }
            self.add(spec, "1");
        }
        Ok(())
    }

    /// The value of an option, or its default.
    pub fn text(&self, name: &str) -> Option<&str> {
        let given = self.values.iter().rev().find(|(spec, _)| spec.name == name);
        let default = || self.specs.iter().find(|spec| spec.name == name)?.default;
        given.map(|(_, value)| value.as_str()).or_else(default)
    }

    /// Whether an option is given. Defaults do not count.
    pub fn is_set(&self, name: &str) -> bool {
        self.values.iter().any(|(spec, _)| spec.name == name)
    }

    /// The option `action` in lower case, with OCF's `meta-data` as `metadata`.
    pub fn action(&self) -> String {
        match self.text("action").unwrap_or_default().to_ascii_lowercase() {
            action if action == "meta-data" => "metadata".to_owned(),
            action => action,
        }
    }

    /// Whether a switch is on. Defaults do not count.
    pub fn is_on(&self, name: &str) -> bool {
        let given = self.values.iter().rev().find(|(spec, _)| spec.name == name);
        given.is_some_and(|(_, value)| {
            matches!(value.to_ascii_lowercase().as_str(), "1" | "yes" | "on" | "true")
        })
    }

    /// An option as a time; zero without a value.
    pub fn seconds(&self, name: &str) -> Result<Duration, String> {
        let value = self.text(name).unwrap_or("0");
        let number = value.strip_suffix('s').unwrap_or(value).parse::<f64>().ok();
        number
            .and_then(|number| Duration::try_from_secs_f64(number).ok())
            .ok_or_else(|| format!("{name}={value} is not a number of seconds"))
    }

    /// The given options that have no effect.
    pub fn idle(&self) -> impl Iterator<Item = &'static str> {
        self.values.iter().filter(|(spec, _)| spec.is_idle()).map(|(spec, _)| spec.name)
    }

    /// Warnings about options that are not known.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }
}

fn following<'a>(args: &mut impl Iterator<Item = &'a String>, of: &str) -> Result<&'a str, String> {
    args.next().map(String::as_str).ok_or_else(|| format!("option {of} needs a value"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPECS: &[Spec] = &[
        Spec::text("action", "action", "").by_default("reboot"),
        Spec::switch("ssl_insecure", ""),
        Spec::text("password", "password", ""),
    ];

    #[test]
    fn stdin_parsing_matches_fence_agents() {
        let given =
            RawOptions::from_lines(SPECS, "action=\"OFF\"\nssl-insecure=1\npassword=\"a \"b\"");
        assert_eq!((given.action().as_str(), given.text("password")), ("off", Some("a \"b")));
        assert!(given.is_on("ssl_insecure") && given.warnings().is_empty());
        for password in ["\"", "\"a", "a\"", "'a'"] {
            let given = RawOptions::from_lines(SPECS, &format!("password={password}"));
            assert_eq!(given.text("password"), Some(password));
        }
        assert_eq!(RawOptions::from_lines(SPECS, "action=meta-data").action(), "metadata");
    }
}
