//! A changed byte in a service can restart its containers at the first deployment after an upgrade.

use super::*;

const CIB: &str = include_str!("stored/cib.xml");

#[test]
fn a_file_yields_the_same_bytes_as_before() {
    let mut found = ImportState::without_cluster();
    read(&mut found, include_str!("stored/compose.yaml")).unwrap();

    let [now, earlier] = [found.finish(None).unwrap(), Doc::parse(CIB).unwrap()]
        .map(|cib| serde_json::to_value(Definition::of(&cib, "shop", &[])).unwrap());
    assert_eq!(now["services"].as_array().unwrap().len(), 3);
    assert_eq!(now, earlier);
}

#[test]
fn a_stored_service_has_only_its_id_and_elements() {
    let definition = Definition::of(&Doc::parse(CIB).unwrap(), "shop", &[]);
    let json = serde_json::to_value(&definition).unwrap();
    assert_eq!(Vec::from_iter(json["services"][0].as_object().unwrap().keys()), ["id", "xml"]);

    let restored: Definition = serde_json::from_value(json).unwrap();
    assert_eq!(restored, definition);
    let web = restored.get("shop-web").unwrap().settings();
    assert_eq!((web.replicas, web.ports.len()), (2, 4));
    assert_eq!(web.mounts[0].to_string(), "/srv/shop/cache:/cache");
}
