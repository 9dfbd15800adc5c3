//! Parameters whose values are stored outside the configuration. The API never returns the values.

use admin_ops::configure::resource;
use admin_ops::shared::edit::pairs_of;
use cib_xml::Doc;
use crm_api::secret::MARK;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::caller::{Caller, Reply};

/// A parameter whose value is a secret.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = SecretParameter)]
pub(crate) struct Named {
    /// The resource or fence device.
    pub(crate) resource: String,
    /// The parameter.
    pub(crate) parameter: String,
}

fn all(cib: &Doc) -> Vec<Named> {
    let all = resource::resources(cib).into_iter().flat_map(|section| section.descendants());
    let secrets = all.filter(|node| node.name() == "primitive").flat_map(|node| {
        let pairs = pairs_of(node, "instance_attributes").into_iter();
        let resource = node.attr("id").unwrap_or_default();
        let named = |(parameter, _)| Named { resource: resource.to_owned(), parameter };
        pairs.filter(|(_, value)| value == MARK).map(named).collect::<Vec<_>>()
    });
    secrets.collect()
}

/// The parameters whose values are secrets.
#[utoipa::path(get, path = "/api/v1/secrets", operation_id = "list_secrets", tag = "secrets", responses(
    (status = 200, description = "The parameter names, without the values", body = Vec<Named>),
))]
pub(crate) async fn list(caller: Caller) -> Reply<Vec<Named>> {
    caller.reply(|cluster| Ok(all(&cluster.cib()?))).await
}

#[cfg(test)]
mod tests {
    use admin_ops::writing::preview::after;

    use super::*;
    use crate::recorded;

    #[test]
    fn lists_only_externally_stored_parameters() {
        let cib = recorded::cib();
        let pairs = [format!("password={MARK}"), "user=ann".to_owned()];
        let change = resource::set(&cib, "db", "instance_attributes", &pairs).unwrap().unwrap();
        let named = Named { resource: "db".to_owned(), parameter: "password".to_owned() };
        assert_eq!(all(&after(&cib, &change).unwrap()), [named]);
    }
}
