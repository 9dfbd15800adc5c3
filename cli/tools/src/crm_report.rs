//! `crm_report`: collects diagnostic data in one archive.

use admin_base::error::ToolError;
use admin_base::report::{self, Options};

use crate::args::{Opt, ParsedArgs, Value, flag, opt, value};
use crate::output::Out;

pub(crate) const OPTIONS: &[Opt] = &[
    value("from", 'f', "Start of the report period"),
    value("to", 't', "End of the report period (default: now)"),
    value("nodes", 'n', "Nodes to collect from over ssh (default: all cluster nodes)"),
    flag("single-node", 'S', "Collect from this node only"),
    value("dest", ' ', "Archive name without the extension; - for standard output"),
    flag("as-directory", 'd', "Write a directory instead of an archive"),
    value("logfile", 'l', "Additional log file to include"),
    value("sanitize", 'p', "Regular expression for additional option names to redact"),
    value("user", 'u', "User for ssh"),
    value("rsh", 'e', "Command to use instead of ssh"),
    flag("sos-mode", ' ', "For sosreport: collect from this node only"),
    opt("version", 'v', Value::No, ""),
    value("node", ' ', "").alias("nodes"),
    flag("features", ' ', ""),
    flag("trace", 'x', "").idle("this is not a shell script"),
    flag("sanitize-defaults", 's', "").implied("secrets are always removed"),
    flag("no-search", 'M', "").implied("log locations are read from the configuration"),
    flag("corosync", 'C', "").implied("only one cluster type is supported"),
    value("cluster", 'c', "").idle("only one cluster type is supported"),
    value("max-depth", 'D', "").idle("no file search is performed"),
    value("patterns", 'L', "").idle("logs are collected but not analysed"),
    value("cts", 'T', "").idle("CTS logs are not supported"),
    value("cts-log", ' ', "").idle("CTS logs are not supported"),
];

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    if given.has("features") {
        out.line(&crate::daemons::features_text());
        return Ok(());
    }
    let listed = given.all("nodes").into_iter().flat_map(|names| names.split([' ', ',']));
    let nodes = match given.has("single-node") || given.has("sos-mode") {
        true => Some(Vec::new()),
        false => given.has("nodes").then(|| listed.collect()),
    };
    let options = Options {
        from: given.get("from"),
        to: given.get("to"),
        nodes,
        destination: given.get("dest").or(given
            .rest
            .first()
            .map(String::as_str)
            .filter(|name| *name != "-")),
        as_directory: given.has("as-directory"),
        logs: given.all("logfile"),
        secret_names: given.all("sanitize").into_iter().flat_map(str::split_whitespace).collect(),
        remote_shell: given.get("rsh"),
        remote_user: given.get("user"),
    };
    let path = report::create(&options, &mut |text| out.error(text))?;
    path.iter().for_each(|path| out.line(&report::summary(path)));
    Ok(())
}
