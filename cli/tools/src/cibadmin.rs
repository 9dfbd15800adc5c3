//! `cibadmin`: reads and changes the CIB.
//!
//! Each command option becomes one [`Operation`]. Scripts parse the messages and exit statuses, so they are
//! Pacemaker's.

use std::io::IsTerminal;

use admin_base::cib::Cib;
use admin_base::connect::connect;
use admin_base::error::ToolError;
use admin_base::exit;
use admin_base::input;
use cib_store::acl::{Access, access};
use cib_store::{Operation, StoreError, Target};
use cib_xml::{Doc, Node, Style, digest};

use crate::args::{Opt, ParsedArgs, Value, flag, opt, value};
use crate::common::usage;
use crate::output::{Element, Out};

pub(crate) const OPTIONS: &[Opt] = &[
    flag("query", 'Q', "Print the CIB or a part of it"),
    flag("create", 'C', "Create an element that does not exist yet"),
    flag("modify", 'M', "Merge an element into the one with the same name and id"),
    flag("replace", 'R', "Replace an element"),
    flag("patch", 'P', "Apply a patchset (see crm_diff)"),
    flag("delete", 'D', "Delete the first element that matches"),
    flag("delete-all", 'd', "Delete all elements that match --xpath"),
    flag("erase", 'E', "Erase the contents of the CIB"),
    flag("bump", 'B', "Increase the epoch by one"),
    flag("upgrade", 'u', "Upgrade the configuration to the latest schema"),
    opt("empty", 'a', Value::Optional, "Print an empty CIB, optionally for this schema"),
    flag("features", '!', ""),
    flag("md5-sum", '5', "Print the on-disk digest of the XML"),
    flag("md5-sum-versioned", '6', "Print the patchset digest of the XML"),
    value("xml-file", 'x', "Read XML from this file"),
    value("xml-text", 'X', "Read XML from this string"),
    flag("xml-pipe", 'p', "Read XML from standard input"),
    value("scope", 'o', "Limit the operation to this section"),
    value("xpath", 'A', "Limit the operation to elements that match this XPath expression"),
    value("user", 'U', "Run with this user's permissions (root and hacluster only)"),
    opt(
        "show-access",
        'S',
        Value::Optional,
        "With --query and --user: show the user's access rights",
    ),
    flag("score", ' ', "Evaluate values such as score++ as arithmetic expressions").implied(
        "such values \
        are always evaluated",
    ),
    flag("allow-create", 'c', "With --modify: create the element if it does not exist"),
    flag("no-children", 'n', "Omit the children of matching elements"),
    flag("node-path", 'e', "Print the paths of matching elements"),
    flag("force", 'f', "Force a dangerous operation"),
    value("timeout", 't', "Seconds to wait for the cluster"),
    flag("local", 'l', "").implied("every node has a full copy of the CIB"),
    flag("sync-call", 's', "").implied("calls are always synchronous"),
    value("node", 'N', "").implied("all nodes have the same CIB"),
    value("host", ' ', "").alias("node").implied("all nodes have the same CIB"),
    flag("no-bcast", 'b', "").idle("changes are always replicated to all nodes"),
    flag("extended-version", ' ', "").alias("features"),
    opt("quiet", ' ', Value::No, ""),
];

const COMMANDS: [&str; 13] = [
    "query",
    "create",
    "modify",
    "replace",
    "patch",
    "delete",
    "delete-all",
    "erase",
    "bump",
    "upgrade",
    "empty",
    "md5-sum",
    "md5-sum-versioned",
];

const DANGEROUS: &str = "The supplied command is considered dangerous. To prevent accidental \
                         destruction of the cluster, the --force flag is required in order to \
                         proceed.";

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> i32 {
    if given.has("features") {
        out.line(&crate::daemons::features_text());
        return exit::OK;
    }
    let done = perform(given, out);
    out.status(done)
}

fn perform(given: &ParsedArgs, out: &mut Out) -> Result<i32, ToolError> {
    if let Some(word) = given.rest.first() {
        return Err(usage(format!("unexpected argument '{word}'")));
    }
    let command = given.last_of(&COMMANDS).unwrap_or("query");
    match command {
        "empty" => return Ok(print_empty(given, out)),
        "md5-sum" | "md5-sum-versioned" => return print_digest(given, out, command),
        "erase" | "delete-all" | "upgrade" if !given.has("force") => {
            return Err(ToolError::new(exit::UNSAFE, DANGEROUS));
        }
        _ => {}
    }

    if let Some(user) = given.get("user") {
        if !may_impersonate() {
            return Err(ToolError::new(
                exit::INSUFFICIENT_PRIVILEGES,
                "only root and hacluster may act as another user",
            ));
        }
        if given.has("show-access") {
            return show_access(given, out, user);
        }
        // SAFETY: tools are single-threaded, and nothing has read the environment yet.
        unsafe {
            std::env::set_var("CIB_user", user);
            // Any inherited groups are those of the previous user.
            std::env::remove_var("CIB_user_groups");
        }
    }

    let op = operation(given, command)?;
    crate::common::set_time_limit(given)?;
    let mut cib = connect().map_err(|e| {
        if !e.detail.is_empty() {
            errln!("{}", e.detail);
        }
        ToolError::new(
            e.exit_code(),
            format!("Could not connect to the CIB API: {}", e.kind.text()),
        )
    })?;
    if matches!(op, Operation::Upgrade { .. })
        && !cib.is_live()
        && let Ok(doc) = cib.read()
    {
        crate::schema::log_upgrade(&doc, out.verbose);
    }

    let op = with_status(op, cib.as_mut())?;
    match cib.apply(&op, given.has("force")) {
        Ok(applied) => {
            if let Some(doc) = applied.output {
                print_result(given, out, &doc);
            }
            Ok(exit::OK)
        }
        Err(error) => Ok(report_failure(out, &error)),
    }
}

