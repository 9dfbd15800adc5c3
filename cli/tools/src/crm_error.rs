//! `crm_error`: explains error codes.

use admin_base::exit::{self, EXITS, Row};
use nix::errno::Errno;

use crate::args::{Opt, ParsedArgs, flag};
use crate::output::{Element, Out};

pub(crate) const OPTIONS: &[Opt] = &[
    flag("name", 'n', "Show the name of the code as well"),
    flag("list", 'l', "Show all known codes"),
    flag("exit", 'X', "Interpret the code as a tool's exit status"),
    flag("rc", 'r', "Interpret the code as a return code"),
];

/// Return codes that are not system errors, ascending.
const RETURNS: &[Row] = &[
    (-1043, "pcmk_rc_digest_mismatch", "Digest does not match expected value"),
    (-1042, "pcmk_rc_cs_internal", "Internal corosync error"),
    (-1041, "pcmk_rc_ipc_more", "More IPC message fragments to send"),
    (-1040, "pcmk_rc_no_dc", "DC is not yet elected"),
    (-1039, "pcmk_rc_compression", "Compression/decompression error"),
    (-1038, "pcmk_rc_ns_resolution", "Nameserver resolution error"),
    (-1037, "pcmk_rc_no_transaction", "No active transaction found"),
    (-1036, "pcmk_rc_bad_xml_patch", "Bad XML patch format"),
    (-1035, "pcmk_rc_bad_input", "Bad input value provided"),
    (-1034, "pcmk_rc_disabled", "Disabled"),
    (-1033, "pcmk_rc_duplicate_id", "Two or more XML elements have the same ID"),
    (-1032, "pcmk_rc_unpack_error", "Unable to parse CIB XML"),
    (-1031, "pcmk_rc_invalid_transition", "Cluster simulation produced invalid transition"),
    (-1030, "pcmk_rc_graph_error", "Error writing graph file"),
    (-1029, "pcmk_rc_dot_error", "Error writing dot(1) file"),
    (-1028, "pcmk_rc_underflow", "Value too small to be stored in data type"),
    (-1027, "pcmk_rc_no_input", "Input file not available"),
    (-1026, "pcmk_rc_no_output", "Output message produced no output"),
    (-1025, "pcmk_rc_after_range", "Result occurs after given range"),
    (-1024, "pcmk_rc_within_range", "Result occurs within given range"),
    (-1023, "pcmk_rc_before_range", "Result occurs before given range"),
    (-1022, "pcmk_rc_undetermined", "Result undetermined"),
    (-1021, "pcmk_rc_op_unsatisfied", "Not applicable under current conditions"),
    (-1020, "pcmk_rc_ipc_pid_only", "IPC server process is active but not accepting connections"),
    (-1019, "pcmk_rc_ipc_unresponsive", "IPC server is unresponsive"),
    (-1018, "pcmk_rc_ipc_unauthorized", "IPC server is blocked by unauthorized process"),
    (-1017, "pcmk_rc_no_quorum", "Operation requires quorum"),
    (-1016, "pcmk_rc_schema_validation", "Update does not conform to the configured schema"),
    (-1015, "pcmk_rc_schema_unchanged", "Schema is already the latest available"),
    (-1014, "pcmk_rc_transform_failed", "Schema transform failed"),
    (-1013, "pcmk_rc_old_data", "Update was older than existing configuration"),
    (-1012, "pcmk_rc_diff_failed", "Application of update diff failed"),
    (-1011, "pcmk_rc_diff_resync", "Application of update diff failed, requesting full refresh"),
    (-1010, "pcmk_rc_cib_modified", "On-disk configuration was manually modified"),
    (-1009, "pcmk_rc_cib_backup", "Could not archive previous configuration"),
    (-1008, "pcmk_rc_cib_save", "Could not save new configuration to disk"),
    (-1007, "pcmk_rc_cib_corrupt", "Could not parse on-disk configuration"),
    (-1006, "pcmk_rc_multiple", "Resource active on multiple nodes"),
    (-1005, "pcmk_rc_node_unknown", "Node not found"),
    (-1004, "pcmk_rc_already", "Already in requested state"),
    (-1003, "pcmk_rc_bad_nvpair", "Bad name/value pair given"),
    (-1002, "pcmk_rc_unknown_format", "Unknown output format"),
    (-1001, "pcmk_rc_error", "Error"),
    (0, "pcmk_rc_ok", "OK"),
];

