//! Resource relations and fail counts.

use admin_ops::configure::relations::{self, FailCount, Relations};
use admin_ops::state::status::view_of;
use axum::extract::Path;

use crate::caller::{Caller, Reply};
use crate::problem::Problem;

/// A resource's relations to other resources.
#[utoipa::path(get, path = "/api/v1/resources/{id}/relations", operation_id = "show_relations", tag = "resources",
    params(("id" = String, Path, description = "The resource id")),
    responses(
        (status = 200, description = "The resource's ancestors, members and constraints", body = Relations),
        (status = 404, description = "The resource does not exist", body = Problem),
    )
)]
pub(crate) async fn show(caller: Caller, Path(id): Path<String>) -> Reply<Relations> {
    caller.reply(move |cluster| relations::of(&cluster.cib()?, &id)).await
}

/// Resource fail counts, which persist until a cleanup.
#[utoipa::path(get, path = "/api/v1/fail-counts", operation_id = "list_fail_counts", tag = "resources", responses(
    (status = 200, description = "The non-zero fail counts", body = Vec<FailCount>),
))]
pub(crate) async fn fail_counts(caller: Caller) -> Reply<Vec<FailCount>> {
    let all =
        caller.reply(|cluster| Ok(relations::fail_counts(&view_of(cluster.cib()?), None, None)));
    all.await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recorded;

    #[test]
    fn reports_relations_and_fail_counts() {
        let cib = recorded::cib();
        let told = relations::of(&cib, "db").unwrap();
        assert_eq!(told.within, ["db-clone"]);
        let counts = relations::fail_counts(&view_of(cib), Some("vip"), Some("node1"));
        assert_eq!((&*counts[0].resource, &*counts[0].count), ("vip", "2"));
        assert_eq!(counts[0].last_s, Some(1_571_399_000), "whatever the time zone");
    }
}
