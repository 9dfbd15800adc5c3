//! Asks a registry whether a tag has moved, without pulling: a pull would move the tag on this host too.

use application_workload::engine::{Engine, Quirks};
use resource_agents_agents::container_spec::registry_of;
use serde_json::Value;

use super::engines::ask_within;

/// The time limit for each question. A preview can do without the answer.
const TIMEOUT_S: u32 = 30;

/// Whether the name in `NAME@DIGEST` stands for another image now. `None` if the engine cannot tell.
pub fn has_tag_moved(engine: Engine, pinned: &str) -> Option<bool> {
    let (name, digest) = pinned.split_once('@')?;
    let tagged = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
    let repository = tagged.map_or(name, |(repository, _)| repository);

    let mut arguments = vec!["manifest", "inspect"];
    if Quirks::of(engine).has_insecure_registries_in_daemon && is_insecure(engine, name) {
        arguments.push("--insecure");
    }
    let identity_of = |image: &str| {
        let json = ask_within(TIMEOUT_S, engine.name(), &[&arguments[..], &[image]].concat());
        identity(&serde_json::from_str(&json.ok()?).ok()?)
    };
    Some(identity_of(name)? != identity_of(&format!("{repository}@{digest}"))?)
}

/// Whether the daemon has been told to accept an image's registry without TLS.
fn is_insecure(engine: Engine, image: &str) -> bool {
    let format = "{{json .RegistryConfig.IndexConfigs}}";
    let json = ask_within(TIMEOUT_S, engine.name(), &["info", "--format", format]);
    let registries: Value = serde_json::from_str(&json.unwrap_or_default()).unwrap_or_default();
    registries[registry_of(image)]["Secure"] == false
}

/// The digests that an index or a manifest refers to. Some versions of Podman print a manifest without them.
fn identity(manifest: &Value) -> Option<Vec<String>> {
    let images = manifest["manifests"].as_array().into_iter().flatten();
    let digests = images.chain([&manifest["config"]]).filter_map(|one| one["digest"].as_str());
    let digests = Vec::from_iter(digests.map(str::to_owned));
    (!digests.is_empty()).then_some(digests)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_manifest_without_digests_identifies_no_image() {
        assert_eq!(identity(&json!({"manifests": [{"digest": "a"}]})).unwrap(), ["a"]);
        assert_eq!(identity(&json!({"config": {"digest": "b"}})).unwrap(), ["b"]);
        assert_eq!(identity(&json!({"schemaVersion": 2, "manifests": null})), None);
    }
}
