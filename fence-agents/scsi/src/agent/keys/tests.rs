use super::*;

const NODELIST: &str = "\
totem.cluster_name (str) = storage
nodelist.local_node_pos (u32) = 1
nodelist.node.0.name (str) = alpha
nodelist.node.0.nodeid (u32) = 1
nodelist.node.0.ring0_addr (str) = 10.0.0.1
nodelist.node.1.nodeid (u32) = 2
nodelist.node.1.ring0_addr (str) = 10.0.0.2
nodelist.node.1.name (str) = beta
nodelist.node.10.name (str) = gamma
";

/// Debian's agent has registered these keys for these nodes.
#[test]
fn keys_match_fence_scsi() {
    let cluster = Cluster::parse(NODELIST);
    let key = |node: &str, hashed: bool| cluster.key(node, hashed).unwrap().to_string();
    assert_eq!(key("alpha", false), "0xddec0000");
    assert_eq!(key("beta", false), "0xddec0001");
    assert_eq!(key("10.0.0.2", false), "0xddec0001");
    assert_eq!(key("gamma", false), "0xddec0010");
    assert_eq!(key("beta", true), "0xddec987b");
    assert_eq!(cluster.local_key(false), cluster.key("beta", false));
    assert_eq!(cluster.local_key(true), cluster.key("beta", true));
}

#[test]
fn a_node_that_is_not_in_the_cluster_has_no_key() {
    let cluster = Cluster::parse(NODELIST);
    assert!(cluster.key("delta", false).unwrap_err().contains("delta"));
    assert!(Cluster::parse("").key("alpha", true).unwrap_err().contains("cluster_name"));
    assert!(Cluster::parse("totem.cluster_name (str) = x").local_key(false).is_err());
}

#[test]
fn plug_derived_key_is_removed_unless_a_node_uses_it() {
    let cluster = Cluster::parse(NODELIST);
    let key = |node| cluster.key(node, true).unwrap();
    let keys = |plug| cluster.possible_keys("beta", plug, true).unwrap();
    assert_eq!(keys("beta.example"), [key("beta"), key("beta.example")]);
    for plug in ["", "beta", "alpha"] {
        assert_eq!(keys(plug), [key("beta")], "{plug}");
    }
    assert_eq!(cluster.possible_keys("beta", "beta.example", false).unwrap(), [Key(0xddec_0001)]);
}