/// Whether impersonation is allowed. The daemon also checks this, but the tool must not silently fall back to
/// its own identity.
fn may_impersonate() -> bool {
    let user = nix::unistd::geteuid();
    let name = || nix::unistd::User::from_uid(user).ok().flatten().map(|user| user.name);
    user.is_root() || name().as_deref() == Some("hacluster")
}

/// Adds the current status section to a replacement CIB that has none: the running state does not change with the
/// configuration.
fn with_status(op: Operation, cib: &mut dyn Cib) -> Result<Operation, ToolError> {
    let Operation::Replace { target: Target::Whole, xml } = &op else { return Ok(op) };
    let mut new = input::parse(xml, "input XML")?;
    if new.root().name() != "cib" || new.root().child("status").is_some() {
        return Ok(op);
    }

    let current = cib.read()?;
    let root = new.root_id();
    if let Some(status) = current.root().child("status") {
        new.append_copy(root, status);
    }
    Ok(Operation::Replace { target: Target::Whole, xml: new.root().to_xml(Style::Compact) })
}

/// Prints the error of a failed operation, and returns the exit status.
fn report_failure(out: &mut Out, error: &StoreError) -> i32 {
    out.fail(&format!("CIB API call failed: {}", error.kind.text()));

    // Pacemaker's output omits the cause, so a script does not get it for an invalid CIB.
    let is_detailed = match error.kind {
        cib_store::ErrorKind::SchemaInvalid => std::io::stderr().is_terminal(),
        cib_store::ErrorKind::TooLarge => true,
        _ => false,
    };
    if (out.verbose > 0 || is_detailed) && !error.detail.is_empty() {
        out.error(&error.detail);
    }
    if let Some(output) = &error.output {
        print_xml(out, output);
    }
    error.exit_code()
}

fn print_xml(out: &mut Out, text: &str) {
    out.print(text);
    out.xml(Element::new("output").raw(text));
}

fn print_result(given: &ParsedArgs, out: &mut Out, doc: &Doc) {
    if given.has("node-path") {
        for path in doc.root().children_named("xpath-query-path") {
            let path = path.attr("id").unwrap_or_default();
            out.line(path);
            out.xml(Element::new("node-path").attr("path", path));
        }
        return;
    }
    print_xml(out, &doc.root().to_xml(Style::Pretty));
}

fn print_empty(given: &ParsedArgs, out: &mut Out) -> i32 {
    let mut doc = cib_store::empty_cib();
    let root = doc.root_id();
    doc.set_attr(root, "epoch", "1");
    if let Some(schema) = given.get("empty") {
        doc.set_attr(root, "validate-with", schema);
    }
    print_xml(out, &doc.root().to_xml(Style::Pretty));
    exit::OK
}

fn print_digest(given: &ParsedArgs, out: &mut Out, command: &str) -> Result<i32, ToolError> {
    let text = crate::common::xml_argument(given)?;
    let Some(text) = text else {
        return Err(usage("Please supply XML to process with -X, -x, or -p"));
    };
    let doc = input::parse(&text, "input")?;
    let digest = match command {
        "md5-sum" => digest::on_disk(doc.root()),
        _ => digest::v2(doc.root()),
    };
    out.line(&digest);
    out.xml(Element::new("md5-sum").attr("digest", &digest));
    Ok(exit::OK)
}

