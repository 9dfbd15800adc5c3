//! The responses that all changes share, for the API description.

use admin_ops::writing::preview::Changed;
use utoipa::IntoResponses;

use crate::problem::Problem;

/// The possible responses to a change.
#[derive(IntoResponses)]
#[expect(dead_code, reason = "it describes what the handlers return")]
pub(crate) enum Outcome {
    /// The result of the change or dry run.
    #[response(status = 200)]
    Changed(Changed),
    /// Not logged in.
    #[response(status = 401)]
    Unknown(Problem),
    /// The user lacks permission.
    #[response(status = 403)]
    Forbidden(Problem),
    /// An object named in the request does not exist.
    #[response(status = 404)]
    Missing(Problem),
    /// The name is already in use, or the change would interrupt a protected resource.
    #[response(status = 409)]
    Taken(Problem),
    /// The confirmation in `If-Match` has been used, or is not known to this server.
    #[response(status = 410)]
    Spent(Problem),
    /// The configuration is newer than the version in `If-Match`, or the effects have changed.
    #[response(status = 412)]
    Outdated(Problem),
    /// The change is invalid.
    #[response(status = 422)]
    Invalid(Problem),
    /// The cluster cannot be changed at the moment.
    #[response(status = 503)]
    Unavailable(Problem),
    /// The cluster did not respond in time; the change may have been applied.
    #[response(status = 504)]
    Late(Problem),
}
