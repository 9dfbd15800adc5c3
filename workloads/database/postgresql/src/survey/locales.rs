//! Checks that this node has the locales of a new database.

use std::process::Command;
use std::time::Duration;

use anyhow::ensure;

use crate::installation::run_within;

/// Far more than `locale` needs, and well within the limit of a survey. Without an answer, nothing is refused.
const TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn ensure_installed(initdb_options: &[String]) -> anyhow::Result<()> {
    for name in named_in(initdb_options) {
        ensure!(
            !is_missing(name),
            "the locale {name} is not installed: generate it, or choose another in initdb_options"
        );
    }
    Ok(())
}

/// The values of `--locale` and of options such as `--lc-collate`.
fn named_in(options: &[String]) -> Vec<&str> {
    let mut names = Vec::new();
    let mut words = options.iter().map(String::as_str);
    while let Some(word) = words.next() {
        let option = word.split('=').next().unwrap_or(word);
        if option != "--locale" && !option.starts_with("--lc-") {
            continue;
        }
        match word.split_once('=') {
            Some((_, name)) => names.push(name),
            None => names.extend(words.next()),
        }
    }
    names
}

/// `locale` complains of a missing locale, but still succeeds. Without that program, only `initdb` can tell.
fn is_missing(name: &str) -> bool {
    let mut locale = Command::new("locale");
    locale.arg("charmap").env("LC_ALL", name);
    run_within(&mut locale, TIMEOUT).is_ok_and(|output| !output.stderr.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn only_locales_of_the_system_are_looked_for() {
        let options = words("--locale=a --locale-provider=icu --icu-locale=b --lc-time c -E UTF8");
        assert_eq!(named_in(&options), ["a", "c"]);
    }

    #[test]
    fn a_missing_locale_is_named() {
        ensure_installed(&words("--locale=C")).unwrap();

        let error = ensure_installed(&words("--locale=C --lc-collate=xx_XX.UTF-8")).unwrap_err();
        assert!(error.to_string().contains("xx_XX.UTF-8 is not installed"), "{error}");
    }
}
