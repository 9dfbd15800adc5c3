//! The formats of the parameters that the Compose reader writes and the agent reads. They are stored in the CIB
//! and among the secrets, so a new field needs a default.
//!
//! The agent is in `workloads/application/container`. This module is not, because the daemon needs a part of it, and
//! the core depends on no workload.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use cib_model::container::SECRET_PREFIX;
use serde::{Deserialize, Serialize};

/// Maximum size of a container's environment and files together, in bytes.
pub const PAYLOAD_MAX: usize = 256 << 10;
/// Maximum number of files and directories in a payload.
pub const FILES_MAX: usize = 500;
/// The size limit of a secret.
const CHUNK_BYTES: usize = 16 << 10;

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// An element of the parameter `networks`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Network {
    pub name: String,
    /// The container's names in this network.
    #[serde(skip_serializing_if = "is_default")]
    pub aliases: Vec<String>,
    /// The container's fixed addresses.
    #[serde(skip_serializing_if = "is_default")]
    pub addresses: Vec<String>,
    /// The options of `network create`.
    #[serde(skip_serializing_if = "is_default")]
    pub options: Vec<String>,
    /// The network must exist already.
    #[serde(skip_serializing_if = "is_default")]
    pub external: bool,
    /// The container looks up others by name.
    #[serde(skip_serializing_if = "is_default")]
    pub lookups: bool,
}

/// An element of the parameter `volumes`. The mount itself is among the container's options.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Volume {
    /// Data in a path of the host.
    Host {
        path: String,
        /// All nodes see the same path, so a node that lacks it must not create it.
        #[serde(default, skip_serializing_if = "is_default")]
        shared: bool,
        /// The image's directory whose files and owner a new volume gets.
        #[serde(default, skip_serializing_if = "is_default")]
        seed: Option<String>,
        /// The node whose disk has the data.
        #[serde(default, skip_serializing_if = "is_default")]
        node: Option<String>,
        /// With `node`: the configuration's epoch when the application began to use the path. The directory is
        /// created only once for each value.
        #[serde(default, skip_serializing_if = "is_default")]
        since: Option<u64>,
    },
    /// A volume that the runtime manages.
    Runtime {
        name: String,
        /// The options of `volume create`.
        #[serde(default, skip_serializing_if = "is_default")]
        options: Vec<String>,
        /// The volume must exist already.
        #[serde(default, skip_serializing_if = "is_default")]
        external: bool,
        /// The node whose disk has the data.
        #[serde(default, skip_serializing_if = "is_default")]
        node: Option<String>,
    },
}

/// The parameter of the action `command` with its [`CommandSettings`] as JSON.
pub const COMMAND_SETTINGS: &str = "command_settings";
/// The most bytes of a command's output that are kept. Encoded, they fit in one reply of a node.
pub const OUTPUT_MAX: usize = 64 << 10;

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CommandSettings {
    /// `None` for a new container.
    pub container: Option<String>,
    pub words: Vec<String>,
    pub user: Option<String>,
    pub timeout_s: u64,
    /// The primitives, such as its storage, that a new container must not outlast on its node.
    pub needs: Vec<String>,
    /// More options of the runtime's `exec` or `create`, each as one word.
    pub options: Vec<String>,
    /// Replaces both the entrypoint and the command of a new container.
    pub entrypoint: Option<String>,
    /// The name of a [`Payload`] that has the `words` as its command, and the variables of `--env`. Both may contain
    /// passwords.
    pub stored: Option<String>,
    /// Whether a client waits at [`handover_socket`].
    pub is_attached: bool,
}

/// Where root, on the command's node, waits to run the runtime's client itself, with its own streams and terminal.
/// The agent sends the command line as a JSON array, and is sent the exit status. Each ends with a newline.
pub fn handover_socket(id: &str) -> Option<std::path::PathBuf> {
    Some(format!("{}.socket", cib_model::container::command_output(id)?).into())
}

/// The internal action that ends the one-off containers which need the resource that it is called for.
pub const END_COMMANDS: &str = "end-commands";

/// The directory with a file for each such container. It exists only while there may be one.
pub fn dependent_commands(resource: &str) -> std::path::PathBuf {
    std::path::Path::new("/run/resource-agents/systole-commands")
        .join(cib_model::base_name(resource))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stream {
    Output,
    Errors,
    /// Stands for the output beyond [`OUTPUT_MAX`].
    Omitted,
}

/// A part of a command's output. It is encoded as a line, because a log cannot hold arbitrary bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// Counts from 0.
    pub number: u64,
    pub stream: Stream,
    pub bytes: Vec<u8>,
}

