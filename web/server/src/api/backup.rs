//! Backup and restore, without keys and secrets: the server has no access to them.

use admin_ops::recovery::backup::Backup;
use axum::body::Bytes;
use axum::http::header;
use axum::response::IntoResponse;

use super::input::{IfMatch, WriteOptions};
use super::outcome::Outcome;
use crate::caller::{Caller, ChangeResponse, Writer};
use crate::problem::Problem;

/// A backup of the configuration and `corosync.conf`, as from `systole cluster backup`.
#[utoipa::path(get, path = "/api/v1/backup", operation_id = "make_backup", tag = "configuration", responses(
    (status = 200, description = "The backup; it includes passwords that are in the CIB", body = Backup),
    (status = 403, description = "The user is restricted by ACLs", body = Problem),
))]
pub(crate) async fn download(caller: Caller) -> Result<impl IntoResponse, Problem> {
    let file = [(header::CONTENT_DISPOSITION, "attachment; filename=\"systole-backup.json\"")];
    Ok((file, caller.reply(Backup::of).await?))
}

/// Restore the configuration from a backup. Resource agent state is preserved.
#[utoipa::path(post, path = "/api/v1/restore", operation_id = "restore_backup", tag = "configuration",
    request_body = Backup, params(WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn restore(writer: Writer, body: Bytes) -> ChangeResponse {
    writer.caller.ensure_full_access().await?;
    let backup = Backup::parse(&common_text::decode(body.to_vec()).map_err(anyhow::Error::from)?)?;
    let warnings = backup.needs_root();
    let restored = writer
        .restore(false, move |cluster, cib| backup.configuration(cib, &cluster.info()?, false));
    let mut written = restored.await?;
    written.0.warnings.extend(warnings);
    Ok(written)
}
