use admin_ops::writing::preview::{after, schema_problems};
use cib_xml::Doc;

use super::fields::MODES;
use super::*;

const METADATA: &str = "<resource-agent name='db'><parameters>\
    <parameter name='type' required='1'><shortdesc>A &lt;b&gt; kind</shortdesc></parameter>\
    <parameter name='password'/><parameter name='script'/>\
    <parameter name='fast'><content type='boolean'/></parameter></parameters><actions>\
    <action name='start' timeout='60s'/><action name='promote' timeout='90s'/>\
    <action name='monitor' interval='10s'/></actions></resource-agent>";

fn form(cib: &Doc, subject: Subject) -> ResourceForm {
    ResourceForm::of(cib, subject, |name| agents::described(&agents::named(name)?, METADATA))
        .unwrap()
}

/// Submits a form as a browser does, after typing these values.
fn send(loaded: &ResourceForm, cib: &Doc, typed: &[(&str, &str)]) -> anyhow::Result<Doc> {
    let mut all = Submitted::new();
    for field in loaded.sections().into_iter().flat_map(|section| section.fields) {
        all.insert(field.key(), field.value.replace('\n', "\r\n"));
        all.insert(format!("was-{}", field.key()), field.was.replace('\n', "\r\n"));
    }
    for (key, value) in typed {
        all.insert((*key).to_owned(), (*value).to_owned()).expect(key);
    }
    let mut form = form(cib, loaded.subject.clone());
    form.fill(&all);
    let after = after(cib, &change::operation(&form, cib)?)?;
    assert_eq!(schema_problems(&after), [""; 0]);
    Ok(after)
}

fn created(typed: &[(&str, &str)]) -> anyhow::Result<Doc> {
    let cib = crate::recorded::cib();
    let typed = [&[("new-name", "pg"), ("param-type", " a ")], typed].concat();
    send(&form(&cib, Subject::New("ocf:t:db".to_owned())), &cib, &typed)
}

fn existing(cib: &Doc) -> ResourceForm {
    form(cib, Subject::Existing("pg".to_owned()))
}

fn text(cib: &Doc) -> String {
    let mut all = admin_ops::syntax::text::objects(cib).into_iter();
    all.find(|entry| entry.id.as_deref() == Some("pg")).unwrap().text.replace("\n    ", " ")
}

#[test]
fn a_new_resource_gets_a_monitor_and_no_timeouts() {
    let plain = text(&created(&[]).unwrap());
    assert!(
        plain.contains("type=a op monitor interval=10s") && !plain.contains("timeout"),
        "{plain}"
    );
    assert!(!plain.contains("romote"), "{plain}");
    let cib = created(&[("new-runs", MODES[2])]).unwrap();
    assert!(text(&cib).contains("interval=9s role=Promoted"), "{}", text(&cib));
    assert!(cib.root().find_id("pg-clone").is_some());
}

#[test]
fn mistakes_are_named() {
    for (typed, error) in [
        (&[("new-name", "a b")][..], "not a valid name"),
        (&[("new-name", "vip")], "already exists"),
        (&[("new-group", "pg")], "cannot both be named 'pg'"),
        (&[("new-group", "vip")], "vip is not a group"),
        (&[("new-group", "web"), ("new-runs", MODES[1])], "clone the group"),
        (&[("op-start-timeout", "5x")], "start timeout: '5x'"),
        (&[("op-monitor-interval", ""), ("op-monitor-timeout", "5s")], "needs an interval"),
        (&[("new-runs", MODES[2]), ("op-monitor-interval", "9")], "another monitor"),
    ] {
        let found = created(typed).unwrap_err().to_string();
        assert!(found.contains(error), "{found}");
    }
}

#[test]
fn an_edit_writes_only_the_fields_that_the_user_changed() {
    let cib = created(&[("param-password", "s3cret"), ("param-script", "a\r\nb")]).unwrap();
    let loaded = existing(&cib);
    assert_eq!(text(&send(&loaded, &cib, &[]).unwrap()), text(&cib));
    let meanwhile = send(&loaded, &cib, &[("param-type", "other")]).unwrap();
    let typed = [("param-script", ""), ("op-monitor-interval", ""), ("meta-priority", "5")];
    let result = text(&send(&loaded, &meanwhile, &typed).unwrap());
    assert!(
        result.contains("type=other password=s3cret") && result.contains("priority=5"),
        "{result}"
    );
    assert!(!result.contains("script") && !result.contains("monitor"), "{result}");
    assert!(send(&loaded, &cib, &[("param-password", "****new")]).is_err());
}

#[test]
fn the_page_has_no_stored_secret_and_no_foreign_markup() {
    let cib =
        created(&[("param-password", "s3cret"), ("param-fast", "yes"), ("param-script", "\"><b>")])
            .unwrap();
    let page =
        FormPage { frame: Frame::default(), form: existing(&cib), error: None }.render().unwrap();
    assert!(!page.contains("s3cret") && !page.contains("<b>"), "{page}");
    assert!(page.contains("value=\"yes\" selected"), "{page}");
}

#[test]
fn an_edit_moves_a_resource_into_and_out_of_groups() {
    let mut cib = created(&[]).unwrap();
    for (typed, parent) in [("first", Some("first")), ("second", Some("second")), ("", None)] {
        cib = send(&existing(&cib), &cib, &[("new-group", typed)]).unwrap();
        assert_eq!(cib.root().find_id("pg").unwrap().parent().unwrap().attr("id"), parent);
    }
    assert!(cib.root().find_id("first").is_none(), "an empty group is deleted");
}

#[test]
fn a_stored_password_can_be_replaced() {
    let cib = created(&[("param-password", crm_api::secret::MARK)]).unwrap();
    let changed = send(&existing(&cib), &cib, &[("param-password", "clover")]).unwrap();
    assert!(changed.to_compact_xml().contains("clover"));
}
