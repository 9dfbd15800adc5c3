//! Configuration entries in `systole config` syntax. This covers objects without their own endpoint: tags,
//! alerts, permissions, bundles, templates, defaults, fencing levels, sets and rules.

// The schema macros reserve the name `Object`.
use admin_ops::configure::{addition, object};
use admin_ops::shared::edit::{self, without_secrets};
use admin_ops::syntax::text::{self, Object as Entry};
use anyhow::Context;
use axum::extract::Path;
use cib_store::Operation;
use cib_xml::{Doc, Node};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::input::{Body, IfMatch, Params, WriteOptions, reject_masked_secrets};
use super::outcome::Outcome;
use super::strict::NoBody;
use crate::caller::{Caller, ChangeResponse, Reply, Writer};

/// Tokenizes text from a client.
pub(super) fn words_of(text: &str) -> anyhow::Result<Vec<String>> {
    let words = text::words_of(text)?;
    reject_masked_secrets(words.iter().filter_map(|word| word.split_once('=')))?;
    Ok(words)
}

/// An entry to create.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = NewEntry)]
pub(crate) struct New {
    /// The kind and arguments, such as `tag service vip httpd`, with shell quoting.
    text: String,
}

impl New {
    fn creation(&self, cib: &Doc) -> anyhow::Result<Operation> {
        let words = words_of(&self.text)?;
        let (kind, words) = words.split_first().context("the text is empty")?;
        addition::add(cib, kind, words)
    }
}

/// Changes to an entry; everything else is kept.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = EntryUpdate)]
pub(crate) struct Update {
    /// Values to set or add, such as `meta timeout=30s recipient ops@example.org`. An empty value removes an
    /// option.
    #[serde(default)]
    set: String,
    /// Values to remove afterwards, such as `recipient root@example.org`.
    #[serde(default)]
    remove: String,
}

type Change = fn(&Doc, Node<'_>, &[String]) -> anyhow::Result<Operation>;

impl Update {
    fn operation(&self, cib: &Doc, kind: &str, id: &str) -> anyhow::Result<Operation> {
        let steps: [(&String, Change); 2] =
            [(&self.set, object::update), (&self.remove, object::remove)];
        edit::each(cib, &steps, |cib, (text, change)| {
            let (entry, words) = (object::find(cib, kind, id)?, words_of(text)?);
            match words.is_empty() {
                true => Ok(Operation::Transaction(Vec::new())),
                false => change(cib, entry, &words),
            }
        })
    }
}

/// Filter for the entry list.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct EntryFilter {
    /// List only entries of this kind, such as `tag`.
    kind: Option<String>,
}

/// The configuration entries.
#[utoipa::path(get, path = "/api/v1/entries", operation_id = "list_entries", tag = "configuration", params(EntryFilter), responses(
    (status = 200, description = "The entries, in the order of `systole config show`", body = Vec<Entry>),
))]
pub(crate) async fn list(
    caller: Caller,
    Params(EntryFilter { kind }): Params<EntryFilter>,
) -> Reply<Vec<Entry>> {
    let all = caller.reply(move |cluster| {
        let kinds: Vec<&str> = kind.iter().map(String::as_str).collect();
        Ok(object::list(&without_secrets(cluster.cib()?), &kinds))
    });
    all.await
}

/// Add a configuration entry. Cluster options, defaults and node attributes are set in place.
#[utoipa::path(post, path = "/api/v1/entries", operation_id = "create_entry", tag = "configuration", request_body = New,
    params(WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn create(writer: Writer, Body(new): Body<New>) -> ChangeResponse {
    writer.change(move |_, cib| new.creation(cib)).await
}

/// Change a configuration entry.
#[utoipa::path(patch, path = "/api/v1/entries/{kind}/{id}", operation_id = "update_entry", tag = "configuration", request_body = Update,
    params(("kind" = String, Path, description = "The entry kind"), ("id" = String, Path, description = "The \
        entry id"), WriteOptions, IfMatch),
    responses(Outcome))]
pub(crate) async fn update(
    writer: Writer,
    Path((kind, id)): Path<(String, String)>,
    Body(update): Body<Update>,
) -> ChangeResponse {
    writer.change(move |_, cib| update.operation(cib, &kind, &id)).await
}

/// Delete a configuration entry and all references to it.
#[utoipa::path(delete, path = "/api/v1/entries/{kind}/{id}", operation_id = "delete_entry", tag = "configuration",
    params(("kind" = String, Path, description = "The entry kind"), ("id" = String, Path, description = "The \
        entry id"), WriteOptions, IfMatch),
    responses(Outcome))]
pub(crate) async fn delete(
    writer: Writer,
    Path((kind, id)): Path<(String, String)>,
    _: NoBody,
) -> ChangeResponse {
    writer.change(move |_, cib| object::delete(cib, &kind, &id)).await
}

#[cfg(test)]
mod tests {
    use admin_ops::writing::preview::after;
    use cib_model::HIDDEN;

    use super::*;
    use crate::recorded;

    #[test]
    fn creates_and_updates_entries_from_text() {
        let cib = recorded::cib();
        let new = |text: &str| New { text: text.to_owned() }.creation(&cib);
        let created = new("alert mail /bin/mail from=cluster recipient root@example.org");
        let created = after(&cib, &created.unwrap()).unwrap();
        assert!(new("alret mail /bin/mail").unwrap_err().to_string().contains("not valid"));
        assert!(new("").is_err());
        let set = after(&cib, &new("property stonith-enabled=false").unwrap()).unwrap();
        assert_eq!(object::list(&set, &["property"]).len(), 1, "there is one set of them");

        let update = Update {
            set: "from=me recipient ops@example.org".to_owned(),
            remove: "recipient root@example.org".to_owned(),
        };
        let changed = after(&created, &update.operation(&created, "alert", "mail").unwrap());
        let entries = object::list(&changed.unwrap(), &["alert"]);
        assert_eq!(entries[0].text, "alert mail /bin/mail from=me\n    recipient ops@example.org");
        assert!(Update::default().operation(&created, "alert", "male").is_err());
    }

    #[test]
    fn passwords_are_masked_and_not_overwritten_by_the_mask() {
        let (cib, text) =
            (recorded::cib(), "primitive mail ocf:test:mail user=ann password=s3cret");
        let cib = after(&cib, &New { text: text.to_owned() }.creation(&cib).unwrap()).unwrap();
        let shown = object::list(&without_secrets(cib.clone()), &["primitive"]);
        let hidden = text.replace("s3cret", HIDDEN);
        assert!(shown.iter().any(|entry| entry.text == hidden), "{shown:?}");
        let update = Update { set: format!("user=eve password={HIDDEN}"), ..Update::default() };
        let refused = update.operation(&cib, "primitive", "mail").unwrap_err();
        assert!(refused.to_string().contains("omit the option"), "{refused}");
    }

    #[test]
    fn embedded_passwords_are_masked_and_not_overwritten_by_the_mask() {
        let cib = recorded::cib();
        let new = New { text: "bundle shop podman image=i 'options=-e TOKEN=s3cret'".to_owned() };
        let cib = after(&cib, &new.creation(&cib).unwrap()).unwrap();

        let shown = without_secrets(cib.clone());
        assert!(!text::print(&shown).contains("s3cret"));
        assert!(words_of("podman 'options=-e TOKEN=**** -p 80'").is_err());
        let problems = admin_base::rules::Review::of(&cib, &shown, &admin_base::rules::Installed);
        assert!(
            problems.refusal(" ").unwrap().contains("options of shop contains ****"),
            "{problems:?}"
        );
    }
}