impl Piece {
    pub fn encode(&self) -> String {
        serde_json::json!([self.number, self.stream, Content::new(&self.bytes)]).to_string()
    }

    /// `None` for a line that is incomplete.
    pub fn decode(line: &str) -> Option<Piece> {
        let (number, stream, content): (u64, Stream, Content) = serde_json::from_str(line).ok()?;
        Some(Piece { number, stream, bytes: content.bytes()? })
    }
}

/// Stands for a command in the [`Payload`]. It is no program, so nothing runs with a wrong password in its place.
pub const STORED_COMMAND: &str = "/stored-with-the-environment";

/// A container's environment and read-only files.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Payload {
    pub environment: BTreeMap<String, String>,
    /// By their paths in the container. A directory precedes its contents.
    pub mounts: BTreeMap<String, Vec<File>>,
    /// The container's command, if it contains a secret. The configuration then has [`STORED_COMMAND`].
    #[serde(skip_serializing_if = "is_default")]
    pub command: Vec<String>,
    /// The same for the command of its health check.
    #[serde(skip_serializing_if = "is_default")]
    pub health_command: Vec<String>,
    /// The labels and options of its log driver that contain a secret, as options of `run`.
    #[serde(skip_serializing_if = "is_default")]
    pub options: Vec<String>,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct File {
    /// Relative to the mount, and empty for the mounted file or directory itself.
    pub path: String,
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    /// `None` for a directory.
    pub content: Option<Content>,
}

/// The bytes of a file, in Base64.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Content(String);

impl Content {
    pub fn new(bytes: &[u8]) -> Content {
        Content(BASE64.encode(bytes))
    }

    /// `None` if the content is damaged.
    pub fn bytes(&self) -> Option<Vec<u8>> {
        BASE64.decode(&self.0).ok()
    }
}

impl Payload {
    pub fn is_empty(&self) -> bool {
        *self == Payload::default()
    }

    /// The size that [`PAYLOAD_MAX`] limits.
    pub fn size(&self) -> usize {
        let variables = self.environment.iter().map(|(name, value)| name.len() + value.len());
        let files = self.mounts.values().flatten().map(|file| {
            file.path.len() + file.content.as_ref().map_or(0, |content| content.0.len() / 4 * 3)
        });
        variables.chain(files).sum()
    }

    /// The parameters whose values hold this payload under a name.
    pub fn to_secrets(&self, name: &str) -> Vec<(String, String)> {
        let text = BASE64.encode(serde_json::to_vec(self).expect("all keys are strings"));
        let chunks = text.as_bytes().chunks(CHUNK_BYTES).enumerate();
        chunks
            .map(|(number, chunk)| {
                (chunk_name(name, number), String::from_utf8_lossy(chunk).into_owned())
            })
            .collect()
    }

    /// The reverse of [`Payload::to_secrets`]; `None` if a value is missing or damaged.
    pub fn from_secrets(name: &str, value_of: impl Fn(&str) -> Option<String>) -> Option<Payload> {
        let text: String = (0..).map_while(|number| value_of(&chunk_name(name, number))).collect();
        serde_json::from_slice(&BASE64.decode(text).ok()?).ok()
    }
}

fn chunk_name(payload: &str, number: usize) -> String {
    format!("{SECRET_PREFIX}{payload}.{number}")
}

/// The registry that an image is pulled from.
pub fn registry_of(image: &str) -> &str {
    match image.split_once('/') {
        Some((first, _)) if first.contains(['.', ':']) || first == "localhost" => first,
        _ => "docker.io",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payload_survives_its_secrets_unless_one_is_missing() {
        let bytes: Vec<u8> = (0..=255).cycle().take(40_000).collect();
        let file = File { mode: 0o640, content: Some(Content::new(&bytes)), ..File::default() };
        let payload = Payload {
            environment: [("KEY".to_owned(), "a\n b ".to_owned())].into(),
            mounts: [("/etc/blob".to_owned(), vec![file])].into(),
            ..Payload::default()
        };

        let mut secrets: BTreeMap<String, String> = payload.to_secrets("p").into_iter().collect();
        assert!(secrets.len() > 2 && secrets.values().all(|value| value.len() <= CHUNK_BYTES));
        assert!(Payload::from_secrets("p", |name| secrets.get(name).cloned()) == Some(payload));

        secrets.pop_last();
        assert!(Payload::from_secrets("p", |name| secrets.get(name).cloned()).is_none());
    }
}
