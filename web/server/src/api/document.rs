//! Adds to the OpenAPI document what all operations have in common: their errors, their authentication, and their retries.

use serde_json::{Value, json};
use utoipa::openapi::OpenApi;

const PROBLEM: &str = "#/components/schemas/Problem";
/// The errors that any authenticated operation can have.
const ERRORS: [(&str, &str); 4] = [
    ("400", "The request is malformed"),
    ("401", "The token or session is missing or not valid"),
    ("403", "The user or the token may not do this"),
    ("503", "The cluster's daemon cannot be reached"),
];

pub(super) fn completed(document: &OpenApi) -> Value {
    let mut document = serde_json::to_value(document).unwrap_or_default();
    document["components"]["securitySchemes"] = json!({
        "token": {"type": "http", "scheme": "bearer", "description": "From 'systole web token create'"},
        "session": {"type": "apiKey", "in": "cookie", "name": "systole", "description": "From POST /api/v1/session"},
    });

    for (path, operations) in document["paths"].as_object_mut().into_iter().flatten() {
        for (method, operation) in operations.as_object_mut().into_iter().flatten() {
            let is_open = if path == "/api/v1/session" {
                method != "get"
            } else {
                !path.starts_with("/api/") && path != "/metrics"
            };
            complete(operation, is_open);
            if !is_open && method != "get" {
                add_idempotency_key(operation);
            }
        }
    }
    document
}

/// See [`crate::replays`].
fn add_idempotency_key(operation: &mut Value) {
    let mut parameters = operation["parameters"].as_array().cloned().unwrap_or_default();
    parameters.push(json!({
        "name": "Idempotency-Key",
        "in": "header",
        "required": false,
        "schema": {"type": "string"},
        "description": "A unique value. If the request is repeated with it, it gets the first response.",
    }));
    operation["parameters"] = Value::Array(parameters);
}

fn complete(operation: &mut Value, is_open: bool) {
    operation["security"] =
        if is_open { json!([]) } else { json!([{"token": []}, {"session": []}]) };
    let Some(responses) = operation["responses"].as_object_mut() else { return };

    for (status, description) in ERRORS.into_iter().filter(|_| !is_open) {
        let response = json!({"description": description, "content": {"application/json": {"schema": {"$ref": PROBLEM}}}});
        responses.entry(status).or_insert(response);
    }
    for response in responses.values_mut() {
        if response
            .pointer("/content/application~1json/schema/$ref")
            .is_some_and(|name| name == PROBLEM)
        {
            response["content"] =
                json!({"application/problem+json": {"schema": {"$ref": PROBLEM}}});
        }
    }
}

#[cfg(test)]
mod tests {
    use utoipa::OpenApi;

    use super::*;

    #[test]
    fn operations_declare_their_errors_and_their_authentication() {
        let document = completed(&crate::api::Document::openapi());
        let create = &document["paths"]["/api/v1/resources"]["post"];

        assert_eq!(create["security"][0], json!({"token": []}));
        assert_eq!(
            create["responses"]["400"]["content"]["application/problem+json"]["schema"]["$ref"],
            PROBLEM
        );
        assert!(document["components"]["schemas"]["Problem"].is_object());
        assert_eq!(document["paths"]["/health"]["get"]["security"], json!([]));
    }
}
