//! Decides whether a deployment would begin without the data that Compose has left on some node.
//!
//! The Compose reader lists the [`Beginnings`], each node answers the [`Question`] about them with its [`Remnant`]s, and
//! [`Beginnings::losses`] compares the two.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The parameter of the container agent's action `survey` with the [`Question`] as JSON.
pub const PARAMETER: &str = "CRM_meta_question";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Question {
    /// The Compose project whose containers are examined.
    pub project: Option<String>,
    /// Paths, and names of volumes.
    pub sources: BTreeSet<String>,
    /// Whether to look at what those containers have written outside their volumes.
    pub wants_layers: bool,
}

/// A path or volume that has data on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Remnant {
    /// The path, or the name of the volume.
    pub source: String,
    pub directory: String,
    /// Set for the volume of a rootless engine, which a service cannot use or take over.
    pub user: Option<String>,
    /// Set if a container of the project mounts it.
    pub mounted_at: Option<MountPoint>,
    /// Set if the source is a container's writable layer: its service, and the reason why it must not be dropped.
    pub layer: Option<(String, String)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MountPoint {
    /// The name in the Compose file.
    pub service: String,
    pub target: String,
}

/// Each node's remnants, or the reason why they are not known.
pub type Answers = BTreeMap<String, Result<Vec<Remnant>, String>>;

/// A mount that the running application does not have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewMount {
    pub at: MountPoint,
    /// The path or volume from which the service gets its data.
    pub source: String,
    /// The node on which that counts; `None` if it moves or is shared.
    pub node: Option<String>,
    /// The path or volume that Compose mounts there; `None` for an anonymous volume.
    pub of_compose: Option<String>,
    /// The application was removed, and resumes with the data that it once took over from Compose.
    pub is_resumed: bool,
}

/// The data with which a deployment begins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Beginnings {
    /// Its name for Compose.
    pub project: String,
    pub mounts: Vec<NewMount>,
    /// The cluster has never had data of the application.
    pub is_first: bool,
    /// In a first deployment, the paths on which each service mounts something. A volume that Compose has given it at
    /// another path comes from its image.
    pub targets: BTreeMap<String, BTreeSet<String>>,
    /// The node whose containers `--replicated` takes over, with the volumes of their images.
    pub taken_over_on: Option<String>,
    /// The node on which the command runs. The command examines the writable layers there itself.
    pub deployed_on: Option<String>,
}

impl Beginnings {
    /// `None` if there is nothing to ask.
    pub fn question(&self) -> Option<Question> {
        if self.mounts.is_empty() && self.targets.is_empty() {
            return None;
        }

        let mut sources = BTreeSet::new();
        for mount in &self.mounts {
            sources.insert(mount.source.clone());
            sources.extend(mount.of_compose.clone());
        }
        Some(Question { project: Some(self.project.clone()), sources, wants_layers: self.is_first })
    }

    /// The reasons to refuse the deployment, each with a remedy.
    pub fn losses(&self, answers: &Answers) -> Vec<String> {
        let mut found = Vec::new();
        for (node, answer) in answers {
            found.extend(answer.iter().flatten().map(|remnant| (node.as_str(), remnant)));
        }

        let (resumed, mut empty): (Vec<_>, Vec<_>) =
            self.mounts.iter().partition(|mount| mount.is_resumed);
        empty.retain(|mount| !found.iter().any(|(node, remnant)| mount.gets(node, remnant)));

        let mut losses = Vec::new();
        for (node, remnant) in found {
            if let Some((service, loss)) = &remnant.layer {
                if self.targets.contains_key(service) && self.deployed_on.as_deref() != Some(node) {
                    losses.push(format!("on {node}, {loss}"));
                }
            } else if let Some(mount) = resumed.iter().find(|mount| mount.replaces(remnant)) {
                losses.push(format!(
                    "both {} on {node} and {} have data; move away the one that is outdated, and deploy on {node} \
                     with --replicated",
                    remnant.directory, mount.source
                ));
            } else if let Some(mount) = empty.iter().find(|mount| mount.replaces(remnant)) {
                losses.push(describe(&mount.source, node, remnant));
            } else if let Some(MountPoint { service, target }) = self.image_volume(node, remnant) {
                losses.push(describe(&format!("{target} in {service}"), node, remnant));
            }
        }
        losses.sort();
        losses.dedup();

        // An application that has its data in the cluster must stay changeable while a node is away.
        if self.is_first && !empty.is_empty() {
            for (node, answer) in answers {
                let Err(reason) = answer else { continue };
                losses.push(format!(
                    "{} would begin without data, and it is not known whether Compose has some on {node}, because \
                     {reason}; deploy once that node answers",
                    self.project
                ));
            }
        }
        losses
    }

    /// Where a remnant is mounted, if it is a volume of a service's image that the deployment does not copy.
    fn image_volume<'a>(&self, node: &str, remnant: &'a Remnant) -> Option<&'a MountPoint> {
        if self.taken_over_on.as_deref() == Some(node) || !is_anonymous(&remnant.source) {
            return None;
        }

        let at = remnant.mounted_at.as_ref()?;
        let is_covered = self.targets.get(&at.service)?.contains(&at.target);
        if is_covered { None } else { Some(at) }
    }
}

impl NewMount {
    /// Whether the service will find this data.
    fn gets(&self, node: &str, remnant: &Remnant) -> bool {
        remnant.source == self.source
            && remnant.user.is_none()
            && self.node.as_ref().is_none_or(|own| own == node)
    }

