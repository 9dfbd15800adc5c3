//! The timeouts that nodes publish for their agents.

use crm_executor::Agent;

use super::*;

const METADATA: &str = "<resource-agent><actions><action name='stop' timeout='90s'/>\
    <action name='monitor' timeout='60s'/></actions></resource-agent>";

/// Forms a view with this version of the protocol, and returns the timeouts that are then in the CIB.
fn published_with(cluster: &mut Cluster, version: u8) -> String {
    cluster.version = version;
    cluster.view(&[1, 2, 3]);
    cluster.run(cluster.now + 1000);

    let mut elements = cluster.cib(3).descendants();
    let pair = elements.find(|pair| pair.attr("name") == Some("#timeouts-ocf:test:slow"));
    pair.and_then(|pair| pair.attr("value")).expect("the timeouts are published").to_owned()
}

#[test]
fn a_monitor_has_its_own_timeout_only_while_all_members_would_plan_with_it() {
    let mut cluster = started();
    let agent = Agent { class: "ocf".into(), provider: Some("test".into()), name: "slow".into() };
    cluster.input(NodeId(2), Input::Metadata { agent, text: METADATA.into() });
    cluster.run(cluster.now + 1000);

    assert_eq!(published_with(&mut cluster, PROTOCOL.lowest), "stop=90000ms");
    assert_eq!(published_with(&mut cluster, PROTOCOL.highest), "monitor=60000ms stop=90000ms");
}
