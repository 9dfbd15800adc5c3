//! The settings reference.

use axum::Json;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::input::Params;
use crate::access::User;

/// A configurable setting.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Setting {
    /// The kind of setting, such as `cluster option`.
    pub(crate) area: String,
    /// The setting's name.
    pub(crate) name: String,
    /// A legacy name that is still accepted.
    pub(crate) former: Option<String>,
    /// The value type.
    #[serde(rename = "type")]
    pub(crate) kind: String,
    /// The allowed values.
    pub(crate) choices: Vec<String>,
    /// The default value.
    pub(crate) default: Option<String>,
    /// The default unit.
    pub(crate) unit: Option<String>,
    /// A description.
    pub(crate) about: String,
    /// The component that reads the setting; `null` if it has no effect.
    pub(crate) read_by: Option<String>,
    /// Why the setting has no effect.
    pub(crate) idle: Option<String>,
}

/// Filter for the settings list.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct SettingFilter {
    /// List only settings with this name.
    name: Option<String>,
}

/// All settings for the cluster, resources, operations, alerts, fence devices and each node's files.
#[utoipa::path(get, path = "/api/v1/settings", operation_id = "list_settings", tag = "configuration", params(SettingFilter), responses(
    (status = 200, description = "The settings, with their defaults", body = Vec<Setting>),
))]
pub(crate) async fn list(
    _user: User,
    Params(SettingFilter { name }): Params<SettingFilter>,
) -> Json<Vec<crm_settings::Setting>> {
    Json(name.map_or_else(crm_settings::all, |name| crm_settings::find(&name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_match_schema() {
        let all: Vec<Setting> = crate::api::testing::described(&crm_settings::all());
        let policy = all.iter().find(|setting| setting.name == "no-quorum-policy").unwrap();
        assert!(policy.choices.iter().any(|choice| choice == "freeze"), "{policy:?}");
    }
}
