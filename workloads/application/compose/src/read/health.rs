//! Reads a service's `healthcheck`.

use anyhow::{Context, bail};

use crate::document::yaml::YamlNode;
use crate::model::health::{Check, DURATION_MAX_S};

pub(crate) fn read(check: &YamlNode) -> anyhow::Result<Check> {
    let test = check.get("test");
    let words: Vec<&str> = match test.and_then(YamlNode::text) {
        Some(script) => vec!["CMD-SHELL", script],
        None => test.into_iter().flat_map(YamlNode::items).filter_map(YamlNode::text).collect(),
    };
    if words == ["NONE"] || check.get("disable").and_then(YamlNode::flag) == Some(true) {
        check.accept();
        return Ok(Check { is_disabled: true, ..Check::default() });
    }

    let command = match words[..] {
        [] => Vec::new(),
        ["CMD", _, ..] => words[1..].to_vec(),
        ["CMD-SHELL", script, ..] if !script.is_empty() => {
            [&["/bin/sh", "-c"], &words[1..]].concat()
        }
        _ => bail!(
            "line {}: its healthcheck's test needs CMD or CMD-SHELL and a command, or NONE",
            test.unwrap_or(check).line
        ),
    };

    // As in Docker, 0 selects the default.
    let setting = |key: &str, default: u64, parse: fn(&str) -> Option<u64>, example: &str| {
        let Some(part) = check.get(key) else { return anyhow::Ok(default) };
        let value = part.text().and_then(parse).with_context(|| {
            format!(
                "line {}: its healthcheck's {key} is not valid; use a value such as {example}",
                part.line
            )
        })?;
        Ok(if value == 0 { default } else { value })
    };
    // A start checks several times a second anyway.
    setting("start_interval", 0, seconds, "5s")?;

    let default = Check::default();
    Ok(Check {
        is_disabled: false,
        command: command.into_iter().map(str::to_owned).collect(),
        interval_s: setting("interval", default.interval_s, seconds, "1m30s")?,
        timeout_s: setting("timeout", default.timeout_s, seconds, "10s")?,
        retries: setting(
            "retries",
            default.retries,
            |text| text.parse::<u32>().ok().map(u64::from),
            "3",
        )?,
        start_period_s: setting("start_period", 0, seconds, "40s")?,
    })
}

/// Parses a duration such as `1m30s` or `2.5s`, rounded up to seconds.
pub(crate) fn seconds(text: &str) -> Option<u64> {
    const UNITS: [(&str, f64); 5] =
        [("us", 1e-6), ("ms", 1e-3), ("s", 1.0), ("m", 60.0), ("h", 3600.0)];
    let (mut rest, mut total) = (if text == "0" { "" } else { text }, 0.0);
    while !rest.is_empty() {
        let (number, unit) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit() && c != '.')?);
        let (name, factor) = UNITS.iter().find(|(name, _)| unit.starts_with(name))?;
        total += number.parse::<f64>().ok()? * factor;
        rest = &unit[name.len()..];
    }
    Some(total.ceil() as u64).filter(|total| *total <= DURATION_MAX_S)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parameters(text: &str) -> anyhow::Result<Vec<String>> {
        let parameters = read(&crate::document::yaml::read(text, &mut Vec::new())?)?.parameters();
        Ok(parameters.iter().map(|(name, value)| format!("{name}={value}")).collect())
    }

    #[test]
    fn a_check_keeps_its_command_and_timing() {
        let all = parameters(
            "{test: [CMD, up, -q], interval: 1m30s, timeout: 500ms, retries: 2, start_period: 8s}",
        );
        let expected = "health_cmd=up -q health_interval=90s health_timeout=1s health_retries=2 \
                        health_start_timeout=250s health_start_period=8s";
        assert_eq!(all.unwrap().join(" "), expected);
    }

    #[test]
    fn a_script_reaches_the_shell_unchanged() {
        let script = r#"test 'a b' = "\c" || exit 1"#;
        let all = parameters(&format!("test: {script}")).unwrap();
        let words = common_text::words::split(
            &all[0]["health_cmd=".len()..],
            common_text::words::Dialect::Parameter,
        );
        assert_eq!(words.unwrap(), ["/bin/sh", "-c", script]);
    }

    #[test]
    fn disabled_checks_are_skipped_and_invalid_ones_refused() {
        for text in ["{test: [NONE]}", "{test: x, disable: true}"] {
            assert!(parameters(text).unwrap().is_empty());
        }
        for text in ["{test: [curl]}", "{test: x, interval: 5}", "{test: x, retries: -1}"] {
            assert!(parameters(text).unwrap_err().to_string().starts_with("line 1"), "{text}");
        }
    }
}
