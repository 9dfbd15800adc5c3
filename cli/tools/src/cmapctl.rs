//! `corosync-cmapctl`: the settings of the membership layer, and the state of its links.

use std::collections::BTreeMap;

use admin_base::error::ToolError;
use admin_base::exit;
use admin_base::live::request_as_self as ask;
use crm_api::{Request, Response};
use membership_api::{self as api, Library};

use crate::args::{Opt, ParsedArgs, Value, flag, opt, value};
use crate::common::failure;
use crate::corosync::finish;
use crate::libraries::Connection;
use crate::output::Out;

pub(crate) const OPTIONS: &[Opt] = &[
    flag("get", 'g', "Show only the named keys instead of matching by prefix"),
    value(
        "map",
        'm',
        "Map to use: icmap (settings, the default) or stats (link and client statistics)",
    ),
    flag("track", 't', "Track changes to the named keys"),
    flag("track-prefix", 'T', "Track changes to keys with this prefix"),
    flag("set", 's', "KEY TYPE VALUE; only quorum.cancel_wait_for_all can be set"),
    flag("binary", 'b', "").implied("binary values are shown in hexadecimal"),
    flag("delete", 'd', ""),
    flag("delete-prefix", 'D', ""),
    value("load", 'p', ""),
    flag("clear", 'C', ""),
    opt("help", 'h', Value::No, ""),
];

const WAIT_FOR_ALL: &str = "quorum.cancel_wait_for_all";

/// Key to type and value.
type Keys = BTreeMap<String, (String, String)>;

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> i32 {
    finish(perform(given, out), out)
}

fn perform(given: &ParsedArgs, out: &mut Out) -> Result<i32, ToolError> {
    if given.has("set") {
        return set(given);
    }
    if ["delete", "delete-prefix", "load"].iter().any(|option| given.has(option)) {
        let text = "settings are read from corosync.conf: edit it on all nodes and run `corosync-cfgtool \
            -R`";
        return Err(failure(text));
    }
    if given.has("clear") {
        return Err(failure("link state is not a counter and cannot be cleared"));
    }
    // This may fail: library access is restricted, and a daemon running on Corosync does not serve the
    // libraries.
    let programs = Connection::open(Library::Cmap).ok();
    let read_keys = || read(given, programs.as_ref());
    if given.has("track") || given.has("track-prefix") {
        return track(given, out, read_keys);
    }
    let keys = read_keys()?;
    if !given.has("get") {
        let wanted = |key: &str| {
            given.rest.is_empty() || given.rest.iter().any(|prefix| key.starts_with(prefix))
        };
        let mut found = keys.iter().filter(|(key, _)| wanted(key)).peekable();
        let code = if found.peek().is_some() { exit::OK } else { exit::ERROR };
        found.for_each(|(key, (kind, value))| out.line(&format!("{key} ({kind}) = {value}")));
        return Ok(code);
    }
    if given.rest.is_empty() {
        return Err(failure("a key is required: -g KEY"));
    }
    for key in &given.rest {
        let Some((kind, value)) = keys.get(key) else {
            return Err(failure(format!("Can't get key {key}. Error CS_ERR_NOT_EXIST")));
        };
        if out.quiet {
            out.value(value);
        } else {
            out.line(&format!("{key} ({kind}) = {value}"));
        }
    }
    Ok(exit::OK)
}

fn set(given: &ParsedArgs) -> Result<i32, ToolError> {
    match &given.rest[..] {
        [key, _, value] if key == WAIT_FOR_ALL && value == "1" => {
            ask(&Request::CancelWaitForAll)?;
            Ok(exit::OK)
        }
        [key, _, _] => Err(failure(format!(
            "{key} cannot be set directly: edit corosync.conf on all nodes and run `corosync-cfgtool \
                 -R`"
        ))),
        _ => Err(failure("a key, a type and a value are required: -s KEY TYPE VALUE")),
    }
}

fn read(given: &ParsedArgs, programs: Option<&Connection>) -> Result<Keys, ToolError> {
    let of_stats = match given.get("map") {
        None | Some("icmap") => false,
        Some("stats") => true,
        Some(other) => {
            let text = format!("unknown map '{other}'; use icmap or stats");
            return Err(failure(text));
        }
    };
    let Response::Cmap(keys) = ask(&Request::Cmap { prefix: String::new() })? else {
        return Err(ToolError::unexpected_response());
    };
    let keys = keys.into_iter().map(|(key, kind, value)| (key, (kind, value)));
    let all = client_stats(programs).into_iter().chain(keys);
    Ok(all.filter(|(key, _)| key.starts_with("stats.") == of_stats).collect())
}

/// The keys as library clients see them, including client-set keys and connection keys.
fn client_stats(programs: Option<&Connection>) -> Keys {
    let asked = programs.map(|daemon| daemon.ask(&api::Request::Keys(String::new())));
    // The daemon's own keys, which agents rely on, are still shown.
    let Some(Ok(api::Response::Keys(keys))) = asked else { return Keys::new() };
    keys.into_iter().filter_map(|(key, value)| Some((key, shown(&value)?))).collect()
}

/// The name of a value's type, and the value as text.
fn shown(value: &api::Value) -> Option<(String, String)> {
    let bytes = &value.bytes[..];
    let (kind, text) = match value.kind {
        1 => ("i8", i8::from_ne_bytes(bytes.try_into().ok()?).to_string()),
        2 => ("u8", u8::from_ne_bytes(bytes.try_into().ok()?).to_string()),
        3 => ("i16", i16::from_ne_bytes(bytes.try_into().ok()?).to_string()),
        4 => ("u16", u16::from_ne_bytes(bytes.try_into().ok()?).to_string()),
        5 => ("i32", i32::from_ne_bytes(bytes.try_into().ok()?).to_string()),
        6 => ("u32", u32::from_ne_bytes(bytes.try_into().ok()?).to_string()),
        7 => ("i64", i64::from_ne_bytes(bytes.try_into().ok()?).to_string()),
        8 => ("u64", u64::from_ne_bytes(bytes.try_into().ok()?).to_string()),
        9 => ("flt", format!("{:.6}", f32::from_ne_bytes(bytes.try_into().ok()?))),
        10 => ("dbl", format!("{:.6}", f64::from_ne_bytes(bytes.try_into().ok()?))),
        api::Value::TEXT => ("str", String::from_utf8_lossy(bytes).into_owned()),
        _ => {
            ("bin", bytes.iter().map(|byte| format!("\\x{byte:02X}")).collect::<Vec<_>>().concat())
        }
    };
    Some((kind.to_owned(), text))
}

/// Prints changes until the daemon exits.
fn track(
    given: &ParsedArgs,
    out: &mut Out,
    read_keys: impl Fn() -> Result<Keys, ToolError>,
) -> Result<i32, ToolError> {
    let wanted = |key: &String| match given.has("track") {
        true => given.rest.contains(key),
        false => given.rest.iter().any(|prefix| key.starts_with(prefix)),
    };
    let mut last = read_keys()?;
    loop {
        std::thread::sleep(std::time::Duration::from_millis(500));
        let now = read_keys()?;
        for (key, (kind, value)) in now.iter().filter(|(key, _)| wanted(key)) {
            if last.get(key).is_none_or(|(_, old)| old != value) {
                out.line(&format!("{key} ({kind}) = {value}"));
            }
        }
        for key in last.keys().filter(|key| wanted(key) && !now.contains_key(*key)) {
            out.line(&format!("{key} was deleted"));
        }
        out.flush();
        last = now;
    }
}
