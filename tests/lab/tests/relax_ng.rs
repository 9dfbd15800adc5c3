//! The RELAX NG files generated from the grammar accept the same CIBs as the native validation, according to
//! `xmllint`. Needs libxml2-utils. `SYSTOLE_CIBS` is a colon-separated list of directories with further CIBs
//! to compare.

use std::path::{Path, PathBuf};
use std::process::Command;

use cib_schema::{Schema, relax_ng, validate_strictly};
use cib_xml::Doc;

const SCHEMAS: [&str; 6] = [
    "pacemaker-1.0",
    "pacemaker-1.2",
    "pacemaker-2.10",
    "pacemaker-3.0",
    "pacemaker-3.10",
    "pacemaker-4.0",
];

/// Contents of the resources and of the constraints.
const CASES: &[(&str, &str)] = &[
    ("", ""),
    (r#"<primitive id="a" class="ocf" provider="p" type="t"/>"#, ""),
    (r#"<primitive id="a" class="ocf" type="t"/>"#, ""),
    (r#"<primitive id="a" class="systemd" provider="p" type="t"/>"#, ""),
    (r#"<primitive id="a" class="upstart" type="t"/>"#, ""),
    (r#"<primitive id="a" template="b"/>"#, ""),
    (r#"<primitive id="a" template="b" class="systemd" type="t"/>"#, ""),
    (r#"<primitve id="a" class="systemd" type="t"/>"#, ""),
    (r#"<primitive id="a" class="systemd" type="t" color="red"/>"#, ""),
    (r#"<master id="m"><primitive id="a" class="systemd" type="t"/></master>"#, ""),
    (r#"<clone id="m"><primitive id="a" class="systemd" type="t"/></clone>"#, ""),
    (r#"<group id="g"/>"#, ""),
    (
        r#"<primitive id="a" class="systemd" type="t"><operations><op id="o" name="monitor"
            interval="1s" on-fail="explode"/></operations></primitive>"#,
        "",
    ),
    (
        r#"<primitive id="a" class="systemd" type="t"><meta_attributes id="s"><nvpair id="n"
            name="restart-type" value="x"/></meta_attributes></primitive>"#,
        "",
    ),
    (r#"<primitive id="a" class="systemd" type="t"><meta_attributes id-ref="s"/></primitive>"#, ""),
    ("", r#"<rsc_location id="l" rsc="a" node="n" score="INFINITY"/>"#),
    ("", r#"<rsc_location id="l" rsc="a" node="n" score="much"/>"#),
    ("", r#"<rsc_location id="l" rsc="a" rsc-pattern="b" node="n" score="1"/>"#),
    ("", r#"<rsc_location id="l" rsc="a" score="1"/>"#),
    (
        "",
        r#"<rsc_location id="l" rsc="a"><rule id="r" score="1"><date_expression id="d"
            operation="gt" start="2030-01-01"/></rule></rsc_location>"#,
    ),
    (
        "",
        r#"<rsc_location id="l" rsc="a"><rule id="r" score="1"><date_expression id="d"
            operation="gt" end="2030-01-01"/></rule></rsc_location>"#,
    ),
    (
        "",
        r#"<rsc_order id="o" kind="Optional"><resource_set id="s"><resource_ref
            id="a"/></resource_set></rsc_order>"#,
    ),
    ("", r#"<rsc_order id="o" first="a" then="b" kind="Optional" score="1"/>"#),
    ("", r#"<rsc_order id="o" first="a"/>"#),
    ("", r#"<rsc_colocation id="c" rsc="a" with-rsc="b" score="-5"/>"#),
    ("", r#"<rsc_ticket id="t" rsc="a" ticket="T" loss-policy="shrug"/>"#),
];

fn cib(schema: &str, resources: &str, constraints: &str) -> String {
    format!(
        "<cib validate-with=\"{schema}\" admin_epoch=\"0\" epoch=\"1\" num_updates=\"0\">\
         <configuration><crm_config/><nodes/><resources>{resources}</resources>\
         <constraints>{constraints}</constraints></configuration><status/></cib>"
    )
}

/// Whether the CIB is valid according to the schema's file.
fn allows(directory: &Path, schema: Schema, cib: &Path) -> bool {
    let rng = directory.join(format!("{schema}.rng"));
    if !rng.exists() {
        std::fs::write(&rng, relax_ng(schema).unwrap()).unwrap();
    }
    let mut command = Command::new("xmllint");
    let output = command.args(["--noout", "--relaxng"]).arg(rng).arg(cib).output();
    let output = output.expect("xmllint (package libxml2-utils)");
    match output.status.code() {
        Some(0) => true,
        Some(3 | 4) => false,
        other => panic!("xmllint: {other:?} {}", String::from_utf8_lossy(&output.stderr)),
    }
}

#[test]
#[ignore = "needs root and packages"]
fn single_elements_validate_identically() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("cib.xml");
    let mut good = 0;
    for (name, (resources, constraints)) in
        SCHEMAS.iter().flat_map(|name| CASES.iter().map(move |case| (name, case)))
    {
        let text = cib(name, resources, constraints);
        std::fs::write(&file, &text).unwrap();
        let problems = validate_strictly(&Doc::parse(&text).unwrap());
        let theirs = allows(directory.path(), Schema::named(name).unwrap(), &file);
        assert_eq!(theirs, problems.is_empty(), "{name} {resources}{constraints} {problems:?}");
        good += usize::from(theirs);
    }
    assert!(good > CASES.len(), "most schemas allow something");
}

#[test]
#[ignore = "needs root and packages"]
fn whole_configurations_validate_identically() {
    let directories = std::env::var_os("SYSTOLE_CIBS").unwrap_or_default();
    let directory = tempfile::tempdir().unwrap();
    let files = std::env::split_paths(&directories).filter(|f| !f.as_os_str().is_empty());
    let files = files.flat_map(|directory| std::fs::read_dir(directory).unwrap());
    let files: Vec<PathBuf> = files.map(|entry| entry.unwrap().path()).collect();
    let mut compared = 0;
    for file in files.iter().filter(|file| file.extension().is_some_and(|e| e == "xml")) {
        let Ok(doc) = Doc::parse(&std::fs::read_to_string(file).unwrap()) else { continue };
        let named = doc.root().attr("validate-with").and_then(Schema::named);
        let Some(schema) = named.filter(|schema| *schema != Schema::NONE) else { continue };
        let problems = validate_strictly(&doc);
        let theirs = allows(directory.path(), schema, file);
        assert_eq!(theirs, problems.is_empty(), "{} {problems:?}", file.display());
        compared += 1;
    }
    println!("{compared} configurations");
}
