//! Lists in the value of one agent parameter, such as `work_mem=8MB; search_path='a, b'`.

/// Splits at semicolons and line breaks outside quotes.
pub fn split(text: &str) -> Vec<&str> {
    let mut quote = None;
    let ends_item = move |c: char| {
        match quote {
            Some(open) if c == open => quote = None,
            None if c == '\'' || c == '"' => quote = Some(c),
            _ => {}
        }
        c == '\n' || (c == ';' && quote.is_none())
    };
    text.split(ends_item).map(str::trim).filter(|item| !item.is_empty()).collect()
}

/// Parses server settings. Names are lowercased and values are unquoted.
///
/// # Errors
/// If an item is not `NAME=VALUE`.
pub fn settings(text: &str) -> Result<Vec<(String, String)>, String> {
    split(text).into_iter().map(setting).collect()
}

/// Parses one `NAME=VALUE`. The value may be in single quotes.
///
/// # Errors
/// If the item is malformed.
pub fn setting(item: &str) -> Result<(String, String), String> {
    let is_name = |name: &str| {
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_.".contains(c))
    };
    let pair = item.split_once('=').map(|(name, value)| (name.trim(), value.trim()));
    let pair = pair.filter(|(name, value)| is_name(name) && !value.contains(char::is_control));
    let (name, value) = pair.ok_or_else(|| format!("{item:?} is not of the form NAME=VALUE"))?;
    let quoted = value.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''));
    Ok((name.to_ascii_lowercase(), quoted.map_or(value.to_owned(), |text| text.replace("''", "'"))))
}

/// The inverse of [`settings`].
pub fn join(settings: &[(String, String)]) -> String {
    let item = |(name, value): &(String, String)| {
        let is_plain = !value.is_empty() && !value.contains([';', '\'', '"', ' ']);
        match is_plain {
            true => format!("{name}={value}"),
            false => format!("{name}='{}'", value.replace('\'', "''")),
        }
    };
    settings.iter().map(item).collect::<Vec<_>>().join("; ")
}

/// Server settings that the agent manages and users cannot set.
pub const MANAGED: [&str; 26] = [
    "config_file",
    "data_directory",
    "external_pid_file",
    "hba_file",
    "hot_standby",
    "include",
    "include_dir",
    "include_if_exists",
    "port",
    "primary_conninfo",
    "primary_slot_name",
    "recovery_min_apply_delay",
    "recovery_target",
    "recovery_target_action",
    "recovery_target_inclusive",
    "recovery_target_lsn",
    "recovery_target_name",
    "recovery_target_time",
    "recovery_target_timeline",
    "recovery_target_xid",
    "restart_after_crash",
    "ssl",
    "synchronized_standby_slots",
    "synchronous_standby_names",
    "unix_socket_directories",
    "wal_log_hints",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_round_trip() {
        let text = "work_mem=8MB; archive_command='cp \"%p\" it''s; true'; search_path=''";
        let all = settings(text).unwrap();
        assert_eq!(all[1].1, "cp \"%p\" it's; true");
        assert_eq!(join(&all), text);
    }

    #[test]
    fn malformed_items_are_rejected() {
        for text in ["work_mem", "=1", "a b=1", "a=1\r2"] {
            assert!(settings(text).is_err(), "{text}");
        }
    }
}
