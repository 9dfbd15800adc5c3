//! Rolling updates.

use admin_ops::ErrorKind;
use admin_ops::operate::update::{self, Progress, Settings};
use admin_ops::recovery::agent_state;
use admin_ops::shared::edit::no_such;
use admin_ops::syntax::{replace, text};
use cib_xml::Doc;
use serde::Deserialize;
use utoipa::ToSchema;

use super::input::{Body, IfMatch, WriteOptions};
use super::outcome::Outcome;
use crate::caller::{Caller, ChangeResponse, Reply, Writer};
use crate::problem::Problem;

/// A change to make one instance at a time: either `resource` and `set`, or `configuration`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = NewRollingUpdate)]
pub(crate) struct New {
    /// A clone or bundle, or a resource in one.
    pub(crate) resource: Option<String>,
    /// The words of `systole resource update`, such as `image=web:2`, or `podman image=web:2` for a bundle.
    pub(crate) set: Option<String>,
    /// The content of a file for `systole apply`, as XML or text.
    pub(crate) configuration: Option<String>,
    #[serde(default)]
    pub(crate) settings: Settings,
}

impl New {
    fn wanted(&self, cib: &Doc) -> anyhow::Result<Doc> {
        match (&self.resource, &self.set, &self.configuration) {
            (Some(id), Some(set), None) => {
                update::with_words(cib, id, &super::entries::words_of(set)?)
            }
            (None, None, Some(file)) => {
                admin_base::complexity::check_configuration(file.as_bytes())
                    .map_err(anyhow::Error::msg)?;
                let is_xml = file.trim_start().starts_with('<');
                let mut after = match is_xml {
                    true => replace::with_file(cib, &Doc::parse(file)?)?,
                    false => text::parse(cib, file)?,
                };
                agent_state::keep(cib, &mut after);
                match is_xml {
                    true => text::completeness::check_xml(cib, &after)?,
                    false => text::completeness::check_text(cib, &after, file)?,
                }
                update::keep_digests(cib, &mut after);
                Ok(after)
            }
            _ => {
                Err(ErrorKind::Usage.error("give either `resource` and `set`, or `configuration`"))
            }
        }
    }
}

/// The rolling update in progress, or else the last one.
#[utoipa::path(get, path = "/api/v1/updates/latest", operation_id = "show_rolling_update", tag = "updates", responses(
    (status = 200, description = "The update", body = Progress),
    (status = 403, description = "The user is restricted by ACLs", body = Problem),
    (status = 404, description = "There has been no rolling update", body = Problem),
))]
pub(crate) async fn latest(caller: Caller) -> Reply<Progress> {
    caller.ensure_full_access().await?;
    let missing = || no_such("there has been no rolling update");
    caller.reply(move |cluster| update::latest(&cluster.cib()?).ok_or_else(missing)).await
}

/// Begin a rolling update. The response does not wait for its outcome.
#[utoipa::path(post, path = "/api/v1/updates", operation_id = "begin_rolling_update", tag = "updates",
    request_body = New, params(WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn begin(writer: Writer, Body(new): Body<New>) -> ChangeResponse {
    writer.caller.ensure_full_access().await?;
    let begun = writer.run(move |cluster, transaction| {
        let mut policy = new.settings.policy(false)?;
        if let Some((id, set)) = new.resource.as_ref().zip(new.set.as_ref()) {
            policy.refresh =
                update::refreshed_by(&cluster.cib()?, id, &super::entries::words_of(set)?);
        }
        update::apply(cluster, transaction, &policy, &|cib| new.wanted(cib))
    });
    begun.await
}
