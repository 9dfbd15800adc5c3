//! Docker's classic image store, its containerd store, and a pair of both. A script stands in for the engine, because
//! the Docker of Debian 12 has only the first. It answers as Docker 26.1 does with each.

#![expect(clippy::unwrap_used, reason = "a failing test panics")]

use std::fs;

use cib_model::container::Pulled;
use cib_model::not_ready::CHECK;

use crate::sandbox::Sandbox;

const IMAGE: &str = "registry.example.org/web:latest";

/// Has one image, which was loaded. The registry has an earlier build under its name.
const DOCKER: &str = r#"for image; do :; done
case "$1 $2" in
"image ls") echo sha256:$ID ;;
"image inspect")
    [ $image = $ID ] || [ $image = $NAME ] || { echo "Error: No such image: $image" >&2; exit 1; }
    case $* in
    *RepoDigests*) echo "sha256:$ID $DIGESTS" ;;
    *) echo '[{"Config": {'"$UNSET"' "Cmd": ["serve"]}, "RootFS": {"Layers": ["sha256:1a"]}}]' ;;
    esac ;;
"pull --quiet")
    case $image in *@*) echo "failed to resolve reference: $image: not found" >&2; exit 1 ;; esac
    touch replaced ;;
"container inspect") echo "Error: No such container: $image" >&2; exit 1 ;;
esac"#;

struct Store {
    id: &'static str,
    sandbox: Sandbox,
}

impl Store {
    /// An image's id is the digest of its settings, and only one from a registry has a digest of its own.
    fn classic() -> Store {
        Store::new("c1", r#"DIGESTS= UNSET='"Hostname": "", "Env": null,'"#)
    }

    /// An image's id is the digest of its manifest, which is also listed as its digest.
    fn containerd() -> Store {
        Store::new("d2", "DIGESTS=registry.example.org/web@sha256:d2 UNSET=")
    }

    fn new(id: &'static str, settings: &str) -> Store {
        Store { id, sandbox: Sandbox::new(&format!("ID={id} NAME={IMAGE} {settings}\n{DOCKER}")) }
    }

    fn act(&self, action: &str, more: &[(&str, &str)]) -> std::process::Output {
        let runtime = self.sandbox.path("program");
        self.sandbox.output(action, &[&[("runtime", &*runtime), ("image", IMAGE)], more].concat())
    }

    fn pull(&self, more: &[(&str, &str)]) -> Pulled {
        let output = self.act("pull", more);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Pulled::parse(String::from_utf8(output.stdout).unwrap().trim())
    }
}

#[test]
fn the_registry_does_not_replace_a_local_build_in_either_store() {
    for store in [Store::classic(), Store::containerd()] {
        let pulled = store.pull(&[]);
        assert_eq!((pulled.id.as_str(), pulled.digests.len()), (store.id, 0));
        assert!(!fs::exists(store.sandbox.path("replaced")).unwrap(), "{}", store.id);
    }
}

#[test]
fn both_stores_report_the_same_content_for_one_build() {
    let content = Store::classic().pull(&[]).content;
    assert!(content.is_some());
    assert_eq!(Store::containerd().pull(&[]).content, content);
}

#[test]
fn each_store_uses_its_own_id_of_the_deployed_build() {
    let pin = |ids: &str| format!("{IMAGE}={ids}");
    for store in [Store::classic(), Store::containerd()] {
        assert_eq!(store.pull(&[("local_image", &pin("c1,d2"))]).id, store.id);
        assert_eq!(store.pull(&[("CRM_meta_deployed", "c1,d2")]).id, store.id);

        assert!(store.act(CHECK, &[("local_image", &pin("c1,d2"))]).status.success());
        assert!(!store.act(CHECK, &[("local_image", &pin("e3,f4"))]).status.success());
    }
}

#[test]
fn the_build_that_compose_runs_is_found_in_the_other_store() {
    let of_compose = Store::classic().pull(&[]).to_string();
    assert_eq!(Store::containerd().pull(&[("CRM_meta_kept", &of_compose)]).id, "d2");
}
