//! Background I/O jobs on a host's secrets.

use crm_api::secret::{Change, MARK, Place, Secret};
use membership_base::NodeId;

use crate::Input;

/// The secrets on a host.
pub trait SecretFiles {
    /// Reads a value and its timestamp in milliseconds since the epoch.
    ///
    /// # Errors
    /// If the value is missing or corrupt. The message suggests a fix.
    fn read(&self, place: &Place) -> Result<(u64, Secret), String>;

    /// Stores a value with its timestamp, or removes it; durable once this returns.
    ///
    /// # Errors
    /// If the disk is full or fails.
    fn write(&mut self, at_ms: u64, change: &Change) -> Result<(), String>;
}

/// A background job on a host's secrets.
#[derive(Clone, Debug)]
pub enum SecretJob {
    /// Store or remove a value, on request of an operator.
    Keep {
        /// The node that received the request.
        asker: NodeId,
        /// The requesting node's id for the change.
        number: u64,
        /// The timestamp of the change, in milliseconds since the epoch.
        at_ms: u64,
        change: Change,
    },
    /// Store a value that another member has, unless the one on this host is at least as new.
    Fill {
        /// The timestamp of the value, in milliseconds since the epoch.
        at_ms: u64,
        change: Change,
    },
    /// Check which of these secrets exist on this host.
    Look {
        view: u64,
        /// The secrets that the CIB names.
        places: Vec<Place>,
    },
    /// Read the secrets that still have this timestamp, for other members.
    Read {
        /// The secrets, with their timestamps.
        places: Vec<(Place, u64)>,
    },
}

impl SecretJob {
    /// Executes the job and returns the resulting node inputs.
    #[must_use]
    pub fn execute(self, files: &mut impl SecretFiles) -> Vec<Input> {
        match self {
            SecretJob::Keep { asker, number, at_ms, change } => {
                let error = files.write(at_ms, &change).err();
                vec![Input::SecretKept { asker, number, error }]
            }
            SecretJob::Fill { at_ms, change } => {
                if files.read(&change.place).is_ok_and(|(kept, _)| kept >= at_ms) {
                    return vec![Input::SecretFilled { place: change.place, error: None }];
                }
                let error = files.write(at_ms, &change).err();
                vec![Input::SecretFilled { place: change.place, error }]
            }
            SecretJob::Look { view, places } => {
                let found = |place: Place| files.read(&place).ok().map(|(at_ms, _)| (place, at_ms));
                let secrets = places.into_iter().filter_map(found).collect();
                vec![Input::SecretsFound { view, secrets }]
            }
            SecretJob::Read { places } => {
                let read = |(place, wanted): (Place, u64)| {
                    let (at_ms, value) = files.read(&place).ok()?;
                    let change = Change { place, value: Some(value) };
                    (at_ms == wanted).then_some(Input::SecretRead { at_ms, change })
                };
                places.into_iter().filter_map(read).collect()
            }
        }
    }

    /// The node input to send if the job is rejected for this reason.
    pub(crate) fn refused(self, reason: String) -> Option<Input> {
        match self {
            SecretJob::Keep { asker, number, .. } => {
                Some(Input::SecretKept { asker, number, error: Some(reason) })
            }
            SecretJob::Fill { change, .. } => {
                Some(Input::SecretFilled { place: change.place, error: Some(reason) })
            }
            SecretJob::Look { view, .. } => Some(Input::SecretsFound { view, secrets: Vec::new() }),
            SecretJob::Read { .. } => None,
        }
    }
}

/// The parameters of a resource, with the secrets filled in.
///
/// # Errors
/// If a secret cannot be read.
pub fn fill_in_secrets(
    files: &impl SecretFiles,
    resource: &str,
    params: Vec<(String, String)>,
) -> Result<Vec<(String, String)>, String> {
    let resource = cib_model::container::secret_owner(resource, &params).to_owned();
    let fill = |(name, value): (String, String)| {
        if value != MARK {
            return Ok((name, value));
        }
        let (_, secret) = files.read(&Place::new(&resource, &name)?)?;
        Ok((name, secret.expose().to_owned()))
    };
    params.into_iter().map(fill).collect()
}