/// Codes of legacy interfaces that are not system errors.
const LEGACY: &[Row] = &[
    (201, "pcmk_err_generic", "Error"),
    (202, "pcmk_err_no_quorum", "Operation requires quorum"),
    (203, "pcmk_err_schema_validation", "Update does not conform to the configured schema"),
    (204, "pcmk_err_transform_failed", "Schema transform failed"),
    (205, "pcmk_err_old_data", "Update was older than existing configuration"),
    (206, "pcmk_err_diff_failed", "Application of update diff failed"),
    (207, "pcmk_err_diff_resync", "Application of update diff failed, requesting full refresh"),
    (208, "pcmk_err_cib_modified", "On-disk configuration was manually modified"),
    (209, "pcmk_err_cib_backup", "Could not archive previous configuration"),
    (210, "pcmk_err_cib_save", "Could not save new configuration to disk"),
    (211, "pcmk_err_schema_unchanged", "Schema is already the latest available"),
    (212, "pcmk_err_cib_corrupt", "Could not parse on-disk configuration"),
    (213, "pcmk_err_multiple", "Resource active on multiple nodes"),
    (214, "pcmk_err_node_unknown", "Node not found"),
    (215, "pcmk_err_already", "Already in requested state"),
    (216, "pcmk_err_bad_nvpair", "Bad name/value pair given"),
    (217, "pcmk_err_unknown_format", "Unknown output format"),
];

/// Name and text of a system error.
fn system(code: i32) -> Option<(String, String)> {
    let errno = Errno::from_raw(code);
    if code <= 0 || errno == Errno::UnknownErrno {
        return None;
    }
    let text = std::io::Error::from_raw_os_error(code).to_string();
    let text = text.split(" (os error").next().unwrap_or_default().to_string();
    Some((format!("{errno:?}"), text))
}

fn lookup(code: i32, given: &ParsedArgs) -> (String, String) {
    let row = |rows: &[Row], code: i32| {
        rows.iter().find(|r| r.0 == code).map(|r| (r.1.to_string(), r.2.to_string()))
    };
    if given.has("exit") {
        row(EXITS, code).unwrap_or(("CRM_EX_UNKNOWN".into(), "Unknown exit status".into()))
    } else if given.has("rc") {
        let unknown = || match code {
            1.. => format!("Unknown error {code}"),
            _ => "Error".into(),
        };
        row(RETURNS, code).or(system(code)).unwrap_or_else(|| ("Unknown".into(), unknown()))
    } else if code == 0 {
        ("pcmk_ok".into(), "OK".into())
    } else {
        let code = code.abs();
        row(LEGACY, code).or(system(code)).unwrap_or(("Unknown".into(), "Unknown error".into()))
    }
}

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> i32 {
    let with_name = given.has("name");
    let listing = given.has("list");
    let mut codes = Vec::new();
    if listing && given.has("exit") {
        codes.extend(EXITS.iter().map(|r| r.0));
    } else if listing && given.has("rc") {
        codes.extend(RETURNS.iter().map(|r| r.0));
        codes.extend((1..=200).filter(|c| system(*c).is_some()));
    } else if listing {
        codes.push(0);
        codes.extend((1..=200).filter(|c| system(*c).is_some()));
        codes.extend(LEGACY.iter().map(|r| r.0));
    } else {
        for text in &given.rest {
            match text.parse() {
                Ok(code) => codes.push(code),
                Err(_) => {
                    out.fail(&format!("{text} is not a number"));
                    return exit::USAGE;
                }
            }
        }
    }
    for code in codes {
        let (name, text) = lookup(code, given);
        match (listing, with_name) {
            (true, true) => out.line(&format!("{code:5}: {name:26}  {text}")),
            (true, false) => out.line(&format!("{code:5}: {text}")),
            (false, true) => out.line(&format!("{name} - {text}")),
            (false, false) => out.line(&text),
        }
        let element = Element::new("result-code").attr("code", code);
        out.xml(element.maybe("name", with_name.then_some(name)).attr("description", text));
    }
    exit::OK
}