fn operation(given: &ParsedArgs, command: &str) -> Result<Operation, ToolError> {
    let target = match given.last_of(&["scope", "xpath"]) {
        Some("scope") => {
            let section = given.get("scope").unwrap_or_default();
            if cib_store::section_path(section).is_none() {
                return Err(usage(format!("Invalid value '{section}' for '--scope'")));
            }
            Target::Section(section.into())
        }
        Some(_) => Target::XPath(given.get("xpath").unwrap_or_default().into()),
        None => Target::Whole,
    };
    let text = crate::common::xml_argument(given)?;
    // The XML input, checked to be well-formed. Only some commands require it.
    let xml = || {
        let text = text.clone().ok_or(ToolError::new(
            exit::DATAERR,
            "Please supply XML to process with -X, -x, or -p",
        ))?;
        input::parse(&text, "input XML").map(|_| text)
    };

    Ok(match command {
        "query" => Operation::Query {
            target,
            no_children: given.has("no-children"),
            paths: given.has("node-path"),
        },
        "create" => Operation::Create { target, xml: xml()? },
        "modify" => Operation::Modify {
            target,
            xml: xml()?,
            allow_create: given.has("allow-create"),
            score: true,
        },
        "replace" => Operation::Replace { target, xml: xml()? },
        "patch" => Operation::Patch { xml: xml()? },
        "delete" if matches!(target, Target::XPath(_)) => Operation::Delete { target, xml: None },
        "delete" => Operation::Delete { target, xml: Some(xml()?) },
        "delete-all" => match target {
            Target::XPath(xpath) => Operation::DeleteAll { xpath },
            _ => return Err(usage("--delete-all requires --xpath")),
        },
        "erase" => Operation::Erase,
        "bump" => Operation::BumpEpoch,
        "upgrade" => Operation::Upgrade { max: None },
        other => return Err(usage(format!("unknown command {other}"))),
    })
}

/// Prints the CIB, annotated with the access rights of `user`.
fn show_access(given: &ParsedArgs, out: &mut Out, user: &str) -> Result<i32, ToolError> {
    let mut cib = connect().map_err(|e| ToolError::new(e.exit_code(), e.kind.text()))?;
    let doc = cib.read()?;
    let rights = access(&doc, &admin_base::cib::user_named(user));
    let style = match given.get("show-access").unwrap_or("auto") {
        "auto" if std::io::stdout().is_terminal() => "color",
        "auto" => "text",
        style @ ("color" | "text" | "namespace") => style,
        other => {
            return Err(usage(format!("Unknown style {other} of --show-access")));
        }
    };

    let mut text = format!("<!-- ACLs as evaluated for user {user} -->\n");
    write_access(doc.root(), &rights, style, 0, None, &mut text);
    if style == "color" {
        out.print_with_controls(&text);
        out.xml(Element::new("output").raw(text));
        return Ok(exit::OK);
    }
    print_xml(out, &text);
    Ok(exit::OK)
}

/// Writes an element and its descendants with their access rights, which `rights` holds by element index.
///
/// The style `color` marks every element. `namespace` and `text` mark only those whose rights differ from
/// `parent_right`, by a prefix or a banner.
fn write_access(
    node: Node<'_>,
    rights: &[Access],
    style: &str,
    depth: usize,
    parent_right: Option<Access>,
    out: &mut String,
) {
    let right = rights[node.id().index()];
    let is_root = parent_right.is_none();
    let differs_from_parent = parent_right != Some(right);

    let (color, banner, kind) = match right {
        Access::Write => ("\x1b[32m", "WRITABLE", "writable"),
        Access::Read => ("\x1b[34m", "READABLE", "readable"),
        Access::Denied => ("\x1b[31m", "~DENIED~", "denied"),
    };
    let (color, reset) = if style == "color" { (color, "\x1b[0m") } else { ("", "") };
    let indent = "  ".repeat(depth);
    let has_prefix = style == "namespace" && differs_from_parent;
    let prefix = if has_prefix { format!("pcmk-access-{kind}:") } else { String::new() };

    let mut tag = open_tag(node, &prefix);
    match style {
        "color" => tag = common_text::escaped(&tag).into_owned(),
        "namespace" if is_root => {
            for kind in ["writable", "readable", "denied"] {
                let uri = format!("http://clusterlabs.org/ns/pacemaker/access/{kind}");
                tag.push_str(&format!(" xmlns:pcmk-access-{kind}=\"{uri}\""));
            }
        }
        "text" if differs_from_parent => {
            if !is_root {
                out.push_str(&format!("{indent}\n"));
            }
            out.push_str(&format!("{indent}vvv---[ {banner} ]---vvv\n"));
        }
        _ => {}
    }

    if node.children().next().is_none() {
        out.push_str(&format!("{indent}{color}{tag}/>{reset}\n"));
        return;
    }
    out.push_str(&format!("{indent}{color}{tag}>\n"));
    for child in node.children() {
        write_access(child, rights, style, depth + 1, Some(right), out);
    }
    out.push_str(&format!("{indent}{color}</{prefix}{}>{reset}\n", node.name()));
}

/// An element's start tag with its attributes, but without the closing `>`.
fn open_tag(node: Node<'_>, prefix: &str) -> String {
    let mut copy = Doc::new(&format!("{prefix}{}", node.name()));
    let root = copy.root_id();
    for (name, value) in node.attrs() {
        copy.set_attr(root, name, value);
    }

    let text = copy.root().to_xml(Style::Compact);
    text.trim_end_matches("/>").to_string()
}
