//! How an agent reports that an action failed only because its host is not ready.
//!
//! The exit code stays an ordinary one, which Pacemaker and earlier releases understand. In addition, the agent
//! prints [`Lack::line`] to its standard output. The cluster then calls [`CHECK`] until that succeeds, and clears
//! the failure.

/// The internal action that succeeds once the host is ready. It does not start the resource.
pub const CHECK: &str = "check-host";
/// The parameter of a check that has the [`Lack`].
pub const PARAMETER: &str = "CRM_meta_not_ready";
/// With a resource's id, the name of the node attribute that holds the [`Lack`] while the cluster waits.
pub const ATTRIBUTE: &str = "#not-ready-";

const LINE: &str = "not-ready=";

/// What a host lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lack {
    /// A network interface that is up, and in the right network.
    Interface,
    /// A file or directory, whose file system may not be mounted yet.
    Path,
    /// A container engine that answers.
    Engine,
    /// A container image.
    Image,
    /// Room in `/run`. The daemon finds and checks this itself, for any agent.
    Space,
}

impl Lack {
    /// The value in the output, the parameter and the attribute.
    pub fn name(self) -> &'static str {
        match self {
            Lack::Interface => "interface",
            Lack::Path => "path",
            Lack::Engine => "engine",
            Lack::Image => "image",
            Lack::Space => "space",
        }
    }

    /// The inverse of [`Lack::name`].
    pub fn parse(name: &str) -> Option<Lack> {
        let all = [Lack::Interface, Lack::Path, Lack::Engine, Lack::Image, Lack::Space];
        all.into_iter().find(|lack| lack.name() == name)
    }

    /// What the agent prints.
    pub fn line(self) -> String {
        format!("{LINE}{}\n", self.name())
    }

    /// Finds [`Lack::line`] in an agent's output.
    pub fn in_output(output: &str) -> Option<Lack> {
        output.lines().find_map(|line| Lack::parse(line.strip_prefix(LINE)?))
    }
}
