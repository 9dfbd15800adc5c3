//! Environment files: `.env` and a service's `env_file`.
//!
//! Source: "Env_file format" in the Compose Specification, and the behaviour of Docker Compose.

use anyhow::{Context, ensure};

use super::variables::{Values, Variables};

/// Maximum number of variables per file.
const COUNT_MAX: usize = 100_000;

/// Parses a file's variables in order. They can refer to `own`, and are added to it.
pub(crate) fn parse(
    path: &str,
    text: &str,
    variables: &Variables,
    own: &mut Values,
    notes: &mut Vec<String>,
) -> anyhow::Result<Vec<(String, String)>> {
    let (mut all, mut rest, mut line) = (Vec::new(), text, 1);
    loop {
        let begin = rest.trim_start();
        line += rest[..rest.len() - begin.len()].matches('\n').count();
        if begin.is_empty() {
            return Ok(all);
        }
        if begin.starts_with('#') {
            rest = end_of_line(begin).1;
            continue;
        }
        let place = format!("{path}, line {line}");
        ensure!(all.len() < COUNT_MAX, "{path} has more than {COUNT_MAX} variables");
        let (name, written, after) = statement(begin).with_context(|| place.clone())?;
        line += begin[..begin.len() - after.len()].matches('\n').count();
        rest = after;
        let after_name = begin.split_once(['=', ':']).map_or("", |(_, after)| after);
        if matches!(&written, RawValue::Template(text) if text.starts_with('#'))
            && after_name.starts_with([' ', '\t'])
            && after_name.trim_start().starts_with('#')
        {
            notes.push(format!(
                "{place}: as in Compose, what looks like a comment is the value of {name}; for an empty value, \
                 write {name}=\"\""
            ));
        }
        let value = match written {
            RawValue::Nothing => variables.get(name).map(str::to_owned),
            RawValue::Literal(text) => Some(text),
            RawValue::Template(text) => Some(variables.interpolate(&place, &text, own, notes)?),
        };
        if let Some(value) = value {
            variables.charge_bytes(value.len())?;
            if let Some(odd) = value.chars().next().and_then(common_text::lookalike) {
                notes.push(format!("{place}: {odd} is kept as part of the value"));
            }
            own.insert(name.to_owned(), value.clone());
            all.push((name.to_owned(), value));
        }
    }
}

/// A variable's raw value.
enum RawValue {
    /// A name only: the value is inherited from the environment.
    Nothing,
    Literal(String),
    /// Subject to interpolation.
    Template(String),
}

fn end_of_line(text: &str) -> (&str, &str) {
    text.split_at(text.find('\n').unwrap_or(text.len()))
}

/// Parses `[export] NAME[=VALUE]` or `NAME: VALUE`, and returns the remaining text.
fn statement(text: &str) -> anyhow::Result<(&str, RawValue, &str)> {
    let is_blank = |c: char| c.is_whitespace() && c != '\n';
    let text =
        text.strip_prefix("export").filter(|rest| rest.starts_with(is_blank)).unwrap_or(text);
    let (name, rest) = text.split_at(text.find(['=', ':', '\n']).unwrap_or(text.len()));
    let name = name.trim();
    let is_valid = name.chars().all(|c| c.is_alphanumeric() || "_.-[]".contains(c));
    ensure!(
        is_valid && !name.is_empty(),
        "expected NAME=VALUE; a name consists of letters, digits, '_', '.' and '-'"
    );
    let Some(value) = rest.strip_prefix(['=', ':']) else {
        return Ok((name, RawValue::Nothing, rest));
    };
    let Some(mark) =
        value.trim_start_matches(is_blank).chars().next().filter(|c| matches!(c, '"' | '\''))
    else {
        let (value, rest) = end_of_line(value);
        let value =
            value.trim_start_matches(is_blank).split(" #").next().unwrap_or_default().trim();
        return Ok((name, RawValue::Template(value.to_owned()), rest));
    };
    let quoted = &value.trim_start_matches(is_blank)[1..];
    let (value, rest) = unquoted(quoted, mark)
        .with_context(|| format!("the value of {name} has no closing {mark}"))?;
    Ok((name, if mark == '"' { RawValue::Template(value) } else { RawValue::Literal(value) }, rest))
}

/// Returns the value up to the closing quote, and the remaining text.
fn unquoted(text: &str, mark: char) -> Option<(String, &str)> {
    let (mut value, mut chars) = (String::new(), text.chars());
    loop {
        match chars.next()? {
            c if c == mark => return Some((value, chars.as_str())),
            '\\' => match chars.next()? {
                c if c == mark => value.push(c),
                c if mark == '\'' => value.extend(['\\', c]),
                // Interpolation turns `$$` into one dollar sign.
                '$' => value.push_str("$$"),
                c => match "abfnrtv\\".find(c) {
                    Some(at) => value.push(char::from(b"\x07\x08\x0c\n\r\t\x0b\\"[at])),
                    None => value.extend(['\\', c]),
                },
            },
            c => value.push(c),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(text: &str) -> anyhow::Result<Vec<String>> {
        let variables = Variables::new([("OUTER".to_owned(), "o".to_owned())].into());
        let all = parse(".env", text, &variables, &mut Values::new(), &mut Vec::new())?;
        Ok(all.iter().map(|(name, value)| format!("{name}:{value}")).collect())
    }

    #[test]
    fn values_are_read_as_compose_reads_them() {
        for (line, expected) in [
            ("export A=3 # stable", "A:3"),
            ("A = \"a # b\" # c", "A:a # b"),
            ("A=a#b", "A:a#b"),
            ("A=  # none # b", "A:# none"),
            ("A=\"\" # none", "A:"),
            ("A: b:c", "A:b:c"),
            ("A=${ROOT}/db", "A:/mnt/db"),
            ("A=\"${ROOT}\\$ROOT$$\"", "A:/mnt$ROOT$"),
            ("A='${ROOT}\\t\\'s'", "A:${ROOT}\\t's"),
            ("A=\"a\\\"b\\tc\\\\n\\d\"", "A:a\"b\tc\\n\\d"),
            ("A=a\\tb", "A:a\\tb"),
            ("A='one\ntwo'", "A:one\ntwo"),
            ("OUTER", "OUTER:o"),
        ] {
            let text = format!("# x\nROOT=/mnt\n\nUNSET\n{line}\n");
            assert_eq!(values(&text).unwrap(), ["ROOT:/mnt", expected]);
        }
        assert_eq!(values("OUTER=i\nA=$OUTER").unwrap(), ["OUTER:i", "A:o"]);
    }

    #[test]
    fn errors_name_their_line() {
        let doubling = "A=x\n".to_owned() + &"A=$A$A\n".repeat(40);
        for (text, reason) in [
            ("A='1\n2'\nB C=1", ".env, line 3: expected NAME=VALUE"),
            ("\nA='open\n", ".env, line 2: the value of A has no closing '"),
            ("A=${B:?}", ".env, line 1: the required variable B"),
            (&doubling, "the file is too large"),
        ] {
            let error = format!("{:#}", values(text).unwrap_err());
            assert!(error.contains(reason), "{error}");
        }
    }
}