    /// Whether Compose has given the service this data instead.
    fn replaces(&self, remnant: &Remnant) -> bool {
        self.of_compose.as_ref() == Some(&remnant.source)
            || remnant.mounted_at.as_ref() == Some(&self.at)
    }
}

/// Both engines name such a volume with 64 hexadecimal digits. podman-compose puts `PROJECT_SERVICE_` before them.
pub fn is_anonymous(source: &str) -> bool {
    let digits = source.rsplit('_').next().unwrap_or_default();
    !source.starts_with('/')
        && digits.len() == 64
        && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn describe(empty: &str, node: &str, remnant: &Remnant) -> String {
    let Remnant { source, directory, user, .. } = remnant;
    let remedy = match user {
        Some(user) => format!(
            "stop the rootless project of {user}, copy that data into a volume {source} of root, and deploy on \
             {node} with --replicated"
        ),
        None => {
            format!("deploy on {node} with --replicated, or stop the project and copy that data")
        }
    };
    format!(
        "{empty} would begin empty, but Compose has its data in {directory} on {node}; {remedy}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(target: &str) -> MountPoint {
        MountPoint { service: "db".to_owned(), target: target.to_owned() }
    }

    /// A first deployment on alpha, with a named volume at `/data`.
    fn shop() -> Beginnings {
        let mount = NewMount {
            at: at("/data"),
            source: "/srv/shop/data".to_owned(),
            node: Some("alpha".to_owned()),
            of_compose: Some("shop_data".to_owned()),
            is_resumed: false,
        };
        Beginnings {
            project: "shop".to_owned(),
            mounts: vec![mount],
            is_first: true,
            targets: [("db".to_owned(), ["/data".to_owned()].into())].into(),
            taken_over_on: None,
            deployed_on: Some("alpha".to_owned()),
        }
    }

    fn remnant(source: &str) -> Remnant {
        Remnant { source: source.to_owned(), directory: "/old".to_owned(), ..Remnant::default() }
    }

    fn answers(alpha: &[Remnant], beta: &[Remnant]) -> Answers {
        [("alpha".to_owned(), Ok(alpha.to_vec())), ("beta".to_owned(), Ok(beta.to_vec()))].into()
    }

    #[test]
    fn data_of_compose_on_any_node_is_a_loss_until_the_service_has_data_on_its_own() {
        let by_mount = Remnant { mounted_at: Some(at("/data")), ..remnant("/opt/shop/data") };
        let rootless = Remnant { user: Some("ann".to_owned()), ..remnant("shop_data") };
        let copy = remnant("/srv/shop/data");

        for old in [remnant("shop_data"), by_mount, rootless] {
            let on_beta = [old, copy.clone()];
            let losses = shop().losses(&answers(&[], &on_beta));
            assert!(losses.len() == 1 && losses[0].contains("in /old on beta"), "{losses:?}");

            assert_eq!(shop().losses(&answers(std::slice::from_ref(&copy), &on_beta)), [""; 0]);
        }
        assert_eq!(shop().losses(&answers(&[], &[remnant("blog_data")])), [""; 0]);
    }

    #[test]
    fn a_writable_layer_on_another_node_is_a_loss() {
        let layer = |service: &str| {
            let layer = Some((service.to_owned(), "it has written /uploads".to_owned()));
            [Remnant { layer, ..Remnant::default() }]
        };
        let losses = |alpha: &[Remnant], beta: &[Remnant]| shop().losses(&answers(alpha, beta));

        assert_eq!(losses(&[], &layer("db")), ["on beta, it has written /uploads"]);
        assert_eq!(losses(&layer("db"), &layer("not-deployed")), [""; 0]);
    }

    #[test]
    fn a_removed_application_does_not_resume_once_compose_has_data_again() {
        let mut shop = Beginnings { is_first: false, ..shop() };
        shop.mounts[0].is_resumed = true;
        let copy = [remnant("/srv/shop/data")];

        assert_eq!(shop.losses(&answers(&copy, &[])), [""; 0]);
        let losses = shop.losses(&answers(&copy, &[remnant("shop_data")]));
        assert!(losses[0].starts_with("both /old on beta and /srv/shop/data"), "{losses:?}");
    }

    #[test]
    fn a_silent_node_holds_up_only_a_first_deployment_without_data() {
        let with_silence = |alpha: &[Remnant]| {
            let mut answers = answers(alpha, &[]);
            answers.insert("beta".to_owned(), Err("it is offline".to_owned()));
            answers
        };

        assert!(shop().losses(&with_silence(&[]))[0].contains("on beta, because it is offline"));
        assert_eq!(shop().losses(&with_silence(&[remnant("/srv/shop/data")])), [""; 0]);
        assert_eq!(Beginnings { is_first: false, ..shop() }.losses(&with_silence(&[])), [""; 0]);
    }

    #[test]
    fn a_volume_of_the_image_is_a_loss_unless_it_is_taken_over() {
        let anonymous = Remnant { mounted_at: Some(at("/var/lib/db")), ..remnant(&"a".repeat(64)) };
        let answers = answers(&[anonymous], &[]);

        assert!(shop().losses(&answers)[0].starts_with("/var/lib/db in db would begin empty"));
        let takeover = Beginnings { taken_over_on: Some("alpha".to_owned()), ..shop() };
        assert_eq!(takeover.losses(&answers), [""; 0]);
    }
}
