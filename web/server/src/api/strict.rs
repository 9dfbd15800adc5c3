//! Extractors that reject unknown content, so that a misplaced `dry_run` does not apply a change.

use axum::body::Bytes;
use axum::extract::{FromRequest, Request};
use axum::http::StatusCode;
use serde::de::DeserializeOwned;
use serde_json::Value;
use utoipa::PartialSchema;

use super::input::Body;
use crate::problem::Problem;

const DRY_RUN: &str = "for a dry run, add ?dry_run=true to the URL";

/// A JSON body for an enum that is tagged with `action`. Serde's `deny_unknown_fields` does not cover variants
/// without fields, so the fields are compared with the published schema.
pub(crate) struct ActionBody<T>(pub(crate) T);

impl<S: Send + Sync, T: DeserializeOwned + PartialSchema> FromRequest<S> for ActionBody<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, state: &S) -> Result<ActionBody<T>, Problem> {
        let Body(sent) = Body::<Value>::from_request(request, state).await?;
        parse(&sent).map(ActionBody)
    }
}

fn parse<T: DeserializeOwned + PartialSchema>(sent: &Value) -> Result<T, Problem> {
    let action =
        T::deserialize(sent).map_err(|error| invalid(format!("invalid action: {error}")))?;
    let schema = serde_json::to_value(T::schema()).unwrap_or_default();
    let mut variants =
        schema["oneOf"].as_array().into_iter().flatten().map(|one| &one["properties"]);
    let variant = variants.find(|fields| fields["action"]["enum"][0] == sent["action"]);
    let known = variant.map(keys).unwrap_or_default();
    let Some(unknown) = keys(sent).into_iter().find(|name| !known.contains(name)) else {
        return Ok(action);
    };
    let problem =
        invalid(format!("unknown field '{unknown}'; this action takes: {}", known.join(", ")));
    Err(if unknown == "dry_run" { problem.remedy(DRY_RUN) } else { problem })
}

fn keys(object: &Value) -> Vec<&str> {
    object.as_object().into_iter().flatten().map(|(name, _)| name.as_str()).collect()
}

/// The body of a change that takes none. Some clients send `{}` or `null` with every request.
pub(crate) struct NoBody;

impl<S: Send + Sync> FromRequest<S> for NoBody {
    type Rejection = Problem;

    async fn from_request(request: Request, state: &S) -> Result<NoBody, Problem> {
        let body = Bytes::from_request(request, state).await;
        let body = body.map_err(|refused| Problem::new(refused.status(), refused.body_text()))?;
        match body.trim_ascii() {
            b"" | b"{}" | b"null" => Ok(NoBody),
            _ => Err(invalid("this request takes no body".to_owned())
                .remedy("put options such as dry_run in the URL")),
        }
    }
}

fn invalid(text: String) -> Problem {
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, text)
}

#[cfg(test)]
mod tests {
    use admin_ops::operate::command::{NodeAction, ResourceAction};
    use serde_json::json;

    use super::*;
    use crate::api::tickets::Order;

    #[test]
    fn actions_reject_unknown_fields() {
        fn check<T: DeserializeOwned + PartialSchema>(mut sent: Value) {
            assert!(parse::<T>(&sent).is_ok(), "{sent}");
            sent["dry_run"] = true.into();
            assert_eq!(parse::<T>(&sent).err().unwrap().remedy.unwrap(), DRY_RUN);
        }
        check::<ResourceAction>(json!({"action": "disable"}));
        check::<ResourceAction>(json!({"action": "move", "node": "a"}));
        check::<ResourceAction>(json!({"action": "clean-up", "node": null}));
        check::<NodeAction>(json!({"action": "fence"}));
        check::<NodeAction>(json!({"action": "confirm-fenced", "i_have_checked": true}));
        check::<Order>(json!({"action": "grant", "i_have_checked": true}));
        assert!(parse::<ResourceAction>(&json!({"action": "restart", "node": "a"})).is_err());
    }

    #[tokio::test]
    async fn a_deletion_rejects_a_body() {
        for (body, is_accepted) in [("", true), ("{}", true), (r#"{"dry_run":true}"#, false)] {
            assert_eq!(
                NoBody::from_request(Request::new(body.into()), &()).await.is_ok(),
                is_accepted
            );
        }
    }
}
