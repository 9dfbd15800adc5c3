//! A node's environment files: `NAME=VALUE` lines, as in `/etc/default/pacemaker`. `crm-settings` defines
//! the variables.

/// Distribution-specific paths. Existing files are read in this order, and the last assignment wins.
pub const FILES: [&str; 4] = [
    "/etc/default/pacemaker",
    "/etc/sysconfig/pacemaker",
    "/etc/default/sbd",
    "/etc/sysconfig/sbd",
];

/// The names and values in a file. Lines that are not assignments are skipped, as systemd does.
pub fn assignments(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let lines = text.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';']));
    lines.filter_map(|line| line.split_once('=')).map(|(name, value)| {
        let exported = name.strip_prefix("export").filter(|n| n.starts_with(char::is_whitespace));
        let value = value.trim();
        let quoted = ['"', '\''].iter().find_map(|q| value.strip_prefix(*q)?.split(*q).next());
        (exported.unwrap_or(name).trim(), quoted.unwrap_or(value))
    })
}
